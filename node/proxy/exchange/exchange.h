/*
 * One request and its response, from the parsed head to the last byte: routing, endpoint choice,
 * retries, time limits, back-pressure, accounting. It knows no protocol version: the two sides are
 * codecs behind client_ops and upstream_ops.
 *
 * Heads travel as struct http_message; trailers and added fields as field lists (message.h).
 * Bodies travel as data spans without framing.
 *
 * State of the two directions, which run independently of each other:
 *
 *   request   OPEN --exchange_request_end--> DONE
 *   response  NONE --_response_head--> OPEN --_response_end--> exchange over
 *                `--upgraded (101)--> TUNNEL --both ends or an error--> exchange over
 *
 *   event                      NONE                          OPEN, TUNNEL
 *   client gone                upstream closed, over         the same
 *   upstream lost              retry, else answer, over      client cut, over
 *   request faulty, late       upstream closed, answer, over upstream closed, client cut, over
 *
 * "Over" means: both codecs are detached (their exchange pointer is NULL) and the object is freed;
 * every function that may end it says so by returning nothing, and callers do not touch it after.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_EXCHANGE_H
#define SKEIN_NODE_PROXY_EXCHANGE_EXCHANGE_H

#include "node/base/crash_subject.h"
#include "node/http/h1_write.h"
#include "node/proxy/exchange/binding.h"
#include "node/proxy/exchange/exchange_account.h"
#include "node/proxy/exchange/upstream_protocol.h"
#include "node/proxy/log/exchange_end.h"
#include "node/proxy/route/attempt.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/trace/exchange_tracing.h"
#include "node/proxy/worker/worker.h"

struct client_tls;
struct exchange;
struct h1_salvage;
struct policy;
struct policy_base;
struct proxy_trace;
struct uri_path;

/* An answer of our own. Borrowed for the call. */
struct exchange_answer {
    enum reason reason;
    uint16_t status; /* 0: the reason's */
    struct http_fields fields;
    const char *content_type; /* with body: instead of the built-in page */
    const char *body;         /* NULL: the built-in page, or none where it has none */
    size_t body_len;
    const char *detail; /* static text for the built-in page; NULL: the reason's */
};

/* The side that a request came from. Embedded in a codec's object. */
struct client_side {
    const struct client_ops *ops;
    struct exchange *exchange; /* NULL: none under way */
};

struct client_ops {
    /* An interim response (1xx but 101). */
    void (*interim)(struct client_side *side, const struct http_message *response);
    /* The final head. With head->upgrade (101) both directions are raw bytes from here on. */
    void (*head)(struct client_side *side, const struct http_message *response);
    void (*data)(struct client_side *side, const char *bytes, size_t len);
    /* The response is complete. The exchange is over. */
    void (*end)(struct client_side *side, struct http_fields trailers);
    /* A whole response of our own; the exchange is over. */
    void (*answer)(struct client_side *side, const struct exchange_answer *answer);
    /* The response cannot be completed: make the client see that. The exchange is over. */
    void (*cut)(struct client_side *side);
    /* Stop or go on delivering the request. */
    void (*hold)(struct client_side *side, bool hold);
    /* Where the client connected to; unset when that is not known. */
    void (*local)(const struct client_side *side, struct addr *ret_local);
    /* The other end of the socket, such as a forwarding node. */
    bool (*peer)(const struct client_side *side, struct addr *ret_peer);
    /* How the client speaks TLS; NULL: it speaks in clear. */
    const struct client_tls *(*tls)(const struct client_side *side);
    /* Tunnel: no more bytes will come for the client. */
    void (*finish)(struct client_side *side);
    /* Where body bytes may go without framing and past data(), which counts as progress; NULL: not
     * to this client. What waits there goes first. */
    struct sock *(*raw)(struct client_side *side);
    /* Ends the connection gracefully, so that the client opens another. With `refuses`, the
     * connection accepts no further request, and cut() reports this one as not processed. */
    void (*reconnect)(struct client_side *side, bool refuses);
    /* Optional. Validates the final response to an upgrade request; false causes a 502. */
    bool (*check_upgrade)(struct client_side *side, struct http_message *response);
};

