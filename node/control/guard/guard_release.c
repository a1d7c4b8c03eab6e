/*
 * Finds broken endpoints that a write has brought into use. Balancing, retries and health checks
 * keep most requests away from them, so the route's error rate does not show them.
 *
 * The scope's member "releases" maps each such Backend to:
 *
 *   whole       true if all its endpoints count, and not only those that the write has changed
 *   replaces    until the baseline is taken: the Backends that had these requests before
 *   broken      the share of their weight that was broken then
 *   countsDown  true if none of their endpoints was down, so that no check selects a role
 */
#include "node/control/guard/guards_int.h"

#include "node/control/routing/routing_int.h"
#include "node/control/traffic/tier.h"
#include "node/control/traffic/verdicts.h"
#include "proto/codec/json_path.h"

#include <stdio.h>

/* The same as the smallest rise of errors that counts. */
static const double rise_min = 0.02;

/* Which verdicts make an endpoint broken, besides failing requests. */
struct release_rules {
    bool counts_refusals;
    bool counts_down;
};

struct release_damage {
    double weight;
    double broken; /* the part of `weight` */
    size_t count;
    size_t broken_count;
    bool has_down;
    const struct endpoint_node *culprit; /* a broken one that the write has introduced */
    struct proxy_verdict verdict;        /* of the culprit */
};

void guard_release_add(json_t *scope, const char *backend, bool is_whole, const char *replaced)
{
    json_t *releases = value_at(scope, "releases");
    if (json_object_get(releases, backend) == NULL) {
        (void)json_object_set_new(releases, backend, json_pack("{s:{}}", "replaces"));
    }
    json_t *release = json_object_get(releases, backend);
    if (is_whole) {
        (void)json_object_set_new(release, "whole", json_true());
    }
    if (replaced != NULL) {
        (void)json_object_set_new(value_at(release, "replaces"), replaced, json_true());
    }
}

static bool is_down(struct proxy_verdict verdict)
{
    return verdict.reason == VERDICT_DOWN || verdict.reason == VERDICT_PANIC;
}

static bool is_broken(struct proxy_verdict verdict, struct release_rules rules)
{
    if (is_down(verdict)) {
        return rules.counts_down;
    }
    if (verdict.reason == VERDICT_CONNECT_FAILED) {
        return rules.counts_refusals;
    }
    return verdict.reason == VERDICT_EJECTED || verdict.reason == VERDICT_PROBATION ||
           verdict.symptom == SYMPTOM_FAILS || verdict.symptom == SYMPTOM_HANGS;
}

/* An endpoint that was edited later is the matter of that edit. */
static bool is_introduced(const struct guards *guards, const struct guard *guard, bool is_whole,
                          const struct endpoint_node *node)
{
    const struct object *object = endpoint_object(node);
    if (object->modified_hlc > guard_row(guards, guard, "")->hlc) {
        return false;
    }
    for (size_t i = 0; !is_whole && i < guard->undo->n_objects; i++) {
        is_whole = strcmp(guard->undo->objects[i]->id, node->id) == 0;
    }
    return is_whole;
}

/* `guard` is NULL for the baseline, which needs no culprit. */
static struct release_damage measure(const struct guards *guards, const struct guard *guard,
                                     const char *backend, struct release_rules rules, bool is_whole)
{
    struct release_damage damage = {0};
    const struct pool *pool = pool_named(guards->control->routing, backend);
    const struct endpoint_node *node =
        pool != NULL && pool->route_count != 0 ? pool_endpoints(pool) : NULL;
    for (; node != NULL; node = node->next) {
        struct proxy_endpoint offer = {0};
        if (!node_offers(node, &offer) || offer.draining || offer.backup || offer.weight == 0) {
            continue;
        }
        struct proxy_verdict verdict = verdicts_lasting(tier_verdicts(guards->control->tier), node);
        damage.weight += offer.weight;
        damage.count++;
        damage.has_down |= is_down(verdict);
        if (!is_broken(verdict, rules)) {
            continue;
        }
        damage.broken += offer.weight;
        damage.broken_count++;
        if (guard != NULL && damage.culprit == NULL &&
            is_introduced(guards, guard, is_whole, node)) {
            damage.culprit = node;
            damage.verdict = verdict;
        }
    }
    return damage;
}

static double broken_share(const struct release_damage *damage)
{
    return damage->weight > 0 ? damage->broken / damage->weight : 0;
}

void guard_release_take_baseline(const struct guards *guards, json_t *scope)
{
    const struct routing *routing = guards->control->routing;
    json_t *releases = value_at(scope, "releases");
    for (void *at = json_object_iter(releases); at != NULL;
         at = json_object_iter_next(releases, at)) {
        json_t *release = json_object_iter_value(at);
        json_t *replaced = value_at(release, "replaces");
        double broken = 0;
        bool had_endpoints = false;
        bool had_down = false;
        for (void *old = json_object_iter(replaced); old != NULL;
             old = json_object_iter_next(replaced, old)) {
            struct routing_mark mark = routing_mark(routing);
            const struct release_damage damage = measure(guards, NULL, json_object_iter_key(old),
                                                         (struct release_rules){true, true}, false);
            routing_release(routing, mark);
            broken = MAX(broken, broken_share(&damage));
            had_endpoints |= damage.count != 0;
            had_down |= damage.has_down;
        }
        (void)json_object_del(release, "replaces");
        (void)json_object_set_new(release, "broken", json_real(broken));
        (void)json_object_set_new(release, "countsDown", json_boolean(had_endpoints && !had_down));
    }
}

void guard_release_evaluate(const struct guards *guards, const struct guard *guard,
                            struct guard_verdict *verdict)
{
    const struct routing *routing = guards->control->routing;
    bool counts_refusals = guard_scope_mode(guard->scope) != GUARD_MODE_ALLOW_REFUSALS;
    json_t *releases = value_at(guard->scope, "releases");
    for (void *at = json_object_iter(releases); at != NULL && !verdict->is_worse;
         at = json_object_iter_next(releases, at)) {
        const char *backend = json_object_iter_key(at);
        const json_t *release = json_object_iter_value(at);
        const struct release_rules rules = {
            counts_refusals, counts_refusals && json_is_true(value_at(release, "countsDown"))};
        struct routing_mark mark = routing_mark(routing);
        const struct release_damage damage =
            measure(guards, guard, backend, rules, json_is_true(value_at(release, "whole")));
        double before = json_number_value(value_at(release, "broken"));
        if (damage.culprit != NULL && broken_share(&damage) >= before + rise_min) {
            verdict->is_worse = true;
            (void)snprintf(verdict->evidence, sizeof(verdict->evidence),
                           "Backend %s: %zu of %zu endpoints (%.0f%% of the weight) are broken, "
                           "against %.0f%% before the change. One is %s: %s.",
                           backend, damage.broken_count, damage.count, 100 * broken_share(&damage),
                           100 * before, endpoint_spec(endpoint_object(damage.culprit))->address,
                           verdict_cause(damage.verdict));
        }
        routing_release(routing, mark);
    }
}
