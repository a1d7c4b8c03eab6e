/*
 * Follows one attempt, and reports its outcome to outcomes.h. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_RESPONSE_WATCH_H
#define SKEIN_NODE_PROXY_ROUTE_RESPONSE_WATCH_H

#include "node/proxy/route/outcomes.h"

struct response_watch {
    struct endpoint *endpoint; /* borrowed; NULL while nothing is watched */
    uint64_t start_ms;
    uint64_t complete_ms; /* when an HTTP request had arrived in full; also set while it is off */
    uint32_t number;      /* see outcomes_note_sent */
    bool is_waiting;      /* the request is complete, and no response has begun */
};

static inline bool response_watch_is_on(const struct response_watch *watch)
{
    return watch->endpoint != NULL;
}

/* is_complete: the endpoint need not wait for more from the client. */
static inline void response_watch_begin(struct response_watch *watch, struct endpoint *endpoint,
                                        bool is_complete, uint64_t now_ms)
{
    watch->endpoint = endpoint;
    watch->start_ms = now_ms;
    watch->number = outcomes_note_sent(endpoint);
    watch->is_waiting = is_complete;
    if (UNLIKELY((endpoint_flags(endpoint) & (ENDPOINT_OUT | ENDPOINT_ON_PROBATION)) != 0)) {
        outcomes_note_trial(endpoint, now_ms);
    }
}

/* The head of a successful response has arrived. The watch must be on. */
static inline void response_watch_head(struct response_watch *watch)
{
    watch->is_waiting = false;
    outcomes_note_head(watch->endpoint);
}

/* This function and the following ones do nothing while the watch is off. */
static inline void response_watch_end(struct response_watch *watch, enum outcome outcome,
                                      uint64_t now_ms)
{
    if (response_watch_is_on(watch)) {
        outcomes_note_ended(watch->endpoint, watch->number, false);
        outcomes_note(watch->endpoint, outcome, now_ms - watch->start_ms, now_ms);
        watch->endpoint = NULL;
    }
}

/* The same for a response, which overtakes the earlier requests. */
static inline void response_watch_answer(struct response_watch *watch, enum outcome outcome,
                                         uint64_t now_ms)
{
    if (response_watch_is_on(watch)) {
        outcomes_note_ended(watch->endpoint, watch->number, true);
    }
    response_watch_end(watch, outcome, now_ms);
}

static inline void response_watch_cancel(struct response_watch *watch)
{
    watch->endpoint = NULL;
}

/* The client has left, or its time is up. That is a failure if it was waiting for the endpoint. */
static inline void response_watch_abandon(struct response_watch *watch, uint64_t now_ms)
{
    if (UNLIKELY(response_watch_is_on(watch))) {
        response_watch_end(watch, watch->is_waiting ? OUTCOME_ABANDONED : OUTCOME_NONE, now_ms);
    }
}

#endif
