/*
 * Finds the ConfigMap of ingress-nginx, and gives its settings to each Ingress.
 *
 * Each ConfigMap that looks like one of ingress-nginx publishes to NGINX_CONFIG_KEY. That task
 * chooses among them and publishes the settings to "nginx settings", which the hosts read. Only
 * cluster-wide objects and flags choose the namespace, so a tenant's ConfigMap is never used.
 */
#include "admin/import/kube/ingress/ingress.h"

#include <fnmatch.h>

#define STANDARD "ingress-nginx" /* its usual namespace, Helm release and label */
#define GLOBAL   "global-"

static const char *metadata_text(const json_t *object, const char *map, const char *key)
{
    return text_of(json_object_get(value_at(value_at(object, "metadata"), map), key));
}

static bool is_candidate(const char *name, const json_t *map)
{
    bool found =
        text_is(metadata_text(map, "labels", "app.kubernetes.io/name"), STANDARD) ||
        draft_is_listed(
            name, "*ingress-nginx* *nginx-ingress* nginx-configuration tcp-services udp-services");
    return (found && fnmatch("*-headers", name, 0) != 0) || nginx_has_access_rule(map);
}

static bool searches(const struct kube *kube)
{
    const struct kube_options *options = &kube->options;
    return !kube->live || (options->nginx_class && options->config_map == NULL) ||
           options->class_count > (options->nginx_class ? 1U : 0U);
}

bool nginx_needs_config_map(struct kube *kube, const json_t *map)
{
    const char *name = text_at(map, "metadata.name");
    const char *reference = kube_printf(kube, "%s/%s", text_at(map, "metadata.namespace"), name);
    return text_is(reference, text_or(kube->options.config_map, "")) ||
           nginx_is_stream_map(kube, reference) || (searches(kube) && is_candidate(name, map)) ||
           nginx_is_header_map(map);
}

void nginx_config_map_task(struct kube *kube, const char *id)
{
    if (searches(kube) && !nginx_is_stream_map(kube, strchr(id, '/') + 1) &&
        is_candidate(strrchr(id, '/') + 1, kube_object(kube, id))) {
        (void)graph_publish(kube->graph, NGINX_CONFIG_KEY);
    }
}

/* Returns the id of the ConfigMap that an IngressClass was installed with, or NULL. */
static const char *find_installed(struct kube *kube, json_t *candidates, const char *class_name)
{
    const json_t *class_ = kube_find(kube, "IngressClass", "", class_name);
    const char *folder = kube_printf(
        kube, "ConfigMap/%s/",
        text_or(metadata_text(class_, "annotations", "meta.helm.sh/release-namespace"), STANDARD));
    const char *release =
        text_or(metadata_text(class_, "annotations", "meta.helm.sh/release-name"),
                text_or(metadata_text(class_, "labels", "app.kubernetes.io/instance"), STANDARD));
    const char *names[] = {kube_printf(kube, "%s%s-controller", release,
                                       strstr(release, STANDARD) != NULL ? "" : "-" STANDARD),
                           NULL, /* any name, with the labels of the release */
                           STANDARD "-controller", "nginx-configuration"};
    /* The usual names belong to the class nginx. */
    for (size_t i = 0; i < (text_is(class_name, "nginx") ? ARRAY_LEN(names) : 2); i++) {
        const char *pattern = kube_printf(kube, "%s%s", folder, text_or(names[i], "*-controller"));
        KUBE_EACH_MEMBER(id, fact, candidates)
        {
            if (fnmatch(pattern, id, 0) == 0 &&
                (names[i] != NULL ||
                 text_is(release, metadata_text(kube_object(kube, id), "labels",
                                                "app.kubernetes.io/instance")))) {
                return id;
            }
        }
    }
    return NULL;
}

static const char *reference_of(const char *id)
{
    return strchr(id, '/') + 1;
}

static bool in_same_namespace(const char *id, const char *other)
{
    return strncmp(id, other, (size_t)(strrchr(id, '/') + 1 - id)) == 0;
}

/* An import reads every candidate, unless its input has a standard installation. */
static void read_for_import(struct kube *kube, json_t *candidates, json_t *settings)
{
    const char *installed = find_installed(kube, candidates, "nginx");
    KUBE_EACH_MEMBER(id, fact, candidates)
    {
        struct source map = kube_source(kube, id);
        if (installed == NULL || in_same_namespace(installed, map.id)) {
            nginx_read_settings(&map, settings);
        } else {
            kube_report(&map, nginx_has_access_rule(map.object) ? KUBE_ERROR : KUBE_NOTE, NULL,
                        "left out, because the ConfigMap of ingress-nginx is %s; import each "
                        "controller's objects separately",
                        reference_of(installed));
        }
    }
}

