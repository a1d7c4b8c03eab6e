/*
 * Checks that each %{match.I.N} in an object names a group of an expression in match.values.
 */
#ifndef SKEIN_PROTO_VALIDATE_MATCH_GROUPS_H
#define SKEIN_PROTO_VALIDATE_MATCH_GROUPS_H

#include "proto/validate/checks.h"

/* Visits every text of the message. match is NULL if the object has none. */
void check_match_groups(struct faults *faults, const ProtobufCMessage *message,
                        const Skein__RequestMatch *match);

#endif
