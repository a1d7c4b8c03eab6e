/*
 * Virtual addresses between objects, facts and the beat thread: life and turns. See the header.
 *
 * Invariants: the thread starts with the first object, and ends with the node or its keeper; a
 * world is posted at most twenty times a second, and once a second when nothing changed; what the
 * thread decided is only read here.
 */
#include "node/control/failover/vips.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/failover/leftovers.h"
#include "node/control/failover/recovery.h"
#include "node/control/failover/rule_support.h"
#include "node/control/failover/vips_int.h"
#include "node/control/module/module.h"
#include "node/control/status/status.h"
#include "node/keeper/link/keeper_link.h"
#include "node/vip/steering/address_use.h"
#include "proto/selector.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <utlist.h>

enum {
    WORLD_MS = 50, /* between two worlds */
    SHARE = 20, /* looking takes at most this part of the control thread's time: one in so many */
    WORLD_IDLE_MS = 1000,
    LINKS_MS = 5000, /* links and subnets of this machine are looked at again */
    THREAD_AGAIN_MS = 10000,
    THREAD_SILENT_MS = 3000,
    MOVE_WAIT_MS = 3000,
    USE_MS = 1000,   /* between queries for the connections of an address */
    USE_SHARE = 200, /* as SHARE */
    USE_BATCH_MS = 5,
};

static void on_wake(uv_async_t *handle)
{
    struct vips *vips = handle->data;
    struct beat_report *report = vips->thread != NULL ? beat_link_take(vips->thread) : NULL;
    if (report != NULL) {
        leftovers_record(vips->leftovers, &report->footprint);
        vips_take_report(vips, report);
    }
}

/* Waiting for a processor or a kernel lock is no cost, or SHARE would multiply every stall. */
static uint64_t thread_cpu_ms(void)
{
    struct timespec used = {0};
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used); /* cannot fail */
    return (uint64_t)used.tv_sec * 1000 + (uint64_t)used.tv_nsec / 1000000;
}

static void wake_mt(void *ctx)
{
    struct vips *vips = ctx;
    (void)uv_async_send(&vips->wake); /* cannot fail while the handle is open */
}

static void vips_touch(void *self)
{
    struct vips *vips = self;
    vips->world_changed = true;
}

static void vips_heard(void *arg, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                       const void *value, size_t value_len)
{
    (void)member; /* all are read anew with the next world */
    (void)topic;
    (void)key;
    (void)key_len;
    (void)value;
    (void)value_len;
    vips_touch(arg);
}

static int vips_new(struct control *control, struct err_info *err UNUSED)
{
    struct vips *vips = mem_new(sizeof(*vips));
    vips->control = control;
    vips->fd = -1;
    vips->self = gossip_member_at(control->core, 0)->id;
    vips->objects_changed = true;
    vips->leftovers = leftovers_new(control);
    vips->rule_support = rule_support_new(control);
    (void)uv_async_init(&control->loop, &vips->wake, on_wake); /* fails without descriptors only */
    vips->wake.data = vips;
    uv_unref((uv_handle_t *)&vips->wake);
    (void)uv_timer_init(&control->loop, &vips->timer); /* cannot fail */
    control->vips = vips;
    return RC_OK;
}

static void vips_use_keys(void *self, const struct key_ring *ring)
{
    struct vips *vips = self;
    beat_keys_free(vips->keys);
    vips->keys = beat_keys_new(ring);
    if (vips->thread != NULL) {
        beat_link_keys(vips->thread, vips->keys);
    }
}

static void end_move(struct vips *vips, struct vips_move *move, int rc, const char *text)
{
    DL_DELETE(vips->moves, move);
    move->done(move->arg, rc, gossip_revision(vips->control->core), text);
    mem_free(move);
}

static void vips_stop(void *self)
{
    struct vips *vips = self;
    beat_link_stop(vips->thread);
    vips->thread = NULL;
    if (vips->fd >= 0) {
        (void)close(vips->fd);
    }
    while (vips->moves != NULL) {
        end_move(vips, vips->moves, RC_CLOSED, "this node is stopping");
    }
    vips_commands_stop(vips);
    uv_close((uv_handle_t *)&vips->timer, NULL);
    uv_close((uv_handle_t *)&vips->wake, NULL);
}

