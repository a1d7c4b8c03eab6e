/*
 * TLS of hosts; see the header.
 */
#include "node/control/routing/routing_tls.h"

#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/routing/fetched_crls.h"
#include "node/control/routing/routing_hosts.h"
#include "node/proxy/quic/proxy_http3.h"
#include "node/tls/tls_trust.h"
#include "proto/validate/acme.h"
#include "proto/validate/certificate_request.h"
#include "proto/validate/route_on_demand.h"
#include "proto/validate/route_tls.h"

#include <stdio.h>
#include <string.h>

/* ACME reports its own progress and errors in the status of such a route. */
static bool uses_acme(const struct routing *routing, const struct route *route)
{
    const Skein__SettingsSpec *spec = settings_spec_of(routing);
    const Skein__RouteSpec *own = route_spec(route_object(route));
    return acme_is_requested(own) && (own->tls->cluster_ca || (spec != NULL && spec->acme != NULL));
}

static bool is_terminated(const struct route *route)
{
    return (route->excluded & BUILTIN_HTTPS) == 0 && route->terminates_tls;
}

static bool is_passed(const struct route *route)
{
    return (route->excluded & BUILTIN_HTTPS) == 0 &&
           route_termination(route) == SKEIN__ROUTE_TLS__TERMINATION__Passthrough;
}

static bool has_tls_mode(const struct route *route)
{
    return is_terminated(route) || is_passed(route);
}

/* Edge and Reencrypt are the same to a client. */
static Skein__RouteTls__Termination tls_mode_of(const struct route *route)
{
    return route_tls_relays(route_spec(route_object(route))->tls)
               ? route_termination(route)
               : SKEIN__ROUTE_TLS__TERMINATION__Edge;
}

/* ---- routes ---- */

void route_tls_add(struct routing *routing, struct route *route)
{
    const Skein__RouteTls *tls = route_spec(route_object(route))->tls;
    struct err_info err = {0};
    if (tls == NULL) {
        return;
    }
    route->terminates_tls = route_tls_terminates(tls);
    route->is_stream = tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Stream;
    route->requires_tls = !route_accepts_plaintext(route_spec(route_object(route)));
    route->has_client_auth = tls->client_auth != NULL;
    route->has_on_demand = tls->on_demand != NULL;
    route->host->tls_route_count += route->terminates_tls;
    routing->certs.on_demand_routes += route->has_on_demand;
    if (tls->certificate != NULL) {
        char id[OBJECT_ID_MAX + 1];
        (void)snprintf(id, sizeof(id), "%s/%s", route_object(route)->message->metadata->namespace_,
                       tls->certificate);
        struct cert *cert = certs_use(routing, id);
        route_extend(route)->cert = cert;
        DL_APPEND2(cert->routes, route, extra->cert_prev, extra->cert_next);
    }
    if (route_termination(route) == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt && !route->refused) {
        struct tls_target *target = NULL;
        if (compile_reencrypt(tls, route->host->name, &target, &err) == RC_OK) {
            route_extend(route)->target = target;
        } else {
            route_refuse(route, mem_printf("spec.tls: %s", err.text));
        }
    }
}

void route_tls_remove(struct routing *routing, struct route *route)
{
    struct route_extra *extra = route->extra;
    route->host->tls_route_count -= route->terminates_tls;
    routing->certs.on_demand_routes -= route->has_on_demand;
    if (extra == NULL) {
        return;
    }
    if (extra->cert != NULL) {
        DL_DELETE2(extra->cert->routes, route, extra->cert_prev, extra->cert_next);
        certs_release(routing, extra->cert);
        extra->cert = NULL;
    }
    tls_target_unref(extra->target);
    extra->target = NULL;
}

static void warn(struct route *route, char *text)
{
    struct route_extra *extra = route_extend(route);
    if (extra->tls_warning == NULL) {
        extra->tls_warning = text;
    } else {
        char *both = mem_printf("%s; %s", extra->tls_warning, text);
        mem_free(extra->tls_warning);
        mem_free(text);
        extra->tls_warning = both;
    }
}

/* ---- hosts ---- */

static bool names_certificate(const struct route *route);