/* How a client's connection came here. */
enum exchange_arrival {
    ARRIVED_DIRECTLY = 0,
    ARRIVED_OVER,  /* by another node: what it is for is served here, whoever owns it */
    ARRIVED_NOTED, /* the same, and each request has a note that says whose it is (hop_note.h) */
};

enum {
    EXCHANGE_HEAD_MAX = 66000,            /* bytes of an outgoing head: what a chunk holds */
    EXCHANGE_REPLAY_BYTES = 16384,        /* body kept for a repetition once some of it was sent */
    EXCHANGE_REPLAY_HTTP2_BYTES = 131072, /* the same for HTTP/2: twice its initial window */
    EXCHANGE_LARGE_BODY_BYTES = 8 << 20,  /* too large to keep, so it gets a new connection */
    EXCHANGE_ID_MAX = 128,                /* of a request id; longer ones are cut */
};

/* What a request that goes to another node was made of; lives as long as its client. */
struct exchange_came {
    const struct fwd_peer *peer;
    const struct addr *client;
    const struct client_tls *tls;
    const char *listener;
    uint64_t table;
    enum exchange_arrival arrival;
    struct binding_list *bindings;
    uint8_t version;
};

struct exchange_stream {
    uint32_t usual_server_ms;
    uint32_t pauses; /* consecutive client timeouts */
    uint32_t bytes;  /* in both directions, at the last of them */
};

struct exchange {
    struct worker *worker;
    struct client_side *client;     /* NULL once over */
    struct upstream_side *upstream; /* NULL while there is none */

    struct host *host;         /* a reference; keeps rule, route and backend */
    const struct rule *rule;   /* of host */
    uint64_t generation;       /* in which rule was matched; see struct place_ask */
    uint64_t crash_subject;    /* of rule; 0 while there is none, or another node serves it */
    uint64_t tenant;           /* see exchange_tenant */
    struct backend *backend;   /* of rule */
    struct endpoint *endpoint; /* its in-flight count; kept by the upstream connection */

    const struct policy *policy;   /* of rule; NULL: it asks for nothing */
    struct policy_base *base;      /* a reference to the Settings of its arrival, if needed */
    struct chunk *kept;            /* the states of filters (filter.c) */
    struct proxy_trace *trace;     /* set only in a dry run for explain */
    struct suspension *suspension; /* set while a filter waits (suspension.h) */
    struct request_spool *spool;   /* NULL unless the body is in a file (request_spool.h) */
    struct response_buffer *response_buffer; /* NULL unless the client is slow */
    uint64_t body_bytes_max;                 /* 0: no limit */

    filter_set body_filters;       /* the filter_set that transforms the response body */
    uint32_t per_try_ms;           /* until the response head; 0: no limit */
    uint64_t hash;                 /* BALANCE_HASH: of the key; set once backend is known */
    struct endpoint *wanted;       /* of the sticky cookie; a reference */
    struct race *race;             /* a second connect under way (race.h) */
    struct binding_list *bindings; /* of the client; NULL: the request needs no binding */

    struct chunk *head;             /* outgoing request head, kept while a repetition is possible */
    uint32_t head_len;              /* behind it in the chunk there may be what was sent with it */
    struct chunkq body;             /* and the body so far */
    struct body_claim replay_claim; /* see stale_replay_keeps */
    enum h1_framing framing;
    enum h1_method method;

    /* uv_hrtime; 0: not yet, or not known (exchange_account.c) */
    uint64_t start_ns;     /* first byte of the request */
    uint64_t routed_ns;    /* head read */
    uint64_t sent_ns;      /* to the endpoint that answers, after queue and failed tries */
    uint64_t connected_ns; /* to it; 0 on a kept connection */
    uint64_t head_ns;      /* of its response */
    uint64_t head_turn;    /* the loop's at head_ns */
    struct in_flight_mark awaited;
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint16_t status;   /* 0: none was sent */
    uint16_t match_us; /* spent so far; see match_budget.h */
    enum reason reason;
    enum exchange_end end; /* NONE with a reason: by the reason's status */
    struct chunk *log;     /* draft of its record in the access log; NULL: none is wanted */
    uint8_t version;       /* of HTTP, of the request: 10, 11, 20; with log */
    bool tail_only;        /* with log: the record is not for the access log */
    uint16_t tails;        /* with log: one bit for each tail that wants the record */

