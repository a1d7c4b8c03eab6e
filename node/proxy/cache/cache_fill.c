/*
 * Sends the cache's requests, and stores their responses.
 */
#include "node/proxy/cache/cache_fill.h"

#include "node/base/log.h"
#include "node/base/timesrc.h"
#include "node/base/uninitialized.h"
#include "node/proxy/cache/cache_response.h"
#include "node/proxy/cache/cache_store.h"
#include "node/proxy/cache/cache_stream.h"
#include "node/proxy/exchange/subrequest.h"

enum {
    UNREAD_STREAM_MS = 5 * 60 * 1000, /* a body of unknown length may never end */
    UNREAD_FILLS_MAX = 64,            /* of a route, because no limit of a client counts them */
    KEY_SLOTS = 65536,
};

/* The fills in progress, by the hash of the key. A collision costs only a needless withdrawal. */
static _Atomic uint32_t key_fills[KEY_SLOTS];

struct cache_fill *cache_fill_new(struct worker *worker, struct cache_query *query,
                                  struct cache_entry *stale, struct cache_lock *lock,
                                  uint64_t lock_id)
{
    struct cache_fill *fill = mem_new(sizeof(*fill));
    fill->worker = worker;
    fill->cache = query->config->cache;
    fill->query = cache_query_keep(query);
    fill->lock = lock;
    fill->lock_id = lock_id;
    fill->epoch = cache_epoch(fill->cache);
    fill->began_ns = time_mono_ns();
    fill->sent_ms = worker_now(worker);
    fill->key_fills = &key_fills[cache_hash(fill->cache, query->key) % KEY_SLOTS];
    fill->follows_another = atomic_fetch_add(fill->key_fills, 1) != 0;
    fill->stale = stale;
    if (stale != NULL) {
        cache_entry_ref(stale);
        cache_pin(stale->body);
    }
    return fill;
}

/* A fill pins the bodies of both its entries. */
static void drop_entry(struct cache_entry *entry)
{
    if (entry != NULL) {
        cache_unpin(entry->body);
        cache_entry_unref(entry);
    }
}

static void unlock(struct cache_fill *fill, enum cache_outcome outcome)
{
    cache_lock_release(fill->cache, fill->lock, outcome);
    fill->lock = NULL;
}

bool cache_fill_claim_unread(struct cache_fill *fill)
{
    _Atomic uint32_t *count = &fill->query->config->scope->unread_fills;
    fill->is_unread = atomic_fetch_add(count, 1) < UNREAD_FILLS_MAX &&
                      worker_has_spare_file(fill->worker) && !fill->worker->stopping;
    if (!fill->is_unread) {
        atomic_fetch_sub(count, 1);
    }
    return fill->is_unread;
}

void cache_fill_free(struct cache_fill *fill, enum cache_outcome outcome)
{
    atomic_fetch_sub(fill->key_fills, 1);
    unlock(fill, outcome);
    if (fill->is_unread) {
        atomic_fetch_sub(&fill->query->config->scope->unread_fills, 1);
    }
    if (fill->subrequest != NULL) {
        subrequest_free(fill->subrequest);
        fill->worker->extra_files--;
    }
    if (fill->reader != NULL) {
        fill->reader->fill = NULL;
        fill->reader->on_progress(fill->reader);
    }
    cache_wait_cancel(fill->cache, &fill->waiter);
    drop_entry(fill->entry);
    drop_entry(fill->stale);
    cache_query_release(fill->query);
    mem_free(fill);
}

/* ---- the request ---- */

struct outgoing {
    struct h1_field index[H1_FIELDS_MAX];
    struct h1_head head;
    struct http_message message;
    struct h1_out how;
};

static void drop(struct outgoing *request, const char *name)
{
    h1_drop_named(&request->head, request->message.bytes, name, strlen(name));
}

static bool put_validator(struct buf *added, const struct cache_entry *stale, const char *name,
                          const char *condition)
{
    struct http_field field;
    if (!http_fields_find(cache_entry_fields(stale), name, &field) || field.value_len == 0) {
        return false;
    }
    field.name = condition;
    field.name_len = strlen(condition);
    http_fields_put(added, &field);
    return true;
}

