/*
 * Records what each Route means for its Policies when the Route changes, so that the status of a
 * Policy needs no scan. A dry run applies its changes to a copy.
 */
#include "node/control/impact/policy_findings.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "proto/selector.h"

#include <string.h>

enum { PROBLEMS_SHOWN = 5 };

struct policy_tally {
    UT_hash_handle hh;
    json_t *matches;  /* the number of Routes, by entry of `hosts` or "KEY=VALUE" of the selector */
    json_t *problems; /* by the id of a Route: why it is closed or less protected */
    json_t *conflicts; /* likewise: the conflict between this Policy and another */
    json_t *routes;    /* the set of their ids */
    char id[];
};

static struct policy_tally *find_tally(const struct policy_census *census, const char *id)
{
    struct policy_tally *tally = NULL;
    HASH_FIND_STR(census->tallies, id, tally);
    return tally;
}

static struct policy_tally *add_tally(struct policy_census *census, const char *id)
{
    size_t len = strlen(id);
    struct policy_tally *tally = mem_new(sizeof(*tally) + len + 1);
    memcpy(tally->id, id, len + 1);
    tally->matches = json_object();
    tally->problems = json_object();
    tally->conflicts = json_object();
    tally->routes = json_object();
    HASH_ADD_KEYPTR(hh, census->tallies, tally->id, (unsigned)len, tally);
    return tally;
}

/* Returns NULL if the census ignores the Policy. */
static struct policy_tally *use_tally(struct policy_census *census, const char *id)
{
    struct policy_tally *tally = find_tally(census, id);
    return tally != NULL || census->is_fixed ? tally : add_tally(census, id);
}

static void free_tally(struct policy_tally *tally)
{
    json_decref(tally->matches);
    json_decref(tally->problems);
    json_decref(tally->conflicts);
    json_decref(tally->routes);
    mem_free(tally);
}

void policy_census_copy(struct policy_census *to, const struct policy_census *from,
                        const char *policy_id)
{
    const struct policy_tally *source = find_tally(from, policy_id);
    struct policy_tally *tally = add_tally(to, policy_id);
    to->is_fixed = true;
    if (source != NULL) {
        (void)json_object_update(tally->matches, source->matches);
        (void)json_object_update(tally->problems, source->problems);
        (void)json_object_update(tally->conflicts, source->conflicts);
        (void)json_object_update(tally->routes, source->routes);
    }
}

void policy_census_deinit(struct policy_census *census)
{
    HASH_FREE_ALL(census->tallies, free_tally);
}

/* ---- counting ---- */

struct match_count {
    json_t *matches;
    const Skein__Metadata *route;
    json_int_t step;
};

static void count_entry(const struct match_count *count, const char *entry)
{
    json_int_t sum = json_integer_value(json_object_get(count->matches, entry)) + count->step;
    if (sum > 0) {
        (void)json_object_set_new(count->matches, entry, json_integer(sum));
    } else {
        (void)json_object_del(count->matches, entry);
    }
}

static void count_label(void *arg, const char *key, const char *value)
{
    const struct match_count *count = arg;
    const char *own = labels_find(count->route->labels, count->route->n_labels, key);
    if (own != NULL && strcmp(own, value) == 0) {
        char *entry = mem_printf("%s=%s", key, value);
        count_entry(count, entry);
        mem_free(entry);
    }
}

static void count_matches(struct policy_tally *tally, const struct route_policy *policy,
                          const struct effective_route *route, json_int_t step)
{
    struct match_count count = {tally->matches, route->message.metadata, step};
    for (size_t i = 0; policy->message != NULL && i < policy->message->spec->n_hosts; i++) {
        if (policy_host_selects(policy->message->spec->hosts[i], &route->message)) {
            count_entry(&count, policy->message->spec->hosts[i]);
        }
    }
    selector_each_choice(policy->selector, count_label, &count);
}

/* Takes the text. */
static void add_conflict(struct policy_census *census, const struct route_policy *policy,
                         const char *route_id, json_t *text)
{
    struct policy_tally *tally = use_tally(census, policy->id);
    if (tally != NULL) {
        (void)json_object_set(tally->conflicts, route_id, text);
    }
    json_decref(text);
}

static void add_conflicts(struct policy_census *census, const char *id,
                          const struct effective_route *route, const struct route_policy *policy,
                          const Skein__SettingsSpec *settings)
{
    const struct ignored_field *ignored = effective_route_ignored(route, policy, NULL);
    struct policy_tie tie;
    if (policy_find_tie(route, policy, settings, NULL, &tie)) {
        char *text = policy_tie_text(&tie, policy);
        add_conflict(census, tie.winner, id, json_string(text));
        add_conflict(census, policy, id, json_string(text));
        mem_free(text);
    } else if (ignored != NULL) {
        add_conflict(census, policy, id,
                     json_sprintf("ignores spec.route.%s, because Policy %s is enforced",
                                  ignored->path, ignored->enforcer->id));
    }
}

static json_t *find_problem(const struct effective_route *route, const struct route_policy *policy,
                            const char *refusal, const Skein__SettingsSpec *settings)
{
    if (refusal != NULL) {
        return json_sprintf("is closed together with Policy %s: %s", policy->id, refusal);
    }
    char *fields = policy_weakened_fields(route, policy, settings, false);
    json_t *text = NULL;
    if (fields != NULL) {
        text = json_sprintf("has less protection than Policy %s gives: %s", policy->id, fields);
    }
    mem_free(fields);
    return text;
}

