/*
 * Follows the rows of approvals, has them confirmed before orders, and ends the unused ones.
 *
 * The node that orders may not serve the route. So it clears `approved_ms` in the row, and a node
 * that does serve the route sends the request and sets it again.
 */
#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/membership.h"
#include "node/control/compile/admission.h"
#include "node/control/module/row_kinds.h"
#include "node/control/ondemand/on_demand_int.h"
#include "node/control/writes/writes.h"
#include "proto/rows.pb-c.h"
#include "proto/validate/route_on_demand.h"
#include "proto/validate/validate.h"

#include <string.h>

enum {
    APPROVALS_MAX = 50000, /* of a namespace */
    PENDING_MAX = 1000,    /* of these, without a certificate */
    CONFIRMED_MS = 5 * 60 * 1000,
    UNUSED_KEEP_MS = 60 * 60 * 1000,
    PENDING_KEEP_MS = 24 * 60 * 60 * 1000,
    EXAMINE_MS =
        60000, /* the interval, and how long each rank leaves a deletion to the one before */
    RETRY_MS = 1000,
    RETRY_MAX_MS = 5 * 60 * 1000,
    ASK_RANK_MS = 250, /* so that usually one node asks */
    SLICE_APPROVALS = 256,
};

/* ---- the table ---- */

struct approval *approval_find(const struct on_demand *self, const char *name)
{
    struct approval *approval = NULL;
    HASH_FIND_STR(self->approvals, name, approval);
    return approval;
}

struct approval *approval_for(const struct on_demand *self, const struct demand_route *route,
                              const char *name)
{
    struct approval *approval = route != NULL ? approval_find(self, name) : NULL;
    return approval != NULL && admission_same_namespace(approval->route, route->id) ? approval
                                                                                    : NULL;
}

void approval_touch(struct on_demand *self, struct approval *approval)
{
    agenda_set(&self->timers, &approval->timer, 0);
}

uint32_t approvals_count(const struct on_demand *self, const char *key, bool only_pending)
{
    const struct approval_count *count = NULL;
    HASH_FIND_STR(self->counts, key, count);
    if (count == NULL) {
        return 0;
    }
    return only_pending ? count->pending : count->all;
}

const char *approvals_limit(const struct on_demand *self, const struct demand_route *route)
{
    if (approvals_count(self, route->namespace_, false) >= APPROVALS_MAX) {
        return "the namespace has reached the limit of 50,000 approved names";
    }
    if (approvals_count(self, route->namespace_, true) >= PENDING_MAX) {
        return "the namespace has reached the limit of 1,000 approved names without a certificate";
    }
    return NULL;
}

/* Adds an approval to the counts of its route and its namespace, or removes it from them. */
static void count_approval(struct on_demand *self, const struct approval *approval, bool adds)
{
    const size_t lengths[] = {strlen(approval->route), strcspn(approval->route, "/")};
    uint32_t step = adds ? 1 : UINT32_MAX;
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        struct approval_count *count = NULL;
        HASH_FIND(hh, self->counts, approval->route, (unsigned)lengths[i], count);
        if (count == NULL) {
            count = mem_new(sizeof(*count) + lengths[i] + 1);
            memcpy(count->key, approval->route, lengths[i]);
            HASH_ADD_STR(self->counts, key, count);
        }
        count->all += step;
        count->pending += approval->pending_wall_ms != 0 ? step : 0;
        if (count->all == 0) {
            HASH_DEL(self->counts, count);
            mem_free(count);
        }
    }
    const struct demand_route *route = demand_route_find(self, approval->route);
    if (route != NULL && route->host != NULL) {
        change_mark(route->host);
    }
}

static void free_approval(struct approval *approval)
{
    mem_free(approval->route);
    mem_free(approval);
}

static void read_row(struct on_demand *self, struct approval *approval,
                     const Skein__Rows__Approval *value)
{
    uint64_t wall_ms = time_wall_ms();
    bool is_recent =
        value->approved_ms + CONFIRMED_MS > wall_ms && value->approved_ms < wall_ms + CONFIRMED_MS;
    mem_free(approval->route);
    approval->route = mem_strdup(value->route);
    approval->since_wall_ms = value->since_ms;
    approval->needs_confirmation = !value->has_approved_ms;
    approval->confirmed_ms = is_recent ? time_mono_ms() : 0;
    approval->certificate = demand_certificate(self, approval->route, approval->name);
    if (approval->certificate == 0 && approval->pending_wall_ms == 0) {
        approval->pending_wall_ms = wall_ms;
    }
    approval->is_wanted = false;
    approval->ask_ms = 0;
    approval->ask_failures = 0;
    approval->reported_route = 0;
    count_approval(self, approval, true);
    demand_mark_name(self, approval->route, approval->name);
    approval_touch(self, approval);
}