static bool make_request(struct cache_fill *fill, bool keeps_conditions, bool keeps_range,
                         struct outgoing *request)
{
    const struct h1_limits limits = {H1_HEAD_BYTES_MAX, H1_FIELDS_MAX, H1_HEAD_BYTES_MAX};
    const struct cache_text text = fill->query->head.text;
    struct buf *added = &fill->query->scratch->fields;
    struct h1_scan scan = {0};
    h1_head_init(&request->head, request->index, H1_FIELDS_MAX);
    if (h1_parse_request(&scan, text.at, text.len, &limits, &request->head) != RC_OK) {
        return false;
    }
    request->message =
        (struct http_message){.head = &request->head, .bytes = text.at, .version = HTTP_1_1};
    if (!keeps_conditions) {
        drop(request, "if-none-match");
        drop(request, "if-modified-since");
    }
    if (!keeps_range) {
        drop(request, "range");
        drop(request, "if-range");
    }
    /* A client that claims to process ESI would get a page with its markup stored for all. */
    drop(request, "surrogate-capability");
    buf_reset(added);
    http_fields_add(added, "Surrogate-Capability", CACHE_NAME "=\"Surrogate/1.0\"");
    if (fill->stale != NULL && fill->stale->status / 100 == 2) {
        fill->has_validators = put_validator(added, fill->stale, "etag", "If-None-Match");
        /* An endpoint confirms a date for any older file, and so for that of another user. */
        bool is_personal =
            fill->stale->freshness.is_personal || cache_is_personal(&fill->query->facts);
        fill->has_validators |=
            !is_personal && put_validator(added, fill->stale, "last-modified", "If-Modified-Since");
    }
    request->how = (struct h1_out){
        .extra = added->data, .extra_len = added->len, .te_trailers = request->head.te_trailers};
    return !added->full;
}

bool cache_fill_prepare(struct cache_fill *fill, struct exchange *exchange, bool keeps_conditions)
{
    struct outgoing request UNINITIALIZED;
    fill->keeps_conditions = keeps_conditions;
    return make_request(fill, keeps_conditions, fill->stale == NULL || fill->keeps_range,
                        &request) &&
           exchange_replace_head(exchange, &request.message, &request.how);
}

/* ---- the response ---- */

static void note_refusal(const struct cache_fill *fill, enum cache_refusal refusal)
{
    const struct cache_query *query = fill->query;
    uint64_t now_ms = worker_now(fill->worker);
    cache_note_refusal(fill->cache, cache_refusal_id(query, fill->lock_id), refusal, now_ms);
    const struct cache_scope *scope = query->config->scope;
    cache_note_refusal(fill->cache, cache_url_id(scope->space, query->url) ^ scope->query_rule_id,
                       refusal, now_ms);
}

/* Whether a response that cannot be stored ends the use of the stored one. A personal response says
 * nothing about the one that other clients get. */
static bool withdraws(const struct cache_request_facts *request, unsigned status)
{
    if (status == 404 || status == 410 || status == 451) {
        return true;
    }
    return !request->is_authenticated &&
           (status == 401 || status == 403 || (status < 400 && !request->has_cookies));
}

/* Without a stored response, an older fetch may still bring one. Only a new reason withdraws that,
 * or the constant refusals of some clients would keep the page from the others. Call this before
 * note_refusal. */
static void withdraw_older(const struct cache_fill *fill, enum cache_refusal refusal,
                           unsigned status)
{
    if (fill->stale == NULL && fill->follows_another && withdraws(&fill->query->facts, status) &&
        refusal != CACHE_REFUSED_ROOM && refusal != CACHE_REFUSED_SIZE &&
        refusal != cache_recent_refusal(fill->cache, cache_refusal_id(fill->query, fill->lock_id),
                                        worker_now(fill->worker))) {
        cache_withdraw_for(fill->query, NULL);
    }
}

/* An error, or the answer to one client's conditions, says nothing about the next response. */
static void refuse(struct cache_fill *fill, enum cache_refusal refusal, unsigned status)
{
    fill->refusal = refusal;
    if (refusal == CACHE_REFUSED_PURGED || refusal == CACHE_REFUSED_OUTDATED) {
        unlock(fill, CACHE_OUTCOME_RETRY);
        return;
    }
    if (status < 500 && status != 304 && status != 206 && status != 416) {
        withdraw_older(fill, refusal, status);
        note_refusal(fill, refusal);
    }
    if (fill->stale != NULL && withdraws(&fill->query->facts, status)) {
        cache_withdraw_for(fill->query, fill->stale);
    }
    unlock(fill, cache_is_error_status(status) ? CACHE_OUTCOME_ERROR : CACHE_OUTCOME_UNSHARED);
}

