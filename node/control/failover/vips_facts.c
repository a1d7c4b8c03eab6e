/*
 * What this node tells of virtual addresses: facts for the cluster, lines for the log.
 */
#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/failover/vips_int.h"
#include "node/control/ownership/ownership.h"
#include "proto/compat/vip_fact.h"
#include "proto/facts.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { PROBLEM_TOLD_MAX = 200 };

_Static_assert((int)VIPS_PROBLEM_MAX > (int)PROBLEM_TOLD_MAX, "a cut text fits");
_Static_assert(PROBLEM_TOLD_MAX + VIPS_COMMAND_TEXT_MAX + 100 <= FACT_VALUE_MAX, "a fact fits");

/* ---- facts ---- */

static void set_fact(struct vips *vips, const void *key, size_t key_len, const void *value,
                     size_t len)
{
    static struct log_limit limit;
    uint32_t left_out = 0;
    int rc =
        gossip_fact_set(vips->control->core, FACT_VIP, key, key_len, value, len, gossip_net_now());
    if (rc != RC_OK && log_limit_pass(&limit, 1, &left_out)) {
        log_error("cannot publish this node's virtual address state", "reason=\"%s\" left_out=%u",
                  rc_text(rc), left_out);
    }
}

static void publish_node(struct vips *vips)
{
    uint8_t bytes[FACT_VALUE_MAX];
    Skein__Facts__VipNodeFact fact = SKEIN__FACTS__VIP_NODE_FACT__INIT;
    fact.address = vips->address;
    fact.has_start = fact.has_port = true;
    fact.start = vips->start;
    fact.port = vips->port;
    fact.has_draining = fact.draining = vips->draining;
    fact.has_reserve = fact.reserve = vips->is_reserve;
    set_fact(vips, "", 0, bytes, skein__facts__vip_node_fact__pack(&fact, bytes));
}

static void publish_entry(struct vips *vips, const struct vip_entry *entry)
{
    uint8_t bytes[FACT_VALUE_MAX];
    uint8_t key[VIPS_FACT_KEY_BYTES];
    char problem[VIPS_PROBLEM_MAX];
    uint64_t standbys[2];
    Skein__Facts__VipFact fact = SKEIN__FACTS__VIP_FACT__INIT;
    fact.has_able = fact.able = entry->able;
    fact.has_yields = fact.yields = entry->state.yields;
    fact.has_announced = fact.announced = entry->state.is_announced;
    fact.has_gateway = entry->state.gateway != GATEWAY_FINE;
    fact.gateway = entry->state.gateway;
    fact.has_preferred = fact.preferred = entry->preferred;
    fact.has_holds = fact.holds = entry->view.holds;
    fact.has_term = entry->view.term != 0;
    fact.term = entry->view.term;
    if (entry->view.holds) {
        fact.has_since_wall_ms = true;
        fact.since_wall_ms = entry->since_wall_ms;
        memcpy(standbys, entry->view.standbys, sizeof(standbys));
        fact.standbys = standbys;
        fact.has_deaf_count = fact.has_deaf_member = entry->view.deaf.count > 0;
        fact.deaf_count = entry->view.deaf.count;
        fact.deaf_member = entry->view.deaf.member;
        fact.n_standbys = (standbys[0] != 0) + (standbys[0] != 0 && standbys[1] != 0);
    }
    fact.interface = entry->link[0] != '\0' ? unconst(entry->link) : NULL;
    (void)vips_problem_text(vips, entry, problem);
    problem[PROBLEM_TOLD_MAX] = '\0';
    fact.problem = problem[0] != '\0' ? problem : NULL;
    fact.has_unselected = fact.problem != NULL;
    fact.unselected = entry->is_unselected;
    struct vips_command_state command;
    vips_command_state(vips, entry, &command);
    fact.command = command.text[0] != '\0' ? command.text : NULL;
    fact.has_command_pending = fact.command_pending = command.is_pending;
    fact.has_gains = command.gains != 0;
    fact.gains = command.gains;
    vips_fact_key(entry->key, key);
    set_fact(vips, key, sizeof(key), bytes, skein__facts__vip_fact__pack(&fact, bytes));
}

void vips_publish(struct vips *vips)
{
    publish_node(vips);
    for (size_t i = 0; i < vips->set.count; i++) {
        publish_entry(vips, &vips->set.entries[i]);
    }
}

/* Keys of facts of ours about addresses that are no more. */
struct stale {
    const struct vips *vips;
    uint64_t *keys; /* owned */
    size_t count;
};

static bool visit_own(void *arg, uint64_t member, const void *key, size_t key_len,
                      const void *value, size_t value_len)
{
    struct stale *stale = arg;
    uint64_t of = vips_fact_key_of(key, key_len);
    (void)value;
    (void)value_len;
    if (member != stale->vips->self) {
        return false; /* own facts come first */
    }
    if (of != 0 && vips_set_find(&stale->vips->set, of) == NULL) {
        stale->keys = mem_grow(stale->keys, stale->count + 1, sizeof(*stale->keys));
        stale->keys[stale->count++] = of;
    }
    return true;
}

