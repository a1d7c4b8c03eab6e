/*
 * One function per kind, from the views of the routing index.
 */
#include "node/control/status/status.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/host_policy.h"
#include "node/control/routing/cert_expiry.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_listeners.h"
#include "node/control/routing/routing_probe_tls.h"
#include "node/control/routing/routing_tls.h"
#include "node/control/status/status_int.h"
#include "node/http/h1_head.h"
#include "proto/compat/unknown.h"
#include "proto/route_access.h"
#include "proto/secrets.h"
#include "proto/tenants.h"
#include "proto/validate/alerts.h"
#include "proto/validate/no_effect.h"
#include "proto/validate/route_cache.h"
#include "proto/validate/route_path.h"
#include "proto/validate/route_waf.h"
#include "proto/validate/tracing.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

void status_append(char ***list, size_t *count, char *text)
{
    if (text != NULL) {
        *list = mem_grow(*list, *count + 1, sizeof(**list));
        (*list)[(*count)++] = text;
    }
}

Skein__Time *status_time_new(uint64_t wall_ms)
{
    Skein__Time *time = mem_new(sizeof(*time));
    skein__time__init(time);
    time->has_wall_ms = true;
    time->wall_ms = wall_ms;
    return time;
}

static char **missing_backends(const bool *missing, Skein__Target *const *targets, size_t count,
                               size_t *ret_count)
{
    char **list = mem_array(count, sizeof(char *));
    for (size_t i = 0; i < count; i++) {
        if (missing[i] && targets[i]->backend != NULL) {
            const Skein__Target *to = targets[i];
            list[(*ret_count)++] = to->namespace_ != NULL
                                       ? mem_printf("%s/%s", to->namespace_, to->backend)
                                       : mem_strdup(to->backend);
        }
    }
    return list;
}

void status_route_admission(const struct routing *routing, const struct route *route,
                            Skein__RouteStatus *status)
{
    bool is_temporary =
        route->admitted && route->terminates_tls && host_inspect_tls(unconst(routing), route->host);
    struct routing_route_view view;
    routing_route_view(routing, route, &view);
    status->admitted = view.admitted;
    status->reason = SKEIN__ROUTE_STATUS__REASON__Admitted;
    if (view.denial != NULL) {
        status->reason = view.denial->reason;
        status->message = mem_strdup(view.denial->message);
    } else if (!view.admitted && view.claimed_by != NULL) {
        status->reason = SKEIN__ROUTE_STATUS__REASON__HostAlreadyClaimed;
        status->claimed_by = mem_strdup(view.claimed_by);
        status->message = view.kind_text != NULL
                              ? mem_strdup(view.kind_text)
                              : mem_printf("the older route %s has this host and path; this route "
                                           "takes over when that one is deleted",
                                           view.claimed_by);
    }
    status->heir = view.heir != NULL ? mem_strdup(view.heir) : NULL;
    if (view.admitted && view.refusal != NULL) {
        status->admitted = false;
        status->reason = SKEIN__ROUTE_STATUS__REASON__Invalid;
        status->message =
            mem_strdup("this node cannot activate the route and rejects its requests");
    }
    if (view.refusal != NULL) {
        status_append(&status->warnings, &status->n_warnings, mem_strdup(view.refusal));
    } else if (view.needs_default_certificate && routing_missing_standard(routing) != NULL) {
        char *text = mem_printf("TLS handshakes fail: the host has no usable Certificate, and the "
                                "default Certificate %s is missing or unusable",
                                routing_missing_standard(routing));
        status_append(&status->warnings, &status->n_warnings, text);
    } else if (view.warning != NULL) {
        status_append(&status->warnings, &status->n_warnings, mem_strdup(view.warning));
    }
    if (is_temporary) {
        host_end_tls(unconst(routing), route->host);
    }
}

static char *joined_cookies_warning(const Skein__HeaderActions *edits)
{
    for (size_t i = 0; edits != NULL && i < edits->n_response; i++) {
        const Skein__HeaderAction *edit = edits->response[i];
        if (edit->name != NULL && strcasecmp(edit->name, "set-cookie") == 0 &&
            edit->value != NULL &&
            strcasestr(edit->value, "%{response.header.set-cookie}") != NULL) {
            return mem_printf("spec.headers.response[%zu] joins all Set-Cookie lines into one, so "
                              "clients lose every cookie but the first",
                              i);
        }
    }
    return NULL;
}

