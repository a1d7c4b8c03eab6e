/*
 * Matches each reading of an ambiguous path; see exchange_match.h.
 */
#include "node/proxy/match/exchange_match.h"

#include "node/base/uninitialized.h"
#include "node/base/url.h"
#include "node/http/uri_decoded.h"
#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/exchange_tls.h"
#include "node/proxy/match/path_match.h"
#include "proto/route_access.h"

/* A server may apply any subset of these steps, in this order. */
enum {
    DECODE_BY_REWRITE = 1, /* the route's own step: it sends %3B as ";" */
    STRIP_PARAMETERS = 2,
    DECODE_DELIMITERS = 4,
    MERGE_SLASHES = 8,
    RESOLVE_DOTS = 16,
    ALL_STEPS = 31,
};

/* Each step edits the path in place and returns the new length. */

static size_t strip_parameters(char *path, size_t len)
{
    size_t out = 0;
    bool in_parameter = false;
    for (size_t i = 0; i < len; i++) {
        in_parameter = path[i] == ';' || (in_parameter && path[i] != '/');
        if (!in_parameter) {
            path[out++] = path[i];
        }
    }
    return out;
}

static size_t decode_delimiters(char *path, size_t len)
{
    size_t out = 0;
    for (size_t i = 0; i < len; i++) {
        char byte = path[i];
        int decoded = url_escape_value(path + i, len - i);
        if (decoded > 0 && strchr("/\\:@!$&'()*+,;=", decoded) != NULL) {
            byte = (char)decoded;
            i += 2;
        }
        path[out++] = (char)(byte == '\\' ? '/' : byte);
    }
    return out;
}

static size_t resolve_dots(char *path, size_t len)
{
    size_t out = 0;
    size_t size = 0; /* of a segment with its leading slash */
    for (size_t i = 0; i < len; i += size) {
        const char *next = memchr(path + i + 1, '/', len - i - 1);
        size = next != NULL ? (size_t)(next - path) - i : len - i;
        if ((size != 2 && size != 3) || memcmp(path + i, "/..", size) != 0) {
            memmove(path + out, path + i, size);
            out += size;
            continue;
        }
        const char *parent = size == 3 ? memrchr(path, '/', out) : NULL;
        out = parent != NULL ? (size_t)(parent - path) : out;
        if (next == NULL) {
            path[out++] = '/';
        }
    }
    return out;
}

/* Returns false if a step has no effect, because a smaller subset then gives the same reading. */
static bool read_path(const struct uri_path *path, unsigned steps, struct buf *out)
{
    static size_t (*const apply[])(char *, size_t) = {
        decode_delimiters, strip_parameters, decode_delimiters, uri_merge_slashes, resolve_dots};
    buf_reset(out);
    int rc = buf_put(out, path->at, path->len);
    ASSERT(rc == RC_OK); /* the buffer holds a whole head */
    for (size_t i = 0; i < ARRAY_LEN(apply); i++) {
        if ((steps >> i & 1) == 0) {
            continue;
        }
        size_t len = out->len;
        bool backslash = apply[i] == decode_delimiters && memchr(out->data, '\\', len) != NULL;
        out->len = apply[i](out->data, len);
        if (out->len == len && !backslash) {
            return false;
        }
    }
    return true;
}

static bool may_be_ambiguous(const char *path, size_t len)
{
    for (size_t i = 1; i < len; i++) {
        if (path[i] == '%' || path[i] == ';' || path[i] == '\\' ||
            (path[i - 1] == '/' && (path[i] == '/' || path[i] == '.'))) {
            return true;
        }
    }
    return false;
}

/* Whether one restriction of `other` could reject a request that `own` accepts. `client` is NULL if
 * it is unknown. */
static bool rejects_more(enum restriction kind, const struct policy *other,
                         const struct policy *own, const struct http_message *request,
                         const struct addr *client)
{
    const char *method = request->bytes + request->head->method.off;
    size_t method_len = request->head->method.len;
    switch (kind) {
    case RESTRICTS_AUTH:
        return own->auth_id != other->auth_id &&
               (client == NULL || !cidr_set_has(other->auth_exempt, client));
    case RESTRICTS_ALLOW:
    case RESTRICTS_DENY:
        return client != NULL && !policy_allows(other, client);
    case RESTRICTS_METHODS:
        return policy_denies_method(other, method, method_len) &&
               !policy_denies_method(own, method, method_len);
    case RESTRICTS_RATE:
        return own->limits_id != other->limits_id;
    case RESTRICTS_WAF:
        return own->waf_id != other->waf_id;
    case RESTRICTS_EVERYONE:
        return (own->restrictions & RESTRICTS_EVERYONE) == 0;
    case RESTRICTS_CERTIFICATE: /* exchange_passes_mtls decides */
    case RESTRICTS_OPTIONAL_CERTIFICATE:
    case RESTRICTS_DETECTING_WAF:
        break;
    }
    return false;
}

/* Returns whether `other` could reject a client that the request's own route accepts. */
static bool is_stricter(const struct exchange *exchange, const struct exchange_request *request,
                        const struct rule *other)
{
    static const struct policy unrestricted;
    const struct policy *own =
        exchange->rule->policy != NULL ? exchange->rule->policy : &unrestricted;
    bool knows_client = exchange->trace == NULL || exchange->trace->peer != NULL;
    const struct addr client = client_address_for_rule(exchange, request, other);
    unsigned mask = other->policy != NULL ? other->policy->restrictions : 0;
    for (unsigned kind = 1; kind <= mask; kind <<= 1) {
        if ((mask & kind) != 0 && rejects_more((enum restriction)kind, other->policy, own,
                                               &request->message, knows_client ? &client : NULL)) {
            return true;
        }
    }
    bool is_refused = other->policy == NULL && rule_needs_credentials(other);
    return is_refused || !rule_is_exposed(other, request->arrival != ARRIVED_DIRECTLY) ||
           client_address_is_unreadable(&client, request) ||
           !exchange_passes_mtls(exchange, request, other);
}

