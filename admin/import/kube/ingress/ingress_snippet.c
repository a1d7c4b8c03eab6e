/*
 * Lays the snippets of ingress-nginx over the Routes of an Ingress.
 *
 * A snippet is a tenant's input. Any directive that this file does not list may be an access rule,
 * so it denies the Ingress, or the location that has it. The walk of nginx/ evaluates the
 * variables, and turns each return, rewrite, if and location into a rule: a part of a Route's spec,
 * here with optional "edits". The policy has the rules in "pathRules" for a configuration-snippet,
 * and in "hostRules" and "locations" for a server-snippet.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "proto/validate/checks.h"

enum { DIRECTIVES_MAX = 256 };

struct reader {
    struct source *source;
    const char *name;
    const json_t *snippet;
    json_t *policy;
    bool in_location;
    bool is_allowing; /* an allow still lacks its deny all */
};

/* These change neither where a request goes, nor who may send it, nor what the endpoint gets. */
static const char tuning[] =
    "proxy_buffering proxy_buffers proxy_buffer_size proxy_request_buffering "
    "proxy_busy_buffers_size client_body_buffer_size client_header_buffer_size "
    "proxy_max_temp_file_size large_client_header_buffers gzip gzip_* brotli brotli_* "
    "chunked_transfer_encoding keepalive_* client_*_timeout send_timeout proxy_cache_bypass "
    "proxy_no_cache proxy_cache=off proxy_redirect=off proxy_http_version=1.1 server_tokens "
    "tcp_no* access_log error_log log_not_found proxy_headers_hash_* "
    "http2_* grpc_buffer_size *_socket_keepalive proxy_temp_file_write_size client_body_in_* "
    "proxy_ignore_client_abort proxy_force_ranges proxy_intercept_errors=off proxy_pass_header "
    "proxy_pass_request_*=on proxy_ssl_session_reuse sendfile* aio* directio* output_buffers "
    "postpone_output lingering_* reset_timedout_connection open_file_cache* rewrite_log "
    "log_subrequest etag if_modified_since max_ranges msie_* autoindex* index default_type "
    "fastcgi_*buffer* fastcgi_*_timeout uwsgi_*_timeout limit_rate* proxy_limit_rate resolver* "
    "ssl_session_* ssl_buffer_size ssl_stapling* ssl_prefer_server_ciphers opentelemetry* "
    "proxy_*_timeout grpc_*_timeout opentracing* auth_basic=off auth_request=off modsecurity=off "
    "ignore_invalid_headers=on *_ssl_verify=off *_ssl_server_name=off ssl_verify_client=off "
    "ssl_early_data=off merge_slashes=on ssi=off mirror=off proxy_store=off *_hash_*_size "
    "*_pool_size *_temp_path *send_lowat read_ahead *_buffer_size grpc_pass_header "
    "uninitialized_variable_warn";

/* Skein lacks these. They change responses, but not who may send which request. */
static const char dispensable[] =
    "sub_filter* subs_filter* charset* source_charset override_charset add_trailer gunzip "
    "proxy_cookie_flags proxy_cookie_path proxy_cookie_domain proxy_redirect proxy_http_version "
    "absolute_redirect port_in_redirect server_name_in_redirect proxy_next_upstream* "
    "grpc_next_upstream* proxy_intercept_errors expires *_ssl_server_name *_ssl_protocols "
    "*ssl_ciphers ssl_ecdh_curve ssl_dhparam";

static bool is_tuning(const struct nginx_directive *line)
{
    return !line->has_block && line->words.count > 1 &&
           kube_is_listed(tuning, nginx_word(line, 0), nginx_word(line, 1));
}

/* Returns whether the directive can be left out, and reports it. */
static bool skip_directive(const struct reader *reader, const struct nginx_directive *line)
{
    bool is_lost = !is_tuning(line);
    if (is_lost && (line->has_block || line->words.count < 2 ||
                    !kube_is_listed(dispensable, nginx_word(line, 0), ""))) {
        return false;
    }
    kube_report(reader->source, is_lost ? KUBE_CHANGED : KUBE_NOTE, reader->snippet,
                "%s: %s is ignored", reader->name, nginx_word(line, 0));
    return true;
}

/* ---- variables ---- */

