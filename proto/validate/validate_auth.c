/*
 * Validates the authentication and the mirrors of a Route. No message quotes a secret.
 */
#include "proto/validate/validate_auth.h"

#include "node/base/htpasswd.h"
#include "node/base/mem.h"
#include "proto/validate/route_auth.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { PARAMETER_MAX = 64 };

void check_auth_text(struct faults *faults, const char *field, const char *text)
{
    if (text == NULL || text[0] == '\0') {
        fault_field(faults, field, "is missing");
    }
}

void check_auth_url(struct faults *faults, const char *field, const char *url, bool absolute)
{
    if (url == NULL) {
        return;
    }
    bool valid =
        url[0] == '/' || (absolute && strncmp(url, "%{scheme}://", 12) == 0) ||
        (absolute && (strncmp(url, "https://", 8) == 0 || strncmp(url, "http://", 7) == 0));
    for (const char *at = url; *at != '\0'; at++) {
        valid = valid && isgraph((unsigned char)*at) && strchr("#\"<>\\", *at) == NULL;
    }
    if (!valid || strlen(url) > AUTH_TEXT_MAX) {
        fault_field(faults, field,
                    "expected %sa path that starts with /, percent-encoded, without a fragment and "
                    "of at most %d bytes",
                    absolute ? "an HTTP or HTTPS URL or " : "", AUTH_TEXT_MAX);
    }
}

void check_auth_host(struct faults *faults, const char *host)
{
    if (host == NULL) {
        return;
    }
    if (host[0] == '[') {
        check_authority(faults, "host", host);
        return;
    }
    char *name = mem_strdup(host); /* unlike check_authority, released versions accept port 0 */
    char *port = strrchr(name, ':');
    char *end = NULL;
    if (port != NULL && isdigit((unsigned char)port[1]) &&
        strtoul(port + 1, &end, 10) <= UINT16_MAX && *end == '\0') {
        *port = '\0';
    }
    check_server_name(faults, "host", name);
    mem_free(name);
}

void check_credential_source(struct faults *faults, const char *header, const char *query)
{
    if (header != NULL) {
        check_header_name(faults, "header", header);
    }
    bool valid = query == NULL || (query[0] != '\0' && strlen(query) <= PARAMETER_MAX);
    for (const char *at = query; at != NULL && *at != '\0'; at++) {
        valid = valid && (isalnum((unsigned char)*at) || strchr("-._~", *at) != NULL);
    }
    if (!valid) {
        fault_field(faults, "query",
                    "expected a parameter name of 1 to %d letters, digits and -._~", PARAMETER_MAX);
    }
}

static void check_basic(struct faults *faults, const Skein__BasicAuth *basic)
{
    size_t mark = faults_enter(faults, "basic");
    struct htpasswd file;
    struct err_info err;
    if (htpasswd_init(&file, basic->users != NULL ? basic->users : "", &err) != RC_OK) {
        fault_field(faults, "users", "%s", err.text);
    }
    htpasswd_deinit(&file);
    if (basic->realm != NULL && strpbrk(basic->realm, "\"\\\n") != NULL) {
        fault_field(faults, "realm", "must not contain a double quote, backslash or line break");
    }
    if (basic->user_header != NULL) {
        check_header_name(faults, "userHeader", basic->user_header);
    }
    faults_leave(faults, mark);
}

static void check_auth(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__RouteAuth *auth = spec->auth;
    size_t mark = faults_enter(faults, "auth");
    int methods = (auth->basic != NULL) + (auth->forward != NULL) + (auth->jwt != NULL) +
                  (auth->api_key != NULL) + (auth->oidc != NULL);
    if (methods != 1) {
        fault_add(faults, "expected exactly one of basic, forward, jwt, apiKey and oidc");
    } else if (auth->basic != NULL) {
        check_basic(faults, auth->basic);
    } else if (auth->forward != NULL) {
        check_forward_auth(faults, auth->forward);
    } else if (auth->jwt != NULL) {
        check_jwt_auth(faults, auth);
    } else if (auth->oidc != NULL) {
        check_oidc_auth(faults, spec);
    } else if (auth->api_key != NULL) {
        check_api_key_auth(faults, auth->api_key);
        check_absent(faults, "apiKey.keepKey", auth->api_key->keep_key && spec->n_to == 0,
                     "without to");
    }
    check_cidrs(faults, "exempt", auth->exempt, auth->n_exempt);
    check_absent(faults, "exempt", auth->n_exempt != 0 && route_credential(auth).cookie != NULL,
                 "with jwt.cookie, because the endpoint would get unverified tokens");
    faults_leave(faults, mark);
}

/* ---- variables ---- */

