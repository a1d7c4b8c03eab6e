/*
 * Route auth.jwt: requires a signed token with the right claims, and passes claims to the endpoint
 * as headers.
 */
#include "node/auth/jwt.h"
#include "node/base/ascii.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/pem.h"
#include "node/base/shared_value.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_faults.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/auth/session_cookies.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/subrequest.h"
#include "node/proxy/exchange/suspension.h"

#include <strings.h>
#include <utlist.h>

/*
 * The key sets that a worker has fetched. Routes with the same source share one entry, which
 * survives changes to those routes. Thread: the worker's.
 */

struct jwks_source {
    char *id; /* names the Backend, host and path */
    struct proxy_service service;
    uint32_t refresh_ms;
};

struct jwks_waiter {
    struct exchange *exchange;
    struct jwks_entry *entry; /* NULL: the request does not wait */
    struct jwks_waiter *prev, *next;
};

enum {
    JWKS_BYTES_MAX = 256 * 1024,
    SLOTS_MAX = 1024,
    SLOT_BYTES = 32 * 1024, /* a larger key set takes several slots */
    FETCHES_PER_TENANT = 256,
    REFETCH_MS = 10000,  /* the pause between fetches */
    RETRY_MS = 1000,     /* the same while there are no usable keys */
    FAULT_MS = 300000,   /* how long a failed fetch is a problem if no other one follows */
    OUTAGE_MS = 3600000, /* how much longer keys are used while fetches fail */
};

struct jwks_entry {
    char *id;
    uint64_t tenant;  /* its only user, or else the owner of the Backend */
    uint64_t fetcher; /* the tenant that has started the last fetch */
    size_t slots;
    struct jwt_keys *keys; /* NULL: no fetch has succeeded */
    uint64_t fetched_ms;
    uint64_t attempted_ms; /* when the last fetch ended; 0: never */
    uint64_t used_ms;
    bool fetching;
    bool failing;
    struct jwks_waiter *waiters;
    UT_hash_handle hh;
};

struct jwks_cache {
    struct jwks_entry *entries; /* uthash */
    size_t slots;
    struct tenant_tally *held; /* slots */
    struct tenant_tally *fetches;
};

static void entry_free(struct jwks_entry *entry)
{
    jwt_keys_free(entry->keys);
    mem_free(entry->id);
    mem_free(entry);
}

static void set_slots(struct jwks_cache *cache, struct jwks_entry *entry, size_t slots)
{
    for (; entry->slots < slots; entry->slots++, cache->slots++) {
        tenant_tally_add(&cache->held, entry->tenant);
    }
    for (; entry->slots > slots; entry->slots--, cache->slots--) {
        tenant_tally_remove(&cache->held, entry->tenant);
    }
}

/* Returns the least recently used entry of the tenant that holds the most, or NULL if those are all
 * in use. Entries that have been idle for long go first, because their routes may be gone. */
static struct jwks_entry *next_to_evict(struct jwks_cache *cache, const struct jwks_entry *kept)
{
    uint64_t heaviest = 0;
    size_t most = tenant_tally_most(cache->held, &heaviest);
    struct jwks_entry *oldest = NULL;
    for (struct jwks_entry *entry = cache->entries; entry != NULL; entry = entry->hh.next) {
        if (entry != kept && !entry->fetching &&
            (oldest == NULL || entry->used_ms < oldest->used_ms) &&
            (kept->used_ms - entry->used_ms > OUTAGE_MS ||
             tenant_tally_count(cache->held, entry->tenant) == most)) {
            oldest = entry;
        }
    }
    return oldest;
}

/* Charges the entry, which is in use now, for a key set of this size. */
static void charge(struct jwks_cache *cache, struct jwks_entry *entry, size_t bytes)
{
    set_slots(cache, entry, 1 + (bytes / SLOT_BYTES));
    struct jwks_entry *evicted = NULL;
    while (cache->slots > SLOTS_MAX && (evicted = next_to_evict(cache, entry)) != NULL) {
        set_slots(cache, evicted, 0);
        HASH_DEL(cache->entries, evicted);
        entry_free(evicted);
    }
}

