/*
 * What the parts of the Ingress translator share.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_INGRESS_INGRESS_H
#define SKEIN_ADMIN_IMPORT_KUBE_INGRESS_INGRESS_H

#include "admin/import/kube/kube_internal.h"
#include "admin/import/nginx/syntax.h"

static inline bool ingress_is_on(const struct source *source, const char *name)
{
    return json_is_true(value_at(source->policy, name));
}

static inline bool ingress_requires_certificate(const json_t *spec)
{
    return text_at_is(spec, "tls.clientAuth.policy", "Required");
}

/* Whether the node responds by itself. */
static inline bool ingress_is_local(const json_t *spec)
{
    return value_at(spec, "redirect") != NULL || value_at(spec, "respond") != NULL;
}

static inline const json_t *ingress_default_backend(const struct source *source)
{
    const json_t *backend = value_at(source->object, "spec.defaultBackend");
    return backend != NULL ? backend : value_at(source->object, "spec.backend");
}

static inline const char *ingress_path_text(const json_t *path)
{
    return text_or(text_at(path, "path"), "/");
}

/* ---- ingress_hosts.c ---- */

/* An Ingress without rules has one empty rule, for its default backend on every host. */
const json_t *ingress_all_rules(const struct source *source);
void ingress_join_hosts(struct source *source);
/*
 * Decides what the Ingress serves on the host, and returns false if that is nothing. Sets
 * "redirects" in its fact for from-to-www-redirect, and "aliasOf" in the tenant's record.
 */
bool ingress_choose_rules(struct source *source, json_t *host);
const json_t *ingress_rules(const struct source *source); /* for the host that is translated */
const json_t *ingress_paths(const struct source *source); /* of those rules */
bool ingress_has_root(const struct source *source);       /* whether one of them is / */
/* ingress-nginx obeys ssl-passthrough only for the path /. */
bool ingress_passes_tls(struct source *source);

/* ---- ingress_config.c, ingress_settings.c ---- */

#define NGINX_SETTINGS_KEY "nginx settings" /* a further class appends its name */

void nginx_inherit(struct source *source);        /* sets source->settings and source->inherited */
bool nginx_config_applies(struct source *source); /* whether it would inherit anything */
const char *nginx_setting(const struct source *source, const char *key);
bool nginx_setting_is_on(const struct source *source, const char *key, bool fallback);
bool nginx_has_access_rule(const json_t *map);
bool nginx_has_settings(const json_t *map);
void nginx_read_settings(struct source *map, json_t *settings);

/* ---- ingress_proxies.c ---- */

bool nginx_is_proxy_key(const char *key);
void nginx_read_proxies(struct source *map, json_t *settings);
void nginx_publish_proxies(struct kube *kube); /* after the running task has read all ConfigMaps */
const char *ingress_why_client_is_unknown(const struct source *source); /* or NULL */
void ingress_apply_proxies(const struct source *source, json_t *spec);

/* ---- ingress_streams.c ---- */

bool nginx_is_stream_map(const struct kube *kube, const char *reference); /* NAMESPACE/NAME */

/* ---- ingress_reentry.c ---- */

/* Returns the path of the Ingress that serves the rewrite at the index of pathRules or hostRules,
 * or NULL if none is certain to. ret_rivals gets an expression for the exceptions, or "". */
const json_t *ingress_find_reentry(struct source *source, json_t *host, const json_t *rules,
                                   size_t index, const char **ret_rivals);

/* ---- ingress_headers.c ---- */

struct nginx_edit {
    const char *name, *value; /* an empty value removes the header */
    bool in_request, adds, always;
    bool is_literal; /* the value has no variables */
};

void nginx_add_template_headers(const struct source *source, json_t *route);
/* Records an edit in the policy or settings. Returns false if its value cannot be translated. */
bool nginx_add_edit(const struct source *source, json_t *policy, struct nginx_edit edit);
/* server, which may be NULL, has the edits of another Ingress's server-snippet. */
void nginx_apply_edits(const struct source *source, const json_t *backend, const json_t *server,
                       json_t *spec);
void nginx_apply_rule_edits(const struct source *source, const json_t *rule, json_t *spec);
void nginx_remove_edits(json_t *list, const char *name);
json_t *nginx_hsts(const char *seconds, bool subdomains, bool preload); /* new, or NULL */
bool nginx_is_header_map(const json_t *map);
/* The headers of the ConfigMap that value names. Reports a problem with key, and returns NULL. */
json_t *nginx_header_map(struct source *source, const char *key, const json_t *value,
                         enum kube_outcome outcome);