/* ineffective.h has the same finding for a route with restrictions. */
static char *open_path_warning(const Skein__RouteSpec *spec)
{
    char *text = route_restrictions(&spec->base, NULL, 0) == 0 ? path_pattern_warning(spec) : NULL;
    char *warning = text != NULL ? mem_printf("spec.path %s", text) : NULL;
    mem_free(text);
    return warning;
}

static char *header_bytes_warning(const Skein__SettingsSpec *spec)
{
    if (spec == NULL || spec->limits == NULL ||
        spec->limits->header_bytes <= H1_HEAD_BYTES_MAX + 1) {
        return NULL;
    }
    return mem_printf("spec.limits.headerBytes is %u, but acts as %d: a request head above 64 KiB "
                      "always gets 431",
                      spec->limits->header_bytes, H1_HEAD_BYTES_MAX + 1);
}

static char *cache_warning(const struct routing *routing, const struct object *route)
{
    const Skein__Cache *cache = route_spec(route)->cache;
    if (cache == NULL) {
        return NULL;
    }
    const struct objects *objects = (routing->live != NULL ? routing->live : routing)->objects;
    const struct object *space =
        objects != NULL
            ? objects_find(objects, kind_by_name("Namespace"), route->message->metadata->namespace_)
            : NULL;
    return route_cache_warning(cache, settings_spec_of(routing),
                               space != NULL ? (const void *)space->message->spec : NULL);
}

static bool balances_by_hash(const struct routing *routing, const Skein__BackendSpec *backend)
{
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    Skein__BackendSpec__Balance balance = SKEIN__BACKEND_SPEC__BALANCE__Random;
    if (backend->has_balance) {
        balance = backend->balance;
    } else if (settings != NULL && settings->has_balance) {
        balance = settings->balance;
    }
    return balance == SKEIN__BACKEND_SPEC__BALANCE__Hash ||
           balance == SKEIN__BACKEND_SPEC__BALANCE__Source;
}

static char *hash_key_warning(const struct routing *routing, const struct object *object)
{
    const struct route *route = route_entry(routing, object->id, NULL);
    if (route == NULL || route_spec(object)->hash_key == NULL) {
        return NULL;
    }
    for (size_t i = 0; i < route->pool_count; i++) {
        const Skein__BackendSpec *backend = pool_spec(route->pools[i]);
        if (backend == NULL || balances_by_hash(routing, backend)) {
            return NULL;
        }
    }
    return mem_strdup(
        "spec.hashKey has no effect: no Backend of the route has balance Hash or Source");
}

static Skein__RouteStatus *route_status(const struct routing *routing, const struct object *object)
{
    Skein__RouteStatus *status = mem_new(sizeof(*status));
    skein__route_status__init(status);
    status->has_admitted = true;
    status->has_reason = true;
    const struct route *route = route_entry(routing, object->id, NULL);
    if (route == NULL) {
        bool hostless = route_spec(object)->host == NULL;
        status->reason =
            hostless ? SKEIN__ROUTE_STATUS__REASON__NoHost : SKEIN__ROUTE_STATUS__REASON__Invalid;
        status->message = mem_strdup(
            hostless ? "spec.host is missing, and no Shard that selects the "
                       "route has a domain, or NAME-NAMESPACE.DOMAIN is too long for a host name"
                     : "spec.host is not valid on this node's version");
        return status;
    }
    status_route_admission(routing, route, status);
    struct routing_route_view view;
    routing_route_view(routing, route, &view);
    const Skein__RouteSpec *spec = (const Skein__RouteSpec *)object->message->spec;
    struct route_services services;
    Skein__Target *used[ARRAY_LEN(view.missing)];
    route_services(spec, &services);
    size_t count = view.target_count + services.count;
    for (size_t i = 0; i < count; i++) {
        used[i] = i < view.target_count ? spec->to[i] : services.targets[i - view.target_count];
    }
    status->missing_backends =
        missing_backends(view.missing, used, count, &status->n_missing_backends);
    char *const warnings[] = {route_auth_warning(spec), route_rate_limit_warning(spec),
                              route_waf_warning(spec->waf), cache_warning(routing, object),
                              joined_cookies_warning(spec->headers)};
    for (size_t i = 0; i < ARRAY_LEN(warnings); i++) {
        status_append(&status->warnings, &status->n_warnings, warnings[i]);
    }
    status_route_place(routing, route, status);
    status_route_listeners(route, status);
    return status;
}

static void add_warning(Skein__BackendStatus *status, char *text)
{
    status_append(&status->warnings, &status->n_warnings, text);
}

