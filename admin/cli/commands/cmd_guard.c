/*
 * The command guard, and following the guard of a write. The cluster does the watching, so losing
 * the connection or pressing Ctrl-C changes nothing.
 */
#include "admin/cli/cli.h"

#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"
#include "proto/warning_kind.h"

#include <string.h>
#include <unistd.h>

enum { POLL_US = 500 * 1000, RECONNECT_MS = 30000 };

/* A new reference to the guard, or NULL if the node does not report it now. Prints nothing. */
static json_t *poll_guard(struct cli *cli, const char *id)
{
    struct answer answer;
    struct err_info err = {0};
    json_t *guard = NULL;
    struct buf path = cli_named_path("/v1/guards/", id, "");
    const struct request request = {.method = "GET", .path = path.data};
    if (client_request(cli_client(cli), &request, &answer, &err) == RC_OK) {
        guard = answer.status == 200 && answer.body.data != NULL
                    ? json_loadb(answer.body.data, answer.body.len, 0, NULL)
                    : NULL;
        answer_deinit(&answer);
    }
    buf_deinit(&path);
    return guard;
}

/* A node before 0.6 sends no kinds, so each of its warnings counts. */
static bool rollback_may_lose_protection(const json_t *guard)
{
    const json_t *impact = value_at(guard, "rollbackImpact");
    for (size_t i = 0; i < json_array_size(value_at(guard, "rollbackWarnings")); i++) {
        if (warning_kind_named(text_at(json_array_get(impact, i), "kind")) != WARNING_TRAFFIC) {
            return true;
        }
    }
    return false;
}

static void print_start(struct cli *cli, const json_t *guard)
{
    const json_t *routes = value_at(guard, "routes");
    size_t count = MAX(json_array_size(routes), (size_t)integer_at(guard, "routeCount"));
    (void)fflush(cli->out);
    (void)fprintf(cli->err, "guard %s watches %s", text_at(guard, "id"),
                  count > 0 ? text_of(json_array_get(routes, 0))
                            : "no route, as none uses the change,");
    if (count > 1) {
        (void)fprintf(cli->err, " and %zu more", count - 1);
    }
    (void)fprintf(cli->err, " until %s; it goes on without this command\n",
                  text_at(guard, "until"));
    json_t *current = poll_guard(cli, text_at(guard, "id"));
    cli_print_texts(cli->err, "note: after a rollback, ", value_at(current, "rollbackWarnings"));
    if (rollback_may_lose_protection(current) &&
        (cli->args.given & (OPTION_GUARD | OPTION_UNDO_PROTECTION)) == OPTION_GUARD) {
        (void)fputs(
            "note: a guard removes protection only with --undo-protection, or to restore an "
            "address whose replacement has stopped the traffic\n",
            cli->err);
    }
    json_decref(current);
    (void)fflush(cli->err);
}

/* Replaces *guard with its final state. Returns an exit code. */
static int wait_for_end(struct cli *cli, json_t **guard)
{
    uint64_t heard_ms = time_mono_ms();
    while (text_at_is(*guard, "state", "Watching")) {
        (void)usleep(POLL_US);
        json_t *next = poll_guard(cli, text_at(*guard, "id"));
        if (next != NULL) {
            json_decref(*guard);
            *guard = next;
            heard_ms = time_mono_ms();
        } else if (time_mono_ms() - heard_ms > RECONNECT_MS) {
            return cli_fail(cli, CLI_NO_CONNECTION,
                            "the node no longer reports the guard, which goes on; run `skeinctl "
                            "guard wait %s` on another node",
                            text_at(*guard, "id"));
        }
    }
    const char *state = text_at(*guard, "state");
    if (value_at(*guard, "evidence") != NULL || strcmp(state, "Failed") == 0) {
        return cli_fail(cli, CLI_REFUSED, "guard %s: %s: %s", text_at(*guard, "id"), state,
                        text_at(*guard, "message"));
    }
    (void)fprintf(cli_is_text(cli) ? cli->out : cli->err, "guard %s: %s: %s\n",
                  text_at(*guard, "id"), state, text_at(*guard, "message"));
    return CLI_OK;
}

