/*
 * vip: virtual addresses and who holds them; one handed to another node.
 */
#include "admin/cli/cli.h"
#include "proto/codec/json_path.h"

#include <string.h>

static int move(struct cli *cli, const char *name, const char *to)
{
    json_t *answer = NULL;
    json_t *body = json_pack("{s:s}", "to", to);
    if (body == NULL) {
        return cli_fail(cli, CLI_USAGE, "\"%.64s\" is not a valid node name", to);
    }
    struct buf path = cli_named_path("/v1/vips/", name, "/move");
    int code = cli_post(cli, path.data, body, &answer);
    if (answer != NULL && cli_is_text(cli)) {
        fprintf(cli->out, "%s is at %s\n", name, to);
    } else if (answer != NULL) {
        cli_print(cli, answer, cli->args.output);
    }
    json_decref(answer);
    json_decref(body);
    buf_deinit(&path);
    return code;
}

/* The table has no column for warnings, which are long. */
static int print_warnings(struct cli *cli)
{
    json_t *list = NULL;
    int code = cli_get(cli, "/v1/virtualaddresses?troubled=true", &list);
    const json_t *items = json_object_get(list, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        const json_t *warnings = value_at(item, "status.warnings");
        const char *name = text_at_or(item, "metadata.name", NULL);
        for (size_t at = 0; name != NULL && at < json_array_size(warnings); at++) {
            fprintf(cli->out, "Warning: %s: %s.\n", name, text_of(json_array_get(warnings, at)));
        }
    }
    json_decref(list);
    return code;
}

int cmd_vip(struct cli *cli)
{
    struct args *args = &cli->args;
    if (args->word_count == 2 && strcmp(args->words[1], "list") == 0) {
        args->words[1] = "virtualaddresses";
        int code = cmd_get(cli);
        return code == CLI_OK && cli_is_text(cli) ? print_warnings(cli) : code;
    }
    if (args->word_count == 4 && strcmp(args->words[1], "move") == 0) {
        return move(cli, args->words[2], args->words[3]);
    }
    return cli_fail_usage(cli);
}
