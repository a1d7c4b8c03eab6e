/*
 * The module of tls.onDemand: its hooks, and what it reports.
 */
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/control/cluster/objects.h"
#include "node/control/config/settings.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "node/control/ondemand/on_demand_int.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/proxy/worker/proxy_name_certs.h"
#include "node/tls/tls_lib.h"
#include "proto/validate/route_on_demand.h"

#define UNRESTRICTED_TEXT "`ask` approves a random name, so strangers can cause orders"

void on_demand_use_scheduler(struct control *control, const struct on_demand_scheduler *scheduler)
{
    if (control->on_demand != NULL) {
        control->on_demand->scheduler = scheduler;
    }
}

/* ---- changes ---- */

static void route_changed(struct on_demand *self, const struct objects_change *change,
                          const char *id)
{
    if (demand_route_find(self, id) != NULL ||
        (change->now != NULL && route_ask(route_spec(change->now)) != NULL)) {
        demand_set_add(self->changed_routes, id);
        self->is_stale = true;
    }
    if (self->routes == NULL) {
        return;
    }
    /* An exact host concerns one approval, and a wildcard may concern any. */
    const struct object *versions[] = {change->now, change->before};
    for (size_t i = 0; i < ARRAY_LEN(versions); i++) {
        const Skein__RouteSpec *spec = versions[i] != NULL ? route_spec(versions[i]) : NULL;
        for (size_t j = 0; spec != NULL && j <= spec->n_aliases; j++) {
            const char *host = j == 0 ? spec->host : spec->aliases[j - 1];
            struct approval *approval = host != NULL ? approval_find(self, host) : NULL;
            if (approval != NULL) {
                approval_touch(self, approval);
            } else if (host != NULL && host[0] == '*') {
                self->is_stale = self->must_examine_all = true;
            }
        }
    }
}

static void on_demand_object_changed(void *self, const struct objects_change *change)
{
    struct on_demand *demand = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    if (object == NULL || !demand->is_attached) {
        return;
    }
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    if (type == &skein__route__descriptor) {
        route_changed(demand, change, object->id);
    } else if (demand->routes == NULL) {
        return;
    } else if (type == &skein__certificate__descriptor) {
        demand_set_add(demand->changed_certs, object->id);
    } else if (type == &skein__settings__descriptor || type == &skein__listener__descriptor ||
               type == &skein__shard__descriptor || type == &skein__namespace__descriptor) {
        demand->is_stale = demand->must_examine_all = true;
    }
}

static void on_demand_turn(void *self, struct control *control)
{
    struct on_demand *demand = self;
    if (!demand->is_attached || routing_is_flushing(control->routing)) {
        return;
    }
    if (demand->is_stale) {
        demand_hosts_update(demand);
    }
    if (demand_certs_publish(demand)) {
        control_wake(control, 0);
    }
    approvals_turn(demand);
    paused_names_turn(demand);
    for (struct demand_route *route = demand->routes; route != NULL; route = route->hh.next) {
        asks_turn(demand, route);
    }
    if (demand->has_paused_changes) {
        control_wake(control, 0);
    }
}

/* Admission has inputs that send no event here, such as a newer version's objects. */
static void on_demand_tick(void *self, struct control *control UNUSED)
{
    struct on_demand *demand = self;
    demand->has_ticked = true;
    demand->is_stale |= demand->routes != NULL;
}

/* ---- reports ---- */

/* Why the route approves no names (mem_free), or NULL. */
static char *impairment(const struct on_demand *self, const struct demand_route *route)
{
    if (route->error != NULL) {
        return mem_printf("`ask` fails, so no certificate is ordered or renewed: %s", route->error);
    }
    const char *limit = approvals_limit(self, route);
    return limit != NULL ? mem_strdup(limit) : NULL;
}

static void on_demand_problems(void *self, struct findings *findings)
{
    const struct on_demand *demand = self;
    for (const struct demand_route *route = demand->routes; route != NULL; route = route->hh.next) {
        struct problem_finding finding = {.kind = "Route", .subject = route->id};
        char *text = impairment(demand, route);
        if (text != NULL) {
            finding.code = PROBLEM_OnDemandImpaired;
            findings_add(findings, &finding, "%s", text);
        }
        if (route->is_unrestricted) {
            finding.code = PROBLEM_OnDemandUnrestricted;
            findings_add(findings, &finding, UNRESTRICTED_TEXT);
        }
        mem_free(text);
    }
}

