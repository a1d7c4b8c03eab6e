/*
 * Translates Ingresses as ingress-nginx serves them.
 *
 * All Ingresses of a host form one nginx server. The survey therefore records in the host's record
 * what one Ingress imposes on the others: "tls", "clientAuth", "regex", "blocked" and "canaries".
 * With "ordered", the Routes of the host get priorities that leave room for the rules of snippets.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/mem.h"
#include "node/base/url.h"

#include <stdlib.h>

#define BACKEND "{serviceName: x, servicePort: x, service: {name: x, port: {name: x, number: x}}}"

/* The priorities of the Routes that come before all paths of a host. */
enum {
    PRIORITY_REFUSAL = KUBE_PRIORITY_MAX,
    PRIORITY_EXACT = KUBE_PRIORITY_MAX - 1,
    PRIORITY_HOST_RULE = KUBE_PRIORITY_MAX - 2,
    PRIORITY_LOCATION = PRIORITY_HOST_RULE - INGRESS_HOST_RULES_MAX,
};

static const char shape[] =
    "{ingressClassName: x, backend: " BACKEND ", defaultBackend: " BACKEND ","
    " tls: [{hosts: [x], secretName: x}],"
    " rules: [{host: x, http: {paths: [{path: x, pathType: x, backend: " BACKEND "}]}}]}";

static const struct annotation_rule canary_rules[] = {
    {NGINX "canary-weight", AS_LIMIT, "weight"},
    {NGINX "canary-weight-total", AS_LIMIT, "total"},
    {NGINX "canary-by-header", AS_TEXT, "header"},
    {NGINX "canary-by-header-value", AS_TEXT, "value"},
    {NGINX "canary-by-header-pattern", AS_TEXT, "pattern"},
    {NGINX "canary-by-cookie", AS_TEXT, "cookie"},
    {0},
};

static bool is_rewritten(const struct source *source, const json_t *path)
{
    const char *target = text_at(source->policy, "target");
    bool has_path = path != NULL || value_at(source->policy, "targetRedirect") != NULL;
    return has_path && *target != '\0' && !text_is(target, ingress_path_text(path)) &&
           !ingress_is_solver(source, path);
}

/* With every controller, the rewrite-target / changes nothing on the path /. */
static void skip_idle_rewrites(struct source *source)
{
    static const char *const names[] = {"ingress.kubernetes.io/rewrite-target",
                                        "traefik.ingress.kubernetes.io/rewrite-target"};
    const json_t *paths = ingress_paths(source);
    for (size_t i = 0; i < json_array_size(paths); i++) {
        if (!text_is(ingress_path_text(json_array_get(paths, i)), "/")) {
            return;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (text_is(text_of(json_object_get(source->unread, names[i])), "/")) {
            (void)kube_annotation(source, names[i]);
        }
    }
}

static void check_services(struct source *source)
{
    json_t *backends = kube_keep(source->kube, json_array());
    const json_t *paths = ingress_paths(source);
    KUBE_EACH(path, paths)
    {
        (void)json_array_append(backends, value_at(path, "backend"));
    }
    (void)json_array_append(backends, unconst(ingress_default_backend(source)));
    KUBE_EACH(backend, backends)
    {
        struct service_ref service = ingress_service(source, backend);
        kube_check_service(source, &service);
    }
}

/*
 * A path that is not understood may stand for any path of its namespace. An expression is ranked by
 * its length, as for ingress-nginx, so that it does not precede all paths of other namespaces.
 */
static void survey_foreign_paths(struct source *source, json_t *host)
{
    const json_t *paths = ingress_paths(source);
    KUBE_EACH(path, paths)
    {
        json_t *spec = kube_keep(source->kube, json_object());
        if (ingress_is_challenge(path)) {
            continue;
        }
        if (!ingress_add_foreign_path(source, host, path, spec)) {
            kube_set(source->policy, "blocksHost", json_true());
        } else if (text_at_is(spec, "pathType", "Regex")) {
            kube_set(host, "regex", json_true());
        }
    }
}

static void read_annotations(struct source *source, json_t *host)
{
    static const char *const flags[] = {"ssl-redirect",    "force-ssl-redirect",
                                        "ssl-passthrough", "use-regex",
                                        "canary",          "service-upstream"};
    json_t *policy = source->policy;
    kube_set_text(policy, "host", text_at(host, "name"));
    ingress_check_class(source);
    skip_idle_rewrites(source);
    if (source->kube->live) {
        check_services(source);
    }
    if (kube_is_foreign(source)) {
        ingress_read_foreign(source);
        if (source->kube->live) {
            survey_foreign_paths(source, host);
        }
        ingress_check_wider_hosts(source, host);
        kube_report_unread(source);
        return;
    }
    nginx_read_policy(source);
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        const char *name = kube_printf(source->kube, NGINX "%s", flags[i]);
        kube_set(policy, flags[i],
                 json_boolean(kube_flag(source, name, text_is(flags[i], "ssl-redirect"))));
    }
    if (ingress_is_on(source, "ssl-passthrough") && !ingress_passes_tls(source)) {
        kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "ssl-passthrough"),
                    "ssl-passthrough is ignored on host %s: it needs the path /",
                    text_at(host, "name"));
        kube_set(policy, "ssl-passthrough", json_false());
    }
    if (ingress_is_on(source, "canary")) {
        kube_set(policy, "total", json_integer(100));
        kube_map_annotations(source, canary_rules, policy);
    }
    if (!ingress_read_mtls(source)) {
        kube_set(policy, "blocksHost", json_true());
    }
    nginx_auth_and_mirror(source, host);
    ingress_read_waf(source, host);
    (void)kube_annotation(source, NGINX "app-root"); /* these three are read elsewhere */
    (void)kube_annotation(source, NGINX "server-alias");
    (void)kube_annotation(source, NGINX "from-to-www-redirect");
    kube_report_unread(source);
}

