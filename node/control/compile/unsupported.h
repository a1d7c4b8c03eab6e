/*
 * Tracks the objects that this version does not fully understand, and decides which routes they
 * close. proto/COMPAT.md lists the effect for each kind. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_COMPILE_UNSUPPORTED_H
#define SKEIN_NODE_CONTROL_COMPILE_UNSUPPORTED_H

#include "node/base/buf.h"
#include "node/base/log.h"
#include "proto/object.h"

/* Starts zeroed. */
struct unsupported {
    struct unsupported_entry *entries;
    size_t blocker_count; /* entries that close other objects' routes */
    struct log_limit log;
};

/* Follows a change of an object. Returns whether other objects' routes may open or close. */
bool unsupported_change(struct unsupported *set, const struct object *now,
                        const struct object *before, bool logs);
void unsupported_deinit(struct unsupported *set);

/* Returns what is unknown in the object and what the node does about it, or NULL. */
const char *unsupported_note(const struct unsupported *set, const struct object *object);

/* Returns why the named object closes the routes that depend on it, or NULL. `terminates_tls`
 * describes the route. */
const char *unsupported_blocker(const struct unsupported *set, const char *kind, const char *id,
                                bool terminates_tls);

/* Returns why this version cannot use the object (mem_free), or NULL if it can. */
char *unsupported_refusal(const struct object *object);

/* The same for the port of a Listener, which stays open if only other settings are the cause. */
char *unsupported_port_refusal(const struct object *listener);

void unsupported_metrics(const struct unsupported *set, struct buf *out);

#endif
