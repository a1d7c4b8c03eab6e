/*
 * Finds what a write does to the names of routes with tls.onDemand; see the header.
 */
#include "node/control/impact/impact_on_demand.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_tls.h"
#include "proto/validate/acme.h"
#include "proto/validate/route_on_demand.h"

#include <stdio.h>
#include <string.h>

/* ---- names that lose their certificate ---- */

static bool is_below(const char *name, const char *host)
{
    char pattern[WIDER_HOST_SIZE];
    (void)snprintf(pattern, sizeof(pattern), "%s", name);
    while (strcmp(pattern, host) != 0) {
        if (!host_widen(pattern)) {
            return false;
        }
    }
    return true;
}

static bool is_lost(const struct routing *live, const char *id, const char *name,
                    const struct served_certificates *served)
{
    if (served->count > 0 && tls_cert_covers(served->items[0]->tls, name)) {
        return false;
    }
    const struct route *route = name_on_demand_route(live, id, name, NULL);
    struct cert *chosen[TLS_CERT_PAIRS_MAX];
    return route != NULL && strcmp(route->id, id) == 0 &&
           certs_choose(live, route_object(route)->message->metadata->namespace_, name, chosen) >
               0 &&
           cert_is_valid(chosen[0], (int64_t)(time_wall_ms() / 1000));
}

const char *on_demand_lost_name(const struct routing *live, const char *id, const char *host,
                                const struct served_certificates *served)
{
    if (host[0] != '*') {
        return is_lost(live, id, host, served) ? host : NULL;
    }
    size_t domain_at = strspn(host, "*");
    for (const struct cert *cert = live->certs.by_id; cert != NULL; cert = cert->hh.next) {
        for (size_t i = 0; i < cert->name_count; i++) {
            const char *name = cert_name_at(cert, i);
            if (strstr(name, host + domain_at) != NULL && is_below(name, host) &&
                is_lost(live, id, name, served)) {
                return name;
            }
        }
    }
    return NULL;
}

/* ---- certificates that are no longer renewed ---- */

/* A generated Certificate that a route with tls.onDemand renews. */
struct renewal {
    const char *name;
    const struct route *route;
    const struct route *exact; /* the route that serves it instead, or NULL */
};

static bool find_renewal(const struct routing *live, const struct cert *cert,
                         struct renewal *ret_renewal)
{
    if (cert->name_count != 1 || acme_issuer(cert->object) == NULL) {
        return false;
    }
    ret_renewal->name = cert_name_at(cert, 0);
    ret_renewal->route =
        name_on_demand_route(live, cert->id, ret_renewal->name, &ret_renewal->exact);
    return ret_renewal->route != NULL;
}

static bool is_changed(const struct preview *after, const struct route *route)
{
    return change_set_find(&after->changes, route_object(route)->kind, route->id) != NULL;
}

/* A route that the write changes too may get another issuer. */
static void report_denied_names(const struct preview *after, const Skein__SettingsSpec *settings,
                                on_demand_harm *report, void *context)
{
    const struct routing *live = after->live;
    json_t *reported = json_object();
    for (const struct cert *cert = live->certs.by_id; cert != NULL; cert = cert->hh.next) {
        struct renewal at;
        if (!find_renewal(live, cert, &at) || json_object_get(reported, at.route->id) != NULL) {
            continue;
        }
        const char *denial = on_demand_denial(settings, at.route, at.name);
        if (denial != NULL && !is_changed(after, at.route) &&
            on_demand_denial(settings_spec_of(live), at.route, at.name) == NULL) {
            (void)json_object_set_new_nocheck(reported, at.route->id, json_true());
            report(context, at.route,
                   mem_printf("the certificates of approved names, such as %s, would not be "
                              "renewed: %s",
                              at.name, denial));
        }
    }
    json_decref(reported);
}

/* Whether tls.onDemand of the same namespace would still reach a name of `old`. */
static bool has_successor(const struct preview *after, const struct route *old, const char *name)
{
    char wider[WIDER_HOST_SIZE];
    (void)snprintf(wider, sizeof(wider), "%s", old->host->name);
    const struct route *route =
        host_widen(wider) ? name_on_demand_route(after->live, old->id, wider, NULL) : NULL;
    bool has = route != NULL && !is_changed(after, route);
    for (size_t i = 0; !has && i < after->changes.count; i++) {
        const struct admin_change *change = &after->changes.items[i];
        const Skein__Route *next = (const void *)change->message;
        if (change->kind != route_object(old)->kind || next == NULL ||
            route_ask(next->spec) == NULL || !admission_same_namespace(change->id, old->id)) {
            continue;
        }
        has = next->spec->host != NULL && is_below(name, next->spec->host);
        for (size_t j = 0; !has && j < next->spec->n_aliases; j++) {
            has = is_below(name, next->spec->aliases[j]);
        }
    }
    return has;
}

static bool may_give_up_names(const struct routing *live, const struct admin_change *change)
{
    const Skein__Route *next = (const void *)change->message;
    const struct route *old = NULL;
    HASH_FIND_STR(live->routes, change->id, old);
    return old != NULL && old->has_on_demand &&
           (next == NULL || route_ask(next->spec) == NULL || next->spec->host == NULL ||
            strcmp(next->spec->host, old->host->name) != 0 ||
            route_spec(route_object(old))->n_aliases != 0);
}

static void report_orphans(const struct preview *after, const char *id, on_demand_harm *report,
                           void *context)
{
    const struct routing *live = after->live;
    for (const struct cert *cert = live->certs.by_id; cert != NULL; cert = cert->hh.next) {
        struct renewal at;
        if (find_renewal(live, cert, &at) && at.exact != NULL && strcmp(at.route->id, id) == 0 &&
            !is_changed(after, at.exact) && !has_successor(after, at.route, at.name)) {
            report(
                context, at.exact,
                mem_printf("without tls.onDemand of Route %s, the certificate would expire", id));
        }
    }
}

void on_demand_assess(const struct preview *after, const struct admin_change *change,
                      on_demand_harm *report, void *context)
{
    const ProtobufCMessageDescriptor *type = change->kind->descriptor;
    if (after->live->certs.on_demand_routes == 0) {
        return;
    }
    if (type == &skein__route__descriptor && may_give_up_names(after->live, change)) {
        report_orphans(after, change->id, report, context);
    } else if (change->message != NULL && type == &skein__settings__descriptor) {
        report_denied_names(after, ((const Skein__Settings *)change->message)->spec, report,
                            context);
    } else if (change->message != NULL && type == &skein__certificate__descriptor) {
        const struct route *route = NULL;
        char *text = on_demand_unfit_successor(after->live, change, &route);
        if (text != NULL) {
            report(context, route, text);
        }
    }
}
