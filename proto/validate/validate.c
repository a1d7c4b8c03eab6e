/*
 * Metadata, size, and the small kinds. Routes, backends and Settings have files of their own.
 */
#include "proto/validate/validate.h"

#include "proto/compat/endpoint_drain.h"
#include "proto/fault.h"
#include "proto/validate/checks.h"
#include "proto/validate/route_cache.h"
#include "proto/validate/validate_endpoint_policy.h"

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

void validate_namespace(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__NamespaceSpec *spec = ((const Skein__Namespace *)(const void *)message)->spec;
    if (spec == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "spec");
    check_endpoint_policy(faults, spec->endpoint_policy);
    check_cache_bytes(faults, "cacheBytes", spec->cache_bytes);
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
    faults_leave(faults, mark);
}
