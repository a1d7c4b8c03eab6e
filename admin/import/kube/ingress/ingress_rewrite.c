/*
 * The ingress-nginx annotations that change a URL: redirects, rewrite-target, upstream-vhost, and
 * the rules for Location and Set-Cookie.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/base/url.h"

#include <ctype.h>

enum { URL_BYTES_MAX = 8192 };

static bool cut_suffix(struct kube *kube, const char **text, const char *suffix)
{
    size_t len = strlen(*text);
    if (len < strlen(suffix) || !text_is(*text + len - strlen(suffix), suffix)) {
        return false;
    }
    *text = kube_prefix(kube, *text, len - strlen(suffix));
    return true;
}

/* The node encodes parameters itself. Returns NULL for an escape of anything but plain ASCII. */
static const char *decode_parameter(struct kube *kube, const char *text)
{
    char *out = mem_strdup(text);
    size_t len = 0;
    bool plain = true;
    for (const char *at = text; *at != '\0'; at++) {
        int byte = *at == '+' ? ' ' : *at;
        if (url_escape_value(at, 3) >= 0) {
            byte = url_escape_value(at, 3);
            plain = plain && byte >= ' ' && byte <= '~' && byte != '$';
            at += 2;
        }
        out[len++] = (char)byte;
    }
    const char *result = plain ? kube_prefix(kube, out, len) : NULL;
    mem_free(out);
    return result;
}

static bool add_query(const struct source *source, const char *query, json_t *target)
{
    struct kube *kube = source->kube;
    const json_t *items = kube_words(kube, query, "&");
    KUBE_EACH(item, items)
    {
        const char *equals = strchrnul(text_of(item), '=');
        const char *name =
            decode_parameter(kube, kube_prefix(kube, text_of(item), equals - text_of(item)));
        const char *value = decode_parameter(kube, equals + (*equals == '='));
        if (value != NULL) {
            value = nginx_expand(source, NULL, value, AS_URL);
        }
        if (name == NULL || value == NULL || strchr(name, '$') != NULL) {
            return false;
        }
        kube_append(target, "query",
                    json_pack("{ss ss ss sb}", "action", "Add", "name", name, "value", value,
                              "prepend", true));
    }
    return true;
}

/* Removes the request's own query from the end of a URL, and returns whether it was there. */
static bool cut_own_query(struct kube *kube, const char **url)
{
    return cut_suffix(kube, url, "$is_args$args") || cut_suffix(kube, url, "?$args") ||
           cut_suffix(kube, url, "&$args") || cut_suffix(kube, url, "?$query_string") ||
           cut_suffix(kube, url, "&$query_string");
}

json_t *nginx_target(const struct source *source, const char *url)
{
    struct kube *kube = source->kube;
    json_t *target = kube_keep(kube, json_object());
    if (strlen(url) > URL_BYTES_MAX || strchr(url, '#') != NULL) {
        return NULL;
    }
    bool keeps_query = !cut_suffix(kube, &url, "?");
    keeps_query |= cut_own_query(kube, &url);
    if (text_is(url + (*url == '/'), "$request_uri")) {
        return target;
    }
    const char *query = strchrnul(url, '?');
    const char *path = kube_prefix(kube, url, query - url);
    if (!text_is(path, "$uri")) {
        path = nginx_expand(source, NULL, path, AS_PATH);
        if (path == NULL) {
            return NULL;
        }
        /* A path that starts with a group may or may not get its slash from the group. */
        kube_set(target, "mergeSlashes", *path == '$' ? json_true() : NULL);
        kube_set(target, "replacePath", json_sprintf("%s%s", *path == '/' ? "" : "/", path));
    }
    if (!keeps_query) {
        kube_add_edit(target, "query", "Delete", "*", NULL);
    }
    return add_query(source, query + (*query == '?'), target) ? target : NULL;
}

