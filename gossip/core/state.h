/*
 * Everything a core knows, as plain structs. Private to gossip/core and its tests; core.h has what
 * the files do with it.
 */
#ifndef SKEIN_GOSSIP_CORE_STATE_H
#define SKEIN_GOSSIP_CORE_STATE_H

#include "gossip/core/catchup_int.h"
#include "gossip/core/collect.h"
#include "gossip/core/counters.h"
#include "gossip/core/damage.h"
#include "gossip/core/fact.h"
#include "gossip/core/gossip.h"
#include "gossip/core/kv.h"
#include "gossip/core/message.h"
#include "gossip/core/mutant.h"
#include "gossip/core/order.h"
#include "gossip/core/receipt.h"
#include "gossip/core/returning.h"
#include "gossip/core/session.h"
#include "gossip/core/stage.h"
#include "gossip/core/sync/commit.h"
#include "gossip/core/write.h"
#include "node/base/rng.h"

enum {
    DATAGRAM_ROOM = GOSSIP_DATAGRAM_MAX - GOSSIP_SEAL_MAX,
    BUNDLE_PARTS_MAX = 48,
    JOIN_MAX = 64, /* addresses to ask */
    PULL_ROUNDS = 3,
    RUMOURS_MAX = 1024,   /* change-sets on their way; the oldest goes first, sync covers it */
    NEWS_LEVELS = 24,     /* more often than a belief is ever sent */
    RELAYS_MAX = 256,     /* probes passed on for others */
    RELAY_COUNT = 3,      /* members asked to probe for us */
    FORGOTTEN_MAX = 1024, /* ids that an operator removed */
    SYNCS_IN_MAX = 8,     /* sessions that others opened */
    SYNCS_OUT_MAX = 4,
    STREAMS_MAX = 64,       /* all inbound streams, fallback probes included */
    STREAMS_PEER_MAX = 8,   /* of one member; it needs a session of each kind and a probe */
    SLICE_ROWS = 2048,      /* that one event of a sliced commit applies */
    SYNC_CREDIT = 4,        /* chunks in flight */
    FACT_RUMOURS_MAX = 256, /* changed facts on their way; sessions cover what has no place */
    WRITES_MAX = 4096,      /* local writes waiting for the disk */
    /* above it nobody begins, since all may do so at once */
    WRITERS_BEGIN_MAX = MSG_FRONTIER_MAX - GOSSIP_MEMBERS_MAX,
    CONFIRM_MAX = 8, /* accusers remembered per suspicion */
    HEALTH_MAX = 8,
    INCARNATION_STEP = 1000,
    RETRY_MAX_MS = 60000,   /* between attempts to reach a dead member */
    STREAM_WAIT_MS = 10000, /* longest silence on a stream */
    LEAVE_MS = 3000,
    FRONTIER_WAIT_MS = 3000, /* how long a node that restarts asks what is known of its writes */
    HLC_AHEAD_MAX_MS = 10000,
    AUDIT_MS = 5000,  /* equal frontiers with different rows for so long is a fault */
    ACK_AFTER_MS = 1, /* of what was taken into the table */
};

#define NEVER        UINT64_MAX
#define TOMBSTONE_MS (UINT64_C(90) * 24 * 3600 * 1000)

/* ---- members (member_table.c, member.c, suspect.c) ---- */

struct member {
    struct gossip_member pub; /* first: what a belief is compared with is one line of the cache */
    uint64_t accuser;
    bool dirty;                /* waits to be persisted */
    struct member *dirty_prev; /* while `dirty` */
    struct member *dirty_next;
    bool told;          /* said what it has of our writes, since we started */
    bool loaded_down;   /* was dead, or had left, on disk */
    bool loaded;        /* known from disk when we started */
    uint64_t hash_part; /* of core->member_hash */
    bool rumoured;      /* a belief about it is in the queue of rumours */
    uint32_t rumour_sends;
    uint64_t rumour_round;    /* it went out in last */
    struct member *news_prev; /* while `rumoured` */
    struct member *news_next;

    /* suspicion: suspect.c */
    uint64_t suspect_since_ms;
    uint64_t suspect_deadline_ms;
    uint64_t accusers[CONFIRM_MAX];
    uint32_t accuser_count;

    /* dead: next attempt and how long to wait after it */
    uint64_t retry_ms;
    uint32_t retry_wait_ms;

    uint64_t accused_ms; /* when we last answered it, or for it, with an accusation */
    uint64_t refused_ms; /* its machine refuses us streams since; 0: no */

    /* last probe sent to it, for whatever reason */
    uint64_t probe_nonce;
    struct gossip_now probe_sent;

