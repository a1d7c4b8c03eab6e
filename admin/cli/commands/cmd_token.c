/*
 * token, audit and admin-cert: credentials of the API, and who used what they allow.
 */
#include "admin/cli/cli.h"

#include "admin/cli/context.h"
#include "admin/cli/table.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"

#include <string.h>
#include <strings.h>

/* ---- token create ---- */

/* "viewer" -> "Viewer". NULL: no role. */
static const char *role_name(const char *text)
{
    static const char *const names[] = {"Viewer", "Editor", "Admin"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (keyword_matches(text, names[i])) {
            return names[i];
        }
    }
    return NULL;
}

/* "30d" from now on, or a moment. */
static int set_expires(struct cli *cli, json_t *spec)
{
    const char *text = cli->args.expires;
    char moment[TIME_TEXT_MAX];
    uint64_t ms;
    struct err_info ignored = {0};
    if (text == NULL) {
        return CLI_OK;
    }
    if (duration_parse(text, &ms, &ignored) == RC_OK) {
        ms += time_wall_ms();
    } else if (wall_parse(text, &ms, &ignored) != RC_OK) {
        return cli_fail(cli, CLI_USAGE,
                        "--expires: \"%.40s\" is neither a duration (12h, 30d) nor a time "
                        "(2026-01-31T10:00:00Z)",
                        text);
    }
    (void)json_object_set_new(spec, "expires", json_string(time_format_wall(ms, moment)));
    return CLI_OK;
}

static void set_text(json_t *spec, const char *name, const char *text)
{
    if (text != NULL) {
        (void)json_object_set_new(spec, name, json_string(text));
    }
}

/* The secret alone on standard output, so that it can be piped; what to know beside it. */
static void print_created(struct cli *cli, const char *name, const json_t *answer)
{
    const json_t *spec = json_object_get(answer, "spec");
    const char *namespace_ = text_at(spec, "namespace");
    const char *expires = text_at(spec, "expires");
    fprintf(cli->err,
            "token %s: role %s%s%s, %s%s\nIts secret goes to standard output, and is not shown "
            "again.\n",
            name, text_at(spec, "role"), namespace_[0] != '\0' ? ", namespace " : "", namespace_,
            expires[0] != '\0' ? "until " : "never expires", expires);
    fprintf(cli->out, "%s\n", text_at(answer, "secret"));
}

static int token_create(struct cli *cli, const char *name)
{
    const char *role = cli->args.role != NULL ? role_name(cli->args.role) : NULL;
    if (role == NULL) {
        return cli_fail(cli, CLI_USAGE, "--role: expected viewer, editor or admin");
    }
    const char *namespace_ = cli->args.namespace_;
    if (namespace_ == NULL && (cli->args.given & OPTION_ALL_NAMESPACES) == 0) {
        namespace_ = context_namespace(cli);
        if (namespace_ != NULL && strcmp(role, "Admin") == 0) {
            return cli_fail(cli, CLI_USAGE,
                            "the context has the namespace %s, but an admin's token is for the "
                            "whole cluster; add -A",
                            namespace_);
        }
    }
    json_t *spec = json_object();
    set_text(spec, "role", role);
    set_text(spec, "namespace", namespace_);
    set_text(spec, "description", cli->args.description);
    int code = set_expires(cli, spec);
    json_t *document =
        json_pack("{s:s, s:{s:s}, s:o}", "kind", "Token", "metadata", "name", name, "spec", spec);
    if (code != CLI_OK || document == NULL) {
        json_decref(document);
        return code != CLI_OK ? code : cli_fail(cli, CLI_USAGE, "\"%s\" is not a valid name", name);
    }
    json_t *answer;
    struct buf path = cli_path("/v1/tokens");
    cli_put_write_query(cli, &path);
    char *body = json_text(document, 0);
    const struct request request = client_post_json(path.data, body);
    code = cli_write(cli, &request, false, &answer);
    mem_free(body);
    if (answer != NULL) {
        if (cli_is_text(cli)) {
            print_created(cli, name, answer);
        } else {
            cli_print(cli, answer, cli->args.output);
        }
        code = cli_check_wait(cli, answer);
    }
    json_decref(answer);
    json_decref(document);
    buf_deinit(&path);
    return code;
}

/* ---- token list, get, revoke ---- */

/* The other commands do all of it: "token list" is "get tokens". */
static int as_get(struct cli *cli)
{
    for (size_t i = 0; i < cli->args.word_count; i++) {
        cli->args.words[i] = i == 0 ? "get" : i == 1 ? "tokens" : cli->args.words[i];
    }
    return cmd_get(cli);
}