static struct jwks_cache *cache_of(struct worker *worker)
{
    return filter_worker_state(worker, FILTER_ROW_auth_jwt);
}

static struct jwks_entry *entry_for(const struct exchange *exchange, const char *id)
{
    struct jwks_cache *cache = cache_of(exchange->worker);
    struct jwks_entry *entry = NULL;
    HASH_FIND_STR(cache->entries, id, entry);
    if (entry == NULL) {
        entry = mem_new(sizeof(*entry));
        entry->id = mem_strdup(id);
        entry->tenant = exchange_tenant(exchange);
        HASH_ADD_KEYPTR(hh, cache->entries, entry->id, strlen(id), entry);
    }
    entry->used_ms = worker_now(exchange->worker);
    if (entry->slots == 0) {
        charge(cache, entry, 0);
    } else if (entry->tenant != exchange_tenant(exchange) && entry->tenant != tenant_of(id)) {
        size_t slots = entry->slots;
        set_slots(cache, entry, 0);
        entry->tenant = tenant_of(id);
        set_slots(cache, entry, slots);
    }
    return entry;
}

static int read_keys(const struct subrequest *response, struct jwt_keys **ret_keys,
                     struct err_info *err)
{
    if (response->failure != REASON_NONE) {
        return err_set(err, RC_IO, "%s", reason_row(response->failure)->text);
    }
    if (response->status != 200) {
        return err_set(err, RC_IO, "the response has status %u", response->status);
    }
    if (response->body.full || response->body.len == 0) {
        return err_set(err, RC_INVALID, "the response is empty or above %d bytes", JWKS_BYTES_MAX);
    }
    return jwt_keys_read(response->body.data, response->body.len, ret_keys, err);
}

static void on_fetched(struct subrequest *subrequest)
{
    struct jwks_entry *entry = subrequest->owner;
    struct worker *worker = subrequest->worker;
    struct jwt_keys *keys = NULL;
    struct err_info err = {0};
    bool failed = read_keys(subrequest, &keys, &err) != RC_OK;
    entry->used_ms = entry->attempted_ms = worker_now(worker);
    if (!failed) {
        /* A set without usable keys is no outage: the provider has withdrawn the previous ones. */
        if (err.text[0] != '\0' &&
            (entry->keys == NULL || jwt_keys_count(entry->keys) != jwt_keys_count(keys))) {
            log_warn("a JWKS cannot verify all tokens", "source=\"%s\" reason=\"%s\"", entry->id,
                     err.text);
        }
        jwt_keys_free(entry->keys);
        entry->keys = keys;
        entry->fetched_ms = entry->attempted_ms;
        charge(cache_of(worker), entry, subrequest->body.len);
    } else if (!entry->failing && !worker->stopping) {
        log_warn("cannot fetch a JWKS", "source=\"%s\" reason=\"%s\"", entry->id, err.text);
    }
    const struct proxy_fault fault = {PROBLEM_JwksFailing, false, "Backend", entry->id};
    if (!failed) {
        proxy_fault_end(&fault);
    } else if (subrequest->failure != REASON_OVERLOAD && !worker->stopping) {
        proxy_fault_note(&fault, FAULT_MS, "a JWKS cannot be fetched from it: %s", err.text);
    }
    entry->failing = failed;
    entry->fetching = false;
    tenant_tally_remove(&cache_of(worker)->fetches, entry->fetcher);
    worker->extra_files--;
    stat_add(&worker->stats, failed ? STAT_JWKS_FAILED : STAT_JWKS_FETCHED, 1);
    for (struct jwks_waiter *waiter = entry->waiters; waiter != NULL; waiter = waiter->next) {
        waiter->entry = NULL;
        filter_resume(waiter->exchange);
    }
    entry->waiters = NULL;
    subrequest_free(subrequest);
}

