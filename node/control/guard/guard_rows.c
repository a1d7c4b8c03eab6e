/*
 * Indexes, lists, ends and deletes the rows of guards.
 */
#include "node/control/guard/guards_int.h"

#include "admin/server/impact_warnings.h"
#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/routing/routing.h"
#include "node/control/traffic/tier.h"
#include "node/control/writes/writes.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"

#include <stdio.h>
#include <stdlib.h>

enum { ROW_NAME_SIZE = GUARD_ID_LEN + 16, ENDED_PER_NAMESPACE = 200, ENDED_MAX = 2000 };
enum { SWEEP_MS = 10000, KEEP_MS = 7 * 24 * 3600 * 1000 };

static const char *const state_names[] = {
    [GUARD_STATE_UNKNOWN] = "",
    [GUARD_STATE_WATCHING] = "Watching",
    [GUARD_STATE_PASSED] = "Passed",
    [GUARD_STATE_ROLLED_BACK] = "RolledBack",
    [GUARD_STATE_CANCELLED] = "Cancelled",
    [GUARD_STATE_SUPERSEDED] = "Superseded",
    [GUARD_STATE_FAILED] = "Failed",
};

const char *guard_state_name(enum guard_state state)
{
    return state_names[state];
}

struct guard_summary guard_summary_read(json_t *json)
{
    struct guard_summary summary = {
        .json = json,
        .namespace_ = text_at_or(json, "namespace", NULL),
        .started_ms = (uint64_t)integer_at(json, "startedMs"),
        .until_ms = (uint64_t)integer_at(json, "untilMs"),
        .members = (size_t)integer_at(json, "members"),
        .bytes = (size_t)integer_at(json, "bytes"),
        .is_tenant = json_is_true(value_at(json, "isTenant")),
    };
    for (size_t i = 0; i < ARRAY_LEN(state_names); i++) {
        if (text_at_is(json, "state", state_names[i])) {
            summary.state = (enum guard_state)i;
        }
    }
    return summary;
}

const char *guard_namespace(const struct guard *guard)
{
    return guard->summary.namespace_ != NULL ? guard->summary.namespace_ : "";
}

struct guard *guard_find(const struct guards *guards, const char *id)
{
    struct guard *guard = NULL;
    HASH_FIND_STR(guards->table, id, guard);
    return guard;
}

static const struct row *find_row(const struct guards *guards, const struct guard *guard,
                                  const char *suffix)
{
    char name[ROW_NAME_SIZE];
    (void)snprintf(name, sizeof(name), "%s%s", guard->id, suffix);
    return gossip_find(guards->control->core, GUARD_ROW_KIND, name, strlen(name));
}

const struct row *guard_row(const struct guards *guards, const struct guard *guard,
                            const char *suffix)
{
    const struct row *row = find_row(guards, guard, suffix);
    return row != NULL && row_is_live(row) ? row : NULL;
}

/* Suffix number 0 is the baseline, and the others are the parts of the undo record. */
static const char *part_suffix(size_t number, char out[ROW_NAME_SIZE])
{
    (void)snprintf(out, ROW_NAME_SIZE, "/%zu", number - 1);
    return number == 0 ? "/before" : out;
}

/* ---- the index ---- */

static void stop_running(struct guard *guard)
{
    guard_undo_free(guard->undo);
    json_decref(guard->scope);
    guard_counts_free(&guard->counts.table);
    json_decref(guard->impact);
    guard->impact = NULL;
    guard->undo = NULL;
    guard->scope = NULL;
    guard->is_running = false;
}

static void remove_guard(struct guards *guards, struct guard *guard)
{
    HASH_DEL(guards->table, guard);
    stop_running(guard);
    json_decref(guard->summary.json);
    mem_free(guard);
}

/* The errors of a change that was rolled back are no evidence against other changes. */
static void restart_others(struct guards *guards, const struct guard *guard)
{
    for (struct guard *other = guards->table; other != NULL; other = other->hh.next) {
        guard_meter_restart(&other->counts, tier_meter(guards->control->tier), guard->scope);
    }
}

