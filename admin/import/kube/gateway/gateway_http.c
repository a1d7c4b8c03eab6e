/*
 * Translates the rules of Gateway API routes: one spec for each rule and match.
 */
#include "admin/import/kube/gateway/gateway.h"

enum {
    RETRY_ATTEMPTS_MAX = 8,
    RETRY_CODES_MAX = 16,
    BACKOFF_MS_MAX = 60000,
    TIMER_SLACK_MS = 100, /* a node's timeout and backoff may each end 50 ms late */
};

#define DAY_MS UINT64_C(86400000)

bool gateway_is_http(const struct source *source)
{
    return text_is(source->kind, "HTTPRoute") || text_is(source->kind, "GRPCRoute");
}

/* An absent list of rules or matches stands for one with all defaults. */
static const json_t *or_default(struct kube *kube, const json_t *list)
{
    return json_array_size(list) > 0 ? list : kube_keep(kube, json_pack("[{}]"));
}

static void add_conditions(const json_t *conditions, const char *path, json_t *spec)
{
    KUBE_EACH(condition, conditions)
    {
        const char *type = text_or(text_at(condition, "type"), "Exact");
        kube_append(spec, path,
                    json_pack("{ss ss ss}", "name", text_at(condition, "name"), "type",
                              text_is(type, "RegularExpression") ? "Regex" : type, "value",
                              text_at(condition, "value")));
    }
}

static void add_grpc_match(struct kube *kube, const json_t *match, json_t *spec)
{
    const char *service = text_at(match, "method.service");
    const char *method = text_at(match, "method.method");
    if (text_at_is(match, "method.type", "RegularExpression") ||
        (*service == '\0' && *method != '\0')) {
        kube_set_text(spec, "pathType", "Regex");
        kube_set_text(spec, "path",
                      kube_printf(kube, "/(?:%s)/(?:%s)", text_or(service, "[^/]+"),
                                  text_or(method, "[^/]+")));
    } else if (*service != '\0') {
        kube_set_text(spec, "pathType", *method != '\0' ? "Exact" : "");
        kube_set_text(spec, "path", kube_printf(kube, "/%s/%s", service, method));
    }
    add_conditions(value_at(match, "headers"), "match.headers", spec);
}

static void add_match(const json_t *match, json_t *spec)
{
    const char *type = text_or(text_at(match, "path.type"), "PathPrefix");
    const char *path = text_or(text_at(match, "path.value"), "/");
    if (!text_is(type, "PathPrefix")) {
        kube_set_text(spec, "pathType", text_is(type, "RegularExpression") ? "Regex" : type);
    }
    if (!text_is(type, "PathPrefix") || !text_is(path, "/")) {
        kube_set_text(spec, "path", path);
    }
    if (value_at(match, "method") != NULL) {
        kube_append(spec, "match.methods", json_incref(value_at(match, "method")));
    }
    add_conditions(value_at(match, "headers"), "match.headers", spec);
    add_conditions(value_at(match, "queryParams"), "match.query", spec);
}

static void add_headers(const json_t *modifier, const char *direction, json_t *spec)
{
    KUBE_EACH(item, value_at(modifier, "remove"))
    {
        kube_add_header(spec, direction, "Delete", text_of(item), NULL);
    }
    KUBE_EACH(item, value_at(modifier, "set"))
    {
        kube_add_header(spec, direction, "Set", text_at(item, "name"), text_at(item, "value"));
    }
    KUBE_EACH(item, value_at(modifier, "add"))
    {
        kube_add_header(spec, direction, "Add", text_at(item, "name"), text_at(item, "value"));
    }
}

static void add_url(struct kube *kube, const json_t *filter, json_t *out)
{
    static const char *const fields[][2] = {
        {"scheme", "scheme"},
        {"hostname", "host"},
        {"port", "port"},
        {"statusCode", "status"},
    };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        kube_set_text(out, fields[i][1], text_at(filter, fields[i][0]));
    }
    const json_t *prefix = value_at(filter, "path.replacePrefixMatch");
    const json_t *path = prefix != NULL ? prefix : value_at(filter, "path.replaceFullPath");
    if (path != NULL) {
        kube_set_text(out, prefix != NULL ? "replacePrefix" : "replacePath",
                      kube_escape_path(kube, text_of(path)));
    }
}