void ingress_task(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    if (!ingress_is_ours(&source) || ingress_leave_to_routes(&source)) {
        return;
    }
    kube_set(kube_status_fact(&source), "ours", json_true());
    ingress_choose_dialect(&source);
    kube_check_shape(&source, shape);
    const json_t *rules = ingress_all_rules(&source);
    KUBE_EACH(rule, rules)
    {
        if (value_at(rule, "host") == NULL &&
            json_object_size(rule) > (value_at(rule, "http") != NULL ? 1U : 0U)) {
            kube_report(&source, KUBE_ERROR, rule,
                        "this rule has an unknown field and no host, so it would serve every host");
        }
    }
    ingress_publish_foreign(&source);
    ingress_join_hosts(&source);
}

static void survey_path(struct source *source, json_t *path, json_t *host)
{
    if (ingress_is_challenge(path)) {
        return;
    }
    if (ingress_is_on(source, "ssl-passthrough")) {
        kube_set(kube_tenant(source, host), "passthrough", json_true());
    }
    put(kube_child(host, "ranks"), ingress_path_text(path), json_null());
    if (value_at(source->policy, "pathRules") != NULL) {
        kube_set(host, "ordered", json_true());
    }
    if (ingress_is_on(source, "canary")) {
        json_t *canary =
            kube_child(kube_child(kube_tenant(source, host), "canaries"), ingress_path_text(path));
        if (json_object_size(canary) == 0 && !source->blocked) {
            kube_set(canary, "source", json_integer(source - source->kube->sources));
            kube_set(canary, "path", json_incref(path));
        }
    } else if (ingress_is_on(source, "use-regex") || is_rewritten(source, path)) {
        kube_set(host, "regex", json_true());
        kube_set(kube_tenant(source, host), "regex", json_true());
    }
}

static bool owns_host(const struct source *source, const json_t *host)
{
    return text_is(kube_home(source, host), text_at(host, "namespace"));
}

static void survey_server_snippet(struct source *source, json_t *host)
{
    const json_t *snippet = kube_annotation(source, NGINX "server-snippet");
    if (ingress_is_on(source, "refusesOnHost") &&
        (!owns_host(source, host) || ingress_is_on(source, "canary"))) {
        kube_report(source, KUBE_BLOCK, snippet,
                    "server-snippet: only a main Ingress of namespace %s, which owns host %s, can "
                    "respond for the host",
                    text_at(host, "namespace"), text_at(host, "name"));
        kube_set(source->policy, "blocksHost", json_true());
    }
    KUBE_EACH(location, value_at(source->policy, "locations"))
    {
        put(kube_child(host, "ranks"), text_at(location, "path"), json_null());
    }
    if (value_at(kube_tenant(source, host), "server") == NULL && !ingress_is_on(source, "canary")) {
        kube_set(kube_tenant(source, host), "server",
                 json_incref(value_at(source->policy, "server")));
    }
}

void ingress_survey(struct source *source, json_t *host)
{
    source->policy = kube_keep(source->kube, json_object());
    ingress_choose_dialect(source);
    if (!ingress_choose_rules(source, host)) {
        return;
    }
    const json_t *rules = ingress_rules(source);
    if (!kube_is_foreign(source)) {
        nginx_inherit(source);
    }
    if (json_array_size(rules) > 0) {
        read_annotations(source, host);
        survey_server_snippet(source, host);
    }
    ingress_survey_tls(source, host);
    KUBE_EACH(rule, rules)
    {
        const json_t *paths = value_at(rule, "http.paths");
        if (ingress_is_on(source, "blocksHost") || (source->blocked && !json_is_array(paths))) {
            kube_set(kube_tenant(source, host), "blocked", json_string(source->name));
        }
        KUBE_EACH(path, paths)
        {
            survey_path(source, path, host);
        }
    }
}

