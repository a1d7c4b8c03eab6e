/*
 * What the core's files offer each other. Private to gossip/core and its tests.
 *
 * How they share the work: core.c takes events and distributes them; member.c owns the table of
 * members and what is believed of them; probe.c asks them whether they live; rumour.c spreads news;
 * write.c makes local writes, order.c and stage.c pass remote ones to apply.c whole and in order,
 * and persist.c brings the latter to the disk;
 * stream.c, sync.c and audit.c repair over streams. Nobody acts on time by himself: a *_tick
 * function is called when time has passed and names its next deadline through core_wake.
 */
#ifndef SKEIN_GOSSIP_CORE_CORE_H
#define SKEIN_GOSSIP_CORE_CORE_H

#include "gossip/core/state.h"

/* ---- core.c ---- */

static inline void core_count(struct gossip *core, enum core_counter counter)
{
    core->counters[counter].value++;
}

/* Keep track of when something began to hold; 0: it does not. */
static inline void core_set_since(const struct gossip *core, uint64_t *since_ms, bool holds)
{
    if (!holds) {
        *since_ms = 0;
    } else if (*since_ms == 0) {
        *since_ms = MAX(core->now.mono_ms, (uint64_t)1);
    }
}

/* Make sure that gossip_tick is called at `at` or before. */
void core_wake(struct gossip *core, uint64_t at_ms);

void core_event(struct gossip *core, enum gossip_event event, const struct member *member,
                const char *fmt, ...) PRINTF_LIKE(4, 5);

/* What a peer says that it holds, by datagram or stream. */
void core_summary(struct gossip *core, struct member *member, const struct gossip_summary *summary);

/* What every event ends with: what changed goes to the disk. */
void core_finish(struct gossip *core);

/* Milliseconds of the gap between clocks, for people: "3600.0 s". */
double core_seconds(int64_t ms);

static inline struct origin core_origin(const struct gossip *core)
{
    return (struct origin){core->self->pub.id, core->self->pub.generation};
}

/* ---- send.c ---- */

/* A datagram being filled. */
struct bundle {
    struct gossip_part parts[BUNDLE_PARTS_MAX];
    struct gossip_belief beliefs[BUNDLE_PARTS_MAX];
    struct fact_delta deltas[16];
    const struct gossip_fact *run[64]; /* of the deltas */
    size_t part_count;
    size_t belief_count;
    size_t delta_count;
    size_t run_count;
    size_t size;
    struct gossip_belief sender;
    bool pull;
};

void belief_from_member(const struct member *member, struct gossip_belief *ret_belief);
void summary_make(struct gossip *core, const struct member *to, struct gossip_summary *ret_summary);

void bundle_init(struct gossip *core, struct bundle *bundle);
/* False: no room. The part is copied, what it points to is borrowed. */
bool bundle_add(struct bundle *bundle, const struct gossip_part *part);
bool bundle_add_belief(struct bundle *bundle, const struct gossip_belief *belief);
/* `to` may be NULL when the receiver's identity is not known yet. */
void bundle_send(struct gossip *core, struct bundle *bundle, const struct addr *addr,
                 const struct member *to);

/* Parts without rumours to one member, at its address or where it wrote from. */
void send_part(struct gossip *core, const struct member *to, const struct addr *addr,
               const struct gossip_part *part);
void send_summary(struct gossip *core, const struct member *to, bool pull);

/* ---- member_table.c, member.c ---- */

struct member *member_find(const struct gossip *core, uint64_t id);
static inline bool member_is_up(const struct member *member)
{
    return member->pub.state == MEMBER_ALIVE || member->pub.state == MEMBER_SUSPECT;
}

/* Members that count: alive and suspect ones, us included. */
size_t member_up_count(const struct gossip *core);

/* A suspicion ends, or a dead member is to be tried, then. */
void member_due(struct gossip *core, uint64_t at_ms);

