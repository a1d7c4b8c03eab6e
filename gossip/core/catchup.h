/*
 * Decides whether this node's configuration is current enough to serve: at a start ("caught up")
 * and afterwards ("behind").
 *
 * Every summary carries its sender's catchup_state. A node covers a member when a sync with it has
 * completed, or when their frontiers are equal.
 *
 * - A node without a configuration serves when it covers a CURRENT member. It starts a new cluster
 *   only if every join address and every known member belongs to an empty node that reports the
 *   same of its own peers. No timeout ends this wait.
 * - A node with a stored configuration serves when it covers a CURRENT member or all members. After
 *   the timeout it serves in any case, unless a live member has writes that it lacks.
 * - A serving node is behind when it has lacked the writes of ready members for CATCHUP_GRACE_MS,
 *   and these are at least half of the live nodes. The ready node with the highest revision is
 *   never behind, so this rule alone never takes all nodes out of traffic.
 *
 * Thread: the core's.
 */
#ifndef SKEIN_GOSSIP_CORE_CATCHUP_H
#define SKEIN_GOSSIP_CORE_CATCHUP_H

#include "gossip/core/gossip.h"

enum {
    CATCHUP_GRACE_MS = 10000,
    CATCHUP_SYNC_GRACE_MS = 60000, /* replaces it while a sync is transferring the missing writes */
};

/* The numbers are on the wire. A higher state is a better source of the configuration. */
enum catchup_state {
    CATCHUP_UNKNOWN = 0, /* not heard yet; on the wire: version 0.2 or older */
    CATCHUP_NEW,         /* has never caught up */
    CATCHUP_BOOTSTRAP,   /* as NEW, and all of its join addresses have answered */
    CATCHUP_BEHIND,      /* was CURRENT, and cannot obtain the writes of its peers */
    CATCHUP_STORED,      /* has a configuration that may be out of date */
    CATCHUP_CURRENT,
};

/* What the driver knows about a start. */
struct catchup_terms {
    bool join_answered; /* the driver expects no peer other than those that have answered */
    bool may_bootstrap; /* this node may start a new cluster */
    bool force;         /* after the timeout, it starts one although peers are missing */
    bool is_supplied;   /* an operator has written the configuration on this node */
    bool timed_out;
};

enum catchup_verdict {
    CATCHUP_WAIT_PEER = 0, /* no member with a current configuration has answered */
    CATCHUP_WAIT_MEMBER,   /* a known member has not answered */
    CATCHUP_WAIT_SYNC,     /* a member has writes that this node lacks */
    CATCHUP_DONE_SYNCED,
    CATCHUP_DONE_BOOTSTRAPPED,
    CATCHUP_DONE_TIMED_OUT, /* it serves the stored configuration */
};

struct catchup_result {
    enum catchup_verdict verdict;
    const struct gossip_member
        *member; /* of WAIT_MEMBER and WAIT_SYNC; valid until the next event */
};

/* Before gossip_start: NEW, STORED, or CURRENT to skip the wait. Also enables transport.h. */
void gossip_catchup_begin(struct gossip *core, enum catchup_state state);

/* Call after events until the verdict is one of DONE, which is final. */
struct catchup_result gossip_catchup_decide(struct gossip *core, const struct catchup_terms *terms,
                                            struct gossip_now now);

/* The member's last reported state, or this node's own. */
enum catchup_state gossip_catchup_state(const struct gossip_member *member);

/* Whether this node has lacked writes of the live member for longer than the grace period. */
bool gossip_lacks_writes_of(const struct gossip_member *member);

/* Whether the member's last summary showed the writes and rows that this node has now. */
bool gossip_has_same_rows(const struct gossip *core, const struct gossip_member *member);

/* Asks all live members for their summaries, at most five times a second. */
void gossip_poll_members(struct gossip *core, struct gossip_now now);

/* Whether the disk holds as much as this node had when it caught up. */
bool gossip_catchup_is_durable(const struct gossip *core);

/* The member that has the join address or has answered from it, a live one first. May be NULL. */
const struct gossip_member *gossip_join_member(const struct gossip *core, const struct addr *addr);

#endif
