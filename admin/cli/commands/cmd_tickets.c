/*
 * tickets: keys of session tickets, and another one from now on.
 */
#include "admin/cli/cli.h"

#include <string.h>

static void print_keys(struct cli *cli, const json_t *answer)
{
    static const char *const titles[] = {"NAME",       "STATE",   "EPOCH",  "CREATED",
                                         "NOT BEFORE", "EXPIRES", "CREATOR"};
    static const char *const paths[] = {"name",      "state",   "epoch",  "created",
                                        "notBefore", "expires", "creator"};
    cli_print_list(cli, json_object_get(answer, "items"), titles, paths, ARRAY_LEN(titles));
}

static int show(struct cli *cli, json_t *answer, int code)
{
    const char *unconfirmed = json_string_value(json_object_get(answer, "unconfirmed"));
    cli_show(cli, answer, print_keys);
    if (unconfirmed != NULL) {
        code = cli_fail(cli, CLI_REFUSED, "%s", unconfirmed);
    }
    json_decref(answer);
    return code;
}

int cmd_tickets(struct cli *cli)
{
    const struct args *args = &cli->args;
    bool rotates = args->word_count == 2; /* there is no other word */
    json_t *answer = NULL;
    if (!rotates && ((args->given & OPTION_REVOKE) != 0 || args->ack != NULL)) {
        return cli_fail(cli, CLI_USAGE, "--revoke and --ack are options of \"tickets rotate\"");
    }
    if (!rotates) {
        int code = cli_get(cli, "/v1/tickets", &answer);
        return show(cli, answer, code);
    }
    const char *body = (args->given & OPTION_REVOKE) != 0 ? "{\"revoke\": true}" : "{}";
    struct buf path = cli_path("/v1/tickets/rotate");
    cli_put_write_query(cli, &path);
    struct request request = client_post_json(path.data, body);
    int code = cli_call(cli, &request, &answer, NULL);
    buf_deinit(&path);
    return show(cli, answer, code);
}
