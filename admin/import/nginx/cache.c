/*
 * Decides whether a case uses proxy_cache, and what its key depends on.
 *
 * A request that proxy_cache_bypass or proxy_no_cache covers becomes a case without a cache. What
 * cannot be evaluated also leaves the route without a cache, and never refuses its requests.
 */
#include "admin/import/nginx/syntax.h"
#include "admin/import/nginx/walk.h"

#include <stdlib.h>

static void add_note(void *ctx, enum import_kind kind, const struct nginx_directive *at,
                     const char *text)
{
    DIFFERS((struct config *)ctx, kind, at, "%s", text);
}

static bool is_bypassed(struct walk *walk, const char *name)
{
    struct list lines = ngx_settings(walk->scope, name);
    for (size_t i = 0; i < lines.count; i++) {
        const struct nginx_directive *at = lines.items[i];
        for (size_t j = 1; j < at->words.count && walk->config->draft.budget > 0; j++) {
            if (same(WORD(at, j), NGINX_SETS_COOKIE)) {
                continue;
            }
            struct test test = ngx_test_of(walk, at, WORD(at, j));
            test.comparison = REGEX;
            test.text = "^(?:[^0]|0.)"; /* neither empty nor "0" */
            if (ngx_holds(walk, &test)) {
                return true;
            }
        }
    }
    return false;
}

/* A group is a part of the value that its expression has matched. */
static const char *variable_of(const struct walk *walk, const struct part *part)
{
    if (ngx_is_value_group(part)) {
        size_t idx = strtoul(after(part->text, "%{match."), NULL, 10);
        const char *name = text_at(json_array_get(value_at(walk->match, "values"), idx), "name");
        return *name == '%' && strchr(name + 1, '%') == NULL ? name : part->text;
    }
    return part->kind == GROUP || part->kind == PATH ? "$uri" : part->text;
}

static void read_key(struct walk *walk, struct nginx_cache *cache)
{
    const struct nginx_directive *at = ngx_setting(walk->scope, "proxy_cache_key");
    struct list key = ngx_expand(walk, at, WORD(at, 1));
    for (size_t i = 0; i < key.count; i++) {
        const struct part *part = key.items[i];
        walk->cache_key =
            TEXT(walk->config, "%s\n%zu %s", walk->cache_key, strlen(part->text), part->text);
        if (part->known == NULL && !nginx_cache_add_to_key(cache, variable_of(walk, part))) {
            PROBLEM(walk, at, "Skein's key cannot have %s", part->text);
        }
    }
}

/* Returns the name of the zone, or NULL if this case uses none. */
static const char *evaluate(struct walk *walk, struct nginx_cache *cache,
                            const struct nginx_directive *at)
{
    const char *zone = ngx_text(walk, at, WORD(at, 1), AS_CONSTANT);
    if (among(zone, " off")) {
        return NULL;
    }
    if (!ngx_is_on(walk->scope, "proxy_buffering", true)) {
        PROBLEM(walk, ngx_setting(walk->scope, "proxy_buffering"),
                "nginx stores nothing with proxy_buffering off");
    }
    if (is_bypassed(walk, "proxy_cache_bypass") || is_bypassed(walk, "proxy_no_cache")) {
        return NULL;
    }
    walk->cache_key = zone;
    read_key(walk, cache);
    return zone;
}

void ngx_put_cache(struct walk *walk)
{
    struct config *config = walk->config;
    const struct nginx_directive *at = ngx_setting(walk->scope, "proxy_cache");
    if (at == NULL || walk->problem != NULL) {
        return;
    }
    struct nginx_cache cache = {.draft = &config->draft, .note = add_note, .ctx = config};
    for (const struct scope *scope = walk->scope; scope != NULL; scope = scope->parent) {
        PUSH(config, &cache.blocks, scope->settings);
    }
    walk->reading_cache = true;
    const char *zone = evaluate(walk, &cache, at);
    walk->reading_cache = false;
    if (walk->problem != NULL) {
        (void)nginx_cache_omit(&cache, walk->problem_at != NULL ? walk->problem_at : at,
                               walk->problem);
        walk->problem = NULL;
    } else if (zone != NULL) {
        put(walk->spec, "cache", json_incref(nginx_cache_spec(&cache, zone)));
    }
}
