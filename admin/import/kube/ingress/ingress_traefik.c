/*
 * The Middlewares of Traefik that an Ingress names. ingress_foreign.c describes the policy, which
 * also gets "stripPrefixes".
 */
#include "admin/import/kube/ingress/ingress.h"

#include "proto/validate/validate.h"

#define MIDDLEWARES "traefik.ingress.kubernetes.io/router.middlewares"

static bool is_true(const json_t *config, const char *key)
{
    return text_at_is(config, key, "true");
}

static bool read_redirect(struct source *source, UNUSED const char *namespace_, json_t *config)
{
    kube_set_text(source->policy, "redirects", "always");
    kube_set_text(source->policy, "redirectStatus", is_true(config, "permanent") ? "308" : "307");
    return text_at_is(config, "scheme", "https") &&
           text_is(text_or(text_at(config, "port"), "443"), "443");
}

static bool read_addresses(struct source *source, UNUSED const char *namespace_, json_t *config)
{
    bool is_first = value_at(source->policy, "route.allowFrom") == NULL;
    kube_set(source->policy, "route.allowFrom", json_incref(value_at(config, "sourceRange")));
    return is_first && json_array_size(value_at(config, "sourceRange")) > 0;
}

/* The Secret must have one key, with an htpasswd file. */
static bool read_basic(struct source *source, const char *namespace_, json_t *config)
{
    struct kube *kube = source->kube;
    const json_t *secret = kube_find(kube, "Secret", namespace_, text_at(config, "secret"));
    json_t *keys = kube_keep(kube, json_object());
    (void)json_object_update(keys, value_at(secret, "data"));
    (void)json_object_update(keys, value_at(secret, "stringData"));
    const char *users =
        json_object_size(keys) == 1
            ? kube_secret_value(kube, secret, json_object_iter_key(json_object_iter(keys)))
            : "";
    json_t *basic = json_pack("{ss sb}", "realm", text_or(text_at(config, "realm"), "traefik"),
                              "keepAuthorization", !is_true(config, "removeHeader"));
    kube_set_text(basic, "users", users);
    kube_set_text(basic, "userHeader", text_at(config, "headerField"));
    kube_set(source->policy, "route.auth.basic", basic);
    return *users != '\0';
}

static bool read_strip(struct source *source, UNUSED const char *namespace_, json_t *config)
{
    kube_set(source->policy, "stripPrefixes", json_incref(value_at(config, "prefixes")));
    return json_array_size(value_at(config, "prefixes")) > 0;
}

static bool add_headers(json_t *route, const char *direction, json_t *headers)
{
    bool valid = headers == NULL || json_is_object(headers);
    KUBE_EACH_MEMBER(name, value, headers)
    {
        const char *text = text_or(text_of(value), NULL);
        kube_add_header(route, direction, text != NULL ? "Set" : "Delete", name, text);
        valid &= json_is_string(value);
    }
    return valid;
}

static bool read_headers(struct source *source, UNUSED const char *namespace_, json_t *config)
{
    json_t *route = value_at(source->policy, "route");
    return add_headers(route, "request", value_at(config, "customRequestHeaders")) &&
           add_headers(route, "response", value_at(config, "customResponseHeaders"));
}

static bool read_compress(struct source *source, UNUSED const char *namespace_,
                          UNUSED json_t *config)
{
    kube_set(source->policy, "route.compression.enabled", json_true());
    return true;
}

/* Traefik keeps one set of buckets for each path of an Ingress, as Skein does for each Route. */
static bool read_rate_limit(struct source *source, UNUSED const char *namespace_, json_t *config)
{
    uint64_t average = 0;
    uint64_t burst = 0;
    uint64_t seconds = 0;
    if (!count_parse(text_or(text_at(config, "average"), "0"), &average) ||
        !count_parse(text_or(text_at(config, "burst"), "1"), &burst) ||
        MAX(average, burst) > INT32_MAX) {
        return false;
    }
    if (average == 0) {
        return true;
    }
    const char *period = text_or(text_at(config, "period"), "1");
    json_t *limit =
        json_pack("{sI sI so}", "requests", (json_int_t)average, "burst",
                  (json_int_t)MAX(burst, 1U), "window",
                  count_parse(period, &seconds) ? json_sprintf("%ss", seconds != 0 ? period : "1")
                                                : json_string(period));
    kube_set(source->policy, "route.rateLimit", limit);
    const json_t *criterion = value_at(config, "sourceCriterion");
    const char *header = text_at(criterion, "requestHeaderName");
    if (*header != '\0') {
        kube_set_text(limit, "key", "Header");
        kube_set_text(limit, "header", header);
    } else if (is_true(criterion, "requestHost")) {
        kube_set_text(limit, "key", "Route");
    }
    bool is_known = *header != '\0' || value_at(criterion, "requestHost") != NULL;
    return json_object_size(criterion) == (size_t)is_known;
}