/* These have the same meaning in every server and location. */
static const char built_in_variables[] =
    "remote_addr remote_port request_method request_uri uri args query_string request_id "
    "proxy_add_x_forwarded_for ssl_client_s_dn ssl_client_i_dn "
    "ssl_client_escaped_cert http_ arg_ cookie_";

struct surroundings {
    const struct source *source;
    struct service_ref service;
    const json_t *own; /* further variables, and their templates */
    bool is_literal;
};

bool nginx_is_own_host(const char *text)
{
    return among(text, "$host $http_host $best_http_host $server_name");
}

/* The variables that the template of ingress-nginx sets, or that depend on its server block. */
static const char *template_variable(const void *ctx, const char *name)
{
    const struct surroundings *around = ctx;
    const struct source *source = around->source;
    const struct service_ref service = around->service;
    const char *host = text_or(text_at(source->policy, "host"), "*");
    host = *host != '*' ? host : NULL;
    const struct {
        const char *names, *template, *literal;
    } variables[] = {
        {"namespace", source->namespace_, source->namespace_},
        {"ingress_name", source->name, source->name},
        {"service_name", service.name, service.name},
        {"service_port", service.port, service.port},
        {"host server_name", "%{host}", host},
        {"http_host best_http_host", "%{request.header.host}", host},
        {"scheme pass_access_scheme", "%{scheme}", NULL},
        {"server_port pass_port", "%{listener.port}", NULL},
        {"ssl_client_verify", "%{cert.verify}", NULL},
    };
    const char *value = json_string_value(json_object_get(around->own, name));
    for (size_t i = 0; value == NULL && i < ARRAY_LEN(variables); i++) {
        if (among(name, variables[i].names)) {
            value = around->is_literal ? variables[i].literal : variables[i].template;
        }
    }
    return value;
}

const char *nginx_expand_with(const struct source *source, const json_t *backend, const json_t *own,
                              const char *text, enum form form)
{
    if (strlen(text) > HEADER_VALUE_MAX) {
        return NULL;
    }
    if (strpbrk(text, "$%") == NULL) {
        return kube_printf(source->kube, "%s", text);
    }
    struct surroundings around = {source, ingress_service(source, backend), own,
                                  form == AS_CONSTANT || form == AS_PATH};
    struct nginx_snippet snippet = {template_variable, &around, around.is_literal,
                                    built_in_variables};
    const json_t *value = kube_keep(source->kube, nginx_snippet_text(&snippet, text, form));
    return json_string_length(value) <= HEADER_VALUE_MAX ? json_string_value(value) : NULL;
}

const char *nginx_expand(const struct source *source, const json_t *backend, const char *text,
                         enum form form)
{
    return nginx_expand_with(source, backend, NULL, text, form);
}

const char *nginx_read_variable(struct kube *kube, const char **cursor)
{
    size_t len = 0;
    const char *name = nginx_scan_variable(cursor, &len);
    return kube_prefix(kube, name, len);
}

const char *nginx_header_of(struct kube *kube, const char *variable)
{
    const char *rest = after(variable, "http_");
    if (rest == NULL || *rest == '\0' || strlen(rest) >= 128) {
        return NULL;
    }
    return draft_replace(unconst(kube_printf(kube, "%s", rest)), "_", '-');
}

const char *nginx_search_pattern(struct kube *kube, const char *text, bool ignore_case, bool lines)
{
    struct draft draft;
    draft_init(&draft, 0);
    const char *whole = nginx_whole_pattern(&draft, text, ignore_case, lines);
    whole = whole != NULL ? kube_printf(kube, "%s", whole) : NULL;
    draft_release(&draft);
    return whole;
}

/* ---- headers ---- */

/* An endpoint may decide on access by a request header, unless that only has a time. */
static bool add_edit(struct source *source, json_t *policy, struct nginx_edit edit)
{
    if (nginx_add_edit(source, policy, edit)) {
        return true;
    }
    if (edit.in_request &&
        !kube_is_listed("*$msec* *${msec}* $request_time $time_*", edit.value, "")) {
        return false;
    }
    kube_report(source, KUBE_CHANGED, NULL,
                "the header %s is left out: its variables cannot be translated", edit.name);
    edit.value = "";
    return nginx_add_edit(source, policy, edit);
}

/* Records the Cache-Control of `expires`. */
static bool read_expires(const char *text, json_t *policy)
{
    json_t *value = text_is(text, "off") ? json_string("") : nginx_cache_control(text);
    kube_set(policy, "expires", value);
    return value != NULL;
}

