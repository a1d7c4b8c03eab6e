/*
 * The rules of the verdict; see fitness.h.
 */
#include "node/health/fitness.h"

/* A silent link outweighs every fault for the addresses on it, and does not affect the others. */
static uint64_t severity(const struct fitness_duty *duty, uint32_t faults, unsigned cut)
{
    if (duty == NULL || duty->kind != DUTY_ADDRESS) {
        return faults;
    }
    return (uint64_t)cut << 32 | (faults & ~(uint32_t)FITNESS_LINK);
}

bool fitness_has_substitute(const struct fitness_input *input, const struct fitness_duty *duty)
{
    bool is_address = duty != NULL && duty->kind == DUTY_ADDRESS;
    uint32_t faults = input->faults & ~input->unconfirmed;
    uint64_t own = severity(duty, faults, is_address ? duty->cut : 0);
    for (size_t i = 0; own != 0 && i < input->peer_count; i++) {
        const struct fitness_peer *peer = &input->peers[i];
        unsigned cut = 0;
        while (is_address && cut < ARRAY_LEN(duty->cut_peers) &&
               fitness_set_has(&duty->cut_peers[cut], i)) {
            cut++;
        }
        if ((peer->is_ready || (is_address && peer->is_reserve)) &&
            (duty == NULL || fitness_set_has(&duty->peers, i)) &&
            severity(duty, peer->faults, cut) < own) {
            return true;
        }
    }
    return false;
}

/* Returns the first duty without a substitute, except those of one kind, or SIZE_MAX. */
static size_t find_uncovered(const struct fitness_input *input, enum fitness_duty_kind except)
{
    for (size_t i = 0; i < input->duty_count; i++) {
        if (input->duties[i].kind != except && !fitness_has_substitute(input, &input->duties[i])) {
            return i;
        }
    }
    return SIZE_MAX;
}

static bool is_best_of_a_shard(const struct fitness_input *input)
{
    struct fitness_input slightly_worse = *input;
    slightly_worse.faults++;
    slightly_worse.unconfirmed = 0;
    return find_uncovered(&slightly_worse, DUTY_ADDRESS) != SIZE_MAX;
}

/* Only a restart ends a hang. Nodes that still carry traffic ask for it one after another. */
static bool needs_restart(const struct fitness_input *input, bool is_ready)
{
    if ((input->faults & FITNESS_ALL_WORKERS) != 0) {
        return true;
    }
    uint64_t ahead = 0;
    for (size_t i = 0; is_ready && i < input->peer_count; i++) {
        const struct fitness_peer *peer = &input->peers[i];
        ahead += peer->is_ready && (peer->faults & FITNESS_WORKER) != 0 && peer->id < input->self;
    }
    return (input->faults & ~input->unconfirmed & FITNESS_WORKER) != 0 &&
           input->worker_hung_ms >= ahead * FITNESS_RESTART_STEP_MS;
}

struct fitness_verdict fitness_decide(const struct fitness_input *input)
{
    bool can_serve = input->faults < FITNESS_ALL_WORKERS && !input->is_drained;
    bool has_better = fitness_has_substitute(input, NULL);
    bool is_control_hung = (input->faults & FITNESS_CONTROL) != 0;
    struct fitness_verdict verdict = {.kept_for = has_better ? find_uncovered(input, DUTY_ADDRESS)
                                                             : SIZE_MAX};
    verdict.is_reserve = can_serve && has_better && verdict.kept_for == SIZE_MAX;
    verdict.is_ready = can_serve && !verdict.is_reserve;
    verdict.is_needed = verdict.is_ready && is_best_of_a_shard(input);
    verdict.is_live = !needs_restart(input, verdict.is_ready);
    /* Gossip declares such a node dead, so its peers serve its Forward Shards in any case. */
    verdict.refuses_traffic =
        is_control_hung && has_better && find_uncovered(input, DUTY_FORWARD_SHARD) == SIZE_MAX;
    verdict.offers_addresses = is_control_hung ? has_better : input->is_stranded;
    bool is_useless = is_control_hung || (input->faults & FITNESS_ALL_WORKERS) != 0;
    bool blocks_stop =
        input->is_stopping && is_control_hung && (input->faults & FITNESS_WORKER) != 0;
    verdict.must_abort = (is_useless && input->is_hang_attributed) || blocks_stop;
    return verdict;
}
