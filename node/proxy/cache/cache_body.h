/*
 * The body of a stored response. One worker writes it. If its length is known from the start, all
 * workers may read it meanwhile; otherwise they need cache_stream.h until it is complete.
 *
 * A large body is a range of a file in memory, from which the kernel sends it without a copy.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_BODY_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_BODY_H

#include "node/proxy/api/proxy_policy.h"
#include "node/proxy/base/shared.h"
#include "node/proxy/cache/cache_wait.h"

struct cache_space;

struct cache_body {
    struct refcnt refs;
    int file; /* -1: the body is in `bytes` */
    struct cache_space *space;
    char *bytes;
    uint64_t file_offset;
    _Atomic uint64_t
        length;        /* CACHE_LENGTH_UNKNOWN until it is complete, if it was not announced */
    uint64_t capacity; /* counted against the quota */
    uint64_t limit;
    _Atomic uint64_t filled;
    _Atomic int64_t pins;     /* see cache_store.c */
    _Atomic uint32_t changes; /* counts the calls of cache_body_notify */
    _Atomic bool has_failed;
    _Atomic uint64_t encode_after_ms[PROXY_CODINGS];
    _Atomic(struct cache_body *) encoded[PROXY_CODINGS]; /* complete; owned */
    struct cache_waiter *waiters;
    struct cache_stream *stream; /* may be NULL */
};

/* Returns one reference, or NULL if there is no room. `length` is at most `limit`, or unknown. */
struct cache_body *cache_body_new(struct cache_space *space, uint64_t length, uint64_t limit);
void cache_body_ref(struct cache_body *body);
void cache_body_unref(struct cache_body *body); /* NULL is accepted */

/* Returns false, and adds nothing, above the limit or if there is no room. */
MUST_CHECK bool cache_body_append(struct cache_body *body, const char *bytes, size_t len);
/* Sets the length, if that was unknown. */
void cache_body_finish(struct cache_body *body);
void cache_body_fail(struct cache_body *body);

/* Returns an empty body for a compressed copy, or NULL. Only one is begun each second, so neither a
 * crowd nor a stalled client matters. The body takes a complete copy, and keeps the first. */
struct cache_body *cache_body_begin_encoded(struct cache_body *body, enum proxy_coding coding,
                                            uint64_t now_ms);
void cache_body_keep_encoded(struct cache_body *body, enum proxy_coding coding,
                             struct cache_body *encoded);

/* Wakes the waiter once body->changes differs from `seen`, which the caller has read before the
 * state that made it wait. */
void cache_body_wait(struct cache_body *body, uint32_t seen, struct cache_waiter *waiter);
void cache_body_notify(struct cache_body *body);

/* Returns bytes that are filled, in `scratch` if they are in the file. NULL: the read failed. */
const char *cache_body_read(const struct cache_body *body, uint64_t offset, size_t len,
                            char *scratch);

#endif