static void add_mirror(struct source *source, const char *home, const json_t *filter, json_t *spec)
{
    const char *share =
        text_or(text_at(filter, "fraction.numerator"), text_or(text_at(filter, "percent"), "100"));
    uint64_t part = 0;
    uint64_t whole = 0;
    if (!count_parse(share, &part) ||
        !count_parse(text_or(text_at(filter, "fraction.denominator"), "100"), &whole) ||
        whole == 0 || whole > INT32_MAX || part > whole) {
        kube_report(source, KUBE_BLOCK, filter,
                    "the share of a mirror must be from 0 to 100 percent");
        return;
    }
    if (part * 100 % whole != 0) {
        kube_report(source, KUBE_CHANGED, filter,
                    "the share of the mirror is rounded up to a whole percent");
    }
    json_t *mirror = gateway_target(source, home, value_at(filter, "backendRef"));
    if (mirror != NULL) {
        kube_set(mirror, "percent", json_integer((json_int_t)((part * 100 + whole - 1) / whole)));
        kube_append(spec, "mirrors", mirror);
    }
}

/* An empty list allows everything in Skein, but only what is safelisted in the Gateway API. */
static void add_cors_list(const json_t *filter, const char *name, const char *safelisted,
                          json_t *cors)
{
    json_t *list = value_at(filter, name);
    if (!kube_contains(list, "*")) {
        kube_set(cors, name,
                 json_array_size(list) > 0 ? json_incref(list) : kube_split(safelisted, " "));
    }
}

/* A wildcard covers several labels. */
static const char *cors_origin(struct kube *kube, const char *origin)
{
    const char *star = strstr(origin, "://*");
    return star != NULL ? kube_printf(kube, "%.*s://*%s", (int)(star - origin), origin, star + 3)
                        : origin;
}

static void add_cors(struct source *source, const json_t *filter, json_t *spec)
{
    if (json_array_size(value_at(filter, "allowOrigins")) == 0) {
        return;
    }
    bool credentials = text_at_is(filter, "allowCredentials", "true");
    const char *all = credentials ? "**" : "*"; /* browsers refuse a star with credentials */
    json_t *cors = json_pack("{sb so}", "allowCredentials", credentials, "maxAge",
                             json_sprintf("%ss", text_or(text_at(filter, "maxAge"), "5")));
    KUBE_EACH(item, value_at(filter, "allowOrigins"))
    {
        const char *origin = text_of(item);
        kube_append(cors, "allowOrigins",
                    json_string(text_is(origin, "*") ? all : cors_origin(source->kube, origin)));
    }
    KUBE_EACH(item, value_at(filter, "exposeHeaders"))
    {
        kube_append(cors, "exposeHeaders",
                    json_string(text_is(text_of(item), "*") ? all : text_of(item)));
    }
    add_cors_list(filter, "allowMethods", "GET HEAD POST", cors);
    add_cors_list(filter, "allowHeaders", "Accept", cors);
    kube_set(spec, "cors", cors);
}

static void add_filter(struct source *source, const char *home, const json_t *filter, json_t *spec)
{
    const char *type = text_at(filter, "type");
    if (text_is(type, "RequestHeaderModifier")) {
        add_headers(value_at(filter, "requestHeaderModifier"), "request", spec);
    } else if (text_is(type, "ResponseHeaderModifier")) {
        add_headers(value_at(filter, "responseHeaderModifier"), "response", spec);
    } else if (text_is(type, "URLRewrite")) {
        add_url(source->kube, value_at(filter, "urlRewrite"), kube_child(spec, "rewrite"));
    } else if (text_is(type, "RequestRedirect")) {
        add_url(source->kube, value_at(filter, "requestRedirect"), kube_child(spec, "redirect"));
    } else if (text_is(type, "RequestMirror")) {
        add_mirror(source, home, value_at(filter, "requestMirror"), spec);
    } else if (text_is(type, "CORS")) {
        add_cors(source, value_at(filter, "cors"), spec);
    } else {
        kube_report(source, KUBE_BLOCK, filter, "the filter %s cannot be translated", type);
    }
}