void vips_unpublish(struct vips *vips)
{
    uint8_t key[VIPS_FACT_KEY_BYTES];
    struct stale stale = {.vips = vips};
    gossip_each_fact(vips->control->core, FACT_VIP, visit_own, &stale);
    for (size_t i = 0; i < stale.count; i++) {
        vips_fact_key(stale.keys[i], key);
        set_fact(vips, key, sizeof(key), NULL, 0);
    }
    mem_free(stale.keys);
}

bool vips_told_read(const struct vips *vips, uint64_t key, uint64_t member,
                    struct vips_told *ret_told)
{
    uint8_t bytes[VIPS_FACT_KEY_BYTES];
    vips_fact_key(key, bytes);
    Skein__Facts__VipFact *fact = fact_unpack(vips->control->core, member, FACT_VIP, bytes,
                                              sizeof(bytes), &skein__facts__vip_fact__descriptor);
    if (fact == NULL) {
        return false;
    }
    *ret_told = (struct vips_told){
        .able = fact->able,
        .is_unselected = vip_fact_is_unselected(fact),
        .yields = fact->yields,
        .is_announced = fact->announced,
        .gateway = fact->gateway,
        .holds = fact->holds,
        .term = fact->term,
        .since_wall_ms = fact->since_wall_ms,
        .command_pending = fact->command_pending,
        .gains = fact->gains,
        .deaf = {fact->deaf_count, fact->deaf_member},
    };
    for (size_t i = 0; i < MIN(fact->n_standbys, (size_t)2); i++) {
        ret_told->standbys[i] = fact->standbys[i];
    }
    (void)snprintf(ret_told->link, sizeof(ret_told->link), "%s",
                   fact->interface != NULL ? fact->interface : "");
    (void)snprintf(ret_told->problem, sizeof(ret_told->problem), "%s",
                   fact->problem != NULL ? fact->problem : "");
    (void)snprintf(ret_told->command, sizeof(ret_told->command), "%s",
                   fact->command != NULL ? fact->command : "");
    skein__facts__vip_fact__free_unpacked(fact, NULL);
    return true;
}

/* ---- reports ---- */

const char *vips_member_name(const struct vips *vips, uint64_t id, char out[VIPS_NAME_MAX])
{
    if (id == 0) {
        return "-";
    }
    status_node_name(vips->control->core, id, out, VIPS_NAME_MAX);
    return out;
}

static void log_event(const struct vips *vips, const struct beat_event *event)
{
    static const struct {
        const char *text;
        enum log_level level;
    } words[] = {
        [CLAIM_EVENT_TAKEN] = {"virtual address taken", LOG_LEVEL_INFO},
        [CLAIM_EVENT_LOST] = {"virtual address lost to a newer claim", LOG_LEVEL_WARN},
        [CLAIM_EVENT_HANDED] = {"virtual address handed over", LOG_LEVEL_INFO},
        [CLAIM_EVENT_RELEASED] = {"virtual address released", LOG_LEVEL_WARN},
        [CLAIM_EVENT_MISSED] = {"no heartbeat from the owner of a virtual address", LOG_LEVEL_INFO},
        [CLAIM_EVENT_KEPT] = {"the owner of a virtual address is still alive", LOG_LEVEL_INFO},
        [CLAIM_EVENT_RIVAL] = {"another host claims a virtual address of this node",
                               LOG_LEVEL_WARN},
        [CLAIM_EVENT_REFUSED] = {"virtual address not taken", LOG_LEVEL_WARN},
        [CLAIM_EVENT_STALLED] = {"this node stalled while it held virtual addresses",
                                 LOG_LEVEL_WARN},
        [CLAIM_EVENT_RESETS] = {"open connections are reset by the move of a virtual address",
                                LOG_LEVEL_INFO},
    };
    const struct vip_entry *entry = vips_set_find(&vips->set, event->key);
    char ip[ADDR_TEXT_MAX] = "-";
    char other[VIPS_NAME_MAX];
    char problem[VIPS_PROBLEM_MAX] = "";
    if (event->event >= ARRAY_LEN(words) || words[event->event].text == NULL) {
        return;
    }
    if (entry == NULL && event->event == CLAIM_EVENT_RELEASED) {
        log_info(words[event->event].text,
                 "reason=\"its object was deleted or has another address or mode\"");
        return;
    }
    struct vip_entry then = entry != NULL ? *entry : (struct vip_entry){0};
    then.view.problem = event->problem;
    then.view.other = event->other;
    then.problem[0] = '\0';
    then.able = true;
    then.is_duplicate = true; /* leaves out the state of the command */
    (void)vips_problem_text(vips, &then, problem);
    if (entry != NULL) {
        addr_format_ip(&entry->addr, ip);
    }
    enum log_level level = problem[0] != '\0' ? LOG_LEVEL_WARN : words[event->event].level;
    log_write(level, words[event->event].text,
              "name=%s address=%s interface=%s term=%" PRIu64 " other=%s reason=\"%s\"",
              entry != NULL ? entry->id : "-", ip, entry != NULL ? entry->link : "-",
              entry != NULL ? entry->view.term : 0, vips_member_name(vips, event->other, other),
              problem);
}