struct service_ref ingress_service(const struct source *source, const json_t *backend)
{
    const char *port =
        text_or(text_at(backend, "service.port.number"), text_at(backend, "service.port.name"));
    return (struct service_ref){
        .at = backend,
        .namespace_ = source->namespace_,
        .name = text_or(text_at(backend, "service.name"), text_at(backend, "serviceName")),
        .port = text_or(port, text_at(backend, "servicePort"))};
}

static const char *backend_name(struct source *source, const json_t *host, const json_t *backend,
                                json_t *options)
{
    struct service_ref service = ingress_service(source, backend);
    service.cluster_ip = ingress_is_on(source, "service-upstream");
    service.app_protocol =
        source->controller == CONTROLLER_OPENSHIFT && !ingress_is_on(source, "ssl-passthrough");
    return kube_backend(source, kube_home(source, host), &service, options);
}

static json_t *backend_options(struct source *source, const json_t *backend)
{
    if (kube_is_foreign(source)) {
        return ingress_foreign_options(source, backend);
    }
    return value_at(source->policy, "backend");
}

static int compare_paths(const void *left, const void *right)
{
    const char *a = *(const char *const *)left;
    const char *b = *(const char *const *)right;
    return strlen(a) == strlen(b) ? strcmp(a, b) : strlen(a) < strlen(b) ? -1 : 1;
}

/* ingress-nginx tries longer expressions first, and those of one length in descending order. */
static json_t *path_rank(const json_t *host, const char *text)
{
    json_t *ranks = value_at(host, "ranks");
    if (json_is_null(json_object_get(ranks, text))) {
        const char **paths = mem_array(json_object_size(ranks), sizeof(*paths));
        size_t count = 0;
        KUBE_EACH_MEMBER(path, rank, ranks)
        {
            paths[count++] = path;
        }
        qsort(paths, count, sizeof(*paths), compare_paths);
        for (size_t i = 0; i < count; i++) {
            put(ranks, paths[i], json_integer((json_int_t)i));
        }
        mem_free(paths);
    }
    return json_object_get(ranks, text);
}

/* A new reference, or NULL if the precedence of Skein already gives the order of nginx. */
static json_t *path_priority(const json_t *host, const char *text, bool is_exact)
{
    bool is_root = text_is(text, "/");
    if (value_at(host, "ordered") == NULL) {
        return value_at(host, "regex") != NULL && !is_root ? json_incref(path_rank(host, text))
                                                           : NULL;
    }
    json_int_t rank = is_root ? 0 : json_integer_value(path_rank(host, text)) + 1;
    json_int_t step = 2 * rank + is_exact;
    return step > 0 ? json_integer(step * (INGRESS_PATH_RULES_MAX + 1)) : NULL;
}

/* Whether a client can also write a character of the path as an escape that the node keeps. */
static bool has_reserved_character(const char *text)
{
    while (url_is_unreserved((unsigned char)*text) || *text == '/' ||
           url_escape_value(text, strnlen(text, 3)) >= 0) {
        text++;
    }
    return *text != '\0';
}

/* Routes are named after the plain form of the expression, so that upgrades do not rename them. An
 * invalid expression keeps that form, for which validation reports the error. */
static const char *path_pattern(struct kube *kube, json_t *host, const char *text)
{
    const char *plain = kube_printf(kube, "(?i)(?:%s).*", text);
    const char *whole = nginx_search_pattern(kube, kube_printf(kube, "^%s", text), true, true);
    if (whole == NULL) {
        return plain;
    }
    /* The group keeps it distinct from the same expression in a server-snippet. */
    whole = kube_printf(kube, "(?:%s)", whole);
    put(kube_child(host, "pathNames"), whole, json_string(plain));
    return whole;
}

static void add_path(struct source *source, json_t *host, const json_t *path, json_t *spec)
{
    const char *text = ingress_path_text(path);
    const char *type = text_or(text_at(path, "pathType"), "ImplementationSpecific");
    bool is_root = text_is(text, "/");
    if (ingress_is_challenge(path)) {
        kube_set(spec, "priority", json_integer(PRIORITY_EXACT));
        type = "Exact";
    } else {
        kube_set(spec, "priority", path_priority(host, text, text_is(type, "Exact")));
    }
    if (ingress_is_solver(source, path)) {
        type = text_is(type, "Exact") ? type : "Prefix";
    } else if (value_at(kube_tenant(source, host), "regex") != NULL && !is_root) {
        text = path_pattern(source->kube, host, text);
        type = "Regex";
    } else if (keyword_matches(type, "ImplementationSpecific")) {
        type = is_root ? "Prefix" : "StringPrefix";
    }
    if (!text_is(type, "Regex") && strpbrk(text, "*(") != NULL) {
        bool is_nginx = source->controller == CONTROLLER_NGINX;
        kube_report(source, is_nginx ? KUBE_NOTE : KUBE_CHANGED, path,
                    "path %s is literal text without use-regex%s", text,
                    is_nginx || source->kube->live ? "" : "; name the class of its controller");
    }
    kube_set_text(spec, "path", text);
    kube_set_text(spec, "pathType", type);
    /* Other paths stay in the node's index, which checks their other spellings for access. */
    if (has_reserved_character(text) || is_rewritten(source, path) ||
        (value_at(host, "ordered") != NULL && !is_root)) {
        kube_set_text(spec, "pathForm", "Decoded");
    }
}

