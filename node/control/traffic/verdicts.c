/*
 * Publishes this node's lasting verdicts, and merges its own verdicts with those of the others.
 *
 * A report is the reason's name and the symptom's number, such as "avoided 3". It has no counts, so
 * a steady fault causes no further gossip.
 */
#include "node/control/traffic/verdicts.h"

#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/control/cluster/membership.h"
#include "node/control/routing/routing_int.h"
#include "node/control/traffic/series.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"

#include <stdio.h>

enum {
    TRACKED_MAX = 1024,
    NAMESPACE_TRACKED_MAX = 256,
    TICKS_TO_REPORT = 3, /* among the last HISTORY_TICKS */
    HISTORY_TICKS = 5,
    TICKS_TO_WITHDRAW = 2,
    DELETION_TICKS = 60, /* until the requests at a deleted endpoint have usually ended */
    REPORT_TEXT_MAX = 32,
    NODE_TEXT_MAX = 128,
    SUBJECT_MAX = OBJECT_ID_MAX + 16,
};

/* An endpoint that has lately had a bad verdict on this node. */
struct tracked_endpoint {
    UT_hash_handle hh;
    struct proxy_verdict verdict; /* the latest one that was worth a report */
    unsigned history;             /* a bit for each tick with such a verdict; the lowest is now */
    bool is_reported;
    char id[];
};

struct verdicts {
    struct routing *routing;
    struct reports *reports;
    json_t *backends;  /* a set of those that the next tick examines */
    json_t *counts;    /* namespace -> how many of its endpoints are tracked */
    json_t *deletions; /* Backend -> how many ticks ago one of its endpoints was deleted */
    struct tracked_endpoint *tracked;
    struct compared_backend *outliers;
};

/* A verdict and where it comes from. */
struct finding {
    struct proxy_verdict verdict;
    char node[NODE_TEXT_MAX];        /* "": it follows from the spec and the health alone */
    char address[ENDPOINT_TEXT_MAX]; /* "": it is not known which address of a name is meant */
    bool is_local;
};

struct verdicts *verdicts_new(struct routing *routing, struct reports *reports)
{
    struct verdicts *verdicts = mem_new(sizeof(*verdicts));
    *verdicts = (struct verdicts){.routing = routing,
                                  .reports = reports,
                                  .backends = json_object(),
                                  .counts = json_object(),
                                  .deletions = json_object()};
    return verdicts;
}

void verdicts_free(struct verdicts *verdicts)
{
    struct tracked_endpoint *tracked = verdicts->tracked;
    HASH_CLEAR(hh, verdicts->tracked);
    while (tracked != NULL) {
        struct tracked_endpoint *next = tracked->hh.next;
        mem_free(tracked);
        tracked = next;
    }
    outliers_free(&verdicts->outliers);
    json_decref(verdicts->backends);
    json_decref(verdicts->counts);
    json_decref(verdicts->deletions);
    mem_free(verdicts);
}

/* ---- finding ---- */

static const char *own_name(const struct verdicts *verdicts)
{
    const struct gossip *core = verdicts->reports->core;
    return member_with_id(core, gossip_origin(core).node)->name;
}

static bool is_worse(struct proxy_verdict verdict, struct proxy_verdict other)
{
    return verdict.reason != other.reason ? verdict.reason > other.reason
                                          : verdict.symptom > other.symptom;
}

struct outlier verdicts_outlier(const struct verdicts *verdicts, const struct pool *pool,
                                const struct endpoint_addr *addr)
{
    return outliers_find(verdicts->outliers, pool->name, addr);
}

bool verdicts_local(const struct verdicts *verdicts, const struct pool *pool,
                    const struct endpoint_addr *addr, struct proxy_verdict *ret_verdict)
{
    if (!backend_verdict(pool->backend, addr, ret_verdict)) {
        return false;
    }
    if (ret_verdict->reason <= VERDICT_AVOIDED && ret_verdict->symptom <= SYMPTOM_SLOW) {
        enum verdict_symptom symptom = verdicts_outlier(verdicts, pool, addr).symptom;
        ret_verdict->symptom = MAX(ret_verdict->symptom, symptom);
    }
    return true;
}

