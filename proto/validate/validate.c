/*
 * Metadata, size, and the small kinds. Routes, backends and Settings have files of their own.
 */
#include "proto/validate/validate.h"

#include "proto/address_list.h"
#include "proto/compat/lockout.h"
#include "proto/fault.h"
#include "proto/selector.h"
#include "proto/tenants.h"
#include "proto/validate/checks.h"
#include "proto/validate/dns_zone.h"
#include "proto/validate/route_cache.h"

#include <string.h>

/* Bytes that a name of this kind may have. */
static size_t name_max(const struct kind *kind)
{
    bool is_short = kind->descriptor == &skein__node__descriptor ||
                    kind->descriptor == &skein__namespace__descriptor;
    return is_short ? NAME_MAX_BYTES : NAME_LONG_MAX_BYTES;
}

void check_namespace_name(struct faults *faults, const char *field, const char *text)
{
    if (!name_is_label(text, strlen(text))) {
        fault_field(faults, field,
                    "\"%.80s\" is not a valid namespace: up to %d lower-case letters, digits and "
                    "'-', starting and ending with a letter or digit",
                    text, NAME_MAX_BYTES);
    }
}

static void check_metadata(struct faults *faults, const struct kind *kind,
                           const Skein__Metadata *metadata)
{
    static const Skein__Metadata empty = SKEIN__METADATA__INIT;
    if (metadata == NULL) {
        metadata = &empty;
    }
    size_t mark = faults_enter(faults, "metadata");
    if (metadata->name == NULL || metadata->name[0] == '\0') {
        fault_field(faults, "name", "is missing; expected a name");
    } else if (kind->descriptor == &skein__namespace__descriptor) {
        check_namespace_name(faults, "name", metadata->name);
    } else if (!kind_is_named_by_endpoint(kind)) {
        check_name(faults, "name", metadata->name, name_max(kind));
    }
    if (!kind->namespaced) {
        check_absent(faults, "namespace", metadata->namespace_ != NULL, "in a cluster-wide kind");
    } else if (metadata->namespace_ == NULL) {
        fault_field(faults, "namespace", "is missing; expected a name");
    } else {
        check_namespace_name(faults, "namespace", metadata->namespace_);
    }
    check_labels(faults, "labels", metadata->labels, metadata->n_labels, false);
    check_labels(faults, "annotations", metadata->annotations, metadata->n_annotations, true);
    faults_leave(faults, mark);
}

/* The endpoints of a Backend are stored as separate objects and do not count. */
static size_t stored_size(const ProtobufCMessage *message)
{
    const Skein__AddressListSpec *list = address_list_spec(message);
    if (list != NULL) { /* many networks are stored in rows of their own */
        Skein__AddressList rest = *(const Skein__AddressList *)(const void *)message;
        Skein__AddressListSpec spec = *list;
        spec.has_packed = false;
        spec.n_networks = MIN(spec.n_networks, (size_t)ADDRESS_LIST_TEXT_MAX);
        rest.spec = &spec;
        return protobuf_c_message_get_packed_size(&rest.base);
    }
    const Skein__Backend *backend = (const void *)message;
    if (message->descriptor != &skein__backend__descriptor || backend->spec == NULL) {
        return protobuf_c_message_get_packed_size(message);
    }
    Skein__Backend stored = *backend;
    Skein__BackendSpec spec = *backend->spec;
    spec.n_endpoints = 0;
    stored.spec = &spec;
    return protobuf_c_message_get_packed_size(&stored.base);
}

static void kind_rules(const ProtobufCMessage *message, struct faults *faults, const void *context)
{
    const struct kind *kind = context;
    const struct object_message *object = (const struct object_message *)(const void *)message;
    check_metadata(faults, kind, object->metadata);
    kind->validate(message, faults);
    if (!kind->namespaced) {
        check_list_namespaces(faults, object->spec);
    }
}

void object_validate(const struct kind *kind, const ProtobufCMessage *message,
                     struct faults *faults)
{
    check_within_limits(faults, message, kind_rules, kind);

    size_t packed = stored_size(message);
    if (packed > OBJECT_PACKED_MAX) {
        fault_add(faults, "the object is %zu bytes packed; at most %d are accepted", packed,
                  OBJECT_PACKED_MAX);
    }
}

