/*
 * Help, the man page and docs/reference/cli.md, from the tables of commands, options and kinds.
 */
#include "admin/cli/cli.h"

#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/base/reference.h"

#include <string.h>

enum { COMMAND_COLUMNS = 14 };

/* Options whose meaning for one command differs from their text in args.c. */
static const struct special_option {
    const char *command;
    option_set bit;
    const char *term;
    const char *help;
} special_options[] = {
    {"expose", OPTION_NAME, "--name NAME",
     "Name of the Route and the Backend. Default: derived from HOST."},
    {"expose", OPTION_FORCE, "--force",
     "Update an existing Route and Backend, and keep their other fields."},
    {"expose", OPTION_TIMEOUT, "--timeout SPAN",
     "How long to wait for the certificate. Default: `5m`."},
    {"renew", OPTION_TIMEOUT, "--timeout SPAN",
     "How long to wait for the certificate. Default: `5m`."},
    {"create", OPTION_CERT, "--cert FILE", "The certificate and its intermediates, in any order."},
    {"create", OPTION_KEY, "--key FILE",
     "Its private key. Default: the one in the file of `--cert`."},
    {"create", OPTION_FORCE, "--force",
     "Replace an existing Certificate, for example with its renewal."},
    {"get", OPTION_OUTPUT, "-o, --output FORM",
     "Output format: `table`, `wide` (more about routes), `json`, `yaml` or `name`."},
    {"problems", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "Show only this namespace. Default: all that the token may see, and the nodes."},
    {"problems", OPTION_FOR, "--for DURATION",
     "Ignore the problems that have not lasted this long, such as `5m`."},
    {"incidents", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "Show only this namespace. Default: all that the token may see, and the nodes."},
    {"incidents", OPTION_LIMIT, "--limit COUNT",
     "Show at most this many incidents, and as many changes. Default: 20."},
    {"endpoint", OPTION_WAIT, "--wait",
     "Wait until all nodes have the change and, for `drain`, until none has a request or "
     "connection in progress to the endpoints."},
    {"endpoint", OPTION_TIMEOUT, "--timeout SPAN", "How long `drain --wait` waits. Default: `5m`."},
    {"endpoint", OPTION_REASON, "--reason TEXT", "Why the endpoints are drained."},
    {"endpoint", OPTION_FORCE, "--force", "Drain even the last usable endpoint."},
    {"deploy", OPTION_TIMEOUT, "--timeout SPAN",
     "How long the addresses may take to become healthy. Default: `1m`."},
    {"deploy", OPTION_DRY_RUN, "--dry-run", "Probe the addresses, but write nothing."},
    {"deploy", OPTION_FORCE, "--force", "Write even if no new endpoint would take traffic."},
    {"deploy", OPTION_ACK_TIMEOUT, "--ack-timeout SPAN",
     "How long to wait until all nodes have the new endpoints. Default: `10s`."},
    {"register", OPTION_DRAIN_TIMEOUT, "--drain-timeout SPAN",
     "How long to wait for the endpoint's requests and connections. Default: `30s`."},
    {"register", OPTION_FORCE, "--force",
     "Take over an endpoint that an operator or another kind of agent has written."},
    {"guard", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "Include only the guards of this namespace."},
    {"purge", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "Purge only in this namespace. Default: that of the token, or else all. The context's applies "
     "only to `--tag` or `--all` without `--host`."},
    {"unban", OPTION_ALL, "--all", "Remove all bans of `--source`."},
    {"import", OPTION_FILE, "-f, --file FILE",
     "A configuration file, a folder of them, or `-` for standard input. Repeatable."},
    {"import", OPTION_NAME, "--name NAME",
     "Name of the import; required. A later import of the same name replaces its objects."},
    {"import", OPTION_STRICT, "--strict", "Fail on every difference that a client can see."},
    {"import", OPTION_ACCEPT, "--accept KIND",
     "Only print the differences of this kind, such as `timeouts`. Implies `--strict`. Repeat the "
     "option or use commas for several kinds."},
    {"import", OPTION_ACME, "--acme", "Let the CA in Settings renew the hosts' certificates."},
    {"export", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "Export only this namespace. Default: all."},
    {"export", OPTION_FORCE, "--force", "Leave out the objects of a backup that cannot be read."},
    {"cluster", OPTION_OUTPUT, "-o, --output FORM",
     "Output format: `table`, `wide`, `json` or `yaml`."},
    {"token", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "Restrict the new token to this namespace. Default: that of the context, or else no "
     "restriction."},
    {"token", OPTION_ALL_NAMESPACES, "-A, --all-namespaces", "Make a token for the whole cluster."},
    {"admin-cert", OPTION_FORCE, "--force", "Confirm the rotation."},
    {"audit", OPTION_SINCE, "--since WHEN", "Start this long ago, such as `1h`, or at this time."},
    {"audit", OPTION_LIMIT, "--limit COUNT", "Show at most this many records. Default: 50."},
    {"conflicts", OPTION_LIMIT, "--limit COUNT", "List at most this many edits. Default: 50."},
    {"drain", OPTION_FORCE, "--force", "Drain it even if nothing else can take over its work."},
    {"restore", OPTION_FORCE, "--force",
     "Restore even if the cluster key does not decrypt the backup."},
    {"top", OPTION_LIMIT, "--limit COUNT", "With `--by`, show up to 100 rows. Default: 15."},
    {"top", OPTION_NAMESPACE, "-n, --namespace NAMESPACE",
     "With `--by`, count only this namespace. Default: all that you may read."},
    {"tail", OPTION_LIMIT, "--limit COUNT", "Exit after this many requests."},
    {"context", OPTION_NAMESPACE, "-n, --namespace NAMESPACE", "The default namespace to save."},
};

