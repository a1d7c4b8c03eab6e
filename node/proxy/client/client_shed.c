/*
 * HTTP connections and streams as load shedding sees them (worker/overload.h): their state, and how
 * each is ended.
 */
#include "node/proxy/client/h2_int.h"
#include "node/proxy/exchange/client_address.h"

enum {
    NS_PER_MS = 1000000,
    BODY_BYTES_PER_MS_MIN = 1, /* a request body with a lower average rate counts as stalled */
};

static void shed_stream(const struct holder *holder)
{
    const struct client_mux *mux = holder->owner;
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        if ((int32_t)at->id == holder->stream_id && at->side.exchange != NULL) {
            exchange_answer(at->side.exchange, REASON_OVERLOAD);
            return;
        }
    }
}

void client_mux_shed_requests(struct client_mux *mux)
{
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        if (at->side.exchange != NULL) {
            exchange_answer(at->side.exchange, REASON_OVERLOAD);
        }
    }
}

/* Sends 503 for unanswered requests, as far as the socket takes it, and closes immediately. */
static void shed_connection(const struct holder *holder)
{
    struct client *client = holder->owner;
    if (client->state == CLIENT_H2) {
        client_mux_shed_requests(&client->h2->mux);
        h2_refuse_streams(client);
        h2_push(client);
    } else if (client->side.exchange != NULL) {
        client->keep = false;
        exchange_answer(client->side.exchange, REASON_OVERLOAD);
    }
    if (client->state != CLIENT_CLOSED) {
        sock_push(&client->sock);
        client_give_up(client, SHAKE_LIMIT);
        client_lost(client);
    }
}

/* paused: the endpoint is the one that delays the request body. */
static enum holder_state exchange_state(const struct exchange *exchange, bool paused)
{
    uint64_t due_ms = exchange->start_ns / NS_PER_MS + exchange->bytes_in / BODY_BYTES_PER_MS_MIN;
    bool uploading = !exchange->request_done && !exchange->response_begun && !paused;
    /* The first kilobyte earns no time, so that a small, incomplete body counts from the start. */
    bool slow = exchange->bytes_in < 1024 || due_ms < worker_now(exchange->worker);
    return uploading && slow ? HOLDER_STALLED : HOLDER_ACTIVE;
}

static enum holder_state stream_state(const struct client_stream *stream)
{
    if (stream->side.exchange != NULL) {
        return exchange_state(stream->side.exchange, stream->held);
    }
    return stream->heading || stream->discarding ? HOLDER_STALLED : HOLDER_ACTIVE;
}

static void list_streams(struct client_mux *mux, struct holder_list *list)
{
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        if (at->side.exchange != NULL) {
            const struct holder holder = {.shed = shed_stream,
                                          .owner = mux,
                                          .stream_id = (int32_t)at->id,
                                          .state = stream_state(at),
                                          .tenant = exchange_tenant(at->side.exchange),
                                          .since_ms = at->start_ns / NS_PER_MS};
            holder_list_add(list, client_address_of_settings(at->side.exchange), &holder);
        }
    }
}

static uint64_t sole_tenant(const struct client_mux *mux)
{
    uint64_t sole = 0;
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        uint64_t tenant = at->side.exchange != NULL ? exchange_tenant(at->side.exchange) : 0;
        if (sole != 0 && tenant != 0 && tenant != sole) {
            return 0;
        }
        sole |= tenant;
    }
    return sole;
}

void client_mux_list_holders(struct client_mux *mux, enum overload_resource resource,
                             struct holder holder, struct holder_list *list)
{
    /* The connection that is asking for room must not be closed under its library's callback. */
    if (resource == OVERLOAD_DESCRIPTORS && (mux->exchanges > 1 || mux->inside)) {
        list_streams(mux, list);
        return;
    }
    if (mux->streams != NULL) {
        holder.state = HOLDER_IDLE;
        holder.tenant = sole_tenant(mux);
        holder.since_ms = mux->streams->start_ns / NS_PER_MS;
    }
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        enum holder_state state = stream_state(at);
        holder.state = MAX(holder.state, state);
    }
    holder_list_add(list, &mux->conn->addr, &holder);
}

void client_list_holders(struct client_conn *conn, enum overload_resource resource,
                         struct holder_list *list)
{
    if (resource == OVERLOAD_HANDSHAKES && (conn->tls == NULL || !conn->tls->counted)) {
        return;
    }
    struct client *client = client_of_conn(conn);
    const struct exchange *exchange = client->side.exchange;
    struct holder holder = {
        .shed = shed_connection, .owner = client, .since_ms = client->start_ns / NS_PER_MS};
    if (exchange != NULL) {
        holder.state = exchange_state(exchange, client->held);
        holder.tenant = exchange_tenant(exchange);
    } else if (client_is_receiving(client)) {
        holder.state = HOLDER_ACTIVE;
    } else if (client->state == CLIENT_HEAD) {
        holder.state = HOLDER_STALLED;
    } else {
        holder.state = client->start_ns == 0 ? HOLDER_SILENT : HOLDER_IDLE;
        holder.since_ms =
            client->state == CLIENT_H2 ? client->h2->mux.since_ms : client->progress_ms;
    }
    if (client->state == CLIENT_H2) {
        client_mux_list_holders(&client->h2->mux, resource, holder, list);
    } else {
        holder_list_add(list, exchange != NULL ? client_address_of_settings(exchange) : &conn->addr,
                        &holder);
    }
}