static json_t *redirect_status(const struct source *source)
{
    const char *code = nginx_setting(source, "http-redirect-code");
    return among(code, "301 302 307") ? json_string(code) : NULL;
}

/* ingress_add_tls with the settings of the ConfigMap. */
static void add_tls(const struct source *source, json_t *host, json_t *spec)
{
    ingress_add_tls(source, host, spec);
    if (kube_is_foreign(source)) {
        ingress_apply_foreign_tls(source, host, spec);
        return;
    }
    if (text_at_is(spec, "tls.insecure", "Redirect")) {
        kube_set(spec, "tls.redirectStatus", redirect_status(source));
    }
    if (!nginx_setting_is_on(source, "hsts", true)) {
        (void)json_object_del(spec, "hsts");
    } else if (value_at(spec, "hsts") != NULL) {
        kube_set(spec, "hsts",
                 nginx_hsts(text_or(nginx_setting(source, "hsts-max-age"), "31536000"),
                            nginx_setting_is_on(source, "hsts-include-subdomains", true),
                            nginx_setting_is_on(source, "hsts-preload", false)));
    }
}

static bool passes_tls(const struct source *source, const json_t *path)
{
    return ingress_is_on(source, "ssl-passthrough") && !ingress_is_solver(source, path);
}

/* As in ingress-nginx, each path has its own cookie. An expression has that of its folder. */
static void add_cookie_path(const struct source *source, const json_t *path, json_t *spec)
{
    if (value_at(spec, "sticky") == NULL || value_at(spec, "sticky.path") != NULL) {
        return;
    }
    const char *text = ingress_path_text(path);
    size_t len =
        strcspn(text, text_at_is(spec, "pathType", "Regex") ? EXPRESSION_SPECIAL ";" : ";");
    if (text[len] != '\0' && after(text + len, "(/") == NULL) {
        while (len > 0 && text[len] != '/') {
            len--;
        }
    }
    len -= len > 0 && text[len - 1] == '/' && text_at_is(spec, "pathType", "Prefix");
    kube_set_text(spec, "sticky.path",
                  kube_escape_path(source->kube, kube_prefix(source->kube, text, len)));
}

static void fill_foreign_spec(struct source *source, json_t *host, const json_t *path,
                              const json_t *backend, json_t *spec)
{
    const json_t *route = value_at(source->policy, "route");
    if (source->kube->live && ingress_is_challenge(path)) {
        add_path(source, host, path, spec);
        kube_copy(spec, route, "allowFrom denyFrom");
        ingress_add_tls(source, host, spec);
        kube_remove(spec, "hsts");
        ingress_open_solver(source, host, spec);
        return;
    }
    (void)json_object_update_new(spec, json_deep_copy(route));
    (void)ingress_add_foreign_path(source, host, path, spec);
    if (source->kube->live) {
        bool is_exact = text_at_is(spec, "pathType", "Exact");
        kube_set(spec, "priority", path_priority(host, ingress_path_text(path), is_exact));
    }
    if (ingress_is_on(source, "ssl-passthrough")) {
        kube_set(spec, "tls",
                 json_pack("{ss ss si}", "termination", "Passthrough", "insecure", "Redirect",
                           "redirectStatus", 302));
        return;
    }
    ingress_apply_alb_action(source, backend, spec);
    add_tls(source, host, spec);
    ingress_trim_local(spec);
}

/* A Route spec without its Backends, as a new reference. */
static json_t *new_spec(struct source *source, json_t *host, const json_t *path,
                        const json_t *backend)
{
    json_t *spec = json_pack("{ss}", "host", text_at(host, "name"));
    if (kube_is_foreign(source)) {
        fill_foreign_spec(source, host, path, backend, spec);
        return spec;
    }
    add_path(source, host, path, spec);
    if (passes_tls(source, path)) {
        (void)json_object_del(spec, "pathForm");
        kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "ssl-passthrough"),
                    "with ssl-passthrough, plain HTTP is redirected and only address lists apply");
        kube_set(spec, "tls",
                 json_pack("{ss ss so*}", "termination", "Passthrough", "insecure", "Redirect",
                           "redirectStatus", redirect_status(source)));
        kube_copy(spec, value_at(source->policy, "route"), "allowFrom denyFrom");
        return spec;
    }
    (void)json_object_update_new(spec, json_deep_copy(value_at(source->policy, "route")));
    add_cookie_path(source, path, spec);
    json_t *own_hsts = json_incref(value_at(spec, "hsts"));
    add_tls(source, host, spec);
    const json_t *server = value_at(source->policy, "server") == NULL
                               ? value_at(kube_tenant(source, host), "server")
                               : NULL;
    kube_set(spec, "hsts", own_hsts != NULL ? own_hsts : json_incref(value_at(server, "hsts")));
    nginx_apply_edits(source, backend, server, spec);
    if (ingress_is_solver(source, path)) {
        ingress_open_solver(source, host, spec);
    } else {
        ingress_apply_cache(source, value_at(kube_tenant(source, host), "server"), spec);
        ingress_apply_exemptions(source, path, spec);
    }
    ingress_apply_satisfy(source, spec);
    nginx_apply_rewrites(source, backend, is_rewritten(source, path), spec);
    return spec;
}

