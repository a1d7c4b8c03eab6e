/*
 * From the index to the data plane: admission and rules of a host, endpoints of a pool, and the
 * order in which marks are worked off.
 */
#include "node/control/routing/routing_int.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile.h"
#include "node/control/compile/compile_match.h"
#include "node/control/compile/compile_route.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_exposure.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_nat.h"
#include "node/control/routing/routing_rules.h"
#include "node/control/routing/routing_tls.h"
#include "node/control/routing/routing_unadmitted.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/api/proxy_transaction.h"
#include "proto/compat/unknown.h"
#include "proto/kept_trust.h"
#include "proto/validate/patterns.h"
#include "proto/validate/route_tls.h"

#include <stdio.h>
#include <string.h>

/* ---- pools ---- */

/* A large pool keeps those of addresses; those of names follow what they resolve to. */
static void derive_tokens(const struct routing *routing, const struct endpoint_node *node,
                          struct proxy_endpoint *endpoint)
{
    struct node_extra *kept = node->extra;
    token_make(&routing->tokens, node->pool->name, endpoint);
    if (kept != NULL) {
        kept->has_tokens = node->host == NULL;
        memcpy(kept->token, endpoint->token, sizeof(kept->token));
        memcpy(kept->old_token, endpoint->old_token, sizeof(kept->old_token));
    }
}

static void set_tokens(const struct routing *routing, struct pool_expansion *expansion)
{
    for (size_t i = 0; i < expansion->count; i++) {
        struct node_extra *kept = expansion->nodes[i]->extra;
        struct proxy_endpoint *endpoint = &expansion->endpoints[i];
        if (kept != NULL && kept->has_tokens) {
            memcpy(endpoint->token, kept->token, sizeof(kept->token));
            memcpy(endpoint->old_token, kept->old_token, sizeof(kept->old_token));
            continue;
        }
        derive_tokens(routing, expansion->nodes[i], endpoint);
    }
}

enum { SLICE_ENDPOINTS_MAX = 1024 };

/* Loads a large pool and derives its tokens, in parts. False: the next slice continues. */
static bool prepare_large_pool(const struct routing *routing, struct pool *pool)
{
    if (pool->endpoint_count <= SLICE_ENDPOINTS_MAX || routing->tokens.ring.count == 0 ||
        routing->proxy == NULL || routing->flush.pause_count == SIZE_MAX) {
        return true;
    }
    if (!pool->is_loaded) {
        if (pool_load_part(pool, SLICE_ENDPOINTS_MAX)) {
            pool_load(pool);
        }
        return false;
    }
    size_t left = SLICE_ENDPOINTS_MAX;
    for (const struct endpoint_node *node = pool->nodes; node != NULL && left != 0;
         node = node->next) {
        if (node->extra != NULL && !node->extra->has_tokens && node->host == NULL) {
            derive_tokens(routing, node, &(struct proxy_endpoint){.addr = node_addr(node)});
            left--;
        }
    }
    return left != 0;
}

/* What cannot be demanded is not left out: the backend has no endpoints then. */
static void pool_make_target(struct routing *routing, struct pool *pool)
{
    if (!pool->target_stale) {
        return; /* endpoints came or went */
    }
    pool->target_stale = false;
    if (!pool->has_tls && !pool_is_extended(pool)) {
        return;
    }
    CRASH_SCOPE(object_crash_subject(pool_object(pool)));
    const Skein__BackendSpec *spec = pool_spec(pool);
    tls_target_unref(pool->extra->target);
    pool_extend(pool)->target = NULL;
    MEM_FREE(pool->extra->target_fault);
    struct err_info err = {0};
    const char *own = spec != NULL && spec->tls != NULL ? spec->tls->client_certificate : NULL;
    char id[OBJECT_ID_MAX + 1];
    if (own != NULL) {
        (void)snprintf(id, sizeof(id), "%s/%s", pool_object(pool)->message->metadata->namespace_,
                       own);
    }
    pool_show(routing, pool, own != NULL ? id : NULL);
    int rc =
        own != NULL && pool->extra->own->tls == NULL
            ? err_set(&err, RC_NOT_FOUND, "Certificate %s %s", id,
                      pool->extra->own->fault != NULL ? pool->extra->own->fault : "does not exist")
            : RC_OK;
    if (rc == RC_OK && spec != NULL && spec->tls != NULL) {
        rc = compile_target(spec->tls, own != NULL ? pool->extra->own->tls : NULL,
                            &pool->extra->target, &err);
    }
    if (rc != RC_OK) {
        pool->extra->target = NULL;
        pool->extra->target_fault = mem_strdup(err.text);
        log_error("cannot set up TLS for a backend", "backend=%s reason=\"%s\"", pool->name,
                  err.text);
    }
}

