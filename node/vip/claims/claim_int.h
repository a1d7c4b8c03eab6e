/*
 * What the files of the claims offer each other. Private to node/vip and its tests.
 *
 * claim.c takes events and distributes them; claim_world.c takes over peers and addresses,
 * claim_view.c lets them be read; claim_know.c learns claims and makes and ends our own;
 * claim_beat.c sends beats, hears them, and notices isolation; claim_check.c asks before a claim;
 * claim_hand.c hands over, drains and moves; claim_balance.c rebalances; claim_rank.c has the order
 * of candidates and damping.
 */
#ifndef SKEIN_NODE_VIP_CLAIMS_CLAIM_INT_H
#define SKEIN_NODE_VIP_CLAIMS_CLAIM_INT_H

#include "node/base/rng.h"
#include "node/vip/claims/claim.h"

enum {
    LINKS_MAX = 16,  /* links whose gateways are watched; further ones count as without */
    REFUSED_MAX = 8, /* takers that refused one hand-over */
    ROUND_PEERS = 8, /* beats a turn to others than standbys, so that healing shows everywhere */
    TELL_MS = 50,    /* between two corrections of one address */
    HAND_MS = 50,    /* between two offers to one taker */
    HAND_TRIES = 3,
    FRESH_MS = 500,   /* after a take, when the owner before may still speak up */
    SETTLE_MS = 1000, /* of listening, before a node that just began to serve claims anything */
};

struct peer {
    struct claim_member is;
    uint64_t heard_ms;      /* any message of it; 0: never */
    uint64_t kernel_ms;     /* it last responded to a probe of one of its addresses; 0: never */
    uint64_t connect_ms[2]; /* the last claim_connected about it, by `responded` */
    uint64_t echoed_ms;     /* our last echo to it */
    bool beaten;            /* beats of this turn went to it */
    bool has_acknowledged;
    unsigned unacknowledged; /* rounds of heartbeats since its last echo */
    /* See claim_witness.c. */
    unsigned silent_rounds;
    bool has_replied;
    bool lacks_votes;
};

enum check_why {
    CHECK_NONE = 0,
    CHECK_MISSED,  /* beats stay away */
    CHECK_VACANT,  /* nobody, or somebody dead, has it */
    CHECK_COMMAND, /* somebody wants it here */
};

struct check {
    enum check_why why;
    struct claim_timing timing;
    unsigned restarts; /* rounds that began again because this thread was late */
    uint64_t id;
    uint64_t since_ms;
    uint64_t until_ms;
    uint64_t asked_ms; /* last time */
    uint64_t subject;  /* the owner in question; 0: there was none */
    bool fast;         /* the owner itself said that it let go: no probe */
    bool answered;
    bool serves;
    enum claim_reach reach;
    uint64_t *replied; /* ids, owned; as many as there were peers */
    size_t replied_count;
    size_t replied_max;
};

struct vip {
    uint64_t key;
    int link;
    enum claim_quorum quorum;
    bool is_routed;
    struct claim_timing timing; /* of the object */
    bool able;                  /* we are a candidate */
    uint64_t *ranks;            /* candidates, best first; owned */
    size_t rank_count;
    size_t preferred_count; /* the first of the ranks */

    /* The winning claim that is known. */
    uint64_t owner; /* 0: nobody */
    uint64_t owner_start;
    uint64_t term;
    uint64_t term_max;
    uint64_t released_owner; /* (owner, term) up to here is over, whatever still says it */
    uint64_t released_term;
    uint64_t free_until_ms; /* the release is so recent that a claim needs no probe */
    bool willing;           /* the last owner itself let go */
    bool was_in_use;        /* another host had it at the last check that could tell */
    bool holds;
    uint64_t taken_ms;   /* holds: since */
    uint64_t contact_ms; /* holds: a peer that was heard after this was in contact at the claim */

    /* As a standby. */
    uint8_t rank;     /* enum claim_rank, told by the owner */
    uint64_t beat_ms; /* counts from here; 0: no watch */
    struct claim_timing
        watch;           /* of the watch: never faster than the owner's last heartbeat allows */
    uint64_t alive_ms;   /* the owner's last heartbeat, also to a node that is no standby */
    uint64_t vacant_ms;  /* since when nobody has it; 0: somebody does */
    uint64_t blocked_ms; /* no check before */
    /* After a release in isolation, this node goes first until then; UINT64_MAX: still isolated. */
    uint64_t reclaim_until_ms;
    struct check check;

