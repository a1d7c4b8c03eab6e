/*
 * The command table, its dispatch and help, and what commands share.
 */
#include "admin/cli/cli.h"

#include "admin/cli/commands/sites.h"
#include "admin/cli/context.h"
#include "admin/cli/kubectl.h"
#include "admin/cli/table.h"
#include "admin/cli/terminal.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"
#include "proto/codec/near.h"
#include "proto/codec/scalar.h"
#include "proto/compat/lockout.h"
#include "proto/warning_kind.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { VERBS_MAX = 8, JOIN_PEERS_MAX = 64 };
enum { PATH_BYTES_MAX = 16 * 1024 }; /* more than a node accepts, so it refuses a truncated path */

#define OPTIONS_ACK   (OPTION_ACK | OPTION_ACK_TIMEOUT | OPTION_WAIT)
#define OPTIONS_WRITE (OPTION_DRY_RUN | OPTIONS_ACK | OPTION_OUTPUT | OPTIONS_STRICT | OPTION_YES)
#define OPTIONS_FILES (OPTION_FILE | OPTION_IN_PARTS | OPTION_RECURSIVE | OPTION_CHECK_VERSIONS)
#define OPTIONS_PRUNE                                                                              \
    (OPTION_PRUNE | OPTION_ADOPT | OPTION_SELECTOR | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES)
#define OPTIONS_CREATE (OPTIONS_WRITE | OPTION_NAMESPACE | OPTION_FORCE)
#define OPTIONS_SETUP                                                                              \
    (OPTION_NAME | OPTION_ADVERTISE | OPTION_KEY_FILE | OPTION_CONFIG_DIR | OPTION_DATA_DIR |      \
     OPTION_ADMIN_LISTEN | OPTION_MONITORING_LISTEN | OPTION_PROFILE | OPTION_START |              \
     OPTION_TIMEOUT | OPTION_VIRTUAL_NETWORKS)

