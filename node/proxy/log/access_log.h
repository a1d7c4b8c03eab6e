/*
 * Access log: one line per exchange or TCP connection, written by a thread of its own.
 *
 * Workers never format, lock or write: each puts binary records of bounded size into its own ring
 * and, at the end of a loop iteration, wakes the writer if that sleeps. A full ring drops the
 * record and counts it; the next line that is written says how many were lost. A log file that was
 * renamed or removed is opened anew within a second. Whether records are made can be changed at any
 * time (access_log_set); nothing is made, kept or copied while it is off.
 */
#ifndef SKEIN_NODE_PROXY_LOG_ACCESS_LOG_H
#define SKEIN_NODE_PROXY_LOG_ACCESS_LOG_H

#include "node/base/errors.h"
#include "node/http/message.h"
#include "node/net/log_socket.h"
#include "node/proxy/log/access_capture.h"
#include "node/proxy/log/access_record.h"
#include "node/proxy/log/exchange_end.h"
#include "node/proxy/worker/worker.h"

struct client_tls;
struct exchange;
struct exchange_refusal;
struct exchange_request;

struct access_log;
struct shake_end;

/* What the control thread may change. All zero: as the node's settings say, JSON. */
struct access_options {
    bool on;
    bool combined;       /* instead of JSON */
    bool empty_requests; /* also connections that ended without a byte */
};

/* The part of a ring that workers look at before they make a record. */
struct access_ring {
    _Atomic bool on;
    _Atomic bool empty_requests;
};

/* where: a path; "stdout" and "off" are stdout, once it is switched on. RC_IO with a text. */
MUST_CHECK int access_log_open(const char *where, const char *node, size_t workers,
                               struct access_log **ret_log, struct err_info *err);

/* The ring of worker idx. */
struct access_ring *access_log_ring(struct access_log *log, size_t idx);

/* From now on. Control thread. */
void access_log_set(struct access_log *log, const struct access_options *options);

/* Write what is left, end the thread. The workers are gone. NULL is accepted. */
void access_log_close(struct access_log *log);

/* Lines written and lost as Prometheus text, appended. Any thread. */
void access_log_metrics(const struct access_log *log, struct buf *out);

/* Notes the losses since the last call (proxy_faults.h). Control thread. */
void access_log_note_faults(struct access_log *log);

/* ---- the rest: thread of the ring's worker ---- */

/* Are records wanted now? */
static inline bool access_log_wants(const struct worker *worker)
{
    return worker->access != NULL &&
           atomic_load_explicit(&worker->access->on, memory_order_relaxed);
}

/* Put the record and its items into the ring, or count it as dropped; size and wall_ms are set. */
void access_log_put(struct worker *worker, uint64_t tenant, struct access_record *record,
                    const struct access_items *items);

/* ---- access_draft.c: records of exchanges; all but the first want exchange->log ---- */

/* While the head of the request is there: take from it what the record needs. After exchange->log
 * is set, every end of the exchange makes a record. */
void access_begin(struct exchange *exchange, const struct exchange_request *request);
/* What its rule's policy says, now that there is one: more captures, or no record at all. */
void access_follow(struct exchange *exchange, const struct exchange_request *request);
void access_response(struct exchange *exchange, const struct h1_head *head, const char *bytes);
/* A text found on the way, such as the request id; replaces an earlier one. NULL removes it. */
void access_note(struct exchange *exchange, enum access_item_id id, const char *text, size_t len);
/* Records the identity that the route's authentication has verified. exchange->log may be NULL. */
void access_note_user(struct exchange *exchange, const char *name, size_t len);
/* Records the WAF's result once, and the IDs of the rules that matched. exchange->log may be NULL.
 */
void access_note_waf(struct exchange *exchange, const char *result, const char *rules);
/* Captures the headers that the node vouches for from the fields that it adds to the request. */
void access_capture_verified(struct exchange *exchange, struct http_fields added);
/* The exchange is over. */
void access_end(struct exchange *exchange, uint64_t end_ns);
/* What TLS with the client came to, in front of what else is put; at most ACCESS_TLS_ROOM bytes. */
void access_tls_items(struct access_items *items, const struct client_tls *tls);
/* A handshake that failed, when the log is on (shake.h). */
void access_tls_failed(struct worker *worker, const struct shake_end *end, enum exchange_end who);
/* A request whose head could not be read, or never came; when the log wants that. */
void access_refused(struct worker *worker, const struct exchange_refusal *refusal);

/* One TCP connection or UDP flow that is over. NULL and 0: there was none. Borrowed for the call.
 */
struct tcp_record {
    const struct addr *client; /* the peer, or what its PROXY header says */
    const char *listener;      /* "0.0.0.0:5432" */
    const char *route;
    const char *backend;
    const char *endpoint;
    const char *server_name;      /* of its ClientHello */
    const struct client_tls *tls; /* terminated here; then server_name is NULL */
    const char *forwarded;        /* between nodes: what it was */
    uint64_t start_ns;            /* accepted; uv_hrtime */
    uint64_t sent_ns;             /* connect to the endpoint that took it begun, after the queue */
    uint64_t connected_ns;        /* to it */
    uint64_t first_ns;            /* its first byte; 0: not looked at */
    uint64_t end_ns;              /* 0: now */
    uint64_t bytes_in;            /* from the client */
    uint64_t bytes_out;           /* to the client */
    uint32_t retries;             /* endpoints tried before it */
    enum reason reason;           /* why it was refused or could not be connected */
    enum exchange_end end;        /* EXCHANGE_END_NONE: both sides finished */
    bool is_udp;
};

/* Nothing when the log is off; a route that wants none is the caller's to leave out. */
void access_log_tcp(struct worker *worker, const struct tcp_record *record);

void access_log_wake(struct access_ring *ring);

/*
 * Formats an access log record as one datagram for syslog or journald. Thread: the log's writer.
 */

/* Writes the message to `out`, which is empty. */
void access_message(struct buf *out, const struct log_target *target,
                    const struct access_record *record, struct access_style *style);

/*
 * Hides the tokens and API keys in the items of an access log record. Thread: the worker's.
 */

struct rules;

/* Replaces each credential by up to three asterisks, so the items never grow. `rules` are those of
 * the request's host. If they are NULL, the names that any route of the node uses count. */
void access_redact(struct access_items *items, const struct rules *rules);

/* Does the same to a URL or a request target, and returns its new length. */
size_t access_redact_url(const struct rules *rules, char *text, size_t len);

#endif
