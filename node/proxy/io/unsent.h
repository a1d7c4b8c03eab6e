/*
 * Limits the bytes that the kernel holds but has not sent yet, so that a writer follows its peer's
 * pace. See docs/design/io.md. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_IO_UNSENT_H
#define SKEIN_NODE_PROXY_IO_UNSENT_H

#include "node/proxy/io/sock.h"

enum { UNSENT_BATCH_MIN = 64 << 10 };

/* Each of these structs starts zeroed. */
struct send_rate {
    uint64_t since_ms; /* the current sample began */
    uint64_t position; /* of the output at that time */
    uint32_t bytes;    /* per 100 ms */
};

/* For a writer that continues until the kernel refuses. */
struct unsent_limit {
    struct send_rate rate;
    uint32_t bytes;
};

/* Call between writes. It makes a system call only when the limit changes. bytes_max is a
 * power of two. */
void unsent_limit_update(struct unsent_limit *limit, int fd, uint64_t written, uint32_t bytes_max,
                         uint64_t now_ms);

/* For a writer that chooses what to send as late as it can. It writes one batch, which the kernel
 * takes whole, and then sleeps until little of that is left. */
struct unsent_batch {
    struct send_rate rate;
    uint64_t end;        /* a position in the socket's output */
    uint64_t expires_ms; /* the peer may have become slower by then */
    bool is_waiting;
};

/* Begins a batch and returns true, or arranges for on_drain when it is time for one. */
bool unsent_batch_begin(struct unsent_batch *batch, struct sock *sock);

/* Whether further output needs a new batch. `position` includes queued output. */
static inline bool unsent_batch_is_over(struct unsent_batch *batch, uint64_t position,
                                        uint64_t now_ms)
{
    if (UNLIKELY(now_ms >= batch->expires_ms)) {
        uint64_t end = position + UNSENT_BATCH_MIN;
        batch->end = batch->expires_ms == 0 ? end : MIN(batch->end, end);
        batch->expires_ms = UINT64_MAX;
    }
    return position >= batch->end;
}

static inline void unsent_batch_end(struct unsent_batch *batch)
{
    batch->end = 0;
}

#endif