static void store(struct cache_fill *fill)
{
    struct cache_entry *entry = fill->entry;
    const struct cache_entry *stale = fill->stale;
    enum cache_refusal refusal = cache_store_entry(
        fill->query, entry, stale != NULL && stale->body == entry->body ? stale : NULL);
    if (refusal != CACHE_ACCEPTED) {
        refuse(fill, refusal, entry->status);
        return;
    }
    if (stale != NULL && stale->hash != entry->hash) {
        cache_remove(fill->stale); /* its Vary has changed */
    }
    note_refusal(fill, CACHE_ACCEPTED);
    bool is_fresh = atomic_load(&entry->expires_ms) > (int64_t)worker_now(fill->worker);
    unlock(fill, is_fresh ? CACHE_OUTCOME_RETRY : CACHE_OUTCOME_UNSHARED);
}

/* Once for each version of a route, because its owner may expect a lifetime to be enough. */
static void log_cookies(const struct cache_fill *fill)
{
    static struct log_limit limit;
    struct cache_config *config = unconst(fill->query->config);
    uint32_t suppressed = 0;
    if (!atomic_exchange(&config->has_logged_cookies, true) &&
        log_limit_pass(&limit, 5, &suppressed)) {
        log_warn("the cache does not share a response to a request with cookies; mark it public, "
                 "or set cache.key.ignoreCookies",
                 "route=%s more=%u", config->route, suppressed);
    }
}

static enum cache_refusal evaluate(const struct cache_fill *fill, bool is_ambiguous,
                                   unsigned status, struct http_fields fields,
                                   struct cache_freshness *ret_freshness)
{
    const struct cache_query *query = fill->query;
    const struct cache_clock clock = {(int64_t)(time_wall_ms() / 1000),
                                      (int64_t)(worker_now(fill->worker) - fill->sent_ms)};
    enum cache_refusal refusal = cache_evaluate(status, fields, &query->facts,
                                                &query->config->options, clock, ret_freshness);
    if (refusal == CACHE_REFUSED_COOKIES && ret_freshness->is_explicit &&
        ret_freshness->lifetime_ms > ret_freshness->age_ms) {
        log_cookies(fill);
    }
    if (is_ambiguous) {
        return CACHE_REFUSED_AMBIGUOUS;
    }
    return query->scratch->fields.full ? CACHE_REFUSED_HEAD : refusal;
}

static void make_entry(struct cache_fill *fill, const struct exchange *exchange, unsigned status,
                       struct cache_text reason, const struct cache_freshness *freshness)
{
    const struct buf *fields = &fill->query->scratch->fields;
    struct cache_entry *entry = fill->entry =
        fields->full ? NULL : cache_make_entry(fill->query, status, reason, http_fields_of(fields));
    if (entry != NULL) {
        entry->origin = exchange->endpoint->addr;
        entry->epoch = fill->epoch;
        entry->fetched_ns = fill->began_ns;
        entry->freshness = *freshness;
        entry->born_ms = (int64_t)worker_now(fill->worker) - freshness->age_ms;
        entry->expires_ms = entry->born_ms + freshness->lifetime_ms;
    }
}

/* The client gets the updated response even if that may not be stored. */
static void refresh(struct cache_fill *fill, const struct exchange *exchange,
                    const struct http_message *response)
{
    struct cache_entry *stale = fill->stale;
    struct cache_freshness freshness;
    const struct cache_text reason = {stale->head.at + stale->reason.off, stale->reason.len};
    struct http_fields fields =
        cache_collect_fields(fill->query->scratch, response, stale, worker_date(fill->worker));
    enum cache_refusal refusal =
        evaluate(fill, exchange->is_ambiguous, stale->status, fields, &freshness);
    make_entry(fill, exchange, stale->status, reason, &freshness);
    if (fill->entry == NULL) {
        cache_entry_ref(stale);
        fill->entry = stale;
        refusal = CACHE_REFUSED_HEAD;
    } else {
        cache_body_ref(stale->body);
        fill->entry->body = stale->body;
        /* The stored Vary has selected this body, so a 304 must not move it to another key. */
        if (refusal == CACHE_ACCEPTED && fill->entry->hash != stale->hash) {
            refusal = CACHE_REFUSED_VARY;
        }
    }
    cache_pin(stale->body);
    if (refusal != CACHE_ACCEPTED) {
        refuse(fill, refusal, stale->status);
    } else {
        store(fill);
    }
}

