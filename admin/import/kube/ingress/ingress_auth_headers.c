/*
 * The headers that ingress-nginx sends to an auth service, and the snippets that use its response.
 */
#include "admin/import/kube/ingress/ingress.h"

#include <stdio.h>
#include <strings.h>

/* ---- the subrequest ---- */

/* The node sends these itself, with the host and path that it has routed the request by. */
static const char built_in[] =
    "Connection= Content-Length= X-Forwarded-For=%{client.address} X-Forwarded-Host=%{host} "
    "X-Forwarded-Host=%{request.header.host} X-Forwarded-Method=%{method} "
    "X-Forwarded-Proto=%{scheme} X-Forwarded-Uri=%{request.target} X-Original-Method=%{method} "
    "X-Original-URL=%{scheme}://%{host}%{request.target} X-Real-IP=%{client.address} "
    "X-Original-URL=%{scheme}://%{request.header.host}%{request.target}";

static bool set_host(json_t *forward, const char *value)
{
    if (text_is(value, "%{host}") || text_is(value, "%{request.header.host}")) {
        (void)json_object_del(forward, "host");
        return true;
    }
    kube_set_text(forward, "host", value);
    return *value != '\0' && strchr(value, '%') == NULL;
}

/* Does what proxy_set_header does. Returns false if the value cannot be translated. */
static bool set_header(struct source *source, json_t *forward, const char *name, const char *text)
{
    if ((strcasecmp(name, "X-Forwarded-For") == 0 && text_is(text, "$proxy_add_x_forwarded_for")) ||
        (strcasecmp(name, "X-Request-ID") == 0 && text_is(text, "$req_id"))) {
        return true;
    }
    const char *value = nginx_expand(source, NULL, text, AS_HEADER);
    if (value == NULL || kube_is_listed(built_in, name, value)) {
        return value != NULL;
    }
    if (strcasecmp(name, "Host") == 0) {
        return set_host(forward, value);
    }
    nginx_remove_edits(value_at(forward, "requestHeaders"), name);
    kube_add_edit(forward, "requestHeaders", *value == '\0' ? "Delete" : NULL, name,
                  text_or(value, NULL));
    return true;
}

static void add_config_map(struct source *source, json_t *forward)
{
    const json_t *at = ingress_subrequest_annotation(source, NGINX "auth-proxy-set-headers");
    json_t *data =
        at != NULL ? nginx_header_map(source, "auth-proxy-set-headers", at, KUBE_BLOCK) : NULL;
    KUBE_EACH_MEMBER(name, value, data)
    {
        if (!set_header(source, forward, name, text_of(value))) {
            kube_report(source, KUBE_BLOCK, at,
                        "auth-proxy-set-headers: the value of %s cannot be translated", name);
        }
    }
}

static void add_snippet(struct source *source, json_t *forward)
{
    const json_t *snippet = ingress_subrequest_annotation(source, NGINX "auth-snippet");
    if (snippet == NULL) {
        return;
    }
    struct draft draft;
    draft_init(&draft, 0);
    const struct nginx_directive *all =
        nginx_parse_annotation(source, &draft, "auth-snippet", snippet);
    for (size_t i = 0; all != NULL && i < all->children.count && !source->blocked; i++) {
        const struct nginx_directive *line = all->children.items[i];
        if (line->words.count != 3 || line->has_block ||
            !text_is(nginx_word(line, 0), "proxy_set_header") ||
            !set_header(source, forward, nginx_word(line, 1), nginx_word(line, 2))) {
            kube_report(source, KUBE_BLOCK, snippet, "auth-snippet: \"%s %s\" cannot be translated",
                        nginx_word(line, 0), nginx_word(line, 1));
        }
    }
    draft_release(&draft);
}

void ingress_add_auth_headers(struct source *source, json_t *forward)
{
    static const char *const headers[][2] = {{"X-Sent-From", "nginx-ingress-controller"},
                                             {"X-Original-URI", "$request_uri"},
                                             {"X-Scheme", "$scheme"}};
    kube_add_edit(forward, "requestHeaders", "SetIfAbsent", "X-Request-ID", "%{request.id}");
    for (size_t i = 0; i < ARRAY_LEN(headers); i++) {
        (void)set_header(source, forward, headers[i][0], headers[i][1]);
    }
    const json_t *redirect = ingress_subrequest_annotation(source, NGINX "auth-request-redirect");
    if (!set_header(source, forward, "X-Auth-Request-Redirect",
                    text_or(text_of(redirect), "$request_uri"))) {
        kube_report(source, KUBE_BLOCK, redirect,
                    "auth-request-redirect: its variables cannot be translated");
    }
    add_config_map(source, forward);
    add_snippet(source, forward);
}

