/*
 * Shares a worker's memory for retained requests among accounts, by dynamic thresholds.
 */
#include "node/proxy/base/body_budget.h"

#include "node/base/hash.h"

struct body_claim body_claim_of(const struct body_budget *budget,
                                const uint64_t keys[BODY_BUDGET_LEVELS])
{
    struct body_claim claim = {0};
    for (size_t i = 0; i < BODY_BUDGET_LEVELS; i++) {
        claim.accounts[i] = (uint16_t)(hash_mix64(keys[i] ^ budget->seed) % BODY_BUDGET_ACCOUNTS);
    }
    return claim;
}

static bool has_room(const struct body_budget *budget, const struct body_claim *claim, size_t more)
{
    uint64_t sum = budget->total + (uint64_t)more;
    for (size_t i = 0; i < BODY_BUDGET_LEVELS; i++) {
        sum += budget->accounts[i][claim->accounts[i]] + (uint64_t)more;
    }
    return more <= BODY_BUDGET_BYTES && sum <= BODY_BUDGET_BYTES;
}

bool body_claim_resize(struct body_budget *budget, struct body_claim *claim, size_t bytes)
{
    if (bytes > claim->bytes && !has_room(budget, claim, bytes - claim->bytes)) {
        return false;
    }
    uint32_t change = (uint32_t)bytes - claim->bytes; /* wraps around for a smaller claim */
    budget->total += change;
    for (size_t i = 0; i < BODY_BUDGET_LEVELS; i++) {
        budget->accounts[i][claim->accounts[i]] += change;
    }
    claim->bytes = (uint32_t)bytes;
    return true;
}
