/*
 * Compares the fields of two specs that decide which requests are admitted. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_COMPILE_ACCESS_CHANGE_H
#define SKEIN_NODE_CONTROL_COMPILE_ACCESS_CHANGE_H

#include "proto/object.h"

/* Takes the specs of a route of any kind, a Listener or Settings. NULL has no access rules. */
bool access_rules_differ(const ProtobufCMessage *now, const ProtobufCMessage *before);

/* Whether a route of any kind matches other requests or has lost a scheme. Its hosts, listeners and
 * priority are not compared. */
bool access_match_differs(const ProtobufCMessage *now, const ProtobufCMessage *before);

#endif
