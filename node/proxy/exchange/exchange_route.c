/*
 * The first step of an exchange: which rule covers the request, and what it is allowed. Everything
 * that can be refused without an endpoint is refused here.
 */
#include "node/base/ascii.h"
#include "node/http/uri.h"
#include "node/proxy/auth/session_cookies.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/exchange_tls.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/exchange/tls_changes.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/tls_info.h"
#include "node/proxy/match/exchange_match.h"
#include "node/proxy/route/local_copy.h"
#include "node/proxy/sticky/affinity.h"
#include "node/proxy/worker/blocked_clients.h"
#include "node/proxy/worker/challenges.h"
#include "node/proxy/worker/host_tally.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/successor.h"

static uint32_t or_default(uint32_t value, uint32_t fallback)
{
    return value != 0 ? value : fallback;
}

static void resolve_timeouts(struct proxy_timeouts *out, const struct proxy_timeouts *rule,
                             const struct proxy_timeouts *defaults)
{
    out->connect_ms = or_default(rule->connect_ms, defaults->connect_ms);
    out->client_ms = or_default(rule->client_ms, defaults->client_ms);
    out->server_ms = or_default(rule->server_ms, defaults->server_ms);
    out->tunnel_ms = or_default(rule->tunnel_ms, defaults->tunnel_ms);
    out->client_header_ms = or_default(rule->client_header_ms, defaults->client_header_ms);
    out->keepalive_ms = or_default(rule->keepalive_ms, defaults->keepalive_ms);
    out->request_ms = or_default(rule->request_ms, defaults->request_ms);
    out->queue_ms = or_default(rule->queue_ms, defaults->queue_ms);
    out->client_fin_ms = or_default(rule->client_fin_ms, defaults->client_fin_ms);
    out->server_fin_ms = or_default(rule->server_fin_ms, defaults->server_fin_ms);
}

/* `inline` keeps it inside find_rule, which every request runs. */
static inline int canonical_path(struct worker *worker, const struct exchange_request *request,
                                 enum dot_segments dots, struct uri_path *ret_path)
{
    const struct h1_head *head = request->message.head;
    const char *path = request->message.bytes + head->path.off;
    if (head->form == H1_FORM_ASTERISK) {
        *ret_path = (struct uri_path){.at = path, .len = head->path.len};
        return RC_OK;
    }
    return uri_path_canon(path, head->path.len, (enum uri_dots)dots, worker->path,
                          sizeof(worker->path), ret_path);
}

int exchange_canonical_path(struct worker *worker, const struct exchange_request *request,
                            enum dot_segments dots, struct uri_path *ret_path)
{
    return canonical_path(worker, request, dots, ret_path);
}

bool exchange_is_idempotent(enum h1_method method)
{
    static const bool idempotent[] = {
        [H1_METHOD_OTHER] = false, [H1_GET] = true,    [H1_HEAD] = true,    [H1_POST] = false,
        [H1_PUT] = true,           [H1_DELETE] = true, [H1_OPTIONS] = true, [H1_PATCH] = false,
        [H1_CONNECT] = false,      [H1_TRACE] = true,
    };
    return idempotent[method];
}

static enum reason check_head(const struct h1_head *head)
{
    if (head->method_id == H1_CONNECT) {
        return REASON_CONNECT_METHOD;
    }
    if (head->expect_other) {
        return REASON_EXPECTATION;
    }
    return REASON_NONE;
}

static bool respond_to_challenge(const struct challenges *challenges,
                                 const struct exchange_request *request,
                                 struct exchange_answer *answer)
{
    const struct h1_head *head = request->message.head;
    const char *body = challenges_find_http(
        challenges, head->host_name, request->message.bytes + head->path.off, head->path.len);
    if (body != NULL) {
        answer->content_type = "application/octet-stream";
        answer->body = body;
        answer->body_len = strlen(body);
    }
    return body != NULL;
}

