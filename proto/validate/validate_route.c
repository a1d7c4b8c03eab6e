/*
 * What makes a Route acceptable.
 *
 * A field that could have no effect beside the others is a fault rather than ignored: whoever wrote
 * it expects something of it.
 */
#include "node/base/template.h"
#include "proto/validate/checks.h"
#include "proto/validate/route_path.h"

#include "proto/route_policy.h"
#include "proto/validate/acme.h"
#include "proto/validate/header_conditions.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/route_cache.h"
#include "proto/validate/route_on_demand.h"
#include "proto/validate/route_tls.h"
#include "proto/validate/route_waf.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

static Skein__RouteTls__Termination termination_of(const Skein__RouteSpec *spec)
{
    return spec->tls != NULL ? spec->tls->termination : SKEIN__ROUTE_TLS__TERMINATION__None;
}

static bool is_https(const Skein__RouteSpec *spec)
{
    return route_tls_terminates(spec->tls) && !route_tls_relays(spec->tls);
}

static bool is_stream(const Skein__RouteSpec *spec)
{
    return termination_of(spec) == SKEIN__ROUTE_TLS__TERMINATION__Stream;
}

static void check_connection_group(struct faults *faults, const Skein__RouteSpec *spec)
{
    const char *group = spec->tls->connection_group;
    if (group == NULL) {
        return;
    }
    check_absent(faults, "connectionGroup", !is_https(spec),
                 "unless termination is Edge or Reencrypt");
    size_t len = strspn(group, "abcdefghijklmnopqrstuvwxyz0123456789-./");
    const char *slash = strchr(group, '/');
    if (group[len] != '\0' || len > NAME_LONG_MAX_BYTES || slash == NULL || slash == group ||
        slash[1] == '\0' || strchr(slash + 1, '/') != NULL) {
        fault_field(faults, "connectionGroup",
                    "must be SET/NAME, with at most %d lower-case letters, digits, '-' and '.'",
                    NAME_LONG_MAX_BYTES);
    }
}

static void check_regex_path(struct faults *faults, const Skein__RouteSpec *spec)
{
    if (spec->path == NULL || spec->path[0] == '\0') {
        fault_field(faults, "path", "is missing; pathType is Regex");
        return;
    }
    for (const unsigned char *at = (const unsigned char *)spec->path; *at != '\0'; at++) {
        bool is_escaped = spec->path_form == SKEIN__ROUTE_SPEC__PATH_FORM__Normalized;
        if (!is_escaped && (*at < ' ' || *at == 0x7f)) {
            fault_field(faults, "path", "has the control byte 0x%02X; write \\x%02X", *at, *at);
            return;
        }
        if (is_escaped && (*at < ' ' || *at > '~')) {
            fault_field(faults, "path", "has the byte 0x%02X, which must be written as %%%02X", *at,
                        *at);
            return;
        }
    }
    check_path_groups(faults, spec, check_regex(faults, "path", spec->path, false));
}

static void check_route_path(struct faults *faults, const Skein__RouteSpec *spec)
{
    char path[PATH_MAX_BYTES + 1];
    struct err_info err;
    if (spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex) {
        check_regex_path(faults, spec);
        return;
    }
    check_path_groups(faults, spec, 0);
    bool exact = spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Exact;
    if (spec->path != NULL && route_path_canonical(spec, path, &err) != RC_OK) {
        fault_field(faults, "path", "%s", err.text);
    }
    if (exact && spec->path == NULL) {
        fault_field(faults, "path", "is missing; pathType is Exact");
    }
}