/* Returns the first few of the unused ConfigMaps that have settings, for the log. */
static const char *report_unused(struct kube *kube, json_t *candidates, const json_t *used)
{
    enum { LIST_BYTES_MAX = 300 };
    const char *list = "";
    KUBE_EACH_MEMBER(id, fact, candidates)
    {
        struct source map = kube_source(kube, id);
        if (json_object_get(used, map.id) != NULL || !nginx_has_settings(map.object)) {
            continue;
        }
        const char *key = json_object_iter_key(json_object_iter(value_at(map.object, "data")));
        kube_report_as(&map, "NotUsed", KUBE_NOTE, NULL,
                       "these settings do not apply; if ingress-nginx reads this ConfigMap, run "
                       "skein-kube with %s %s",
                       draft_number(key) < 0
                           ? "--configmap"
                           : "--tcp-services-configmap or --udp-services-configmap",
                       reference_of(map.id));
        if (strlen(list) < LIST_BYTES_MAX) {
            list = kube_printf(kube, "%s %s", list, reference_of(map.id));
        }
    }
    return list;
}

static void log_choice(struct kube *kube, const char *used, const char *unused, const char *problem)
{
    const char *text =
        kube_printf(kube, "%s%s%s%s%s%s",
                    used != NULL ? "Ingresses use the ConfigMap "
                                 : "found no ConfigMap of ingress-nginx; name it with --configmap",
                    used != NULL ? reference_of(used) : "", *unused != '\0' ? "; not used:" : "",
                    unused, *problem != '\0' ? "; Ingresses are denied: " : "", problem);
    struct graph_memo *memo = graph_memo(kube->graph, NGINX_CONFIG_KEY);
    uint64_t hash = kube_hash(kube_keep(kube, json_pack("[s]", text)));
    if (hash != memo->problems && kube->sink->log != NULL) {
        kube->sink->log(kube->sink->arg, used == NULL || *unused != '\0' || *problem != '\0', text);
    }
    memo->problems = hash;
}

static void read_for_controller(struct kube *kube, json_t *candidates, json_t *used,
                                json_t *settings)
{
    const char *named = kube->options.config_map;
    const char *id = named != NULL ? kube_printf(kube, "ConfigMap/%s", named)
                                   : find_installed(kube, candidates, "nginx");
    /* The memo's flag says that the last ConfigMap that was found had an access rule. */
    struct graph_memo *memo = graph_memo(kube->graph, NGINX_CONFIG_KEY);
    if (id != NULL && kube_object(kube, id) != NULL) {
        struct source map = kube_source(kube, id);
        nginx_read_settings(&map, settings);
        memo->served = nginx_has_access_rule(map.object);
    } else if (named != NULL) {
        kube_set(settings, "problem",
                 json_sprintf("ConfigMap %s of --configmap is missing or unreadable", named));
    } else if (memo->served) {
        kube_set_text(settings, "problem",
                      "the ConfigMap of ingress-nginx had access rules and is gone; restore it, or "
                      "restart skein-kube to serve without them");
    }
    kube_set(settings, "onlyClassNginx", named == NULL ? json_true() : NULL);
    (void)kube_child(used, text_or(id, ""));
    log_choice(kube, id, report_unused(kube, candidates, used), text_at(settings, "problem"));
}

/* A further class of --ingress-class had a controller of its own, and so its own ConfigMap. */
static void read_for_class(struct kube *kube, json_t *candidates, const char *name, json_t *used)
{
    const json_t *class_ = kube_find(kube, "IngressClass", "", name);
    const char *named = metadata_text(class_, "annotations", "skein.dev/configmap");
    if (*named == '\0' &&
        (*metadata_text(class_, "annotations", "meta.helm.sh/release-name") == '\0' ||
         strstr(text_at(class_, "spec.controller"), "nginx") == NULL)) {
        return;
    }
    const char *id = *named != '\0' ? kube_printf(kube, "ConfigMap/%s", named)
                                    : find_installed(kube, candidates, name);
    json_t *settings = kube_publish(kube, NGINX_SETTINGS_KEY " %s", name);
    if (id == NULL || json_object_get(candidates, id) == NULL) {
        kube_set(settings, "problem",
                 json_sprintf("the ConfigMap of IngressClass %s is missing; name it in the class's "
                              "annotation skein.dev/configmap, and give it the label "
                              "app.kubernetes.io/name: " STANDARD,
                              name));
        return;
    }
    struct source map = kube_source(kube, id);
    nginx_read_settings(&map, settings);
    (void)kube_child(used, id);
}

static bool has_settings(const struct kube *kube)
{
    return searches(kube) || kube->options.config_map != NULL;
}

