/*
 * conflicts: edits that lost against concurrent ones, and one of them written anew.
 */
#include "admin/cli/cli.h"

#include "admin/cli/table.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"

#include <string.h>

/* "edited on r1" and when. */
static void add_version(struct table *table, const json_t *version)
{
    char *text = mem_printf("%s on %s", text_at(version, "action"), text_at(version, "node"));
    table_add(table, text);
    table_add(table, text_at(version, "time"));
    mem_free(text);
}

static void print_list(struct cli *cli, const json_t *answer)
{
    static const char *const titles[] = {"ID",  "OBJECT", "LOST",   "AT",
                                         "WON", "AT",     "STANDS", "LOST ENDPOINTS"};
    if (json_array_size(json_object_get(answer, "items")) == 0) {
        fputs("no conflicts\n", cli->err);
        return;
    }
    const json_t *items = json_object_get(answer, "items");
    bool has_lists = false;
    for (size_t i = 0; i < json_array_size(items); i++) {
        has_lists |=
            *text_at(json_object_get(json_array_get(items, i), "lost"), "endpoints") != '\0';
    }
    size_t columns = ARRAY_LEN(titles) - (has_lists ? 0 : 1);
    struct table table;
    table_init(&table, columns);
    for (size_t i = 0; i < columns; i++) {
        table_add(&table, titles[i]);
    }
    size_t i;
    json_t *item;
    json_array_foreach(items, i, item)
    {
        const char *namespace_ = text_at(item, "namespace");
        char *object = mem_printf("%s %s%s%s", text_at(item, "kind"), namespace_,
                                  namespace_[0] != '\0' ? "/" : "", text_at(item, "name"));
        table_add(&table, text_at(item, "id"));
        table_add(&table, object);
        add_version(&table, json_object_get(item, "lost"));
        add_version(&table, json_object_get(item, "won"));
        table_add(&table, json_is_true(json_object_get(item, "stands")) ? "yes" : "no");
        if (has_lists) {
            table_add(&table, text_at(item, "lost.endpoints"));
        }
        mem_free(object);
    }
    cli_print_table(cli, &table);
    json_int_t total = json_integer_value(json_object_get(answer, "total"));
    if (total > (json_int_t)json_array_size(items)) {
        fprintf(cli->err, "%lld in total; --limit shows more\n", (long long)total);
    }
}

static int list(struct cli *cli)
{
    json_t *answer;
    struct buf path = cli_path("/v1/conflicts");
    cli_put_parameter(&path, "limit", cli->args.limit != NULL ? cli->args.limit : "50");
    cli_put_parameter(&path, "namespace", cli->args.namespace_);
    int code = cli_get(cli, path.data, &answer);
    cli_show(cli, answer, print_list);
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

static int restore(struct cli *cli, const char *id)
{
    json_t *answer;
    struct buf path = cli_named_path("/v1/conflicts/", id, "/restore");
    cli_put_write_query(cli, &path);
    const struct request request = {.method = "POST", .path = path.data};
    int code = cli_write(cli, &request, (cli->args.given & OPTION_DRY_RUN) != 0, &answer);
    if (answer != NULL) {
        (void)cli_print_items(cli, answer, false, false);
        code = cli_check_wait(cli, answer);
    }
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

int cmd_conflicts(struct cli *cli)
{
    struct args *args = &cli->args;
    const char *verb = args->words[1];
    bool has_id = args->word_count == 3;
    if (strcmp(verb, "list") == 0 && !has_id) {
        return list(cli);
    }
    if (strcmp(verb, "diff") == 0 && has_id) {
        args->given |= OPTION_DRY_RUN;
        return restore(cli, args->words[2]);
    }
    if (strcmp(verb, "restore") == 0 && has_id) {
        return restore(cli, args->words[2]);
    }
    return cli_fail_usage(cli);
}
