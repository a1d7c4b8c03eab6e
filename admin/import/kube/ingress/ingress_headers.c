/*
 * The headers that ingress-nginx sets: those of its template, and those that ConfigMaps and
 * snippets add. The latter wait in "edits" until the Service of a path is known.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "proto/validate/checks.h"

/* The node writes X-Forwarded-Host and -Port itself, and removes Proxy. */
static const struct {
    const char *action, *name, *value;
} template_headers[] = {
    {NULL, "X-Real-IP", "%{client.address}"},
    {"SetIfAbsent", "X-Request-ID", "%{request.id}"},
    {NULL, "X-Forwarded-For", "%{client.address}"},
    {NULL, "X-Forwarded-Proto", "%{scheme}"},
    {NULL, "X-Forwarded-Scheme", "%{scheme}"},
    {NULL, "X-Scheme", "%{scheme}"},
    {NULL, "X-Original-Forwarded-For", "%{request.header.x-forwarded-for}"},
    {NULL, "X-Original-Forwarded-Host", "%{request.header.x-forwarded-host}"},
    {"Delete", "Forwarded", NULL},
};

void nginx_add_template_headers(const struct source *source, json_t *route)
{
    bool trusts = nginx_setting_is_on(source, "use-forwarded-headers", false);
    bool appends = trusts && nginx_setting_is_on(source, "compute-full-forwarded-for", false);
    bool generates = nginx_setting_is_on(source, "generate-request-id", true);
    kube_set_text(route, "forwarded", appends ? "Append" : trusts ? "IfNone" : "Replace");
    for (size_t i = 0; i < ARRAY_LEN(template_headers); i++) {
        const char *name = template_headers[i].name;
        if (!(appends && text_is(name, "X-Forwarded-For")) &&
            (generates || !text_is(name, "X-Request-ID"))) {
            kube_add_edit(route, "headers.request", template_headers[i].action, name,
                          template_headers[i].value);
        }
    }
    if (nginx_setting_is_on(source, "proxy-add-original-uri-header", false)) {
        kube_add_edit(route, "headers.request", NULL, "X-Original-URI", "%{request.target}");
    }
}

json_t *nginx_hsts(const char *seconds, bool subdomains, bool preload)
{
    const uint64_t largest = 3650ULL * 86400;
    uint64_t count = 0;
    char text[DURATION_TEXT_MAX];
    size_t digits = strspn(seconds, "0123456789");
    if (digits == 0) {
        return NULL;
    }
    count = u64_parse(seconds, digits, &count) ? count : largest;
    return json_pack("{ss sb so*}", "maxAge", duration_format(MIN(count, largest) * 1000, text),
                     "includeSubdomains", subdomains, "preload", preload ? json_true() : NULL);
}

/* These request headers repeat what the route does anyway. */
static const char default_headers[] =
    "Upgrade=$http_upgrade Connection Host=$host Host=$http_host Proxy= X-Request-ID=$req_id "
    "X-Forwarded-For=$proxy_add_x_forwarded_for";

bool nginx_add_edit(const struct source *source, json_t *policy, struct nginx_edit edit)
{
    if (edit.in_request && kube_is_listed(default_headers, edit.name, edit.value)) {
        return true;
    }
    json_t *hsts = !edit.in_request && strcasecmp(edit.name, "Strict-Transport-Security") == 0
                       ? kube_parse_hsts(edit.value)
                       : NULL;
    if (hsts != NULL) {
        kube_set(policy, "route.hsts", hsts);
        return true;
    }
    if (!edit.is_literal && !text_is(edit.value, "$req_id") &&
        nginx_expand(source, NULL, edit.value, AS_HEADER) == NULL) {
        return false;
    }
    kube_append(policy, "edits",
                json_pack("{ss ss ss sb sb sb}", "list", edit.in_request ? "request" : "response",
                          "name", edit.name, "value", edit.value, "adds", edit.adds, "always",
                          edit.always, "literal", edit.is_literal));
    return true;
}

