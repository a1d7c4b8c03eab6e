/*
 * Responds to the probe requests of members. It has a prober of its own, whose first vote on a
 * target is the result. A name is never awaited: the caller repeats its request anyway.
 */
#include "node/control/deploy/probes.h"

#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/control/config/settings.h"
#include "node/control/deploy/outage_probes.h"
#include "node/control/deploy/probe_checks.h"
#include "node/control/module/module.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_srv.h"
#include "node/net/socket_endpoint.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <stdlib.h>

#define OUTCOME(name) SKEIN__DEPLOY__PROBE_RESULT__OUTCOME__##name

enum {
    RUNS_MAX = 256,
    NAMESPACE_RUNS_MAX = 64,
    CANDIDATES_MAX = 8192,
    NAMESPACE_CANDIDATES_MAX = 1024,
    CANDIDATE_KEEP_MS = 30000,
    RESOLVE_INTERVAL_MS = 2000,
    OWN_ADDRESSES_MAX = 3,
    QUEUE_ALLOWANCE_MS = 1000, /* for the wait in the prober's queue */
};

/* An address that was lately probed for a Backend. */
struct candidate {
    UT_hash_handle hh;            /* by id */
    struct resolver_watch *watch; /* of a name */
    struct addr *passed;          /* its IP addresses, if all passed the last probe */
    size_t passed_count;
    bool has_passed;
    uint64_t probed_ms;
    char id[]; /* that its Endpoint would have */
};

/* One check of one IP address. */
struct run_target {
    struct run_target *next;
    struct probe_run *run;
    struct prober_target *target;
    size_t index; /* of the request's address */
    char address[ENDPOINT_TEXT_MAX];
    bool is_done;
};

struct probe_run {
    struct probe_run *prev, *next;
    struct probes *probes;
    struct rpc_reply reply;
    void (*done)(void *arg, enum own_probe_result result); /* of probes_run_own, or NULL */
    void *done_arg;
    Skein__Deploy__ProbeRequest *request;
    struct probe_checks checks;
    Skein__Deploy__ProbeResult *results; /* one for each address */
    struct run_target *targets;
    size_t address_count; /* IP addresses */
    size_t pending;
    uint64_t deadline_ms;
};

struct probes {
    struct control *control;
    struct prober *prober;
    struct probe_run *runs;
    struct probe_survey *surveys;
    struct outage_probes *outages; /* NULL once the node stops */
    struct candidate *candidates;
    json_t *candidate_counts; /* by namespace */
};

struct probe_survey **probes_surveys(struct probes *probes)
{
    return &probes->surveys;
}

/* ---- candidates ---- */

/* Returns the namespace's new count. */
static json_int_t count_candidates(const struct probes *probes, const char *id, int change)
{
    size_t len = strcspn(id, "/");
    json_int_t count =
        json_integer_value(json_object_getn(probes->candidate_counts, id, len)) + change;
    if (count == 0) {
        (void)json_object_deln(probes->candidate_counts, id, len);
    } else {
        (void)json_object_setn_new(probes->candidate_counts, id, len, json_integer(count));
    }
    return count;
}

/* Finds or adds it. Returns NULL if there are too many. */
static struct candidate *use_candidate(struct probes *probes, const char *backend,
                                       const char *address)
{
    char *id = mem_printf("%s/%s", backend, address);
    size_t len = strlen(id);
    struct candidate *candidate = NULL;
    HASH_FIND_STR(probes->candidates, id, candidate);
    if (candidate == NULL && HASH_COUNT(probes->candidates) < CANDIDATES_MAX &&
        count_candidates(probes, id, 0) < NAMESPACE_CANDIDATES_MAX) {
        candidate = mem_new(sizeof(*candidate) + len + 1);
        memcpy(candidate->id, id, len + 1);
        HASH_ADD_KEYPTR(hh, probes->candidates, candidate->id, (unsigned)len, candidate);
        (void)count_candidates(probes, id, 1);
    }
    if (candidate != NULL) {
        candidate->probed_ms = time_mono_ms();
    }
    mem_free(id);
    return candidate;
}

