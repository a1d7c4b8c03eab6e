/*
 * What the latest requests to an endpoint have shown. docs/design/balancing.md has the model.
 *
 * A failure adds to the endpoint's debt, which counts as load and decays. An endpoint that is down
 * or ejected also has to prove that it serves before panic mode relies on it.
 *
 * Time is passed in. Thread: any. There is no lock, because a lost update only drops one outcome.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_OUTCOMES_H
#define SKEIN_NODE_PROXY_ROUTE_OUTCOMES_H

#include "node/proxy/route/endpoint.h"

enum outcome {
    OUTCOME_NONE = 0, /* the attempt says nothing about the endpoint */
    OUTCOME_SUCCESS,  /* 2xx, 101, 304, the gRPC status OK, or the first byte of a connection */
    OUTCOME_NEUTRAL,  /* another 3xx or 4xx, which a healthy and a broken endpoint can both give */
    OUTCOME_FAILURE,
    OUTCOME_ABANDONED, /* the client gave up while it waited for the response */
};

/* What an endpoint has shown since it went down or was ejected. */
enum outcomes_proof { PROOF_UNTRIED = 0, PROOF_PENDING, PROOF_GIVEN, PROOF_FAILED };

/* An endpoint has none until its first outcome that is no success, or its first trial. */
struct outcomes {
    _Atomic float debt; /* at debt_ms */
    _Atomic enum outcomes_proof proof;
    _Atomic uint64_t debt_ms;
    _Atomic uint32_t misses;        /* outcomes since the latest success */
    _Atomic uint32_t failures;      /* the failures among them */
    _Atomic uint64_t missed_ms;     /* the time of the first of them */
    _Atomic uint64_t failed_ms;     /* of the latest failure */
    _Atomic uint64_t overloaded_ms; /* see outcomes_show_overload */
    _Atomic uint64_t awaited_ms;    /* see outcomes_awaited_since */

    /* For verdicts; these steer no request. */
    _Atomic float recent_rate; /* of failures, among about 16 outcomes */
    _Atomic float usual_rate;  /* the same among about 256 */
    _Atomic bool has_hung;     /* the latest failure came after a long wait */
};

static inline struct outcomes *outcomes_peek(const struct endpoint *endpoint)
{
    return atomic_load_explicit(&endpoint->outcomes, memory_order_acquire);
}

static inline bool outcomes_are_watched(const struct endpoint *endpoint)
{
    return atomic_load_explicit(&endpoint->sent, memory_order_relaxed) != 0;
}

/* Returns the number of a request that is sent. */
static inline uint32_t outcomes_note_sent(struct endpoint *endpoint)
{
    return atomic_fetch_add_explicit(&endpoint->sent, 1, memory_order_relaxed) + 1;
}

/* A request has ended. With `has_response`, it has overtaken those before it. Otherwise only one
 * request fewer waits behind the latest response. */
static inline void outcomes_note_ended(struct endpoint *endpoint, uint32_t number,
                                       bool has_response)
{
    uint32_t answered = atomic_load_explicit(&endpoint->answered, memory_order_relaxed);
    if ((int32_t)(number - answered) > 0 || (answered == 0 && has_response)) {
        atomic_store_explicit(&endpoint->answered,
                              has_response ? number : answered + (answered != 0),
                              memory_order_relaxed);
    }
}

/* A request is sent to an endpoint that is down, ejected or on probation. */
void outcomes_note_trial(struct endpoint *endpoint, uint64_t now_ms);
/* The head of a successful response has arrived. The body may still fail. */
void outcomes_note_head(struct endpoint *endpoint);
void outcomes_note(struct endpoint *endpoint, enum outcome outcome, uint64_t took_ms,
                   uint64_t now_ms);
/* The endpoint has gone down, was ejected, or has returned. A return also ends its debt. */
void outcomes_note_health(struct endpoint *endpoint, bool is_out);

double outcomes_debt(const struct endpoint *endpoint, uint64_t now_ms);

/* The requests in progress plus the debt. */
static inline double outcomes_load(const struct endpoint *endpoint, uint64_t now_ms)
{
    double load = endpoint_load(endpoint);
    return outcomes_peek(endpoint) == NULL ? load : load + outcomes_debt(endpoint, now_ms);
}

/* The requests in progress that a later one has overtaken. They are long polls or streams rather
 * than a queue. */
uint32_t outcomes_overtaken(const struct endpoint *endpoint);

/* The failures since the latest success. */
uint32_t outcomes_failures(const struct endpoint *endpoint);

/* When a request last failed or was abandoned, or 0. */
uint64_t outcomes_failed_ms(const struct endpoint *endpoint);

/* Whether the latest few outcomes had no success. */
bool outcomes_lack_success(const struct endpoint *endpoint);

/* Whether several requests in a row have lately waited in vain. */
bool outcomes_show_overload(const struct endpoint *endpoint, uint64_t now_ms);

/* Whether successes have stopped for longer than chance or a burst of bad requests explains. */
bool outcomes_have_lapsed(const struct endpoint *endpoint, uint64_t now_ms);

/* Whether an endpoint that is down or ejected serves all the same, as far as is known. */
bool outcomes_show_service(const struct endpoint *endpoint, uint64_t now_ms);

/* Whether such an endpoint is still due its first request. `takes`: the caller sends it. */
bool outcomes_first_trial(struct endpoint *endpoint, bool takes);

/* When a trial request was sent, if no response has come since. Otherwise 0. */
uint64_t outcomes_awaited_since(const struct endpoint *endpoint);

#endif
