/*
 * See the header.
 */
#include "node/control/cluster/votes.h"

#include "gossip/net/gossip_net.h"
#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "proto/facts.pb-c.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    DOWN_REPORT_MS = 60000, /* how long a withdrawn report is remembered */
    DOWN_REPORTS_MAX = 65536,
    EXPIRE_INTERVAL_MS = 10000,
};

/* The last report about this key said down. */
struct down_report {
    uint64_t key;
    uint64_t withdrawn_ms; /* when a member last withdrew its report; 0: one is published */
    UT_hash_handle hh;
};

struct votes {
    struct gossip *core;
    const struct facts *facts;
    uint64_t self;
    const struct votes_ops *ops;
    void *arg;
    struct down_report *reports;
    uint64_t expired_ms;
};

struct votes *votes_new(struct gossip *core, const struct facts *facts)
{
    struct votes *votes = mem_new(sizeof(*votes));
    votes->core = core;
    votes->facts = facts;
    votes->self = gossip_origin(core).node;
    return votes;
}

static void forget(struct votes *votes, struct down_report *report)
{
    HASH_DEL(votes->reports, report);
    mem_free(report);
}

void votes_free(struct votes *votes)
{
    while (votes != NULL && votes->reports != NULL) {
        forget(votes, votes->reports);
    }
    mem_free(votes);
}

void votes_listen(struct votes *votes, const struct votes_ops *ops, void *arg)
{
    votes->ops = ops;
    votes->arg = arg;
}

/* ---- hearing ---- */

/* Leaves the vote all zero if the value is empty or malformed. */
static void unpack_vote(const void *value, size_t len, struct vote *ret_vote)
{
    *ret_vote = (struct vote){0};
    Skein__Facts__HealthFact *fact =
        len > 0 ? skein__facts__health_fact__unpack(NULL, len, value) : NULL;
    if (fact == NULL) {
        return;
    }
    ret_vote->since_wall_ms = fact->has_since_wall_ms ? fact->since_wall_ms : 0;
    ret_vote->verdict_down = fact->has_verdict_down && fact->verdict_down;
    if (fact->has_vote && fact->vote == SKEIN__FACTS__HEALTH_FACT__VOTE__Up) {
        ret_vote->vote = CHECK_UP;
    } else if (fact->has_vote && fact->vote == SKEIN__FACTS__HEALTH_FACT__VOTE__Down) {
        ret_vote->vote = CHECK_DOWN;
    }
    if (fact->why != NULL) {
        (void)snprintf(ret_vote->why, sizeof(ret_vote->why), "%s", fact->why);
    }
    skein__facts__health_fact__free_unpacked(fact, NULL);
}

static bool reports_down(const struct vote *vote)
{
    return vote->vote == CHECK_DOWN || vote->verdict_down;
}

static struct down_report *find_report(const struct votes *votes, uint64_t key)
{
    struct down_report *report = NULL;
    HASH_FIND(hh, votes->reports, &key, sizeof(key), report);
    return report;
}

static void remember(struct votes *votes, uint64_t key, const struct vote *vote)
{
    struct down_report *report = find_report(votes, key);
    if (report == NULL) {
        if (reports_down(vote) && HASH_COUNT(votes->reports) < DOWN_REPORTS_MAX) {
            report = mem_new(sizeof(*report));
            report->key = key;
            HASH_ADD(hh, votes->reports, key, sizeof(report->key), report);
        }
    } else if (reports_down(vote)) {
        report->withdrawn_ms = 0;
    } else if (vote->vote == CHECK_UP) {
        forget(votes, report);
    } else {
        report->withdrawn_ms = time_mono_ms();
    }
}

void votes_heard(void *arg, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                 const void *value, size_t value_len)
{
    struct votes *votes = arg;
    if (topic != FACT_HEALTH || votes->ops == NULL) {
        return;
    }
    if (key_len == 0) {
        votes->ops->on_observer(votes->arg);
    } else if (key_len == VOTE_KEY_BYTES) {
        struct vote vote;
        unpack_vote(value, value_len, &vote);
        remember(votes, get_be64(key), &vote);
        if (member != votes->self) {
            votes->ops->on_vote(votes->arg, get_be64(key));
        }
    }
}