/* The full reference describes these once. A command that accepts a whole group names its title. */
static const struct option_group {
    const char *title;
    option_set options;
} option_groups[] = {
    {"General options", OPTION_NAMESPACE | OPTION_ALL_NAMESPACES | OPTION_SELECTOR | OPTION_OUTPUT |
                            OPTION_LIMIT | OPTION_SINCE},
    {"Manifest options", OPTION_FILE | OPTION_RECURSIVE | OPTION_CHECK_VERSIONS | OPTION_IN_PARTS},
    {"Pruning options", OPTION_PRUNE | OPTION_ADOPT},
    {"Safety options", OPTION_DRY_RUN | OPTIONS_STRICT | OPTION_YES},
    {"Guard options", OPTIONS_GUARD},
    {"Acknowledgement options", OPTION_ACK | OPTION_ACK_TIMEOUT | OPTION_WAIT},
    {"Setup options", OPTION_NAME | OPTION_ADVERTISE | OPTION_KEY_FILE | OPTION_CONFIG_DIR |
                          OPTION_DATA_DIR | OPTION_ADMIN_LISTEN | OPTION_MONITORING_LISTEN |
                          OPTION_PROFILE | OPTION_START | OPTION_TIMEOUT},
};

/* Lists the options that are particular to the command, and returns its shared ones. */
static option_set put_own_options(struct reference *doc, const struct command *command)
{
    option_set rest = command->options, shared = 0;
    for (size_t i = 0; i < ARRAY_LEN(special_options); i++) {
        const struct special_option *option = &special_options[i];
        if (strcmp(option->command, command->name) == 0) {
            reference_item(doc, option->term, option->help);
            rest &= ~option->bit;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(option_groups); i++) {
        shared |= option_groups[i].options;
    }
    args_help(rest & ~shared, doc);
    return rest & shared;
}

static void put_shared_names(struct reference *doc, option_set shared)
{
    if (shared == 0) {
        return;
    }
    const char *separator = "Shared: ";
    struct buf text;
    buf_init(&text, REFERENCE_BYTES_MAX);
    for (size_t i = 0; i < ARRAY_LEN(option_groups); i++) {
        if ((option_groups[i].options & ~shared) == 0) {
            (void)buf_printf(&text, "%s%s", separator, option_groups[i].title);
            shared &= ~option_groups[i].options;
            separator = ", ";
        }
    }
    for (size_t i = 0; args_option(shared, i) != NULL; i++) {
        (void)buf_printf(&text, "%s`%s`", separator, args_option(shared, i));
        separator = ", ";
    }
    (void)buf_putc(&text, '.');
    reference_paragraph(doc, text.data);
    buf_deinit(&text);
}

static void put_kinds(struct reference *doc)
{
    reference_section(doc, "Kinds");
    reference_paragraph(
        doc, "A kind may be singular, plural or short. `KIND/NAME` is the same as `KIND NAME`.");
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        char *term = kind->alias != NULL ? mem_printf("%s, %s", kind->plural, kind->alias)
                                         : mem_strdup(kind->plural);
        char *text =
            mem_printf("%s (%s)", kind->name, kind->namespaced ? "namespaced" : "cluster-wide");
        reference_item(doc, term, text);
        mem_free(text);
        mem_free(term);
    }
}

