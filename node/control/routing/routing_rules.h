/*
 * The rules of a host as the clients of any member meet them, on any node. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_RULES_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_RULES_H

#include "node/control/compile/compile_route.h"
#include "node/control/routing/routing_int.h"

/* Changes nothing. The store owns the result; each rule's `route` points to its object's id. */
const struct proxy_rule *routing_host_rules(const struct routing *routing, const struct host *host,
                                            unsigned protocol, const struct owner_member *member,
                                            struct compile_store *store, size_t *ret_count);

/* Only the members of a route's rule that select requests. */
struct proxy_rule route_selector_rule(const struct routing *routing, const struct route *route,
                                      struct compile_store *store);

/* Finds the route that takes a plain GET for the path from a client of `entry`, or NULL. Returns
 * false if the host has too many routes, conditions or networks to compile for one question. */
bool route_find_taker(const struct routing *routing, const struct route *entry, const char *path,
                      const struct route **ret_route);

/* Compiles the Regex path of a route whose host has many routes. While the caller keeps the result
 * (regex_free), compiling the host finds that work done. Returns NULL for other routes. */
struct regex *route_precompile(const struct route *route);

#endif
