/*
 * Keeps private keys out of public fields. The walk follows the descriptors, so it covers every
 * field of every kind except those that the kind lists as secrets. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_PRIVATE_KEYS_H
#define SKEIN_PROTO_VALIDATE_PRIVATE_KEYS_H

#include "proto/object.h"

/* Removes private keys from each chain. A pair without a key takes the one from its chain. */
void private_keys_split(Skein__CertificateSpec *spec);

/* Replaces private keys in public fields with a marker of node/base/pem.h. */
void private_keys_remove(ProtobufCMessage *message, const char *marker);

/* Returns the path of the first public text field with this marker (mem_free), or NULL. */
char *private_keys_find_marker(const ProtobufCMessage *message, const char *marker);

#endif