static void expire_candidates(struct probes *probes, uint64_t now_ms)
{
    struct candidate *candidate, *next;
    HASH_ITER (hh, probes->candidates, candidate, next) {
        if (now_ms >= candidate->probed_ms + CANDIDATE_KEEP_MS) {
            HASH_DEL(probes->candidates, candidate);
            (void)count_candidates(probes, candidate->id, -1);
            resolver_unwatch(candidate->watch);
            mem_free(candidate->passed);
            mem_free(candidate);
        }
    }
}

/* routing.has_passed */
static bool has_passed(void *ctx, const char *id, const struct endpoint_addr *addr)
{
    const struct probes *probes = ctx;
    const struct candidate *candidate = NULL;
    HASH_FIND_STR(probes->candidates, id, candidate);
    if (addr->socket != NULL) {
        return candidate != NULL && candidate->has_passed;
    }
    for (size_t i = 0; candidate != NULL && i < candidate->passed_count; i++) {
        if (addr_compare(&candidate->passed[i], &addr->ip) == 0) {
            return true;
        }
    }
    return false;
}

static void note_result(struct probe_run *run, size_t index)
{
    const Skein__Deploy__ProbeResult *result = &run->results[index];
    struct candidate *candidate =
        use_candidate(run->probes, run->request->backend, run->request->addresses[index]);
    if (candidate == NULL) {
        return;
    }
    candidate->has_passed = result->outcome == OUTCOME(Passed);
    candidate->passed_count = 0;
    candidate->passed = mem_grow(candidate->passed, result->n_resolved + 1, sizeof(struct addr));
    for (size_t i = 0; result->outcome == OUTCOME(Passed) && i < result->n_resolved; i++) {
        candidate->passed_count +=
            addr_parse(result->resolved[i], &candidate->passed[candidate->passed_count], NULL) ==
            RC_OK;
    }
}

/* ---- runs ---- */

/* The first result other than Passed stays. `address` may be NULL. */
static void set_outcome(struct probe_run *run, size_t index,
                        Skein__Deploy__ProbeResult__Outcome outcome, const char *address,
                        const char *why)
{
    Skein__Deploy__ProbeResult *result = &run->results[index];
    if (result->outcome == OUTCOME(Passed)) {
        bool is_named = address != NULL && strcmp(address, run->request->addresses[index]) != 0;
        result->outcome = outcome;
        result->message = is_named ? mem_printf("%s: %s", address, why) : mem_strdup(why);
    }
}

static void on_vote(void *owner, enum check_vote vote, const char *why)
{
    struct run_target *target = owner;
    struct probe_run *run = target->run;
    if (target->is_done) {
        return;
    }
    target->is_done = true;
    if (vote == CHECK_UP) {
        run->results[target->index].has_any_passed = run->results[target->index].any_passed = true;
    } else {
        set_outcome(run, target->index, OUTCOME(Failed), target->address, why);
    }
    if (--run->pending == 0) {
        control_wake(run->probes->control, 0);
    }
}

static void start_checks(struct probe_run *run, const struct pool *pool, size_t index,
                         const struct endpoint_addr *addr, const char *host)
{
    char *authority = authority_without_dot(host);
    for (size_t i = 0; i < run->checks.count; i++) {
        struct run_target *target = mem_new(sizeof(*target));
        *target = (struct run_target){.next = run->targets, .run = run, .index = index};
        (void)endpoint_addr_format(addr, target->address);
        target->target =
            prober_add(run->probes->prober, addr, authority, run->checks.specs[i], target);
        prober_set_tenant(target->target, tenant_of(pool->name));
        prober_seed(run->probes->prober, target->target, CHECK_UNKNOWN, 0, CANDIDATE_KEEP_MS);
        run->targets = target;
        run->pending++;
    }
    mem_free(authority);
}

