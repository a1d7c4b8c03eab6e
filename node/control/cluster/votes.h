/*
 * Votes of health checks as facts: what this node says of endpoints, and what others say.
 *
 * Each node publishes its own votes, one fact for each endpoint and check that it looks at, and
 * whether it counts as an observer at all. Only changes travel. A vote that is not there is no
 * vote: its observer withdraws it when it stops looking.
 *
 * Votes vanish when their node restarts or hands a host over, which is just when another node needs
 * them. Each node therefore remembers for a minute that an endpoint was reported as down.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_VOTES_H
#define SKEIN_NODE_CONTROL_CLUSTER_VOTES_H

#include "node/control/cluster/facts.h"
#include "node/health/check.h"

enum {
    VOTE_KEY_BYTES = 8, /* big-endian */
    VOTE_WHY_MAX = 120, /* bytes with the end */
};

struct votes;

struct vote {
    enum check_vote vote;
    uint64_t since_wall_ms; /* by the observer's clock; 0: not told */
    char why[VOTE_WHY_MAX]; /* what is wrong, or "" */
    bool verdict_down;      /* the vote is not CHECK_DOWN, but the observer's verdict is */
};

/* What the cluster knows about an endpoint for which this node has no verdict. */
enum votes_hint {
    VOTES_HINT_NONE = 0,
    VOTES_HINT_UP,
    VOTES_HINT_WAS_DOWN, /* reported as down, but no trusted node has a current vote for that */
    VOTES_HINT_DOWN,
};

/* A member that may look at endpoints. */
struct observer {
    uint64_t id;
    bool degraded; /* it doubts itself: its votes do not count */
};

/* From within the core: only note it. */
struct votes_ops {
    void (*on_vote)(void *arg, uint64_t key); /* somebody else's */
    void (*on_observer)(void *arg);           /* somebody counts, or does not any more */
};

/* core and facts are borrowed for its life. */
struct votes *votes_new(struct gossip *core, const struct facts *facts);
void votes_free(struct votes *votes); /* NULL is accepted */

/* ops NULL: nobody listens any more. ops is static, arg borrowed. */
void votes_listen(struct votes *votes, const struct votes_ops *ops, void *arg);

/* From ops.fact, of FACT_HEALTH. votes: a struct votes. */
void votes_heard(void *votes, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                 const void *value, size_t value_len);

/* An all-zero vote withdraws it. RC_TOO_BIG: there are too many. */
MUST_CHECK int votes_say(struct votes *votes, uint64_t key, const struct vote *vote);
/* Whether this node counts, and whether it should look at anything. */
MUST_CHECK int votes_say_self(struct votes *votes, bool degraded, bool unfit);

/* False: there is no such vote, or none that can be read. */
bool votes_of(const struct votes *votes, uint64_t member, uint64_t key, struct vote *ret_vote);

/* Considers all members, because the probers may have just changed. O(members). */
enum votes_hint votes_hint(const struct votes *votes, uint64_t key);

/* Forgets old reports. Call it regularly; most calls do nothing. */
void votes_expire(struct votes *votes, uint64_t now_ms);

/* Whether the facts of all serving peers have arrived since the start. */
bool votes_are_complete(const struct votes *votes);

/* Alive, ready and fit members, self among them, by id; mem_free. */
struct observer *votes_observers(const struct votes *votes, size_t *ret_count);

/* This node is late or overloaded, as the failure detector has it; 0 (well) to 8. */
uint32_t votes_strain(const struct votes *votes);
uint64_t votes_self(const struct votes *votes);
/* Of a member; "?" when nobody has this id. Borrowed until the next event of the core. */
const char *votes_name(const struct votes *votes, uint64_t member);

#endif
