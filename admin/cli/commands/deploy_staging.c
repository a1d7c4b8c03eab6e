/*
 * An address passes a round if every node that uses the Backend has probed it with success, and it
 * needs a number of such rounds in a row. A failure after a success doubles that number, because an
 * application that fails at random would otherwise pass sooner or later.
 */
#include "admin/cli/commands/deploy_staging.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"

#include <string.h>
#include <time.h>

enum { ROUND_GAP_MS = 200, NEEDED_MAX = 100000, NODES_NAMED_MAX = 8, REPEAT_GAP_MS = 5000 };
enum { RECHECK_ROUNDS = 4, RECHECK_GAP_MS = 500 };

struct staged_address {
    unsigned streak;
    unsigned needed;
    unsigned relapses;
    json_t *causes; /* of the last round that it failed: message -> names of nodes */
    uint64_t shown_ms;
};

struct staging {
    struct cli *cli;
    const struct staging_plan *plan;
    struct staged_address *states;
    json_t *notes;      /* a set of the lines that were printed */
    json_t *unanswered; /* in the last round: message -> names of nodes */
    size_t probed_count;
    bool is_denied;
};

static void add_cause(json_t *causes, const char *message, const json_t *node)
{
    if (json_object_get(causes, message) == NULL) {
        (void)json_object_set_new(causes, message, json_array());
    }
    (void)json_array_append(json_object_get(causes, message), json_object_get(node, "name"));
}

static void print_causes(FILE *out, const char *indent, const char *subject, json_t *causes)
{
    for (void *at = json_object_iter(causes); at != NULL; at = json_object_iter_next(causes, at)) {
        const json_t *names = json_object_iter_value(at);
        size_t count = json_array_size(names);
        fprintf(out, "%s%s from ", indent, subject);
        for (size_t i = 0; i < MIN(count, (size_t)NODES_NAMED_MAX); i++) {
            fprintf(out, "%s%s", i > 0 ? ", " : "", text_of(json_array_get(names, i)));
        }
        if (count > NODES_NAMED_MAX) {
            fprintf(out, " and %zu more", count - NODES_NAMED_MAX);
        }
        fprintf(out, ": %s\n", json_object_iter_key(at));
    }
}

/* Takes the line. */
static void note_once(struct staging *staging, char *line)
{
    if (json_object_get(staging->notes, line) == NULL) {
        (void)json_object_set_new(staging->notes, line, json_true());
        fprintf(staging->cli->err, "%s\n", line);
    }
    mem_free(line);
}

static void read_nodes(struct staging *staging, const json_t *nodes)
{
    const char *check = NULL;
    staging->probed_count = 0;
    (void)json_object_clear(staging->unanswered);
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        const char *name = text_at(node, "name");
        if (text_at_is(node, "state", "Probed")) {
            staging->probed_count++;
            check = text_at(node, "check");
        } else if (text_at_is(node, "state", "Dead")) {
            note_once(staging, mem_printf("warning: node %s is dead, and does not probe", name));
        } else if (text_at_is(node, "state", "Older")) {
            note_once(staging, mem_printf("warning: node %s runs an older version, which neither "
                                          "probes nor reports the drain",
                                          name));
        } else if (!text_at_is(node, "state", "Unused")) {
            add_cause(staging->unanswered, text_at(node, "error"), node);
            note_once(staging, mem_printf("waiting for node %s: %s", name, text_at(node, "error")));
        }
    }
    if (check != NULL) {
        note_once(staging, mem_printf("probing from %zu node%s: %s", staging->probed_count,
                                      staging->probed_count == 1 ? "" : "s", check));
    }
}