/* more_set_headers and its relatives take any number of "Name: value" or "Name". */
static bool add_header_list(struct source *source, const struct nginx_directive *line,
                            json_t *policy)
{
    bool in_request = strstr(nginx_word(line, 0), "_input_") != NULL;
    for (size_t i = 1; i < line->words.count; i++) {
        const char *text = nginx_word(line, i);
        size_t len = 0;
        const char *value = nginx_split_header(text, &len);
        struct nginx_edit edit = {.name = kube_prefix(source->kube, text, len),
                                  .value = value,
                                  .in_request = in_request,
                                  .always = !in_request};
        if (*text == '-' || strchr(edit.name, '*') != NULL) {
            kube_report(source, KUBE_CHANGED, NULL,
                        "%s is left out from \"%s\" on: options and wildcards cannot be translated",
                        nginx_word(line, 0), text);
            return !in_request;
        }
        if (!add_edit(source, policy, edit)) {
            return false;
        }
    }
    return line->words.count > 1;
}

static bool read_header(struct source *source, const struct nginx_directive *line, bool in_location,
                        json_t *policy)
{
    const char *directive = nginx_word(line, 0);
    size_t count = line->words.count;
    struct nginx_edit edit = {.name = nginx_word(line, 1), .value = nginx_word(line, 2)};
    if (line->has_block) {
        return false;
    }
    if (among(directive, "more_set_headers more_set_input_headers more_clear_headers "
                         "more_clear_input_headers")) {
        return add_header_list(source, line, policy);
    }
    if (text_is(directive, "proxy_set_header") || text_is(directive, "grpc_set_header")) {
        edit.in_request = true;
        /* Each location of the template sets headers, so it inherits none from the server. */
        return count == 3 && (!in_location || add_edit(source, policy, edit));
    }
    if (text_is(directive, "add_header")) {
        edit.adds = true;
        edit.always = count == 4 && text_is(nginx_word(line, 3), "always");
        return (count == 3 || edit.always) && add_edit(source, policy, edit);
    }
    if (text_is(directive, "expires")) {
        return count == 2 && read_expires(edit.name, policy);
    }
    return among(directive, "proxy_hide_header grpc_hide_header") && count == 2 &&
           nginx_add_edit(source, policy, edit);
}

/* ---- rules ---- */

/* The allow list: whether the walk may see this directive of an if or a location. */
static bool is_for_walk(const struct nginx_directive *line, bool is_location, bool allows_headers)
{
    const char *name = nginx_word(line, 0);
    const char *first = nginx_word(line, 1);
    if (text_is(name, "add_header")) {
        return allows_headers && line->words.count == 3 &&
               strchr(nginx_word(line, 2), '$') == NULL && strcasecmp(first, "Content-Type") == 0;
    }
    return is_location ? among(name, "return default_type") ||
                             (among(name, "allow deny") && text_is(first, "all"))
                       : among(name, "return rewrite");
}

/* Leaves in `block` what the walk may see, and moves its header edits to the rule. Returns false if
 * it has any other directive. */
static bool filter_block(const struct reader *reader, struct nginx_directive *block, json_t *rule)
{
    bool is_location = text_is(nginx_word(block, 0), "location");
    bool allows_headers = is_location || reader->in_location;
    bool denies = false;
    size_t responses = 0;
    struct list lines = block->children;
    block->children.count = 0;
    for (size_t i = 0; i < lines.count; i++) {
        struct nginx_directive *line = lines.items[i];
        const char *name = nginx_word(line, 0);
        bool is_length = allows_headers && text_is(name, "add_header") && line->words.count == 3 &&
                         strcasecmp(nginx_word(line, 1), "Content-Length") == 0;
        if (line->has_block) {
            return false;
        }
        if (is_for_walk(line, is_location, allows_headers)) {
            lines.items[block->children.count++] = line;
            responses += among(name, "return rewrite");
            denies |= text_is(name, "deny");
        } else if (!is_length &&
                   !(allows_headers && read_header(reader->source, line, false, rule)) &&
                   !skip_directive(reader, line)) {
            return false;
        }
    }
    if (is_location && responses == 0 && !denies) {
        kube_report(reader->source, KUBE_NOTE, reader->snippet,
                    "server-snippet: as in ingress-nginx, location %s has no backend and "
                    "responds with 404",
                    nginx_word(block, block->words.count - 1));
    }
    return responses <= 1;
}

