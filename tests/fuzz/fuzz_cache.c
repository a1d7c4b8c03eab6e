/* unit: node_proxy */
/*
 * A request head, its response head and optionally a 304, through the cache's key, rules and store.
 * Nothing with a cookie is stored, a range lies within the body, the heads that the cache makes are
 * valid, and an invalidation frees everything.
 */
#include "tests/fuzz/support/target.h"

#include "node/proxy/cache/cache_body.h"
#include "node/proxy/cache/cache_purge_call.h"
#include "node/proxy/cache/cache_response.h"

enum { FIELDS = 64, NOW_S = 784111777, BYTES_MAX = 65536 };

#define NOW "Sun, 06 Nov 1994 08:49:37 GMT"

struct message {
    struct h1_field index[H1_FIELDS_MAX];
    struct h1_head head;
    struct http_message view;
};

static struct cache_scratch scratch;
static struct cache_config config;

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    static char campaign[] = "utm_*", id[] = "id", language[] = "lang";
    static char *ignored[] = {campaign, id}, *named[] = {language};
    static Skein__CacheKey spec = SKEIN__CACHE_KEY__INIT;
    (void)argc;
    (void)argv;
    spec.ignore_query = spec.ignore_cookies = ignored;
    spec.n_ignore_query = spec.n_ignore_cookies = ARRAY_LEN(ignored);
    spec.headers = spec.cookies = named;
    spec.n_headers = spec.n_cookies = ARRAY_LEN(named);
    config.cache = cache_new(1);
    config.scope = cache_scope_get(config.cache, "a/b", 1);
    cache_scope_set_key(config.scope, &spec);
    config.tag_header = "X-Cache-Tags";
    config.key = (struct cache_key_rules){.spec = &spec, .honors_request_directives = true};
    buf_init(&scratch.head, BYTES_MAX);
    buf_init(&scratch.key, CACHE_KEY_MAX);
    buf_init(&scratch.fields, CACHE_HEAD_MAX);
    buf_init(&scratch.text, BYTES_MAX);
    return 0;
}

/* Takes a head off the input. */
static bool parse(struct cache_text *input, bool is_request, struct message *ret)
{
    static const struct h1_limits limits = {16384, FIELDS, 8192};
    struct h1_scan scan = {0};
    h1_head_init(&ret->head, ret->index, H1_FIELDS_MAX);
    ret->view = (struct http_message){.head = &ret->head, .bytes = input->at, .version = HTTP_1_1};
    if ((is_request ? h1_parse_request(&scan, input->at, input->len, &limits, &ret->head)
                    : h1_parse_response(&scan, input->at, input->len, H1_GET, &limits,
                                        &ret->head)) != RC_OK) {
        return false;
    }
    input->at += ret->head.len;
    input->len -= ret->head.len;
    return true;
}

static void check_lines(const struct buf *head)
{
    struct http_fields rest = cache_split_head((struct cache_text){head->data, head->len}).fields;
    for (struct http_field field; http_fields_next(&rest, &field);) {
        ASSERT(h1_is_token(field.name, field.name_len));
        ASSERT(h1_is_field_value(field.value, field.value_len));
    }
    ASSERT(rest.len == 0);
}

/* Another node would empty the namespace for a purge beyond these limits. */
static void read_purge(const struct http_message *request)
{
    static struct cache_purge_list list;
    if (cache_read_purge(request, config.tag_header, &list) != NULL) {
        return;
    }
    ASSERT(list.count != 0);
    for (size_t i = 0; i < list.count; i++) {
        size_t len = list.values[i].len;
        ASSERT(list.kind == PROXY_PURGE_TAG ? len != 0 && len <= PROXY_CACHE_TAG_MAX
                                            : len < PROXY_CACHE_TARGET_MAX);
        ASSERT(memchr(list.values[i].at, 0, len) == NULL);
    }
}

