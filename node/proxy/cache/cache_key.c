/*
 * Builds keys. The parts of a key are separated by line breaks, which no part can contain.
 */
#include "node/proxy/cache/cache_key.h"

#include "node/base/ascii.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/url.h"
#include "node/http/cookie.h"
#include "node/http/header_alias.h"
#include "proto/header_names.h"

#include <stdlib.h>

static void add_name(struct cache_names *names, const char *name)
{
    names->items = mem_grow(names->items, names->count + 1, sizeof(*names->items));
    names->items[names->count++] = name;
}

void cache_names_add_unique(struct cache_names *names, struct cache_names *others,
                            const Skein__HeaderActions *edits)
{
    const uint64_t unique = TEMPLATE_BIT(TEMPLATE_REQUEST_ID) | TEMPLATE_BIT(TEMPLATE_TRACE_ID) |
                            TEMPLATE_BIT(TEMPLATE_TIME) | TEMPLATE_BIT(TEMPLATE_RANDOM);
    const uint64_t constant = TEMPLATE_BIT(TEMPLATE_LITERAL) | TEMPLATE_BIT(TEMPLATE_NODE) |
                              TEMPLATE_BIT(TEMPLATE_ROUTE) | TEMPLATE_BIT(TEMPLATE_NAMESPACE);
    for (size_t i = 0; edits != NULL && i < edits->n_request; i++) {
        if (edits->request[i]->name == NULL) {
            continue;
        }
        uint64_t used = 0;
        for (size_t j = 0; j < edits->n_request; j++) {
            if (header_edit_applies_to(edits->request[j], edits->request[i]->name)) {
                /* With a condition, even the presence of the header tells requests apart. */
                used |= edits->request[j]->when != NULL || edits->request[j]->match != NULL
                            ? UINT64_MAX
                            : template_variables(edits->request[j]->value);
            }
        }
        if ((used & unique) != 0 && (used & ~(unique | constant)) == 0) {
            add_name(names, edits->request[i]->name);
        } else if (edits->request[i]->action != SKEIN__HEADER_ACTION__ACTION__Delete) {
            add_name(others, edits->request[i]->name);
        }
    }
}

void cache_names_add_merged(struct cache_names *names, const Skein__HeaderActions *edits)
{
    for (size_t i = 0; edits != NULL && i < edits->n_request; i++) {
        const Skein__HeaderAction *edit = edits->request[i];
        /* Among the added headers, an edit's cookies look like those that the node has rewritten.
         */
        bool is_merged = edit->action != SKEIN__HEADER_ACTION__ACTION__Delete &&
                         (edit->action != SKEIN__HEADER_ACTION__ACTION__Set ||
                          header_edit_applies_to(edit, "cookie"));
        /* The client's own value reaches the endpoint if the condition does not hold. */
        if (is_merged || edit->when != NULL) {
            add_name(names, header_edit_name(edit));
        }
    }
}

uint64_t cache_hash_deletions(uint64_t hash, const Skein__HeaderActions *edits)
{
    for (size_t i = 0; edits != NULL && i < edits->n_request; i++) {
        const Skein__HeaderAction *edit = edits->request[i];
        if (edit->action == SKEIN__HEADER_ACTION__ACTION__Delete) {
            const char *name = header_edit_name(edit);
            hash = hash_sip64(hash, edit->name_pattern != NULL, name, strlen(name));
        }
    }
    return hash;
}

struct cache_request_head cache_split_head(struct cache_text text)
{
    const char *target = (const char *)memchr(text.at, ' ', text.len) + 1;
    const char *fields = (const char *)memchr(text.at, '\n', text.len) + 1;
    return (struct cache_request_head){
        .text = text,
        .target = {target, (size_t)(fields - target) - strlen(" HTTP/1.1\r\n")},
        .fields = {fields, text.len - (size_t)(fields - text.at) - 2},
    };
}

/* ---- ignored parameters and cookies ---- */

