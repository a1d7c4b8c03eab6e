/*
 * Asks the kernel what has become of a connection's output; see delivery.h.
 */
#include "node/proxy/io/delivery.h"

#include "node/proxy/io/socket.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

enum {
    POLL_MIN_MS = 100,
    POLL_MAX_MS = 2000,
};

/* The kernel counts a FIN as one byte. */
static bool awaits_fin_ack(uint8_t state)
{
    return state == TCP_FIN_WAIT1 || state == TCP_CLOSING || state == TCP_LAST_ACK;
}

/* A peer with a closed window acknowledges probes. Those carry no data, so its last progress was at
 * most one round trip after the last data left. */
static uint32_t progress_age_ms(const struct tcp_info *info)
{
    uint32_t sent_ms = info->tcpi_unacked == 0 ? info->tcpi_last_data_sent : 0;
    return MAX(info->tcpi_last_ack_recv, sent_ms - MIN(sent_ms, info->tcpi_rtt / 1000));
}

struct delivery delivery_measure(int fd, uint64_t written, uint64_t queued, uint32_t *mark,
                                 uint64_t now_ms)
{
    struct delivery result = {.delivered = written, .undelivered = queued};
    if (*mark == (uint32_t)written) {
        return result;
    }
    uint64_t in_kernel = io_unacknowledged(fd);
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) {
        in_kernel = 0; /* a Unix socket puts its output into the peer's queue */
    }
    in_kernel -= in_kernel != 0 && awaits_fin_ack(info.tcpi_state);
    in_kernel = MIN(in_kernel, written); /* `written` may lack a PROXY header or a handshake */
    result.delivered -= in_kernel;
    result.undelivered = info.tcpi_state == TCP_CLOSE ? 0 : queued + in_kernel;
    if (*mark != (uint32_t)result.delivered) {
        *mark = (uint32_t)result.delivered;
        result.progress_ms = now_ms - MIN((uint64_t)progress_age_ms(&info), now_ms);
    }
    return result;
}

uint64_t delivery_wait_ms(uint64_t progress_ms, uint32_t limit_ms, uint64_t now_ms)
{
    uint64_t silent_ms = now_ms - MIN(progress_ms, now_ms);
    if (silent_ms >= limit_ms) {
        return 0;
    }
    return MIN(MIN(silent_ms + POLL_MIN_MS, (uint64_t)POLL_MAX_MS), limit_ms - silent_ms);
}