static bool body_is_too_big(const struct exchange *exchange, const struct h1_head *head)
{
    return head->framing == H1_BODY_LENGTH && exchange->body_bytes_max != 0 &&
           head->content_length > exchange->body_bytes_max;
}

/* What the rule's policy or that of Settings makes of it. */
static enum reason admit(struct exchange *exchange, const struct exchange_request *request,
                         const struct uri_path *path, struct policy_base *base,
                         struct exchange_answer *answer)
{
    exchange->policy = exchange->rule->policy;
    if (exchange->policy == NULL && exchange->base == NULL) {
        return REASON_NONE;
    }
    /* The node's Settings can change at any moment, so a route's filters read exchange->base. */
    filters_keep_settings(exchange, base);
    exchange->secure = exchange->secure || request->peer->secure;
    return filters_on_request(exchange, request, path, answer);
}

static void release_host(void *host)
{
    host_unref(host);
}

/* Applications purge an HTTPS site in plaintext, because Varnish has no TLS. Such a request reaches
 * no endpoint. */
static bool is_plaintext_purge(const struct exchange *exchange,
                               const struct exchange_request *request)
{
    const struct rule *rule = exchange->rule;
    return request->tls == NULL && policy_takes_purge(rule->policy, &request->message) &&
           cidr_set_has(rule->policy->purge_from, &exchange->client_addr) &&
           (rule->client_cert == NULL || !rule->client_cert->required);
}

/* All phases of a request must use one version of Settings, because filters keep state between
 * them. A sampled request that arrives again after a failed forward has kept an earlier one. */
static inline struct policy_base *base_of(const struct exchange *exchange,
                                          struct policy_base *current)
{
    return exchange->base != NULL ? exchange->base : current;
}

static bool is_refused_probe(const struct worker *worker, const struct h1_head *head)
{
    return UNLIKELY(worker->proxy->refuses_standby_probes) &&
           ascii_equals(head->host_name, head->host_name_len, "skein.invalid");
}

/* Identifies the client, and refuses a blocked one. A standby node takes any response to its probe
 * as a sign of service. */
static __attribute__((noinline)) enum reason arrive(struct exchange *exchange,
                                                    const struct exchange_request *request,
                                                    struct policy_base *base,
                                                    struct exchange_answer *answer)
{
    if (base != NULL) {
        filters_on_arrival(exchange, request, base);
    }
    /* A CA validates from unpublished addresses, which a list of countries or clouds may have. */
    const struct challenges *challenges = worker_challenges(exchange->worker);
    if (challenges != NULL && request->message.head->method_id == H1_GET &&
        respond_to_challenge(challenges, request, answer)) {
        return REASON_ACME_CHALLENGE;
    }
    return is_refused_probe(exchange->worker, request->message.head)
               ? REASON_NONE
               : client_address_check_early(exchange, request);
}

/* Finds the host, and removes the cookies that its routes must not even match on. */
static inline struct host *enter_host(struct worker *worker, const struct exchange_request *request)
{
    const struct h1_head *head = request->message.head;
    struct host *host = hosts_find_in(&worker->catalog->hosts, request->table, request->tls != NULL,
                                      head->host_name, head->host_name_len);
    if (host != NULL && (head->present & H1_BIT(H1_COOKIE)) != 0) {
        session_cookies_hide_stray(&request->message, &host->rules, worker->proxy->oidc);
    }
    return host;
}

/* Leaves the exchange's forwarded host and returns its local copy, if there is one and the request
 * cannot go to an owner. Otherwise returns NULL. */
