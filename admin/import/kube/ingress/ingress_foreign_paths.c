/*
 * How Ingress controllers other than ingress-nginx match and order paths.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/regex.h"

enum {
    ALB_RULES_MAX = 200, /* Ingresses of a host, and paths of an Ingress */
    TRAEFIK_PREFIX_EXTRA = sizeof("PathPrefix") - sizeof("Path"),
};

static void set_path(json_t *spec, const char *type, const char *text)
{
    bool is_root = text_is(text, "/") && text_is(type, "StringPrefix");
    kube_set_text(spec, "path", text);
    kube_set_text(spec, "pathType", is_root ? "Prefix" : type);
}

/* Returns false unless the only wildcard is a final asterisk. A path without one is exact. */
static bool set_simple_pattern(struct kube *kube, const char *text, json_t *spec)
{
    size_t len = strcspn(text, "*?");
    set_path(spec, text[len] == '\0' ? "Exact" : "StringPrefix",
             text_or(kube_prefix(kube, text, len), "/"));
    return text[len] == '\0' || text_is(text + len, "*");
}

static void set_alb_pattern(struct kube *kube, const char *text, json_t *spec)
{
    if (set_simple_pattern(kube, text, spec)) {
        return;
    }
    const char *regex = "";
    while (*text != '\0' && strlen(regex) <= REGEX_BYTES_MAX) {
        size_t len = strcspn(text, "*?");
        regex = kube_printf(kube, "%s\\Q%.*s\\E%s", regex, (int)len, text,
                            text[len] == '*'   ? ".*"
                            : text[len] == '?' ? "."
                                               : "");
        text += len + (text[len] != '\0');
    }
    set_path(spec, "Regex", regex);
}

/* Orders Ingresses, then their rules, and puts a rule's patterns last and in the order written. */
static void set_written_priority(struct source *source, const json_t *path, bool is_pattern,
                                 json_t *spec)
{
    const struct kube *kube = source->kube;
    const json_t *rules = ingress_rules(source);
    size_t start = 0;
    size_t position = 0;
    KUBE_EACH(rule, rules)
    {
        const json_t *paths = value_at(rule, "http.paths");
        if (kube->source_count > ALB_RULES_MAX || start + json_array_size(paths) > ALB_RULES_MAX) {
            kube_report(source, KUBE_BLOCK, path, "a host of %s can have %d rules",
                        kube_controller_name(source), ALB_RULES_MAX);
            return;
        }
        KUBE_EACH(other, paths)
        {
            if (other == path) {
                position = start + (is_pattern ? other_at + 1 : 0);
            }
        }
        start += json_array_size(paths) + 1;
    }
    size_t rank = kube->source_count - (size_t)(source - kube->sources);
    kube_set(spec, "priority", json_integer((json_int_t)(rank * (ALB_RULES_MAX + 1) - position)));
}

/* Two controllers share the name. That of HAProxy Technologies drops a path's final slash. */
static bool drops_final_slash(struct source *source)
{
    struct kube *kube = source->kube;
    const json_t *class_ = kube_find(kube, "IngressClass", "", ingress_effective_class(source));
    return source->controller == CONTROLLER_HAPROXY &&
           !kube_is_listed("haproxy-ingress.*", text_at(class_, "spec.controller"), "") &&
           strstr(kube_dump(kube, value_at(source->object, "metadata.annotations")),
                  "\"haproxy-ingress.github.io/") == NULL;
}

/* Kong matches an expression at the start of the path, and strips what it has matched. */
static bool set_kong_regex(struct source *source, const char *text, json_t *spec)
{
    struct regex *regex = regex_new(text, false, NULL);
    uint32_t groups = regex != NULL ? regex_group_count(regex) : UINT32_MAX;
    regex_free(regex);
    set_path(spec, "Regex", kube_printf(source->kube, "(?>%s)/?(.*)", text));
    if (groups < 9 && value_at(source->policy, "newPrefix") != NULL) {
        kube_set(spec, "rewrite.replacePath", json_sprintf("/$%u", groups + 1));
    }
    return groups < 9;
}

/* Returns false if the controller's meaning of an ImplementationSpecific path is not known. */
static bool set_specific_path(struct source *source, const char *text, json_t *spec)
{
    struct kube *kube = source->kube;
    switch ((int)source->controller) { /* most controllers take the default */
    case CONTROLLER_ALB:
        set_alb_pattern(kube, text_or(text, "/*"), spec);
        return strchr(text, '\\') == NULL;
    case CONTROLLER_GCE:
        return set_simple_pattern(kube, text_or(text, "/*"), spec);
    case CONTROLLER_AZURE:
        return set_simple_pattern(kube, strlen(text) > 1 ? text : "/*", spec);
    case CONTROLLER_ISTIO:
        if (kube_is_listed("*[./]\\*", text, "")) {
            set_path(spec, "StringPrefix", text_or(kube_prefix(kube, text, strlen(text) - 2), "/"));
            return true;
        }
        return set_simple_pattern(kube, text_or(text, "/*"), spec) && strchr(text, '*') == NULL;
    default:
        if (source->controller == CONTROLLER_KONG && after(text, "/~") != NULL) {
            return set_kong_regex(source, text + 2, spec);
        }
        if (kube_is_listed("?*/", text, "") && drops_final_slash(source)) {
            text = kube_prefix(kube, text, strlen(text) - 1);
        }
        set_path(spec, "StringPrefix", text_or(text, "/"));
        return strpbrk(text, EXPRESSION_SPECIAL) == NULL &&
               (source->controller != CONTROLLER_CONTOUR || strchr(text, '%') == NULL);
    }
}

