/*
 * A member confirms a purge in two steps. Gossip reports that it has stored the row, as for every
 * write. This node then asks it whether its cache has finished the work.
 */
#include "node/control/purge/purge_int.h"

#include "node/base/capability.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/status/status.h"
#include "node/control/writes/writes.h"

#include <stdio.h>
#include <stdlib.h>
#include <utlist.h>

enum { ASK_TIMEOUT_MS = 2000, ASK_GAP_MAX_MS = 200 };

static const char method[] = "purged";

/* One request to members, which may outlive its batch. */
struct purge_question {
    struct purge_ack *batch;
};

struct purge_ack {
    struct purge_ack *prev, *next;
    char scope[PURGE_SCOPE_MAX];
    struct dot write;
    struct purge_waiter *waiters;
    uint64_t durable_ms;
    uint64_t ask_ms;
    struct purge_question *question;
    uint64_t *finished; /* the ids of other members */
    size_t finished_count;
};

void purge_waiter_end(struct control *control, struct purge_waiter **list,
                      struct purge_waiter *waiter, int rc, const char *text)
{
    DL_DELETE(*list, waiter);
    waiter->done(waiter->arg, rc, gossip_revision(control->core), text);
    purge_request_deinit(&waiter->request);
    mem_free(waiter);
}

static void serve_question(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct purge_acks *acks = ctx;
    json_t *json = json_loadb(body, len, 0, NULL);
    const struct dot write = {{reply.caller, (uint32_t)rpc_json_number(json, "generation")},
                              rpc_json_number(json, "seq")};
    /* During an upgrade, the old process serves from its own cache until the commit. */
    bool is_done = json != NULL && !acks->control->is_successor &&
                   purge_queue_is_done(acks->queue, text_at(json, "scope"), write);
    json_decref(json);
    rpc_json_respond(reply, json_pack("{s:b}", "done", is_done));
}

void purge_acks_serve(struct purge_acks *acks)
{
    rpc_register(acks->control->net, method, serve_question, acks);
}

void purge_acks_add(struct purge_acks *acks, const char *scope, struct dot write,
                    struct purge_waiter *waiters)
{
    struct purge_ack *batch = mem_new(sizeof(*batch));
    (void)snprintf(batch->scope, sizeof(batch->scope), "%s", scope);
    batch->write = write;
    batch->waiters = waiters;
    batch->durable_ms = time_mono_ms();
    DL_APPEND(acks->batches, batch);
}

static void on_responses(void *arg, const struct rpc_result *results, size_t count)
{
    struct purge_ack *batch = ((struct purge_question *)arg)->batch;
    mem_free(arg);
    if (batch == NULL) {
        return;
    }
    batch->question = NULL;
    batch->finished = mem_grow(batch->finished, batch->finished_count + count, sizeof(uint64_t));
    size_t before = batch->finished_count;
    for (size_t i = 0; i < count; i++) {
        json_t *response = rpc_json_response(&results[i]);
        if (json_is_true(json_object_get(response, "done"))) {
            batch->finished[batch->finished_count++] = results[i].member;
        }
        json_decref(response);
    }
    if (batch->finished_count < before + count) {
        uint64_t waited_ms = time_mono_ms() - batch->durable_ms;
        batch->ask_ms = time_mono_ms() + MIN(waited_ms / 4 + 1, (uint64_t)ASK_GAP_MAX_MS);
    }
}

static bool has_finished(const struct purge_ack *batch, const struct gossip_member *member)
{
    return member_ids_contain(batch->finished, batch->finished_count, member->id) ||
           version_lacks(member->version, CAPABILITY_CACHE);
}

struct purge_tally {
    bool is_done_here;
    size_t confirmed;
    struct node_names missing;
    struct node_names dead;
    uint64_t to_ask[GOSSIP_MEMBERS_MAX]; /* ascending */
    size_t to_ask_count;
};