/* Up to `max` distinct random members that are up, without us and `except`. */
size_t member_pick(struct gossip *core, uint64_t except, struct member **ret_members, size_t max);

/* How a belief came: by the member itself; in a datagram of another; in a sync, where both sides
 * tell everything anyway. */
enum heard {
    HEARD_DIRECT,
    HEARD_DATAGRAM,
    HEARD_STREAM,
};

/* from: who said it (NULL for HEARD_DIRECT); addr: where an answer goes. */
void member_hear(struct gossip *core, const struct gossip_belief *belief, enum heard how,
                 struct member *from, const struct addr *addr);
/* After its summary is known: does a living member have our name? */
void member_check_name(struct gossip *core, struct member *member);

/* Our own belief changes. */
void member_suspect(struct gossip *core, struct member *member);
void member_kill(struct gossip *core, struct member *member, const char *why);

/* NULL: too many. */
struct member *member_add(struct gossip *core, const struct gossip_member *pub);
void member_drop(struct gossip *core, struct member *member);
void member_table_deinit(struct gossip *core);
/* It is to be persisted. */
void member_mark_dirty(struct gossip *core, struct member *member);
void member_tick(struct gossip *core);
uint64_t member_table_hash(const struct gossip *core);
/* After its generation or state changed. */
void member_rehash(struct gossip *core, struct member *member);
void member_changed(struct gossip *core, struct member *member);
void member_set_state(struct gossip *core, struct member *member, enum member_state state,
                      const char *why);
/* Take an incarnation above `above` and tell everybody. */
void member_refute(struct gossip *core, uint64_t above, const char *why);
/* Tell `to` what we hold against `member`; at most once a second per member. */
void member_accuse(struct gossip *core, struct member *member, const struct member *to,
                   const struct addr *addr);

/* ---- forget.c ---- */

struct forgotten *forgotten_find(struct gossip *core, uint64_t id);
void forgotten_add(struct gossip *core, uint64_t id, uint32_t generation, uint64_t incarnation);
void forgotten_remove(struct gossip *core, uint64_t id);
void forgotten_belief(const struct forgotten *gone, struct gossip_belief *ret_belief);
void forget_hear(struct gossip *core, const struct gossip_belief *belief);
/* It is dead, and is not missed: true, and it is gone. */
bool forget_unmissed(struct gossip *core, struct member *member);
/* With a full table, somebody who is dead; never `except` (NULL is accepted). */
void forget_for_room(struct gossip *core, const struct member *except);

/* ---- suspect.c ---- */

/* Lifeguard: how long a suspicion lasts with so many confirmations, in a cluster of `up`. Pure. */
uint32_t suspect_timeout_ms(const struct gossip_settings *settings, size_t up, uint32_t confirmed);
void suspect_begin(struct gossip *core, struct member *member, uint64_t accuser);
/* True when the accuser is new and matters. */
bool suspect_confirm(struct gossip *core, struct member *member, uint64_t accuser);

/* ---- probe.c, join.c, relay.c ---- */

void probe_start(struct gossip *core);
void probe_tick(struct gossip *core);
void probe_on_reply(struct gossip *core, struct member *from, uint64_t nonce,
                    uint64_t peer_wall_ms);
void probe_on_miss(struct gossip *core, uint64_t nonce);
void probe_stream_opened(struct gossip *core, struct stream *stream);
void probe_stream_replied(struct gossip *core, struct stream *stream, uint64_t nonce);
void probe_member_gone(struct gossip *core, uint64_t id);
void probe_send(struct gossip *core, struct member *to, uint64_t nonce);

void relay_start(struct gossip *core, const struct gossip_part *part, struct member *asker,
                 const struct addr *from);
/* True when the nonce belonged to a relayed probe. */
bool relay_on_reply(struct gossip *core, uint64_t nonce);
void relay_tick(struct gossip *core);

