/*
 * Checks of the messages that routes, backends and Settings share. See checks.h.
 */
#include "proto/validate/checks.h"

#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/base/url.h"
#include "proto/codec/scalar.h"
#include "proto/compact.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <string.h>
#include <strings.h>

void check_timeouts(struct faults *faults, const Skein__Timeouts *timeouts)
{
    if (timeouts == NULL) {
        return;
    }
    const char *const names[] = {"timeouts.clientHeader", "timeouts.keepAlive",
                                 "timeouts.tlsInspect", "timeouts.connectionAge"};
    const Skein__Duration *values[] = {timeouts->client_header, timeouts->keep_alive,
                                       timeouts->tls_inspect, timeouts->connection_age};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (values[i] != NULL) {
            fault_field(faults, names[i], "applies before the route is known; set it in Settings");
        }
    }
}

/* Headers that frame the message, name the host or bind clients are not for rules to change. */
static const struct {
    const char *name;
    const char *why;
} reserved_headers[] = {
    {"Strict-Transport-Security", "; use hsts"},
    {"Host", "; use rewrite.host"},
    {"Cookie", ""},
    {"Set-Cookie", "; use sticky for affinity"},
    {"Proxy", ""},
    {"Connection", ""},
    {"Content-Length", ""},
    {"Expect", ""},
    {"HTTP2-Settings", ""},
    {"Keep-Alive", ""},
    {"Proxy-Connection", ""},
    {"TE", ""},
    {"Trailer", ""},
    {"Transfer-Encoding", ""},
    {"Upgrade", ""},
};

void check_header_name(struct faults *faults, const char *field, const char *name)
{
    if (name == NULL || name[0] == '\0') {
        fault_field(faults, field, "is missing; expected the name of a header");
        return;
    }
    check_token(faults, field, name, "header name");
    for (size_t i = 0; i < ARRAY_LEN(reserved_headers); i++) {
        if (strcasecmp(name, reserved_headers[i].name) == 0) {
            fault_field(faults, field, "%s cannot be changed%s", name, reserved_headers[i].why);
        }
    }
}

static bool is_ipv6(const char *text, size_t len)
{
    struct in6_addr address;
    char *copy = mem_strndup(text, len);
    bool valid = inet_pton(AF_INET6, copy, &address) == 1;
    mem_free(copy);
    return valid;
}

void check_authority(struct faults *faults, const char *field, const char *text)
{
    if (text == NULL) {
        return;
    }
    const char *rest = strchrnul(text, text[0] == '[' ? ']' : ':');
    uint64_t port = 0;
    if (strchr(text, '/') != NULL) {
        check_server_name(faults, field, text); /* explains that it is a URL or has a path */
        return;
    }
    if (text[0] == '[' ? *rest != ']' || (rest[1] != '\0' && rest[1] != ':') ||
                             !is_ipv6(text + 1, (size_t)(rest - text - 1))
                       : rest != strrchr(text, ':') && *rest != '\0') {
        fault_field(faults, field,
                    "\"%.80s\" is not an IPv6 address in brackets, such as [2001:db8::1]:8080",
                    text);
        return;
    }
    if (text[0] == '[') {
        rest++;
    } else {
        char *name = mem_strndup(text, (size_t)(rest - text));
        check_server_name(faults, field, name);
        mem_free(name);
    }
    if (*rest == ':' && (strlen(rest + 1) > 5 || !u64_parse(rest + 1, strlen(rest + 1), &port) ||
                         port == 0 || port > UINT16_MAX)) {
        fault_field(faults, field, "\"%.80s\" has an invalid port; expected 1 to 65535", text);
    }
}

/* RFC 9110 5.5: no control bytes but tab, no blanks at the ends. */
static void check_header_value(struct faults *faults, const char *field, const char *value)
{
    size_t len = strlen(value);
    if (len > HEADER_VALUE_MAX) {
        fault_field(faults, field, "is %zu bytes long; at most %d are accepted", len,
                    HEADER_VALUE_MAX);
        return;
    }
    for (size_t i = 0; i < len; i++) {
        if (iscntrl((unsigned char)value[i]) && value[i] != '\t') {
            fault_field(faults, field, "has the control byte 0x%02X", (unsigned char)value[i]);
            return;
        }
    }
    if (len != 0 && (strchr(" \t", value[0]) != NULL || strchr(" \t", value[len - 1]) != NULL)) {
        fault_field(faults, field, "starts or ends with whitespace");
    }
}

