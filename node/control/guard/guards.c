/*
 * Polls the counts of all nodes, and decides running guards.
 *
 * The living node with the lowest id polls. Every other node takes over when it has not been polled
 * for a time that grows with its rank, so a node that is dead, stalled or unable to write delays a
 * decision by seconds. Two nodes that decide at once write the same objects.
 */
#include "node/control/guard/guards_int.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/module/module.h"
#include "node/control/routing/routing.h"
#include "node/control/traffic/tier.h"
#include "node/control/writes/writes.h"
#include "node/proxy/api/proxy_flows.h"
#include "proto/codec/json_path.h"
#include "store/writer.h"

#include <stdio.h>

enum {
    POLL_TIMEOUT_MS = 2500,
    POLLS_MAX = 3,
    TAKEOVER_MS = 2000,
    TAKEOVER_RANKS = 3,
    WARNINGS_MAX = 3,
    REPLACED_POLLS = 7,
    SUCCESSOR_VERDICTS = 7,
    BASELINE_WAIT_S = 5, /* for members that have not reported theirs */
    RESPONSE_BYTES = RPC_BODY_MAX / 10 * 9,
};

static const char method[] = "guard-counts";

/* ---- responding ---- */

static void serve_counts(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct guards *guards = ctx;
    json_t *ids = json_loadb(body, len, 0, NULL);
    json_t *response = json_object();
    size_t count = json_array_size(ids);
    for (size_t i = 0; i < count; i++) {
        struct guard *guard = guard_find(guards, text_of(json_array_get(ids, i)));
        if (guard == NULL || !guard->is_running) {
            continue;
        }
        if (reply.caller < gossip_origin(guards->control->core).node) {
            guard->polled_ms = time_mono_ms();
        }
        if (guard->counts.next_tick != 0) {
            size_t bytes = MIN(RESPONSE_BYTES / count, (size_t)GUARD_PART_BYTES);
            (void)json_object_set_new(response, guard->id,
                                      guard_counts_encode(&guard->counts.table, bytes));
        }
    }
    rpc_json_respond(reply, response);
    json_decref(ids);
}

/* ---- deciding ---- */

static void end_guard(const struct guards *guards, const struct guard *guard,
                      enum guard_state state, const char *message, const char *evidence)
{
    struct row_batch rows = {0};
    struct err_info err = {0};
    guard_add_end(guards, guard, state, message, evidence, &rows);
    if (guards_write(guards, &rows, NULL, &err) == RC_OK) { /* or the next poll tries again */
        log_info("guard ended", "guard=%s state=%s", guard->id, guard_state_name(state));
    }
}

static struct guard_undo_source source_of(const struct guards *guards, const struct guard *guard)
{
    return (struct guard_undo_source){guards->control->core,        guards->control->objects,
                                      guards->control->routing,     guard->undo,
                                      guard_row(guards, guard, ""), json_object()};
}

static int plan_rollback(const struct guards *guards, const struct guard *guard, const char *user,
                         struct guard_rollback *ret_rollback, json_t **ret_impact,
                         struct err_info *err)
{
    routing_flush(guards->control->routing);
    const struct guard_undo_source source = source_of(guards, guard);
    int rc = guard_rollback_plan(&source, user, ret_rollback, err);
    const struct admin_prediction request = {.changes = ret_rollback->changes,
                                             .count = ret_rollback->count,
                                             .namespace_ = guard->summary.namespace_};
    *ret_impact = json_array();
    if (rc == RC_OK && request.count > 0) {
        json_t *impact = guards->control->ops->predict(guards->control, &request);
        (void)json_array_extend(*ret_impact, impact);
        json_decref(impact);
    }
    json_decref(source.groups);
    return rc;
}

json_t *guard_predict(const struct guards *guards, const struct guard *guard)
{
    struct guard_rollback rollback;
    struct err_info err = {0};
    json_t *impact = NULL;
    (void)plan_rollback(guards, guard, NULL, &rollback, &impact, &err); /* then there are none */
    guard_rollback_deinit(&rollback);
    return impact;
}