static void vips_free(void *self)
{
    struct vips *vips = self;
    beat_legacy_free(vips->legacy);
    vips_set_deinit(&vips->set);
    vips_memory_deinit(&vips->memory);
    beat_report_free(vips->report);
    beat_keys_free(vips->keys);
    mem_free(vips->risk);
    mem_free(vips->samples);
    recovery_free(vips->recovery);
    leftovers_free(vips->leftovers);
    rule_support_free(vips->rule_support);
    mem_free(vips);
}

/* ---- the thread ---- */

void vips_advertise(struct vips *vips, const struct addr *bound)
{
    struct addr told = addr_is_any(bound) ? vips->control->resolved->cluster_advertise : *bound;
    addr_set_port(&told, addr_port(bound));
    (void)addr_format(&told, vips->address);
}

static int open_socket(struct vips *vips, struct err_info *err)
{
    struct addr bound;
    int rc = beat_socket_open(&vips->control->resolved->cluster_beat, &vips->fd, &bound, err);
    if (rc == RC_OK) {
        vips_advertise(vips, &bound);
    }
    return rc;
}

void vips_attach(struct vips *vips, uint16_t port, const struct open_sockets *sockets)
{
    vips->sockets = sockets;
    vips->attached = !vips->control->settings->isolated;
    vips->port = port;
}

/* The guard has removed the addresses, unless it died too. The next thread begins as after a start
 * of the node. */
static void lose_thread(struct vips *vips, const char *reason)
{
    beat_link_stop(vips->thread);
    vips->thread = NULL;
    if (vips->legacy != NULL) {
        steer_end_all(&vips->legacy->steers);
    }
    beat_legacy_free(vips->legacy);
    vips->legacy = NULL;
    (void)snprintf(vips->cannot, sizeof(vips->cannot), "%s", reason);
    log_error("virtual addresses cannot be served by this node", "reason=\"%s\"", reason);
    vips_forget_reports(vips);
    leftovers_search_again(vips->leftovers);
}

static void start_thread(struct vips *vips)
{
    struct err_info err = {0};
    uint64_t now_ms = time_mono_ms();
    uint64_t replacements = keeper_status().replacements;
    if (vips->thread_tried_ms != 0 && now_ms - vips->thread_tried_ms < THREAD_AGAIN_MS &&
        replacements == vips->keeper_replacements) {
        return;
    }
    vips->thread_tried_ms = now_ms;
    vips->keeper_replacements = replacements;
    int rc = vips->fd >= 0 ? RC_OK : open_socket(vips, &err);
    if (rc == RC_OK) {
        vips->start = vips->legacy != NULL ? vips->start : rng_secret_u64() | 1;
        const struct beat_link_config config = {
            .is = {.self = vips->self,
                   .start = vips->start,
                   .seed = rng_secret_u64(),
                   .port = vips->port},
            .fd = vips->fd,
            .legacy = vips->legacy,
            .keys = vips->keys,
            .wake_mt = wake_mt,
            .ctx = vips,
        };
        rc = beat_link_start(&config, &vips->thread, &err);
    }
    if (rc != RC_OK) {
        lose_thread(vips, err.text);
        return;
    }
    vips->cannot[0] = '\0';
    vips->facts_changed = true;
    if (vips->draining) {
        beat_link_drain(vips->thread, true);
    }
    log_info("beats", "address=%s", vips->address);
}

/* ---- objects ---- */

static int find_link(const struct addr *address, const char *name, char ret_name[17],
                     int *ret_ifindex, struct err_info *err)
{
    struct vip_link link;
    int rc = vip_link_find(address, name, &link, err);
    if (rc == RC_OK) {
        (void)snprintf(ret_name, 17, "%s", link.name);
        *ret_ifindex = link.ifindex;
    }
    return rc;
}