static void add_targets(struct probe_run *run, const struct pool *pool, size_t index,
                        const struct endpoint_addr *addr, const char *host)
{
    Skein__Deploy__ProbeResult *result = &run->results[index];
    const struct endpoint_node node = {.pool = unconst(pool),
                                       .written_by = (uint8_t)run->request->writer};
    struct routing_health denial;
    char text[ENDPOINT_TEXT_MAX];
    if (egress_denial(&node, addr, &denial)) {
        set_outcome(run, index, OUTCOME(Denied), NULL, denial.message);
        return;
    }
    if (++run->address_count > ADMIN_PROBE_ADDRESSES_MAX) {
        set_outcome(run, index, OUTCOME(Skipped), NULL, "the names have more than 256 addresses");
        return;
    }
    result->resolved = mem_grow(result->resolved, result->n_resolved + 1, sizeof(char *));
    result->resolved[result->n_resolved++] = mem_strdup(endpoint_addr_format(addr, text));
    start_checks(run, pool, index, addr, host);
}

/* A node that does not allow the folder never uses the socket, so it makes no probe. */
static void add_socket(struct probe_run *run, const struct pool *pool, size_t index)
{
    const struct endpoint_node node = {.pool = unconst(pool),
                                       .written_by = (uint8_t)run->request->writer};
    const struct endpoint_addr addr = {.socket = run->request->addresses[index],
                                       .grant = egress_socket_grant(&node)};
    if (egress_allows(&node, &addr) && socket_endpoint_inspect(&addr) == SOCKET_NOT_ALLOWED) {
        set_outcome(run, index, OUTCOME(Elsewhere), NULL,
                    socket_endpoint_error_text(SOCKET_NOT_ALLOWED));
    } else {
        add_targets(run, pool, index, &addr, NULL);
    }
}

static void on_name_changed(void *arg UNUSED)
{
}

/* The watch has the name that routing would give it, so an Endpoint shares its addresses. */
static struct resolver_watch *watch_name(const struct pool *pool, const char *address)
{
    const char *colon = strchrnul(address, ':');
    char *name = mem_strndup(address, (size_t)(colon - address));
    char *servers = egress_nameservers(pool);
    char *host = servers != NULL ? resolver_name_at(name, servers, pool->name) : mem_strdup(name);
    struct resolver_watch *watch = (*colon == '\0' ? resolver_watch_srv : resolver_watch)(
        pool->routing->resolver, tenant_of(pool->name), host, RESOLVE_INTERVAL_MS, UINT64_MAX,
        on_name_changed, NULL);
    mem_free(host);
    mem_free(servers);
    mem_free(name);
    return watch;
}

static void add_name(struct probe_run *run, const struct pool *pool, size_t index,
                     struct candidate *candidate)
{
    const char *address = run->request->addresses[index];
    if (candidate->watch == NULL) {
        candidate->watch = watch_name(pool, address);
    }
    struct resolver_view view;
    resolver_view(candidate->watch, &view);
    if (view.count == 0) {
        char *why = mem_printf("the name does not resolve: %s",
                               view.error != NULL ? view.error : "the lookup has not ended");
        set_outcome(run, index, OUTCOME(Skipped), NULL, why);
        mem_free(why);
    }
    for (size_t i = 0; i < view.count; i++) {
        struct addr addr = view.addrs[i];
        const char *colon = strchr(address, ':');
        if (colon != NULL) {
            addr_set_port(&addr, (uint16_t)strtoul(colon + 1, NULL, 10));
        }
        add_targets(run, pool, index, ENDPOINT_IP(addr),
                    colon != NULL ? address : view.targets[i].authority);
    }
}