static void pool_compile(struct routing *routing, struct pool *pool)
{
    CRASH_SCOPE(object_crash_subject(pool_object(pool)));
    (void)pool_backend(pool); /* checks_sync reports to it */
    pool_make_target(routing, pool);
    struct pool_expansion expansion;
    pool_expand(pool, &expansion);
    checks_sync(routing, pool, &expansion);
    set_tokens(routing, &expansion);
    struct proxy_backend policy = compile_backend(pool_spec(pool), settings_spec_of(routing));
    const Skein__BackendSpec *spec = pool_spec(pool);
    if (spec != NULL && compile_target_enabled(spec->tls)) {
        policy.tls = pool->extra->target;
    }
    char *identity_headers = applications_identity_headers(pool);
    policy.identity_headers = identity_headers;
    struct err_info err = {0};
    int rc = backend_set(routing->proxy, pool->backend, &policy, expansion.endpoints,
                         expansion.count, &err);
    if (pool->extra->activation_error != NULL) {
        MEM_FREE(pool->extra->activation_error);
    }
    if (rc != RC_OK) {
        /* Fail closed: the previous endpoints may have been removed on purpose. */
        log_error("a backend could not be activated", "backend=%s reason=\"%s\"", pool->name,
                  err.text);
        pool_extend(pool)->activation_error = mem_printf("activation failed: %s", err.text);
        expansion.count = 0;
        if (backend_set(routing->proxy, pool->backend, &policy, expansion.endpoints, 0, &err) ==
            RC_OK) {
            checks_sync(routing, pool, &expansion);
        }
    }
    mem_free(identity_headers);
    mem_free(expansion.endpoints);
    mem_free(expansion.nodes);
}

/* ---- hosts ---- */

enum {
    LARGE_HOST_ROUTES = 128,
    PINNED_HOST_ROUTES = 1000, /* each write reads all of them, and decoding would take longest */
};

/* They may have served until a moment ago, or under an earlier version. One line tells of all. */
static void log_foreign(struct routing *routing)
{
    uint32_t left_out = 0; /* they are among those that are counted */
    if (routing->foreign_count > 0 && log_limit_pass(&routing->foreign_log, 1, &left_out)) {
        log_warn("routes do not serve: their host belongs to another namespace (Settings: "
                 "admission.ownership)",
                 "routes=%zu %s", routing->foreign_count, routing->foreign_example);
        routing->foreign_count = 0;
        MEM_FREE(routing->foreign_example);
    }
}

/* What the last decision had to say. */
static void forget_loss(struct route_extra *extra)
{
    if (extra != NULL) {
        MEM_FREE(extra->claimed_by);
        MEM_FREE(extra->kind_text);
        MEM_FREE(extra->heir);
    }
}

static bool may_join_wildcard(const struct routing *routing, const struct route *route,
                              const char *wildcard)
{
    const struct route *owner = NULL;
    HASH_FIND_STR(routing->routes, wildcard, owner);
    return admission_same_namespace(wildcard, route->id) ||
           (owner != NULL && route_spec(route_object(owner))->share_host &&
            route_spec(route_object(route))->share_host);
}

static void explain_foreign(struct routing *routing, const struct host *host,
                            const struct claim *claims, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct claim *winner = claims[i].loses_to;
        struct route *route = claims[i].owner;
        bool is_foreign = winner != NULL && claims[i].is_foreign && !routing->hosts_shared;
        if (is_foreign) {
            route_extend(route)->kind_text =
                mem_printf("the host belongs to the namespace of its oldest route, %s (Settings: "
                           "admission.ownership)",
                           winner->id);
        } else if (winner != NULL && claims[i].is_foreign) {
            route_extend(route)->kind_text =
                mem_printf("only the namespace of the host's oldest route, %s, may use match, "
                           "priority, StringPrefix or Regex",
                           winner->id);
        }
        if (is_foreign && !route->is_foreign && routing->foreign_count++ == 0) {
            routing->foreign_example =
                mem_printf("example=%s host=%s oldest=%s", claims[i].id, host->name, winner->id);
        }
        route->is_foreign = is_foreign;
    }
}

/* A route with unknown parts may match other requests than its known fields say. */
static void widen_claim(const struct routing *routing, const struct route *route,
                        struct claim *claim)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    if (route->extent != EXTENT_EXACT) {
        claim->is_placeless = true;
        claim->matcher = spec;
    } else if (!routing->hosts_shared && !spec->share_host &&
               object_support(&route_object(route)->message->base) == SUPPORT_UNKNOWN) {
        claim->path_hlc = 0; /* an unknown field may be all that tells it from an older route */
    }
}

static struct claim route_claim(struct route *route, const struct claim_ages *ages,
                                unsigned protocols)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    return (struct claim){
        .path = spec->path != NULL ? spec->path : "/",
        .path_type = spec->has_path_type ? (int)spec->path_type : 0,
        .created_hlc = ages->hlc[CLAIM_ON_TARGET],
        .path_hlc = ages->hlc[CLAIM_ON_PATH],
        .id = route->id,
        .owner = route,
        .matcher = route_needs_matcher(spec) ? spec : NULL,
        .shares_host = spec->share_host,
        .excluded = BUILTIN_BOTH & ~protocols,
    };
}

/* The oldest selected route of the wildcard that would get the requests of a host, or NULL. */
static const struct route *covering_route(const struct routing *routing, const struct host *host)
{
    const struct host *wildcard = host_selected_wildcard(routing, host);
    const struct route *oldest = NULL;
    uint64_t oldest_hlc = 0;
    for (const struct route *at = wildcard != NULL ? wildcard->routes : NULL; at != NULL;
         at = at->next) {
        uint64_t hlc = route_claim_ages(routing, at).hlc[CLAIM_ON_TARGET];
        if (at->mask != 0 && (oldest == NULL || hlc < oldest_hlc ||
                              (hlc == oldest_hlc && strcmp(at->id, oldest->id) < 0))) {
            oldest = at;
            oldest_hlc = hlc;
        }
    }
    return oldest;
}