static bool is_usable(const struct jwks_entry *entry, const struct jwks_source *source)
{
    uint64_t life_ms = 2 * (uint64_t)source->refresh_ms + (entry->failing ? OUTAGE_MS : 0);
    return entry->keys != NULL && entry->used_ms - entry->fetched_ms < life_ms;
}

static void fetch(struct jwks_entry *entry, const struct exchange *parent,
                  const struct jwks_source *source)
{
    bool has_keys = is_usable(entry, source) && jwt_keys_count(entry->keys) != 0;
    uint32_t pause_ms = has_keys ? REFETCH_MS : RETRY_MS;
    if (entry->fetching || (entry->attempted_ms != 0 && entry->used_ms - entry->attempted_ms <
                                                            MIN(pause_ms, source->refresh_ms))) {
        return;
    }
    /* A fetch outlives its client, and its entry cannot be evicted. */
    struct jwks_cache *cache = cache_of(parent->worker);
    if (tenant_tally_count(cache->fetches, exchange_tenant(parent)) >= FETCHES_PER_TENANT) {
        return;
    }
    char *fields = mem_printf(HTTP_FIELD("Host", "%s") HTTP_FIELD("User-Agent", "skein")
                                  HTTP_FIELD("Accept", "application/json, */*"),
                              source->service.host);
    struct subrequest *subrequest =
        subrequest_new_get(parent, &source->service, (struct http_fields){fields, strlen(fields)});
    mem_free(fields);
    if (subrequest != NULL) {
        entry->fetching = true;
        entry->fetcher = exchange_tenant(parent);
        tenant_tally_add(&cache->fetches, entry->fetcher);
        parent->worker->extra_files++;
        subrequest->on_done = on_fetched;
        subrequest->owner = entry;
        subrequest->body.cap_bytes = JWKS_BYTES_MAX;
        subrequest_send(subrequest, HTTP_NO_FIELDS);
    }
}

/* Returns the usable keys, valid until the next call, or NULL. Refreshes them when that is due. */
static const struct jwt_keys *jwks_get(const struct exchange *exchange,
                                       const struct jwks_source *source)
{
    struct jwks_entry *entry = entry_for(exchange, source->id);
    if (entry->used_ms - entry->fetched_ms >= source->refresh_ms) {
        fetch(entry, exchange, source);
    }
    return is_usable(entry, source) ? entry->keys : NULL;
}

/* Fetches the keys unless that was tried recently. True: filter_resume follows in a later event. */
static MUST_CHECK bool jwks_wait(struct jwks_waiter *waiter, const struct jwks_source *source)
{
    struct jwks_entry *entry = entry_for(waiter->exchange, source->id);
    fetch(entry, waiter->exchange, source);
    if (entry->fetching) {
        waiter->entry = entry;
        DL_APPEND(entry->waiters, waiter);
    }
    return entry->fetching;
}

static void jwks_cancel(struct jwks_waiter *waiter)
{
    if (waiter->entry != NULL) {
        DL_DELETE(waiter->entry->waiters, waiter);
    }
}

/* The worker hooks of the auth_jwt filter. */
static void *jwks_cache_start(struct worker *worker)
{
    (void)worker;
    return mem_new(sizeof(struct jwks_cache));
}

static void jwks_cache_stop(void *arg)
{
    struct jwks_cache *cache = arg;
    HASH_FREE_ALL(cache->entries, entry_free);
    tenant_tally_clear(&cache->held);
    tenant_tally_clear(&cache->fetches);
    mem_free(cache);
}

/* ---- the filter ---- */

enum { CLOCK_SKEW_MS = 60000, JWKS_REFRESH_MS = 300000 };

struct token_keys {
    struct jwt_keys **fixed; /* a shared value; NULL: they are fetched */
    struct jwks_source source;
};

