/*
 * Derives heartbeat and check intervals from a detection time.
 */
#include "node/vip/claims/claim_timing.h"

#include "node/vip/claims/claim.h"

enum {
    HEARTBEATS_MIN = 10, /* per detection time */
    CHECK_SHARE = 8,     /* a check takes this fraction of a long detection time */
    CHECK_MAX_MS = 1000,
    ASKS = 5,    /* per round */
    PROBES = 10, /* per round */
    DEFAULT_ASK_MS = 15,
    STEP_MS = CLAIM_RANK3_MS - CLAIM_RANK2_MS,
    /* Shorter freezes are normal under CPU limits and during an upgrade in place. */
    FENCE_MIN_MS = 500,
    AFTER_FENCE_MS = 100, /* lets the guard remove the address before a standby adds it */
    AFTER_TAKEOVER_MS = CLAIM_ISOLATED_MS - CLAIM_RANK2_MS - CLAIM_CHECK_MS,
};

struct claim_timing claim_timing_of(uint64_t detection_ms)
{
    struct claim_timing timing = {
        .interval_ms = CLAIM_BEAT_MS,
        .silence_ms = CLAIM_RANK2_MS,
        .step_ms = STEP_MS,
        .check_ms = CLAIM_CHECK_MS,
        .ask_ms = DEFAULT_ASK_MS,
    };
    if (detection_ms != 0) {
        uint64_t bounded_ms = MIN(detection_ms, (uint64_t)CLAIM_DETECTION_MAX_MS);
        uint32_t total_ms = MAX((uint32_t)bounded_ms, (uint32_t)CLAIM_DETECTION_MIN_MS);
        timing.detection_ms = total_ms;
        /* Never slower than the default, which a standby of version 0.2 expects. */
        timing.interval_ms = MIN(total_ms / HEARTBEATS_MIN, timing.interval_ms);
        timing.check_ms = MAX(total_ms / CHECK_SHARE, timing.check_ms);
        timing.check_ms = MIN(timing.check_ms, (uint32_t)CHECK_MAX_MS);
        /* Half an interval remains for adding and announcing the address. */
        timing.silence_ms = total_ms - timing.check_ms - timing.interval_ms / 2;
        timing.step_ms = MAX(2 * timing.check_ms, MIN(total_ms, timing.step_ms));
        timing.ask_ms = timing.check_ms / ASKS;
        timing.probe_ms = timing.check_ms / PROBES;
    }
    timing.heard_ms = timing.silence_ms - timing.interval_ms / 2;
    timing.fence_ms = MAX(timing.detection_ms, (uint32_t)FENCE_MIN_MS);
    timing.grace_ms = timing.fence_ms + AFTER_FENCE_MS - timing.silence_ms;
    timing.isolated_ms = MAX(timing.detection_ms + AFTER_TAKEOVER_MS, (uint32_t)CLAIM_ISOLATED_MS);
    return timing;
}

struct claim_timing claim_timing_slower(uint64_t a_detection_ms, uint64_t b_detection_ms)
{
    struct claim_timing a = claim_timing_of(a_detection_ms);
    struct claim_timing b = claim_timing_of(b_detection_ms);
    return a.silence_ms >= b.silence_ms ? a : b;
}
