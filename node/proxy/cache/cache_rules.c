/*
 * Applies the rules for storing and reusing responses.
 */
#include "node/proxy/cache/cache_rules.h"

enum {
    HEURISTIC_MAX_MS = 24 * 3600 * 1000,
    UNREACHABLE_MS = 60 * 1000, /* RFC 9111 4.2.4 lets a disconnected cache serve stale responses */
};

static const struct {
    const char *detail;
    const char *cause;
} refusals[] = {
#define X(name, detail, cause) {detail, cause},
    CACHE_REFUSALS(X)
#undef X
};

const char *cache_refusal_detail(enum cache_refusal refusal)
{
    return refusals[refusal].detail;
}

const char *cache_refusal_cause(enum cache_refusal refusal)
{
    return refusals[refusal].cause;
}

/* Of a header that may occur only once, the first line counts. */
struct response_facts {
    struct cache_directives directives;
    struct cache_text age, date, expires, last_modified;
    bool has_etag, has_pragma, sets_cookie, varies_on_all, varies_on_cookies, is_stream;
    bool is_immutable;
    unsigned vary_count;
};

static void keep_first(struct cache_text *kept, const struct http_field *field, const char *name)
{
    if (kept->at == NULL && http_field_is(field, name)) {
        *kept = cache_value_of(field);
    }
}

static bool varies_on_all(struct cache_text value, unsigned *count)
{
    for (struct cache_text name; cache_list_next(&value, ",", &name);) {
        if (cache_text_is(name, "*") || !h1_is_token(name.at, name.len) ||
            ++*count > CACHE_VARY_MAX) {
            return true;
        }
    }
    return false;
}

static bool is_stream_type(struct cache_text value)
{
    struct cache_text type;
    return cache_list_next(&value, ";", &type) &&
           (cache_text_is(type, "text/event-stream") ||
            cache_text_is(type, "multipart/x-mixed-replace"));
}

/* Applications that were written for nginx keep responses out of its cache with these. */
static bool opts_out(const struct http_field *field, int64_t now_s)
{
    struct cache_text value = cache_value_of(field);
    if (!http_field_is(field, "x-accel-expires")) {
        return http_field_is(field, "x-accel-buffering") && cache_text_is(value, "no");
    }
    if (value.len == 0 || value.at[0] != '@') {
        return cache_text_is(value, "0");
    }
    return cache_take_number(&(struct cache_text){value.at + 1, value.len - 1}, INT64_MAX) <= now_s;
}

/* RFC 9111 5.1: the first member counts. Returns -1 if it is missing or invalid. */
static int64_t read_age(struct cache_text value)
{
    struct cache_text first = {0};
    int64_t age_s =
        cache_list_next(&value, ",", &first) ? cache_take_number(&first, CACHE_SECONDS_MAX) : -1;
    return first.len == 0 ? age_s : -1;
}

