/*
 * WebSockets over HTTP/2 and HTTP/3 (RFC 8441, RFC 9220). The exchange and the endpoint see an
 * HTTP/1.1 upgrade request without a body. After the endpoint's 101 the stream's DATA frames are
 * the tunnel.
 */
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/http/h1_edit.h"
#include "node/proxy/client/client_stream.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/route/half_close.h"
#include "node/tls/websocket_key.h"

static const char key_name[] = "sec-websocket-key";
static const char accept_name[] = "sec-websocket-accept";

struct stream_websocket {
    struct websocket_key challenge;
    /* Data that arrived before the 101, at most one window. An endpoint that declines the upgrade
     * would read it as another request. */
    struct chunkq early;
};

bool stream_websocket_begin(struct client_stream *stream, struct h2_block *block)
{
    stream->websocket = mem_new(sizeof(*stream->websocket));
    struct websocket_key *challenge = &stream->websocket->challenge;
    if (!websocket_key_generate(challenge)) {
        return false;
    }
    h2_block_field(block, key_name, strlen(key_name), challenge->key, WEBSOCKET_KEY_LEN);
    return true;
}

void stream_websocket_drop_client_key(struct http_message *request)
{
    bool has_own = false; /* which is the last one */
    for (uint32_t i = request->head->field_count; i-- > 0;) {
        struct h1_field *field = &request->head->fields[i];
        if (ascii_equals(request->bytes + field->name.off, field->name.len, key_name)) {
            field->drop = has_own;
            has_own = true;
        }
    }
}

void stream_websocket_free(struct client_stream *stream)
{
    chunkq_clear(&stream->mux->worker->io.chunks, &stream->websocket->early);
    mem_free(stream->websocket);
}

void stream_websocket_buffer(struct client_stream *stream, const char *bytes, size_t len)
{
    chunkq_put(&stream->mux->worker->io.chunks, &stream->websocket->early, bytes, len);
}

bool stream_websocket_check(struct client_side *side, struct http_message *response)
{
    static const char cause[] = "response: the endpoint did not complete the WebSocket handshake";
    const struct client_stream *stream = CONTAINER_OF(side, struct client_stream, side);
    struct h1_head *head = response->head;
    if (head->status >= 300) { /* any 2xx would tell the client that the tunnel is open */
        return true;
    }
    const struct h1_field *accept =
        h1_find_named(head, response->bytes, accept_name, strlen(accept_name));
    if (!head->upgrade || accept == NULL || accept->value.len != WEBSOCKET_ACCEPT_LEN ||
        memcmp(response->bytes + accept->value.off, stream->websocket->challenge.accept,
               WEBSOCKET_ACCEPT_LEN) != 0) {
        access_note(side->exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
        return false;
    }
    h1_drop_named(head, response->bytes, accept_name, strlen(accept_name));
    return true;
}

static void set_timeout(struct client_stream *stream, uint32_t timeout_ms)
{
    stream->client_ms = timeout_ms;
    stream->progress_ms = worker_now(stream->mux->worker);
    client_stream_arm(stream);
}

void stream_websocket_open(struct client_stream *stream)
{
    struct chunkq *early = &stream->websocket->early;
    stream->tunnel = true;
    set_timeout(stream, stream->side.exchange->timeouts.tunnel_ms);
    for (const struct chunk *chunk = early->head; chunk != NULL; chunk = chunk->next) {
        client_stream_data(stream, chunk->bytes + chunk->start, chunk->end - chunk->start);
    }
    chunkq_clear(&stream->mux->worker->io.chunks, early);
    if (stream->request_done) {
        stream_websocket_client_finished(stream);
    }
}

void stream_websocket_client_finished(struct client_stream *stream)
{
    struct exchange *exchange = stream->side.exchange;
    if (stream->tunnel && exchange != NULL) {
        set_timeout(stream,
                    half_closed_tunnel_ms(stream->client_ms, exchange->timeouts.client_fin_ms));
        exchange_client_finished(exchange);
    }
}

void stream_websocket_endpoint_finished(struct client_stream *stream)
{
    uint32_t fin_ms = stream->side.exchange->timeouts.server_fin_ms;
    set_timeout(stream, half_closed_tunnel_ms(stream->client_ms, fin_ms));
}