static void read_vote(const struct votes *votes, uint64_t member, uint64_t key,
                      struct vote *ret_vote)
{
    uint8_t bytes[VOTE_KEY_BYTES];
    const void *value = NULL;
    size_t len = 0;
    put_be64(bytes, key);
    (void)gossip_fact_find(votes->core, member, FACT_HEALTH, bytes, sizeof(bytes), &value, &len);
    unpack_vote(value, len, ret_vote);
}

bool votes_of(const struct votes *votes, uint64_t member, uint64_t key, struct vote *ret_vote)
{
    read_vote(votes, member, key, ret_vote);
    return ret_vote->vote != CHECK_UNKNOWN;
}

/* ---- saying ---- */

int votes_say(struct votes *votes, uint64_t key, const struct vote *vote)
{
    uint8_t bytes[VOTE_KEY_BYTES];
    uint8_t value[FACT_VALUE_MAX];
    size_t len = 0;
    put_be64(bytes, key);
    if (vote->vote != CHECK_UNKNOWN || vote->verdict_down) {
        Skein__Facts__HealthFact fact = SKEIN__FACTS__HEALTH_FACT__INIT;
        char why[VOTE_WHY_MAX];
        memcpy(why, vote->why, sizeof(why));
        why[sizeof(why) - 1] = '\0';
        ascii_make_printable(why); /* it comes from an endpoint and goes to other nodes */
        fact.has_verdict_down = fact.verdict_down = vote->verdict_down;
        fact.has_vote = vote->vote != CHECK_UNKNOWN;
        fact.vote = vote->vote == CHECK_UP ? SKEIN__FACTS__HEALTH_FACT__VOTE__Up
                                           : SKEIN__FACTS__HEALTH_FACT__VOTE__Down;
        fact.has_since_wall_ms = vote->since_wall_ms != 0;
        fact.since_wall_ms = vote->since_wall_ms;
        fact.why = vote->vote == CHECK_DOWN && why[0] != '\0' ? why : NULL;
        len = skein__facts__health_fact__pack(&fact, value); /* far below FACT_VALUE_MAX */
    }
    return gossip_fact_set(votes->core, FACT_HEALTH, bytes, sizeof(bytes), value, len,
                           gossip_net_now());
}

int votes_say_self(struct votes *votes, bool degraded, bool unfit)
{
    uint8_t value[16];
    size_t len = 0;
    if (degraded || unfit) {
        Skein__Facts__HealthNodeFact fact = SKEIN__FACTS__HEALTH_NODE_FACT__INIT;
        fact.has_degraded = fact.degraded = degraded;
        fact.has_unfit = fact.unfit = unfit;
        len = skein__facts__health_node_fact__pack(&fact, value);
    }
    return gossip_fact_set(votes->core, FACT_HEALTH, "", 0, value, len, gossip_net_now());
}

/* ---- observers ---- */

static void read_state(const struct votes *votes, uint64_t member, bool *ret_degraded,
                       bool *ret_unfit)
{
    *ret_degraded = *ret_unfit = false;
    Skein__Facts__HealthNodeFact *fact = fact_unpack(votes->core, member, FACT_HEALTH, "", 0,
                                                     &skein__facts__health_node_fact__descriptor);
    if (fact == NULL) {
        return;
    }
    *ret_degraded = fact->has_degraded && fact->degraded;
    *ret_unfit = fact->has_unfit && fact->unfit;
    skein__facts__health_node_fact__free_unpacked(fact, NULL);
}

static int compare_observers(const void *left, const void *right)
{
    const struct observer *a = left;
    const struct observer *b = right;
    return a->id < b->id ? -1 : a->id > b->id;
}