void join_set(struct gossip *core, const struct addr *join, size_t count);
void join_tick(struct gossip *core);
void join_on_ask(struct gossip *core, struct member *from, const struct addr *addr, uint64_t nonce);
void join_on_grant(struct gossip *core, struct member *from, const struct addr *addr,
                   const struct gossip_part *part, uint64_t peer_wall_ms);

/* ---- clock.c ---- */

/* Own clock minus the median of the peers'. */
int64_t clock_offset_ms(const struct gossip *core, size_t *ret_peers);
void clock_sample(struct gossip *core, struct member *member, uint64_t peer_wall_ms,
                  const struct gossip_now *sent);
void clock_on_summary(struct gossip *core, struct member *member, uint64_t peer_wall_ms);
/* At the start of every event. */
void clock_event(struct gossip *core);
uint64_t hlc_next(struct gossip *core, const struct row *over);
uint64_t generated_hlc(const struct gossip *core, const struct row *over); /* generated.c */
void hlc_observe(struct gossip *core, uint64_t hlc, const struct origin *origin);

/* ---- rumour.c ---- */

void rumour_belief(struct gossip *core, struct member *member);
void rumour_forget(struct gossip *core, struct member *member);
/* False: it fits no datagram, or must not be in one. */
bool rumour_change_set(struct gossip *core, const struct gossip_part *part, bool local);
/* Fill what room is left; counts as sent. */
void rumour_fill(struct gossip *core, struct bundle *bundle, uint64_t to);
/* A deep copy of a change-set, with shortened vectors. */
struct gossip_part rumour_copy_part(const struct gossip_part *part);
void rumour_free_part(struct gossip_part *part);
void rumour_tick(struct gossip *core);
/* Tell the origin soon that we have its writes. */
void rumour_ack(struct gossip *core, struct origin origin);
void rumour_send_acks(struct gossip *core);
void rumour_deinit(struct gossip *core);

/* ---- fact_table.c ---- */

/* At the creation of a core: a new life of its facts. */
void fact_begin(struct gossip *core);
/* After a member's map, or its generation, changed. */
void fact_refresh(struct gossip *core, struct member *member);
/* Of how much is held of all members' facts; never 0. */
uint64_t fact_table_hash(const struct gossip *core);
/* A member's facts are gone. */
void fact_drop(struct gossip *core, struct member *member);
/* It lives under that epoch: those of an earlier life are gone. */
void fact_epoch_heard(struct gossip *core, struct member *member, uint64_t epoch);
/* That much of our own facts is known elsewhere. */
void fact_own_heard(struct gossip *core, uint32_t generation, uint64_t epoch, uint64_t version);
/* Merge what a peer sent. True when it was news. */
bool fact_take(struct gossip *core, const struct fact_delta *delta);

/* ---- fact_spread.c ---- */

/* The change with that version is news. */
void fact_spread(struct gossip *core, const struct member *member, uint64_t version);
/* As rumour_fill, for facts; it calls this. */
void fact_fill(struct gossip *core, struct bundle *bundle, uint64_t to, uint32_t limit);
void fact_on_rumour(struct gossip *core, const struct gossip_part *part);
void fact_on_turn(struct gossip *core, struct stream *stream, const struct gossip_part *part);
void fact_consider(struct gossip *core, struct member *member,
                   const struct gossip_summary *summary);
void fact_tick(struct gossip *core);
void fact_session_opened(struct gossip *core, struct stream *stream);
void fact_session_end(struct gossip *core, struct stream *stream);

/* ---- resend.c ---- */

/* The largest of our writes that all who are up have; UINT64_MAX: nobody is. */
uint64_t resend_acked_by_all(const struct gossip *core);
/* Still needed although its rumours are sent. */
bool resend_wants(const struct gossip *core, const struct rumour *rumour, uint64_t acked_by_all);
void resend_round(struct gossip *core);

/* ---- apply.c ---- */

/* One checked row from a peer or from disk into the table. False: refused (table or quarantine
 * full). */