/* Returns a kept query, or NULL. */
static struct cache_query *read_request(struct message *request)
{
    struct cache_query query = {.config = &config, .scratch = &scratch, .received = &request->view};
    buf_reset(&scratch.text);
    buf_reset(&scratch.head);
    buf_reset(&scratch.key);
    read_purge(&request->view);
    if (request->head.method_id != H1_GET || request->head.host_name_len == 0 ||
        h1_write_request(&scratch.text, &request->head, request->view.bytes, &(struct h1_out){0}) !=
            RC_OK) {
        return NULL;
    }
    query.head = cache_split_head((struct cache_text){scratch.text.data, scratch.text.len});
    cache_trim_head(config.key.spec, &query.head, &scratch.head);
    check_lines(&scratch.head);
    query.head = cache_split_head((struct cache_text){scratch.head.data, scratch.head.len});
    buf_reset(&scratch.text);
    cache_trim_head(config.key.spec, &query.head, &scratch.text);
    ASSERT(strcmp(scratch.text.data, scratch.head.data) == 0); /* nothing ignored is left */
    if (cache_key_read(&config.key, &query.head, query.head.fields, &scratch.key, &query.facts) !=
        CACHE_ACCEPTED) {
        return NULL;
    }
    query.key = (struct cache_text){scratch.key.data, scratch.key.len};
    return cache_query_keep(&query);
}

static void serve(const struct cache_query *query, const struct cache_entry *entry)
{
    static struct message sent;
    struct cache_selection selection = cache_select(query->head.fields, false, entry->status,
                                                    cache_entry_fields(entry), 1000, NOW_S);
    ASSERT(selection.status != 206 || (selection.first < selection.end && selection.end <= 1000));
    h1_head_init(&sent.head, sent.index, H1_FIELDS_MAX);
    cache_entry_head(entry, selection, false, &sent.head);
    buf_reset(&scratch.text);
    ASSERT(h1_write_response(&scratch.text, &sent.head, entry->head.at, &(struct h1_out){0}) ==
           RC_OK);
    check_lines(&scratch.text);
    (void)cache_choose_use(&entry->freshness, entry->freshness.age_ms,
                           entry->freshness.lifetime_ms - entry->freshness.age_ms, &query->facts);
}

/* Returns a reference if the response is stored. With `stale`, the response validates that. */
static struct cache_entry *store(const struct cache_query *query, const struct message *response,
                                 const struct cache_entry *stale)
{
    unsigned status = stale != NULL ? stale->status : response->head.status;
    const struct cache_text reason = {response->view.bytes + response->head.reason.off,
                                      response->head.reason.len};
    struct http_fields fields = cache_collect_fields(&scratch, &response->view, stale, NOW);
    struct cache_freshness freshness;
    (void)cache_complete_length(fields);
    (void)cache_range_is_whole(fields);
    if (stale != NULL) {
        (void)cache_names_other_version(&response->view, stale);
    }
    if (cache_evaluate(status, fields, &query->facts, &config.options,
                       (struct cache_clock){NOW_S, 5}, &freshness) != CACHE_ACCEPTED) {
        return NULL;
    }
    ASSERT((response->head.present & H1_BIT(H1_SET_COOKIE)) == 0);
    ASSERT(freshness.is_public || !query->facts.is_authenticated);
    ASSERT(!cache_is_personal(&query->facts) || freshness.lifetime_ms > freshness.age_ms);
    ASSERT(freshness.lifetime_ms >= 0 && freshness.age_ms >= 0);
    struct cache_entry *entry = cache_make_entry(query, status, reason, fields);
    if (entry != NULL) {
        entry->freshness = freshness;
        entry->epoch = cache_epoch(config.cache);
        entry->body = cache_body_new(config.scope->space, 1000, 1000);
        ASSERT(cache_store_entry(query, entry, stale) == CACHE_ACCEPTED);
        serve(query, entry);
    }
    return entry;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct message request, response, validation;
    struct cache_text input = {(const char *)data, size};
    struct cache_query *query = parse(&input, true, &request) ? read_request(&request) : NULL;
    if (query != NULL && parse(&input, false, &response)) {
        config.options = size % 2 == 0
                             ? (struct cache_options){-1, -1, -1, -1, NULL, 0, false}
                             : (struct cache_options){5000, 60000, 1000, 1000, NULL, 0, true};
        struct cache_entry *entry = store(query, &response, NULL);
        if (entry != NULL && parse(&input, false, &validation)) {
            cache_entry_unref(store(query, &validation, entry));
        }
        cache_entry_unref(entry);
        struct cache_text target = cache_received_target(&request.view);
        char *url = mem_printf("%s%s%.*s", request.head.host_name,
                               request.head.path.len != 0 ? "" : "/", (int)target.len, target.at);
        cache_invalidate_for(&config, url, &response.view);
        mem_free(url);
        ASSERT(cache_usage(config.cache, NULL).bytes == 0);
    }
    cache_query_release(query);
    return 0;
}