const struct command commands[] = {
    {"expose", HELP_CORE, "HOST [ADDRESS...]", "Route a host to one or more endpoints.",
     OPTIONS_CREATE | OPTION_NAME | OPTION_PATH | OPTION_TLS | OPTION_ACME | OPTION_ACME_CA |
         OPTION_ACME_EMAIL | OPTION_TIMEOUT | OPTION_BASIC_AUTH | OPTION_HTPASSWD | OPTIONS_GUARD |
         OPTION_ENDPOINT_TLS | OPTION_SITE | OPTION_CLUSTER_CA | OPTION_HEALTH_CHECK,
     1, ARGS_WORDS_MAX, cmd_expose,
     "ADDRESS is `HOST:PORT`, `unix:/PATH`, `http://HOST[:PORT]` or `https://HOST[:PORT]`. A "
     "scheme turns TLS "
     "to the endpoints off or on. `h2c://` and `h2://` (with TLS) also select HTTP/2, as gRPC "
     "needs. "
     "Creates a Route and a Backend, both named after the host, and for a new host the Policy of "
     "its site. That Policy holds the TLS, and the password of the path `/`. Without ADDRESS, the "
     "command adds TLS or a password to an existing host. Example: `skeinctl expose "
     "app.example.com 10.0.0.5:3000 --acme`"},
    {"create", HELP_SECURITY, "certificate NAME --cert FILE [--key FILE]",
     "Create a Certificate from the files of a CA.",
     OPTIONS_CREATE | OPTION_CERT | OPTION_KEY | OPTION_CLIENT_CERT | OPTION_CLIENT_KEY |
         OPTION_PASSWORD_FILE,
     2, 2, cmd_create, "A file may be PEM, DER, PKCS #7 or PKCS #12, and hold up to 1 MiB."},
    {"get", HELP_CORE, "KIND[,KIND...] [NAME...]", "List objects, or show the named ones.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_SELECTOR | OPTION_TROUBLED,
     0, ARGS_WORDS_MAX, cmd_get,
     "`get all`, and `get --troubled` without a kind, list Routes, TcpRoutes, UdpRoutes and "
     "Backends. As a table, the latter adds all other kinds: cluster-wide ones unless `-n` or the "
     "token names a namespace. `get sites [HOST...]` shows each site in one row, or with `-o yaml` "
     "its Policy, Routes and Backends."},
    {"problems", HELP_CORE, "", "Show what is wrong now, and what to do about it.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_LIMIT | OPTION_SEVERITY |
         OPTION_CODE | OPTION_FOR | OPTION_QUIET | OPTION_NAGIOS | OPTION_CODES,
     0, 0, cmd_problems, "The exit status is 4 if there is a warning or a critical problem."},
    {"describe", HELP_CORE, "KIND NAME...", "Show objects with their status and related objects.",
     OPTION_NAMESPACE, 2, ARGS_WORDS_MAX, cmd_describe, NULL},
    {"apply", HELP_CORE, "-f FILE", "Create or update the objects of a manifest.",
     OPTIONS_FILES | OPTIONS_PRUNE | OPTION_FORCE | OPTIONS_WRITE | OPTIONS_GUARD, 0, 0, cmd_apply,
     "The write is atomic, unless the manifest is sent in parts."},
    {"delete", HELP_CORE, "KIND NAME... | -f FILE",
     "Delete objects by name, or all objects of a manifest.",
     OPTIONS_FILES | OPTION_NAMESPACE | OPTIONS_WRITE | OPTIONS_GUARD, 0, ARGS_WORDS_MAX,
     cmd_delete,
     "`delete site HOST...` deletes the Policy and the Routes of a site, and the Backends that "
     "nothing else uses, in one write."},
    {"diff", HELP_CORE, "-f FILE", "Show what apply would change.",
     OPTIONS_FILES | OPTIONS_PRUNE | OPTION_FORCE | OPTIONS_STRICT | OPTION_OUTPUT |
         OPTION_WITHOUT_SECRETS,
     0, 0, cmd_diff,
     "The exit status is 1 if there are differences. A viewer token implies `--without-secrets`."},
    {"edit", HELP_CORE, "KIND NAME...", "Change objects in a text editor.",
     OPTION_NAMESPACE | OPTIONS_WRITE | OPTIONS_GUARD, 1, ARGS_WORDS_MAX, cmd_edit,
     "Runs `SKEIN_EDITOR`, `VISUAL` or `EDITOR`, and opens the file again if it has errors. A "
     "concurrent change is never overwritten. If nothing is written, the file is kept."},
    {"patch", HELP_CORE, "KIND NAME -p TEXT", "Change some fields of an object.",
     OPTION_NAMESPACE | OPTION_PATCH | OPTION_PATCH_FILE | OPTION_TYPE | OPTIONS_WRITE |
         OPTIONS_GUARD,
     1, 2, cmd_patch,
     "A list is replaced as a whole, and `null` removes a field. Example: `skeinctl patch route "
     "web -p 'spec: {timeouts: {server: 10s}}'`"},
    {"endpoint", HELP_TRAFFIC, "add|remove|drain|undrain BACKEND ADDRESS...",
     "Add, remove, drain or undrain endpoints of a Backend.",
     OPTION_NAMESPACE | OPTIONS_WRITE | OPTIONS_GUARD | OPTION_WEIGHT | OPTION_ZONE |
         OPTION_REASON | OPTION_FORCE | OPTION_TIMEOUT,
     2, ARGS_WORDS_MAX, cmd_endpoint, NULL},
    {"deploy", HELP_TRAFFIC, "BACKEND ADDRESS...",
     "Replace the endpoints of a Backend once the new ones are healthy.",
     OPTION_NAMESPACE | OPTION_CHECK_PATH | OPTION_SUCCESSES | OPTION_TIMEOUT |
         OPTION_DRAIN_TIMEOUT | OPTION_WEIGHT | OPTION_ZONE | OPTION_FORCE | OPTION_DRY_RUN |
         OPTION_ACK_TIMEOUT | OPTION_GUARD,
     2, ARGS_WORDS_MAX, cmd_deploy,
     "Probes the addresses from the nodes, replaces the endpoints in one write, and waits for the "
     "old ones to drain. The exit status is 1 if the addresses were not deployed or failed their "
     "guard, and 4 if they were deployed but the old endpoints may still be in use."},
    {"register", HELP_TRAFFIC, "BACKEND ADDRESS",
     "Keep an endpoint in a Backend while the command runs.",
     OPTION_NAMESPACE | OPTION_CHECK_PATH | OPTION_DRAIN_TIMEOUT | OPTION_WEIGHT | OPTION_ZONE |
         OPTION_FORCE,
     2, 2, cmd_register,
     "Adds the endpoint once it accepts connections. On SIGTERM or SIGINT, drains and removes it. "
     "`--server` may list several nodes, separated by commas."},
    {"docker", HELP_TRAFFIC, "", "Make routes from the labels of Docker or Podman containers.",
     OPTION_NAMESPACE | OPTION_DOCKER | OPTION_ENTRY_POINT | OPTION_ROUTED_NETWORK |
         OPTION_ENDPOINT_TLS,
     0, 0, cmd_docker,
     "Run one agent on each machine, until it is stopped. It reads Traefik's labels and "
     "`skein.route`. `--server` may list several nodes, separated by commas."},
    {"validate", HELP_CHANGES, "-f FILE", "Check manifests without a node.",
     OPTION_FILE | OPTION_RECURSIVE | OPTION_WITHOUT_SECRETS | OPTION_ACCEPT, 0, 0, cmd_validate,
     "Prints every error with its file and line. The exit status is 1 if there are errors, and 2 "
     "if a file cannot be read. `apply --dry-run` also makes the checks that need the cluster."},
    {"schema", HELP_CHANGES, "[KIND[.FIELD...]]",
     "Describe a kind or field, or print the JSON Schema of manifests.", OPTION_OUTPUT, 0, 1,
     cmd_schema,
     "`skeinctl schema Backend` lists the fields of a Backend, and `skeinctl schema "
     "Backend.healthCheck.interval` "
     "gives one's type, default, range and first version. Without an argument, it prints the "
     "schema for editors. "
     "This needs no node."},
    {"history", HELP_CHANGES, "[KIND [NAME]]", "Show who changed an object, when and how.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_LIMIT | OPTION_CLEAR, 0, 2,
     cmd_history, "Without a name, lists the recent changes on all nodes."},
    {"incidents", HELP_CHANGES, "", "Show incidents and changes on one timeline, the latest first.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_LIMIT | OPTION_OPEN |
         OPTION_NO_CHANGES,
     0, 0, cmd_incidents,
     "An incident is a warning or a critical problem that has lasted. JSON and YAML have the "
     "incidents in `items`, and the changes in `changes`."},
    {"rollback", HELP_CHANGES, "KIND NAME",
     "Restore an earlier revision of a changed or deleted object.",
     OPTION_NAMESPACE | OPTION_TO | OPTIONS_WRITE | OPTIONS_GUARD, 2, 2, cmd_rollback,
     "A rollback is a new revision, so a second rollback undoes the first."},
    {"guard", HELP_CHANGES, "list | wait ID | cancel ID",
     "List, follow or end the guards of writes.", OPTION_NAMESPACE | OPTION_OUTPUT, 0, 2, cmd_guard,
     "`wait` exits with 1 if errors rose or the guard failed. `cancel` keeps the change."},
    {"purge", HELP_TRAFFIC, "URL... | --prefix URL | --tag TAG | --all",
     "Remove responses from the cache of every node.",
     OPTION_PREFIX | OPTION_TAG | OPTION_ALL | OPTION_HOST | OPTION_SOFT | OPTION_NAMESPACE |
         OPTION_ALL_NAMESPACES | OPTIONS_ACK | OPTION_OUTPUT,
     0, ARGS_WORDS_MAX, cmd_purge,
     "With `--ack all`, no running node serves the old responses "
     "afterwards."},
    {"ban", HELP_TRAFFIC, "ADDRESS... --for DURATION",
     "Refuse addresses or CIDRs on every route and port.",
     OPTION_FOR | OPTION_REASON | OPTION_SOURCE | OPTIONS_ACK | OPTION_OUTPUT, 1, ARGS_WORDS_MAX,
     cmd_ban,
     "Their open connections end. If an address is already banned, the later expiry applies."},
    {"unban", HELP_TRAFFIC, "ADDRESS...", "Remove the bans of addresses or CIDRs.",
     OPTION_SOURCE | OPTION_ALL | OPTIONS_ACK | OPTION_OUTPUT, 0, ARGS_WORDS_MAX, cmd_ban,
     "Without `--source`, this removes the bans of every source."},
    {"bans", HELP_TRAFFIC, "[ADDRESS]", "List all bans, or those that cover an address.",
     OPTION_SOURCE | OPTION_OUTPUT, 0, 1, cmd_bans, NULL},
    {"import", HELP_IMPORT, "--name NAME -f FILE",
     "Translate another router's configuration into a manifest.",
     OPTION_FILE | OPTION_DOMAIN | OPTION_FILES_FROM | OPTION_WAF_BACKEND | OPTION_STREAM_MAPS |
         OPTION_ALLOW_DIR | OPTION_ACME | OPTIONS_STRICT | OPTION_NAME | OPTION_NAMESPACE |
         OPTION_OUTPUT,
     0, 0, cmd_import,
     "Reads nginx.conf, haproxy.cfg, and Kubernetes and OpenShift objects. "
     "Works offline and detects the format. Standard error lists what was approximated or left "
     "out. The exit status is 1 if a routing or access rule could not be kept."},
    {"export", HELP_CHANGES, "", "Write all objects as a manifest that apply accepts.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_OUT | OPTION_BACKUP | OPTION_KEY_FILE | OPTION_FORCE,
     0, 0, cmd_export,
     "With `--backup` it needs no node. Certificates in a backup are sealed with the cluster key, "
     "which is read from `--key-file` or `/etc/skein/cluster.key`."},
    {"cluster", HELP_CLUSTER, "[confinement | forget MEMBER...]",
     "Show the members with their state and replication lag.", OPTION_OUTPUT, 0, 1, cmd_cluster,
     "`confinement` shows the capabilities, system call filter and Landlock of each node."},
    {"alerts", HELP_CLUSTER, "test [WEBHOOK]", "Send a test message to the receivers of alerts.",
     OPTION_OUTPUT, 1, 2, cmd_alerts,
     "Without a name, it tests every webhook of `Settings.alerts` and the heartbeat. The exit "
     "status is 1 if a receiver fails."},
    {"forget", HELP_CLUSTER, "MEMBER...", "Remove dead or departed members, by name or ID.",
     OPTION_OUTPUT, 1, ARGS_WORDS_MAX, cmd_forget, NULL},
    {"watch", HELP_CHANGES, "[KIND]", "Print changes as they happen, until interrupted.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_SINCE, 0, 1, cmd_watch,
     NULL},
    {"token", HELP_SECURITY, "create --role ROLE NAME | list | get NAME... | revoke NAME...",
     "Manage API tokens.",
     OPTION_OUTPUT | OPTIONS_ACK | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_ROLE |
         OPTION_EXPIRES | OPTION_DESCRIPTION | OPTION_ACCEPT | OPTION_YES,
     1, ARGS_WORDS_MAX, cmd_token, "The secret of a new token is shown only once."},
    {"grant", HELP_SECURITY, "NAMESPACE GRANT...",
     "Let the tenants of a namespace use a host or an address.", OPTIONS_WRITE, 2, ARGS_WORDS_MAX,
     cmd_grant,
     "A grant is a host, a wildcard, a local network, or the `ADDRESS:PORT` of another namespace's "
     "endpoint. `skeinctl edit namespace NAME` removes one."},
    {"admin-cert", HELP_SECURITY, "[rotate --force]",
     "Show or replace the cluster's shared admin certificate.", OPTION_OUTPUT | OPTION_FORCE, 0, 1,
     cmd_admin_cert,
     "The output works as a CA file. After `rotate`, every token needs the new pin after its dot."},
    {"audit", HELP_SECURITY, "", "Show the audit log of writes and refused requests.",
     OPTION_OUTPUT | OPTION_SINCE | OPTION_LIMIT | OPTION_USER | OPTION_ALL_NODES, 0, 0, cmd_audit,
     "Each node records only the requests that it received; `--all-nodes` merges them."},
    {"conflicts", HELP_CHANGES, "list | diff ID | restore ID",
     "List, compare or restore edits that lost to a concurrent edit.",
     OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_LIMIT | OPTIONS_WRITE, 1, 2, cmd_conflicts,
     NULL},
    {"key", HELP_SECURITY, "list | show | rotate [--keep SPAN]",
     "List, show or rotate the cluster key.", OPTION_OUTPUT | OPTION_KEEP | OPTION_CONFIG_DIR, 1, 1,
     cmd_key,
     "`show` prints the current key of this machine's node, for `join` or for a backup. It reads "
     "local files and needs root. A rotation causes no downtime."},
    {"ca", HELP_SECURITY, "", "Print the root certificate of the cluster CA.",
     OPTION_CURRENT | OPTION_NEXT | OPTION_REQUEST, 0, 0, cmd_ca,
     "Clients that trust this PEM accept the certificates of `expose --cluster-ca`. During a "
     "rotation it has two roots, of which Java and browsers import only the first."},
    {"renew", HELP_SECURITY, "CERTIFICATE|HOST",
     "Replace a certificate of ACME or the cluster CA now.", OPTION_NAMESPACE | OPTION_TIMEOUT, 1,
     1, cmd_renew,
     "The present certificate serves until the new one exists. `--timeout 0` does not wait."},
    {"tickets", HELP_SECURITY, "[rotate [--revoke]]",
     "List or rotate the keys of TLS session tickets.", OPTION_OUTPUT | OPTIONS_ACK | OPTION_REVOKE,
     0, 1, cmd_tickets, NULL},
    {"quarantine", HELP_CLUSTER, "[accept|drop all|KIND/NAME... | agree]",
     "Review objects that may have been deleted during a long absence.", OPTION_OUTPUT, 0,
     ARGS_WORDS_MAX, cmd_quarantine,
     "`accept` keeps quarantined objects, and `drop` deletes them. `agree` confirms the deletions "
     "that this node is holding back."},
    {"vip", HELP_CLUSTER, "list | move NAME NODE",
     "List virtual addresses, or move one to another node.", OPTION_OUTPUT, 1, 3, cmd_vip,
     "The column OWNER shows the holder."},
    {"dns", HELP_CLUSTER, "[ZONE]", "Print the records that delegate a DnsZone, and its answers.",
     OPTION_OUTPUT, 0, 1, cmd_dns, "The output is in the format of a zone file."},
    {"drain", HELP_TRAFFIC, "NODE | endpoint BACKEND/ADDRESS [REASON]",
     "Take a node or an endpoint out of service until it is undrained.",
     OPTION_OUTPUT | OPTIONS_ACK | OPTION_FORCE | OPTION_NAMESPACE, 1, 3, cmd_drain,
     "It stays drained across restarts, and an endpoint also when its Backend is applied. With a "
     "DnsZone, the command waits up to 45 seconds for the TTL of the answers with the node."},
    {"undrain", HELP_TRAFFIC, "NODE | endpoint BACKEND/ADDRESS",
     "Return a drained node or endpoint to service.",
     OPTION_OUTPUT | OPTIONS_ACK | OPTION_NAMESPACE, 1, 2, cmd_undrain, NULL},
    {"shards", HELP_CLUSTER, "", "List the shards and their nodes.", OPTION_OUTPUT, 0, 0,
     cmd_shards, NULL},
    {"shard", HELP_CLUSTER, "NAME", "Show the load, recent moves and host owners of a shard.",
     OPTION_OUTPUT | OPTION_LIMIT | OPTION_SINCE, 1, 1, cmd_shard, NULL},
    {"hosts", HELP_CLUSTER, "NODE", "List the hosts that a node owns.",
     OPTION_OUTPUT | OPTION_LIMIT | OPTION_SINCE, 1, 1, cmd_hosts, NULL},
    {"explain", HELP_CORE, "URL", "Show how a request would be routed, and why.",
     OPTION_OUTPUT | OPTION_NODE | OPTION_HEADER | OPTION_METHOD | OPTION_CLIENT | OPTION_LISTENER |
         OPTION_RESPONSE_HEADER | OPTION_RESPONSE_STATUS,
     1, 1, cmd_explain, "Use `tcp://:PORT` for a TcpRoute, and `udp://:PORT` for a UdpRoute."},
    {"backup", HELP_CLUSTER, "FILE", "Save a node's database to a local file.", 0, 1, 1, cmd_backup,
     "`-` writes to standard output, unless that is a terminal."},
    {"restore", HELP_CLUSTER, "FILE", "Restore a backup into the data folder of a stopped node.",
     OPTION_DATA_DIR | OPTION_ISOLATED | OPTION_KEY_FILE | OPTION_FORCE, 1, 1, cmd_restore,
     "`-` reads standard input. The node contacts only the peers in its `cluster.join`. "
     "The command refuses a cluster key that does not decrypt the backup: that of `--key-file`, "
     "or else that in the configuration file of the folder's node."},
    {"top", HELP_TRAFFIC, "[SERVER...]", "Show live traffic, node load and the busiest routes.",
     OPTION_OUTPUT | OPTION_EVERY | OPTION_BY | OPTION_NAMESPACE | OPTION_ROUTE | OPTION_LIMIT, 0,
     TOP_SERVERS_MAX, cmd_top,
     "Covers all nodes. With SERVER arguments, reads the metrics of those servers instead. "
     "`--by client` shows who sends the traffic."},
    {"tail", HELP_TRAFFIC, "HOST", "Print the requests for a host on all nodes, until interrupted.",
     OPTION_OUTPUT | OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_LIMIT, 1, 1, cmd_tail,
     "Works with the access log off."},
    {"context", HELP_SETUP,
     "[list | current | use CONTEXT | set [CONTEXT] | unset | delete CONTEXT]",
     "Save and select servers, credentials and default namespaces.",
     OPTION_OUTPUT | OPTION_NAMESPACE, 0, 2, cmd_context,
     "`set` saves the connection options and `-n` that you give, and an empty value removes one. "
     "Without a name, it changes the current context. `unset` leaves no context current."},
    {"completion", HELP_SETUP, "bash|zsh|fish", "Print a shell completion script.", 0, 1, 1,
     cmd_completion, NULL},
    {"init", HELP_SETUP, "", "Write the configuration and key of a cluster's first node.",
     OPTIONS_SETUP | OPTION_VIRTUAL_ADDRESS | OPTION_SHARED | OPTION_ADMIN_TOKEN_FILE, 0, 0,
     cmd_init,
     "Writes `skein.yaml` and `cluster.key`, and never overwrites a file. The key is new unless "
     "you give `--key-file`. With `--start`, you can repeat the command after a failure."},
    {"join", HELP_SETUP, "PEER... --key-file FILE",
     "Write the configuration and key of an additional node.", OPTIONS_SETUP | OPTION_CHECK, 1,
     JOIN_PEERS_MAX, cmd_init,
     "Each of up to 64 peers is the IP address or DNS name of a member; the default port is 7946. "
     "The node joins the cluster when it starts. `--start` first checks the ports, clock, key and "
     "name with each peer, and writes nothing if one is wrong. Without it, the command only warns, "
     "and only on a terminal. On a terminal, `--key-file -` asks for the key."},
    {"keygen", HELP_SETUP, "", "Generate a cluster key.", OPTION_OUT, 0, 0, cmd_keygen, NULL},
    {"version", HELP_SETUP, "", "Show the versions of skeinctl and of the node.", OPTION_OUTPUT, 0,
     0, cmd_version, NULL},
    {.name = NULL},
};

