/*
 * Translates the proxy_cache directives of snippets. They wait in "cacheLines", by the name of
 * their snippet, until all blocks that a location inherits from are known.
 */
#include "admin/import/kube/ingress/ingress.h"
#include "admin/import/nginx/syntax.h"

static const char directives[] =
    "proxy_cache proxy_cache_path proxy_cache_key proxy_cache_valid proxy_cache_use_stale "
    "proxy_cache_background_update proxy_cache_lock proxy_cache_lock_age proxy_cache_lock_timeout "
    "proxy_cache_revalidate proxy_cache_methods proxy_cache_min_uses proxy_cache_bypass "
    "proxy_cache_convert_head proxy_cache_max_range_offset proxy_no_cache proxy_ignore_headers";

bool ingress_take_cache_directive(struct source *source, const char *name, const json_t *snippet,
                                  const struct nginx_directive *line, json_t *policy)
{
    if (line->has_block || line->words.count < 2) {
        return false;
    }
    if (text_is(nginx_word(line, 0), "add_header") && line->words.count <= 4 &&
        text_is(nginx_word(line, 2), "$upstream_cache_status")) {
        kube_report(source, KUBE_NOTE, snippet, "%s: " NGINX_STATUS_NOTE, name,
                    nginx_word(line, 1));
        return true;
    }
    if (!among(nginx_word(line, 0), directives)) {
        return false;
    }
    json_t *words = json_array();
    for (size_t i = 0; i < line->words.count; i++) {
        (void)json_array_append_new(words, json_string(nginx_word(line, i)));
    }
    kube_append(kube_child(policy, "cacheLines"), name, words);
    return true;
}

/* One of nginx's blocks has the lines of the ConfigMap's snippet, and then those of an Ingress. */
static void add_block(struct nginx_cache *cache, const json_t *shared, const json_t *own)
{
    json_t *block = draft_keep(cache->draft, json_object());
    size_t count = json_array_size(shared);
    for (size_t i = 0; i < count + json_array_size(own); i++) {
        const json_t *words = json_array_get(i < count ? shared : own, i < count ? i : i - count);
        struct nginx_directive *line = draft_new(cache->draft, sizeof(*line));
        for (size_t j = 0; j < json_array_size(words); j++) {
            draft_push(cache->draft, &line->words, unconst(text_of(json_array_get(words, j))));
        }
        draft_push(cache->draft, draft_group(cache->draft, block, nginx_word(line, 0)), line);
    }
    draft_push(cache->draft, &cache->blocks, block);
}

static void add_note(void *ctx, UNUSED enum import_kind kind, const struct nginx_directive *at,
                     const char *text)
{
    kube_report(ctx, KUBE_NOTE, NULL, "%s: %s", nginx_word(at, 0), text);
}

/* Skein's cache skips a request for an upgrade by itself. */
static bool check_conditions(const struct nginx_cache *cache, const char *name)
{
    struct list lines = nginx_cache_settings(cache, name);
    for (size_t i = 0; i < lines.count; i++) {
        const struct nginx_directive *at = lines.items[i];
        for (size_t j = 1; j < at->words.count; j++) {
            if (!among(nginx_word(at, j), "0 $http_upgrade " NGINX_SETS_COOKIE)) {
                return nginx_cache_omit(cache, at,
                                        draft_printf(cache->draft,
                                                     "the condition %s cannot be translated",
                                                     nginx_word(at, j)));
            }
        }
    }
    return true;
}

static bool read_key(const struct source *source, struct nginx_cache *cache)
{
    const struct nginx_directive *at = nginx_cache_setting(cache, "proxy_cache_key");
    for (const char *rest = nginx_word(at, 1); (rest = strchr(rest, '$')) != NULL;) {
        const char *name =
            kube_printf(source->kube, "$%s", nginx_read_variable(source->kube, &rest));
        const char *value = nginx_expand(source, NULL, name, AS_HEADER);
        bool is_constant = value != NULL && *value != '%';
        if (!is_constant && !nginx_cache_add_to_key(cache, text_or(value, name))) {
            return nginx_cache_omit(cache, at,
                                    kube_printf(source->kube, "Skein's key cannot have %s", name));
        }
    }
    return true;
}

static json_t *translate(struct source *source, struct nginx_cache *cache)
{
    const struct nginx_directive *at = nginx_cache_setting(cache, "proxy_cache");
    const char *zone = nginx_word(at, 1);
    if (at == NULL || text_is(zone, "off") ||
        text_at_is(source->policy, "backend.protocol", "Http2")) {
        return NULL;
    }
    const char *buffering = text_or(kube_annotation_text(source, NGINX "proxy-buffering"),
                                    text_at(source->settings, "buffering"));
    const char *cause = strchr(zone, '$') != NULL ? "the name of the zone has a variable"
                        : !text_is(buffering, "on")
                            ? "nginx stores nothing unless proxy-buffering is on"
                            : NULL;
    bool is_usable = cause != NULL
                         ? nginx_cache_omit(cache, at, cause)
                         : check_conditions(cache, "proxy_cache_bypass") &&
                               check_conditions(cache, "proxy_no_cache") && read_key(source, cache);
    return is_usable ? nginx_cache_spec(cache, zone) : NULL;
}

void ingress_apply_cache(struct source *source, const json_t *server, json_t *spec)
{
    const json_t *shared = value_at(source->settings, "cacheLines");
    const json_t *own = value_at(source->policy, "cacheLines.configuration-snippet");
    const json_t *of_host = value_at(server, "cacheLines");
    if (shared == NULL && own == NULL && of_host == NULL) {
        return;
    }
    struct draft draft;
    draft_init(&draft, 0);
    struct nginx_cache cache = {.draft = &draft, .note = add_note, .ctx = source};
    add_block(&cache, value_at(shared, "location-snippet"), own);
    add_block(&cache, value_at(shared, "server-snippet"), of_host);
    add_block(&cache, value_at(shared, "http-snippet"), NULL);
    kube_set(spec, "cache", json_incref(translate(source, &cache)));
    draft_release(&draft);
}
