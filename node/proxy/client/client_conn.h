/*
 * What every HTTP client connection has, whether it runs over TCP or QUIC, and the operations on
 * all connections of a worker. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CLIENT_CLIENT_CONN_H
#define SKEIN_NODE_PROXY_CLIENT_CLIENT_CONN_H

#include "node/proxy/base/ops_check.h"
#include "node/proxy/exchange/exchange.h"
#include "node/proxy/log/tls_info.h"

/* An idle connection keeps this, so its size counts. */
struct client_conn {
    const struct client_conn_ops *ops;
    struct client_conn *prev; /* utlist: the worker's */
    struct client_conn *next;
    struct acceptor *acceptor;
    struct client_tls *tls;      /* NULL: plaintext */
    struct limiter_place *place; /* among the connections of this address */
    struct binding_list bindings;
    uint32_t opened_ms; /* the low bits of worker_now */
    struct addr addr;   /* the peer's, or what its PROXY header says */
    struct fwd_peer peer;
};

/* These may close their own connection, and no other. */
struct client_conn_ops {
    /* Begins a graceful shutdown, because the worker drains or else the listener has closed. */
    void (*drain)(struct client_conn *conn, bool listener_closed);
    /* Closes immediately, because the worker stops. */
    void (*abort)(struct client_conn *conn);
    /* Adds the connection, or its streams, to what load shedding may end. */
    void (*list_holders)(struct client_conn *conn, enum overload_resource resource,
                         struct holder_list *list);
    /* When the oldest exchange that is sending a response began; UINT64_MAX if there is none. */
    uint64_t (*oldest_response_ms)(const struct client_conn *conn);
    /* Ends the requests of blocked clients, and closes the connection if its peer is one. */
    void (*end_blocked)(struct client_conn *conn);
};

/* Registers and counts a connection whose ops and acceptor are set. */
void client_conn_open(struct worker *worker, struct client_conn *conn);
/* The reverse. It also releases the place and the bindings. */
void client_conn_close(struct worker *worker, struct client_conn *conn);

/* Busy connections close after their responses, idle ones now or after a grace period for one more
 * request. */
void client_conns_drain(struct worker *worker);
void client_conns_abort(struct worker *worker);
void client_conns_list_holders(struct worker *worker, enum overload_resource resource,
                               struct holder_list *list);

/* Whether a ban or Settings.denyFrom ends the whole connection; see peer_block_reason. */
enum reason client_conn_block_reason(struct worker *worker, const struct client_conn *conn);

/* For oldest_response_ms. `exchange` may be NULL. */
static inline uint64_t exchange_response_since_ms(const struct exchange *exchange)
{
    return exchange != NULL && exchange->response_begun ? exchange->start_ns / 1000000 : UINT64_MAX;
}

#endif