struct observer *votes_observers(const struct votes *votes, size_t *ret_count)
{
    size_t members = gossip_member_count(votes->core);
    struct observer *list = mem_array(members + 1, sizeof(*list));
    size_t count = 0;
    for (size_t i = 0; i < members; i++) {
        const struct gossip_member *member = gossip_member_at(votes->core, i);
        const struct node_fact *fact = facts_node(votes->facts, member->id);
        bool degraded, unfit;
        if (member->state > MEMBER_SUSPECT || fact == NULL || !fact->ready || fact->draining) {
            continue;
        }
        read_state(votes, member->id, &degraded, &unfit);
        if (!unfit) {
            list[count++] = (struct observer){.id = member->id, .degraded = degraded};
        }
    }
    if (count > 1) {
        qsort(list, count, sizeof(*list), compare_observers);
    }
    *ret_count = count;
    return list;
}

/* ---- inheritance ---- */

/* A draining member may have lost its route to the endpoints. */
static bool is_trusted(const struct votes *votes, const struct gossip_member *member)
{
    const struct node_fact *fact = facts_node(votes->facts, member->id);
    bool degraded, unfit;
    read_state(votes, member->id, &degraded, &unfit);
    return member->state <= MEMBER_SUSPECT && fact != NULL && !fact->draining && !degraded;
}

enum votes_hint votes_hint(const struct votes *votes, uint64_t key)
{
    size_t up = 0, down = 0;
    bool confirmed = false;
    for (size_t i = 1; i < gossip_member_count(votes->core); i++) {
        const struct gossip_member *member = gossip_member_at(votes->core, i);
        struct vote vote;
        read_vote(votes, member->id, key, &vote);
        if ((vote.vote != CHECK_UNKNOWN || vote.verdict_down) && is_trusted(votes, member)) {
            *(reports_down(&vote) ? &down : &up) += 1;
            confirmed = confirmed || vote.vote == CHECK_DOWN;
        }
    }
    if (up > down) {
        return VOTES_HINT_UP;
    }
    if (down > up && confirmed) {
        return VOTES_HINT_DOWN;
    }
    return down > 0 || find_report(votes, key) != NULL ? VOTES_HINT_WAS_DOWN : VOTES_HINT_NONE;
}

static bool is_reported_down(const struct votes *votes, uint64_t key)
{
    struct vote vote = {0};
    for (size_t i = 0; i < gossip_member_count(votes->core) && !reports_down(&vote); i++) {
        read_vote(votes, gossip_member_at(votes->core, i)->id, key, &vote);
    }
    return reports_down(&vote);
}

void votes_expire(struct votes *votes, uint64_t now_ms)
{
    if (now_ms - votes->expired_ms < EXPIRE_INTERVAL_MS) {
        return;
    }
    votes->expired_ms = now_ms;
    struct down_report *report, *next;
    HASH_ITER (hh, votes->reports, report, next) {
        if (report->withdrawn_ms == 0 || now_ms < report->withdrawn_ms + DOWN_REPORT_MS) {
            continue;
        }
        if (is_reported_down(votes, report->key)) {
            report->withdrawn_ms = 0;
        } else {
            forget(votes, report);
        }
    }
}

bool votes_are_complete(const struct votes *votes)
{
    for (size_t i = 1; i < gossip_member_count(votes->core); i++) {
        const struct gossip_member *member = gossip_member_at(votes->core, i);
        if (member->ready && member->state == MEMBER_ALIVE &&
            (!gossip_has_peer_facts(votes->core) || facts_node(votes->facts, member->id) == NULL)) {
            return false;
        }
    }
    return true;
}

/* ---- this node ---- */

uint32_t votes_strain(const struct votes *votes)
{
    return gossip_local_health(votes->core);
}

uint64_t votes_self(const struct votes *votes)
{
    return votes->self;
}

const char *votes_name(const struct votes *votes, uint64_t member)
{
    const struct gossip_member *found = member_with_id(votes->core, member);
    return found != NULL ? found->name : "?";
}
