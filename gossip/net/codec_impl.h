/*
 * What the codec's files share: the arena that protobuf-c's structs are built in, and how optional
 * fields are set. Private to gossip/net.
 */
#ifndef SKEIN_GOSSIP_NET_CODEC_IMPL_H
#define SKEIN_GOSSIP_NET_CODEC_IMPL_H

#include "gossip/net/codec.h"
#include "proto/gossip.pb-c.h"

/* Zeroed, or NULL at the cap. */
void *scratch_alloc(struct codec_scratch *scratch, size_t count, size_t size);

/* Encoding's allocations cannot fail but for the machine's memory, which ends the process. */
void *scratch_need(struct codec_scratch *scratch, size_t count, size_t size);

#define NEW(scratch, Type, init)                                                                   \
    Type *message = scratch_need(scratch, 1, sizeof(Type));                                        \
    init(message)

#define SET(field, val)                                                                            \
    do {                                                                                           \
        message->has_##field = 1;                                                                  \
        message->field = (val);                                                                    \
    } while (0)

/* Zero is the default of every optional field: not sent. */
#define SET_NONZERO(field, val)                                                                    \
    do {                                                                                           \
        message->field = (val);                                                                    \
        message->has_##field = message->field != 0;                                                \
    } while (0)

#define SET_BYTES(field, ptr, length)                                                              \
    do {                                                                                           \
        message->has_##field = (length) != 0;                                                      \
        message->field.len = (length);                                                             \
        message->field.data = unconst(ptr);                                                        \
    } while (0)

#endif