json_t *nginx_redirect(const struct source *source, const char *url, const char *status,
                       bool keeps_query)
{
    struct kube *kube = source->kube;
    keeps_query = keeps_query && !cut_suffix(kube, &url, "?");
    keeps_query |= cut_own_query(kube, &url);
    /* With the origin in front, no request can turn a path into another host. */
    bool is_path = *url == '/' || kube_is_listed("$[1-9]* $uri* $request_uri*", url, "");
    url =
        nginx_expand(source, NULL,
                     kube_printf(kube, "%s%s", is_path ? "$scheme://$http_host" : "", url), AS_URL);
    return url == NULL || *url == '\0'
               ? NULL
               : kube_keep(kube, json_pack("{ss ss so*}", "url", url, "status", status, "keepQuery",
                                           keeps_query ? json_true() : NULL));
}

static void read_redirect(struct source *source, const char *name, const char *status)
{
    const json_t *value = kube_annotation(source, name);
    if (value == NULL) {
        return;
    }
    const json_t *code = kube_annotation(source, kube_printf(source->kube, "%s-code", name));
    if (among(text_of(code), "301 302 303 307 308")) {
        status = text_of(code);
    } else if (code != NULL) {
        kube_report(source, KUBE_NOTE, code, "%s-code is ignored, and the status is %s", name,
                    status);
    }
    json_t *redirect = nginx_redirect(source, text_of(value), status, false);
    if (redirect == NULL) {
        kube_report(source, KUBE_BLOCK, value, "%s: this URL cannot be translated", name);
    }
    kube_set(source->policy, "route.redirect", json_incref(redirect));
}

static void read_rewrite_target(struct source *source)
{
    const json_t *value = kube_annotation(source, NGINX "rewrite-target");
    if (value == NULL) {
        return;
    }
    const char *text = text_of(value);
    bool is_absolute = draft_is_listed(text, "http://* https://* $scheme://*");
    json_t *target =
        is_absolute ? nginx_redirect(source, text, "302", true) : nginx_target(source, text);
    if (target == NULL) {
        kube_report(source, KUBE_BLOCK, value,
                    "rewrite-target: its variables, escapes or fragment cannot be translated");
    }
    kube_set_text(source->policy, "target", text);
    kube_set(source->policy, is_absolute ? "targetRedirect" : "targetRewrite", json_incref(target));
}

/* ---- responses ---- */

/* nginx compares the start of the value, or searches for an expression that starts with ~. */
static void add_replacement(struct source *source, const json_t *at, const char *field,
                            const char *from, const char *to)
{
    struct kube *kube = source->kube;
    bool is_domain = text_is(field, "cookieDomain");
    const char *match = NULL;
    if (*from == '~') {
        match = nginx_search_pattern(kube, from + 1 + (from[1] == '*'), from[1] == '*', false);
        to = nginx_expand(source, NULL, to, AS_PATH);
    } else if ((from = nginx_expand(source, NULL, from, AS_CONSTANT)) != NULL &&
               (to = nginx_expand(source, NULL, to, AS_CONSTANT)) != NULL) {
        match = kube_printf(kube, "\\Q%s\\E%s", from + (is_domain && *from == '.'),
                            is_domain ? "" : "(.*)");
        to = is_domain ? to : kube_printf(kube, "%s$1", to);
    }
    if (match == NULL || to == NULL) {
        kube_report(source, KUBE_ERROR, at, "the rule \"%s\" is left out because of its %s",
                    text_of(at), from != NULL && to != NULL ? "expression" : "variables");
        return;
    }
    kube_append(source->policy, kube_printf(kube, "route.rewrite.%s", field),
                json_pack("{ss ss}", "match", match, "replace", to));
}

static void read_cookie_rule(struct source *source, const char *name, const char *field)
{
    const json_t *value = kube_annotation(source, name);
    const json_t *words = kube_words(source->kube, text_of(value), " \t\r\n\"");
    const char *to = text_of(json_array_get(words, 1));
    if (json_array_size(words) == 2) {
        /* A cookie without a Domain belongs to the requested host. */
        add_replacement(source, value, field, text_of(json_array_get(words, 0)),
                        nginx_is_own_host(to) ? "" : to);
    } else if (value != NULL && !text_is(text_of(value), "off")) {
        kube_report(source, KUBE_NOTE, value, "%s is ignored: expected FROM and TO", name);
    }
}

