/*
 * Starts guards within their limits, and serves the admin API.
 */
#include "admin/server/oldest_member.h"
#include "admin/server/problem.h"
#include "admin/server/show.h"
#include "node/base/capability.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/guard/guards.h"
#include "node/control/guard/guards_int.h"
#include "node/control/routing/routing.h"
#include "node/control/traffic/series.h"
#include "node/control/writes/writes.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"

#include <inttypes.h>
#include <stdio.h>

enum { OBJECTS_MAX = 10000, UNDO_BYTES_MAX = 4 * 1000 * 1000, NAMED_MAX = 20 };
_Static_assert(UNDO_BYTES_MAX + SEAL_OVERHEAD <= GUARD_PARTS_MAX * GUARD_PART_BYTES, "parts");

struct usage {
    size_t count;
    size_t bytes;
};

/* Namespace tokens have limits of their own, so they cannot keep an admin from guarding. */
static int check_usage(const struct guards *guards, const char *namespace_, size_t bytes,
                       struct err_info *err)
{
    static const struct usage unrestricted = {128, 32 << 20};
    static const struct usage one_tenant = {32, 8 << 20};
    static const struct usage all_tenants = {256, 64 << 20};
    bool is_tenant = namespace_[0] != '\0';
    struct usage own = {1, bytes};
    struct usage shared = own;
    for (const struct guard *guard = guards->table; guard != NULL; guard = guard->hh.next) {
        if (guard->is_running && guard->summary.is_tenant == is_tenant) {
            size_t size = guard->summary.bytes;
            bool is_own = strcmp(guard_namespace(guard), namespace_) == 0;
            shared = (struct usage){shared.count + 1, shared.bytes + size};
            own = is_own ? (struct usage){own.count + 1, own.bytes + size} : own;
        }
    }
    const struct usage *limit = is_tenant ? &all_tenants : &unrestricted;
    if (is_tenant && (own.count > one_tenant.count || own.bytes > one_tenant.bytes)) {
        limit = &one_tenant;
    } else if (shared.count <= limit->count && shared.bytes <= limit->bytes) {
        return RC_OK;
    }
    return err_set(err, RC_EXISTS,
                   "guard: at most %zu guards with %zu MiB of earlier versions may run at once; "
                   "wait for one to end, or cancel one",
                   limit->count, limit->bytes >> 20);
}

static bool keys_are_in(json_t *object, const char *namespace_)
{
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        if (!flow_in_namespace(json_object_iter_key(at), namespace_)) {
            return false;
        }
    }
    return true;
}

/* The one namespace of all objects and watched routes, whose users may see the guard; or NULL. */
static json_t *common_namespace(const Skein__Rows__GuardUndo *undo, const json_t *scope)
{
    char *namespace_ = mem_strndup(undo->objects[0]->id, strcspn(undo->objects[0]->id, "/"));
    bool is_common = keys_are_in(value_at(scope, "routes"), namespace_);
    for (size_t i = 0; is_common && i < undo->n_objects; i++) {
        is_common = kind_by_number((uint16_t)undo->objects[i]->kind)->namespaced &&
                    flow_in_namespace(undo->objects[i]->id, namespace_);
    }
    json_t *result = is_common ? json_string(namespace_) : NULL;
    mem_free(namespace_);
    return result;
}

/* Cluster-wide objects come first, because the API checks the right to cancel against the list. */
static json_t *name_objects(const Skein__Rows__GuardUndo *undo)
{
    json_t *objects = json_array();
    json_t *seen = json_object();
    for (size_t i = 0; i < 2 * undo->n_objects; i++) {
        const Skein__Rows__GuardObject *object = undo->objects[i % undo->n_objects];
        const struct kind *kind = kind_by_number((uint16_t)object->kind);
        bool is_first = json_object_get(seen, kind->name) == NULL;
        if (kind->namespaced != (i >= undo->n_objects) ||
            (json_array_size(objects) >= NAMED_MAX && !is_first)) {
            continue;
        }
        size_t len = kind->namespaced ? strcspn(object->id, "/") : 0;
        (void)json_object_set_new(seen, kind->name, json_true());
        (void)json_array_append_new(objects,
                                    json_pack("{s:s,s:o*,s:s}", "kind", kind->name, "namespace",
                                              len > 0 ? json_stringn(object->id, len) : NULL,
                                              "name", object->id + len + (len > 0)));
    }
    json_decref(seen);
    return objects;
}

static json_t *name_routes(json_t *scope)
{
    json_t *names = json_array();
    json_t *routes = value_at(scope, "routes");
    json_t *namespaces = value_at(scope, "namespaces");
    if (json_is_true(value_at(scope, "all"))) {
        (void)json_array_append_new(names, json_string("all routes"));
        return names;
    }
    for (void *at = json_object_iter(namespaces); at != NULL && json_array_size(names) < NAMED_MAX;
         at = json_object_iter_next(namespaces, at)) {
        (void)json_array_append_new(
            names, json_sprintf("all routes of namespace %s", json_object_iter_key(at)));
    }
    for (void *at = json_object_iter(routes); at != NULL && json_array_size(names) < NAMED_MAX;
         at = json_object_iter_next(routes, at)) {
        char name[OBJECT_ID_MAX + 32];
        guard_route_name(json_object_iter_key(at), name, sizeof(name));
        (void)json_array_append_new(names, json_string(name));
    }
    return names;
}

static json_int_t count_alive(const struct gossip *core)
{
    json_int_t count = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        count += gossip_member_at(core, i)->state == MEMBER_ALIVE;
    }
    return count;
}

