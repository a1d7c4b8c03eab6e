/*
 * Who asks: by the socket, a token or a certificate; and whether it may.
 *
 *   unix socket                     an admin, whatever it shows: the file's permissions decide
 *   plain TCP (loopback), nothing   an admin; with a token: who the token names
 *   TLS                             a token, else a certificate that the policy's authorities
 *                                   signed; else 401
 *
 * A token is an API token (auth.h) or a JWT (sign_in.h).
 *
 * A browser adds what it has for this server (a place on this machine, a client certificate) to the
 * requests of any page, so two things are refused with 403:
 *   what it sends for a page of another site, by Sec-Fetch-Site, or by Origin where it says no more
 *   on plain TCP without a token a domain name in Host: a page of that name, which its own resolver
 *   pointed here later (DNS rebinding), is of no other site for the browser
 * Programs send neither of the first two, and reach a loopback port by address or as localhost.
 */
#include "admin/server/auth.h"
#include "admin/server/server.h"
#include "node/base/ascii.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/tls/tls_lib.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define CHALLENGE     "WWW-Authenticate: Bearer realm=\"skein\"\r\n"
#define INVALID_TOKEN "WWW-Authenticate: Bearer realm=\"skein\", error=\"invalid_token\"\r\n"

_Static_assert((int)COUNT_AUTH_MAX == (int)AUTH_RESULT_COUNT, "one counter a result");

static void set_from(struct who *who, const struct conn *conn)
{
    struct addr peer;
    char text[ADDR_TEXT_MAX];
    stream_peer_addr(conn->stream, &peer);
    bool is_unix = stream_is_unix(conn->stream);
    (void)snprintf(who->from, sizeof(who->from), "%s",
                   is_unix ? "unix" : addr_format_ip(&peer, text));
}

static void set_local(struct who *who, const struct conn *conn)
{
    uint32_t uid;
    who->role = ACCESS_ADMIN;
    if (!stream_is_unix(conn->stream)) {
        who->via = WHO_LOOPBACK;
        (void)snprintf(who->name, sizeof(who->name), "loopback");
        return;
    }
    who->via = WHO_UNIX;
    if (stream_peer_uid(conn->stream, &uid)) {
        (void)snprintf(who->name, sizeof(who->name), "uid %u", (unsigned)uid);
    } else {
        (void)snprintf(who->name, sizeof(who->name), "unix");
    }
}

static bool set_by_certificate(struct who *who, const struct conn *conn)
{
    struct tls_peer peer;
    if (conn->wire.engine == NULL || !tls_engine_peer(conn->wire.engine, &peer)) {
        return false;
    }
    who->via = WHO_CERTIFICATE;
    who->role = conn->admin->tls.client_role;
    (void)snprintf(who->name, sizeof(who->name), "%s", peer.subject);
    return true;
}

/* ---- what browsers send for others ---- */

static bool value_is(const struct h1_field *field, const char *bytes, const char *text)
{
    return field->value.len == strlen(text) &&
           strncasecmp(bytes + field->value.off, text, field->value.len) == 0;
}

/* The scheme may differ: TLS may end in front of us. "null" names no host. */
static bool origin_is_host(const struct h1_field *origin, const struct h1_head *head,
                           const char *bytes)
{
    const char *value = bytes + origin->value.off;
    const char *colon = memchr(value, ':', origin->value.len);
    size_t skip = colon != NULL ? (size_t)(colon - value) + strlen("://") : 0;
    return skip > 0 && origin->value.len == skip + head->host.len &&
           strncasecmp(value + skip, bytes + head->host.off, head->host.len) == 0;
}

/* The field that says that a page of another site asks; NULL: none does. */
static const struct h1_field *find_foreign(const struct h1_head *head, const char *bytes)
{
    static const char name[] = "sec-fetch-site";
    const struct h1_field *site = h1_find_named(head, bytes, name, sizeof(name) - 1);
    if (site != NULL) {
        /* "none": the user, by the address bar or a bookmark */
        bool is_ours = value_is(site, bytes, "same-origin") || value_is(site, bytes, "none");
        return is_ours ? NULL : site;
    }
    const struct h1_field *origin = h1_find(head, H1_ORIGIN);
    return origin == NULL || origin_is_host(origin, head, bytes) ? NULL : origin;
}

/* Names that no resolver of somebody else answers for. Only HTTP/1.0 has none, and no browser. */
static bool host_is_local(const struct h1_head *head)
{
    static const char local[] = ".localhost";
    const char *name = head->host_name;
    size_t len = head->host_name_len, skip = sizeof(local) - 1;
    struct in_addr in4;
    return len == 0 || name[0] == '[' || inet_pton(AF_INET, name, &in4) == 1 ||
           strcmp(name, local + 1) == 0 || (len > skip && strcmp(name + len - skip, local) == 0);
}