struct token_issuer {
    struct jwt_rules rules;
    const struct token_keys *keys; /* `own`, or the shared ones */
    struct token_keys own;
};

struct jwt_config {
    const Skein__JwtAuth *spec;
    struct route_credential where;
    char **claims; /* those of claimHeaders and require; ends with NULL */
    struct token_keys shared;
    size_t issuer_count; /* 1 without spec->issuers */
    struct token_issuer issuers[];
};

struct jwt_state {
    struct auth_identity identity;
    struct jwks_waiter waiter;
    struct jwt_result result;
    char *query_token; /* the token, if the query had it */
};

/* ---- configuration ---- */

static struct jwks_source source_of(const struct filter_source *from, const Skein__JwksSource *spec)
{
    struct jwks_source source = {
        .service = {.backend = filter_backend(from, spec->backend),
                    .host = spec->host,
                    .path = spec->path != NULL ? spec->path : "/.well-known/jwks.json",
                    .timeout_ms = AUTH_SERVICE_TIMEOUT_MS},
        .refresh_ms = (uint32_t)duration_ms(spec->refresh, JWKS_REFRESH_MS),
    };
    if (source.service.backend != NULL) {
        source.id =
            mem_printf("%s %s%s", source.service.backend->name, spec->host, source.service.path);
    }
    return source;
}

static int parse_keys(struct route_jwt_keys spec, struct jwt_keys **ret_keys, struct err_info *err)
{
    if (spec.jwks != NULL) {
        return jwt_keys_parse(spec.jwks, strlen(spec.jwks), ret_keys, err);
    }
    if (spec.pem != NULL) {
        return jwt_keys_from_pem(spec.pem, ret_keys, err);
    }
    /* An older node may have stored a public key. Without a secret, no token is valid. */
    bool is_public = spec.secret != NULL && public_key_in_text(spec.secret);
    *ret_keys = jwt_keys_from_secret(is_public ? NULL : spec.secret);
    return RC_OK;
}

static void fixed_keys_deinit(void *value)
{
    jwt_keys_free(*(struct jwt_keys **)value);
}

/* `message` is the one that has the keys. A source is not shared, because it names a Backend. */
static int keys_init(struct token_keys *keys, const struct filter_source *from, const void *message,
                     struct route_jwt_keys spec, struct err_info *err)
{
    static struct shared_type fixed_keys = {.deinit = fixed_keys_deinit};
    if (spec.jwks == NULL && spec.pem == NULL && spec.source != NULL) {
        keys->source = source_of(from, spec.source);
        return RC_OK;
    }
    keys->fixed = shared_find_for(&fixed_keys, message);
    if (keys->fixed != NULL) {
        return RC_OK;
    }
    keys->fixed = shared_new(&fixed_keys, sizeof(struct jwt_keys *));
    int rc = parse_keys(spec, keys->fixed, err);
    if (rc == RC_OK) {
        shared_attach_to((void *)keys->fixed, message);
    }
    return rc;
}

static void keys_deinit(struct token_keys *keys)
{
    shared_unref((void *)keys->fixed);
    mem_free(keys->source.id);
}