/* Compares the claims on the host's certificate, or else those on its TLS mode. */
static bool is_older(const struct route *left, const struct route *right, bool certificate)
{
    uint64_t a = certificate ? route_extra(left)->cert_hlc : left->tls_hlc;
    uint64_t b = certificate ? route_extra(right)->cert_hlc : right->tls_hlc;
    return a != b ? a < b : strcmp(left->id, right->id) < 0;
}

/* The oldest admitted route that `is` holds for. A refused route counts, because the other routes
 * of its host rely on its certificate and its mTLS settings. */
static struct route *oldest(const struct host *host, bool (*is)(const struct route *route))
{
    struct route *found = NULL;
    struct route *route;
    for (route = host->routes; route != NULL; route = route->next) {
        if (route->admitted && is(route) &&
            (found == NULL || is_older(route, found, is == names_certificate))) {
            found = route;
        }
    }
    return found;
}

/* With aliases, tls.certificate applies only to the hosts that it covers. */
static bool names_certificate(const struct route *route)
{
    const struct cert *cert = route_extra(route)->cert;
    const char *host = route->host->name;
    if (cert == NULL || !is_terminated(route)) {
        return false;
    }
    return route_spec(route_object(route))->n_aliases == 0 ||
           (cert->tls != NULL && (strcmp(host, "*") == 0 || tls_cert_covers(cert->tls, host)));
}

static bool has_on_demand(const struct route *route)
{
    if (!route->has_on_demand || !is_terminated(route) || route->refused) {
        return false;
    }
    const struct object *object = route_object(route);
    return (route->is_packed ? objects_stored(object) : object)->message->metadata->written_by <=
           SKEIN__METADATA__WRITTEN_BY__Editor;
}

const struct route *host_on_demand_route(const struct host *host)
{
    const struct route *route = host->name[0] == '*' ? oldest(host, has_on_demand) : NULL;
    return route != NULL && admission_same_namespace(route->id, host_tls_decider(host)->id) ? route
                                                                                            : NULL;
}

bool route_relies_on_demand(const struct routing *routing, const struct route *route,
                            const char *id)
{
    const char *name = route->host->name;
    if (name[0] == '*' || !route->terminates_tls || !admission_same_namespace(route->id, id)) {
        return false;
    }
    struct routing_mark mark = routing_mark(routing);
    bool orders = acme_is_requested(route_spec(route_object(route)));
    routing_release(routing, mark);
    const struct cert *named = route_extra(route)->cert;
    return !orders &&
           (named == NULL || (acme_issuer(named->object) != NULL && named->name_count == 1 &&
                              strcmp(cert_name_at(named, 0), name) == 0));
}

const struct route *name_on_demand_route(const struct routing *routing, const char *id,
                                         const char *name, const struct route **ret_exact)
{
    const struct route_table *table = NULL;
    do {
        char pattern[WIDER_HOST_SIZE];
        (void)snprintf(pattern, sizeof(pattern), "%s", name);
        const struct host *host = host_find(routing, table, pattern);
        if (ret_exact != NULL) {
            const struct route *exact = host != NULL ? host_tls_decider(host) : NULL;
            *ret_exact = exact != NULL && route_relies_on_demand(routing, exact, id) ? exact : NULL;
            host = *ret_exact != NULL ? NULL : host;
        }
        while ((host == NULL || host_tls_decider(host) == NULL) && host_widen(pattern)) {
            host = host_find(routing, table, pattern);
        }
        const struct route *route = host != NULL ? host_on_demand_route(host) : NULL;
        if (route != NULL && admission_same_namespace(route->id, id)) {
            return route;
        }
        table = table == NULL ? routing->tables.by_name : table->hh.next;
    } while (table != NULL);
    return NULL;
}

const char *on_demand_denial(const Skein__SettingsSpec *settings, const struct route *route,
                             const char *name)
{
    if (!on_demand_name_is_valid(name)) {
        return "it must be a DNS name with at least two labels and no underscore";
    }
    const struct host_denial *denial = host_policy_denial(settings, name);
    const struct object *object = route_object(route);
    return denial != NULL ? denial->message
                          : issuer_denial(settings, object->message->metadata->namespace_, name,
                                          route_spec(object)->tls->on_demand->issuer);
}