static void check_tls(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__RouteTls *tls = spec->tls;
    if (tls == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "tls");
    bool reencrypt = tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt;
    if (!tls->has_termination) {
        fault_field(faults, "termination",
                    "is missing; expected None, Edge, Passthrough, Reencrypt or Stream");
    } else {
        const char *unless_terminated = "unless termination is Edge, Reencrypt or Stream";
        const char *unless_reencrypt = "unless termination is Reencrypt";
        bool terminated = route_tls_terminates(tls);
        check_absent(faults, "certificate", !terminated && tls->certificate != NULL,
                     unless_terminated);
        check_absent(faults, "profile", !terminated && tls->has_profile, unless_terminated);
        check_absent(faults, "http2", !is_https(spec) && tls->has_http2,
                     "unless termination is Edge or Reencrypt");
        check_absent(faults, "offloaded", !is_https(spec) && tls->has_offloaded,
                     "unless termination is Edge or Reencrypt");
        check_absent(faults, "http3", !is_https(spec) && tls->has_http3,
                     "unless termination is Edge or Reencrypt");
        check_absent(faults, "clientAuth", !terminated && tls->client_auth != NULL,
                     unless_terminated);
        check_absent(faults, "destinationCa", !reencrypt && tls->destination_ca != NULL,
                     unless_reencrypt);
        check_absent(faults, "serverName", !reencrypt && tls->server_name != NULL,
                     unless_reencrypt);
        check_absent(faults, "verify", !reencrypt && tls->has_verify, unless_reencrypt);
        check_absent(faults, "insecure",
                     tls->termination == SKEIN__ROUTE_TLS__TERMINATION__None && tls->has_insecure,
                     "with termination: None, where all is plain HTTP");
        if (route_tls_relays(tls) && tls->insecure == SKEIN__ROUTE_TLS__INSECURE__Allow) {
            fault_field(faults, "insecure", "must be Deny or Redirect with termination: %s",
                        is_stream(spec) ? "Stream" : "Passthrough");
        }
    }
    bool custom = tls->has_profile && tls->profile == SKEIN__TLS_PROFILE__Custom;
    const char *unless_custom = "unless profile is Custom";
    check_absent(faults, "minVersion", !custom && tls->min_version != NULL, unless_custom);
    check_absent(faults, "ciphers", !custom && tls->n_ciphers != 0, unless_custom);
    check_absent(faults, "ciphersuites", !custom && tls->n_ciphersuites != 0, unless_custom);
    check_absent(faults, "groups", !custom && tls->n_groups != 0, unless_custom);
    check_absent(faults, "tickets", !route_tls_terminates(tls) && tls->has_tickets,
                 "unless termination is Edge, Reencrypt or Stream");
    bool by_name = !tls->has_verify || tls->verify == SKEIN__ROUTE_TLS__VERIFY__Full;
    if (reencrypt && by_name && tls->server_name == NULL && spec->host != NULL &&
        spec->host[0] == '*') {
        fault_field(faults, "serverName",
                    "is missing; a route with a wildcard host needs it to verify endpoints");
    }
    check_name(faults, "certificate", tls->certificate, NAME_LONG_MAX_BYTES);
    check_pem(faults, "destinationCa", tls->destination_ca, "CERTIFICATE");
    check_server_name(faults, "serverName", tls->server_name);
    check_absent(faults, "alpn", tls->n_alpn != 0 && !is_stream(spec),
                 "in a Route unless termination is Stream; use http2");
    check_alpn(faults, tls->alpn, tls->n_alpn);
    check_connection_group(faults, spec);
    check_client_auth(faults, tls->client_auth);
    check_redirect_status(faults, "redirectStatus", tls->has_redirect_status, tls->redirect_status,
                          false);
    check_absent(faults, "redirectStatus",
                 tls->has_redirect_status && tls->insecure != SKEIN__ROUTE_TLS__INSECURE__Redirect,
                 "unless insecure is Redirect");
    check_absent(faults, "redirectPort",
                 tls->has_redirect_port && tls->insecure != SKEIN__ROUTE_TLS__INSECURE__Redirect,
                 "unless insecure is Redirect");
    faults_leave(faults, mark);
}

static void check_fixed_response(struct faults *faults, const Skein__FixedResponse *respond)
{
    size_t mark = faults_enter(faults, "respond");
    check_page(faults, respond->content_type);
    bool bodiless = respond->status == 204 || respond->status == 205 || respond->status == 304;
    check_absent(faults, "body", bodiless && respond->body != NULL && respond->body[0] != '\0',
                 "with status 204, 205 or 304");
    const char *why = "with close, which sends no response";
    check_absent(faults, "status", respond->close && respond->has_status, why);
    check_absent(faults, "contentType", respond->close && respond->content_type != NULL, why);
    check_absent(faults, "body", respond->close && respond->body != NULL, why);
    faults_leave(faults, mark);
}

