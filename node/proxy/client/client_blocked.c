/*
 * Ends the requests and connections of clients that a ban or Settings.denyFrom now covers, and
 * the requests of sessions that have signed out.
 */
#include "node/proxy/auth/auth.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/worker/blocked_clients.h"

enum reason client_conn_block_reason(struct worker *worker, const struct client_conn *conn)
{
    return peer_block_reason(worker, &conn->addr, conn->acceptor->table,
                             conn->tls != NULL ? conn->tls->server_name : NULL);
}

static void end_if_blocked(struct exchange *exchange, const struct addr *peer)
{
    enum reason reason = exchange != NULL
                             ? client_address_check(exchange, peer, exchange->host, exchange->rule)
                             : REASON_NONE;
    if (reason != REASON_NONE) {
        exchange_answer(exchange, reason);
    } else if (exchange != NULL && auth_is_signed_out(exchange)) {
        exchange_answer(exchange, REASON_UNAUTHORIZED);
    }
}

bool client_mux_end_blocked(struct client_mux *mux)
{
    bool had_calls = false;
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        had_calls |= at->side.exchange != NULL && at->side.exchange->grpc;
        end_if_blocked(at->side.exchange, &mux->conn->addr);
    }
    return had_calls;
}

void client_end_blocked(struct client_conn *conn)
{
    struct client *client = client_of_conn(conn);
    struct worker *worker = client->sock.worker;
    /* A noted connection comes from another node, and carries the requests of many clients. */
    enum reason reason = client->noted ? REASON_NONE : client_conn_block_reason(worker, conn);
    if (client->state == CLIENT_H2) {
        if (client_mux_end_blocked(&client->h2->mux) && reason != REASON_NONE) {
            h2_push(client);
            sock_push(&client->sock);
        }
    } else {
        end_if_blocked(client->side.exchange, &conn->addr);
    }
    if (reason != REASON_NONE && client->state != CLIENT_CLOSED) {
        (void)count_block(worker, reason);
        io_reset_on_close(client->sock.fd);
        client_give_up(client, reason == REASON_BANNED ? SHAKE_BANNED : SHAKE_DENIED);
        client_lost(client);
    }
}