/* A node adds Skein-Hops if its route leaves out the other two. Probes need no role. */
static bool is_from_proxy(const struct h1_head *head, const char *bytes)
{
    static const char hops[] = "Skein-Hops";
    bool has_mark = (head->present & (H1_BIT(H1_X_FORWARDED_FOR) | H1_BIT(H1_FORWARDED))) != 0;
    for (uint32_t i = 0; i < head->field_count; i++) {
        has_mark |= h1_field_is(&head->fields[i], bytes, hops, strlen(hops));
    }
    const char *path = bytes + head->path.off;
    return has_mark && !ascii_equals(path, head->path.len, "/healthz") &&
           !ascii_equals(path, head->path.len, "/readyz");
}

/* True: answered. */
static bool refuse_browser(struct call *call, const struct h1_head *head, const char *bytes)
{
    struct err_info err = {0};
    const struct conn *conn = call->conn;
    const struct h1_field *foreign = find_foreign(head, bytes);
    bool is_anonymous =
        !stream_is_unix(conn->stream) && !conn->tls && h1_find(head, H1_AUTHORIZATION) == NULL;
    if (foreign != NULL) {
        (void)err_set(&err, RC_AUTH,
                      "%.*s: %.*s: browser requests from another site are not allowed",
                      (int)foreign->name.len, bytes + foreign->name.off,
                      (int)MIN(foreign->value.len, 100U), bytes + foreign->value.off);
    } else if (is_anonymous && !host_is_local(head)) {
        (void)err_set(&err, RC_AUTH,
                      "Host: %.100s: without a token, the host must be an IP address or localhost; "
                      "behind a proxy, set admin.tls and use tokens",
                      head->host_name);
    } else if (is_anonymous && !conn->is_monitoring && is_from_proxy(head, bytes)) {
        (void)err_set(&err, RC_AUTH,
                      "a request that has passed a proxy needs a token; behind a proxy, set "
                      "admin.tls and use tokens");
        static struct log_limit limit;
        if (log_limit_pass(&limit, 1, &(uint32_t){0})) {
            log_warn("refused a request to the admin API that passed a proxy and has no token",
                     "port=plaintext");
        }
    } else {
        return false;
    }
    call->admin->count.forbidden++;
    call_answer_problem(call, 403, NULL, NULL, err.text);
    return true;
}

/* ---- JWTs ---- */

/* A request on the socket is an admin's, whatever it shows. */
static bool find_jwt(const struct conn *conn, const struct h1_head *head, const char *bytes,
                     const char **ret_token, size_t *ret_len)
{
    const struct h1_field *field = h1_find(head, H1_AUTHORIZATION);
    if (field == NULL || h1_find_next(head, field) != NULL || conn->is_monitoring ||
        stream_is_unix(conn->stream)) {
        return false;
    }
    *ret_token = bytes + field->value.off;
    *ret_len = field->value.len;
    return auth_strip_scheme(ret_token, ret_len) &&
           sign_in_applies(&conn->admin->view, *ret_token, *ret_len);
}

bool guard_awaits_keys(struct conn *conn, const struct h1_head *head, const char *bytes)
{
    const char *token = NULL;
    size_t len = 0;
    uint64_t now_ms = time_mono_ms();
    uint64_t since_ms = conn->keys_wanted_ms != 0 ? conn->keys_wanted_ms : now_ms;
    bool waits = now_ms < since_ms + ADMIN_KEYS_MS && !conn->admin->stopping &&
                 find_jwt(conn, head, bytes, &token, &len) &&
                 sign_in_awaits_keys(&conn->admin->view, token, len, since_ms);
    conn->keys_wanted_ms = waits ? since_ms : 0;
    if (waits) {
        stream_pause(conn->stream);
    }
    return waits;
}

/* The path, the query or a header names it. Returns NULL if none does; otherwise mem_free. */
static char *named_namespace(const struct call *call, const struct h1_head *head, const char *bytes)
{
    static const char name[] = "skein-namespace";
    if (call->match.namespace_[0] != '\0') {
        return mem_strdup(call->match.namespace_);
    }
    struct query query = {0};
    const char *asked = query_parse(bytes + head->query.off, head->query.len, &query, NULL) == RC_OK
                            ? query_find(&query, "namespace")
                            : NULL;
    char *found = asked != NULL && asked[0] != '\0' ? mem_strdup(asked) : NULL;
    query_deinit(&query);
    const struct h1_field *field = h1_find_named(head, bytes, name, sizeof(name) - 1);
    if (found == NULL && field != NULL && field->value.len != 0) {
        found = mem_strndup(bytes + field->value.off, field->value.len);
    }
    return found;
}