void nginx_add_custom_headers(struct source *source);

/* ---- ingress_snippet.c ---- */

/* Returns the directives as the children of one, or NULL after it has blocked the source. */
const struct nginx_directive *nginx_parse_annotation(struct source *source, struct draft *draft,
                                                     const char *name, const json_t *snippet);
/* Adds to the policy or settings. Blocks the source and returns false at an unknown directive. */
bool nginx_read_snippet(struct source *source, const char *name, const json_t *snippet,
                        json_t *policy);

enum { INGRESS_PATH_RULES_MAX = 8, INGRESS_HOST_RULES_MAX = 64 };

void nginx_apply_rule(const struct source *source, const json_t *rule, json_t *spec);
/* As nginx_whole_pattern. */
const char *nginx_search_pattern(struct kube *kube, const char *text, bool ignore_case, bool lines);

/* Returns NULL if a variable has no translation. backend, which may be NULL, names the Service. */
const char *nginx_expand(const struct source *source, const json_t *backend, const char *text,
                         enum form form);
/* The same with further variables. `own` maps their names, in lower case, to templates. */
const char *nginx_expand_with(const struct source *source, const json_t *backend, const json_t *own,
                              const char *text, enum form form);
/* Reads $name or ${name} and advances past it. Returns the name, or "". */
const char *nginx_read_variable(struct kube *kube, const char **cursor);
const char *nginx_header_of(struct kube *kube, const char *variable); /* of http_*, or NULL */
bool nginx_is_own_host(const char *text);

/* ---- ingress_cache.c ---- */

/* Records a directive of the snippet `name`, and returns true, if it concerns the cache. */
bool ingress_take_cache_directive(struct source *source, const char *name, const json_t *snippet,
                                  const struct nginx_directive *line, json_t *policy);
/* server, which may be NULL, has the directives of the host's server-snippet. */
void ingress_apply_cache(struct source *source, const json_t *server, json_t *spec);

/* ---- ingress_rewrite.c ---- */

/* Both return the fields of a Route's rewrite or redirect, or NULL if Skein has none for url. */
json_t *nginx_target(const struct source *source, const char *url);
json_t *nginx_redirect(const struct source *source, const char *url, const char *status,
                       bool keeps_query);
void nginx_remove_absent_groups(json_t *spec);
void ingress_trim_local(json_t *spec); /* removes what only a Route with endpoints can have */
void nginx_read_rewrites(struct source *source);
/* has_target: rewrite-target applies to the path of spec. */
void nginx_apply_rewrites(const struct source *source, const json_t *backend, bool has_target,
                          json_t *spec);

/* ---- ingress_exempt.c ---- */

bool ingress_is_challenge(const json_t *path); /* the path of one HTTP-01 token */
bool ingress_is_solver(const struct source *source, const json_t *path); /* or their folder */
void ingress_remove_auth(json_t *spec);
void ingress_open_solver(const struct source *source, json_t *host, json_t *spec);
void ingress_apply_exemptions(struct source *source, const json_t *path, json_t *spec);

/* ---- ingress_auth.c, ingress_auth_headers.c ---- */

/* Like kube_annotation, but an Ingress cannot change the request to the global-auth-url. */
const json_t *ingress_subrequest_annotation(struct source *source, const char *name);
/* Sets the headers of the subrequest in `forward`, which already has its host. */
void ingress_add_auth_headers(struct source *source, json_t *forward);
/* Returns the snippet without the Lua block that oauth2-proxy documents for large cookies. */
const char *ingress_without_cookie_block(struct source *source, const char *snippet);
/* Translates a directive of a snippet, and returns true, if it uses the auth service's response. */
bool ingress_take_auth_directive(struct source *source, const struct nginx_directive *line,
                                 json_t *policy);
/* With `satisfy: any`, replaces the address lists of a Route that still has authentication. */
void ingress_apply_satisfy(const struct source *source, json_t *spec);

/* ---- ingress_errors.c ---- */

void ingress_read_errors(struct source *source);
/* `backend` is the Ingress's reference to the Service behind spec.to. */
void ingress_add_errors(struct source *source, const json_t *host, const json_t *backend,
                        json_t *spec);

/* ---- ingress_waf.c ---- */

void ingress_read_waf(struct source *source, const json_t *host);

/* ---- ingress_class.c ---- */

/* The class that the Ingress names, or else the default class, or "". */
const char *ingress_effective_class(struct source *source);
bool ingress_is_ours(struct source *source);
void ingress_check_class(struct source *source);
/* Makes the Ingress a source of the host, on the listeners of its class. Returns its fact. */
json_t *ingress_join_host(struct source *source, const char *name);
/* Moves a finished Route of a source to those listeners. */
void ingress_apply_class(const struct source *source, json_t *spec);