/* A rule whose conditions are invalid would match nothing, and so leave its requests open. */
static bool has_valid_conditions(struct source *source, const json_t *rule)
{
    json_t *trial = kube_keep(source->kube, json_pack("{ss s{}}", "host", "*", "respond"));
    kube_copy(trial, rule, "path pathType pathForm match");
    return kube_try(source, "Route", "rule", trial);
}

/* Returns what the walk makes of a directive, or NULL. */
static json_t *walk_rule(const struct reader *reader, struct nginx_directive *line)
{
    struct source *source = reader->source;
    struct surroundings around = {source, .service = ingress_service(source, NULL)};
    struct nginx_snippet snippet = {template_variable, &around, false, built_in_variables};
    json_t *rule = kube_keep(source->kube, json_object());
    if ((line->has_block && !filter_block(reader, line, rule)) ||
        json_object_update_new(rule, nginx_snippet_rule(&snippet, line)) != 0) {
        return NULL;
    }
    if (value_at(rule, "target") != NULL && !line->has_block) {
        bool stays = reader->in_location && text_at_is(rule, "flag", "break");
        kube_set(rule, "rewrite", json_incref(nginx_target(source, text_at(rule, "target"))));
        kube_set(rule, "reenters", stays ? NULL : json_true());
    }
    /* The node refuses other spellings of a path, such as //a, only for 401, 403 and 404. */
    json_int_t status = integer_at(rule, "respond.status");
    if (reader->in_location && ingress_is_local(rule) && status != 401 && status != 403 &&
        status != 404) {
        kube_set_text(rule, "pathForm", "Decoded");
    }
    bool has_effect = ingress_is_local(rule) || value_at(rule, "rewrite") != NULL;
    bool only_edits = reader->in_location && line->has_block && value_at(rule, "target") == NULL &&
                      value_at(rule, "match") != NULL &&
                      kube_find_entry(value_at(rule, "edits"), "list", "request") == NULL;
    kube_set(rule, "onlyEdits", !has_effect && only_edits ? json_true() : NULL);
    return (has_effect || only_edits) && has_valid_conditions(source, rule) ? rule : NULL;
}

/* The directives of a location apply only to its own requests, so only those are denied. */
static json_t *close_location(const struct reader *reader, struct nginx_directive *line)
{
    struct draft draft;
    struct nginx_syntax_error error;
    draft_init(&draft, 0);
    struct nginx_directive closed = *line;
    closed.children = nginx_parse_snippet(&draft, "deny all;", &error)->children;
    json_t *rule = line->has_block ? walk_rule(reader, &closed) : NULL;
    draft_release(&draft);
    if (rule != NULL) {
        kube_report(reader->source, KUBE_ERROR, reader->snippet,
                    "server-snippet: location %s cannot be translated, so its requests get 403",
                    nginx_word(line, line->words.count - 1));
    }
    return rule;
}

static bool read_rule(const struct reader *reader, struct nginx_directive *line)
{
    json_t *policy = reader->policy;
    bool in_location = reader->in_location;
    bool is_location = text_is(nginx_word(line, 0), "location") && !in_location;
    json_t *rule = is_location || among(nginx_word(line, 0), "return rewrite if")
                       ? walk_rule(reader, line)
                       : NULL;
    rule = rule == NULL && is_location ? close_location(reader, line) : rule;
    if (rule == NULL || (in_location && value_at(policy, "returns") != NULL)) {
        return rule != NULL;
    }
    if (value_at(rule, "onlyEdits") != NULL) {
        kube_append(policy, "conditionalEdits", json_incref(rule));
        return true;
    }
    if (in_location && value_at(rule, "match") == NULL) {
        /* It comes before the redirect of an annotation, and nothing after it runs. */
        (void)json_object_del(value_at(policy, "route"), "redirect");
        (void)json_object_update(value_at(policy, "route"), rule);
        kube_set(policy, "returns", json_true());
        return true;
    }
    const char *list = is_location ? "locations" : "hostRules";
    list = in_location ? "pathRules" : list;
    kube_append(policy, list, json_incref(rule));
    kube_set(policy, "refusesOnHost",
             !in_location && value_at(rule, "respond") != NULL ? json_true() : NULL);
    return json_array_size(value_at(policy, list)) <=
           (in_location ? INGRESS_PATH_RULES_MAX : INGRESS_HOST_RULES_MAX);
}