/* These handlers learn the namespace from the body, or from the object that they look up. */
static bool finds_namespace(const struct route *route)
{
    static void (*const handlers[])(struct call *) = {
        handle_index,        handle_apply,           handle_diff, handle_explain, handle_guard,
        handle_guard_cancel, handle_conflict_restore};
    for (size_t i = 0; route != NULL && i < ARRAY_LEN(handlers); i++) {
        if (route->handler == handlers[i]) {
            return true;
        }
    }
    return false;
}

bool guard_try_next_namespace(struct call *call)
{
    enum { TRIED_MAX = 64 };
    struct who next = call->who;
    struct err_info err = {0};
    while (call->finds_namespace && call->namespaces_tried++ < TRIED_MAX) {
        const char *name = sign_in_next_namespace(call->sign_in, next.namespace_);
        if (name == NULL || sign_in_select(call->sign_in, name, &next, &err) != RC_OK) {
            break;
        }
        if (access_check(&next, &call->match, &err) == RC_OK) {
            call->who = next;
            return true;
        }
    }
    return false;
}

int guard_select_namespace(struct call *call, const char *id, struct err_info *err)
{
    if (!call->finds_namespace) {
        return RC_OK;
    }
    char *name = id != NULL ? mem_strndup(id, strcspn(id, "/")) : NULL;
    int rc = sign_in_select(call->sign_in, name, &call->who, err);
    mem_free(name);
    return rc == RC_OK ? access_check(&call->who, &call->match, err) : rc;
}

static int select_role(struct call *call, const struct h1_head *head, const char *bytes,
                       struct err_info *err)
{
    const struct route *route = call->match.route;
    char *named = named_namespace(call, head, bytes);
    int rc = sign_in_select(call->sign_in, named, &call->who, err);
    /* GET /v1 is how a user learns of its namespaces, so it also works after a wrong one. */
    call->finds_namespace =
        finds_namespace(route) && (named == NULL || route->handler == handle_index);
    const char *first = sign_in_next_namespace(call->sign_in, "");
    if (rc != RC_OK && named == NULL && first != NULL && route != NULL &&
        (!route->scoped || (call->match.kind != NULL && !call->match.kind->namespaced))) {
        /* No namespace would help, and the access check says so. */
        rc = sign_in_select(call->sign_in, first, &call->who, err);
    }
    mem_free(named);
    bool needs_another = rc != RC_OK || (call->finds_namespace &&
                                         access_check(&call->who, &call->match, NULL) != RC_OK);
    return needs_another && guard_try_next_namespace(call) ? RC_OK : rc;
}

/* ---- the whole ---- */

static enum auth_result identify(struct call *call, const struct h1_head *head, const char *bytes)
{
    const struct conn *conn = call->conn;
    struct who *who = &call->who;
    const struct h1_field *field = h1_find(head, H1_AUTHORIZATION);
    if (stream_is_unix(conn->stream) || (field == NULL && !conn->tls)) {
        set_local(who, conn);
        return AUTH_OK;
    }
    if (field == NULL) {
        return set_by_certificate(who, conn) ? AUTH_OK : AUTH_MISSING;
    }
    if (h1_find_next(head, field) != NULL) {
        return AUTH_UNKNOWN; /* two credentials are none */
    }
    return auth_bearer(&call->admin->view, bytes + field->value.off, field->value.len,
                       time_wall_ms(), who);
}

/* `detail` says why a JWT is refused, and is NULL for other credentials. */
static void refuse_unknown(struct call *call, enum auth_result result, const char *detail)
{
    static struct log_limit limit;
    struct admin *admin = call->admin;
    uint32_t suppressed = 0, wait_s = 0;
    admin->count.auth_failures[result]++;
    if (result != AUTH_MISSING) {
        call->bad_credential = true;
        struct addr peer;
        stream_peer_addr(call->conn->stream, &peer);
        wait_s = throttle_fail(&admin->throttle, &peer, uv_now(admin->loop));
        if (log_limit_pass(&limit, 1, &suppressed)) {
            log_warn("admin: a credential is refused", "from=%s reason=%s left_out=%u",
                     call->who.from, auth_result_name(result), suppressed);
        }
    }
    if (wait_s > 0) {
        char fields[64];
        (void)snprintf(fields, sizeof(fields), "Retry-After: %u\r\n", (unsigned)wait_s);
        admin->count.auth_throttled++;
        call->unrecorded = true;
        call_answer_problem(call, 429, fields, NULL,
                            "too many failed authentication attempts from your address");
        return;
    }
    static const char *const details[AUTH_RESULT_COUNT] = {
        [AUTH_MISSING] = "a credential is needed: Authorization: Bearer TOKEN (skeinctl token "
                         "create makes one)",
        [AUTH_UNKNOWN] = "the token is not known here: it is mistyped, or it was revoked",
        [AUTH_EXPIRED] = "the token has expired; an admin can make a new one (skeinctl token "
                         "create)",
    };
    if (detail != NULL) {
        call_answer_problem(call, 401, INVALID_TOKEN, NULL, detail);
    } else {
        call_answer_problem(call, 401, CHALLENGE, NULL, details[result]);
    }
}

