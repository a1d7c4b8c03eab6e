/*
 * How nodes fare: each says of itself, as a fact, whether its disk takes writes and how far it
 * trusts its own view of the others. So any node can tell it of all.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_CONDITION_H
#define SKEIN_NODE_CONTROL_CLUSTER_CONDITION_H

#include "gossip/core/gossip.h"
#include "store/writer.h"

/* A node's faults and verdict (node/health/fitness.h). */
struct condition_fitness {
    bool is_known; /* false for versions before 0.4 */
    bool is_reserve;
    uint32_t faults;
    char reason[256]; /* "": it is ready and has no fault */
};

struct condition {
    const char *disk;       /* "Ok", "Stalled", "Full", "Failing"; static */
    int disk_rc;            /* the same as RC_OK, RC_TIMEOUT, RC_NO_SPACE or RC_IO */
    char reason[200];       /* what is wrong with the disk, or "" */
    uint64_t since_wall_ms; /* the disk is not Ok, by that node's clock; 0: it is */
    uint32_t local_health;  /* gossip_local_health of that node */
    struct condition_fitness fitness;
};

/* Say this of ourselves; nothing is sent when it was said before. */
void condition_say(struct gossip *core, const struct store_health *disk,
                   const struct condition_fitness *fitness, struct gossip_now now);

/* False: that member says nothing of it. */
bool condition_of(const struct gossip *core, uint64_t member, struct condition *ret_condition);

/* Whether the member is alive, and is either ready or would return if it were needed. */
bool condition_can_serve(const struct gossip *core, const struct gossip_member *member);

#endif