const struct command *command_find(struct cli *cli, const char *name)
{
    struct near near = {.word = name};
    struct err_info err;
    for (const struct command *command = commands; command->name != NULL; command++) {
        if (strcmp(command->name, name) == 0) {
            return command;
        }
        near_try(&near, command->name);
    }
    if (!kubectl_hint(name, &err)) {
        (void)near_refuse(&near, "command", "skeinctl help lists them", &err);
    }
    (void)cli_fail(cli, CLI_USAGE, "%s", err.text);
    return NULL;
}

bool command_verb(const struct command *command, size_t idx, char ret_verb[VERB_MAX])
{
    for (const char *at = command->usage; *at != '\0'; at += strcspn(at, "|")) {
        at += strspn(at, "[| ");
        size_t len = strspn(at, "abcdefghijklmnopqrstuvwxyz");
        if (len > 0 && idx-- == 0) {
            (void)snprintf(ret_verb, VERB_MAX, "%.*s", (int)len, at);
            return true;
        }
    }
    return false;
}

/* Is the first word one of the command's own, should it have such? */
static bool check_verb(struct cli *cli, const struct command *command)
{
    char verbs[VERBS_MAX][VERB_MAX];
    struct near near = {.word = cli->args.words[1]};
    struct err_info err;
    size_t count = 0;
    if (command->usage[0] >= 'A' && command->usage[0] <= 'Z') {
        return true; /* its first form begins with a name, as in "NODE | endpoint ..." */
    }
    while (count < VERBS_MAX && command_verb(command, count, verbs[count])) {
        if (strcmp(verbs[count], near.word) == 0) {
            return true;
        }
        near_try(&near, verbs[count++]);
    }
    if (count > 0) {
        char what[64];
        char usage[256];
        (void)snprintf(what, sizeof(what), "%s command", command->name);
        (void)snprintf(usage, sizeof(usage), "usage: skeinctl %s %s", command->name,
                       command->usage);
        (void)near_refuse(&near, what, usage, &err);
        (void)cli_fail(cli, CLI_USAGE, "%s", err.text);
    }
    return count == 0;
}

