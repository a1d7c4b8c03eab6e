/*
 * Route rewrite.responses, location, refresh, cookiePath and cookieDomain: rewrites Location,
 * Refresh and the Path and Domain attributes of cookies. The saved state is the length of the
 * request's Host header in two bytes, that header, and the request values that `location` uses.
 */
#include "node/base/ascii.h"
#include "node/base/match_budget.h"
#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/base/url.h"
#include "node/http/uri_decoded.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/response_source.h"
#include "node/proxy/filter/location.h"
#include "node/proxy/filter/policy_keep.h"
#include "node/proxy/filter/rewrite.h"

#include <string.h>
#include <strings.h>

struct text {
    const char *at;
    size_t len;
};

struct replacement {
    struct regex *match;
    const char *replace;
    struct template *value; /* of `replace`, if that is a URL */
};

struct replacements {
    struct replacement *items;
    size_t count;
};

struct response_config {
    bool reverse;
    char *prefix; /* the request's rewrite, escaped, or NULL */
    char *host;   /* likewise, unless it has variables */
    struct policy_keeps keeps;
    struct replacements location;
    struct replacements refresh;
    struct replacements cookie_path;
    struct replacements cookie_domain;
};

static int replacements_init(struct replacements *list, Skein__Replacement *const *from,
                             size_t count, bool ignore_case, struct err_info *err)
{
    list->items = mem_array(count, sizeof(*list->items));
    for (size_t i = 0; i < count; i++) {
        struct regex *match = regex_new(from[i]->match, ignore_case, err);
        if (match == NULL) {
            return err_prefix(err, RC_INVALID, "rewrite");
        }
        list->items[list->count++] =
            (struct replacement){.match = match, .replace = from[i]->replace};
    }
    return RC_OK;
}

static void replacements_deinit(struct replacements *list)
{
    for (size_t i = 0; i < list->count; i++) {
        regex_free(list->items[i].match);
        template_free(list->items[i].value);
    }
    mem_free(list->items);
}

static int compile_variables(struct response_config *config, struct replacements *list,
                             struct err_info *err)
{
    int rc = RC_OK;
    for (size_t i = 0; i < list->count && rc == RC_OK; i++) {
        struct replacement *rule = &list->items[i];
        if (template_is_location(rule->replace)) {
            rc = template_new(rule->replace, TEMPLATE_IN_LOCATION, &rule->value, err);
            rc = rc != RC_OK ? rc : policy_keeps_add(&config->keeps, rule->value, err);
        } else if (template_new(rule->replace, TEMPLATE_IN_LOCATION, &rule->value,
                                &(struct err_info){0}) != RC_OK) {
            rule->value = NULL; /* as with a literal "%{" */
        }
    }
    return rc;
}

static char *escaped_prefix_new(const Skein__RouteSpec *route)
{
    struct buf text;
    buf_init(&text, (size_t)3 * RULE_PATH_MAX);
    (void)buf_puts(&text, route->rewrite->replace_prefix);
    if (route->path_form == SKEIN__ROUTE_SPEC__PATH_FORM__Decoded) {
        uri_path_escape(&text, 0, text.len, URI_TEXT_DECODED);
    }
    size_t len = 0;
    return buf_take(&text, &len);
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__Rewrite *spec = from->route->rewrite;
    if (spec == NULL ||
        (!spec->responses &&
         spec->n_location + spec->n_refresh + spec->n_cookie_path + spec->n_cookie_domain == 0)) {
        return RC_OK;
    }
    struct response_config *config = *ret_config = mem_new(sizeof(*config));
    config->host =
        spec->host != NULL && strchr(spec->host, '%') == NULL ? rewrite_host_new(spec->host) : NULL;
    config->reverse = spec->responses;
    config->prefix =
        spec->responses && spec->replace_prefix != NULL ? escaped_prefix_new(from->route) : NULL;
    int rc = replacements_init(&config->location, spec->location, spec->n_location, false, err);
    if (rc == RC_OK) {
        rc = replacements_init(&config->cookie_path, spec->cookie_path, spec->n_cookie_path, false,
                               err);
    }
    if (rc == RC_OK) {
        rc = replacements_init(&config->cookie_domain, spec->cookie_domain, spec->n_cookie_domain,
                               true, err);
    }
    if (rc == RC_OK) {
        rc = replacements_init(&config->refresh, spec->refresh, spec->n_refresh, false, err);
    }
    if (rc == RC_OK) {
        rc = compile_variables(config, &config->refresh, err);
    }
    return rc != RC_OK ? rc : compile_variables(config, &config->location, err);
}

