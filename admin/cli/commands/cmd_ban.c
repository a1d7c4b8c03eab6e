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

/* fail2ban gives a permanent ban the duration -1. */
static const char *duration_of(const char *text)
{
    bool is_permanent = text != NULL && (strcmp(text, "-1s") == 0 || strcmp(text, "-1") == 0);
    return is_permanent ? "forever" : text;
}

/* Takes over the addresses. */
static int send_request(struct cli *cli, json_t *addresses)
{
    const struct args *args = &cli->args;
    json_t *body = json_pack("{s:o}", "addresses", addresses);
    bool is_valid = put_text(body, "duration", duration_of(args->duration)) &&
                    put_text(body, "reason", args->reason) &&
                    put_text(body, "source", args->source);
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

/* Replaces a page of the bans by the next one. Start with NULL. */
static int next_page(struct cli *cli, json_t **page)
{
    struct buf path = cli_path("/v1/bans");
    cli_put_parameter(&path, "address", cli->args.word_count > 1 ? cli->args.words[1] : NULL);
    cli_put_parameter(&path, "source", cli->args.source);
    cli_put_parameter(&path, "continue", text_at_or(*page, "continue", NULL));
    json_decref(*page);
    *page = NULL;
    int code = cli_get(cli, path.data, page);
    buf_deinit(&path);
    return code;
}

/* A page has no more addresses than one request takes. */
static int unban_source(struct cli *cli)
{
    json_t *page = NULL;
    int code = CLI_OK;
    do {
        code = next_page(cli, &page);
        const json_t *items = json_object_get(page, "items");
        if (json_array_size(items) != 0) {
            json_t *addresses = json_array();
            for (size_t i = 0; i < json_array_size(items); i++) {
                (void)json_array_append(addresses,
                                        json_object_get(json_array_get(items, i), "address"));
            }
            code = send_request(cli, addresses);
        }
    } while (code == CLI_OK && json_object_get(page, "continue") != NULL);
    json_decref(page);
    return code;
}

int cmd_ban(struct cli *cli)
{
    const struct args *args = &cli->args;
    bool is_all = (args->given & OPTION_ALL) != 0;
    if (is_ban(cli) && args->duration == NULL) {
        return cli_fail(cli, CLI_USAGE, "ban needs a duration, such as --for 10m");
    }
    if (is_all == (args->word_count > 1) || (is_all && args->source == NULL)) {
        return cli_fail(cli, CLI_USAGE,
                        "unban needs either addresses, or --all with --source NAME");
    }
    return is_all ? unban_source(cli) : send_request(cli, json_array());
}

static void print_list(struct cli *cli, const json_t *response)
{
    static const char *const titles[] = {"ADDRESS", "EXPIRES", "USER", "REASON", "SOURCES"};
    static const char *const paths[] = {"address", "expires", "user", "reason", "sources"};
    const json_t *items = json_object_get(response, "items");
    bool has_sources = false;
    for (size_t i = 0; i < json_array_size(items); i++) {
        has_sources |= json_object_get(json_array_get(items, i), "sources") != NULL;
    }
    cli_print_texts(cli->err, "warning: ", json_object_get(response, "warnings"));
    if (json_array_size(items) == 0) {
        fputs("no bans\n", cli->err);
    } else {
        cli_print_list(cli, items, titles, paths, ARRAY_LEN(titles) - !has_sources);
    }
}

/* Pages can have the same warnings. */
static void merge_warnings(json_t *all, const json_t *page)
{
    const json_t *warnings = json_object_get(page, "warnings");
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        json_t *warning = json_array_get(warnings, i);
        size_t at = 0;
        while (at < json_array_size(all) && !json_equal(json_array_get(all, at), warning)) {
            at++;
        }
        if (at == json_array_size(all)) {
            (void)json_array_append(all, warning);
        }
    }
}

int cmd_bans(struct cli *cli)
{
    json_t *items = json_array();
    json_t *warnings = json_array();
    json_t *page = NULL;
    int code = CLI_OK;
    do {
        code = next_page(cli, &page);
        (void)json_array_extend(items, json_object_get(page, "items"));
        merge_warnings(warnings, page);
    } while (json_object_get(page, "continue") != NULL);
    (void)json_object_set_new(page, "items", items); /* releases them if there is no page */
    (void)json_object_set_new(page, "warnings", warnings);
    cli_show(cli, page, print_list);
    json_decref(page);
    return code;
}