int cli_fail(struct cli *cli, int code, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    fputs("skeinctl: ", cli->err);
    vfprintf(cli->err, fmt, args);
    fputc('\n', cli->err);
    va_end(args);
    return code;
}

int cli_fail_usage(struct cli *cli)
{
    const struct command *command = cli->command;
    return cli_fail(cli, CLI_USAGE, "usage: skeinctl %s %s", command->name, command->usage);
}

static int run_command(struct cli *cli, const struct command *command)
{
    cli->command = command;
    struct err_info err = {0};
    size_t words = cli->args.word_count - 1;
    if ((cli->args.given & OPTION_HELP) != 0) {
        cli_print_help(command, cli->out);
        return CLI_OK;
    }
    if (command->run == cmd_create && cli->args.file_count > 0) {
        return cli_fail(cli, CLI_USAGE, "create takes no manifest; use skeinctl apply -f FILE");
    }
    if (args_check(&cli->args, command->options | OPTIONS_ALL, command->name, &err) != RC_OK) {
        return cli_fail(cli, CLI_USAGE, "%s", err.text);
    }
    if (cli->args.output == OUTPUT_NAME && command->run != cmd_get) {
        return cli_fail(cli, CLI_USAGE, "--output: only get supports name");
    }
    if (cli->args.ack_timeout_ms != 0 && cli->args.ack == NULL) {
        return cli_fail(cli, CLI_USAGE, "--ack-timeout needs --ack or --wait");
    }
    if (words > 0 && !check_verb(cli, command)) {
        return CLI_USAGE;
    }
    context_select(cli);
    return cli_run_operands(cli);
}