    bool secure : 1;       /* the client speaks TLS, to us or to a trusted proxy; with a policy */
    bool peer_trusted : 1; /* a proxy of Settings.trustedProxies */
    bool idempotent : 1;
    bool upgrade : 1;      /* asked for */
    bool tunnel : 1;       /* and granted */
    bool request_done : 1; /* the client sent all of it */
    bool response_begun : 1;
    bool fresh_only : 1;   /* no pooled connection for the next try */
    bool head_sent : 1;    /* once at least */
    bool replayable : 1;   /* head and body hold everything that was sent */
    bool timed : 1;        /* timer runs */
    bool watched : 1;      /* connecting, in the worker's list */
    bool token_is_old : 1; /* of a key that is being replaced: set the cookie anew */
    bool interim_sent : 1; /* the client has seen an interim response */
    bool queued : 1;       /* waited for a place */
    bool reused : 1;       /* sent on a kept connection */
    bool client_finished : 1;
    bool upstream_finished : 1;
    bool forwarded : 1;     /* on its way to another node */
    bool half_sent : 1;     /* some of it left for a connection that was lost */
    bool wishes : 1;        /* waits to be served here (exchange_forward.h) */
    bool retold : 1;        /* after that */
    bool may_decline : 1;   /* another node forwarded it, and reads the response */
    bool was_declined : 1;  /* an owner could not serve it; see EXCHANGE_DECLINED */
    bool authenticates : 1; /* the request has connection-bound credentials */
    /* An older node forwarded these credentials. It shares hop connections between clients and does
     * not report when a client closes, so the binding ends with the authentication handshake. */
    bool shared_hop : 1;
    bool is_stream : 1;   /* exchange_stream.h */
    bool lacks_group : 1; /* the match for a %{match.I.N} was undecided */

    bool http2;               /* to the endpoint; `head` is encoded accordingly */
    bool grpc;                /* the request is a gRPC call (exchange_grpc.h) */
    bool is_subrequest : 1;   /* subrequest.h */
    bool request_watched : 1; /* a filter observes the request body */
    bool errors_watched : 1;  /* a filter may take a local response over */
    bool send_filtered : 1;   /* FILTER_SEND has run, and does not run again for another Backend */
    bool grpc_trailers : 1;   /* the response can end with a gRPC status */
    bool grpc_reset : 1;      /* grpc_status stands for the endpoint's RST_STREAM */
    bool fell_back : 1;       /* `backend` is the route's fallback, even if it is also a target */
    bool skips_backend : 1; /* every endpoint is down, so a request for one goes to the fallback */
    bool backs_off : 1;     /* `timer` ends the wait before a retry, instead of the exchange */
    bool client_of_route : 1; /* client_addr comes from spec.clientAddress; see client_address.h */
    bool has_source : 1;      /* `upstream` is no endpoint; see response_source.h */
    bool slot_moved : 1;      /* it has no slot at `endpoint` any more, but a reference */
    bool has_large_body : 1;
    bool is_ambiguous : 1;  /* a response head was; see h1_tidy.h */
    bool continue_sent : 1; /* the client has got the node's own 100 Continue */
    uint8_t cache_result;   /* enum cache_result */
    uint8_t grpc_status;
    uint8_t tracing;        /* enum tracing_mode */
    uint8_t request_id_len; /* 0: none was made */
    struct attempt attempt; /* zeroed up to its list of endpoints */