static Skein__TcpRouteStatus *tcp_route_status(const struct routing *routing,
                                               const struct object *object)
{
    Skein__TcpRouteStatus *status = mem_new(sizeof(*status));
    skein__tcp_route_status__init(status);
    status->has_admitted = true;
    status->has_reason = true;
    struct routing_tcp_view view;
    if (!routing_tcp_view(routing, object, &view)) {
        status->reason = SKEIN__TCP_ROUTE_STATUS__REASON__Invalid;
        status->message = mem_strdup("spec.port is not valid on this node's version");
        return status;
    }
    status->admitted = view.admitted && view.open && view.refusal == NULL && view.trouble == NULL;
    if (!view.admitted && view.claimed_by != NULL) {
        status->reason = SKEIN__TCP_ROUTE_STATUS__REASON__PortAlreadyClaimed;
        status->claimed_by = mem_strdup(view.claimed_by);
        bool by_route = strchr(view.claimed_by, '/') != NULL;
        char port[32] = "this port";
        if (view.claimed_port != 0) {
            (void)snprintf(port, sizeof(port), "port %u", view.claimed_port);
        }
        status->message =
            !by_route && kind_is_udp_route(object->kind)
                ? mem_printf("Listener %s serves HTTP/3 on %s", view.claimed_by, port)
                : mem_printf("the older %s %s has %s; this route takes over when that one "
                             "is deleted",
                             by_route ? "route" : "Listener", view.claimed_by, port);
    } else if (view.refusal != NULL) {
        status->reason = SKEIN__TCP_ROUTE_STATUS__REASON__Invalid;
        status->message = mem_strdup(view.refusal);
    } else if (!status->admitted) {
        status->reason = SKEIN__TCP_ROUTE_STATUS__REASON__PortNotAvailable;
        status->message =
            mem_strdup(view.trouble != NULL ? view.trouble : "this node does not serve yet");
    } else if (view.certificate_error != NULL) {
        status->admitted = false;
        status->reason = SKEIN__TCP_ROUTE_STATUS__REASON__NoCertificate;
        status->message = mem_printf("Certificate %s %s, so TLS clients are refused",
                                     view.certificate, view.certificate_error);
    }
    const Skein__TcpRouteSpec *spec = tcp_spec(object);
    status->missing_backends =
        missing_backends(view.missing, spec->to, view.target_count, &status->n_missing_backends);
    if (view.non_tls_missing && spec->non_tls->backend != NULL) {
        const Skein__BackendReference *to = spec->non_tls;
        status_append(&status->missing_backends, &status->n_missing_backends,
                      to->namespace_ != NULL ? mem_printf("%s/%s", to->namespace_, to->backend)
                                             : mem_strdup(to->backend));
    }
    if (view.non_tls_bypasses) {
        status_append(&status->warnings, &status->n_warnings,
                      mem_strdup("nonTls is off: its Backend is also a target, and "
                                 "Settings.tls.clientAuth requires a client certificate"));
    }
    status_tcp_place(routing, object, status);
    return status;
}

static Skein__BackendStatus *backend_status(const struct routing *routing,
                                            const struct object *object)
{
    Skein__BackendStatus *status = mem_new(sizeof(*status));
    skein__backend_status__init(status);
    struct routing_pool_view view;
    if (!routing_pool_view(routing, object->id, &view)) {
        return status;
    }
    status->has_endpoints = status->has_ready = true;
    status->has_draining = status->has_routes = status->has_down = true;
    status->endpoints = (uint32_t)view.endpoints;
    status->ready = (uint32_t)view.ready;
    status->draining = (uint32_t)view.draining;
    status->down = (uint32_t)view.down;
    status->routes = (uint32_t)view.routes;
    if (view.refusal != NULL) {
        add_warning(status, mem_strdup(view.refusal));
    }
    if (view.offering > 0 && view.down == view.offering) {
        add_warning(status,
                    mem_printf("all endpoints are down (%zu of %zu)", view.down, view.offering));
    } else if (view.ready > 0 && view.ready == view.ready_backups) {
        add_warning(status, mem_strdup("only backup endpoints are ready"));
    } else if (view.panic) {
        add_warning(status,
                    mem_printf("panic mode: only %u of %u addresses are healthy, so traffic also "
                               "goes to the unhealthy ones; set panicPercent: 0 to prevent that",
                               view.available, view.usable));
    }
    if (view.truncated > 0) {
        add_warning(
            status,
            mem_printf(
                "names at the limit of %d addresses each: %zu; further addresses get no traffic",
                RESOLVER_ADDRS_MAX, view.truncated));
    }
    if (view.unresolved > 0) {
        add_warning(status, mem_printf("names that do not resolve: %zu", view.unresolved));
    }
    if (view.lacking > 0 && view.degraded > 0) {
        add_warning(status,
                    mem_printf("%zu addresses keep their health state: too few nodes can be "
                               "trusted to check them, %zu suspect that they are isolated",
                               view.lacking, view.degraded));
    }
    return status;
}

