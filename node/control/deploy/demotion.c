/*
 * Turns the endpoints of lost agents into backups, and shows that. If they have more weight than
 * the endpoints that would take their traffic, none is demoted: the likely cause is then the admin
 * API or a token, and the others would be overloaded. An endpoint that was lost a whole timeout
 * earlier has another cause, and stays demoted.
 */
#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "node/base/timesrc.h"
#include "node/control/deploy/agents_int.h"
#include "node/control/module/findings.h"
#include "node/control/routing/routing_int.h"
#include "node/control/traffic/tier.h"
#include "node/control/traffic/verdicts.h"
#include "proto/codec/json_path.h"

enum { ENDPOINTS_PER_TICK = 5000 };

/* The endpoints of one Backend. */
struct lost_share {
    uint64_t lost_weight; /* of those that would get traffic */
    uint64_t other_weight;
    size_t lost_count;
};

void demotion_set(struct agents *agents, struct registration *registration, bool is_demoted)
{
    if (registration->is_demoted != is_demoted && !agents->is_stopped) {
        registration->is_demoted = is_demoted;
        registration->demoted_ms = time_mono_ms();
        drains_demote(agents->control->routing, registration->id, is_demoted);
    }
}

static const char *agent_name(const struct registration *registration)
{
    return strchr(registration->agent->id, '/') + 1;
}

static void add_endpoint(const struct agents *agents, const struct endpoint_node *node,
                         struct lost_share *share)
{
    const struct registration *lost = agents_find_lost(agents, node->id);
    share->lost_count += lost != NULL;
    struct proxy_endpoint offer;
    struct routing_endpoint_view view = {0};
    if (!node_offers(node, &offer) || offer.draining ||
        endpoint_spec(endpoint_object(node))->backup ||
        (routing_endpoint_view(node->pool->routing, node->id, &view) &&
         view.health.health == PROXY_HEALTH_DOWN)) {
        return;
    }
    /* Verdicts of traffic do not count for a lost endpoint, because its demotion would end them. */
    if (lost != NULL) {
        share->lost_weight += offer.weight;
    } else if (verdicts_lasting(tier_verdicts(agents->control->tier), node).reason <
               VERDICT_CONNECT_FAILED) {
        share->other_weight += offer.weight;
    }
}

static const char *consequence(bool is_demoted)
{
    return is_demoted ? "gets traffic only while no other endpoint can take it"
                      : "keeps its traffic, because too few other endpoints could take it";
}

/* Only a renewal ends such a demotion, because the address may have been reused by now. */
static bool is_demoted_for_good(const struct agents *agents, const struct registration *lost)
{
    return lost->is_demoted && time_mono_ms() >= lost->demoted_ms + agents_timeout_ms(agents);
}

/* Returns the number of endpoints that it has read. */
static size_t review_backend(struct agents *agents, const char *name)
{
    struct routing *routing = agents->control->routing;
    const struct pool *pool = pool_named(routing, name);
    struct lost_share share = {0};
    (void)json_object_del(agents->problems, name);
    if (pool == NULL) {
        return 0;
    }
    struct routing_mark mark = routing_mark(routing);
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        add_endpoint(agents, node, &share);
    }
    bool demotes = share.other_weight > 0 && share.lost_weight <= share.other_weight;
    const struct registration *example = NULL; /* preferably one that keeps its traffic */
    for (const struct endpoint_node *node = pool->nodes; node != NULL; node = node->next) {
        struct registration *lost = agents_find_lost(agents, node->id);
        if (lost != NULL) {
            demotion_set(agents, lost, demotes || is_demoted_for_good(agents, lost));
            example = example == NULL || example->is_demoted ? lost : example;
        }
    }
    if (share.lost_count != 0 && example != NULL) {
        (void)json_object_set_new(
            agents->problems, name,
            json_sprintf("%zu of its %u endpoints %s no renewals, such as %s of agent %s, which %s",
                         share.lost_count, pool->endpoint_count,
                         share.lost_count == 1 ? "gets" : "get",
                         endpoint_address_slash(example->id) + 1, agent_name(example),
                         consequence(example->is_demoted)));
        removal_consider(agents, pool);
    }
    size_t count = pool->endpoint_count;
    routing_release(routing, mark);
    return count;
}

