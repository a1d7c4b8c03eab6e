/*
 * init and join: write the settings file and the key file of a production node. Both never
 * overwrite a file. setup_check.c and setup_start.c have the steps that do not work offline.
 */
#include "admin/cli/commands/setup.h"

#include "node/base/atomic_file.h"
#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/control/config/settings.h"
#include "node/tls/key_file.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"
#include "proto/codec/scalar.h"

#include <errno.h>
#include <grp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

enum { GOSSIP_PORT = 7946, ADMIN_PORT = 7980, MONITORING_PORT = 7981 };
enum { NODE_NAME_MAX = 63, SETTINGS_BYTES_MAX = 1 << 20, START_TIMEOUT_MS = 60000 };

/* ---- arguments ---- */

/* The port is optional. */
static int parse_address(struct cli *cli, const char *what, const char *text,
                         char out[ENDPOINT_ADDRESS_MAX])
{
    struct err_info err = {0};
    const char *colon = strrchr(text, ':');
    bool bare_ipv6 = *text != '[' && colon != strchr(text, ':');
    bool has_port = colon != NULL && !bare_ipv6 && strchr(colon, ']') == NULL;
    char *full = has_port ? mem_strdup(text)
                          : mem_printf(bare_ipv6 ? "[%s]:%d" : "%s:%d", text, GOSSIP_PORT);
    int rc = endpoint_address_canonical(full, out, &err);
    mem_free(full);
    if (rc == RC_OK && colon == NULL && *text == '_' && strstr(text, "._tcp.") != NULL) {
        rc = err_set(&err, RC_INVALID, "\"%.80s\" is an SRV name; use a host name", text);
    }
    return rc == RC_OK ? CLI_OK : cli_fail(cli, CLI_USAGE, "%s: %s", what, err.text);
}

static int read_start(struct node_setup *setup)
{
    struct cli *cli = setup->cli;
    const struct args *args = &cli->args;
    struct err_info err = {0};
    const char *wrong = args_option(
        args->given &
            (setup->starts ? OPTION_CHECK | OPTION_CONFIG_DIR | OPTION_DATA_DIR | OPTION_SERVER |
                                 OPTION_CONTEXT
                           : OPTION_VIRTUAL_ADDRESS | OPTION_ADMIN_TOKEN_FILE | OPTION_TIMEOUT),
        0);
    if (wrong != NULL) {
        return cli_fail(cli, CLI_USAGE, "%s %s --start", wrong,
                        setup->starts ? "cannot be combined with" : "needs");
    }
    if ((args->given & OPTION_SHARED) != 0 && args->virtual_address == NULL) {
        return cli_fail(cli, CLI_USAGE, "--shared needs --virtual-address");
    }
    if (args->timeout != NULL &&
        (duration_parse(args->timeout, &setup->timeout_ms, &err) != RC_OK ||
         setup->timeout_ms == 0)) {
        return cli_fail(cli, CLI_USAGE, "--timeout: expected a duration such as 90s");
    }
    return CLI_OK;
}

static int check_service(struct node_setup *setup)
{
    int status = 0;
    const char *missing = NULL;
    if (!setup->starts) {
        return CLI_OK;
    }
    if (!cli_is_folder("/run/systemd/system")) {
        missing = "systemd, which does not run here; leave it out, and start skeind yourself";
    } else if (geteuid() != 0) {
        missing = "root; run the command with sudo";
    } else if (getgrnam("skein") == NULL ||
               cli_spawn("systemctl show -p LoadState skeind | grep -qx", "LoadState=loaded",
                         &status) != 0 ||
               status != 0) {
        missing = "the group skein and an unmasked skeind.service; install the package";
    }
    return missing == NULL ? CLI_OK
                           : cli_fail(setup->cli, CLI_REFUSED, "--start needs %s", missing);
}

static int read_name(struct node_setup *setup)
{
    char *name = setup->name;
    if (setup->cli->args.name != NULL) {
        (void)snprintf(name, sizeof(setup->name), "%s", setup->cli->args.name);
    } else {
        (void)gethostname(name, sizeof(setup->name) - 1); /* an empty name is refused below */
    }
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_");
    if (len == 0 || len > NODE_NAME_MAX || name[len] != '\0') {
        return cli_fail(
            setup->cli, CLI_USAGE,
            "--name: \"%s\" must be 1 to 63 letters, digits, dots, dashes or underscores", name);
    }
    return CLI_OK;
}

