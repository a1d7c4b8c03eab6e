/*
 * The intervals that follow from a VirtualAddress's detectionTime. Pure.
 *
 * docs/design/failure-detection.md explains the values and the probability of a false move.
 */
#ifndef SKEIN_NODE_VIP_CLAIMS_CLAIM_TIMING_H
#define SKEIN_NODE_VIP_CLAIMS_CLAIM_TIMING_H

#include "node/base/defs.h"

enum { CLAIM_DETECTION_MIN_MS = 100, CLAIM_DETECTION_MAX_MS = 30000 };

struct claim_timing {
    uint32_t detection_ms; /* 0: the field is unset */
    uint32_t interval_ms;  /* between heartbeats */
    uint32_t silence_ms;   /* after which the first standby starts a check */
    uint32_t step_ms;      /* how much longer each further standby waits */
    uint32_t check_ms;     /* one round of a check */
    uint32_t ask_ms;       /* between requests to a member during a check */
    uint32_t probe_ms;     /* between ARP requests or solicitations; 0: a round sends two */
    uint32_t heard_ms;     /* a witness that heard the owner this recently stops the check */
    uint32_t grace_ms;     /* how long a check waits for an owner whose kernel still responds */
    uint32_t fence_ms;     /* after which the guard removes the address of a frozen process */
    uint32_t isolated_ms;  /* after which an owner that reaches nothing releases the address */
};

/* 0 gives the default timing. Other values are clamped to the range of the field. */
struct claim_timing claim_timing_of(uint64_t detection_ms);

/* The timing that tolerates the longer silence. */
struct claim_timing claim_timing_slower(uint64_t a_detection_ms, uint64_t b_detection_ms);

#endif