    /* sync */
    uint64_t differ_since_ms;         /* frontiers differ all the time since; 0: no */
    uint64_t differ_at_ms;            /* when it last said what it has */
    uint64_t members_differ_since_ms; /* 0: no */
    uint64_t left_hash;               /* what was left of the difference after a whole session */
    uint64_t audit_since_ms;          /* different rows, and no session helps; 0: no */
    uint64_t sync_after_ms;           /* no new session before */
    bool pull;                        /* it asked to be fetched from */
    bool is_deferred;                 /* it has writes that wait for the end of gossip_defer */
    uint64_t sync_stream;             /* session with it; 0: none */
    uint64_t epoch; /* in its last summary; every start of a process has another */
    struct stage stage;
    uint64_t synced_wall_ms; /* when this node last had all of its writes; 0: not yet */

    uint64_t notified_seq; /* push.c: it was told to fetch our writes up to here */
    uint64_t notified_ms;
    uint64_t resent_ms; /* our own change-sets, to it alone */
    bool ack_due;
    uint64_t ack_sent_ms;

    /* facts: fact_table.c, fact_spread.c */
    struct fact_map facts;
    uint64_t fact_part;           /* of core->fact_hash */
    uint64_t fact_hash;           /* that it said last */
    uint64_t facts_differ_ms;     /* its hash is not ours all the time since; 0: no */
    bool facts_lost;              /* and that is not because news travels */
    uint64_t facts_after_ms;      /* no new session before */
    const struct fact_mark *mark; /* scratch of one turn */

    struct catchup_member catchup;
    struct damage_member damage;
    struct transport_check transports;
    bool is_outdated; /* according to its last summary; see returning.h */
    bool clock_flagged;
    bool name_flagged;
    uint64_t offset_rtt_ms; /* round trip of the sample that clock_offset_ms came from */
    uint64_t offset_at_ms;  /* 0: none yet */
    uint64_t resample_ms;   /* no extra probe for its clock before */
};

struct member_slot {
    uint64_t id;
    struct member *member; /* NULL: free */
};

struct forgotten {
    uint64_t id;
    uint32_t generation;
    uint64_t incarnation;
    uint32_t rumour_sends;
};

/* ---- probes (probe.c) ---- */

struct probe {
    uint64_t target; /* 0: none running */
    uint64_t nonce;
    uint64_t started_ms;
    uint64_t relay_ms; /* when to ask others; NEVER: done */
    uint32_t misses_due;
    uint32_t misses;
    uint64_t stream; /* fallback; 0: none */
    uint64_t stream_sent_ms;
    bool acked;
};

struct relay {
    uint64_t nonce; /* ours, towards the subject; 0: slot is free */
    uint64_t asker;
    uint64_t asker_nonce;
    uint64_t miss_ms;
    uint64_t end_ms;
    struct addr asker_addr;
};

/* ---- rumours (rumour.c) ---- */

struct rumour {
    struct rumour *prev;
    struct rumour *next;
    bool local;
    uint32_t sends;
    uint64_t born_ms;
    uint64_t round_no;       /* it went out in last */
    struct gossip_part part; /* change-set; rows are owned copies */
};

struct fact_rumour {
    uint64_t member;
    uint64_t version;
    uint64_t round_no; /* it went out in last */
    uint32_t sends;
    const struct fact *fact; /* scratch while a datagram is filled */
};

/* ---- all of it ---- */

struct gossip {
    const struct gossip_ops *ops;
    void *ctx;
    struct gossip_settings settings;
    struct gossip_now now;
    struct rng rng;
    bool started;
    uint64_t deadline_ms;      /* when gossip_tick has work */
    uint64_t told_deadline_ms; /* what ops.schedule was told last */
    uint64_t last_token;
    struct gossip_counter counters[COUNTERS_COUNT];

    /* members; members[0] is us, the rest in order of ids */
    struct member *self;
    struct member **members; /* owned, as are the members */
    size_t member_count;
    size_t member_size;
    struct member_slot *slots;  /* owned: by id */
    size_t slot_count;          /* a power of two */
    size_t up_count;            /* alive and suspect ones, us included */
    uint64_t member_next_ms;    /* no suspicion ends and no dead member is due before */
    uint64_t incarnation_limit; /* on disk, or on its way there */
    bool limit_dirty;
    bool leaving;
    struct member *dirty_members; /* with `dirty` */
    uint64_t leave_end_ms;
    uint64_t member_hash;    /* XOR over members */
    uint64_t member_news_ms; /* when one last came, went, died or moved */
    struct forgotten forgotten[FORGOTTEN_MAX];
    size_t forgotten_count;
    uint64_t forgets_dirty[FORGOTTEN_MAX];
    size_t forgets_dirty_count;

    /* joining */
    struct addr join[JOIN_MAX];
    size_t join_count;
    uint64_t join_answered[JOIN_MAX]; /* the member that did, last; 0: none */
    uint64_t join_ms;
    uint32_t join_wait_ms;
    uint64_t join_known_ms; /* members that are up were at all of them then; 0: not all */
    uint64_t join_nonce;
    struct gossip_now join_sent;
    struct catchup catchup;

    /* probing */
    struct probe probe;
    uint64_t probe_next_ms;
    uint64_t probe_again;  /* a suspect, next; 0: none */
    uint64_t *probe_order; /* owned: ids */
    size_t probe_order_count;
    uint64_t probe_order_ms; /* when it was made */
    uint32_t health;
    struct relay relays[RELAYS_MAX];
    size_t relay_next;
    size_t relay_count; /* slots in use, at most */

