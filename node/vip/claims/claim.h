/*
 * Who holds which virtual address: claims by term, beats, checks before a claim, hand-over.
 *
 * Events and time go in, calls of the ops table come out, all on the caller's thread; no socket,
 * clock or thread is touched. The same code runs in the beat thread and, several times over, in the
 * simulation of tests/unit/node/vip.
 *
 *   nobody --vacant for a while, checked--> HELD --higher term seen, handed over, isolated-->
 * STANDBY STANDBY --beats of the owner missed (350 ms, 650 ms)--> CHECKING --nobody objects--> HELD
 *
 * A claim is (term, owner). The higher term wins; at equal terms the owner with the higher score
 * for that address. Whoever holds an address and learns of a winning claim lets go at once; whoever
 * holds one and sees a losing claim announces again and tells the loser. Nobody takes an address
 * away from an owner that is there (no preemption), but for balance, by command, and when the owner
 * hands it over. Source: the clustering notes 5.4.
 *
 * Ops must not call back into the core. Ordering rule for who drives it: everything that has been
 * received is fed before claim_tick, so that a stall of this process is not taken for silence of
 * others. Thread: one.
 */
#ifndef SKEIN_NODE_VIP_CLAIMS_CLAIM_H
#define SKEIN_NODE_VIP_CLAIMS_CLAIM_H

#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/vip/claims/claim_timing.h"

/* The times are those of an address without a detection time; see claim_timing.h. */
enum {
    CLAIM_BEAT_MS = 100,
    CLAIM_RANK2_MS = 350,     /* silence of an owner after which its first standby acts */
    CLAIM_RANK3_MS = 650,     /* and its second one */
    CLAIM_CHECK_MS = 50,      /* what questions before a claim may take */
    CLAIM_STALL_MS = 300,     /* late by more: an owner asks what others claim */
    CLAIM_ISOLATED_MS = 1000, /* nobody heard and no gateway: let go */
    CLAIM_STABLE_MS = 300000, /* a node that may be given addresses for balance */
    CLAIM_VIPS_MAX = 1024,    /* what is more is left out by who makes the world */
    CLAIM_MEMBERS_MAX = 1024,
    CLAIM_ENTRIES_MAX = 48, /* of one message */
    CLAIM_DAMP_LIMIT = 3,   /* moves, halved every five minutes, above which an address stays */
};

/* No term comes near it by counting; what is above is no term. */
#define CLAIM_TERM_MAX (UINT64_MAX >> 1)

/* ---- messages between nodes ---- */

enum claim_type {
    CLAIM_BEAT = 1, /* an owner lives; entries: what the receiver stands by for */
    CLAIM_ECHO,     /* answer to a beat: I live, too */
    CLAIM_TAKE,     /* entries: what the sender holds now */
    CLAIM_RELEASE,  /* entries: what it does not hold any more */
    CLAIM_ASK,      /* witness question: do you hold `key`, when did you hear `subject`? */
    CLAIM_REPLY,
    CLAIM_HAND,   /* you are to take `key` with `term` */
    CLAIM_REFUSE, /* answer to it: no */
    CLAIM_MOVE,   /* to the owner: hand `key` to `subject` */
    CLAIM_WILL,   /* a release that the guard sends for an owner that is gone */
    /* The heartbeat thread handles these itself. They need CAPABILITY_VIP_REPORTS. */
    CLAIM_GATEWAY_ASK,   /* about the interface of `key`; nonce: the sender's clock */
    CLAIM_GATEWAY_REPLY, /* heard_ms: age of the last answered ping; term: of any response */
    CLAIM_TYPE_END,
};

/* The `subject` of CLAIM_HAND. */
enum claim_reason {
    CLAIM_REASON_UNKNOWN = 0, /* the sender is older than 0.5 */
    CLAIM_REASON_AUTOMATIC,
    CLAIM_REASON_OPERATOR,
    CLAIM_REASON_IF_FORWARDED, /* refuse unless open connections survive */
};

/* What the receiver is to the address, in the eyes of the sender. */
enum claim_rank {
    CLAIM_RANK_NONE = 0, /* no standby (any more) */
    CLAIM_RANK_FIRST = 2,
    CLAIM_RANK_SECOND = 3,
    CLAIM_RANK_GONE = 255, /* RELEASE: the address itself went; nobody is to take it */
};