    /* As an owner. */
    uint32_t former_interval_ms; /* before the detection time changed */
    uint64_t former_until_ms;    /* standbys may expect that interval until then */
    uint64_t standbys[2];
    uint64_t dismissed[2]; /* former standbys that must hear so */
    uint8_t dismissals;    /* beats that still say it */
    uint64_t hand_to;      /* 0: it is not being handed over */
    uint64_t hand_term;
    uint64_t hand_ms;
    unsigned hand_tries;
    enum claim_reason hand_reason;
    uint64_t pinned_ms;    /* when an operator moved it here; 0: none did */
    uint64_t rebalance_ms; /* no further attempt before */
    uint64_t refused[REFUSED_MAX];
    size_t refused_count;
    uint64_t rehand_ms; /* nobody took it: again at this time */

    /* A person wants it at `move_to`. */
    uint64_t move_to;
    uint64_t move_until_ms;
    uint64_t move_ms;

    enum claim_problem problem;
    uint64_t other; /* whom it is about */
    uint32_t damp_milli;
    uint64_t damp_ms;
    uint64_t told_ms; /* last correction sent */
    uint64_t rival_ms;
    uint64_t foreign_ms;       /* a machine that is not ours answered for it, last time */
    uint64_t foreign_since_ms; /* and first time without a pause */
};

struct link_watch {
    int link;
    uint64_t check; /* under way; 0: none */
    uint64_t asked_ms;
    uint64_t yes_ms;
    unsigned noes; /* in a row */
};

struct claim_core {
    uint64_t self;
    const struct claim_ops *ops;
    void *ctx;
    struct rng rng;
    struct peer *peers; /* ascending ids */
    size_t peer_count;
    struct vip *vips; /* ascending keys */
    size_t vip_count;
    size_t held;
    bool ready;
    bool draining;
    bool stopped;
    bool is_stale;     /* claim_set_stale */
    uint64_t ready_ms; /* since when we serve */
    uint64_t heard_ms; /* last message of anybody */
    uint64_t beat_at_ms;
    uint64_t fast_at_ms; /* next heartbeat for addresses with a shorter interval; 0: none */
    uint64_t balance_at_ms;
    uint64_t witness_at_ms;
    size_t round;     /* whose turn it is among others than standbys */
    uint64_t tick_ms; /* last one */
    bool ticked;
    bool cut_off;      /* nobody heard, no gateway: claims nothing */
    bool was_isolated; /* it released addresses, and has heard no member since */
    bool wills_changed;
    struct claim_deaf deaf;
    struct link_watch links[LINKS_MAX];
    size_t link_count;
    struct claim_counters counters;
};

/* ---- claim.c ---- */

struct peer *peer_find(const struct claim_core *core, uint64_t id);
struct vip *vip_find(const struct claim_core *core, uint64_t key);
void vip_changed(struct claim_core *core, struct vip *vip);
void vip_problem(struct claim_core *core, struct vip *vip, enum claim_problem problem,
                 uint64_t other);
void claim_report(struct claim_core *core, enum claim_event event, const struct vip *vip,
                  uint64_t other, enum claim_problem problem);
/* May we take anything now? */
bool core_may_claim(const struct claim_core *core, uint64_t now_ms);
/* Somebody up and serving, us included. */
bool core_is_fit(const struct claim_core *core, uint64_t id);
void core_tell_all(struct claim_core *core, const struct claim_msg *msg);
/* What is held on that link (0: on any) is announced anew. */
void claim_announce(struct claim_core *core, int link);
/* Say what every event ends with: the guard's mail has changed. */
void claim_flush(struct claim_core *core);
void vip_deinit(struct vip *vip);

/* ---- claim_rank.c ---- */