bool verdicts_endpoint_is_gone(const struct verdicts *verdicts, const char *key)
{
    const char *backend = key + flow_key_prefix(key, 2) + 1;
    size_t len = flow_key_prefix(backend, 1);
    const char *address = backend + len + 1;
    char id[FLOW_KEY_MAX];
    (void)snprintf(id, sizeof(id), "%.*s/%s", (int)len, backend, address);
    if (address[0] == '\0' || endpoint_find(verdicts->routing, id) != NULL) {
        return false;
    }
    id[len] = '\0';
    const struct pool *pool = pool_named(verdicts->routing, id);
    struct addr addr; /* of a DNS name */
    struct proxy_verdict verdict;
    if (pool == NULL || pool->backend == NULL || addr_parse(address, &addr, NULL) != RC_OK) {
        return true;
    }
    if (pool->name_count > 0 && json_object_get(verdicts->deletions, pool->name) == NULL) {
        return false; /* a name may have had this address when the request began */
    }
    return !backend_verdict(pool->backend, ENDPOINT_IP(addr), &verdict);
}

void verdicts_note_deletion(struct verdicts *verdicts, const char *backend)
{
    if (json_object_size(verdicts->deletions) < TRACKED_MAX ||
        json_object_get(verdicts->deletions, backend) != NULL) {
        (void)json_object_set_new_nocheck(verdicts->deletions, backend, json_integer(0));
    }
}

static void age_deletions(const struct verdicts *verdicts)
{
    const char *backend;
    json_t *ticks;
    void *next;
    json_object_foreach_safe(verdicts->deletions, next, backend, ticks)
    {
        (void)json_integer_set(ticks, json_integer_value(ticks) + 1);
        if (json_integer_value(ticks) > DELETION_TICKS) {
            (void)json_object_del(verdicts->deletions, backend);
        }
    }
}

/* The worst verdict of this node on some addresses. False: it does not serve them. */
static bool find_local(const struct verdicts *verdicts, const struct pool *pool,
                       const struct endpoint_addr *addrs, size_t count, struct finding *ret_finding)
{
    *ret_finding = (struct finding){0};
    for (size_t i = 0; pool->backend != NULL && i < count; i++) {
        struct proxy_verdict verdict;
        if (verdicts_local(verdicts, pool, &addrs[i], &verdict) &&
            (!ret_finding->is_local || is_worse(verdict, ret_finding->verdict))) {
            *ret_finding = (struct finding){.verdict = verdict, .is_local = true};
            (void)endpoint_addr_format(&addrs[i], ret_finding->address);
        }
    }
    if (ret_finding->is_local) {
        (void)snprintf(ret_finding->node, sizeof(ret_finding->node), "%s", own_name(verdicts));
    }
    return ret_finding->is_local;
}

static bool find_local_of(const struct verdicts *verdicts, const struct endpoint_node *node,
                          struct finding *ret_finding)
{
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node_offered_addresses(node, addrs);
    return find_local(verdicts, node->pool, addrs, count, ret_finding);
}

static const char *subject_of(const char *id, char out[SUBJECT_MAX])
{
    (void)snprintf(out, SUBJECT_MAX, "%s\tVerdict", id);
    return out;
}

static const char *report_text(struct proxy_verdict verdict, char out[REPORT_TEXT_MAX])
{
    (void)snprintf(out, REPORT_TEXT_MAX, "%s %d", verdict_reason_name(verdict.reason),
                   (int)verdict.symptom);
    return out;
}

/* Replaces the finding with the worst report, if that is worse. Reports of `ignored` do not count.
 */
static void add_reports(const struct verdicts *verdicts, const char *id, const char *ignored,
                        struct finding *finding)
{
    char subject[SUBJECT_MAX];
    json_t *reports = reports_about(verdicts->reports, subject_of(id, subject));
    enum verdict_reason first = finding->verdict.reason;
    for (enum verdict_reason reason = first; reports != NULL && reason <= VERDICT_PANIC; reason++) {
        for (enum verdict_symptom symptom = SYMPTOM_NONE; symptom < SYMPTOMS; symptom++) {
            const struct proxy_verdict verdict = {reason, symptom};
            char text[REPORT_TEXT_MAX];
            const json_t *nodes = json_object_get(reports, report_text(verdict, text));
            size_t at = strcmp(text_of(json_array_get(nodes, 0)), ignored) == 0;
            if (at < json_array_size(nodes) && is_worse(verdict, finding->verdict)) {
                *finding = (struct finding){.verdict = verdict};
                (void)snprintf(finding->node, sizeof(finding->node), "%s",
                               text_of(json_array_get(nodes, at)));
            }
        }
    }
    json_decref(reports);
}