void host_settle_kinds(struct host *host)
{
    const struct route *winner = oldest(host, has_tls_mode);
    if (winner == NULL) {
        return;
    }
    bool passed_wins = is_passed(winner);
    bool is_stream = route_termination(winner) == SKEIN__ROUTE_TLS__TERMINATION__Stream;
    struct route *route;
    for (route = host->routes; route != NULL; route = route->next) {
        if (!route->admitted || !has_tls_mode(route) || tls_mode_of(route) == tls_mode_of(winner)) {
            continue;
        }
        route->admitted = false;
        struct route_extra *extra = route_extend(route);
        extra->claimed_by = mem_strdup(winner->id);
        extra->kind_text = mem_printf("the older route %s %s TLS of this host%s; this route takes "
                                      "over when that one is deleted",
                                      winner->id, passed_wins ? "passes" : "terminates",
                                      passed_wins ? " through"
                                      : is_stream ? " as a Stream"
                                                  : "");
    }
}

/* The Certificate that a route names does not apply to this host. Returns whether it warned. */
static bool warn_of_unused(struct route *route, const struct cert *named, bool has_other)
{
    const char *instead =
        has_other ? "another one is selected by name" : "the default certificate is used";
    if (named->tls == NULL) {
        warn(route, mem_printf("Certificate %s %s%s: %s", named->id,
                               named->fault != NULL ? "cannot be used: " : "does not exist",
                               named->fault != NULL ? named->fault : "", instead));
    } else if (!has_other) {
        warn(route, mem_printf("Certificate %s does not cover %s, and no other Certificate of this "
                               "namespace does: %s",
                               named->id, route->host->name, instead));
    }
    return named->tls == NULL || !has_other;
}

static size_t choose_certificates(const struct routing *routing, const struct host *host,
                                  const struct route *decider,
                                  struct cert *chosen[TLS_CERT_PAIRS_MAX])
{
    const struct route *naming = oldest(host, names_certificate);
    if (naming != NULL) {
        chosen[0] = naming->extra->cert;
        return 1;
    }
    if (table_covers(host->table, host->name)) {
        return 0; /* the handshake picks it */
    }
    return certs_choose(routing, route_object(decider)->message->metadata->namespace_, host->name,
                        chosen);
}

size_t host_own_certificates(const struct routing *routing, const struct host *host,
                             struct cert *ret_certs[TLS_CERT_PAIRS_MAX])
{
    size_t count = choose_certificates(routing, host, host_tls_decider(host), ret_certs);
    return count != 0 && ret_certs[0]->tls != NULL ? count : 0;
}

static const struct cert *flawed_certificate(struct cert *const *chosen, size_t count)
{
    size_t at = 0;
    while (at + 1 < count && tls_cert_server_flaw(chosen[at]->tls) == NULL) {
        at++;
    }
    return chosen[at];
}

static void settle_certificate(struct routing *routing, struct host *host,
                               const struct route *decider, struct proxy_host_tls *tls)
{
    const struct route *naming = oldest(host, names_certificate);
    struct cert *chosen[TLS_CERT_PAIRS_MAX];
    size_t count = choose_certificates(routing, host, decider, chosen);
    certs_show(host, chosen, count);
    struct cert *cert = count > 0 ? chosen[0] : NULL;
    tls->cert = count > 0 ? certs_join(chosen, count) : NULL;
    if (tls->cert != NULL) {
        tls_cert_ref(tls->cert);
    }
    bool is_supplied = cert == NULL && (table_supplies_certificate(host->table, host->name) ||
                                        host_on_demand_route(host) != NULL);
    struct route *route;
    for (route = host->routes; route != NULL; route = route->next) {
        if (!route->admitted || !is_terminated(route)) {
            continue;
        }
        const struct cert *named = route_extra(route)->cert;
        if (named != NULL && !names_certificate(route)) {
            if (warn_of_unused(route, named, cert != NULL || is_supplied)) {
                continue;
            }
            named = NULL;
        }
        if (is_supplied || (cert == NULL && uses_acme(routing, route))) {
            continue;
        }
        if (cert == NULL) {
            warn(route,
                 mem_printf(
                     "no Certificate of this namespace covers %s: the default certificate is used",
                     host->name));
        } else if (cert->tls == NULL) {
            warn(route, mem_printf("Certificate %s %s%s: the default certificate is used", cert->id,
                                   cert->fault != NULL ? "cannot be used: " : "does not exist",
                                   cert->fault != NULL ? cert->fault : ""));
        } else if (named != NULL && named != cert) {
            warn(route,
                 mem_printf("the older route %s decides the certificate of this host: %s is used",
                            naming != NULL ? naming->id : "", cert->id));
        } else if (strcmp(host->name, "*") != 0 && !tls_cert_covers(cert->tls, host->name)) {
            warn(route, mem_printf("Certificate %s does not cover %s: clients will refuse it",
                                   cert->id, host->name));
        } else if (!cert_is_valid(cert, (int64_t)(time_wall_ms() / 1000))) {
            warn(route, mem_printf("Certificate %s has expired or is not valid yet: clients will "
                                   "refuse it",
                                   cert->id));
        } else if (tls_cert_server_flaw(tls->cert) != NULL) {
            warn(route, mem_printf("Certificate %s %s: clients may refuse it",
                                   flawed_certificate(chosen, count)->id,
                                   tls_cert_server_flaw(flawed_certificate(chosen, count)->tls)));
        }
    }
}

