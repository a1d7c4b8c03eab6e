/*
 * Evaluates If-None-Match, If-Modified-Since, If-Range and Range.
 */
#include "node/proxy/cache/cache_rules.h"

/* `at` is NULL if the header is absent. */
static struct cache_text find(struct http_fields fields, const char *name)
{
    struct http_field field;
    return http_fields_find(fields, name, &field) ? cache_value_of(&field) : (struct cache_text){0};
}

static bool take_prefix(struct cache_text *text, const char *prefix)
{
    size_t len = strlen(prefix);
    if (text->len < len || strncasecmp(text->at, prefix, len) != 0) {
        return false;
    }
    text->at += len;
    text->len -= len;
    return true;
}

static bool is_equal(struct cache_text one, struct cache_text other)
{
    return one.len != 0 && one.len == other.len && memcmp(one.at, other.at, one.len) == 0;
}

bool cache_tags_match(struct cache_text one, struct cache_text other)
{
    (void)take_prefix(&one, "W/");
    (void)take_prefix(&other, "W/");
    return is_equal(one, other);
}

static bool lists_tag(struct cache_text list, struct cache_text own)
{
    for (struct cache_text tag; cache_list_next(&list, ",", &tag);) {
        if (cache_text_is(tag, "*") || cache_tags_match(tag, own)) {
            return true;
        }
    }
    return false;
}

static bool is_not_modified(struct http_fields request, struct http_fields response, int64_t now_s)
{
    struct cache_text etag = find(response, "etag");
    struct http_fields rest = request;
    bool has_tags = false;
    for (struct http_field field; http_fields_next(&rest, &field);) {
        if (http_field_is(&field, "if-none-match")) {
            has_tags = true;
            if (lists_tag(cache_value_of(&field), etag)) {
                return true;
            }
        }
    }
    struct cache_text modified = find(response, "last-modified");
    int64_t since_s = 0, modified_s = 0;
    return !has_tags && cache_parse_date(find(request, "if-modified-since"), now_s, &since_s) &&
           cache_parse_date(modified.at != NULL ? modified : find(response, "date"), now_s,
                            &modified_s) &&
           modified_s <= since_s;
}

/* If-Range needs a strong validator. A date is one if it precedes the response (RFC 9110 8.8.2.2).
 */
static bool range_applies(struct http_fields request, struct http_fields response, int64_t now_s)
{
    struct cache_text condition = find(request, "if-range");
    int64_t asked_s = 0, modified_s = 0, date_s = 0;
    if (condition.at == NULL) {
        return true;
    }
    if (condition.len != 0 && condition.at[0] == '"') {
        return is_equal(condition, find(response, "etag"));
    }
    return cache_parse_date(condition, now_s, &asked_s) &&
           cache_parse_date(find(response, "last-modified"), now_s, &modified_s) &&
           cache_parse_date(find(response, "date"), now_s, &date_s) && asked_s == modified_s &&
           modified_s < date_s;
}

static struct cache_selection select_range(struct cache_text ranges, uint64_t length)
{
    const struct cache_selection whole = {0}, unsatisfiable = {.status = 416};
    struct cache_text range, another;
    if (!take_prefix(&ranges, "bytes=") || !cache_list_next(&ranges, ",", &range) ||
        cache_list_next(&ranges, ",", &another)) {
        return whole;
    }
    int64_t first = cache_take_number(&range, INT64_MAX);
    bool has_dash = take_prefix(&range, "-");
    int64_t last = cache_take_number(&range, INT64_MAX);
    if (!has_dash || range.len != 0 || (first < 0 && last < 0) || (last >= 0 && last < first)) {
        return whole;
    }
    if (first < 0) {
        return last == 0
                   ? unsatisfiable
                   : (struct cache_selection){206, length - MIN((uint64_t)last, length), length};
    }
    uint64_t end = last < 0 ? length : MIN((uint64_t)last + 1, length);
    return (uint64_t)first < length ? (struct cache_selection){206, (uint64_t)first, end}
                                    : unsatisfiable;
}

struct cache_selection cache_select(struct http_fields request, bool is_head, unsigned status,
                                    struct http_fields response, uint64_t length, int64_t now_s)
{
    if (status / 100 == 2 && is_not_modified(request, response, now_s)) {
        return (struct cache_selection){.status = 304};
    }
    if (status != 200 || is_head || length == 0 || length == CACHE_LENGTH_UNKNOWN ||
        !range_applies(request, response, now_s)) {
        return (struct cache_selection){0};
    }
    return select_range(find(request, "range"), length);
}

uint64_t cache_complete_length(struct http_fields response)
{
    struct cache_text value = find(response, "content-range"), range;
    if (!take_prefix(&value, "bytes ") || !cache_list_next(&value, "/", &range)) {
        return CACHE_LENGTH_UNKNOWN;
    }
    int64_t length = cache_take_number(&value, INT64_MAX);
    return length >= 0 && value.len == 0 ? (uint64_t)length : CACHE_LENGTH_UNKNOWN;
}

bool cache_range_is_whole(struct http_fields response)
{
    struct cache_text value = find(response, "content-range");
    int64_t last = take_prefix(&value, "bytes 0-") ? cache_take_number(&value, INT64_MAX) : -1;
    return last >= 0 && take_prefix(&value, "/") &&
           (uint64_t)last + 1 == cache_complete_length(response);
}