static int read_profile(struct node_setup *setup)
{
    const char *name = setup->cli->args.profile;
    return name == NULL || settings_has_profile(name)
               ? CLI_OK
               : cli_fail(setup->cli, CLI_USAGE, "--profile: \"%.40s\" is not lan, fast or wan",
                          name);
}

static int read_peers(struct node_setup *setup)
{
    const struct args *args = &setup->cli->args;
    setup->bind.sa.sa_family = AF_INET;
    for (size_t i = 1; i < args->word_count; i++) {
        char peer[ENDPOINT_ADDRESS_MAX];
        if (parse_address(setup->cli, "PEER", args->words[i], peer) != CLI_OK) {
            return CLI_USAGE;
        }
        if (i == 1 && *peer == '[') {
            setup->bind.sa.sa_family = AF_INET6;
        }
        (void)json_array_append_new(setup->peers, json_string(peer));
    }
    addr_set_port(&setup->bind, GOSSIP_PORT);
    return CLI_OK;
}

static int read_advertise(struct node_setup *setup)
{
    const char *text = setup->cli->args.advertise;
    struct addr *addr = &setup->address;
    bool is_port = text != NULL && text[0] == ':' && strchr(text + 1, ':') == NULL;
    if (text != NULL && !is_port &&
        parse_address(setup->cli, "--advertise", text, setup->advertise) != CLI_OK) {
        return CLI_USAGE;
    }
    if (text != NULL && (addr_parse(is_port ? text : setup->advertise, addr, NULL) != RC_OK ||
                         (!is_port && addr_is_any(addr)) || addr_port(addr) == 0 ||
                         addr_port(addr) >= UINT16_MAX - setup->starts)) {
        return cli_fail(setup->cli, CLI_USAGE,
                        "--advertise: \"%s\" must be an IP address at which peers reach this "
                        "machine, with an optional port below %d",
                        text, UINT16_MAX - setup->starts);
    }
    uint16_t port = text != NULL ? addr_port(addr) : GOSSIP_PORT;
    if (*setup->advertise != '\0') {
        setup->bind.sa.sa_family = addr->sa.sa_family;
    } else {
        const struct addr peer = setup_first_peer(setup);
        bool has_route = settings_detect_address(&peer, addr); /* otherwise it stays unset */
        addr_set_port(addr, port);
        /* A node that detects its address fails, or takes another, if it boots before its network.
         */
        if (has_route && setup->starts) {
            (void)addr_format(addr, setup->advertise);
        }
    }
    addr_set_port(&setup->bind, port);
    return CLI_OK;
}

static int read_listen(const struct node_setup *setup, const char *option, const char *text,
                       int port, struct addr *ret_addr)
{
    char own[ADDR_TEXT_MAX], full[2 * ADDR_TEXT_MAX];
    const char *given = text;
    if (text == NULL) {
        return CLI_OK;
    }
    if (strcmp(text, "self") == 0 || strncmp(text, "self:", 5) == 0) {
        bool has_brackets = setup->address.sa.sa_family == AF_INET6 && text[4] == ':';
        (void)snprintf(full, sizeof(full), has_brackets ? "[%s]%s" : "%s%s",
                       addr_format_ip(&setup->address, own), text + 4);
        text = full;
    }
    if (addr_parse_ip(text, strlen(text), ret_addr) == RC_OK) {
        addr_set_port(ret_addr, (uint16_t)port);
    } else if (addr_parse(text, ret_addr, NULL) != RC_OK || addr_port(ret_addr) == 0) {
        return cli_fail(setup->cli, CLI_USAGE,
                        "%s: \"%.80s\" must be an IP address of this machine or 0.0.0.0, with an "
                        "optional port%s",
                        option, given, text == full ? "; self needs --advertise or a route" : "");
    }
    return CLI_OK;
}

static int read_admin_ports(struct node_setup *setup)
{
    const struct args *args = &setup->cli->args;
    int code = read_listen(setup, "--admin-listen", args->admin_listen, ADMIN_PORT, &setup->admin);
    return code != CLI_OK ? code
                          : read_listen(setup, "--monitoring-listen", args->monitoring_listen,
                                        MONITORING_PORT, &setup->monitoring);
}

