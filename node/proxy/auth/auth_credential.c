/*
 * Reads what the authentication filters need from a request: credentials, claims and the kind of
 * client.
 */
#include "node/proxy/auth/auth_int.h"

#include "node/base/ascii.h"
#include "node/http/uri.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/sticky/affinity.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

/* ---- Reads credentials from a header, a query parameter or a cookie ---- */

static const struct auth_credential none = {.at = ""};

static struct auth_credential without_scheme(const char *value, size_t len, const char *scheme)
{
    const char *word = scheme != NULL ? scheme : "Bearer";
    size_t skip = strlen(word);
    if (len <= skip || strncasecmp(value, word, skip) != 0 || value[skip] != ' ') {
        return scheme != NULL ? none : (struct auth_credential){.at = value, .len = len};
    }
    while (skip < len && value[skip] == ' ') {
        skip++;
    }
    return (struct auth_credential){.at = value + skip, .len = len - skip};
}

/* Returns false if the request does not have the header. */
static bool read_header(const struct http_message *request, const char *name, const char *scheme,
                        struct auth_credential *ret_credential)
{
    size_t len = strlen(name);
    bool found = false;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        if (!h1_field_is(field, request->bytes, name, len)) {
            continue;
        }
        /* A non-owner removes a field that Connection lists, and the endpoint never gets it. */
        *ret_credential = found || field->hop ? none
                                              : without_scheme(request->bytes + field->value.off,
                                                               field->value.len, scheme);
        found = true;
    }
    return found;
}

/* Returns false if the request does not have the parameter. A plus sign stays, because clients
 * often leave it unescaped in a base64 key and no credential has a space. */
static bool read_query(const struct filter *filter, const char *name,
                       struct auth_credential *ret_credential)
{
    const struct http_message *request = &filter->request->message;
    const struct h1_head *head = request->head;
    struct buf *value = &filter->exchange->worker->value;
    struct uri_param param;
    bool found = false;
    for (size_t cursor = 0; head->has_query && uri_query_next(request->bytes + head->query.off,
                                                              head->query.len, &cursor, &param);) {
        if (!identity_is_parameter(&param, name)) {
            continue;
        }
        buf_reset(value);
        size_t len = 0;
        char *room = found ? NULL : buf_reserve(value, param.value_len + 1);
        bool valid = room != NULL && uri_decode(param.value, param.value_len, false, room,
                                                param.value_len + 1, &len) == RC_OK;
        if (valid) {
            buf_grow(value, len);
        }
        *ret_credential =
            valid ? (struct auth_credential){.at = room, .len = len, .in_query = true} : none;
        found = true;
    }
    return found;
}

struct auth_credential auth_find_credential(const struct filter *filter,
                                            const struct route_credential *where,
                                            const char *scheme)
{
    struct auth_credential credential = none;
    if (read_header(&filter->request->message, where->header, scheme, &credential)) {
        credential.in_header = true;
        return credential;
    }
    if ((where->query != NULL && read_query(filter, where->query, &credential)) ||
        where->cookie == NULL) {
        return credential;
    }
    struct buf *value = &filter->exchange->worker->value;
    buf_reset(value);
    (void)affinity_read_cookie(filter->request, where->cookie, value);
    return (struct auth_credential){.at = value->data, .len = value->len};
}

void auth_drop_aliases(const struct filter *filter, const char *header)
{
    const struct http_message *request = &filter->request->message;
    size_t len = strlen(header);
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        const char *name = request->bytes + field->name.off;
        if (field->name.len == len && guarded_name_matches(name, header, len) &&
            strncasecmp(name, header, len) != 0) {
            field->drop = true;
        }
    }
}

/* ---- Tests verified claims, and passes them to the endpoint as headers ---- */

static bool meets(const struct jwt_result *token, const Skein__ClaimRequirement *requirement)
{
    bool found = false;
    for (size_t i = 0; i < requirement->n_values && !found; i++) {
        found = jwt_claim_contains(token, requirement->claim, requirement->values[i]);
    }
    return found;
}

/* Only the log and explain name the claim. The client learns nothing about the route's rules. */
enum reason claim_rules_authorize(const struct filter *filter, const struct jwt_result *token)
{
    struct route_claims rules = route_claims(filter->exchange->policy->spec->auth);
    for (size_t i = 0; i < rules.require_count; i++) {
        if (!meets(token, rules.require[i])) {
            char cause[ACCESS_CAUSE_MAX];
            (void)snprintf(cause, sizeof(cause), "the claim %.200s has none of the required values",
                           rules.require[i]->claim);
            return auth_reject(filter, REASON_INSUFFICIENT_SCOPE, cause);
        }
    }
    return REASON_NONE;
}

void claim_rules_add_headers(const struct filter *filter)
{
    struct route_claims rules = route_claims(filter->exchange->policy->spec->auth);
    struct buf *value = &filter->exchange->worker->value;
    for (size_t i = 0; i < rules.header_count; i++) {
        const char *claim = rules.headers[i]->claim;
        const char *header = rules.headers[i]->header;
        buf_reset(value);
        if (!auth_claim(filter->exchange, claim, value)) {
            FILTER_STEP(filter->exchange, "%s is not set: the token has no text in the claim %s",
                        header, claim);
        } else if (!auth_fits_in_header(value)) {
            FILTER_STEP(filter->exchange,
                        "%s is not set: the claim %s has a control character or an outer space",
                        header, claim);
        } else {
            http_fields_add(filter->added, header, value->data);
        }
    }
}

/*
 * Tells scripts from navigations by Fetch Metadata, which browsers send only to secure origins, and
 * otherwise by older conventions.
 */

static bool equals(const char *bytes, struct h1_span span, const char *text)
{
    return ascii_equals_nocase(bytes + span.off, span.len, text);
}

static bool contains(const char *bytes, struct h1_span span, const char *text)
{
    size_t len = strlen(text);
    for (size_t at = 0; at + len <= span.len; at++) {
        if (strncasecmp(bytes + span.off + at, text, len) == 0) {
            return true;
        }
    }
    return false;
}

bool request_is_from_script(const struct http_message *request)
{
    const char *bytes = request->bytes;
    bool declared = false;
    bool names_type = false;
    bool accepts_html = false;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_span name = request->head->fields[i].name;
        struct h1_span value = request->head->fields[i].value;
        if (equals(bytes, name, "Sec-Fetch-Mode")) {
            if (contains(bytes, value, "navigate")) {
                return false;
            }
            /* A service worker can pass on a navigation as same-origin, so Accept decides that. */
            declared = declared || !equals(bytes, value, "same-origin");
            names_type = true;
        } else if (equals(bytes, name, "X-Requested-With")) {
            /* Android's WebView sends the name of its app with navigations. */
            declared = declared || equals(bytes, value, "XMLHttpRequest");
        } else if (equals(bytes, name, "Sec-WebSocket-Version")) {
            declared = true;
        } else if (equals(bytes, name, "Accept")) {
            names_type = names_type || (value.len != 0 && !equals(bytes, value, "*/*"));
            accepts_html = accepts_html || contains(bytes, value, "html");
        }
    }
    return declared || (names_type && !accepts_html);
}
