/*
 * Compares this node's connectivity with that of its peers, and keeps the state of the decision.
 */
#include "node/health/reach.h"

struct comparison {
    bool is_worse;
    uint64_t witnesses; /* by index into reach.peers */
    uint64_t missing;
};

static uint64_t bit(size_t idx)
{
    return UINT64_C(1) << idx;
}

static size_t count_bits(uint64_t bits)
{
    return (size_t)__builtin_popcountll(bits);
}

/* ---- comparing ---- */

/* Each namespace has one voice, whatever the number of its endpoints. */
static bool is_cut_off(const struct reach_sample *sample, uint64_t reached, uint64_t missing)
{
    uint64_t addresses[REACH_NAMESPACES_MAX] = {0};
    for (size_t i = 0; i < sample->count; i++) {
        addresses[sample->namespaces[i]] |= bit(i);
    }
    size_t alive = 0, lost = 0;
    for (size_t i = 0; i < REACH_NAMESPACES_MAX; i++) {
        alive += (addresses[i] & (reached | missing)) != 0;
        lost += count_bits(addresses[i] & missing) > count_bits(addresses[i] & reached);
    }
    return lost >= (sample->is_partial ? 2U : 1U) && lost * 4 >= alive * 3;
}

static uint64_t addresses_of_shard(const struct reach_sample *sample, uint64_t shard)
{
    uint64_t addresses = 0;
    for (size_t i = 0; i < sample->count; i++) {
        addresses |= (sample->shards[i] & shard) != 0 ? bit(i) : 0;
    }
    return addresses;
}

/* Of the peers that reach all that this node reaches, those that add the most are its witnesses. */
static bool add_witnesses(const struct reach *reach, uint64_t usable, uint64_t shard,
                          uint64_t failed, struct comparison *result)
{
    uint64_t addresses = addresses_of_shard(&reach->sample, shard);
    uint64_t witnesses = 0, best = 0;
    for (size_t i = 0; i < reach->peer_count; i++) {
        const struct reach_peer *peer = &reach->peers[i];
        uint64_t gain = addresses & failed & peer->reached;
        if ((usable & bit(i)) == 0 || (peer->member.shards & shard) == 0 ||
            (addresses & ~failed & ~peer->reached) != 0) {
            continue;
        }
        if (count_bits(gain) > count_bits(best)) {
            best = gain;
            witnesses = 0;
        }
        witnesses |= count_bits(gain) == count_bits(best) ? bit(i) : 0;
    }
    result->witnesses |= witnesses;
    result->missing |= best;
    return witnesses != 0;
}

static struct comparison compare(const struct reach *reach, uint64_t failed, bool must_vouch,
                                 uint64_t now_ms)
{
    struct comparison result = {0};
    uint64_t usable = 0;
    for (size_t i = 0; i < reach->peer_count; i++) {
        const struct reach_peer *peer = &reach->peers[i];
        if (peer->responded_ms != 0 && now_ms - peer->responded_ms < REACH_RESPONSE_MS &&
            (peer->vouches || !must_vouch)) {
            usable |= bit(i);
        }
    }
    for (uint64_t shards = reach->sample.own_shards; shards != 0; shards &= shards - 1) {
        if (!add_witnesses(reach, usable, shards & -shards, failed, &result)) {
            return result;
        }
    }
    result.is_worse = is_cut_off(&reach->sample, ~failed, result.missing);
    return result;
}

/* ---- peers ---- */

static struct reach_peer *find_peer(struct reach *reach, uint64_t id)
{
    for (size_t i = 0; i < reach->peer_count; i++) {
        if (reach->peers[i].member.id == id) {
            return &reach->peers[i];
        }
    }
    return NULL;
}

static bool lacks_peers(const struct reach *reach, uint64_t shards, size_t wanted)
{
    for (shards &= reach->sample.own_shards; shards != 0; shards &= shards - 1) {
        size_t count = 0;
        for (size_t i = 0; i < reach->peer_count; i++) {
            count += (reach->peers[i].member.shards & shards & -shards) != 0;
        }
        if (count < wanted) {
            return true;
        }
    }
    return false;
}

void reach_set_members(struct reach *reach, const struct reach_member *members, size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < reach->peer_count; i++) {
        for (size_t j = 0; j < count; j++) {
            if (members[j].id == reach->peers[i].member.id) {
                reach->peers[kept] = reach->peers[i];
                reach->peers[kept++].member = members[j];
                break;
            }
        }
    }
    reach->peer_count = kept;
    /* Every Shard gets its first peer before any gets its second. */
    for (size_t wanted = 1; wanted <= REACH_PEERS_PER_SHARD; wanted++) {
        for (size_t i = 0; i < count && reach->peer_count < REACH_PEERS_MAX; i++) {
            if (find_peer(reach, members[i].id) == NULL &&
                lacks_peers(reach, members[i].shards, wanted)) {
                reach->peers[reach->peer_count++] = (struct reach_peer){.member = members[i]};
            }
        }
    }
}

