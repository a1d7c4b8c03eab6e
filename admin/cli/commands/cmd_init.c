/*
 * init and join: write the settings file and the key file of a production node. Both work offline,
 * never overwrite a file, and remove what they wrote if they fail.
 */
#include "admin/cli/commands/commands.h"

#include "node/base/addr.h"
#include "node/base/atomic_file.h"
#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/tls/key_file.h"
#include "proto/codec/manifest.h"
#include "proto/validate/validate.h"

#include <errno.h>
#include <grp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { GOSSIP_PORT = 7946, ADMIN_PORT = 7980, MONITORING_PORT = 7981 };
enum { NODE_NAME_MAX = 63, SETTINGS_BYTES_MAX = 1 << 20 };

struct node_setup {
    struct cli *cli;
    bool joins;
    char name[256];
    char advertise[ENDPOINT_ADDRESS_MAX]; /* "": the node detects it */
    struct addr bind;
    char admin[ENDPOINT_ADDRESS_MAX]; /* "": the port stays closed */
    char monitoring[ENDPOINT_ADDRESS_MAX];
    json_t *peers;
    struct key_ring ring;
    const struct group *group; /* of the service; NULL if only this user can read the key */
    char *key_path;
    char *settings_path;
};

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
    struct addr addr;
    if (text == NULL) {
        return CLI_OK;
    }
    if (parse_address(setup->cli, "--advertise", text, setup->advertise) != CLI_OK) {
        return CLI_USAGE;
    }
    if (addr_parse(setup->advertise, &addr, NULL) != RC_OK || addr_is_any(&addr) ||
        addr_port(&addr) == UINT16_MAX) {
        return cli_fail(setup->cli, CLI_USAGE,
                        "--advertise: \"%s\" must be an IP address at which peers reach this "
                        "machine, with an optional port below 65535",
                        text);
    }
    setup->bind.sa.sa_family = addr.sa.sa_family;
    addr_set_port(&setup->bind, addr_port(&addr));
    return CLI_OK;
}

static int read_listen(struct cli *cli, const char *option, const char *text, int port,
                       char out[ENDPOINT_ADDRESS_MAX])
{
    struct addr addr;
    if (text == NULL) {
        return CLI_OK;
    }
    if (addr_parse_ip(text, strlen(text), &addr) == RC_OK) {
        addr_set_port(&addr, (uint16_t)port);
    } else if (addr_parse(text, &addr, NULL) != RC_OK || addr_port(&addr) == 0) {
        return cli_fail(cli, CLI_USAGE,
                        "%s: \"%.80s\" must be an IP address of this machine or 0.0.0.0, with an "
                        "optional port",
                        option, text);
    }
    (void)addr_format(&addr, out);
    return CLI_OK;
}

static int read_admin_ports(struct node_setup *setup)
{
    struct cli *cli = setup->cli;
    int code = read_listen(cli, "--admin-listen", cli->args.admin_listen, ADMIN_PORT, setup->admin);
    return code != CLI_OK ? code
                          : read_listen(cli, "--monitoring-listen", cli->args.monitoring_listen,
                                        MONITORING_PORT, setup->monitoring);
}

