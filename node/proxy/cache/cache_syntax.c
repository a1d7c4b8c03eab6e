/*
 * Parses lists, numbers, dates and cache directives.
 */
#include "node/proxy/cache/cache_syntax.h"

#include "node/base/ascii.h"

#include <time.h>

static struct cache_text trim(struct cache_text text)
{
    ascii_trim(&text.at, &text.len);
    return text;
}

static void advance(struct cache_text *text, size_t len)
{
    len = MIN(len, text->len);
    text->at += len;
    text->len -= len;
}

/* Returns the last position of the quoted string that begins at `start`. An unclosed quote must not
 * hide the members behind it. An escaped one opens nothing, which keeps the work linear. */
static size_t skip_quoted(struct cache_text text, size_t start)
{
    if (start != 0 && text.at[start - 1] == '\\') {
        return start;
    }
    for (size_t at = start + 1; at < text.len; at += text.at[at] == '\\' ? 2 : 1) {
        if (text.at[at] == '"') {
            return at;
        }
    }
    return start;
}

bool cache_list_next(struct cache_text *rest, const char *separators, struct cache_text *ret)
{
    while (rest->len != 0) {
        size_t len = 0;
        for (; len < rest->len && strchr(separators, rest->at[len]) == NULL; len++) {
            len = rest->at[len] == '"' ? skip_quoted(*rest, len) : len;
        }
        *ret = trim((struct cache_text){rest->at, len});
        advance(rest, len + 1);
        if (ret->len != 0) {
            return true;
        }
    }
    return false;
}

int64_t cache_take_number(struct cache_text *text, int64_t max)
{
    int64_t number = -1;
    for (; text->len != 0 && text->at[0] >= '0' && text->at[0] <= '9'; advance(text, 1)) {
        number = MAX(number, 0);
        number = number > (INT64_MAX - 9) / 10 ? max : MIN(number * 10 + (text->at[0] - '0'), max);
    }
    return number;
}

/* strptime accepts any white space and numbers of any width. "a" is a letter, "0" a digit and "?"
 * a digit or a space. */
static bool has_date_shape(const char *date, size_t form)
{
    static const char *const shapes[] = {", 00 aaa 0000 00:00:00 aaa", ", 00-aaa-00 00:00:00 aaa",
                                         " aaa ?0 00:00:00 0000"};
    const char *shape = shapes[form];
    for (date += strcspn(date, ", "); *shape != '\0' && *date != '\0'; shape++, date++) {
        bool is_digit = *date >= '0' && *date <= '9';
        if (*shape != 'a' && *shape != *date && !(is_digit && (*shape == '0' || *shape == '?')) &&
            !(*shape == '?' && *date == ' ')) {
            return false;
        }
    }
    return *shape == *date;
}

bool cache_parse_date(struct cache_text text, int64_t now_s, int64_t *ret_s)
{
    enum { YEAR_S = 31556952, RFC_850 = 1 };
    static const char *const forms[] = {"%a, %d %b %Y %H:%M:%S GMT", "%a, %d-%b-%y %H:%M:%S GMT",
                                        "%a %b %d %H:%M:%S %Y"};
    char date[40] = {0};
    if (text.len == 0 || text.len >= sizeof(date)) {
        return false;
    }
    memcpy(date, text.at, text.len);
    if (text.len > 3 && strcasecmp(date + text.len - 3, "GMT") == 0) {
        memcpy(date + text.len - 3, "GMT", sizeof("GMT"));
    }
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        struct tm parts = {0};
        const char *end = has_date_shape(date, i) ? strptime(date, forms[i], &parts) : NULL;
        if (end == NULL || *end != '\0') {
            continue;
        }
        if (i == RFC_850) { /* the year is at most 50 years ahead */
            int latest = (int)(now_s / YEAR_S) + 70 + 50;
            parts.tm_year = latest - (latest - parts.tm_year % 100) % 100;
        }
        *ret_s = timegm(&parts);
        return true;
    }
    return false;
}

/* What the sender of a malformed text may have meant to forbid stays forbidden. */
static void add_malformed(struct cache_text text, struct cache_directives *set)
{
    static const struct {
        const char *name;
        enum cache_directive directive;
    } limits[] = {
        {"no-store", CACHE_NO_STORE}, {"no-cache", CACHE_NO_CACHE}, {"private", CACHE_PRIVATE}};
    set->is_malformed = true;
    for (; text.len != 0; advance(&text, 1)) {
        for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
            size_t len = MIN(text.len, strlen(limits[i].name));
            if (cache_text_is((struct cache_text){text.at, len}, limits[i].name)) {
                set->present |= 1U << limits[i].directive;
            }
        }
    }
}

