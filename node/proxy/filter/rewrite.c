/*
 * Rewriting of paths and Location; see rewrite.h.
 */
#include "node/proxy/filter/rewrite.h"

#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/base/url.h"
#include "node/http/uri_decoded.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/headers.h"
#include "node/proxy/filter/policy_keep.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/match/exchange_match.h"
#include "node/proxy/match/path_match.h"

#include <string.h>

size_t rewrite_segments(const char *rule_path)
{
    size_t count = 0;
    size_t len = strlen(rule_path);
    if (len != 0 && rule_path[len - 1] == '/') {
        len--;
    }
    for (size_t i = 0; i < len; i++) {
        count += rule_path[i] == '/';
    }
    return count;
}

void rewrite_prefix(const char *replacement, size_t segments, const char *path, size_t len,
                    struct buf *out)
{
    size_t at = 0;
    for (size_t i = 0; i < segments && at < len; i++) {
        at++;
        while (at < len && path[at] != '/') {
            at++;
        }
    }
    size_t keep = strlen(replacement);
    if (at == len) {
        (void)buf_put(out, keep != 0 ? replacement : "/", MAX(keep, (size_t)1));
        return;
    }
    while (keep != 0 && replacement[keep - 1] == '/') {
        keep--;
    }
    if (keep == 0) {
        /* "//x" would name a host to whoever takes it for a reference. */
        while (at + 1 < len && path[at + 1] == '/') {
            at++;
        }
    }
    (void)buf_put(out, replacement, keep);
    (void)buf_put(out, path + at, len - at);
}

bool rewrite_uses_pattern(const struct rule *rule, const char *prefix, const char *path)
{
    return (path != NULL && (rule->has_groups || rule->path_form == PATH_FORM_DECODED)) ||
           (prefix != NULL &&
            (rule->path_type == PATH_STRING_PREFIX || rule->path_form == PATH_FORM_DECODED));
}

static void replace_decoded_prefix(const struct filter *filter, const char *prefix,
                                   const struct uri_path *subject, struct buf *out)
{
    const struct rule *rule = filter->exchange->rule;
    size_t rest = subject->len - rule->path_len;
    if (rule->path_type == PATH_STRING_PREFIX) {
        (void)buf_puts(out, prefix);
        (void)buf_put(out, subject->at + rule->path_len, rest);
    } else {
        rewrite_prefix(prefix, rewrite_segments(rule->path), subject->at, subject->len, out);
    }
    /* As in NGINX, the rest of a path that arrived without escapes gets none. */
    struct template_value received = filter_path(filter);
    bool had_escapes = memchr(received.at, '%', received.len) != NULL;
    if (!out->full) {
        uri_path_escape(out, 0, out->len - (had_escapes ? 0 : rest), URI_TEXT_DECODED);
    }
}

enum reason rewrite_pattern(const struct filter *filter, const char *prefix, const char *path,
                            struct buf *out)
{
    const struct rule *rule = filter->exchange->rule;
    struct uri_path subject;
    buf_reset(out);
    enum reason reason = path_subject(filter, &subject);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (path != NULL && rule->has_groups) {
        path_expand(filter, &subject, path, out);
    } else if (path != NULL) {
        (void)buf_puts(out, path);
        uri_path_escape(out, 0, out->len, URI_TEXT_DECODED);
    } else if (rule->path_form == PATH_FORM_DECODED) {
        replace_decoded_prefix(filter, prefix, &subject, out);
    } else {
        size_t at = rule->path_len;
        at += at < subject.len && subject.at[at] == '/' && prefix[strlen(prefix) - 1] == '/';
        (void)buf_puts(out, prefix);
        (void)buf_put(out, subject.at + at, subject.len - at);
    }
    if (out->full) {
        return REASON_URI_TOO_LONG;
    }
    /* A cut inside a segment can create a dot segment: "/static../x" becomes "/files/../x". */
    char scratch[WORKER_SCRATCH_BYTES] UNINITIALIZED;
    struct uri_path checked;
    int rc =
        uri_path_canon(out->data, out->len, URI_DOTS_REFUSE, scratch, sizeof(scratch), &checked);
    return rc == RC_OK && out->len != 0 ? REASON_NONE : REASON_BAD_PATH;
}