static void count_members(const struct purge_acks *acks, const struct purge_ack *batch,
                          struct purge_tally *tally)
{
    const struct gossip *core = acks->control->core;
    bool is_tracked = origin_compare(batch->write.origin, gossip_origin(core)) == 0;
    tally->is_done_here = purge_queue_is_done(acks->queue, batch->scope, batch->write);
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        bool is_stored = is_tracked && member->stored_seq >= batch->write.seq;
        if (!member->is_self && !status_is_running(member)) {
            if (member->state == MEMBER_DEAD) {
                node_names_add(&tally->dead, member->name);
            }
        } else if (member->is_self ? tally->is_done_here
                                   : is_stored && has_finished(batch, member)) {
            tally->confirmed++;
        } else {
            node_names_add(&tally->missing, member->name);
            if (!member->is_self && is_stored) {
                tally->to_ask[tally->to_ask_count++] = member->id;
            }
        }
    }
}

static void ask_members(struct control *control, struct purge_ack *batch,
                        const struct purge_tally *tally)
{
    const struct rpc_request request = {.members = tally->to_ask,
                                        .member_count = tally->to_ask_count,
                                        .method = method,
                                        .timeout_ms = ASK_TIMEOUT_MS};
    json_t *body =
        json_pack("{s:s, s:I, s:I}", "scope", batch->scope, "generation",
                  (json_int_t)batch->write.origin.generation, "seq", (json_int_t)batch->write.seq);
    struct err_info err = {0};
    batch->question = mem_new(sizeof(*batch->question));
    batch->question->batch = batch;
    if (rpc_json_call(control->net, request, body, on_responses, batch->question, &err) != RC_OK) {
        MEM_FREE(batch->question); /* the next turn tries again */
    }
    json_decref(body);
}

static void check_batch(struct purge_acks *acks, struct purge_ack *batch, bool is_stopping)
{
    struct purge_tally tally = {0};
    count_members(acks, batch, &tally);
    uint64_t waited_ms = time_mono_ms() - batch->durable_ms;
    bool needs_members = false;
    struct purge_waiter *waiter, *next;
    DL_FOREACH_SAFE (batch->waiters, waiter, next) {
        size_t required = write_track_required(acks->control, waiter->wait.ack);
        bool is_confirmed = tally.is_done_here && tally.confirmed >= required;
        if (!is_confirmed && !is_stopping && waited_ms < waiter->wait.timeout_ms) {
            needs_members = needs_members || required > 1;
            continue;
        }
        if (waiter->wait.ack == ADMIN_ACK_ALL && tally.dead.count != 0) {
            (void)json_array_append_new(
                waiter->warnings,
                json_sprintf("not purged on members that are down or cut off, until they have "
                             "caught up: %s",
                             tally.dead.text));
        }
        char text[320];
        (void)snprintf(
            text, sizeof(text),
            "durable on this node; %zu of the %zu required nodes had purged after %g s%s%s",
            tally.confirmed, required,
            (double)MIN(waited_ms, (uint64_t)waiter->wait.timeout_ms) / 1000,
            tally.missing.count != 0 ? ", not yet " : "", tally.missing.text);
        purge_waiter_end(acks->control, &batch->waiters, waiter, is_confirmed ? RC_OK : RC_TIMEOUT,
                         text);
    }
    if (needs_members && tally.to_ask_count != 0 && batch->question == NULL &&
        time_mono_ms() >= batch->ask_ms) {
        ask_members(acks->control, batch, &tally);
    }
}

bool purge_acks_turn(struct purge_acks *acks, bool is_stopping)
{
    struct purge_ack *batch, *next;
    DL_FOREACH_SAFE (acks->batches, batch, next) {
        check_batch(acks, batch, is_stopping);
        if (batch->waiters == NULL) {
            if (batch->question != NULL) {
                batch->question->batch = NULL;
            }
            DL_DELETE(acks->batches, batch);
            mem_free(batch->finished);
            mem_free(batch);
        }
    }
    return acks->batches != NULL;
}
