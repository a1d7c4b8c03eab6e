/*
 * Finds the requests that a write moves from one Route to another. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_TAKEOVER_H
#define SKEIN_NODE_CONTROL_IMPACT_TAKEOVER_H

#include "node/control/impact/exposure.h"
#include "proto/validate/validate.h"

enum { WIDER_HOST_SIZE = NAME_LONG_MAX_BYTES + 4 };

struct takeover {
    const struct route *from; /* in the first preview; NULL: no route took the requests */
    const struct route *to;   /* in the second one; NULL: no route will */
    bool from_stays;          /* `from` keeps its host, path and conditions */
    bool is_new_host;         /* a narrower host takes the requests from a wildcard */
    bool is_new_client;       /* `to` had the host before, and its match.clients excluded them */
    bool is_exposure;         /* `to` serves on a further host what `from` has on its own */
};

struct takeover_search {
    struct preview *before;
    struct preview *after;
    /* Whether a route of the second preview may serve its requests worse than another did. */
    bool (*is_troubled)(void *context, const struct route *route);
    void (*visit)(void *context, const struct takeover *takeover);
    void *context;
    struct exposure_list exposures;
};

/* Adds the wildcards that it needs to both previews. Returns false if it ran out of time. */
bool takeovers_find(const struct takeover_search *search);

/* False if no request path can match both routes. */
bool paths_may_meet(const Skein__RouteSpec *a, const Skein__RouteSpec *b);

/*
 * Replaces a host by the next wider one that gets its requests if it has no route: a.b.test,
 * *.b.test, **.b.test, **.test and * in turn. Returns false after the last one.
 */
bool host_widen(char name[WIDER_HOST_SIZE]);

#endif
