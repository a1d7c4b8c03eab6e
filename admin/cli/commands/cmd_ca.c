/*
 * ca: prints the root certificates of the cluster CA, or its signing request.
 */
#include "admin/cli/commands/commands.h"

#include "proto/codec/json_path.h"

#include <string.h>
#include <time.h>

enum { POLLS_MAX = 50, POLL_NS = 100000000 };

/* The root appears a moment after a change of the Settings. */
static bool is_pending(const json_t *settings)
{
    return value_at(settings, "spec.clusterCa") != NULL &&
           text_at_is(settings, "status.clusterCaRoot", "");
}

static void print_pem(struct cli *cli, const char *at, const char *end)
{
    for (; at < end; at++) {
        if (*at == '\n' || (*at >= ' ' && *at <= '~')) {
            (void)fputc(*at, cli->out);
        }
    }
}

/* The status has the current root, and then the next one if that differs. */
static int print_choice(struct cli *cli, const json_t *settings, option_set choice)
{
    const char *pem = text_at(settings, choice == OPTION_REQUEST ? "status.clusterCaRequest"
                                                                 : "status.clusterCaRoot");
    if (pem[0] == '\0') {
        return cli_fail(cli, CLI_REFUSED, "the node has no signing request; it needs Skein 0.6.0");
    }
    if (choice == OPTION_NEXT && value_at(settings, "spec.clusterCa.nextRoot") == NULL) {
        return cli_fail(cli, CLI_REFUSED, "Settings.clusterCa has no nextRoot; set it first");
    }
    const char *second = strstr(pem + 1, "-----BEGIN ");
    print_pem(cli, choice == OPTION_NEXT && second != NULL ? second : pem,
              choice == OPTION_CURRENT && second != NULL ? second : pem + strlen(pem));
    if (choice == 0 && second != NULL) {
        fputs("note: Java and browsers import only the first of these two roots; --current and "
              "--next print one each\n",
              cli->err);
    }
    return CLI_OK;
}

int cmd_ca(struct cli *cli)
{
    option_set choice = cli->args.given & (OPTION_CURRENT | OPTION_NEXT | OPTION_REQUEST);
    if ((choice & (choice - 1)) != 0) {
        return cli_fail(cli, CLI_USAGE, "give only one of --current, --next and --request");
    }
    json_t *settings = NULL;
    int code = create_fetch(cli, "Settings", "default", &settings);
    for (int i = 0; i < POLLS_MAX && code == CLI_OK && is_pending(settings); i++) {
        json_decref(settings);
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        code = create_fetch(cli, "Settings", "default", &settings);
    }
    if (code == CLI_OK && value_at(settings, "spec.clusterCa") == NULL) {
        code = cli_fail(cli, CLI_REFUSED, NO_CLUSTER_CA_TEXT);
    } else if (code == CLI_OK && is_pending(settings)) {
        code = cli_fail(cli, CLI_REFUSED,
                        "the cluster CA has no root yet; try again, or see skeinctl describe "
                        "settings default");
    } else if (code == CLI_OK) {
        code = print_choice(cli, settings, choice);
    }
    json_decref(settings);
    return code;
}