/* In a BEAT, an entry with this key has the detection time of the following entries as its term.
 * Version 0.2 skips it like any unknown address, and never sends it. */
#define CLAIM_KEY_DETECTION UINT64_C(0)

struct claim_entry {
    uint64_t key;
    uint64_t term;
    uint8_t rank; /* enum claim_rank */
};

struct claim_msg {
    enum claim_type type;
    /* ASK, REPLY, HAND, REFUSE, MOVE */
    uint64_t nonce;
    uint64_t key;
    uint64_t subject;  /* ASK, REPLY: the owner in question; MOVE: whom to */
    uint64_t owner;    /* REPLY: who claims it, as far as the sender knows; 0: nobody */
    uint64_t term;     /* of that claim; HAND: the new one */
    uint32_t heard_ms; /* REPLY: how long ago the subject was heard; UINT32_MAX: never */
    bool holds;        /* REPLY: the sender has the address */
    /* BEAT, TAKE, RELEASE, WILL */
    size_t count;
    struct claim_entry entries[CLAIM_ENTRIES_MAX];
};

/* ---- the world as the control thread sees it ---- */

enum claim_quorum {
    CLAIM_QUORUM_DEFAULT = 0, /* none for two nodes, majority from three */
    CLAIM_QUORUM_NONE,
    CLAIM_QUORUM_MAJORITY,
};

/* members: those that have not left, including this node and the dead. */
static inline bool claim_needs_majority(enum claim_quorum quorum, size_t members)
{
    return quorum == CLAIM_QUORUM_DEFAULT ? members >= 3 : quorum == CLAIM_QUORUM_MAJORITY;
}

struct claim_member {
    uint64_t id;
    uint64_t start;       /* drawn at its start, from its fact; 0: it is not reachable by beats */
    bool is_up;           /* alive or suspect */
    bool counts;          /* it has not left: it is one of those that a majority is taken of */
    bool ready;           /* serves, and is not draining */
    bool in_step;         /* has every write that we have */
    uint64_t up_since_ms; /* monotonic: up and ready without interruption */
};

struct claim_candidate {
    uint64_t id; /* of a member, or self */
    bool preferred;
};

struct claim_told {
    uint64_t owner; /* 0: that member holds nothing; it tells the highest term it knows */
    uint64_t term;
    uint64_t member; /* who says so */
};

struct claim_vip {
    uint64_t key; /* of object and address; never 0 */
    int link;     /* this node's interface; 0: none */
    enum claim_quorum quorum;
    bool is_routed;                           /* the network may send clients to a former owner */
    uint64_t detection_ms;                    /* spec.detectionTime; 0: unset */
    const struct claim_candidate *candidates; /* that say they are able, self included */
    size_t candidate_count;
    const struct claim_told *told; /* by facts of members */
    size_t told_count;
};

struct claim_world {
    bool ready;                         /* this node serves and is not draining */
    const struct claim_member *members; /* without self */
    size_t member_count;                /* <= CLAIM_MEMBERS_MAX */
    const struct claim_vip *vips;
    size_t vip_count; /* <= CLAIM_VIPS_MAX */
};

/* ---- what comes out ---- */

enum claim_event {
    CLAIM_EVENT_TAKEN = 1, /* we hold it now */
    CLAIM_EVENT_LOST,      /* a winning claim: `other` holds it */
    CLAIM_EVENT_HANDED,    /* `other` took it over from us */
    CLAIM_EVENT_RELEASED,  /* we let go; problem says why */
    CLAIM_EVENT_MISSED,    /* beats of `other` stay away; it is being checked */
    CLAIM_EVENT_KEPT,      /* checked: `other` lives, or its address serves; nothing is taken */
    CLAIM_EVENT_RIVAL,     /* `other` claimed what we hold, and loses */
    CLAIM_EVENT_REFUSED,   /* a check forbade a claim; problem says why */
    CLAIM_EVENT_STALLED,   /* this process stood still while it held addresses; key is 0 */
    CLAIM_EVENT_RESETS, /* what was open before a move is reset; key 0: to all; problem says why */
};