/* A path that a canary Ingress shares with its main Ingress. */
struct split {
    struct source *source; /* the main Ingress, whose policies apply to both */
    const json_t *path;
    json_t *host, *spec;
    const char *stable, *canary; /* Backends */
    json_t *fallback;            /* ingress-nginx skips a canary that has no endpoints */
};

static void emit_match(const struct split *split, const char *list, const char *name,
                       const char *type, const char *value, const char *backend)
{
    if (*name == '\0') {
        return;
    }
    json_t *spec = json_copy(split->spec);
    kube_set(spec, "match", json_object());
    (void)match_add_value(value_at(spec, "match"), list, name, type, value, false);
    kube_set(spec, "to", json_pack("[{ss}]", "backend", backend));
    kube_set(spec, "fallback", backend == split->canary ? json_incref(split->fallback) : NULL);
    kube_emit_route(split->source, split->path, split->host, spec);
    json_decref(spec);
}

static void add_canary(struct split *split, json_t *record)
{
    struct kube *kube = split->source->kube;
    struct source *canary = &kube->sources[integer_at(record, "source")];
    kube_set(record, "used", json_true());
    if (!kube_canary_is_covered(canary, split->source)) {
        return;
    }
    const json_t *backend = value_at(record, "path.backend");
    json_t *options = value_at(split->source->policy, "backend");
    if (kube->live) {
        options = backend_options(split->source, backend);
    }
    split->canary = backend_name(canary, split->host, backend, options);
    if (!text_is(split->stable, split->canary)) {
        split->fallback =
            kube_keep(kube, json_pack("{ss sb}", "backend", split->stable, "onConnectFailure", 0));
    }
    const char *header = text_at(canary->policy, "header");
    const char *value = text_at(canary->policy, "value");
    const char *pattern = text_at(canary->policy, "pattern");
    const char *cookie = text_at(canary->policy, "cookie");
    if (*value != '\0') {
        emit_match(split, "headers", header, "Exact", value, split->canary);
    } else if (*pattern != '\0') {
        emit_match(split, "headers", header, "Regex", kube_printf(kube, ".*(?:%s).*", pattern),
                   split->canary);
    } else {
        emit_match(split, "headers", header, "Exact", "always", split->canary);
        emit_match(split, "headers", header, "Exact", "never", split->stable);
    }
    cookie = *cookie != '\0' ? kube_printf(kube, "%%{request.cookie.%s:nginx}", cookie) : "";
    emit_match(split, "values", cookie, "Exact", "always", split->canary);
    emit_match(split, "values", cookie, "Exact", "never", split->stable);
    uint64_t total = (uint64_t)integer_at(canary->policy, "total");
    uint64_t weight = (uint64_t)integer_at(canary->policy, "weight");
    weight = MIN(weight, total);
    if (weight == 0 || text_is(split->stable, split->canary)) {
        return;
    }
    kube_set(split->spec, "fallback", weight == total ? json_incref(split->fallback) : NULL);
    kube_set(split->spec, "to",
             json_pack("[{ss sI} {ss sI}]", "backend", split->stable, "weight",
                       kube_scale_weight(canary, total - weight, total), "backend", split->canary,
                       "weight", kube_scale_weight(canary, weight, total)));
}

static json_t *find_canary(const struct source *source, json_t *host, const json_t *path)
{
    return json_object_get(value_at(kube_tenant(source, host), "canaries"),
                           ingress_path_text(path));
}

/* Returns the name of the Backend. */
static const char *add_target(struct source *source, json_t *host, const json_t *path,
                              const json_t *backend, json_t *spec)
{
    json_t *options = backend_options(source, backend);
    /* The solver of cert-manager speaks plain HTTP, whatever the application does. */
    if ((passes_tls(source, path) && !kube_is_foreign(source)) || ingress_is_challenge(path)) {
        options = kube_keep(source->kube, json_object());
    }
    const char *name = backend_name(source, host, backend, options);
    kube_set(spec, "to", json_pack("[{ss}]", "backend", name));
    kube_allow_quiet_streams(source, spec);
    if (!ingress_is_challenge(path)) {
        ingress_add_errors(source, host, backend, spec);
    }
    return name;
}