/* ---- endpoints ---- */

/* What a status says of health: the three fields that an endpoint and an address share. */
struct health_fields {
    protobuf_c_boolean *has_health;
    Skein__EndpointStatus__Health *health;
    char **message;
    Skein__Time **since;
};

static void fill_health(const struct routing_health *health, const struct health_fields *to)
{
    static const Skein__EndpointStatus__Health map[] = {
        [PROXY_HEALTH_UNKNOWN] = SKEIN__ENDPOINT_STATUS__HEALTH__Unknown,
        [PROXY_HEALTH_UP] = SKEIN__ENDPOINT_STATUS__HEALTH__Up,
        [PROXY_HEALTH_DOWN] = SKEIN__ENDPOINT_STATUS__HEALTH__Down,
    };
    *to->has_health = true;
    *to->health = map[health->health];
    if (health->message[0] != '\0') {
        *to->message = mem_strdup(health->message);
    }
    if (health->since_wall_ms != 0) {
        *to->since = status_time_new(health->since_wall_ms);
    }
}

static Skein__EndpointAddress *endpoint_address(const struct routing *routing, const char *id,
                                                size_t idx)
{
    Skein__EndpointAddress *address = mem_new(sizeof(*address));
    skein__endpoint_address__init(address);
    struct addr addr;
    struct routing_health health;
    char text[ADDR_TEXT_MAX];
    routing_endpoint_address(routing, id, idx, &addr, &health);
    address->address = mem_strdup(addr_format(&addr, text));
    const struct health_fields to = {&address->has_health, &address->health, &address->message,
                                     &address->since};
    fill_health(&health, &to);
    return address;
}

static void add_observers(const struct routing *routing, const struct object *object, bool is_name,
                          Skein__EndpointStatus *status)
{
    struct routing_observer observer;
    struct addr addr;
    while (routing_endpoint_observer(routing, object->id, status->n_observers, &addr, &observer)) {
        Skein__EndpointObserver *one = mem_new(sizeof(*one));
        skein__endpoint_observer__init(one);
        one->node = mem_strdup(observer.name);
        const struct health_fields to = {&one->has_health, &one->health, &one->message,
                                         &one->since};
        fill_health(&observer.health, &to);
        one->has_degraded = one->degraded = observer.degraded;
        if (is_name) {
            char text[ADDR_TEXT_MAX];
            one->address = mem_strdup(addr_format(&addr, text));
        }
        status->observers =
            mem_grow(status->observers, status->n_observers + 1, sizeof(*status->observers));
        status->observers[status->n_observers++] = one;
    }
}

static Skein__EndpointStatus *endpoint_status(const struct routing *routing,
                                              const struct object *object)
{
    const Skein__EndpointSpec *spec = (const Skein__EndpointSpec *)object->message->spec;
    Skein__EndpointStatus *status = mem_new(sizeof(*status));
    skein__endpoint_status__init(status);
    char id[OBJECT_ID_MAX + 1];
    (void)snprintf(id, sizeof(id), "%s/%s", object->message->metadata->namespace_,
                   spec != NULL && spec->backend != NULL ? spec->backend : "");
    status->has_backend_missing = true;
    status->backend_missing = !routing_has_backend(routing, id);
    struct routing_endpoint_view view;
    if (!routing_endpoint_view(routing, object->id, &view)) {
        return status;
    }
    const struct health_fields to = {&status->has_health, &status->health, &status->message,
                                     &status->since};
    fill_health(&view.health, &to);
    status->addresses = mem_array(view.address_count, sizeof(*status->addresses));
    for (size_t i = 0; i < view.address_count; i++) {
        status->addresses[status->n_addresses++] = endpoint_address(routing, object->id, i);
    }
    add_observers(routing, object, view.is_name, status);
    return status;
}