static void add_address(struct probe_run *run, const struct pool *pool, size_t index)
{
    const char *address = run->request->addresses[index];
    skein__deploy__probe_result__init(&run->results[index]);
    run->results[index].has_outcome = true;
    run->results[index].outcome = OUTCOME(Passed);
    char canonical[ENDPOINT_ADDRESS_MAX];
    struct addr addr;
    if (backend_address_canonical(address, canonical, NULL) != RC_OK ||
        strcmp(address, canonical) != 0) {
        set_outcome(run, index, OUTCOME(Skipped), NULL, "it is not an endpoint's address");
        return;
    }
    bool is_ip = endpoint_address_is_ip(address) && addr_parse(address, &addr, NULL) == RC_OK;
    bool is_kept = !is_ip || !run->request->connect_only;
    struct candidate *candidate = is_kept ? use_candidate(run->probes, pool->name, address) : NULL;
    if (is_kept && candidate == NULL) {
        set_outcome(run, index, OUTCOME(Skipped), NULL,
                    "too many addresses were probed in the last 30 s");
    } else if (is_ip) {
        add_targets(run, pool, index, ENDPOINT_IP(addr), NULL);
    } else if (socket_path_of(address) != NULL) {
        add_socket(run, pool, index);
    } else {
        add_name(run, pool, index, candidate);
    }
}

static void respond(struct rpc_reply reply, const Skein__Deploy__ProbeResponse *response)
{
    uint8_t *bytes = mem_new(skein__deploy__probe_response__get_packed_size(response) + 1);
    rpc_respond(reply, bytes, skein__deploy__probe_response__pack(response, bytes));
    mem_free(bytes);
}

static void respond_with_results(struct probe_run *run)
{
    Skein__Deploy__ProbeResponse response = SKEIN__DEPLOY__PROBE_RESPONSE__INIT;
    response.check = run->checks.text;
    response.n_results = run->request->n_addresses;
    response.results = mem_array(response.n_results + 1, sizeof(*response.results));
    for (size_t i = 0; i < response.n_results; i++) {
        response.results[i] = &run->results[i];
        if (!run->request->connect_only) {
            note_result(run, i);
        }
    }
    respond(run->reply, &response);
    mem_free(response.results);
}

static enum own_probe_result own_result(const struct probe_run *run)
{
    if (run->results[0].any_passed) {
        return OWN_PROBE_PASSED;
    }
    return run->checks.has_request && run->pending == 0 ? OWN_PROBE_FAILED : OWN_PROBE_UNKNOWN;
}

static void run_end(struct probe_run *run)
{
    while (run->targets != NULL) {
        struct run_target *target = run->targets;
        if (!target->is_done) {
            set_outcome(run, target->index, OUTCOME(Skipped), target->address,
                        "the node could not make the probe in time");
        }
        prober_remove(run->probes->prober, target->target);
        run->targets = target->next;
        mem_free(target);
    }
    if (run->done != NULL) {
        run->done(run->done_arg, own_result(run));
    } else {
        respond_with_results(run);
    }
    for (size_t i = 0; i < run->request->n_addresses; i++) {
        while (run->results[i].n_resolved > 0) {
            mem_free(run->results[i].resolved[--run->results[i].n_resolved]);
        }
        mem_free(run->results[i].resolved);
        mem_free(run->results[i].message);
    }
    DL_DELETE(run->probes->runs, run);
    probe_checks_deinit(&run->checks);
    skein__deploy__probe_request__free_unpacked(run->request, NULL);
    mem_free(run->results);
    mem_free(run);
}

/* Returns the pool of the request's Backend, or NULL if the request is refused. */
static const struct pool *admit_request(const struct probes *probes,
                                        const Skein__Deploy__ProbeRequest *request,
                                        const char **ret_refusal)
{
    if (request == NULL || request->backend == NULL || request->writer > UINT8_MAX ||
        request->n_addresses > ADMIN_PROBE_ADDRESSES_MAX) {
        *ret_refusal = "the request is malformed";
        return NULL;
    }
    size_t count = 0, same_count = 0;
    for (const struct probe_run *run = probes->runs; run != NULL; run = run->next) {
        if (run->done == NULL) {
            count++;
            same_count += tenant_of(run->request->backend) == tenant_of(request->backend);
        }
    }
    if (count >= RUNS_MAX || same_count >= NAMESPACE_RUNS_MAX) {
        *ret_refusal = "too many probes are in progress";
        return NULL;
    }
    routing_flush(probes->control->routing);
    const struct pool *pool = pool_named(probes->control->routing, request->backend);
    if (pool == NULL || !pool_serves(pool)) {
        *ret_refusal = "it does not have the Backend, or cannot use it";
        return NULL;
    }
    return pool;
}

