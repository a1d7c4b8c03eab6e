/*
 * Follows the rate of a connection, and sets TCP_NOTSENT_LOWAT by it; see unsent.h.
 */
#include "node/proxy/io/unsent.h"

#include "node/proxy/io/io_loop.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>

enum {
    SAMPLE_MS = 100,
    LIMIT_MIN = 16 << 10,
    FAST_BYTES = 64 << 10,
    BATCH_LARGE = 256 << 10, /* a wake-up costs little beside the encryption of this much */
    BATCH_MAX = 4 << 20,
};

/* The rate rises immediately, and falls by at most half per sample. */
static void sample_rate(struct send_rate *rate, uint64_t position, uint64_t now_ms)
{
    uint64_t elapsed_ms = now_ms - rate->since_ms;
    uint64_t moved = position - MIN(position, rate->position);
    uint64_t bytes = MIN(moved * SAMPLE_MS / MAX(elapsed_ms, (uint64_t)SAMPLE_MS), UINT32_MAX);
    if (elapsed_ms >= SAMPLE_MS) {
        rate->bytes >>= MIN(elapsed_ms / SAMPLE_MS, (uint64_t)31);
        rate->since_ms = now_ms;
        rate->position = position;
    }
    rate->bytes = MAX(rate->bytes, (uint32_t)bytes);
}

static uint32_t bytes_in(const struct send_rate *rate, uint32_t ms)
{
    return rate->bytes / SAMPLE_MS * ms;
}

/* The kernel refuses writes from `bytes` on, and reports room below half of it. 0 restores the
 * system's default. */
static bool set_kernel_limit(int fd, uint32_t bytes)
{
    return setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){(int)bytes}, sizeof(int)) == 0;
}

void unsent_limit_update(struct unsent_limit *limit, int fd, uint64_t written, uint32_t bytes_max,
                         uint64_t now_ms)
{
    if (written < LIMIT_MIN) {
        return;
    }
    sample_rate(&limit->rate, written, now_ms);
    uint32_t wanted = bytes_in(&limit->rate, 10);
    if (wanted > FAST_BYTES) {
        wanted *= 2; /* saves wake-ups; the path itself holds much more at this rate */
    }
    uint32_t bytes = LIMIT_MIN;
    while (bytes < bytes_max && bytes < wanted) {
        bytes *= 2;
    }
    if (bytes != limit->bytes) {
        limit->bytes = bytes;
        (void)set_kernel_limit(fd, bytes); /* on failure the kernel only holds more */
    }
}

static uint32_t batch_bytes(const struct send_rate *rate)
{
    uint32_t bytes = MIN(bytes_in(rate, 100), (uint32_t)BATCH_LARGE);
    bytes = MAX(bytes, bytes_in(rate, 20));
    bytes = MIN(bytes, (uint32_t)BATCH_MAX);
    return MAX(bytes, (uint32_t)UNSENT_BATCH_MIN);
}

/* What keeps the path busy until the worker has written the next batch. */
static uint32_t reserve_bytes(const struct send_rate *rate)
{
    uint32_t bytes = MIN(bytes_in(rate, 10), (uint32_t)BATCH_MAX / 2);
    return MAX(bytes, (uint32_t)LIMIT_MIN / 2);
}

static uint64_t unsent_bytes(const struct sock *sock)
{
    int count = 0;
    if (ioctl(sock->fd, SIOCOUTQNSD, &count) != 0) {
        return 0;
    }
    return MIN((uint64_t)count, sock->sent);
}

bool unsent_batch_begin(struct unsent_batch *batch, struct sock *sock)
{
    if (sock->writing) {
        sock_want_drain(sock);
        return false;
    }
    uint64_t now_ms = io_loop_of(sock->worker)->now_ms;
    uint64_t unsent = unsent_bytes(sock);
    sample_rate(&batch->rate, sock->sent - unsent, now_ms);
    uint32_t reserve = reserve_bytes(&batch->rate);
    if (batch->is_waiting) {
        /* The event may also be a reset, which only a write reveals. */
        batch->is_waiting = false;
        (void)set_kernel_limit(sock->fd, 0); /* on failure the batch waits in the socket's queue */
    } else if (unsent > reserve && set_kernel_limit(sock->fd, 2 * reserve)) {
        batch->is_waiting = true;
        sock_wait_for_room(sock);
        return false;
    }
    batch->end = sock->sent + sock_waiting(sock) + batch_bytes(&batch->rate);
    batch->expires_ms = now_ms + SAMPLE_MS;
    return true;
}