void status_warn(const struct object *object, char *text)
{
    if (text == NULL) {
        return;
    }
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field_by_name(object->kind->descriptor, "status");
    const ProtobufCMessageDescriptor *type = field->descriptor;
    struct object_message *message = object->message;
    if (message->status == NULL) {
        message->status = mem_new(type->sizeof_message);
        protobuf_c_message_init(type, message->status);
    }
    const ProtobufCFieldDescriptor *warnings =
        protobuf_c_message_descriptor_get_field_by_name(type, "warnings");
    char *status = (char *)message->status;
    size_t *count = (size_t *)(void *)(status + warnings->quantifier_offset);
    char ***list = (char ***)(void *)(status + warnings->offset);
    status_append(list, count, text);
}

/* NULL: no member has this name. */
static Skein__NodeStatus *node_status(const struct routing *routing, const struct gossip *core,
                                      const struct object *object)
{
    const struct gossip_member *member = status_find_member(core, object->id);
    if (member == NULL) {
        return NULL;
    }
    Skein__NodeStatus *status = mem_new(sizeof(*status));
    skein__node_status__init(status);
    char address[ADDR_TEXT_MAX];
    status->id = mem_printf("%016llx", (unsigned long long)member->id);
    status->address = mem_strdup(addr_format(&member->addr, address));
    status->version = mem_strdup(member->version);
    status->state = mem_strdup(status_member_state(member->state));
    status->has_ready = status->has_revision = true;
    status->ready = member->ready;
    status->revision = member->is_self ? gossip_revision(core) : member->revision;
    status_node_place(routing, member->id, status);
    return status;
}

static Skein__TokenStatus *token_status(const struct object *object)
{
    const Skein__TokenSpec *spec = ((const Skein__Token *)(const void *)object->message)->spec;
    Skein__TokenStatus *status = mem_new(sizeof(*status));
    skein__token_status__init(status);
    status->has_expired = true;
    status->expired =
        spec != NULL && spec->expires != NULL && spec->expires->wall_ms <= time_wall_ms();
    return status;
}

static Skein__Time *time_of(int64_t seconds)
{
    return status_time_new(seconds > 0 ? (uint64_t)seconds * 1000 : 0);
}

static void describe_certificate(const struct object *object, const struct tls_cert_info *info,
                                 Skein__CertificateStatus *status)
{
    int64_t now = (int64_t)(time_wall_ms() / 1000);
    status->names = mem_array(MAX(info->name_count, (size_t)1), sizeof(char *));
    for (size_t i = 0; i < info->name_count; i++) {
        status->names[status->n_names++] = mem_strdup(info->names[i]);
    }
    status->not_before = time_of(info->not_before);
    status->not_after = time_of(info->not_after);
    status->key_type = mem_strdup(info->key_types);
    status->issuer = mem_strdup(info->issuer);
    status->fingerprint = mem_strdup(info->fingerprint);
    status->has_expired = true;
    enum cert_stage stage = cert_stage_of_object(object, info, now);
    status->expired = stage == CERT_STAGE_EXPIRED;
    status->has_expiring = true;
    status->expiring = stage != CERT_STAGE_FAR && stage != CERT_STAGE_EXPIRED;
    status->warnings = mem_array(info->warning_count + 1, sizeof(char *));
    for (size_t i = 0; i < info->warning_count; i++) {
        status->warnings[status->n_warnings++] = mem_strdup(info->warnings[i]);
    }
    if (status->expired) {
        status->warnings[status->n_warnings++] = mem_strdup("has expired");
    } else if (info->not_before > now) {
        status->warnings[status->n_warnings++] = mem_strdup("is not valid yet");
    } else if (status->expiring) {
        status->warnings[status->n_warnings++] =
            mem_printf("expires in %lld days", (long long)((info->not_after - now) / CERT_DAY_S));
    }
}

static Skein__CertificateStatus *certificate_status(const struct routing *routing,
                                                    const struct object *object)
{
    Skein__CertificateStatus *status = mem_new(sizeof(*status));
    skein__certificate_status__init(status);
    struct routing_cert_view view;
    if (!routing_cert_view(routing, object->id, &view)) {
        return status;
    }
    status->has_routes = true;
    status->routes = (uint32_t)view.routes;
    if (view.info != NULL) {
        describe_certificate(object, view.info, status);
    } else if (view.fault != NULL) {
        status_append(&status->warnings, &status->n_warnings, mem_strdup(view.fault));
    }
    return status;
}

