/*
 * How long the turns of a loop hold it: whoever waits for the loop waits at most for one turn.
 *
 * A turn is all that runs between two waits for events. Thread: the loop's.
 */
#ifndef SKEIN_NODE_NET_TURNS_H
#define SKEIN_NODE_NET_TURNS_H

#include "node/base/metrics_text.h"

#include <uv.h>

struct turns {
    /* private */
    uint64_t end_ns;  /* of the last turn */
    uint64_t idle_ns; /* that the loop had waited by then */
    struct duration_counts held;
};

/* Once, before the loop runs. */
void turns_init(struct turns *turns, uv_loop_t *loop);

/* The last thing of every turn. */
void turns_end(struct turns *turns, const uv_loop_t *loop);

/* A turn of so long. For turns_end and tests. */
void turns_count(struct turns *turns, uint64_t held_ns);

/* A histogram of this name as Prometheus text, appended. */
void turns_format(const struct turns *turns, const char *name, const char *help, struct buf *out);

#endif