    /* Not zeroed; valid as said. */
    char request_id[EXCHANGE_ID_MAX];
    struct addr client_addr;        /* who asks: the peer, or whom trusted proxies name */
    struct proxy_timeouts timeouts; /* none is 0, but for request_ms; from exchange_route on */
    struct buf trailers;            /* of the request, empty but for chunked ones */
    struct waiter waiter;           /* rank: always */
    struct response_watch watch;    /* endpoint: always */
    struct wheel_entry timer;       /* timed: for the whole exchange */
    struct exchange *race_prev;     /* watched: utlist, the worker's */
    struct exchange *race_next;
    struct exchange_came came;     /* its rule forwards */
    struct exchange_wish *waiting; /* wishes */
    uint32_t status_count;         /* with PROXY_RETRY_STATUS */
    uint16_t statuses[PROXY_RETRY_STATUSES_MAX];
    uint32_t backoff_ms;              /* with PROXY_RETRY_BACKOFF */
    uint64_t deadline_ms;             /* backs_off: of the whole exchange; 0: none */
    struct addr settings_client_addr; /* client_of_route: the client according to Settings */
    struct exchange_tracing traced;
    struct exchange_stream stream; /* is_stream */
};

/* What the client's codec knows of a request. */
struct exchange_request {
    struct http_message message;
    const struct fwd_peer *peer;
    const struct addr *client;    /* the peer's address, or what its PROXY header says */
    const char *listener;         /* "0.0.0.0:80" */
    uint64_t table;               /* the route table of the listener */
    uint64_t start_ns;            /* first byte */
    uint64_t routed_ns;           /* all of the head; start_ns when it came in one piece */
    const struct client_tls *tls; /* NULL: the client speaks in clear */
    enum exchange_arrival arrival;
    const struct hop_note *note;   /* with ARRIVED_NOTED */
    struct binding_list *bindings; /* of the client connection */
};

/* A request that never became an exchange. */
struct exchange_refusal {
    const struct addr *client;
    const char *listener;
    uint64_t start_ns;            /* first byte; 0: not a byte came */
    enum reason reason;           /* REASON_NONE: the client went away, nothing was answered */
    const struct client_tls *tls; /* NULL: the client speaks in clear */
    uint8_t version;              /* HTTP_2 or HTTP_3; 0: as the head says */
    /* Spans of head; NULL: head is HTTP/1 text. */
    const struct h1_salvage *salvage;
    const char *head; /* the part of the request head that arrived, unvalidated; may be NULL */
    size_t head_len;
    size_t head_size; /* bytes received of it, including any that were not kept */
    enum h1_fault fault;
};

/* The list to which a step adds fields for this message. It is in the worker's scratch memory. */
static inline struct buf *exchange_added_fields(struct exchange *exchange,
                                                struct http_message *message)
{
    if (message->added == NULL) {
        message->added = &exchange->worker->lines;
        buf_reset(message->added);
    }
    return message->added;
}

/* Begin; side->exchange is set. It may be over on return (side->exchange is NULL again). */
void exchange_start(struct worker *worker, struct client_side *side,
                    const struct exchange_request *request);

/* Routes a request again after a suspension or an on-demand activation. May end the exchange. */
void exchange_continue(struct exchange *exchange, const struct exchange_request *request);

/* An answer of our own without an exchange (the head could not be read), or none: counted and
 * logged. */
void exchange_refused(struct worker *worker, const struct exchange_refusal *refusal);

/* The tenant_of its route, or 0 if it has none. The namespace of a host that another node owns is
 * unknown, so each such host counts as a tenant. */
static inline uint64_t exchange_tenant(const struct exchange *exchange)
{
    return exchange->tenant;
}

/* Attributes a crash, and the time of the current event, to the exchange. */
static inline void exchange_attribute(const struct exchange *exchange)
{
    crash_attribute(exchange->crash_subject);
    exchange->worker->io.poller.shares.tenant = exchange->tenant;
}

/* Its rule is known: limits begin, and an endpoint is asked. May end it. */
void exchange_begin_tries(struct exchange *exchange);

bool exchange_is_idempotent(enum h1_method method);

/* For exchange_route.c: find rule and backend and build the outgoing head; REASON_NONE: done. Else
 * the answer, whose lines, status and body may have been set. */
enum reason exchange_route(struct exchange *exchange, const struct exchange_request *request,
                           struct exchange_answer *answer);
/* No endpoint accepted the request. Returns true if a filter has sent it to another Backend, which
 * may have ended the exchange. */