/* Takes the request, unless it returns NULL. The caller adds the targets. */
static struct probe_run *run_new(struct probes *probes, const struct pool *pool, const char *route,
                                 Skein__Deploy__ProbeRequest *request, struct err_info *err)
{
    struct probe_run *run = mem_new(sizeof(*run));
    *run = (struct probe_run){.probes = probes, .request = request};
    if (probe_checks_init(&run->checks, pool, route, request, err) != RC_OK) {
        probe_checks_deinit(&run->checks);
        mem_free(run);
        return NULL;
    }
    run->results = mem_array(request->n_addresses + 1, sizeof(*run->results));
    run->deadline_ms = time_mono_ms() + run->checks.timeout_ms + QUEUE_ALLOWANCE_MS;
    DL_APPEND(probes->runs, run);
    control_wake(probes->control, 0);
    return run;
}

/* Takes the request, unless it fails. */
static int run_begin(struct probes *probes, const struct pool *pool, struct rpc_reply reply,
                     Skein__Deploy__ProbeRequest *request, struct err_info *err)
{
    struct probe_run *run = run_new(probes, pool, NULL, request, err);
    if (run == NULL) {
        return RC_INVALID;
    }
    run->reply = reply;
    for (size_t i = 0; i < request->n_addresses; i++) {
        add_address(run, pool, i);
    }
    return RC_OK;
}

static void on_request(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct control *control = ctx;
    const Skein__Deploy__ProbeResponse unused = SKEIN__DEPLOY__PROBE_RESPONSE__INIT;
    if (settings_api_only(control->settings) || control->phase >= NODE_DRAINING) {
        respond(reply, &unused);
        return;
    }
    if (control->proxy == NULL || control->probes->prober == NULL) {
        rpc_fail(reply, "it is starting");
        return;
    }
    Skein__Deploy__ProbeRequest *request = skein__deploy__probe_request__unpack(NULL, len, body);
    const char *refusal = NULL;
    const struct pool *pool = admit_request(control->probes, request, &refusal);
    struct err_info err = {0};
    if (pool == NULL) {
        rpc_fail(reply, refusal);
    } else if (pool->route_count != 0 && !pool_is_active(control->routing, pool)) {
        respond(reply, &unused); /* any node may get a Backend that has no route yet */
    } else if (run_begin(control->probes, pool, reply, request, &err) != RC_OK) {
        rpc_fail(reply, err.text);
    } else {
        return;
    }
    skein__deploy__probe_request__free_unpacked(request, NULL);
}

/* ---- the node's own probes ---- */

/* Returns how many indexes it has chosen: that of the address, and those of the next endpoints that
 * take requests. The address has served clients, so dead endpoints alone cannot fail the probe,
 * unless it is a former address of a DNS name. The first endpoints then stand in for it. */
static size_t choose_endpoints(const struct pool_expansion *expansion, const char *address,
                               size_t chosen[OWN_ADDRESSES_MAX])
{
    char text[ENDPOINT_TEXT_MAX];
    size_t first = 0, count = 0;
    while (first < expansion->count &&
           strcmp(endpoint_addr_format(&expansion->endpoints[first].addr, text), address) != 0) {
        first++;
    }
    if (first < expansion->count) {
        chosen[count++] = first;
    }
    for (size_t i = count; i < expansion->count && count < OWN_ADDRESSES_MAX; i++) {
        size_t at = (first + i) % expansion->count;
        const struct proxy_endpoint *endpoint = &expansion->endpoints[at];
        if (endpoint->weight > 0 && !endpoint->draining && !endpoint->backup) {
            chosen[count++] = at;
        }
    }
    return count;
}