/*
 * Withholds the unselected routes that would be admitted as the youngest of their host, so they
 * displace no route and block no other tenant. Appends their claims, and returns the new count.
 */
static size_t host_withhold(const struct routing *routing, struct host *host, struct claim *claims,
                            size_t count)
{
    static const struct claim_ages youngest = {
        .hlc = {[CLAIM_ON_TARGET] = UINT64_MAX, [CLAIM_ON_PATH] = UINT64_MAX}};
    const struct route *cover = count == 0 ? covering_route(routing, host) : NULL;
    struct claim *all = mem_dup(claims, host->route_count * sizeof(*claims));
    size_t total = count;
    for (struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->mask == 0 && route_protocols(route) != 0 &&
            route_needs_withholding(routing, &routing->sharding.shards, route) &&
            (count != 0 || (cover != NULL && may_join_wildcard(routing, route, cover->id)))) {
            all[total++] = route_claim(route, &youngest, route_protocols(route));
        }
    }
    admission_decide(all, total, routing->hosts_shared);
    for (size_t i = 0; i < total; i++) {
        struct route *route = all[i].owner;
        if (route->mask == 0 && all[i].loses_to == NULL) {
            route->is_withheld = true;
            route->excluded = (uint8_t)(all[i].excluded | all[i].lost);
            claims[count++] = (struct claim){.owner = route};
        }
    }
    mem_free(all);
    return count;
}

static void refuse_foreign_proof(const struct routing *routing, struct host *host)
{
    host->proves_too_much = domains_stream_proves_too_much(routing, host);
    for (struct route *at = host->routes; host->proves_too_much && at != NULL; at = at->next) {
        at->refused |= at->is_stream;
    }
}

/* Returns how many claims there are. A route that no Shard selects has one only if it is withheld.
 */
static size_t host_admit(struct routing *routing, struct host *host, struct claim *claims)
{
    size_t count = 0;
    bool has_unselected = false;
    struct route *route = NULL;
    const char *wildcard = wildcard_reserving(routing, host);
    const struct host_denial *denial = host_policy_denial(settings_spec_of(routing), host->name);
    host->proves_too_much = false;
    DL_FOREACH (host->routes, route) {
        CRASH_SCOPE(object_crash_subject(route_object(route)));
        forget_loss(route->extra);
        unsigned protocols = route_protocols(route);
        route->refused = route_refusal(routing, route) != NULL;
        route->is_withheld = false;
        if (protocols == 0 || !route_may_be_selected(routing, route->mask)) {
            has_unselected |= protocols != 0;
            route->admitted = false;
            continue;
        }
        if (denial != NULL) {
            route->admitted = false;
            route_extend(route)->kind_text = mem_strdup(denial->message);
            continue;
        }
        if (wildcard != NULL && !may_join_wildcard(routing, route, wildcard)) {
            route->admitted = false;
            route_extend(route)->claimed_by = mem_strdup(wildcard);
            route_extend(route)->kind_text =
                mem_printf("the host belongs to the namespace of the older wildcard route %s "
                           "(Settings: admission.wildcardOwnsSubdomains)",
                           wildcard);
            continue;
        }
        struct claim_ages ages = route_claim_ages(routing, route);
        route->tls_hlc = ages.hlc[CLAIM_ON_TLS];
        if (route->extra != NULL) {
            route->extra->cert_hlc = ages.hlc[CLAIM_ON_CERTIFICATE];
        }
        claims[count++] = route_claim(route, &ages, protocols);
        if (route_extra(route)->refusal != NULL) {
            widen_claim(routing, route, &claims[count - 1]);
        }
    }
    admission_decide(claims, count, routing->hosts_shared);
    for (size_t i = 0; i < count; i++) {
        route = claims[i].owner;
        route->admitted = claims[i].loses_to == NULL;
        route->excluded = (uint8_t)(claims[i].excluded | claims[i].lost);
        if (!route->admitted) {
            route_extend(route)->claimed_by = mem_strdup(claims[i].loses_to->id);
        }
        if (claims[i].heir != NULL) {
            route_extend(route)->heir = mem_strdup(claims[i].heir->id);
        }
    }
    host_settle_kinds(host);
    refuse_foreign_proof(routing, host);
    explain_foreign(routing, host, claims, count);
    return has_unselected && denial == NULL ? host_withhold(routing, host, claims, count) : count;
}

static const struct proxy_policy *route_policy(const struct route *route,
                                               struct compile_store *store)
{
    struct proxy_policy *policy = compile_policy(route_spec(route_object(route)), store);
    size_t count = (size_t)(route->pool_count - route->target_count);
    if (policy != NULL && count != 0) {
        struct backend **services = compile_make(store, count, sizeof(struct backend *));
        for (size_t i = 0; i < count; i++) {
            services[i] = pool_backend(route->pools[route->target_count + i]);
        }
        policy->services = services;
        policy->service_count = count;
    }
    return policy;
}

static struct proxy_rule selector_rule(const struct routing *routing, const struct route *route,
                                       uint64_t crash_subject, struct compile_store *store)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    struct proxy_match *match = compile_match(spec, store);
    if (match != NULL) {
        match->claim_hlc = route_claim_ages(routing, route).hlc[CLAIM_ON_PATH];
    }
    struct proxy_rule rule = {.route = route->id,
                              .crash_subject = crash_subject,
                              .path = spec->path != NULL ? spec->path : "/",
                              .path_type = compile_path_type(spec),
                              .match = match};
    if (route->extent != EXTENT_EXACT) {
        compile_widen_rule(spec, route->extent, &rule, store);
    }
    return rule;
}