static void emit_unclaimed(struct source *source, const json_t *at, json_t *host, json_t *spec)
{
    if (!kube_is_claimed(source->kube, host, spec)) { /* else an earlier rule always wins */
        kube_emit_route(source, at, host, spec);
    }
}

/*
 * Emits a rewrite after which nginx searches the locations again. `from` selects the requests that
 * reach the rule. A refusal has more steps in match.paths, and so precedes the Route that serves.
 */
static void emit_reentry(struct source *source, const json_t *snippet, json_t *host,
                         const json_t *rules, size_t index, const json_t *from)
{
    const json_t *rule = json_array_get(rules, index);
    const char *rivals = "";
    const json_t *path = ingress_find_reentry(source, host, rules, index, &rivals);
    const json_t *backend = value_at(path, "backend");
    json_t *spec = kube_keep(source->kube, new_spec(source, host, path, backend));
    bool is_served = path != NULL && !is_rewritten(source, path) && !ingress_is_local(spec) &&
                     !passes_tls(source, path) && !ingress_is_solver(source, path);
    kube_copy(spec, from, "path pathType priority");
    nginx_apply_rule(source, rule, spec);
    json_t *refusal = kube_keep(source->kube, json_deep_copy(spec));
    kube_set(refusal, "respond.status", json_integer(403));
    ingress_remove_auth(refusal);
    if (!is_served) {
        kube_report(source, KUBE_ERROR, snippet,
                    "requests that rewrite sends to %s get 403: no path of this Ingress is certain "
                    "to serve them unchanged",
                    text_at(rule, "target"));
        emit_unclaimed(source, snippet, host, refusal);
        return;
    }
    if (*rivals != '\0') {
        json_t *steps = value_at(refusal, "match.paths");
        kube_set_text(json_array_get(steps, 0), "replace", text_at(spec, "rewrite.replacePath"));
        match_add_step(steps, "/*(/.*)", "$1");
        match_add_step(steps, rivals, NULL);
        emit_unclaimed(source, snippet, host, refusal);
    }
    (void)add_target(source, host, path, backend, spec);
    emit_unclaimed(source, snippet, host, spec);
}

/* Each rule of a configuration-snippet is a Route that comes before the path's own. */
static void emit_path_rules(struct source *source, json_t *host, const json_t *path,
                            const json_t *spec)
{
    const json_t *rules = value_at(source->policy, "pathRules");
    if (rules == NULL || passes_tls(source, path) || ingress_is_solver(source, path) ||
        kube_is_claimed(source->kube, host, spec)) {
        return;
    }
    const json_t *snippet = kube_annotation(source, NGINX "configuration-snippet");
    json_int_t priority = integer_at(spec, "priority") + (json_int_t)json_array_size(rules);
    KUBE_EACH(rule, rules)
    {
        if (value_at(rule, "rewrite") != NULL && find_canary(source, host, path) != NULL) {
            kube_report(source, KUBE_ERROR, snippet,
                        "a canary gets no request that rewrite has changed by header or cookie");
        }
        json_t *copy = json_deep_copy(spec);
        kube_set(copy, "priority", json_integer(priority--));
        if (value_at(rule, "reenters") != NULL) {
            emit_reentry(source, snippet, host, rules, rule_at, copy);
        } else {
            nginx_apply_rule(source, rule, copy);
            emit_unclaimed(source, snippet, host, copy);
        }
        json_decref(copy);
    }
}

/* path is NULL for the default backend. */
static void emit_path(struct source *source, json_t *host, const json_t *path,
                      const json_t *backend)
{
    json_t *spec = new_spec(source, host, path, backend);
    if (!ingress_is_local(spec) && !kube_is_claimed(source->kube, host, spec)) {
        const char *name = add_target(source, host, path, backend, spec);
        if (json_object_size(find_canary(source, host, path)) > 0) {
            struct split split = {source, path, host, spec, name, NULL, NULL};
            add_canary(&split, find_canary(source, host, path));
        }
    }
    emit_path_rules(source, host, path, spec);
    /* A default backend is meant to yield to the path / of its own Ingress. */
    if (path != NULL || !ingress_has_root(source) || !kube_is_claimed(source->kube, host, spec)) {
        kube_emit_route(source, path != NULL ? path : backend, host, spec);
    }
    json_decref(spec);
}

/* Emits a Route that responds by itself. Takes the reference to spec. rule may be NULL. */
static void emit_local(struct source *source, const json_t *at, json_t *host, const json_t *rule,
                       json_t *spec)
{
    kube_set_text(spec, "host", text_at(host, "name"));
    add_tls(source, host, spec);
    if (!kube_is_foreign(source)) {
        /* A rule of the server inherits nothing from the locations of the Ingress. */
        struct source block = *source;
        block.policy = rule != NULL ? value_at(source->policy, "server") : source->policy;
        nginx_apply_edits(&block, NULL, NULL, spec);
    }
    if (rule != NULL) {
        nginx_apply_rule(source, rule, spec);
    }
    ingress_trim_local(spec);
    kube_emit_route(source, at, host, spec);
    json_decref(spec);
}