static void free_config(void *arg)
{
    struct response_config *config = arg;
    policy_keeps_deinit(&config->keeps);
    replacements_deinit(&config->location);
    replacements_deinit(&config->refresh);
    replacements_deinit(&config->cookie_path);
    replacements_deinit(&config->cookie_domain);
    mem_free(config->host);
    mem_free(config->prefix);
    mem_free(config);
}

/* ---- text ---- */

static struct text skip(struct text text, size_t len)
{
    return (struct text){text.at + len, text.len - len};
}

/* The part before the first of these bytes. */
static struct text before(struct text text, const char *stops)
{
    size_t len = 0;
    while (len < text.len && strchr(stops, text.at[len]) == NULL) {
        len++;
    }
    return (struct text){text.at, len};
}

static struct text trim(struct text text)
{
    ascii_trim(&text.at, &text.len);
    return text;
}

static bool starts_with(struct text text, const char *word)
{
    return ascii_starts_nocase(text.at, text.len, word);
}

static struct text text_of(const char *word)
{
    return (struct text){word, strlen(word)};
}

static bool is_same(struct text left, struct text right)
{
    return left.len == right.len && strncasecmp(left.at, right.at, left.len) == 0;
}

static bool equals(struct text text, const char *word)
{
    return is_same(text, text_of(word));
}

static struct text without_final_slashes(const char *path)
{
    size_t len = strlen(path);
    while (len != 0 && path[len - 1] == '/') {
        len--;
    }
    return (struct text){path, len};
}

static void put(const struct filter *filter, struct text text)
{
    (void)buf_put(filter->added, text.at, text.len);
}

/* ---- what is known of the request ---- */

/* Empty if the request had no Host. */
static struct text request_host(const struct filter *filter)
{
    const char *state = filter_state(filter, NULL);
    uint16_t len = 0;
    memcpy(&len, state, sizeof(len));
    return (struct text){state + sizeof(len), len};
}

/* The Host that the endpoint got from rewrite.host, or NULL. */
static const char *inner_host(const struct filter *filter)
{
    const struct response_config *config = filter->config;
    return config->host != NULL ? config->host : rewrite_sent_host(filter);
}

struct location_source {
    struct response_source response;
    const char *subject;
};

static struct template_value location_value(void *ctx, const struct template_part *part)
{
    struct location_source *source = ctx;
    struct response_source *response = &source->response;
    if (part->var != TEMPLATE_GROUP) {
        return response_value(response, part);
    }
    const char reference[] = {'$', (char)('0' + part->len), '\0'};
    buf_reset(response->scratch);
    regex_expand(response->exchange->worker->regex, source->subject, reference, response->scratch);
    return (struct template_value){response->scratch->data, response->scratch->len};
}

/* ---- values; each function appends to the open field ---- */

/* Directly after the match of the subject. */
static void put_template(const struct filter *filter, const struct template *value,
                         struct text subject)
{
    struct text state = {0};
    state.at = filter_state(filter, &state.len);
    struct text kept = skip(state, sizeof(uint16_t) + request_host(filter).len);
    struct location_source source = {
        .response = {.exchange = filter->exchange,
                     .head = filter->response->head,
                     .bytes = filter->response->bytes,
                     .kept = kept.at,
                     .kept_len = kept.len,
                     .scratch = &filter->exchange->worker->value},
        .subject = subject.at,
    };
    struct location url = location_begin(value, filter->added);
    url.may_have_scheme = true; /* that of the endpoint's own URL */
    if (starts_with(subject, "//") && value->count != 0 && value->parts[0].var == TEMPLATE_GROUP) {
        url.is_path = false; /* the endpoint itself has named the host */
    }
    location_render(&url, location_value, &source);
}