static int find_default_link(const struct addr *address, char ret_name[17], int *ret_ifindex,
                             struct err_info *err)
{
    struct vip_link link;
    int rc = vip_link_find_default(address, &link, err);
    if (rc == RC_OK) {
        (void)snprintf(ret_name, 17, "%s", link.name);
        *ret_ifindex = link.ifindex;
    }
    return rc;
}

/* Labels in force: those of the Node object over those of the settings. The array is the caller's,
 * the pairs are borrowed. */
static Skein__Pair **own_labels(struct vips *vips, Skein__Pair **settings, size_t settings_count,
                                size_t *ret_count)
{
    const struct object *object = objects_find(vips->control->objects, kind_by_name("Node"),
                                               vips->control->settings->node_name);
    const Skein__NodeSpec *spec =
        object != NULL ? (const Skein__NodeSpec *)(const void *)object->message->spec : NULL;
    size_t over = spec != NULL ? spec->n_labels : 0;
    Skein__Pair **labels = mem_array(settings_count + over + 1, sizeof(Skein__Pair *));
    size_t count = 0;
    for (size_t i = 0; i < over; i++) {
        labels[count++] = spec->labels[i];
    }
    for (size_t i = 0; i < settings_count; i++) {
        if (labels_find(labels, over, settings[i]->key) == NULL) {
            labels[count++] = settings[i];
        }
    }
    *ret_count = count;
    return labels;
}

/* The keeper would refuse these. To the other nodes, they look like those of a selector. */
static void exclude_forbidden(struct vips *vips)
{
    const struct address_policy policy =
        settings_address_policy(vips->control->settings, vips->control->resolved);
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        struct err_info err;
        if (entry->able && (address_policy_check(&policy, &entry->addr, &err) != RC_OK ||
                            address_policy_check_interface(&policy, entry->link, &err) != RC_OK)) {
            (void)snprintf(entry->problem, sizeof(entry->problem), "%s", err.text);
            entry->able = false;
            entry->is_unselected = true;
        }
    }
}

static void build_set(struct vips *vips)
{
    Skein__Pair **settings = NULL;
    size_t settings_count = 0;
    size_t count = 0;
    struct vips_set before = vips->set;
    uint64_t began_ms = thread_cpu_ms();
    vips->set_ms = time_mono_ms();
    if (labels_parse(vips->control->settings->node_labels, &settings, &settings_count, NULL) !=
        RC_OK) {
        settings_count = 0; /* refused at start; none, then */
    }
    Skein__Pair **labels = own_labels(vips, settings, settings_count, &count);
    const struct vips_self self = {
        .labels = labels,
        .label_count = count,
        .cannot = vips->control->settings->isolated ? "this node is isolated"
                  : vips->cannot[0] != '\0'         ? vips->cannot
                  : !vips->can_known                ? "this node has not begun to serve yet"
                                                    : NULL,
        .link_find = find_link,
        .default_link_find = find_default_link,
        .now_ms = vips->set_ms,
    };
    struct vips_set now;
    vips_set_build(&now, vips->control->objects, &self, &before);
    vips->set = now;
    vips_exclude_reserved(vips);
    exclude_forbidden(vips);
    rule_support_check(vips->rule_support);
    vips_unpublish(vips);
    vips_commands_follow(vips);
    mem_free(labels);
    labels_free(settings, settings_count);
    vips->objects_changed = false;
    vips->set_cost_ms = thread_cpu_ms() - began_ms;
    vips->facts_changed = vips->world_changed = true;
}

static void vips_object_changed(void *self, const struct objects_change *change)
{
    struct vips *vips = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    static const char *const names[] = {"VirtualAddress", "Shard", "Node"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        vips->objects_changed = vips->objects_changed || strcmp(object->kind->name, names[i]) == 0;
    }
}

/* ---- turns ---- */

static uint64_t world_due_ms(const struct vips *vips)
{
    uint64_t earliest_ms = vips->world_ms + MAX((uint64_t)WORLD_MS, SHARE * vips->world_cost_ms);
    uint64_t due_ms = vips->world_changed ? 0 : vips->world_ms + WORLD_IDLE_MS;
    if (vips->withdraw_ms > vips->world_ms) {
        due_ms = MIN(due_ms, vips->withdraw_ms);
    }
    return MAX(due_ms, earliest_ms);
}

