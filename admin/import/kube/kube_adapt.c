/*
 * Adapts what Kubernetes and the original routers accept to the stricter schema of Skein.
 *
 * A value is rewritten where Skein has another spelling for it. It is left out, with a report, only
 * if that cannot let further clients or requests through. Anything else stays invalid, and
 * kube_emit_route then denies the route.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "admin/import/fields.h"
#include "node/base/url.h"
#include "proto/validate/checks.h"

enum { ITEMS_TRIED_MAX = 128 }; /* twice the longest list that a Route accepts */

/* A Route works without these fields, or without some of their items. */
static const char optional_fields[] =
    "forwarded mirrors sticky.cookie sticky.path sticky.sameSite sticky.secure rewrite.location "
    "rewrite.cookiePath rewrite.cookieDomain cors.exposeHeaders cors.allowMethods "
    "cors.allowHeaders cors.allowOrigins";

json_t *kube_networks(const char *text, bool skips_invalid)
{
    json_t *words = kube_split(text, ", \t\r\n");
    json_t *networks = json_array();
    KUBE_EACH(word, words)
    {
        struct cidr network;
        struct err_info err = {0};
        if (cidr_parse_masked(text_of(word), &network, &err) == RC_OK) {
            (void)json_array_append_new(networks,
                                        network_json(&network, strchr(text_of(word), '/') != NULL));
        } else if (!skips_invalid) {
            (void)json_array_append(networks, word);
        }
    }
    json_decref(words);
    if (json_array_size(networks) == 0) { /* an empty list would allow every client */
        (void)json_array_append_new(networks, json_string(text));
    }
    return networks;
}

const char *kube_escape_path(struct kube *kube, const char *text)
{
    char path[PATH_MAX_BYTES + 4] = "/";
    size_t len = 1;
    for (text += *text == '/'; *text != '\0' && len <= PATH_MAX_BYTES; text++) {
        if (url_is_unreserved((unsigned char)*text) || strchr("/!$&'()*+,;=:@", *text) != NULL ||
            url_escape_value(text, strnlen(text, 3)) >= 0) {
            path[len++] = *text;
        } else {
            url_write_escape(*text, path + len);
            len += 3;
        }
    }
    return kube_prefix(kube, path, len); /* validation refuses one that was cut */
}

const char *kube_trim(struct kube *kube, const char *text)
{
    return draft_trim(unconst(kube_printf(kube, "%s", text)), " \t\r\n\v\f");
}

json_t *kube_parse_hsts(const char *value)
{
    const char *age = strcasestr(value, "max-age");
    age = age != NULL ? age + strlen("max-age") : "";
    return nginx_hsts(age + strspn(age, " =\""), strcasestr(value, "includeSubDomains") != NULL,
                      strcasestr(value, "preload") != NULL);
}

/* ---- headers ---- */

static bool is_editable(const char *name, bool in_request)
{
    struct faults faults;
    faults_init(&faults);
    check_header_name(&faults, "name", name);
    bool editable = !faults_any(&faults);
    faults_deinit(&faults);
    return editable || strcasecmp(name, in_request ? "Cookie" : "Set-Cookie") == 0;
}

/* Skein's CORS writes all Access-Control headers. An edit may narrow the allowed origins. */
static void adapt_cors_edit(struct source *source, const json_t *edit, json_t *spec)
{
    const char *value = text_at(edit, "value");
    if (strcasecmp(text_at(edit, "name"), "Access-Control-Allow-Origin") != 0 ||
        text_at_is(edit, "action", "Add") || value_at(edit, "when") != NULL) {
        kube_report(source, KUBE_CHANGED, NULL,
                    "the edit of %s is left out, because the CORS settings write that header",
                    text_at(edit, "name"));
        return;
    }
    bool echoes = text_is(value, "%{request.header.origin}");
    kube_set(spec, "cors.allowOrigins", json_pack("[s]", echoes ? "**" : value));
    kube_set(spec, "cors.allowCredentials", text_is(value, "*") ? json_false() : NULL);
}

/* Returns whether the edit stays in its list. owner is the spec, or one of its targets. */
static bool adapt_edit(struct source *source, json_t *edit, bool in_request, json_t *owner,
                       json_t *spec)
{
    const char *name = text_at(edit, "name");
    const char *value = kube_trim(source->kube, text_at(edit, "value"));
    bool is_hsts = !in_request && strcasecmp(name, "Strict-Transport-Security") == 0;
    if (!in_request && value_at(spec, "cors") != NULL &&
        kube_is_listed("Access-Control-*", name, "")) {
        adapt_cors_edit(source, edit, spec);
    } else if (is_editable(name, in_request)) {
        kube_set(edit, "value", value_at(edit, "value") != NULL ? json_string(value) : NULL);
        return true;
    } else if (in_request && strcasecmp(name, "Host") == 0 && *value != '\0') {
        kube_set_text(owner, "rewrite.host", value);
    } else if (in_request && strcasecmp(name, "Upgrade") == 0 && *value == '\0') {
        kube_set(spec, "upgrades", json_false());
    } else if (is_hsts && *value != '\0' && text_at_is(spec, "tls.termination", "Edge")) {
        kube_set(spec, "hsts", kube_parse_hsts(value));
    } else if (is_hsts && value_at(spec, "hsts") != NULL) { /* it replaces the endpoint's header */
        kube_remove(spec, value_at(edit, "always") != NULL ? "hsts" : "");
    } else {
        kube_report(source, KUBE_NOTE, NULL, "the edit of the header %s is left out: %s", name,
                    is_hsts ? "Skein can only set it, on routes with TLS or by Settings.hsts"
                            : "the name is invalid, or Skein controls that header");
    }
    return false;
}

