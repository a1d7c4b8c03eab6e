/*
 * Parsers for the header values that caching depends on. Thread: any; pure.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_SYNTAX_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_SYNTAX_H

#include "node/base/ascii.h"
#include "node/http/message.h"

#include <string.h>
#include <strings.h>

/* The name of this cache in Cache-Status, Surrogate-Capability and Surrogate-Control. */
#define CACHE_NAME "skein"

#define CACHE_SECONDS_MAX (INT64_C(1) << 31) /* RFC 9111 1.2.2 */

struct cache_text {
    const char *at;
    size_t len;
};

static inline bool cache_text_is(struct cache_text text, const char *word)
{
    return ascii_equals_nocase(text.at, text.len, word);
}

static inline struct cache_text cache_value_of(const struct http_field *field)
{
    return (struct cache_text){field->value, field->value_len};
}

/* `tag_header` is that of the route, or NULL. */
static inline bool cache_field_has_tags(const struct http_field *field, const char *tag_header)
{
    return http_field_is(field, "cache-tag") || http_field_is(field, "surrogate-key") ||
           http_field_is(field, "xkey") || (tag_header != NULL && http_field_is(field, tag_header));
}

/* Takes the next non-empty member off a list and trims it. A quoted string may contain any of the
 * separators. Returns false at the end. */
bool cache_list_next(struct cache_text *rest, const char *separators, struct cache_text *ret);

/* Takes the leading digits off the text. Returns -1 if there are none, and at most `max`. */
int64_t cache_take_number(struct cache_text *text, int64_t max);

/* Reads an HTTP date in any of its three forms (RFC 9110 5.6.7), as seconds since 1970. */
bool cache_parse_date(struct cache_text text, int64_t now_s, int64_t *ret_s);

enum cache_directive {
    /* These have a number of seconds. */
    CACHE_MAX_AGE,
    CACHE_S_MAXAGE,
    CACHE_STALE_WHILE_REVALIDATE,
    CACHE_STALE_IF_ERROR,
    CACHE_MIN_FRESH,

    CACHE_NO_STORE,
    CACHE_NO_CACHE,
    CACHE_PRIVATE,
    CACHE_PUBLIC,
    CACHE_MUST_REVALIDATE,
    CACHE_PROXY_REVALIDATE,
    CACHE_MUST_UNDERSTAND,
    CACHE_ONLY_IF_CACHED,
    CACHE_IMMUTABLE,
    CACHE_DIRECTIVES,
};

/* The directives that keep a response from other clients. */
enum { CACHE_LIMITS = 1U << CACHE_NO_STORE | 1U << CACHE_NO_CACHE | 1U << CACHE_PRIVATE };

struct cache_directives {
    uint32_t present; /* one bit for each */
    bool is_malformed;
    uint32_t seconds[CACHE_NO_STORE]; /* the first occurrence counts; 0 if it is malformed */
};

static inline bool cache_has(const struct cache_directives *set, enum cache_directive directive)
{
    return (set->present >> directive & 1) != 0;
}

/* Each adds the directives of one line to a set, which starts zeroed. CDN-Cache-Control is a
 * structured field (RFC 9213 2.1), and directives for other surrogates are skipped. */
void cache_parse_cdn_cache_control(struct cache_text value, struct cache_directives *set);
void cache_parse_cache_control(struct cache_text value, struct cache_directives *set);
void cache_parse_surrogate_control(struct cache_text value, struct cache_directives *set);

#endif
