/*
 * Runs the real balancing code in virtual time. Several nodes, each with its own Backend and
 * workers, send requests to servers of finite capacity. A server finishes a request even after its
 * client has given up, which is what makes an overload collapse.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_PROXY_ROUTE_BALANCE_SIM_H
#define SKEIN_TESTS_UNIT_NODE_PROXY_ROUTE_BALANCE_SIM_H

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/response_watch.h"
#include "node/proxy/route/verdict.h"
#include "tests/support/unit.h"

#include <math.h>

enum { SERVERS_MAX = 16, NODES_MAX = 8, WORKERS_MAX = 4, SLOTS_MAX = 64, EPOCH_MS = 1000000 };

enum mishap {
    FAULT_NONE = 0,
    FAULT_ERRORS,      /* `level` of the requests get 503 immediately */
    FAULT_LATE_ERRORS, /* the same, after the work is done */
    FAULT_HANGS,
    FAULT_SLOW,      /* by the factor `level` */
    FAULT_COLD,      /* the same, for its first `cold_requests` */
    FAULT_QUOTA,     /* 429 beyond `level` requests in each second */
    FAULT_REDIRECTS, /* immediately, and wrongly */
    FAULT_WRONG_200,
    FAULT_REFUSES, /* connections; the node retries elsewhere */
};

struct server {
    uint32_t weight;
    uint32_t slots; /* 0: unlimited */
    uint64_t zone;
    enum mishap fault;
    double level;
    uint32_t held;            /* idle long polls or streams of each node, from before the start */
    double from_ms, until_ms; /* of the fault; until_ms 0: to the end */
    bool is_down;             /* by its health check */
};

struct workload {
    uint64_t seed;
    uint32_t nodes, workers, server_count;
    uint32_t limit; /* requestsPerEndpoint, for each node */
    uint32_t cold_requests;
    uint32_t burst; /* requests that arrive together; 0: one */
    double rate, seconds, service_ms, patience_ms;
    double error_share, not_found_share, cancel_share, poll_share; /* of requests, at any server */
    double cheap_share; /* of requests, which need no slot and so overtake the queue */
    bool varies;        /* service times are exponential instead of constant */
    struct server servers[SERVERS_MAX];
};

struct result {
    uint32_t sent, failed;
    double waited_ms; /* in queues, by all requests that reached a server */
    uint32_t got[SERVERS_MAX];
    uint32_t samples; /* once a second on the first node */
    uint32_t shown[SERVERS_MAX][SYMPTOMS];
};

struct sim_request {
    double arrival_ms, end_ms, work;
    struct response_watch watch;
    enum outcome outcome;
    uint32_t node, worker;
    uint64_t luck;
    bool is_served, is_abandoned;
};

struct sim_node {
    struct catalog catalog;
    struct backend *backend;
    uint64_t turns[WORKERS_MAX];
    struct sim_request **queue;
    size_t queue_first, queue_end;
};

struct sim {
    const struct workload *load;
    struct result result;
    struct rng rng;
    struct sim_node nodes[NODES_MAX];
    double now_ms;
    double free_ms[SERVERS_MAX][SLOTS_MAX];
    uint32_t faulty_count[SERVERS_MAX];
    uint32_t quota_second[SERVERS_MAX];
    struct sim_request **heap; /* by end_ms */
    size_t heap_len;
};

static double unit_of(uint64_t bits)
{
    return ((double)(bits >> 11) + 0.5) * 0x1p-53;
}

/* Both policies of a comparison meet the same requests. */
static double luck_of(const struct sim_request *request, uint64_t purpose)
{
    return unit_of(hash_mix64(request->luck + purpose));
}

static uint64_t sim_clock(const struct sim *sim)
{
    return EPOCH_MS + (uint64_t)sim->now_ms;
}

