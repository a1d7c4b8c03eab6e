/*
 * Chooses the certificate of an Ingress's host, and decides on the redirect to HTTPS and on HSTS.
 *
 * An Ingress with spec.tls publishes "secret" to each of its hosts: the name of the Secret for that
 * host, or "" for the default certificate. "uncovered" says that no entry is for the host.
 */
#include "admin/import/kube/ingress/ingress.h"

static void set_first(json_t *positions, const char *name, size_t position)
{
    if (json_object_get(positions, name) == NULL) {
        put(positions, name, json_integer((json_int_t)position));
    }
}

/* {"listed": {host: position in spec.tls}}, with "*" for an entry that lists none. A new reference.
 */
json_t *ingress_index_tls(const struct source *source)
{
    json_t *index = json_pack("{s{}}", "listed");
    KUBE_EACH(entry, value_at(source->object, "spec.tls"))
    {
        if (json_array_size(value_at(entry, "hosts")) == 0) {
            set_first(value_at(index, "listed"), "*", entry_at);
        }
        KUBE_EACH(name, value_at(entry, "hosts"))
        {
            set_first(value_at(index, "listed"), kube_lower(source->kube, text_of(name)), entry_at);
        }
    }
    return index;
}

/* The same by the names in the certificates. They are read only when a host is not listed. */
static const json_t *covered_hosts(struct source *source, const json_t *index)
{
    struct kube *kube = source->kube;
    if (value_at(index, "covered") != NULL) {
        return value_at(index, "covered");
    }
    json_t *covered = kube_child(unconst(index), "covered");
    KUBE_EACH(entry, value_at(source->object, "spec.tls"))
    {
        const json_t *names = kube_secret_names(
            kube, kube_find(kube, "Secret", source->namespace_, text_at(entry, "secretName")));
        KUBE_EACH(name, names)
        {
            set_first(covered, text_of(name), entry_at);
        }
    }
    return covered;
}

static const json_t *earlier(const json_t *left, const json_t *right)
{
    return right == NULL || (left != NULL && json_integer_value(left) < json_integer_value(right))
               ? left
               : right;
}

void ingress_add_secrets(struct source *source, const json_t *index, const char *name, json_t *fact)
{
    struct kube *kube = source->kube;
    const json_t *entries = value_at(source->object, "spec.tls");
    if (json_array_size(entries) == 0) {
        return;
    }
    name = kube_lower(kube, name);
    const char *wildcard = kube_printf(kube, "*%s", strchrnul(name, '.'));
    const json_t *listed = value_at(index, "listed");
    const json_t *position = json_object_get(listed, name);
    if (position == NULL && !text_is(name, "*")) {
        const json_t *covered = covered_hosts(source, index);
        position = earlier(json_object_get(covered, name), json_object_get(covered, wildcard));
    }
    /* These entries cannot serve the host, but the report should name their Secrets. */
    position = position != NULL ? position : json_object_get(listed, wildcard);
    position = position != NULL ? position : json_object_get(listed, "*");
    const json_t *entry =
        position != NULL ? json_array_get(entries, (size_t)json_integer_value(position)) : NULL;
    kube_set(fact, "secret", json_string(text_at(entry, "secretName")));
    kube_set(fact, "uncovered", entry == NULL && !text_is(name, "*") ? json_true() : NULL);
}

static bool has_default_secret(const struct kube *kube)
{
    return *text_or(kube->options.default_secret, "") != '\0';
}