void guards_apply(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct guards *guards = self;
    if (row->id_len < GUARD_ID_LEN) {
        return;
    }
    struct guard *guard = NULL;
    HASH_FIND(hh, guards->table, row->id, GUARD_ID_LEN, guard);
    if (guard == NULL && (row->flags & (ROW_TOMBSTONE | ROW_GONE)) == 0) {
        guard = mem_new(sizeof(*guard));
        memcpy(guard->id, row->id, GUARD_ID_LEN);
        guard->seen_ms = guard->polled_ms = time_mono_ms();
        HASH_ADD(hh, guards->table, id, GUARD_ID_LEN, guard);
    }
    if (guard == NULL || row->id_len != GUARD_ID_LEN) {
        return;
    }
    json_decref(guard->summary.json);
    guard->summary = guard_summary_read(
        row_is_live(row) ? json_loadb((const char *)row->value, row->value_len, 0, NULL) : NULL);
    if (guard->undo != NULL && guard->summary.state == GUARD_STATE_ROLLED_BACK) {
        restart_others(guards, guard);
    }
    if (guard->summary.state != GUARD_STATE_WATCHING) {
        stop_running(guard);
    } else if (!guard->is_running) {
        guard->is_running = true;
        guard->counts =
            (struct guard_meter){.change_tick = tier_meter(guards->control->tier)->tick};
    }
}

void guards_free(void *self)
{
    struct guards *guards = self;
    while (guards->table != NULL) {
        remove_guard(guards, guards->table); /* NOLINT(clang-analyzer-unix.Malloc) */
    }
    mem_free(guards);
}

static bool has_known_objects(const Skein__Rows__GuardUndo *undo)
{
    for (size_t i = 0; i < undo->n_objects; i++) {
        if (undo->objects[i]->kind > UINT8_MAX ||
            kind_by_number((uint16_t)undo->objects[i]->kind) == NULL ||
            undo->objects[i]->id == NULL || strlen(undo->objects[i]->id) > OBJECT_ID_MAX) {
            return false;
        }
    }
    return true;
}

bool guard_load(const struct guards *guards, struct guard *guard)
{
    if (guard->undo != NULL) {
        return true;
    }
    uint8_t *sealed = NULL;
    size_t len = 0;
    for (size_t i = 1; i <= GUARD_PARTS_MAX; i++) {
        char suffix[ROW_NAME_SIZE];
        const struct row *row = guard_row(guards, guard, part_suffix(i, suffix));
        if (row != NULL && row->value_len > 0) {
            sealed = mem_grow(sealed, len + row->value_len, 1);
            memcpy(sealed + len, row->value, row->value_len);
            len += row->value_len;
        }
    }
    const struct seal_row owner = {GUARD_ROW_KIND, guard->id, GUARD_ID_LEN};
    struct opened_value plain = row_seal_read(guards->control->seal, &owner, sealed, len, NULL);
    Skein__Rows__GuardUndo *undo =
        plain.len > 0 ? skein__rows__guard_undo__unpack(NULL, plain.len, plain.bytes) : NULL;
    secret_free(plain.bytes, plain.len);
    mem_free(sealed);
    if (undo == NULL || undo->scope == NULL || !has_known_objects(undo)) {
        guard_undo_free(undo);
        return false;
    }
    guard->undo = undo;
    guard->scope = json_loads(undo->scope, 0, NULL);
    MEM_FREE(undo->scope);
    return true;
}

/* ---- listing ---- */

static int newest_first(const void *a, const void *b)
{
    const struct guard *left = *(const struct guard *const *)a;
    const struct guard *right = *(const struct guard *const *)b;
    uint64_t left_ms = left->summary.started_ms;
    uint64_t right_ms = right->summary.started_ms;
    int order = (right_ms > left_ms) - (right_ms < left_ms);
    return order != 0 ? order : strcmp(left->id, right->id);
}