static int help_command(struct cli *cli)
{
    if (cli->args.word_count < 2) {
        cli_print_help(NULL, cli->out);
        return CLI_OK;
    }
    const struct command *command = command_find(cli, cli->args.words[1]);
    if (command != NULL) {
        cli_print_help(command, cli->out);
    }
    return command != NULL ? CLI_OK : CLI_USAGE;
}

/* "cluster forget r3" is "forget r3". */
static void drop_cluster(struct args *args)
{
    if (args->word_count > 1 && strcmp(args->words[0], "cluster") == 0 &&
        strcmp(args->words[1], "forget") == 0) {
        args->word_count--;
        memmove(&args->words[0], &args->words[1], args->word_count * sizeof(args->words[0]));
    }
}

static int dispatch(struct cli *cli)
{
    const struct args *args = &cli->args;
    drop_cluster(&cli->args);
    if (args->word_count == 0) {
        if ((args->given & OPTION_VERSION) != 0) {
            fprintf(cli->out, "skeinctl %s\n", SKEIN_VERSION);
            return CLI_OK;
        }
        if (args->reference != NULL) {
            return cli_print_reference(cli);
        }
        bool asked = (args->given & OPTION_HELP) != 0;
        cli_print_help(NULL, asked ? cli->out : cli->err);
        return asked ? CLI_OK : CLI_USAGE;
    }
    if (strcmp(args->words[0], "help") == 0) {
        return help_command(cli);
    }
    if (strcmp(args->words[0], "__complete") == 0) {
        return cmd_complete(cli);
    }
    const struct command *command = command_find(cli, args->words[0]);
    return command != NULL ? run_command(cli, command) : CLI_USAGE;
}