void check_template(struct faults *faults, const char *field, const char *text,
                    enum template_place place)
{
    struct err_info err;
    if (text != NULL && template_check(text, place, &err) != RC_OK) {
        fault_field(faults, field, "%s", err.text);
    }
}

/* "200" or "200-399". */
static bool is_status_range(const char *text)
{
    uint64_t low = 0;
    uint64_t high = 0;
    size_t len = strcspn(text, "-");
    if (!u64_parse(text, len, &low)) {
        return false;
    }
    high = low;
    if (text[len] == '-' && !u64_parse(text + len + 1, strlen(text + len + 1), &high)) {
        return false;
    }
    return low >= 100 && low <= high && high <= 599;
}

static void check_statuses(struct faults *faults, char *const *statuses, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!is_status_range(statuses[i])) {
            size_t item = faults_enter_item(faults, "statuses", i);
            fault_add(faults, "\"%.40s\" is not a status such as 200 or 200-399", statuses[i]);
            faults_leave(faults, item);
        }
    }
}

static void check_name_pattern(struct faults *faults, const Skein__HeaderAction *action)
{
    const char *pattern = action->name_pattern;
    check_absent(faults, "name", action->name != NULL, "together with namePattern");
    check_absent(faults, "namePattern", action->action != SKEIN__HEADER_ACTION__ACTION__Delete,
                 "unless action is Delete");
    bool is_valid = strchr(pattern, '*') != NULL;
    for (const char *at = pattern; *at != '\0'; at++) {
        is_valid = is_valid && (isalnum((unsigned char)*at) || strchr("-_*", *at) != NULL);
    }
    if (!is_valid) {
        fault_field(faults, "namePattern",
                    "\"%.80s\" is not a pattern such as X-Internal-*; expected letters, digits, - "
                    "or _, and at least one *",
                    pattern);
    }
}

static void check_replace(struct faults *faults, const Skein__HeaderAction *action,
                          enum template_place place)
{
    bool in_response = place == TEMPLATE_IN_RESPONSE;
    check_absent(faults, "secretValue", action->secret_value != NULL, "with action: Replace");
    if (action->match == NULL || action->value == NULL) {
        fault_field(faults, action->match == NULL ? "match" : "value",
                    "is missing; action: Replace needs match and value");
        return;
    }
    if (strstr(action->value, "\\1") != NULL && strchr(action->value, '$') == NULL) {
        fault_field(faults, "value", "has \\1; write a group as $1");
    }
    check_header_value(faults, "value", action->value);
    check_url_template(faults, "value", action->value,
                       in_response ? TEMPLATE_IN_RESPONSE_REPLACE : TEMPLATE_IN_URL, "match",
                       check_regex(faults, "match", action->match, false));
    if (!in_response &&
        (strstr(action->value, "%{auth.") != NULL || strstr(action->value, "%{cert.") != NULL)) {
        fault_field(faults, "action",
                    "must be Set with %%{auth.*} and %%{cert.*}, because Replace keeps a client's "
                    "value that does not match");
    }
}

