/*
 * Datagrams: who we are, a summary of what we hold, and as many parts as fit.
 *
 * Every datagram carries the same head, so that any contact at all keeps both sides informed of
 * liveness, readiness, clocks and what the other lacks.
 */
#include "gossip/core/core.h"
#include "node/base/check.h"
#include "node/base/uninitialized.h"

#include <string.h>

void belief_from_member(const struct member *member, struct gossip_belief *ret_belief)
{
    const struct gossip_member *pub = &member->pub;
    *ret_belief = (struct gossip_belief){
        .id = pub->id,
        .generation = pub->generation,
        .incarnation = pub->incarnation,
        .state = pub->state,
        .accuser = pub->state == MEMBER_ALIVE || pub->state == MEMBER_LEFT ? 0 : member->accuser,
        .addr = pub->addr,
    };
    memcpy(ret_belief->name, pub->name, sizeof(ret_belief->name));
    memcpy(ret_belief->version, pub->version, sizeof(ret_belief->version));
}

void summary_make(struct gossip *core, const struct member *to, struct gossip_summary *ret_summary)
{
    *ret_summary = (struct gossip_summary){
        .frontier_hash = core->kv.frontier_hash,
        .audit_root = core->kv.audit_root,
        .member_hash = member_table_hash(core),
        .row_count = core->kv.live_rows,
        .revision = core->kv.revision,
        .wall_ms = core->now.wall_ms,
        .health = (uint8_t)core->health,
        .catchup = (uint8_t)core->self->catchup.state,
        .ready = core->self->pub.ready,
        .outdated = gossip_is_outdated(core),
        .fact_hash = fact_table_hash(core),
        .fact_epoch = core->self->facts.epoch,
    };
    if (to != NULL) {
        struct origin origin = {to->pub.id, to->pub.generation};
        const struct kv_origin *held = kv_find_origin(&core->kv, origin);
        uint64_t largest = held != NULL ? MAX(seqmap_max(&held->writes), held->waiting) : 0;
        ret_summary->lost_transports = (uint8_t)to->transports.lost;
        ret_summary->acked_generation = origin.generation;
        ret_summary->acked_seq = held != NULL ? held->frontier : 0;
        ret_summary->receipt = receipt_at_frontier(held);
        ret_summary->known_seq = largest > ret_summary->acked_seq ? largest : 0;
        ret_summary->unstored =
            held != NULL ? held->frontier - MIN(held->stored, held->frontier) : 0;
    }
}

void bundle_init(struct gossip *core, struct bundle *bundle)
{
    static const struct gossip_summary summary = {0};
    bundle->part_count = 0;
    bundle->belief_count = 0;
    bundle->delta_count = 0;
    bundle->run_count = 0;
    bundle->pull = false;
    belief_from_member(core->self, &bundle->sender);
    bundle->size = msg_size(&(struct gossip_msg){.sender = &bundle->sender, .summary = &summary});
}

bool bundle_add(struct bundle *bundle, const struct gossip_part *part)
{
    size_t size = msg_part_size(part);
    if (bundle->part_count == BUNDLE_PARTS_MAX || bundle->size + size > DATAGRAM_ROOM) {
        return false;
    }
    bundle->parts[bundle->part_count++] = *part;
    bundle->size += size;
    return true;
}

bool bundle_add_belief(struct bundle *bundle, const struct gossip_belief *belief)
{
    struct gossip_belief *copy = &bundle->beliefs[bundle->belief_count];
    *copy = *belief;
    if (!bundle_add(bundle, &(struct gossip_part){.kind = PART_BELIEF, .belief = copy})) {
        return false;
    }
    bundle->belief_count++;
    return true;
}

void bundle_send(struct gossip *core, struct bundle *bundle, const struct addr *addr,
                 const struct member *to)
{
    struct gossip_summary summary;
    summary_make(core, to, &summary);
    summary.pull = bundle->pull;
    struct gossip_msg msg = {
        .sender = &bundle->sender,
        .summary = &summary,
        .parts = bundle->parts,
        .part_count = bundle->part_count,
    };
    ASSERT(msg_size(&msg) <= DATAGRAM_ROOM);
    core_count(core, COUNT_datagrams_sent);
    core->ops->send(core->ctx, addr, to != NULL ? to->pub.id : 0, &msg);
}

void send_part(struct gossip *core, const struct member *to, const struct addr *addr,
               const struct gossip_part *part)
{
    struct bundle bundle UNINITIALIZED;
    bundle_init(core, &bundle);
    if (part != NULL) {
        bool fits = bundle_add(&bundle, part);
        ASSERT(fits);
    }
    bundle_send(core, &bundle, addr != NULL ? addr : &to->pub.addr, to);
}

void send_summary(struct gossip *core, const struct member *to, bool pull)
{
    struct bundle bundle UNINITIALIZED;
    bundle_init(core, &bundle);
    bundle.pull = pull;
    bundle_send(core, &bundle, &to->pub.addr, to);
}
