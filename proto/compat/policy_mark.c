/*
 * The mark is the ordinary stamp, so object_unpack removes it.
 */
#include "proto/compat/policy_mark.h"

#include "node/base/mem.h"
#include "proto/compat/lockout.h"
#include "proto/compat/unknown.h"
#include "proto/selector.h"

static const char policy_version[] = "0.4.0";

/* The annotation of a carrier. The key is invalid, so no document can have it. */
static const char carrier_key[] = "only marks Policies";

bool policy_mark_is_carrier(const struct object_message *message)
{
    const Skein__Metadata *metadata = message->metadata;
    return message->base.descriptor == &skein__namespace__descriptor &&
           labels_find(metadata->annotations, metadata->n_annotations, carrier_key) != NULL;
}

static bool is_marked(ProtobufCBinaryData value)
{
    ProtobufCMessage *stored =
        protobuf_c_message_unpack(&skein__namespace__descriptor, NULL, value.len, value.data);
    char version[LOCKOUT_VERSION_MAX];
    bool marked = stored != NULL && lockout_read_stamp(stored, version) &&
                  !version_is_older(version, policy_version);
    message_free(stored);
    return marked;
}

static ProtobufCBinaryData pack(const struct kind *kind, const struct object_message *message,
                                bool has_policies)
{
    struct requirement requirement = object_requirement(kind, &message->base);
    if (has_policies &&
        (!requirement.locks_out || version_is_older(requirement.version, policy_version))) {
        requirement = (struct requirement){.version = policy_version, .locks_out = true};
    }
    return lockout_pack(kind, message, &requirement);
}

static ProtobufCBinaryData pack_carrier(const struct kind *kind, const char *namespace_)
{
    Skein__Pair pair = SKEIN__PAIR__INIT;
    pair.key = pair.value = unconst(carrier_key);
    Skein__Pair *annotations[] = {&pair};
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.name = unconst(namespace_);
    metadata.annotations = annotations;
    metadata.n_annotations = ARRAY_LEN(annotations);
    Skein__NamespaceSpec spec = SKEIN__NAMESPACE_SPEC__INIT;
    const struct object_message carrier = {
        .base = {.descriptor = kind->descriptor}, .metadata = &metadata, .spec = &spec.base};
    return pack(kind, &carrier, true);
}

bool policy_mark_set(const char *namespace_, ProtobufCBinaryData value, bool has_policies,
                     ProtobufCBinaryData *ret_value)
{
    const struct kind *kind = kind_by_name("Namespace");
    struct object_message *message = NULL;
    *ret_value = (ProtobufCBinaryData){0};
    if (value.data == NULL) {
        *ret_value = has_policies ? pack_carrier(kind, namespace_) : *ret_value;
        return has_policies;
    }
    if (is_marked(value) == has_policies ||
        object_unpack(kind, value.data, value.len, &message, NULL) != RC_OK) {
        return false;
    }
    /* This version may not pack an unsupported Namespace faithfully, and older ones refuse it. */
    bool changes = !object_is_unsupported(&message->base);
    if (changes && (has_policies || !policy_mark_is_carrier(message))) {
        *ret_value = pack(kind, message, has_policies);
        changes = is_marked(*ret_value) == has_policies;
    }
    if (!changes) {
        MEM_FREE(ret_value->data);
    }
    message_free(&message->base);
    return changes;
}