/* A whole key file may be pasted. What follows its first key must not reach the shell. */
static int ask_key(struct node_setup *setup, const struct termios *terminal)
{
    char line[256] = "";
    struct err_info err = {0};
    struct termios silent = *terminal;
    silent.c_lflag &= ~(tcflag_t)ECHO;
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent);
    fputs("Paste the cluster key and press Enter (it is not shown): ", setup->cli->err);
    (void)fflush(setup->cli->err);
    while (fgets(line, sizeof(line), stdin) != NULL && (*line == '#' || *line == '\n')) {
        *line = '\0';
    }
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, terminal);
    fputc('\n', setup->cli->err);
    int rc = key_file_parse("the pasted text", line, strlen(line), &setup->ring, &err);
    mem_wipe(line, sizeof(line));
    return rc == RC_OK ? CLI_OK : cli_fail(setup->cli, CLI_USAGE, "--key-file: %s", err.text);
}

static int read_key(struct node_setup *setup)
{
    const char *path = setup->cli->args.key_file;
    struct termios terminal;
    if (path == NULL && setup->joins) {
        return cli_fail(setup->cli, CLI_USAGE,
                        "join needs --key-file FILE: a copy of a member's " PATHS_CONFIG_DIR
                        "/" PATHS_KEY_NAME ", or - for standard input");
    }
    if (path == NULL) {
        setup->ring.count = 1;
        key_generate(setup->ring.keys[0]);
        return CLI_OK;
    }
    return strcmp(path, "-") == 0 && tcgetattr(STDIN_FILENO, &terminal) == 0
               ? ask_key(setup, &terminal)
               : backup_keys_read(setup->cli, path, &setup->ring);
}

/* ---- files ---- */

static int make_folder(struct node_setup *setup)
{
    const struct args *args = &setup->cli->args;
    if (args->data_dir != NULL && *args->data_dir != '/') {
        return cli_fail(setup->cli, CLI_USAGE, "--data-dir must be an absolute path");
    }
    const char *given = args->config_dir != NULL ? args->config_dir : PATHS_CONFIG_DIR;
    int error = paths_make_folders(given, 0755);
    char *folder = error == 0 && access(given, W_OK) == 0 ? realpath(given, NULL) : NULL;
    if (folder == NULL) {
        return cli_fail(setup->cli, CLI_REFUSED,
                        "cannot write to %s: %s; run as root, or set --config-dir", given,
                        strerror(error != 0 ? error : errno));
    }
    setup->key_path = mem_printf("%s/" PATHS_KEY_NAME, folder);
    setup->settings_path = mem_printf("%s/skein.yaml", folder);
    free(folder);
    return CLI_OK;
}

static int format_settings(struct node_setup *setup, const char *key_path)
{
    /* A fixed second port, for forwarded traffic and heartbeats, can be allowed in a firewall. */
    struct addr next = setup->bind;
    char text[ADDR_TEXT_MAX];
    char second[ADDR_TEXT_MAX];
    addr_set_port(&next, (uint16_t)(addr_port(&next) + 1));
    (void)addr_format(&next, second);
    json_t *node =
        json_pack("{s:s, s:s*}", "name", setup->name, "dataDir", setup->cli->args.data_dir);
    json_t *listen = json_pack("{s:[s], s:[s], s:s}", "http", "0.0.0.0:80", "https", "0.0.0.0:443",
                               "cluster", second);
    json_t *cluster = json_pack(
        "{s:s, s:s, s:s*, s:O, s:s, s:s*}", "bind", addr_format(&setup->bind, text), "beatBind",
        second, "advertise", *setup->advertise != '\0' ? setup->advertise : NULL, "join",
        setup->peers, "keyFile", key_path, "profile", setup->cli->args.profile);
    json_t *settings = json_pack("{s:o, s:o, s:o, s:{s:b}}", "node", node, "listen", listen,
                                 "cluster", cluster, "confinement", "landlock", true);
    if (settings == NULL) {
        return cli_fail(setup->cli, CLI_USAGE, "a path is not valid UTF-8");
    }
    if (setup->networks != NULL) {
        (void)json_object_set(value_child(settings, "virtualAddresses"), "networks",
                              setup->networks);
    }
    if (addr_port(&setup->admin) != 0) {
        (void)json_object_set_new(settings, "admin",
                                  json_pack("{s:s, s:{s:b}}", "listen",
                                            addr_format(&setup->admin, text), "tls", "shared",
                                            true));
    }
    if (addr_port(&setup->monitoring) != 0) {
        (void)json_object_set_new(
            settings, "monitoring",
            json_pack("{s:s}", "listen", addr_format(&setup->monitoring, text)));
    }
    buf_reset(&setup->settings);
    (void)buf_puts(&setup->settings,
                   "# Settings of this Skein node. \"man skeind\" describes all settings.\n");
    yaml_emit(settings, &setup->settings);
    json_decref(settings);
    return CLI_OK;
}