void nginx_apply_rule(const struct source *source, const json_t *rule, json_t *spec)
{
    kube_remove(spec, "redirect respond");
    kube_copy(spec, rule, "path pathType pathForm match redirect respond");
    if (value_at(rule, "rewrite") != NULL) {
        json_t *rewrite = kube_child(spec, "rewrite");
        kube_remove(rewrite, "replacePath query mergeSlashes");
        (void)json_object_update_new(rewrite, json_deep_copy(value_at(rule, "rewrite")));
    } else { /* nginx runs return and rewrite before its access checks and limits */
        ingress_remove_auth(spec);
        kube_remove(spec, "allowFrom denyFrom rateLimit rateLimits");
        nginx_apply_rule_edits(source, rule, spec);
        ingress_trim_local(spec);
    }
    nginx_remove_absent_groups(spec);
}

/* ---- the whole snippet ---- */

/* Translates "deny NETWORK; ... allow NETWORK; ... deny all;" in an Ingress without an allow list.
 */
static bool add_address_rule(struct reader *reader, const struct nginx_directive *line)
{
    bool allows = text_is(nginx_word(line, 0), "allow");
    bool has_list = value_at(reader->policy, "route.allowFrom") != NULL;
    if (!among(nginx_word(line, 0), "allow deny") || line->words.count != 2 || line->has_block ||
        (has_list && !reader->is_allowing)) {
        return false;
    }
    if (text_is(nginx_word(line, 1), "all")) {
        reader->is_allowing = false;
        return !allows && has_list;
    }
    json_t *network = kube_keep(reader->source->kube, nginx_rule_network(line));
    if (json_is_string(network)) {
        kube_append(reader->policy, allows ? "route.allowFrom" : "route.denyFrom",
                    json_incref(network));
    }
    reader->is_allowing |= allows;
    return network != NULL && allows == reader->is_allowing;
}

/* Without a trusted proxy in the ConfigMap, nginx never reads the header. */
static void report_real_ip_header(struct source *source, const char *name, const json_t *snippet)
{
    bool is_read = nginx_setting_is_on(source, "use-forwarded-headers", false) ||
                   nginx_setting_is_on(source, "enable-real-ip", false) ||
                   nginx_setting_is_on(source, "use-proxy-protocol", false);
    kube_report(source, is_read ? KUBE_CHANGED : KUBE_NOTE, snippet,
                "%s: real_ip_header is ignored; Settings.trustedProxies takes the client from "
                "X-Forwarded-For",
                name);
}

/* Skein has one timeout for reading and sending, so the longest value applies. */
static bool read_limit(const struct reader *reader, const char *directive, const char *value)
{
    json_t *route = value_at(reader->policy, "route");
    if (text_is(directive, "client_max_body_size") && ngx_bytes(value) >= 0) {
        kube_set(route, "limits.bodyBytes", json_integer(ngx_bytes(value)));
        return true;
    }
    if (!kube_is_listed("proxy_*_timeout grpc_*_timeout client_body_timeout send_timeout",
                        directive, "") ||
        strstr(directive, "next_upstream") != NULL || ngx_milliseconds(value) <= 0) {
        return false;
    }
    const char *field =
        *directive == 'c' || *directive == 's' ? "timeouts.client" : "timeouts.server";
    field = strstr(directive, "connect") != NULL ? "timeouts.connect" : field;
    uint64_t ms = MIN((uint64_t)ngx_milliseconds(value), (uint64_t)TIMEOUT_MS_MAX);
    char text[DURATION_TEXT_MAX];
    if (ms > kube_milliseconds(text_at(route, field)) &&
        (*directive != 'g' || text_at_is(reader->policy, "backend.protocol", "Http2"))) {
        kube_set_text(route, field, duration_format(ms, text));
        kube_set_text(route, "timeouts.tunnel", text_is(field, "timeouts.server") ? text : "");
    }
    return true;
}