static char *describe_rollback(const struct guard_rollback *rollback)
{
    size_t kept = json_array_size(rollback->kept);
    if (kept == 0) {
        return mem_strdup("The change was rolled back.");
    }
    char more[48] = "";
    if (kept > 1) {
        (void)snprintf(more, sizeof(more), " and %zu more", kept - 1);
    }
    return mem_printf("%s later edits replace or depend on %s%s.",
                      rollback->count > 0 ? "The change was rolled back, except that"
                                          : "Nothing was rolled back, because",
                      text_of(json_array_get(rollback->kept, 0)), more);
}

/* Returns the guard's last message (mem_free) if the rollback would remove protection, or NULL. */
static char *find_lost_protection(const struct guards *guards, const struct guard *guard,
                                  const struct guard_rollback *rollback, bool ignores_addresses)
{
    if (rollback->count == 0 || guard_scope_mode(guard->scope) == GUARD_MODE_UNDO_PROTECTION) {
        return NULL;
    }
    struct admin_prediction request = {.changes = rollback->changes,
                                       .count = rollback->count,
                                       .namespace_ = guard->summary.namespace_,
                                       .is_undo = true,
                                       .ignores_addresses = ignores_addresses};
    json_t *losses = guards->control->ops->predict(guards->control, &request);
    const char *loss = text_at_or(json_array_get(losses, 0), "message", NULL);
    if (loss == NULL && request.namespace_ != NULL && !guard->summary.is_tenant) {
        json_decref(losses);
        request.namespace_ = NULL;
        losses = guards->control->ops->predict(guards->control, &request);
        if (json_array_size(losses) > 0) { /* the namespace's users can read the message */
            loss = "a less protected route may take requests from another namespace";
        }
    }
    char *message = NULL;
    if (loss != NULL) {
        message = mem_printf(
            "The whole change stays, because a rollback would remove protection (%s). Correct the "
            "change, or undo it with `skeinctl rollback KIND NAME` for each edited object and "
            "`skeinctl delete` for each new one. Only a write "
            "with --undo-protection (API: undoProtection=true) lets its guard do that.",
            loss);
    }
    json_decref(losses);
    return message;
}

/* With `may_wait`, a guard that cannot roll anything back goes on. */
static void roll_back(const struct guards *guards, const struct guard *guard,
                      const struct guard_verdict *verdict, bool may_wait)
{
    const char *evidence = verdict->evidence;
    json_t *impact = NULL;
    struct guard_rollback rollback;
    struct err_info err = {0};
    char user[GUARD_ID_LEN + 8];
    (void)snprintf(user, sizeof(user), "guard %s", guard->id);
    int rc = plan_rollback(guards, guard, user, &rollback, &impact, &err);
    char *message = describe_rollback(&rollback);
    for (size_t i = 0; i < MIN(json_array_size(impact), (size_t)WARNINGS_MAX); i++) {
        char *longer =
            mem_printf("%s Warning: %s.", message, text_at(json_array_get(impact, i), "message"));
        mem_free(message);
        message = longer;
    }
    json_decref(impact);
    char *refusal = rc == RC_OK
                        ? find_lost_protection(guards, guard, &rollback, verdict->is_unreachable)
                        : NULL;
    if (refusal != NULL) {
        if (!may_wait) {
            end_guard(guards, guard, GUARD_STATE_FAILED, refusal, evidence);
        }
        mem_free(refusal);
    } else if (rc == RC_OK && rollback.count == 0 && !may_wait) {
        end_guard(guards, guard, GUARD_STATE_SUPERSEDED, message, evidence);
    } else if (rc == RC_OK && rollback.count > 0) {
        struct row_batch rows = {0};
        guard_add_end(guards, guard, GUARD_STATE_ROLLED_BACK, message, evidence, &rows);
        rc = write_changes(guards->control, rollback.changes, rollback.count, &rows, &(uint64_t){0},
                           &err);
        row_batch_deinit(&rows);
        if (rc == RC_OK) {
            log_warn("guard rolls a change back", "guard=%s objects=%zu reason=%s", guard->id,
                     rollback.count, evidence);
        }
    }
    mem_free(message);
    /* Other errors are about this node at this moment, so the next poll tries again. */
    if (rc == RC_INVALID || rc == RC_TOO_BIG || rc == RC_EXISTS || rc == RC_CORRUPT) {
        message = mem_printf("The rollback was refused: %s.", err.text);
        end_guard(guards, guard, GUARD_STATE_FAILED, message, evidence);
        mem_free(message);
    }
    guard_rollback_deinit(&rollback);
}