/* The machine's addresses may have changed since the earlier run, and so may the file's list. */
static void keep_networks(struct node_setup *setup, const struct buf *text)
{
    json_t *settings = NULL;
    struct err_info err = {0};
    if (text->len > 0 && yaml_parse_one(text->data, text->len, &settings, NULL, &err) == RC_OK) {
        json_decref(setup->networks);
        setup->networks = json_incref(value_at(settings, "virtualAddresses.networks"));
        json_decref(settings);
    }
}

/* --start continues where the same command has stopped, and refuses files that differ. */
static int find_earlier_run(struct node_setup *setup)
{
    static const char key_path[] = PATHS_CONFIG_DIR "/" PATHS_KEY_NAME;
    static const char settings_path[] = PATHS_CONFIG_DIR "/skein.yaml";
    struct cli *cli = setup->cli;
    if (!setup->starts || access(settings_path, F_OK) != 0) {
        return CLI_OK;
    }
    struct buf text;
    struct key_ring ring = {0};
    int code = cli_read_file(cli, settings_path, SETTINGS_BYTES_MAX, &text);
    if (cli->args.virtual_networks == NULL) {
        keep_networks(setup, &text);
    }
    code = code != CLI_OK ? code : format_settings(setup, key_path);
    bool has_same_settings =
        code == CLI_OK && text.len > 0 && strcmp(text.data, setup->settings.data) == 0;
    bool has_key = key_file_load(key_path, &ring, NULL) == RC_OK;
    bool has_other_key = has_key && cli->args.key_file != NULL &&
                         memcmp(ring.keys[0], setup->ring.keys[0], KEY_BYTES) != 0;
    setup->resumes = has_same_settings && has_key && !has_other_key;
    key_ring_wipe(&ring);
    buf_deinit(&text);
    if (code != CLI_OK || setup->resumes) {
        return code;
    }
    (void)cli_fail(cli, 0,
                   "this machine is already set up: %s differs from what this command would "
                   "write, and is never overwritten",
                   has_same_settings || has_other_key ? key_path : settings_path);
    if (has_other_key) {
        fputs("If this node should belong to the cluster of the given key instead, set its key and "
              "data aside:\n"
              "  sudo systemctl stop skeind\n"
              "  sudo mv -T /etc/skein /etc/skein.old && "
              "sudo mv -T /var/lib/skein /var/lib/skein.old\n"
              "Then repeat this command. If the cluster's key was rotated, the node needs no new "
              "set-up.\n",
              cli->err);
    } else if (!has_same_settings) {
        fprintf(cli->err,
                "To change the node, edit that file and run\n"
                "  sudo systemctl kill --kill-who=main -s USR2 skeind\n"
                "If the node is stopped, repeat this command instead. It expects:\n%s",
                setup->settings.data);
    }
    return CLI_REFUSED;
}

static int write_settings(struct node_setup *setup)
{
    int code = format_settings(setup, setup->key_path);
    return code != CLI_OK
               ? code
               : cli_write_new_file(setup->cli, setup->settings_path, setup->settings.data, 0644);
}

/* Whether --key-file names the destination, because the operator already copied the key there. */
static bool key_is_in_place(const struct node_setup *setup)
{
    const char *source = setup->cli->args.key_file;
    return source != NULL && cli_is_same_file(source, setup->key_path);
}

