/*
 * Settings.alerts in the object model: validation and the secrets. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ALERTS_H
#define SKEIN_PROTO_VALIDATE_ALERTS_H

#include "proto/object.h"

enum { ALERT_WEBHOOKS_MAX = 8, ALERT_NAME_MAX = 63 };

/* Expects `faults` to stand at the spec. No error quotes a secret. */
void alerts_check(struct faults *faults, const Skein__Alerts *alerts);

/* A missing URL is valid, because an export has none. Returns a warning (mem_free) or NULL. */
char *alerts_warning(const Skein__SettingsSpec *spec);

/* Both take Settings. A stored authorization is kept only while the URL stays the same. */
void alerts_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before);
/* `copy` is NULL or a copy of `settings`. Returns it, or a new one, without the secrets. */
ProtobufCMessage *alerts_remove_secrets(const ProtobufCMessage *settings, ProtobufCMessage *copy);

#endif