/* ---- the response ---- */

#define LUA_NAME "%*[a-zA-Z0-9_]"

/* Skips the Lua block with which oauth2-proxy's manual relays the second part of a large cookie.
 * The node relays every cookie of the service. */
static const char *skip_cookie_block(const char *text)
{
    char start[1024]; /* sscanf measures its whole input */
    int len = 0;
    (void)snprintf(start, sizeof(start), "%.*s", (int)sizeof(start) - 1, text);
    (void)sscanf(start,
                 " access_by_lua_block { if ngx.var." LUA_NAME " ~= \"\" then "
                 "ngx.header[\"Set-Cookie\"] = \"%*[-a-zA-Z0-9_.]=\" .. ngx.var." LUA_NAME
                 " .. ngx.var.auth_cookie:match(\"(; .*)\") end }%n",
                 &len);
    return text + len;
}

/* Records in `headers` the template of the response header that a variable holds. */
static bool take_variable(struct kube *kube, const struct nginx_directive *line, json_t *headers)
{
    const char *value = text_or(after(nginx_word(line, 2), "$upstream_"), "");
    const char *header = nginx_header_of(kube, value);
    if (line->words.count != 3 || !text_is(nginx_word(line, 0), "auth_request_set") ||
        nginx_word(line, 1)[0] != '$' || (header == NULL && after(value, "cookie_") == NULL)) {
        return false;
    }
    const char *name = kube_lower(kube, nginx_word(line, 1) + 1);
    put(headers, name, header != NULL ? json_sprintf("%%{auth.header.%s}", header) : json_null());
    return true;
}

static bool take_header(struct source *source, const struct nginx_directive *line,
                        const json_t *headers, json_t *route)
{
    bool to_client = text_is(nginx_word(line, 0), "add_header");
    if (line->words.count != 3 ||
        (!to_client && !text_is(nginx_word(line, 0), "proxy_set_header"))) {
        return false;
    }
    const char *value =
        text_or(nginx_expand_with(source, NULL, headers, nginx_word(line, 2), AS_HEADER), "");
    if (to_client && strcasecmp(nginx_word(line, 1), "Set-Cookie") == 0 &&
        text_is(value, "%{auth.header.set-cookie}")) {
        return true;
    }
    if (strstr(value, "%{auth.") == NULL) {
        return false;
    }
    kube_add_edit(route, to_client ? "headers.response" : "headers.request",
                  to_client ? "Add" : "Set", nginx_word(line, 1), value);
    return true;
}

/* auth-url must stay unread here: it denies the Ingress if it is not translated later. */
static bool has_auth_url(const struct source *source)
{
    return kube_annotation_of(source->object, NGINX "auth-url") != NULL ||
           json_object_get(source->inherited, NGINX "auth-url") != NULL;
}

const char *ingress_without_cookie_block(struct source *source, const char *snippet)
{
    const char *block = has_auth_url(source) ? strstr(snippet, "access_by_lua_block") : NULL;
    const char *before = block;
    while (before != NULL && before > snippet && strchr(" \t", before[-1]) != NULL) {
        before--;
    }
    if (block == NULL || (before > snippet && strchr(";\n", before[-1]) == NULL)) {
        return snippet;
    }
    return kube_printf(source->kube, "%.*s%s", (int)(block - snippet), snippet,
                       skip_cookie_block(block));
}

bool ingress_take_auth_directive(struct source *source, const struct nginx_directive *line,
                                 json_t *policy)
{
    if (!has_auth_url(source) || line->has_block) {
        return false;
    }
    json_t *headers = kube_child(policy, "authVariables");
    kube_set_text(headers, "auth_cookie", "%{auth.header.set-cookie}");
    return take_variable(source->kube, line, headers) ||
           take_header(source, line, headers, kube_child(policy, "route"));
}
