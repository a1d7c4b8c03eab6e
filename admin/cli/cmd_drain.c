/*
 * drain, undrain: take a node out of traffic, and bring it back.
 */
#include "admin/cli/cli.h"

#include <string.h>

enum { PATH_BYTES_MAX = 4096 };

static int post(struct cli *cli, const char *what, const char *said)
{
    const char *name = cli->args.words[1];
    const char *body = (cli->args.given & OPTION_FORCE) != 0 ? "{\"force\": true}" : "{}";
    struct buf path;
    json_t *answer = NULL;
    buf_init(&path, PATH_BYTES_MAX);
    (void)buf_puts(&path, "/v1/nodes/");
    client_escape(name, &path);
    (void)buf_puts(&path, what);
    cli_put_write_query(cli, &path);
    const struct request request = {
        .method = "POST",
        .path = path.data,
        .content_type = "application/json",
        .body = body,
        .len = strlen(body),
    };
    int code = cli_call(cli, &request, &answer, NULL);
    if (answer != NULL && cli_is_text(cli)) {
        fprintf(cli->out, "%s %s\n", name, said);
    } else if (answer != NULL) {
        cli_print(cli, answer, cli->args.output);
    }
    code = code != CLI_OK ? code : cli_check_wait(cli, answer);
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

int cmd_drain(struct cli *cli)
{
    return post(cli, "/drain", "is draining: see \"skeinctl cluster\"");
}

int cmd_undrain(struct cli *cli)
{
    return post(cli, "/undrain", "is returning to service");
}