/* RFC 3986 2: what a request target may hold and a URI may not. */
static void put_uri(struct buf *out, const char *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)bytes[i];
        if (c <= 0x20 || c >= 0x7f || strchr("\"#<>\\^`{|}", c) != NULL) {
            char escape[3];
            (void)buf_put(out, url_write_escape(bytes[i], escape), sizeof(escape));
        } else {
            (void)buf_putc(out, (char)c);
        }
    }
}

static uint16_t port_of_scheme(const char *scheme)
{
    return strcmp(scheme, "https") == 0 ? 443 : 80;
}

/* 0: the scheme's own, which is not written. */
static uint16_t port_of(const struct policy_redirect *redirect, const struct redirect_ask *ask,
                        const char *scheme)
{
    uint16_t port = (uint16_t)redirect->spec->port;
    if (port == 0 && redirect->host == NULL && strcmp(scheme, ask->scheme) == 0 && ask->port > 0) {
        port = (uint16_t)ask->port;
    }
    return port == port_of_scheme(scheme) ? 0 : port;
}

static void redirect_path(const struct policy_redirect *redirect, const struct redirect_ask *ask,
                          struct buf *scratch)
{
    buf_reset(scratch);
    if (redirect->spec->replace_path != NULL) {
        (void)buf_puts(scratch, redirect->spec->replace_path);
    } else if (redirect->spec->replace_prefix != NULL) {
        rewrite_prefix(redirect->spec->replace_prefix, rewrite_segments(ask->rule_path), ask->path,
                       ask->path_len, scratch);
    } else {
        (void)buf_put(scratch, ask->path, ask->path_len);
    }
}

void redirect_location(const struct policy_redirect *redirect, const struct redirect_ask *ask,
                       struct buf *scratch, struct buf *out)
{
    const char *scheme = redirect->spec->scheme == SKEIN__REDIRECT__SCHEME__Http    ? "http"
                         : redirect->spec->scheme == SKEIN__REDIRECT__SCHEME__Https ? "https"
                                                                                    : ask->scheme;
    (void)buf_printf(out, "%s://%s", scheme, redirect->host != NULL ? redirect->host : ask->host);
    uint16_t port = port_of(redirect, ask, scheme);
    if (port != 0) {
        (void)buf_printf(out, ":%u", (unsigned)port);
    }
    if (!ask->path_is_ready) {
        redirect_path(redirect, ask, scratch);
    }
    put_uri(out, scratch->data, scratch->len);
    out->full = out->full || scratch->full;
    if (ask->query != NULL) {
        (void)buf_putc(out, '?');
        put_uri(out, ask->query, ask->query_len);
    }
}

char *rewrite_host_new(const char *host)
{
    char name[URI_HOST_MAX + 1];
    struct uri_host parts;
    if (host == NULL) {
        return NULL;
    }
    if (uri_host_canon(host, strlen(host), name, &parts) != RC_OK) {
        return mem_strdup(host);
    }
    return parts.port < 0 ? mem_strdup(name) : mem_printf("%s:%d", name, (int)parts.port);
}

/* ---- the rewrite filter ---- */

/* At most one is set. */
struct host_rewrite {
    char *literal; /* canonical */
    struct template *value;
};

/* The route's rewrite, with the fields of one target laid over it. */
struct target_rewrite {
    Skein__Rewrite spec;
    struct host_rewrite host;
};

struct policy_rewrite {
    const Skein__Rewrite *spec;
    struct host_rewrite host;
    struct rewrite_query *query; /* NULL: no edits */
    size_t target_count;         /* 0 if no target has a rewrite */
    struct target_rewrite targets[];
};

static int host_rewrite_init(struct host_rewrite *host, const char *text, struct err_info *err)
{
    if (text != NULL && strchr(text, '%') != NULL) {
        return template_new(text, TEMPLATE_IN_REQUEST, &host->value, err);
    }
    host->literal = rewrite_host_new(text);
    return RC_OK;
}