/* Returns 0 for an absent field. An invalid one denies the rule. Units may repeat, in any order. */
static uint64_t read_duration(struct source *source, const json_t *rule, const char *path)
{
    const json_t *value = value_at(rule, path);
    uint64_t sum = 0;
    for (const char *text = json_string_value(value); text != NULL;) {
        size_t len = strspn(text, "0123456789.");
        len += strcspn(text + len, "0123456789");
        struct err_info err = {0};
        uint64_t ms = 0;
        if (duration_parse(kube_prefix(source->kube, text, len), &ms, &err) != RC_OK) {
            kube_report(source, KUBE_BLOCK, value, "%s: %s", path, err.text);
            return 0;
        }
        sum += MIN(ms, 1000 * DAY_MS);
        text = text[len] != '\0' ? text + len : NULL;
    }
    return sum;
}

static void set_duration(json_t *spec, const char *path, uint64_t ms)
{
    char text[DURATION_TEXT_MAX];
    kube_set_text(spec, path, duration_format(ms, text));
}

/* Returns how long all attempts can take together, if each takes at most attempt_ms. */
static uint64_t add_retry(struct source *source, const json_t *rule, uint64_t attempt_ms,
                          json_t *spec)
{
    const json_t *retry = value_at(rule, "retry");
    uint64_t attempts = 0;
    if (!count_parse(text_or(text_at(retry, "attempts"), "2"), &attempts)) {
        kube_report(source, KUBE_BLOCK, retry, "retry.attempts must be a positive number");
    } else if (attempts > RETRY_ATTEMPTS_MAX) {
        kube_report(source, KUBE_CHANGED, retry, "retry.attempts is reduced to %d",
                    RETRY_ATTEMPTS_MAX);
        attempts = RETRY_ATTEMPTS_MAX;
    }
    uint64_t backoff_ms =
        value_at(retry, "backoff") != NULL ? read_duration(source, rule, "retry.backoff") : 25;
    if (backoff_ms > BACKOFF_MS_MAX) {
        kube_report(source, KUBE_CHANGED, retry,
                    "retry.backoff is longer than 1m, so nothing is retried");
        attempts = backoff_ms = 0;
    }
    json_t *retries =
        json_pack("{sI s[ss]}", "attempts", (json_int_t)attempts, "on", "ConnectFailure", "Reset");
    set_duration(retries, "backoff", MAX(backoff_ms, UINT64_C(1)));
    KUBE_EACH(code, value_at(retry, "codes"))
    {
        if (code_at == RETRY_CODES_MAX) {
            kube_report(source, KUBE_CHANGED, code, "only the first %d of retry.codes are retried",
                        RETRY_CODES_MAX);
            break;
        }
        kube_append(retries, "statuses", json_string(text_of(code)));
    }
    if (value_at(retries, "statuses") != NULL) {
        kube_append(retries, "on", json_string("Status"));
    }
    if (attempt_ms != 0) {
        kube_append(retries, "on", json_string("Timeout"));
        set_duration(retries, "perTry", attempt_ms);
    }
    kube_set(spec, "retries", retries);
    return attempt_ms + attempts * (backoff_ms + attempt_ms + TIMER_SLACK_MS);
}

/* Zero disables a timeout. perTry ends with the response head, so the limit for the whole request
 * also has to cover backendRequest. */
