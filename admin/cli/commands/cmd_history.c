/*
 * The commands history and rollback.
 */
#include "admin/cli/cli.h"

#include "node/base/mem.h"

#include <string.h>

/* Initializes `path`, with the kind, namespace and name that the command line gives. */
static int make_path(struct cli *cli, const char *base, struct buf *path)
{
    const struct args *args = &cli->args;
    *path = cli_path(base);
    if (args->word_count > 1) {
        const struct kind *kind = cli_kind(cli, args->words[1]);
        if (kind == NULL) {
            return CLI_USAGE;
        }
        cli_put_parameter(path, "kind", kind->plural);
    }
    const char *name = args->word_count > 2 ? args->words[2] : NULL;
    const char *slash = name != NULL && args->namespace_ == NULL ? strchr(name, '/') : NULL;
    char *prefix = slash != NULL ? mem_strndup(name, (size_t)(slash - name)) : NULL;
    cli_put_parameter(path, "namespace", prefix != NULL ? prefix : args->namespace_);
    cli_put_parameter(path, "name", slash != NULL ? slash + 1 : name);
    mem_free(prefix);
    return CLI_OK;
}

static void print_revision(struct cli *cli, json_t *item)
{
    json_int_t revision = 0;
    const char *action = "";
    const char *time = NULL;
    const char *user = "";
    const char *node = "";
    (void)json_unpack(item, "{s:I, s:s, s?s, s?s, s?s}", "revision", &revision, "action", &action,
                      "time", &time, "user", &user, "node", &node);
    if (time != NULL) {
        (void)fprintf(cli->out, "revision %lld: %s at %s by %s on %s\n", revision, action, time,
                      user, node);
    } else {
        (void)fprintf(cli->out, "revision %lld: author and time are not recorded\n", revision);
    }
    if (json_object_get(item, "diff") == NULL) {
        (void)fputs("  (the difference is not available)\n", cli->out);
    }
    cli_print_diff(cli, json_object_get(item, "diff"));
}

static void print_history(struct cli *cli, const json_t *response)
{
    static const char *const titles[] = {"TIME",   "KIND", "NAME", "REVISION",
                                         "ACTION", "USER", "NODE"};
    static const char *const paths[] = {"time", "kind", "id", "revision", "action", "user", "node"};
    const json_t *items = json_object_get(response, "items");
    if ((cli->args.given & OPTION_CLEAR) != 0) {
        (void)fputs("history cleared\n", cli->out);
    } else if (json_array_size(items) == 0) {
        (void)fputs("no changes are recorded\n", cli->err);
    } else if (cli->args.word_count < 3) {
        cli_print_list(cli, items, titles, paths, ARRAY_LEN(titles));
    } else {
        for (size_t i = 0; i < json_array_size(items); i++) {
            print_revision(cli, json_array_get(items, i));
        }
    }
}

int cmd_history(struct cli *cli)
{
    bool clears = (cli->args.given & OPTION_CLEAR) != 0;
    if (clears && cli->args.word_count < 3) {
        return cli_fail(cli, CLI_USAGE, "--clear needs a KIND and a NAME");
    }
    struct buf path;
    json_t *response = NULL;
    int code = make_path(cli, "/v1/history", &path);
    cli_put_parameter(&path, "limit", cli->args.limit);
    const struct request request = {.method = clears ? "DELETE" : "GET", .path = path.data};
    code = code != CLI_OK ? code : cli_call(cli, &request, &response, NULL);
    cli_show(cli, response, print_history);
    json_decref(response);
    buf_deinit(&path);
    return code;
}

int cmd_rollback(struct cli *cli)
{
    bool dry_run = (cli->args.given & OPTION_DRY_RUN) != 0;
    struct buf path;
    json_t *response = NULL;
    int code = make_path(cli, "/v1/rollback", &path);
    cli_put_parameter(&path, "to", cli->args.to);
    cli_put_write_query(cli, &path);
    const struct request request = {.method = "POST", .path = path.data};
    code = code != CLI_OK ? code : cli_write(cli, &request, dry_run, &response);
    if (response != NULL) {
        (void)cli_print_items(cli, response, dry_run, false);
        code = cli_check_wait(cli, response);
    }
    json_decref(response);
    buf_deinit(&path);
    return code;
}
