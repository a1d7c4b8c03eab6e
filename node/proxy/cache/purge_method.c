/*
 * Route cache.purgeFrom: turns a PURGE request into a purge on all nodes.
 */
#include "node/base/log.h"
#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/cache/cache_int.h"
#include "node/proxy/cache/cache_purge_call.h"
#include "node/proxy/cache/cache_query.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/suspension.h"

#include <utlist.h>

/*
 * No standard defines PURGE. This reads the forms that plugins send to Varnish, and refuses other
 * selectors, because a client would take a purge of only the URL for success.
 */

static bool take_suffix(struct cache_text *text, const char *suffix)
{
    size_t len = strlen(suffix);
    bool found = text->len >= len && strncasecmp(text->at + text->len - len, suffix, len) == 0;
    text->len -= found ? len : 0;
    return found;
}

static bool has_any(struct cache_text text, const char *characters)
{
    bool found = false;
    for (size_t i = 0; i < text.len && !found; i++) {
        found = strchr(characters, text.at[i]) != NULL;
    }
    return found;
}

/* Plugins do not escape the dots in a path or a tag, so a dot stands for itself. */
static bool is_literal(struct cache_text pattern)
{
    return !has_any(pattern, "\\^$*+?()[]{}|");
}

static bool is_other_selector(struct cache_text name)
{
    static const char *const suffixes[] = {"-tag",       "-tags",          "-pattern", "-regex",
                                           "xkey-purge", "xkey-softpurge", "-ban-url"};
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(suffixes) && !found; i++) {
        found = take_suffix(&name, suffixes[i]);
    }
    return found;
}

static const char *add_tags(struct cache_text text, bool is_pattern, struct cache_purge_list *list)
{
    list->kind = PROXY_PURGE_TAG;
    for (struct cache_text tag; cache_list_next(&text, is_pattern ? "|" : ", \t", &tag);) {
        if (is_pattern && (!is_literal(tag) || has_any(tag, ", \t"))) {
            return "X-Cache-Tags-Pattern may only list tags, separated by |.\n";
        }
        if (tag.len > PROXY_CACHE_TAG_MAX || list->count == ARRAY_LEN(list->values)) {
            return "A purge may have 1024 tags of 256 bytes each.\n";
        }
        list->values[list->count++] = tag;
    }
    return NULL;
}

/* A final * may also be part of a page's name. The prefix covers that page too. */
static const char *add_target(struct cache_text target, bool is_regex,
                              struct cache_purge_list *list)
{
    if (target.len >= PROXY_CACHE_TARGET_MAX) {
        return "The path and query of a purge may have 8191 bytes.\n";
    }
    bool is_prefix = take_suffix(&target, ".*") || (!is_regex && take_suffix(&target, "*"));
    if (is_regex && (!is_prefix || !is_literal(target))) {
        return "The only regular expression for a purge is a path followed by .*\n";
    }
    list->kind = is_prefix ? PROXY_PURGE_PREFIX : PROXY_PURGE_URL;
    list->values[list->count++] = target;
    return NULL;
}

const char *cache_read_purge(const struct http_message *request, const char *tag_header,
                             struct cache_purge_list *ret)
{
    struct cache_text method = {0};
    enum h1_framing framing = request->head->framing;
    bool has_body =
        framing == H1_BODY_LENGTH ? request->head->content_length != 0 : framing != H1_BODY_NONE;
    const char *error = has_body ? "A purge may have no body.\n" : NULL;
    if (request->head->host_name_len == 0) {
        return "A purge needs a host.\n";
    }
    ret->kind = PROXY_PURGE_URL;
    ret->count = 0;
    for (uint32_t i = 0; i < request->head->field_count && error == NULL; i++) {
        const struct http_field field = http_field_of(&request->head->fields[i], request->bytes);
        bool is_pattern = http_field_is(&field, "x-cache-tags-pattern");
        if (is_pattern || cache_field_has_tags(&field, tag_header)) {
            error = add_tags(cache_value_of(&field), is_pattern, ret);
        } else if (http_field_is(&field, "x-purge-method")) {
            error = method.at != NULL ? "X-Purge-Method is repeated.\n" : NULL;
            method = cache_value_of(&field);
        } else if (is_other_selector((struct cache_text){field.name, field.name_len})) {
            error = "A header selects responses in a way that is not supported.\n";
        }
    }
    if (error != NULL) {
        return error;
    }
    bool is_default = method.at == NULL || cache_text_is(method, "default");
    bool is_regex = cache_text_is(method, "regex");
    if (cache_text_is(method, "tags") || (is_default && ret->kind == PROXY_PURGE_TAG)) {
        return ret->count == 0 ? "The purge names no tag.\n" : NULL;
    }
    if (ret->kind == PROXY_PURGE_TAG ||
        !(is_default || is_regex || cache_text_is(method, "exact"))) {
        return "X-Purge-Method must be default, exact or regex for a URL, and tags for tags.\n";
    }
    return add_target(cache_received_target(request), is_regex, ret);
}