static Skein__SettingsStatus *settings_status(const struct routing *routing)
{
    Skein__SettingsStatus *status = mem_new(sizeof(*status));
    skein__settings_status__init(status);
    const char *missing = routing_missing_standard(routing);
    if (missing != NULL) {
        status->warnings = mem_array(1, sizeof(char *));
        status->warnings[status->n_warnings++] =
            mem_printf("Certificate %s, the default one, does not exist or cannot be used: clients "
                       "without a known server name are refused",
                       missing);
    }
    return status;
}

/* The statuses of these kinds already give the reason for a refusal. */
static void warn_of_unsupported(const struct routing *routing, const struct object *object)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    const char *note = unsupported_note(&routing->unsupported, object);
    bool has_reason = type == &skein__route__descriptor || kind_is_port_route(object->kind) ||
                      type == &skein__backend__descriptor ||
                      type == &skein__certificate__descriptor;
    if (note != NULL && !(has_reason && object_is_unsupported(&object->message->base))) {
        status_warn(object, mem_strdup(note));
    }
}

void status_fill(const struct routing *routing, const struct gossip *core,
                 const struct object *object)
{
    struct object_message *message = object->message;
    message_free(message->status);
    message->status = NULL;
    const ProtobufCMessageDescriptor *descriptor = object->kind->descriptor;
    if (descriptor == &skein__route__descriptor) {
        message->status = (ProtobufCMessage *)route_status(routing, object);
        status_aliases(routing, core, object);
        status_oidc(routing, object);
        status_siblings(routing, object);
        status_warn(object, hash_key_warning(routing, object));
        status_udp_warnings(routing, object);
        status_warn(object, open_path_warning((const Skein__RouteSpec *)message->spec));
        status_warn(object, path_replacement_warning((const Skein__RouteSpec *)message->spec));
    } else if (kind_is_port_route(object->kind)) {
        message->status = (ProtobufCMessage *)tcp_route_status(routing, object);
        status_udp_warnings(routing, object);
    } else if (descriptor == &skein__backend__descriptor) {
        message->status = (ProtobufCMessage *)backend_status(routing, object);
    } else if (descriptor == &skein__endpoint__descriptor) {
        message->status = (ProtobufCMessage *)endpoint_status(routing, object);
    } else if (descriptor == &skein__node__descriptor) {
        message->status = (ProtobufCMessage *)node_status(routing, core, object);
    } else if (descriptor == &skein__certificate__descriptor) {
        message->status = (ProtobufCMessage *)certificate_status(routing, object);
    } else if (descriptor == &skein__settings__descriptor) {
        message->status = (ProtobufCMessage *)settings_status(routing);
        status_warn(object, non_tls_warning(routing, NULL));
        status_warn(object, tracing_warning((const Skein__SettingsSpec *)message->spec));
        const Skein__SettingsSpec *spec = (const void *)message->spec;
        status_warn(object, alerts_warning(spec));
        if (settings_secret_header(spec) != NULL && tenants_exist(routing)) {
            status_warn(object,
                        mem_printf("the endpoints of tenants get the secret header %s; move "
                                   "it to a Policy of each namespace that needs it",
                                   settings_secret_header(spec)));
        }
        status_warn(object, header_bytes_warning(spec));
        status_http3_settings(routing, object);
        const char *error = routing_settings_error(routing);
        if (error != NULL) {
            status_warn(
                object,
                mem_printf("activation failed, so this node keeps its previous HTTP settings: %s",
                           error));
        }
    } else if (descriptor == &skein__listener__descriptor) {
        status_listener(routing, object);
    } else if (descriptor == &skein__shard__descriptor) {
        message->status = (ProtobufCMessage *)status_shard(routing, object);
    } else if (descriptor == &skein__virtual_address__descriptor) {
        status_address_exposure(routing, object);
    } else if (descriptor == &skein__policy__descriptor) {
        message->status = mem_new(sizeof(Skein__PolicyStatus));
        skein__policy_status__init((Skein__PolicyStatus *)message->status);
    } else if (descriptor == &skein__token__descriptor) {
        message->status = (ProtobufCMessage *)token_status(object);
    }
    if (object->kind->without_secrets != NULL) { /* the other kinds have only keys and hashes */
        status_warn(object, secrets_placeholder_warning(message->spec));
    }
    no_effect_warnings(object, status_warn);
    status_address_lists(routing, object);
    status_certificate_uses(routing, object);
    warn_of_unsupported(routing, object);
    status_warn(object, probe_tls_warning(routing, object));
    egress_warnings(routing, object, status_warn);
    if (routing->live == NULL) {
        domains_warnings(routing, object, status_warn);
    }
    status_endpoints(routing, object);
    status_client_limits(routing, object);
}