static bool read_directive(struct reader *reader, struct nginx_directive *line)
{
    const char *name = reader->name;
    struct source *source = reader->source;
    const json_t *snippet = reader->snippet;
    json_t *policy = reader->policy;
    bool in_location = reader->in_location;
    bool in_ingress = text_is(source->kind, "Ingress");
    const char *directive = nginx_word(line, 0);
    bool has_one_value = line->words.count == 2 && !line->has_block;
    if (ingress_take_cache_directive(source, name, snippet, line, policy)) {
        return true;
    }
    /* Each location of the template overrides these, so they have no effect in a server. */
    if (has_one_value && !in_location &&
        draft_is_listed(directive, "proxy_*_timeout client_max_body_size")) {
        kube_report(source, KUBE_NOTE, snippet, "%s: %s is ignored", name, directive);
        return true;
    }
    if (has_one_value && in_ingress && read_limit(reader, directive, nginx_word(line, 1))) {
        return true;
    }
    if (!in_location && has_one_value && text_is(directive, "underscores_in_headers")) {
        if (text_is(nginx_word(line, 1), "on")) {
            kube_set(policy, "route.dropUnusualHeaders", json_false());
        }
        return true;
    }
    if (in_ingress && has_one_value && text_is(directive, "real_ip_header")) {
        report_real_ip_header(source, name, snippet);
        kube_set(policy, "hasRealIpHeader", json_true());
        return true;
    }
    return (in_location && in_ingress &&
            (ingress_take_auth_directive(source, line, policy) ||
             add_address_rule(reader, line))) ||
           read_header(source, line, in_location, policy) || skip_directive(reader, line) ||
           (in_ingress && read_rule(reader, line));
}

static size_t count_directives(const struct nginx_directive *block)
{
    size_t count = block->children.count;
    for (size_t i = 0; i < block->children.count; i++) {
        count += count_directives(block->children.items[i]);
    }
    return count;
}

const struct nginx_directive *nginx_parse_annotation(struct source *source, struct draft *draft,
                                                     const char *name, const json_t *snippet)
{
    const char *text = text_of(snippet);
    struct nginx_syntax_error error = {0};
    const struct nginx_directive *all = nginx_parse_snippet(
        draft,
        text_is(name, "configuration-snippet") ? ingress_without_cookie_block(source, text) : text,
        &error);
    if (all == NULL) {
        kube_report(source, KUBE_BLOCK, snippet, "%s: line %zu: %s", name, error.line, error.text);
    } else if (count_directives(all) > DIRECTIVES_MAX) {
        kube_report(source, KUBE_BLOCK, snippet, "%s has more than %d directives", name,
                    DIRECTIVES_MAX);
        return NULL;
    }
    return all;
}

/* A block with an add_header of its own inherits none. */
static void remove_inherited_additions(const struct nginx_directive *all, json_t *policy)
{
    bool adds = false;
    for (size_t i = 0; i < all->children.count; i++) {
        adds |= text_is(nginx_word(all->children.items[i], 0), "add_header");
    }
    json_t *edits = value_at(policy, "edits");
    for (size_t i = json_array_size(edits); adds && i-- > 0;) {
        if (json_is_true(value_at(json_array_get(edits, i), "adds"))) {
            (void)json_array_remove(edits, i);
        }
    }
}

bool nginx_read_snippet(struct source *source, const char *name, const json_t *snippet,
                        json_t *policy)
{
    if (snippet == NULL) {
        return true;
    }
    struct draft draft;
    draft_init(&draft, 0);
    const struct nginx_directive *all = nginx_parse_annotation(source, &draft, name, snippet);
    struct reader reader = {source, name, snippet, policy,
                            .in_location = among(name, "configuration-snippet location-snippet")};
    bool known = all != NULL;
    if (known && text_is(name, "configuration-snippet")) {
        remove_inherited_additions(all, policy);
    }
    for (size_t i = 0; known && i < all->children.count; i++) {
        struct nginx_directive *line = all->children.items[i];
        known = read_directive(&reader, line);
        if (!known) {
            kube_report(source, KUBE_BLOCK, snippet, "%s: \"%s %s\" cannot be translated", name,
                        nginx_word(line, 0), nginx_word(line, 1));
        }
    }
    draft_release(&draft);
    bool is_open = reader.is_allowing;
    bool has_list =
        value_at(policy, "route.allowFrom") != NULL || value_at(policy, "route.denyFrom") != NULL;
    if (known && (is_open || (value_at(policy, "hasRealIpHeader") != NULL && has_list))) {
        kube_report(source, KUBE_BLOCK, snippet, "%s: %s cannot be translated", name,
                    is_open ? "allow without a final deny all"
                            : "real_ip_header with an address list");
        return false;
    }
    return known;
}