static void read_location_rule(struct source *source)
{
    const char *from =
        text_or(text_of(kube_annotation(source, NGINX "proxy-redirect-from")), "off");
    const json_t *value = kube_annotation(source, NGINX "proxy-redirect-to");
    const char *to = text_or(text_of(value), "off");
    /* "default" would match only the name of ingress-nginx's own upstream. */
    if (text_is(from, "off") || text_is(from, "default") || text_is(to, "off")) {
        return;
    }
    const char *host = after(to, "$scheme://") != NULL ? strstr(to, "//") + 2 : "";
    const char *path = strchr(host, '/');
    if (path != NULL && nginx_is_own_host(kube_prefix(source->kube, host, path - host))) {
        to = path;
    }
    add_replacement(source, value, "location", from, to);
}

void nginx_read_rewrites(struct source *source)
{
    read_redirect(source, NGINX "permanent-redirect", "301");
    read_redirect(source, NGINX "temporal-redirect", "302");
    read_rewrite_target(source);
    read_cookie_rule(source, NGINX "proxy-cookie-domain", "cookieDomain");
    read_cookie_rule(source, NGINX "proxy-cookie-path", "cookiePath");
    read_location_rule(source);
    const json_t *vhost = kube_annotation(source, NGINX "upstream-vhost");
    if (vhost == NULL || nginx_is_own_host(text_of(vhost))) {
        return;
    }
    if (nginx_expand(source, NULL, text_of(vhost), AS_CONSTANT) == NULL) {
        kube_report(source, KUBE_BLOCK, vhost,
                    "upstream-vhost: its variables cannot be translated");
    }
    kube_set_text(source->policy, "vhost", text_of(vhost));
}

/* ---- one path ---- */

static void remove_groups(json_t *object, const char *key, uint32_t count)
{
    if (value_at(object, key) == NULL) {
        return;
    }
    char *text = mem_strdup(text_at(object, key));
    size_t len = 0;
    for (const char *at = text; *at != '\0'; at++) {
        if (*at == '$' && isdigit((unsigned char)at[1]) && (uint32_t)(at[1] - '0') > count) {
            at++;
        } else {
            text[len++] = *at;
        }
    }
    kube_set(object, key, json_stringn(text, len));
    mem_free(text);
}

/* In nginx, a group that the path does not have is empty. */
void nginx_remove_absent_groups(json_t *spec)
{
    if (value_at(spec, "rewrite") == NULL && value_at(spec, "redirect") == NULL) {
        return;
    }
    const json_t *paths = value_at(spec, "match.paths");
    const char *pattern =
        text_or(text_at(json_array_get(paths, json_array_size(paths) - 1), "match"),
                text_at_is(spec, "pathType", "Regex") ? text_at(spec, "path") : NULL);
    struct regex *regex = pattern != NULL ? regex_new(pattern, false, NULL) : NULL;
    uint32_t count = regex != NULL ? regex_group_count(regex) : 0;
    regex_free(regex);
    remove_groups(spec, "redirect.url", count);
    remove_groups(spec, "rewrite.replacePath", count);
    KUBE_EACH(edit, value_at(spec, "rewrite.query"))
    {
        remove_groups(edit, "value", count);
    }
}

void ingress_trim_local(json_t *spec)
{
    if (!ingress_is_local(spec)) {
        return;
    }
    kube_remove(spec, "to rewrite mirrors fallback interceptErrors errorBackend sticky retries "
                      "dropUnusualHeaders upgrades cache bufferChunkedRequests");
    (void)json_object_del(value_at(spec, "headers"), "request");
    if (json_array_size(value_at(spec, "headers.response")) == 0) {
        (void)json_object_del(spec, "headers");
    }
}

void nginx_apply_rewrites(const struct source *source, const json_t *backend, bool has_target,
                          json_t *spec)
{
    const json_t *policy = source->policy;
    if (has_target && !ingress_is_local(spec)) {
        kube_set(spec, "redirect", json_deep_copy(value_at(policy, "targetRedirect")));
    }
    if (has_target && json_object_size(value_at(policy, "targetRewrite")) > 0) {
        (void)json_object_update_new(kube_child(spec, "rewrite"),
                                     json_deep_copy(value_at(policy, "targetRewrite")));
    }
    kube_set_text(
        spec, "rewrite.host",
        text_or(nginx_expand(source, backend, text_at(policy, "vhost"), AS_CONSTANT), ""));
    ingress_trim_local(spec);
    nginx_remove_absent_groups(spec);
}