static bool lists_name(char *const *patterns, size_t count, const char *name, size_t name_len)
{
    for (size_t i = 0; i < count; i++) {
        size_t len = strlen(patterns[i]);
        bool is_prefix = len != 0 && patterns[i][len - 1] == '*';
        len -= is_prefix;
        if ((is_prefix ? name_len >= len : name_len == len) &&
            memcmp(patterns[i], name, len) == 0) {
            return true;
        }
    }
    return false;
}

static bool keeps_parameter(const Skein__CacheKey *spec, const struct uri_param *param)
{
    char decoded[256];
    struct cache_text name = {decoded, 0};
    if (uri_decode(param->name, param->name_len, true, decoded, sizeof(decoded), &name.len) !=
        RC_OK) {
        name = (struct cache_text){param->name, param->name_len};
    }
    return spec->n_query != 0
               ? lists_name(spec->query, spec->n_query, name.at, name.len)
               : !lists_name(spec->ignore_query, spec->n_ignore_query, name.at, name.len);
}

void cache_trim_target(const Skein__CacheKey *spec, struct cache_text target, struct buf *out)
{
    const char *mark = cache_key_trims_query(spec) ? memchr(target.at, '?', target.len) : NULL;
    const char *end = target.at + target.len;
    (void)buf_put(out, target.at, mark != NULL ? (size_t)(mark - target.at) : target.len);
    char separator = '?';
    for (const char *at = mark; at != NULL && ++at < end;
         at = memchr(at, '&', (size_t)(end - at))) {
        const char *next = memchr(at, '&', (size_t)(end - at));
        size_t len = (size_t)((next != NULL ? next : end) - at), cursor = 0;
        struct uri_param param;
        if (uri_query_next(at, len, &cursor, &param) && keeps_parameter(spec, &param)) {
            (void)buf_putc(out, separator);
            (void)buf_put(out, at, len);
            separator = '&';
        }
    }
}

static bool is_key_cookie(const Skein__CacheKey *spec, const struct cookie *cookie)
{
    return lists_name(spec->cookies, spec->n_cookies, cookie->name.at, cookie->name.len);
}

static void put_cookies(const Skein__CacheKey *spec, const struct http_field *field,
                        struct buf *out)
{
    const struct template_value value = {field->value, field->value_len};
    size_t before = out->len, cursor = 0;
    for (struct cookie cookie; cookie_next(value, &cursor, &cookie);) {
        if (is_key_cookie(spec, &cookie) ||
            !lists_name(spec->ignore_cookies, spec->n_ignore_cookies, cookie.name.at,
                        cookie.name.len)) {
            (void)buf_puts(out, out->len == before ? "Cookie: " : "; ");
            (void)buf_put(out, cookie.pair.at, cookie.pair.len);
        }
    }
    (void)buf_puts(out, out->len != before ? "\r\n" : "");
}

void cache_trim_head(const Skein__CacheKey *spec, const struct cache_request_head *head,
                     struct buf *out)
{
    struct http_fields rest = head->fields;
    (void)buf_put(out, head->text.at, (size_t)(head->target.at - head->text.at));
    cache_trim_target(spec, head->target, out);
    (void)buf_puts(out, " HTTP/1.1\r\n");
    for (struct http_field field; http_fields_next(&rest, &field);) {
        if (spec->n_ignore_cookies != 0 && http_field_is(&field, "cookie")) {
            put_cookies(spec, &field, out);
        } else {
            (void)buf_put(out, field.name, (size_t)(rest.data - field.name));
        }
    }
    (void)buf_puts(out, "\r\n");
}

/* ---- headers ---- */

#define NAME(text)                                                                                 \
    {                                                                                              \
        text, sizeof(text) - 1                                                                     \
    }

/* Applications may take "X_Host" for "X-Host". */
static bool is_alias(const struct http_field *field, struct cache_text name)
{
    return field->name_len == name.len && header_alias_matches(field->name, name.at, name.len);
}

static bool is_any(const struct http_field *field, const struct cache_text *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (is_alias(field, names[i])) {
            return true;
        }
    }
    return false;
}

static bool is_listed(const struct http_field *field, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (is_alias(field, (struct cache_text){names[i], strlen(names[i])})) {
            return true;
        }
    }
    return false;
}

