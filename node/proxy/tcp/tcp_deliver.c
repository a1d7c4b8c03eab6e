/*
 * Keeps a relayed connection open after its end, until its output is delivered. A reset would
 * discard that output, and so would a close if the client sends anything afterwards.
 */
#include "node/proxy/io/socket.h"
#include "node/proxy/tcp/tcp.h"

enum {
    DISCARDS_PER_EVENT = 4,
    /* An HTTP/2 client fails if it is reset while it reads, because it also sends frames then. */
    FORWARDED_LINGER_MS = 2000,
};

/* An endpoint that is about to be reset needs no more data, and a short upload is not worth holding
 * its connection slot for. */
static bool has_undelivered(struct tcp *tcp)
{
    return tcp_flow_undelivered(tcp, &tcp->down) != 0 ||
           (!tcp->reset && tcp->up.bytes > DELIVERY_SMALL_BYTES &&
            tcp_flow_undelivered(tcp, &tcp->up) != 0);
}

/* The last bytes of a flow wait in the kernel for the FIN. A FIN before a reset would make
 * incomplete data look complete, so they leave without one then. */
static void push_end(const struct tcp *tcp, const struct tcp_flow *flow)
{
    if (tcp->reset) {
        io_set_nodelay(flow->to->fd);
    } else if (flow->done && !flow->to->shut) {
        flow->to->shut = true;
        io_shutdown_write(flow->to->fd);
    }
}

void tcp_finish(struct tcp *tcp, enum exchange_end why)
{
    bool is_small = MAX(tcp->up.bytes, tcp->down.bytes) <= DELIVERY_SMALL_BYTES;
    bool is_clean = tcp->up.done && tcp->down.done && !tcp->reset;
    if (why == EXCHANGE_END_CLIENT || (is_small && is_clean && !tcp->worker->parting) ||
        !has_undelivered(tcp)) {
        tcp_end(tcp, why);
        return;
    }
    tcp->state = TCP_DELIVERING;
    tcp->why = why;
    tcp->active_ms = worker_now(tcp->worker);
    push_end(tcp, &tcp->up);
    push_end(tcp, &tcp->down);
    tcp_flow_drop(tcp, &tcp->up);
    tcp_deliver(tcp);
}

/* A client may not read before it has sent all that it has. */
static void discard_input(const struct tcp *tcp)
{
    for (int i = 0; i < DISCARDS_PER_EVENT && !tcp->up.ended; i++) {
        if (io_recv(tcp->client.fd, tcp->worker->io.scratch, WORKER_SCRATCH_BYTES) <= 0) {
            break;
        }
    }
}

void tcp_deliver(struct tcp *tcp)
{
    discard_input(tcp);
    if (!tcp_flow_flush(tcp, &tcp->down)) {
        tcp_end(tcp, tcp->why);
        return;
    }
    bool is_pending = has_undelivered(tcp);
    uint32_t limit_ms = 0;
    if (is_pending) {
        limit_ms = MIN(tcp->timeouts.tunnel_ms, worker_defaults(tcp->worker)->timeouts.client_ms);
    } else if (tcp->forwarded && !tcp->up.ended && !tcp->client.fin) {
        limit_ms = FORWARDED_LINGER_MS;
    }
    uint64_t wait_ms = delivery_wait_ms(tcp->active_ms, limit_ms, worker_now(tcp->worker));
    if (wait_ms != 0) {
        worker_deadline(tcp->worker, &tcp->timer, wait_ms);
    } else {
        tcp_end(tcp, is_pending && tcp->why == EXCHANGE_END_NONE ? EXCHANGE_END_TIME : tcp->why);
    }
}
