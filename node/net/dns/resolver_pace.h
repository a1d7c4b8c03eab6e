/*
 * Decides when a name gets the extra lookups of resolver_prompt. Private to the resolver. Pure.
 *
 * The gap between two lookups is a second, or a sixteenth of all gaps so far if that is more. The
 * delay of a recovery thus stays small beside the outage, and the number of lookups grows only with
 * the logarithm of its length. They end when the gap reaches the regular interval.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_PACE_H
#define SKEIN_NODE_NET_DNS_RESOLVER_PACE_H

#include <stdbool.h>
#include <stdint.h>

enum {
    PACE_GAP_MIN_MS = 1000,
    PACE_GAP_SHARE = 16,
    PACE_WINDOW_MS = 10000, /* how long a prompt lasts; a connect may take seconds to fail */
    PACE_QUIET_MS = 60000,  /* without a prompt, after which the gap starts small again */
    PACE_PER_SECOND = 50,   /* of all names together, and as many in a burst */
};

/* Of one name. Starts zeroed. */
struct lookup_pace {
    uint64_t prompted_ms;
    uint64_t until_ms; /* no extra lookup is due later */
    uint64_t last_ms;  /* when the last lookup of any kind ended, or an extra one was due */
    uint64_t spent_ms; /* the sum of the gaps */
    bool has_moved;    /* the addresses have changed since the last prompt */
};

void pace_prompt(struct lookup_pace *pace, uint64_t now_ms);

/* Returns when the next extra lookup is due, or UINT64_MAX. */
uint64_t pace_due_ms(const struct lookup_pace *pace);

/* Uses up the lookup that is due. Returns false if it must be left out because of the limit of all
 * names, whose state is *budget_ms (initially 0). */
bool pace_take(struct lookup_pace *pace, uint64_t *budget_ms, uint64_t now_ms);

/* Lets the extra lookups go on until that time without another prompt. */
void pace_extend(struct lookup_pace *pace, uint64_t until_ms);

/* The current gap between two lookups. */
uint64_t pace_gap_ms(const struct lookup_pace *pace);

#endif