void nginx_remove_edits(json_t *list, const char *name)
{
    for (size_t i = json_array_size(list); i-- > 0;) {
        if (strcasecmp(text_at(json_array_get(list, i), "name"), name) == 0) {
            (void)json_array_remove(list, i);
        }
    }
}

static void put_edit(json_t *spec, const json_t *edit, const char *action, const char *value)
{
    /* Without always, add_header applies to these statuses, also in a redirect of nginx's own. */
    bool is_limited =
        json_is_true(value_at(edit, "adds")) && !json_is_true(value_at(edit, "always"));
    bool always = is_limited || json_is_true(value_at(edit, "always"));
    kube_append(kube_child(spec, "headers"), text_at(edit, "list"),
                json_pack("{ss ss ss* so* so*}", "action", action, "name", text_at(edit, "name"),
                          "value", value, "always", always ? json_true() : NULL, "statuses",
                          is_limited ? kube_split("200-201 204 206 301-304 307-308", " ") : NULL));
}

static void apply_edit(const struct source *source, const json_t *backend, const json_t *edit,
                       json_t *spec)
{
    const char *list = text_at(edit, "list");
    const char *value = text_at(edit, "value");
    bool adds = json_is_true(value_at(edit, "adds"));
    if (!adds) {
        nginx_remove_edits(value_at(value_at(spec, "headers"), list), text_at(edit, "name"));
    }
    if (*value == '\0') {
        if (!adds) {
            put_edit(spec, edit, "Delete", NULL);
        }
    } else if (json_is_true(value_at(edit, "literal"))) {
        kube_add_header(spec, list, "Set", text_at(edit, "name"), value);
    } else if (text_is(value, "$req_id")) {
        put_edit(spec, edit, "Set", "%{request.header.x-request-id}");
        put_edit(spec, edit, "SetIfAbsent", "%{request.id}");
    } else {
        put_edit(spec, edit, adds ? "Add" : "Set", nginx_expand(source, backend, value, AS_HEADER));
    }
}

/* A block with an add_header of its own inherits none. */
static bool has_addition(const json_t *block)
{
    KUBE_EACH(edit, value_at(block, "edits"))
    {
        if (json_is_true(value_at(edit, "adds"))) {
            return true;
        }
    }
    return false;
}

/* `expires` is the Cache-Control that the directive gives, or "" for off. */
static void apply_expires(const struct source *source, const json_t *expires, json_t *spec)
{
    struct kube *kube = source->kube;
    if (*text_of(expires) != '\0') {
        put_edit(spec, kube_constant(kube, "{list: response, name: Cache-Control, adds: true}"),
                 "Set", text_of(expires));
        put_edit(spec, kube_constant(kube, "{list: response, name: Expires, adds: true}"), "Delete",
                 NULL);
    }
}

/* An `if` that only edits response headers. */
static void apply_conditional_edits(const struct source *source, const json_t *backend,
                                    const json_t *block, json_t *spec)
{
    json_t *own = kube_keep(source->kube, json_object());
    apply_expires(source, value_at(block, "expires"), own);
    KUBE_EACH(edit, value_at(block, "edits"))
    {
        apply_edit(source, backend, edit, own);
    }
    KUBE_EACH(edit, value_at(own, "headers.response"))
    {
        kube_set(edit, "when", json_incref(value_at(block, "match")));
        kube_append(spec, "headers.response", json_incref(edit));
    }
}

void nginx_apply_edits(const struct source *source, const json_t *backend, const json_t *server,
                       json_t *spec)
{
    const json_t *expires = value_at(source->policy, "expires");
    expires = expires != NULL ? expires : value_at(server, "expires");
    apply_expires(source, expires != NULL ? expires : value_at(source->settings, "expires"), spec);
    KUBE_EACH(edit, value_at(source->settings, "edits"))
    {
        apply_edit(source, backend, edit, spec);
    }
    bool adds = has_addition(source->policy);
    KUBE_EACH(edit, value_at(server, "edits"))
    {
        if (!adds || !json_is_true(value_at(edit, "adds"))) {
            apply_edit(source, backend, edit, spec);
        }
    }
    KUBE_EACH(edit, value_at(source->policy, "edits"))
    {
        apply_edit(source, backend, edit, spec);
    }
    KUBE_EACH(edit, value_at(source->policy, "conditionalEdits"))
    {
        apply_conditional_edits(source, backend, edit, spec);
    }
}

