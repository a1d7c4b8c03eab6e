/*
 * Turns a failing route into a problem about its cause: an endpoint, a Backend or the route itself.
 */
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/control/traffic/sick_endpoints.h"
#include "node/control/traffic/traffic_int.h"

#include <stdio.h>
#include <string.h>

enum { SENT_PERCENT_MIN = 25, OUTAGE_PERCENT_MIN = 95 };

struct failure_parts {
    char key[FLOW_KEY_MAX];
    const char *route, *kind, *backend, *address;
};

static void split_key(const char *key, struct failure_parts *parts)
{
    char *rest = parts->key;
    (void)snprintf(parts->key, sizeof(parts->key), "%s", key);
    parts->route = strsep(&rest, "\t");
    parts->kind = strsep(&rest, "\t");
    parts->backend = strsep(&rest, "\t");
    parts->address = rest;
}

static bool is_sick(void *sick, const char *backend)
{
    return sick_endpoints_in(sick, backend);
}

/* Whether another problem names the cause. */
static bool is_explained(const struct failure_context *context, const struct failure_parts *parts,
                         enum flow_cause cause, bool is_unchecked)
{
    if (cause == FLOW_CAUSE_NO_ENDPOINT) {
        return sick_endpoints_in(context->sick, parts->backend);
    }
    if (cause == FLOW_CAUSE_SERVICE) {
        return status_any_backend(context->routing, kind_by_name(parts->kind), parts->route,
                                  is_sick, unconst(context->sick)) ||
               (!is_unchecked &&
                (findings_has(context->findings, PROBLEM_JwksFailing, parts->route) ||
                 findings_has(context->findings, PROBLEM_SignInFailing, parts->route)));
    }
    if (cause == FLOW_CAUSE_ENDPOINT || cause == FLOW_CAUSE_TIMEOUT) {
        const struct pool *pool = pool_named(context->routing, parts->backend);
        return pool != NULL && pool->endpoint_count > 1 &&
               sick_endpoint_at(context->sick, parts->backend, parts->address);
    }
    return cause == FLOW_CAUSE_NODE || (cause == FLOW_CAUSE_CONNECT && parts->address[0] != '\0');
}

/* Many routes may share the cause, so the subject is the Backend or its endpoint if that is known.
 */
static void choose_subject(const struct failure_context *context, const struct failure_parts *parts,
                           enum flow_cause cause, char storage[OBJECT_ID_MAX + 1],
                           struct problem_finding *finding)
{
    const struct pool *pool = pool_named(context->routing, parts->backend);
    if (pool == NULL || pool_backend_id(pool) != pool->name ||
        strncmp(pool->name, parts->route, strcspn(parts->route, "/") + 1) != 0 ||
        (cause != FLOW_CAUSE_ENDPOINT && cause != FLOW_CAUSE_TIMEOUT &&
         cause != FLOW_CAUSE_NO_ENDPOINT && cause != FLOW_CAUSE_QUEUE)) {
        return;
    }
    finding->kind = "Backend";
    finding->subject = pool->name;
    if (parts->address[0] != '\0' && pool->endpoint_count == 1 && pool->nodes != NULL) {
        finding->code =
            cause == FLOW_CAUSE_TIMEOUT ? PROBLEM_EndpointHanging : PROBLEM_EndpointFailing;
        finding->kind = "Endpoint";
        finding->subject = status_endpoint_subject(pool->nodes->id, storage);
        finding->backend = strchr(pool->name, '/') + 1;
    }
}

static bool all_fail_at_endpoints(const struct route_failure *failure,
                                  const struct failure_parts *parts, enum flow_cause cause)
{
    return (cause == FLOW_CAUSE_ENDPOINT || cause == FLOW_CAUSE_TIMEOUT) &&
           parts->address[0] != '\0' && failure->percent >= SENT_PERCENT_MIN &&
           (failure->failed_all || failure->percent >= OUTAGE_PERCENT_MIN);
}