/* As the handshake chooses: a valid one that covers the name, any that does, or the default. */
static const struct cert *listener_certificate(const struct route_table *table, const char *name)
{
    const Skein__ListenerSpec *spec = table_spec(table);
    const struct cert *best = NULL;
    for (size_t i = 0; spec != NULL && i < table->cert_count; i++) {
        const struct cert *cert = table->certs[i];
        if (cert->tls == NULL) {
            continue;
        }
        if (i < spec->n_certificates ? tls_cert_covers(cert->tls, name) : best == NULL) {
            best = best == NULL || (!best->was_valid && cert->was_valid) ? cert : best;
        }
    }
    return best;
}

struct shown_certificate host_shown_certificate(const struct routing *routing,
                                                const struct host *host, const char *name)
{
    const struct route *decider = host_tls_decider(host);
    const char *namespace_ = route_object(decider)->message->metadata->namespace_;
    struct cert *chosen[TLS_CERT_PAIRS_MAX];
    struct shown_certificate shown = {0};
    bool is_stored =
        host_on_demand_route(host) != NULL && certs_choose(routing, namespace_, name, chosen) > 0;
    if (is_stored ||
        (choose_certificates(routing, host, decider, chosen) > 0 && chosen[0]->tls != NULL)) {
        shown.cert = chosen[0];
    } else {
        shown.cert = listener_certificate(host->table, name);
        shown.is_default = shown.cert == NULL || !tls_cert_covers(shown.cert->tls, name);
    }
    if (shown.cert == NULL && routing->certs.standard != NULL &&
        routing->certs.standard->tls != NULL) {
        shown.cert = routing->certs.standard;
    }
    /* A wildcard host also takes deeper names, which no certificate can cover. */
    if (shown.cert == NULL || (!tls_cert_covers(shown.cert->tls, name) &&
                               !tls_cert_covers(shown.cert->tls, host->name))) {
        shown.fault = CERTIFICATE_OTHER_NAME;
    } else if (!cert_is_valid(shown.cert, (int64_t)(time_wall_ms() / 1000))) {
        shown.fault = CERTIFICATE_OUT_OF_DATE;
    }
    shown.is_of_namespace = shown.cert != NULL &&
                            strncmp(shown.cert->id, namespace_, strlen(namespace_)) == 0 &&
                            shown.cert->id[strlen(namespace_)] == '/';
    return shown;
}

char *shown_certificate_fault(const struct shown_certificate *shown, const char *name)
{
    if (shown->fault == CERTIFICATE_OTHER_NAME && shown->is_default) {
        return mem_printf("no usable Certificate covers %s, so it has the default one", name);
    }
    const char *label = shown->is_of_namespace ? "Certificate " : "the host's certificate";
    const char *id = shown->is_of_namespace ? shown->cert->id : "";
    if (shown->fault == CERTIFICATE_OTHER_NAME) {
        return mem_printf("%s%s does not cover %s", label, id, name);
    }
    bool is_early = tls_cert_info(shown->cert->tls)->not_before > (int64_t)(time_wall_ms() / 1000);
    return mem_printf("%s%s %s", label, id, is_early ? "is not valid yet" : "has expired");
}

static const uint8_t *policy_digest(const struct tls_policy *policy)
{
    return policy != NULL ? tls_policy_digest(policy) : NULL;
}