/* What any node knows of an endpoint without traffic. */
static enum verdict_reason reason_by_spec(const struct endpoint_node *node)
{
    struct proxy_endpoint offer = {0};
    struct routing_endpoint_view view = {0};
    if (!node_offers(node, &offer) || offer.draining || offer.weight == 0) {
        return VERDICT_DRAINING;
    }
    if (routing_endpoint_view(node->pool->routing, node->id, &view) &&
        view.health.health == PROXY_HEALTH_DOWN) {
        return view.health.owner_panics ? VERDICT_PANIC : VERDICT_DOWN;
    }
    return offer.backup ? VERDICT_BACKUP : VERDICT_SERVING;
}

/* This node's own verdict stands, unless it sees nothing wrong and another node does. */
static struct finding find(const struct verdicts *verdicts, const struct endpoint_node *node)
{
    struct finding finding;
    if (!find_local_of(verdicts, node, &finding)) {
        finding.verdict.reason = reason_by_spec(node);
    }
    if (!finding.is_local || finding.verdict.reason < VERDICT_AVOIDED) {
        add_reports(verdicts, node->id, own_name(verdicts), &finding);
    }
    return finding;
}

struct proxy_verdict verdicts_lasting(const struct verdicts *verdicts,
                                      const struct endpoint_node *node)
{
    struct finding finding = {.verdict.reason = reason_by_spec(node)};
    add_reports(verdicts, node->id, "", &finding);
    return finding.verdict;
}

struct proxy_verdict verdicts_of_traffic(const struct verdicts *verdicts, const char *id)
{
    const struct endpoint_node *node = endpoint_find(verdicts->routing, id);
    struct finding finding = {0};
    if (node != NULL && reason_by_spec(node) <= VERDICT_BACKUP) {
        add_reports(verdicts, id, "", &finding);
    }
    return finding.verdict;
}

/* ---- reporting ---- */

/* The health check has its own way to the other nodes. */
static bool is_worth_a_report(struct proxy_verdict verdict)
{
    return (verdict.reason >= VERDICT_AVOIDED && verdict.reason <= VERDICT_EJECTED) ||
           verdict.symptom != SYMPTOM_NONE;
}

/* Returns the namespace's new count. */
static json_int_t count_tracked(const struct verdicts *verdicts, const char *id, int change)
{
    size_t len = strcspn(id, "/");
    json_int_t count = json_integer_value(json_object_getn(verdicts->counts, id, len)) + change;
    if (count == 0) {
        (void)json_object_deln(verdicts->counts, id, len);
    } else {
        (void)json_object_setn_new(verdicts->counts, id, len, json_integer(count));
    }
    return count;
}

static void track(struct verdicts *verdicts, const char *id, struct proxy_verdict verdict)
{
    struct tracked_endpoint *tracked = NULL;
    size_t len = strlen(id);
    HASH_FIND(hh, verdicts->tracked, id, (unsigned)len, tracked);
    if (tracked == NULL) {
        if (HASH_COUNT(verdicts->tracked) >= TRACKED_MAX ||
            count_tracked(verdicts, id, 0) >= NAMESPACE_TRACKED_MAX) {
            return;
        }
        tracked = mem_new(sizeof(*tracked) + len + 1);
        memcpy(tracked->id, id, len + 1);
        HASH_ADD_KEYPTR(hh, verdicts->tracked, tracked->id, (unsigned)len, tracked);
        (void)count_tracked(verdicts, id, 1);
    }
    tracked->verdict = verdict;
    tracked->history |= 1;
}

static void examine_backend(void *arg, const char *name)
{
    struct verdicts *verdicts = arg;
    const struct pool *pool = pool_named(verdicts->routing, name);
    if (pool == NULL || pool->backend == NULL) {
        return;
    }
    struct routing_mark mark = routing_mark(verdicts->routing);
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        struct finding finding;
        if (find_local_of(verdicts, node, &finding) && is_worth_a_report(finding.verdict)) {
            track(verdicts, node->id, finding.verdict);
        }
    }
    routing_release(verdicts->routing, mark);
}