static int issuer_init(struct jwt_config *config, size_t index, const struct filter_source *from,
                       struct err_info *err)
{
    const Skein__JwtAuth *jwt = config->spec;
    const Skein__JwtIssuer spec = route_jwt_issuer(jwt, index);
    struct token_issuer *issuer = &config->issuers[index];
    size_t count = spec.n_audiences;
    issuer->rules = (struct jwt_rules){
        .issuer = spec.issuer,
        .audiences = mem_array(count + 1, sizeof(char *)),
        .claims = config->claims,
        .skew_ms = (uint32_t)duration_ms(jwt->clock_skew, CLOCK_SKEW_MS),
    };
    for (size_t i = 0; i < count; i++) {
        issuer->rules.audiences[i] = spec.audiences[i];
    }
    if (route_jwt_key_fields(route_issuer_keys(&spec)) == 0) {
        issuer->keys = &config->shared;
        return RC_OK;
    }
    issuer->keys = &issuer->own;
    return keys_init(&issuer->own, from, jwt->issuers[index], route_issuer_keys(&spec), err);
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__JwtAuth *spec = from->route->auth != NULL ? from->route->auth->jwt : NULL;
    if (spec == NULL) {
        return RC_OK;
    }
    size_t count = MAX(spec->n_issuers, (size_t)1);
    struct jwt_config *config = *ret_config =
        mem_new(sizeof(*config) + (count * sizeof(config->issuers[0])));
    config->spec = spec;
    config->where = route_credential(from->route->auth);
    config->issuer_count = count;
    config->claims = mem_array(spec->n_claim_headers + spec->n_require + 1, sizeof(char *));
    for (size_t i = 0; i < spec->n_claim_headers; i++) {
        config->claims[i] = spec->claim_headers[i]->claim;
    }
    for (size_t i = 0; i < spec->n_require; i++) {
        config->claims[spec->n_claim_headers + i] = spec->require[i]->claim;
    }
    int rc = keys_init(&config->shared, from, spec, route_shared_keys(spec), err);
    for (size_t i = 0; i < count && rc == RC_OK; i++) {
        rc = issuer_init(config, i, from, err);
    }
    return rc;
}

static void free_config(void *arg)
{
    struct jwt_config *config = arg;
    for (size_t i = 0; i < config->issuer_count; i++) {
        mem_free(config->issuers[i].rules.audiences);
        keys_deinit(&config->issuers[i].own);
    }
    keys_deinit(&config->shared);
    mem_free(config->claims);
    mem_free(config);
}

/* ---- the request ---- */

static enum reason reject_token(const struct filter *filter, const char *error)
{
    size_t mark = http_fields_open(filter->added, "WWW-Authenticate");
    (void)buf_printf(filter->added, "Bearer error=\"invalid_token\", error_description=\"%s\"",
                     error);
    http_fields_close(filter->added, mark);
    return auth_reject(filter, REASON_UNAUTHORIZED, error);
}

/* The unverified claim only selects the keys and rules. Those check it again. */
static const struct token_issuer *find_issuer(const struct jwt_config *config,
                                              struct auth_credential token, const char **ret_error)
{
    if (config->spec->n_issuers == 0) {
        return &config->issuers[0];
    }
    const struct token_issuer *found = NULL;
    struct buf name;
    buf_init(&name, JWT_BYTES_MAX);
    const char *error = jwt_peek_issuer(token.at, token.len, &name);
    for (size_t i = 0; error == NULL && i < config->issuer_count; i++) {
        const char *issuer = config->issuers[i].rules.issuer;
        if (ascii_equals(name.data, name.len, issuer)) {
            found = &config->issuers[i];
        }
    }
    buf_deinit(&name);
    *ret_error = error != NULL ? error : "the issuer is not accepted";
    return found;
}