static void read_response(struct http_fields fields, int64_t now_s, struct response_facts *facts)
{
    struct cache_directives cdn = {0}, surrogate = {0};
    bool has_opted_out = false;
    for (struct http_field field; http_fields_next(&fields, &field);) {
        struct cache_text value = cache_value_of(&field);
        if (http_field_is(&field, "cache-control")) {
            cache_parse_cache_control(value, &facts->directives);
        } else if (http_field_is(&field, "cdn-cache-control")) {
            cache_parse_cdn_cache_control(value, &cdn);
        } else if (http_field_is(&field, "surrogate-control")) {
            cache_parse_surrogate_control(value, &surrogate);
        }
        has_opted_out |= opts_out(&field, now_s);
        keep_first(&facts->age, &field, "age");
        keep_first(&facts->date, &field, "date");
        keep_first(&facts->expires, &field, "expires");
        keep_first(&facts->last_modified, &field, "last-modified");
        facts->has_etag |= http_field_is(&field, "etag") && value.len != 0;
        facts->has_pragma |=
            http_field_is(&field, "pragma") && h1_list_has(value.at, value.len, "no-cache");
        facts->sets_cookie |= http_field_is(&field, "set-cookie");
        facts->varies_on_all |=
            http_field_is(&field, "vary") && varies_on_all(value, &facts->vary_count);
        facts->varies_on_cookies |=
            http_field_is(&field, "vary") && h1_list_has(value.at, value.len, "cookie");
        facts->is_stream |= http_field_is(&field, "trailer") ||
                            (http_field_is(&field, "content-type") && is_stream_type(value));
    }
    facts->is_immutable =
        cache_has(&facts->directives, CACHE_IMMUTABLE) || cache_has(&cdn, CACHE_IMMUTABLE);
    /* A header for this kind of cache replaces Cache-Control and Expires (RFC 9213 2.2). A server
     * may add it to every response, so only "public" in it overrides "private". */
    if (cdn.present != 0 && !cdn.is_malformed) {
        cdn.present |=
            cache_has(&cdn, CACHE_PUBLIC) ? 0 : facts->directives.present & 1U << CACHE_PRIVATE;
        facts->directives = cdn;
        facts->expires.at = NULL;
    } else if (cache_has(&surrogate, CACHE_MAX_AGE) || cache_has(&surrogate, CACHE_NO_STORE)) {
        surrogate.present |= facts->directives.present & (1U << CACHE_PRIVATE | 1U << CACHE_PUBLIC);
        facts->directives = surrogate;
        facts->expires.at = NULL;
    }
    facts->directives.present |= has_opted_out ? 1U << CACHE_NO_STORE : 0;
    /* These count even in a malformed header. */
    facts->directives.present |= cdn.present & CACHE_LIMITS;
    facts->directives.present |= surrogate.is_malformed ? surrogate.present & CACHE_LIMITS : 0;
}

static bool takes_default_ttl(unsigned status)
{
    return status == 200 || status == 203 || status == 204 || status == 300 || status == 301 ||
           status == 308 || status == 404 || status == 410;
}

/* RFC 9110 15.1 */
static bool is_heuristically_cacheable(unsigned status)
{
    return takes_default_ttl(status) || status == 405 || status == 414 || status == 501;
}

/* Most of these answer one request's conditions or credentials; RFC 6585 forbids the others. */
static bool is_never_stored(unsigned status)
{
    static const uint16_t statuses[] = {206, 226, 304, 401, 407, 408, 412, 416,
                                        417, 421, 425, 428, 429, 431, 511};
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        if (status == statuses[i]) {
            return true;
        }
    }
    return status < 200 || status > 599;
}

/* A client can cause these with a header outside the key, such as a very large one. */
static bool needs_listing(unsigned status)
{
    return status == 400 || status == 413;
}

static bool is_understood(unsigned status)
{
    return status <= 205 || (status >= 300 && status <= 308) || (status >= 400 && status <= 415) ||
           (status >= 500 && status <= 505);
}

/* Returns -1 if the response states none. */
static int64_t stated_lifetime_ms(const struct response_facts *facts, int64_t date_s, int64_t now_s)
{
    const struct cache_directives *directives = &facts->directives;
    int64_t expires_s = 0;
    if (cache_has(directives, CACHE_S_MAXAGE)) {
        return directives->seconds[CACHE_S_MAXAGE] * INT64_C(1000);
    }
    if (cache_has(directives, CACHE_MAX_AGE)) {
        return directives->seconds[CACHE_MAX_AGE] * INT64_C(1000);
    }
    if (facts->expires.at == NULL) {
        return -1;
    }
    return cache_parse_date(facts->expires, now_s, &expires_s)
               ? MIN(MAX(expires_s - date_s, 0), CACHE_SECONDS_MAX) * 1000
               : 0;
}

static int64_t assumed_lifetime_ms(unsigned status, const struct response_facts *facts,
                                   const struct cache_options *options, int64_t date_s)
{
    int64_t modified_s = 0;
    if (facts->has_pragma || facts->directives.is_malformed) {
        return 0;
    }
    if (options->default_ttl_ms >= 0) {
        return options->status_count != 0 || takes_default_ttl(status) ? options->default_ttl_ms
                                                                       : 0;
    }
    return cache_parse_date(facts->last_modified, date_s, &modified_s)
               ? MIN(MAX(date_s - modified_s, 0) / 10 * 1000, (int64_t)HEURISTIC_MAX_MS)
               : 0;
}