static bool names_one_of(const json_t *objects, const json_t *item)
{
    const json_t *name = value_at(item, "metadata") != NULL ? value_at(item, "metadata") : item;
    for (size_t i = 0; i < json_array_size(objects); i++) {
        const json_t *object = json_array_get(objects, i);
        bool is_endpoint =
            text_at_is(object, "kind", "Endpoint") && text_at_is(item, "kind", "Backend");
        const char *own = text_at(object, "name");
        size_t len = is_endpoint ? strcspn(own, "/") : strlen(own);
        if ((is_endpoint || text_at_is(object, "kind", text_at(item, "kind"))) &&
            strcmp(text_at(object, "namespace"), text_at(name, "namespace")) == 0 &&
            strlen(text_at(name, "name")) == len && strncmp(own, text_at(name, "name"), len) == 0) {
            return true;
        }
    }
    return false;
}

/* A job that is run again changes nothing, but must not pass while its first guard is undecided.
 * Returns a new reference to the newest running guard of one of the response's objects, or NULL. */
static json_t *find_running_guard(struct cli *cli, const json_t *answer)
{
    json_t *list = NULL;
    json_t *found = NULL;
    const json_t *items = value_at(answer, "items");
    (void)cli_get(cli, "/v1/guards", &list);
    for (size_t i = 0; found == NULL && i < json_array_size(value_at(list, "items")); i++) {
        json_t *guard = json_array_get(value_at(list, "items"), i);
        for (size_t at = 0; found == NULL && text_at_is(guard, "state", "Watching") &&
                            at < (items != NULL ? json_array_size(items) : 1);
             at++) {
            const json_t *item = items != NULL ? json_array_get(items, at) : answer;
            found = names_one_of(value_at(guard, "objects"), item) ? json_incref(guard) : NULL;
        }
    }
    json_decref(list);
    return found;
}

int cli_follow_guard(struct cli *cli, const json_t *answer)
{
    if (cli->args.guard == NULL || (cli->args.given & OPTION_DRY_RUN) != 0) {
        return CLI_OK;
    }
    json_t *guard = json_incref(value_at(answer, "guard"));
    guard = guard != NULL ? guard : find_running_guard(cli, answer);
    if (guard == NULL) {
        (void)fflush(cli->out);
        (void)fputs("no guard was started, because there is no change to roll back\n", cli->err);
        return CLI_OK;
    }
    print_start(cli, guard);
    int code = (cli->args.given & OPTION_DETACH) != 0 ? CLI_OK : wait_for_end(cli, &guard);
    json_decref(guard);
    return code;
}

static int list_guards(struct cli *cli)
{
    static const char *const titles[] = {"ID", "STATE", "STARTED", "UNTIL", "USER", "MESSAGE"};
    static const char *const paths[] = {"id", "state", "started", "until", "user", "message"};
    json_t *response = NULL;
    struct buf path = cli_path("/v1/guards");
    cli_put_parameter(&path, "namespace", cli->args.namespace_);
    int code = cli_get(cli, path.data, &response);
    const json_t *items = value_at(response, "items");
    if (response != NULL && !cli_is_text(cli)) {
        cli_print(cli, response, cli->args.output);
    } else if (json_array_size(items) > 0) {
        cli_print_list(cli, items, titles, paths, ARRAY_LEN(titles));
    } else if (response != NULL) {
        (void)fputs("no guards are recorded\n", cli->err);
    }
    json_decref(response);
    buf_deinit(&path);
    return code;
}

int cmd_guard(struct cli *cli)
{
    const struct args *args = &cli->args;
    const char *verb = args->word_count > 1 ? args->words[1] : "list";
    bool cancels = strcmp(verb, "cancel") == 0;
    if (args->word_count < 3 && strcmp(verb, "list") == 0) {
        return list_guards(cli);
    }
    if (args->word_count != 3 || (!cancels && strcmp(verb, "wait") != 0)) {
        return cli_fail_usage(cli);
    }
    json_t *guard = NULL;
    struct buf path = cli_named_path("/v1/guards/", args->words[2], "");
    const struct request request = {.method = cancels ? "DELETE" : "GET", .path = path.data};
    int code = cli_call(cli, &request, &guard, NULL);
    if (text_at_is(guard, "state", "Watching")) {
        print_start(cli, guard);
    }
    code = guard != NULL ? wait_for_end(cli, &guard) : code;
    if (guard != NULL && !cli_is_text(cli)) {
        cli_print(cli, guard, args->output);
    }
    json_decref(guard);
    buf_deinit(&path);
    return code;
}
