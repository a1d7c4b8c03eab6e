/*
 * A non-blocking connection of a scripted client or endpoint, and the bodies that it carries.
 *
 * Every byte of a body names its request, so a byte in the wrong message is noticed.
 */
#ifndef SKEIN_TESTS_FUZZ_SCENARIO_CONDUIT_H
#define SKEIN_TESTS_FUZZ_SCENARIO_CONDUIT_H

#include "node/base/buf.h"

#include <sys/types.h>

/* The node itself never responds with these statuses. */
enum { STATUS_SERVED = 299, STATUS_FAILED = 599, RESPONSE_BYTES = 8 };

struct conduit {
    bool is_open;
    bool half_closes, is_half_closed; /* the first takes effect when `out` is empty */
    int fd;
    struct buf out;
};

void conduit_open(struct conduit *conduit, int fd);
void conduit_reset(struct conduit *conduit);

/* Sends from `out`. Returns true after progress. */
bool conduit_send(struct conduit *conduit);

/* Returns the number of bytes, 0 at the end of the connection, or -1 if nothing has arrived. */
ssize_t conduit_receive(struct conduit *conduit, const char *receiver, const char **ret_bytes);

/* Appends a part of a body to `out`. */
void conduit_put_body(struct conduit *conduit, unsigned id, size_t len, bool is_chunk);

static inline char body_byte(unsigned id)
{
    return (char)('0' + id);
}

/* Asserts that all bytes belong to this request. */
void body_check(unsigned id, const void *bytes, size_t len);

#endif
