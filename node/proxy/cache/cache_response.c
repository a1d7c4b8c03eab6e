/*
 * An entry's head is HTTP/1.1 text with its index, so a hit parses nothing.
 */
#include "node/proxy/cache/cache_response.h"

#include "node/base/uninitialized.h"
#include "node/base/url.h"
#include "node/proxy/cache/cache_body.h"

/* These follow the head, because a reason phrase must be a span of the same bytes. */
#define NOT_MODIFIED    "Not Modified"
#define PARTIAL_CONTENT "Partial Content"

static const char phrases[] = NOT_MODIFIED PARTIAL_CONTENT;

static bool is_for_one_hop(const struct h1_field *index, const struct http_field *field)
{
    const uint64_t ids = H1_BIT(H1_CONTENT_LENGTH) | H1_BIT(H1_TRANSFER_ENCODING) |
                         H1_BIT(H1_PROXY_AUTHENTICATE) | H1_BIT(H1_PROXY_AUTHORIZATION);
    /* A response that addresses these to this hop still means them. */
    bool restricts = index->id == H1_SET_COOKIE || http_field_is(field, "cache-control") ||
                     http_field_is(field, "vary");
    return (index->hop && !restricts) || (ids >> index->id & 1) != 0 ||
           http_field_is(field, "proxy-authentication-info");
}

/* A 304 cannot change these, because the body stays. */
static bool describes_body(const struct http_field *field)
{
    return http_field_is(field, "content-encoding") || http_field_is(field, "content-md5") ||
           http_field_is(field, "content-range") || http_field_is(field, "etag");
}

struct http_fields cache_collect_fields(struct cache_scratch *scratch,
                                        const struct http_message *response,
                                        const struct cache_entry *validated, const char *date)
{
    struct buf *list = &scratch->fields;
    bool has_date = false;
    buf_reset(list);
    for (uint32_t i = 0; i < response->head->field_count; i++) {
        const struct http_field field = http_field_of(&response->head->fields[i], response->bytes);
        if (!is_for_one_hop(&response->head->fields[i], &field) &&
            (validated == NULL || !describes_body(&field))) {
            has_date = has_date || response->head->fields[i].id == H1_DATE;
            http_fields_put(list, &field);
        }
    }
    if (!has_date) {
        http_fields_add(list, "Date", date);
    }
    size_t new_len = list->len;
    struct http_fields rest = validated != NULL ? cache_entry_fields(validated) : HTTP_NO_FIELDS;
    for (struct http_field field; http_fields_next(&rest, &field);) {
        if (!http_fields_have((struct http_fields){list->data, new_len}, &field)) {
            http_fields_put(list, &field);
        }
    }
    return http_fields_of(list);
}

static struct cache_text stored_value(const struct cache_entry *entry, const char *name)
{
    struct http_field field;
    return http_fields_find(cache_entry_fields(entry), name, &field) ? cache_value_of(&field)
                                                                     : (struct cache_text){"", 0};
}

bool cache_names_other_version(const struct http_message *response, const struct cache_entry *entry)
{
    const struct cache_text tag = stored_value(entry, "etag");
    const struct cache_text modified = stored_value(entry, "last-modified");
    bool differs = false;
    for (uint32_t i = 0; i < response->head->field_count && !differs; i++) {
        const struct http_field field = http_field_of(&response->head->fields[i], response->bytes);
        if (http_field_is(&field, "etag") && field.value_len != 0 && tag.len != 0) {
            differs = !cache_tags_match(cache_value_of(&field), tag);
        } else if (http_field_is(&field, "last-modified") && modified.len != 0) {
            differs = field.value_len != modified.len ||
                      memcmp(field.value, modified.at, modified.len) != 0;
        }
    }
    return differs;
}

/* Returns their number, which may exceed CACHE_TAGS_MAX. `tags` may be NULL. */
static size_t read_tags(const struct cache_config *config, struct http_fields fields,
                        struct cache_text *tags)
{
    size_t count = 0;
    for (struct http_field field; http_fields_next(&fields, &field);) {
        bool has_tags = cache_field_has_tags(&field, config->tag_header);
        for (struct cache_text list = cache_value_of(&field), tag;
             has_tags && cache_list_next(&list, ", \t", &tag); count++) {
            if (tags != NULL) {
                tags[count] = tag;
            }
        }
    }
    return count;
}

