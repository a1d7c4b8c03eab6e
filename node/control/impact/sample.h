/*
 * The set of requests that a route matches: proofs about such sets (selector.c), and sample
 * requests from them (sample.c). Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_SAMPLE_H
#define SKEIN_NODE_CONTROL_IMPACT_SAMPLE_H

#include "node/proxy/route/matchers.h"
#include "proto/object.h"

enum { SAMPLE_PATH_MAX = 2048, SAMPLE_VARIANTS = 8 };

/* The text with which every matching path starts. It points into the route's path. */
struct path_lead {
    const char *text;
    size_t len;
    bool ignores_case;
};

struct selector {
    const Skein__RouteSpec *spec;
    const struct matcher *matcher; /* those of one host are in one array, in order of precedence */
    struct path_lead lead;
    const Skein__SettingsSpec *settings; /* may be NULL */
};

/* ---- selector.c: a result of true is certain, and false means "not evident" ---- */

struct path_lead path_lead_of(const char *path, enum path_type type);

/* Whether two routes have the same requests and the same rank. */
bool specs_select_the_same(const Skein__RouteSpec *a, const Skein__RouteSpec *b);

/* Whether no request matches both. The first function compares only the paths. */
bool spec_paths_are_disjoint(const Skein__RouteSpec *a, const Skein__RouteSpec *b,
                             const Skein__SettingsSpec *settings);
bool selectors_are_disjoint(const struct selector *a, const struct selector *b);

/* Whether `outer` matches every request that `inner` matches. */
bool selector_covers(const struct selector *outer, const struct selector *inner);

/* Whether `rival` takes from `loser`, a route of its host, every request that `other` matches. */
bool selector_preempts(const struct selector *rival, const struct selector *loser,
                       const struct selector *other);

/* Yields an address on each side of every edge of a route's match.clients, for `index` from 0 up.
 * Returns false after the last one. */
bool selector_client(const struct selector *selector, size_t index, struct addr *ret_client);

/* ---- sample.c ---- */

struct sample_search {
    const char *host;
    /* Requests are built to match the first two, and to miss the others, which may repeat them. */
    const struct selector *selectors[4];
    /* Gets each request, of at most a few hundred. True ends the search. */
    bool (*visit)(void *context, const char *head, const struct addr *client);
    void *context;
};

void samples_visit(const struct sample_search *search);

/* Returns the end of the character, escape, class or group at `at`, which is not the NUL. */
const char *pattern_skip_atom(const char *at);

/*
 * Appends a path that a regular expression probably matches; the caller has to check that. Each
 * variant below SAMPLE_VARIANTS takes other alternatives.
 */
void sample_from_regex(const char *pattern, unsigned variant, struct buf *out);

#endif