/* The name of the Certificate that the Ingress has for the host, or "". */
static const char *own_certificate(struct source *source, const json_t *host)
{
    struct kube *kube = source->kube;
    const char *secret = text_at(source->fact, "secret");
    const char *name = text_at(host, "name");
    if (value_at(source->fact, "uncovered") != NULL) {
        kube_report_as(source, "InvalidCertificateRef", KUBE_NOTE,
                       value_at(source->object, "spec.tls"),
                       "no Secret of spec.tls covers host %s; as in ingress-nginx, plain HTTP is "
                       "still redirected unless ssl-redirect is false",
                       name);
    }
    if (*secret == '\0' || (text_is(name, "*") && has_default_secret(kube))) {
        return "";
    }
    const json_t *names =
        kube_secret_names(kube, kube_find(kube, "Secret", source->namespace_, secret));
    if (names != NULL && !text_is(name, "*") && !kube_names_cover(kube, names, name)) {
        kube_report_as(source, "InvalidCertificateRef", KUBE_NOTE,
                       value_at(source->object, "spec.tls"),
                       "Secret %s is not served for host %s, which its certificate does not cover",
                       secret, name);
        return "";
    }
    return kube_secret_certificate(source, kube_home(source, host), source->namespace_, secret);
}

/* spec.tls applies to all hosts of the rules, and to an alias only if it has a Secret for that. */
static bool has_tls_section(const struct source *source)
{
    const json_t *fact = source->fact;
    return value_at(fact, "secret") != NULL && !ingress_is_on(source, "canary") &&
           (value_at(fact, "rules") != NULL || value_at(fact, "uncovered") == NULL);
}

/* The oldest usable Secret serves the host. Other namespaces count only if the owner has no TLS. */
static void choose_certificate(struct kube *kube, json_t *host, bool of_owner)
{
    for (size_t i = 0; i < kube->source_count; i++) {
        struct source *source = &kube->sources[i];
        if (!text_is(source->kind, "Ingress") || !ingress_is_on(source, "hasTls") ||
            text_is(source->namespace_, text_at(host, "namespace")) != of_owner) {
            continue;
        }
        json_t *tenant = kube_tenant(source, host);
        bool is_decided = value_at(host, "certificate") != NULL ||
                          (!of_owner && kube->live && value_at(host, "hasTls") != NULL);
        if (*text_at(tenant, "tls") == '\0') {
            const char *name = is_decided ? "" : own_certificate(source, host);
            kube_set(tenant, "tls", json_string(name));
            kube_set_text(host, "certificate", name);
        }
        kube_set(host, "hasTls", of_owner ? json_true() : NULL);
    }
}

void ingress_survey_tls(struct source *source, json_t *host)
{
    kube_set(source->policy, "hasTls", has_tls_section(source) ? json_true() : NULL);
    ingress_survey_mtls(source, host);
}

void ingress_settle_tls(struct source *source, json_t *host)
{
    if (value_at(host, "certificateChosen") == NULL) {
        kube_set(host, "certificateChosen", json_true());
        choose_certificate(source->kube, host, true);
        choose_certificate(source->kube, host, false);
    }
    ingress_apply_mtls(source, host);
}

/*
 * A host without spec.tls still serves HTTPS, with the default certificate. ingress-nginx sends
 * HSTS there too, which browsers ignore unless the operator has provided that certificate.
 */
void ingress_add_tls(const struct source *source, json_t *host, json_t *spec)
{
    const json_t *certificate = value_at(kube_tenant(source, host), "tls");
    bool has_tls = certificate != NULL || value_at(host, "hasTls") != NULL;
    json_t *client_auth = value_at(host, "clientAuth");
    bool redirects =
        ingress_is_on(source, "force-ssl-redirect") ||
        text_at_is(client_auth, "policy", "Required") ||
        (has_tls && ingress_is_on(source, "ssl-redirect") && !text_at_is(host, "name", "*"));
    kube_set_text(spec, "tls.termination", "Edge");
    kube_set_text(spec, "tls.insecure", redirects ? "Redirect" : "Allow");
    kube_set_text(spec, "tls.certificate", text_of(certificate));
    kube_set(spec, "tls.clientAuth", json_incref(client_auth));
    if (has_tls || has_default_secret(source->kube)) {
        kube_set(spec, "hsts", json_pack("{ss sb}", "maxAge", "365d", "includeSubdomains", 1));
    }
}
