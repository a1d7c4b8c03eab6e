/*
 * The schedule of announcements and their budget, a bucket of frames that fills by one each
 * millisecond.
 */
#include "node/vip/links/announce.h"

/* Milliseconds after the start; the steady rhythm counts from the last of them. */
static const uint32_t steps[] = {0, 100, 300, 1400, 2500, 5000};

bool announce_start(struct announce *announce, uint64_t now_ms)
{
    if (announce->active && now_ms - announce->start_ms < ANNOUNCE_RESTART_MS) {
        return false;
    }
    *announce = (struct announce){.start_ms = now_ms, .due_ms = now_ms, .active = true};
    return true;
}

void announce_stop(struct announce *announce)
{
    *announce = (struct announce){.due_ms = UINT64_MAX};
}

void announce_repeat(struct announce *announce, uint64_t now_ms)
{
    announce->repeats = ANNOUNCE_REPEATS;
    announce->repeat_ms = now_ms + ANNOUNCE_REPEAT_MS;
}

uint64_t announce_due(const struct announce *announce)
{
    if (!announce->active) {
        return UINT64_MAX;
    }
    return announce->repeats > 0 ? MIN(announce->due_ms, announce->repeat_ms) : announce->due_ms;
}

void announce_sent(struct announce *announce, uint64_t now_ms)
{
    announce->repeat_ms = now_ms + ANNOUNCE_REPEAT_MS;
    if (announce->repeats > 0 && now_ms < announce->due_ms) {
        announce->repeats--;
        return;
    }
    do {
        announce->step++;
        announce->due_ms = announce->step < ARRAY_LEN(steps)
                               ? announce->start_ms + steps[announce->step]
                               : now_ms + ANNOUNCE_STEADY_MS;
    } while (announce->due_ms <= now_ms);
}

static void fill(struct announce_budget *budget, uint64_t now_ms)
{
    if (!budget->begun) {
        *budget =
            (struct announce_budget){.filled_ms = now_ms, .frames = ANNOUNCE_BURST, .begun = true};
    }
    if (now_ms > budget->filled_ms) {
        uint64_t more = (now_ms - budget->filled_ms) * ANNOUNCE_FRAMES_PER_S / 1000;
        budget->frames = (uint32_t)MIN(budget->frames + more, (uint64_t)ANNOUNCE_BURST);
        budget->filled_ms = now_ms;
    }
}

bool announce_take(struct announce_budget *budget, uint32_t frames, uint64_t now_ms)
{
    fill(budget, now_ms);
    if (budget->frames < frames) {
        return false;
    }
    budget->frames -= frames;
    return true;
}

uint64_t announce_ready(struct announce_budget *budget, uint32_t frames, uint64_t now_ms)
{
    fill(budget, now_ms);
    return budget->frames >= frames ? now_ms : now_ms + (frames - budget->frames);
}
