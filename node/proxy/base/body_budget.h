/*
 * The memory that one worker may spend on the requests that filters retain: buffered bodies, checks
 * that wait for a WAF, and copies for mirrors. See docs/design/filters.md.
 *
 * A claim belongs to three accounts, such as a namespace, a route and a client. It may grow while
 * the sum of these accounts stays within the budget's free part. No account can therefore take the
 * whole budget, and one that holds little always finds room. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_BASE_BODY_BUDGET_H
#define SKEIN_NODE_PROXY_BASE_BODY_BUDGET_H

#include "node/base/defs.h"

enum {
    BODY_BUDGET_BYTES = 128 << 20,
    BODY_BUDGET_LEVELS = 3,
    BODY_BUDGET_ACCOUNTS = 1024, /* per level; keys with the same hash share an account */
    BODY_BUDGET_OVERHEAD = 4096, /* what a retained request costs besides its head and body */
};

/* All zero is an empty budget. */
struct body_budget {
    uint64_t seed; /* random, so that a tenant cannot choose the account of another */
    uint32_t total;
    uint32_t accounts[BODY_BUDGET_LEVELS][BODY_BUDGET_ACCOUNTS];
};

struct body_claim {
    uint32_t bytes;
    uint16_t accounts[BODY_BUDGET_LEVELS];
};

/* Returns an empty claim on the accounts of these keys. */
struct body_claim body_claim_of(const struct body_budget *budget,
                                const uint64_t keys[BODY_BUDGET_LEVELS]);

/* Sets the size of the claim. Returns false, and changes nothing, if it may not grow that much. */
bool body_claim_resize(struct body_budget *budget, struct body_claim *claim, size_t bytes);

#endif
