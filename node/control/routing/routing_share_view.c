/*
 * What people are told of shared checks: who said what, and whether it is enough.
 */
#include "node/control/routing/routing_share.h"

#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/routing/routing_int.h"

#include <stdio.h>
#include <string.h>

/* ---- one observer of one address ---- */

static enum proxy_health health_of(enum check_vote vote)
{
    static const enum proxy_health map[] = {
        [CHECK_UNKNOWN] = PROXY_HEALTH_UNKNOWN,
        [CHECK_UP] = PROXY_HEALTH_UP,
        [CHECK_DOWN] = PROXY_HEALTH_DOWN,
    };
    return map[vote];
}

/* This node itself: what it sees, and whether others are told. */
static void own_observer(const struct share *share, const struct watched *watched,
                         struct routing_observer *observer)
{
    struct prober_view view = {.why = ""};
    struct routing_health *health = &observer->health;
    if (watched->target != NULL) {
        prober_view(watched->target, &view);
    }
    if (view.observed_ms == 0) {
        (void)snprintf(health->message, sizeof(health->message), "has not probed yet");
        return;
    }
    health->health = health_of(view.vote);
    health->since_wall_ms = view.since_wall_ms;
    bool withheld =
        view.vote == CHECK_DOWN && watched->share.is_checker && watched->share.said != CHECK_DOWN;
    (void)snprintf(health->message, sizeof(health->message), "%s%s", view.why,
                   withheld ? " (not reported yet: other endpoints may fail as well)" : "");
    observer->degraded = share->is_degraded;
}

static void observer_of(const struct share *share, const struct watched *watched, uint64_t id,
                        struct routing_observer *observer)
{
    struct vote vote;
    *observer = (struct routing_observer){.name = votes_name(share->votes, id)};
    if (id == share->self) {
        own_observer(share, watched, observer);
        return;
    }
    const struct observer *state = share_observer(share, id);
    observer->degraded = state != NULL && state->degraded;
    if (state == NULL) {
        (void)snprintf(observer->health.message, sizeof(observer->health.message), "is not there");
    } else if (!votes_of(share->votes, id, watched->share.key, &vote)) {
        (void)snprintf(observer->health.message, sizeof(observer->health.message),
                       "has not reported yet");
    } else {
        observer->health.health = health_of(vote.vote);
        observer->health.since_wall_ms = vote.since_wall_ms;
        (void)snprintf(observer->health.message, sizeof(observer->health.message), "%s", vote.why);
    }
}

/* The checkers, and this node when it looks although it is none. */
static size_t observer_ids(const struct share *share, const struct watched *watched,
                           uint64_t ids[QUORUM_CHECKERS_MAX + 1])
{
    size_t count = share_checkers(watched, ids);
    if (watched->share.helps) {
        ids[count++] = share->self;
    }
    return count;
}

bool routing_endpoint_observer(const struct routing *routing, const char *id, size_t idx,
                               struct addr *ret_addr, struct routing_observer *ret_observer)
{
    struct endpoint_node *node = NULL;
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    node = endpoint_find(routing, id);
    if (node == NULL || routing->share == NULL) {
        return false;
    }
    size_t count = node_addresses(node, addrs);
    for (size_t i = 0; i < count; i++) {
        const struct watched *watched = pool_find_watched(node->pool, &addrs[i]);
        if (watched == NULL || !watched->share.is_shared) {
            continue;
        }
        uint64_t ids[QUORUM_CHECKERS_MAX + 1];
        size_t observers = observer_ids(routing->share, watched, ids);
        if (idx < observers) {
            *ret_addr = addrs[i].ip;
            observer_of(routing->share, watched, ids[idx], ret_observer);
            return true;
        }
        idx -= observers;
    }
    return false;
}

/* ---- a verdict ---- */

/* Who says down, and why. */
static void down_reason(const struct share *share, const struct watched *watched, char *out,
                        size_t size)
{
    uint64_t ids[QUORUM_CHECKERS_MAX + 1];
    size_t count = observer_ids(share, watched, ids);
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        struct routing_observer one;
        observer_of(share, watched, ids[i], &one);
        if (one.health.health == PROXY_HEALTH_DOWN && len < size) {
            int wrote = snprintf(out + len, size - len, "%s%s: %s", len > 0 ? "; " : "", one.name,
                                 one.health.message);
            len += wrote > 0 ? (size_t)wrote : 0;
        }
    }
}

void share_reason(const struct watched *watched, char *out, size_t size)
{
    const struct share *share = watched->pool->routing->share;
    struct quorum_votes votes;
    out[0] = '\0';
    share_count(watched, time_mono_ms(), &votes);
    if (watched->share.kept) {
        (void)snprintf(out, size,
                       "down by the votes of %zu nodes; in use here because requests succeed",
                       votes.down);
    } else if (watched->told == PROXY_HEALTH_DOWN || votes.down > 0) {
        down_reason(share, watched, out, size);
        if (out[0] == '\0' && watched->told == PROXY_HEALTH_DOWN) {
            (void)snprintf(out, size, "inherited; no prober has reported a failure since");
        }
    } else if (quorum_lacks(&votes)) {
        (void)snprintf(out, size, "%zu of %zu checkers can vote, %zu are needed for a change",
                       votes.up + votes.down, votes.expected, quorum_of(votes.expected));
    } else if (watched->told == PROXY_HEALTH_UNKNOWN) {
        (void)snprintf(out, size, "not checked yet");
    }
}

void share_pool_view(const struct pool *pool, size_t *ret_lacking, size_t *ret_degraded)
{
    const struct share *share = pool->routing->share;
    *ret_lacking = *ret_degraded = 0;
    if (share == NULL || pool->extra->share.place == NULL) {
        return;
    }
    const struct watched *watched;
    for (watched = pool->extra->watched; watched != NULL; watched = watched->hh.next) {
        *ret_lacking += watched->share.is_shared && watched->share.quorum.lacking_ms != 0;
    }
    for (size_t i = 0; i<share->observer_count && * ret_lacking> 0; i++) {
        *ret_degraded += share->observers[i].degraded;
    }
}

/* ---- what is counted ---- */

void share_metrics(const struct share *share, struct buf *out)
{
    if (share == NULL) {
        return;
    }
    size_t degraded = 0;
    for (size_t i = 0; i < share->observer_count; i++) {
        degraded += share->observers[i].degraded;
    }
    text_family(out, "skein_health_observers", "gauge",
                "Nodes that share health checks; degraded nodes suspect that they are isolated.");
    text_sample(out, "skein_health_observers", TEXT_LABELS("state", "trusted"),
                share->observer_count - degraded);
    text_sample(out, "skein_health_observers", TEXT_LABELS("state", "degraded"), degraded);
    text_gauge(out, "skein_health_degraded",
               "1 while this node's votes are ignored because most of its probes failed together.",
               share->is_degraded);
    text_gauge(out, "skein_health_unfit",
               "1 while this node leaves health checks to others because its probes run late.",
               share->unfit);
    text_counter(out, "skein_health_degraded_total", "Times that skein_health_degraded became 1.",
                 share->doubt.times);
    text_gauge(out, "skein_health_lacking",
               "Addresses that keep their health state because too few trusted nodes probe them.",
               share->lacking);
    text_gauge(out, "skein_health_alarm",
               "1 while degraded nodes leave addresses with too few trusted health checkers.",
               share->alarm);
    text_counter(out, "skein_health_votes_total", "Health votes that this node published.",
                 share->said_total);
    text_counter(out, "skein_health_kept_total",
                 "Addresses kept in use against other nodes' votes because requests succeeded.",
                 share->kept_total);
}