static void check_grants(struct faults *faults, const Skein__NamespaceSpec *spec)
{
    for (size_t i = 0; i < spec->n_grants; i++) {
        struct grant grant;
        struct err_info err;
        if (grant_parse(spec->grants[i], &grant, &err) != RC_OK) {
            size_t item = faults_enter_item(faults, "grants", i);
            fault_add(faults, "%s", err.text);
            faults_leave(faults, item);
        }
    }
}

void validate_namespace(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__NamespaceSpec *spec = ((const Skein__Namespace *)(const void *)message)->spec;
    if (spec == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "spec");
    check_endpoint_policy(faults, spec->endpoint_policy);
    check_cache_bytes(faults, "cacheBytes", spec->cache_bytes);
    check_grants(faults, spec);
    faults_leave(faults, mark);
}

void validate_node(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__NodeSpec *spec = ((const Skein__Node *)(const void *)message)->spec;
    if (spec == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "spec");
    check_labels(faults, "labels", spec->labels, spec->n_labels, false);
    public_addresses_check(faults, spec);
    faults_leave(faults, mark);
}

/* ---- Token ---- */

/*
 * What makes a Token acceptable.
 *
 * The hash is the server's to set, so it is not looked for here: an object without one opens
 * nothing.
 */

void validate_token(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__TokenSpec empty = SKEIN__TOKEN_SPEC__INIT;
    const Skein__TokenSpec *spec = ((const Skein__Token *)(const void *)message)->spec;
    if (spec == NULL) {
        spec = &empty;
    }
    size_t mark = faults_enter(faults, "spec");
    if (!spec->has_role) {
        fault_field(faults, "role", "is missing; expected one of Viewer, Editor, Admin");
    }
    if (spec->namespace_ != NULL) {
        if (!name_is_label(spec->namespace_, strlen(spec->namespace_))) {
            fault_field(faults, "namespace",
                        "\"%.80s\" is not a valid namespace: up to 63 lower-case letters, digits "
                        "and '-', starting and ending with a letter or digit",
                        spec->namespace_);
        }
        check_absent(faults, "namespace",
                     spec->has_role && spec->role == SKEIN__TOKEN_SPEC__ROLE__Admin,
                     "with role Admin, which is for the whole cluster; use Editor");
    }
    if (spec->expires != NULL && !spec->expires->has_wall_ms) {
        fault_field(faults, "expires", "is not a time; expected one such as 2026-01-31T10:00:00Z");
    }
    if (spec->has_hash && spec->hash.len != TOKEN_HASH_BYTES) {
        fault_field(faults, "hash", "has %zu bytes; expected %d", spec->hash.len, TOKEN_HASH_BYTES);
    }
    faults_leave(faults, mark);
}

/* ---- Shard ---- */

/*
 * What makes a Shard acceptable.
 *
 * Whether its selectors find anything is not for here: routes and nodes come and go, and the status
 * tells.
 */

/* The longest host is NAME-NAMESPACE.DOMAIN, so that a domain has to leave room. */
static void check_domain(struct faults *faults, const char *domain)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err = {0};
    if (domain == NULL) {
        return;
    }
    if (host_canonical(domain, host, &err) != RC_OK) {
        fault_field(faults, "domain", "%s", err.text);
    } else if (domain[0] == '*') {
        fault_field(faults, "domain",
                    "\"%.80s\" is a wildcard; expected a domain such as apps.example.com", domain);
    } else if (strcmp(domain, host) != 0) {
        fault_field(faults, "domain", "\"%.80s\" is not in canonical form; expected \"%.80s\"",
                    domain, host);
    } else if (strlen(host) > SHARD_DOMAIN_MAX) {
        fault_field(faults, "domain",
                    "has %zu bytes; at most %d leave room for the names of routes", strlen(host),
                    SHARD_DOMAIN_MAX);
    }
}

void validate_shard(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__ShardSpec *spec = ((const Skein__Shard *)(const void *)message)->spec;
    if (spec == NULL) {
        return; /* everything, on every node */
    }
    size_t mark = faults_enter(faults, "spec");
    selector_check(faults, "routeSelector", spec->route_selector);
    selector_check(faults, "namespaceSelector", spec->namespace_selector);
    selector_check(faults, "nodeSelector", spec->node_selector);
    check_domain(faults, spec->domain);
    faults_leave(faults, mark);
}