static void add_timeouts_and_retry(struct source *source, const json_t *rule, json_t *spec)
{
    const uint64_t longest_ms = 24 * DAY_MS;
    uint64_t request_ms = read_duration(source, rule, "timeouts.request");
    uint64_t attempt_ms = read_duration(source, rule, "timeouts.backendRequest");
    attempt_ms = MIN(attempt_ms, longest_ms);
    uint64_t attempts_ms =
        value_at(rule, "retry") != NULL ? add_retry(source, rule, attempt_ms, spec) : attempt_ms;
    if (attempt_ms != 0 && (request_ms == 0 || attempts_ms < request_ms)) {
        request_ms = attempts_ms;
    }
    request_ms = MIN(request_ms, longest_ms);
    if (request_ms != 0) {
        set_duration(spec, "timeouts.request", request_ms);
    }
    if (json_object_size(value_at(rule, "timeouts")) != 0) {
        set_duration(spec, "timeouts.server", request_ms != 0 ? request_ms : longest_ms);
    }
}

/* The matches of a rule share its sessions, and other rules do not, so the default name is that of
 * the rule. */
static void add_session(struct source *source, const json_t *rule, size_t index, json_t *spec)
{
    struct kube *kube = source->kube;
    const json_t *session = value_at(rule, "sessionPersistence");
    const char *type = text_or(text_at(session, "type"), "Cookie");
    const char *identity =
        kube_printf(kube, "%s %s", source->id,
                    text_or(text_at(rule, "name"), kube_printf(kube, "#%zu", index)));
    bool is_cookie = text_is(type, "Cookie");
    if (!is_cookie && !text_is(type, "Header")) {
        kube_report(source, KUBE_BLOCK, session,
                    "sessionPersistence.type must be Cookie or Header");
    }
    /* Before version 1.7, the fields are sessionName and cookieConfig. */
    const char *name = text_or(text_at(session, is_cookie ? "cookie.name" : "header.name"),
                               text_at(session, "sessionName"));
    const char *lifetime = text_or(text_at(session, "cookie.lifetimeType"),
                                   text_at(session, "cookieConfig.lifetimeType"));
    kube_set_text(spec, is_cookie ? "sticky.cookie" : "sticky.header",
                  text_or(name, kube_stable_name(kube, "session", identity)));
    if (is_cookie && !text_at_is(session, "cookie.path", "/")) {
        kube_set_text(spec, "sticky.path", text_at(session, "cookie.path"));
    }
    uint64_t lifetime_ms = read_duration(source, rule, "sessionPersistence.absoluteTimeout");
    if (lifetime_ms == 0) {
        return;
    }
    if (is_cookie && text_is(lifetime, "Permanent")) {
        lifetime_ms = MAX(lifetime_ms, UINT64_C(1000));
        set_duration(spec, "sticky.maxAge", MIN(lifetime_ms, 400 * DAY_MS));
    } else {
        kube_report(
            source, KUBE_CHANGED, session,
            "sessionPersistence.absoluteTimeout is ignored: only a Permanent cookie expires");
    }
}

static bool has_filter(const json_t *ref, const json_t *filter)
{
    KUBE_EACH(item, value_at(ref, "filters"))
    {
        if (json_equal(item, filter)) {
            return true;
        }
    }
    return false;
}

static bool is_shared(const json_t *refs, const json_t *filter)
{
    KUBE_EACH(ref, refs)
    {
        if (!has_filter(ref, filter)) {
            return false;
        }
    }
    return true;
}

/* A filter that all backendRefs have goes into spec. Returns the others as fields of each target.
 */
static json_t *add_backend_filters(struct source *source, const char *home, const json_t *refs,
                                   json_t *spec)
{
    json_t *edits = kube_keep(source->kube, json_array());
    KUBE_EACH(ref, refs)
    {
        json_t *own = json_object();
        (void)json_array_append_new(edits, own);
        KUBE_EACH(filter, value_at(ref, "filters"))
        {
            const char *type = text_at(filter, "type");
            if (is_shared(refs, filter)) {
                if (ref_at == 0) {
                    add_filter(source, home, filter, spec);
                }
            } else if (among(type, "RequestRedirect RequestMirror CORS")) {
                kube_report(source, KUBE_BLOCK, filter,
                            "all backendRefs of a rule must have the same %s filter", type);
            } else {
                add_filter(source, home, filter, own);
            }
        }
        if (json_object_size(value_at(own, "rewrite")) == 0) {
            (void)json_object_del(own, "rewrite");
        }
    }
    return edits;
}