void policy_census_add(struct policy_census *census, const char *id,
                       const struct effective_route *route, const struct routing *routing,
                       const Skein__SettingsSpec *settings)
{
    if (route == NULL) {
        return;
    }
    const struct route *entry = route_entry(routing, id, NULL);
    const char *refusal =
        entry != NULL ? route_extra(entry)->refusal : effective_route_refusal(&route->message);
    for (size_t i = 0; i < route->policies.count; i++) {
        const struct route_policy *policy = route->policies.items[i];
        struct policy_tally *tally = use_tally(census, policy->id);
        if (refusal == NULL) {
            add_conflicts(census, id, route, policy, settings);
        }
        if (tally != NULL) {
            count_matches(tally, policy, route, 1);
            (void)json_object_set_new(tally->routes, id, json_true());
            (void)json_object_set_new(tally->problems, id, /* which ignores NULL */
                                      find_problem(route, policy, refusal, settings));
        }
    }
}

void policy_census_remove(struct policy_census *census, const char *id,
                          const struct effective_route *route)
{
    for (size_t i = 0; route != NULL && i < route->policies.count; i++) {
        struct policy_tally *tally = find_tally(census, route->policies.items[i]->id);
        if (tally == NULL) {
            continue;
        }
        count_matches(tally, route->policies.items[i], route, -1);
        (void)json_object_del(tally->problems, id);
        (void)json_object_del(tally->conflicts, id);
        (void)json_object_del(tally->routes, id);
        size_t size = json_object_size(tally->matches) + json_object_size(tally->problems) +
                      json_object_size(tally->conflicts) + json_object_size(tally->routes);
        if (size == 0 && !census->is_fixed) {
            HASH_DEL(census->tallies, tally);
            free_tally(tally);
        }
    }
}

/* ---- reporting ---- */

const char *policy_census_problem(const struct policy_census *census, const char *policy_id,
                                  const char *route_id)
{
    const struct policy_tally *tally = find_tally(census, policy_id);
    return tally != NULL ? json_string_value(json_object_get(tally->problems, route_id)) : NULL;
}

/* Finds the Routes with the first ids, which do not depend on the order of events. */
static size_t find_first(json_t *routes, const char **first, size_t max)
{
    size_t count = 0;
    for (void *at = json_object_iter(routes); at != NULL; at = json_object_iter_next(routes, at)) {
        const char *id = json_object_iter_key(at);
        if (count == max && strcmp(id, first[max - 1]) > 0) {
            continue;
        }
        count += count < max;
        size_t place = count - 1;
        for (; place > 0 && strcmp(id, first[place - 1]) < 0; place--) {
            first[place] = first[place - 1];
        }
        first[place] = id;
    }
    return count;
}

size_t policy_census_first_routes(const struct policy_census *census, const char *policy_id,
                                  const char *ret_ids[POLICY_ROUTES_EXAMINED])
{
    const struct policy_tally *tally = find_tally(census, policy_id);
    return tally != NULL ? find_first(tally->routes, ret_ids, POLICY_ROUTES_EXAMINED) : 0;
}

static void warn_of_routes(json_t *routes, const struct object *object)
{
    const char *first[PROBLEMS_SHOWN] = {0};
    size_t count = find_first(routes, first, PROBLEMS_SHOWN);
    for (size_t i = 0; i < count; i++) {
        status_warn(object, mem_printf("Route %s %s", first[i],
                                       json_string_value(json_object_get(routes, first[i]))));
    }
    if (json_object_size(routes) > count) {
        status_warn(object, mem_printf("further Routes with problems: %zu",
                                       json_object_size(routes) - count));
    }
}

struct match_report {
    const json_t *matches;
    const struct object *object;
};

static void warn_of_label(void *arg, const char *key, const char *value)
{
    const struct match_report *report = arg;
    char *entry = mem_printf("%s=%s", key, value);
    if (json_object_get(report->matches, entry) == NULL) {
        status_warn(report->object, mem_printf("spec.selector: %s selects no Route", entry));
    }
    mem_free(entry);
}

void policy_census_warn(const struct policy_census *census, const struct route_policy *policy,
                        size_t route_count, const struct object *object)
{
    const struct policy_tally *tally = find_tally(census, policy->id);
    if (route_count == 0) {
        status_warn(object, mem_strdup("the Policy applies to no Route of its namespace"));
    }
    if (policy->refusal == NULL) {
        const Skein__PolicySpec *spec = policy->message->spec;
        struct match_report report = {tally != NULL ? tally->matches : NULL, object};
        for (size_t i = 0; i < spec->n_hosts; i++) {
            if (json_object_get(report.matches, spec->hosts[i]) == NULL) {
                status_warn(object, mem_printf("spec.hosts[%zu]: %s selects no Route, so the "
                                               "Policy has no effect on that host",
                                               i, spec->hosts[i]));
            }
        }
        selector_each_choice(policy->selector, warn_of_label, &report);
        if (skein__route_spec__get_packed_size(spec->route) == 0) {
            status_warn(object,
                        mem_strdup("spec.route sets no field, so the Policy has no effect"));
        }
    }
    if (tally != NULL) {
        warn_of_routes(tally->conflicts, object);
        warn_of_routes(tally->problems, object);
    }
}
