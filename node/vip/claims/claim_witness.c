/*
 * Checks that the members exchange datagrams with each other, and not only with a holder.
 *
 * A standby needs their votes after the holder has failed. It gets none through a firewall, or from
 * a member that has not yet learned of its restart. Each node therefore sends the others a question
 * about no address (key 0), which all versions answer. In the reply, `holds` says that its sender
 * would lack a majority without the node that asked.
 */
#include "node/vip/claims/claim_int.h"

enum {
    PEERS_MAX = 15, /* the traffic grows quadratically, and larger clusters have votes to spare */
    REPEAT_ROUNDS = 5,
    SILENT_ROUNDS = 25,
};

static bool is_voter(const struct peer *peer)
{
    return peer->is.counts && peer->is.is_up;
}

/* False if dead members are the cause, because the status names those. */
static bool lacks_votes_without(const struct claim_core *core, const struct peer *holder)
{
    size_t members = 1, running = 1, votes = 1;
    for (size_t i = 0; i < core->peer_count; i++) {
        const struct peer *peer = &core->peers[i];
        members += peer->is.counts;
        if (peer != holder && is_voter(peer)) {
            running++;
            votes += peer->has_replied && peer->silent_rounds < SILENT_ROUNDS;
        }
    }
    return 2 * running > members && 2 * votes <= members;
}

void witness_heard(struct claim_core *core, struct peer *from, const struct claim_msg *msg)
{
    if (msg->type == CLAIM_REPLY) {
        from->has_replied = true;
        from->silent_rounds = 0;
        from->lacks_votes = msg->holds;
        return;
    }
    const struct claim_msg reply = {
        .type = CLAIM_REPLY, .heard_ms = UINT32_MAX, .holds = lacks_votes_without(core, from)};
    core->ops->send(core->ctx, from->is.id, &reply);
}

void witness_tick(struct claim_core *core, uint64_t now_ms)
{
    if (now_ms < core->witness_at_ms) {
        return;
    }
    core->witness_at_ms = now_ms + CLAIM_BEAT_MS;
    size_t voters = 0;
    for (size_t i = 0; i < core->peer_count; i++) {
        voters += is_voter(&core->peers[i]);
    }
    const struct claim_msg question = {.type = CLAIM_ASK, .heard_ms = UINT32_MAX};
    bool is_needed = core->vip_count > 0 && voters > 1 && voters <= PEERS_MAX;
    for (size_t i = 0; i < core->peer_count; i++) {
        struct peer *peer = &core->peers[i];
        if (!is_needed || !is_voter(peer) || peer->is.start == 0) {
            peer->has_replied = peer->lacks_votes = false;
            continue;
        }
        peer->silent_rounds += peer->silent_rounds < SILENT_ROUNDS;
        if (!peer->has_replied || peer->lacks_votes || peer->silent_rounds >= REPEAT_ROUNDS) {
            core->ops->send(core->ctx, peer->is.id, &question);
        }
    }
}
