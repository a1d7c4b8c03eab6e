/*
 * Finds the routes of a large host whose paths start like a given one, so that a prediction need
 * not compare every pair. A result may have further routes, so the caller still makes each
 * comparison. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_LEAD_INDEX_H
#define SKEIN_NODE_CONTROL_IMPACT_LEAD_INDEX_H

#include "node/control/impact/impact_int.h"

/* The length of the part of a lead that all forms of a path have in common. In selector.c. */
size_t selector_plain_length(const struct selector *selector);

/* Returns NULL for a few routes, and all functions accept that. Release it with mem_free. */
struct lead_index *lead_index_new(size_t count);
/* Call this `count` times. The routes get the positions 0, 1 and so on. */
void lead_index_add(struct lead_index *index, const struct selector *selector);

/* These return a set of positions (mem_free), where NULL stands for all. The routes that the first
 * leaves out are disjoint from the selector in every spelling. Those that the second leaves out
 * cover the paths of neither selector. */
struct lead_set *lead_index_overlapping(const struct lead_index *index,
                                        const struct selector *selector);
struct lead_set *lead_index_covering(const struct lead_index *index, const struct selector *a,
                                     const struct selector *b);

/* Returns the first position that is not below `from`, or one beyond the routes. */
size_t lead_set_next(const struct lead_set *set, size_t from);

/* ---- hosts of the live index ---- */

/* Whether the route's paths have a literal start that the index cannot use, as /a//b has. */
bool spec_lacks_lead_key(const Skein__RouteSpec *spec, const Skein__SettingsSpec *settings);

struct indexed_host;

/* Returns the routes whose paths may overlap those of `spec`, in the host's order and followed by
 * NULL (mem_free). `cache` starts as NULL, and is valid until an object changes. */
const struct route **host_overlapping_routes(struct indexed_host **cache, const struct host *host,
                                             const Skein__RouteSpec *spec,
                                             const Skein__SettingsSpec *settings);
void indexed_hosts_free(struct indexed_host *cache);

#endif
