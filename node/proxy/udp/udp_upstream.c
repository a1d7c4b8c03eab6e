/*
 * Connects a flow to an endpoint, moves its datagrams, and reacts to the endpoint's errors.
 */
#include "node/base/crash_subject.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/route/verdict.h"
#include "node/proxy/sticky/affinity.h"
#include "node/proxy/tcp/client_port.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/udp_flow.h"
#include "node/proxy/worker/datagram_group.h"

#include <errno.h>
#include <unistd.h>

/*
 * Remembers the endpoints that left flows unanswered, so that new flows avoid them.
 *
 * Servers ignore some requests, such as malformed ones, and any client can send those. So a record
 * concerns one client address until the endpoint has ignored a second one. Any response of the
 * endpoint voids all its records. They live in a lossy hash table that all workers share.
 */

enum {
    TRIAL_INTERVAL_MS = 10000,
    TIME_BITS = 40, /* a record is the top of its key's hash, followed by its time */

    /* These stand in for the key of a client. */
    SOME_CLIENT = 1,
    ALL_CLIENTS = 2,
};

#define TIME_MASK ((UINT64_C(1) << TIME_BITS) - 1)

struct silence_record {
    _Atomic uint64_t *place;
    uint64_t renewed; /* its value with the present time */
};

static struct silence_record record_of(const struct udp_flow *flow, const struct endpoint *endpoint,
                                       uint64_t client)
{
    uint64_t hash = hash_mix64(hash_mix64((uintptr_t)endpoint) ^ client);
    return (struct silence_record){&flow->worker->udp->node->silences[hash % UDP_SILENCES],
                                   (hash & ~TIME_MASK) | (worker_now(flow->worker) & TIME_MASK)};
}

/* Whether `value`, which the record's place held, is this record and no response has voided it. */
static bool is_in_force(const struct udp_flow *flow, const struct backend *backend,
                        const struct endpoint *endpoint, struct silence_record record,
                        uint64_t value)
{
    return ((value ^ record.renewed) & ~TIME_MASK) == 0 &&
           backend_good_ms(flow->worker->proxy, backend, ENDPOINT_IP(endpoint->addr)) <
               (value & TIME_MASK);
}

/* Returns whether the record was in force before. Of concurrent callers, only one gets false. */
static bool renew(const struct udp_flow *flow, uint64_t client)
{
    struct silence_record record = record_of(flow, flow->endpoint, client);
    return is_in_force(flow, flow->backend, flow->endpoint, record,
                       atomic_exchange(record.place, record.renewed));
}

/* Records that the flow's endpoint has answered nobody since the flow began to wait. Returns true
 * if it has also ignored another client address. */
static bool udp_silence_note(const struct udp_flow *flow)
{
    struct silence_record all = record_of(flow, flow->endpoint, ALL_CLIENTS);
    bool is_new_client = !renew(flow, affinity_client_key(&flow->key.peer));
    bool concerns_all = (is_new_client && renew(flow, SOME_CLIENT)) ||
                        is_in_force(flow, flow->backend, flow->endpoint, all, *all.place);
    if (concerns_all) {
        *all.place = all.renewed;
    }
    return concerns_all;
}

/* What a new flow should do about an endpoint of a Backend. */
static enum udp_silence udp_silence_check(const struct udp_flow *flow,
                                          const struct backend *backend,
                                          const struct endpoint *endpoint)
{
    const uint64_t clients[] = {ALL_CLIENTS, affinity_client_key(&flow->key.peer)};
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        struct silence_record record = record_of(flow, endpoint, clients[i]);
        uint64_t value = *record.place;
        if (is_in_force(flow, backend, endpoint, record, value)) {
            bool is_due = record.renewed >= value + TRIAL_INTERVAL_MS;
            return is_due && atomic_compare_exchange_strong(record.place, &value, record.renewed)
                       ? UDP_SILENCE_TRIAL
                       : UDP_SILENCE_AVOID;
        }
    }
    return UDP_SILENCE_NONE;
}

/* ---- endpoints ---- */

enum {
    HELD_BYTES_MAX = 4096,
    TRUSTED_MS = 10000,  /* after a response, only a closed port ends the flow */
    FEW_RESPONSES = 2,   /* of any size fit into the default buffer of a socket */
    CANDIDATES_MAX = 16, /* endpoints of one Backend that a new flow considers */
};