static uint64_t length_of(const struct http_message *response)
{
    return http_message_is_complete(response)          ? 0
           : response->head->framing == H1_BODY_LENGTH ? response->head->content_length
                                                       : CACHE_LENGTH_UNKNOWN;
}

/* Whether a 206 is as good as a 200, as for "bytes=0-". After If-Range it may lack headers. */
static bool is_whole(const struct cache_fill *fill, const struct http_message *response,
                     struct http_fields fields)
{
    struct http_field condition;
    uint64_t length = length_of(response);
    return response->head->status == 206 && fill->query->facts.has_range &&
           cache_range_is_whole(fields) &&
           (length == CACHE_LENGTH_UNKNOWN || length == cache_complete_length(fields)) &&
           !http_fields_find(fill->query->head.fields, "if-range", &condition);
}

static enum cache_refusal begin_entry(struct cache_fill *fill, const struct exchange *exchange,
                                      const struct http_message *response)
{
    const struct cache_config *config = fill->query->config;
    const struct h1_head *head = response->head;
    struct cache_scratch *scratch = fill->query->scratch;
    struct cache_text reason = {response->bytes + head->reason.off, head->reason.len};
    struct cache_freshness freshness;
    unsigned status = head->status;
    uint64_t length = length_of(response);
    struct http_fields fields =
        cache_collect_fields(scratch, response, NULL, worker_date(fill->worker));
    if (!scratch->fields.full && is_whole(fill, response, fields)) {
        status = 200;
        reason = (struct cache_text){"OK", 2};
        length = cache_complete_length(fields);
        http_fields_remove(&scratch->fields, "content-range", strlen("content-range"), false);
        fields = http_fields_of(&scratch->fields);
    }
    enum cache_refusal refusal = evaluate(fill, exchange->is_ambiguous, status, fields, &freshness);
    if (refusal != CACHE_ACCEPTED) {
        return refusal;
    }
    if (length != CACHE_LENGTH_UNKNOWN && length > config->object_bytes) {
        return CACHE_REFUSED_SIZE;
    }
    make_entry(fill, exchange, status, reason, &freshness);
    if (fill->entry == NULL) {
        return CACHE_REFUSED_HEAD;
    }
    if (fill->subrequest != NULL || worker_has_spare_file(fill->worker)) {
        fill->entry->body = cache_body_new(config->scope->space, length, config->object_bytes);
    }
    if (fill->entry->body == NULL ||
        (length == CACHE_LENGTH_UNKNOWN && !cache_stream_open(fill->entry->body))) {
        cache_entry_unref(fill->entry);
        fill->entry = NULL;
        return CACHE_REFUSED_ROOM;
    }
    cache_pin(fill->entry->body);
    return CACHE_ACCEPTED;
}

/* A stale response that may be served stays until its successor is complete. */
static bool keeps_stale(const struct cache_fill *fill)
{
    const struct cache_entry *stale = fill->stale;
    return stale != NULL &&
           (int64_t)worker_now(fill->worker) - atomic_load(&stale->expires_ms) <
               MAX(stale->freshness.while_revalidating_ms, stale->freshness.if_error_ms);
}

bool cache_fill_drop_outdated(struct cache_fill *fill, const struct http_message *response)
{
    if (response->head->status != 304 || !fill->has_validators ||
        !cache_names_other_version(response, fill->stale)) {
        return false;
    }
    cache_remove(fill->stale);
    drop_entry(fill->stale);
    fill->stale = NULL;
    fill->has_validators = false;
    return true;
}

void cache_fill_evaluate(struct cache_fill *fill, const struct exchange *exchange,
                         const struct http_message *response)
{
    unsigned status = response->head->status;
    if (status == 304 && fill->stale != NULL && fill->has_validators) {
        refresh(fill, exchange, response);
        return;
    }
    enum cache_refusal refusal = begin_entry(fill, exchange, response);
    if (refusal != CACHE_ACCEPTED) {
        refuse(fill, refusal, status);
    } else if (keeps_stale(fill)) {
        fill->stores_at_end = true;
    } else {
        store(fill);
    }
}