/* All guards, newest first, followed by NULL. Use mem_free. */
static struct guard **sorted(const struct guards *guards)
{
    struct guard **list = mem_array(HASH_COUNT(guards->table) + 1, sizeof(void *));
    size_t count = 0;
    for (struct guard *guard = guards->table; guard != NULL; guard = guard->hh.next) {
        list[count++] = guard;
    }
    qsort(list, count, sizeof(void *), newest_first);
    return list;
}

bool guard_is_overdue(const struct guard_summary *summary)
{
    return summary->state == GUARD_STATE_WATCHING &&
           time_wall_ms() > summary->until_ms + GUARD_GRACE_MS;
}

json_t *guard_show(const struct guard_summary *summary)
{
    static const char *const hidden[] = {"startedMs", "untilMs", "members", "bytes", "isTenant"};
    json_t *shown = json_copy(summary->json);
    char time[TIME_TEXT_MAX];
    (void)json_object_set_new(shown, "started",
                              json_string(time_format_wall(summary->started_ms, time)));
    (void)json_object_set_new(shown, "until",
                              json_string(time_format_wall(summary->until_ms, time)));
    if (guard_is_overdue(summary)) {
        (void)json_object_set_new(shown, "state",
                                  json_string(guard_state_name(GUARD_STATE_FAILED)));
        (void)json_object_set_new(shown, "message", json_string(GUARD_OVERDUE_MESSAGE));
    }
    for (size_t i = 0; i < ARRAY_LEN(hidden); i++) {
        (void)json_object_del(shown, hidden[i]);
    }
    return shown;
}

json_t *guard_ops_list(void *ctx, const char *namespace_, const char *id)
{
    const struct guards *guards = ((struct control *)ctx)->guards;
    routing_flush(guards->control->routing); /* so that a rollback which is reported is in effect */
    struct guard *one[] = {id != NULL ? guard_find(guards, id) : NULL, NULL};
    struct guard **all = id == NULL ? sorted(guards) : NULL;
    json_t *items = json_array();
    for (struct guard **at = id == NULL ? all : one; *at != NULL; at++) {
        if (json_is_object((*at)->summary.json) &&
            (namespace_ == NULL || strcmp(guard_namespace(*at), namespace_) == 0)) {
            (void)json_array_append_new(items, guard_show(&(*at)->summary));
        }
    }
    if (one[0] != NULL && json_array_size(items) > 0 && one[0]->is_running &&
        guard_load(guards, one[0])) {
        if (one[0]->impact == NULL) {
            one[0]->impact = guard_predict(guards, one[0]);
        }
        json_t *warnings = json_array();
        impact_messages(one[0]->impact, warnings);
        (void)json_object_set_new(json_array_get(items, 0), "rollbackWarnings", warnings);
        (void)json_object_set(json_array_get(items, 0), "rollbackImpact", one[0]->impact);
    }
    mem_free(all);
    return items;
}

/* ---- ending ---- */

static void add_deletion(const struct guards *guards, const struct guard *guard, const char *suffix,
                         struct row_batch *rows)
{
    const struct row *row = find_row(guards, guard, suffix);
    if (row != NULL && (row->flags & ROW_TOMBSTONE) == 0) {
        char *name = mem_strndup(row->id, row->id_len);
        row_batch_add(rows, &(struct gossip_change){.kind = GUARD_ROW_KIND, .id = name});
        mem_free(name);
    }
}

static void delete_parts(const struct guards *guards, const struct guard *guard,
                         struct row_batch *rows)
{
    for (size_t i = 0; i <= GUARD_PARTS_MAX; i++) {
        char suffix[ROW_NAME_SIZE];
        add_deletion(guards, guard, part_suffix(i, suffix), rows);
    }
}