/* Returns a new scope without the routes that were edited since, and counts the edited objects. */
static json_t *remaining_scope(const struct guards *guards, const struct guard *guard,
                               size_t *ret_edited)
{
    const struct guard_undo_source source = source_of(guards, guard);
    json_t *scope = json_copy(guard->scope);
    *ret_edited = 0;
    for (size_t i = 0; i < guard->undo->n_objects; i++) {
        const Skein__Rows__GuardObject *object = guard->undo->objects[i];
        if (!guard_undo_is_edited(&source, object)) {
            continue;
        }
        if ((*ret_edited)++ == 0) {
            (void)json_object_set_new(scope, "routes", json_copy(value_at(scope, "routes")));
        }
        guard_scope_forget(scope, kind_by_number((uint16_t)object->kind), object->id);
    }
    json_decref(source.groups);
    return scope;
}

/* Whether a later guard watches this route or, for NULL, may yet bring back what this one's write
 * stored. */
static bool has_successor(const struct guards *guards, const struct guard *guard, const char *route)
{
    uint64_t hlc = guard_row(guards, guard, "")->hlc;
    for (const struct guard *other = guards->table; other != NULL; other = other->hh.next) {
        if (other->is_running && guard_row(guards, other, "")->hlc > hlc &&
            (other->undo == NULL ||
             (route != NULL ? guard_scope_covers(other->scope, route)
                            : guard_undo_overlaps(guard->undo, other->undo)))) {
            return true;
        }
    }
    return false;
}

struct poll_result {
    json_t *responses; /* of the members that gave one */
    size_t members;    /* that have not left */
    size_t alive;
    struct node_names silent;
};

/* Sums the counts, and returns how many members had some. The first complete baseline is stored,
 * so that it outlives the nodes that counted it. */
static size_t merge_counts(const struct guards *guards, const struct guard *guard,
                           const struct poll_result *poll, uint64_t seconds,
                           struct guard_counts **table)
{
    const struct row *stored = guard_row(guards, guard, "/before");
    size_t reported = 0;
    for (size_t i = 0; i < json_array_size(poll->responses); i++) {
        json_t *rows = json_object_get(json_array_get(poll->responses, i), guard->id);
        guard_counts_merge(table, rows, stored != NULL ? GUARD_AFTER : GUARD_BEFORE,
                           GUARD_WINDOWS - 1);
        reported += rows != NULL;
    }
    json_t *baseline = NULL;
    if (stored != NULL) {
        baseline = json_loadb((const char *)stored->value, stored->value_len, 0, NULL);
        guard_counts_merge(table, baseline, GUARD_BEFORE, GUARD_BEFORE);
    } else if (reported >= poll->alive || seconds >= BASELINE_WAIT_S) {
        struct row_batch rows = {0};
        struct err_info err = {0};
        char *name = mem_printf("%s/before", guard->id);
        baseline = guard_counts_encode(table, GUARD_PART_BYTES);
        guard_add_json(name, baseline, 0, &rows);
        (void)guards_write(guards, &rows, NULL, &err); /* the next poll tries again */
        mem_free(name);
    }
    json_decref(baseline);
    return reported;
}