/*
 * A call has two references: that of the exchange, and one that travels to the control thread and
 * back. Its count in the namespace keeps that alive.
 */

enum { CALL_BYTES_MAX = 4 << 20 }; /* of all calls of one namespace */

struct cache_purge_call {
    struct proxy_purge_request request;
    struct cache_purge_call *prev, *next;
    struct worker_callback callback;
    struct refcnt refs;
    struct cache_space *space;
    struct worker *worker;
    struct exchange *exchange; /* the worker's; NULL: it has ended */
    size_t bytes;
    int rc;
    struct proxy_purge purges[]; /* followed by their texts */
};

static void call_unref(struct cache_purge_call *call)
{
    if (refcnt_put(&call->refs)) {
        mem_free(call);
    }
}

static void on_result(struct worker_mail *mail)
{
    struct cache_purge_call *call = CONTAINER_OF(mail, struct cache_purge_call, callback.mail);
    if (call->exchange != NULL) {
        filter_resume(call->exchange);
        worker_settle(call->worker);
    }
    call_unref(call);
}

static struct cache_purge_call *call_new(struct cache_space *space, const char *host,
                                         const struct cache_purge_list *list)
{
    size_t bytes = sizeof(struct cache_purge_call) + strlen(host) + 1;
    for (size_t i = 0; i < list->count; i++) {
        bytes += sizeof(struct proxy_purge) + list->values[i].len + sizeof("/");
    }
    struct cache_purge_call *call = mem_new(bytes);
    call->request = (struct proxy_purge_request){call->purges, list->count};
    call->callback = (struct worker_callback){.mail.kind = WORKER_MAIL_CALLBACK, .run = on_result};
    call->space = space;
    call->bytes = bytes;
    char *own_host = (char *)(call->purges + list->count);
    char *at = mempcpy(own_host, host, strlen(host) + 1);
    for (size_t i = 0; i < list->count; i++) {
        const struct cache_text value = list->values[i];
        call->purges[i] = (struct proxy_purge){
            .namespace_ = space->name, .kind = list->kind, .host = own_host, .value = at};
        if (list->kind != PROXY_PURGE_TAG && (value.len == 0 || value.at[0] != '/')) {
            *at++ = '/';
        }
        at = (char *)mempcpy(at, value.at, value.len) + 1;
    }
    return call;
}

/* Sends the purges, and resumes the exchange when they have a result. RC_FULL: the namespace has
 * too many under way. RC_CLOSED: the node accepts none. */
static MUST_CHECK int cache_purge_call_start(struct exchange *exchange, struct cache_space *space,
                                             const char *host, const struct cache_purge_list *list,
                                             struct cache_purge_call **ret_call)
{
    struct cache *cache = space->cache;
    struct cache_purge_call *call = call_new(space, host, list);
    call->worker = exchange->worker;
    call->exchange = exchange;
    refcnt_init(&call->refs);
    int rc = RC_OK;
    cache_enter(cache);
    if (cache->wake == NULL) {
        rc = RC_CLOSED;
    } else if (atomic_load(&space->call_bytes) + call->bytes > CALL_BYTES_MAX) {
        rc = RC_FULL;
    } else {
        atomic_fetch_add(&space->call_bytes, call->bytes);
        refcnt_get(&call->refs);
        DL_APPEND(cache->calls, call);
        cache->wake(cache->wake_arg);
        *ret_call = call;
    }
    cache_leave(cache);
    if (rc != RC_OK) {
        call_unref(call);
    }
    return rc;
}

/* Returns the result, once the exchange has been resumed. */
static int cache_purge_call_result(const struct cache_purge_call *call)
{
    return call->rc;
}

/* The exchange ends. The purges go on, because some clients do not wait for the response. */
static void cache_purge_call_close(struct cache_purge_call *call)
{
    call->exchange = NULL;
    call_unref(call);
}

