/*
 * Reads a snippet, and translates its headers and address lists. Any directive that is not known
 * here or in ingress_rules.c may be an access rule, so it denies the Ingress.
 */
#include "admin/import/kube/ingress/ingress.h"

enum { DIRECTIVES_MAX = 256 };

/* These change neither where a request goes, nor who may send it, nor what the endpoint gets. */
static const char tuning[] =
    "proxy_buffering proxy_buffers proxy_buffer_size proxy_request_buffering "
    "proxy_busy_buffers_size client_body_buffer_size client_header_buffer_size "
    "proxy_max_temp_file_size large_client_header_buffers gzip gzip_* brotli brotli_* "
    "chunked_transfer_encoding keepalive_* client_*_timeout send_timeout proxy_cache_bypass "
    "proxy_no_cache proxy_cache=off proxy_redirect=off proxy_http_version=1.1 server_tokens "
    "tcp_no* access_log error_log log_not_found proxy_headers_hash_*";

/* Each location of the template overrides these, so they have no effect in a server. */
static const char overridden[] = "proxy_*_timeout client_max_body_size";

bool nginx_is_tuning(const struct nginx_directive *line)
{
    return !line->has_block && line->words.count > 1 &&
           kube_is_listed(tuning, nginx_word(line, 0), nginx_word(line, 1));
}

/* more_set_headers and its relatives take any number of "Name: value" or "Name". */
static bool add_header_list(struct source *source, const struct nginx_directive *line,
                            json_t *policy)
{
    bool in_request = strstr(nginx_word(line, 0), "_input_") != NULL;
    for (size_t i = 1; i < line->words.count; i++) {
        const char *text = nginx_word(line, i);
        const char *colon = strchrnul(text, ':');
        struct nginx_edit edit = {.name =
                                      kube_printf(source->kube, "%.*s", (int)(colon - text), text),
                                  .value = colon + strspn(colon, ": "),
                                  .in_request = in_request,
                                  .always = !in_request};
        if (*text == '-' || strchr(edit.name, '*') != NULL ||
            !nginx_add_edit(source, policy, edit)) {
            return false;
        }
    }
    return line->words.count > 1;
}

bool nginx_read_header(struct source *source, const struct nginx_directive *line, bool in_location,
                       json_t *policy)
{
    const char *directive = nginx_word(line, 0);
    size_t count = line->words.count;
    struct nginx_edit edit = {.name = nginx_word(line, 1), .value = nginx_word(line, 2)};
    if (line->has_block) {
        return false;
    }
    if (draft_index(directive, "more_set_headers more_set_input_headers more_clear_headers "
                               "more_clear_input_headers") >= 0) {
        return add_header_list(source, line, policy);
    }
    if (text_is(directive, "proxy_set_header") || text_is(directive, "grpc_set_header")) {
        edit.in_request = true;
        /* Each location of the template sets headers, so it inherits none from the server. */
        return count == 3 && (!in_location || nginx_add_edit(source, policy, edit));
    }
    if (text_is(directive, "add_header")) {
        edit.adds = true;
        edit.always = count == 4 && text_is(nginx_word(line, 3), "always");
        return (count == 3 || edit.always) && nginx_add_edit(source, policy, edit);
    }
    return text_is(directive, "proxy_hide_header") && count == 2 &&
           nginx_add_edit(source, policy, edit);
}

/*
 * Translates "deny NETWORK; ... allow NETWORK; ... deny all;" in an Ingress without address lists.
 * "lists" in the policy is Denying, Allowing or Closed.
 */
static bool add_address_rule(const struct nginx_directive *line, json_t *policy)
{
    bool allows = text_is(nginx_word(line, 0), "allow");
    const char *network = nginx_word(line, 1);
    const char *state = text_at(policy, "lists");
    if ((!allows && !text_is(nginx_word(line, 0), "deny")) || line->words.count != 2 ||
        line->has_block || text_is(state, "Closed") ||
        (*state == '\0' && value_at(policy, "route.allowFrom") != NULL)) {
        return false;
    }
    bool has_allowed = text_is(state, "Allowing");
    if (text_is(network, "all")) {
        kube_set_text(policy, "lists", "Closed");
        return !allows && has_allowed;
    }
    kube_append(policy, allows ? "route.allowFrom" : "route.denyFrom", json_string(network));
    kube_set_text(policy, "lists", allows ? "Allowing" : "Denying");
    return allows || !has_allowed;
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

static bool has_address_rule(const json_t *policy)
{
    return value_at(policy, "route.allowFrom") != NULL ||
           value_at(policy, "route.denyFrom") != NULL;
}

static bool read_directive(struct source *source, const char *name, const json_t *snippet,
                           const struct nginx_directive *line, json_t *policy)
{
    bool in_location = text_is(name, "configuration-snippet") || text_is(name, "location-snippet");
    bool in_ingress = text_is(source->kind, "Ingress");
    const char *directive = nginx_word(line, 0);
    bool has_one_value = line->words.count == 2 && !line->has_block;
    if (ingress_take_cache_directive(source, name, snippet, line, policy)) {
        return true;
    }
    if (nginx_is_tuning(line) ||
        (!in_location && has_one_value && kube_is_listed(overridden, directive, ""))) {
        kube_report(source, KUBE_NOTE, snippet, "%s: %s is ignored", name, directive);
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
             add_address_rule(line, policy))) ||
           nginx_read_header(source, line, in_location, policy) ||
           (in_ingress && nginx_read_rule(source, line, in_location));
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
    bool known = all != NULL;
    if (known && text_is(name, "configuration-snippet")) {
        remove_inherited_additions(all, policy);
    }
    for (size_t i = 0; known && i < all->children.count; i++) {
        const struct nginx_directive *line = all->children.items[i];
        known = read_directive(source, name, snippet, line, policy);
        if (!known) {
            kube_report(source, KUBE_BLOCK, snippet, "%s: \"%s %s\" cannot be translated", name,
                        nginx_word(line, 0), nginx_word(line, 1));
        }
    }
    draft_release(&draft);
    bool is_open = text_is(text_at(policy, "lists"), "Allowing");
    if (known &&
        (is_open || (value_at(policy, "hasRealIpHeader") != NULL && has_address_rule(policy)))) {
        kube_report(source, KUBE_BLOCK, snippet, "%s: %s cannot be translated", name,
                    is_open ? "allow without a final deny all"
                            : "real_ip_header with an address list");
        return false;
    }
    return known;
}