static const struct middleware {
    const char *type, *options;
    bool (*read)(struct source *source, const char *namespace_, json_t *config);
} middlewares[] = {
    {"redirectScheme", "scheme permanent port", read_redirect},
    {"ipAllowList", "sourceRange", read_addresses},
    {"ipWhiteList", "sourceRange", read_addresses},
    {"basicAuth", "secret realm removeHeader headerField", read_basic},
    {"stripPrefix", "prefixes forceSlash", read_strip},
    {"headers", "customRequestHeaders customResponseHeaders", read_headers},
    {"rateLimit", "average period burst sourceCriterion", read_rate_limit},
    {"compress", "", read_compress},
};

/* seen has the types that the Ingress already uses. */
static bool read_middleware(struct source *source, const struct source *object, json_t *seen)
{
    const json_t *spec = value_at(object->object, "spec");
    for (size_t i = 0; i < ARRAY_LEN(middlewares); i++) {
        const struct middleware *known = &middlewares[i];
        json_t *config = value_at(spec, known->type);
        if (!json_is_object(config)) {
            continue;
        }
        bool valid = json_object_size(spec) == 1 && value_at(seen, known->type) == NULL;
        kube_set(seen, known->type, json_true());
        KUBE_EACH_MEMBER(option, value, config)
        {
            valid &= among(option, known->options);
        }
        return valid && known->read(source, object->namespace_, config);
    }
    return false;
}

/* Returns the id of the only Middleware that NAMESPACE-NAME@kubernetescrd can mean, or NULL. */
static const char *find_middleware(const struct source *source, const char *reference)
{
    struct kube *kube = source->kube;
    const char *end = strchrnul(reference, '@');
    const char *found = NULL;
    size_t count = 0;
    /* The namespace a must not be able to supply a-b-c to the namespace a-b. */
    const char *own = after(reference, kube_printf(kube, "%s-", source->namespace_));
    for (const char *at = reference; at < end && end - reference <= 2L * NAME_LONG_MAX_BYTES;
         at++) {
        if (*at != '-' || (kube->live && own != NULL && at + 1 != own)) {
            continue;
        }
        const char *id = kube_printf(kube, "Middleware/%.*s/%.*s", (int)(at - reference), reference,
                                     (int)(end - at - 1), at + 1);
        if (kube_object(kube, id) != NULL) {
            found = id;
            count++;
        }
    }
    return count == 1 && text_is(end, "@kubernetescrd") ? found : NULL;
}

void ingress_read_middlewares(struct source *source)
{
    struct kube *kube = source->kube;
    const json_t *value = kube_annotation(source, MIDDLEWARES);
    const json_t *names = kube_list(kube, text_of(value));
    json_t *seen = kube_keep(kube, json_object());
    KUBE_EACH(name, names)
    {
        const char *id = find_middleware(source, text_of(name));
        if (id == NULL) {
            kube_report(source, KUBE_BLOCK, value, MIDDLEWARES ": %s %s", text_of(name),
                        kube->live ? "is missing or ambiguous" : "is not in the input");
            continue;
        }
        struct source object = kube_source(kube, id);
        if (!kube->live) {
            (void)kube_publish(kube, "users of %s", id);
        }
        if (kube->live && !text_is(object.namespace_, source->namespace_) &&
            (value_at(object.object, "spec.headers") != NULL ||
             value_at(object.object, "spec.basicAuth") != NULL)) {
            kube_report(source, KUBE_BLOCK, value,
                        MIDDLEWARES ": %s may hold credentials, so it must be in this namespace",
                        text_of(name));
        } else if (!read_middleware(source, &object, seen)) {
            kube_report(source, KUBE_BLOCK, value,
                        MIDDLEWARES ": %s has a type, option or Secret that cannot be translated, "
                                    "or repeats a type",
                        text_of(name));
        }
    }
}

/* An entry point or an object of another kind may use a Middleware that no Ingress names. */
void ingress_middleware_task(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    if (!kube->live && graph_count(kube->graph, kube_printf(kube, "users of %s", id)) == 0) {
        kube_report(&source, KUBE_ERROR, NULL,
                    "this kind is translated only for the Ingresses that name it, and none does; "
                    "if no entry point uses it, remove it from the input");
    }
}

/* The first prefix that matches a request applies, so all requests of the path must agree on it. */
void ingress_strip_prefix(struct source *source, const json_t *path, json_t *spec)
{
    const char *text = text_at(spec, "path");
    bool is_exact = text_at_is(spec, "pathType", "Exact");
    KUBE_EACH(item, value_at(source->policy, "stripPrefixes"))
    {
        const char *prefix = text_of(item);
        size_t len = strlen(prefix);
        if (strncmp(text, prefix, is_exact ? len : MIN(len, strlen(text))) != 0) {
            continue;
        }
        if (len == 0 || len > strlen(text) || !text_is(text_or(text + len, "/"), "/")) {
            kube_report(source, KUBE_BLOCK, path,
                        "stripPrefix %s cannot be translated, because it is not the path %s",
                        prefix, text);
            return;
        }
        kube_set_text(spec, is_exact ? "rewrite.replacePath" : "rewrite.replacePrefix", "/");
        kube_add_header(spec, "request", "Set", "X-Forwarded-Prefix", prefix);
        return;
    }
}
