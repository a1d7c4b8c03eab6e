/*
 * Paces the extra lookups of a name; see the header.
 */
#include "node/net/dns/resolver_pace.h"

#include "node/base/defs.h"

uint64_t pace_gap_ms(const struct lookup_pace *pace)
{
    return MAX((uint64_t)PACE_GAP_MIN_MS, pace->spent_ms / PACE_GAP_SHARE);
}

void pace_extend(struct lookup_pace *pace, uint64_t until_ms)
{
    pace->until_ms = MAX(pace->until_ms, until_ms);
}

void pace_prompt(struct lookup_pace *pace, uint64_t now_ms)
{
    if (pace->has_moved || now_ms - pace->prompted_ms > PACE_QUIET_MS) {
        pace->spent_ms = 0;
    }
    pace->has_moved = false;
    pace->prompted_ms = now_ms;
    pace_extend(pace, now_ms + PACE_WINDOW_MS);
}

uint64_t pace_due_ms(const struct lookup_pace *pace)
{
    uint64_t due_ms = pace->last_ms + pace_gap_ms(pace);
    return due_ms <= pace->until_ms ? due_ms : UINT64_MAX;
}

bool pace_take(struct lookup_pace *pace, uint64_t *budget_ms, uint64_t now_ms)
{
    pace->spent_ms += pace_gap_ms(pace);
    pace->last_ms = now_ms;
    if (*budget_ms >= now_ms + 1000) {
        return false;
    }
    *budget_ms = MAX(*budget_ms, now_ms) + 1000 / PACE_PER_SECOND;
    return true;
}