static enum match_result put_replaced(const struct filter *filter, const struct replacements *list,
                                      struct text value)
{
    struct regex_scratch **scratch = &filter->exchange->worker->regex;
    enum match_result result = MATCH_NO;
    for (size_t i = 0; i < list->count && result == MATCH_NO; i++) {
        result = regex_match(list->items[i].match, value.at, value.len, scratch);
        if (result == MATCH_YES && list->items[i].value != NULL) {
            put_template(filter, list->items[i].value, value);
        } else if (result == MATCH_YES) {
            regex_expand(*scratch, value.at, list->items[i].replace, filter->added);
        }
    }
    return result;
}

/* Replaces rewrite.replacePrefix with the route's path. */
static void put_public_path(const struct filter *filter, struct text path, bool is_cookie)
{
    const struct response_config *config = filter->config;
    const struct rule *rule = filter->exchange->rule;
    if (!config->reverse || config->prefix == NULL || !starts_with(path, "/")) {
        put(filter, path);
        return;
    }
    struct text inner = without_final_slashes(config->prefix);
    struct text outer = without_final_slashes(rule->path);
    struct text rest = skip(path, MIN(inner.len, path.len));
    bool by_string = rule->path_type == PATH_STRING_PREFIX && config->prefix[inner.len] == '\0';
    if (path.len < inner.len || memcmp(path.at, inner.at, inner.len) != 0 ||
        (!by_string && rest.len != 0 && rest.at[0] != '/')) {
        put(filter, path);
        return;
    }
    if (is_cookie && equals(rest, "/")) {
        rest.len = 0; /* a browser does not send a cookie for /app/ to /app */
    }
    size_t start = filter->added->len;
    put(filter, outer);
    if (rule->path_form == PATH_FORM_DECODED) {
        uri_path_escape(filter->added, start, filter->added->len, URI_TEXT_DECODED);
    }
    if (outer.len == 0 || (by_string && outer.len != rule->path_len)) {
        /* A browser reads a Location that begins with two slashes as another host. */
        while (starts_with(rest, "/") || starts_with(rest, "\\") || starts_with(rest, "\t")) {
            rest = skip(rest, 1);
        }
        (void)buf_putc(filter->added, '/');
    }
    put(filter, rest);
}

/* The host of an authority, without its port. */
static struct text name_of(struct text authority)
{
    size_t literal = starts_with(authority, "[") ? before(authority, "]").len : 0;
    return (struct text){authority.at, literal + before(skip(authority, literal), ":").len};
}

/* Whether the authority is `own`, or its name with no port or the endpoint's. Any other port is
 * another service. */
static bool is_service(const struct filter *filter, struct text authority, struct text own)
{
    struct text port = skip(authority, name_of(authority).len);
    char origin[ADDR_TEXT_MAX];
    const char *own_port = strrchr(addr_format(exchange_origin(filter->exchange), origin), ':');
    return is_same(authority, own) ||
           (is_same(name_of(authority), name_of(own)) &&
            (port.len == 0 || (own_port != NULL && equals(port, own_port))));
}

/* Whether the authority of a URL is one by which the endpoint knows itself. */
static bool names_endpoint(const struct filter *filter, struct text authority, struct text host)
{
    const char *inner = inner_host(filter);
    const struct addr *origin = exchange_origin(filter->exchange);
    char address[ADDR_TEXT_MAX];
    if (inner != NULL &&
        (equals(name_of(authority), inner) || is_service(filter, authority, text_of(inner)))) {
        return true;
    }
    if (origin->sa.sa_family == AF_UNSPEC) { /* a Unix socket */
        return equals(authority, SOCKET_HOST) || is_service(filter, authority, host);
    }
    return equals(authority, addr_format(origin, address)) ||
           equals(authority, addr_format_ip(origin, address)) ||
           is_service(filter, authority, host);
}

