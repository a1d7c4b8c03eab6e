/*
 * Gives a route several Backends: the shares of split_clients, and those of mirror.
 */
#include "admin/import/nginx/walk.h"

#include "proto/validate/checks.h"
#include "proto/validate/route_auth.h"

#include <stdlib.h>

enum { WHOLE = 10000, PERCENT = 100 }; /* nginx counts in hundredths of a percent */

/* Returns the split_clients that a text reads, directly or as the subject of a map, or NULL. */
static const struct nginx_directive *find_split(struct walk *walk, const char *text, bool in_map)
{
    const struct nginx_directive *found = NULL;
    while (found == NULL && (text = strchr(text, '$')) != NULL) {
        size_t len = 0;
        const char *name = nginx_scan_variable(&text, &len);
        text += len == 0;
        const struct nginx_directive *block =
            draft_find(walk->scope->definitions,
                       ngx_lower(walk->config, TEXT(walk->config, "$%.*s", (int)len, name)));
        if (same(WORD(block, 0), "split_clients")) {
            found = block;
        } else if (same(WORD(block, 0), "map") && !in_map) {
            found = find_split(walk, WORD(block, 1), true);
        }
    }
    return found;
}

/* Returns an object from each value to its weight. */
static json_t *read_weights(struct walk *walk, const struct nginx_directive *split)
{
    json_t *shares = KEEP(walk->config, json_object());
    json_int_t left = WHOLE;
    bool is_round = true;
    bool is_exact = true;
    for (size_t i = 0; i < split->children.count; i++) {
        const struct nginx_directive *entry = split->children.items[i];
        if (left == 0 && same(WORD(entry, 0), "*")) {
            continue;
        }
        char *end = NULL;
        double exact =
            same(WORD(entry, 0), "*") ? (double)left : strtod(WORD(entry, 0), &end) * PERCENT;
        if (entry->words.count != 2 || (end != NULL && !same(end, "%")) ||
            !(exact > 0.5 && exact < (double)left + 0.5)) {
            PROBLEM(walk, entry,
                    "split_clients needs a percentage and a value, and at most 100%% in all");
            return NULL;
        }
        json_int_t share = (json_int_t)(exact + 0.5);
        left -= share;
        share += json_integer_value(json_object_get(shares, WORD(entry, 1)));
        put(shares, WORD(entry, 1), json_integer(share));
        is_round &= share % PERCENT == 0;
        is_exact &= share % (PERCENT / 2) == 0;
    }
    if (left > 0 || json_object_size(shares) > TARGETS_MAX) {
        PROBLEM(walk, split, "split_clients needs a value for all clients, and at most %d values",
                TARGETS_MAX);
        return NULL;
    }
    for (void *at = json_object_iter(shares); at != NULL; at = json_object_iter_next(shares, at)) {
        json_t *share = json_object_iter_value(at);
        json_int_t parts = json_integer_value(share);
        (void)json_integer_set(share, is_round ? parts / PERCENT : MAX(parts / (PERCENT / 2), 1));
    }
    if (!is_exact) {
        DIFFERS(walk->config, IMPORT_APPROXIMATION, split,
                "the shares are rounded to steps of 0.5%%");
    }
    return shares;
}

/* `spec` is the route for one share. */
static void add_target(struct config *config, json_t *targets, const json_t *spec,
                       json_int_t weight)
{
    json_t *target = KEEP(config, json_copy(json_array_get(json_object_get(spec, "to"), 0)));
    put(target, "weight", json_integer(weight));
    put(target, "rewrite", json_pack("{sO}", "host", value_at(spec, "rewrite.host")));
    put(target, "headers", json_incref(json_object_get(spec, "headers")));
    for (size_t i = 0; i < json_array_size(targets); i++) {
        json_t *other = json_array_get(targets, i);
        if (draft_same_fields(&config->draft, target, other, "backend rewrite headers")) {
            put(other, "weight", json_integer(integer_at(other, "weight") + weight));
            return;
        }
    }
    (void)json_array_append(targets, target);
}