/*
 * nginx redirects /a to a location /a/, unless /a is a location too. The Ingress specification
 * defines the result for Exact and Prefix, so the controller leaves those alone.
 */
static void emit_slash_redirect(struct source *source, json_t *host, const json_t *path)
{
    struct kube *kube = source->kube;
    const char *text = ingress_path_text(path);
    size_t len = strlen(text) - 1;
    if (len == 0 || text[len] != '/' || text[len - 1] == '/' ||
        (kube_is_foreign(source) && source->controller != CONTROLLER_NGINX_INC) ||
        (kube->live && !kube_is_foreign(source) &&
         kube_is_listed("Exact Prefix", text_at(path, "pathType"), "")) ||
        value_at(kube_tenant(source, host), "regex") != NULL || passes_tls(source, path) ||
        ingress_is_solver(source, path) || strpbrk(text, "$*(") != NULL) {
        return;
    }
    const char *bare = kube_prefix(kube, text, len);
    json_t *spec = kube_keep(kube, json_pack("{ss ss s{ss si}}", "path", bare, "pathType", "Exact",
                                             "redirect", "replacePath", text, "status", 301));
    if (json_object_get(value_at(host, "ranks"), bare) == NULL &&
        !kube_is_claimed(kube, host, spec)) {
        kube_set(spec, "priority", path_priority(host, text, true));
        kube_set_text(spec, "pathForm", has_reserved_character(text) ? "Decoded" : "");
        emit_local(source, path, host, NULL, json_incref(spec));
    }
}

/* Whether the Ingress is about to get the path /. */
static bool gets_root(const struct source *source, const json_t *host)
{
    return ingress_has_root(source) &&
           !kube_is_claimed(source->kube, host, kube_keep(source->kube, json_object()));
}

static void emit_app_root(struct source *source, json_t *host)
{
    const json_t *value = kube_annotation(source, NGINX "app-root");
    if (text_is(text_or(text_of(value), "/"), "/") || json_array_size(ingress_rules(source)) == 0) {
        return;
    }
    json_t *target = nginx_redirect(source, text_of(value), "302", true);
    if (target == NULL || !(owns_host(source, host) || gets_root(source, host))) {
        kube_report(source, KUBE_ERROR, value, "app-root is left out on host %s: %s",
                    text_at(host, "name"),
                    target == NULL ? "its path cannot be translated"
                                   : "the path / belongs to another namespace");
        return;
    }
    json_t *spec = json_pack("{ss ss sO}", "path", "/", "pathType", "Exact", "redirect", target);
    kube_set(spec, "priority",
             value_at(host, "regex") != NULL || value_at(host, "ordered") != NULL
                 ? json_integer(PRIORITY_EXACT)
                 : NULL);
    /* Charts repeat the annotation on all Ingresses of a host. */
    if (json_equal(value_at(host, "appRoot"), target) &&
        kube_is_claimed(source->kube, host, spec)) {
        json_decref(spec);
        return;
    }
    if (value_at(host, "appRoot") == NULL) {
        kube_set(host, "appRoot", json_incref(target));
    }
    emit_local(source, value, host, NULL, spec);
}

/* nginx takes an exact location, then the first expression, and then the longest prefix. */
static json_t *location_priority(struct source *source, json_t *host, const json_t *location,
                                 size_t position)
{
    const char *type = text_at(location, "pathType");
    bool has_regex = value_at(kube_tenant(source, host), "regex") != NULL;
    if (text_is(type, "Exact")) {
        return json_integer(PRIORITY_LOCATION);
    }
    if (text_is(type, "Regex") || (has_regex && value_at(location, "beatsRegex") != NULL)) {
        return json_integer(PRIORITY_LOCATION - 1 - (json_int_t)position);
    }
    if (has_regex) {
        kube_report(source, KUBE_CHANGED, kube_annotation(source, NGINX "server-snippet"),
                    "server-snippet: location %s now applies, although nginx preferred the regular "
                    "expressions of the host; write it with ^~",
                    text_at(location, "path"));
    }
    return path_priority(host, text_at(location, "path"), false);
}

static void emit_host_rules(struct source *source, json_t *host)
{
    const json_t *snippet = kube_annotation(source, NGINX "server-snippet");
    const json_t *rules = value_at(source->policy, "hostRules");
    const json_t *locations = value_at(source->policy, "locations");
    if ((rules != NULL || locations != NULL) && !owns_host(source, host)) {
        kube_report(
            source, KUBE_ERROR, snippet,
            "server-snippet: only namespace %s, which owns host %s, can redirect or rewrite",
            text_at(host, "namespace"), text_at(host, "name"));
        return;
    }
    KUBE_EACH(rule, rules)
    {
        json_t *spec = json_pack("{ss ss sI}", "path", ".*", "pathType", "Regex", "priority",
                                 PRIORITY_HOST_RULE - (json_int_t)rule_at);
        if (value_at(rule, "reenters") != NULL) {
            emit_reentry(source, snippet, host, rules, rule_at, kube_keep(source->kube, spec));
        } else {
            emit_local(source, snippet, host, rule, spec);
        }
    }
    KUBE_EACH(rule, locations)
    {
        emit_local(source, snippet, host, rule,
                   json_pack("{so*}", "priority", location_priority(source, host, rule, rule_at)));
    }
}

