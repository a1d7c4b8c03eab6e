/*
 * ban, unban and bans: refuse addresses on all nodes for a time.
 */
#include "admin/cli/cli.h"
#include "proto/codec/json_path.h"

#include <string.h>

static bool is_ban(const struct cli *cli)
{
    return strcmp(cli->command->name, "ban") == 0;
}

static void print_result(struct cli *cli, const json_t *response)
{
    const json_t *items = json_object_get(response, "items");
    cli_print_texts(cli->err, "warning: ", json_object_get(response, "warnings"));
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        fprintf(cli->out, "%s %s%s\n", text_at(item, "address"),
                is_ban(cli) ? "banned until " : "unbanned",
                is_ban(cli) ? text_at(item, "expires") : "");
    }
    if (json_array_size(items) == 0) {
        fputs("no such ban\n", cli->err);
    }
}

/* Returns false if the text is not UTF-8. NULL sets nothing. */
static bool put_text(json_t *body, const char *name, const char *text)
{
    return text == NULL || json_object_set_new(body, name, json_string(text)) == 0;
}

int cmd_ban(struct cli *cli)
{
    const struct args *args = &cli->args;
    if (is_ban(cli) && args->duration == NULL) {
        return cli_fail(cli, CLI_USAGE, "ban needs a duration, such as --for 10m");
    }
    json_t *addresses = json_array();
    json_t *body = json_pack("{s:o}", "addresses", addresses);
    bool is_valid =
        put_text(body, "duration", args->duration) && put_text(body, "reason", args->reason);
    for (size_t i = 1; is_valid && i < args->word_count; i++) {
        is_valid = json_array_append_new(addresses, json_string(args->words[i])) == 0;
    }
    struct buf path = cli_path(is_ban(cli) ? "/v1/bans" : "/v1/unban");
    cli_put_write_query(cli, &path);
    json_t *response = NULL;
    int code = is_valid ? cli_post(cli, path.data, body, &response)
                        : cli_fail(cli, CLI_USAGE, "an argument is not UTF-8");
    cli_show(cli, response, print_result);
    code = code != CLI_OK ? code : cli_check_wait(cli, response);
    json_decref(response);
    json_decref(body);
    buf_deinit(&path);
    return code;
}

static void print_list(struct cli *cli, const json_t *response)
{
    static const char *const titles[] = {"ADDRESS", "EXPIRES", "USER", "REASON"};
    static const char *const paths[] = {"address", "expires", "user", "reason"};
    const json_t *items = json_object_get(response, "items");
    cli_print_texts(cli->err, "warning: ", json_object_get(response, "warnings"));
    if (json_array_size(items) == 0) {
        fputs("no bans\n", cli->err);
    } else {
        cli_print_list(cli, items, titles, paths, ARRAY_LEN(titles));
    }
}

int cmd_bans(struct cli *cli)
{
    json_t *items = json_array();
    json_t *page = NULL;
    int code = CLI_OK;
    do {
        struct buf path = cli_path("/v1/bans");
        cli_put_parameter(&path, "address", cli->args.word_count > 1 ? cli->args.words[1] : NULL);
        cli_put_parameter(&path, "continue", text_at_or(page, "continue", NULL));
        json_decref(page);
        page = NULL;
        code = cli_get(cli, path.data, &page);
        (void)json_array_extend(items, json_object_get(page, "items"));
        buf_deinit(&path);
    } while (json_object_get(page, "continue") != NULL);
    (void)json_object_set_new(page, "items", items); /* releases them if there is no page */
    cli_show(cli, page, print_list);
    json_decref(page);
    return code;
}
