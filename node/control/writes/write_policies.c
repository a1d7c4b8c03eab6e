/*
 * Validates effective Routes, and keeps the marks of namespaces in step with their Policies.
 */
#include "node/control/writes/write_policies.h"

#include "gossip/core/gossip.h"
#include "node/base/capability.h"
#include "node/base/mem.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/policy_table.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/cert_checks.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/impact/policy_findings.h"
#include "node/control/routing/routing_int.h"
#include "proto/compat/policy_mark.h"
#include "proto/fault.h"
#include "proto/validate/route_tls.h"
#include "proto/validate/validate.h"

#include <string.h>

enum { NAMES_SIZE = 200 };

/* ---- checks ---- */

/* An older node serves any number of Policies, but compares each of them with each Route. */
static int check_members(const struct control *control, const char *id, struct err_info *err)
{
    for (size_t i = 0; i < gossip_member_count(control->core); i++) {
        const struct gossip_member *member = gossip_member_at(control->core, i);
        if (status_is_running(member) &&
            version_lacks(member->version, CAPABILITY_REQUESTED_CERTS)) {
            return err_set(err, RC_INVALID,
                           "more than %d Policies in namespace %.*s require Skein 0.6.0, but "
                           "member %s runs %s; upgrade that member first",
                           NAMESPACE_POLICIES_MAX, (int)strcspn(id, "/"), id, member->name,
                           member->version);
        }
    }
    return RC_OK;
}

static int check_count(const struct control *control, const struct effective_changes *effect,
                       const char *id, struct err_info *err)
{
    const struct policy_set *next = effective_changes_policies(effect, id);
    const struct policy_set *now =
        policy_table_of_namespace(objects_policies(control->objects), id);
    if (next->general_count > MAX(now->general_count, (size_t)NAMESPACE_POLICIES_MAX)) {
        return err_set(err, RC_INVALID,
                       "namespace %.*s would have %zu Policies that are enforced or have no hosts; "
                       "the limit is %d",
                       (int)strcspn(id, "/"), id, next->general_count, NAMESPACE_POLICIES_MAX);
    }
    return next->count > MAX(now->count, (size_t)NAMESPACE_POLICIES_MAX)
               ? check_members(control, id, err)
               : RC_OK;
}

static int check_valid(const struct admin_change *change, const struct effective_route *route,
                       struct err_info *err)
{
    struct faults faults;
    faults_init(&faults);
    object_validate(change->kind, change->message, &faults);
    if (!faults_any(&faults)) {
        check_merged_tls(route_fields_of(change->message), &faults);
    }
    int rc = faults_any(&faults) ? faults_err(&faults, RC_INVALID, err) : RC_OK;
    faults_deinit(&faults);
    if (rc == RC_OK) {
        return rc;
    }
    if (route == NULL) {
        return err_prefix(err, rc, "Route %s relies on a Policy, and would be invalid without one",
                          change->id);
    }
    struct buf names;
    buf_init(&names, NAMES_SIZE);
    for (size_t i = 0; i < route->policies.count; i++) {
        (void)buf_printf(&names, "%s%s", i > 0 ? ", " : "", route->policies.items[i]->id);
    }
    rc = err_prefix(err, rc, "Route %s would be invalid with Policy %s", change->id,
                    names.data != NULL ? names.data : route->policies.items[0]->id);
    buf_deinit(&names);
    return rc;
}

static unsigned tls_claims_of(const Skein__RouteTls *tls)
{
    return (unsigned)route_tls_terminates(tls) | (unsigned)route_tls_relays(tls) << 1 |
           (unsigned)(tls != NULL && tls->certificate != NULL) << 2;
}

/* A Route that is not written keeps the ages of its claims. With the TLS of a Policy, it could
 * therefore take the handshake of a shared host from a Route that had TLS first. */