static void queue_backends(struct agents *agents)
{
    (void)json_object_update(agents->pending, agents->problems); /* to end those that are over */
    for (const struct agent *agent = agents->by_key; agent != NULL; agent = agent->hh.next) {
        const struct registration *at = agent->is_lost ? agent->endpoints : NULL;
        for (; at != NULL; at = at->next) {
            char backend[OBJECT_ID_MAX + 1];
            (void)json_object_set_new(agents->pending, endpoint_backend_id(at->id, backend),
                                      json_true());
        }
    }
}

void demotion_tick(struct agents *agents)
{
    if (agents->control->tier == NULL || routing_is_flushing(agents->control->routing)) {
        return;
    }
    if (json_object_size(agents->pending) == 0) {
        queue_backends(agents);
    }
    for (size_t work = 0; work < ENDPOINTS_PER_TICK && json_object_size(agents->pending) > 0;) {
        char *name = mem_strdup(json_object_iter_key(json_object_iter(agents->pending)));
        (void)json_object_del(agents->pending, name);
        work += 1 + review_backend(agents, name);
        mem_free(name);
    }
}

/* ---- showing ---- */

void demotion_problems(void *self, struct findings *findings)
{
    const struct agents *agents = self;
    size_t count = 0;
    for (void *at = json_object_iter(agents->problems); at != NULL && count++ <= FINDINGS_MAX;
         at = json_object_iter_next(agents->problems, at)) {
        const struct problem_finding finding = {
            .code = PROBLEM_AgentLost, .kind = "Backend", .subject = json_object_iter_key(at)};
        findings_add(findings, &finding, "%s", text_of(json_object_iter_value(at)));
    }
}

static char *describe(const struct registration *lost)
{
    return mem_printf("agent %s sends no renewals, and the endpoint %s", agent_name(lost),
                      consequence(lost->is_demoted));
}

void demotion_status(const void *self, const struct object *object)
{
    const struct registration *lost =
        kind_is_endpoint(object->kind) ? agents_find_lost(self, object->id) : NULL;
    Skein__EndpointStatus *status = (void *)object->message->status;
    if (lost == NULL || status == NULL) {
        return;
    }
    status->has_agent_lost = status->agent_lost = true;
    status->warnings = mem_grow(status->warnings, status->n_warnings + 1, sizeof(char *));
    status->warnings[status->n_warnings++] = describe(lost);
    Skein__EndpointVerdict *verdict = status->verdict;
    if (lost->is_demoted && verdict != NULL &&
        verdict->reason == SKEIN__ENDPOINT_VERDICT__REASON__Backup) {
        verdict->reason = SKEIN__ENDPOINT_VERDICT__REASON__Demoted;
        mem_free(verdict->message);
        verdict->message = mem_strdup("its agent sends no renewals");
    }
}

static void explain_endpoint(const struct agents *agents, const char *backend, json_t *endpoint,
                             json_t *steps)
{
    char *id = mem_printf("%s/%s", backend, text_at(endpoint, "address"));
    const struct registration *lost = agents_find_lost(agents, id);
    mem_free(id);
    if (lost == NULL) {
        return;
    }
    char *text = describe(lost);
    (void)json_array_append_new(steps, json_sprintf("endpoint %s of Backend %s: %s",
                                                    text_at(endpoint, "address"), backend, text));
    mem_free(text);
    if (lost->is_demoted && text_at_is(json_object_get(endpoint, "verdict"), "reason", "Backup")) {
        (void)json_object_set_new(
            endpoint, "verdict",
            json_pack("{s:s, s:s}", "reason", "Demoted", "message", "its agent sends no renewals"));
    }
}

void demotion_explain(const void *self, json_t *explanation)
{
    const json_t *backends = json_object_get(explanation, "backends");
    for (size_t i = 0; i < json_array_size(backends); i++) {
        const json_t *backend = json_array_get(backends, i);
        const json_t *endpoints = json_object_get(backend, "endpoints");
        for (size_t j = 0; j < json_array_size(endpoints); j++) {
            explain_endpoint(self, text_at(backend, "backend"), json_array_get(endpoints, j),
                             json_object_get(explanation, "steps"));
        }
    }
}