static void put_public_url(const struct filter *filter, struct text url)
{
    const struct url_parts parts = url_split(url.at, url.len);
    bool https = parts.is_https;
    if (https || parts.is_http || starts_with(url, "//")) {
        struct text authority = {parts.authority, parts.authority_len};
        struct text host = request_host(filter);
        if (host.len == 0 || !names_endpoint(filter, authority, host)) {
            put(filter, url);
            return;
        }
        /* A redirect from HTTP to HTTPS keeps its scheme, because it would otherwise loop. */
        bool secure = filter->exchange->secure;
        if (https && !secure) {
            host = name_of(host);
        }
        (void)buf_puts(filter->added, https || secure ? "https://" : "http://");
        put(filter, host);
        url = skip(url, (size_t)(parts.rest - url.at));
        if (!starts_with(url, "/")) {
            put_public_path(filter, (struct text){"/", 1}, false);
        }
    }
    struct text path = before(url, "?#");
    put_public_path(filter, path, false);
    put(filter, skip(url, path.len));
}

/* Returns false if a regular expression reached its limit, as does put_cookie. */
static bool put_location(const struct filter *filter, struct text url)
{
    const struct response_config *config = filter->config;
    enum match_result result = put_replaced(filter, &config->location, url);
    if (result == MATCH_NO && config->reverse) {
        put_public_url(filter, url);
    } else if (result == MATCH_NO) {
        put(filter, url);
    }
    return result != MATCH_UNDECIDED;
}

static bool put_refresh(const struct filter *filter, struct text value)
{
    const struct response_config *config = filter->config;
    struct text url = value;
    while (url.len != 0 && !starts_with(url, "url=")) {
        url = skip(url, 1);
    }
    url = skip(url, MIN(url.len, strlen("url=")));
    put(filter, (struct text){value.at, value.len - url.len});
    enum match_result result =
        url.len != 0 ? put_replaced(filter, &config->refresh, url) : MATCH_NO;
    if (result == MATCH_NO) {
        put(filter, url);
    }
    return result != MATCH_UNDECIDED;
}

/* Whether a cookie for this domain belongs to the host (RFC 6265 5.1.3). */
static bool covers(struct text domain, struct text host)
{
    size_t extra = host.len - domain.len;
    return domain.len != 0 && host.len >= domain.len && is_same(skip(host, extra), domain) &&
           (extra == 0 || host.at[extra - 1] == '.');
}

/* A rule that does not match the leading dot leaves it in place, as nginx does. */
static enum match_result put_domain_rule(const struct filter *filter,
                                         const struct replacement *rule, struct text domain)
{
    struct regex_scratch **scratch = &filter->exchange->worker->regex;
    enum match_result result = regex_match(rule->match, domain.at, domain.len, scratch);
    if (result == MATCH_NO && starts_with(domain, ".")) {
        domain = skip(domain, 1);
        result = regex_match(rule->match, domain.at, domain.len, scratch);
        if (result == MATCH_YES && rule->replace[0] != '\0' && rule->replace[0] != '.') {
            (void)buf_putc(filter->added, '.');
        }
    }
    if (result == MATCH_YES) {
        regex_expand(*scratch, domain.at, rule->replace, filter->added);
    }
    return result;
}

static enum match_result put_cookie_domain(const struct filter *filter, struct text domain)
{
    const struct response_config *config = filter->config;
    struct text bare = skip(domain, starts_with(domain, ".") ? 1 : 0); /* browsers ignore the dot */
    for (size_t i = 0; i < config->cookie_domain.count; i++) {
        enum match_result result = put_domain_rule(filter, &config->cookie_domain.items[i], domain);
        if (result != MATCH_NO) {
            return result;
        }
    }
    struct text host = request_host(filter);
    const char *inner = inner_host(filter);
    if (!config->reverse || inner == NULL || host.len == 0 ||
        !covers(bare, name_of(text_of(inner))) || covers(bare, name_of(host))) {
        put(filter, domain);
        return MATCH_NO;
    }
    if (!starts_with(host, "[")) { /* an IPv6 literal cannot be a Domain */
        put(filter, name_of(host));
    }
    return MATCH_YES;
}