/* A denial of all paths would also hit the other namespaces of a live host. */
static void set_unknown_path(const struct source *source, const char *text, json_t *spec)
{
    struct kube *kube = source->kube;
    if (kube->live) {
        const char *literal = kube_prefix(kube, text, strcspn(text, EXPRESSION_SPECIAL));
        set_path(spec, "StringPrefix", kube_escape_path(kube, literal));
    } else {
        set_path(spec, "Regex", ".*");
        kube_set(spec, "priority", json_integer(KUBE_PRIORITY_MAX));
    }
}

bool ingress_add_foreign_path(struct source *source, const json_t *host, const json_t *path,
                              json_t *spec)
{
    enum kube_controller controller = source->controller;
    const char *text = text_at(path, "path");
    const char *type = text_or(text_at(path, "pathType"), "ImplementationSpecific");
    bool is_specific = keyword_matches(type, "ImplementationSpecific");
    bool ignores_segments = controller == CONTROLLER_TRAEFIK ||
                            controller == CONTROLLER_NGINX_INC || controller == CONTROLLER_AZURE;
    bool known = true;
    if (controller == CONTROLLER_OPENSHIFT) {
        kube_set_text(spec, "pathType", "Prefix");
        openshift_add_path(source->kube, text_or(text, "/"), spec);
        kube_set_text(spec, "pathType", text_is(type, "Exact") ? type : "");
        return true;
    }
    if (controller == CONTROLLER_AZURE && text_is(type, "Exact") &&
        kube_is_listed("/*\\*", text, "")) {
        text = kube_prefix(source->kube, text, strlen(text) - 1);
    }
    if (is_specific || (controller == CONTROLLER_AZURE && strchr(text, '*') != NULL)) {
        known = set_specific_path(source, text, spec);
    } else {
        set_path(spec, ignores_segments && text_is(type, "Prefix") ? "StringPrefix" : type,
                 text_or(text, "/"));
        known = strpbrk(text, "*?{(") == NULL;
    }
    if (!known) {
        kube_report(source, KUBE_BLOCK, path, "path %s with type %s cannot be translated for %s",
                    text, type, kube_controller_name(source));
        set_unknown_path(source, text, spec);
        return false;
    }
    const char *own_type = text_at(spec, "pathType");
    const char *prefix = text_at(source->policy, "newPrefix");
    if (!text_is(own_type, "Regex") && !(text_is(prefix, "/") && strlen(text) <= 1)) {
        kube_set_text(spec,
                      text_is(own_type, "Exact") ? "rewrite.replacePath" : "rewrite.replacePrefix",
                      prefix);
    }
    ingress_strip_prefix(source, path, spec);
    /* On a live host, a priority would also override the paths of other tenants and dialects. */
    if (path == NULL || source->kube->live ||
        (json_object_size(value_at(host, "ranks")) == 1 && source->kube->source_count == 1)) {
        return true;
    }
    if (controller == CONTROLLER_ALB) {
        set_written_priority(source, path, is_specific, spec);
    } else if (controller == CONTROLLER_AZURE && strlen(text_at(spec, "path")) > 1) {
        set_written_priority(source, path, true, spec); /* the root is its default */
    } else if (controller == CONTROLLER_KONG && value_at(spec, "match.methods") != NULL) {
        kube_set(spec, "priority", json_integer(1)); /* more conditions win over a longer path */
    } else if (controller == CONTROLLER_TRAEFIK) {
        /* Traefik prefers the router whose rule is the longer text. */
        json_int_t extra = text_is(own_type, "Exact") ? 0 : TRAEFIK_PREFIX_EXTRA;
        kube_set(spec, "priority", json_integer((json_int_t)strlen(text) + extra));
    }
    return true;
}

bool ingress_has_default_backend(const struct source *source, const char *host)
{
    if (source->controller == CONTROLLER_OPENSHIFT) {
        return !text_is(host, "*");
    }
    enum kube_controller without = text_is(host, "*") ? CONTROLLER_NGINX_INC : CONTROLLER_CONTOUR;
    return source->controller != without && source->controller != CONTROLLER_ISTIO;
}