/* Settings demand certificates of clients, and the host's policy asks for other ones instead. */
static bool inherits_demand(const struct routing *routing, const struct route *decider)
{
    return route_spec(route_object(decider))->tls->client_auth != NULL &&
           compile_has_mtls(NULL, settings_tls_of(routing));
}

static bool needs_own_policy(const struct routing *routing, const struct route *route,
                             const struct route *decider)
{
    return route != decider && is_terminated(route) &&
           (compile_tls_has_policy(route_spec(route_object(route))->tls) ||
            inherits_demand(routing, decider));
}

/* policy is the host's; NULL: that of Settings. */
static bool policy_differs(const struct routing *routing, const struct route *route,
                           const struct route *decider, const struct tls_policy *policy)
{
    CRASH_SCOPE(object_crash_subject(route_object(route)));
    struct tls_policy *own = NULL;
    struct err_info err = {0};
    const uint8_t *digest = policy_digest(policy != NULL ? policy : routing->tls_policy);
    const Skein__RouteTls *tls = route_spec(route_object(route))->tls;
    if (crl_sources_differ(routing, route->id, tls, decider->id,
                           route_spec(route_object(decider))->tls) ||
        routing_tls_policy(routing, route->id, tls, &own, &err) != RC_OK) {
        return true;
    }
    bool differs = own == NULL || digest == NULL ||
                   memcmp(tls_policy_digest(own), digest, TLS_DIGEST_BYTES) != 0;
    tls_policy_unref(own);
    return differs;
}

const struct route *host_tls_decider(const struct host *host)
{
    return oldest(host, is_terminated);
}

bool host_has_mtls(const struct routing *routing, const struct host *host)
{
    const struct route *decider = host_tls_decider(host);
    return decider != NULL &&
           compile_has_mtls(route_spec(route_object(decider))->tls, settings_tls_of(routing));
}

bool route_loses_tls(const struct routing *routing, const struct route *route,
                     const struct route *decider)
{
    if (!needs_own_policy(routing, route, decider)) {
        return false;
    }
    CRASH_SCOPE(object_crash_subject(route_object(decider)));
    const Skein__RouteTls *tls = route_spec(route_object(decider))->tls;
    struct tls_policy *policy = NULL;
    struct err_info err = {0};
    if (compile_tls_has_policy(tls) &&
        routing_tls_policy(routing, decider->id, tls, &policy, &err) != RC_OK) {
        policy = NULL;
    }
    bool loses = policy_differs(routing, route, decider, policy);
    tls_policy_unref(policy);
    return loses;
}

/* Routes that want another policy than the host has are never served over TLS. */
static void settle_losers(struct routing *routing, struct host *host, const struct route *decider,
                          const struct tls_policy *policy)
{
    struct route *route;
    for (route = host->routes; route != NULL; route = route->next) {
        if (needs_own_policy(routing, route, decider) &&
            policy_differs(routing, route, decider, policy)) {
            route->tls_lost = true;
            warn(route, mem_printf("the older route %s decides the TLS profile and mTLS settings "
                                   "of this host; this route differs, so its %s",
                                   decider->id,
                                   route_tls_relays(route_spec(route_object(route))->tls)
                                       ? "connections are closed"
                                       : "TLS requests get 421"));
        }
    }
}

/* Returns what this node cannot do of a policy (mem_free), or NULL. cert NULL: the default one. */
static char *policy_warning(struct routing *routing, const struct tls_policy *policy,
                            const struct tls_cert *cert)
{
    const char *whose = cert != NULL ? "host's" : "default";
    if (cert == NULL && routing->certs.standard != NULL) {
        cert = routing->certs.standard->tls;
    }
    if (policy == NULL) {
        return NULL;
    }
    if (tls_policy_skipped(policy) != NULL) {
        return mem_printf("this node's OpenSSL lacks %s: the node uses the rest of that list, or "
                          "the default list if nothing is left",
                          tls_policy_skipped(policy));
    }
    const char *failed =
        cert != NULL ? tls_trial_versions(&routing->certs.trials, policy, cert) : NULL;
    if (failed == NULL) {
        return NULL;
    }
    return mem_printf("a trial handshake with %s failed: the ciphers or groups of the Custom "
                      "profile do not work with the %s certificate (%s)",
                      failed, whose, tls_cert_info(cert)->key_types);
}

static bool sets_http2(const struct route *route)
{
    return is_terminated(route) && route_spec(route_object(route))->tls->has_http2;
}