/* Publishes or withdraws the report. Returns false if the endpoint need not be tracked any more. */
static bool update_report(const struct verdicts *verdicts, struct tracked_endpoint *tracked)
{
    char subject[SUBJECT_MAX];
    char text[REPORT_TEXT_MAX];
    bool is_over = (tracked->history & ((1U << TICKS_TO_WITHDRAW) - 1)) == 0;
    if (is_over && tracked->is_reported) {
        (void)reports_publish(verdicts->reports, subject_of(tracked->id, subject), "");
    } else if (!is_over && __builtin_popcount(tracked->history) >= TICKS_TO_REPORT) {
        tracked->is_reported |= reports_publish(verdicts->reports, subject_of(tracked->id, subject),
                                                report_text(tracked->verdict, text));
    }
    tracked->history = tracked->history << 1 & ((1U << HISTORY_TICKS) - 1);
    return !is_over;
}

bool verdicts_is_reported(const struct verdicts *verdicts, const char *id)
{
    const struct tracked_endpoint *tracked = NULL;
    HASH_FIND_STR(verdicts->tracked, id, tracked);
    return tracked != NULL && tracked->is_reported;
}

void verdicts_note_avoided(struct verdicts *verdicts, const struct pool *pool,
                           const struct endpoint_addr *addr)
{
    outliers_note_avoided(&verdicts->outliers, pool->name, addr);
}

void verdicts_note_backend(struct verdicts *verdicts, const char *backend)
{
    (void)json_object_set_new_nocheck(verdicts->backends, backend, json_true());
}

void verdicts_note_flow(struct verdicts *verdicts, const struct proxy_flow *flow)
{
    const char *rest = flow->key != NULL ? flow->key + flow_key_prefix(flow->key, 2) : "";
    outliers_add(&verdicts->outliers, flow);
    if (rest[0] != '\0') {
        (void)json_object_setn_new_nocheck(verdicts->backends, rest + 1,
                                           flow_key_prefix(rest + 1, 1), json_true());
    }
}

void verdicts_tick(struct verdicts *verdicts)
{
    age_deletions(verdicts);
    outliers_tick(&verdicts->outliers, examine_backend, verdicts);
    for (void *at = json_object_iter(verdicts->backends); at != NULL;
         at = json_object_iter_next(verdicts->backends, at)) {
        const struct pool *pool = pool_named(verdicts->routing, json_object_iter_key(at));
        if (pool != NULL && pool->backend != NULL && backend_has_trouble(pool->backend)) {
            examine_backend(verdicts, pool->name);
        }
    }
    (void)json_object_clear(verdicts->backends);
    struct tracked_endpoint *tracked = verdicts->tracked;
    HASH_CLEAR(hh, verdicts->tracked);
    while (tracked != NULL) {
        struct tracked_endpoint *next = tracked->hh.next;
        if (update_report(verdicts, tracked)) {
            char backend[OBJECT_ID_MAX + 1];
            HASH_ADD_KEYPTR(hh, verdicts->tracked, tracked->id, (unsigned)strlen(tracked->id),
                            tracked);
            (void)json_object_set_new(verdicts->backends, endpoint_backend_id(tracked->id, backend),
                                      json_true());
            if (tracked->is_reported) {
                routing_note_failure(verdicts->routing, backend);
            }
        } else {
            (void)count_tracked(verdicts, tracked->id, -1);
            mem_free(tracked);
        }
        tracked = next;
    }
}

/* ---- showing ---- */

#define REASON(name) SKEIN__ENDPOINT_VERDICT__REASON__##name

static const struct {
    Skein__EndpointVerdict__Reason reason;
    const char *cause;
} shown[VERDICT_REASONS] = {
    [VERDICT_SERVING] = {REASON(Serving), ""},
    [VERDICT_BACKUP] = {REASON(Backup), "it is a backup"},
    [VERDICT_RAMPING] = {REASON(Ramping), "it is in its slowStart"},
    [VERDICT_FULL] = {REASON(Full), "it has as many requests as its limit allows"},
    [VERDICT_AVOIDED] = {REASON(Avoided), "it fails"},
    [VERDICT_PROBATION] = {REASON(Probation),
                           "it has not responded to its trial after an ejection"},
    [VERDICT_CONNECT_FAILED] = {REASON(ConnectFailed), "connections to it fail"},
    [VERDICT_EJECTED] = {REASON(Ejected), "passiveCheck has ejected it"},
    [VERDICT_DOWN] = {REASON(Down), "it is down"},
    [VERDICT_PANIC] = {REASON(Panic), "it is down or ejected, but too few others are up"},
    [VERDICT_DRAINING] = {REASON(Draining), "it is drained, disabled or has the weight 0"},
};

