/*
 * Members.
 */
#include "node/app/node.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/confinement/confinement.h"
#include "node/control/failover/drain.h"
#include "node/control/status/status.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CLOCK_FLAG_MS = 500, /* an early sign, far below the core's limit */
    SERIES_MAX = 100,    /* members with metrics of their own */
};

static uint64_t revision_max(const struct gossip *core)
{
    uint64_t highest = gossip_revision(core);
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state == MEMBER_ALIVE) {
            highest = MAX(highest, member->revision);
        }
    }
    return highest;
}

static void fill_self(const struct gossip *core, struct admin_member *member)
{
    member->heard_ms_ago = 0;
    member->in_step = gossip_catchup_state(gossip_member_at(core, 0)) == CATCHUP_CURRENT;
    member->revision = gossip_revision(core);
    member->clock_flagged = llabs(gossip_clock_offset_ms(core)) > CLOCK_FLAG_MS;
}

static void fill_heard(const struct gossip *core, const struct gossip_member *from,
                       struct admin_member *member)
{
    uint64_t now_ms = time_mono_ms();
    member->clock_flagged = llabs(from->clock_offset_ms) > CLOCK_FLAG_MS;
    if (from->heard_ms == 0) {
        return;
    }
    member->heard_ms_ago = now_ms - from->heard_ms;
    member->in_step = gossip_has_same_rows(core, from);
    if (from->frontier_hash != gossip_frontier_hash(core) && from->in_step_ms != 0) {
        member->lag_ms = now_ms - from->in_step_ms;
    }
}

static void fill_condition(const struct gossip *core, uint64_t id, struct admin_member *member)
{
    struct condition condition;
    if (!condition_of(core, id, &condition)) {
        return;
    }
    member->local_health = (int)MIN(condition.local_health, 8U);
    member->disk = condition.disk;
    (void)snprintf(member->reason, sizeof(member->reason), "%s", condition.fitness.reason);
    member->disk_since_wall_ms = condition.since_wall_ms;
    (void)snprintf(member->disk_reason, sizeof(member->disk_reason), "%s", condition.reason);
}

static void fill_member(const struct node *node, const struct gossip_member *from, uint64_t highest,
                        struct admin_member *ret_member)
{
    const struct gossip *core = node->control.core;
    *ret_member = (struct admin_member){
        .state = status_member_state(from->state),
        .is_self = from->is_self,
        .ready = from->ready,
        .drained = drain_is_wanted(&node->drain, from),
        .revision = from->revision,
        .clock_offset_ms = from->clock_offset_ms,
        .rtt_us = from->rtt_us,
        .syncs = from->syncs,
        .heard_ms_ago = UINT64_MAX,
        .local_health = -1,
    };
    const struct owner_member *owner =
        node->control.ownership != NULL
            ? owner_view_find(ownership_view(node->control.ownership), from->id)
            : NULL;
    if (owner != NULL && owner->zone != NULL) {
        (void)snprintf(ret_member->zone, sizeof(ret_member->zone), "%s", owner->zone);
    }
    if (owner != NULL && owner->has_labels) {
        ret_member->labels = owner->labels;
        ret_member->label_count = owner->label_count;
    }
    status_member_id(from->id, ret_member->id);
    (void)snprintf(ret_member->name, sizeof(ret_member->name), "%s", from->name);
    (void)snprintf(ret_member->version, sizeof(ret_member->version), "%s", from->version);
    addr_format(&from->addr, ret_member->address);
    gossip_net_traffic(node->control.net, from->id, &ret_member->bytes_in, &ret_member->bytes_out);
    fill_condition(core, from->id, ret_member);
    confinement_of(core, from->id, &ret_member->confinement);
    if (from->is_self) {
        fill_self(core, ret_member);
    } else {
        fill_heard(core, from, ret_member);
    }
    ret_member->lag = highest > ret_member->revision ? highest - ret_member->revision : 0;
}

size_t members_list(void *ctx, struct admin_member *ret_members, size_t cap)
{
    const struct node *node = ctx;
    const struct gossip *core = node->control.core;
    uint64_t highest = revision_max(core);
    size_t count = gossip_member_count(core);
    for (size_t i = 0; i < MIN(count, cap); i++) {
        fill_member(node, gossip_member_at(core, i), highest, &ret_members[i]);
    }
    return count;
}

int members_drain_check(void *ctx, const char *member, bool drain, char ret_object[ADMIN_NAME_MAX],
                        struct err_info *err)
{
    const struct node *node = ctx;
    return drain_check(&node->drain, member, drain, ret_object, err);
}

/* ---- changes ---- */

/* What was told of a member. */
struct member_seen {
    char id[MEMBER_ID_TEXT_MAX];
    char name[ADMIN_NAME_MAX];
    uint64_t hash;
    struct member_history history;
};

struct member_history *members_history(struct node *node, size_t idx)
{
    char id[MEMBER_ID_TEXT_MAX];
    status_member_id(gossip_member_at(node->control.core, idx)->id, id);
    bool is_seen = idx < node->members_seen_count && strcmp(node->members_seen[idx].id, id) == 0;
    return is_seen ? &node->members_seen[idx].history : NULL;
}