/* Translates the proxy_pass once for each value. Host and the header edits may differ. */
static void put_shares(struct walk *walk, const struct nginx_directive *pass,
                       const struct nginx_directive *split)
{
    struct config *config = walk->config;
    const struct variable *variables = walk->variables;
    json_t *weights = read_weights(walk, split);
    json_t *targets = KEEP(config, json_array());
    json_t *first = NULL;
    bool has_same_headers = true;
    bool has_same_host = true;
    for (void *at = json_object_iter(weights); at != NULL && walk->problem == NULL;
         at = json_object_iter_next(weights, at)) {
        struct list value = {0};
        PUSH(config, &value, ngx_part(walk, LITERAL, json_object_iter_key(at)));
        ngx_assign(walk, LAST_WORD(split) + 1, value);
        json_t *spec = KEEP(config, json_deep_copy(walk->spec));
        ngx_put_proxy(walk, pass, spec);
        walk->variables = variables;
        first = first != NULL ? first : spec;
        has_same_headers &= draft_same_fields(&config->draft, first, spec, "headers");
        has_same_host &= draft_same_fields(&config->draft, first, spec, "rewrite.host");
        if (!draft_same_fields(&config->draft, first, spec,
                               NGINX_TARGET_FIELDS " hsts sticky hashKey upgrades rewrite.location "
                                                   "rewrite.cookiePath rewrite.cookieDomain")) {
            PROBLEM(walk, pass,
                    "the shares of split_clients can differ only in their upstream and headers");
        } else if (!draft_same_fields(&config->draft, first, spec, "retries")) {
            DIFFERS(config, IMPORT_RETRIES, pass, "all shares are retried as often as the first");
        }
        add_target(config, targets, spec, json_integer_value(json_object_iter_value(at)));
    }
    (void)json_object_update(walk->spec, first);
    for (size_t i = 0; has_same_headers && i < json_array_size(targets); i++) {
        (void)json_object_del(json_array_get(targets, i), "headers");
    }
    for (size_t i = 0; has_same_host && i < json_array_size(targets); i++) {
        (void)json_object_del(json_array_get(targets, i), "rewrite");
    }
    if (!has_same_headers) {
        (void)json_object_del(walk->spec, "headers");
    }
    json_t *rewrite = json_object_get(walk->spec, "rewrite");
    if (!has_same_host && json_object_del(rewrite, "host") == 0 && json_object_size(rewrite) == 0) {
        (void)json_object_del(walk->spec, "rewrite");
    }
    put(walk->spec, "to", json_incref(targets));
    DIFFERS(config, same(WORD(split, 1), "$request_id") ? IMPORT_APPROXIMATION : IMPORT_BALANCING,
            split,
            "Skein chooses a share for each request, whatever its %s is; add sticky to the Route "
            "to keep a client in one",
            WORD(split, 1));
    if (!same(ngx_value(walk->scope, "proxy_cache", "off"), "off")) {
        DIFFERS(config, IMPORT_CACHE, pass, "the route has no cache: it has split_clients");
    }
}

static bool has_all(const json_t *list, const json_t *items)
{
    size_t found = 0;
    for (size_t i = 0; i < json_array_size(list); i++) {
        found += json_equal(json_array_get(list, i), json_array_get(items, found)) != 0;
    }
    return found == json_array_size(items);
}

/* Skein copies the request that the endpoint gets, so the location must ask for no other. */
static void put_mirror(struct walk *walk, const struct nginx_directive *at)
{
    struct config *config = walk->config;
    struct scope *location = ngx_locate(walk, WORD(at, 1));
    const struct nginx_directive *pass = ngx_find_pass(location);
    json_t *copy = KEEP(config, json_object());
    bool is_plain = draft_is_listed(WORD(pass, 1), "*$request_uri") &&
                    location->script.count == 0 && !ngx_is_closed(location) &&
                    ngx_find_files(location) == NULL &&
                    ngx_is_on(walk->scope, "mirror_request_body", true) &&
                    ngx_is_on(location, "proxy_pass_request_body", true) &&
                    ngx_own(location, "more_set_input_headers").count == 0;
    if (is_plain) {
        const struct walk outer = *walk;
        walk->scope = location;
        ngx_put_proxy(walk, pass, copy);
        walk->scope = outer.scope;
        walk->at = outer.at;
        walk->used_step = outer.used_step;
        is_plain = walk->problem == NULL;
        walk->problem = NULL; /* the request itself does not depend on its copy */
    }
    if (!is_plain || !draft_same_fields(&config->draft, walk->spec, copy, NGINX_TARGET_FIELDS) ||
        !has_all(value_at(walk->spec, "headers.request"), value_at(copy, "headers.request"))) {
        ngx_delegate_or_report(
            walk, IMPORT_MIRROR, at,
            "mirror is left out: its location needs proxy_pass HOST$request_uri, without a "
            "slash before the variable, and must send the request's own path, headers and body");
        return;
    }
    if (!draft_same_fields(&config->draft, walk->spec, copy, "rewrite.host")) {
        DIFFERS(config, IMPORT_HEADERS, at,
                "a copy has the Host that the endpoint gets; set the same one in both locations");
    }
    const json_t *edits = value_at(walk->spec, "headers.request");
    for (size_t i = 0; i < json_array_size(edits); i++) {
        json_t *edit = json_array_get(edits, i);
        if (!has_all(value_at(copy, "headers.request"), KEEP(config, json_pack("[O]", edit)))) {
            DIFFERS(config, IMPORT_HEADERS, at, "a copy also has the %s that the endpoint gets",
                    text_at_or(edit, "name", "headers"));
        }
    }
    DIFFERS(config, IMPORT_APPROXIMATION, at, "a request with a body above 1 MiB is not copied");
    (void)ngx_add_item(config, IMPORT_MIRROR, at, "mirrors", draft_array(walk->spec, "mirrors"),
                       ROUTE_MIRRORS_MAX,
                       json_incref(json_array_get(json_object_get(copy, "to"), 0)));
}

void ngx_put_targets(struct walk *walk, const struct nginx_directive *pass)
{
    const struct nginx_directive *split = find_split(walk, WORD(pass, 1), false);
    if (split != NULL) {
        put_shares(walk, pass, split);
    } else {
        ngx_put_proxy(walk, pass, walk->spec);
    }
    struct list mirrors = ngx_settings(walk->scope, "mirror");
    for (size_t i = 0; i < mirrors.count && walk->problem == NULL; i++) {
        if (!same(WORD(mirrors.items[i], 1), "off")) {
            put_mirror(walk, mirrors.items[i]);
        }
    }
}
