/*
 * Translates cache sections and the actions cache-use and cache-store.
 *
 * A route gets a cache only if both actions certainly apply to all its requests. A rule that cannot
 * be evaluated is left out, which never refuses a request.
 */
#include "admin/import/haproxy/rules.h"

#include <strings.h>

enum { OBJECT_MAX = 1 << 30, AGE_MAX_S = 365 * 86400, DEFAULT_AGE_S = 60 };

void hap_report_cache_test(struct config *config, const struct line *line)
{
    if (hap_section(config, "cache", NULL) != NULL) {
        REPORT(config, line, IMPORT_CACHE,
               "this ACL takes every response for a miss; Cache-Status reports hits");
    }
}

bool hap_read_cache_rule(struct config *config, struct rule *rule)
{
    const struct line *line = rule->line;
    bool uses = rule->phase == REQUEST && same(word(line, 1), "cache-use");
    if (!uses && (rule->phase != RESPONSE || !same(word(line, 1), "cache-store"))) {
        return false;
    }
    rule->action = uses ? USE_CACHE : STORE_IN_CACHE;
    rule->name = hap_take(line, 2);
    if (uses) { /* HAProxy sends these requests to a server even if it has a public response */
        rule->guard = hap_test(config, (struct test){.subject = HEADER,
                                                     .comparison = FOUND,
                                                     .name = "authorization",
                                                     .negated = true});
    }
    return true;
}

bool hap_cache_implies(const struct test *test)
{
    if (test->subject == STATUS) {
        return hap_in_ranges(test->ranges, 200) != test->negated;
    }
    return test->subject == RESPONSE_HEADER && test->comparison == FOUND && test->negated &&
           test->occurrence == 0 && strcasecmp(test->name, "set-cookie") == 0;
}

/* HAProxy stores a response with the edits so far, and Skein stores it as the server sent it. */
static bool check_response_edits(const struct view *view, size_t store)
{
    for (size_t i = 0; i < store; i++) {
        const struct rule *edit = view->effects[i];
        if (edit->action != EDIT_RESPONSE ||
            hap_matches(view->config,
                        "(?i)cache-control|expires|last-modified|pragma|set-cookie|vary",
                        edit->name) == 0) {
            continue;
        }
        hap_depend_on(view->config, edit);
        if (edit->format != NULL ||
            hap_matches(view->config, "(?i)pragma|set-cookie|vary", edit->name) <= 0) {
            REPORT(view->config, edit->line, IMPORT_CACHE,
                   "the route has no cache: Skein's cache would not see this change of %s",
                   edit->name);
            return false;
        }
        REPORT(view->config, edit->line, IMPORT_CACHE,
               "Skein's cache still sees and obeys the server's %s", edit->name);
    }
    return true;
}

/* HAProxy's key is the URL at cache-use. Skein's has only the received and the final URL. */
static bool check_url_edits(const struct view *view, size_t use)
{
    bool before = false;
    bool behind = false;
    for (size_t i = 0; i < view->count; i++) {
        bool edits = view->effects[i]->action == REWRITE || hap_edits(view->effects[i], "host");
        before |= edits && i < use;
        behind |= edits && i > use;
    }
    if (before && behind) {
        REPORT(view->config, view->effects[use]->line, IMPORT_CACHE,
               "the route has no cache: rules change the URL both before and after cache-use");
    }
    return !(before && behind);
}

static json_t *read_section(struct config *config, const struct rule *use)
{
    struct section *section = hap_section(config, "cache", use->name);
    if (section == NULL) {
        REPORT(config, use->line, IMPORT_CACHE,
               "the route has no cache: cache %s is not in this file", use->name);
        return NULL;
    }
    section->used = true;
    const struct line *total = hap_setting(section, "total-max-size");
    const struct line *object = hap_setting(section, "max-object-size");
    const struct line *age = hap_setting(section, "max-age");
    long long size = hap_number(word(total, 1)) * (1LL << 20);
    long long largest = object != NULL ? hap_number(word(object, 1)) : 0;
    long seconds = age != NULL ? hap_number(word(age, 1)) : DEFAULT_AGE_S;
    if (size <= 0 || largest < 0 || seconds <= 0) {
        REPORT(config, section->head, IMPORT_CACHE,
               "the route has no cache: total-max-size, max-object-size and max-age must be "
               "positive numbers of up to nine digits");
        return NULL;
    }
    REPORT(config, total, IMPORT_SETTINGS,
           "all routes share 256 MiB of cache on each node; for %s MiB, set cache.sizeBytes of "
           "Settings to %lld",
           word(total, 1), size);
    REPORT(config, section->head, IMPORT_APPROXIMATION,
           "Skein never stores a response with Set-Cookie, and one without a lifetime is fresh for "
           "only a tenth of its age by Last-Modified");
    REPORT(config, section->head, IMPORT_APPROXIMATION,
           "Skein also obeys CDN-Cache-Control and Surrogate-Control, even against no-store; check "
           "what the endpoints send for a CDN");
    if (!same(word(hap_setting(section, "process-vary"), 1), "on")) {
        REPORT(config, section->head, IMPORT_APPROXIMATION,
               "Skein also stores responses with Vary, one for each variant");
    }
    largest = MIN(largest > 0 ? largest : size / 256, (long long)OBJECT_MAX);
    return json_pack("{s[i] s{s[s]} so sI ss ss}", "statuses", 200, "key", "ignoreHeaders",
                     "Cookie", "maxTtl", json_sprintf("%lds", MIN(seconds, (long)AGE_MAX_S)),
                     "objectBytes", (json_int_t)largest, "staleIfError", "0s", "lockTimeout", "0s");
}

void hap_put_cache(const struct view *view, json_t *spec)
{
    for (size_t use = 0; use < view->count; use++) {
        const struct rule *rule = view->effects[use];
        for (size_t store = use; rule->action == USE_CACHE && store < view->count; store++) {
            const struct rule *other = view->effects[store];
            if (hap_spend(view->config, 1) && other->action == STORE_IN_CACHE &&
                same(rule->name, other->name)) {
                if (check_response_edits(view, store) && check_url_edits(view, use)) {
                    put(spec, "cache", read_section(view->config, rule));
                }
                return;
            }
        }
    }
}