static int read_key(struct node_setup *setup)
{
    const char *path = setup->cli->args.key_file;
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
    return backup_keys_read(setup->cli, path, &setup->ring);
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

static int write_settings(struct node_setup *setup)
{
    /* A fixed second port, for forwarded traffic and heartbeats, can be allowed in a firewall. */
    struct addr next = setup->bind;
    char gossip[ADDR_TEXT_MAX];
    char second[ADDR_TEXT_MAX];
    addr_set_port(&next, (uint16_t)(addr_port(&next) + 1));
    (void)addr_format(&next, second);
    json_t *node =
        json_pack("{s:s, s:s*}", "name", setup->name, "dataDir", setup->cli->args.data_dir);
    json_t *listen = json_pack("{s:[s], s:[s], s:s}", "http", "0.0.0.0:80", "https", "0.0.0.0:443",
                               "cluster", second);
    json_t *cluster = json_pack("{s:s, s:s, s:s*, s:O, s:s}", "bind",
                                addr_format(&setup->bind, gossip), "beatBind", second, "advertise",
                                *setup->advertise != '\0' ? setup->advertise : NULL, "join",
                                setup->peers, "keyFile", setup->key_path);
    json_t *settings =
        json_pack("{s:o, s:o, s:o}", "node", node, "listen", listen, "cluster", cluster);
    if (settings == NULL) {
        return cli_fail(setup->cli, CLI_USAGE, "a path is not valid UTF-8");
    }
    if (*setup->admin != '\0') {
        (void)json_object_set_new(
            settings, "admin",
            json_pack("{s:s, s:{s:b}}", "listen", setup->admin, "tls", "shared", true));
    }
    if (*setup->monitoring != '\0') {
        (void)json_object_set_new(settings, "monitoring",
                                  json_pack("{s:s}", "listen", setup->monitoring));
    }
    struct buf text;
    buf_init(&text, SETTINGS_BYTES_MAX);
    (void)buf_puts(&text,
                   "# Settings of this Skein node. \"man skeind\" describes all settings.\n");
    yaml_emit(settings, &text);
    int code = cli_write_new_file(setup->cli, setup->settings_path, text.data, 0644);
    buf_deinit(&text);
    json_decref(settings);
    return code;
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

/* An address of this machine does not fit the next node, so the hint has a placeholder for it. */
static void print_listen_option(FILE *out, const char *option, const char *text)
{
    struct addr addr;
    if (*text == '\0' || addr_parse(text, &addr, NULL) != RC_OK) {
        return;
    }
    if (addr_is_any(&addr) || addr_is_loopback(&addr)) {
        fprintf(out, " %s %s", option, text);
    } else {
        fprintf(out, " %s ITS-ADDRESS:%u", option, addr_port(&addr));
    }
}

static int print_next_steps(struct node_setup *setup)
{
    FILE *out = setup->cli->out;
    unsigned port = addr_port(&setup->bind);
    fprintf(out, "Wrote %s and %s.\n\n", setup->settings_path, setup->key_path);
    if (setup->group != NULL && setup->cli->args.config_dir == NULL) {
        fputs("Start the node:\n  systemctl enable --now skeind\n", out);
    } else {
        fprintf(out, "Start the node:\n  skeind --config %s\n", setup->settings_path);
    }
    if (!setup->joins) {
        fprintf(out,
                "\nTo add a node, copy the key file to its machine and run there:\n"
                "  skeinctl join %s --key-file " PATHS_KEY_NAME,
                *setup->advertise != '\0' ? setup->advertise : "ADDRESS-OF-THIS-NODE");
        print_listen_option(out, "--admin-listen", setup->admin);
        print_listen_option(out, "--monitoring-listen", setup->monitoring);
        fputc('\n', out);
    }
    if (!setup->joins && *setup->admin != '\0') {
        fputs("\nTo give someone remote access, create a token on a running node:\n"
              "  skeinctl token create --role viewer NAME\n",
              out);
    }
    fprintf(out, "\nAllow TCP and UDP ports %u and %u between the nodes.\n", port, port + 1);
    return CLI_OK;
}

int cmd_init(struct cli *cli)
{
    static int (*const steps[])(struct node_setup *) = {
        read_name,   read_peers,     read_advertise, read_admin_ports, read_key,
        make_folder, write_settings, write_key,      write_peers_file, print_next_steps,
    };
    struct node_setup setup = {
        .cli = cli, .joins = cli->args.word_count > 1, .peers = json_array()};
    int code = CLI_OK;
    for (size_t i = 0; i < ARRAY_LEN(steps) && code == CLI_OK; i++) {
        code = steps[i](&setup);
    }
    key_ring_wipe(&setup.ring);
    json_decref(setup.peers);
    mem_free(setup.key_path);
    mem_free(setup.settings_path);
    return code;
}
