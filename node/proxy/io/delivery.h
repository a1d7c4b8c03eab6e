/*
 * Measures how much of a TCP connection's output the peer has acknowledged.
 *
 * A successful send says little: the kernel holds megabytes, and reports room only after a third of
 * them has left. It also discards them if input arrives after the close. So timeouts, drains and
 * closes use this measure. It costs system calls, which an ordinary request must not make.
 * See docs/design/io.md. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_IO_DELIVERY_H
#define SKEIN_NODE_PROXY_IO_DELIVERY_H

#include "node/base/defs.h"

enum {
    /* So little output leaves in the first flight, and is not worth measuring before a close. */
    DELIVERY_SMALL_BYTES = 16384,
};

struct delivery {
    uint64_t delivered;   /* acknowledged bytes; this count never falls */
    uint64_t undelivered; /* in our queues and the kernel's; 0 once the connection is reset */
    uint64_t progress_ms; /* when `delivered` last rose; 0: not since the previous measurement */
};

/* `written` counts all bytes that the kernel has taken, and `queued` those that the caller still
 * holds. `mark` is 0 at first, and carries the count from one measurement to the next. */
struct delivery delivery_measure(int fd, uint64_t written, uint64_t queued, uint32_t *mark,
                                 uint64_t now_ms);

/* No event reports an acknowledgement, so a connection that waits for one polls. Returns the time
 * until its next measurement, or 0 if the peer has made no progress for limit_ms. */
uint64_t delivery_wait_ms(uint64_t progress_ms, uint32_t limit_ms, uint64_t now_ms);

enum { CLIENT_WINDOW_MAX = 32 << 20 };

/* A client reports its reading only when it has made room for many bytes. This is the longest
 * silence that is allowed while it reads them: with the default timeout, it must read 15 kB/s. */
static inline uint64_t delivery_reading_ms(uint32_t timeout_ms, uint64_t bytes)
{
    const uint64_t bytes_per_timeout = 450000;
    return timeout_ms * MAX(bytes, bytes_per_timeout) / bytes_per_timeout;
}

#endif
