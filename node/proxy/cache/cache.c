/*
 * A route's `cache`: compiles its options, connects the exchange to the store, and explains
 * what the cache would do. See docs/design/cache.md.
 */
#include "node/proxy/cache/cache.h"

#include "node/base/uninitialized.h"
#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/cache/cache_request.h"
#include "node/proxy/cache/cache_response.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/headers.h"
#include "node/proxy/worker/proxy_int.h"

#include <inttypes.h>
#include <time.h>

enum { OBJECT_BYTES = 16 << 20, LOCK_TIMEOUT_MS = 10000 };

/* The lists of headers in struct cache_key_rules. */
enum { OF_ROUTE, OF_SETTINGS, OF_REQUEST_ID };

static void add_edits(struct cache_key_rules *rules, size_t list, const Skein__HeaderActions *edits)
{
    cache_names_add_unique(&rules->unique[list], &rules->edited[list], edits);
    cache_names_add_merged(&rules->merged[list], edits);
}

static int64_t optional_ms(const Skein__Duration *duration)
{
    return duration != NULL ? (int64_t)duration->ms : -1;
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    static const Skein__CacheKey no_key = SKEIN__CACHE_KEY__INIT;
    const Skein__Cache *spec = from->route->cache;
    (void)err;
    if (spec == NULL) {
        return RC_OK;
    }
    struct cache_config *config = *ret_config = mem_new(sizeof(*config));
    *config = (struct cache_config){
        .cache = from->catalog->cache,
        .options = {optional_ms(spec->default_ttl), optional_ms(spec->max_ttl),
                    optional_ms(spec->stale_while_revalidate), optional_ms(spec->stale_if_error),
                    spec->statuses, spec->n_statuses,
                    spec->key != NULL && spec->key->n_cookies != 0},
        .route = mem_strdup(from->route_name != NULL ? from->route_name : ""),
        .key.spec = spec->key != NULL ? spec->key : &no_key,
        .key.honors_request_directives = !spec->has_request_directives || spec->request_directives,
        .tag_header = spec->tag_header,
        .object_bytes = spec->has_object_bytes ? spec->object_bytes : OBJECT_BYTES,
        .lock_timeout_ms =
            spec->lock_timeout != NULL ? (uint32_t)spec->lock_timeout->ms : LOCK_TIMEOUT_MS,
    };
    add_edits(&config->key, OF_ROUTE, from->route->headers);
    for (size_t i = 0; i < from->route->n_to; i++) {
        add_edits(&config->key, OF_ROUTE, from->route->to[i]->headers);
    }
    if (config->cache != NULL) {
        config->scope = cache_scope_get(config->cache, from->route_name, from->policy->cache_id);
        cache_scope_set_key(config->scope, config->key.spec);
    }
    return RC_OK;
}

/* A route that later returns to this version starts empty, even if open requests keep the scope. */
static void retire(void *arg)
{
    struct cache_config *config = arg;
    if (config->scope != NULL) {
        config->is_retired = true;
        config->scope->retired_users++;
    }
}

static void free_config(void *arg)
{
    struct cache_config *config = arg;
    if (config->is_retired) {
        config->scope->retired_users--;
    }
    cache_scope_put(config->scope);
    mem_free(config->key.unique[OF_ROUTE].items);
    mem_free(config->key.edited[OF_ROUTE].items);
    mem_free(config->key.merged[OF_ROUTE].items);
    mem_free(config->route);
    mem_free(config);
}

static void *start(struct worker *worker)
{
    struct cache_scratch *scratch = mem_new(sizeof(*scratch));
    (void)worker;
    buf_init(&scratch->head, WORKER_HEAD_OUT_MAX);
    buf_init(&scratch->key, CACHE_KEY_MAX);
    buf_init(&scratch->fields, CACHE_HEAD_MAX);
    buf_init(&scratch->text, WORKER_HEAD_OUT_MAX);
    return scratch;
}