/* Why an address is not (to be) held here, or not as it should. */
enum claim_problem {
    CLAIM_FINE = 0,
    CLAIM_IN_USE,       /* somebody who is no owner answers for it */
    CLAIM_STILL_SERVES, /* beats stay away, but the address serves: only the cluster's traffic is
                           cut */
    CLAIM_NO_MAJORITY,  /* too few members answer */
    CLAIM_CUT_OFF,      /* nobody is heard, and the gateway does not answer */
    CLAIM_DAMPED,       /* it moved too often lately */
    CLAIM_NOT_ADDED,    /* the kernel refused */
    CLAIM_TAKEN_AWAY,   /* it was removed from the link by somebody else */
    CLAIM_NO_CANDIDATE, /* the owner should hand it over, but nobody can take it */
    CLAIM_OTHER_FAMILY, /* nodes know each other by the other family: nothing is handed on */
    CLAIM_NO_RULE,      /* the kernel refused the rule that hands on */
    CLAIM_FILTERED,     /* the holder responds to ARP, but no IP traffic reaches it */
    CLAIM_PROBLEM_COUNT,
};

/* What a move would do to open connections. */
enum claim_cost { CLAIM_COST_NONE = 0, CLAIM_COST_FORWARDING, CLAIM_COST_RESETS };

struct claim_ops {
    void (*send)(void *ctx, uint64_t to, const struct claim_msg *msg);

    /* Put the address on the link and announce it. from: who hands it over and keeps its open
     * connections; 0: nobody does. Not RC_OK: it is not there. */
    int (*hold)(void *ctx, uint64_t key, uint64_t from);
    /* Take it off; quiet: keep it for open connections without answering for it. */
    void (*drop)(void *ctx, uint64_t key, bool quiet);
    void (*announce)(void *ctx, uint64_t key);

    /* For rebalancing. `forward` precedes `hold`, and returns whether packets reach `from`. */
    enum claim_cost (*cost)(void *ctx, uint64_t key, uint64_t to);
    bool (*forward)(void *ctx, uint64_t key, uint64_t from);

    /* Ask the link for the address, and the address for service; both answers within
     * claim_probe_timing: claim_probed. Ask the gateway over the address's link: claim_reached. */
    void (*probe)(void *ctx, uint64_t key, uint64_t check);
    void (*reach)(void *ctx, uint64_t key, uint64_t check);

    /* What claim_view gives for it changed. */
    void (*changed)(void *ctx, uint64_t key);

    /* Standbys of what we hold, or terms, changed: what the guard is to send was, too. */
    void (*wills)(void *ctx);

    void (*event)(void *ctx, enum claim_event event, uint64_t key, uint64_t other,
                  enum claim_problem problem);
};

struct claim_core;

/* ops and ctx are borrowed. Never NULL. */
struct claim_core *claim_new(uint64_t self, uint64_t seed, const struct claim_ops *ops, void *ctx);
void claim_free(struct claim_core *core); /* calls nothing; NULL is accepted */

/* ---- events ---- */

/* The whole world, copied. An address that is not in it any more is let go. */
void claim_set_world(struct claim_core *core, const struct claim_world *world, uint64_t now_ms);

/* An authenticated message of that start of a member. */
void claim_message(struct claim_core *core, uint64_t from, const struct claim_msg *msg,
                   uint64_t now_ms);

/* Another machine on that link has the address, or nobody answered. */
void claim_probed(struct claim_core *core, uint64_t check, bool answered, uint64_t now_ms);
/* It answered as a service. */
void claim_served(struct claim_core *core, uint64_t check, uint64_t now_ms);
/* A TCP connection to the address was accepted or refused, or else got no response. */
void claim_connected(struct claim_core *core, uint64_t check, bool responded, uint64_t now_ms);

enum claim_reach {
    CLAIM_REACH_UNKNOWN = 0, /* there is no gateway to ask */
    CLAIM_REACH_YES,
    CLAIM_REACH_NO, /* no answer, or the link is down */
};
void claim_reached(struct claim_core *core, uint64_t check, enum claim_reach reach,
                   uint64_t now_ms);

/* A machine that is not ours answers for an address that we hold. */
void claim_foreign(struct claim_core *core, uint64_t key, uint64_t now_ms);

