/*
 * Finds the requests that a write moves from one Route to another. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_TAKEOVER_H
#define SKEIN_NODE_CONTROL_IMPACT_TAKEOVER_H

#include "node/control/impact/exposure.h"
#include "proto/validate/validate.h"

enum { WIDER_HOST_SIZE = NAME_LONG_MAX_BYTES + 4 };

enum takeover_kind {
    TAKEOVER_REQUESTS,  /* `to` may get requests of `from` */
    TAKEOVER_UNROUTED,  /* no route of a narrower host or another listener covers `from` */
    TAKEOVER_CLIENTS,   /* `to` matches further clients, which no route served */
    TAKEOVER_HANDSHAKE, /* `from` decided the mTLS settings for the requests of `to`, and they
                           change */
};

enum takeover_evidence { MOVE_UNCHECKED, MOVE_IMPOSSIBLE, MOVE_POSSIBLE, MOVE_WITNESSED };

struct takeover {
    enum takeover_kind kind;
    const struct route *from; /* in the first preview; NULL with TAKEOVER_CLIENTS */
    const struct route *to;   /* in the second one; NULL with TAKEOVER_UNROUTED */
    const char *listener;     /* the listener that gets an address of another one, or NULL */
    bool is_tls;
    bool from_stays;  /* `from` keeps its host, path and conditions */
    bool to_is_new;   /* `to` did not serve its host before */
    bool is_new_host; /* a narrower host takes the requests from a wildcard */
    bool is_exposure; /* `to` serves on a further host what `from` has on its own */
    struct finder *finder;
};

struct takeover_search {
    struct preview *before;
    struct preview *after;
    /* Whether a route of the second preview may serve its requests worse than another did. */
    bool (*is_troubled)(void *context, const struct route *route);
    /* Gets each takeover that could lose protection or traffic, possibly more than once. */
    void (*visit)(void *context, const struct takeover *takeover);
    void *context;
    struct exposure_list exposures;
    struct loss_list *losses;
    bool checks_addresses; /* one slice of a prediction is enough for that */
};

/* Adds the routes that it needs to both previews. Returns false if it reached a limit. */
bool takeovers_find(const struct takeover_search *search);

/* During the visit of TAKEOVER_REQUESTS: whether any request moves. This is the costly part, so the
 * visitor calls it only if a move would lose something. */
enum takeover_evidence takeover_check(const struct takeover *takeover);

/*
 * Replaces a host by the next wider one that gets its requests if it has no route: a.b.test,
 * *.b.test, **.b.test, **.test and * in turn. Returns false after the last one.
 */
bool host_widen(char name[WIDER_HOST_SIZE]);

#endif