void check_header_list(struct faults *faults, const char *field,
                       Skein__HeaderAction *const *actions, size_t count, enum template_place place)
{
    for (size_t i = 0; i < count; i++) {
        const Skein__HeaderAction *action = actions[i];
        if (is_validated(action)) {
            continue;
        }
        size_t item = faults_enter_item(faults, field, i);
        const char *cookies = place == TEMPLATE_IN_RESPONSE ? "Set-Cookie" : "Cookie";
        bool replaces = action->action == SKEIN__HEADER_ACTION__ACTION__Replace;
        check_absent(faults, "match", action->match != NULL && !replaces,
                     "unless action is Replace");
        if (action->name_pattern != NULL) {
            check_name_pattern(faults, action);
        } else if (action->name == NULL || strcasecmp(action->name, cookies) != 0) {
            check_header_name(faults, "name", action->name);
        }
        check_absent(faults, "statuses", action->n_statuses != 0 && place != TEMPLATE_IN_RESPONSE,
                     "in an edit of the request");
        check_statuses(faults, action->statuses, action->n_statuses);
        check_match_at(faults, "when", action->when);
        check_absent(faults, "always", action->has_always && place != TEMPLATE_IN_RESPONSE,
                     "in an edit of the request");
        if (action->has_action && action->action == SKEIN__HEADER_ACTION__ACTION__Delete) {
            check_absent(faults, "value", action->value != NULL, "with action: Delete");
            check_absent(faults, "omitEmpty", action->has_omit_empty, "with action: Delete");
            check_absent(faults, "secretValue", action->secret_value != NULL,
                         "with action: Delete");
        } else if (replaces) {
            check_replace(faults, action, place);
        } else if (action->secret_value != NULL) {
            check_absent(faults, "value", action->value != NULL, "together with secretValue");
            check_header_value(faults, "secretValue", action->secret_value);
            if (action->secret_value[0] == '\0') {
                fault_field(faults, "secretValue", "is empty");
            }
        } else if (action->value == NULL) {
            fault_field(faults, "value", "is missing; expected the value of the header");
        } else {
            check_header_value(faults, "value", action->value);
            check_template(faults, "value", action->value, place);
            if (action->action == SKEIN__HEADER_ACTION__ACTION__SetIfAbsent &&
                place != TEMPLATE_IN_RESPONSE &&
                (strstr(action->value, "%{auth.") != NULL ||
                 strstr(action->value, "%{cert.") != NULL)) {
                fault_field(faults, "action",
                            "must be Set with %%{auth.*} and %%{cert.*}, because SetIfAbsent "
                            "keeps the client's own value");
            }
        }
        faults_leave(faults, item);
    }
}

static void check_cookie_attributes(struct faults *faults, const Skein__CookieAttributes *cookie)
{
    check_token(faults, "name", cookie->name, "cookie name or a pattern such as session_*");
    if (cookie->name != NULL && strchr(cookie->name, '*') != strrchr(cookie->name, '*')) {
        fault_field(faults, "name", "can have only one *");
    }
    if (!cookie->has_secure && !cookie->has_http_only && !cookie->has_same_site &&
        !cookie->has_partitioned) {
        fault_add(faults, "has no attribute; expected secure, httpOnly, sameSite or partitioned");
    }
    if ((cookie->partitioned || cookie->same_site == SKEIN__STICKY__SAME_SITE__None) &&
        !cookie->secure) {
        fault_field(
            faults, "secure",
            "must be true with partitioned or sameSite: None, or browsers reject the cookie");
    }
}

void check_headers(struct faults *faults, const Skein__HeaderActions *headers)
{
    if (headers == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "headers");
    check_header_list(faults, "request", headers->request, headers->n_request, TEMPLATE_IN_REQUEST);
    check_header_list(faults, "response", headers->response, headers->n_response,
                      TEMPLATE_IN_RESPONSE);
    for (size_t i = 0; i < headers->n_cookies; i++) {
        size_t item = faults_enter_item(faults, "cookies", i);
        check_cookie_attributes(faults, headers->cookies[i]);
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

void check_hsts(struct faults *faults, const Skein__Hsts *hsts)
{
    if (hsts == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "hsts");
    if (hsts->max_age == NULL) {
        fault_field(faults, "maxAge", "is missing; expected a duration such as 365d");
    }
    if (hsts->max_age != NULL && hsts->max_age->ms % 1000 != 0) {
        fault_field(faults, "maxAge", "expected whole seconds");
    }
    faults_leave(faults, mark);
}

static void check_capture_list(struct faults *faults, const char *field,
                               Skein__Capture *const *captures, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t item = faults_enter_item(faults, field, i);
        if (captures[i]->name == NULL) {
            fault_field(faults, "name", "is missing; expected a name");
        }
        check_token(faults, "name", captures[i]->name, "name of a header or cookie");
        faults_leave(faults, item);
    }
}

void check_captures(struct faults *faults, const Skein__Captures *captures)
{
    if (captures == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "captures");
    check_capture_list(faults, "request", captures->request, captures->n_request);
    check_capture_list(faults, "response", captures->response, captures->n_response);
    check_capture_list(faults, "cookies", captures->cookies, captures->n_cookies);
    faults_leave(faults, mark);
}

void check_page(struct faults *faults, const char *content_type)
{
    if (content_type != NULL) {
        size_t len = strcspn(content_type, "\r\n\t");
        if (content_type[len] != '\0' || strchr(content_type, '/') == NULL) {
            fault_field(faults, "contentType", "is not a media type such as text/html");
        }
    }
}

void check_error_pages(struct faults *faults, Skein__ErrorPage *const *pages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Skein__ErrorPage *page = pages[i];
        size_t item = faults_enter_item(faults, "errorPages", i);
        if (!page->has_status) {
            fault_field(faults, "status", "is missing; expected 400 to 599");
        }
        for (size_t j = 0; j < i; j++) {
            if (page->has_status && pages[j]->has_status && pages[j]->status == page->status) {
                fault_field(faults, "status", "%u has a page already", page->status);
                break;
            }
        }
        if (page->body == NULL) {
            fault_field(faults, "body", "is missing; expected text");
        }
        check_page(faults, page->content_type);
        faults_leave(faults, item);
    }
}

