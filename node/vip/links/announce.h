/*
 * When a held address is announced, and how many frames all addresses together may send. Pure.
 *
 * Frames go out at 0, 0.1, 0.3, 1.4, 2.5 and 5 s after the start, then every 60 s for as long as
 * the address is held. Why so: Linux ignores replies within 1 s of the last change of an entry, so
 * that 1.4 s is the first time that surely counts; frames of the first instants get lost where a
 * switch port has just come up; and a switch that forgets faster than routers' caches would strand
 * clients without the steady ones.
 */
#ifndef SKEIN_NODE_VIP_LINKS_ANNOUNCE_H
#define SKEIN_NODE_VIP_LINKS_ANNOUNCE_H

#include "node/base/defs.h"

enum {
    ANNOUNCE_STEADY_MS = 60000,
    ANNOUNCE_RESTART_MS = 100, /* starts that come sooner after a start are ignored */
    ANNOUNCE_FRAMES_PER_S = 1000,
    ANNOUNCE_BURST = 100, /* frames that may go out at once */
    ANNOUNCE_REPEATS = 2,
    ANNOUNCE_REPEAT_MS = 3,
};

/* The announcements of one address. All zero: none. */
struct announce {
    uint64_t start_ms;
    uint64_t due_ms; /* UINT64_MAX: never */
    uint64_t repeat_ms;
    unsigned repeats; /* that are still to be sent between the steps */
    unsigned step;
    bool active;
};

/* Start from the beginning. False: started less than ANNOUNCE_RESTART_MS ago, nothing changed. */
bool announce_start(struct announce *announce, uint64_t now_ms);
void announce_stop(struct announce *announce);

/* Adds ANNOUNCE_REPEATS announcements, ANNOUNCE_REPEAT_MS apart, to the running schedule. */
void announce_repeat(struct announce *announce, uint64_t now_ms);

/* When the next frames want to go; UINT64_MAX: never. */
uint64_t announce_due(const struct announce *announce);

/* They went at now_ms: on to the next ones. What was missed meanwhile is not made up for. */
void announce_sent(struct announce *announce, uint64_t now_ms);

/* Frames that may still be sent; all zero: a full burst. */
struct announce_budget {
    uint64_t filled_ms;
    uint32_t frames;
    bool begun;
};

/* Take that many frames, all or none. */
bool announce_take(struct announce_budget *budget, uint32_t frames, uint64_t now_ms);

/* When that many frames can be taken; now_ms if they can be now. */
uint64_t announce_ready(struct announce_budget *budget, uint32_t frames, uint64_t now_ms);

#endif