static int check_token(const struct call *call, struct err_info *err)
{
    const struct view *view = &call->admin->view;
    bool applies = call->who.via == WHO_TOKEN && view->ops->check_token != NULL;
    return applies ? view->ops->check_token(view->ctx, call->who.name, err) : RC_OK;
}

static bool refuse_doubtful_token(struct call *call)
{
    struct err_info err = {0};
    int rc = check_token(call, &err);
    if (rc == RC_AUTH) {
        call->admin->count.auth_failures[AUTH_UNKNOWN]++;
        call->bad_credential = true;
        call_answer_problem(call, 401, CHALLENGE, NULL, err.text);
        return true;
    }
    if (rc != RC_OK && !call->is_head && strcmp(call->method, "GET") != 0) {
        call_answer_problem(call, 503, "Retry-After: 1\r\n", NULL, err.text);
        return true;
    }
    return false;
}

static bool refuse_jwt(struct call *call, const struct h1_head *head, const char *bytes,
                       const char *token, size_t len)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    int rc = view->ops->is_joining != NULL && view->ops->is_joining(view->ctx)
                 ? err_set(&err, RC_AGAIN, "the node has not caught up with its cluster yet")
                 : sign_in_new(view, token, len, &call->sign_in, &err);
    if (rc == RC_AUTH) {
        refuse_unknown(call, AUTH_UNKNOWN, err.text);
    } else if (rc != RC_OK) {
        call_answer_problem(call, 503, "Retry-After: 5\r\n", NULL, err.text);
    } else if (select_role(call, head, bytes, &err) != RC_OK) {
        call->admin->count.forbidden++;
        call_answer_problem(call, 403, NULL, NULL, err.text);
    } else {
        return false;
    }
    return true;
}

static bool refuse_credential(struct call *call, const struct h1_head *head, const char *bytes)
{
    const char *token = NULL;
    size_t len = 0;
    if (find_jwt(call->conn, head, bytes, &token, &len)) {
        return refuse_jwt(call, head, bytes, token, len);
    }
    enum auth_result result = identify(call, head, bytes);
    if (result != AUTH_OK) {
        refuse_unknown(call, result, NULL);
        return true;
    }
    return refuse_doubtful_token(call);
}

static void lock_namespaces(struct who *who, const struct view *view)
{
    const Skein__AdminAuth *auth =
        view->ops->admin_auth != NULL ? view->ops->admin_auth(view->ctx) : NULL;
    for (size_t i = 0; auth != NULL && i < MIN(auth->n_routes, ARRAY_LEN(who->locked)); i++) {
        (void)snprintf(who->locked[i], sizeof(who->locked[i]), "%.*s",
                       (int)strcspn(auth->routes[i], "/"), auth->routes[i]);
    }
}

bool guard_refuses(struct call *call, const struct h1_head *head, const char *bytes)
{
    struct err_info err = {0};
    set_from(&call->who, call->conn);
    if (call->conn->is_monitoring) {
        return monitoring_refuses(call);
    }
    const struct route *route = call->match.route;
    if (route != NULL && route->least == ACCESS_OPEN) {
        call->who.role = ACCESS_OPEN;
        return false;
    }
    if (refuse_browser(call, head, bytes) || refuse_credential(call, head, bytes)) {
        return true;
    }
    lock_namespaces(&call->who, &call->admin->view);
    call->conn->known = true;
    shares_join(call);
    if (route == NULL || access_check(&call->who, &call->match, &err) == RC_OK) {
        return false;
    }
    call->admin->count.forbidden++;
    call_answer_problem(call, 403, NULL, NULL, err.text);
    return true;
}

bool guard_refuses_revoked(struct call *call)
{
    if (guard_still_good(call)) {
        return false;
    }
    call_answer_problem(call, 401, CHALLENGE, NULL,
                        "the token was revoked or has expired meanwhile; nothing was done");
    return true;
}

bool guard_still_good(const struct call *call)
{
    if (call->sign_in != NULL) {
        return sign_in_still_holds(&call->admin->view, call->sign_in, &call->who);
    }
    if (call->who.via != WHO_TOKEN) {
        return true;
    }
    const struct object *object =
        view_find(&call->admin->view, kind_by_name("Token"), call->who.name);
    if (object == NULL || object->created_hlc != call->who.created_hlc ||
        check_token(call, NULL) == RC_AUTH) {
        return false;
    }
    const Skein__TokenSpec *spec = ((const Skein__Token *)(const void *)object->message)->spec;
    return spec != NULL && (spec->expires == NULL || spec->expires->wall_ms > time_wall_ms());
}
