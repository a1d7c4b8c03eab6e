/*
 * What the peers of a rig do: rumors and sync sessions.
 */
#ifndef SKEIN_TESTS_UNIT_GOSSIP_CORE_REMOTE_H
#define SKEIN_TESTS_UNIT_GOSSIP_CORE_REMOTE_H

#include "tests/unit/gossip/core/rig.h"

/* A started core that is in sync with the members 1 to count. */
static inline struct rig *rig_with_peers(uint64_t count)
{
    struct rig *rig = rig_new(0);
    rig_start(rig);
    rig->core->in_step = true;
    for (uint64_t id = 1; id <= count; id++) {
        rig_hello(rig, id);
    }
    rig_disk(rig, RC_OK);
    rig->out_count = 0;
    rig->opened_count = 0;
    return rig;
}

/* The write `seq` of `origin` arrives from that origin. dependency may be NULL. */
static inline void rig_rumor(struct rig *rig, uint64_t origin, uint64_t seq, const char *id,
                             const struct dot *dependency)
{
    struct rig_row memory;
    const struct row *row = rig_row(&memory, id, origin, seq, rig->now.wall_ms + seq, false);
    struct gossip_part part = {
        .kind = PART_CHANGE_SET,
        .origin = {origin, 1},
        .first_seq = seq,
        .last_seq = seq,
        .rows = &row,
        .row_count = 1,
        .frontier = dependency,
        .frontier_count = dependency != NULL ? 1 : 0,
    };
    struct gossip_belief sender = rig_belief(origin, 1, MEMBER_ALIVE);
    rig_say(rig, &sender, NULL, &part, 1);
}

/* epoch identifies the peer's process. */
static inline void rig_peer_opens(struct rig *rig, uint64_t stream, uint64_t peer, uint64_t epoch)
{
    struct gossip_belief belief = rig_belief(peer, 1, MEMBER_ALIVE);
    struct gossip_summary summary = rig_summary(rig);
    summary.fact_epoch = epoch;
    struct gossip_part open = {.kind = PART_SYNC_OPEN, .credit = 4};
    struct gossip_msg msg = {
        .sender = &belief, .summary = &summary, .parts = &open, .part_count = 1};
    gossip_stream_opened(rig->core, stream, peer, true, rig->now);
    gossip_stream_msg(rig->core, stream, &msg, rig->now);
}

static inline void rig_peer_sends(struct rig *rig, uint64_t stream, struct gossip_part part)
{
    gossip_stream_msg(rig->core, stream, &(struct gossip_msg){.parts = &part, .part_count = 1},
                      rig->now);
}

/* A chunk with one row, from a peer that knows the origin's writes up to 90. */
static inline void rig_peer_sends_row(struct rig *rig, uint64_t stream, const char *id,
                                      uint64_t origin, uint64_t seq)
{
    struct rig_row memory;
    const struct row *row = rig_row(&memory, id, origin, seq, 1700000000000U + seq, false);
    rig_peer_sends(rig, stream,
                   (struct gossip_part){.kind = PART_ROWS,
                                        .origin = {origin, 1},
                                        .last_seq = 90,
                                        .rows = &row,
                                        .row_count = 1});
}

static inline void rig_peer_ends(struct rig *rig, uint64_t stream, uint64_t origin, uint64_t mark)
{
    rig_peer_sends(
        rig, stream,
        (struct gossip_part){.kind = PART_MARK, .origin = {origin, 1}, .last_seq = mark});
    rig_peer_sends(rig, stream, (struct gossip_part){.kind = PART_END});
}

#endif
