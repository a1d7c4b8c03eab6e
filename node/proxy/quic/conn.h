/*
 * A QUIC connection over ngtcp2; what the conn*.c and h3*.c files share.
 *
 *   state      event                                        next
 *   HELLO      the ClientHello is complete                  HANDSHAKE, WAITING, or relayed (CLOSED)
 *   WAITING    its turn, or the host is served here         HANDSHAKE
 *   HANDSHAKE  the client's Finished                        OPEN
 *   any        an error, a timeout, the end of a shutdown   CLOSED
 *
 * Every call into ngtcp2 for a connection happens under quic_call. The exchange never causes one
 * directly: it changes a stream's state, and the next flush acts on that.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_CONN_H
#define SKEIN_NODE_PROXY_QUIC_CONN_H

#include "node/net/agenda.h"
#include "node/proxy/quic/conn_memory.h"
#include "node/proxy/quic/h3.h"
#include "node/proxy/quic/quic_steer.h"
#include "node/proxy/worker/name_certs.h"
#include "node/proxy/worker/wish.h"
#include "node/tls/quic/tls_quic.h"

enum {
    QUIC_BATCH_BYTES = 45 * QUIC_DATAGRAM_MAX, /* in one send with GSO */
    QUIC_JUMBO_MAX = 9000 - 48,                /* a datagram in a jumbo frame */
    QUIC_KEYS_MAX = 20,                        /* four for each level, and three for a key update */
    QUIC_NS_PER_MS = 1000000,
};

enum quic_state { QUIC_HELLO = 0, QUIC_WAITING, QUIC_HANDSHAKE, QUIC_OPEN, QUIC_CLOSED };

struct quic_error {
    enum quic_error_kind {
        QUIC_ERROR_NONE = 0,
        QUIC_ERROR_SILENT, /* nothing is sent */
        QUIC_ERROR_TRANSPORT,
        QUIC_ERROR_HTTP3,
    } kind;
    uint64_t code;
};

/* A copy of a datagram. */
struct quic_held {
    struct quic_held *next;
    size_t len;
    uint8_t bytes[];
};

/* What a connection needs only until it is open. */
struct quic_opening {
    struct quic_conn *conn;
    struct handshake_ticket ticket; /* for quic_worker.queue */
    ngtcp2_cid first_cid;           /* to which the client sent */
    struct buf hello;               /* a TLS record header, then the client's Initial CRYPTO data */
    /* While `may_relay` is set, nothing has been sent, and these are all datagrams so far. */
    struct quic_held *held;
    uint64_t hold_until_ns;
    uint64_t start_ns;
    struct wish wish;
    struct name_pause pause;
    struct tls_quic *tls;
    bool may_relay;
    bool is_validated; /* by a Retry token */
    bool has_waited;
    bool has_paused; /* for a certificate */
};

struct quic_conn {
    struct client_conn client; /* its address is the last one that was validated */
    struct client_mux mux;
    struct h3_session h3;
    ngtcp2_conn *lib; /* NULL after a failed assertion */
    struct quic_memory memory;
    struct tls_quic_key *keys[QUIC_KEYS_MAX];
    struct quic_id *ids;
    struct quic_opening *opening;
    struct datagram_path path;       /* of ngtcp2's current path */
    struct datagram_path other_path; /* of the address that was used last besides it */
    struct agenda_entry timer;       /* in nanoseconds */
    struct wheel_timer http_timer;
    struct task task;       /* flushes it, or frees it */
    struct task early_task; /* flushes it at the end of the event */
    uint64_t expiry_ns;     /* of ngtcp2's next timer */
    size_t excess_bytes;    /* of memory, beyond what every connection may have */
    uint32_t unpaced;       /* bytes sent since ngtcp2 last set the time of the next burst */
    uint32_t burst_bytes;   /* the limit of the last burst */
    uint32_t probe_timeout_ms;
    uint32_t round_trip_us; /* the shortest, as of the last flush that sent; 0: unknown */
    struct quic_error error;
    enum quic_state state;
    enum tls_quic_suite suite;
    bool is_queued; /* `task` */
    bool is_queued_early;
    bool has_black_hole; /* large datagrams may no longer arrive */
    bool keeps_alive;    /* ngtcp2 sends PING frames */
};

struct quic_worker {
    struct worker *worker;
    struct quic_id *ids;       /* uthash */
    struct quic_relay *relays; /* uthash, oldest first */
    uint64_t hash_key[2];
    struct agenda timers;
    uv_timer_t timer;
    uint64_t timer_ms; /* when it fires; 0: it is stopped */
    struct wheel_timer relay_timer;
    size_t opening;     /* connections that are not open yet */
    size_t unvalidated; /* those of them that came without a Retry token */
    size_t abandoned;   /* unvalidated handshakes that failed recently */
    uint64_t abandoned_ms;
    size_t excess_bytes;          /* of all connections */
    size_t unacknowledged;        /* response bytes of all connections */
    struct handshake_queue queue; /* its handshakes begin one per turn of the loop */
    uv_idle_t queue_runner;
    uint64_t handshake_turn; /* 1 + the turn in which the last one began */
    struct tls_quic_key *retry_key;
    struct pool stream_pool;
    struct quic_pages pages;
    struct h3_qpack qpack;
    uint8_t out[QUIC_BATCH_BYTES + QUIC_JUMBO_MAX];
};

static inline struct quic_conn *quic_conn_of(const struct client_mux *mux)
{
    return CONTAINER_OF(unconst(mux), struct quic_conn, mux);
}

