/*
 * Chooses the clock value of a write that a node makes by itself (ROW_GENERATED).
 *
 * The value is as low as is safe, so that the ordinary merge of every version prefers a concurrent
 * write of an operator. It must exceed the version that it replaces. It must also exceed the floor
 * of the peers, which would otherwise quarantine the row (absence.c).
 */
#include "gossip/core/core.h"

uint64_t generated_hlc(const struct gossip *core, const struct row *over)
{
    /* A node that knows of no deletion may have missed writes of any age. These values lie in
     * January 1970 and fall with time, so that the first of two generated rows stays. */
    const uint64_t early = UINT64_C(1) << 44;
    uint64_t wall_ms = core->now.wall_ms;
    if (over == NULL && core->kv.floor == 0) {
        return early - MIN(wall_ms, early - 1);
    }
    /* Half of the lifetime of a tombstone leaves room for peers with a higher floor, and a
     * generated deletion is still remembered for the other half. */
    uint64_t halfway = (wall_ms - MIN(wall_ms, core->settings.tombstone_ms / 2)) << 16;
    return MAX(halfway, MAX(absence_floor(core), over != NULL ? over->hlc : 0) + 1);
}