static void stop(void *arg)
{
    struct cache_scratch *scratch = arg;
    buf_deinit(&scratch->head);
    buf_deinit(&scratch->key);
    buf_deinit(&scratch->fields);
    buf_deinit(&scratch->text);
    mem_free(scratch);
}

/* ---- explain ---- */

/* Values may be credentials, so only the names are shown. */
static void explain_key(const struct filter *filter, const struct cache_query *query)
{
    const size_t start = CACHE_KEY_NUMBERS * sizeof(uint64_t) + 1;
    struct buf *names = &query->scratch->text;
    struct cache_text rest = {query->key.at + start, query->key.len - start};
    buf_reset(names);
    for (size_t i = 0; rest.len != 0; i++) {
        size_t len = (size_t)((const char *)memchr(rest.at, '\n', rest.len) - rest.at);
        const char *colon = memchr(rest.at, ':', len);
        if (i >= CACHE_KEY_FIXED_LINES && rest.at[0] != ';' && colon != NULL) {
            (void)buf_printf(names, "%s%.*s", names->len != 0 ? ", " : "", (int)(colon - rest.at),
                             rest.at);
        }
        rest = (struct cache_text){rest.at + len + 1, rest.len - len - 1};
    }
    FILTER_STEP(filter->exchange,
                "the cache key has the route, the Backend, the URL, what the response names in "
                "Vary, and the headers %s",
                names->len != 0 ? names->data : "that the route sets");
}

static void explain_response(const struct filter *filter, const struct cache_query *query,
                             const char *text)
{
    const struct h1_limits limits = {H1_HEAD_BYTES_MAX, H1_FIELDS_MAX, H1_HEAD_BYTES_MAX};
    struct h1_field index[H1_FIELDS_MAX] UNINITIALIZED;
    struct h1_head head;
    struct h1_scan scan = {0};
    struct cache_freshness freshness;
    h1_head_init(&head, index, H1_FIELDS_MAX);
    if (h1_parse_response(&scan, text, strlen(text), H1_GET, &limits, &head) != RC_OK) {
        FILTER_STEP(filter->exchange, "the given response is malformed: %s",
                    h1_fault_text(head.fault));
        return;
    }
    const struct http_message response = {.head = &head, .bytes = text};
    struct http_fields fields = cache_collect_fields(query->scratch, &response, NULL,
                                                     worker_date(filter->exchange->worker));
    enum cache_refusal refusal =
        cache_evaluate(head.status, fields, &query->facts, &query->config->options,
                       (struct cache_clock){.wall_s = time(NULL)}, &freshness);
    if (refusal == CACHE_ACCEPTED && head.length_announced &&
        head.content_length > query->config->object_bytes) {
        refusal = CACHE_REFUSED_SIZE;
    }
    if (refusal != CACHE_ACCEPTED) {
        FILTER_STEP(filter->exchange, "the cache would not store the given response, because %s",
                    cache_refusal_cause(refusal));
    } else {
        FILTER_STEP(filter->exchange,
                    "the cache would store the given response, and serve it for %" PRId64
                    " s without revalidation",
                    MAX(freshness.lifetime_ms - freshness.age_ms, 0) / 1000);
    }
}

static void explain(const struct filter *filter, const struct cache_query *query,
                    enum cache_refusal refusal)
{
    const struct exchange *exchange = filter->exchange;
    if (refusal != CACHE_ACCEPTED) {
        FILTER_STEP(exchange, "the request bypasses the cache, because %s",
                    cache_refusal_cause(refusal));
        return;
    }
    explain_key(filter, query);
    if (query->facts.is_authenticated) {
        FILTER_STEP(exchange, "the request is authenticated, so the cache stores and serves only "
                              "responses with public or s-maxage");
    } else if (query->facts.has_cookies) {
        FILTER_STEP(exchange,
                    "the request has cookies that are not in the key, so the cache "
                    "stores and serves only responses %s",
                    query->config->options.names_key_cookies
                        ? "that state a lifetime or public"
                        : "with public, s-maxage, immutable or Vary: Cookie");
    }
    if (cache_forces_validation(&query->facts)) {
        FILTER_STEP(exchange, "the request makes the cache revalidate its response");
    }
    if (exchange->trace->response != NULL) {
        explain_response(filter, query, exchange->trace->response);
    }
}