struct proxy_rule route_selector_rule(const struct routing *routing, const struct route *route,
                                      struct compile_store *store)
{
    return selector_rule(routing, route, object_crash_subject(route_object(route)), store);
}

struct regex *route_precompile(const struct route *route)
{
    if (route->host->route_count < LARGE_HOST_ROUTES || route->refused) {
        return NULL;
    }
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    if (spec->path == NULL || compile_path_type(spec) != PATH_REGEX) {
        return NULL;
    }
    CRASH_SCOPE(object_crash_subject(route_object(route)));
    return regex_new(spec->path, false, NULL);
}

/* It has no part in the TLS of its host, unless match.clients selects among relaying routes. */
static struct proxy_rule withheld_rule(const struct routing *routing, const struct route *route,
                                       struct compile_store *store)
{
    struct proxy_rule rule = route_selector_rule(routing, route, store);
    bool relays = route_tls_relays(route_spec(route_object(route))->tls);
    rule.exposure = PROXY_NOT_EXPOSED;
    for (const struct route *at = route->host->routes; relays && at != NULL; at = at->next) {
        if (at->admitted && route_termination(at) == route_termination(route)) {
            rule.tls.termination = PROXY_PASSTHROUGH;
        }
    }
    return rule;
}

/* What is refused is handed over without targets rather than left out: it shadows shorter paths. */
static void compile_rule(const struct routing *routing, const struct route *route,
                         enum proxy_exposure exposure, struct proxy_rule *ret_rule,
                         struct proxy_target *targets, struct compile_store *store)
{
    const uint64_t crash_subject = object_crash_subject(route_object(route));
    CRASH_SCOPE(crash_subject);
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    if (route->is_withheld) {
        *ret_rule = withheld_rule(routing, route, store);
        return;
    }
    if (route->mask == 0) {
        exposure = PROXY_EXPOSED; /* there is no Shard, or an unsupported one refuses the route */
    }
    size_t count = route->refused || exposure == PROXY_NOT_EXPOSED ? 0 : route->target_count;
    for (size_t i = 0; i < count; i++) {
        targets[i] = (struct proxy_target){
            .backend = pool_backend(route->pools[i]),
            .keeps_share = spec->to[i]->keep_share,
            /* The respond filter draws the fixed responses. */
            .weight = spec->to[i]->respond != NULL
                          ? 0
                          : compile_weight(spec->to[i]->has_weight, spec->to[i]->weight),
        };
    }
    const struct proxy_rule selector = selector_rule(routing, route, crash_subject, store);
    *ret_rule = (struct proxy_rule){
        .route = route->id,
        .crash_subject = selector.crash_subject,
        .path = selector.path,
        .path_type = selector.path_type,
        .match = selector.match,
        .targets = targets,
        .target_count = count,
        .timeouts = compile_timeouts(spec->timeouts),
        .exposure = exposure,
        .forwarded_set = spec->has_forwarded,
        .forwarded = compile_forwarded(spec->forwarded),
        .policy = route->refused ? NULL : route_policy(route, store),
        .tls = compile_rule_tls(spec->tls, settings_tls_of(routing), route_extra(route)->target,
                                store),
    };
    ret_rule->tls.redirect_port = route_https_port(routing, route);
    ret_rule->tls.misdirected = route->tls_lost;
}

const struct proxy_rule *routing_host_rules(const struct routing *routing, const struct host *host,
                                            unsigned protocol, const struct owner_member *member,
                                            struct compile_store *store, size_t *ret_count)
{
    struct proxy_rule *rules = compile_make(store, host->route_count, sizeof(*rules));
    const struct route *decider = host_is_elsewhere(host) ? host_tls_decider(host) : NULL;
    const struct shards *shards = &routing->sharding.shards;
    uint64_t exposing = shards_exposing(shards, member);
    *ret_count = 0;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->admitted && (route->excluded & protocol) == 0) {
            struct proxy_rule *rule = &rules[(*ret_count)++];
            struct proxy_target *targets = compile_make(store, route->pool_count, sizeof(*targets));
            compile_rule(routing, route, route_exposure(shards, route->mask, exposing), rule,
                         targets, store);
            if (decider != NULL) { /* only owners keep tls_lost */
                rule->tls.misdirected = route_loses_tls(routing, route, decider);
            }
        }
    }
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->is_withheld && (route->excluded & protocol) == 0) {
            rules[(*ret_count)++] = withheld_rule(routing, route, store);
        }
    }
    return rules;
}

/* Refuses the route if the data plane rejects its rule. */
static void check_rule(struct routing *routing, struct route *route, const struct proxy_rule *rule)
{
    struct err_info err = {0};
    if (!route->refused && proxy_rule_check(routing->proxy, rule, &err) != RC_OK) {
        route_refuse(route, mem_printf("activation failed: %s", err.text));
    }
}

struct compiled_host {
    struct proxy *proxy;
    const char *name;
    const struct claim *claims; /* one for each rule */
    const struct proxy_rule *rules;
    size_t count;
    const struct proxy_host_tls *tls;
};