void approvals_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct on_demand *demand = self;
    char *name = mem_strndup(row->id, row->id_len);
    struct approval *approval = approval_find(demand, name);
    Skein__Rows__Approval *value =
        row_is_live(row) && on_demand_name_is_valid(name)
            ? skein__rows__approval__unpack(NULL, row->value_len, row->value)
            : NULL;
    if (approval != NULL) {
        count_approval(demand, approval, false);
        demand_mark_name(demand, approval->route, name);
    }
    if (value != NULL && value->route != NULL && strchr(value->route, '/') != NULL) {
        if (approval == NULL) {
            approval = mem_new(sizeof(*approval) + strlen(name) + 1);
            memcpy(approval->name, name, strlen(name) + 1);
            HASH_ADD_STR(demand->approvals, name, approval);
        }
        read_row(demand, approval, value);
    } else if (approval != NULL) {
        demand_set_add(demand->ended_names, name);
        agenda_clear(&demand->timers, &approval->timer);
        HASH_DEL(demand->approvals, approval);
        free_approval(approval);
    }
    if (value != NULL) {
        message_free(&value->base);
    }
    mem_free(name);
}

void approvals_free(struct on_demand *self)
{
    for (struct approval *at = self->approvals; at != NULL; at = at->hh.next) {
        agenda_clear(&self->timers, &at->timer);
    }
    agenda_deinit(&self->timers);
    HASH_FREE_ALL(self->approvals, free_approval);
    HASH_FREE_ALL(self->counts, mem_free);
}

/* ---- writes ---- */

static void on_written(void *arg UNUSED, int rc UNUSED, uint64_t revision UNUSED,
                       const char *text UNUSED)
{
}

/* A NULL value deletes. Nothing waits for the result: the cause of a lost write remains. */
static bool write_row(struct on_demand *self, const char *name, const Skein__Rows__Approval *value)
{
    struct gossip_change change = {.kind = APPROVAL_ROW_KIND, .id = name, .id_len = strlen(name)};
    uint8_t *bytes = NULL;
    if (value == NULL) {
        change.flags = ROW_TOMBSTONE;
    } else {
        bytes = mem_new(skein__rows__approval__get_packed_size(value));
        change.value_len = skein__rows__approval__pack(value, bytes);
        change.value = bytes;
    }
    uint64_t token = 0;
    struct err_info err = {0};
    int rc = gossip_write(self->control->core, &change, 1, gossip_net_now(), &token, &err);
    if (rc == RC_OK) {
        write_track(self->control, token, ADMIN_ACK_1, on_written, NULL);
    }
    mem_free(bytes);
    return rc == RC_OK;
}

static bool write_approval(struct on_demand *self, const struct demand_route *route,
                           const char *name, bool is_confirmed)
{
    const struct approval *approval = approval_for(self, route, name);
    Skein__Rows__Approval value = SKEIN__ROWS__APPROVAL__INIT;
    value.route = unconst(route->id);
    value.has_since_ms = true;
    value.since_ms = approval != NULL ? approval->since_wall_ms : time_wall_ms();
    value.has_approved_ms = is_confirmed;
    value.approved_ms = time_wall_ms();
    return write_row(self, name, &value);
}

bool approval_grant(struct on_demand *self, const struct demand_route *route, const char *name)
{
    return write_approval(self, route, name, true);
}

/* ---- confirmations ---- */

const char *on_demand_route_of(const struct control *control, const char *name)
{
    const struct on_demand *self = control->on_demand;
    const struct demand_route *route =
        self != NULL && approval_find(self, name) != NULL ? demand_route_for(self, name) : NULL;
    return approval_for(self, route, name) != NULL ? route->id : NULL;
}

bool on_demand_confirm(struct control *control, const char *name)
{
    struct on_demand *self = control->on_demand;
    const char *route = on_demand_route_of(control, name);
    if (route == NULL) {
        return false;
    }
    struct approval *approval = approval_find(self, name);
    if (approval->confirmed_ms != 0 && time_mono_ms() < approval->confirmed_ms + CONFIRMED_MS &&
        strcmp(approval->route, route) == 0 &&
        approval->certificate == demand_certificate(self, route, name)) {
        return true;
    }
    if (!approval->needs_confirmation && !approval->is_wanted) {
        approval->is_wanted = true;
        approval_touch(self, approval);
        control_wake(control, 0);
    }
    return false;
}

bool on_demand_awaits_ask(const struct control *control, const char *name)
{
    const struct approval *approval = approval_find(control->on_demand, name);
    return approval != NULL && approval->needs_confirmation;
}

void approval_take_result(struct on_demand *self, const struct demand_route *route,
                          const char *name, enum ask_result result)
{
    struct approval *approval = approval_for(self, route, name);
    if (approval == NULL || !approval->needs_confirmation) {
        return;
    }
    if (result == ASK_APPROVED) {
        (void)write_approval(self, route, name, true);
    } else if (result == ASK_REFUSED && write_row(self, name, NULL)) {
        log_info("on-demand TLS: an approval is withdrawn", "name=%s route=%s", name, route->id);
    }
    uint64_t delay_ms = (uint64_t)RETRY_MS << MIN(approval->ask_failures, 16U);
    approval->ask_failures++; /* until the row changes */
    approval->ask_ms = time_mono_ms() + MIN(delay_ms, (uint64_t)RETRY_MAX_MS);
    approval_touch(self, approval);
}

