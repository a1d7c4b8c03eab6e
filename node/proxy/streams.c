/*
 * A stream is a TCP connection, a tunnel, or a response whose body is still being sent.
 */
#include "node/proxy/streams.h"

#include "node/proxy/client/client_conn.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/worker/proxy_int.h"

void streams_survey(struct worker *worker)
{
    if (!worker->parting) {
        return;
    }
    uint64_t oldest_ms = worker->tcps != NULL ? worker->tcps->accepted_ms : UINT64_MAX;
    for (const struct client_conn *conn = worker->clients; conn != NULL; conn = conn->next) {
        uint64_t since_ms = conn->ops->oldest_response_ms(conn);
        oldest_ms = MIN(oldest_ms, since_ms);
    }
    counter_set(&worker->stats.oldest_stream_ms, oldest_ms);
}

bool proxy_has_stream_since(const struct proxy *proxy, uint64_t since_ms)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        uint64_t oldest_ms = counter_read(&proxy->workers[i]->stats.oldest_stream_ms);
        if (oldest_ms != 0 && oldest_ms <= since_ms) {
            return true;
        }
    }
    return false;
}
