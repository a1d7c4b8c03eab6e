/*
 * Measures how much of an interface's speed its outgoing traffic uses. Thread: any.
 */
#ifndef SKEIN_NODE_VIP_LINKS_LINK_LOAD_H
#define SKEIN_NODE_VIP_LINKS_LINK_LOAD_H

#include "node/base/defs.h"

/* All zero at first. */
struct link_load {
    int ifindex;
    uint64_t bytes;
    uint64_t sampled_ms;
    uint32_t megabits; /* per second; 0: the driver does not know */
    uint64_t speed_due_ms;
};

/* Returns the percentage since the last call, or 0 if it is unknown. */
uint8_t link_load_sample(struct link_load *load, int ifindex, uint64_t now_ms);

#endif