static void add_undo(const struct guards *guards, const char *id,
                     const Skein__Rows__GuardUndo *undo, size_t len, struct row_batch *rows)
{
    const struct seal_row owner = {GUARD_ROW_KIND, id, GUARD_ID_LEN};
    uint8_t *plain = mem_new(len);
    len = skein__rows__guard_undo__pack(undo, plain);
    uint8_t *sealed = row_seal_take(guards->control->seal, &owner, plain, &len);
    for (size_t at = 0; at < len; at += GUARD_PART_BYTES) {
        char *name = mem_printf("%s/%zu", id, at / GUARD_PART_BYTES);
        row_batch_add(
            rows, &(struct gossip_change){.kind = GUARD_ROW_KIND,
                                          .flags = ROW_SECRET,
                                          .id = name,
                                          .value = sealed + at,
                                          .value_len = MIN(len - at, (size_t)GUARD_PART_BYTES)});
        mem_free(name);
    }
    mem_free(sealed);
}

static int add_rows(const struct guards *guards, Skein__Rows__GuardUndo *undo, json_t *scope,
                    struct admin_guard *request, struct row_batch *rows, struct err_info *err)
{
    undo->scope = json_text(scope, 0);
    size_t len = skein__rows__guard_undo__get_packed_size(undo);
    if (len > UNDO_BYTES_MAX) {
        return err_set(err, RC_INVALID,
                       "guard: the earlier versions and the list of routes take %zu bytes; at most "
                       "%d are accepted: split the change",
                       len, UNDO_BYTES_MAX);
    }
    int rc = check_usage(guards, request->namespace_, len, err);
    if (rc != RC_OK) {
        return rc;
    }
    char id[GUARD_ID_LEN + 1];
    (void)snprintf(id, sizeof(id), "%012" PRIx64, rng_secret_u64() >> 16);
    json_int_t now_ms = (json_int_t)time_wall_ms();
    json_t *summary = json_pack(
        "{s:s, s:s, s:s, s:o, s:o*, s:o, s:I, s:o, s:I, s:I, s:I, s:I, s:I, s:b}", "id", id,
        "state", guard_state_name(GUARD_STATE_WATCHING), "message",
        "The cluster rolls the change back if errors rise.", "user", problem_string(request->user),
        "namespace", common_namespace(undo, scope), "routes", name_routes(scope), "routeCount",
        (json_int_t)json_object_size(value_at(scope, "routes")), "objects", name_objects(undo),
        "objectCount", (json_int_t)undo->n_objects, "startedMs", now_ms, "untilMs",
        now_ms + (json_int_t)request->duration_ms, "members", count_alive(guards->control->core),
        "bytes", (json_int_t)len, "isTenant", request->namespace_[0] != '\0');
    add_undo(guards, id, undo, len, rows);
    guard_add_json(id, summary, 0, rows);
    const struct guard_summary started = guard_summary_read(summary);
    request->result = guard_show(&started);
    json_decref(summary);
    return RC_OK;
}

static enum guard_mode mode_of(const struct admin_guard *request)
{
    if (request->undoes_protection) {
        return GUARD_MODE_UNDO_PROTECTION;
    }
    return request->allows_refusals ? GUARD_MODE_ALLOW_REFUSALS : GUARD_MODE_DEFAULT;
}

/* Adds the rows that start a guard, which must be the last ones of the write, and sets
 * request->result. Does neither if only Tokens change. */
static MUST_CHECK int guards_start(struct guards *guards, const struct admin_change *changes,
                                   size_t count, struct admin_guard *request,
                                   struct row_batch *rows, struct err_info *err)
{
    if (count > OBJECTS_MAX) {
        return err_set(err, RC_INVALID,
                       "guard: %zu objects and endpoints change; at most %d are accepted: split "
                       "the change",
                       count, OBJECTS_MAX);
    }
    Skein__Rows__GuardUndo *undo = NULL;
    int rc = guard_undo_make(guards->control->objects, changes, count, &undo, err);
    if (rc == RC_OK && undo->n_objects > 0) {
        json_t *scope = guard_scope_make(guards->control->routing, guards->control->objects,
                                         changes, count, request->namespace_);
        guard_scope_set_mode(scope, mode_of(request));
        guard_release_take_baseline(guards, scope);
        rc = add_rows(guards, undo, scope, request, rows, err);
        json_decref(scope);
    }
    guard_undo_free(undo);
    return rc;
}

/* ---- Starts, lists and cancels guards for the admin API ---- */

int guard_ops_commit(void *ctx, const struct admin_change *changes, size_t count,
                     struct admin_guard *guard, struct admin_wait wait, admin_done done, void *arg,
                     struct err_info *err)
{
    struct control *control = ctx;
    struct member_version oldest;
    if (oldest_member(control->ops, control, &oldest) &&
        !version_supports(oldest.version, CAPABILITY_GUARDS)) {
        return err_set(err, RC_INVALID,
                       "guard: node %s runs version %s, which cannot report its traffic to a "
                       "guard; upgrade it first",
                       oldest.name, oldest.version);
    }
    size_t changed = 0;
    while (changed < count && changes[changed].role == ADMIN_WRITE) {
        changed++;
    }
    struct row_batch rows = {0};
    uint64_t token = 0;
    routing_flush(control->routing);
    int rc = guards_start(control->guards, changes, changed, guard, &rows, err);
    if (rc == RC_OK && done != NULL) {
        rc = write_changes(control, changes, count, &rows, &token, err);
    }
    if (rc == RC_OK && done != NULL) {
        write_track_for(control, token, wait, done, arg);
    }
    row_batch_deinit(&rows);
    return rc;
}