void check_backend_reference(struct faults *faults, const char *namespace_, const char *backend)
{
    if (backend == NULL) {
        fault_field(faults, "backend", "is missing; expected the name of a Backend");
    }
    check_name(faults, "backend", backend, NAME_LONG_MAX_BYTES);
    if (namespace_ != NULL) {
        check_namespace_name(faults, "namespace", namespace_);
    }
}

static bool is_same_text(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

static bool is_same_backend(const Skein__Target *a, const Skein__Target *b)
{
    return is_same_text(a->backend, b->backend) && is_same_text(a->namespace_, b->namespace_);
}

/* A sticky token names an endpoint, so it cannot tell two targets with the same Backend apart. */
static void check_sticky_targets(struct faults *faults, const Skein__RouteSpec *spec)
{
    if (spec->sticky == NULL || (spec->sticky->has_enabled && !spec->sticky->enabled)) {
        return;
    }
    for (size_t i = 0; i < spec->n_to; i++) {
        size_t item = faults_enter_item(faults, "to", i);
        for (size_t j = 0; j < i && spec->to[i]->backend != NULL; j++) {
            if (is_same_backend(spec->to[j], spec->to[i])) {
                fault_field(faults, "backend", "can be listed only once together with sticky");
                break;
            }
        }
        faults_leave(faults, item);
    }
}

static bool has_edits(const Skein__Target *target)
{
    return target->headers != NULL || target->rewrite != NULL;
}

void check_targets(struct faults *faults, Skein__Target *const *targets, size_t count, bool is_http)
{
    if (count == 0) {
        fault_field(faults, "to", "is missing; expected at least one backend");
    }
    for (size_t i = 0; i < count; i++) {
        const Skein__Target *target = targets[i];
        size_t item = faults_enter_item(faults, "to", i);
        if (target->respond == NULL) {
            check_backend_reference(faults, target->namespace_, target->backend);
        } else {
            check_absent(faults, "respond", !is_http,
                         "in a TcpRoute or UdpRoute, or with termination: Passthrough or Stream");
            check_absent(faults, "backend", target->backend != NULL, "together with respond");
            check_absent(faults, "namespace", target->namespace_ != NULL, "together with respond");
            check_fixed_response(faults, target->respond);
        }
        check_absent(faults, "headers", !is_http && target->headers != NULL,
                     "in a TcpRoute or UdpRoute, or with termination: Passthrough or Stream");
        check_absent(faults, "keepShare", is_http && target->has_keep_share,
                     "unless termination is Passthrough or Stream");
        check_headers(faults, target->headers);
        check_absent(faults, "headers.request",
                     target->respond != NULL && target->headers != NULL &&
                         target->headers->n_request != 0,
                     "together with respond");
        check_absent(faults, "rewrite", !is_http && target->rewrite != NULL,
                     "where requests are not seen");
        check_absent(faults, "rewrite", target->respond != NULL && target->rewrite != NULL,
                     "together with respond");
        for (size_t j = 0; j < i && target->backend != NULL; j++) {
            if (is_same_backend(targets[j], target) && !has_edits(targets[j]) &&
                !has_edits(target)) {
                fault_field(faults, "backend", "%s is in to[%zu] already", target->backend, j);
                break;
            }
        }
        faults_leave(faults, item);
    }
}

/* Apps have their own schemes, as in capacitor://localhost. One such as htps is a typo. */
static bool is_origin(const char *text)
{
    const char *rest = text + strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789+-.");
    bool is_http = strncmp(text, "https:", 6) == 0 || strncmp(text, "http:", 5) == 0;
    if (strncmp(rest, "://", 3) != 0 || text[0] < 'a' ||
        (!is_http && strncmp(text, "ht", 2) == 0)) {
        return strcmp(text, "null") == 0;
    }
    rest += 3;
    char host[NAME_LONG_MAX_BYTES + 1];
    char any_host[16];
    if (strcmp(rest, "**") == 0) {
        return true;
    }
    if (strncmp(rest, "**:", 3) == 0 && strlen(rest) < sizeof(any_host)) {
        (void)snprintf(any_host, sizeof(any_host), "a%s", rest + 2); /* to check the port */
        rest = any_host;
    }
    rest += strncmp(rest, "**.", 3) == 0 ? 1 : 0;
    size_t len = strcspn(rest, ":");
    if (rest[len] == ':') {
        char address[ENDPOINT_ADDRESS_MAX];
        rest += strncmp(rest, "*.", 2) == 0 ? 2 : 0;
        return endpoint_address_canonical(rest, address, NULL) == RC_OK;
    }
    return host_canonical(rest, host, NULL) == RC_OK;
}

static bool has_own_port(const char *origin)
{
    const char *port = strncmp(origin, "https:", 6) == 0 ? ":443" : ":80";
    size_t len = strlen(origin);
    return strncmp(origin, "http", 4) == 0 && len > strlen(port) &&
           strcmp(origin + len - strlen(port), port) == 0;
}

void check_token_list(struct faults *faults, const char *field, char *const *texts, size_t count,
                      const char *what)
{
    for (size_t i = 0; i < count; i++) {
        size_t item = faults_enter_item(faults, field, i);
        check_token(faults, NULL, texts[i], what);
        faults_leave(faults, item);
    }
}

/* Two policies of one route would write the same fields. */
static void check_cors_edits(struct faults *faults, const Skein__HeaderActions *headers)
{
    for (size_t i = 0; headers != NULL && i < headers->n_response; i++) {
        const char *name = headers->response[i]->name;
        if (name != NULL && strncasecmp(name, "access-control-", 15) == 0) {
            size_t mark = faults_enter(faults, "headers");
            size_t item = faults_enter_item(faults, "response", i);
            check_absent(faults, "name", true, "together with cors, which sets it");
            faults_leave(faults, item);
            faults_leave(faults, mark);
        }
    }
}

static void check_cors(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__Cors *cors = spec->cors;
    if (cors == NULL) {
        return;
    }
    check_cors_edits(faults, spec->headers);
    for (size_t i = 0; i < spec->n_to; i++) {
        size_t item = faults_enter_item(faults, "to", i);
        check_cors_edits(faults, spec->to[i]->headers);
        faults_leave(faults, item);
    }
    size_t mark = faults_enter(faults, "cors");
    if (cors->n_allow_origins == 0) {
        fault_field(faults, "allowOrigins",
                    "is missing; expected origins such as https://example.com");
    }
    for (size_t i = 0; i < cors->n_allow_origins; i++) {
        const char *origin = cors->allow_origins[i];
        size_t item = faults_enter_item(faults, "allowOrigins", i);
        if (strcmp(origin, "*") == 0) {
            /* The Fetch standard refuses the pair; a browser would too, silently. */
            check_absent(faults, NULL, cors->allow_credentials, "with allowCredentials: true");
        } else if (strcmp(origin, "**") != 0 && !is_origin(origin)) {
            fault_add(faults, "\"%.80s\" is not an origin such as https://example.com", origin);
        } else if (has_own_port(origin)) {
            fault_add(faults,
                      "\"%.80s\" has the port of its scheme, which browsers leave out: it would "
                      "never match",
                      origin);
        }
        faults_leave(faults, item);
    }
    check_token_list(faults, "allowMethods", cors->allow_methods, cors->n_allow_methods,
                     "method such as GET");
    check_token_list(faults, "allowHeaders", cors->allow_headers, cors->n_allow_headers,
                     "header name");
    check_token_list(faults, "exposeHeaders", cors->expose_headers, cors->n_expose_headers,
                     "header name");
    faults_leave(faults, mark);
}

static void check_respond(struct faults *faults, const Skein__RouteSpec *spec)
{
    const char *why = "together with respond";
    check_absent(faults, "to", spec->n_to != 0, why);
    check_absent(faults, "redirect", spec->redirect != NULL, why);
    check_absent(faults, "rewrite", spec->rewrite != NULL, why);
    check_fixed_response(faults, spec->respond);
}

static void check_fallback(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__Fallback *fallback = spec->fallback;
    if (fallback == NULL) {
        return;
    }
    check_absent(faults, "fallback", spec->n_to == 0, "without to");
    size_t mark = faults_enter(faults, "fallback");
    check_backend_reference(faults, fallback->namespace_, fallback->backend);
    check_service_headers(faults, fallback->request_headers, fallback->n_request_headers);
    if (spec->n_to == 1 && fallback->backend != NULL &&
        is_same_text(spec->to[0]->backend, fallback->backend) &&
        is_same_text(spec->to[0]->namespace_, fallback->namespace_)) {
        fault_field(faults, "backend", "%s is the route's only target", fallback->backend);
    }
    faults_leave(faults, mark);
}

static void check_error_backend(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__ErrorBackend *pages = spec->error_backend;
    if (pages == NULL) {
        return;
    }
    check_absent(faults, "errorBackend", spec->n_intercept_errors == 0, "without interceptErrors");
    size_t mark = faults_enter(faults, "errorBackend");
    check_backend_reference(faults, pages->namespace_, pages->backend);
    check_service_headers(faults, pages->request_headers, pages->n_request_headers);
    faults_leave(faults, mark);
}

/* Released versions accept these with Passthrough, where they have no effect either. */
static void check_stream(struct faults *faults, const Skein__RouteSpec *spec, const char *why)
{
    const Skein__Timeouts *timeouts = spec->timeouts;
    if (timeouts != NULL) {
        check_absent(faults, "timeouts.client", timeouts->client != NULL, why);
        check_absent(faults, "timeouts.server", timeouts->server != NULL, why);
        check_absent(faults, "timeouts.request", timeouts->request != NULL, why);
    }
    const Skein__Retries *retries = spec->retries;
    if (retries != NULL) {
        bool needs_request = false;
        for (size_t i = 0; i < retries->n_on; i++) {
            needs_request |= retries->on[i] != SKEIN__RETRIES__ON__ConnectFailure;
        }
        check_absent(faults, "retries.on", needs_request,
                     "with termination: Stream, unless it is ConnectFailure");
        check_absent(faults, "retries.statuses", retries->n_statuses != 0, why);
        check_absent(faults, "retries.perTry", retries->per_try != NULL, why);
    }
}

/* The bytes of a passed-through connection are not ours to read. */
static void check_passthrough(struct faults *faults, const Skein__RouteSpec *spec)
{
    if (!route_tls_relays(spec->tls)) {
        return;
    }
    const char *why = is_stream(spec)
                          ? "with termination: Stream, where requests are not seen"
                          : "with termination: Passthrough, where requests are not seen";
    if (is_stream(spec)) {
        check_stream(faults, spec, why);
    }
    bool has_path = spec->path != NULL && strcmp(spec->path, "/") != 0;
    check_absent(faults, "path", has_path, why);
    check_absent(faults, "pathType", spec->path_type > SKEIN__ROUTE_SPEC__PATH_TYPE__Exact, why);
    check_absent(faults, "pathForm", spec->has_path_form, why);
    check_passthrough_match(faults, spec->match, why);
    check_absent(faults, "priority", spec->has_priority, why);
    check_absent(faults, "respond", spec->respond != NULL, why);
    check_absent(faults, "rewrite", spec->rewrite != NULL, why);
    check_absent(faults, "redirect", spec->redirect != NULL, why);
    check_absent(faults, "headers", spec->headers != NULL, why);
    check_absent(faults, "cors", spec->cors != NULL, why);
    check_absent(faults, "auth", spec->auth != NULL, why);
    check_absent(faults, "waf", spec->waf != NULL, why);
    check_absent(faults, "denyMethods", spec->n_deny_methods != 0, why);
    check_absent(faults, "bufferChunkedRequests", spec->buffer_chunked_requests, why);
    check_absent(faults, "mirrors", spec->n_mirrors != 0, why);
    check_absent(faults, "sticky", spec->sticky != NULL, why);
    check_absent(faults, "captures", spec->captures != NULL, why);
    check_absent(faults, "errorPages", spec->n_error_pages != 0, why);
    check_absent(faults, "interceptErrors", spec->n_intercept_errors != 0, why);
    check_absent(faults, "fallback", spec->fallback != NULL, why);
    check_absent(faults, "compression", spec->compression != NULL, why);
    check_absent(faults, "forwarded", spec->has_forwarded, why);
    check_absent(faults, "clientAddress", spec->client_address != NULL, why);
    check_absent(faults, "limits.bodyBytes", spec->limits != NULL && spec->limits->has_body_bytes,
                 why);
}

static void check_request_rules(struct faults *faults, const Skein__RouteSpec *spec)
{
    const char *why = "unless the route sends HTTP requests to Backends";
    bool has_targets = spec->n_to != 0 && !route_tls_relays(spec->tls);
    bool has_services =
        spec->error_backend != NULL || (spec->auth != NULL && spec->auth->forward != NULL);
    check_absent(faults, "dropUnusualHeaders",
                 spec->has_drop_unusual_headers && !has_targets && !has_services, why);
    check_absent(faults, "upgrades", spec->has_upgrades && !has_targets, why);
    check_absent(faults, "hashKey", spec->hash_key != NULL && !has_targets, why);
    struct err_info err;
    if (spec->hash_key != NULL &&
        template_check(spec->hash_key, TEMPLATE_IN_REQUEST, &err) != RC_OK) {
        fault_field(faults, "hashKey", "%s", err.text);
    }
}

static void check_client_address(struct faults *faults, const Skein__ClientAddress *source)
{
    if (source == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "clientAddress");
    if (source->n_trusted_proxies == 0) {
        fault_field(faults, "trustedProxies",
                    "is missing; expected the networks of the proxies that set the header");
    }
    check_cidrs(faults, "trustedProxies", source->trusted_proxies, source->n_trusted_proxies);
    check_token(faults, "header", source->header, "header name");
    faults_leave(faults, mark);
}

static void check_backoff(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__Duration *backoff = spec->retries != NULL ? spec->retries->backoff : NULL;
    check_absent(faults, "retries.backoff",
                 backoff != NULL && (spec->n_to == 0 || route_tls_relays(spec->tls)),
                 "unless the route sends HTTP requests to Backends");
}

void validate_route(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__RouteSpec empty = SKEIN__ROUTE_SPEC__INIT;
    const Skein__RouteSpec *spec = ((const Skein__Route *)(const void *)message)->spec;
    if (spec == NULL) {
        spec = &empty;
    }
    size_t mark = faults_enter(faults, "spec");
    check_route_hosts(faults, spec);
    check_route_path(faults, spec);
    check_route_listeners(faults, spec);
    check_skip_inherited(faults, spec);
    check_tls(faults, spec);
    acme_check_route(faults, spec);
    on_demand_check_route(faults, (const void *)message);
    check_match(faults, spec->match);
    check_match_groups(faults, &spec->base, spec->match);
    if (spec->respond != NULL) {
        check_respond(faults, spec);
    } else if (spec->redirect != NULL) {
        check_absent(faults, "to", spec->n_to != 0, "beside redirect");
    } else {
        check_targets(faults, spec->to, spec->n_to, !route_tls_relays(spec->tls));
    }
    check_timeouts(faults, spec->timeouts);
    check_rewrite(faults, spec, spec->rewrite);
    check_redirect(faults, spec);
    check_headers(faults, spec->headers);
    check_conditional_edits(faults, spec);
    check_hsts(faults, spec->hsts);
    check_absent(faults, "hsts", spec->hsts != NULL && !is_https(spec),
                 "unless tls.termination is Edge or Reencrypt");
    check_cors(faults, spec);
    check_auth_and_mirrors(faults, spec);
    check_waf(faults, spec->waf);
    check_route_cache(faults, spec);
    check_client_address(faults, spec->client_address);
    check_cidrs(faults, "allowFrom", spec->allow_from, spec->n_allow_from);
    check_cidrs(faults, "denyFrom", spec->deny_from, spec->n_deny_from);
    check_token_list(faults, "denyMethods", spec->deny_methods, spec->n_deny_methods,
                     "method such as TRACE");
    check_sticky(faults, spec->sticky);
    check_sticky_targets(faults, spec);
    check_retries(faults, spec->retries);
    check_backoff(faults, spec);
    check_request_rules(faults, spec);
    check_captures(faults, spec->captures);
    check_error_pages(faults, spec->error_pages, spec->n_error_pages);
    check_fallback(faults, spec);
    check_absent(faults, "interceptErrors", spec->n_intercept_errors != 0 && spec->n_to == 0,
                 "without to");
    check_error_backend(faults, spec);
    check_compression(faults, spec->compression);
    check_passthrough(faults, spec);
    check_route_rate_limits(faults, spec);
    faults_leave(faults, mark);
}