/* As in ingress-nginx, the redirect keeps the scheme, and its target redirects to HTTPS. */
static void emit_www_redirect(struct source *source, json_t *host)
{
    json_t *spec = json_pack("{ss s{ss ss}}", "host", text_at(host, "name"), "redirect", "host",
                             text_at(source->fact, "redirectTo"), "status", "308");
    kube_set(spec, "redirect.status", redirect_status(source));
    ingress_add_tls(source, host, spec);
    (void)json_object_del(spec, "hsts");
    if (!ingress_requires_certificate(spec)) {
        kube_set_text(spec, "tls.insecure", "Allow");
    }
    emit_unclaimed(source, kube_annotation(source, NGINX "from-to-www-redirect"), host, spec);
    json_decref(spec);
}

void ingress_translate(struct source *source, json_t *host)
{
    const json_t *rules = ingress_rules(source);
    bool is_canary = ingress_is_on(source, "canary");
    ingress_settle_tls(source, host);
    if (value_at(source->fact, "redirects") != NULL) {
        emit_www_redirect(source, host);
    } else if (!is_canary) {
        emit_app_root(source, host);
        emit_host_rules(source, host);
    }
    KUBE_EACH(rule, rules)
    {
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            if ((!is_canary || ingress_is_challenge(path)) &&
                !(path_at == 0 && ingress_is_alb_redirect(source, path))) {
                emit_path(source, host, path, value_at(path, "backend"));
                emit_slash_redirect(source, host, path);
            }
        }
    }
}

static void report_unused_canary(struct source *source, json_t *host, const json_t *rule)
{
    KUBE_EACH(path, value_at(rule, "http.paths"))
    {
        const json_t *canary = find_canary(source, host, path);
        if (!ingress_is_challenge(path) &&
            (value_at(canary, "used") == NULL || value_at(canary, "path") != path)) {
            kube_report(source, KUBE_ERROR, path,
                        "the canary is left out: path %s needs one main Ingress and one canary",
                        ingress_path_text(path));
        }
    }
}

/* A host without any route would be served by a wildcard. */
static void emit_not_found(struct source *source, const json_t *rule, json_t *host)
{
    kube_report(source, KUBE_NOTE, rule, "host %s has no paths and gets 404",
                text_at(host, "name"));
    emit_local(source, rule, host, NULL, json_pack("{s{si}}", "respond", "status", 404));
}

/* block-user-agents and block-referers. A host that passes TLS through shows no headers. */
static void emit_refusals(struct source *source, json_t *host)
{
    if (value_at(host, "hasRefusals") != NULL || value_at(host, "passesTls") != NULL ||
        value_at(kube_tenant(source, host), "hasRoute") == NULL) {
        return;
    }
    KUBE_EACH(condition, value_at(source->settings, "refusals"))
    {
        kube_set(host, "hasRefusals", json_true());
        emit_local(source, NULL, host, NULL,
                   json_pack("{s{s[O]} si s{si}}", "match", "headers", condition, "priority",
                             PRIORITY_REFUSAL, "respond", "status", 403));
    }
}

void ingress_finish(struct source *source, json_t *host)
{
    const json_t *backend = ingress_default_backend(source);
    if (backend != NULL && !ingress_has_default_backend(source, text_at(host, "name"))) {
        kube_report(source, KUBE_NOTE, backend, "%s does not use the default backend for host %s",
                    kube_controller_name(source), text_at(host, "name"));
        backend = NULL;
    }
    const json_t *rules = ingress_rules(source);
    KUBE_EACH(rule, rules)
    {
        bool has_routes = value_at(host, "claims") != NULL;
        ingress_check_fallback(source, rule, host);
        if (ingress_is_on(source, "canary")) {
            report_unused_canary(source, host, rule);
            if (backend != NULL) {
                kube_report(source, KUBE_ERROR, backend, "a canary's default backend is left out");
            }
        } else if (backend != NULL ||
                   (!has_routes && (ingress_is_local(value_at(source->policy, "route")) ||
                                    is_rewritten(source, NULL)))) {
            emit_path(source, host, NULL, backend);
        } else if (!has_routes && value_at(rule, "host") != NULL) {
            emit_not_found(source, rule, host);
        } else if (value_at(rule, "http.paths") == NULL) {
            kube_report(source, KUBE_NOTE, rule, "has no paths for host %s", text_at(host, "name"));
        }
    }
    emit_refusals(source, host);
}