static bool protect_key(const struct node_setup *setup)
{
    const char *path = setup->key_path;
    return setup->group != NULL
               ? chown(path, 0, setup->group->gr_gid) == 0 && chmod(path, 0640) == 0
               : chmod(path, 0600) == 0;
}

static int write_key(struct node_setup *setup)
{
    char text[KEY_FILE_TEXT_MAX];
    bool in_place = key_is_in_place(setup);
    key_file_format(&setup->ring, text, sizeof(text));
    int code = in_place ? CLI_OK : cli_write_new_file(setup->cli, setup->key_path, text, 0600);
    mem_wipe(text, sizeof(text));
    setup->group = geteuid() == 0 ? getgrnam("skein") : NULL;
    if (code == CLI_OK && !protect_key(setup)) {
        code = cli_fail(setup->cli, CLI_REFUSED, "cannot set the permissions of %s: %s",
                        setup->key_path, strerror(errno));
        if (!in_place) {
            (void)unlink(setup->key_path);
        }
    }
    if (code != CLI_OK) {
        (void)unlink(setup->settings_path); /* the previous step created it */
    }
    return code;
}

/*
 * The first node lists no peers, so it records them in this file (node/app/node.h). A given
 * key may belong to a running cluster; the node's name in the file makes it wait for that cluster.
 * If the file cannot be created, the node waits as well.
 */
static int write_peers_file(struct node_setup *setup)
{
    if (setup->joins) {
        return CLI_OK;
    }
    bool is_new_key = setup->cli->args.key_file == NULL;
    char *path = mem_printf("%s" PATHS_PEERS_SUFFIX, setup->key_path);
    char *text = is_new_key ? mem_strdup("") : mem_printf("%s\n", setup->name);
    struct err_info err = {0};
    /* Peers that were recorded under a former key belong to another cluster. */
    int rc = atomic_file_write(path, text, strlen(text), setup->group != NULL ? 0660 : 0600,
                               is_new_key ? ATOMIC_FILE_REPLACE : ATOMIC_FILE_CREATE, &err);
    if (rc == RC_OK && setup->group != NULL && chown(path, 0, setup->group->gr_gid) != 0) {
        rc = err_set(&err, RC_IO, "%s: %s", path, strerror(errno));
    }
    if (rc != RC_OK && rc != RC_EXISTS) {
        fprintf(setup->cli->err, "skeinctl: warning: the node cannot record its peers: %s\n",
                err.text);
    }
    mem_free(text);
    mem_free(path);
    return CLI_OK;
}

static int write_files(struct node_setup *setup)
{
    int code = make_folder(setup);
    if (code == CLI_OK && !setup->resumes) {
        code = write_settings(setup);
        code = code != CLI_OK ? code : write_key(setup);
        code = code != CLI_OK ? code : write_peers_file(setup);
    }
    if (code == CLI_OK) {
        fprintf(setup->cli->out, "%s %s and %s.\n", setup->resumes ? "Kept" : "Wrote",
                setup->settings_path, setup->key_path);
    }
    return code;
}

/* ---- next steps ---- */

/* An address of this machine does not fit the next node. */
static void print_listen_option(const struct node_setup *setup, const char *option,
                                const struct addr *addr)
{
    char text[ADDR_TEXT_MAX];
    struct addr own = setup->address;
    addr_set_port(&own, addr_port(addr));
    if (addr_port(addr) == 0) {
        return;
    }
    if (addr_is_any(addr) || addr_is_loopback(addr)) {
        const char *quote = addr->sa.sa_family == AF_INET6 ? "'" : "";
        fprintf(setup->cli->out, " %s %s%s%s", option, quote, addr_format(addr, text), quote);
    } else {
        fprintf(setup->cli->out, " %s %s:%u", option,
                addr_compare(&own, addr) == 0 ? "self" : "ITS-ADDRESS", addr_port(addr));
    }
}

