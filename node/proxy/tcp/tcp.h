/*
 * TCP connections of TcpRoutes: one accepted socket, one to an endpoint, and the bytes between.
 *
 *   state      event                                            next
 *   HANDSHAKE  see tcp_int.h                              WAITING, else GONE
 *   WAITING    a place at an endpoint                           CONNECTING
 *   WAITING    none, queue full or late; client gone            GONE
 *   CONNECTING connected                                        OPEN
 *   CONNECTING refused, late: another endpoint may be tried     WAITING, else GONE
 *   OPEN       both directions ended; reset; silence too long   GONE
 *   OPEN       the first two, with undelivered output           DELIVERING
 *   DELIVERING output delivered, or its receiver stalls         GONE
 *
 * The endpoint is connected to at once, so a server may speak first; what the client sends before
 * that stays in the kernel but for a few kilobytes that are held, so a connect that fails is
 * repeated elsewhere without loss. An end of
 * one direction is passed on and the other goes on. A reset of one side is a reset for the other.
 *
 * A flow is one direction. Bytes are read into the worker's scratch and sent at once; what the sink
 * does not take is held in one chunk, and nothing more is read until it is gone. A flow that moves
 * much goes through a pipe inside the kernel (splice.h).
 *
 * Sockets are watched edge-triggered (poller.h). Options that matter only to connections that
 * last are set when one does: TCP_NODELAY before the second small send, keepalive at the first look
 * at its time limit.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TCP_TCP_H
#define SKEIN_NODE_PROXY_TCP_TCP_H

#include "node/proxy/base/hop_header.h"
#include "node/proxy/exchange/exchange.h"
#include "node/proxy/io/poller.h"
#include "node/proxy/io/splice.h"
#include "node/proxy/io/unsent.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/worker/handshake_queue.h"

struct client_tls;
struct limiter_place;
struct rate_usage;
struct tcp_tls;
struct tls_accept;
struct tls_engine;

enum tcp_state {
    TCP_GONE = 0,
    TCP_HANDSHAKE,
    TCP_WAITING,
    TCP_CONNECTING,
    TCP_OPEN,
    TCP_DELIVERING,
};

/* One of the two sockets. */
struct tcp_side {
    struct poller_item item;
    int fd; /* -1: none */
    bool watched : 1;
    bool waits_for_room : 1; /* room is told as well */
    bool readable : 1;       /* as far as is known */
    bool fin : 1;            /* the peer's end of sending has arrived: behind what can be read */
    bool urgent : 1;         /* urgent data makes short reads mean nothing */
    bool failed : 1;         /* an error waits in the socket */
    bool nodelay : 1;        /* TCP_NODELAY is set */
    bool sent : 1;           /* something was */
    bool shut : 1;           /* we sent our end */
};

struct tcp_flow {
    struct tcp_side *from;
    struct tcp_side *to;
    struct chunk *held;       /* read, but not taken by the sink */
    struct splice_pipe *pipe; /* NULL: bytes are copied */
    uint64_t bytes;           /* that the sink took */
    uint64_t counted;         /* of them, in the counters */
    uint64_t extra;           /* what TLS adds to those that are to be sent: not counted */
    uint64_t extra_sent;      /* the same, of those that the sink took */
    uint32_t delivery_mark;
    uint32_t streak; /* bytes moved in large pieces without a small one between */
    bool full : 1;   /* the sink takes nothing now */
    bool ended : 1;  /* nothing more comes from the source */
    bool done : 1;   /* and that was passed on, or the sink is of no use */
};

struct tcp {
    struct tcp_side client;
    struct tcp_side upstream;
    struct tcp_flow up;         /* client to endpoint */
    struct tcp_flow down;       /* endpoint to client */
    struct unsent_limit unsent; /* toward the client of a forwarded connection */
    struct worker *worker;
    struct tcp *prev; /* utlist: the worker's */
    struct tcp *next;
    enum tcp_state state;
    bool reset : 1;     /* close with a reset */
    bool logged : 1;    /* wanted in the access log */
    bool settled : 1;   /* what lasts has its options */
    bool through : 1;   /* by the Passthrough or Stream rule of its server name */
    bool here : 1;      /* served by this node, whoever owns it (tcp_int.h) */
    bool again : 1;     /* it has waited for that (park.h) */
    bool forwarded : 1; /* on its way to another node */
    bool truncated : 1; /* the TLS client ended without close_notify */
    uint8_t flights_acknowledged;
    uint16_t endpoint_port; /* of the latest attempt */