struct cache_entry *cache_make_entry(const struct cache_query *query, unsigned status,
                                     struct cache_text reason, struct http_fields fields)
{
    const struct h1_limits limits = {CACHE_HEAD_MAX, H1_FIELDS_MAX, CACHE_HEAD_MAX};
    struct buf *text = &query->scratch->text, *key = &query->scratch->key;
    size_t tag_count = read_tags(query->config, fields, NULL);
    buf_reset(text);
    buf_reset(key);
    cache_vary_names(fields, text);
    (void)buf_put(key, query->key.at, query->key.len);
    cache_key_add_variant((struct cache_text){text->data, text->len}, query->head.fields, key);
    buf_reset(text);
    (void)buf_printf(text, "HTTP/1.1 %03u %.*s\r\n", status, (int)reason.len, reason.at);
    for (struct http_field field; http_fields_next(&fields, &field);) {
        if (!http_field_is(&field, "age")) {
            http_fields_put(text, &field);
        }
    }
    h1_put_end(text);
    struct h1_field index[H1_FIELDS_MAX] UNINITIALIZED;
    struct h1_head head;
    struct h1_scan scan = {0};
    h1_head_init(&head, index, H1_FIELDS_MAX);
    if (key->full || text->full || tag_count > CACHE_TAGS_MAX ||
        h1_parse_response(&scan, text->data, text->len, H1_GET, &limits, &head) != RC_OK) {
        return NULL;
    }
    struct cache_entry *entry = cache_entry_new(
        query->config->scope->space, (struct cache_text){key->data, key->len}, query->url,
        (struct cache_text){text->data, text->len}, sizeof(phrases), head.field_count, tag_count);
    memcpy(unconst(entry->head.at + entry->head.len), phrases, sizeof(phrases));
    memcpy(entry->fields, index, head.field_count * sizeof(*index));
    entry->present = head.present;
    entry->status = head.status;
    entry->reason = head.reason;
    return entry;
}

static enum cache_refusal store_vary(const struct cache_query *query,
                                     const struct cache_entry *response,
                                     const struct cache_labels *labels)
{
    struct cache *cache = query->config->cache;
    struct buf *names = &query->scratch->text;
    buf_reset(names);
    cache_vary_names(cache_entry_fields(response), names);
    struct cache_entry *entry = cache_find(cache, query->key, cache_hash(cache, query->key));
    bool is_current = entry != NULL && entry->body == NULL && entry->head.len == names->len &&
                      memcmp(entry->head.at, names->data, names->len) == 0;
    if (is_current) {
        cache_forget_use(entry);
    }
    cache_entry_unref(entry);
    if (is_current) {
        return CACHE_ACCEPTED;
    }
    entry = cache_entry_new(response->space, query->key, query->url,
                            (struct cache_text){names->data, names->len}, 0, 0, 0);
    entry->epoch = response->epoch;
    entry->fetched_ns = response->fetched_ns;
    enum cache_refusal refusal = cache_insert(entry, labels);
    cache_entry_unref(entry);
    return refusal;
}

enum cache_refusal cache_store_entry(const struct cache_query *query, struct cache_entry *entry,
                                     const struct cache_entry *validated)
{
    struct cache_text tags[CACHE_TAGS_MAX] UNINITIALIZED;
    struct cache_labels labels = {
        .scope_id = query->config->scope->id,
        .query_rule = query->config->scope->query_rule_id,
        .tags = tags,
        .validated = validated,
        .tag_count = read_tags(query->config, cache_entry_fields(entry), tags),
    };
    enum cache_refusal refusal = cache_insert(entry, &labels);
    labels.tag_count = 0;
    labels.validated = NULL;
    if (refusal != CACHE_ACCEPTED || entry->key.len == query->key.len) {
        return refusal;
    }
    refusal = store_vary(query, entry, &labels);
    if (refusal != CACHE_ACCEPTED) {
        cache_remove(entry); /* or a later response with this Vary would make it reachable */
    }
    return refusal;
}

void cache_withdraw_for(const struct cache_query *query, struct cache_entry *stale)
{
    struct cache *cache = query->config->cache;
    struct cache_space *space = query->config->scope->space;
    if (stale != NULL && stale->key.len != query->key.len) {
        cache_withdraw(space, stale->key, NULL);
    }
    cache_withdraw(space, query->key, stale); /* no older fetch can change the Vary after this */
    struct cache_entry *vary = cache_find(cache, query->key, cache_hash(cache, query->key));
    if (vary != NULL && vary->body == NULL) {
        struct buf *key = &query->scratch->key;
        buf_reset(key);
        (void)buf_put(key, query->key.at, query->key.len);
        cache_key_add_variant(vary->head, query->head.fields, key);
        cache_withdraw(space, (struct cache_text){key->data, key->len}, NULL);
    }
    cache_entry_unref(vary);
}