static void print_join_command(const struct node_setup *setup)
{
    FILE *out = setup->cli->out;
    char text[ADDR_TEXT_MAX] = "ADDRESS-OF-THIS-NODE";
    const char *quote = setup->address.sa.sa_family == AF_INET6 ? "'" : "";
    if (setup->address.sa.sa_family != AF_UNSPEC) {
        (void)addr_format(&setup->address, text);
    }
    fprintf(out, "\nTo add a node, run on its machine:\n  sudo skeinctl join %s%s%s%s --key-file -",
            quote, text, quote, setup->starts ? " --start" : "");
    if (addr_port(&setup->bind) != GOSSIP_PORT) {
        fprintf(out, " --advertise :%u", addr_port(&setup->bind));
    }
    print_listen_option(setup, "--admin-listen", &setup->admin);
    print_listen_option(setup, "--monitoring-listen", &setup->monitoring);
    if (setup->cli->args.profile != NULL) {
        fprintf(out, " --profile %s", setup->cli->args.profile);
    }
    size_t count = json_array_size(setup->named_networks);
    for (size_t i = 0; i < count; i++) {
        fprintf(out, "%s%s", i == 0 ? " --virtual-networks " : ",",
                text_of(json_array_get(setup->named_networks, i)));
    }
    fputs("\nIt asks for the cluster key, which this command shows here:\n  sudo skeinctl key show",
          out);
    if (setup->cli->args.config_dir != NULL) {
        fprintf(out, " --config-dir '%.*s'", (int)(strrchr(setup->key_path, '/') - setup->key_path),
                setup->key_path);
    }
    fputc('\n', out);
    if (addr_port(&setup->admin) != 0 && setup->cli->args.admin_token_file == NULL) {
        fputs("\nTo give someone remote access, create a token on a running node:\n"
              "  sudo skeinctl token create --role viewer NAME\n",
              out);
    }
}

static void print_port(FILE *out, const struct addr *addr, const char *from)
{
    if (addr_port(addr) != 0 && !addr_is_loopback(addr)) {
        fprintf(out, "  TCP %u from %s\n", addr_port(addr), from);
    }
}

static int print_next_steps(struct node_setup *setup)
{
    FILE *out = setup->cli->out;
    unsigned port = addr_port(&setup->bind);
    if (!setup->starts && setup->group != NULL && setup->cli->args.config_dir == NULL) {
        fputs("\nStart the node:\n  systemctl enable --now skeind\n", out);
    } else if (!setup->starts) {
        fprintf(out, "\nStart the node:\n  skeind --config %s\n", setup->settings_path);
    }
    if (!setup->joins) {
        print_join_command(setup);
    }
    const char *peers = (setup->cli->args.given & OPTION_SHARED) != 0
                            ? " and the other nodes"
                            : ", and with a shared address from the other nodes";
    fprintf(out,
            "\nAllow these ports on every node:\n"
            "  TCP 80 and 443, and UDP 443 for HTTP/3, from clients%s\n"
            "  TCP and UDP %u and %u, and UDP %u, from the other nodes\n",
            peers, port, port + 1, MIN(port + 2, (unsigned)UINT16_MAX));
    print_port(out, &setup->admin, "administrators");
    print_port(out, &setup->monitoring, "monitoring systems and load balancers");
    return CLI_OK;
}

int cmd_init(struct cli *cli)
{
    static int (*const steps[])(struct node_setup *) = {
        read_start,     read_name,        read_profile,          read_peers,
        read_advertise, read_admin_ports, setup_choose_networks, check_service,
        read_key,       find_earlier_run, setup_check_machine,   setup_check_peers,
        write_files,    setup_start,      print_next_steps,
    };
    struct node_setup setup = {.cli = cli,
                               .joins = cli->args.word_count > 1,
                               .starts = (cli->args.given & OPTION_START) != 0,
                               .timeout_ms = START_TIMEOUT_MS,
                               .peers = json_array(),
                               .networks = json_array(),
                               .named_networks = json_array()};
    bool only_checks = (cli->args.given & OPTION_CHECK) != 0;
    int code = CLI_OK;
    buf_init(&setup.settings, SETTINGS_BYTES_MAX);
    for (size_t i = 0; i < ARRAY_LEN(steps) && code == CLI_OK; i++) {
        if (only_checks && steps[i] == write_files) {
            break;
        }
        code = steps[i](&setup);
    }
    key_ring_wipe(&setup.ring);
    json_decref(setup.peers);
    json_decref(setup.networks);
    json_decref(setup.named_networks);
    buf_deinit(&setup.settings);
    mem_free(setup.key_path);
    mem_free(setup.settings_path);
    return code;
}