/* Of all that is states; measurements change all the time. */
static uint64_t hash_states(const struct admin_member *member)
{
    char text[512];
    int len = snprintf(text, sizeof(text), "%s %s %s %s %d %d %d %s", member->name, member->state,
                       member->address, member->version, member->ready, member->drained,
                       member->clock_flagged, member->disk != NULL ? member->disk : "");
    return hash_sip64(0, 0, text, (size_t)len); /* fits */
}

static void tell(struct node *node, const struct member_seen *seen, bool forgotten)
{
    admin_notify_member(node->control.admin, seen->id, seen->name, forgotten,
                        ++node->control.change_count);
}

/* Both lists begin with this node; the others are in order of their ids. */
void members_turn(struct node *node)
{
    const struct gossip *core = node->control.core;
    size_t count = gossip_member_count(core);
    struct member_seen *before = node->members_seen;
    struct member_seen *seen = mem_array(count, sizeof(*seen));
    size_t at = 0;
    for (size_t i = 0; i < count; i++) {
        struct admin_member member;
        fill_member(node, gossip_member_at(core, i), 0, &member);
        seen[i].hash = hash_states(&member);
        memcpy(seen[i].id, member.id, sizeof(seen[i].id));
        memcpy(seen[i].name, member.name, sizeof(seen[i].name));
        while (i > 0 && at < node->members_seen_count && strcmp(before[at].id, member.id) < 0) {
            tell(node, &before[at++], true);
        }
        bool known = at < node->members_seen_count && strcmp(before[at].id, member.id) == 0;
        if (before != NULL && (!known || before[at].hash != seen[i].hash)) {
            tell(node, &seen[i], false);
        }
        seen[i].history = known ? before[at].history : (struct member_history){0};
        at += known;
    }
    while (at < node->members_seen_count) {
        tell(node, &before[at++], true);
    }
    mem_free(before);
    node->members_seen = seen;
    node->members_seen_count = count;
    node->members_touched = false;
}

/* ---- metrics ---- */

static double state_of(const struct admin_member *member)
{
    return strcmp(member->state, "alive") == 0;
}

static double rtt_of(const struct admin_member *member)
{
    return member->rtt_us / 1e6;
}

static double lag_of(const struct admin_member *member)
{
    return (double)member->lag;
}

static double lag_time_of(const struct admin_member *member)
{
    return (double)member->lag_ms / 1e3;
}

static double in_of(const struct admin_member *member)
{
    return (double)member->bytes_in;
}

static double out_of(const struct admin_member *member)
{
    return (double)member->bytes_out;
}

static double syncs_of(const struct admin_member *member)
{
    return member->syncs;
}

static double clock_of(const struct admin_member *member)
{
    return (double)member->clock_offset_ms / 1e3;
}

static double health_of(const struct admin_member *member)
{
    return MAX(member->local_health, 0);
}

static double disk_of(const struct admin_member *member)
{
    return member->disk == NULL || strcmp(member->disk, "Ok") == 0;
}

static const struct series {
    const char *name;
    const char *type;
    const char *help;
    double (*value)(const struct admin_member *member);
} series[] = {
    {"skein_member_alive", "gauge", "1 if this node considers the member alive.", state_of},
    {"skein_member_round_trip_seconds", "gauge",
     "Smoothed round-trip time of probes to the member.", rtt_of},
    {"skein_member_lag_writes", "gauge", "Writes that the member has not received.", lag_of},
    {"skein_member_lag_seconds", "gauge", "Time for which the member has been behind this node.",
     lag_time_of},
    {"skein_member_received_bytes_total", "counter", "Gossip bytes received from the member.",
     in_of},
    {"skein_member_sent_bytes_total", "counter", "Gossip bytes sent to the member.", out_of},
    {"skein_member_syncs_total", "counter", "Full synchronizations with the member.", syncs_of},
    {"skein_member_clock_offset_seconds", "gauge", "The member's clock minus this node's clock.",
     clock_of},
    {"skein_member_local_health", "gauge",
     "The member's failure detector score, from 0 (healthy) to 8.", health_of},
    {"skein_member_writable", "gauge", "1 if the member's disk is writable.", disk_of},
};

/* Names come from other nodes: nothing but what node.name may have gets into a label. */
static void plain_name(char *name)
{
    for (; *name != '\0'; name++) {
        bool plain = isalnum((unsigned char)*name) || strchr(".-_", *name) != NULL;
        *name = plain ? *name : '?';
    }
}

void members_metrics(struct node *node, struct buf *out)
{
    struct admin_member *members = mem_array(SERIES_MAX + 1, sizeof(*members));
    size_t count = MIN(members_list(node, members, SERIES_MAX + 1), (size_t)SERIES_MAX + 1);
    for (size_t i = 0; i < count; i++) {
        plain_name(members[i].name);
    }
    for (size_t i = 0; i < ARRAY_LEN(series); i++) {
        text_family(out, series[i].name, series[i].type, series[i].help);
        for (size_t at = 1; at < count; at++) { /* the first is this node */
            /* The id too: a node that came back without its disk stands beside its former self. */
            text_sample_real(out, series[i].name,
                             TEXT_LABELS("member", members[at].name, "id", members[at].id),
                             series[i].value(&members[at]));
        }
    }
    mem_free(members);
    cluster_warnings_metrics(node, out);
}