bool exchange_reroute(struct exchange *exchange);
/* For exchange_head.c: build it. path: as rules are matched on it. */
enum reason exchange_build_head(struct exchange *exchange, const struct exchange_request *request,
                                const struct uri_path *path, struct policy_base *base,
                                enum forwarded_policy policy);
/* Sends the request to some endpoint, or responds that none is left. May end the exchange. */
void exchange_try(struct exchange *exchange);
/* What may be repeated, as the rule says or else the defaults. */
void exchange_set_retries(struct exchange *exchange, const struct proxy_retries *rule,
                          const struct proxy_defaults *defaults);
/* The wait before a retry is over. May end the exchange. */
void exchange_end_backoff(struct exchange *exchange);
/* A second connect, to another endpoint, stands first; the exchange has a place there. */
void exchange_race_won(struct exchange *exchange, struct upstream_side *upstream,
                       struct endpoint *endpoint);
/* These report the head and the end of a response to exchange->watch, which is on. */
void exchange_watch_head(struct exchange *exchange, const struct http_message *response);
void exchange_watch_end(struct exchange *exchange);
/* A response head has come: true: it is dropped, and another endpoint is asked. */
bool exchange_retry_status(struct exchange *exchange, uint16_t status);
/* The same for a 5xx of an endpoint that is down, if another is up and a reset would be retried. */
bool exchange_retry_in_panic(struct exchange *exchange, uint16_t status);

/* Sends a request that its owner has declined to one other owner. Returns false if it cannot. */
bool exchange_retry_declined(struct exchange *exchange, const struct http_message *response);
void exchange_answer(struct exchange *exchange, enum reason reason);
/* The same with lines, status or body of its own, as exchange_route has them. */
void exchange_answer_with(struct exchange *exchange, const struct exchange_answer *answer);
void exchange_forget_replay(struct exchange *exchange);
/* Keeps these body bytes for a retry, or gives up retrying. The exchange has an upstream. */
void exchange_keep_for_replay(struct exchange *exchange, const char *bytes, size_t len);
/* Returns false for a request that needs HTTP/1.1 even if its backend speaks HTTP/2. */
bool exchange_can_multiplex(const struct exchange *exchange,
                            const struct exchange_request *request);

static inline const struct upstream_protocol *exchange_protocol(const struct exchange *exchange)
{
    return exchange->worker->protocols[exchange->http2];
}

/* The wheel fired the exchange's own entry: it has taken too long as a whole, or has backed off. */
void exchange_timeout(struct exchange *exchange);

/* From the client's codec. */
void exchange_request_data(struct exchange *exchange, const char *bytes, size_t len);
void exchange_request_end(struct exchange *exchange, struct http_fields trailers);
void exchange_request_fault(struct exchange *exchange, enum reason reason);
void exchange_client_gone(struct exchange *exchange);
/* The client has left or half-closed, or its time is over. Informs the queue; see place_note_loss.
 */
void exchange_note_loss(const struct exchange *exchange);
/* Precedes exchange_client_gone if a timeout is the cause. `exchange` may be NULL. */
static inline void exchange_client_stalled(struct exchange *exchange)
{
    if (exchange != NULL) {
        exchange->end = EXCHANGE_END_TIME;
    }
}
void exchange_client_full(struct exchange *exchange, bool full);
/* When a tunnel's endpoint last acknowledged data; 0 if it has not since the previous call. */
uint64_t exchange_tunnel_progress_ms(const struct exchange *exchange);
void exchange_client_finished(struct exchange *exchange); /* tunnel: end of input */

/* From the upstream's codec. */
void exchange_interim(struct exchange *exchange, const struct http_message *response);
void exchange_response_head(struct exchange *exchange, struct http_message *response);
void exchange_response_data(struct exchange *exchange, const char *bytes, size_t len);
void exchange_response_end(struct exchange *exchange, struct http_fields trailers);
void exchange_upstream_full(struct exchange *exchange, bool full);
void exchange_upstream_finished(struct exchange *exchange); /* tunnel: end of input */
/* error: errno, or 0. any_byte: some of the response had come. Its codec closes the upstream. */
void exchange_upstream_lost(struct exchange *exchange, enum lost lost, int error, bool any_byte);

#endif