void nginx_config_task(struct kube *kube, const char *key)
{
    if (!has_settings(kube)) {
        return;
    }
    json_t *candidates = graph_facts(kube->graph, key);
    if (!kube->live) {
        read_for_import(kube, candidates, graph_publish(kube->graph, NGINX_SETTINGS_KEY));
        return;
    }
    json_t *used = kube_keep(kube, json_object());
    for (size_t i = 0; i < kube->options.class_count; i++) {
        if (!text_is(kube->options.classes[i], "nginx")) {
            read_for_class(kube, candidates, kube->options.classes[i], used);
        }
    }
    if (kube->options.nginx_class || kube->options.config_map != NULL) {
        read_for_controller(kube, candidates, used, graph_publish(kube->graph, NGINX_SETTINGS_KEY));
    } else {
        (void)report_unused(kube, candidates, used);
    }
    nginx_publish_proxies(kube);
    (void)graph_publish(kube->graph, NGINX_SETTINGS_KEY);
}

/* ---- the settings of one Ingress ---- */

const char *ingress_class_name(const struct source *source)
{
    return text_or(kube_annotation_text(source, "kubernetes.io/ingress.class"),
                   text_at(source->object, "spec.ingressClassName"));
}

const char *nginx_setting(const struct source *source, const char *key)
{
    return text_of(json_object_get(value_at(source->settings, "values"), key));
}

bool nginx_setting_is_on(const struct source *source, const char *key, bool fallback)
{
    bool flag = fallback;
    return bool_parse(nginx_setting(source, key), &flag) ? flag : fallback;
}

static bool uses_global_auth(struct source *ingress, const json_t *defaults)
{
    /* An Ingress that has only HTTP-01 tokens on the host has neither fact. */
    bool has_paths =
        value_at(ingress->fact, "isReal") != NULL || value_at(ingress->fact, "aliasRules") != NULL;
    return kube_flag(ingress, NGINX "enable-global-auth", true) && has_paths &&
           json_object_get(defaults, GLOBAL "auth-url") != NULL &&
           kube_annotation(ingress, NGINX "auth-url") == NULL && !ingress_passes_tls(ingress) &&
           !kube_flag(ingress, NGINX "canary", false);
}

static json_t *inherited_annotations(struct source *ingress, json_t *defaults)
{
    json_t *inherited = kube_keep(ingress->kube, json_object());
    bool global_auth = uses_global_auth(ingress, defaults);
    KUBE_EACH_MEMBER(key, value, defaults)
    {
        bool is_auth = after(key, GLOBAL) != NULL;
        const char *name =
            kube_printf(ingress->kube, NGINX "%s", key + (is_auth ? strlen(GLOBAL) : 0));
        if (is_auth ? global_auth : *kube_annotation_text(ingress, name) == '\0') {
            (void)json_object_set(inherited, name, value);
        }
        if (is_auth && global_auth) { /* an auth-* annotation that nothing reads denies */
            (void)json_object_set(ingress->unread, name, value);
        }
    }
    return inherited;
}

/* Without a known class, these annotations of the old prefix count like those of the new one. */
static void inherit_old_prefix(struct source *source)
{
    static const char *const keys[] = {"ssl-redirect", "force-ssl-redirect", "proxy-body-size",
                                       "whitelist-source-range"};
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        const char *name = kube_printf(source->kube, NGINX "%s", keys[i]);
        json_t *value = kube_annotation(source, name + strlen("nginx."));
        if (value != NULL && *kube_annotation_text(source, name) == '\0') {
            (void)json_object_set(source->inherited, name, value);
        }
    }
}

static json_t *find_settings(struct source *source)
{
    struct kube *kube = source->kube;
    json_t *settings = has_settings(kube) ? graph_any_fact(kube->graph, NGINX_SETTINGS_KEY) : NULL;
    if (value_at(settings, "onlyClassNginx") != NULL &&
        !text_is(text_or(ingress_class_name(source), "nginx"), "nginx")) {
        settings = NULL;
    }
    if (kube->options.class_count > 0) {
        const char *key =
            kube_printf(kube, NGINX_SETTINGS_KEY " %s", ingress_effective_class(source));
        json_t *own = graph_any_fact(kube->graph, key);
        settings = own != NULL ? own : settings;
    }
    return settings;
}

bool nginx_config_applies(struct source *source)
{
    const json_t *settings = find_settings(source);
    return json_object_size(settings) > (value_at(settings, "onlyClassNginx") != NULL ? 1U : 0U);
}

void nginx_inherit(struct source *source)
{
    struct kube *kube = source->kube;
    json_t *settings = find_settings(source);
    if (source->unread == NULL) {
        source->unread = kube_keep(kube, json_object());
    }
    source->settings = settings;
    source->inherited = inherited_annotations(source, value_at(settings, "defaults"));
    if (!kube->live && !source->is_controller_known) {
        inherit_old_prefix(source);
    }
    if (value_at(settings, "problem") != NULL && kube->live) {
        kube_report(source, KUBE_BLOCK, NULL, "%s", text_at(settings, "problem"));
    }
    source->blocked |= value_at(settings, "problem") != NULL;
}