/* Whether the address's connections matter, for forwarding or rebalancing. */
static bool needs_query(const struct vips *vips, const struct vip_entry *entry, uint64_t now_ms)
{
    const struct vip_entry_state *state = &entry->state;
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    if (!entry->view.holds && state->held_ms != 0 && now_ms < state->held_ms + BEAT_QUIET_MS) {
        return true;
    }
    if (view != NULL) {
        return (!entry->is_shared && !entry->view.holds) || view->is_stale ||
               vips_keeps_other_buckets(vips, view);
    }
    return entry->view.holds ? vips->set.count > 1 : state->use != ADDRESS_IDLE;
}

/* Finds the buckets that have TCP connections or UDP flows here. */
static int query_buckets(const struct addr *address, const struct steer_spread *spread,
                         bool ret_used[STEER_BUCKETS + 1])
{
    int rc = address_use_buckets(address, spread, ret_used);
    if (rc != RC_OK || spread->port_count == 0) {
        return rc;
    }
    const struct keeper_request request = {.type = KEEPER_FLOWS, .address = *address};
    struct keeper_response response;
    rc = keeper_call(&request, -1, &response);
    for (size_t i = 0; rc == RC_OK && i <= STEER_BUCKETS; i++) {
        ret_used[i] |= response.flows[i];
    }
    return rc;
}

static void query_address(const struct vips *vips, struct vip_entry *entry, uint64_t now_ms)
{
    static const struct steer_spread no_ports;
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    const struct steer_spread *spread = view != NULL ? &view->table.spread : &no_ports;
    struct vip_entry_state *state = &entry->state;
    bool used[STEER_BUCKETS + 1];
    state->use_due_ms = now_ms + USE_MS;
    if (query_buckets(&entry->addr, spread, used) != RC_OK) {
        /* A failed query must not end connections. */
        state->use = state->use == ADDRESS_IDLE ? ADDRESS_USE_UNKNOWN : state->use;
        return;
    }
    state->scan = (struct share_scan){.began_ms = now_ms, .ports = share_ports_digest(spread)};
    state->use = ADDRESS_IDLE;
    for (size_t bucket = 0; bucket < ARRAY_LEN(used); bucket++) {
        if (used[bucket]) {
            bucket_set_add(&state->scan.used, bucket);
            state->use = ADDRESS_CONNECTED;
        }
    }
}

static struct vip_entry *next_to_query(const struct vips *vips, uint64_t now_ms)
{
    struct vip_entry *next = NULL;
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        const struct vip_entry_state *state = &entry->state;
        if (state->use_due_ms <= now_ms && !entry->anycast && needs_query(vips, entry, now_ms) &&
            (next == NULL || state->use_due_ms < next->state.use_due_ms)) {
            next = entry;
        }
    }
    return next;
}

static void query_connections(struct vips *vips, uint64_t now_ms)
{
    if (now_ms < vips->use_due_ms) {
        return;
    }
    struct vip_entry *entry;
    uint64_t began_ms = thread_cpu_ms();
    while (thread_cpu_ms() < began_ms + USE_BATCH_MS &&
           (entry = next_to_query(vips, now_ms)) != NULL) {
        query_address(vips, entry, now_ms);
    }
    vips->use_due_ms = now_ms + MIN(USE_SHARE * (thread_cpu_ms() - began_ms), (uint64_t)LINKS_MS);
}

