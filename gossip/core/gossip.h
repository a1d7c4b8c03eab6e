/*
 * Membership and replication as one pure state machine.
 *
 * Events and time go in, calls of the ops table come out, all on the caller's thread. No socket,
 * clock, thread or file is touched; every random choice comes from the seed. The same code runs in
 * skeind and, a hundred copies at once, in tests/sim.
 *
 * Ops are called from within the functions below and must not call back into the core, except for
 * the read-only functions of the last section. Pointers handed to an op are valid for that call.
 *
 * Membership is SWIM with Lifeguard's additions, replication an exact per-origin frontier with
 * last-writer-wins rows (clustering notes 1 and 2).
 */
#ifndef SKEIN_GOSSIP_CORE_GOSSIP_H
#define SKEIN_GOSSIP_CORE_GOSSIP_H

#include "gossip/core/row.h"
#include "gossip/core/settings.h"
#include "node/base/addr.h"
#include "node/base/errors.h"

enum {
    GOSSIP_NAME_MAX = 64,            /* bytes of a node's name, NUL included */
    GOSSIP_VERSION_MAX = 32,         /* bytes of a version text, NUL included */
    GOSSIP_DATAGRAM_MAX = 1200,      /* bytes on the wire, sealing included */
    GOSSIP_SEAL_MAX = 64,            /* of which the seal may take */
    GOSSIP_STREAM_MSG_MAX = 1 << 20, /* bytes of one encoded stream message */
    GOSSIP_MEMBERS_MAX = 1024,       /* members remembered, dead ones included */
    FACT_TOPIC_MAX = 255,            /* topics are 1..255; the last is the core's own */
    FACT_KEY_MAX = 64,               /* bytes of a fact's key */
    FACT_VALUE_MAX = 512,            /* bytes of its value */
    FACTS_MAX = 65536,               /* facts of one member */
    FACT_BYTES_MAX = 4 << 20,        /* keys and values of one member's facts */
    GOSSIP_PAGE_WORDS_MAX = 502,     /* 250 deletion records, which fit one page of the store */
};

struct gossip;
struct gossip_msg; /* gossip/core/message.h */

/* Rising "badness" at equal (generation, incarnation). */
enum member_state {
    MEMBER_ALIVE = 0,
    MEMBER_SUSPECT,
    MEMBER_DEAD,
    MEMBER_LEFT,
};

struct gossip_member {
    uint64_t id;
    uint32_t generation;
    uint64_t incarnation;
    enum member_state state;
    struct addr addr; /* where its datagrams and streams arrive */
    char name[GOSSIP_NAME_MAX];
    char version[GOSSIP_VERSION_MAX];

    /* Heard from the member itself, not persisted. */
    bool is_self;
    bool ready;              /* it says that it serves */
    uint64_t state_since_ms; /* monotonic */
    uint64_t heard_ms;       /* monotonic; 0: never */
    uint32_t rtt_us;         /* smoothed; 0: unknown */
    int64_t clock_offset_ms; /* its wall clock minus ours */
    uint64_t revision;       /* writes that it has; see gossip_revision */
    uint64_t frontier_hash;  /* equal to ours: it has the same writes */
    uint64_t acked_seq;      /* it has our own writes up to here */
    uint64_t stored_seq;     /* and on its disk up to here */
    uint64_t in_step_ms;     /* monotonic: when it last said that it has what we have; 0: never */
    uint32_t syncs;          /* full exchanges with it since our start */
};

/* Deletion records (evidence.h): the page's number, its horizon, then a hash and a time for each.
 */
struct gossip_page {
    const uint64_t *words;
    size_t count;
};

