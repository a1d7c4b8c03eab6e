/*
 * Connections from clients, and HTTP/1.0 and 1.1 on them.
 *
 *   state    event                                   next
 *   IDLE     HTTP/2 is agreed on, or its preface      H2
 *   IDLE     first byte of a request                 HEAD
 *   IDLE     keep-alive time over, end, drain        CLOSED
 *   HEAD     head complete                           BUSY, exchange begins
 *   HEAD     malformed, too big, late                LINGER, after an answer
 *   BUSY     response and request complete           IDLE, or CLOSED when either side said close
 *   BUSY     response complete, request not          LINGER
 *   BUSY     101                                     TUNNEL
 *   BUSY     client gone; response cannot complete   CLOSED
 *   TUNNEL   exchange over                           CLOSED
 *   LINGER   output delivered and end; timeout       CLOSED
 *   H2       see h2.h                                LINGER, CLOSED
 *
 * One request is served at a time: what is pipelined behind it waits in `in`, bounded, and is taken
 * up when the response is complete. LINGER reads and discards after the sending side was shut, so
 * that an answer is not lost to a reset (RFC 9112 9.6). IDLE and LINGER begin when the response is
 * written, but their timeouts run from its delivery (io/delivery.h).
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CLIENT_CLIENT_H
#define SKEIN_NODE_PROXY_CLIENT_CLIENT_H

#include "node/http/h1_body.h"
#include "node/proxy/client/client_conn.h"
#include "node/tls/tls_lib.h"

enum client_state {
    CLIENT_CLOSED = 0,
    CLIENT_IDLE,
    CLIENT_HEAD,
    CLIENT_BUSY,
    CLIENT_TUNNEL,
    CLIENT_LINGER,
    CLIENT_H2,
};

/* What a client needs from the first byte of a request to the end of its response; pooled. */
struct client_work {
    struct h1_scan scan;
    struct h1_body body;
    struct buf trailers;
};

/* An idle connection keeps this, so its size counts. */
struct client {
    struct sock sock;
    struct client_side side;
    struct wheel_entry timer;
    struct task resume; /* takes up what is pipelined */
    enum client_state state;

    bool resuming : 1; /* the task is queued */
    bool free_on_resume : 1;
    bool request_done : 1; /* of the exchange under way */
    bool keep : 1;         /* another request may follow it */
    bool http10 : 1;
    bool is_head : 1;
    bool chunked : 1; /* how the response's body goes out */
    bool until_close : 1;
    bool held : 1;    /* the exchange wants no more of the request now */
    bool stuffed : 1; /* enough is pipelined */
    bool eof : 1;
    bool closing_soon : 1; /* close or linger when all is sent */
    bool linger : 1;
    bool want_finish : 1; /* tunnel: FIN when nothing waits */
    bool over : 1;        /* another node handed it over, */
    bool noted : 1;       /* for many clients: each request has a note (hop_note.h) */

    bool has_written : 1;      /* a request had another method than GET or HEAD */
    bool relay_checked : 1;    /* proxy_drain_relayed has looked up the node that relays it */
    bool relay_drains : 1;     /* see client_drain_relayed */
    bool should_reconnect : 1; /* unless it has a connection-bound login; see reconnect.c */

    uint32_t client_ms; /* of the exchange under way, or the last one */
    uint32_t keepalive_ms;
    uint32_t tunnel_ms;
    uint32_t discarded;       /* in LINGER, after an HTTP/2 session */
    uint64_t progress_ms;     /* see client_touch */
    uint64_t start_ns;        /* first byte of this request, or the last one; 0: none came */
    struct chunkq in;         /* an incomplete head, or what is pipelined */
    struct client_work *work; /* NULL: idle, and nothing is in `in` */
    struct addr *local;       /* where it went to, once told or asked for; NULL: ask the socket */
    struct h2 *h2;            /* NULL: it speaks HTTP/1 */
    struct client_conn conn;
};

/* Returns NULL for a connection that does not run over TCP. */
struct client *client_of_conn(const struct client_conn *conn);

/* Take the descriptor of an accepted connection. local: where it went to, as a PROXY header says;
 * NULL: where it came in. */
void client_accept(struct worker *worker, struct acceptor *acceptor, int fd,
                   const struct addr *peer, const struct addr *local);

/* The same of one over which another node sends requests of many clients. Takes hop_tls,
 * an established TLS session with that node, or NULL. */
void client_accept_noted(struct worker *worker, struct acceptor *acceptor, int fd,
                         const struct addr *peer, struct tls_engine *hop_tls);

/* Who came on a TLS listener, and where. */
struct client_origin {
    struct acceptor *acceptor;
    int fd;
    const struct addr *peer;
    const struct addr *local; /* as above */
    bool noted;               /* it is another node, see client_accept_noted */
};

/* What its ClientHello led to. */
struct client_secure {
    struct tls_engine *engine; /* taken */
    const struct tls_policy *policy;
    const char *server_name; /* "": none */
};

/* The same of one that speaks TLS. bytes: its ClientHello, and what came with it. */
void client_accept_tls(struct worker *worker, const struct client_origin *origin,
                       const struct client_secure *secure, const char *bytes, size_t len);

/* Is the oldest client connection plaintext, or TLS and older than a second? If not, the handshake
 * thread would only add context switches. */
bool client_any_established(struct worker *worker);

/* Before the next poll: read those that were accepted in this turn. */
void client_read_fresh(struct worker *worker);

/* The worker drains: busy connections close after their response, and idle ones after one more
 * request or at proxy_keep_idle_until. Those that were used recently always get a grace period. */
void client_drain_all(struct worker *worker);
/* Asks the client to reconnect, for example because its relaying node is going out of service. It
 * may be called repeatedly. */
void client_drain_relayed(struct client *client, bool closes_idle);
void client_timeout(struct client *client);

#endif