/* These identify the client or the request. An endpoint that depends on one must send Vary. */
static bool is_descriptive(const struct http_field *field)
{
    static const struct cache_text names[] = {
        NAME("x-forwarded-for"), NAME("x-original-forwarded-for"),
        NAME("x-real-ip"),       NAME("x-client-ip"),
        NAME("true-client-ip"),  NAME("x-request-id"),
        NAME("traceparent"),     NAME("tracestate"),
    };
    return is_any(field, names, ARRAY_LEN(names));
}

/* Frameworks take the URL or the method from these headers without listing them in Vary. */
static bool overrides_request(const struct http_field *field)
{
    static const struct cache_text forwarded = NAME("x-forwarded-");
    static const struct cache_text names[] = {
        NAME("x-host"),
        NAME("x-original-host"),
        NAME("x-original-url"),
        NAME("x-original-uri"),
        NAME("x-rewrite-url"),
        NAME("x-scheme"),
        NAME("x-url-scheme"),
        NAME("x-script-name"),
        NAME("x-http-method"),
        NAME("x-http-method-override"),
        NAME("x-method-override"),
        NAME("x-http-host-override"),
        NAME("x-middleware-prefetch"),
        NAME("x-middleware-subrequest"),
    };
    if ((field->name[0] | 0x20) != 'x') {
        return http_field_is(field, "host") || http_field_is(field, "front-end-https");
    }
    if (field->name_len > forwarded.len &&
        header_alias_matches(field->name, forwarded.at, forwarded.len)) {
        return !is_alias(field, (struct cache_text)NAME("x-forwarded-for"));
    }
    return is_any(field, names, ARRAY_LEN(names));
}

static bool is_credential(const struct http_field *field)
{
    return header_is_credential(field->name, field->name_len);
}

static void put_lower(struct buf *out, struct cache_text text)
{
    if (text.len != 0 && buf_put(out, text.at, text.len) == RC_OK) {
        ascii_lower(out->data + out->len - text.len, text.len);
    }
}

static void put_header(struct buf *key, const struct http_field *field)
{
    put_lower(key, (struct cache_text){field->name, field->name_len + 1}); /* with the colon */
    (void)buf_put(key, field->value, field->value_len);
    (void)buf_putc(key, '\n');
}

/* Leaves out the parameters that have only an address. */
static void put_forwarded(struct buf *key, struct cache_text value)
{
    for (struct cache_text pair; cache_list_next(&value, ",;", &pair);) {
        bool is_address = pair.len > 4 && strncasecmp(pair.at, "for=", 4) == 0 &&
                          memchr(pair.at + 4, '=', pair.len - 4) == NULL;
        if (!is_address) {
            (void)buf_putc(key, ';');
            (void)buf_put(key, pair.at, pair.len);
            (void)buf_putc(key, '\n');
        }
    }
}

/* Lenient parsers trim names, and also split pairs at white space or commas. */
static bool may_hide_key_cookie(const Skein__CacheKey *spec, struct template_value pair)
{
    bool may_split = memchr(pair.at, ' ', pair.len) != NULL ||
                     memchr(pair.at, '\t', pair.len) != NULL ||
                     memchr(pair.at, ',', pair.len) != NULL;
    for (size_t i = 0; may_split && i < spec->n_cookies; i++) {
        if (memmem(pair.at, pair.len, spec->cookies[i], strcspn(spec->cookies[i], "*")) != NULL) {
            return true;
        }
    }
    return false;
}

/* Returns whether there are cookies outside the key. */
static bool put_key_cookies(const Skein__CacheKey *spec, const struct http_field *field,
                            struct buf *key)
{
    const struct template_value value = {field->value, field->value_len};
    bool has_others = spec->n_cookies == 0 && value.len != 0;
    size_t cursor = 0;
    for (struct cookie cookie; spec->n_cookies != 0 && cookie_next(value, &cursor, &cookie);) {
        bool is_key = is_key_cookie(spec, &cookie);
        has_others = has_others || !is_key;
        if (is_key || may_hide_key_cookie(spec, cookie.pair)) {
            (void)buf_puts(key, "cookie:");
            (void)buf_put(key, cookie.pair.at, cookie.pair.len);
            (void)buf_putc(key, '\n');
        }
    }
    return has_others;
}