/* What must reach the disk in one transaction, or a part of that. */
struct gossip_batch {
    const struct row *const *rows; /* insert, or replace unless the stamp is smaller (an equal one
                                    * may bring a longer vector); with ROW_GONE: remove likewise */
    size_t row_count;
    const struct gossip_page *pages; /* insert or replace by number */
    size_t page_count;
    bool is_verified;           /* ends the states of gossip_load_state */
    uint64_t floor;             /* only grows; 0: unchanged */
    const struct dot *frontier; /* origin and its new exact seq; 0: its entry goes */
    size_t frontier_count;
    const struct gossip_member *members; /* insert or replace by id */
    size_t member_count;
    const uint64_t *forgotten; /* member ids to remove first: one of `members` may have come back */
    size_t forgotten_count;
    uint64_t incarnation_limit; /* incarnations below this may be in use; 0: unchanged */
    uint32_t generation;        /* own generation; 0: unchanged */
    bool more;                  /* the transaction stays open, so success does not mean durable */
    bool continues; /* the previous batch had `more`. A failure of any part undoes all of them */
};

enum gossip_event {
    GOSSIP_EVENT_MEMBER = 1,  /* a member's state changed */
    GOSSIP_EVENT_IN_STEP,     /* first full exchange with a peer since the start is done */
    GOSSIP_EVENT_NAME_TAKEN,  /* an answering member with another identity has our name */
    GOSSIP_EVENT_GENERATION,  /* we lost our memory: a new generation was begun */
    GOSSIP_EVENT_CLOCK,       /* a member's clock went out of, or back into, the limit */
    GOSSIP_EVENT_GUARD,       /* too many rows would go at once: see gossip_let_go */
    GOSSIP_EVENT_WARNING,     /* anything else that an operator should read */
    GOSSIP_EVENT_UNEXPLAINED, /* see gossip_each_unexplained */
};

struct gossip_ops {
    /* Send one datagram. May be lost. The encoded form fits GOSSIP_DATAGRAM_MAX - GOSSIP_SEAL_MAX.
     */
    void (*send)(void *ctx, const struct addr *to, uint64_t to_id, const struct gossip_msg *msg);

    /* Open a reliable ordered stream under the number `stream` (odd: ours; the driver numbers
     * inbound ones even). Answered later by gossip_stream_opened or gossip_stream_closed. */
    void (*stream_open)(void *ctx, uint64_t stream, const struct addr *to, uint64_t to_id);
    void (*stream_send)(void *ctx, uint64_t stream, const struct gossip_msg *msg);
    void (*stream_close)(void *ctx, uint64_t stream); /* no gossip_stream_closed follows */

    /* Make durable; answer with gossip_persisted(token), in the order of the calls. Copy what is
     * kept. */
    void (*persist)(void *ctx, const struct gossip_batch *batch, uint64_t token);

    /* A gossip_write ended: rc is 0 when it is durable and applied, else what persisting said. */
    void (*written)(void *ctx, uint64_t write, int rc, uint64_t seq);

    /* The table changed: `row` is now what the key holds (ask row_is_live: it may be deleted, held
     * back, or was the last version of a key that is gone), `old` what it held (NULL: nothing).
     * Called for local and remote writes alike, also while loading. */
    void (*applied)(void *ctx, const struct row *row, const struct row *old);

    /* Two writers changed one key and neither had seen the other's version; `won` is what the key
     * holds from now on. Told where the two first meet: by one node at least, often by several.
     * Before applied, when the key changes. May be NULL. */
    void (*concurrent)(void *ctx, const struct row *lost, const struct row *won);

    /* A member's fact is now `value`. value_len 0: it is gone, because its member removed it,
     * restarted, began a new generation, or was forgotten. Own facts too. May be NULL. */
    void (*fact)(void *ctx, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                 const void *value, size_t value_len);

    /* `member` may be NULL; `text` is one line for people. */
    void (*event)(void *ctx, enum gossip_event event, const struct gossip_member *member,
                  const char *text);

    /* The earliest time (monotonic ms) at which gossip_tick has work; called when it changes. */
    void (*schedule)(void *ctx, uint64_t deadline_ms);

    /* Runs between the rows of a large change, with the time at which the event began. True: the
     * core applies the rest in later ticks (gossip_is_paused). NULL: it never pauses. */
    bool (*must_pause)(void *ctx, uint64_t began_ms);

    /* Runs while the core defers, with the rows of a rumor or a small sync that are next in order.
     * True: the core applies them now. NULL: they always wait. */
    bool (*admits)(void *ctx, const struct row *const *rows, size_t count);
};