static void on_events(struct poller_item *item, uint32_t events);

/* ---- the flow's own address ---- */

static uint32_t source_tag(const struct addr *addr)
{
    return (uint32_t)affinity_client_key(addr) | 1;
}

bool udp_is_own_source(const struct udp_node *node, const struct addr *peer)
{
    uint32_t tag = atomic_load_explicit(&node->sources[addr_port(peer)], memory_order_relaxed);
    return tag != 0 && tag == source_tag(peer);
}

static void set_source_tag(const struct udp_flow *flow, uint32_t tag)
{
    atomic_store_explicit(&flow->worker->udp->node->sources[flow->source_port], tag,
                          memory_order_release);
}

/* ---- choosing and leaving an endpoint ---- */

static struct place_ask ask_for(const struct udp_flow *flow, struct backend *backend)
{
    bool is_hashed = backend_endpoints(backend)->policy.balance == BALANCE_HASH;
    return (struct place_ask){.backend = backend,
                              .hash = is_hashed ? affinity_client_key(&flow->key.peer) : 0,
                              .tried = flow->attempt.tried,
                              .tried_count = flow->attempt.tried_count,
                              .rule = tcp_rule_of(flow->rule->base),
                              .generation = flow->generation};
}

struct choice {
    struct backend *backend;
    struct endpoint *endpoint;
    uint32_t drawn_from; /* how many silent or ejected endpoints were candidates */
    bool is_trial;
};

/* Returns true if it has chosen a working endpoint of the Backend. Otherwise the choice is a random
 * one of the failing endpoints seen so far, because any of them may be the first to recover. */
static bool choose_in(const struct udp_flow *flow, struct backend *backend, struct choice *choice)
{
    const struct proxy_udp *config = &flow->rule->config;
    struct endpoint *tried[ATTEMPTS_MAX + CANDIDATES_MAX];
    struct place_ask ask = ask_for(flow, backend);
    for (size_t i = 0; i < ask.tried_count; i++) {
        tried[i] = ask.tried[i];
    }
    ask.tried = tried;
    struct endpoint *endpoint = NULL;
    for (size_t i = 0;
         i < CANDIDATES_MAX && place_take(flow->worker, &ask, &endpoint) == PLACE_TAKEN; i++) {
        place_give_back(flow->worker, backend, endpoint);
        tried[ask.tried_count++] = endpoint;
        struct verdict verdict =
            verdict_of(backend_endpoints(backend), endpoint, worker_now(flow->worker));
        bool is_usable = verdict_allows(verdict, VERDICTS_AVAILABLE | VERDICT_BIT(DRAINING));
        enum udp_silence silence = is_usable ? UDP_SILENCE_NONE : UDP_SILENCE_AVOID;
        if (silence == UDP_SILENCE_NONE && config->has_responses && config->responses != 0) {
            silence = udp_silence_check(flow, backend, endpoint);
        }
        if (LIKELY(silence != UDP_SILENCE_AVOID)) {
            *choice = (struct choice){backend, endpoint, 0, silence == UDP_SILENCE_TRIAL};
            return true;
        }
        if (verdict_has(verdict, VERDICT_BIT(CONNECT_FAILED))
                ? choice->endpoint == NULL
                : rng_below(&flow->worker->io.rng, ++choice->drawn_from) == 0) {
            choice->backend = backend;
            choice->endpoint = endpoint;
        }
    }
    return false;
}

bool udp_upstream_has_wrong_port(const struct udp_flow *flow)
{
    return flow->endpoint_port !=
           backend_port_for(flow->backend, flow->endpoint, tcp_port_of_key(flow->rule->key));
}

/* Sets the flow's endpoint, and its Backend if that has to change. False: there is no endpoint. */
static bool take_endpoint(struct udp_flow *flow)
{
    const struct rule *rule = tcp_rule_of(flow->rule->base);
    struct choice choice = {0};
    bool is_working = choose_in(flow, flow->backend, &choice);
    for (uint32_t i = 0; !is_working && i < rule->target_count; i++) {
        is_working = rule_may_take_over(rule, i, flow->backend) &&
                     choose_in(flow, rule->targets[i].backend, &choice);
    }
    if (choice.endpoint == NULL) {
        return false;
    }
    flow->endpoint_port =
        backend_port_for(choice.backend, choice.endpoint, tcp_port_of_key(flow->rule->key));
    if (flow->endpoint_port == 0) {
        return false;
    }
    if (choice.backend != flow->backend) {
        retry_count_request(&backend_slot(choice.backend, flow->worker->io.idx)->budget,
                            worker_now(flow->worker));
    }
    endpoint_begin(choice.endpoint); /* a UDP Backend has no limits */
    endpoint_ref(choice.endpoint);
    flow->backend = choice.backend;
    flow->endpoint = choice.endpoint;
    flow->is_silent = choice.is_trial;
    flow->tests_ejected = (endpoint_flags(choice.endpoint) & ENDPOINT_EJECTED) != 0;
    return true;
}