/* The run has one result, which all its targets share. */
static struct probe_run *own_run_new(struct probes *probes, const struct pool *pool,
                                     const char *route)
{
    char *addresses[] = {unconst("")};
    Skein__Deploy__ProbeRequest draft = SKEIN__DEPLOY__PROBE_REQUEST__INIT;
    draft.addresses = addresses;
    draft.n_addresses = ARRAY_LEN(addresses);
    uint8_t bytes[8];
    Skein__Deploy__ProbeRequest *request = skein__deploy__probe_request__unpack(
        NULL, skein__deploy__probe_request__pack(&draft, bytes), bytes);
    struct err_info err = {0};
    struct probe_run *run = request != NULL ? run_new(probes, pool, route, request, &err) : NULL;
    if (run == NULL) {
        skein__deploy__probe_request__free_unpacked(request, NULL);
    }
    return run;
}

static const char *authority_of(const struct endpoint_node *node, const struct endpoint_addr *addr)
{
    if (node->host == NULL) {
        return NULL;
    }
    const struct resolver_target *target = srv_target(node, &addr->ip);
    return target != NULL ? target->authority : endpoint_spec(endpoint_object(node))->address;
}

bool probes_run_own(struct probes *probes, const char *route, const char *backend,
                    const char *address, void (*done)(void *arg, enum own_probe_result result),
                    void *arg)
{
    const struct routing *routing = probes->control->routing;
    const struct pool *pool = pool_named(routing, backend);
    if (pool == NULL) {
        return false;
    }
    struct routing_mark mark = routing_mark(routing);
    struct pool_expansion expansion; /* it has only what the endpoint address policy allows */
    pool_expand(pool, &expansion);
    size_t chosen[OWN_ADDRESSES_MAX];
    size_t count = choose_endpoints(&expansion, address, chosen);
    struct probe_run *run = count > 0 ? own_run_new(probes, pool, route) : NULL;
    if (run != NULL) {
        run->done = done;
        run->done_arg = arg;
        for (size_t i = 0; i < count && run->checks.has_request; i++) {
            const struct endpoint_addr *addr = &expansion.endpoints[chosen[i]].addr;
            start_checks(run, pool, 0, addr, authority_of(expansion.nodes[chosen[i]], addr));
        }
    }
    mem_free(expansion.endpoints);
    mem_free(expansion.nodes);
    routing_release(routing, mark);
    return run != NULL;
}

/* ---- the module ---- */

static void probes_turn(void *self, struct control *control UNUSED)
{
    struct probes *probes = self;
    struct probe_run *run, *next;
    DL_FOREACH_SAFE (probes->runs, run, next) {
        if (run->pending == 0 || time_mono_ms() >= run->deadline_ms) {
            run_end(run);
        }
    }
}

static void probes_tick(void *self, struct control *control UNUSED)
{
    struct probes *probes = self;
    expire_candidates(probes, time_mono_ms());
    if (probes->outages != NULL) {
        outage_probes_tick(probes->outages);
    }
}

static int probes_start(struct control *control, struct err_info *err UNUSED)
{
    static const struct prober_ops ops = {.on_vote = on_vote};
    control->probes = mem_new(sizeof(struct probes));
    *control->probes = (struct probes){.control = control,
                                       .prober = prober_new(&control->loop, &ops),
                                       .candidate_counts = json_object()};
    control->probes->outages = outage_probes_new(control);
    control->routing->has_passed = has_passed;
    control->routing->has_passed_ctx = control->probes;
    rpc_register(control->net, PROBES_METHOD, on_request, control);
    return RC_OK;
}

static void probes_stop(void *self)
{
    struct probes *probes = self;
    while (probes->runs != NULL) {
        run_end(probes->runs);
    }
    outage_probes_free(probes->outages);
    probes->outages = NULL;
    expire_candidates(probes, UINT64_MAX);
    prober_free(probes->prober);
    probes->prober = NULL;
}

static void probes_free(void *self)
{
    struct probes *probes = self;
    json_decref(probes->candidate_counts);
    mem_free(probes);
}

MODULE(probes) = {
    .start = probes_start,
    .turn = probes_turn,
    .tick = probes_tick,
    .stop = probes_stop,
    .free = probes_free,
};