static int token_revoke(struct cli *cli, const char *name)
{
    struct buf path = cli_object_path(cli, kind_by_name("Token"), name);
    cli_put_write_query(cli, &path);
    struct request request = {.method = "DELETE", .path = path.data};
    json_t *answer;
    int code = cli_call(cli, &request, &answer, NULL);
    if (answer != NULL) {
        if (cli_is_text(cli)) {
            fprintf(cli->out, "token %s is revoked\n", name);
        } else {
            cli_print(cli, answer, cli->args.output);
        }
        code = cli_check_wait(cli, answer);
    }
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

int cmd_token(struct cli *cli)
{
    const struct args *args = &cli->args;
    const char *verb = args->words[1];
    size_t names = args->word_count - 2;
    bool creates = strcmp(verb, "create") == 0;
    if (!creates && (args->given &
                     (OPTION_ROLE | OPTION_EXPIRES | OPTION_DESCRIPTION | OPTION_NAMESPACE)) != 0) {
        return cli_fail(cli, CLI_USAGE,
                        "--role, --namespace, --expires and --description are "
                        "options of \"token create\"");
    }
    if (creates && names == 1) {
        return token_create(cli, args->words[2]);
    }
    if (strcmp(verb, "list") == 0 && names == 0) {
        return as_get(cli);
    }
    if (strcmp(verb, "get") == 0 && names > 0) {
        return as_get(cli);
    }
    if (strcmp(verb, "revoke") == 0 && names > 0) {
        int worst = CLI_OK;
        for (size_t i = 0; i < names && worst < CLI_USAGE; i++) {
            int code = token_revoke(cli, args->words[2 + i]);
            worst = MAX(worst, code);
        }
        return worst;
    }
    return cli_fail_usage(cli);
}

/* ---- audit ---- */

/* "configured Route shop/checkout (spec.path), 2 more"; without changes what was asked for. */
static void what_of(const json_t *record, struct buf *out)
{
    const json_t *changes = json_object_get(record, "changes");
    size_t count = json_array_size(changes);
    if (count == 0) {
        (void)buf_printf(out, "%s %s", text_at(record, "method"), text_at(record, "path"));
        return;
    }
    const json_t *first = json_array_get(changes, 0);
    (void)buf_printf(out, "%s %s %s", text_at(first, "action"), text_at(first, "kind"),
                     text_at(first, "id"));
    const json_t *fields = json_object_get(first, "fields");
    for (size_t i = 0; i < json_array_size(fields); i++) {
        (void)buf_printf(out, "%s%s", i == 0 ? " (" : ", ",
                         json_string_value(json_array_get(fields, i)));
    }
    (void)buf_puts(out, json_array_size(fields) > 0 ? ")" : "");
    if (count > 1) {
        (void)buf_printf(out, ", %zu more", count - 1);
    }
}

static void print_audit(struct cli *cli, const json_t *answer)
{
    static const char *const titles[] = {"TIME", "USER", "VIA", "FROM", "STATUS", "WHAT"};
    struct table table;
    struct buf text;
    bool all_nodes = (cli->args.given & OPTION_ALL_NODES) != 0;
    table_init(&table, ARRAY_LEN(titles) + all_nodes);
    if (all_nodes) {
        table_add(&table, "NODE");
    }
    for (size_t i = 0; i < ARRAY_LEN(titles); i++) {
        table_add(&table, titles[i]);
    }
    size_t i;
    json_t *record;
    json_array_foreach(json_object_get(answer, "items"), i, record)
    {
        char status[24];
        (void)snprintf(status, sizeof(status), "%d",
                       (int)json_integer_value(json_object_get(record, "status")));
        if (all_nodes) {
            table_add(&table, text_at(record, "node"));
        }
        table_add(&table, text_at(record, "time"));
        table_add(&table, text_at(record, "user"));
        table_add(&table, text_at(record, "via"));
        table_add(&table, text_at(record, "from"));
        table_add(&table, status);
        buf_init(&text, CLI_TEXT_BYTES_MAX);
        what_of(record, &text);
        table_add(&table, text.data);
        buf_deinit(&text);
    }
    cli_print_table(cli, &table);
}

int cmd_audit(struct cli *cli)
{
    struct buf path = cli_path("/v1/audit");
    cli_put_parameter(&path, "limit", cli->args.limit != NULL ? cli->args.limit : "50");
    cli_put_parameter(&path, "since", cli->args.since);
    cli_put_parameter(&path, "user", cli->args.user);
    cli_put_parameter(&path, "allNodes", (cli->args.given & OPTION_ALL_NODES) != 0 ? "true" : NULL);
    json_t *answer;
    int code = cli_get(cli, path.data, &answer);
    (void)cli_warn_missing_nodes(cli, answer, NULL);
    if (json_is_true(json_object_get(answer, "truncated"))) {
        fputs("warning: older records are missing, because each node sends at most 1 MB\n",
              cli->err);
    }
    cli_show(cli, answer, print_audit);
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

/* ---- admin-cert ---- */

/* PEM readers skip the lines before the block, so the output is also a CA file. */
static void print_certificate(struct cli *cli, const json_t *answer)
{
    fprintf(cli->out, "Name:         %s\nPin:          %s\nFingerprint:  %s\nExpires:      %s\n",
            text_at(answer, "name"), text_at(answer, "pin"), text_at(answer, "fingerprint"),
            text_at(answer, "expires"));
    const char *line = text_at(answer, "certificate"); /* cli_call has escaped its line breaks */
    for (const char *end; (end = strstr(line, "\\n")) != NULL; line = end + 2) {
        fprintf(cli->out, "%.*s\n", (int)(end - line), line);
    }
}

int cmd_admin_cert(struct cli *cli)
{
    bool rotates = cli->args.word_count == 2;
    bool is_forced = (cli->args.given & OPTION_FORCE) != 0;
    if (is_forced && !rotates) {
        return cli_fail(cli, CLI_USAGE, "--force is an option of \"admin-cert rotate\"");
    }
    struct request request =
        client_post_json("/v1/admin-certificate/rotate", is_forced ? "{\"force\": true}" : "{}");
    json_t *answer = NULL;
    int code = rotates ? cli_call(cli, &request, &answer, NULL)
                       : cli_get(cli, "/v1/admin-certificate", &answer);
    cli_show(cli, answer, print_certificate);
    if (json_object_get(answer, "unconfirmed") != NULL) {
        code = cli_fail(cli, CLI_REFUSED, "%s", text_at(answer, "unconfirmed"));
    }
    json_decref(answer);
    return code;
}