/* The address's clients would otherwise be forwarded to the holder that has just failed. */
static void avoid_failed_holder(struct vips *vips, const struct beat_event *event)
{
    if (event->event == CLAIM_EVENT_MISSED) {
        vips->missed = event->other;
        vips->missed_ms = time_mono_ms();
    } else if (event->event == CLAIM_EVENT_TAKEN && event->other == vips->missed) {
        ownership_avoid(vips->control->ownership, vips->missed, vips->missed_ms);
    }
}

static bool view_is_news(const struct claim_view *now, const struct claim_view *before)
{
    return now->holds != before->holds || now->term != before->term ||
           now->owner != before->owner || now->problem != before->problem ||
           now->other != before->other || now->deaf.count != before->deaf.count ||
           now->deaf.member != before->deaf.member || now->standbys[0] != before->standbys[0] ||
           now->standbys[1] != before->standbys[1];
}

/* The thread can hold addresses, or not: known from its first report on. */
static void take_ability(struct vips *vips, const struct beat_report *report)
{
    char before[VIPS_PROBLEM_MAX];
    (void)snprintf(before, sizeof(before), "%s", vips->cannot);
    vips->cannot[0] = '\0';
    if (!report->can_act) {
        (void)snprintf(vips->cannot, sizeof(vips->cannot),
                       "this node cannot hold virtual addresses: %.150s", report->problem.text);
    }
    if (vips->can_known && strcmp(before, vips->cannot) == 0) {
        return;
    }
    vips->can_known = true;
    vips->objects_changed = true;
    if (!report->can_act) {
        log_error("this node cannot hold virtual addresses; it keeps serving and acts as a witness",
                  "reason=\"%s\"", report->problem.text);
    } else {
        log_info("virtual addresses", "realtime=%s locked=%s", report->realtime ? "yes" : "no",
                 report->locked ? "yes" : "no");
    }
}

static void take_gateway(struct vips *vips, struct vip_entry *entry,
                         const struct gateway_watch *watch)
{
    enum gateway_state state = watch != NULL && entry->able ? watch->state : GATEWAY_FINE;
    if (state > entry->state.gateway) {
        entry->state.cut_ms = time_mono_ms();
        log_warn("the gateway of a virtual address does not respond", "name=%s interface=%s",
                 entry->id, entry->link);
    }
    vips->facts_changed |= state != entry->state.gateway;
    entry->state.gateway = state;
    if (state != GATEWAY_FINE) {
        entry->state.evidence = state == GATEWAY_SILENT ? watch->probes : watch->pings;
    }
}

void vips_forget_reports(struct vips *vips)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        if (entry->view.holds) {
            log_warn("virtual address released", "name=%s reason=\"%s\"", entry->id, vips->cannot);
        }
        entry->view = (struct claim_view){.key = entry->view.key, .term = entry->view.term};
        entry->since_wall_ms = 0;
        entry->state.is_announced = false;
        entry->state.gateway = GATEWAY_FINE;
    }
    beat_report_free(vips->report);
    vips->report = NULL;
    vips->can_known = false;
    vips->objects_changed = vips->facts_changed = vips->world_changed = true;
    vips_commands_follow(vips);
}

void vips_take_report(struct vips *vips, struct beat_report *report)
{
    take_ability(vips, report);
    for (size_t i = 0; i < report->view_count; i++) {
        const struct claim_view *view = &report->views[i];
        struct vip_entry *entry = vips_set_find(&vips->set, view->key);
        if (entry == NULL) {
            continue;
        }
        if (view_is_news(view, &entry->view)) {
            vips->facts_changed = vips->world_changed = true;
        }
        if (view->holds || entry->view.holds) {
            entry->state.held_ms = time_mono_ms();
        }
        if (view->term != entry->view.term && entry->state.use == ADDRESS_IDLE) {
            entry->state.use = ADDRESS_USE_UNKNOWN;
        }
        if (view->holds && !entry->view.holds) {
            entry->since_wall_ms = time_wall_ms();
        }
        entry->since_wall_ms = view->holds ? entry->since_wall_ms : 0;
        entry->view = *view;
        take_gateway(vips, entry, gateway_watch_find(&report->gateways, entry->ifindex));
    }
    for (size_t i = 0; i < report->event_count; i++) {
        log_event(vips, &report->events[i]);
        avoid_failed_holder(vips, &report->events[i]);
    }
    vips_take_anycast(vips, report);
    if (vips->facts_changed) {
        vips_commands_follow(vips);
    }
    vips->events_left_out += report->events_left_out;
    vips_take_shares(vips, report);
    beat_report_free(vips->report);
    vips->report = report;
}