static __attribute__((noinline)) struct host *
enter_local_copy(struct exchange *exchange, const struct exchange_request *request)
{
    struct worker *worker = exchange->worker;
    if (host_tally_is_on(worker) && request->arrival == ARRIVED_DIRECTLY && !exchange->retold) {
        host_tally_add(worker, request->table, exchange->host, 0);
    }
    if (request->tls == NULL && request->arrival == ARRIVED_DIRECTLY && !exchange->retold &&
        host_has_usable_owner(exchange->host, worker_now(worker))) {
        return NULL;
    }
    struct host *copy = host_local_copy(exchange->host, request->table, request->tls != NULL);
    if (copy == NULL || exchange->rule->forward_refuse) {
        return NULL;
    }
    if (local_refs_leave(&worker->refs, exchange->host)) {
        host_unref(exchange->host);
    }
    exchange->host = NULL;
    exchange->rule = NULL;
    exchange->crash_subject = 0;
    exchange_attribute(exchange);
    exchange->timeouts = worker_defaults(worker)->timeouts;
    if ((request->message.head->present & H1_BIT(H1_COOKIE)) != 0) {
        session_cookies_hide_stray(&request->message, &copy->rules, worker->proxy->oidc);
    }
    return copy;
}

/* Returns `reason` if the request's rule is exposed to it, and otherwise replaces the response. */
static __attribute__((noinline)) enum reason check_exposure(struct exchange *exchange,
                                                            const struct exchange_request *request,
                                                            enum reason reason,
                                                            struct exchange_answer *answer)
{
    if (rule_is_exposed(exchange->rule, request->arrival != ARRIVED_DIRECTLY)) {
        return reason;
    }
    answer->status = 0;
    answer->fields = (struct http_fields){0};
    return REASON_WRONG_NODE;
}

static enum reason check_guarded(struct exchange *exchange, const struct exchange_request *request,
                                 const struct uri_path *path, struct exchange_answer *answer)
{
    enum reason reason = check_exposure(exchange, request, REASON_NONE, answer);
    if (reason == REASON_NONE && path_evades_guard(exchange, request, path)) {
        return REASON_AMBIGUOUS_PATH;
    }
    return reason;
}

static inline void enter_rule(struct exchange *exchange, const struct worker *worker,
                              struct host *host, const struct rule *rule)
{
    if (local_refs_enter(&exchange->worker->refs, host, release_host)) {
        host_ref(host);
    }
    exchange->host = host;
    exchange->rule = rule;
    exchange->generation = worker->reader->generation;
    exchange->crash_subject = crash_subject(rule->route->identity, CRASH_SERVING);
    exchange->tenant = rule->route->tenant;
    exchange_attribute(exchange);
}

/* Names the setting that would make the path acceptable, if there is one. */
static __attribute__((noinline, cold)) enum reason
refuse_path(struct exchange *exchange, const struct exchange_request *request,
            struct exchange_answer *answer)
{
    static const char cause[] =
        "The path has a . or .. segment; dotSegments: Remove in Settings allows it";
    struct uri_path path;
    if (exchange_canonical_path(exchange->worker, request, DOT_SEGMENTS_REMOVE, &path) == RC_OK) {
        answer->detail = cause;
        access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
        FILTER_CAUSE(exchange, "%s", cause);
    }
    return REASON_BAD_PATH;
}

/* A condition may read the client's identity, which a changed policy can withdraw.
 * exchange_check_scheme acts on the result of that check. */
static inline struct rule_choice match_conditions(struct exchange *exchange,
                                                  const struct exchange_request *request,
                                                  struct host *host, struct uri_path *path)
{
    if (request->tls != NULL && exchange->trace == NULL && !host_is_forwarded(host)) {
        (void)tls_changes_check_policy(exchange, request, host);
    }
    return exchange_match_request(exchange, request, &host->rules, path);
}