static bool is_ignored(const Skein__CacheKey *spec, const struct http_field *field)
{
    return is_listed(field, (const char *const *)spec->ignore_headers, spec->n_ignore_headers);
}

static bool is_own_port(const struct cache_key_rules *rules, const struct http_field *field)
{
    return http_field_is(field, "x-forwarded-port") && field->value_len != 0 &&
           field->value_len == rules->own_port.len &&
           memcmp(field->value, rules->own_port.at, field->value_len) == 0;
}

static bool is_in_lists(const struct http_field *field, const struct cache_names *lists,
                        size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (is_listed(field, lists[i].items, lists[i].count)) {
            return true;
        }
    }
    return false;
}

/* Whether an edit puts this header into the key. Those that override the request have own rules. */
static bool edit_counts(const struct cache_key_rules *rules, const struct http_field *field)
{
    return !is_descriptive(field) && !overrides_request(field) &&
           (!is_ignored(rules->spec, field) || http_field_is(field, "cookie")) &&
           !http_field_is(field, "forwarded") &&
           (!is_in_lists(field, rules->unique, ARRAY_LEN(rules->unique)) ||
            is_in_lists(field, rules->edited, ARRAY_LEN(rules->edited)));
}

static bool is_merged(const struct cache_key_rules *rules, const struct http_field *field)
{
    for (size_t list = 0; list < ARRAY_LEN(rules->merged); list++) {
        for (size_t i = 0; i < rules->merged[list].count; i++) {
            if (header_pattern_matches(rules->merged[list].items[i], field->name,
                                       field->name_len)) {
                return edit_counts(rules, field);
            }
        }
    }
    return false;
}

static void put_added(const struct cache_key_rules *rules, struct http_fields added,
                      struct buf *key)
{
    for (struct http_field field; http_fields_next(&added, &field);) {
        /* A higher count is in the key, so that a request that loops does not wait for itself. */
        bool is_left_out =
            (http_field_is(&field, "skein-hops") && cache_text_is(cache_value_of(&field), "1")) ||
            !edit_counts(rules, &field) || http_field_is(&field, "cookie") ||
            is_merged(rules, &field);
        if (!is_left_out) {
            put_header(key, &field);
        }
    }
}

enum cache_refusal cache_key_read(const struct cache_key_rules *rules,
                                  const struct cache_request_head *head, struct http_fields added,
                                  struct buf *key, struct cache_request_facts *facts)
{
    const Skein__CacheKey *spec = rules->spec;
    struct http_fields rest = head->fields;
    bool has_pragma = false, has_cache_control = false;
    (void)buf_put(key, head->target.at, head->target.len);
    (void)buf_putc(key, '\n');
    for (struct http_field field; http_fields_next(&rest, &field);) {
        bool is_named = is_listed(&field, (const char *const *)spec->headers, spec->n_headers);
        is_named = is_named || is_merged(rules, &field);
        if (is_named || (overrides_request(&field) && !is_ignored(spec, &field) &&
                         !is_own_port(rules, &field))) {
            put_header(key, &field);
        }
        if (http_field_is(&field, "forwarded")) {
            put_forwarded(key, cache_value_of(&field));
        } else if (http_field_is(&field, "cookie")) {
            bool has_others = !is_named && put_key_cookies(spec, &field, key);
            facts->has_cookies |= has_others && !is_ignored(spec, &field);
        } else if (http_field_is(&field, "cache-control") && rules->honors_request_directives) {
            has_cache_control = true;
            cache_parse_cache_control(cache_value_of(&field), &facts->directives);
        } else if (http_field_is(&field, "pragma") && rules->honors_request_directives) {
            has_pragma |= h1_list_has(field.value, field.value_len, "no-cache");
        } else if (http_field_is(&field, "if-match") ||
                   http_field_is(&field, "if-unmodified-since")) {
            return CACHE_REFUSED_PRECONDITION;
        }
        facts->is_authenticated |= is_credential(&field);
        facts->has_range |= http_field_is(&field, "range");
        facts->is_conditional |=
            http_field_is(&field, "if-none-match") || http_field_is(&field, "if-modified-since");
    }
    facts->directives.present |= has_pragma && !has_cache_control ? 1U << CACHE_NO_CACHE : 0;
    put_added(rules, added, key);
    return key->full                                       ? CACHE_REFUSED_REQUEST_SIZE
           : cache_has(&facts->directives, CACHE_NO_STORE) ? CACHE_REFUSED_REQUEST
                                                           : CACHE_ACCEPTED;
}