static void post_world(struct vips *vips, bool serving, uint64_t now_ms)
{
    if (now_ms < world_due_ms(vips)) {
        return;
    }
    uint64_t began_ms = thread_cpu_ms();
    if (vips->world_changed) {
        vips_follow_holders(vips);
        vips_commands_follow(vips);
    }
    bool ready = serving && !vips->draining;
    vips->world_ms = now_ms;
    vips->world_changed = false;
    struct beat_world *world =
        vips_world_new(vips->control->core, &vips->set, ready, &vips->memory, now_ms);
    recovery_withhold(vips, world);
    vips_add_offers(vips, world, now_ms);
    vips_add_anycast(vips, world, now_ms);
    vips->world_cost_ms = thread_cpu_ms() - began_ms;
    vips_add_evidence(vips, world, now_ms); /* it has its own interval */
    beat_link_world(vips->thread, world);
    beat_world_free(world);
    query_connections(vips, time_mono_ms());
}

static void start_timer(struct vips *vips, uint64_t now_ms)
{
    uint64_t due_ms = MIN(world_due_ms(vips), vips->jobs != NULL ? vips->jobs_due_ms : UINT64_MAX);
    (void)uv_timer_start(&vips->timer, control_on_wakeup, MAX(due_ms, now_ms + 1) - now_ms, 0);
}

/* Whoever asked for a move is told how it went. */
static void follow_moves(struct vips *vips, uint64_t now_ms)
{
    struct vips_move *move;
    struct vips_move *next;
    DL_FOREACH_SAFE (vips->moves, move, next) {
        const struct vip_entry *entry = vips_set_find(&vips->set, move->key);
        if (entry != NULL && entry->view.owner == move->to) {
            end_move(vips, move, RC_OK, NULL);
        } else if (now_ms >= move->deadline_ms) {
            end_move(vips, move, RC_TIMEOUT,
                     "that node has not taken the address; see the address's status");
        }
    }
}

/* Objects changed, or links may have; not so often that it takes the thread's time. */
static bool is_set_due(const struct vips *vips, uint64_t now_ms)
{
    uint64_t pause_ms = vips->objects_changed ? 0 : LINKS_MS;
    return now_ms - vips->set_ms >= MAX(pause_ms, SHARE * vips->set_cost_ms);
}

void vips_turn(struct vips *vips, bool serving)
{
    vips_watch_majority(vips, serving);
    if (vips->thread == NULL && vips->set.count == 0 && !vips->objects_changed) {
        return;
    }
    uint64_t now_ms = time_mono_ms();
    if (vips->thread == NULL && vips->set.count == 0 && vips->fd < 0 &&
        objects_count(vips->control->objects, kind_by_name("VirtualAddress")) == 0) {
        /* It was another kind. */
        vips->objects_changed = !leftovers_remove(vips->leftovers, &vips->set, vips->legacy);
        return;
    }
    if (vips->thread != NULL && beat_link_is_lost(vips->thread)) {
        lose_thread(vips, "the keeper, which runs its heartbeats, has ended");
        if (keeper_status().replacements == vips->keeper_replacements) {
            keeper_replace("its heartbeat thread has ended");
        }
    }
    bool starts = vips->thread == NULL && vips->attached;
    if (starts) {
        start_thread(vips); /* a witness, at least */
    }
    bool is_due = is_set_due(vips, now_ms);
    if (is_due) {
        build_set(vips);
    }
    if (starts || is_due || vips->has_leftovers) {
        vips->has_leftovers = !leftovers_remove(vips->leftovers, &vips->set, vips->legacy);
    }
    if (vips->thread != NULL && !vips->has_leftovers) {
        post_world(vips, serving, now_ms);
        vips_commands_turn(vips, now_ms);
        start_timer(vips, now_ms);
    } else if (vips->attached && vips->world_changed && is_due) {
        vips_follow_holders(vips); /* for the status */
    }
    if (vips->facts_changed && vips->attached && vips->start != 0) {
        vips->facts_changed = false;
        vips_publish(vips);
    }
    follow_moves(vips, now_ms);
}

/* ---- commands ---- */

void vips_drain(struct vips *vips)
{
    if (vips == NULL || vips->draining) {
        return;
    }
    vips->draining = true;
    vips->facts_changed = vips->world_changed = true;
    if (vips->thread != NULL) {
        if (vips_held(vips) > 0) {
            log_info("handing virtual addresses over", "held=%zu", vips_held(vips));
        }
        beat_link_drain(vips->thread, true);
    }
}