struct cache_entry *cache_fill_not_modified(struct cache_fill *fill,
                                            const struct exchange *exchange,
                                            const struct http_message *response)
{
    const struct cache_query *query = fill->query;
    unsigned status = response->head->status;
    if (!query->facts.is_conditional || fill->keeps_conditions) {
        return NULL;
    }
    struct http_fields fields =
        cache_collect_fields(query->scratch, response, NULL, worker_date(fill->worker));
    struct http_field field;
    bool has_validator = http_fields_find(query->head.fields, "if-none-match", &field) ||
                         http_fields_find(fields, "last-modified", &field);
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    if (!has_validator ||
        cache_select(query->head.fields, false, status, fields, 0, now_s).status != 304) {
        return NULL;
    }
    http_fields_remove(&query->scratch->fields, "content-range", strlen("content-range"), false);
    make_entry(fill, exchange, status, (struct cache_text){"", 0}, &(struct cache_freshness){0});
    struct cache_entry *entry = fill->entry;
    fill->entry = NULL;
    if (entry == NULL) {
        return NULL;
    }
    entry->body = cache_body_new(query->config->scope->space, 0, 0);
    if (entry->body == NULL) {
        cache_entry_unref(entry);
        return NULL;
    }
    return entry;
}

bool cache_fill_wants_whole(struct cache_fill *fill, const struct http_message *response)
{
    struct cache_freshness freshness;
    struct http_fields fields =
        cache_collect_fields(fill->query->scratch, response, NULL, worker_date(fill->worker));
    enum cache_refusal refusal = cache_complete_length(fields) > fill->query->config->object_bytes
                                     ? CACHE_REFUSED_SIZE
                                     : evaluate(fill, false, 200, fields, &freshness);
    if (refusal != CACHE_ACCEPTED) {
        withdraw_older(fill, refusal, 200);
        note_refusal(fill, refusal);
    }
    return refusal == CACHE_ACCEPTED && fill->lock != NULL && !is_whole(fill, response, fields);
}

/* ---- the subrequest ---- */

/* Whether the body comes from this response. */
static bool is_filling(const struct cache_fill *fill)
{
    return fill->entry != NULL && (fill->stale == NULL || fill->entry->body != fill->stale->body);
}

static void abort_fill(struct cache_fill *fill, enum cache_outcome outcome)
{
    if (is_filling(fill)) {
        cache_remove(fill->entry);
        cache_body_fail(fill->entry->body);
    }
    cache_fill_free(fill, outcome);
}

static void on_head(struct subrequest *subrequest, const struct http_message *response)
{
    struct cache_fill *fill = subrequest->owner;
    if (fill->stale != NULL && fill->stale->status < 500 &&
        cache_is_error_status(response->head->status)) {
        cache_fill_free(fill, CACHE_OUTCOME_ERROR);
        return;
    }
    if (cache_fill_drop_outdated(fill, response)) {
        cache_fill_free(fill, CACHE_OUTCOME_RETRY);
        return;
    }
    cache_fill_evaluate(fill, subrequest->side.exchange, response);
    if (fill->refusal != CACHE_ACCEPTED && !http_message_is_complete(response)) {
        abort_fill(fill, CACHE_OUTCOME_UNSHARED);
    }
}

/* Lets the readers of an overflow set the endpoint's pace. May free the fill. */
static void follow_demand(struct cache_waiter *waiter)
{
    struct cache_fill *fill = CONTAINER_OF(waiter, struct cache_fill, waiter);
    struct cache_body *body = fill->entry->body;
    uint32_t seen = atomic_load(&body->changes);
    enum cache_demand demand = cache_stream_demand(body->stream);
    if (demand == CACHE_DEMAND_NO_READER) {
        abort_fill(fill, CACHE_OUTCOME_UNSHARED);
        return;
    }
    cache_body_wait(body, seen, waiter);
    subrequest_pause(fill->subrequest, demand == CACHE_DEMAND_PAUSE);
}

static void overflow(struct cache_fill *fill, const char *bytes, size_t len)
{
    fill->overflows = true;
    cache_wait_cancel(fill->cache, &fill->waiter);
    fill->waiter = (struct cache_waiter){.worker = fill->worker, .on_wake = follow_demand};
    cache_stream_overflow(fill->entry->body->stream, bytes, len);
    follow_demand(&fill->waiter);
}

static bool append(const struct cache_fill *fill, const char *bytes, size_t len)
{
    struct cache_body *body = fill->entry->body;
    if (body->stream == NULL) {
        return cache_body_append(body, bytes, len);
    }
    bool is_endless =
        fill->reader == NULL && worker_now(fill->worker) - fill->sent_ms > UNREAD_STREAM_MS;
    return fill->refusal == CACHE_ACCEPTED && !is_endless &&
           cache_stream_append(body->stream, bytes, len);
}