/* ALPN comes before any path is known, so the oldest route that sets tls.http2 decides. */
static enum proxy_http2 choose_http2(struct host *host)
{
    const struct route *decider = oldest(host, sets_http2);
    if (decider == NULL) {
        return PROXY_HTTP2_DEFAULT;
    }
    bool enabled = route_spec(route_object(decider))->tls->http2;
    for (struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->admitted && sets_http2(route) &&
            route_spec(route_object(route))->tls->http2 != enabled) {
            warn(
                route,
                mem_printf("spec.tls.http2 has no effect: the older route %s sets it for this host",
                           decider->id));
        }
    }
    return enabled ? PROXY_HTTP2_ON : PROXY_HTTP2_OFF;
}

static bool enables_http3(const struct route *route)
{
    return is_terminated(route) && route_spec(route_object(route))->tls->http3;
}

static bool disables_http3(const struct route *route)
{
    const Skein__RouteTls *tls = route_spec(route_object(route))->tls;
    return is_terminated(route) && tls->has_http3 && !tls->http3;
}

const char *host_http3_obstacle(const struct routing *routing, const struct host *host)
{
    const struct route *decider = host_tls_decider(host);
    if (decider == NULL || route_tls_relays(route_spec(route_object(decider))->tls)) {
        return "the host is relayed as a TCP stream";
    }
    if (oldest(host, disables_http3) != NULL) {
        return "a route of this host sets tls.http3 to false";
    }
    /* Such a host needs HTTP/1.1, for example for NTLM, or must not share connections. */
    const struct route *http2 = oldest(host, sets_http2);
    if (http2 != NULL && !route_spec(route_object(http2))->tls->http2 &&
        oldest(host, enables_http3) == NULL) {
        return "this host has tls.http2 set to false, and no route sets tls.http3 to true";
    }
    if (!compile_allows_quic(route_spec(route_object(decider))->tls, settings_tls_of(routing))) {
        return "the host's TLS profile has no AES-GCM or ChaCha20-Poly1305 suite of TLS 1.3";
    }
    return NULL;
}

/* Returns whether the host is off. Warns the routes that ask for HTTP/3 and do not get it. */
static bool settle_http3(const struct routing *routing, struct host *host, struct route *decider)
{
    const Skein__SettingsTls *settings = settings_tls_of(routing);
    const Skein__RouteTls *tls = route_spec(route_object(decider))->tls;
    const char *obstacle = host_http3_obstacle(routing, host);
    bool is_on = settings != NULL && settings->http3;
    const char *why = is_on ? obstacle : "Settings.tls.http3 is off";
    for (struct route *route = host->routes; why != NULL && route != NULL; route = route->next) {
        if (route->admitted && enables_http3(route)) {
            warn(route, mem_printf("spec.tls.http3 has no effect: %s", why));
        }
    }
    if (is_on && tls->has_profile && !tls->has_http3 && !route_tls_relays(tls) &&
        !compile_allows_quic(tls, settings)) {
        warn(decider, mem_printf("the host is not served over HTTP/3: %s", obstacle));
    }
    return obstacle != NULL;
}

static bool sets_connection_group(const struct route *route)
{
    return is_terminated(route) && route_spec(route_object(route))->tls->connection_group != NULL;
}

/* A server name selects a host, so the oldest route that sets tls.connectionGroup decides. */
static const char *choose_connection_group(struct host *host)
{
    const struct route *decider = oldest(host, sets_connection_group);
    if (decider == NULL) {
        return NULL;
    }
    const char *group = route_spec(route_object(decider))->tls->connection_group;
    for (struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->admitted && sets_connection_group(route) &&
            strcmp(route_spec(route_object(route))->tls->connection_group, group) != 0) {
            warn(route, mem_printf("spec.tls.connectionGroup has no effect: the older route %s "
                                   "sets it for this host",
                                   decider->id));
        }
    }
    return group;
}

/* Those who may write a route for `*`. The mark of a Policy does not count. */
static bool is_from_operator(const struct route *route)
{
    const struct object *object = route_object(route);
    const Skein__Metadata *metadata =
        (route->is_packed ? objects_stored(object) : object)->message->metadata;
    return metadata->has_written_by &&
           (metadata->written_by == SKEIN__METADATA__WRITTEN_BY__Admin ||
            metadata->written_by == SKEIN__METADATA__WRITTEN_BY__Editor);
}

