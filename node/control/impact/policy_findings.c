/*
 * Compares an effective Route with the form that it would have if one of its Policies won.
 */
#include "node/control/impact/policy_findings.h"

#include "node/base/mem.h"
#include "node/control/impact/protection.h"
#include "node/control/status/status.h"
#include "proto/codec/json.h"
#include "proto/fields.h"
#include "proto/validate/no_effect.h"

#include <stdio.h>
#include <string.h>

static void add_field_name(void *context, const struct field_loss *lost)
{
    char **names = context;
    if (lost->loss != LOSS_TRAFFIC) {
        char *longer = mem_printf("%s%s%s", *names != NULL ? *names : "",
                                  *names != NULL ? ", " : "", lost->path);
        mem_free(*names);
        *names = longer;
    }
}

char *policy_weakened_fields(const struct effective_route *route, const struct route_policy *policy,
                             const Skein__SettingsSpec *settings, bool counts_skipped)
{
    char *names = NULL;
    if (effective_route_refusal(&route->message) != NULL) {
        return NULL;
    }
    struct effective_route *preferred = effective_route_prefer(route, policy, counts_skipped);
    const struct protection_query query = {.settings = settings,
                                           .ids = {policy->id, policy->id},
                                           .report = add_field_name,
                                           .context = (void *)&names};
    protection_compare(&query, preferred->message.spec, route->message.spec);
    effective_route_free(preferred);
    return names;
}

/* ---- ties ---- */

static bool is_access_rule(const ProtobufCMessageDescriptor *type, const char *path)
{
    size_t len = strcspn(path, ".");
    const ProtobufCFieldDescriptor *field = json_find_field(type, path, len);
    if (field == NULL) {
        return false;
    }
    enum field_recheck recheck = message_field_infos(type)[field - type->fields].recheck;
    return recheck == RECHECK_RULES || strcmp(path, "tls.insecure") == 0 ||
           (recheck == RECHECK_NESTED && path[len] != '\0' &&
            is_access_rule(field->descriptor, path + len + 1));
}

static bool ties_with_earlier(const struct effective_route *route,
                              const struct route_policy *policy)
{
    const struct policy_list *list = &route->policies;
    for (size_t i = 0; i < list->count && list->items[i] != policy; i++) {
        if (route_policies_tie(list->items[i], policy)) {
            return true;
        }
    }
    return false;
}

static void add_tie(const struct effective_route *route, const struct route_policy *loser,
                    const char *path, json_t *ties)
{
    const struct route_policy *winner = effective_route_source(route, path);
    /* No other check reports that a wildcard's credentials replace those of a selector. */
    if (winner != NULL && winner != loser && winner->priority == loser->priority &&
        (route_policies_tie(winner, loser) || strcmp(path, "auth") == 0) &&
        winner->is_enforced == loser->is_enforced &&
        is_access_rule(&skein__route_spec__descriptor, path) &&
        route_policy_breadth(winner, loser, &route->message) != POLICY_NARROWER) {
        (void)json_object_set_new(ties, path, json_string(winner->id));
    }
}

/* Returns the id of the winner by the path of each field, or NULL. */
static json_t *find_ties(const struct effective_route *route, const char *loser_id,
                         const Skein__SettingsSpec *settings)
{
    const struct route_policy *loser =
        route != NULL ? policy_list_find(&route->policies, loser_id) : NULL;
    if (loser == NULL || effective_route_refusal(&route->message) != NULL ||
        loser == route->policies.items[0]) {
        return NULL;
    }
    json_t *ties = json_object();
    const Skein__RouteAuth *own = loser->message->spec->route->auth;
    const Skein__RouteAuth *auth = route_fields_of(&route->message)->auth;
    if (own != NULL && auth != NULL && credentials_differ(own, auth)) {
        add_tie(route, loser, "auth", ties);
    }
    char *names = ties_with_earlier(route, loser)
                      ? policy_weakened_fields(route, loser, settings, false)
                      : NULL;
    char *rest = NULL;
    for (const char *name = names != NULL ? strtok_r(names, ", ", &rest) : NULL; name != NULL;
         name = strtok_r(NULL, ", ", &rest)) {
        name += strlen("spec.");
        add_tie(route, loser, field_path_is_within(name, "auth") ? "auth" : name, ties);
    }
    mem_free(names);
    return ties;
}

