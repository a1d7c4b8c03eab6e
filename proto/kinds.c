/*
 * The table of kinds. Everything that knows all kinds reads it from here: the API's paths, the
 * CLI's names, the numbers on disk and on the wire.
 *
 * Numbers of kinds to come, so that nobody takes them: 18 to 31 are
 * kept for further kinds; 32 to 255 for replicated rows that are not objects (row_kinds.h). A
 * number is never given to another meaning, also when its kind is gone.
 */
#include "proto/codec/json.h"
#include "proto/header_secrets.h"
#include "proto/object.h"
#include "proto/validate/acme.h"
#include "proto/validate/alerts.h"
#include "proto/validate/checks.h"
#include "proto/validate/dns_zone.h"
#include "proto/validate/port_route.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/tracing.h"

#include <stddef.h>
#include <string.h>
#include <strings.h>

/* object.h casts every kind to struct object_message; hold protoc-c to it. */
#define ASSERT_SHAPE(type)                                                                         \
    _Static_assert(offsetof(type, base) == offsetof(struct object_message, base) &&                \
                       offsetof(type, metadata) == offsetof(struct object_message, metadata) &&    \
                       offsetof(type, spec) == offsetof(struct object_message, spec) &&            \
                       offsetof(type, status) == offsetof(struct object_message, status),          \
                   #type " must begin with metadata = 1, spec = 2, status = 3")

ASSERT_SHAPE(Skein__Namespace);
ASSERT_SHAPE(Skein__Route);
ASSERT_SHAPE(Skein__Backend);
ASSERT_SHAPE(Skein__Endpoint);
ASSERT_SHAPE(Skein__Settings);
ASSERT_SHAPE(Skein__Node);
ASSERT_SHAPE(Skein__TcpRoute);
ASSERT_SHAPE(Skein__Token);
ASSERT_SHAPE(Skein__Certificate);
ASSERT_SHAPE(Skein__VirtualAddress);
ASSERT_SHAPE(Skein__Shard);
ASSERT_SHAPE(Skein__Listener);
ASSERT_SHAPE(Skein__EndpointDrain);
ASSERT_SHAPE(Skein__UdpRoute);
ASSERT_SHAPE(Skein__Policy);
ASSERT_SHAPE(Skein__AddressList);
ASSERT_SHAPE(Skein__DnsZone);

static void keep_settings_secrets(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    settings_keep_secrets(now, before);
    tracing_keep_secret(now, before);
    alerts_keep_secrets(now, before);
    header_secrets_keep(now, before);
}

static ProtobufCMessage *without_settings_secrets(const ProtobufCMessage *message)
{
    ProtobufCMessage *copy = tracing_remove_secret(message, settings_without_secrets(message));
    copy = alerts_remove_secrets(message, copy);
    if (header_secrets_exist(message)) {
        if (copy == NULL) {
            copy = message_copy(message);
        }
        header_secrets_remove(copy);
    }
    return copy;
}

const struct kind kinds[] = {
    {.number = 1,
     .name = "Namespace",
     .plural = "namespaces",
     .alias = "ns",
     .namespaced = false,
     .descriptor = &skein__namespace__descriptor,
     .validate = validate_namespace,
     .columns = "ROUTES=status.routes BACKENDS=status.backends DESCRIPTION=spec.description"},
    {.number = 2,
     .name = "Route",
     .plural = "routes",
     .alias = "rt",
     .namespaced = true,
     .descriptor = &skein__route__descriptor,
     .validate = validate_route,
     .secrets = "spec.auth.basic.users spec.auth.jwt.secret spec.auth.oidc.clientSecret "
                "spec.auth.apiKey.keys[].key spec.auth.apiKey.keys[].sha256 "
                "spec.headers.request[].secretValue "
                "spec.headers.response[].secretValue "
                "spec.auth.forward.requestHeaders[].secretValue "
                "spec.fallback.requestHeaders[].secretValue "
                "spec.errorBackend.requestHeaders[].secretValue "
                "spec.to[].headers.request[].secretValue "
                "spec.to[].headers.response[].secretValue",
     .keep_secrets = route_keep_secrets,
     .without_secrets = route_without_secrets,
     .columns = "HOST=spec.host PATH=spec.path TLS=spec.tls.termination BACKENDS=spec.to[].backend "
                "ADMITTED=status.admitted REASON=status.reason"},
    {.number = 3,
     .name = "Backend",
     .plural = "backends",
     .alias = "be",
     .namespaced = true,
     .descriptor = &skein__backend__descriptor,
     .validate = validate_backend,
     .columns = "BALANCE=spec.balance ENDPOINTS=status.endpoints READY=status.ready "
                "ROUTES=status.routes"},
    {.number = 4,
     .name = "Endpoint",
     .plural = "endpoints",
     .alias = "ep",
     .namespaced = true,
     .descriptor = &skein__endpoint__descriptor,
     .validate = validate_endpoint,
     .columns = "BACKEND=spec.backend ADDRESS=spec.address WEIGHT=spec.weight STATE=spec.state "
                "HEALTH=status.health BACKUP=spec.backup DRAINED=status.drained ZONE=spec.zone "
                "VERDICT=status.verdict.reason"},
    {.number = 5,
     .name = "Settings",
     .plural = "settings",
     .alias = NULL,
     .namespaced = false,
     .descriptor = &skein__settings__descriptor,
     .validate = validate_settings,
     .secrets = "spec.tracing.headers spec.acme.eab.hmacKey spec.acme.dns[].rfc2136.secret "
                "spec.acme.dns[].webhook.authorization spec.acme.fallback.eab.hmacKey "
                "spec.acme.issuers[].eab.hmacKey "
                "spec.alerts.webhooks[].url spec.alerts.webhooks[].authorization "
                "spec.alerts.heartbeat.url spec.headers.request[].secretValue "
                "spec.headers.response[].secretValue",
     .keep_secrets = keep_settings_secrets,
     .without_secrets = without_settings_secrets,
     .columns = "FORWARDED=spec.forwarded PROFILE=spec.tls.profile BALANCE=spec.balance"},
    {.number = 6,
     .name = "Node",
     .plural = "nodes",
     .alias = "no",
     .namespaced = false,
     .descriptor = &skein__node__descriptor,
     .validate = validate_node,
     .columns = "STATE=status.state READY=status.ready DRAIN=spec.drain ADDRESS=status.address "
                "VERSION=status.version LAG=status.lag"},
    {.number = 7,
     .name = "TcpRoute",
     .plural = "tcproutes",
     .alias = "tr",
     .namespaced = true,
     .descriptor = &skein__tcp_route__descriptor,
     .validate = validate_tcp_route,
     .columns = "PORT=spec.port BACKENDS=spec.to[].backend ADMITTED=status.admitted "
                "REASON=status.reason"},
    {.number = 8,
     .name = "Certificate",
     .plural = "certificates",
     .alias = "cert",
     .namespaced = true,
     .descriptor = &skein__certificate__descriptor,
     .validate = validate_certificate,
     .secrets = "spec.key spec.also[].key",
     .keep_secrets = certificate_keep_keys,
     .columns = "NAMES=status.names KEY=status.keyType EXPIRES=status.notAfter "
                "EXPIRING=status.expiring EXPIRED=status.expired ROUTES=status.routes"},
    {.number = 9,
     .name = "Shard",
     .plural = "shards",
     .alias = "sh",
     .namespaced = false,
     .descriptor = &skein__shard__descriptor,
     .validate = validate_shard,
     .columns =
         "ROUTES=status.routes HOSTS=status.hosts OWNERS=status.owners NODES=status.nodes "
         "MODE=spec.mode DOMAIN=spec.domain ADDRESSES=status.addresses PROBLEMS=status.problems"},
    {.number = 10,
     .name = "VirtualAddress",
     .plural = "virtualaddresses",
     .alias = "vip",
     .namespaced = false,
     .descriptor = &skein__virtual_address__descriptor,
     .validate = validate_virtual_address,
     .columns = "ADDRESS=spec.address OWNER=status.owner STANDBYS=status.standbys TERM=status.term "
                "PROBLEM=status.problem"},
    {.number = 11,
     .name = "Token",
     .plural = "tokens",
     .alias = "tok",
     .namespaced = false,
     .descriptor = &skein__token__descriptor,
     .validate = validate_token,
     .secrets = "spec.hash",
     .columns = "ROLE=spec.role NAMESPACE=spec.namespace EXPIRES=spec.expires "
                "EXPIRED=status.expired DESCRIPTION=spec.description"},
    {.number = 12,
     .name = "Listener",
     .plural = "listeners",
     .alias = "lis",
     .namespaced = false,
     .descriptor = &skein__listener__descriptor,
     .validate = validate_listener,
     .columns = "PROTOCOL=spec.protocol PORT=spec.port ADDRESSES=status.addresses "
                "ROUTES=status.routes ADMITTED=status.admitted REASON=status.reason"},
    {.number = 13,
     .name = "EndpointDrain",
     .plural = "endpointdrains",
     .alias = "epd",
     .namespaced = true,
     .descriptor = &skein__endpoint_drain__descriptor,
     .validate = validate_endpoint_drain,
     .columns = "REASON=spec.reason"},
    {.number = 14,
     .name = "UdpRoute",
     .plural = "udproutes",
     .alias = "ur",
     .namespaced = true,
     .descriptor = &skein__udp_route__descriptor,
     .validate = validate_udp_route,
     .columns = "PORT=spec.port BACKENDS=spec.to[].backend ADMITTED=status.admitted "
                "REASON=status.reason"},
    {.number = 15,
     .name = "Policy",
     .plural = "policies",
     .alias = "pol",
     .namespaced = true,
     .descriptor = &skein__policy__descriptor,
     .validate = validate_policy,
     .secrets = "spec.route.auth.basic.users spec.route.auth.jwt.secret "
                "spec.route.auth.oidc.clientSecret spec.route.auth.apiKey.keys[].key "
                "spec.route.auth.apiKey.keys[].sha256 "
                "spec.route.headers.request[].secretValue "
                "spec.route.headers.response[].secretValue "
                "spec.route.auth.forward.requestHeaders[].secretValue "
                "spec.route.errorBackend.requestHeaders[].secretValue",
     .keep_secrets = route_keep_secrets,
     .without_secrets = route_without_secrets,
     .columns = "HOSTS=spec.hosts SELECTOR=spec.selector ROUTES=status.routes "
                "WARNINGS=status.warnings"},
    {.number = 16,
     .name = "AddressList",
     .plural = "addresslists",
     .alias = "al",
     .namespaced = true,
     .descriptor = &skein__address_list__descriptor,
     .validate = validate_address_list,
     .columns = "NETWORKS=status.networks USED-BY=status.usedBy DESCRIPTION=spec.description"},
    {.number = 17,
     .name = "DnsZone",
     .plural = "dnszones",
     .alias = "dz",
     .namespaced = false,
     .descriptor = &skein__dns_zone__descriptor,
     .validate = validate_dns_zone,
     .columns = "ZONE=spec.zone NAMES=status.names[].name DELEGATION=status.delegation "
                "WARNINGS=status.warnings"},
    {.name = NULL},
};

const struct kind *kind_by_number(uint16_t number)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        if (kind->number == number) {
            return kind;
        }
    }
    return NULL;
}