    /* spreading */
    struct rumour *local_rumours;
    struct rumour *other_rumours;
    size_t rumour_count;
    struct member *news[NEWS_LEVELS]; /* members with `rumoured`, by how often they were sent */
    size_t belief_rumours;            /* members with `rumoured` */
    uint64_t gossip_next_ms;
    uint32_t pull_rounds; /* how often yet to tell some peers to fetch from us */
    uint64_t round_no;    /* of sending to one peer */
    bool acks_due;
    uint64_t acks_ms; /* not before */
    struct push push;
    struct order order;

    /* facts */
    uint64_t fact_hash; /* XOR over members */
    struct fact_rumour fact_rumours[FACT_RUMOURS_MAX];
    size_t fact_rumour_count;
    bool facts_in_step;     /* a session was completed since the start */
    uint64_t facts_news_ms; /* last change that was set, or heard of */
    uint64_t facts_next_ms; /* look for somebody to open a session with */
    uint64_t facts_last_ms; /* last one that we opened */
    uint64_t fact_session;  /* stream that we opened; 0: none */
    size_t fact_sessions_in;

    /* table */
    struct kv kv;
    uint64_t hlc;
    uint64_t warned_hlc_ms;
    uint64_t median_ms;        /* peers' clocks were last compared */
    uint64_t hlc_before_jump;  /* before the wall clock stepped ahead; 0: it did not */
    int64_t wall_minus_mono;   /* of the last event; a jump is a step of our own clock */
    uint64_t clock_settled_ms; /* after such a step, the offsets are unreliable until then */
    bool clock_disputed;
    bool in_step;
    uint64_t sync_next_ms;
    uint64_t sync_last_ms;
    uint64_t seen_hash; /* our frontier hash when last looked at */
    uint64_t quiet_ms;  /* when it last changed */
    bool gap_found;     /* by the last look */
    bool doubts;        /* some member may have what we lack, or the other way round */
    uint64_t busy_ms;   /* last session opened although news was still moving */
    struct stream *streams;
    uint64_t last_stream;
    size_t streams_in; /* inbound, any use */
    size_t syncs_in;
    size_t syncs_out;
    struct staging staging;
    struct commit commit;
    bool defers;       /* see gossip_defer */
    size_t slice_rows; /* SLICE_ROWS; the simulator lowers it, too */
    size_t chunk_rows; /* MSG_CHUNK_ROWS; the simulator lowers it for its small tables */

    /* what is not there any more: absence.c */
    uint64_t purge_next_ms;
    uint64_t purge_hlc; /* oldest deletions were looked at up to here */
    uint64_t purge_no;
    size_t quarantine_told;
    size_t guard_rows;    /* that a stopped session would have taken; 0: none */
    size_t guard_allowed; /* an operator agreed to so many; 0: no */
    uint64_t guard_until_ms;
    struct collect collect;
    struct damage damage;
    struct returning returning;

    /* former generations: retire.c */
    uint64_t retire_next_ms;
    uint64_t deaf_until_ms; /* nothing is heard before of those that were dropped */

    /* writing */
    uint64_t last_seq; /* assigned in this generation */
    struct receipts receipts;
    struct write *writes;
    struct write *waiting_write;  /* the first one that the disk has not been given; NULL: none */
    struct write *applying_write; /* the first one, while it is durable and paused (commit.h) */
    size_t write_count;
    size_t write_bytes;
    struct pending_key *pending_keys;
    enum write_gate gate;
    bool is_known; /* a peer counts all writes of this generation that we have */
    uint64_t gate_deadline_ms;
    uint64_t doubt_ms;
    uint64_t ask_next_ms;
    uint32_t challenges;    /* later generations of ours heard of while we wrote, of late */
    uint32_t claims;        /* likewise later incarnations */
    uint64_t challenged_ms; /* the first of these */
    bool fresh;             /* the first start: nothing came from disk */
    bool has_yielded;       /* its identity, to another running node */
    uint32_t wanted_generation;
    uint64_t bump_token; /* 0: not at the disk */
    uint64_t bump_retry_ms;
    char bump_why[160];

    /* persisting what came from others */
    uint64_t batch_token; /* 0: none at the disk */
    uint64_t batch_no;    /* counts the batches with rows or frontier entries */
    uint64_t stored_no;   /* the last of these that is on the disk */
    uint64_t batch_ms;    /* when the disk was given the last one */
    struct transaction transaction;
    uint64_t batch_failed_ms;
    uint64_t batch_retry_ms;
    uint32_t batch_wait_ms;
    struct kv_entry **batch_entries; /* owned array: rows in the batch */
    size_t batch_entry_count;
    struct dot *batch_origins; /* with the frontier that they have there */
    size_t batch_origin_count;
    uint64_t *batch_members;
    size_t batch_member_count;
    bool batch_limit;
    bool batch_floor;
    uint64_t batch_forgets;
};

#endif