/* Sets the host and the rule, and checks what precedes the filters. */
static enum reason find_rule(struct exchange *exchange, const struct exchange_request *request,
                             const struct settings *settings, struct uri_path *path,
                             struct exchange_answer *answer)
{
    struct worker *worker = exchange->worker;
    const struct h1_head *head = request->message.head;
    const struct proxy_defaults *defaults = &settings->defaults;
    exchange->timeouts = defaults->timeouts;
    exchange->body_bytes_max = defaults->body_bytes_max;
    enum reason reason = UNLIKELY(may_block_clients(worker, settings) || exchange->base != NULL)
                             ? arrive(exchange, request, base_of(exchange, settings->base), answer)
                             : REASON_NONE;
    reason = reason != REASON_NONE ? reason : check_head(head);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (canonical_path(worker, request, defaults->dot_segments, path) != RC_OK) {
        return refuse_path(exchange, request, answer);
    }
    const struct challenges *challenges = worker_challenges(worker);
    if (UNLIKELY(challenges != NULL) && respond_to_challenge(challenges, request, answer)) {
        return REASON_ACME_CHALLENGE;
    }
    if (is_refused_probe(worker, head)) {
        return REASON_CLOSED;
    }
    struct host *host = enter_host(worker, request);
    if (host == NULL) {
        return REASON_NO_ROUTE;
    }
    struct rule_choice choice;
match:
    choice = (struct rule_choice){0};
    if (UNLIKELY(host->rules.matcher_count != 0)) {
        choice = match_conditions(exchange, request, host, path);
        if (choice.checks_client && (reason = client_address_check(exchange, request->client, host,
                                                                   choice.rule)) != REASON_NONE) {
            return reason;
        }
    } else {
        choice.rule = rules_match(&host->rules, path->at, path->len);
    }
    const struct rule *rule = choice.rule;
    if (rule == NULL) {
        return REASON_NO_ROUTE;
    }
    enter_rule(exchange, worker, host, rule);
    if (crash_is_blocked(exchange->crash_subject) && rule->forward == NULL) {
        return REASON_ROUTE_BLOCKED;
    }
    if (stall_refuses_traffic() && rule->forward == NULL) {
        return REASON_NODE_STALE;
    }
    if (UNLIKELY(choice.undecided)) {
        return choice.bad_path     ? REASON_BAD_PATH
               : choice.bad_client ? REASON_DENIED
                                   : REASON_MATCH_LIMIT;
    }
    if (UNLIKELY(rule->timeouts != NULL)) {
        resolve_timeouts(&exchange->timeouts, rule->timeouts, &defaults->timeouts);
    }
    if (UNLIKELY(rule->termination != PROXY_PLAIN || request->tls != NULL)) {
        if (rule->forward != NULL) {
            host = enter_local_copy(exchange, request);
            if (UNLIKELY(host != NULL)) {
                goto match; /* at most once, because a local copy does not forward */
            }
            return exchange_prepare_forward(exchange, request);
        }
        reason = is_plaintext_purge(exchange, request)
                     ? REASON_NONE
                     : exchange_check_scheme(exchange, request, answer);
        if (reason != REASON_NONE) {
            return check_exposure(exchange, request, reason, answer);
        }
    }
    if (UNLIKELY(rule->has_guarded_sibling)) {
        return check_guarded(exchange, request, path, answer);
    }
    return REASON_NONE;
}

/* A table without a Listener has no routes, and one that has lost this address to a Listener may
 * have lost the route with it, so its 404 would be wrong. The listener that now has the address
 * serves the request if it would have accepted the connection. */
