/*
 * purge: removes responses from the cache of every node, or makes them stale.
 */
#include "admin/cli/cli.h"
#include "admin/cli/context.h"

/* Returns false if a text is not UTF-8. */
static bool put_list(json_t *body, const char *name, const char *const *texts, size_t count)
{
    json_t *list = json_array();
    bool is_valid = true;
    for (size_t i = 0; i < count && is_valid; i++) {
        is_valid = json_array_append_new(list, json_string(texts[i])) == 0;
    }
    (void)json_object_set_new(body, name, list);
    return is_valid;
}

static void print_result(struct cli *cli, const json_t *answer)
{
    cli_print_texts(cli->err, "warning: ", json_object_get(answer, "warnings"));
    const char *namespace_ = json_string_value(json_object_get(answer, "namespace"));
    json_int_t count = json_integer_value(json_object_get(answer, "purges"));
    fprintf(cli->out, "%lld %spurge%s written for %s%s\n", count,
            (cli->args.given & OPTION_SOFT) != 0 ? "soft " : "", count == 1 ? "" : "s",
            namespace_ != NULL ? "namespace " : "all namespaces",
            namespace_ != NULL ? namespace_ : "");
}

/* A host says whose responses are meant. If any purge has none, the context's namespace does. */
static const char *purge_namespace(const struct cli *cli)
{
    const struct args *args = &cli->args;
    bool names_host =
        args->host != NULL || (args->tag_count == 0 && (args->given & OPTION_ALL) == 0);
    return args->namespace_ != NULL || names_host || (args->given & OPTION_ALL_NAMESPACES) != 0
               ? args->namespace_
               : context_namespace(cli);
}

static int send_purge(struct cli *cli, const json_t *body)
{
    struct buf path = cli_path("/v1/purge");
    cli_put_write_query(cli, &path);
    cli_put_parameter(&path, "namespace", purge_namespace(cli));
    json_t *answer = NULL;
    int code = cli_post(cli, path.data, body, &answer);
    cli_show(cli, answer, print_result);
    code = code != CLI_OK ? code : cli_check_wait(cli, answer);
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

int cmd_purge(struct cli *cli)
{
    const struct args *args = &cli->args;
    bool is_all = (args->given & OPTION_ALL) != 0;
    if (args->word_count == 1 && args->prefix_count == 0 && args->tag_count == 0 && !is_all) {
        return cli_fail_usage(cli);
    }
    if (args->namespace_ != NULL && args->namespace_[0] == '\0') {
        return cli_fail(cli, CLI_USAGE, "--namespace is empty; -A purges in all namespaces");
    }
    json_t *body = json_pack("{s:b, s:b}", "all", is_all, "soft", (args->given & OPTION_SOFT) != 0);
    bool is_valid =
        put_list(body, "urls", args->words + 1, args->word_count - 1) &&
        put_list(body, "prefixes", args->prefixes, args->prefix_count) &&
        put_list(body, "tags", args->tags, args->tag_count) &&
        (args->host == NULL || json_object_set_new(body, "host", json_string(args->host)) == 0);
    int code = is_valid ? send_purge(cli, body)
                        : cli_fail(cli, CLI_USAGE, "an argument is not UTF-8; use percent-escapes");
    json_decref(body);
    return code;
}