void nginx_apply_rule_edits(const struct source *source, const json_t *rule, json_t *spec)
{
    bool adds = has_addition(rule);
    json_t *inherited = value_at(spec, "headers.response");
    for (size_t i = json_array_size(inherited); adds && i-- > 0;) {
        if (text_at_is(json_array_get(inherited, i), "action", "Add")) {
            (void)json_array_remove(inherited, i);
        }
    }
    apply_expires(source, value_at(rule, "expires"), spec);
    KUBE_EACH(edit, value_at(rule, "edits"))
    {
        apply_edit(source, NULL, edit, spec);
    }
    kube_set(spec, "hsts", json_incref(value_at(rule, "route.hsts")));
}

/* ---- ConfigMaps of headers ---- */

bool nginx_is_header_map(const json_t *map)
{
    json_t *data = value_at(map, "data");
    size_t bytes = 0;
    KUBE_EACH_MEMBER(name, value, data)
    {
        const char *text = text_of(value);
        const char *line_end = text + strcspn(text, "\n");
        if (strpbrk(name, "._") != NULL || line_end[strspn(line_end, "\n")] != '\0') {
            return false;
        }
        bytes += strlen(name) + strlen(text);
    }
    return json_object_size(data) <= HEADER_ACTIONS_MAX && bytes <= HEADER_VALUE_MAX;
}

json_t *nginx_header_map(struct source *source, const char *key, const json_t *value,
                         enum kube_outcome outcome)
{
    struct kube *kube = source->kube;
    const char *own = kube_printf(kube, "%s/", source->namespace_);
    const char *name = text_of(value);
    name = strchr(name, '/') != NULL ? name : kube_printf(kube, "%s%s", own, name);
    if (kube->live && text_is(source->kind, "Ingress") && after(name, own) == NULL) {
        kube_report(source, outcome, value, "%s must be in the namespace of the Ingress", key);
        return NULL;
    }
    const json_t *map = kube_object(kube, kube_printf(kube, "ConfigMap/%s", name));
    if (value_at(map, "metadata") == NULL || !nginx_is_header_map(map)) {
        kube_report(source, outcome, value,
                    "%s: ConfigMap %s is missing, or is not a list of up to %d headers and 16 KiB "
                    "without . or _ in their names",
                    key, name, HEADER_ACTIONS_MAX);
        return NULL;
    }
    json_t *headers = kube_keep(kube, json_object());
    KUBE_EACH_MEMBER(header, text, value_at(map, "data"))
    {
        put(headers, header, json_string(kube_trim(kube, text_of(text))));
    }
    return headers;
}

void nginx_add_custom_headers(struct source *source)
{
    const json_t *at = kube_annotation(source, NGINX "custom-headers");
    json_t *headers =
        at != NULL ? nginx_header_map(source, "custom-headers", at, KUBE_BLOCK) : NULL;
    const char *allowed = nginx_setting(source, "global-allowed-response-headers");
    const json_t *names = kube_list(source->kube, allowed);
    KUBE_EACH_MEMBER(name, value, headers)
    {
        struct nginx_edit edit = {.name = name, .value = text_of(value), .always = true};
        edit.is_literal = strchr(edit.value, '$') != NULL;
        if (*allowed != '\0' && !kube_contains(names, name)) {
            kube_report(source, KUBE_BLOCK, at,
                        "custom-headers: %s is not in global-allowed-response-headers", name);
        } else if (!nginx_add_edit(source, source->policy, edit)) {
            kube_report(source, KUBE_ERROR, at, "custom-headers: %s cannot be changed", name);
        }
    }
}