/* Fill vip->ranks from the candidates. */
void rank_build(struct claim_core *core, struct vip *vip, const struct claim_vip *from);
/* Our place among the candidates that are fit, without `except`; SIZE_MAX: we are none. */
size_t rank_of_self(const struct claim_core *core, const struct vip *vip, uint64_t except);
/* The two who stand by for what we hold; 0 where there is none. */
void rank_standbys(const struct claim_core *core, const struct vip *vip, uint64_t ret_ids[2]);
/* Does (term, owner) win against what vip has? */
bool rank_wins(const struct vip *vip, uint64_t owner, uint64_t term);
void damp_add(struct vip *vip, uint64_t now_ms);
bool damp_is_high(const struct vip *vip, uint64_t now_ms);

/* ---- claim_know.c ---- */

/* `from` says that owner claims it with that term. Returns whether that is the winning claim. */
bool know_claim(struct claim_core *core, struct vip *vip, uint64_t owner, uint64_t term,
                uint64_t now_ms);
/* The owner itself says that its claim is over. gone: nobody is to take it for a while. */
void know_release(struct claim_core *core, struct vip *vip, uint64_t owner, uint64_t term,
                  bool gone, uint64_t now_ms);
/* How long the heartbeats that go to all members in turn can be missing by chance. */
uint64_t know_silence_ms(const struct claim_core *core);
/* Whoever owns it is dead, restarted or unknown, or nobody does. */
bool know_is_vacant(const struct claim_core *core, const struct vip *vip);
/* Put it on our link and tell everybody. from: as of ops->hold. False: the kernel refused. */
bool know_take(struct claim_core *core, struct vip *vip, uint64_t from, uint64_t term,
               uint64_t now_ms);
/* Take it off our link without a successor, and tell everybody. */
void know_let_go(struct claim_core *core, struct vip *vip, enum claim_problem problem, uint8_t rank,
                 uint64_t now_ms);
/* `from` says what loses: correct it. */
void know_correct(struct claim_core *core, struct vip *vip, uint64_t from, uint64_t now_ms);

/* ---- claim_beat.c ---- */

/* Whether the peer acknowledges this node's heartbeats. NULL does not. */
bool peer_hears(const struct peer *peer);
void beat_send(struct claim_core *core, uint64_t now_ms);
void beat_heard(struct claim_core *core, struct peer *from, const struct claim_msg *msg,
                uint64_t now_ms);
/* Beats stay away, or nobody has it: begin a check when it is time. */
void beat_watch(struct claim_core *core, struct vip *vip, uint64_t now_ms);
/* This thread did not run for stalled_ms, which does not count as silence of others. */
void beat_restart(struct claim_core *core, uint64_t stalled_ms, uint64_t now_ms);
void beat_set_detection(struct vip *vip, uint64_t detection_ms, uint64_t now_ms);
void beat_isolation(struct claim_core *core, uint64_t now_ms);
void beat_reached(struct claim_core *core, uint64_t check, enum claim_reach reach, uint64_t now_ms);
uint64_t beat_due(const struct claim_core *core, const struct vip *vip);

/* ---- claim_check.c ---- */

void check_begin(struct claim_core *core, struct vip *vip, enum check_why why, uint64_t now_ms);
void check_end(struct vip *vip);
void check_reply(struct claim_core *core, struct vip *vip, uint64_t from,
                 const struct claim_msg *msg, uint64_t now_ms);
void check_tick(struct claim_core *core, struct vip *vip, uint64_t now_ms);

/* ---- claim_witness.c ---- */

void witness_heard(struct claim_core *core, struct peer *from, const struct claim_msg *msg);
void witness_tick(struct claim_core *core, uint64_t now_ms);

/* ---- claim_hand.c ---- */

void hand_offered(struct claim_core *core, struct vip *vip, uint64_t from,
                  const struct claim_msg *msg, uint64_t now_ms);
void hand_refused(struct claim_core *core, struct vip *vip, uint64_t from, uint64_t now_ms);
void hand_ordered(struct claim_core *core, struct vip *vip, uint64_t to, uint64_t now_ms);
void hand_tick(struct claim_core *core, struct vip *vip, uint64_t now_ms);
void hand_begin(struct claim_core *core, struct vip *vip, uint64_t to, enum claim_reason reason,
                uint64_t now_ms);

/* ---- claim_balance.c ---- */

void balance_tick(struct claim_core *core, uint64_t now_ms);

#endif