void cache_purge_calls_accept(struct cache *cache, void (*wake)(void *arg), void *arg)
{
    cache_enter(cache);
    cache->wake = wake;
    cache->wake_arg = arg;
    cache_leave(cache);
}

struct proxy_purge_request *cache_purge_call_take(struct cache *cache)
{
    cache_enter(cache);
    struct cache_purge_call *call = cache->calls;
    if (call != NULL) {
        DL_DELETE(cache->calls, call);
    }
    cache_leave(cache);
    return call != NULL ? &call->request : NULL;
}

void cache_purge_call_end(struct proxy_purge_request *request, int rc)
{
    struct cache_purge_call *call = CONTAINER_OF(request, struct cache_purge_call, request);
    atomic_fetch_sub(&call->space->call_bytes, call->bytes);
    call->rc = rc;
    if (!worker_send_mt(call->worker, &call->callback.mail)) {
        call_unref(call);
    }
}

/* ---- the filter ---- */

enum { TIMEOUT_MS = 30000 }; /* longer than the control thread waits */

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    *ret_config = from->policy->purge_from;
    return RC_OK;
}

static void *start(struct worker *worker)
{
    (void)worker;
    return mem_new(sizeof(struct log_limit));
}

static enum reason respond(const struct filter *filter, enum reason reason, const char *line)
{
    struct exchange *exchange = filter->exchange;
    int len = (int)strcspn(line, "\n");
    uint32_t suppressed = 0;
    filter->answer->content_type = "text/plain; charset=utf-8";
    filter->answer->body = line;
    filter->answer->body_len = strlen(line);
    FILTER_CAUSE(exchange, "%.*s", len, line);
    /* Most applications ignore the response. */
    if (reason != REASON_PURGED && exchange->trace == NULL &&
        log_limit_pass(filter_worker_state(exchange->worker, filter->row), 1, &suppressed)) {
        log_warn("a PURGE request failed", "route=%s reason=\"%.*s\" more=%u",
                 exchange->rule->route->name, len, line, suppressed);
    }
    return reason;
}

static enum reason report(const struct filter *filter, int rc)
{
    if (rc == RC_OK) {
        return respond(filter, REASON_PURGED, "Purged.\n");
    }
    http_fields_add(filter->added, "Retry-After", "1");
    return rc == RC_FULL
               ? respond(filter, REASON_RATE_LIMITED, "There are too many purges.\n")
               : respond(filter, REASON_OVERLOAD, "This node cannot confirm the purge.\n");
}

static enum reason begin(const struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    const struct http_message *request = &filter->request->message;
    const struct cache_config *cache = exchange->policy->chain.configs[FILTER_ROW_cache];
    struct cache_purge_list list;
    const char *error = cache_read_purge(request, cache->tag_header, &list);
    if (error != NULL) {
        return respond(filter, REASON_BAD_REQUEST, error);
    }
    if (exchange->trace != NULL) {
        FILTER_CAUSE(exchange, "a client in cache.purgeFrom purges the cache on all nodes");
        return REASON_PURGED;
    }
    struct cache_purge_call *call = NULL;
    int rc = cache_purge_call_start(exchange, cache->scope->space, request->head->host_name, &list,
                                    &call);
    if (rc != RC_OK) {
        return report(filter, rc);
    }
    (void)filter_save(filter, &call, sizeof(struct cache_purge_call *));
    filter_suspend(filter, TIMEOUT_MS, REASON_OVERLOAD);
    return EXCHANGE_SUSPENDED;
}

static enum reason on_request(struct filter *filter)
{
    const struct exchange *exchange = filter->exchange;
    if (!policy_takes_purge(exchange->policy, &filter->request->message)) {
        return REASON_NONE;
    }
    struct cache_purge_call **call = filter_state(filter, NULL);
    if (call != NULL) {
        return report(filter, cache_purge_call_result(*call));
    }
    bool has_client = exchange->trace == NULL || exchange->trace->peer != NULL;
    if (has_client && !cidr_set_has(filter->config, &exchange->client_addr)) {
        FILTER_CAUSE(exchange, "cache.purgeFrom does not have the client");
        return REASON_DENIED;
    }
    return begin(filter);
}

static void on_close(void *state)
{
    cache_purge_call_close(*(struct cache_purge_call **)state);
}

FILTER(purge_method) = {
    .name = "cache.purgeFrom",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request},
    .on_close = on_close,
    .start = start,
    .stop = mem_free,
};
