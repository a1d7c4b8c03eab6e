/*
 * A ring that carries records from one worker to one consumer thread, without a lock. The access
 * log and the span exporter each have one per worker. A full ring drops the record and counts it.
 *
 * A tenant cannot fill the whole ring (tenant_has_room), so a busy one drops only its own records.
 * The producer counts the bytes of each tenant in each segment of the ring for that.
 *
 * A record starts with its size as a uint32_t, which is a multiple of 8. It never wraps: if it does
 * not fit before the end, a size of 0 skips the rest. `head` and `tail` grow forever and are taken
 * modulo the ring's size. The accesses to `head` are sequentially consistent, so that a consumer
 * can announce its sleep and check the ring once more without missing a record.
 */
#ifndef SKEIN_NODE_PROXY_LOG_RECORD_RING_H
#define SKEIN_NODE_PROXY_LOG_RECORD_RING_H

#include "node/base/tenant.h"
#include "node/proxy/base/shared.h"

enum {
    RECORD_RING_BYTES = 1 << 20,
    RECORD_SEGMENTS = 16,
    RECORD_SEGMENT_BYTES = RECORD_RING_BYTES / RECORD_SEGMENTS,
    RECORD_TENANTS = 256, /* tenants whose hashes agree in so many values count as one */
};

struct record_ring {
    _Alignas(CACHE_LINE) char *bytes; /* RECORD_RING_BYTES, from the ring's owner */
    struct counter dropped;
    uint64_t reserved_at; /* the producer's: where the reserved record starts */
    uint64_t segment;     /* the producer's: where the last record started, in segments */
    uint8_t tenant;       /* the producer's: of the reserved record */
    uint16_t words[RECORD_SEGMENTS][RECORD_TENANTS]; /* the producer's: records, in 8 bytes */
    _Alignas(CACHE_LINE) _Atomic uint64_t head;
    _Alignas(CACHE_LINE) _Atomic uint64_t tail;
    uint64_t known_head; /* the consumer's copy, as of record_ring_refresh */
};

static inline size_t record_ring_round(size_t size)
{
    return (size + 7) / 8 * 8;
}

/* Includes what the consumer has released in the oldest segment. */
static inline size_t record_ring_held(const struct record_ring *ring, uint64_t tail, uint8_t tenant)
{
    size_t words = 0;
    uint64_t oldest = tail / RECORD_SEGMENT_BYTES;
    for (uint64_t i = oldest; i <= ring->segment && i < oldest + RECORD_SEGMENTS; i++) {
        words += ring->words[i % RECORD_SEGMENTS][tenant];
    }
    return 8 * words;
}

/* Producer: returns room for a record of up to `size` bytes, or NULL. */
static inline void *record_ring_reserve(struct record_ring *ring, size_t size, uint64_t tenant)
{
    uint64_t head = atomic_load_explicit(&ring->head, memory_order_relaxed);
    uint64_t tail = atomic_load_explicit(&ring->tail, memory_order_acquire);
    size_t at = head % RECORD_RING_BYTES;
    size_t skip = RECORD_RING_BYTES - at < size ? RECORD_RING_BYTES - at : 0;
    size_t unused = RECORD_RING_BYTES - (size_t)(head - tail);
    ring->tenant = (uint8_t)tenant;
    size_t held = unused < RECORD_RING_BYTES / 2 ? record_ring_held(ring, tail, ring->tenant) : 0;
    if (!tenant_has_room(held, skip + size, unused)) {
        counter_add(&ring->dropped, 1);
        return NULL;
    }
    if (skip != 0) {
        memset(ring->bytes + at, 0, sizeof(uint32_t));
        at = 0;
    }
    ring->reserved_at = head + skip;
    return ring->bytes + at;
}

/* Producer: publishes the reserved record, whose final size this is. */
static inline void record_ring_commit(struct record_ring *ring, size_t size)
{
    while (ring->segment < ring->reserved_at / RECORD_SEGMENT_BYTES) {
        memset(ring->words[++ring->segment % RECORD_SEGMENTS], 0, sizeof(ring->words[0]));
    }
    ring->words[ring->segment % RECORD_SEGMENTS][ring->tenant] += (uint16_t)(size / 8);
    atomic_store_explicit(&ring->head, ring->reserved_at + size, memory_order_seq_cst);
}

/* Consumer: makes the records that are published by now visible. Returns whether there are any. */
static inline bool record_ring_refresh(struct record_ring *ring)
{
    ring->known_head = atomic_load_explicit(&ring->head, memory_order_seq_cst);
    return ring->known_head != atomic_load_explicit(&ring->tail, memory_order_relaxed);
}

/* Consumer: returns the oldest visible record, which it may edit, or NULL. */
static inline void *record_ring_peek(struct record_ring *ring)
{
    uint64_t tail = atomic_load_explicit(&ring->tail, memory_order_relaxed);
    if (tail == ring->known_head) {
        return NULL;
    }
    size_t at = tail % RECORD_RING_BYTES;
    uint32_t size;
    memcpy(&size, ring->bytes + at, sizeof(size));
    if (size == 0) { /* the record that caused the skip follows */
        atomic_store_explicit(&ring->tail, tail + RECORD_RING_BYTES - at, memory_order_release);
        at = 0;
    }
    return ring->bytes + at;
}

/* Consumer: frees the record that record_ring_peek has returned. */
static inline void record_ring_release(struct record_ring *ring, size_t size)
{
    uint64_t tail = atomic_load_explicit(&ring->tail, memory_order_relaxed);
    atomic_store_explicit(&ring->tail, tail + size, memory_order_release);
}

#endif