static void put_environment(struct reference *doc)
{
    reference_section(doc, "Environment");
    reference_item(doc, "SKEIN_SERVER",
                   "The default for `--server`. Without either or a context, skeinctl uses "
                   "`unix://" PATHS_ADMIN_SOCKET
                   "` or, if that is absent, your `skeind --dev` node.");
    reference_item(doc, "SKEIN_TOKEN", "The default for `--token`.");
    reference_item(doc, "SKEIN_CA", "The default for `--ca`.");
    reference_item(
        doc, "SKEIN_CERT_PASSWORD",
        "The password of an encrypted key or PKCS #12 archive, for `create` and `fromFile`.");
    reference_item(doc, "SKEIN_CONTEXT", "The default for `--context`.");
    reference_item(doc, "SKEIN_CONTEXT_FILE",
                   "The file of saved contexts. Default: `skein/contexts.yaml` in "
                   "`XDG_CONFIG_HOME` or `~/.config`.");
    reference_item(doc, "SKEIN_EDITOR",
                   "The command that `edit` runs. Default: `VISUAL`, then `EDITOR`.");
    reference_item(doc, "SKEIN_YES", "`1` or `true` has the effect of `--yes`.");
    reference_section(doc, "Exit status");
    reference_item(doc, "0", "Success. For `diff`: there are no differences.");
    reference_item(doc, "1",
                   "The request was refused, or too few nodes confirmed a write for `--ack`. For "
                   "`diff`: there are differences.");
    reference_item(doc, "2", "Incorrect usage. For `diff`: also a refused manifest.");
    reference_item(doc, "3", "The node could not be reached.");
    reference_item(doc, "4",
                   "For `problems`: there are problems. `--nagios` has its own statuses.");
}

static void put_command(struct reference *doc, const struct command *command)
{
    char *usage = mem_printf("Usage: `skeinctl %s%s%s`", command->name,
                             *command->usage != '\0' ? " " : "", command->usage);
    reference_paragraph(doc, usage);
    reference_paragraph(doc, command->doc);
    if (command->details != NULL) {
        reference_paragraph(doc, command->details);
    }
    mem_free(usage);
}

static void put_overview(struct reference *doc)
{
    static const char *const titles[] = {
        [HELP_CORE] = "Core commands", [HELP_CHANGES] = "Manifests and changes",
        [HELP_TRAFFIC] = "Traffic",    [HELP_CLUSTER] = "Cluster",
        [HELP_SECURITY] = "Security",  [HELP_SETUP] = "Setup",
        [HELP_IMPORT] = "Migration",
    };
    reference_paragraph(doc, "Usage: skeinctl COMMAND [ARGUMENTS] [OPTIONS]");
    doc->indent = COMMAND_COLUMNS;
    for (size_t group = 0; group < ARRAY_LEN(titles); group++) {
        reference_section(doc, titles[group]);
        for (const struct command *command = commands; command->name != NULL; command++) {
            if (command->group == group) {
                reference_item(doc, command->name, command->doc);
            }
        }
    }
    doc->indent = 0;
    put_kinds(doc);
    put_environment(doc);
    reference_paragraph(doc, "Run \"skeinctl help COMMAND\" for its arguments and options.");
}

void cli_print_help(const struct command *command, FILE *out)
{
    struct buf text;
    struct reference doc = {.format = REFERENCE_TEXT, .out = &text};
    buf_init(&text, REFERENCE_BYTES_MAX);
    if (command == NULL) {
        put_overview(&doc);
    } else {
        put_command(&doc, command);
        if (command->options != 0) {
            reference_section(&doc, "Options");
            args_help(put_own_options(&doc, command), &doc);
        }
        reference_section(&doc, "Global options");
        args_help(OPTIONS_ALL & ~command->options, &doc);
    }
    fputs(text.data, out);
    buf_deinit(&text);
}

int cli_print_reference(struct cli *cli)
{
    struct buf text;
    struct reference doc = {.out = &text};
    if (!reference_format_parse(cli->args.reference, &doc.format)) {
        return cli_fail(cli, CLI_USAGE, "--reference takes man or markdown");
    }
    buf_init(&text, REFERENCE_BYTES_MAX);
    reference_title(&doc, "skeinctl", 1, "command line client of the Skein router");
    reference_section(&doc, "Synopsis");
    reference_paragraph(&doc, "`skeinctl COMMAND [ARGUMENTS] [OPTIONS]`");
    reference_section(&doc, "Description");
    reference_paragraph(&doc, "skeinctl manages a Skein cluster through the admin API of any node. "
                              "Options may appear anywhere, and `--` ends them. Results go to "
                              "standard output, and messages to standard error.");
    reference_section(&doc, "Global options");
    args_help(OPTIONS_ALL | OPTION_VERSION | OPTION_REFERENCE, &doc);
    reference_section(&doc, "Shared options");
    reference_paragraph(&doc,
                        "Each command below names the groups and single options that it accepts.");
    for (size_t i = 0; i < ARRAY_LEN(option_groups); i++) {
        reference_subsection(&doc, option_groups[i].title);
        args_help(option_groups[i].options, &doc);
    }
    reference_section(&doc, "Commands");
    for (const struct command *command = commands; command->name != NULL; command++) {
        reference_subsection(&doc, command->name);
        put_command(&doc, command);
        put_shared_names(&doc, put_own_options(&doc, command));
    }
    put_kinds(&doc);
    put_environment(&doc);
    reference_section(&doc, "See also");
    reference_paragraph(&doc, "`skeind`(8)");
    cli_puts(cli, &text);
    buf_deinit(&text);
    return CLI_OK;
}