static void host_rewrite_deinit(struct host_rewrite *host)
{
    mem_free(host->literal);
    template_free(host->value);
}

static int compile_target(const Skein__Rewrite *route, const Skein__TargetRewrite *own,
                          struct target_rewrite *target, struct err_info *err)
{
    target->spec = *route;
    if (own != NULL && (own->replace_prefix != NULL || own->replace_path != NULL)) {
        target->spec.replace_prefix = own->replace_prefix;
        target->spec.replace_path = own->replace_path;
    }
    if (own != NULL && own->host != NULL) {
        target->spec.host = own->host;
    }
    return host_rewrite_init(&target->host, target->spec.host, err);
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    static const Skein__Rewrite unchanged = SKEIN__REWRITE__INIT;
    const Skein__RouteSpec *route = from->route;
    size_t count = 0;
    for (size_t i = 0; i < route->n_to; i++) {
        count = route->to[i]->rewrite != NULL ? route->n_to : count;
    }
    if (route->rewrite == NULL && count == 0) {
        return RC_OK;
    }
    const Skein__Rewrite *spec = route->rewrite != NULL ? route->rewrite : &unchanged;
    struct policy_rewrite *config = *ret_config =
        mem_new(sizeof(*config) + count * sizeof(*config->targets));
    config->spec = spec;
    config->target_count = count;
    int rc = host_rewrite_init(&config->host, spec->host, err);
    for (size_t i = 0; i < count && rc == RC_OK; i++) {
        rc = compile_target(spec, route->to[i]->rewrite, &config->targets[i], err);
    }
    return rc != RC_OK ? rc : rewrite_query_new(spec->query, spec->n_query, &config->query, err);
}

static void free_config(void *arg)
{
    struct policy_rewrite *config = arg;
    for (size_t i = 0; i < config->target_count; i++) {
        host_rewrite_deinit(&config->targets[i].host);
    }
    rewrite_query_free(config->query);
    host_rewrite_deinit(&config->host);
    mem_free(config);
}

/* Whether merging would hand the endpoint a path that another route is there to serve or block. A
 * route whose own path has repeated slashes asks for that. */
static bool merges_into_other_route(const struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    const struct rules *rules = &exchange->host->rules;
    struct buf *text = &exchange->worker->head_out;
    if (memmem(filter->path->at, filter->path->len, "//", 2) == NULL ||
        strstr(exchange->rule->path, "//") != NULL) {
        return false;
    }
    buf_reset(text);
    int rc = buf_put(text, filter->path->at, filter->path->len);
    ASSERT(rc == RC_OK); /* the buffer holds a whole head */
    const struct uri_path merged = {.at = text->data,
                                    .len = uri_merge_slashes(text->data, text->len)};
    struct rule_choice choice =
        rules->matcher_count != 0
            ? exchange_match(exchange, filter->request, rules, &merged)
            : (struct rule_choice){.rule = rules_match(rules, merged.at, merged.len)};
    const struct rule *other = choice.rule;
    crash_attribute(exchange->crash_subject);
    if (other == NULL || (other == exchange->rule && !choice.undecided)) {
        return false;
    }
    FILTER_CAUSE(exchange,
                 "rewrite.mergeSlashes would make the path %.*s, which belongs to Route %s",
                 (int)merged.len, merged.at, other->route->name);
    return true;
}

static enum reason put_path(const struct filter *filter, const Skein__Rewrite *rewrite,
                            struct buf *out)
{
    const struct rule *rule = filter->exchange->rule;
    if (rewrite_uses_pattern(rule, rewrite->replace_prefix, rewrite->replace_path)) {
        return rewrite_pattern(filter, rewrite->replace_prefix, rewrite->replace_path, out);
    }
    struct template_value path = filter_path(filter);
    buf_reset(out);
    if (rewrite->replace_path != NULL) {
        (void)buf_puts(out, rewrite->replace_path);
    } else if (rewrite->replace_prefix != NULL) {
        rewrite_prefix(rewrite->replace_prefix, rewrite_segments(rule->path), path.at, path.len,
                       out);
    } else {
        (void)buf_put(out, path.at, path.len);
    }
    return REASON_NONE;
}

