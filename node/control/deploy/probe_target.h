/*
 * Chooses the host and the path of a probe's GET from the Routes of a Backend.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DEPLOY_PROBE_TARGET_H
#define SKEIN_NODE_CONTROL_DEPLOY_PROBE_TARGET_H

struct pool;
struct route;

/* The strings are those that the endpoint gets, and belong to the Route. */
struct probe_target {
    const struct route *route; /* NULL: no such Route forwards to the Backend */
    char *host;                /* may be NULL */
    char *path;
};

/* Follows the Backend's first Route. */
struct probe_target probe_target_first(const struct pool *pool);

/* Has the host of the Route with this id. Clients decide which Route fails, so the path does not
 * depend on that: it is the shortest one that any client could request itself, or else "/". */
struct probe_target probe_target_for_outage(const struct pool *pool, const char *id);

#endif
