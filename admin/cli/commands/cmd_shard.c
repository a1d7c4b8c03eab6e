/*
 * shards, shard, hosts and explain: what is placed where, and what happens to a request.
 */
#include "admin/cli/commands/commands.h"
#include "admin/cli/table.h"

#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"
#include "proto/problem_code.h"

#include <stdlib.h>
#include <string.h>

/* One page of /v1/{kinds}/{name}/hosts. */
static int get_hosts(struct cli *cli, const char *base, const char *name, json_t **ret_answer)
{
    struct buf path = cli_named_path(base, name, "/hosts");
    cli_put_parameter(&path, "limit", cli->args.limit);
    cli_put_parameter(&path, "continue", cli->args.since);
    int code = cli_get(cli, path.data, ret_answer);
    buf_deinit(&path);
    return code;
}

static void print_hosts(struct cli *cli, const json_t *answer)
{
    static const char *const titles[] = {"HOST", "ROUTES", "OWNERS"};
    static const char *const paths[] = {"host", "routes", "owners"};
    cell_shorten_nodes(json_object_get(answer, "hosts"), "owners");
    cli_print_list(cli, json_object_get(answer, "hosts"), titles, paths, ARRAY_LEN(titles));
    const char *more = text_at(answer, "continue");
    if (more[0] != '\0') {
        fprintf(cli->out, "\nThere are more: --since %s, or --limit NUMBER\n", more);
    }
}

int cmd_shards(struct cli *cli)
{
    cli->args.words[0] = "get";
    cli->args.words[1] = "shards";
    cli->args.word_count = 2;
    return cmd_get(cli);
}

int cmd_shard(struct cli *cli)
{
    static const char *const titles[] = {"NODE",       "CAPACITY",      "HOSTS",    "ROUTES",
                                         "REQUESTS/S", "CONNECTIONS/S", "ELIGIBLE", "REASON"};
    static const char *const paths[] = {
        "name",   "capacity", "hosts", "routes", "requestsPerSecond", "connectionsPerSecond",
        "counts", "reason"};
    json_t *answer = NULL;
    int code = get_hosts(cli, "/v1/shards/", cli->args.words[1], &answer);
    if (answer != NULL && !cli_is_text(cli)) {
        cli_print(cli, answer, cli->args.output);
    } else if (answer != NULL) {
        const json_t *moves = json_object_get(answer, "moves");
        fprintf(cli->out, "Shard %s: %lld routes of %lld hosts, owners per host: %lld\n",
                text_at(answer, "shard"), integer_at(answer, "routes"),
                integer_at(answer, "hostCount"), integer_at(answer, "owners"));
        fprintf(cli->out, "Moves: %lld by the last change%s%s, %lld in total\n",
                integer_at(moves, "last"), text_at(moves, "at")[0] != '\0' ? " at " : "",
                text_at(moves, "at"), integer_at(moves, "total"));
        cli_print_texts(cli->out, "Address: ", json_object_get(answer, "addresses"));
        cli_print_texts(cli->out, "Problem: ", json_object_get(answer, "problems"));
        fputc('\n', cli->out);
        cli_print_list(cli, json_object_get(answer, "nodes"), titles, paths, ARRAY_LEN(titles));
        fputc('\n', cli->out);
        print_hosts(cli, answer);
    }
    json_decref(answer);
    return code;
}

int cmd_hosts(struct cli *cli)
{
    json_t *answer = NULL;
    int code = get_hosts(cli, "/v1/nodes/", cli->args.words[1], &answer);
    if (answer != NULL && !cli_is_text(cli)) {
        cli_print(cli, answer, cli->args.output);
    } else if (answer != NULL) {
        const char *reason = text_at(answer, "reason");
        fprintf(cli->out, "Node %s owns %lld routes of %lld hosts%s%s\n\n", text_at(answer, "node"),
                integer_at(answer, "routes"), integer_at(answer, "hostCount"),
                reason[0] != '\0' ? ": " : "", reason);
        print_hosts(cli, answer);
    }
    json_decref(answer);
    return code;
}

void cli_print_moves(struct cli *cli, const json_t *moves)
{
    static const char *const titles[] = {"NODE", "HOSTS NOW", "HOSTS THEN"};
    static const char *const paths[] = {"name", "before", "after"};
    if (!json_is_object(moves)) {
        return;
    }
    fprintf(cli->out, "\n%lld of %lld hosts would get another owner\n", integer_at(moves, "moved"),
            integer_at(moves, "hosts"));
    if (integer_at(moves, "unselected") > 0) {
        fprintf(cli->out, "%lld would no longer be in any shard and would not be served (%s)\n",
                integer_at(moves, "unselected"), text_at(moves, "unselectedRoute"));
    }
    if (integer_at(moves, "selected") > 0) {
        fprintf(cli->out, "%lld that are in no shard now would be in one\n",
                integer_at(moves, "selected"));
    }
    cli_print_list(cli, json_object_get(moves, "nodes"), titles, paths, ARRAY_LEN(titles));
}

/* ---- explain ---- */

static void print_policies(struct cli *cli, const json_t *answer)
{
    const json_t *effective = json_object_get(answer, "effective");
    json_t *inherited = json_object_get(answer, "inherited");
    if (effective == NULL) {
        return;
    }
    fputs("Inherited:\n", cli->out);
    for (void *at = json_object_iter(inherited); at != NULL;
         at = json_object_iter_next(inherited, at)) {
        fprintf(cli->out, "  %s from Policy %s\n", json_object_iter_key(at),
                text_of(json_object_iter_value(at)));
    }
    json_t *part = json_pack("{s:O}", "Effective route", effective);
    struct buf text;
    buf_init(&text, CLI_TEXT_BYTES_MAX);
    yaml_emit(part, &text);
    fputs(text.data != NULL ? text.data : "", cli->out);
    buf_deinit(&text);
    json_decref(part);
}