struct http_fields cache_entry_fields(const struct cache_entry *entry)
{
    size_t start = entry->fields[0].name.off; /* it has at least Date */
    return (struct http_fields){entry->head.at + start, entry->head.len - start - 2};
}

void cache_entry_head(const struct cache_entry *entry, struct cache_selection selection,
                      bool is_head, struct h1_head *head)
{
    uint16_t end = (uint16_t)entry->head.len;
    uint64_t length = selection.status != 0 ? selection.end - selection.first : entry->body->length;
    memcpy(head->fields, entry->fields, entry->field_count * sizeof(*entry->fields));
    head->field_count = entry->field_count;
    head->len = end;
    head->present = entry->present;
    head->status = selection.status != 0 ? selection.status : entry->status;
    head->reason = entry->reason;
    head->minor = 1;
    head->keep_alive = true;
    head->close_option = head->upgrade = false;
    bool has_body = head->status != 204 && head->status != 304;
    head->length_announced = has_body && length != CACHE_LENGTH_UNKNOWN;
    head->content_length = head->length_announced ? length : 0;
    head->framing = !has_body || is_head     ? H1_BODY_NONE
                    : head->length_announced ? H1_BODY_LENGTH
                                             : H1_BODY_CHUNKED;
    if (selection.status == 304) {
        head->reason = (struct h1_span){end, strlen(NOT_MODIFIED)};
    } else if (selection.status == 206) {
        head->reason =
            (struct h1_span){(uint16_t)(end + strlen(NOT_MODIFIED)), strlen(PARTIAL_CONTENT)};
        h1_drop_named(head, entry->head.at, "content-range", strlen("content-range"));
    } else if (selection.status == 416) {
        head->reason.len = 0;
        for (uint32_t i = 0; i < head->field_count; i++) {
            head->fields[i].drop = head->fields[i].id != H1_DATE; /* no cache may store it */
        }
    }
}

/* Returns the target that a reference to the same host names, or nothing. */
static struct cache_text same_host_target(struct cache_text reference, const char *host)
{
    const char *fragment = memchr(reference.at, '#', reference.len);
    const char *end = fragment != NULL ? fragment : reference.at + reference.len;
    const struct url_parts url = url_split(reference.at, (size_t)(end - reference.at));
    char name[URI_HOST_MAX + 1];
    struct uri_host parts;
    if (url.authority != NULL &&
        (uri_host_canon(url.authority, url.authority_len, name, &parts) != RC_OK ||
         strcmp(name, host) != 0)) {
        return (struct cache_text){0};
    }
    return (struct cache_text){url.rest, (size_t)(end - url.rest)};
}

static void invalidate_target(const struct cache_config *config, const char *host,
                              const char *target)
{
    const struct cache_text text = {target, strlen(target)};
    struct buf urls;
    buf_init(&urls, SIZE_MAX / 2);
    (void)cache_put_url(&urls, host, text);
    size_t len = urls.len;
    cache_put_trimmed_url(&urls, config->key.spec, host, text);
    cache_invalidate(config->scope->space, (struct cache_text){urls.data, len},
                     (struct cache_text){urls.data + len, urls.len - len});
    buf_deinit(&urls);
}

void cache_invalidate_for(const struct cache_config *config, const char *url,
                          const struct http_message *response)
{
    char host[URI_HOST_MAX + 1] = {0};
    const char *path = strchr(url, '/');
    int folder_len = (int)((const char *)memrchr(path, '/', strcspn(path, "?")) - path) + 1;
    memcpy(host, url, MIN((size_t)(path - url), sizeof(host) - 1));
    invalidate_target(config, host, path);
    for (uint32_t i = 0; i < response->head->field_count; i++) {
        const struct http_field field = http_field_of(&response->head->fields[i], response->bytes);
        if (!http_field_is(&field, "location") && !http_field_is(&field, "content-location")) {
            continue;
        }
        struct cache_text target = same_host_target(cache_value_of(&field), host);
        if (target.len != 0) {
            char *named = mem_printf("%.*s%.*s", target.at[0] == '/' ? 0 : folder_len, path,
                                     (int)target.len, target.at);
            invalidate_target(config, host, named);
            mem_free(named);
        }
    }
}
