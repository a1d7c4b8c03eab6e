/*
 * Forgets dead members automatically, and only on the majority side of a partition.
 */
#ifndef SKEIN_GOSSIP_CORE_FORGET_H
#define SKEIN_GOSSIP_CORE_FORGET_H

#include "gossip/core/gossip.h"

/* The largest recent membership. It starts as zero, and the caller keeps it between calls. */
struct gossip_peak {
    size_t members;
    uint64_t seen_ms;
};

/*
 * Forgets each member that has been dead for after_ms (0: none), here and by rumour elsewhere, if
 * - at least three members remain, and
 * - the live members that were heard after that time are a majority of the peak.
 *
 * The first condition keeps the default quorum of virtual addresses. Counting only members that
 * were heard excludes those that are cut off but not yet declared dead. The peak lasts for a day,
 * or twice after_ms, so that a partition cannot shrink the majority in steps.
 * Call about once a second.
 */
void gossip_forget_dead(struct gossip *core, uint64_t after_ms, struct gossip_peak *peak,
                        struct gossip_now now);

#endif
