/*
 * What a node measures about its own service at a shared address, and how nodes are compared. Pure.
 *
 * For clients' traffic, a trial is a bucket. One client or one large transfer therefore counts
 * once, and the rates of sound nodes are equal whatever their shares are.
 */
#ifndef SKEIN_NODE_VIP_STEERING_SYMPTOM_H
#define SKEIN_NODE_VIP_STEERING_SYMPTOM_H

#include "node/vip/steering/steer.h"

/* An earlier one explains the later ones. The numbers are part of the encoding. */
enum symptom {
    SYMPTOM_NONE = 0,
    SYMPTOM_PAUSES,      /* the process does not run */
    SYMPTOM_SMALL_MTU,   /* of its interface */
    SYMPTOM_LOSS,        /* of echoes */
    SYMPTOM_LARGE_LOSS,  /* only of those that fill the MTU */
    SYMPTOM_BLOCKED,     /* the other nodes' probes do not reach a port of the holder */
    SYMPTOM_STARVED,     /* the workers wait for a CPU; from here on, symptoms need traffic */
    SYMPTOM_HANDSHAKES,  /* of clients do not complete */
    SYMPTOM_RETRANSMITS, /* to clients */
    SYMPTOM_COUNT,
};

enum { SYMPTOM_RECENT_MS = 6000, SYMPTOM_LONG_MS = 60000 };

struct symptom_rate {
    uint16_t trials; /* 0: nothing is known */
    uint8_t percent; /* that failed */
};

struct symptom_measure {
    struct symptom_rate recent;
    struct symptom_rate longer;
};

struct symptom_evidence {
    struct symptom_measure measures[SYMPTOM_COUNT];
    uint8_t load; /* the used percentage of its CPUs, workers, connections or link */
};

/* For a value that is not a sample. */
struct symptom_measure symptom_certain(unsigned percent);

/* The rate of several nodes together. */
struct symptom_rate symptom_pool(const struct symptom_rate *rates, size_t count);

/* Whether chance is unlikely to explain that `own` is higher. A repetition needs less proof. */
bool symptom_exceeds(struct symptom_rate own, struct symptom_rate other, bool is_repetition);

/* Whether a node is far worse than most of the others. */
bool symptom_stands_out(const struct symptom_evidence *nodes, size_t count, size_t node,
                        enum symptom symptom, bool is_repetition);

/* ---- rounds of probes ---- */

/* All zero is empty. */
struct symptom_history {
    uint32_t failures; /* a bit for each round, the newest first */
    uint32_t count;
};

void symptom_history_add(struct symptom_history *history, bool has_failed);
struct symptom_measure symptom_history_measure(const struct symptom_history *history);

/* Sets SYMPTOM_LOSS and SYMPTOM_LARGE_LOSS. */
void symptom_measure_echoes(const struct symptom_history *small,
                            const struct symptom_history *large, struct symptom_evidence *evidence);

/* ---- clients' traffic ---- */

struct symptom_sample {
    uint16_t trials[STEER_BUCKETS];
    uint16_t failures[STEER_BUCKETS];
};

/* The latest result of each bucket. All zero is empty. */
struct symptom_tally {
    uint64_t sampled_ms[STEER_BUCKETS];
    uint8_t percents[STEER_BUCKETS];
};

/* Adds the sample, and forgets the buckets that the node does not own. */
struct symptom_measure symptom_tally_add(struct symptom_tally *tally,
                                         const struct symptom_sample *sample,
                                         const bool owned[STEER_BUCKETS], uint64_t now_ms);

#endif
