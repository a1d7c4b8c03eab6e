/*
 * Translates the pathType, match and priority of a Route for the data plane and for claims. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_COMPILE_COMPILE_MATCH_H
#define SKEIN_NODE_CONTROL_COMPILE_COMPILE_MATCH_H

#include "node/control/compile/compile_route.h"
#include "proto/compat/features.h"

enum path_type compile_path_type(const Skein__RouteSpec *spec);

/* Whether the route selects requests by more than an Exact or Prefix path. */
bool route_needs_matcher(const Skein__RouteSpec *spec);

/* Returns NULL unless the route needs a matcher. The caller sets claim_hlc. */
struct proxy_match *compile_match(const Skein__RouteSpec *spec, struct compile_store *store);

/* A total order in which routes with the same pathForm, match and priority are equal. NULL has the
 * defaults. */
int route_compare_match(const Skein__RouteSpec *a, const Skein__RouteSpec *b);

/* The two halves of that order. The digest of match.clients costs a pass over the list, so a caller
 * that sorts routes computes it once for each. */
int route_compare_conditions(const Skein__RouteSpec *a, const Skein__RouteSpec *b);
uint64_t route_clients_digest(const Skein__RouteSpec *spec);

/* Which requests a refused route must take so that none of its own reaches another route. */
enum match_extent route_refusal_extent(const Skein__RouteSpec *spec);

/* Replaces the path and the match of a refused route's rule by those of the wider extent. */
void compile_widen_rule(const Skein__RouteSpec *spec, enum match_extent extent,
                        struct proxy_rule *rule, struct compile_store *store);

/* For a host in unknown syntax, finds the wildcard that could receive its requests. */
bool route_covering_wildcard(const char *host, char *out);

#endif