/* ---- ingress_dialect.c ---- */

void ingress_choose_dialect(struct source *source); /* sets source->controller */
/* The choice of --foreign-annotations, also without that flag. Unknown means ingress-nginx. */
enum kube_controller ingress_live_dialect(const struct source *source);
json_t *ingress_unread_with_flag(const struct source *source); /* a part of source->unread */

/* ---- ingress_openshift.c ---- */

/* Returns true, and reports what is lost, if only the Routes of the Ingress are to be served. */
bool ingress_leave_to_routes(struct source *source);
void ingress_read_openshift(struct source *source);

/* ---- ingress_foreign_services.c ---- */

/* The controller for which this annotation of a Service is translated, or unknown. */
enum kube_controller ingress_protocol_reader(const char *name, const char *value);
void ingress_accept_haproxy_protocols(struct source *source); /* marks them read on the Ingress */
json_t *ingress_foreign_options(struct source *source, const json_t *backend);
/* For a Service that gets plaintext: reports if the controller of the Ingress would use TLS. */
void ingress_check_plaintext(struct source *source, const struct service_ref *service);

/* ---- ingress_foreign.c, ingress_foreign_paths.c, ingress_alb.c ---- */

void ingress_read_foreign(struct source *source); /* takes the place of nginx_read_policy */
/* Follows ingress_add_tls. */
void ingress_apply_foreign_tls(const struct source *source, json_t *host, json_t *spec);
/*
 * Sets the path, its type, its rewrite and, in an import, its priority. path is NULL for the
 * default backend. Returns false if it is not known which requests the path matches.
 */
bool ingress_add_foreign_path(struct source *source, const json_t *host, const json_t *path,
                              json_t *spec);
bool ingress_has_default_backend(const struct source *source, const char *host);
void ingress_join_alb_group(struct source *source);
bool ingress_shares_alb(const struct source *left, const struct source *right);
int ingress_compare_alb(const void *left, const void *right); /* sources, in the order of rules */
void ingress_sort_alb(struct kube *kube); /* the sources of a host, if all are of an ALB */
void ingress_read_alb(struct source *source);
bool ingress_is_alb_redirect(struct source *source,
                             const json_t *path); /* of all paths, to HTTPS */
void ingress_apply_alb_action(struct source *source, const json_t *backend, json_t *spec);

/* ---- ingress_foreign_hosts.c ---- */

void ingress_publish_foreign(struct source *source);
/* Blocks the source if the controller can prefer the rule of a wider host to one of its paths. */
void ingress_check_wider_hosts(struct source *source, const json_t *host);
/* After all paths of a host: reports requests that the controller gave to a wider host. */
void ingress_check_fallback(struct source *source, const json_t *rule, const json_t *host);

/* ---- ingress_traefik.c ---- */

void ingress_read_middlewares(struct source *source);
void ingress_strip_prefix(struct source *source, const json_t *path, json_t *spec);

/* ---- ingress_tls.c ---- */

json_t *ingress_index_tls(const struct source *source);
void ingress_add_secrets(struct source *source, const json_t *index, const char *name,
                         json_t *fact);
void ingress_survey_tls(struct source *source, json_t *host);
/* After the survey of all Ingresses, because a newer one can change what older ones serve. */
void ingress_settle_tls(struct source *source, json_t *host);
void ingress_add_tls(const struct source *source, json_t *host, json_t *spec);

/* ---- ingress_mtls.c ---- */

/* Returns false if the Ingress requests mTLS of its clients that cannot be translated. */
bool ingress_read_mtls(struct source *source);
void ingress_survey_mtls(struct source *source, json_t *host);
void ingress_apply_mtls(struct source *source, json_t *host); /* adds to source->policy */

/* ---- modsecurity.c ---- */

/*
 * Reads the ModSecurity directives that a Route's `waf` can express. Pure. Thread: the owner's.
 */

#define MODSECURITY_DEFAULT_FILE "/etc/nginx/modsecurity/modsecurity.conf"

/*
 * Applies the directives to config, in which a later one overrides an earlier one. config gets
 * "waf" with fields of a Route's waf, whose bodyBytes may be too large, and the booleans "off",
 * "noBody", "hasCoreRules", "hasDefaults", "neverBlocks" and "overridesOn" (the default file
 * follows SecRuleEngine On). Returns 0, or the number of the first line that cannot be translated.
 */
size_t modsecurity_read(const char *text, json_t *config);

#endif