/* ---- conn.c ---- */

/* Returns a connection in QUIC_HELLO without `lib`, which is counted and has its timeout. */
struct quic_conn *quic_conn_new(struct worker *worker, const struct quic_datagram *in);
void quic_conn_receive(struct quic_conn *conn, const struct datagram *datagram);
/* Only passes the datagram to ngtcp2. The result is for quic_conn_check. */
int quic_conn_read(struct quic_conn *conn, const struct datagram *datagram);
/* Acts on the result of quic_call. Returns false if the connection is closed. */
bool quic_conn_check(struct quic_conn *conn, int rv);
/* Records the first error. The connection closes after the call into ngtcp2 that is under way, or
 * else in the next flush. Returns NGTCP2_ERR_CALLBACK_FAILURE. */
int quic_conn_fail(struct quic_conn *conn, enum quic_error_kind kind, uint64_t code);
/* Closes it now; not from its own callbacks. The memory stays until the end of the turn. */
void quic_conn_close(struct quic_conn *conn, enum quic_error_kind kind, uint64_t code);
/* At the end of the turn, and at the end of the event. */
void quic_flush_soon(struct quic_conn *conn);
void quic_flush_early(struct quic_conn *conn);
void quic_set_callbacks(ngtcp2_callbacks *callbacks);
/* ngtcp2 sees one local address, so packets that come by another node are no migration. */
ngtcp2_path quic_library_path(const struct addr *peer);

/* ---- conn_worker.c ---- */

uint64_t quic_hash(const struct quic_worker *quic, const uint8_t *cid, size_t len);
/* Returns false if the ID is taken. */
bool quic_id_add(struct quic_conn *conn, const ngtcp2_cid *cid);
/* `cid` NULL: all of them. */
void quic_id_remove(struct quic_conn *conn, const ngtcp2_cid *cid);
void quic_set_timer(struct quic_conn *conn, uint64_t due_ns);
/* In conn.c. */
void quic_conn_timeout(struct quic_conn *conn, uint64_t now_ns);

/* ---- conn_accept.c ---- */

/* For a datagram that no connection has. may_relay: it may go to an owner of its host. Returns the
 * new connection, if it stays. */
struct quic_conn *quic_accept(struct worker *worker, const struct quic_datagram *in,
                              bool may_relay);

/* ---- conn_hello.c ---- */

/* Returns false if the ClientHello has become too large. */
bool quic_hello_append(struct quic_conn *conn, const uint8_t *bytes, size_t len);
/* Runs after each datagram in QUIC_HELLO. May close the connection. */
void quic_hello_advance(struct quic_conn *conn, const struct datagram *datagram);
/* Stops withholding packets: the connection stays on this node. */
void quic_hello_commit(struct quic_conn *conn);
/* The worker's part of limits.handshakes. */
size_t quic_handshakes_per_worker(struct worker *worker);
/* Removes it from the queue of handshakes, if it is there. */
void quic_hello_dequeue(struct quic_conn *conn);
/* Counts and logs a connection that ends before TLS has begun. */
void quic_hello_report(struct quic_conn *conn, enum shake_failure failure);

/* ---- conn_relay.c ---- */

/* Appends a copy. Returns false if the list is full. */
bool quic_hold(struct quic_held **list, const struct datagram *datagram);
void quic_held_free(struct quic_held *list);
/* Sends the held datagrams to an owner. Returns false if none is available. */
bool quic_relay_begin(struct quic_conn *conn, const char *server_name);
/* Returns false if the ID is not that of a handshake that this worker relays. */
bool quic_relay_continue(struct worker *worker, const struct quic_datagram *in, const uint8_t *cid,
                         size_t cid_len);
void quic_relays_stop(struct quic_worker *quic);

/* ---- conn_crypto.c ---- */

extern _Thread_local uint64_t quic_packets_opened; /* counts successful decryptions */

void quic_set_crypto_callbacks(ngtcp2_callbacks *callbacks);
/* Starts the handshake with the ClientHello; conn->client.tls is set. Returns as quic_call does. */
int quic_tls_begin(struct quic_conn *conn);
/* These write a packet in response to `initial`, and return its length or a negative error. */
ngtcp2_ssize quic_write_retry(struct worker *worker, const ngtcp2_pkt_hd *initial,
                              const ngtcp2_cid *new_cid, const ngtcp2_vec *token, uint8_t *out);
ngtcp2_ssize quic_write_refusal(struct worker *worker, const ngtcp2_pkt_hd *initial, uint64_t code,
                                uint8_t *out);

/* ---- conn_send.c ---- */

/* These run under quic_call. quic_send_packets sends what congestion control and pacing allow. */
bool quic_send_can_wait(struct quic_conn *conn);
int quic_send_packets(struct quic_conn *conn);
int quic_send_close(struct quic_conn *conn, void *unused);

/* ---- conn_guard.c ---- */

/*
 * Runs a function that calls ngtcp2 for a connection, and returns its result, which is 0 or an
 * error of ngtcp2. If the library fails an assertion, only this connection is lost.
 */
int quic_call(struct quic_conn *conn, int (*run)(struct quic_conn *conn, void *arg), void *arg);
/* Returns only if `caller`, the address of a failed assertion, is not in ngtcp2 under quic_call. */
void quic_guard_escape(const void *caller, const char *test, const char *function);
/* Code with state of its own that calls ngtcp2, such as OpenSSL, must not be jumped over. It runs
 * between these two calls. */
void *quic_guard_suspend(void);
void quic_guard_resume(void *guard);

#endif