static json_t *http_action(struct source *source, const char *home, const json_t *rule,
                           size_t index)
{
    json_t *spec = kube_defaults(source->kube, source->kind);
    const json_t *refs = value_at(rule, "backendRefs");
    KUBE_EACH(filter, value_at(rule, "filters"))
    {
        add_filter(source, home, filter, spec);
    }
    const json_t *edits = add_backend_filters(source, home, refs, spec);
    add_timeouts_and_retry(source, rule, spec);
    if (value_at(spec, "redirect") != NULL) {
        (void)json_object_del(spec, "retries");
        KUBE_EACH(edit, value_at(spec, "headers.response"))
        {
            kube_set(edit, "always", json_true()); /* a redirect is a local response */
        }
        return spec;
    }
    if (value_at(rule, "sessionPersistence") != NULL) {
        add_session(source, rule, index, spec);
    }
    gateway_add_targets(source, home, refs, edits, spec);
    kube_allow_quiet_streams(source, spec);
    return spec;
}

/* The rules of TLS, TCP and UDP routes have no matches, so their backends share the traffic. */
static json_t *stream_rule(struct source source, const char *home, const json_t *rules)
{
    json_t *refs = kube_keep(source.kube, json_array());
    KUBE_EACH(rule, rules)
    {
        (void)json_array_extend(refs, value_at(rule, "backendRefs"));
    }
    json_t *spec = json_object();
    source.attachments = kube_find_policies(&source, "");
    gateway_add_targets(&source, home, refs, NULL, spec);
    kube_set_text(spec, "tls.termination", text_is(source.kind, "TLSRoute") ? "Passthrough" : "");
    return json_pack("{so sb sO}", "spec", spec, "blocked", source.blocked, "attachments",
                     source.attachments);
}

/* A redirect may change nothing, but Skein wants that spelled out. */
static void complete_redirect(json_t *spec)
{
    json_t *redirect = value_at(spec, "redirect");
    if (redirect != NULL &&
        json_object_size(redirect) == (value_at(redirect, "status") != NULL ? 1U : 0U)) {
        kube_set_text(spec, "redirect.url", "%{scheme}://%{request.header.host}%{request.target}");
    }
}

json_t *gateway_rules(const struct source *source, const char *home)
{
    struct kube *kube = source->kube;
    json_t *result = kube_keep(kube, json_array());
    const json_t *rules = or_default(kube, value_at(source->object, "spec.rules"));
    if (!gateway_is_http(source)) {
        (void)json_array_append_new(result, stream_rule(*source, home, rules));
        return result;
    }
    KUBE_EACH(rule, rules)
    {
        struct source scope = *source; /* an error in one rule does not deny the others */
        scope.attachments = kube_find_policies(source, text_at(rule, "name"));
        json_t *action = http_action(&scope, home, rule, rule_at);
        const json_t *matches = or_default(kube, value_at(rule, "matches"));
        KUBE_EACH(match, matches)
        {
            json_t *spec = json_object();
            if (text_is(source->kind, "GRPCRoute")) {
                add_grpc_match(kube, match, spec);
            } else {
                add_match(match, spec);
            }
            (void)json_object_update_new(spec, json_deep_copy(action));
            complete_redirect(spec);
            (void)json_array_append_new(result,
                                        json_pack("{so sO sb sb sO}", "spec", spec, "at", rule,
                                                  "usesHttp2", scope.uses_http2, "blocked",
                                                  scope.blocked, "attachments", scope.attachments));
        }
    }
    return result;
}