static bool has_other_endpoint(const struct udp_flow *flow)
{
    const struct rule *rule = tcp_rule_of(flow->rule->base);
    struct place_ask ask = ask_for(flow, flow->backend);
    ask.tried = &flow->endpoint;
    ask.tried_count = 1;
    bool is_there = place_is_there(flow->worker, &ask);
    for (uint32_t i = 0; !is_there && i < rule->target_count; i++) {
        ask.backend = rule->targets[i].backend;
        is_there = rule_may_take_over(rule, i, flow->backend) && place_is_there(flow->worker, &ask);
    }
    return is_there;
}

int udp_upstream_attach(struct udp_flow *flow, int fd)
{
    struct addr source;
    flow->item.on_events = on_events;
    if (!io_local_addr(fd, &source) || !poller_listen(&flow->worker->io.poller, fd, &flow->item)) {
        int error = errno;
        (void)close(fd);
        return error;
    }
    flow->fd = fd;
    flow->source_port = addr_port(&source);
    set_source_tag(flow, source_tag(&source));
    return 0;
}

/* Returns 0 or an errno. */
static int dial(struct udp_flow *flow)
{
    const struct proxy_udp *config = &flow->rule->config;
    int fd = -1;
    struct addr addr = flow->endpoint->addr;
    addr_set_port(&addr, flow->endpoint_port);
    int error = datagram_dial(&addr, &fd);
    if (error != 0) {
        return error;
    }
    if (!config->has_responses || config->responses > FEW_RESPONSES) {
        datagram_expect_bursts(fd);
    }
    return udp_upstream_attach(flow, fd);
}

void udp_upstream_close(struct udp_flow *flow)
{
    if (flow->fd >= 0) {
        set_source_tag(flow, 0);
        poller_remove(&flow->worker->io.poller, flow->fd, &flow->item);
        (void)close(flow->fd);
        flow->fd = -1;
    }
    if (flow->endpoint != NULL) {
        place_give_back(flow->worker, flow->backend, flow->endpoint);
        endpoint_unref(flow->endpoint);
        flow->endpoint = NULL;
    }
}

static enum attempt_action report(struct udp_flow *flow, enum lost lost, int error, bool blameless)
{
    const struct attempt_context context = {.stats = &flow->worker->stats,
                                            .worker_idx = flow->worker->io.idx,
                                            .now_ms = worker_now(flow->worker),
                                            .backend = flow->backend,
                                            .endpoint = flow->endpoint};
    bool keeps_port = backend_keeps_port(flow->backend);
    const struct attempt_failure failure = {.lost = lost,
                                            .error = error,
                                            .retryable = flow->can_retry,
                                            .blameless = blameless || keeps_port,
                                            .is_unbudgeted = keeps_port};
    return attempt_failed(&flow->attempt, &context, &failure);
}

/* Leaves the endpoint after its error. Returns false if that has ended the flow. */
static bool leave_for_retry(struct udp_flow *flow, int error)
{
    enum lost lost = attempt_classify(error);
    if (report(flow, lost, error, false) != ATTEMPT_RETRY) {
        udp_flow_end(flow, lost == LOST_LOCAL ? EXCHANGE_END_RESOURCE : EXCHANGE_END_ENDPOINT,
                     flow->attempt.failure);
        return false;
    }
    udp_upstream_close(flow);
    return true;
}

/* Returns 0 if the error concerns only one datagram, or may be a brief one on the way. */
static int lasting_error(const struct udp_flow *flow, int error)
{
    if (error == 0) {
        return 0;
    }
    datagram_clear_errors(flow->fd);
    bool is_trusted =
        flow->response_ms != 0 && worker_now(flow->worker) - flow->response_ms < TRUSTED_MS;
    bool is_brief = error == EAGAIN || error == ENOBUFS || error == ENOMEM || error == EMSGSIZE ||
                    (is_trusted && error != ECONNREFUSED);
    return is_brief ? 0 : error;
}