static bool is_mime_type(const char *text)
{
    char type[128];
    const char *slash = strchr(text, '/');
    size_t len = slash != NULL ? (size_t)(slash - text) : 0;
    if (len == 0 || len >= sizeof type) {
        return false;
    }
    memcpy(type, text, len);
    type[len] = '\0';
    return is_token(type) && is_token(slash + 1);
}

void check_compression(struct faults *faults, const Skein__Compression *compression)
{
    if (compression == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "compression");
    for (size_t i = 0; i < compression->n_mime_types; i++) {
        if (!is_mime_type(compression->mime_types[i])) {
            size_t item = faults_enter_item(faults, "mimeTypes", i);
            fault_add(faults, "\"%.60s\" is not a media type such as text/html",
                      compression->mime_types[i]);
            faults_leave(faults, item);
        }
    }
    faults_leave(faults, mark);
}

void check_retries(struct faults *faults, const Skein__Retries *retries)
{
    if (retries == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "retries");
    bool on_status = false;
    for (size_t i = 0; i < retries->n_on; i++) {
        on_status = on_status || retries->on[i] == SKEIN__RETRIES__ON__Status;
    }
    if (on_status && retries->n_statuses == 0) {
        fault_field(faults, "statuses", "is missing; \"on\" has Status");
    }
    check_absent(faults, "statuses", !on_status && retries->n_statuses != 0,
                 "unless \"on\" has Status");
    faults_leave(faults, mark);
}

static void check_subject_pattern(struct faults *faults, const char *pattern)
{
    enum { SUBJECT_PATTERN_MAX = 1000 };
    if (pattern == NULL) {
        return;
    }
    if (pattern[0] == '\0' || strlen(pattern) > SUBJECT_PATTERN_MAX) {
        fault_field(faults, "subjectPattern", "is %zu bytes long; expected 1 to %d",
                    strlen(pattern), SUBJECT_PATTERN_MAX);
        return;
    }
    struct err_info err;
    struct regex *regex = regex_new_unanchored(pattern, &err);
    if (regex == NULL) {
        fault_field(faults, "subjectPattern", "%s", err.text);
    }
    regex_free(regex);
}

static void check_crl_urls(struct faults *faults, const Skein__ClientAuth *auth)
{
    for (size_t i = 0; i < auth->n_crl_urls; i++) {
        const char *url = auth->crl_urls[i];
        struct url_origin origin;
        bool is_valid = url_has_plain_origin(url, true) && url_origin_parse(url, &origin);
        for (const char *at = url; is_valid && *at != '\0'; at++) {
            is_valid = *at > ' ' && *at <= '~';
        }
        if (!is_valid) {
            size_t item = faults_enter_item(faults, "crlUrls", i);
            fault_add(faults, "is not an http:// or https:// URL in ASCII, without a user or a "
                              "space (write it as %%20)");
            faults_leave(faults, item);
        }
    }
}