static __attribute__((noinline, cold)) enum reason
route_by_successor(struct exchange *exchange, const struct exchange_request *request,
                   struct exchange_answer *answer)
{
    static const char cause[] = "The connection's Listener no longer has this address";
    if (exchange->rule != NULL || exchange->trace != NULL || request->arrival == ARRIVED_NOTED) {
        return REASON_NO_ROUTE;
    }
    /* A connection names its listener by the text within its acceptor. */
    const struct acceptor *acceptor =
        (const void *)(request->listener - offsetof(struct acceptor, text));
    bool is_retired = successor_is_needed(acceptor);
    if (acceptor->table != request->table || !(is_retired || successor_may_narrow(acceptor))) {
        return REASON_NO_ROUTE;
    }
    struct addr peer, local = {0};
    const struct acceptor *next = NULL;
    exchange->client->ops->local(exchange->client, &local);
    if (exchange->client->ops->peer(exchange->client, &peer) &&
        (is_retired || successor_has_narrowed(acceptor, &peer, &local))) {
        next = successor_of_client(acceptor, &peer, &local,
                                   request->tls != NULL ? request->tls->server_name : NULL);
    }
    if (next == NULL && is_retired) {
        access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
        exchange->client->ops->reconnect(exchange->client, true);
        return REASON_CLOSED;
    }
    if (next == NULL || next->table == request->table) {
        return REASON_NO_ROUTE;
    }
    if (!is_retired) { /* nothing else would end this connection */
        exchange->client->ops->reconnect(exchange->client, false);
    }
    struct exchange_request moved = *request;
    moved.table = next->table;
    return exchange_route(exchange, &moved, answer); /* at most once, because the table differs */
}

enum reason exchange_route(struct exchange *exchange, const struct exchange_request *request,
                           struct exchange_answer *answer)
{
    const struct h1_head *head = request->message.head;
    const struct settings *settings = worker_settings(exchange->worker);
    const struct proxy_defaults *defaults = &settings->defaults;
    struct policy_base *base = settings->base;
    struct uri_path path;
    enum reason reason = REASON_NONE;
    if (UNLIKELY(exchange->suspension != NULL)) {
        path = exchange->suspension->copy->path;
        base = exchange->base;
        crash_attribute(exchange->crash_subject);
    } else {
        reason = find_rule(exchange, request, settings, &path, answer);
    }
    if (reason != REASON_NONE) {
        filters_on_refusal(exchange, request, reason);
        return reason == REASON_NO_ROUTE ? route_by_successor(exchange, request, answer) : reason;
    }
    const struct rule *rule = exchange->rule;
    reason = admit(exchange, request, &path, base, answer);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (body_is_too_big(exchange, head)) {
        return REASON_BODY_TOO_BIG;
    }
    exchange->idempotent = exchange_is_idempotent(head->method_id);
    exchange_set_retries(exchange, rule->retries, defaults);
    exchange->backend = affinity_backend(exchange, request);
    if (UNLIKELY(exchange->backend == NULL) && filters_on_unavailable(exchange).request == NULL) {
        return REASON_NO_ENDPOINT;
    }
    affinity_key(exchange, request, &path);
    return exchange_build_head(exchange, request, &path, base_of(exchange, base),
                               rule->forwarded_set ? rule->forwarded : defaults->forwarded);
}

__attribute__((noinline)) bool exchange_reroute(struct exchange *exchange)
{
    const struct filter filter = filters_on_unavailable(exchange);
    if (filter.request == NULL) {
        return false;
    }
    worker_online(exchange->worker);
    const struct rule *rule = exchange->rule;
    const struct settings *settings = worker_settings(exchange->worker);
    struct backend *backend = exchange->backend;
    attempt_release(&exchange->attempt);
    memset(&exchange->attempt, 0, offsetof(struct attempt, tried));
    exchange_set_retries(exchange, rule->retries, &settings->defaults);
    exchange->waiter.rank = 0;
    exchange->fresh_only = exchange->http2 = false;
    chunk_put(&exchange->worker->io.chunks, exchange->head);
    exchange->head = NULL;
    affinity_key(exchange, filter.request, filter.path);
    enum reason reason =
        exchange_build_head(exchange, filter.request, filter.path, exchange->base,
                            rule->forwarded_set ? rule->forwarded : settings->defaults.forwarded);
    if (reason != REASON_NONE) {
        exchange_answer(exchange, reason);
        return true;
    }
    binding_route(exchange, filter.request);
    exchange->backend = backend; /* a binding names the Backend that has failed */
    endpoint_unref(exchange->wanted);
    exchange->wanted = NULL;
    exchange->client->ops->hold(exchange->client, false);
    exchange_try(exchange);
    return true;
}