/* The options of the first word that is a command. The parser may have stopped before that word. */
static option_set find_accepted_options(struct args *args, int argc, char **argv)
{
    drop_cluster(args);
    for (int i = 1; i < argc; i++) {
        const char *word = args->word_count > 0 ? args->words[0] : argv[i];
        for (const struct command *command = commands; command->name != NULL; command++) {
            if (strcmp(command->name, word) == 0) {
                return command->options | OPTIONS_ALL;
            }
        }
    }
    return ~(option_set)0;
}

static int run_line(int argc, char **argv, FILE *out, FILE *err)
{
    struct cli *cli = mem_new(sizeof(*cli)); /* the words alone are too much for a stack */
    struct err_info info = {0};
    cli->raw_out = out;
    cli->out = terminal_filter(out, isatty(fileno(out)) == 1 ? _IOLBF : _IOFBF);
    cli->err = terminal_filter(err, _IOLBF);
    int rc = args_parse(argc, argv, &cli->args, &info);
    if (cli->args.unknown_option[0] != '\0') {
        rc = args_refuse_unknown(&cli->args, find_accepted_options(&cli->args, argc, argv), &info);
    }
    if (rc == RC_OK && cli->args.repeats.count != 0) {
        fprintf(cli->err, "skeinctl: warning: " FLAG_REPEATS_FORMAT "\n", cli->args.repeats.names);
    }
    int code = rc == RC_OK ? dispatch(cli) : cli_fail(cli, CLI_USAGE, "%s", info.text);
    if (fclose(cli->out) != 0 && code == CLI_OK && !terminal_reader_left(out)) {
        code = cli_fail(cli, CLI_REFUSED, "cannot write the output");
    }
    (void)fclose(cli->err); /* there is nowhere to report a failure */
    client_free(cli->client);
    cli_free_sources(cli);
    json_decref(cli->context);
    json_decref(cli->problem);
    mem_free(cli->context_error);
    mem_free(cli);
    return code;
}

int cli_run(int argc, char **argv, FILE *out, FILE *err)
{
    /* A command line that cannot be parsed must also give the status of a plugin. */
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--nagios") == 0 ||
            strncmp(argv[i], "--nagios=", strlen("--nagios=")) == 0) {
            return cli_run_nagios(argc, argv, out, err, run_line);
        }
    }
    return run_line(argc, argv, out, err);
}

/* ---- what commands share ---- */

int cli_print_failure(struct cli *cli, int rc, const struct err_info *err)
{
    (void)cli_fail(cli, 0, "%s", err->text);
    if (rc == RC_CLOSED) {
        context_print_server_hint(cli);
    }
    return rc == RC_CLOSED ? CLI_NO_CONNECTION : CLI_REFUSED;
}

/* "routes.yaml:12: " for an error of a document with many objects. */
static void print_place(const struct cli *cli, const json_t *error)
{
    const char *file = NULL;
    size_t line = cli_error_line(cli, error, &file);
    if (line > 0) {
        fprintf(cli->err, "%s:%zu: ", file, line);
    }
}

/* An answer that no node gives: another port, or another server. A line of plain text may say what
 * is wrong. */
static int print_foreign(struct cli *cli, const struct answer *answer)
{
    bool is_text = strncmp(answer->content_type, "text/plain", strlen("text/plain")) == 0;
    char line[200] = "";
    for (size_t i = 0; is_text && i < answer->body.len && i + 1 < sizeof(line); i++) {
        unsigned char byte = (unsigned char)answer->body.data[i];
        if (byte < ' ' || byte > '~') {
            break;
        }
        line[i] = (char)byte;
    }
    return cli_fail(cli, CLI_REFUSED, "%s is not a Skein admin API (status %ld, %s)%s%s",
                    client_server(cli->client), answer->status, answer->content_type,
                    line[0] != '\0' ? ": " : "", line);
}

/* For a token that is restricted to a namespace. The server's text ends with that namespace. */
static void print_namespace_hint(struct cli *cli, const char *detail)
{
    const char *own = strrchr(detail, ' ') + 1;
    if (strstr(detail, "is cluster-wide") != NULL) {
        fprintf(cli->err,
                "  this needs a token without a namespace; yours works with -n %s, as in: skeinctl "
                "get routes -n %s\n",
                own, own);
    } else if (cli->args.file_count > 0) {
        fprintf(cli->err, "  give each object \"namespace: %s\" in its metadata, or pass -n %s\n",
                own, own);
    } else {
        fprintf(cli->err, "  select the token's namespace with -n %s\n", own);
    }
}

