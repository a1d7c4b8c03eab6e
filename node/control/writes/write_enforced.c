/*
 * Refuses the writes with which an editor could get around an enforced Policy. The merge protects
 * its fields. This file protects the Policy itself, its inputs, and which requests it covers.
 */
#include "node/control/writes/write_policies.h"

#include "admin/server/show.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/policy_table.h"
#include "node/control/compile/admission.h"
#include "node/control/impact/impact_int.h"
#include "node/control/impact/protection.h"
#include "proto/validate/port_route.h"
#include "proto/validate/route_auth.h"

static int refuse_change(const struct admin_change *change, const char *action,
                         const char *policy_id, struct err_info *err)
{
    return err_set(err, RC_AUTH, "%s %s: only a cluster admin may %s the enforced Policy %s",
                   change->kind->name, change->id, action, policy_id);
}

static int check_policy_itself(const struct policy_set *policies, const struct admin_change *change,
                               struct err_info *err)
{
    const struct route_policy *stored = policy_set_find(policies, change->id);
    const Skein__Policy *next = (const void *)change->message;
    if ((stored != NULL && stored->is_enforced) || (next != NULL && next->spec->enforced)) {
        return err_set(err, RC_AUTH,
                       "Policy %s: only a cluster admin may write or delete an enforced Policy",
                       change->id);
    }
    return RC_OK;
}

/* A tenant keeps control of the lists and services that it provides to other namespaces. */
static int check_input(const struct policy_table *table, const struct admin_change *change,
                       struct err_info *err)
{
    char backend[OBJECT_ID_MAX + 1];
    bool is_endpoint = kind_is_endpoint(change->kind) ||
                       change->kind->descriptor == &skein__endpoint_drain__descriptor;
    json_t *users =
        is_endpoint ? policy_table_users(table, "Backend", endpoint_backend_id(change->id, backend))
                    : policy_table_users(table, change->kind->name, change->id);
    for (void *at = json_object_iter(users); at != NULL; at = json_object_iter_next(users, at)) {
        if (change->writer != SKEIN__METADATA__WRITTEN_BY__Tenant ||
            admission_same_namespace(json_object_iter_key(at), change->id)) {
            return refuse_change(change, "change a list or service of", json_object_iter_key(at),
                                 err);
        }
    }
    return RC_OK;
}

static bool take_same_requests(const Skein__RouteSpec *a, const Skein__RouteSpec *b)
{
    Skein__RouteSpec places[] = {SKEIN__ROUTE_SPEC__INIT, SKEIN__ROUTE_SPEC__INIT};
    for (size_t i = 0; i < ARRAY_LEN(places); i++) {
        const Skein__RouteSpec *spec = i == 0 ? a : b;
        places[i].host = spec->host;
        places[i].aliases = spec->aliases;
        places[i].n_aliases = spec->n_aliases;
        places[i].listeners = spec->listeners;
        places[i].n_listeners = spec->n_listeners;
    }
    return specs_select_the_same(a, b) && !messages_differ(&places[0], &places[1]);
}

static bool targets_differ(const Skein__Target *a, const Skein__Target *b)
{
    Skein__Target same_weight = *b;
    same_weight.has_weight = a->has_weight;
    same_weight.weight = a->weight;
    return messages_differ(a, &same_weight);
}

static bool destinations_differ(const Skein__RouteSpec *a, const Skein__RouteSpec *b)
{
    struct route_services old;
    struct route_services next;
    route_services(a, &old);
    route_services(b, &next);
    bool differ =
        a->n_to != b->n_to || old.count < next.count || messages_differ(a->rewrite, b->rewrite);
    for (size_t i = 0; !differ && i < b->n_to; i++) {
        differ = targets_differ(a->to[i], b->to[i]);
    }
    for (size_t i = 0; !differ && i < next.count; i++) {
        differ = targets_differ(old.targets[i], next.targets[i]);
    }
    return differ;
}

/* Whether an exception could take requests that a covered Route gives up. */
static bool exception_overlaps(struct objects *objects, const struct route_policy *policy,
                               const struct object *route)
{
    const Skein__SettingsSpec *settings = objects_settings(objects);
    bool overlaps = false;
    for (void *at = json_object_iter(policy->exceptions); at != NULL && !overlaps;
         at = json_object_iter_next(policy->exceptions, at)) {
        size_t mark = objects_mark(objects);
        const struct object *other = objects_find(objects, route->kind, json_object_iter_key(at));
        overlaps = other != NULL && route_hosts_overlap(route->message, other->message) &&
                   !spec_paths_are_disjoint(route_spec(route), route_spec(other), settings);
        objects_release(objects, mark);
    }
    return overlaps;
}

/* Returns what the change of a Route would do to the Policy, or NULL if it is allowed. */
static const char *find_escape(struct objects *objects, const struct route_policy *policy,
                               const struct admin_change *change)
{
    const struct object *stored = objects_stored(objects_find(objects, change->kind, change->id));
    const struct object_message *next = (const void *)change->message;
    bool keeps_requests = stored != NULL && next != NULL &&
                          take_same_requests(route_spec(stored), route_fields_of(next));
    if (stored != NULL && route_policy_covers(policy, stored->message)) {
        if (next != NULL && !route_policy_covers(policy, next)) {
            return "move a Route out of";
        }
        if (!keeps_requests && exception_overlaps(objects, policy, stored)) {
            return "leave requests to a Route that is an exception to";
        }
    } else if (next != NULL && route_policy_excepts(policy, next) &&
               (!keeps_requests ||
                destinations_differ(route_spec(stored), route_fields_of(next)))) {
        return "create, move or retarget a Route that serves the hosts but is not selected by";
    }
    return NULL;
}

/* A port has no Policy, so it could publish the Backends of a namespace that is closed whole. */
static bool closes_namespace(const struct route_policy *policy)
{
    const Skein__PolicySpec *spec = policy->message->spec;
    return spec->n_hosts == 0 && (spec->route == NULL || route_restricts_access(spec->route, NULL));
}

int write_enforced_check(struct objects *objects, const struct admin_change *change,
                         struct err_info *err)
{
    if (change->writer == SKEIN__METADATA__WRITTEN_BY__Admin) {
        return RC_OK;
    }
    const struct policy_table *table = objects_policies(objects);
    const struct policy_set *policies = policy_table_of_namespace(table, change->id);
    if (change->kind->descriptor == &skein__policy__descriptor) {
        return check_policy_itself(policies, change, err);
    }
    for (size_t i = 0; i < policies->general.count; i++) {
        const struct route_policy *policy = policies->general.items[i];
        const char *action = NULL;
        if (!policy->is_enforced) {
            continue;
        }
        if (change->kind->descriptor == &skein__route__descriptor) {
            action = find_escape(objects, policy, change);
        } else if (kind_is_port_route(change->kind) && change->message != NULL &&
                   closes_namespace(policy)) {
            action = "write a TcpRoute or UdpRoute in the namespace of";
        }
        if (action != NULL) {
            return refuse_change(change, action, policy->id, err);
        }
    }
    return check_input(table, change, err);
}
