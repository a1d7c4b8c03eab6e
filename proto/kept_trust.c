/*
 * Marks the objects that an upgrade has changed, and keeps its changes when they are applied again.
 */
#include "proto/kept_trust.h"

#include "node/base/mem.h"
#include "proto/managed.h"
#include "proto/selector.h"

#include <string.h>

bool settings_name_no_proxy(const Skein__SettingsSpec *settings)
{
    return settings == nullptr || (!settings->has_forwarded && settings->n_trusted_proxies == 0);
}

static bool is_marked(const struct object_message *message)
{
    const Skein__Metadata *metadata = message->metadata;
    return labels_find(metadata->annotations, metadata->n_annotations, UPGRADE_ANNOTATION) !=
           nullptr;
}

static void *message_of(const ProtobufCMessageDescriptor *type)
{
    void *message = mem_new(type->sizeof_message);
    protobuf_c_message_init(type, message);
    return message;
}

/* Also gives the message a spec. Annotations are sorted by their keys. */
static void mark(struct object_message *message)
{
    if (message->spec == nullptr) {
        message->spec = message_of(
            protobuf_c_message_descriptor_get_field_by_name(message->base.descriptor, "spec")
                ->descriptor);
    }
    if (is_marked(message)) {
        return;
    }
    Skein__Metadata *metadata = message->metadata;
    Skein__Pair *pair = message_of(&skein__pair__descriptor);
    pair->key = mem_strdup(UPGRADE_ANNOTATION);
    pair->value = mem_strdup("0.6");
    size_t at = metadata->n_annotations++;
    metadata->annotations = mem_grow(metadata->annotations, at + 1, sizeof(Skein__Pair *));
    for (; at > 0 && strcmp(metadata->annotations[at - 1]->key, pair->key) > 0; at--) {
        metadata->annotations[at] = metadata->annotations[at - 1];
    }
    metadata->annotations[at] = pair;
}

ProtobufCMessage *kept_trust_new(const struct kind *kind, const char *name,
                                 const struct object_message *stored)
{
    struct object_message *message = nullptr;
    if (stored != nullptr) {
        struct object_message bare = *stored;
        bare.status = nullptr;
        message = (struct object_message *)message_copy(&bare.base);
    } else {
        message = message_of(kind->descriptor);
        message->metadata = message_of(&skein__metadata__descriptor);
        message->metadata->name = mem_strdup(name);
    }
    mark(message);
    return &message->base;
}

static bool is_settings(const struct object_message *message)
{
    return message->base.descriptor == &skein__settings__descriptor;
}

bool kept_trust_is_in(const struct object_message *message)
{
    if (message == nullptr || message->spec == nullptr) {
        return false;
    }
    if (is_settings(message)) {
        const Skein__SettingsSpec *spec = (const void *)message->spec;
        return spec->has_forwarded && spec->forwarded == SKEIN__FORWARDED_POLICY__Append &&
               is_marked(message);
    }
    return message->base.descriptor == &skein__namespace__descriptor &&
           ((const Skein__NamespaceSpec *)message->spec)->n_grants != 0 && is_marked(message);
}

bool kept_trust_is_missing(const struct object_message *next, const struct object_message *stored)
{
    if (!kept_trust_is_in(stored) || is_marked(next)) {
        return false;
    }
    if (is_settings(next)) {
        return settings_name_no_proxy((const Skein__SettingsSpec *)next->spec);
    }
    return next->spec == nullptr || ((const Skein__NamespaceSpec *)next->spec)->n_grants == 0;
}

void kept_trust_copy(struct object_message *next, const struct object_message *stored)
{
    mark(next);
    if (is_settings(next)) {
        Skein__SettingsSpec *spec = (Skein__SettingsSpec *)next->spec;
        spec->has_forwarded = true;
        spec->forwarded = SKEIN__FORWARDED_POLICY__Append;
        return;
    }
    const Skein__NamespaceSpec *from = (const void *)stored->spec;
    Skein__NamespaceSpec *spec = (Skein__NamespaceSpec *)next->spec;
    spec->grants = mem_grow(spec->grants, from->n_grants, sizeof(char *));
    for (; spec->n_grants < from->n_grants; spec->n_grants++) {
        spec->grants[spec->n_grants] = mem_strdup(from->grants[spec->n_grants]);
    }
}