static enum outage_state check_outage(const struct failure_context *context,
                                      const struct route_failure *failure,
                                      const struct failure_parts *parts)
{
    if (context->outage.want == NULL || failure->clients.count >= CLIENTS_NEEDED ||
        strcmp(parts->kind, "Route") != 0) {
        return OUTAGE_UNCHECKED;
    }
    return context->outage.want(context->outage.ctx, parts->route, parts->backend, parts->address);
}

static const char *describe_outage(enum outage_state outage)
{
    if (outage == OUTAGE_CONFIRMED) {
        return "; the node's own request fails too";
    }
    if (outage == OUTAGE_REFUTED) {
        return "; the node's own GET / gets a status below 500, so an alert needs five clients or "
               "a health check";
    }
    return "";
}

void failure_add_problem(void *arg, const struct route_failure *failure)
{
    const struct failure_context *context = arg;
    struct failure_parts parts;
    split_key(failure->key, &parts);
    enum flow_cause cause =
        failure->is_unchecked ? FLOW_CAUSE_SERVICE : flow_failure_cause(&failure->failure);
    enum outage_state outage = OUTAGE_UNCHECKED;
    if (all_fail_at_endpoints(failure, &parts, cause)) {
        outage = check_outage(context, failure, &parts);
        bool needs_clients = outage == OUTAGE_UNCHECKED || outage == OUTAGE_REFUTED;
        sick_endpoints_keep(context->sick, parts.backend, needs_clients ? &failure->clients : NULL,
                            context->findings);
    }
    /* The problem that explains a confirmed outage may itself be a notice for lack of clients. */
    if (outage != OUTAGE_CONFIRMED && is_explained(context, &parts, cause, failure->is_unchecked)) {
        return;
    }
    struct problem_finding finding = {.code = PROBLEM_TrafficFailing,
                                      .kind = parts.kind,
                                      .subject = parts.route,
                                      .severity = SEVERITY_NOTICE};
    /* The clients of nonTls have no route, but a name such as "listener:https". */
    const char *slash = strchr(parts.route, '/');
    if (slash == NULL) {
        if (pool_named(context->routing, parts.backend) == NULL) {
            return;
        }
        finding.kind = "Backend";
        finding.subject = parts.backend;
    }
    if (cause != FLOW_CAUSE_REQUEST && failure->percent >= SENT_PERCENT_MIN) {
        bool is_outage = failure->percent >= OUTAGE_PERCENT_MIN && !failure->is_unchecked;
        finding.severity = is_outage ? SEVERITY_CRITICAL : SEVERITY_WARNING;
        /* No client can take the endpoints away from a route that was in use. */
        bool is_proven = outage == OUTAGE_CONFIRMED ||
                         (cause == FLOW_CAUSE_NO_ENDPOINT && is_outage && failure->was_serving);
        finding.clients = is_proven ? NULL : &failure->clients;
    }
    if (failure->is_unchecked) {
        finding.code = PROBLEM_WafBypassed;
        findings_add(context->findings, &finding, FAILURE_UNCHECKED_TEXT);
        return;
    }
    char subject[OBJECT_ID_MAX + 1], text[FINDING_MESSAGE_MAX];
    choose_subject(context, &parts, cause, subject, &finding);
    flow_failure_text(&failure->failure, parts.address, text, sizeof(text));
    if (cause == FLOW_CAUSE_NO_ENDPOINT && strcmp(finding.kind, "Backend") == 0 &&
        !pool_named(context->routing, finding.subject)->exists) {
        (void)snprintf(text, sizeof(text), "the Backend does not exist");
    }
    findings_add(context->findings, &finding, "%s traffic of %s %s is failing: %s%s",
                 failure->percent >= OUTAGE_PERCENT_MIN ? "all" : "some",
                 slash != NULL ? parts.kind : "nonTls on", slash != NULL ? slash + 1 : parts.route,
                 text, describe_outage(outage));
}