const struct kind *kind_by_name(const char *name)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        if (strcasecmp(name, kind->name) == 0 || strcasecmp(name, kind->plural) == 0 ||
            (kind->alias != NULL && strcasecmp(name, kind->alias) == 0)) {
            return kind;
        }
    }
    return NULL;
}

/* Does the path "spec.also[].key" end at this field of this message? */
static bool path_ends_at(const struct kind *kind, const char *path, size_t len,
                         const ProtobufCMessageDescriptor *descriptor, const char *field)
{
    size_t field_len = strlen(field);
    if (field_len > len || memcmp(field, path + len - field_len, field_len) != 0) {
        return false; /* saves the walk, which each unknown field of a manifest would repeat */
    }
    const ProtobufCMessageDescriptor *at = kind->descriptor;
    char name[JSON_NAME_MAX];
    const char *dot;
    while (at != NULL && (dot = memchr(path, '.', len)) != NULL) {
        size_t step = strcspn(path, "[.");
        const ProtobufCMessageDescriptor *next = NULL;
        for (unsigned i = 0; i < at->n_fields && next == NULL; i++) {
            (void)json_field_name(&at->fields[i], name);
            if (strlen(name) == step && memcmp(name, path, step) == 0) {
                next = at->fields[i].descriptor;
            }
        }
        at = next;
        len -= (size_t)(dot + 1 - path);
        path = dot + 1;
    }
    return at == descriptor && field_len == len;
}

const struct kind *kind_of_secret(const ProtobufCMessageDescriptor *descriptor, const char *field)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        const char *path = kind->secrets != NULL ? kind->secrets : "";
        while (*path != '\0') {
            size_t len = strcspn(path, " ");
            if (path_ends_at(kind, path, len, descriptor, field)) {
                return kind;
            }
            path += len + strspn(path + len, " ");
        }
    }
    return NULL;
}