int cli_print_problem(struct cli *cli, const struct answer *answer)
{
    json_error_t error;
    json_t *problem = answer->body.data != NULL
                          ? json_loadb(answer->body.data, answer->body.len, 0, &error)
                          : NULL;
    terminal_flatten(problem);
    const char *detail = json_string_value(json_object_get(problem, "detail"));
    const char *title = json_string_value(json_object_get(problem, "title"));
    if (problem == NULL) {
        return print_foreign(cli, answer);
    }
    const json_t *first = json_array_get(json_object_get(problem, "errors"), 0);
    if (cli->can_confirm && json_object_get(first, "warningKind") != NULL) {
        json_decref(cli->problem);
        cli->problem = problem;
        return CLI_REFUSED;
    }
    /* Of a text that is not YAML: the server knows its lines, not its name. */
    bool in_file = cli->args.file_count == 1 && detail != NULL && strncmp(detail, "line ", 5) == 0;
    (void)cli_fail(cli, 0, "%s%s%s (%ld%s%s)", in_file ? cli->args.files[0] : "",
                   in_file ? ": " : "", detail != NULL ? detail : "the server refused it",
                   answer->status, title != NULL ? " " : "", title != NULL ? title : "");
    size_t i;
    json_t *fault;
    json_array_foreach(json_object_get(problem, "errors"), i, fault)
    {
        const char *path = json_string_value(json_object_get(fault, "path"));
        const char *message = json_string_value(json_object_get(fault, "message"));
        fputs("  ", cli->err);
        print_place(cli, fault);
        fprintf(cli->err, "%s%s%s\n", path != NULL ? path : "",
                path != NULL && path[0] != '\0' ? ": " : "", message != NULL ? message : "");
        const char *kind = json_string_value(json_object_get(fault, "warningKind"));
        if (json_object_get(fault, "cure") != NULL) {
            fprintf(cli->err, "    to avoid it, %s\n", text_at(fault, "cure"));
        }
        if ((cli->args.given & OPTION_STRICT) != 0 && kind != NULL &&
            warning_kind_named(kind) != WARNING_UNCHECKED) {
            fprintf(cli->err, "    if that is intended, add --accept %s\n", kind);
        }
    }
    const json_t *total = json_object_get(problem, "errorsTotal");
    if (json_is_integer(total)) {
        fprintf(cli->err, "  %d in total\n", (int)json_integer_value(total));
    }
    const char *cause = json_string_value(json_object_get(first, "message"));
    cause = cause != NULL ? cause : detail;
    if (answer->status == 401) {
        fputs("  authenticate with SKEIN_TOKEN, --token-file, or --cert and --key\n", cli->err);
    } else if (answer->status == 403 && cause != NULL &&
               strstr(cause, "restricted to namespace") != NULL) {
        print_namespace_hint(cli, cause);
    } else if (answer->status == 403 && cause != NULL && strstr(cause, "needs the role") != NULL) {
        fputs("  ask an admin for a token with that role: skeinctl token create --role ROLE NAME\n",
              cli->err);
    }
    json_decref(cli->problem);
    cli->problem = problem;
    return CLI_REFUSED;
}

/* Prints the warning about a write on a single disk, once and for every command. The response
 * repeats it as its last warning, which some commands would print again. */
static void report_single_disk(struct cli *cli, json_t *response)
{
    const json_t *wait = json_object_get(response, "wait");
    const json_t *detail = json_object_get(wait, "detail");
    if (!json_is_true(json_object_get(wait, "confirmed")) || !json_is_string(detail)) {
        return;
    }
    if (!cli->has_reported_single_disk) {
        fprintf(cli->err, "warning: %s\n", json_string_value(detail));
    }
    cli->has_reported_single_disk = true;
    json_t *warnings = json_object_get(response, "warnings");
    size_t last = json_array_size(warnings) - 1;
    if (json_equal(json_array_get(warnings, last), detail)) {
        json_array_remove(warnings, last);
    }
}

int cli_call(struct cli *cli, const struct request *request, json_t **ret_json, bool *ret_missing)
{
    struct answer answer;
    struct err_info err = {0};
    struct client *client = cli_client(cli);
    *ret_json = NULL;
    if (client == NULL) {
        return CLI_USAGE;
    }
    struct request timed = *request;
    if (timed.timeout_ms == 0) {
        timed.timeout_ms = CLIENT_TIMEOUT_MS + (long)cli->args.ack_timeout_ms;
    }
    int rc = client_request(client, &timed, &answer, &err);
    if (rc != RC_OK) {
        return cli_print_failure(cli, rc, &err);
    }
    int code = CLI_OK;
    if (answer.status == 404 && ret_missing != NULL) {
        *ret_missing = true;
    } else if (answer.status == 413 && cli->can_split) {
        cli->too_large = true;
        code = CLI_REFUSED;
    } else if (answer.status >= 400) {
        code = cli_print_problem(cli, &answer);
    } else {
        json_error_t error;
        *ret_json = json_loadb(answer.body.data != NULL ? answer.body.data : "", answer.body.len, 0,
                               &error);
        if (*ret_json == NULL) {
            code = cli_fail(cli, CLI_REFUSED, "%s is not a Skein admin API (status %ld, %s)",
                            client_server(client), answer.status, answer.content_type);
        } else if (cli_is_text(cli)) {
            terminal_flatten(*ret_json);
        }
        report_single_disk(cli, *ret_json);
    }
    answer_deinit(&answer);
    return code;
}

int cli_get(struct cli *cli, const char *path, json_t **ret_json)
{
    struct request request = {.method = "GET", .path = path};
    return cli_call(cli, &request, ret_json, NULL);
}

int cli_post(struct cli *cli, const char *path, const json_t *body, json_t **ret_json)
{
    char *text = json_text(body, 0);
    const struct request request = client_post_json(path, text);
    int code = cli_call(cli, &request, ret_json, NULL);
    mem_free(text);
    return code;
}

const struct kind *cli_kind(struct cli *cli, const char *word)
{
    const struct kind *kind = kind_by_name(word);
    if (kind == NULL && site_is_kind_word(word)) {
        (void)cli_fail(cli, CLI_USAGE,
                       "only get and delete take a site; name its Policy or one of its Routes, "
                       "which `skeinctl get sites` lists");
    } else if (kind == NULL) {
        struct near near = {.word = word};
        near_try(&near, SITE_PLURAL);
        struct err_info err;
        char list[256] = "there are";
        for (const struct kind *row = kinds; row->name != NULL; row++) {
            size_t used = strlen(list);
            (void)snprintf(list + used, sizeof(list) - used, "%s %s", row == kinds ? "" : ",",
                           row->plural);
            near_try(&near, row->plural);
            near_try(&near, row->name);
        }
        (void)near_refuse(&near, "kind", list, &err);
        (void)cli_fail(cli, CLI_USAGE, "%s", err.text);
    }
    return kind;
}