void check_client_auth(struct faults *faults, const Skein__ClientAuth *auth)
{
    if (auth == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "clientAuth");
    if (!auth->has_policy) {
        fault_field(faults, "policy", "is missing; expected Off, Optional, Required or Unverified");
    } else if (auth->policy != SKEIN__CLIENT_AUTH__POLICY__Off && auth->ca == NULL) {
        fault_field(faults, "ca", "is missing; it is needed to verify client certificates");
    }
    check_pem(faults, "ca", auth->ca, "CERTIFICATE");
    check_pem(faults, "crl", auth->crl, "X509 CRL");
    bool off = auth->has_policy && auth->policy == SKEIN__CLIENT_AUTH__POLICY__Off;
    check_absent(faults, "verifyDepth", off && auth->has_verify_depth, "with policy: Off");
    check_absent(faults, "subjectPattern", off && auth->subject_pattern != NULL,
                 "with policy: Off");
    check_subject_pattern(faults, auth->subject_pattern);
    check_crl_urls(faults, auth);
    faults_leave(faults, mark);
}

enum { HEALTH_SEND_MAX = 1024 };

/* A path as a route has it, and a query after it. */
static void check_health_path(struct faults *faults, const char *path)
{
    const char *query = path != NULL ? strchr(path, '?') : NULL;
    if (query == NULL) {
        check_path(faults, "path", path);
        return;
    }
    char *before = mem_strndup(path, (size_t)(query - path));
    check_path(faults, "path", before);
    mem_free(before);
    for (const char *at = query; *at != '\0'; at++) {
        if (*at <= ' ' || *at > '~' || *at == '#') {
            fault_field(faults, "path", "has the byte 0x%02X in its query; write it as %%%02X",
                        (unsigned char)*at, (unsigned char)*at);
            return;
        }
    }
    if (strlen(path) > PATH_MAX_BYTES) {
        fault_field(faults, "path", "is %zu bytes long; at most %d are accepted", strlen(path),
                    PATH_MAX_BYTES);
    }
}

static void check_health_body(struct faults *faults, const Skein__HealthCheck *health)
{
    if (health->body == NULL) {
        return;
    }
    size_t len = strlen(health->body);
    check_absent(faults, "body", health->type != SKEIN__HEALTH_CHECK__TYPE__Http,
                 "unless type is Http");
    check_absent(faults, "body", health->method != NULL && strcmp(health->method, "HEAD") == 0,
                 "with method: HEAD, which has no body");
    if (len == 0 || len > HEALTH_BODY_MAX) {
        fault_field(faults, "body", "is %zu bytes long; expected 1 to %d", len, HEALTH_BODY_MAX);
    }
}

static void check_search_pattern(struct faults *faults, const char *field, const char *pattern)
{
    if (pattern != NULL && pattern[0] == '\0') {
        fault_field(faults, field, "is empty; expected a regular expression");
    } else if (pattern != NULL) {
        (void)check_regex(faults, field, pattern, false);
    }
}

/* Refuses a path or pattern that a check of this type and method cannot use. */
static void check_health_fits(struct faults *faults, const Skein__HealthCheck *health,
                              const char *path, const char *pattern)
{
    bool http = health->type == SKEIN__HEALTH_CHECK__TYPE__Http;
    check_absent(faults, "path", !http && path != NULL, "unless type is Http");
    check_absent(faults, "bodyPattern", !http && pattern != NULL, "unless type is Http");
    check_absent(faults, "bodyPattern",
                 pattern != NULL && health->method != NULL && strcmp(health->method, "HEAD") == 0,
                 "with method: HEAD, which has no body");
}

void check_endpoint_health(struct faults *faults, const Skein__EndpointCheck *own,
                           const Skein__BackendSpec *backend)
{
    if (own == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "healthCheck");
    check_health_path(faults, own->path);
    check_search_pattern(faults, "bodyPattern", own->body_pattern);
    Skein__EndpointCheck rest = *own;
    rest.has_enabled = false;
    if (own->has_enabled && !own->enabled && skein__endpoint_check__get_packed_size(&rest) != 0) {
        fault_field(faults, "enabled", "is false, so the other fields would have no effect");
    }
    const Skein__HealthCheck *health = backend != NULL ? backend->health_check : NULL;
    if (health != NULL && health->type != SKEIN__HEALTH_CHECK__TYPE__None) {
        check_health_fits(faults, health, own->path, own->body_pattern);
    } else if (backend != NULL) {
        fault_add(faults, "requires a spec.healthCheck, whose settings it overrides");
    }
    faults_leave(faults, mark);
}