void reach_hear(struct reach *reach, const struct reach_response *response, uint64_t now_ms)
{
    struct reach_peer *peer = find_peer(reach, response->member);
    if (peer != NULL && response->round == reach->round) {
        peer->reached = response->reached;
        peer->vouches = response->vouches;
        peer->responded_ms = now_ms;
    }
}

/* ---- states ---- */

void reach_begin(struct reach *reach, const struct reach_sample *sample, uint64_t now_ms)
{
    reach->sample = *sample;
    reach->round++;
    if (reach->state == REACH_IDLE) {
        reach->state = REACH_SURVEY;
        reach->began_ms = now_ms;
        reach->peer_count = 0;
    }
    for (size_t i = 0; i < reach->peer_count; i++) {
        reach->peers[i].responded_ms = 0;
    }
}

static void rely_on(struct reach *reach, const struct comparison *result, uint64_t now_ms)
{
    reach->worse_ms = now_ms;
    reach->missing = count_bits(result->missing);
    for (size_t i = 0; i < reach->peer_count; i++) {
        reach->peers[i].is_witness = (result->witnesses & bit(i)) != 0;
    }
}

static void step_survey(struct reach *reach, uint64_t reached, uint64_t failed, uint64_t now_ms)
{
    if (!is_cut_off(&reach->sample, reached, ~reached) ||
        now_ms - reach->began_ms >= REACH_SURVEY_MS) {
        reach->state = REACH_IDLE;
    } else if (compare(reach, failed, false, now_ms).is_worse) {
        reach->state = REACH_CANDIDATE;
        reach->confirming_ms = 0;
        reach->round++;
        for (size_t i = 0; i < reach->peer_count; i++) {
            reach->peers[i].vouches = false;
        }
    }
}

static void step_candidate(struct reach *reach, uint64_t failed, uint64_t now_ms)
{
    struct comparison result = compare(reach, failed, true, now_ms);
    if (!result.is_worse) {
        reach->confirming_ms = 0;
        if (!compare(reach, failed, false, now_ms).is_worse ||
            now_ms - reach->began_ms >= 2 * (uint64_t)REACH_SURVEY_MS) {
            reach->state = REACH_SURVEY;
        }
    } else if (reach->confirming_ms == 0) {
        reach->confirming_ms = now_ms;
    } else if (now_ms - reach->confirming_ms >= REACH_CONFIRM_MS) {
        bool flaps = reach->returned_ms != 0 && now_ms - reach->returned_ms < REACH_STABLE_MS;
        reach->return_delay_ms =
            flaps ? MIN(2 * reach->return_delay_ms, (uint64_t)REACH_RETURN_MS_MAX)
                  : (uint64_t)REACH_RETURN_MS;
        reach->state = REACH_DRAINED;
        rely_on(reach, &result, now_ms);
    }
}

static void step_drained(struct reach *reach, uint64_t failed, uint64_t now_ms)
{
    struct comparison result = compare(reach, failed, true, now_ms);
    if (result.is_worse) {
        rely_on(reach, &result, now_ms);
        return;
    }
    uint64_t covered = 0;
    for (size_t i = 0; i < reach->peer_count; i++) {
        const struct reach_peer *peer = &reach->peers[i];
        covered |= peer->is_witness && peer->vouches ? peer->member.shards : 0;
    }
    if ((reach->sample.own_shards & ~covered) != 0) {
        reach->state = REACH_IDLE;
    } else if (now_ms - reach->worse_ms >= reach->return_delay_ms) {
        reach->state = REACH_IDLE;
        reach->returned_ms = now_ms;
    }
}

void reach_step(struct reach *reach, uint64_t reached, uint64_t failed, uint64_t now_ms)
{
    switch (reach->state) {
    case REACH_IDLE:
        break;
    case REACH_SURVEY:
        step_survey(reach, reached, failed, now_ms);
        break;
    case REACH_CANDIDATE:
        step_candidate(reach, failed, now_ms);
        break;
    case REACH_DRAINED:
        step_drained(reach, failed, now_ms);
        break;
    }
    reach->needs_peers = !reach_vouches(reach) || (reach->state == REACH_SURVEY &&
                                                   is_cut_off(&reach->sample, ~failed, failed));
}