static void adapt_headers(struct source *source, json_t *owner, json_t *spec)
{
    KUBE_EACH_MEMBER(direction, edits, value_at(owner, "headers"))
    {
        for (size_t i = 0; i < json_array_size(edits); i++) {
            if (!adapt_edit(source, json_array_get(edits, i), text_is(direction, "request"), owner,
                            spec)) {
                (void)json_array_remove(edits, i--);
            }
        }
    }
}

/* ---- optional fields ---- */

void kube_trim_origins(struct kube *kube, json_t *spec)
{
    KUBE_EACH(item, value_at(spec, "cors.allowOrigins"))
    {
        const char *origin = text_of(item);
        if (draft_is_listed(origin, "https://*:443 http://*:80")) {
            (void)json_string_set(item, kube_prefix(kube, origin, strrchr(origin, ':') - origin));
        }
    }
}

static bool accepts(const struct source *source, const char *field, json_t *value)
{
    KUBE_EACH(origin, text_is(field, "cors.allowOrigins") ? value : NULL)
    {
        if (!draft_is_listed(text_of(origin), "http* [*]*") &&
            !kube_nodes_support(source->kube, CAPABILITY_APP_ORIGINS)) {
            return false;
        }
    }
    json_t *trial = json_pack("{ss s[{ss}]}", "host", "*", "to", "backend", "trial");
    kube_set(trial, "cors.allowOrigins", after(field, "cors.") ? json_pack("[s]", "*") : NULL);
    kube_set(trial, field, json_incref(value));
    json_t *document = kube_keep(source->kube, import_object("Route", "default", "trial", trial));
    return kube_keep(source->kube, import_first_fault(document)) == NULL;
}

static void adapt_optional_field(struct source *source, const char *field, json_t *spec)
{
    json_t *value = value_at(spec, field);
    if (value == NULL || accepts(source, field, value)) {
        return;
    }
    json_t *kept = kube_keep(source->kube, json_array());
    json_t *refused = value;
    for (size_t i = 0; i < MIN(json_array_size(value), (size_t)ITEMS_TRIED_MAX); i++) {
        (void)json_array_append(kept, json_array_get(value, i));
        if (!accepts(source, field, kept)) {
            (void)json_array_remove(kept, json_array_size(kept) - 1);
            refused = json_array_get(value, i);
        }
    }
    kube_report(source, json_is_array(value) ? KUBE_CHANGED : KUBE_NOTE, NULL,
                "%s: Skein cannot use \"%.100s\", so it is left out", field,
                text_or(text_of(refused), kube_dump(source->kube, refused)));
    const char *dot = strchr(field, '.');
    if (json_array_size(kept) > 0) {
        kube_set(spec, field, json_incref(kept));
    } else if (after(field, "cors.allow") != NULL) {
        (void)json_object_del(spec, "cors"); /* an empty list would allow everything */
    } else {
        kube_remove(dot != NULL ? json_object_getn(spec, field, (size_t)(dot - field)) : spec,
                    dot != NULL ? dot + 1 : field);
    }
}

/* After an expression, Skein reads a dollar sign in the new path as the start of a group. */
static void escape_dollars(json_t *change, const struct source *source, const json_t *spec)
{
    if (text_at_is(spec, "pathType", "Regex") && !text_is(source->kind, "Ingress")) {
        struct draft draft;
        draft_init(&draft, 0);
        kube_set_text(change, "replacePath",
                      draft_escape(&draft, text_at(change, "replacePath"), "$"));
        draft_release(&draft);
    }
}

json_t *kube_adapt_route(struct source *source, const json_t *original)
{
    json_t *spec = kube_keep(source->kube, json_deep_copy(original));
    adapt_headers(source, spec, spec);
    KUBE_EACH(target, value_at(spec, "to"))
    {
        adapt_headers(source, target, spec);
        escape_dollars(value_at(target, "rewrite"), source, spec);
    }
    ingress_trim_local(spec);
    kube_trim_origins(source->kube, spec);
    escape_dollars(value_at(spec, value_at(spec, "redirect") != NULL ? "redirect" : "rewrite"),
                   source, spec);
    const json_t *fields = kube_words(source->kube, optional_fields, " ");
    for (size_t i = 0; i < json_array_size(fields); i++) {
        adapt_optional_field(source, text_of(json_array_get(fields, i)), spec);
    }
    if (json_object_size(value_at(spec, "rewrite")) == 0) {
        (void)json_object_del(spec, "rewrite");
    }
    return spec;
}
