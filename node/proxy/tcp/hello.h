/*
 * Connections on TLS listeners before it is known what they are: their ClientHello is gathered, and
 * the host that it names decides.
 *
 *   the bytes are                                what becomes of the connection
 *   a ClientHello for a passthrough host         a TCP connection to an endpoint, bytes untouched
 *   a ClientHello for a Stream host              a handshake, then a TCP connection as above
 *   a ClientHello that may get a certificate     paused (name_certs.h), then as below
 *   a ClientHello otherwise                      a client whose socket speaks TLS
 *   a ClientHello for nobody (strict, no cert)   alert unrecognized_name
 *   a broken or oversized one                    alert, closed
 *   not TLS or nothing in time, with nonTls      a TCP connection to that backend
 *   plain HTTP                                   an answer that says so, closed
 *   something else, or nothing in time           closed
 *
 * Most hellos come in one piece and at once: then there is no object and no event. The rest waits
 * with what it has sent so far, up to TLS_HELLO_WIRE_MAX bytes and for the time that
 * proxy_tls.inspect_ms gives.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TCP_HELLO_H
#define SKEIN_NODE_PROXY_TCP_HELLO_H

#include "node/base/addr.h"
#include "node/proxy/api/proxy.h"
#include "node/proxy/base/chunk.h"
#include "node/proxy/io/poller.h"
#include "node/proxy/io/sock.h"
#include "node/proxy/io/wheel.h"
#include "node/proxy/worker/handshake_queue.h"
#include "node/proxy/worker/name_certs.h"

struct acceptor;
struct hello_plan;
struct host;
struct tcp_origin;

struct hello {
    struct poller_item item;
    int fd; /* -1: over */
    bool watched;
    bool has_local;
    bool is_here; /* it has been parked, and is not forwarded again */
    struct worker *worker;
    struct acceptor *acceptor;
    struct hello *prev; /* utlist: the worker's */
    struct hello *next;
    struct addr peer;
    struct addr local; /* where it went to, as its PROXY header says */
    uint64_t start_ns; /* it was accepted; uv_hrtime */
    struct chunkq in;
    struct handshake_ticket ticket; /* for worker->tls_hellos; `in` then has the whole hello */
    struct name_pause pause;        /* the same while it waits for a certificate */
    struct wheel_entry timer;
    struct task end; /* frees it */
};

/* Take an accepted descriptor. local: as its PROXY header says; NULL: where it came in. */
void hello_accept(struct worker *worker, struct acceptor *acceptor, int fd, const struct addr *peer,
                  const struct addr *local);

/* One whose host is served here after all (park.h): bytes is its hello, and what came with it. */
void hello_go_on(struct worker *worker, const struct tcp_origin *origin, const char *bytes,
                 size_t len);
/* Or is not: an alert, and the descriptor is closed. */
void hello_refuse_unserved(struct worker *worker, const struct tcp_origin *origin);

struct tcp;

/* The host that serves the name of a whole hello, "*.example.com" too; false: none does. The worker
 * is online. */
bool hello_host(const struct tcp *tcp, const char *bytes, size_t len,
                char ret_host[PROXY_HOST_MAX + 1]);

/* Returns the local address as a host if the server name is empty, and otherwise "". Asks the
 * socket if `local` is NULL or unset. */
const char *hello_address(const char *name, int fd, const struct addr *local,
                          char out[ADDR_TEXT_MAX]);
/* Finds the host of a server name or of a hello_address, or NULL, and how its clients are served on
 * a listener. */
const struct host *hello_find_plan(struct worker *worker, uint64_t table, const char *name,
                                   const char *address, bool may_relay,
                                   struct hello_plan *ret_plan);
/* Writes the TLS_DIGEST_BYTES within which the plan's sessions resume. */
void hello_ticket_domain(const struct hello_plan *plan, uint64_t table, uint8_t *ret_domain);

/* Before the next poll: reads those that were accepted in this turn, and begins queued handshakes.
 */
void hello_read_fresh(struct worker *worker);

/* So many handshakes are under way that no more are taken. */
bool hello_is_full(struct worker *worker);

/* The wheel fired its entry: too late. */
void hello_timeout(struct hello *hello);

/* Closes it to make room for other connections. */
void hello_shed(struct hello *hello);

/* Close all. */
void hello_cut(struct worker *worker);

#endif
