/*
 * Turns the names that on-demand TLS has approved into targets of the scheduler.
 */
#include "node/base/mem.h"
#include "node/control/acme/schedule.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/ondemand/on_demand.h"

bool acme_demand_target(const struct acme *acme, const char *name, struct acme_target *ret_target)
{
    const char *id = on_demand_route_of(acme->control, name);
    const struct object *route =
        id != NULL ? objects_find(acme->control->objects, kind_by_name("Route"), id) : NULL;
    const Skein__RouteSpec *spec = route != NULL ? (const void *)route->message->spec : NULL;
    if (spec == NULL || spec->tls == NULL || spec->tls->on_demand == NULL) {
        return false;
    }
    *ret_target = (struct acme_target){.route_id = route->id,
                                       .namespace_ = route->message->metadata->namespace_,
                                       .host = name,
                                       .is_on_demand = true};
    acme_target_complete(acme, ret_target, spec->tls->on_demand->issuer);
    return true;
}

static void forget_route(struct acme *acme, struct acme_host *host)
{
    json_t *errors = json_object_get(acme->demand_errors, host->demand_route);
    if (json_object_del(errors, host->name) == 0) {
        change_mark(host->demand_route);
    }
    if (json_object_size(errors) == 0) {
        (void)json_object_del(acme->demand_errors, host->demand_route);
    }
    MEM_FREE(host->demand_route);
    acme->demand_hosts--;
}

void acme_demand_note(struct acme *acme, struct acme_host *host, const struct acme_target *target)
{
    if (host->demand_route != NULL) {
        forget_route(acme, host);
    }
    if (target == NULL) {
        return;
    }
    host->demand_route = mem_strdup(target->route_id);
    acme->demand_hosts++;
    const char *error = acme_target_error(acme, target);
    if (error != NULL) {
        field_set_text(value_child(acme->demand_errors, target->route_id), host->name, error);
        change_mark(target->route_id);
    }
}

static void name_changed(struct control *control, const char *name)
{
    acme_host_touch(control->acme, name, NULL);
}

static bool name_has_failed(const struct control *control, const char *name)
{
    struct acme_target target;
    return acme_demand_target(control->acme, name, &target) &&
           acme_target_error(control->acme, &target) != NULL;
}

void acme_demand_attach(struct control *control, bool attaches)
{
    static const struct on_demand_scheduler scheduler = {name_changed, name_has_failed};
    on_demand_use_scheduler(control, attaches ? &scheduler : NULL);
}