/* Leaves the reading in worker->head_out. Finds no rule if a step has no effect. */
static struct rule_choice match_reading(struct exchange *exchange,
                                        const struct exchange_request *request,
                                        const struct uri_path *path, unsigned steps)
{
    const struct rules *rules = &exchange->host->rules;
    struct buf *text = &exchange->worker->head_out;
    if (!read_path(path, steps, text)) {
        return (struct rule_choice){0};
    }
    const struct uri_path reading = {.at = text->data, .len = text->len};
    return rules->matcher_count != 0
               ? exchange_match(exchange, request, rules, &reading)
               : (struct rule_choice){.rule = rules_match(rules, reading.at, reading.len)};
}

static bool is_same_text(const struct uri_path *path, const char *text, size_t len)
{
    return path->len == len && memcmp(path->at, text, len) == 0;
}

/* The normalized spelling of a route's literal path. It may be in `scratch`, which is empty. */
static bool normalize_own(const struct rule *rule, struct buf *scratch, struct uri_path *ret_path)
{
    if (rule->path_form != PATH_FORM_DECODED) {
        return uri_path_canon(rule->path, rule->path_len, URI_DOTS_KEEP, scratch->data,
                              scratch->size, ret_path) == RC_OK;
    }
    (void)buf_put(scratch, rule->path, rule->path_len);
    uri_path_escape(scratch, 0, scratch->len, URI_TEXT_DECODED);
    *ret_path = (struct uri_path){.at = scratch->data, .len = scratch->len};
    return !scratch->full;
}

/* A route for /a%2Fb is a deliberate exception to the route that has /a/b. Only dot segments can
 * leave it for other paths of that route. */
static bool is_exception_to(struct exchange *exchange, const struct exchange_request *request,
                            const struct rule *other, unsigned steps)
{
    const struct rule *chosen = exchange->rule;
    char text[3 * RULE_PATH_MAX + 1] UNINITIALIZED;
    struct buf scratch = {.data = text, .size = sizeof(text), .cap_bytes = sizeof(text) - 1};
    struct uri_path own;
    if (chosen->path_type == PATH_REGEX || (steps & RESOLVE_DOTS) != 0 ||
        !normalize_own(chosen, &scratch, &own)) {
        return false;
    }
    if (chosen->path_form == PATH_FORM_RAW && !is_same_text(&own, chosen->path, chosen->path_len) &&
        match_reading(exchange, request, &own, 0).rule == other) {
        return true;
    }
    for (unsigned subset = steps; subset != 0; subset = (subset - 1) & steps) {
        struct rule_choice choice = match_reading(exchange, request, &own, subset);
        if (choice.rule == other && !choice.undecided) {
            return true;
        }
    }
    return false;
}

/* Whether a Raw route of the host has seen another spelling than the normalized one. */
static bool raw_differs(const struct exchange *exchange, const struct exchange_request *request,
                        const struct uri_path *path)
{
    const struct rules *rules = &exchange->host->rules;
    if (rules->matcher_count == 0 || !rules_matchers(rules)->has_raw) {
        return false;
    }
    struct uri_path raw = path_forms_of(request, path).raw;
    return !is_same_text(path, raw.at, raw.len);
}

/* Whether the endpoint may get a path that is built from the decoded one. */
static bool rewrites_decoded(const struct rule *rule)
{
    if (rule->path_form != PATH_FORM_DECODED || rule->policy == NULL ||
        rule->policy->spec == NULL) {
        return false;
    }
    const Skein__RouteSpec *spec = rule->policy->spec;
    bool rewrites = spec->rewrite != NULL;
    for (size_t i = 0; i < spec->n_to; i++) {
        rewrites = rewrites || spec->to[i]->rewrite != NULL;
    }
    return rewrites;
}

bool path_evades_guard(struct exchange *exchange, const struct exchange_request *request,
                       const struct uri_path *path)
{
    const struct rule *chosen = exchange->rule;
    /* A spelling that the route's own path contains is intended. */
    bool is_literal = chosen->path_type != PATH_REGEX && chosen->path_form == PATH_FORM_NORMALIZED;
    size_t literal = is_literal ? MIN((size_t)chosen->path_len, path->len) : 0;
    size_t skip = literal > 2 ? literal - 2 : 0;
    unsigned first = raw_differs(exchange, request, path) ? 0 : 1;
    unsigned last = may_be_ambiguous(path->at + skip, path->len - skip) ? ALL_STEPS : 0;
    for (unsigned steps = first; steps <= last; steps++) {
        if ((steps & DECODE_BY_REWRITE) != 0 &&
            ((steps & STRIP_PARAMETERS) == 0 || !rewrites_decoded(chosen))) {
            continue;
        }
        struct rule_choice other = match_reading(exchange, request, path, steps);
        bool is_unfinished = other.undecided && !other.bad_path; /* any later route may match */
        if (other.rule != NULL && (other.rule != chosen || is_unfinished) &&
            (other.undecided || (is_stricter(exchange, request, other.rule) &&
                                 !is_exception_to(exchange, request, other.rule, steps)))) {
            struct buf *text = &exchange->worker->head_out;
            (void)read_path(path, steps, text);
            FILTER_CAUSE(exchange, "an endpoint may read the path as %.*s, which Route %s protects",
                         (int)text->len, text->data, other.rule->route->name);
            return true;
        }
    }
    return false;
}