/* RFC 9111 4.2.3. Date is rounded down, so one second of difference is no age. The delay counts
 * only behind another cache; an origin's response is new when it leaves. */
static int64_t initial_age_ms(int64_t age_s, int64_t date_s, struct cache_clock clock)
{
    int64_t apparent_s = clock.wall_s - date_s > 1 ? clock.wall_s - date_s : 0;
    return MAX(MIN(apparent_s, CACHE_SECONDS_MAX) * 1000,
               age_s >= 0 ? age_s * 1000 + clock.delay_ms : 0);
}

/* s-maxage turns off only the default for an unreachable Backend, which no one has asked for. */
static void set_stale_times(const struct cache_directives *directives,
                            const struct cache_options *options, struct cache_freshness *freshness)
{
    bool must_revalidate = cache_has(directives, CACHE_NO_CACHE) ||
                           cache_has(directives, CACHE_MUST_REVALIDATE) ||
                           cache_has(directives, CACHE_PROXY_REVALIDATE);
    if (must_revalidate) {
        return;
    }
    if (freshness->lifetime_ms != 0) {
        int64_t default_ms = cache_has(directives, CACHE_S_MAXAGE) ? 0 : UNREACHABLE_MS;
        freshness->while_revalidating_ms = MAX(options->stale_while_revalidate_ms, 0);
        freshness->if_error_ms = MAX(options->stale_if_error_ms, 0);
        freshness->if_unreachable_ms =
            options->stale_if_error_ms >= 0 ? options->stale_if_error_ms : default_ms;
    }
    if (cache_has(directives, CACHE_STALE_WHILE_REVALIDATE)) {
        freshness->while_revalidating_ms =
            directives->seconds[CACHE_STALE_WHILE_REVALIDATE] * INT64_C(1000);
    }
    if (cache_has(directives, CACHE_STALE_IF_ERROR)) {
        freshness->if_error_ms = freshness->if_unreachable_ms =
            directives->seconds[CACHE_STALE_IF_ERROR] * INT64_C(1000);
    }
}

static bool is_listed(unsigned status, const struct cache_options *options)
{
    for (size_t i = 0; i < options->status_count; i++) {
        if (options->statuses[i] == status) {
            return true;
        }
    }
    return false;
}

static enum cache_refusal check_response(unsigned status, const struct response_facts *facts,
                                         const struct cache_options *options)
{
    const struct cache_directives *directives = &facts->directives;
    bool must_understand = cache_has(directives, CACHE_MUST_UNDERSTAND);
    if (is_never_stored(status) || (must_understand && !is_understood(status)) ||
        ((options->status_count != 0 || needs_listing(status)) && !is_listed(status, options))) {
        return CACHE_REFUSED_STATUS;
    }
    if (cache_has(directives, CACHE_NO_STORE) && !must_understand) {
        return CACHE_REFUSED_NO_STORE;
    }
    return cache_has(directives, CACHE_PRIVATE) ? CACHE_REFUSED_PRIVATE
           : facts->sets_cookie                 ? CACHE_REFUSED_SET_COOKIE
           : facts->varies_on_all               ? CACHE_REFUSED_VARY
           : facts->is_stream                   ? CACHE_REFUSED_STREAM
                                                : CACHE_ACCEPTED;
}

/* Frameworks mark even a user's own file "public, max-age=0", and validators such as a size and a
 * time cannot tell two users' files apart. Sharing therefore always needs a lifetime. */
static enum cache_refusal check_sharing(const struct cache_freshness *freshness, bool has_lifetime,
                                        const struct cache_request_facts *request)
{
    if (request->is_authenticated) {
        return has_lifetime && freshness->is_public ? CACHE_ACCEPTED : CACHE_REFUSED_AUTHENTICATED;
    }
    bool is_shared = has_lifetime && (freshness->is_public || freshness->suits_any_cookies);
    return is_shared || !request->has_cookies ? CACHE_ACCEPTED : CACHE_REFUSED_COOKIES;
}