static void add_directive(struct cache_text member, struct cache_directives *set)
{
    static const char *const names[CACHE_DIRECTIVES] = {
        [CACHE_MAX_AGE] = "max-age",
        [CACHE_S_MAXAGE] = "s-maxage",
        [CACHE_STALE_WHILE_REVALIDATE] = "stale-while-revalidate",
        [CACHE_STALE_IF_ERROR] = "stale-if-error",
        [CACHE_MIN_FRESH] = "min-fresh",
        [CACHE_NO_STORE] = "no-store",
        [CACHE_NO_CACHE] = "no-cache",
        [CACHE_PRIVATE] = "private",
        [CACHE_PUBLIC] = "public",
        [CACHE_MUST_REVALIDATE] = "must-revalidate",
        [CACHE_PROXY_REVALIDATE] = "proxy-revalidate",
        [CACHE_MUST_UNDERSTAND] = "must-understand",
        [CACHE_ONLY_IF_CACHED] = "only-if-cached",
        [CACHE_IMMUTABLE] = "immutable",
    };
    const char *equals = memchr(member.at, '=', member.len);
    size_t name_len = equals != NULL ? (size_t)(equals - member.at) : member.len;
    struct cache_text name = trim((struct cache_text){member.at, name_len});
    unsigned found = 0;
    while (found < CACHE_DIRECTIVES && !cache_text_is(name, names[found])) {
        found++;
    }
    if (found == CACHE_DIRECTIVES || cache_has(set, (enum cache_directive)found)) {
        if (!h1_is_token(name.at, name.len)) {
            add_malformed(member, set);
        }
        return;
    }
    set->present |= 1U << found;
    if (found >= CACHE_NO_STORE) {
        return; /* a list of fields behind private or no-cache counts for the whole response */
    }
    advance(&member, name_len + 1);
    if (member.len >= 2 && member.at[0] == '"' && member.at[member.len - 1] == '"') {
        member = (struct cache_text){member.at + 1, member.len - 2};
    }
    int64_t seconds = cache_take_number(&member, CACHE_SECONDS_MAX);
    bool is_valid = seconds >= 0 && member.len == 0 && name.len == name_len;
    set->seconds[found] = is_valid ? (uint32_t)seconds : 0;
    if (!is_valid) {
        add_malformed(member, set);
    }
}

/* Some servers separate directives with semicolons, and "private" must count there too. */
void cache_parse_cache_control(struct cache_text value, struct cache_directives *set)
{
    for (struct cache_text member; cache_list_next(&value, ",;", &member);) {
        add_directive(member, set);
    }
}

void cache_parse_cdn_cache_control(struct cache_text value, struct cache_directives *set)
{
    for (struct cache_text item; cache_list_next(&value, ",", &item);) {
        struct cache_text member = {0};
        struct cache_text parameters = item;
        if (!cache_list_next(&parameters, ";", &member) || member.at != item.at) {
            add_malformed(item, set);
            continue;
        }
        struct cache_directives behind = {0}; /* as in "max-age=60; private" */
        cache_parse_cache_control(parameters, &behind);
        set->present |= behind.present & CACHE_LIMITS;
        size_t len = 0;
        while (len < member.len &&
               strchr("abcdefghijklmnopqrstuvwxyz0123456789_-.*", member.at[len]) != NULL) {
            len++;
        }
        const struct cache_text name = {member.at, len};
        bool is_key = len != 0 && (member.at[0] >= 'a' || member.at[0] == '*') &&
                      (len == member.len || member.at[len] == '=');
        bool is_quoted_age = len + 1 < member.len && member.at[len + 1] == '"' &&
                             (cache_text_is(name, "max-age") || cache_text_is(name, "s-maxage"));
        if (!is_key || is_quoted_age) {
            add_malformed(member, set);
        }
        if (!cache_text_is(member, "public=?0")) { /* a structured field's false */
            add_directive(member, set);
        }
    }
}

void cache_parse_surrogate_control(struct cache_text value, struct cache_directives *set)
{
    for (struct cache_text member; cache_list_next(&value, ",", &member);) {
        struct cache_text directive, target;
        if (!cache_list_next(&member, ";", &directive)) {
            continue;
        }
        if (!cache_list_next(&member, ";", &target) || cache_text_is(target, CACHE_NAME)) {
            add_directive(directive, set);
        } else if (cache_text_is(target, "private") || cache_text_is(target, "no-store")) {
            add_malformed(target, set);
        }
    }
}