static int check_shared_hosts(const struct route *entry, const struct admin_change *change,
                              struct err_info *err)
{
    unsigned claims = tls_claims_of(route_fields_of(change->message)->tls);
    const Skein__RouteSpec *spec = route_spec(route_object(entry));
    if (claims == 0 || claims == tls_claims_of(spec->tls)) {
        return RC_OK;
    }
    for (; entry != NULL; entry = route_extra(entry)->sibling) {
        if (!entry->host->may_be_shared) {
            continue;
        }
        for (const struct route *at = entry->host->routes; at != NULL; at = at->next) {
            if (at->admitted && !admission_same_namespace(at->id, change->id) &&
                tls_claims_of(route_spec(route_object(at))->tls) != 0) {
                return err_set(err, RC_INVALID,
                               "Route %s shares the host %s with TLS routes of another namespace, "
                               "so a Policy cannot change its termination or certificate; set "
                               "these fields in the Route first",
                               change->id, entry->host->name);
            }
        }
    }
    return RC_OK;
}

/* Refuses a new case of a broader Policy that takes an access rule from a narrower one by name. */
static int check_ties(const struct effective_changes *effect, const struct admin_change *change,
                      const struct effective_route *route, const struct effective_route *stored,
                      struct err_info *err)
{
    const Skein__SettingsSpec *settings = objects_settings(effect->objects);
    for (size_t i = 0; i < route->policies.count; i++) {
        const struct route_policy *loser = route->policies.items[i];
        struct policy_tie tie;
        if (policy_find_tie(route, loser, settings, stored, &tie) &&
            route_policies_tie(tie.winner, loser) &&
            (tie.is_broader || effective_changes_route_count(effect, tie.winner->id) >
                                   effective_changes_route_count(effect, loser->id))) {
            return err_set(err, RC_EXISTS,
                           "Policy %s would override spec.%s of the narrower Policy %s on Route %s "
                           "only because its name sorts first; %s",
                           tie.winner->id, tie.path, loser->id, change->id,
                           route->written->host == NULL && loser->message->spec->n_hosts != 0
                               ? "a generated host counts in every domain, so set spec.host, or "
                                 "give the Policies selectors"
                               : POLICY_PRIORITY_HINT);
        }
    }
    return RC_OK;
}

static int check_ignored(const struct admin_change *change, const struct effective_route *route,
                         const struct effective_route *stored, struct err_info *err)
{
    for (size_t i = 0; change->role == ADMIN_WRITE && i < route->ignored_count; i++) {
        const struct ignored_field *ignored = &route->ignored[i];
        if (ignored->source == NULL &&
            effective_route_ignored(stored, NULL, ignored->path) == NULL) {
            bool is_admin = change->writer == SKEIN__METADATA__WRITTEN_BY__Admin;
            return err_set(err, is_admin ? RC_INVALID : RC_AUTH,
                           "Route %s: spec.%s cannot override the enforced Policy %s; leave it out",
                           change->id, ignored->path, ignored->enforcer->id);
        }
    }
    return RC_OK;
}

/* An export and a guard's rollback restore what was stored, so they only get warnings. */
static int check_precedence(const struct effective_changes *effect,
                            const struct admin_change *change, const struct effective_route *route,
                            struct err_info *err)
{
    const struct object *stored = objects_find(effect->objects, change->kind, change->id);
    if (effect->written[0].quota == ADMIN_QUOTA_NONE || (change->is_export && stored == NULL)) {
        return RC_OK;
    }
    int rc = check_ignored(change, route, objects_effective(stored), err);
    return rc != RC_OK ? rc : check_ties(effect, change, route, objects_effective(stored), err);
}

