/*
 * Sizes the receive windows of HTTP/2 and HTTP/3 streams. See docs/design/memory.md.
 *
 * A window follows the bytes that the stream's consumer takes in one round trip. What exceeds the
 * stream's free size is charged to the worker's budget before the peer learns of it, so the budget
 * holds even if all consumers stall together. A peer keeps credit that it has been given: a window
 * shrinks only as the peer uses it.
 * Pure: time is passed in. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_BASE_RECEIVE_WINDOW_H
#define SKEIN_NODE_PROXY_BASE_RECEIVE_WINDOW_H

#include "node/base/defs.h"

enum {
    RECEIVE_BUDGET_BYTES = 128 << 20,
    RECEIVE_CHARGE_MAX = RECEIVE_BUDGET_BYTES / 8, /* of one stream */
    RECEIVE_WIDE_BYTES = 512 << 10,                /* see receive_account.wide_left */
};

/* One per worker. All zero is an empty budget. */
struct receive_budget {
    uint32_t charged;
};

/* One per connection. The owner sets the first five members, and zeroes the others. */
struct receive_account {
    struct receive_budget *budget;
    /* Returns the connection's shortest round trip, or 0 if it is unknown. It is called at most
     * once a second, and not for small bodies. */
    uint32_t (*measure_round_trip_us)(struct receive_account *account);
    uint32_t initial; /* the window with which a stream begins; it is free of charge */
    /* So many more streams get RECEIVE_WIDE_BYTES free of charge, whatever their rate. They stay
     * fast when the budget is used up, or when a TCP proxy hides the real round trip. */
    uint32_t wide_left;
    uint32_t size_max; /* of a window, if the protocol needs a lower limit; 0: none */
    uint32_t charged;
    uint32_t round_trip_us;
    uint64_t measure_at_ns;
};

/* One per stream. All zero is a window of the initial size. */
struct receive_window {
    uint64_t sample_ns; /* when the current sample of the rate began; 0: none has */
    uint32_t sample_bytes;
    uint32_t wanted; /* the size that the recent rate calls for */
    uint32_t charged;
    bool is_wide;
};

/*
 * Call when the consumer has taken all bytes that have arrived, `taken` of them since the last
 * call. `credit` is what the peer may still send. Returns the credit to add now, which is often 0.
 *
 * With nghttp2, `credit` is nghttp2_session_get_stream_local_window_size, and the result goes to
 * nghttp2_submit_window_update. That also makes up for padding.
 */
size_t receive_window_refill(struct receive_window *window, struct receive_account *account,
                             size_t taken, size_t credit, uint64_t now_ns);

/* Returns the stream's charge. Call when no more bytes can arrive and none wait. Idempotent. */
void receive_window_release(struct receive_window *window, struct receive_account *account);

/* Moves the charge to a window and an account that may outlive the connection, for bytes that still
 * wait. These two are good only for receive_window_release. */
struct receive_window receive_window_detach(struct receive_window *window,
                                            struct receive_account *account,
                                            struct receive_account *ret_account);

#endif