bool policy_find_tie(const struct effective_route *route, const struct route_policy *loser,
                     const Skein__SettingsSpec *settings, const struct effective_route *earlier,
                     struct policy_tie *ret_tie)
{
    json_t *ties = find_ties(route, loser->id, settings);
    json_t *known = json_object_size(ties) != 0 ? find_ties(earlier, loser->id, settings) : NULL;
    *ret_tie = (struct policy_tie){0};
    for (void *at = json_object_iter(ties); at != NULL && !ret_tie->is_broader;
         at = json_object_iter_next(ties, at)) {
        const char *path = json_object_iter_key(at);
        if (!json_equal(json_object_iter_value(at), json_object_get(known, path))) {
            ret_tie->winner = effective_route_source(route, path);
            ret_tie->is_broader =
                route_policies_tie(ret_tie->winner, loser) &&
                route_policy_breadth(ret_tie->winner, loser, &route->message) == POLICY_BROADER;
            (void)snprintf(ret_tie->path, sizeof(ret_tie->path), "%s", path);
        }
    }
    json_decref(known);
    json_decref(ties);
    return ret_tie->winner != NULL;
}

/* ---- warnings ---- */

char *policy_tie_text(const struct policy_tie *tie, const struct route_policy *loser)
{
    return mem_printf(
        "takes spec.%s from Policy %s and not from %s only because %s; " POLICY_PRIORITY_HINT,
        tie->path, tie->winner->id, loser->id,
        route_policies_tie(tie->winner, loser) ? "of their names" : "the first has hosts");
}

static void warn_of_other_domains(const struct object *route,
                                  const struct effective_route *effective)
{
    const Skein__RouteStatus *status = (const void *)route->message->status;
    if (effective == NULL || effective->written->host != NULL || status->host == NULL) {
        return;
    }
    Skein__RouteSpec spec = *effective->written;
    spec.host = status->host;
    struct object_message named = effective->message;
    named.spec = &spec.base;
    for (size_t i = 0; i < effective->policies.count; i++) {
        if (!route_policy_covers(effective->policies.items[i], &named)) {
            status_warn(route,
                        mem_printf("Policy %s applies although it does not list %s, because a "
                                   "generated host counts in every domain; set spec.host, or "
                                   "give the Policy a selector",
                                   effective->policies.items[i]->id, status->host));
        }
    }
}

static bool any_policy_sets(const struct effective_route *route, const char *path)
{
    bool sets = false;
    for (size_t i = 0; route != NULL && i < route->policies.count && !sets; i++) {
        sets = field_path_is_set(route_fields_of(route->policies.items[i]->message), path);
    }
    return sets;
}

void policy_warn_route(const struct object *route, const struct effective_route *effective,
                       const Skein__SettingsSpec *settings)
{
    const Skein__RouteSpec *spec = route_fields_of(route->message);
    warn_of_other_domains(route, effective);
    no_effect_route_warnings(route, effective != NULL ? effective->written : spec, status_warn);
    for (size_t i = 0; i < spec->n_skip_inherited; i++) {
        if (!any_policy_sets(effective, spec->skip_inherited[i])) {
            status_warn(route, mem_printf("spec.skipInherited[%zu] has no effect: no Policy of the "
                                          "route sets %s",
                                          i, spec->skip_inherited[i]));
        }
    }
    for (size_t i = 0; effective != NULL && i < effective->ignored_count; i++) {
        const struct ignored_field *ignored = &effective->ignored[i];
        if (ignored->source == NULL) {
            status_warn(route, mem_printf("spec.%s has no effect, because Policy %s is enforced",
                                          ignored->path, ignored->enforcer->id));
        }
    }
    for (size_t i = 0; effective != NULL && i < effective->policies.count; i++) {
        const struct route_policy *loser = effective->policies.items[i];
        struct policy_tie tie;
        if (policy_find_tie(effective, loser, settings, NULL, &tie)) {
            char *text = policy_tie_text(&tie, loser);
            status_warn(route, mem_printf("the route %s", text));
            mem_free(text);
            return;
        }
    }
}
