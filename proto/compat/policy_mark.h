/*
 * Older versions never read a Policy. While a namespace has one, its Namespace row is therefore
 * stored as a placeholder, which makes them refuse the namespace's routes. A namespace without a
 * Namespace object gets a carrier: a row that has the mark and stands for no object. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_POLICY_MARK_H
#define SKEIN_PROTO_COMPAT_POLICY_MARK_H

#include "proto/object.h"

bool policy_mark_is_carrier(const struct object_message *message);

/*
 * Adds or removes the mark. A value without data stands for a row that does not exist. Returns
 * false if the row needs no change. Otherwise, the caller frees the data of *ret_value.
 */
bool policy_mark_set(const char *namespace_, ProtobufCBinaryData value, bool has_policies,
                     ProtobufCBinaryData *ret_value);

#endif