struct gossip_self {
    uint64_t id;          /* persisted random identity, never 0 */
    uint32_t generation;  /* persisted, from 1 */
    uint64_t incarnation; /* first one that was never used: the persisted limit */
    char name[GOSSIP_NAME_MAX];
    char version[GOSSIP_VERSION_MAX];
    struct addr addr;
};

/* Both clocks, taken together by the caller. */
struct gossip_now {
    uint64_t mono_ms;
    uint64_t wall_ms;
    uint32_t mono_us; /* on top of mono_ms, below 1000: round trips are measured so finely */
};

/* ---- life ---- */

/* ops and ctx are borrowed until gossip_free. Never NULL. */
struct gossip *gossip_new(const struct gossip_self *self, const struct gossip_settings *settings,
                          const struct gossip_ops *ops, void *ctx, uint64_t seed);
void gossip_free(struct gossip *core);

/* Before gossip_start: what the disk holds. Copied. RC_INVALID: damaged (text in err), nothing
 * taken. */
MUST_CHECK int gossip_load_row(struct gossip *core, const struct row *row, struct err_info *err);
MUST_CHECK int gossip_load_frontier(struct gossip *core, const struct dot *dot,
                                    struct err_info *err);
MUST_CHECK int gossip_load_floor(struct gossip *core, uint64_t floor, struct err_info *err);
MUST_CHECK int gossip_load_member(struct gossip *core, const struct gossip_member *member,
                                  struct err_info *err);
MUST_CHECK int gossip_load_page(struct gossip *core, const struct gossip_page *page,
                                struct err_info *err);
/* Whether an older version wrote the table, and whether it has failed its checksum (damage.h). */
void gossip_load_state(struct gossip *core, bool is_unverified, bool is_incomplete);

/* Begin. `join` are addresses to ask, again and again until one answers; known members are tried
 * too. */
void gossip_start(struct gossip *core, const struct addr *join, size_t join_count,
                  struct gossip_now now);

/* Replaces the addresses to ask (at most 64). Those that have answered are not asked again. */
void gossip_set_join(struct gossip *core, const struct addr *join, size_t join_count,
                     struct gossip_now now);

/* Announce that we leave; keep ticking and answering for about 3 s after it. Irrevocable. */
void gossip_leave(struct gossip *core, struct gossip_now now);

/* Remove a member that is dead or left, here and by rumour elsewhere. RC_BUSY: it is alive. */
MUST_CHECK int gossip_forget(struct gossip *core, uint64_t id, struct gossip_now now);

/* What we tell others about our own readiness. */
void gossip_set_ready(struct gossip *core, bool ready, struct gossip_now now);

/* ---- events ---- */

void gossip_tick(struct gossip *core, struct gossip_now now);

/* An authenticated, decoded datagram. from_id is what the seal proved. */
void gossip_datagram(struct gossip *core, const struct addr *from, uint64_t from_id,
                     const struct gossip_msg *msg, struct gossip_now now);

/* inbound: the driver chose an even number; peer_id is what the stream's key exchange proved. */
void gossip_stream_opened(struct gossip *core, uint64_t stream, uint64_t peer_id, bool inbound,
                          struct gossip_now now);
void gossip_stream_msg(struct gossip *core, uint64_t stream, const struct gossip_msg *msg,
                       struct gossip_now now);
void gossip_stream_closed(struct gossip *core, uint64_t stream, struct gossip_now now);
/* In place of it: the peer's machine says that nobody listens there. */
void gossip_stream_refused(struct gossip *core, uint64_t stream, struct gossip_now now);

/* Answer to persist. rc != 0: nothing of that batch reached the disk. */
void gossip_persisted(struct gossip *core, uint64_t token, int rc, struct gossip_now now);

/*
 * The disk has forgotten everything, and is empty behind what was persisted until now: hand it all
 * over again. Until the new generation that this needs is durable, gossip_writable is false.
 */
void gossip_disk_lost(struct gossip *core, struct gossip_now now);

/* ---- writing ---- */

struct gossip_change {
    uint16_t kind;
    uint32_t flags; /* ROW_TOMBSTONE deletes; ROW_SECRET keeps it off datagrams */
    const char *id;
    size_t id_len;
    const void *value; /* copied; ignored for a tombstone */
    size_t value_len;
};