    const struct acceptor *acceptor; /* it came by */
    struct tcp_rule *rule;           /* a reference; keeps route and backend */
    uint64_t generation;             /* in which rule was matched; see struct place_ask */
    uint64_t crash_subject;          /* of the rule */
    struct backend *backend;         /* of the rule */
    struct endpoint *endpoint;       /* a reference, while there is one */
    struct tcp_tls *tls;             /* with it (tcp_int.h); NULL: in clear */
    struct tls_engine *hop_tls;      /* owned; with the node that forwarded it, or NULL */
    struct client_tls *client_tls;   /* owned with its engine; inside hop_tls if both are set */
    struct proxy_timeouts timeouts;
    struct wheel_entry timer;
    struct in_flight_mark awaited;
    uint64_t accepted_ms;
    uint64_t active_ms; /* the last time that bytes moved */
    struct task end;    /* frees it */

    struct limiter_place *client_slot; /* of the limit per client in Settings */
    struct rate_usage *usage;          /* owned; NULL: the rule has no limits */
    struct attempt attempt;
    enum reason failure;   /* of the last try */
    enum exchange_end why; /* it ended */
    struct waiter waiter;
    struct response_watch watch;    /* from the connect to the endpoint's first byte */
    struct handshake_ticket ticket; /* for worker->tcp_hellos */
    uint64_t hash;                  /* BALANCE_HASH: of the client */

    char *server_name; /* owned; NULL: none, or nobody wants it */
    struct addr peer;  /* the client, or what its PROXY header says */
    struct addr local; /* where it connected to; unset: ask the socket */
    uint64_t start_ns; /* this and the next two only with an access log */
    uint64_t sent_ns;
    uint64_t connected_ns;
};

/* Whether a ban or Settings.denyFrom covers the client; see blocked_clients.h. */
enum reason tcp_block_reason(const struct tcp *tcp);

/* Who connected, and where. */
struct tcp_origin {
    const struct acceptor *acceptor;
    int fd;
    const struct addr *peer;
    const struct addr *local;        /* NULL: ask the socket */
    const char *server_name;         /* of its ClientHello; NULL or "": none */
    struct tls_engine *hop_tls;      /* taken; with the node that forwarded it, or NULL */
    bool here;                       /* served by this node, whoever owns it */
    bool again;                      /* it has waited for that */
    const struct tls_accept *accept; /* for a Stream rule: the handshake that its host asks for */
};

/* Takes a connection whose rule is known. The worker is online. bytes: what was read of it
 * already, which goes first. */
void tcp_accept_from(struct worker *worker, const struct tcp_origin *origin, struct tcp_rule *rule,
                     const char *bytes, size_t len);

/* The same for one that goes on as it came, by the rule of its server name. bytes: what was read of
 * it, which goes first. */
void tcp_accept_through(struct worker *worker, const struct tcp_origin *origin,
                        struct tcp_rule *rule, const char *bytes, size_t len);

void tcp_close_all(struct worker *worker);
/* The wheel fired its entry. */
void tcp_timeout(struct tcp *tcp);

/* ---- tcp.c, for the other files of it ---- */

static inline struct backend_slot *tcp_slot(const struct tcp *tcp)
{
    return backend_slot(tcp->backend, tcp->worker->io.idx);
}

/* A new one with its socket and callbacks. */
struct tcp *tcp_new(struct worker *worker, const struct acceptor *acceptor, int fd);
/* One flow as far as it goes, and what follows from that. May end the connection. */
void tcp_run(struct tcp *tcp, struct tcp_flow *flow);
/* The time limit on silence, from the last time that bytes moved. May end the connection. */
void tcp_set_limit(struct tcp *tcp);
/* Give its place back; nothing when there is none. */
void tcp_leave_endpoint(struct tcp *tcp);
/* With a reset when the other side saw one: what is not complete must not look complete. */
void tcp_side_close(struct tcp *tcp, struct tcp_side *side, bool reset);
/* No endpoint takes it. */
void tcp_fail(struct tcp *tcp, enum reason reason);
/* Idempotent. */
void tcp_end(struct tcp *tcp, enum exchange_end why);

