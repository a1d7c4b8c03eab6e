/*
 * Copies the deciding fields into an empty spec, and compares the encodings.
 */
#include "node/control/compile/access_change.h"

#include "node/base/mem.h"
#include "proto/validate/port_route.h"

#define COPY_LIST(to, from, field) ((to).field = (from)->field, (to).n_##field = (from)->n_##field)

struct encoding {
    uint8_t *bytes;
    size_t len;
};

static struct encoding encode(const ProtobufCMessage *message)
{
    uint8_t *bytes = mem_new(protobuf_c_message_get_packed_size(message) + 1);
    return (struct encoding){bytes, protobuf_c_message_pack(message, bytes)};
}

/* Frees both encodings, which may contain credentials. */
static bool encodings_differ(struct encoding a, struct encoding b)
{
    bool differ = a.len != b.len || (a.len != 0 && memcmp(a.bytes, b.bytes, a.len) != 0);
    const struct encoding both[] = {a, b};
    for (size_t i = 0; i < ARRAY_LEN(both); i++) {
        if (both[i].bytes != NULL) {
            mem_wipe(both[i].bytes, both[i].len);
            mem_free(both[i].bytes);
        }
    }
    return differ;
}

/* ---- restrictions ---- */

static Skein__RouteTls *client_auth_only(const Skein__RouteTls *tls, Skein__RouteTls *part)
{
    skein__route_tls__init(part);
    part->client_auth = tls != NULL ? tls->client_auth : NULL;
    return part->client_auth != NULL ? part : NULL;
}

static struct encoding route_restrictions(const Skein__RouteSpec *spec)
{
    Skein__RouteSpec part = SKEIN__ROUTE_SPEC__INIT;
    Skein__FixedResponse local = SKEIN__FIXED_RESPONSE__INIT;
    Skein__RouteTls tls;
    COPY_LIST(part, spec, allow_from);
    COPY_LIST(part, spec, deny_from);
    part.auth = spec->auth;
    part.waf = spec->waf;
    part.client_address = spec->client_address;
    part.tls = client_auth_only(spec->tls, &tls);
    part.respond = spec->respond != NULL || spec->redirect != NULL ? &local : NULL;
    return encode(&part.base);
}

static struct encoding port_restrictions(const Skein__TcpRouteSpec *spec)
{
    Skein__TcpRouteSpec part = SKEIN__TCP_ROUTE_SPEC__INIT;
    Skein__RouteTls tls;
    COPY_LIST(part, spec, allow_from);
    COPY_LIST(part, spec, deny_from);
    COPY_LIST(part, spec, allow_peers);
    COPY_LIST(part, spec, deny_peers);
    part.tls = client_auth_only(spec->tls, &tls);
    return encode(&part.base);
}

static struct encoding listener_restrictions(const Skein__ListenerSpec *spec)
{
    Skein__ListenerSpec part = *spec;
    part.default_certificate = NULL;
    part.n_certificates = 0;
    return encode(&part.base);
}

static struct encoding settings_restrictions(const Skein__SettingsSpec *spec)
{
    Skein__SettingsSpec part = SKEIN__SETTINGS_SPEC__INIT;
    Skein__SettingsTls tls = SKEIN__SETTINGS_TLS__INIT;
    tls.client_auth = spec->tls != NULL ? spec->tls->client_auth : NULL;
    part.tls = tls.client_auth != NULL ? &tls : NULL;
    part.admission = spec->admission;
    COPY_LIST(part, spec, trusted_proxies);
    return encode(&part.base);
}

static struct encoding restrictions(const ProtobufCMessage *spec)
{
    if (spec == NULL) {
        return (struct encoding){0};
    }
    if (spec->descriptor == &skein__route_spec__descriptor) {
        return route_restrictions((const Skein__RouteSpec *)spec);
    }
    if (spec->descriptor == &skein__listener_spec__descriptor) {
        return listener_restrictions((const Skein__ListenerSpec *)spec);
    }
    if (spec->descriptor == &skein__settings_spec__descriptor) {
        return settings_restrictions((const Skein__SettingsSpec *)spec);
    }
    return port_restrictions(PORT_SPEC(spec));
}

bool access_rules_differ(const ProtobufCMessage *now, const ProtobufCMessage *before)
{
    return encodings_differ(restrictions(now), restrictions(before));
}

/* ---- matches ---- */

static struct encoding route_match(const Skein__RouteSpec *spec)
{
    Skein__RouteSpec part = SKEIN__ROUTE_SPEC__INIT;
    part.has_path_type = part.has_path_form = true;
    part.path = spec->path != NULL ? spec->path : unconst("/");
    part.path_type = spec->path_type;
    part.path_form = spec->path_form;
    part.match = spec->match;
    return encode(&part.base);
}

static struct encoding port_match(const Skein__TcpRouteSpec *spec)
{
    Skein__TcpRouteSpec part = SKEIN__TCP_ROUTE_SPEC__INIT;
    Skein__RouteTls tls = SKEIN__ROUTE_TLS__INIT;
    part.has_port = true;
    part.port = spec->port;
    part.has_proxy_protocol = spec->has_proxy_protocol;
    part.proxy_protocol = spec->proxy_protocol;
    part.tls = spec->tls != NULL ? &tls : NULL;
    COPY_LIST(part, spec, addresses);
    return encode(&part.base);
}

static bool serves_tls(const Skein__RouteSpec *spec)
{
    return spec->tls != NULL && spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__None;
}

static bool serves_plaintext(const Skein__RouteSpec *spec)
{
    return !serves_tls(spec) || spec->tls->insecure == SKEIN__ROUTE_TLS__INSECURE__Allow;
}

bool access_match_differs(const ProtobufCMessage *now, const ProtobufCMessage *before)
{
    if (now->descriptor != &skein__route_spec__descriptor) {
        return encodings_differ(port_match(PORT_SPEC(now)), port_match(PORT_SPEC(before)));
    }
    const Skein__RouteSpec *route = (const Skein__RouteSpec *)now;
    const Skein__RouteSpec *was = (const Skein__RouteSpec *)before;
    return (serves_tls(was) && !serves_tls(route)) ||
           (serves_plaintext(was) && !serves_plaintext(route)) ||
           encodings_differ(route_match(route), route_match(was));
}