const char *host_address_obstacle(const struct host *host)
{
    const struct route *decider = host_tls_decider(host);
    if (decider == NULL || route_tls_relays(route_spec(route_object(decider))->tls)) {
        return "the host is relayed as a TCP stream";
    }
    const struct route *others[] = {oldest(host, names_certificate), oldest(host, sets_http2),
                                    oldest(host, disables_http3)};
    bool is_allowed = is_from_operator(decider);
    for (size_t i = 0; is_allowed && i < ARRAY_LEN(others); i++) {
        is_allowed = others[i] == NULL || admission_same_namespace(others[i]->id, decider->id) ||
                     is_from_operator(others[i]);
    }
    return is_allowed ? NULL
                      : "all namespaces share the address, so an admin must apply the routes that "
                        "decide its TLS settings, with metadata.writtenBy: Admin";
}

static void warn_of_unselected_address(struct host *host)
{
    const char *obstacle =
        host_address_parse(host->name, NULL) ? host_address_obstacle(host) : NULL;
    for (struct route *route = host->routes; obstacle != NULL && route != NULL;
         route = route->next) {
        if (route->admitted && is_terminated(route)) {
            warn(route, mem_printf("clients without SNI do not get the certificate of %s: %s",
                                   host->name, obstacle));
        }
    }
}

/* What the last plan had to say. */
static void forget_plan(struct host *host)
{
    struct route *route;
    for (route = host->routes; route != NULL; route = route->next) {
        route->tls_lost = false;
        if (route->extra != NULL) {
            MEM_FREE(route->extra->tls_warning);
        }
    }
}

void host_end_tls(struct routing *routing, struct host *host)
{
    forget_plan(host);
    if (host->tls != NULL) {
        certs_show(host, NULL, 0);
        family_leave(routing, host);
        MEM_FREE(host->tls);
    }
}

void host_tls_plan(struct routing *routing, struct host *host, struct host_tls_plan *ret_plan)
{
    *ret_plan = (struct host_tls_plan){0};
    struct route *decider = oldest(host, is_terminated);
    if (decider == NULL) {
        host_end_tls(routing, host);
        return;
    }
    CRASH_SCOPE(object_crash_subject(route_object(decider)));
    forget_plan(host);
    if (host->tls == NULL) {
        host->tls = mem_new(sizeof(*host->tls));
        family_join(routing, host);
    }
    const Skein__RouteTls *tls = route_spec(route_object(decider))->tls;
    struct err_info err = {0};
    ret_plan->is_set = true;
    ret_plan->tls.http2 = choose_http2(host);
    ret_plan->tls.http3_off = settle_http3(routing, host, decider);
    ret_plan->tls.connection_group = choose_connection_group(host);
    ret_plan->tls.tickets_off = compile_tickets_off(tls, settings_tls_of(routing));
    if (compile_tls_has_policy(tls) &&
        routing_tls_policy(routing, decider->id, tls, &ret_plan->tls.policy, &err) != RC_OK) {
        /* Without its policy it must not be served: all that reaches it is misdirected. */
        ret_plan->tls.policy = NULL;
        decider->tls_lost = true;
        warn(decider, mem_printf("spec.tls: %s", err.text));
    }
    if (!compile_tls_has_policy(tls) && routing->tls_policy != NULL &&
        tls_policy_asks_for_certificate(routing->tls_policy)) {
        /* The rules have the subjects of Settings, so their CAs must change with the same store. */
        ret_plan->tls.policy = routing->tls_policy;
        tls_policy_ref(routing->tls_policy);
    }
    settle_losers(routing, host, decider, ret_plan->tls.policy);
    settle_certificate(routing, host, decider, &ret_plan->tls);
    if (ret_plan->tls.cert != NULL) {
        warn_of_unselected_address(host);
    }
    const struct proxy_host_tls *own = &ret_plan->tls;
    char *text =
        policy_warning(routing, own->policy != NULL ? own->policy : routing->tls_policy, own->cert);
    if (text != NULL) {
        warn(decider, text);
    }
}

void host_tls_deinit(struct host_tls_plan *plan)
{
    tls_cert_unref(plan->tls.cert);
    tls_policy_unref(plan->tls.policy);
    *plan = (struct host_tls_plan){0};
}