int write_policies_check(const struct control *control, const struct effective_changes *effect,
                         size_t index, struct err_info *err)
{
    const struct admin_change *change = &effect->changes[index];
    if (index < effect->written_count &&
        write_enforced_check(control->objects, &effect->written[index], err) != RC_OK) {
        return RC_AUTH;
    }
    if (change->kind->descriptor == &skein__policy__descriptor) {
        return check_count(control, effect, change->id, err);
    }
    if (effective_changes_is_crowded(effect, index)) {
        return err_set(err, RC_INVALID,
                       "the hosts of more than %d Policies would select Route %s%s",
                       NAMESPACE_POLICIES_MAX, change->id,
                       route_fields_of(change->message)->host == NULL
                           ? "; a generated host counts in every domain, so set spec.host"
                           : "");
    }
    const struct route *entry = NULL;
    if (change->role == ADMIN_REPEAT) {
        HASH_FIND_STR(control->routing->routes, change->id, entry);
    }
    bool may_share = entry != NULL && (control->routing->hosts_shared ||
                                       route_fields_of(change->message)->share_host);
    int rc = may_share ? check_shared_hosts(entry, change, err) : RC_OK;
    const struct effective_route *route = effective_changes_route(effect, index);
    if (rc == RC_OK && route != NULL) {
        rc = check_precedence(effect, change, route, err);
    }
    /* A route that is closed already must not prevent the repair of its Policies. */
    if (rc != RC_OK || (route == NULL && change->role != ADMIN_REPEAT) ||
        (route != NULL && effective_route_refusal(&route->message) != NULL) ||
        (entry != NULL && route_extra(entry)->refusal != NULL)) {
        return rc;
    }
    return check_valid(change, route, err);
}

/* ---- marks ---- */

void write_policies_mark_stored(const struct control *control, const char *namespace_,
                                bool has_policies, struct row_batch *batch)
{
    uint16_t kind = kind_by_name("Namespace")->number;
    const struct row *row = gossip_find(control->core, kind, namespace_, strlen(namespace_));
    ProtobufCBinaryData value = {0};
    ProtobufCBinaryData next;
    if (row != NULL && (row->flags & ROW_QUARANTINED) != 0) {
        return; /* the operator may still want its content */
    }
    if (row != NULL && row_is_live(row)) {
        value = (ProtobufCBinaryData){row->value_len, unconst(row->value)};
    }
    if (policy_mark_set(namespace_, value, has_policies, &next)) {
        /* The row loses to a concurrent edit of the Namespace, which then gets the mark. */
        row_batch_add(batch, &(struct gossip_change){.kind = kind,
                                                     .flags = ROW_GENERATED,
                                                     .id = namespace_,
                                                     .value = next.data,
                                                     .value_len = next.len});
        mem_free(next.data);
    }
}

static void mark_row(struct row_batch *batch, struct gossip_change *row, bool has_policies)
{
    ProtobufCBinaryData next;
    if (policy_mark_set(row->id, (ProtobufCBinaryData){row->value_len, unconst(row->value)},
                        has_policies, &next)) {
        batch->bytes += next.len - row->value_len;
        mem_free(unconst(row->value));
        row->value = next.data;
        row->value_len = next.len;
        row->flags &= ~(uint32_t)ROW_TOMBSTONE;
        row->flags |= next.data == NULL ? ROW_TOMBSTONE : 0;
    }
}

void write_policies_mark(const struct control *control, const struct effective_changes *effect,
                         struct row_batch *batch)
{
    if (effect->items == NULL) {
        return;
    }
    uint16_t kind = kind_by_name("Namespace")->number;
    json_t *marked = json_object();
    for (size_t i = 0; i < batch->count; i++) {
        struct gossip_change *row = &batch->rows[i];
        if (row->kind == kind) {
            mark_row(batch, row, effective_changes_policies(effect, row->id)->count != 0);
            (void)json_object_set_new(marked, row->id, json_true());
        }
    }
    for (size_t i = 0; i < effect->written_count; i++) {
        const struct admin_change *change = &effect->written[i];
        size_t len = strcspn(change->id, "/");
        if (change->kind->descriptor == &skein__policy__descriptor &&
            json_object_getn(marked, change->id, len) == NULL) {
            char *name = mem_printf("%.*s", (int)len, change->id);
            write_policies_mark_stored(control, name,
                                       effective_changes_policies(effect, name)->count != 0, batch);
            (void)json_object_set_new(marked, name, json_true());
            mem_free(name);
        }
    }
    json_decref(marked);
}
