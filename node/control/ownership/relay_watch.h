/*
 * Finds the members that drain, stop or are upgraded in place, and has the workers drain the client
 * connections that those members relay. docs/design/failure-detection.md has the rules.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OWNERSHIP_RELAY_WATCH_H
#define SKEIN_NODE_CONTROL_OWNERSHIP_RELAY_WATCH_H

#include "node/control/cluster/owner_view.h"
#include "node/control/module/control.h"

/* A zeroed one is ready for use. */
struct relay_watch {
    struct watched_relay *members; /* by id */
    size_t member_count;
    struct proxy_relay *sent; /* what the workers got last */
    size_t sent_count;
    uint64_t sent_ms;
};

/* Call after each change of the members or their facts, and once a second. */
void relay_watch_update(struct relay_watch *watch, const struct control *control,
                        const struct owner_view *view);
void relay_watch_deinit(struct relay_watch *watch);

#endif