static void on_demand_status(const void *self, const struct object *object)
{
    const struct demand_route *route = object->kind->descriptor == &skein__route__descriptor
                                           ? demand_route_find(self, object->id)
                                           : NULL;
    if (route == NULL) {
        return;
    }
    Skein__RouteStatus *status = (Skein__RouteStatus *)object->message->status;
    status->has_approved_names = true;
    status->approved_names = approvals_count(self, route->id, false);
    char *text = impairment(self, route);
    if (text != NULL) {
        status_warn(object, mem_printf("spec.tls.onDemand: %s", text));
    }
    if (route->is_unrestricted) {
        status_warn(object, mem_strdup("spec.tls.onDemand: " UNRESTRICTED_TEXT));
    }
    if (route->is_overruled) {
        status_warn(object,
                    mem_strdup("spec.tls.onDemand has no effect: an older route of the host "
                               "has it too, or is of another namespace"));
    }
    mem_free(text);
}

static void on_demand_metrics(const void *self, struct buf *out)
{
    static const char *const labels[ASK_RESULTS] = {"approved", "refused", "failed"};
    const struct on_demand *demand = self;
    const struct proxy_name_counts counts = demand->is_attached
                                                ? proxy_count_names(demand->control->proxy)
                                                : (struct proxy_name_counts){0};
    text_gauge(out, "skein_tls_on_demand_approved_names", "Names that have an approval.",
               HASH_COUNT(demand->approvals));
    text_gauge(out, "skein_tls_on_demand_paused_handshakes",
               "Handshakes that wait for an approval or a certificate.", counts.paused);
    text_counter(out, "skein_tls_on_demand_overflows_total",
                 "Handshakes that a limit has kept from waiting.",
                 counts.overflows + demand->overflows);
    text_family(out, "skein_tls_on_demand_asks_total", "counter",
                "Requests of this node to ask Backends, without probes.");
    for (size_t i = 0; i < ASK_RESULTS; i++) {
        text_sample(out, "skein_tls_on_demand_asks_total", TEXT_LABELS("result", labels[i]),
                    demand->results[i]);
    }
}

/* ---- life cycle ---- */

static int on_demand_start(struct control *control, struct err_info *err UNUSED)
{
    struct on_demand *self = mem_new(sizeof(*self));
    *self = (struct on_demand){.control = control,
                               .changed_routes = json_object(),
                               .changed_certs = json_object(),
                               .changed_keys = json_object(),
                               .ended_names = json_object(),
                               .namespaces = json_object(),
                               .keys_of_certs = json_object(),
                               .contested_keys = json_object()};
    agenda_init(&self->timers);
    control->on_demand = self;
    return RC_OK;
}

/* The successor of an upgrade serves before the next turn. */
static void on_demand_attach(void *self, struct control *control)
{
    struct on_demand *demand = self;
    demand->is_attached = !settings_api_only(control->settings);
    if (demand->is_attached) {
        demand_hosts_load(demand);
        if (!routing_is_flushing(control->routing)) {
            demand_hosts_update(demand);
        }
    }
}

static void on_demand_stop(void *self)
{
    struct on_demand *demand = self;
    paused_names_resume_all(demand);
    demand_hosts_free(demand);
    demand->is_attached = false;
}

static void on_demand_free(void *self)
{
    struct on_demand *demand = self;
    json_t *const sets[] = {demand->changed_routes, demand->changed_certs, demand->changed_keys,
                            demand->ended_names,    demand->namespaces,    demand->keys_of_certs,
                            demand->contested_keys};
    for (size_t i = 0; i < ARRAY_LEN(sets); i++) {
        json_decref(sets[i]);
    }
    approvals_free(demand);
    tls_lib_free(demand->tls);
    mem_free(demand);
}

MODULE(on_demand) = {
    .start = on_demand_start,
    .attach = on_demand_attach,
    .object_changed = on_demand_object_changed,
    .row_changed = approvals_row_changed,
    .turn = on_demand_turn,
    .tick = on_demand_tick,
    .problems = on_demand_problems,
    .status = on_demand_status,
    .metrics = on_demand_metrics,
    .stop = on_demand_stop,
    .free = on_demand_free,
};