static void pass(const struct guards *guards, const struct guard *guard,
                 const struct guard_verdict *verdict, size_t reported, size_t members,
                 const struct node_names *silent)
{
    const struct guard_sample *total = &verdict->total;
    char denied[160] = "";
    if (total->bad[GUARD_DENIED] > 0) {
        (void)snprintf(
            denied, sizeof(denied),
            " Access rules, limits or fixed responses denied %.1f%%, against %.1f%% before.",
            100 * total->bad[GUARD_DENIED] / total->requests,
            100 * verdict->before.bad[GUARD_DENIED] / MAX(verdict->before.requests, 1.0));
    }
    char missing[80 + NODE_NAMES_TEXT_MAX] = "";
    if (reported < members) {
        (void)snprintf(missing, sizeof(missing), " Only %zu of %zu nodes reported%s%s.", reported,
                       members, silent->count != 0 ? ", not " : "", silent->text);
    }
    char *message =
        total->requests == 0
            ? mem_printf("The watched routes had no requests since the change, and %.0f before it, "
                         "so the change is untested.%s",
                         verdict->before.requests, missing)
            : mem_printf("Errors did not rise clearly: %.0f of %.0f requests failed.%s%s",
                         total->bad[GUARD_ERRORS], total->requests, denied, missing);
    end_guard(guards, guard, GUARD_STATE_PASSED, message, NULL);
    mem_free(message);
}

static void decide(const struct guards *guards, struct guard *guard, const struct poll_result *poll)
{
    /* A node that is cut off may see errors for that very reason. Half is enough, so that the
     * survivor of two nodes decides. */
    size_t members = MIN(poll->members, guard->summary.members);
    if (json_array_size(poll->responses) * 2 < members) {
        guard->suspicion = (struct guard_suspicion){0};
        return;
    }
    if (guard_is_overdue(&guard->summary)) {
        end_guard(guards, guard, GUARD_STATE_FAILED, GUARD_OVERDUE_MESSAGE, NULL);
        return;
    }
    uint64_t now_ms = time_wall_ms();
    uint64_t seconds = (now_ms - MIN(now_ms, guard->summary.started_ms)) / 1000;
    bool is_over = now_ms >= guard->summary.until_ms;
    size_t edited = 0;
    json_t *scope = remaining_scope(guards, guard, &edited);
    bool waits = edited > 0 && !is_over && has_successor(guards, guard, NULL);
    /* With nothing left to roll back, the guard watches briefly, so that it can report errors. */
    bool is_replaced = edited == guard->undo->n_objects && !waits;
    guard->replaced_polls = is_replaced ? guard->replaced_polls + 1 : 0;
    if (guard->replaced_polls == 1) {
        guard->suspicion = (struct guard_suspicion){0};
    }
    struct guard_counts *table = NULL;
    struct guard_verdict verdict;
    size_t reported = merge_counts(guards, guard, poll, seconds, &table);
    guard_evaluate(&table, is_replaced ? guard->scope : scope, seconds, &verdict);
    /* A later change is the likelier cause, so its guard has the first turn. */
    bool is_confirmed = guard_confirm(&verdict, &guard->suspicion) &&
                        (guard->suspicion.verdicts > SUCCESSOR_VERDICTS ||
                         !has_successor(guards, guard, verdict.route));
    guard_counts_free(&table);
    json_decref(scope);
    /* New endpoints may need some time to start, so only their state at the end counts. */
    if (is_over && !is_replaced && verdict.total.requests > 0) {
        routing_flush(guards->control->routing);
        guard_release_evaluate(guards, guard, &verdict);
    }
    if (is_replaced && !is_confirmed && (is_over || guard->replaced_polls > REPLACED_POLLS)) {
        end_guard(guards, guard, GUARD_STATE_SUPERSEDED,
                  "Every object of the change was edited again, so the guard cannot roll it back.",
                  verdict.is_ongoing ? verdict.evidence : NULL);
    } else if (is_confirmed || (is_over && verdict.is_worse)) {
        roll_back(guards, guard, &verdict, waits);
    } else if (is_over) {
        pass(guards, guard, &verdict, reported, members, &poll->silent);
    }
}

/* ---- polling ---- */

struct poll {
    struct guards *guards;
    json_t *ids;
};