const char *rewrite_sent_host(const struct filter *filter)
{
    struct filter own = *filter;
    own.row = FILTER_ROW_rewrite;
    return filter_state(&own, NULL);
}

/* Returns the value, in worker->head_out, or NULL if it is not a valid Host. */
static const char *render_host(const struct filter *filter, const struct template *value)
{
    const struct policy_rewrite *config = filter->config;
    struct worker *worker = filter->exchange->worker;
    struct request_source source = request_source_of(filter);
    struct buf *out = &worker->head_out;
    char name[URI_HOST_MAX + 1];
    struct uri_host parts;
    buf_reset(out);
    template_render(value, request_value, &source, out);
    if (out->full || out->len > URI_HOST_MAX + strlen(".:65535") ||
        uri_host_canon(out->data, out->len, name, &parts) != RC_OK) {
        return NULL;
    }
    if (config->spec->responses && filter_state(filter, NULL) == NULL) {
        (void)filter_save(filter, out->data, out->len + 1);
    }
    return out->data;
}

static enum reason replace_host(const struct filter *filter, const struct host_rewrite *rewrite)
{
    static const char cause[] = "the variables of rewrite.host give no valid host";
    struct h1_head *head = filter->request->message.head;
    const char *host =
        rewrite->value != NULL ? render_host(filter, rewrite->value) : rewrite->literal;
    if (host == NULL) {
        access_note(filter->exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
        FILTER_CAUSE(filter->exchange, "%s", cause);
        return REASON_BAD_HOST;
    }
    h1_drop_id(head, H1_HOST);
    head->present |= H1_BIT(H1_HOST); /* also replaces the host of an absolute target */
    http_fields_add(filter->added, "Host", host);
    FILTER_STEP(filter->exchange, "rewrite changes the host to %s", host);
    return REASON_NONE;
}

static enum reason on_forward(struct filter *filter)
{
    const struct policy_rewrite *config = filter->config;
    const Skein__Rewrite *rewrite = config->spec;
    struct exchange *exchange = filter->exchange;
    const struct h1_head *head = filter->request->message.head;
    const struct host_rewrite *host = &config->host;
    size_t index = config->target_count != 0 ? target_headers_selected(filter) : SIZE_MAX;
    if (index != SIZE_MAX) {
        rewrite = &config->targets[index].spec;
        host = &config->targets[index].host;
        FILTER_STEP(exchange, "rewrites depend on the target; these are for to[%zu]", index);
    }
    if (rewrite->host != NULL && replace_host(filter, host) != REASON_NONE) {
        return REASON_BAD_HOST;
    }
    bool keeps_path =
        rewrite->replace_path == NULL && rewrite->replace_prefix == NULL && !rewrite->merge_slashes;
    if ((keeps_path && config->query == NULL) || head->form == H1_FORM_ASTERISK) {
        return REASON_NONE;
    }
    if (rewrite->merge_slashes && merges_into_other_route(filter)) {
        return REASON_AMBIGUOUS_PATH;
    }
    struct buf *target = &exchange->worker->value;
    enum reason reason = put_path(filter, rewrite, target);
    if (rewrite->merge_slashes && target->len != 0) {
        target->len = uri_merge_slashes(target->data, target->len);
        target->data[target->len] = '\0';
    }
    reason = reason != REASON_NONE ? reason : rewrite_query_put(config->query, filter, target);
    if (reason != REASON_NONE) {
        return reason;
    }
    filter->out->target = target->data;
    filter->out->target_len = target->len;
    FILTER_STEP(exchange, "rewrite changes the target to %s", target->data);
    return REASON_NONE;
}

FILTER(rewrite) = {
    .name = "rewrite",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_FORWARD] = on_forward},
};
