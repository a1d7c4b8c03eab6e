/*
 * Publishes this node's last failure with each Route's provider, and shows those of all nodes.
 * The node that writes a Route also tries its discovery, so that errors show before any request.
 */
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/oidc/oidc_int.h"
#include "node/control/traffic/reports.h"
#include "node/control/traffic/tier.h"
#include "proto/validate/route_oidc.h"

#include <stdio.h>
#include <string.h>

enum { PROBE_MS = 30000, SHOW_MS = 10 * 60000, PROBES_PER_TICK = 64, LOG_BURST = 5 };
enum { REPORT_INTERVAL_MS = 1000 };

struct oidc_problem {
    char *route;
    bool is_outdated; /* the Route has changed, so the report must go */
    bool probes;      /* at due_ms; otherwise the report expires then */
    uint64_t due_ms;
    uint64_t next_report_ms; /* any visitor can cause an OIDC_REPORT, each with another text */
    UT_hash_handle hh;
};

static void publish(const struct oidc *oidc, const char *route, const char *text)
{
    char subject[OBJECT_ID_MAX + 8];
    (void)snprintf(subject, sizeof(subject), "%s\toidc", route);
    (void)reports_publish(tier_reports(oidc->control->tier), subject, text);
}

static struct oidc_problem *find(struct oidc *oidc, const char *route, bool adds)
{
    struct oidc_problem *problem = NULL;
    HASH_FIND_STR(oidc->problems, route, problem);
    if (problem == NULL && adds) {
        problem = mem_new(sizeof(*problem));
        problem->route = mem_strdup(route);
        HASH_ADD_KEYPTR(hh, oidc->problems, problem->route, (unsigned)strlen(route), problem);
    }
    return problem;
}

static void forget(struct oidc *oidc, struct oidc_problem *problem)
{
    HASH_DEL(oidc->problems, problem);
    mem_free(problem->route);
    mem_free(problem);
}

void oidc_problems_note(struct oidc *oidc, const struct oidc_record *request,
                        const struct oidc_record *result)
{
    static struct log_limit limit;
    const char *route = request->texts[OIDC_REQUEST_ROUTE];
    uint64_t operation = request->numbers[OIDC_REQUEST_OPERATION];
    uint64_t outcome = result->numbers[OIDC_RESULT_OUTCOME];
    bool has_warning = outcome == OIDC_OK && result->texts[OIDC_RESULT_ERROR][0] != '\0';
    /* Any visitor can bring a bad code, so that refusal must not hide another problem. */
    bool is_refusal =
        outcome == OIDC_REJECTED && (operation == OIDC_REFRESH || find(oidc, route, false) == NULL);
    bool failed = (outcome == OIDC_FAILED || has_warning || is_refusal) &&
                  oidc_route_of(oidc, request) != NULL;
    struct oidc_problem *problem = find(oidc, route, failed);
    uint32_t suppressed = 0;
    if (failed && operation == OIDC_REPORT) {
        if (time_mono_ms() < problem->next_report_ms) {
            return;
        }
        problem->next_report_ms = time_mono_ms() + REPORT_INTERVAL_MS;
    }
    if (failed) {
        problem->is_outdated = false;
        problem->probes = operation == OIDC_DISCOVER;
        problem->due_ms = time_mono_ms() + (problem->probes ? PROBE_MS : SHOW_MS);
        publish(oidc, route, result->texts[OIDC_RESULT_ERROR]);
        if (log_limit_pass(&limit, LOG_BURST, &suppressed)) {
            log_warn("a request to an OpenID provider failed", "route=%s reason=\"%s\" more=%u",
                     route, result->texts[OIDC_RESULT_ERROR], suppressed);
        }
    } else if (problem != NULL && outcome == OIDC_OK &&
               (problem->probes || operation == OIDC_SIGN_IN || operation == OIDC_REFRESH)) {
        publish(oidc, route, "");
        forget(oidc, problem);
    }
}

void oidc_object_changed(void *self, const struct objects_change *change)
{
    struct oidc *oidc = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    if (!oidc->is_serving || object->kind->descriptor != &skein__route__descriptor) {
        return;
    }
    bool is_own = change->now != NULL && route_oidc((const void *)object->message->spec) != NULL &&
                  object->writer == gossip_origin(oidc->control->core).node;
    struct oidc_problem *problem = find(oidc, object->id, is_own);
    if (problem != NULL) {
        problem->is_outdated = true;
        problem->probes = is_own;
        problem->due_ms = 0;
    }
}

static void drop_result(void *arg, struct oidc_record *result)
{
    (void)arg;
    oidc_record_free(result);
}

/* Returns false if the Route no longer has auth.oidc. */
static bool probe(struct oidc *oidc, const char *id)
{
    size_t mark = objects_mark(oidc->control->objects);
    const struct object *route = objects_find(oidc->control->objects, kind_by_name("Route"), id);
    const Skein__OidcAuth *spec =
        route != NULL ? route_oidc((const void *)route->message->spec) : NULL;
    if (spec != NULL) {
        char *client = proxy_oidc_id(id, spec);
        struct oidc_record *request = oidc_record_new(
            &(struct oidc_record){.numbers = {OIDC_DISCOVER}, .texts = {id, client}});
        oidc_run(oidc, request, drop_result, NULL);
        oidc_record_free(request);
        mem_free(client);
    }
    objects_release(oidc->control->objects, mark);
    return spec != NULL;
}

void oidc_problems_tick(struct oidc *oidc)
{
    uint64_t now_ms = time_mono_ms();
    size_t probes = 0;
    for (struct oidc_problem *problem = oidc->problems, *next = NULL; problem != NULL;
         problem = next) {
        next = problem->hh.next;
        if (problem->due_ms > now_ms || (problem->probes && probes++ >= PROBES_PER_TICK)) {
            continue;
        }
        if (problem->is_outdated) {
            publish(oidc, problem->route, "");
        }
        problem->is_outdated = false;
        problem->due_ms = now_ms + PROBE_MS;
        if (!problem->probes || !probe(oidc, problem->route)) {
            publish(oidc, problem->route, "");
            forget(oidc, problem);
        }
    }
}

void oidc_problems_free(struct oidc *oidc)
{
    while (oidc->problems != NULL) {
        forget(oidc, oidc->problems);
    }
}

void oidc_status(const void *self, const struct object *object)
{
    const struct oidc *oidc = self;
    if (object->kind->descriptor != &skein__route__descriptor ||
        route_oidc((const void *)object->message->spec) == NULL) {
        return;
    }
    Skein__RouteStatus *status = (Skein__RouteStatus *)object->message->status;
    char subject[OBJECT_ID_MAX + 8];
    (void)snprintf(subject, sizeof(subject), "%s\toidc", object->id);
    json_t *reports = reports_about(tier_reports(oidc->control->tier), subject);
    for (void *at = json_object_iter(reports); at != NULL;
         at = json_object_iter_next(reports, at)) {
        const json_t *nodes = json_object_iter_value(at);
        char others[32] = "";
        if (json_array_size(nodes) > 1) {
            (void)snprintf(others, sizeof(others), " and %zu more", json_array_size(nodes) - 1);
        }
        status->problems = mem_grow(status->problems, status->n_problems + 1, sizeof(char *));
        status->problems[status->n_problems++] =
            mem_printf("auth.oidc: %s (on %s%s)", json_object_iter_key(at),
                       json_string_value(json_array_get(nodes, 0)), others);
    }
    json_decref(reports);
}