const char *verdict_cause(struct proxy_verdict verdict)
{
    static const char *const symptoms[SYMPTOMS] = {
        [SYMPTOM_SLOW] = "it is slow or busier than the others",
        [SYMPTOM_HANGS] = "it hangs",
        [SYMPTOM_FAILS] = "it fails",
    };
    return verdict.symptom != SYMPTOM_NONE ? symptoms[verdict.symptom]
                                           : shown[verdict.reason].cause;
}

/* `names_address`: the message says which address of a name it is about. */
static Skein__EndpointVerdict *to_message(const struct finding *finding, bool names_address)
{
    Skein__EndpointVerdict *message = mem_new(sizeof(*message));
    skein__endpoint_verdict__init(message);
    message->has_reason = true;
    message->reason = shown[finding->verdict.reason].reason;
    /* What follows from the spec and the health is the same on every node. */
    enum verdict_reason reason = finding->verdict.reason;
    if (is_worth_a_report(finding->verdict) || reason == VERDICT_RAMPING ||
        reason == VERDICT_FULL) {
        message->node = mem_strdup(finding->node);
    }
    const char *cause = verdict_cause(finding->verdict);
    if (cause[0] != '\0') {
        message->message = names_address && finding->is_local
                               ? mem_printf("%s: %s", finding->address, cause)
                               : mem_strdup(cause);
    }
    return message;
}

void verdicts_fill_status(const struct verdicts *verdicts, const struct object *endpoint)
{
    Skein__EndpointStatus *status = (void *)endpoint->message->status;
    const struct endpoint_node *node = endpoint_find(verdicts->routing, endpoint->id);
    if (status == NULL || node == NULL || !node->pool->exists || node->pool->route_count == 0) {
        return;
    }
    struct finding finding = find(verdicts, node);
    status->verdict = to_message(&finding, node->host != NULL);
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node->host != NULL ? node_addresses(node, addrs) : 0;
    for (size_t i = 0; i < MIN(count, status->n_addresses); i++) {
        if (find_local(verdicts, node->pool, &addrs[i], 1, &finding)) {
            status->addresses[i]->verdict = to_message(&finding, false);
        }
    }
}

/* Without `steps`, the endpoint is the only one, so no node avoids it. */
static void explain_endpoint(const struct verdicts *verdicts, const char *backend, json_t *endpoint,
                             json_t *steps)
{
    char *id = mem_printf("%s/%s", backend, text_at(endpoint, "address"));
    const struct endpoint_node *node = endpoint_find(verdicts->routing, id);
    mem_free(id);
    if (node == NULL) {
        return;
    }
    const struct finding finding = find(verdicts, node);
    Skein__EndpointVerdict *message = to_message(&finding, node->host != NULL);
    (void)json_object_set_new(endpoint, "verdict", message_to_json(&message->base));
    if (is_worth_a_report(finding.verdict) && json_object_get(endpoint, "message") == NULL) {
        (void)json_object_set_new(endpoint, "message", json_string(message->message));
    }
    mem_free(message->message);
    mem_free(message->node);
    mem_free(message);
    if (finding.verdict.reason >= VERDICT_AVOIDED && is_worth_a_report(finding.verdict) &&
        steps != NULL) {
        (void)json_array_append_new(
            steps, json_sprintf("penalty: %s%s avoids %s of Backend %s, because %s",
                                finding.is_local ? "this node" : "node ",
                                finding.is_local ? "" : finding.node,
                                finding.is_local ? finding.address : text_at(endpoint, "address"),
                                backend, verdict_cause(finding.verdict)));
    }
}

void verdicts_explain(const struct verdicts *verdicts, json_t *explanation)
{
    const json_t *backends = json_object_get(explanation, "backends");
    for (size_t i = 0; i < json_array_size(backends); i++) {
        const json_t *backend = json_array_get(backends, i);
        const json_t *endpoints = json_object_get(backend, "endpoints");
        const json_t *addresses = json_object_get(json_array_get(endpoints, 0), "addresses");
        bool has_choice = json_array_size(endpoints) > 1 || json_array_size(addresses) > 1;
        for (size_t j = 0; j < json_array_size(endpoints); j++) {
            explain_endpoint(verdicts, text_at(backend, "backend"), json_array_get(endpoints, j),
                             has_choice ? json_object_get(explanation, "steps") : NULL);
        }
    }
}