bool host_inspect_tls(struct routing *routing, struct host *host)
{
    enum { CHEAP_ROUTES_MAX = 8 };
    if (host->tls != NULL || !host_is_elsewhere(host)) {
        return false;
    }
    struct host_tls_plan plan;
    host_tls_plan(routing, host, &plan);
    bool is_cheap = host->route_count <= CHEAP_ROUTES_MAX &&
                    (plan.tls.policy == NULL || plan.tls.policy == routing->tls_policy);
    host_tls_deinit(&plan);
    return is_cheap;
}

/* ---- Settings ---- */

static void set_policy(struct routing *routing, const Skein__SettingsTls *tls)
{
    struct tls_policy *policy = NULL;
    struct err_info err = {0};
    MEM_FREE(routing->certs.policy_warning);
    routing->certs.is_policy_stale = routing_tls_policy(routing, "", NULL, &policy, &err) != RC_OK;
    if (routing->certs.is_policy_stale) {
        log_error("Settings: the previous TLS policy remains in effect", "reason=\"%s\"", err.text);
        routing->certs.policy_warning = mem_printf("this node cannot apply spec.tls: %s", err.text);
        return; /* with none before, TLS clients are refused: a weaker one would let them in */
    }
    bool same = routing->tls_policy != NULL &&
                memcmp(tls_policy_digest(policy), tls_policy_digest(routing->tls_policy),
                       TLS_DIGEST_BYTES) == 0;
    tls_policy_unref(routing->tls_policy);
    routing->tls_policy = policy;
    routing->certs.policy_warning = policy_warning(routing, policy, NULL);
    if (routing->certs.policy_warning != NULL && !same) {
        log_warn("Settings: the TLS policy is only partly usable", "reason=\"%s\"",
                 routing->certs.policy_warning);
    }
    struct host *host, *next;
    HASH_ITER (hh, routing->hosts, host, next) {
        /* Subjects are no part of the digest: rules that inherit them are made again. */
        if ((!same || (tls != NULL && tls->client_auth != NULL)) && host->tls != NULL) {
            mark_host(routing, host);
        }
    }
}

static void log_http3_warning(struct routing *routing, const Skein__SettingsTls *tls)
{
    char *text = compile_http3_warning(tls, proxy_http3_library());
    const char *before = routing->certs.http3_warning;
    if (text != NULL && routing->proxy != NULL && (before == NULL || strcmp(text, before) != 0)) {
        log_warn("Settings: HTTP/3 needs attention", "reason=\"%s\"", text);
    }
    mem_free(routing->certs.http3_warning);
    routing->certs.http3_warning = text;
}

void routing_tls_flush(struct routing *routing)
{
    CRASH_SCOPE(object_crash_subject(routing->settings));
    const Skein__SettingsSpec *spec = settings_spec_of(routing);
    const Skein__SettingsTls *tls = spec != NULL ? spec->tls : NULL;
    routing->tls_marked = false;
    routing->domains.are_proofs_stale = true;
    certs_set_standard(routing, tls != NULL ? tls->default_certificate : NULL);
    set_policy(routing, tls);
    bool tickets_off = compile_proxy_tls(spec).tickets_off;
    log_http3_warning(routing, tls);
    bool http3 = tls != NULL && tls->http3;
    if (tickets_off != routing->tickets_off || http3 != routing->certs.http3) {
        routing->tickets_off = tickets_off;
        routing->certs.http3 = http3;
        struct host *host, *next;
        HASH_ITER (hh, routing->hosts, host, next) {
            if (host->tls != NULL) {
                mark_host(routing, host);
            }
        }
    }
    tcp_routes_mark_tls(routing);
    non_tls_flush(routing);
    routing_tls_publish(routing);
}

void routing_tls_publish(struct routing *routing)
{
    struct proxy_tls to = compile_proxy_tls(settings_spec_of(routing));
    to.cert = routing->certs.standard->tls;
    to.nat_cert = routing->certs.nat_cert;
    to.policy = routing->tls_policy;
    to.non_tls = routing->tables.non_tls.items;
    to.non_tls_count = routing->tables.non_tls.count;
    if (to.policy != NULL && routing->proxy != NULL) {
        proxy_set_tls(routing->proxy, &to);
    }
}