static void heap_push(struct sim *sim, struct sim_request *request)
{
    size_t at = sim->heap_len++;
    for (; at > 0 && sim->heap[(at - 1) / 2]->end_ms > request->end_ms; at = (at - 1) / 2) {
        sim->heap[at] = sim->heap[(at - 1) / 2];
    }
    sim->heap[at] = request;
}

static struct sim_request *heap_pop(struct sim *sim)
{
    struct sim_request *top = sim->heap[0];
    struct sim_request *last = sim->heap[--sim->heap_len];
    size_t at = 0;
    for (size_t child = 1; child < sim->heap_len; at = child, child = 2 * at + 1) {
        child +=
            child + 1 < sim->heap_len && sim->heap[child + 1]->end_ms < sim->heap[child]->end_ms;
        if (last->end_ms <= sim->heap[child]->end_ms) {
            break;
        }
        sim->heap[at] = sim->heap[child];
    }
    sim->heap[at] = last;
    return top;
}

static enum mishap fault_now(const struct sim *sim, size_t idx)
{
    const struct server *server = &sim->load->servers[idx];
    bool is_on =
        sim->now_ms >= server->from_ms && (server->until_ms == 0 || sim->now_ms < server->until_ms);
    return is_on ? server->fault : FAULT_NONE;
}

/* Returns when the server has done this much further work. */
static double do_work(struct sim *sim, size_t idx, double work_ms)
{
    uint32_t slots = sim->load->servers[idx].slots;
    double *first = &sim->free_ms[idx][0];
    if (slots == 0) {
        return sim->now_ms + work_ms;
    }
    for (uint32_t i = 1; i < slots; i++) {
        first = sim->free_ms[idx][i] < *first ? &sim->free_ms[idx][i] : first;
    }
    *first = fmax(*first, sim->now_ms) + work_ms;
    return *first;
}

static bool exceeds_quota(struct sim *sim, size_t idx)
{
    if (sim->quota_second[idx] != (uint32_t)(sim->now_ms / 1000)) {
        sim->quota_second[idx] = (uint32_t)(sim->now_ms / 1000);
        sim->faulty_count[idx] = 0;
    }
    return ++sim->faulty_count[idx] > sim->load->servers[idx].level;
}

static void serve(struct sim *sim, struct sim_request *request, size_t idx)
{
    const struct workload *load = sim->load;
    double level = load->servers[idx].level;
    enum mishap fault = fault_now(sim, idx);
    bool is_hit = luck_of(request, 1) < level;
    request->is_served = false;
    request->end_ms = sim->now_ms + 1;
    request->outcome = OUTCOME_FAILURE;
    if (fault == FAULT_HANGS) {
        request->end_ms = INFINITY;
    } else if (fault == FAULT_REDIRECTS || fault == FAULT_WRONG_200) {
        request->outcome = fault == FAULT_REDIRECTS ? OUTCOME_NEUTRAL : OUTCOME_SUCCESS;
    } else if (!(fault == FAULT_ERRORS && is_hit) && luck_of(request, 2) >= load->error_share &&
               !(fault == FAULT_QUOTA && exceeds_quota(sim, idx))) {
        bool is_slow = fault == FAULT_SLOW ||
                       (fault == FAULT_COLD && sim->faulty_count[idx]++ < load->cold_requests);
        if (luck_of(request, 7) >= load->cheap_share) {
            double work_ms = request->work / (1 - load->cheap_share);
            request->end_ms = do_work(sim, idx, work_ms * (is_slow ? level : 1));
        }
        if (!(fault == FAULT_LATE_ERRORS && is_hit)) {
            bool is_found = luck_of(request, 3) >= load->not_found_share;
            request->outcome = is_found ? OUTCOME_SUCCESS : OUTCOME_NEUTRAL;
            request->is_served = true;
        }
    }
    request->is_abandoned = request->end_ms > request->arrival_ms + load->patience_ms;
    if (request->is_abandoned) {
        request->end_ms = request->arrival_ms + load->patience_ms;
        request->is_served = false;
    } else if (luck_of(request, 4) < load->cancel_share) { /* its client wants no response */
        request->is_abandoned = request->is_served = true;
        request->end_ms = fmin(request->end_ms, sim->now_ms + 1);
    } else if (request->is_served && luck_of(request, 5) < load->poll_share) {
        request->end_ms += 5000;
    }
}