/* ---- variants ---- */

void cache_vary_names(struct http_fields response, struct buf *out)
{
    size_t before = out->len;
    bool is_encoded = false, names_encoding = false;
    for (struct http_field field; http_fields_next(&response, &field);) {
        struct cache_text list = cache_value_of(&field), name;
        is_encoded = is_encoded || http_field_is(&field, "content-encoding");
        while (http_field_is(&field, "vary") && cache_list_next(&list, ",", &name)) {
            names_encoding = names_encoding || cache_text_is(name, "accept-encoding");
            (void)buf_puts(out, out->len != before ? "," : "");
            put_lower(out, name);
        }
    }
    if (is_encoded && !names_encoding) { /* many servers compress without Vary */
        (void)buf_puts(out, out->len != before ? ",accept-encoding" : "accept-encoding");
    }
}

/* Several lines count as one list, and white space around its commas does not count. */
static void put_variant_value(struct cache_text name, const struct http_field *field,
                              struct buf *key)
{
    struct cache_text list = cache_value_of(field);
    if (strncasecmp(field->name, name.at, name.len) != 0 || cache_text_is(name, "cookie") ||
        is_credential(field) || list.len == 0) {
        (void)buf_putc(key, '\r');
        put_header(key, field);
        return;
    }
    bool ignores_case =
        cache_text_is(name, "accept-encoding") || cache_text_is(name, "accept-language");
    (void)buf_puts(key, list.at[0] == ',' || list.at[list.len - 1] == ',' ? "," : "");
    for (struct cache_text member; cache_list_next(&list, ",", &member);) {
        if (ignores_case) {
            put_lower(key, member);
        } else {
            (void)buf_put(key, member.at, member.len);
        }
        (void)buf_putc(key, ',');
    }
}

void cache_key_add_variant(struct cache_text names, struct http_fields request, struct buf *key)
{
    for (struct cache_text name; cache_list_next(&names, ",", &name);) {
        struct http_fields rest = request;
        (void)buf_putc(key, '\n');
        (void)buf_put(key, name.at, name.len);
        (void)buf_putc(key, '=');
        for (struct http_field field; http_fields_next(&rest, &field);) {
            if (is_alias(&field, name)) {
                put_variant_value(name, &field, key);
            }
        }
    }
}

/* ---- URLs ---- */

static void put_decoded(struct buf *out, const char *text, size_t len)
{
    for (size_t at = 0; at < len;) {
        (void)buf_putc(out, url_take_byte(text, len, &at));
    }
}

size_t cache_put_url(struct buf *out, const char *host, struct cache_text target)
{
    const char *query = memchr(target.at, '?', target.len);
    size_t path_len = query != NULL ? (size_t)(query - target.at) : target.len;
    size_t before = out->len;
    (void)buf_puts(out, host);
    (void)buf_puts(out, path_len == 0 ? "/" : "");
    put_decoded(out, target.at, path_len);
    size_t without_query = out->len - before;
    put_decoded(out, target.at + path_len, target.len - path_len);
    return without_query;
}

void cache_put_trimmed_url(struct buf *out, const Skein__CacheKey *spec, const char *host,
                           struct cache_text target)
{
    struct buf trimmed;
    buf_init(&trimmed, target.len + 1);
    if (cache_key_trims_query(spec)) {
        cache_trim_target(spec, target, &trimmed);
        target = (struct cache_text){trimmed.len != 0 ? trimmed.data : "", trimmed.len};
    }
    (void)cache_put_url(out, host, target);
    buf_deinit(&trimmed);
}