enum cache_refusal cache_evaluate(unsigned status, struct http_fields fields,
                                  const struct cache_request_facts *request,
                                  const struct cache_options *options, struct cache_clock clock,
                                  struct cache_freshness *ret_freshness)
{
    struct response_facts facts = {0};
    read_response(fields, clock.wall_s, &facts);
    const struct cache_directives *directives = &facts.directives;
    int64_t date_s = clock.wall_s;
    (void)cache_parse_date(facts.date, clock.wall_s, &date_s); /* else the time of receipt */
    int64_t stated_ms = stated_lifetime_ms(&facts, date_s, clock.wall_s);
    bool is_allowed = stated_ms >= 0 ||
                      (options->default_ttl_ms > 0 && is_listed(status, options)) ||
                      is_heuristically_cacheable(status) || cache_has(directives, CACHE_PUBLIC);
    bool is_heuristic = stated_ms < 0 && options->default_ttl_ms < 0;
    struct cache_freshness freshness = {
        .lifetime_ms = cache_has(directives, CACHE_NO_CACHE) ? 0
                       : stated_ms >= 0                      ? stated_ms
                                        : assumed_lifetime_ms(status, &facts, options, date_s),
        .age_ms = initial_age_ms(read_age(facts.age), date_s, clock),
        .is_public = (cache_has(directives, CACHE_PUBLIC) && !is_heuristic) ||
                     directives->seconds[CACHE_S_MAXAGE] != 0,
        .is_personal = cache_is_personal(request),
        .has_validator = facts.has_etag || facts.last_modified.len != 0,
    };
    freshness.is_explicit = stated_ms > 0 && freshness.lifetime_ms != 0;
    /* A lifetime alone may be meant for the user's own browser. */
    freshness.suits_any_cookies =
        freshness.is_explicit &&
        (facts.is_immutable || facts.varies_on_cookies || options->names_key_cookies);
    if (stated_ms < 0 && options->default_ttl_ms > 0 && freshness.lifetime_ms != 0) {
        freshness.lifetime_ms += freshness.age_ms; /* the route's lifetime counts from now */
    }
    if (options->max_ttl_ms >= 0) {
        freshness.lifetime_ms = MIN(freshness.lifetime_ms, freshness.age_ms + options->max_ttl_ms);
    }
    set_stale_times(directives, options, &freshness);
    *ret_freshness = freshness;

    int64_t usable_ms =
        freshness.lifetime_ms + MAX(freshness.while_revalidating_ms, freshness.if_error_ms);
    enum cache_refusal refusal = check_response(status, &facts, options);
    if (refusal == CACHE_ACCEPTED &&
        (!is_allowed || (usable_ms <= freshness.age_ms && !freshness.has_validator))) {
        refusal = CACHE_REFUSED_LIFETIME;
    }
    return refusal != CACHE_ACCEPTED
               ? refusal
               : check_sharing(&freshness, freshness.lifetime_ms > freshness.age_ms, request);
}

bool cache_forces_validation(const struct cache_request_facts *request)
{
    const struct cache_directives *asked = &request->directives;
    return cache_has(asked, CACHE_NO_CACHE) ||
           (cache_has(asked, CACHE_MAX_AGE) && asked->seconds[CACHE_MAX_AGE] == 0);
}

enum cache_use cache_choose_use(const struct cache_freshness *freshness, int64_t age_ms,
                                int64_t ttl_ms, const struct cache_request_facts *request)
{
    const struct cache_directives *asked = &request->directives;
    if (check_sharing(freshness, freshness->lifetime_ms != 0, request) != CACHE_ACCEPTED) {
        return CACHE_USE_NEVER;
    }
    if (cache_forces_validation(request) ||
        (cache_has(asked, CACHE_MAX_AGE) && age_ms / 1000 > asked->seconds[CACHE_MAX_AGE]) ||
        (cache_has(asked, CACHE_MIN_FRESH) && ttl_ms / 1000 < asked->seconds[CACHE_MIN_FRESH])) {
        return CACHE_USE_AFTER_REQUEST;
    }
    if (ttl_ms > 0) {
        return CACHE_USE_FRESH;
    }
    return -ttl_ms < freshness->while_revalidating_ms ? CACHE_USE_REVALIDATING
                                                      : CACHE_USE_AFTER_VALIDATION;
}