static int set_rules(void *arg, uint64_t table, unsigned protocols, struct err_info *err)
{
    const struct compiled_host *host = arg;
    if (protocols == BUILTIN_BOTH) {
        return proxy_host_set(host->proxy, table, host->name, host->rules, host->count, host->tls,
                              err);
    }
    struct proxy_rule *rules = mem_array(host->count, sizeof(*rules));
    size_t count = 0;
    for (size_t i = 0; i < host->count; i++) {
        const struct route *route = host->claims[i].owner;
        if ((route->excluded & protocols) == 0) {
            rules[count++] = host->rules[i];
        }
    }
    int rc = proxy_host_set(host->proxy, table, host->name, rules, count, host->tls, err);
    mem_free(rules);
    return rc;
}

/* On failure the host keeps its rules, and the routes that are to blame become refused. */
static int host_activate(struct routing *routing, struct host *host, struct err_info *err)
{
    struct claim *claims = mem_array(host->route_count, sizeof(*claims));
    struct proxy_rule *rules = mem_array(host->route_count, sizeof(*rules));
    struct compile_store store = {0};
    struct host_tls_plan plan;
    size_t claim_count = host_admit(routing, host, claims);
    host_tls_plan(routing, host, &plan);
    size_t count = 0;
    size_t target_count = 0;
    for (size_t i = 0; i < claim_count; i++) {
        const struct route *route = claims[i].owner;
        if (route->admitted || route->is_withheld) {
            claims[count++] = claims[i];
            target_count += route->pool_count;
        }
    }
    struct proxy_target *targets = mem_array(target_count + 1, sizeof(*targets));
    for (size_t i = 0, used = 0; i < count; i++) {
        const struct route *route = claims[i].owner;
        compile_rule(routing, route, route->exposure, &rules[i], targets + used, &store);
        used += rules[i].target_count;
    }
    struct compiled_host compiled = {.proxy = routing->proxy,
                                     .name = host->name,
                                     .claims = claims,
                                     .rules = rules,
                                     .count = count,
                                     .tls = plan.is_set ? &plan.tls : NULL};
    int rc = routing->proxy != NULL ? host_serve(routing, host, set_rules, &compiled, err) : RC_OK;
    for (size_t i = 0; rc != RC_OK && i < count; i++) {
        check_rule(routing, claims[i].owner, &rules[i]);
    }
    host_tls_deinit(&plan);
    compile_store_free(&store);
    mem_free(targets);
    mem_free(rules);
    mem_free(claims);
    return rc;
}

/*
 * Fails closed, because the previous rules may lack a policy that was acknowledged since. The
 * routes to blame respond with 503. If the host still cannot be activated, all its routes do.
 */
static void host_compile(struct routing *routing, struct host *host)
{
    struct err_info err = {0};
    if (host_activate(routing, host, &err) == RC_OK) {
        return;
    }
    log_error("a route could not be activated", "host=%s reason=\"%s\"", host->name, err.text);
    if (host_activate(routing, host, &err) == RC_OK) {
        return;
    }
    for (struct route *route = host->routes; route != NULL; route = route->next) {
        if (!route->refused) {
            route_refuse(route, mem_printf("activation failed: %s", err.text));
        }
    }
    (void)host_activate(routing, host, &err); /* fails only for a name that never had rules */
}

/* Its owners serve it; who won which path is told here all the same. */
static void host_hand_on(struct routing *routing, struct host *host)
{
    struct claim *claims = mem_array(host->route_count, sizeof(*claims));
    (void)host_admit(routing, host, claims);
    mem_free(claims);
    host_forward(routing, host);
}

/* ---- flushing ---- */

enum { HOST_WAIT_MS = 2000, SLICE_MS = 20, SLICE_ITEMS_MIN = 16 };

static bool slice_is_over(const struct flush_progress *progress)
{
    return progress->compiled >= progress->pause_count && time_mono_ms() >= progress->pause_ms;
}

bool flush_takes_item(struct routing *routing)
{
    bool takes = !slice_is_over(&routing->flush);
    routing->flush.compiled += takes;
    return takes;
}

static void restore_skipped(struct routing *routing)
{
    struct flush_progress *progress = &routing->flush;
    if (progress->skipped_hosts != NULL) { /* appending walks all marks */
        LL_CONCAT2(routing->marked_hosts, progress->skipped_hosts, marked_next);
    }
    if (progress->skipped_pools != NULL) {
        LL_CONCAT2(routing->marked_pools, progress->skipped_pools, marked_next);
    }
    progress->skipped_hosts = NULL;
    progress->skipped_pools = NULL;
}

/*
 * A host that serves keeps its rules for a moment when new ones lead to a backend whose names are
 * still being looked up: its requests would find no endpoint.
 */
static bool host_waits(const struct routing *routing, struct host *host)
{
    bool resolving = false;
    const struct route *route;
    bool compiles =
        host->served && !host->is_urgent && routing->resolver != NULL && !host_is_elsewhere(host);
    for (route = compiles ? host->routes : NULL; route != NULL; route = route->next) {
        for (size_t i = 0; i < route->pool_count; i++) {
            resolving = resolving || pool_is_resolving(route->pools[i]);
        }
    }
    if (!resolving) {
        host->wait_deadline_ms = 0;
        return false;
    }
    uint64_t now_ms = time_mono_ms();
    if (host->wait_deadline_ms == 0) {
        host->wait_deadline_ms = now_ms + HOST_WAIT_MS;
    }
    return now_ms < host->wait_deadline_ms;
}