static void print_problem_records(struct cli *cli, const json_t *answer)
{
    const json_t *records = json_object_get(answer, "problemRecords");
    bool has_sentences = json_array_size(json_object_get(answer, "problems")) > 0;
    for (size_t i = 0; i < json_array_size(records); i++) {
        const json_t *record = json_array_get(records, i);
        const char *code = text_at(record, "code");
        bool is_said = has_sentences && problem_code_named(code) == PROBLEM_TrafficFailing;
        for (size_t j = 0; j < json_array_size(value_at(answer, "problems")); j++) {
            is_said |= json_equal(json_array_get(value_at(answer, "problems"), j),
                                  value_at(record, "message")) != 0;
        }
        char *subject = cli_problem_subject(record);
        fprintf(cli->out, "%s: %s, %s%s%s\n  %s\n", text_at(record, "severity"), code, subject,
                is_said ? "" : ": ", is_said ? "" : text_at(record, "message"),
                text_at(record, "remedy"));
        mem_free(subject);
    }
}

static void print_explanation(struct cli *cli, const json_t *answer)
{
    static const char *const titles[] = {"BACKEND", "PERCENT", "ADDRESS", "WEIGHT",
                                         "STATE",   "HEALTH",  "MESSAGE", "ZONE"};
    static const char *const paths[] = {"backend", "percent", "address", "weight",
                                        "state",   "health",  "message", "zone"};
    bool has_zone = false;
    fprintf(cli->out, "As %s: %s\n", text_at(answer, "node"), text_at(answer, "result"));
    cli_print_texts(cli->out, "Problem: ", json_object_get(answer, "problems"));
    print_problem_records(cli, answer);
    if (text_at(answer, "route")[0] != '\0') {
        fprintf(cli->out, "Route:  %s\nAction: %s\n", text_at(answer, "route"),
                text_at(answer, "action"));
    }
    cli_print_texts(cli->out, "Owner:  ", json_object_get(answer, "owners"));
    fputs("Why:\n", cli->out);
    cli_print_texts(cli->out, "  - ", json_object_get(answer, "steps"));
    print_policies(cli, answer);
    json_t *rows = json_array();
    size_t i, j;
    json_t *backend, *endpoint;
    json_array_foreach(json_object_get(answer, "backends"), i, backend)
    {
        json_array_foreach(json_object_get(backend, "endpoints"), j, endpoint)
        {
            json_t *row = json_copy(endpoint);
            has_zone = has_zone || json_object_get(row, "zone") != NULL;
            (void)json_object_set(row, "backend", json_object_get(backend, "backend"));
            (void)json_object_set(row, "percent", json_object_get(backend, "percent"));
            (void)json_array_append_new(rows, row);
        }
        if (text_at(backend, "problem")[0] != '\0') {
            fprintf(cli->out, "Backend %s: %s\n", text_at(backend, "backend"),
                    text_at(backend, "problem"));
        }
    }
    if (json_array_size(rows) > 0) {
        fputc('\n', cli->out);
        cli_print_list(cli, rows, titles, paths, ARRAY_LEN(titles) - (has_zone ? 0 : 1));
    }
    json_decref(rows);
}

/* NULL: a text is no UTF-8. */
static json_t *make_question(const struct args *args)
{
    json_t *headers = json_array();
    int rc = 0;
    for (size_t i = 0; i < args->header_count; i++) {
        rc |= json_array_append_new(headers, json_string(args->headers[i]));
    }
    json_t *question = json_pack("{s:s, s:s*, s:s*, s:s*, s:s*, s:o}", "url", args->words[1],
                                 "node", args->node, "method", args->method, "client", args->client,
                                 "listener", args->listener, "headers", headers);
    /* Older nodes refuse these fields, so they are sent only when given. */
    json_t *response_headers = args->response_header_count != 0 ? json_array() : NULL;
    for (size_t i = 0; i < args->response_header_count; i++) {
        rc |= json_array_append_new(response_headers, json_string(args->response_headers[i]));
    }
    if (response_headers != NULL) {
        rc |= json_object_set_new(question, "responseHeaders", response_headers);
    }
    if (args->response_status != NULL) {
        rc |= json_object_set_new(question, "responseStatus",
                                  json_integer(strtol(args->response_status, NULL, 10)));
    }
    if (rc != 0) {
        json_decref(question);
        return NULL;
    }
    return question;
}

/* kubectl's explain takes KIND or KIND.spec.FIELD. */
static bool names_a_field(const char *word)
{
    size_t len = strcspn(word, ".");
    char kind[32];
    (void)snprintf(kind, sizeof(kind), "%.*s", (int)len, word);
    return kind_by_name(kind) != NULL &&
           (word[len] == '\0' || strncmp(word + len, ".spec", strlen(".spec")) == 0);
}

int cmd_explain(struct cli *cli)
{
    const char *status = cli->args.response_status;
    if (status != NULL && (strlen(status) != 3 || strspn(status, "0123456789") != 3)) {
        return cli_fail(cli, CLI_USAGE, "--response-status: expected a status such as 404");
    }
    json_t *answer = NULL;
    json_t *question = make_question(&cli->args);
    if (question == NULL) {
        return cli_fail(cli, CLI_USAGE, "the URL and the request options must be valid UTF-8");
    }
    int code = cli_post(cli, "/v1/explain", question, &answer);
    cli_show(cli, answer, print_explanation);
    if (answer != NULL && cli_is_text(cli) && names_a_field(cli->args.words[1])) {
        fputs("note: explain takes a URL; skeinctl schema describes the fields\n", cli->err);
    }
    json_decref(answer);
    json_decref(question);
    return code;
}