static enum reason validate(const struct filter *filter, const struct token_issuer *issuer,
                            struct auth_credential token)
{
    const struct token_keys *from = issuer->keys;
    struct jwt_state *state = filter_state(filter, NULL);
    bool may_wait = state == NULL && from->fixed == NULL;
    if (state == NULL) {
        const struct jwt_state initial = {.waiter.exchange = filter->exchange};
        state = filter_save(filter, &initial, sizeof(initial));
    }
    const struct jwt_keys *keys =
        from->fixed != NULL ? *from->fixed : jwks_get(filter->exchange, &from->source);
    state->result = jwt_validate(token.at, token.len, keys, &issuer->rules, time_wall_ms());
    if (state->result.error == NULL) {
        state->identity.token = &state->result;
        state->query_token = token.in_query ? mem_strndup(token.at, token.len) : NULL;
        const struct jwt_config *config = filter->config;
        if (config->where.cookie != NULL) { /* the endpoint might read an unverified duplicate */
            session_cookies_keep_only(&filter->request->message, config->where.cookie,
                                      (struct template_value){token.at, token.len});
        }
        identity_strip_query(filter->exchange, &filter->request->message);
        (void)auth_accept(filter);
        enum reason reason = claim_rules_authorize(filter, &state->result);
        if (reason != REASON_NONE) {
            http_fields_add(filter->added, "WWW-Authenticate",
                            "Bearer error=\"insufficient_scope\"");
        }
        return reason;
    }
    if (state->result.needs_keys && may_wait && jwks_wait(&state->waiter, &from->source)) {
        /* The fetch times out first, so that the request can still use the previous keys. */
        filter_suspend(filter, 2 * AUTH_SERVICE_TIMEOUT_MS, REASON_AUTH_UNAVAILABLE);
        return EXCHANGE_SUSPENDED;
    }
    if (state->result.needs_keys && keys == NULL) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, "the JWKS could not be fetched");
    }
    return reject_token(filter, state->result.error);
}

static enum reason on_request(struct filter *filter)
{
    const struct jwt_config *config = filter->config;
    if (auth_is_exempt(filter)) {
        return REASON_NONE;
    }
    struct auth_credential token = auth_find_credential(
        filter, &config->where, config->spec->header == NULL ? "Bearer" : NULL);
    if (token.len == 0) {
        http_fields_add(filter->added, "WWW-Authenticate", "Bearer");
        bool hides =
            token.in_header && (config->where.query != NULL || config->where.cookie != NULL);
        return auth_reject(filter, REASON_UNAUTHORIZED,
                           hides ? "the token's header has no single bearer token, and a request "
                                   "with that header cannot use the query or cookie"
                                 : "the request has no bearer token");
    }
    const char *error = NULL;
    const struct token_issuer *issuer = find_issuer(config, token, &error);
    if (issuer == NULL) {
        return reject_token(filter, error);
    }
    if (issuer->keys->fixed == NULL && issuer->keys->source.id == NULL) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE,
                           "the Backend of auth.jwt.jwksFrom is not active");
    }
    if (issuer->keys->fixed == NULL && filter->exchange->trace != NULL) {
        FILTER_STEP(filter->exchange,
                    "explain does not fetch the JWKS; an invalid token gets 401%s",
                    config->spec->n_require != 0 ? ", and one that fails require gets 403" : "");
        identity_strip_query(filter->exchange, &filter->request->message);
        return REASON_NONE;
    }
    return validate(filter, issuer, token);
}

/* An endpoint would log a token in the query, or repeat it in a redirect. */
static void move_token_to_header(const struct filter *filter, const char *token)
{
    const struct jwt_config *config = filter->config;
    const char *header = config->where.header;
    if (!identity_is_vouched(filter->exchange, header, strlen(header))) {
        size_t mark = http_fields_open(filter->added, header);
        (void)buf_printf(filter->added, "%s%s",
                         strcasecmp(header, "Authorization") == 0 ? "Bearer " : "", token);
        http_fields_close(filter->added, mark);
    }
}

static enum reason on_forward(struct filter *filter)
{
    const struct jwt_config *config = filter->config;
    const struct jwt_state *state = filter_state(filter, NULL);
    identity_strip_head(filter->exchange, &filter->request->message, true);
    auth_drop_aliases(filter, config->where.header);
    if (state != NULL && state->query_token != NULL) {
        move_token_to_header(filter, state->query_token);
    }
    if (state != NULL) {
        claim_rules_add_headers(filter);
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    struct jwt_state *state = arg;
    jwks_cancel(&state->waiter);
    jwt_result_deinit(&state->result);
    mem_free(state->query_token);
}

FILTER(auth_jwt) = {
    .name = "auth.jwt",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_FORWARD] = on_forward},
    .on_close = on_close,
    .start = jwks_cache_start,
    .stop = jwks_cache_stop,
};