/* ---- tcp_deliver.c ---- */

/* Ends an open connection once its output is delivered. */
void tcp_finish(struct tcp *tcp, enum exchange_end why);
/* For TCP_DELIVERING, after the timer or an event of the client. May end the connection. */
void tcp_deliver(struct tcp *tcp);

/* ---- tcp_accept.c ---- */

/* Sends the connection to this backend, or with NULL to one of its rule. May end it. */
void tcp_dispatch(struct tcp *tcp, struct backend *backend);

/* ---- tcp_connect.c ---- */

/* Find an endpoint and connect to it. */
void tcp_try(struct tcp *tcp);
/* The endpoint has taken it: let the bytes flow, or begin TLS, which stays CONNECTING. Returns 0
 * or an errno. */
MUST_CHECK int tcp_open(struct tcp *tcp);
/* TLS is there as well. May end the connection. */
void tcp_start(struct tcp *tcp);
/* The connect came to nothing: another endpoint, or the end. */
void tcp_connect_failed(struct tcp *tcp, enum lost lost, int error);

/* ---- tcp_connect.c: connections of what other nodes own ---- */

/* Its rule forwards: to an owner, or wait to be served here. May end it. */
void tcp_forward(struct tcp *tcp);
/* No owner takes it. True: it is served here instead, and this one is over. */
bool tcp_forward_failed(struct tcp *tcp);
/* What goes before its bytes. */
struct hop_header tcp_hop_header(struct tcp *tcp);

/* ---- tcp_flow.c: moving bytes ---- */

enum tcp_moved {
    TCP_MOVED = 0,  /* as far as it goes now */
    TCP_MOVED_MORE, /* stopped for fairness: there is more */
    TCP_FROM_RESET, /* the source failed; all that it had was passed on */
    TCP_TO_RESET,   /* the sink failed */
};

/* Move what can be moved; passes on the end of the source. */
enum tcp_moved tcp_flow_move(struct tcp *tcp, struct tcp_flow *flow);
/* Bytes of the client that go behind those that are held, and before all that is read. */
void tcp_flow_keep(struct tcp *tcp, const char *bytes, size_t len);
/* Send, behind what is held; what does not go is held. False: the sink failed. */
MUST_CHECK bool tcp_flow_put(struct tcp *tcp, struct tcp_flow *flow, const char *bytes, size_t len);
/* Sends what is held, as far as the sink takes it. False: the sink failed. */
MUST_CHECK bool tcp_flow_flush(struct tcp *tcp, struct tcp_flow *flow);
/* Returns the flow's undelivered bytes, and counts acknowledgements in active_ms. */
uint64_t tcp_flow_undelivered(struct tcp *tcp, struct tcp_flow *flow);
/* Give back chunk and pipe. */
void tcp_flow_drop(struct tcp *tcp, struct tcp_flow *flow);

/*
 * What the client sent with its connect may go along with ours to the endpoint, which saves a
 * packet and a turn. Taken into the worker's scratch: 0 is none. Then sent right after the connect
 * was begun: on a near network that works, and 0 says that the connection is open; EAGAIN: not
 * yet; else it failed. What did not go is held, as everything is by keep, and goes with the flow.
 */
size_t tcp_take_early(struct tcp *tcp);
MUST_CHECK int tcp_send_early(struct tcp *tcp, size_t len);
void tcp_keep_early(struct tcp *tcp, size_t len);
/* The same of what was kept before; on failure it is kept on. */
MUST_CHECK int tcp_send_kept(struct tcp *tcp);

/* For the endpoint, before anything of the client. False: it failed. */
MUST_CHECK bool tcp_send_header(struct tcp *tcp, const struct proxy_backend *policy);

#endif