bool apply_row(struct gossip *core, const struct row *row, bool persist, bool *ret_changed);
/* Merge a row, and tell the owner what changed, and which version lost to one whose writer did not
 * know of it. False: the table is full. */
bool apply_to_table(struct gossip *core, const struct row *row, bool persist, bool *ret_changed);
/* The row is held in memory and may be applied later, so its writer must not reuse its number. */
void apply_note_waiting(struct gossip *core, const struct row *row);
void apply_advance(struct gossip *core, struct origin origin, uint64_t seq);

/* ---- absence.c: what is not there any more ---- */

enum absence {
    ABSENCE_NONE = 0,  /* merge the row */
    ABSENCE_FORGOTTEN, /* it was here, and is deleted */
    ABSENCE_STALE,     /* nobody can tell whether it was deleted: to the quarantine */
    ABSENCE_FULL,      /* as before, and there is no room */
};

enum absence absence_judge(struct gossip *core, const struct row *row);
/* What the deletion records say of a version that a table lacks. */
enum evidence_verdict absence_verdict(const struct gossip *core, const struct row *row);
/* An older version discarded tombstones without records: those up to the floor, and of the named
 * groups any up to now. */
void absence_unrecorded(struct gossip *core, uint64_t floor, bool churn, bool objects);
/* Takes a live row out of force, keeps it, and tells the application. */
void absence_quarantine(struct gossip *core, struct kv_entry *entry);
/* The version that the peer spoke of is still in force here. */
bool absence_is_current(const struct absent *absent);
/* Forget deletions that are old enough. */
void absence_tick(struct gossip *core);
/* What peers may be told, and held to. */
uint64_t absence_floor(const struct gossip *core);
/* After a whole session with a peer: what it forgot is not missing here either. */
void absence_floor_heard(struct gossip *core, uint64_t floor);
/* Audit: answer rows that are not in force here; hear such an answer; at the end, act on all. */
void absence_answer(struct gossip *core, struct stream *stream, const struct gossip_part *part);
void absence_heard(struct gossip *core, struct stream *stream, const struct gossip_part *part);
void absence_settle(struct gossip *core, struct stream *stream);
/* Too much would go: no audit until a person has decided, or some time has passed. */
bool absence_is_guarded(const struct gossip *core);

/* ---- generation.c ---- */

void generation_start(struct gossip *core);
void generation_tick(struct gossip *core);
/* Open the gate if nobody is left to ask. */
void generation_consider(struct gossip *core);
/* A peer says how far it counts our writes (in that generation), and the highest number that it
 * knows of. */
void generation_told(struct gossip *core, struct member *from, uint32_t generation,
                     uint64_t frontier, uint64_t highest);
/* It is not known yet whether our numbers are still ours: peers must not count them because of us.
 */
bool generation_is_asking(const struct gossip *core, struct origin origin);
/* Proof that writes of ours exist which we do not know. */
void generation_lost(struct gossip *core, uint32_t generation, const char *why);
/* A peer knows a later incarnation of ours than we do: once too often for a memory of the past? */
bool generation_claimed(struct gossip *core);
bool generation_persisted(struct gossip *core, uint64_t token, int rc);

/* ---- retire.c ---- */

void retire_tick(struct gossip *core);
/* It was dropped a moment ago; who marks it has yet to do so. */
bool retire_is_deaf_to(const struct gossip *core, struct origin origin);

/* ---- persist.c ---- */

void persist_flush(struct gossip *core);
/* The number of the batch after which the disk holds the table as it is now. */
uint64_t persist_needed_batch(const struct gossip *core);
/* The number of rows in a batch that is not the last of its transaction. */
size_t persist_part_rows(const struct gossip *core);
void persist_tick(struct gossip *core);
bool persist_done(struct gossip *core, uint64_t token, int rc);
void persist_deinit(struct gossip *core);

#endif