/*
 * Write all changes or none, as one change-set. Durable and visible only when ops.written says so.
 *
 * RC_BUSY     a key of it has a write that is not durable yet: again after the next ops.written;
 *             or gossip_writable says no; or too many writes wait for the disk
 * RC_CLOCK, RC_AGAIN, RC_NO_SPACE  as gossip_check_writes
 * RC_TOO_BIG  more rows or bytes than a change-set may have, or a value above ROW_VALUE_MAX
 * RC_INVALID  two changes of one key, a kind outside 1..255, or an empty or overlong id
 */
MUST_CHECK int gossip_write(struct gossip *core, const struct gossip_change *changes, size_t count,
                            struct gossip_now now, uint64_t *ret_write, struct err_info *err);

/* gossip_write in parts. The draft borrows the changes, and claims the key of each staged row. */
struct gossip_draft *gossip_draft_new(struct gossip *core, const struct gossip_change *changes,
                                      size_t count);
/* Stages one row in advance. Returns false if there is nothing to do now. */
bool gossip_draft_stage(struct gossip_draft *draft, struct gossip_now now);
/* Call it at most once. */
MUST_CHECK int gossip_draft_write(struct gossip_draft *draft, struct gossip_now now,
                                  uint64_t *ret_write, struct err_info *err);
void gossip_draft_free(struct gossip_draft *draft); /* accepts NULL */

/*
 * False for up to some seconds after a start with a past, while peers are asked which of this
 * node's writes they know, and while a new generation (GOSSIP_EVENT_GENERATION) is on its way to
 * the disk. For good (GOSSIP_EVENT_WARNING) once another node lives under our identity.
 */
bool gossip_writable(const struct gossip *core);

/* Allow this only while nothing serves from the table: a large sync is then applied over many
 * ticks (commit.h). Meanwhile gossip_is_applying is true, and the table is incomplete. */
void gossip_allow_slices(struct gossip *core, bool allowed);
bool gossip_is_applying(const struct gossip *core);

/* Whether the core is applying because of ops.must_pause. gossip_complete applies all the rest. */
bool gossip_is_paused(const struct gossip *core);
void gossip_complete(struct gossip *core, struct gossip_now now);

/* While the core defers, it applies only what ops.admits accepts, and begins no audit and no large
 * transfer. The other writes, and all that follow them, arrive afterwards. */
void gossip_defer(struct gossip *core, bool defers, struct gossip_now now);

/* Call about once a second. Returns true if it wrote the marker of collect.h, as gossip_write. */
bool gossip_mark_collection(struct gossip *core, struct gossip_now now);

/*
 * What is in the way of writes and does not pass in a moment; RC_OK: nothing of that kind.
 *
 * RC_CLOCK    this node's clock is off by more than the limit; err says by how much
 * RC_AGAIN    another node lives under our identity, and it is the newer one; until the next start.
 *             Or gossip_is_outdated
 * RC_NO_SPACE this node has yet to write in its present generation, and that would be one writer
 *             too many. All members may begin at the same moment, so none does above 3072 of the
 *             4096 that a frontier has room for
 */
int gossip_check_writes(const struct gossip *core, struct err_info *err);

/* ---- what came back too late ----
 * Rows with ROW_QUARANTINED are in the table and not in force, for it is not known whether they
 * were deleted (absence.c). gossip_each_resident_row shows them; any write of such a key settles
 * it, everywhere.
 */
size_t gossip_quarantined(const struct gossip *core);

/* The table has failed its checksum. A sync with a sound peer ends that, and so does gossip_let_go.
 */
bool gossip_is_incomplete(const struct gossip *core);

/* The node may have been away for very long, and has yet to compare its table (returning.h). */
bool gossip_is_outdated(const struct gossip *core);

/* An older version stored the table, and it has yet to be compared with that of a live member. */
bool gossip_awaits_comparison(const struct gossip *core);

/* Rows in force that a peer neither has nor takes, although it has no evidence of their deletion.
 * Any write of such a key settles it. The rows are valid as with gossip_find. */
