/*
 * An EndpointDrain drains the Endpoint of the same name. It is an object of its own so that no
 * write of the Endpoint, not even a concurrent one, can undo it.
 *
 * Version 0.2 does not read that kind. The stored form of a drained Endpoint therefore ends with a
 * mark, which 0.2 reads as `state: Drain` and which later versions skip. Pure.
 */
#ifndef SKEIN_PROTO_COMPAT_ENDPOINT_DRAIN_H
#define SKEIN_PROTO_COMPAT_ENDPOINT_DRAIN_H

#include "proto/object.h"

/* Whether the names of this kind have the form BACKEND/ADDRESS. */
static inline bool kind_is_named_by_endpoint(const struct kind *kind)
{
    return kind->descriptor == &skein__endpoint__descriptor ||
           kind->descriptor == &skein__endpoint_drain__descriptor;
}

/* Appends the mark to the packed form of an Endpoint, unless its own state stops new requests. */
void drain_mark_append(const Skein__Endpoint *endpoint, uint8_t **bytes, size_t *len);

/* The length of a stored Endpoint without its mark. */
size_t drain_mark_skip(const uint8_t *bytes, size_t len);

#endif