/* Returns when to look again. */
static uint64_t seek_confirmation(struct on_demand *self, struct approval *approval,
                                  struct demand_route *route, uint64_t now_ms)
{
    if (!approval->needs_confirmation) {
        if (!approval->is_wanted && strcmp(approval->route, route->id) == 0) {
            return UINT64_MAX;
        }
        (void)write_approval(self, route, approval->name, false);
        return now_ms + RETRY_MS;
    }
    if (!ask_is_local(self, route)) {
        return UINT64_MAX;
    }
    if (approval->ask_ms == 0) {
        approval->ask_ms = now_ms + member_rank_of_self(self->control->core) * ASK_RANK_MS;
    }
    if (now_ms < approval->ask_ms) {
        return approval->ask_ms;
    }
    (void)ask_begin(route, approval->name, ASK_FOR_ORDER);
    return now_ms + RETRY_MS;
}

/* ---- examinations ---- */

static void note_since(uint64_t *since_wall_ms, bool holds)
{
    if (!holds) {
        *since_wall_ms = 0;
    } else if (*since_wall_ms == 0) {
        *since_wall_ms = time_wall_ms();
    }
}

/* The handshakes of an exact host never pause, so none could have its name approved again. */
static bool has_ended(const struct on_demand *self, const struct approval *approval)
{
    uint64_t end_ms = UINT64_MAX;
    if (approval->pending_wall_ms != 0 &&
        !demand_has_exact_route(self, approval->route, approval->name)) {
        end_ms = approval->pending_wall_ms + PENDING_KEEP_MS;
    }
    if (approval->unused_wall_ms != 0) {
        end_ms = MIN(end_ms, approval->unused_wall_ms + UNUSED_KEEP_MS);
    }
    return time_wall_ms() >= end_ms &&
           time_wall_ms() >= end_ms + member_rank_of_self(self->control->core) * EXAMINE_MS;
}

static void report(struct on_demand *self, const char *name)
{
    if (self->scheduler != NULL) {
        self->scheduler->name_changed(self->control, name);
    }
}

static void examine(struct on_demand *self, struct approval *approval, uint64_t now_ms)
{
    struct demand_route *route = demand_route_for(self, approval->name);
    if (approval_for(self, route, approval->name) == NULL) {
        route = NULL;
    }
    note_since(&approval->unused_wall_ms, route == NULL);
    uint64_t certificate = demand_certificate(self, approval->route, approval->name);
    if (certificate != approval->certificate) {
        approval->confirmed_ms = 0;
    }
    bool is_pending = certificate == 0;
    if (is_pending != (approval->pending_wall_ms != 0)) {
        count_approval(self, approval, false);
        note_since(&approval->pending_wall_ms, is_pending);
        count_approval(self, approval, true);
    }
    uint64_t due_ms = now_ms + EXAMINE_MS;
    if (!self->control->is_ready) {
        due_ms = now_ms + (approval->needs_confirmation ? RETRY_MS : EXAMINE_MS);
    } else if (has_ended(self, approval)) {
        (void)write_row(self, approval->name, NULL);
    } else if (route != NULL) {
        uint64_t next_ms = seek_confirmation(self, approval, route, now_ms);
        due_ms = MIN(due_ms, next_ms);
    }
    agenda_set(&self->timers, &approval->timer, due_ms);
    const char *id = route != NULL ? route->id : "";
    uint64_t hash = hash_sip64(0, 0, id, strlen(id)) | 1;
    if (hash != approval->reported_route) {
        approval->reported_route = hash;
        report(self, approval->name);
        paused_name_check(self, approval->name);
    }
}

void approvals_turn(struct on_demand *self)
{
    for (void *at = json_object_iter(self->ended_names); at != NULL;
         at = json_object_iter_next(self->ended_names, at)) {
        report(self, json_object_iter_key(at));
    }
    if (json_object_size(self->ended_names) != 0) {
        (void)json_object_clear(self->ended_names);
    }
    for (struct approval *at = self->must_examine_all ? self->approvals : NULL; at != NULL;
         at = at->hh.next) {
        agenda_set(&self->timers, &at->timer, MIN(at->timer.due, UINT64_C(1)));
    }
    self->must_examine_all = false;
    uint64_t now_ms = time_mono_ms();
    struct agenda_entry *due;
    for (size_t i = 0; i < SLICE_APPROVALS && (due = agenda_due(&self->timers, now_ms)) != NULL;
         i++) {
        examine(self, CONTAINER_OF(due, struct approval, timer), now_ms);
    }
    due = agenda_first(&self->timers);
    if (due != NULL && due->due < now_ms + RETRY_MS) { /* the tick causes the later turns */
        control_wake(self->control, due->due - MIN(due->due, now_ms));
    }
}
