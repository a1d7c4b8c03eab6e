/*
 * Compact messages that share the parts of Policies. Release them with shared_unref. Thread: any.
 */
#ifndef SKEIN_PROTO_COMPACT_H
#define SKEIN_PROTO_COMPACT_H

#include "node/base/shared_value.h"
#include "proto/object.h"

/* As message_compact, but the parts that lie in frozen blocks are borrowed instead of copied. */
void *message_share(const ProtobufCMessage *message);

/* Only valid Policies without unknown fields are frozen. A Route that inherits a part therefore
 * needs no check that depends on that part alone. */
static inline bool is_validated(const void *part)
{
    return shared_block_of(part) != NULL;
}

static inline bool is_validated_list(const void *items, size_t count)
{
    return count >= SHARED_LIST_MIN && is_validated(items);
}

#endif