/* ---- hooks ---- */

static enum reason on_send(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    const struct policy_base *base = exchange->base;
    struct cache_query query = {.config = filter->config,
                                .scratch = filter_worker_state(exchange->worker, filter->row)};
    struct cache_key_rules rules = query.config->key;
    rules.own_port =
        (struct cache_text){filter->request->peer->port, filter->request->peer->port_len};
    const char *request_id = base != NULL ? base->request_id_header : NULL;
    rules.unique[OF_REQUEST_ID] = (struct cache_names){&request_id, request_id != NULL};
    if (base != NULL && (base->chain.rows >> FILTER_ROW_cache_settings & 1) != 0) {
        const struct cache_key_rules *shared = base->chain.configs[FILTER_ROW_cache_settings];
        rules.unique[OF_SETTINGS] = shared->unique[OF_SETTINGS];
        rules.edited[OF_SETTINGS] = shared->edited[OF_SETTINGS];
        rules.merged[OF_SETTINGS] = shared->merged[OF_SETTINGS];
        rules.deletions = shared->deletions;
    }
    size_t target = target_headers_selected(filter);
    if (target != SIZE_MAX) {
        rules.deletions =
            cache_hash_deletions(rules.deletions, exchange->policy->spec->to[target]->headers);
    }
    enum cache_refusal refusal = cache_query_read(&query, filter, &rules);
    if (exchange->trace != NULL) {
        explain(filter, &query, refusal);
        return REASON_NONE;
    }
    struct cache_request *request = cache_request_begin(filter, &query, refusal);
    (void)filter_save(filter, &request, sizeof(struct cache_request *));
    return REASON_NONE;
}

static struct cache_request *request_of(void *state)
{
    return *(struct cache_request **)state;
}

static enum reason on_response(struct filter *filter)
{
    void *state = filter_state(filter, NULL);
    return state != NULL ? cache_request_on_response(request_of(state), filter) : REASON_NONE;
}

static bool on_error(void *state, const struct exchange_answer *error)
{
    return cache_request_on_error(request_of(state), error);
}

bool cache_precedes_fallback(struct exchange *exchange)
{
    void *state =
        filter_state(&(struct filter){.exchange = exchange, .row = FILTER_ROW_cache}, NULL);
    return state != NULL && cache_request_on_fallback(request_of(state));
}

static void on_client_gone(void *state)
{
    cache_request_on_client_gone(request_of(state));
}

static void on_close(void *state)
{
    cache_request_close(request_of(state));
}

FILTER(cache) = {
    .name = "cache",
    .compile = compile,
    .free = free_config,
    .retire = retire,
    .on = {[FILTER_SEND] = on_send, [FILTER_RESPONSE] = on_response},
    .on_error = on_error,
    .on_client_gone = on_client_gone,
    .on_close = on_close,
    .start = start,
    .stop = stop,
};

/* ---- what the header edits of Settings mean for keys ---- */

static int compile_settings(const struct filter_source *from, void **ret_config,
                            struct err_info *err)
{
    const Skein__HeaderActions *edits = from->settings->headers;
    (void)err;
    if (edits != NULL && edits->n_request != 0) {
        struct cache_key_rules *rules = *ret_config = mem_new(sizeof(*rules));
        add_edits(rules, OF_SETTINGS, edits);
        rules->deletions = cache_hash_deletions(0, edits);
    }
    return RC_OK;
}

static void free_settings(void *arg)
{
    struct cache_key_rules *rules = arg;
    mem_free(rules->unique[OF_SETTINGS].items);
    mem_free(rules->edited[OF_SETTINGS].items);
    mem_free(rules->merged[OF_SETTINGS].items);
    mem_free(rules);
}

FILTER(cache_settings) = {.compile = compile_settings, .free = free_settings};