void vips_undrain(struct vips *vips)
{
    if (vips == NULL || (!vips->draining && vips->withdraw_ms == 0)) {
        return;
    }
    vips->draining = false;
    vips->withdraw_ms = 0;
    vips->facts_changed = vips->world_changed = true;
    if (vips->thread != NULL) {
        beat_link_drain(vips->thread, false);
    }
}

bool vips_are_released(const struct vips *vips)
{
    return vips == NULL || vips->thread == NULL || vips->report == NULL ||
           ((vips->report->held == 0 || vips->report->stuck) && !vips_holds_anycast(vips) &&
            !vips_has_buckets(vips));
}

bool vips_has_quiet_address(const struct vips *vips)
{
    return vips != NULL && vips->report != NULL && vips->report->has_quiet_address;
}

bool vips_has_heartbeats(const struct vips *vips)
{
    return vips != NULL && vips->thread != NULL &&
           time_mono_ms() < beat_link_active_ms(vips->thread) + THREAD_SILENT_MS;
}

size_t vips_held(const struct vips *vips)
{
    return vips != NULL && vips->report != NULL ? vips->report->held : 0;
}

/* What keeps a member from holding it; "" nothing that is known. */
static void why_not(struct vips *vips, const struct vip_entry *entry,
                    const struct gossip_member *member, char out[VIPS_PROBLEM_MAX])
{
    struct vips_told told = {.yields = entry->state.yields};
    out[0] = '\0';
    if (member->id == vips->self) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%s", entry->able ? "" : entry->problem);
    } else if (!vips_told_read(vips, entry->key, member->id, &told)) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "it has not reported on this address yet");
    } else if (!told.able) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%s", told.problem);
    }
    if (out[0] == '\0' && member->id != vips->self &&
        (member->state > MEMBER_SUSPECT || !member->ready)) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "it does not serve");
    } else if (out[0] == '\0' && told.yields) {
        (void)snprintf(out, VIPS_PROBLEM_MAX,
                       "it has a fault, and a better node can hold the address");
    }
}

int vips_move(struct vips *vips, const char *name, const char *to, admin_done done, void *arg,
              struct err_info *err)
{
    const struct vip_entry *entry = vips_set_named(&vips->set, name);
    const struct gossip_member *member = NULL;
    char reason[VIPS_PROBLEM_MAX];
    if (entry == NULL || vips->thread == NULL) {
        return err_set(err, RC_NOT_FOUND, "there is no VirtualAddress \"%.80s\"", name);
    }
    if (entry->anycast) {
        return err_set(err, RC_CONFLICT,
                       "%.80s has mode Anycast, so every ready node holds it; drain a node to "
                       "take it out of traffic",
                       name);
    }
    int rc = status_pick_member(vips->control->core, to, &member, err);
    if (rc != RC_OK) {
        return rc;
    }
    why_not(vips, entry, member, reason);
    if (reason[0] != '\0') {
        return err_set(err, RC_CONFLICT, "%.64s cannot hold %.80s: %s", member->name, name, reason);
    }
    struct vips_move *move = mem_new(sizeof(*move));
    *move = (struct vips_move){.key = entry->key,
                               .to = member->id,
                               .deadline_ms = time_mono_ms() + MOVE_WAIT_MS,
                               .done = done,
                               .arg = arg};
    DL_APPEND(vips->moves, move);
    beat_link_move(vips->thread, entry->key, member->id);
    log_info("virtual address move requested", "name=%s to=%s", name, member->name);
    return RC_OK;
}

static void vips_on_turn(void *self, struct control *control)
{
    vips_turn(self, control->phase == NODE_SERVING);
}

MODULE(vips) = {
    .start = vips_new,
    .use_keys = vips_use_keys,
    .object_changed = vips_object_changed,
    .fact_changed = vips_heard,
    .fact_topic = FACT_VIP,
    .members_changed = vips_touch,
    .turn = vips_on_turn,
    .problems = vips_problems,
    .metrics = vips_metrics,
    .detach = vips_stop,
    .free = vips_free,
};
