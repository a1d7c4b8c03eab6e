/*
 * The trust that an upgrade from 0.6 has written into Settings and Namespaces: `forwarded: Append`
 * and grants. UPGRADE_ANNOTATION marks those objects. Thread: pure.
 */
#ifndef SKEIN_PROTO_KEPT_TRUST_H
#define SKEIN_PROTO_KEPT_TRUST_H

#include "proto/object.h"

/* Whether Settings, which may be NULL, have neither `forwarded` nor `trustedProxies`. */
bool settings_name_no_proxy(const Skein__SettingsSpec *settings);

/* Returns a copy of `stored`, or a new object, with a spec and the annotation (message_free). */
ProtobufCMessage *kept_trust_new(const struct kind *kind, const char *name,
                                 const struct object_message *stored);

/* Whether the object has the annotation, and still has such trust. NULL is accepted. */
bool kept_trust_is_in(const struct object_message *message);

/* Whether `next` says nothing about the trust in `stored`, like a manifest from before the upgrade.
 * A document with the annotation was made from the stored object, so it means what it leaves out.
 */
bool kept_trust_is_missing(const struct object_message *next, const struct object_message *stored);
/* Copies the trust and the annotation to such a message. */
void kept_trust_copy(struct object_message *next, const struct object_message *stored);

#endif