/* Returns false if the request has to wait for a slot. */
static bool dispatch(struct sim *sim, struct sim_request *request)
{
    struct sim_node *node = &sim->nodes[request->node];
    struct endpoint *tried[3];
    struct balance_ask ask = {.rng = &sim->rng,
                              .turn = &node->turns[request->worker],
                              .now_ms = sim_clock(sim),
                              .hash = request->luck,
                              .tried = tried,
                              .has_waited =
                                  sim->now_ms >= request->arrival_ms + BALANCE_DEBT_WAIT_MS};
    bool is_full = false;
    while (ask.tried_count < ARRAY_LEN(tried)) {
        struct endpoint *endpoint = balance_pick(backend_endpoints(node->backend), &ask, &is_full);
        if (endpoint == NULL) {
            break;
        }
        size_t idx = addr_port(&endpoint->addr);
        response_watch_begin(&request->watch, endpoint, true, ask.now_ms);
        if (fault_now(sim, idx) != FAULT_REFUSES) {
            sim->result.got[idx]++;
            sim->result.waited_ms += sim->now_ms - request->arrival_ms;
            endpoint_begin(endpoint);
            serve(sim, request, idx);
            heap_push(sim, request);
            return true;
        }
        endpoint_connect_failed(endpoint, ask.now_ms);
        response_watch_end(&request->watch,
                           sim->load->servers[idx].is_down ? OUTCOME_FAILURE : OUTCOME_NONE,
                           ask.now_ms);
        tried[ask.tried_count++] = endpoint;
    }
    sim->result.failed += !is_full;
    return !is_full;
}

static void work_off_queue(struct sim *sim, struct sim_node *node)
{
    for (; node->queue_first < node->queue_end; node->queue_first++) {
        struct sim_request *request = node->queue[node->queue_first];
        node->backend->queue.length = (uint32_t)(node->queue_end - node->queue_first - 1);
        if (sim->now_ms >= request->arrival_ms + sim->load->patience_ms) {
            sim->result.failed++;
        } else if (!dispatch(sim, request)) {
            break;
        }
    }
    node->backend->queue.length = (uint32_t)(node->queue_end - node->queue_first);
}

static void advance_to(struct sim *sim, double time_ms)
{
    while (sim->heap_len != 0 && sim->heap[0]->end_ms <= time_ms) {
        struct sim_request *request = heap_pop(sim);
        struct endpoint *endpoint = request->watch.endpoint;
        sim->now_ms = request->end_ms;
        if (request->is_abandoned) {
            response_watch_abandon(&request->watch, sim_clock(sim));
        } else if (request->outcome != OUTCOME_FAILURE) {
            endpoint_note_good(endpoint, 0, sim_clock(sim));
        }
        response_watch_answer(&request->watch, request->outcome, sim_clock(sim));
        endpoint_end(endpoint);
        sim->result.failed += !request->is_served;
        work_off_queue(sim, &sim->nodes[request->node]);
    }
    sim->now_ms = time_ms;
}