const char *cli_namespace(const struct cli *cli)
{
    const char *name = cli->args.namespace_ != NULL ? cli->args.namespace_ : context_namespace(cli);
    return name != NULL ? name : "default";
}

struct buf cli_path(const char *text)
{
    struct buf path;
    buf_init(&path, PATH_BYTES_MAX);
    (void)buf_puts(&path, text);
    return path;
}

struct buf cli_named_path(const char *before, const char *name, const char *after)
{
    struct buf path = cli_path(before);
    client_escape(name, &path);
    (void)buf_puts(&path, after);
    return path;
}

struct buf cli_list_path(const struct kind *kind, const char *namespace_)
{
    struct buf path = kind->namespaced && namespace_ != NULL
                          ? cli_named_path("/v1/namespaces/", namespace_, "/")
                          : cli_path("/v1/");
    (void)buf_puts(&path, kind->plural);
    return path;
}

bool cli_names_namespace(const struct cli *cli, const char *name)
{
    const char *given = cli->args.namespace_;
    size_t len = strcspn(name, "/");
    return name[len] == '/' &&
           (given == NULL || (strlen(given) == len && strncmp(given, name, len) == 0));
}

struct buf cli_object_path(const struct cli *cli, const struct kind *kind, const char *name)
{
    const char *namespace_ = cli_namespace(cli);
    char split[64];
    const char *slash = strchr(name, '/');
    bool qualified = kind->namespaced && cli_names_namespace(cli, name) &&
                     !kind_is_named_by_endpoint(kind) && (size_t)(slash - name) < sizeof(split);
    if (qualified) { /* "shop/checkout", as apply prints it */
        (void)snprintf(split, sizeof(split), "%.*s", (int)(slash - name), name);
        namespace_ = split;
        name = slash + 1;
    }
    struct buf path = cli_list_path(kind, namespace_);
    (void)buf_putc(&path, '/');
    client_escape(name, &path);
    return path;
}

void cli_put_parameter(struct buf *path, const char *name, const char *value)
{
    if (value != NULL) {
        (void)buf_printf(path, "%c%s=", memchr(path->data, '?', path->len) == NULL ? '?' : '&',
                         name);
        client_escape(value, path);
    }
}

void cli_put_write_query(const struct cli *cli, struct buf *path)
{
    if ((cli->args.given & OPTION_DRY_RUN) != 0) {
        cli_put_parameter(path, "dryRun", "true"); /* there is nothing to wait for */
    } else {
        cli_put_parameter(path, "wait", cli->args.ack); /* older nodes know only this name */
        char text[DURATION_TEXT_MAX];
        if (cli->args.ack_timeout_ms != 0) {
            cli_put_parameter(path, "ackTimeout", duration_format(cli->args.ack_timeout_ms, text));
        }
    }
    cli_put_guard_query(cli, path);
}

void cli_put_guard_query(const struct cli *cli, struct buf *path)
{
    cli_put_parameter(path, "guard", cli->args.guard);
    cli_put_parameter(path, "allowRefusals",
                      (cli->args.given & OPTION_REFUSALS) != 0 ? "true" : NULL);
    cli_put_parameter(path, "undoProtection",
                      (cli->args.given & OPTION_UNDO_PROTECTION) != 0 ? "true" : NULL);
}

void cli_puts(struct cli *cli, const struct buf *text)
{
    if (text->len > 0) {
        (void)fwrite(text->data, 1, text->len, cli->out); /* errors show at the final flush */
    }
}

bool cli_is_text(const struct cli *cli)
{
    return cli->args.output == OUTPUT_UNSET || cli->args.output == OUTPUT_TABLE;
}

void cli_print_table(struct cli *cli, struct table *table)
{
    struct buf text;
    buf_init(&text, CLI_TEXT_BYTES_MAX);
    table_print(table, &text);
    cli_puts(cli, &text);
    buf_deinit(&text);
    table_deinit(table);
}

void cli_print_list(struct cli *cli, const json_t *list, const char *const *titles,
                    const char *const *paths, size_t columns)
{
    struct table table;
    table_init(&table, columns);
    for (size_t i = 0; i < columns; i++) {
        table_add(&table, titles[i]);
    }
    size_t i;
    json_t *item;
    json_array_foreach(list, i, item)
    {
        for (size_t column = 0; column < columns; column++) {
            table_add_path(&table, item, paths[column], CLI_CELL_BYTES_MAX);
        }
    }
    cli_print_table(cli, &table);
}

void cli_print(struct cli *cli, const json_t *value, enum output_form form)
{
    struct buf text;
    buf_init(&text, CLI_TEXT_BYTES_MAX);
    if (form == OUTPUT_YAML) {
        yaml_emit(value, &text);
    } else {
        char *json = json_text(value, 2);
        (void)buf_puts(&text, json);
        (void)buf_putc(&text, '\n');
        mem_free(json);
    }
    cli_puts(cli, &text);
    buf_deinit(&text);
}

void cli_show(struct cli *cli, const json_t *response,
              void (*print_text)(struct cli *cli, const json_t *response))
{
    if (response != NULL && cli_is_text(cli)) {
        print_text(cli, response);
    } else if (response != NULL) {
        cli_print(cli, response, cli->args.output);
    }
}

void cli_print_texts(FILE *out, const char *prefix, const json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        fprintf(out, "%s%s\n", prefix, text_of(json_array_get(list, i)));
    }
}

json_t *cli_sorted(json_t *list, int (*compare)(const void *left, const void *right), size_t max)
{
    size_t count = json_array_size(list);
    json_t **order = mem_array(count + 1, sizeof(*order));
    for (size_t i = 0; i < count; i++) {
        order[i] = json_array_get(list, i);
    }
    qsort(order, count, sizeof(*order), compare);
    json_t *result = json_array();
    for (size_t i = 0; i < MIN(count, max); i++) {
        (void)json_array_append(result, order[i]);
    }
    mem_free(order);
    json_decref(list);
    return result;
}