/* A held address went from its link without our doing. */
void claim_lost(struct claim_core *core, uint64_t key, uint64_t now_ms);

/* The link came up: what is held on it is announced. */
void claim_link_up(struct claim_core *core, int link, uint64_t now_ms);

void claim_tick(struct claim_core *core, uint64_t now_ms);

/* When claim_tick has work; at most CLAIM_BEAT_MS ahead. */
uint64_t claim_due(const struct claim_core *core);

/* ---- commands ---- */

/* Hand the address to that member (or take it, if that is us), wherever it is now. Tried for two
 * seconds; watch claim_view. RC_NOT_FOUND: no such address, or the member is no candidate. */
MUST_CHECK int claim_move(struct claim_core *core, uint64_t key, uint64_t to, uint64_t now_ms);

/* Hand everything over and take nothing any more. Goes on by ticks until claim_held is 0 or nobody
 * is left to take it. false ends it. */
void claim_drain(struct claim_core *core, bool draining, uint64_t now_ms);

/* While the world gets no updates, an owner that falls silent counts as dead. */
void claim_set_stale(struct claim_core *core, bool is_stale);

/* True: what is still held has no taker. */
bool claim_is_stuck(const struct claim_core *core);

/* Continues a claim of this node's previous process, unless a better claim is known. */
void claim_resume(struct claim_core *core, uint64_t key, uint64_t term, uint64_t now_ms);

/* Exempts a held address from rebalancing until it moves. */
void claim_pin(struct claim_core *core, uint64_t key, uint64_t now_ms);

/* Before an upgrade in place: makes the standbys tolerate the default silence until the next
 * heartbeat. */
void claim_suspend(struct claim_core *core, uint64_t now_ms);

/* Let go of everything now and tell all. */
void claim_stop(struct claim_core *core, uint64_t now_ms);

/* ---- reading ---- */

/* The running members that do not acknowledge heartbeats, or reach too few of the others. */
struct claim_deaf {
    uint32_t count;
    uint64_t member; /* one of them */
};

struct claim_view {
    uint64_t key;
    uint64_t owner; /* 0: nobody */
    uint64_t term;  /* highest known */
    bool holds;     /* we do */
    bool checking;
    bool is_pinned; /* an operator moved it here */
    enum claim_problem problem;
    uint64_t standbys[2];   /* of what we hold, if they acknowledge heartbeats; 0: none */
    struct claim_deaf deaf; /* known only to the holder */
    uint64_t other;         /* whom the problem is about; 0: nobody */
};

size_t claim_count(const struct claim_core *core);
void claim_at(const struct claim_core *core, size_t idx, struct claim_view *ret_view);
/* False: no such address. */
bool claim_find(const struct claim_core *core, uint64_t key, struct claim_view *ret_view);
size_t claim_held(const struct claim_core *core);

/* The timing of the address's object; the default for an unknown key. */
struct claim_timing claim_object_timing(const struct claim_core *core, uint64_t key);
/* The timing of the address's running check; the default without one. */
struct claim_timing claim_probe_timing(const struct claim_core *core, uint64_t key);

/* What the guard is to send to `to` (WILL), from its entry number `first` on, at most `max`
 * entries; count 0: nothing. Standbys of ours are listed by claim_standbys: at most cap, returns
 * how many there are. */
void claim_will(const struct claim_core *core, uint64_t to, size_t first, size_t max,
                struct claim_msg *ret_msg);
size_t claim_standbys(const struct claim_core *core, uint64_t *ret_ids, size_t cap);

struct claim_counters {
    uint64_t beats_sent;
    uint64_t beats_received;
    uint64_t beats_missed; /* watches that ran out */
    uint64_t checks;
    uint64_t refused; /* checks that forbade a claim */
    uint64_t taken;
    uint64_t released;
    uint64_t handed;
    uint64_t rivals;
    uint64_t stalls;
    uint64_t doubts; /* late ourselves: counts were restarted */
    uint64_t late_max_ms;
};
const struct claim_counters *claim_counters(const struct claim_core *core);

/* Rendezvous score of a node for an address: the same on all nodes. */
uint64_t claim_score(uint64_t key, uint64_t node);

#endif