void guard_add_json(const char *name, const json_t *value, uint32_t flags, struct row_batch *rows)
{
    char *text = json_text(value, 0);
    row_batch_add(rows, &(struct gossip_change){.kind = GUARD_ROW_KIND,
                                                .flags = flags,
                                                .id = name,
                                                .value = text,
                                                .value_len = strlen(text)});
    mem_free(text);
}

void guard_add_end(const struct guards *guards, const struct guard *guard, enum guard_state state,
                   const char *message, const char *evidence, struct row_batch *rows)
{
    json_t *summary = json_copy(guard->summary.json);
    char *text = mem_printf("%s%s%s", evidence != NULL ? evidence : "", evidence != NULL ? " " : "",
                            message);
    (void)json_object_set_new(summary, "state", json_string(guard_state_name(state)));
    (void)json_object_set_new(summary, "message", problem_string(text));
    if (evidence != NULL) {
        (void)json_object_set_new(summary, "evidence", problem_string(evidence));
    }
    delete_parts(guards, guard, rows);
    /* Of two concurrent ends, the one that changed objects has to be the one that users see. */
    guard_add_json(guard->id, summary, state == GUARD_STATE_ROLLED_BACK ? 0 : ROW_BACKDATED, rows);
    mem_free(text);
    json_decref(summary);
}

int guards_write(const struct guards *guards, struct row_batch *rows, uint64_t *ret_token,
                 struct err_info *err)
{
    uint64_t token = 0;
    int rc = rows->count == 0
                 ? RC_OK
                 : gossip_write(guards->control->core, rows->rows, rows->count, gossip_net_now(),
                                ret_token != NULL ? ret_token : &token, err);
    row_batch_deinit(rows);
    return rc;
}

int guard_ops_cancel(void *ctx, const char *id, const char *user, admin_done done, void *arg,
                     struct err_info *err)
{
    const struct guards *guards = ((struct control *)ctx)->guards;
    const struct guard *guard = guard_find(guards, id);
    if (guard == NULL || !guard->is_running) {
        return err_set(err, RC_EXISTS, "guard %.20s has already ended", id);
    }
    struct row_batch rows = {0};
    char *message = mem_printf("%s ended the guard early. The change stays.", user);
    guard_add_end(guards, guard, GUARD_STATE_CANCELLED, message, NULL, &rows);
    mem_free(message);
    uint64_t token = 0;
    int rc = guards_write(guards, &rows, &token, err);
    if (rc == RC_OK) {
        write_track(guards->control, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}

void guards_sweep(struct guards *guards, bool deletes)
{
    uint64_t now_ms = time_mono_ms();
    if (now_ms < guards->sweep_ms) {
        return;
    }
    guards->sweep_ms = now_ms + SWEEP_MS;
    struct guard **list = sorted(guards);
    json_t *ended = json_object(); /* by namespace */
    struct row_batch rows = {0};
    size_t kept = 0;
    for (struct guard **at = list; *at != NULL && rows.count < CHANGE_SET_ROWS_MAX / 2; at++) {
        struct guard *guard = *at;
        size_t mark = rows.count;
        if (guard->is_running || now_ms < guard->seen_ms + SWEEP_MS) {
            continue;
        }
        const char *namespace_ = guard_namespace(guard);
        json_int_t count = json_integer_value(json_object_get(ended, namespace_)) + 1;
        (void)json_object_set_new(ended, namespace_, json_integer(count));
        if (guard->summary.json == NULL || count > ENDED_PER_NAMESPACE || ++kept > ENDED_MAX ||
            guard->summary.until_ms + KEEP_MS < time_wall_ms()) {
            add_deletion(guards, guard, "", &rows);
        }
        delete_parts(guards, guard, &rows);
        if (guard->summary.json == NULL && rows.count == mark) {
            remove_guard(guards, guard);
        }
    }
    struct err_info err = {0};
    if (deletes) {
        (void)guards_write(guards, &rows, NULL, &err); /* the next sweep tries again */
    } else {
        row_batch_deinit(&rows);
    }
    json_decref(ended);
    mem_free(list);
}