/* `attribute` begins with its semicolon. */
static enum match_result put_attribute(const struct filter *filter, struct text attribute,
                                       bool keeps_path)
{
    const struct response_config *config = filter->config;
    struct buf *out = filter->added;
    struct text name = before(attribute, "=");
    bool is_domain = equals(trim(skip(name, 1)), "domain");
    bool is_path = equals(trim(skip(name, 1)), "path") && !keeps_path;
    if (name.len == attribute.len || (!is_domain && !is_path)) {
        put(filter, attribute);
        return MATCH_NO;
    }
    struct text value = trim(skip(attribute, name.len + 1));
    size_t offset = (size_t)(value.at - attribute.at);
    size_t mark = out->len;
    put(filter, (struct text){attribute.at, offset});
    enum match_result result = is_domain ? put_cookie_domain(filter, value)
                                         : put_replaced(filter, &config->cookie_path, value);
    if (is_path && result == MATCH_NO) {
        put_public_path(filter, value, true);
    }
    if (is_domain && result == MATCH_YES && out->len == mark + offset) {
        out->len = mark; /* an empty replacement removes the attribute */
    } else {
        put(filter, skip(attribute, offset + value.len));
    }
    return result;
}

static bool put_cookie(const struct filter *filter, struct text cookie)
{
    /* Browsers reject a __Host- cookie with any path but "/". */
    bool keeps_path = starts_with(cookie, "__Host-");
    struct text part = before(cookie, ";");
    put(filter, part);
    for (struct text rest = skip(cookie, part.len); rest.len != 0; rest = skip(rest, part.len)) {
        part = (struct text){rest.at, 1 + before(skip(rest, 1), ";").len};
        if (put_attribute(filter, part, keeps_path) == MATCH_UNDECIDED) {
            return false;
        }
    }
    return true;
}

/* ---- hooks ---- */

static enum reason on_request(struct filter *filter)
{
    const struct response_config *config = filter->config;
    const struct http_message *request = &filter->request->message;
    const struct h1_span host = request->head->host;
    struct request_source source = request_source_of(filter);
    (void)buf_put(filter->added, &host.len, sizeof(host.len));
    (void)buf_put(filter->added, request->bytes + host.off, host.len);
    policy_keep(&config->keeps, &source, filter->added);
    return filter_save_added(filter);
}

/* Unchanged cookies are written again too, because the order of cookies matters. */
static enum reason on_response(struct filter *filter)
{
    const struct response_config *config = filter->config;
    const struct http_message *response = filter->response;
    for (uint32_t i = 0; i < response->head->field_count; i++) {
        struct h1_field *field = &response->head->fields[i];
        struct text name = {response->bytes + field->name.off, field->name.len};
        struct text value = {response->bytes + field->value.off, field->value.len};
        const char *spelling = NULL;
        bool (*put_value)(const struct filter *, struct text) = NULL;
        if (equals(name, "set-cookie")) {
            spelling = "Set-Cookie";
            put_value = put_cookie;
        } else if (equals(name, "location")) {
            spelling = "Location";
            put_value = put_location;
        } else if (equals(name, "refresh") && config->refresh.count != 0) {
            spelling = "Refresh";
            put_value = put_refresh;
        }
        if (field->drop || field->hop || put_value == NULL) {
            continue;
        }
        size_t mark = http_fields_open(filter->added, spelling);
        match_budget_begin(filter->exchange->rule->route->name, filter->exchange->match_us);
        bool decided = put_value(filter, value);
        filter->exchange->match_us = match_budget_end();
        http_fields_close(filter->added, mark);
        field->drop = true;
        if (!decided) {
            return REASON_MATCH_LIMIT;
        }
    }
    return REASON_NONE;
}

FILTER(rewrite_response) = {
    .name = "rewrite.responses",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_RESPONSE] = on_response},
};
