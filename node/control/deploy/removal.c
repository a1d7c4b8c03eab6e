/*
 * Deletes the endpoints of lost agents that have also been unreachable for ten timeouts. A demoted
 * endpoint gets no traffic that could show this, so one member asks all others to connect to it.
 * Any doubt, such as a member that does not respond, starts the wait again.
 */
#include "node/base/hash.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/objects.h"
#include "node/control/deploy/agents_int.h"
#include "node/control/deploy/probes.h"
#include "node/control/routing/routing_pool.h"
#include "node/control/writes/writes.h"

enum {
    TIMEOUTS_TO_REMOVE = 10,
    PROBES_PER_TIMEOUT = 2,
    BATCH_MAX = 64, /* endpoints of one request */
    ROUNDS_MAX = 8, /* concurrent requests */
};

struct removal_round {
    struct agents *agents;
    uint64_t began_ms;
    size_t count;
    char *ids[BATCH_MAX];
    char backend[OBJECT_ID_MAX + 1];
};

/* A member that does not run may be on the other side of a partition, and reach the endpoint. */
static bool is_own_task(const struct gossip *core, const char *backend)
{
    uint64_t highest = 0;
    bool is_self = false;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state == MEMBER_LEFT) {
            continue;
        }
        if (member->state != MEMBER_ALIVE) {
            return false;
        }
        uint64_t score = hash_sip64(member->id, 0, backend, strlen(backend));
        if (score >= highest) {
            highest = score;
            is_self = member->is_self;
        }
    }
    return is_self;
}

static bool keeps_an_endpoint(const struct agents *agents, const struct pool *pool)
{
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        if (agents_find_lost(agents, node->id) == NULL) {
            return true;
        }
    }
    return false;
}

/* Sets a flag for each endpoint to which every node that uses the Backend has failed to connect. */
static void find_unreachable(const struct removal_round *round, const struct rpc_result *results,
                             size_t count, bool ret_unreachable[BATCH_MAX])
{
    size_t failures[BATCH_MAX] = {0};
    size_t abstentions[BATCH_MAX] = {0};
    size_t witnesses = 0; /* includes the members that have not responded */
    for (size_t i = 0; i < count; i++) {
        Skein__Deploy__ProbeResponse *response = probes_read(&results[i], round->count);
        if (response == NULL) {
            witnesses += results[i].state != MEMBER_LEFT;
            continue;
        }
        witnesses += response->n_results != 0;
        for (size_t at = 0; at < response->n_results; at++) {
            failures[at] +=
                response->results[at]->outcome == SKEIN__DEPLOY__PROBE_RESULT__OUTCOME__Failed &&
                !response->results[at]->any_passed;
            abstentions[at] +=
                response->results[at]->outcome == SKEIN__DEPLOY__PROBE_RESULT__OUTCOME__Elsewhere;
        }
        skein__deploy__probe_response__free_unpacked(response, NULL);
    }
    for (size_t at = 0; at < round->count; at++) {
        ret_unreachable[at] = failures[at] != 0 && failures[at] + abstentions[at] == witnesses;
    }
}

/* The deletions are backdated, so they lose to an agent that has just written the Endpoint. */
static void remove_endpoints(const struct removal_round *round, const char *const *ids,
                             size_t count)
{
    struct control *control = round->agents->control;
    const struct pool *pool = pool_named(control->routing, round->backend);
    if (pool == NULL || !keeps_an_endpoint(round->agents, pool)) {
        return;
    }
    const struct kind *kinds_of_id[] = {kind_by_name("Endpoint"), kind_by_name("EndpointDrain")};
    struct admin_change changes[BATCH_MAX * ARRAY_LEN(kinds_of_id)];
    size_t change_count = 0;
    for (size_t k = 0; k < ARRAY_LEN(kinds_of_id); k++) {
        for (size_t i = 0; i < count; i++) {
            if (objects_find(control->objects, kinds_of_id[k], ids[i]) != NULL) {
                changes[change_count++] = (struct admin_change){.kind = kinds_of_id[k],
                                                                .id = ids[i],
                                                                .user = "agent timeout",
                                                                .is_backdated = true};
            }
        }
    }
    struct err_info err = {0};
    if (write_changes(control, changes, change_count, NULL, &(uint64_t){0}, &err) == RC_OK) {
        log_warn("removes unreachable endpoints of lost agents", "backend=%s count=%zu example=%s",
                 round->backend, count, endpoint_address_slash(ids[0]) + 1);
    }
}

static void round_free(struct removal_round *round)
{
    while (round->count > 0) {
        mem_free(round->ids[--round->count]);
    }
    round->agents->removal_rounds--;
    mem_free(round);
}

static void on_responses(void *arg, const struct rpc_result *results, size_t count)
{
    struct removal_round *round = arg;
    struct agents *agents = round->agents;
    bool is_unreachable[BATCH_MAX];
    const char *due[BATCH_MAX];
    size_t due_count = 0;
    find_unreachable(round, results, count, is_unreachable);
    for (size_t i = 0; i < round->count && !agents->is_stopped; i++) {
        struct registration *lost = agents_find_lost(agents, round->ids[i]);
        if (lost == NULL) {
            continue;
        }
        if (!is_unreachable[i]) {
            lost->unreachable_ms = 0;
        } else if (lost->unreachable_ms == 0) {
            lost->unreachable_ms = time_mono_ms();
        } else if (round->began_ms >=
                   lost->unreachable_ms + TIMEOUTS_TO_REMOVE * agents_timeout_ms(agents)) {
            due[due_count++] = round->ids[i];
        }
    }
    if (due_count != 0 && agents->control->phase == NODE_SERVING) {
        remove_endpoints(round, due, due_count);
    }
    round_free(round);
}

void removal_consider(struct agents *agents, const struct pool *pool)
{
    struct control *control = agents->control;
    /* The address of a UDP endpoint, or of one with clientPorts, need not accept connections. */
    bool may_remove = control->phase == NODE_SERVING && pool_serves(pool) && !pool->is_udp &&
                      !pool->keeps_port && is_own_task(control->core, pool->name) &&
                      keeps_an_endpoint(agents, pool);
    struct removal_round *round = mem_new(sizeof(*round));
    *round = (struct removal_round){.agents = agents, .began_ms = time_mono_ms()};
    memcpy(round->backend, pool->name, strlen(pool->name) + 1);
    bool has_room = ++agents->removal_rounds <= ROUNDS_MAX;
    uint64_t interval_ms = agents_timeout_ms(agents) / PROBES_PER_TIMEOUT;
    char *addresses[BATCH_MAX];
    Skein__Deploy__ProbeRequest request = SKEIN__DEPLOY__PROBE_REQUEST__INIT;
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        struct registration *lost = agents_find_lost(agents, node->id);
        if (lost != NULL && !may_remove) {
            lost->unreachable_ms = 0;
        } else if (lost != NULL && has_room && round->count < BATCH_MAX &&
                   round->began_ms >= lost->probed_ms + interval_ms) {
            lost->probed_ms = round->began_ms;
            round->ids[round->count] = mem_strdup(node->id);
            addresses[round->count] = unconst(endpoint_address_slash(round->ids[round->count]) + 1);
            round->count++;
            request.writer = MAX(request.writer, (uint32_t)node->written_by);
        }
    }
    request.backend = round->backend;
    request.addresses = addresses;
    request.n_addresses = round->count;
    request.has_writer = request.has_connect_only = request.connect_only = true;
    struct err_info err = {0};
    if (round->count == 0 || probes_call(control, &request, on_responses, round, &err) != RC_OK) {
        round_free(round);
    }
}