struct prepared_route {
    const struct object *object;
    struct regex *path;
};

void host_preparation_end(struct routing *routing)
{
    struct host_preparation *preparation = &routing->flush.preparation;
    for (size_t i = 0; i < preparation->count; i++) {
        objects_unpin(routing->objects, preparation->routes[i].object);
        regex_free(preparation->routes[i].path);
    }
    mem_free(preparation->routes);
    *preparation = (struct host_preparation){0};
}

/* A slice cannot end inside a host, so this does some of the work for a large one in advance.
 * Returns false if the slice ended first. */
static bool host_prepare(struct routing *routing, const struct host *host)
{
    struct host_preparation *preparation = &routing->flush.preparation;
    if (routing->proxy == NULL || routing->objects == NULL) {
        return true;
    }
    if (host->route_count < LARGE_HOST_ROUTES) {
        for (struct route *route = host->routes; route != NULL; route = route->next) {
            route_set_pinned(routing, route, false);
        }
        return true;
    }
    if (preparation->host != host) {
        host_preparation_end(routing);
        *preparation = (struct host_preparation){
            .host = host,
            .next = host->routes,
            .routes = mem_array(host->route_count, sizeof(*preparation->routes)),
            .size = host->route_count};
    }
    while (preparation->count < preparation->size && flush_takes_item(routing)) {
        struct route *route = preparation->next;
        preparation->next = route->next;
        route_set_pinned(routing, route, host->route_count >= PINNED_HOST_ROUTES);
        preparation->routes[preparation->count++] = (struct prepared_route){
            route_object(route), host_is_elsewhere(host) ? NULL : route_precompile(route)};
        objects_pin(route_object(route));
    }
    return preparation->count == preparation->size;
}

/* Returns false if the slice ended first. */
static bool flush_hosts(struct routing *routing)
{
    while (routing->marked_hosts != NULL && !slice_is_over(&routing->flush) &&
           host_prepare(routing, routing->marked_hosts)) {
        struct host *host = routing->marked_hosts;
        struct routing_mark mark = routing_mark(routing);
        routing->marked_hosts = host->marked_next;
        if (host_waits(routing, host)) {
            struct claim *claims = mem_array(host->route_count, sizeof(*claims));
            (void)host_admit(routing, host, claims); /* for those who ask meanwhile */
            mem_free(claims);
            change_mark(host->name);
            unadmitted_see_host(routing, host);
            LL_PREPEND2(routing->flush.skipped_hosts, host, marked_next);
            routing->hosts_wait = true;
            continue;
        }
        host->marked = false;
        routing->flush.compiled++;
        if (routing->is_deferring && host->route_count != 0) {
            routing->has_deferred = true;
        } else if (host_is_elsewhere(host)) {
            host_hand_on(routing, host);
        } else {
            host_compile(routing, host);
            host_unforward(routing, host);
        }
        unadmitted_see_host(routing, host);
        host->served = routing->proxy != NULL;
        host->is_urgent = false;
        if (host->route_count == 0) {
            host_free(routing, host);
        }
        routing_release(routing, mark);
    }
    return routing->marked_hosts == NULL;
}

static void flush_pool(struct routing *routing, struct pool *pool)
{
    struct routing_mark mark = routing_mark(routing);
    bool was_loaded = pool->is_loaded;
    if (was_loaded || !pool_is_idle(pool)) {
        pool_load(pool);
        names_sync(routing, pool);
    }
    if (was_loaded) {
        egress_pool_sync(pool);
    }
    if (routing->proxy != NULL && pool->is_loaded) {
        pool_compile(routing, pool);
    } else if (routing->proxy != NULL || routing->live != NULL) {
        pool_make_target(routing, pool);
    }
    routing_release(routing, mark);
}

/* The marked pools that have endpoints to serve, or those that have none. The others stay marked.
 * Returns false if the slice ended first. */
static bool flush_pools(struct routing *routing, bool serving)
{
    struct pool *pool = routing->marked_pools;
    routing->marked_pools = routing->flush.skipped_pools;
    while (pool != NULL && !slice_is_over(&routing->flush)) {
        struct pool *next = pool->marked_next;
        bool serves = pool->users > 0 && pool->exists && pool->endpoint_count > 0 &&
                      pool_is_active(routing, pool);
        if (serves && serving && !prepare_large_pool(routing, pool)) {
            break;
        }
        pool->marked = false;
        routing->flush.compiled += serves == serving;
        if (serves != serving) {
            mark_pool(routing, pool);
        } else if (pool->users == 0) {
            pool_free(routing, pool);
        } else if (routing->is_deferring && !pool->had_names && !pool->is_loaded) {
            routing->has_deferred = true;
        } else {
            flush_pool(routing, pool);
            if (pool->endpoint_count > SLICE_ITEMS_MIN && routing->flush.pause_count != SIZE_MAX) {
                routing->flush.pause_count = 0; /* it has done the work of many items */
            }
        }
        pool = next;
    }
    routing->flush.skipped_pools = routing->marked_pools;
    routing->marked_pools = pool;
    return pool == NULL;
}