static void check_health_http(struct faults *faults, const Skein__HealthCheck *health)
{
    bool http = health->type == SKEIN__HEALTH_CHECK__TYPE__Http;
    check_health_fits(faults, health, health->path, health->body_pattern);
    check_search_pattern(faults, "bodyPattern", health->body_pattern);
    check_absent(faults, "closeOnDown",
                 health->type == SKEIN__HEALTH_CHECK__TYPE__None && health->close_on_down,
                 "with type: None");
    check_absent(faults, "startDown",
                 health->type == SKEIN__HEALTH_CHECK__TYPE__None && health->start_down,
                 "with type: None");
    check_absent(faults, "method", !http && health->method != NULL, "unless type is Http");
    check_absent(faults, "statuses", !http && health->n_statuses != 0, "unless type is Http");
    check_absent(faults, "headers",
                 !http && health->type != SKEIN__HEALTH_CHECK__TYPE__Grpc && health->n_headers != 0,
                 "unless type is Http or Grpc");
    check_absent(faults, "host",
                 health->type == SKEIN__HEALTH_CHECK__TYPE__Tcp && health->host != NULL,
                 "with type: Tcp");
    check_health_body(faults, health);
    check_health_path(faults, health->path);
    check_authority(faults, "host", health->host);
    check_token(faults, "method", health->method, "method such as GET");
    check_statuses(faults, health->statuses, health->n_statuses);
    size_t mark = faults_enter(faults, "headers");
    for (size_t i = 0; i < health->n_headers; i++) {
        const char *key = health->headers[i]->key != NULL ? health->headers[i]->key : "";
        size_t item = faults_enter_key(faults, key);
        check_header_name(faults, NULL, key);
        if (health->headers[i]->value != NULL) {
            check_header_value(faults, NULL, health->headers[i]->value);
        }
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

static void check_health_step(struct faults *faults, const Skein__CheckStep *step)
{
    if (step->send == NULL && step->send_hex == NULL && step->expect == NULL) {
        fault_add(faults, "is empty; expected send, sendHex or expect");
    }
    if (step->send != NULL && (step->send[0] == '\0' || strlen(step->send) > HEALTH_SEND_MAX)) {
        fault_field(faults, "send", "is %zu bytes long; expected 1 to %d", strlen(step->send),
                    HEALTH_SEND_MAX);
    }
    size_t digits = step->send_hex != NULL ? strspn(step->send_hex, "0123456789abcdefABCDEF") : 0;
    if (step->send_hex != NULL && (digits == 0 || digits % 2 != 0 || digits / 2 > HEALTH_SEND_MAX ||
                                   step->send_hex[digits] != '\0')) {
        fault_field(faults, "sendHex", "must be 1 to %d pairs of hexadecimal digits",
                    HEALTH_SEND_MAX);
    }
    check_absent(faults, "sendHex", step->send_hex != NULL && step->send != NULL, "with send");
    check_search_pattern(faults, "expect", step->expect);
}

static void check_health_steps(struct faults *faults, const Skein__HealthCheck *health)
{
    check_absent(faults, "steps",
                 health->n_steps != 0 && health->type != SKEIN__HEALTH_CHECK__TYPE__Tcp,
                 "unless type is Tcp");
    for (size_t i = 0; i < health->n_steps; i++) {
        size_t item = faults_enter_item(faults, "steps", i);
        check_health_step(faults, health->steps[i]);
        faults_leave(faults, item);
    }
}

void check_health(struct faults *faults, const Skein__HealthCheck *health)
{
    if (health == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "healthCheck");
    if (!health->has_type) {
        fault_field(faults, "type", "is missing; expected None, Tcp, Http or Grpc");
    } else {
        check_health_http(faults, health);
        check_absent(faults, "service",
                     health->type != SKEIN__HEALTH_CHECK__TYPE__Grpc && health->service != NULL,
                     "unless type is Grpc");
    }
    check_health_steps(faults, health);
    check_absent(faults, "checkers",
                 health->has_checkers && health->has_sharing &&
                     health->sharing == SKEIN__HEALTH_CHECK__SHARING__Never,
                 "when sharing is Never");
    faults_leave(faults, mark);
}
