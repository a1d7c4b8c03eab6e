/*
 * The timings and limits of a gossip core.
 */
#ifndef SKEIN_GOSSIP_CORE_SETTINGS_H
#define SKEIN_GOSSIP_CORE_SETTINGS_H

#include "node/base/defs.h"

/* Zero means the default in brackets: that of the profile "lan". */
struct gossip_settings {
    uint32_t probe_interval_ms;  /* [500] */
    uint32_t probe_timeout_ms;   /* [200] */
    uint32_t gossip_interval_ms; /* [200] */
    uint32_t sync_interval_ms;   /* [1000] with one random peer */
    uint32_t suspicion_mult;     /* [4] */
    uint32_t suspicion_max_mult; /* [6] */
    uint32_t fanout;             /* [3] */
    uint32_t clock_limit_ms;     /* [10000] a clock further from the majority is wrong; clock.h */
    uint64_t tombstone_ms;       /* [90 days] deletions are remembered for so long */
    uint32_t guard_rows;         /* [100] more, and more than 1 %, need an operator to vanish */
    uint32_t fact_graves;        /* [1024] removed facts remembered per member; see fact.h */
    uint64_t packed_kinds; /* [none] a bit for each kind that is kept compressed (row_table.h) */
    uint16_t churn_kind;   /* [none] its tombstones are collected early; see collect.h */
    uint64_t object_kinds; /* [none] a bit for each further such kind; the same on all nodes */
    uint16_t vector_kind;  /* [none] ops.applied also runs when only such a vector grows */
    uint32_t churn_tombstones; /* [4096] tombstones kept of each of the two groups */
};

/* Timings by name: "lan", "fast" or "wan". False: none of these, nothing set. */
bool gossip_profile(const char *name, struct gossip_settings *ret_settings);

#endif