/* Settings that backends are compiled with have changed: all of them are marked. */
static void flush_pool_defaults(struct routing *routing, const Skein__SettingsSpec *settings)
{
    Skein__SettingsSpec part = SKEIN__SETTINGS_SPEC__INIT;
    if (settings != NULL) {
        part.health_check = settings->health_check;
        part.has_balance = settings->has_balance;
        part.balance = settings->balance;
    }
    size_t len = skein__settings_spec__get_packed_size(&part);
    uint8_t *key = mem_new(len + 1);
    (void)skein__settings_spec__pack(&part, key); /* fills len bytes */
    bool same = len == routing->defaults_key_len &&
                (len == 0 || memcmp(key, routing->defaults_key, len) == 0);
    mem_free(routing->defaults_key);
    routing->defaults_key = key;
    routing->defaults_key_len = len;
    struct pool *pool, *next;
    HASH_ITER (hh, routing->pools, pool, next) {
        if (same) {
            break;
        }
        mark_pool(routing, pool);
    }
}

/* Whether namespaces share hosts has changed: all hosts are settled anew. */
static void flush_ownership(struct routing *routing)
{
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    const Skein__Admission *admission = settings != NULL ? settings->admission : NULL;
    bool shared = admission != NULL && admission->has_ownership &&
                  admission->ownership == SKEIN__ADMISSION__OWNERSHIP__Shared;
    struct host *host, *next;
    bool wildcards_own = admission != NULL && admission->wildcard_owns_subdomains;
    bool restricted =
        admission != NULL && (admission->has_wildcards ||
                              admission->n_allowed_domains + admission->n_denied_domains > 0);
    bool recheck = routing->settings_marked && (restricted || routing->hosts_restricted);
    routing->hosts_restricted = restricted;
    if (!recheck && shared == routing->hosts_shared && wildcards_own == routing->wildcards_own) {
        return;
    }
    routing->hosts_shared = shared;
    routing->wildcards_own = wildcards_own;
    wildcards_clear(routing);
    HASH_ITER (hh, routing->hosts, host, next) {
        mark_host(routing, host);
    }
}

static void flush_blockers(struct routing *routing)
{
    if (!routing->blockers_changed) {
        return;
    }
    routing->blockers_changed = false;
    for (struct host *host = routing->hosts; host != NULL; host = host->hh.next) {
        mark_host(routing, host);
    }
    for (struct tcp_claims *port = routing->tcp.claims; port != NULL; port = port->hh.next) {
        tcp_claims_mark(routing, port);
    }
}

static bool has_outdated_objects(const struct routing *routing)
{
    return routing->source.update_next != NULL && objects_are_outdated(routing->objects);
}

/* Opens the transaction, and marks everything that the changes affect. */
static void flush_prepare(struct routing *routing)
{
    restore_skipped(routing);
    if (routing->proxy != NULL) {
        proxy_begin(routing->proxy);
    }
    flush_blockers(routing);
    certs_follow_clock(routing);
    while (has_outdated_objects(routing) && flush_takes_item(routing)) {
        struct routing_mark mark = routing_mark(routing);
        routing->source.update_next(routing->source.ctx);
        routing_release(routing, mark);
    }
    grants_flush(routing);
    while (routing->outdated_routes != NULL && !slice_is_over(&routing->flush)) {
        grants_update_next(routing);
        routing->flush.compiled++;
    }
    while (routing->lists.outdated != NULL && flush_takes_item(routing)) {
        lists_update_next(routing);
    }
    flush_ownership(routing); /* also before there is a proxy: who lost a host is told then */
    if (routing->settings_marked && routing->proxy != NULL) {
        CRASH_SCOPE(object_crash_subject(routing->settings));
        const Skein__SettingsSpec *spec = settings_spec_of(routing);
        patterns_try((const void *)spec);
        struct proxy_defaults defaults = compile_defaults(spec);
        compile_settings(spec, &defaults);
        if (routing->tenants.keeps_old_trust && settings_name_no_proxy(spec)) {
            defaults.forwarded = FORWARDED_APPEND;
            defaults.appends_for_proxies = false;
        }
        domains_deny(routing);
        struct err_info err = {0};
        MEM_FREE(routing->settings_error);
        if (proxy_defaults_check(routing->proxy, &defaults, &err) != RC_OK) {
            routing->settings_error = mem_strdup(err.text);
        }
        proxy_set_defaults(routing->proxy, &defaults);
        flush_pool_defaults(routing, spec);
        routing->settings_marked = false;
        routing->tls_marked = true;
    }
    if (routing->tls_marked && routing->proxy != NULL) {
        routing_tls_flush(routing);
    }
    tables_flush(routing);
    routing->flush.stage = FLUSH_PLACEMENT;
}

static void review_marks(struct routing *routing)
{
    uint64_t began_ms = time_mono_ms();
    routing_shards_flush(routing);
    bool has_marked = wildcards_flush(routing);
    if (domains_flush(routing) || has_marked) {
        routing_shards_flush(routing); /* for the hosts that were just marked */
    }
    revoke_flush(routing);
    routing->hosts_wait = false;
    if (routing->flush.has_paused) { /* constant changes must leave time for compiling */
        routing->flush.pause_ms += 2 * (time_mono_ms() - began_ms);
    }
}

static void flush_commit(struct routing *routing)
{
    struct retired_port *retired = tables_retire_ports(routing);
    if (routing->proxy != NULL) { /* hosts that only move to other owners change one by one */
        (routing->objects_changed ? proxy_commit : proxy_commit_independent)(routing->proxy);
    }
    routing->objects_changed = routing->hosts_wait;
    log_foreign(routing);
    tables_close_ports(routing, retired);
    routing_tcp_flush(routing);
    tables_open_ports(routing);
    if (routing->proxy != NULL && routing->live == NULL) {
        proxy_update_datagram_ports(routing->proxy);
    }
}