static void on_data(struct subrequest *subrequest, const char *bytes, size_t len)
{
    struct cache_fill *fill = subrequest->owner;
    if (!is_filling(fill) || len == 0) {
        return;
    }
    const struct cache_body *body = fill->entry->body;
    if (fill->reader != NULL) {
        fill->reader->on_progress(fill->reader); /* which acts at the end of the event */
    } else if (!fill->is_unread && !fill->overflows && cache_pin_count(body) == 1 &&
               (fill->refusal != CACHE_ACCEPTED || !cache_fill_claim_unread(fill))) {
        abort_fill(fill, CACHE_OUTCOME_RETRY); /* the other readers have left too */
        return;
    }
    if (append(fill, bytes, len)) {
        return;
    }
    if (fill->refusal == CACHE_ACCEPTED) {
        bool is_large = atomic_load(&body->filled) + len > body->limit;
        refuse(fill, is_large ? CACHE_REFUSED_SIZE : CACHE_REFUSED_ROOM, fill->entry->status);
        cache_remove(fill->entry);
    }
    if (body->stream != NULL) {
        overflow(fill, bytes, len);
    } else {
        abort_fill(fill, CACHE_OUTCOME_UNSHARED);
    }
}

static bool is_filled(const struct cache_fill *fill)
{
    return !is_filling(fill) ||
           atomic_load(&fill->entry->body->filled) == fill->entry->body->length;
}

static void on_done(struct subrequest *subrequest)
{
    struct cache_fill *fill = subrequest->owner;
    struct cache_stream *stream = is_filling(fill) ? fill->entry->body->stream : NULL;
    /* A chunked 206 may be shorter than its Content-Range. */
    if (subrequest->failure != REASON_NONE || (stream == NULL && !is_filled(fill))) {
        abort_fill(fill, CACHE_OUTCOME_UNREACHABLE);
        return;
    }
    if (stream != NULL) {
        cache_stream_finish(stream);
        cache_update_weight(fill->entry);
    }
    if (subrequest->has_mixed_chunks && is_filling(fill) && fill->refusal == CACHE_ACCEPTED) {
        refuse(fill, CACHE_REFUSED_AMBIGUOUS, fill->entry->status);
        cache_remove(fill->entry);
    }
    if (fill->stores_at_end && fill->refusal == CACHE_ACCEPTED) {
        store(fill);
    }
    cache_fill_free(fill, CACHE_OUTCOME_UNSHARED);
}

static void attach(struct cache_fill *fill, struct subrequest *subrequest)
{
    fill->subrequest = subrequest;
    fill->worker->extra_files++;
    subrequest->owner = fill;
    subrequest->on_head = on_head;
    subrequest->on_data = on_data;
    subrequest->on_done = on_done;
}

void cache_fill_start(struct cache_fill *fill, const struct exchange *exchange)
{
    struct outgoing request UNINITIALIZED;
    struct subrequest *subrequest = NULL;
    worker_online(fill->worker);
    if (cache_fill_claim_unread(fill) && make_request(fill, false, false, &request)) {
        subrequest = subrequest_new_like(exchange, &request.message, &request.how);
    }
    if (subrequest == NULL) {
        cache_fill_free(fill, CACHE_OUTCOME_UNSHARED);
        return;
    }
    stat_add(&fill->worker->stats, STAT_CACHE_BACKGROUND, 1);
    fill->sent_ms = worker_now(fill->worker);
    attach(fill, subrequest);
    subrequest_send(subrequest, HTTP_NO_FIELDS);
}

void cache_fill_adopt(struct cache_fill *fill, struct exchange *exchange,
                      struct cache_fill_reader *reader)
{
    attach(fill, subrequest_adopt(exchange, fill->entry != NULL));
    fill->reader = reader;
    if (reader != NULL) {
        reader->fill = fill;
    }
}

/* The fill and the reader that leaves have one pin each. */
static bool has_other_readers(const struct cache_fill *fill)
{
    return cache_pin_count(fill->entry->body) > 2;
}

void cache_fill_detach(struct cache_fill *fill)
{
    fill->reader->fill = NULL;
    fill->reader = NULL;
    if (!is_filled(fill) && !fill->overflows && !has_other_readers(fill) &&
        (fill->refusal != CACHE_ACCEPTED || !cache_fill_claim_unread(fill))) {
        abort_fill(fill, CACHE_OUTCOME_RETRY);
    }
}