static void read_address(struct staging *staging, const json_t *nodes, size_t index,
                         json_t *resolved)
{
    struct staged_address *state = &staging->states[index];
    const char *address = text_of(json_array_get(staging->plan->addresses, index));
    json_t *causes = json_object();
    bool has_failed = false;
    bool has_passed = false;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *results = json_object_get(json_array_get(nodes, i), "results");
        has_passed |= text_at_is(json_array_get(results, index), "outcome", "Passed");
    }
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        const json_t *result = json_array_get(json_object_get(node, "results"), index);
        if (has_passed && text_at_is(result, "outcome", "Elsewhere")) {
            note_once(staging,
                      mem_printf("warning: node %s will not use %s: %s", text_at(node, "name"),
                                 address, text_at(result, "message")));
        } else if (text_at_is(node, "state", "Probed") &&
                   !text_at_is(result, "outcome", "Passed")) {
            add_cause(causes, text_at(result, "message"), node);
            has_failed |= text_at_is(result, "outcome", "Failed");
            staging->is_denied |= text_at_is(result, "outcome", "Denied");
        }
        const json_t *addresses = json_object_get(result, "resolved");
        for (size_t at = 0; at < json_array_size(addresses); at++) {
            (void)json_object_set_new(resolved, text_of(json_array_get(addresses, at)),
                                      json_true());
        }
    }
    if (json_object_size(causes) == 0) {
        bool is_whole = staging->probed_count != 0 && json_object_size(staging->unanswered) == 0;
        state->streak = is_whole ? state->streak + 1 : 0;
        if (state->streak == state->needed) {
            fprintf(staging->cli->err, "%s is healthy\n", address);
        }
        json_decref(causes);
        return;
    }
    if (has_failed && state->streak > 0) {
        state->relapses++;
        state->needed = MIN(state->needed * 2, (unsigned)NEEDED_MAX);
    }
    if (state->causes == NULL || time_mono_ms() >= state->shown_ms + REPEAT_GAP_MS) {
        state->shown_ms = time_mono_ms();
        print_causes(staging->cli->err, "waiting for ", address, causes);
    }
    state->streak = 0;
    json_decref(state->causes);
    state->causes = causes;
}

static int report_failure(const struct staging *staging, size_t unready)
{
    const struct staging_plan *plan = staging->plan;
    FILE *out = staging->cli->err;
    (void)cli_fail(staging->cli, CLI_REFUSED, "%zu of %zu addresses %s; nothing was changed",
                   unready, json_array_size(plan->addresses),
                   staging->is_denied ? "had not passed when one was denied"
                                      : "did not become healthy in time");
    print_causes(out, "  ", "no results", staging->unanswered);
    if (staging->probed_count == 0) {
        fputs("  no node that serves the Backend can probe\n", out);
    }
    for (size_t i = 0; i < json_array_size(plan->addresses); i++) {
        const struct staged_address *state = &staging->states[i];
        const char *address = text_of(json_array_get(plan->addresses, i));
        if (state->streak >= state->needed) {
            continue;
        }
        print_causes(out, "  ", address, state->causes);
        if (state->relapses > 0) {
            fprintf(out, "  %s is unsteady: it failed after a success %u time%s\n", address,
                    state->relapses, state->relapses == 1 ? "" : "s");
        }
        if (state->streak > 0 && !staging->is_denied) {
            fprintf(out, "  %s has passed %u of %u probes in a row\n", address, state->streak,
                    state->needed);
        }
    }
    return CLI_REFUSED;
}

static int post_probe(struct cli *cli, const struct staging_plan *plan, json_t **ret_response)
{
    char *path = mem_printf("/v1/namespaces/%s/backends/%s/probe", plan->namespace_, plan->backend);
    json_t *body = json_pack("{s:O, s:s*}", "addresses", plan->addresses, "path", plan->path);
    int code = cli_post(cli, path, body, ret_response);
    json_decref(body);
    mem_free(path);
    return code;
}

