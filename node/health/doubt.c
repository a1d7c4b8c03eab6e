/*
 * See the header for the table.
 */
#include "node/health/doubt.h"

enum { TURNED_MIN = 2 }; /* a single endpoint may well be all that there is */

bool doubt_look(struct doubt *doubt, const struct doubt_sight *sight, uint64_t now_ms)
{
    size_t least = sight->is_part ? 1 : TURNED_MIN;
    bool many = sight->turned >= least && sight->turned * 2 > sight->targets;
    if (!doubt->on) {
        if (many) {
            doubt->on = true;
            doubt->until_ms = now_ms + 2 * (uint64_t)sight->interval_ms;
            doubt->times++;
        }
        return many;
    }
    if (now_ms < doubt->until_ms) {
        return false;
    }
    bool failing = sight->failing >= least && sight->failing * 2 > sight->targets;
    if (failing && sight->contradicted * 2 > sight->failing) {
        doubt->until_ms = now_ms + sight->interval_ms;
        return false;
    }
    doubt->on = false;
    return true;
}