/* Returns 0, also if only this datagram is lost, or the errno of the endpoint's failure. */
static int transmit(struct udp_flow *flow, const uint8_t *bytes, size_t len)
{
    if (io_send(flow->fd, bytes, len) >= 0) {
        return 0;
    }
    int error = lasting_error(flow, errno);
    stat_add(&flow->worker->stats, STAT_UDP_UNSENT, error == 0);
    return error;
}

static int transmit_held(struct udp_flow *flow)
{
    int error = 0;
    for (size_t at = 0; error == 0 && at < flow->held_len;) {
        uint16_t len = 0;
        memcpy(&len, flow->held + at, sizeof(len));
        error = transmit(flow, flow->held + at + sizeof(len), len);
        at += sizeof(len) + len;
    }
    return error;
}

bool udp_upstream_open(struct udp_flow *flow)
{
    for (;;) {
        if (!take_endpoint(flow)) {
            bool has_failed = flow->attempt.has_failed;
            udp_flow_end(flow, has_failed ? EXCHANGE_END_ENDPOINT : EXCHANGE_END_RESOURCE,
                         has_failed ? flow->attempt.failure : REASON_NO_ENDPOINT);
            return false;
        }
        int error = dial(flow);
        error = error != 0 ? error : transmit_held(flow);
        if (error == 0 || !leave_for_retry(flow, error)) {
            return error == 0;
        }
    }
}

bool udp_upstream_is_unfit(struct udp_flow *flow)
{
    if (LIKELY(endpoint_flags(flow->endpoint) == 0 && !flow->is_silent)) {
        return false;
    }
    struct verdict verdict =
        verdict_of(backend_endpoints(flow->backend), flow->endpoint, worker_now(flow->worker));
    if (!verdict_allows(verdict, ~(VERDICT_BIT(DRAINING) | VERDICT_BIT(DOWN)))) {
        return true;
    }
    bool waits_at_ejected =
        !verdict_allows(verdict, ~VERDICTS_OUT) && flow->waiting_ms != 0 && !flow->tests_ejected;
    return (flow->is_silent || waits_at_ejected) && has_other_endpoint(flow);
}

/* ---- from the client ---- */

static void drop_held(struct udp_flow *flow)
{
    MEM_FREE(flow->held);
    flow->held_len = 0;
    flow->can_retry = false;
}

static void hold(struct udp_flow *flow, const struct datagram *datagram)
{
    uint16_t len = (uint16_t)datagram->len;
    size_t total = flow->held_len + sizeof(len) + datagram->len;
    if (total > HELD_BYTES_MAX) {
        drop_held(flow);
        return;
    }
    flow->held = mem_grow(flow->held, total, 1);
    memcpy(flow->held + flow->held_len, &len, sizeof(len));
    memcpy(flow->held + flow->held_len + sizeof(len), datagram->bytes, len);
    flow->held_len = total;
}

bool udp_upstream_send(struct udp_flow *flow, const struct datagram *datagram)
{
    struct worker *worker = flow->worker;
    const struct proxy_udp *config = &flow->rule->config;
    if (flow->can_retry) {
        hold(flow, datagram);
    }
    int error = transmit(flow, datagram->bytes, datagram->len);
    if (error != 0 && !(leave_for_retry(flow, error) && udp_upstream_open(flow))) {
        return false;
    }
    uint64_t pending = (uint64_t)flow->pending + (config->has_responses ? config->responses : 1);
    flow->pending = (uint32_t)MIN(pending, (uint64_t)UINT32_MAX);
    flow->active_ms = flow->request_ms = worker_now(worker);
    flow->waiting_ms = flow->waiting_ms != 0 ? flow->waiting_ms : flow->request_ms;
    flow->bytes_in += datagram->len;
    stat_add(&worker->stats, STAT_UDP_DATAGRAMS_IN, 1);
    stat_add(&worker->stats, STAT_UDP_BYTES_IN, datagram->len);
    return true;
}

/* Servers ignore some requests, such as malformed ones, which any client can send. Silence counts
 * against an endpoint only if it has not answered any other flow either. */