static void start_node(struct sim *sim, struct sim_node *node, enum balance balance, bool has_check)
{
    const struct workload *load = sim->load;
    struct proxy_endpoint from[SERVERS_MAX] = {0};
    const struct proxy_backend policy = {.balance = balance,
                                         .panic_percent = 50,
                                         .prefer_zone = load->servers[0].zone != 0,
                                         .connections_per_endpoint_max = load->limit};
    for (uint16_t i = 0; i < (uint16_t)load->server_count; i++) {
        assert_int_equal(addr_parse("192.0.2.1:1", &from[i].addr.ip, NULL), RC_OK);
        addr_set_port(&from[i].addr.ip, i);
        from[i].weight = MAX(load->servers[i].weight, 1U);
        from[i].zone = load->servers[i].zone;
        from[i].down = has_check && load->servers[i].is_down;
    }
    catalog_init(&node->catalog, 1);
    if (policy.prefer_zone) {
        const struct proxy_zone_load zones[] = {{.zone = 1, .load = 1}, {.zone = 2, .load = 1}};
        catalog_set_zones(&node->catalog, 1 + (uint64_t)(node - sim->nodes) % 2, zones, 2);
    }
    node->backend = backend_make(&node->catalog, "b");
    struct err_info err;
    assert_int_equal(backend_replace(node->backend, &policy, from, load->server_count, &err),
                     RC_OK);
    for (size_t i = 0; i < load->server_count; i++) {
        struct endpoint *endpoint = backend_endpoints(node->backend)->entries[i].endpoint;
        endpoint->in_flight = load->servers[i].held;
        endpoint->sent = endpoint->answered = load->servers[i].held != 0;
    }
    for (size_t i = 0; i < WORKERS_MAX; i++) {
        node->turns[i] = rng_below(&sim->rng, UINT32_MAX);
    }
}

static void sample_verdicts(struct sim *sim)
{
    const struct endpoint_set *set = backend_endpoints(sim->nodes[0].backend);
    sim->result.samples++;
    for (uint32_t i = 0; i < set->count; i++) {
        struct proxy_verdict verdict = verdict_report(set, &set->entries[i], sim_clock(sim));
        sim->result.shown[i][verdict.symptom]++;
    }
}

/* Without `has_check`, the nodes do not know which servers are down. */
static struct result simulate(const struct workload *load, enum balance balance, bool has_check)
{
    size_t count = (size_t)(load->rate * load->seconds);
    struct sim *sim = mem_new(sizeof(*sim));
    struct sim_request *requests = mem_array(count, sizeof(*requests));
    struct rng arrivals;
    sim->load = load;
    sim->heap = mem_array(count, sizeof(*sim->heap));
    rng_init(&sim->rng, load->seed + 1);
    rng_init(&arrivals, load->seed);
    for (size_t i = 0; i < load->nodes; i++) {
        start_node(sim, &sim->nodes[i], balance, has_check);
        sim->nodes[i].queue = mem_array(count, sizeof(*sim->nodes[i].queue));
    }
    uint32_t burst = MAX(load->burst, 1U);
    for (size_t i = 0; i < count; i++) {
        double gap_ms = -log(unit_of(rng_next(&arrivals))) * 1000 * burst / load->rate;
        advance_to(sim, sim->now_ms + (i % burst == 0 ? gap_ms : 0));
        struct sim_request *request = &requests[i];
        request->arrival_ms = sim->now_ms;
        request->node = (uint32_t)rng_below(&arrivals, load->nodes);
        request->worker = (uint32_t)rng_below(&arrivals, load->workers);
        request->luck = rng_next(&arrivals);
        request->work = load->service_ms * (load->varies ? -log(luck_of(request, 6)) : 1);
        struct sim_node *node = &sim->nodes[request->node];
        node->queue[node->queue_end++] = request;
        work_off_queue(sim, node);
        if (sim->now_ms >= 1000.0 * (sim->result.samples + 1)) {
            sample_verdicts(sim);
        }
    }
    advance_to(sim, sim->now_ms + 2 * load->patience_ms + 10000);
    struct result result = sim->result;
    result.sent = (uint32_t)count;
    for (size_t i = 0; i < load->nodes; i++) {
        struct sim_node *node = &sim->nodes[i];
        assert_int_equal(node->queue_first, node->queue_end); /* no request is left waiting */
        backend_put(node->backend);
        catalog_deinit(&node->catalog);
        mem_free(node->queue);
    }
    mem_free(sim->heap);
    mem_free(requests);
    mem_free(sim);
    return result;
}

static double percent_of(uint32_t part, const struct result *result)
{
    return 100.0 * part / result->sent;
}

#endif