/* Returns the next stage, or the same one if the slice ended first. */
static enum flush_stage flush_step(struct routing *routing, enum flush_stage stage)
{
    switch (stage) {
    case FLUSH_PLACEMENT:
        if (!routing_shards_place(routing)) {
            return stage;
        }
        review_marks(routing);
        return FLUSH_APPLICATIONS;
    case FLUSH_APPLICATIONS:
        return applications_flush(routing) ? FLUSH_GAINING_POOLS : stage;
    case FLUSH_GAINING_POOLS:
        return flush_pools(routing, true) ? FLUSH_HOSTS : stage;
    case FLUSH_HOSTS:
        return flush_hosts(routing) ? FLUSH_COMMIT : stage;
    case FLUSH_COMMIT:
        host_preparation_end(routing);
        flush_commit(routing);
        return FLUSH_DENIED_POOLS;
    case FLUSH_DENIED_POOLS:
        if (!egress_flush(routing) || !flush_pools(routing, true)) {
            return stage;
        }
        if (routing->hosts_wait) {
            return FLUSH_END; /* these hosts still use the pools that lose */
        }
        routing_release_finished_pools(routing);
        return FLUSH_FINISHED_POOLS;
    case FLUSH_FINISHED_POOLS:
        return flush_pools(routing, true) ? FLUSH_LOSING_POOLS : stage;
    case FLUSH_LOSING_POOLS:
        return flush_pools(routing, false) ? FLUSH_END : stage;
    case FLUSH_END:
    case FLUSH_IDLE:
        break;
    }
    if (routing->proxy != NULL) {
        if (nat_update(routing)) {
            routing_tls_publish(routing);
        }
        proxy_end_generation(routing->proxy);
    }
    routing->flush.stage = FLUSH_IDLE; /* the call below confirms on-demand activations */
    routing_shards_flushed(routing);
    return FLUSH_IDLE;
}

void routing_use_source(struct routing *routing, struct routing_source source)
{
    routing->source = source;
}

static bool source_is_paused(const struct routing *routing)
{
    return routing->source.is_paused != NULL && routing->source.is_paused(routing->source.ctx);
}

/* Changes that arrive during a pause join the open transaction. */
static void flush(struct routing *routing, bool may_pause)
{
    if (source_is_paused(routing)) {
        return;
    }
    struct flush_progress *progress = &routing->flush;
    bool resumes = routing_is_flushing(routing);
    progress->has_paused = resumes;
    progress->pause_ms = time_mono_ms() + SLICE_MS;
    progress->compiled = resumes ? progress->compiled : 0;
    /* Constant changes must not prevent the commit. */
    size_t all = (size_t)HASH_COUNT(routing->routes) + HASH_COUNT(routing->hosts) +
                 HASH_COUNT(routing->pools);
    bool is_overtaken = resumes && progress->compiled > 4 * all;
    progress->pause_count =
        may_pause && !is_overtaken ? progress->compiled + SLICE_ITEMS_MIN : SIZE_MAX;
    if (!resumes || progress->has_news || !may_pause || has_outdated_objects(routing)) {
        flush_prepare(routing);
    }
    if (routing->outdated_routes != NULL || routing->lists.outdated != NULL ||
        has_outdated_objects(routing)) {
        progress->has_news = true; /* the next slice continues to prepare */
        return;
    }
    while (progress->stage != FLUSH_IDLE) {
        enum flush_stage next = flush_step(routing, progress->stage);
        if (next == progress->stage) {
            break;
        }
        restore_skipped(routing);
        progress->stage = next;
    }
    progress->has_news = false;
}

bool routing_is_flushing(const struct routing *routing)
{
    return routing->flush.stage != FLUSH_IDLE || source_is_paused(routing);
}

static void mark_all(struct routing *routing)
{
    routing->has_deferred = false;
    for (struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        mark_pool(routing, pool);
    }
    for (struct host *host = routing->hosts; host != NULL; host = host->hh.next) {
        mark_host(routing, host);
    }
}

static void flush_for_reader(struct routing *routing, bool may_pause)
{
    routing->is_read = true;
    if (routing->has_deferred) {
        mark_all(routing);
    }
    flush(routing, may_pause);
}

void routing_flush(struct routing *routing)
{
    if (source_is_paused(routing)) {
        routing->source.complete(routing->source.ctx);
    }
    flush_for_reader(routing, false);
}

void routing_flush_slice(struct routing *routing)
{
    flush_for_reader(routing, true);
}

void routing_flush_early(struct routing *routing)
{
    routing->is_deferring = !routing->is_read;
    flush(routing, routing->is_read);
    routing->is_deferring = false;
}

void routing_begin_attach(struct routing *routing, struct proxy *proxy)
{
    routing->proxy = proxy;
    routing->flush.compiled = 0;
    routing->flush.has_news = true;
    routing->settings_marked = true;
    mark_all(routing);
    for (struct route_table *table = routing->tables.by_name; table != NULL;
         table = table->hh.next) {
        table->changed = routing->tables.marked = true;
    }
    routing_tcp_mark_all(routing);
    routing_flush_slice(routing);
}

void routing_attach(struct routing *routing, struct proxy *proxy)
{
    routing_begin_attach(routing, proxy);
    routing_flush(routing);
}