void gossip_each_unexplained(const struct gossip *core,
                             bool (*visit)(void *arg, const struct row *row), void *arg);

/* Rows that are deleted according to a peer, and stay because they are unexplained or too many. */
size_t gossip_guarded(const struct gossip *core);
/* An operator agrees that they go: within seconds. RC_NOT_FOUND: there are none. */
MUST_CHECK int gossip_let_go(struct gossip *core, struct gossip_now now);

/* ---- facts ----
 *
 * What each node says of itself: entries (topic, key) -> value with one writer, in memory only, and
 * gone with their writer. A change reaches everybody within a second or two; who was away gets what
 * it missed. Not for secrets: facts travel in sealed datagrams.
 */

/*
 * Set a fact of this node; an equal value changes nothing. key and value are copied; value_len 0
 * removes it. Legal before gossip_start. RC_INVALID: topic or key out of range; RC_TOO_BIG: above a
 * FACT_* cap.
 */
MUST_CHECK int gossip_fact_set(struct gossip *core, uint16_t topic, const void *key, size_t key_len,
                               const void *value, size_t value_len, struct gossip_now now);

/* False: that member says nothing of the kind, or is not known. The value is borrowed until the
 * next event or gossip_fact_set. Facts of a dead member stay until it is forgotten or comes back as
 * another: look at its state. Also from within ops. */
bool gossip_fact_find(const struct gossip *core, uint64_t member, uint16_t topic, const void *key,
                      size_t key_len, const void **ret_value, size_t *ret_len);

/* Facts of one topic, self first, then by member id; stop when visit returns false. visit must not
 * set facts. Also from within ops. */
typedef bool (*gossip_fact_visit)(void *arg, uint64_t member, const void *key, size_t key_len,
                                  const void *value, size_t value_len);
void gossip_each_fact(const struct gossip *core, uint16_t topic, gossip_fact_visit visit,
                      void *arg);

/* ---- reading (also from within ops) ---- */

/* NULL when the key was never seen. May be a tombstone. Valid until the key changes, and unless the
 * row is resident (row_table.h), until gossip_unload_rows. */
const struct row *gossip_find(const struct gossip *core, uint16_t kind, const char *id,
                              size_t id_len);

/* All rows, tombstones included, each valid during its visit; stop when visit returns false. */
void gossip_each_row(const struct gossip *core, bool (*visit)(void *arg, const struct row *row),
                     void *arg);
/* Only secret and quarantined rows and the kinds that are not packed; valid as with gossip_find. */
void gossip_each_resident_row(const struct gossip *core,
                              bool (*visit)(void *arg, const struct row *row), void *arg);
/* Call this between events, about once per turn of the loop. */
void gossip_unload_rows(struct gossip *core);

/* Self first, then by id. Pointers valid until the next event. */
size_t gossip_member_count(const struct gossip *core);
const struct gossip_member *gossip_member_at(const struct gossip *core, size_t idx);

/* Writes of the cluster that this node has: compares with other nodes'; never falls in one run. */
uint64_t gossip_revision(const struct gossip *core);
uint32_t gossip_local_health(const struct gossip *core); /* Lifeguard's, 0 (good) to 8 */
uint64_t gossip_frontier_hash(const struct gossip *core);
uint64_t gossip_frontier_of(const struct gossip *core, struct origin origin);
/* Writers in the frontier, every generation of a node that is still needed; at most 4096. */
size_t gossip_origin_count(const struct gossip *core);
bool gossip_in_step(const struct gossip *core);        /* see GOSSIP_EVENT_IN_STEP */
bool gossip_has_peer_facts(const struct gossip *core); /* it has exchanged facts since its start */
struct origin gossip_origin(const struct gossip *core);
/* Own wall clock minus the median of the peers' (0 with no peer heard). */
int64_t gossip_clock_offset_ms(const struct gossip *core);

/* Monotone counters for /metrics; names are stable. Static count. */
struct gossip_counter {
    const char *name; /* "probes_sent", "rumours_received", ... */
    uint64_t value;
};
size_t gossip_counters(const struct gossip *core, const struct gossip_counter **ret_counters);

#endif
