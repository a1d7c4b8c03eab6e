/*
 * The state of the lease protocol, shared by its files.
 *
 * A message is a type (1 byte) and big-endian fields:
 *
 *   REPORT     holder to coordinator   seq 8, then entries: key 8, limit 3, allowed 3, held 3,
 *                                      wanted 3, pinned 3
 *   GRANT      coordinator to holder   entries: key 8, seq of the report 8, slots 3,
 *                                      whether the holder must report again 1
 *   SYNC       coordinator to holder   round 8, view 8
 *   SYNCED     holder to coordinator   round 8, whether its view may be incomplete 1
 *   HEARTBEAT  a leaving node to all
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_LEASE_INT_H
#define SKEIN_NODE_CONTROL_LIMITS_LEASE_INT_H

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/control/limits/lease.h"

enum lease_message { LEASE_REPORT = 1, LEASE_GRANT, LEASE_SYNC, LEASE_SYNCED, LEASE_HEARTBEAT };

enum {
    LEASE_COUNT_BYTES = 3,
    LEASE_COUNT_MAX = (1 << 24) - 1,
    LEASE_REPORT_HEAD = 9,
    LEASE_REPORT_ENTRY = 23,
    LEASE_GRANT_ENTRY = 20,
    LEASE_SYNC_BYTES = 17,
    LEASE_SYNCED_BYTES = 10,
    LEASE_TURN_MS = 20, /* how long a node keeps its only slot while another node has none */
};

struct lease_report {
    uint32_t limit;
    uint32_t allowed;
    uint32_t held; /* the greater of `allowed` and the slots in use */
    uint32_t wanted;
    uint32_t pinned;
};

/* This node as the holder of one key. */
struct lease {
    UT_hash_handle hh;
    uint64_t key;
    struct lease_peer *coordinator;
    struct lease *peer_prev, *peer_next; /* in coordinator->leases */
    struct lease *prev, *next;           /* in coordinator->queued or coordinator->sent */
    enum { LEASE_CURRENT = 0, LEASE_QUEUED, LEASE_SENT } state;
    bool syncing; /* the coordinator's round waits for this key */
    uint32_t allowed;
    struct lease_demand demand;
    struct lease_report reported;
    uint64_t seq; /* of the last report; only a grant that repeats it counts */
    uint64_t sent_ms;
    uint64_t raised_ms; /* when `allowed` last grew */
};

/* What the coordinator knows of one holder of one key. */
struct lease_row {
    struct lease_ledger *ledger;
    struct lease_peer *holder;
    struct lease_row *peer_prev, *peer_next; /* in holder->rows */
    struct lease_row *prev, *next;           /* in holder->grants, if is_queued */
    bool is_queued;
    struct lease_report report;
    uint64_t seq;
    uint64_t round;   /* holder->round when the report came */
    uint32_t claimed; /* the holder cannot have more: its report, or any grant since */
    uint32_t granted;
    uint32_t target;
    uint64_t turn_ms;    /* when it last got its first slot that is not pinned, or lost the last */
    uint64_t pending_ms; /* since when the grant has been unconfirmed; 0: it is confirmed */
    uint64_t resend_ms;
};

/* This node as the coordinator of one key. */
struct lease_ledger {
    UT_hash_handle hh;
    uint64_t key;
    struct lease_row **rows;
    size_t row_count;
    bool is_complete;                 /* no member holds slots without having a row */
    struct lease_ledger *prev, *next; /* in core->due, unless due_ms is UINT64_MAX */
    uint64_t due_ms;
};

struct lease_peer {
    UT_hash_handle hh;
    struct lease_member member;
    bool is_listed;
    bool is_present; /* part of the view */
    uint64_t heard_ms;

    /* As the coordinator of this node's leases. */
    struct lease *leases;
    struct lease *queued;
    struct lease *sent; /* oldest first */
    size_t sent_count;
    uint32_t timeouts;      /* in a row */
    uint64_t unanswered_ms; /* 0: it has answered the last report */
    bool is_unreachable;
    uint64_t asked_round; /* of its last SYNC; 0: none */
    uint64_t asked_view;
    uint64_t reporting_round; /* for which all leases were queued */
    size_t syncing_count;
    bool owes_synced;

    /* As a holder in this node's ledgers. */
    struct lease_row *rows;
    struct lease_row *grants;
    uint64_t round;
    bool is_synced;
    uint64_t round_ms; /* the first SYNC of the round; 0: none was sent */
    uint64_t sync_due_ms;

    uint64_t heartbeat_due_ms;
};

struct lease_core {
    uint64_t self;
    const struct lease_ops *ops;
    void *ctx;
    uint64_t now_ms;
    uint64_t run_ms;  /* when lease_run last ran; 0: never */
    uint64_t wake_ms; /* what lease_run will return */
    uint64_t counter; /* for reports and rounds; starts at random */
    struct lease_peer *peers;
    uint64_t next_peer;       /* the first to be served by the next run */
    uint64_t view;            /* a hash of the present members */
    uint64_t unsure_until_ms; /* the view may lack a member, after a start or a pause */
    struct lease_peer **coordinators;
    size_t coordinator_count;
    size_t present_count;
    struct lease *leases;
    struct lease_ledger *ledgers;
    struct lease_ledger *due;
    bool is_synced;   /* all present members have reported their leases in this view */
    bool needs_round; /* ledgers were dropped, which their holders do not know */
    uint32_t budget;  /* messages that may be sent now */
    uint64_t budget_ms;
    struct lease_stats stats;
};

/* ---- lease.c ---- */

struct lease_peer *lease_coordinator(const struct lease_core *core, uint64_t key);
void lease_wake_at(struct lease_core *core, uint64_t at_ms);
/* False: the budget is used up, and another run is scheduled. */
bool lease_may_send(struct lease_core *core, const struct lease_peer *peer);
/* A message to this node itself is handled before the function returns. */
void lease_send(struct lease_core *core, struct lease_peer *peer, const uint8_t *bytes, size_t len);
/* How long to wait for a response before the first repetition. */
uint64_t lease_timeout_ms(const struct lease_core *core, const struct lease_peer *peer);

/* ---- lease_holder.c ---- */

void holder_set_demand(struct lease_core *core, uint64_t key, const struct lease_demand *demand);
void holder_on_grant(struct lease_core *core, struct lease_peer *from, const uint8_t *entry);
void holder_on_view(struct lease_core *core);
/* A restarted coordinator has no ledger; one report makes it ask for all. */
void holder_remind(struct lease_peer *coordinator);
void holder_surrender(struct lease_core *core);
void holder_run(struct lease_core *core, struct lease_peer *peer);
void holder_free(struct lease_core *core);

/* ---- lease_ledger.c ---- */

void ledger_on_report(struct lease_core *core, struct lease_peer *from, uint64_t seq,
                      const uint8_t *entry);
void ledger_on_synced(struct lease_core *core, struct lease_peer *from, uint64_t round,
                      bool is_unsure);
void ledger_on_view(struct lease_core *core);
/* Asks the member to report all its leases again. */
void ledger_begin_round(struct lease_core *core, struct lease_peer *peer);
/* Forgets everything, because another node may have coordinated the keys meanwhile. */
void ledger_reset(struct lease_core *core);
void ledger_decide_due(struct lease_core *core);
void ledger_run(struct lease_core *core, struct lease_peer *peer);

/* ---- lease_share.c ---- */

/* Sets the target of each row. Returns true if a holder that wants slots gets none. */
bool lease_share(struct lease_ledger *ledger, uint32_t limit, size_t members, uint64_t now_ms);

#endif
