/*
 * The paths that need no authentication and no TLS: those of HTTP-01 solvers, no-auth-locations and
 * no-tls-redirect-locations.
 */
#include "admin/import/kube/ingress/ingress.h"

#include <ctype.h>

#define ACME_FOLDER "/.well-known/acme-challenge"

bool ingress_is_challenge(const json_t *path)
{
    const char *token = text_or(after(text_at(path, "path"), ACME_FOLDER "/"), "");
    const char *end = token;
    while (isalnum((unsigned char)*end) || *end == '-' || *end == '_') {
        end++;
    }
    return end > token && *end == '\0';
}

/* As in ingress-nginx, the list is compared with the path of the Ingress, not of the request. */
static bool is_listed(const struct source *source, const char *key, const json_t *path)
{
    const char *text = text_at(path, "path");
    const json_t *list = json_object_get(value_at(source->settings, "values"), key);
    if (list == NULL) {
        return after(kube_printf(source->kube, "%s/", text), ACME_FOLDER "/") != NULL;
    }
    const json_t *prefixes = kube_list(source->kube, text_of(list));
    KUBE_EACH(prefix, prefixes)
    {
        if (after(text, text_of(prefix)) != NULL) {
            return true;
        }
    }
    return false;
}

static bool is_literal(const json_t *path)
{
    return strpbrk(text_at(path, "path"), EXPRESSION_SPECIAL) == NULL;
}

bool ingress_is_solver(const struct source *source, const json_t *path)
{
    const char *text = text_at(path, "path");
    return ingress_is_challenge(path) ||
           ((text_is(text, ACME_FOLDER) || text_is(text, ACME_FOLDER "/")) &&
            is_listed(source, "no-auth-locations", path));
}

void ingress_remove_auth(json_t *spec)
{
    static const char *const lists[] = {"headers.request", "headers.response"};
    (void)json_object_del(spec, "auth");
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        json_t *edits = value_at(spec, lists[i]);
        for (size_t j = json_array_size(edits); j-- > 0;) {
            json_t *edit = json_array_get(edits, j);
            if (strstr(text_at(edit, "value"), "%{auth.") != NULL) {
                kube_set_text(edit, "action", "Delete");
                (void)json_object_del(edit, "value");
            }
        }
    }
}

static void allow_plain_http(json_t *spec)
{
    kube_set_text(spec, "tls.insecure", "Allow");
    (void)json_object_del(value_at(spec, "tls"), "redirectStatus");
}

void ingress_open_solver(const struct source *source, json_t *host, json_t *spec)
{
    ingress_remove_auth(spec);
    kube_remove(spec, "redirect respond mirrors");
    allow_plain_http(spec);
    /* A CA uses plain HTTP. The TLS side of such a host stays as its other routes define it. */
    if (ingress_requires_certificate(spec) || value_at(host, "passesTls") != NULL ||
        value_at(kube_tenant(source, host), "passthrough") != NULL) {
        kube_remove(spec, "tls hsts");
    }
}

void ingress_apply_exemptions(struct source *source, const json_t *path, json_t *spec)
{
    if (is_listed(source, "no-tls-redirect-locations", path) &&
        !ingress_requires_certificate(spec)) {
        allow_plain_http(spec);
    }
    if (value_at(spec, "auth") == NULL || !is_listed(source, "no-auth-locations", path)) {
        return;
    }
    if (is_literal(path)) {
        ingress_remove_auth(spec);
    } else {
        kube_report(source, KUBE_CHANGED, path,
                    "path %s keeps its authentication: no-auth-locations exempts no expression",
                    text_at(path, "path"));
    }
}