static void on_counts(void *arg, const struct rpc_result *results, size_t count)
{
    struct poll *poll = arg;
    struct guards *guards = poll->guards;
    struct poll_result result = {.responses = json_array()};
    for (size_t i = 0; i < count; i++) {
        (void)json_array_append_new(result.responses, rpc_json_response(&results[i]));
        result.members += results[i].state != MEMBER_LEFT;
        result.alive += results[i].state == MEMBER_ALIVE;
        if (results[i].rc != RC_OK && results[i].state != MEMBER_LEFT) {
            node_names_add(&result.silent, results[i].name);
        }
    }
    for (size_t i = 0; guards->may_decide && i < json_array_size(poll->ids); i++) {
        struct guard *guard = guard_find(guards, text_of(json_array_get(poll->ids, i)));
        if (guard != NULL && guard->undo != NULL) {
            decide(guards, guard, &result);
        }
    }
    guards->polls--;
    json_decref(result.responses);
    json_decref(poll->ids);
    mem_free(poll);
}

static void start_poll(struct guards *guards, json_t *ids)
{
    const struct rpc_request request = {
        .member = RPC_ALL_MEMBERS, .method = method, .timeout_ms = POLL_TIMEOUT_MS};
    struct err_info err = {0};
    struct poll *poll = mem_new(sizeof(*poll));
    *poll = (struct poll){guards, json_incref(ids)};
    if (rpc_json_call(guards->control->net, request, ids, on_counts, poll, &err) == RC_OK) {
        guards->polls++;
    } else {
        json_decref(poll->ids);
        mem_free(poll);
    }
}

static void guards_tick(void *self, struct control *control)
{
    struct guards *guards = self;
    if (control->proxy == NULL) {
        return;
    }
    struct store_health disk;
    struct err_info err = {0};
    /* A node that does not serve, or cannot write, only counts. */
    bool may_decide = control->phase == NODE_SERVING && control_disk_is_writable(control, &disk) &&
                      gossip_writable(control->core) &&
                      gossip_check_writes(control->core, &err) == RC_OK;
    const struct meter *meter = tier_meter(control->tier);
    uint64_t denials = proxy_unrouted_denials(control->proxy);
    uint64_t unrouted = proxy_unrouted(control->proxy);
    guard_unrouted_tick(&guards->unrouted, meter, unrouted);
    guard_unrouted_tick(&guards->undenied, meter, unrouted - MIN(denials, unrouted));
    guards->may_decide = may_decide;
    if (guards->table == NULL) {
        return;
    }
    uint64_t rank = MIN(member_rank_of_self(control->core), (size_t)TAKEOVER_RANKS);
    json_t *ids = json_array();
    for (struct guard *guard = guards->table; guard != NULL; guard = guard->hh.next) {
        if (!guard->is_running) {
            continue;
        }
        if (!guard_load(guards, guard)) {
            if (may_decide && rank == 0 && guard_is_overdue(&guard->summary)) {
                end_guard(guards, guard, GUARD_STATE_FAILED, GUARD_OVERDUE_MESSAGE, NULL);
            }
            continue;
        }
        bool counts_denials = guard_scope_mode(guard->scope) == GUARD_MODE_UNDO_PROTECTION;
        guard_meter_tick(&guard->counts, meter,
                         counts_denials ? &guards->unrouted : &guards->undenied, guard->scope);
        guard_meter_find_waiting(&guard->counts, meter, control->routing);
        if (time_mono_ms() >= guard->polled_ms + rank * TAKEOVER_MS) {
            (void)json_array_append_new(ids, json_string(guard->id));
        }
    }
    if (may_decide && json_array_size(ids) > 0 && guards->polls < POLLS_MAX) {
        start_poll(guards, ids);
    }
    json_decref(ids);
    guards_sweep(guards, may_decide && rank == 0);
}

static void guards_stop(void *self)
{
    struct guards *guards = self;
    guards->may_decide = false;
}

static int guards_new(struct control *control, struct err_info *err UNUSED)
{
    struct guards *guards = mem_new(sizeof(*guards));
    guards->control = control;
    rpc_register(control->net, method, serve_counts, guards);
    control->guards = guards;
    return RC_OK;
}

MODULE(guards) = {
    .start = guards_new,
    .row_changed = guards_apply,
    .tick = guards_tick,
    .stop = guards_stop,
    .free = guards_free,
};