void udp_upstream_check(struct udp_flow *flow)
{
    const struct proxy_udp *config = &flow->rule->config;
    drop_held(flow);
    if (config->has_responses && flow->pending != 0 && flow->waiting_ms != 0 && !flow->is_silent &&
        worker_now(flow->worker) - flow->waiting_ms >=
            MIN(config->idle_ms, (uint32_t)UDP_CHECK_MS) &&
        backend_good_ms(flow->worker->proxy, flow->backend, ENDPOINT_IP(flow->endpoint->addr)) <=
            flow->waiting_ms) {
        flow->is_silent = true;
        /* Nothing is held that could be sent again. */
        (void)report(flow, LOST_TIMEOUT, 0,
                     backend_keeps_port(flow->backend) || !udp_silence_note(flow));
    }
}

/* ---- to the client ---- */

static void send_to_client(struct udp_flow *flow, const struct datagram *from)
{
    struct worker *worker = flow->worker;
    const struct datagram response = {
        {.peer = flow->key.peer, .local = flow->key.local}, from->bytes, from->len};
    bool is_sent = false;
    if (flow->via.sa.sa_family == AF_UNSPEC) {
        is_sent = datagram_send(worker, &response.path, response.bytes, response.len, 0);
    } else if (response.len <= ENVELOPE_PAYLOAD_MAX) {
        const struct envelope envelope = {
            .kind = ENVELOPE_UDP_RESPONSE, .key = flow->rule->key, .datagram = response};
        datagram_hop_send(worker, &flow->via, &envelope);
        is_sent = true;
    }
    stat_add(&worker->stats, is_sent ? STAT_UDP_DATAGRAMS_OUT : STAT_UDP_UNSENT, 1);
    if (is_sent) {
        stat_add(&worker->stats, STAT_UDP_BYTES_OUT, response.len);
        flow->bytes_out += response.len;
    }
}

static void on_response(struct udp_flow *flow, const struct datagram *response)
{
    const struct proxy_udp *config = &flow->rule->config;
    uint64_t now_ms = worker_now(flow->worker);
    if (flow->response_ms == 0) {
        drop_held(flow);
        endpoint_connected(flow->endpoint);
        flow->first_ns = flow->start_ns != 0 ? uv_hrtime() : 0;
    }
    if (UNLIKELY(flow->tests_ejected)) {
        flow->tests_ejected = false;
        atomic_store_explicit(&flow->endpoint->ejected_until_ms, 0, memory_order_relaxed);
        (void)backend_check_flags(flow->backend, flow->endpoint, now_ms); /* ends the ejection */
    }
    endpoint_note_good(flow->endpoint, flow->worker->io.idx, now_ms);
    flow->response_ms = now_ms;
    flow->waiting_ms = 0;
    flow->is_silent = false;
    if (config->has_responses && config->responses == 0) {
        return;
    }
    send_to_client(flow, response);
    flow->active_ms = now_ms;
    flow->pending -= flow->pending != 0;
    if (config->has_responses && flow->pending == 0) {
        udp_flow_end(flow, EXCHANGE_END_NONE, REASON_NONE);
    } else if ((endpoint_flags(flow->endpoint) & ENDPOINT_REMOVED) != 0) {
        udp_flow_retire(flow); /* or it could keep the flow alive by sending */
    }
}

static void on_events(struct poller_item *item, uint32_t events)
{
    struct udp_flow *flow = CONTAINER_OF(item, struct udp_flow, item);
    struct worker *worker = flow->worker;
    struct datagram_batch *batch = datagram_worker_batch(worker);
    crash_attribute(flow->rule->crash_subject);
    poller_attribute(&worker->io.poller, flow->rule->base->route->tenant);
    worker_online(worker);
    int error = datagram_batch_read(batch, flow->fd, 0);
    if (error == 0 && (events & IO_ERROR) != 0) {
        datagram_clear_errors(flow->fd);
    }
    error = lasting_error(flow, error);
    if (error != 0) {
        (void)datagram_batch_read(batch, flow->fd, 0); /* an error overtakes earlier responses */
    }
    for (const struct datagram *response;
         !flow->is_ended && (response = datagram_batch_next(batch)) != NULL;) {
        on_response(flow, response);
    }
    if (error != 0 && !flow->is_ended &&
        !(leave_for_retry(flow, error) && udp_upstream_open(flow))) {
        stat_add(&worker->stats, STAT_UDP_UNAVAILABLE, 1);
    }
    worker_settle(worker);
}