static int run_rounds(struct staging *staging, json_t *resolved)
{
    uint64_t start_ms = time_mono_ms();
    for (;;) {
        json_t *response = NULL;
        int code = post_probe(staging->cli, staging->plan, &response);
        if (code != CLI_OK) {
            bool is_older = integer_at(staging->cli->problem, "status") == 405;
            fprintf(staging->cli->err, "  nothing was changed%s\n",
                    is_older ? "; deploy needs a node of version 0.6 or later" : "");
            return code;
        }
        const json_t *nodes = json_object_get(response, "nodes");
        size_t unready = 0;
        read_nodes(staging, nodes);
        for (size_t i = 0; i < json_array_size(staging->plan->addresses); i++) {
            read_address(staging, nodes, i, resolved);
            unready += staging->states[i].streak < staging->states[i].needed;
        }
        json_decref(response);
        if (unready == 0) {
            return CLI_OK;
        }
        if (staging->is_denied || time_mono_ms() - start_ms >= staging->plan->timeout_ms) {
            return report_failure(staging, unready);
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = ROUND_GAP_MS * 1000000L}, NULL);
    }
}

int staging_run(struct cli *cli, const struct staging_plan *plan, json_t *resolved)
{
    size_t count = json_array_size(plan->addresses);
    struct staging staging = {.cli = cli,
                              .plan = plan,
                              .states = mem_array(count, sizeof(struct staged_address)),
                              .notes = json_object(),
                              .unanswered = json_object()};
    for (size_t i = 0; i < count; i++) {
        staging.states[i] = (struct staged_address){.needed = plan->successes};
    }
    int code = run_rounds(&staging, resolved);
    for (size_t i = 0; i < count; i++) {
        json_decref(staging.states[i].causes);
    }
    json_decref(staging.unanswered);
    json_decref(staging.notes);
    mem_free(staging.states);
    return code;
}

/* Returns the messages of an address's results with this outcome, as print_causes takes them. */
static json_t *find_causes(const json_t *response, size_t index, const char *outcome)
{
    const json_t *nodes = json_object_get(response, "nodes");
    json_t *causes = json_object();
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        const json_t *result = json_array_get(json_object_get(node, "results"), index);
        if (text_at_is(result, "outcome", outcome)) {
            add_cause(causes, text_at(result, "message"), node);
        }
    }
    return causes;
}

int staging_recheck(struct cli *cli, const struct staging_plan *plan)
{
    size_t count = json_array_size(plan->addresses), failing = count;
    bool *has_passed = mem_array(count, sizeof(*has_passed));
    json_t *response = NULL;
    int code = CLI_OK;
    for (unsigned round = 0; round < RECHECK_ROUNDS && failing > 0 && code == CLI_OK; round++) {
        if (round > 0) {
            (void)nanosleep(&(struct timespec){.tv_nsec = RECHECK_GAP_MS * 1000000L}, NULL);
        }
        json_decref(response);
        response = NULL;
        code = post_probe(cli, plan, &response);
        for (size_t i = 0; i < count && code == CLI_OK; i++) {
            json_t *causes = find_causes(response, i, "Failed");
            if (!has_passed[i] && json_object_size(causes) == 0) {
                has_passed[i] = true;
                failing--;
            }
            json_decref(causes);
        }
    }
    if (code == CLI_OK && failing > 0) {
        code =
            cli_fail(cli, CLI_PROBLEMS,
                     "the endpoints were replaced, but %zu of %zu have failed since; keep the old "
                     "version running, and deploy its addresses to go back",
                     failing, count);
        for (size_t i = 0; i < count; i++) {
            json_t *causes = has_passed[i] ? NULL : find_causes(response, i, "Failed");
            print_causes(cli->err, "  ", text_of(json_array_get(plan->addresses, i)), causes);
            json_decref(causes);
        }
    }
    json_decref(response);
    mem_free(has_passed);
    return code;
}

void staging_print_denials(struct cli *cli, const struct staging_plan *plan)
{
    json_t *response = NULL;
    (void)post_probe(cli, plan, &response);
    for (size_t i = 0; i < json_array_size(plan->addresses); i++) {
        json_t *causes = find_causes(response, i, "Denied");
        print_causes(cli->err, "  ", text_of(json_array_get(plan->addresses, i)), causes);
        json_decref(causes);
    }
    json_decref(response);
}