void check_service_headers(struct faults *faults, Skein__HeaderAction *const *actions, size_t count)
{
    check_header_list(faults, "requestHeaders", actions, count, TEMPLATE_IN_REQUEST);
    for (size_t i = 0; i < count; i++) {
        size_t item = faults_enter_item(faults, "requestHeaders", i);
        if ((template_variables(actions[i]->value) & TEMPLATE_AUTH_BITS) != 0) {
            fault_field(faults, "value", "%%{auth.*} is not available here");
        }
        faults_leave(faults, item);
    }
}

static void check_auth_in_text(struct faults *faults, const Skein__RouteAuth *auth,
                               const char *field, const char *value)
{
    uint64_t used = template_variables(value);
    const char *error = NULL;
    if ((used & TEMPLATE_BIT(TEMPLATE_AUTH_USER)) != 0 && !route_auth_names_user(auth)) {
        error = "%{auth.user} is available only in the edits of a Route with auth.basic, auth.jwt, "
                "auth.oidc, auth.apiKey or auth.forward.userFrom";
    } else if ((used & TEMPLATE_BIT(TEMPLATE_AUTH_CLAIM)) != 0 && !route_claims(auth).exist) {
        error = "%{auth.claim.NAME} is available only in the edits of a Route with auth.jwt or "
                "auth.oidc";
    } else if ((used & TEMPLATE_BIT(TEMPLATE_AUTH_HEADER)) != 0 &&
               (auth == NULL || auth->forward == NULL)) {
        error = "%{auth.header.NAME} is available only in the edits of a Route with auth.forward";
    }
    if (error != NULL) {
        fault_field(faults, field, "%s", error);
    }
}

static void check_auth_variables(struct faults *faults, const Skein__RouteAuth *auth,
                                 const char *field, size_t index, const char *value)
{
    size_t item = faults_enter_item(faults, field, index);
    check_auth_in_text(faults, auth, "value", value);
    faults_leave(faults, item);
}

void check_auth_in_headers(struct faults *faults, const Skein__RouteAuth *auth,
                           const Skein__HeaderActions *headers)
{
    for (size_t i = 0; headers != NULL && i < headers->n_request; i++) {
        check_auth_variables(faults, auth, "headers.request", i, headers->request[i]->value);
    }
    for (size_t i = 0; headers != NULL && i < headers->n_response; i++) {
        check_auth_variables(faults, auth, "headers.response", i, headers->response[i]->value);
    }
}

static void check_auth_in_edits(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__RouteAuth *auth = spec->auth;
    check_auth_in_headers(faults, auth, spec->headers);
    check_auth_in_text(faults, auth, "rewrite.host",
                       spec->rewrite != NULL ? spec->rewrite->host : NULL);
    check_auth_in_text(faults, auth, "redirect.url",
                       spec->redirect != NULL ? spec->redirect->url : NULL);
    for (size_t i = 0; i < spec->n_to; i++) {
        size_t item = faults_enter_item(faults, "to", i);
        check_auth_in_headers(faults, auth, spec->to[i]->headers);
        check_auth_in_text(faults, auth, "rewrite.host",
                           spec->to[i]->rewrite != NULL ? spec->to[i]->rewrite->host : NULL);
        faults_leave(faults, item);
    }
    for (size_t i = 0; spec->rewrite != NULL && i < spec->rewrite->n_query; i++) {
        const Skein__QueryAction *edit = spec->rewrite->query[i];
        check_auth_variables(faults, auth, "rewrite.query", i, edit->value);
        if (edit->action == SKEIN__HEADER_ACTION__ACTION__Add &&
            (template_variables(edit->value) & TEMPLATE_AUTH_BITS) != 0) {
            size_t item = faults_enter_item(faults, "rewrite.query", i);
            fault_field(faults, "action",
                        "must be Set with %%{auth.*}, because Add keeps the client's own value");
            faults_leave(faults, item);
        }
    }
    for (size_t i = 0; spec->redirect != NULL && i < spec->redirect->n_query; i++) {
        check_auth_variables(faults, auth, "redirect.query", i, spec->redirect->query[i]->value);
    }
}

void check_auth_and_mirrors(struct faults *faults, const Skein__RouteSpec *spec)
{
    if (spec->auth != NULL) {
        check_auth(faults, spec);
    }
    check_auth_in_edits(faults, spec);
    check_absent(faults, "mirrors", spec->n_mirrors != 0 && spec->n_to == 0, "without to");
    for (size_t i = 0; i < spec->n_mirrors; i++) {
        const Skein__Mirror *mirror = spec->mirrors[i];
        size_t item = faults_enter_item(faults, "mirrors", i);
        check_backend_reference(faults, mirror->namespace_, mirror->backend);
        faults_leave(faults, item);
    }
}
