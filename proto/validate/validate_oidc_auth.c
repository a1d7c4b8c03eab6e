/*
 * Validates auth.oidc of a Route. No message quotes the client secret.
 */
#include "node/base/mem.h"
#include "node/base/url.h"
#include "proto/validate/checks.h"
#include "proto/validate/route_oidc.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { WORD_MAX = 256, CA_BYTES_MAX = 65536 };

static bool is_word(const char *text, const char *forbidden, size_t max)
{
    bool valid = text != NULL && text[0] != '\0' && strlen(text) <= max;
    for (const char *at = text; valid && *at != '\0'; at++) {
        valid = isgraph((unsigned char)*at) && strchr(forbidden, *at) == NULL;
    }
    return valid;
}

static bool is_http(const char *url)
{
    return url != NULL && strncmp(url, "http://", strlen("http://")) == 0;
}

static bool is_url(const char *url, bool allows_http)
{
    return url_has_plain_origin(url, allows_http) && is_word(url, "#\"<>\\{}", AUTH_TEXT_MAX);
}

static void check_provider_url(struct faults *faults, const char *issuer, const char *field,
                               const char *url)
{
    if (url != NULL && !is_url(url, is_http(issuer))) {
        fault_field(
            faults, field,
            "expected an https:// URL of at most %d bytes, without a user, fragment or placeholder",
            AUTH_TEXT_MAX);
    }
}

static void check_email_domains(struct faults *faults, const Skein__OidcAuth *oidc)
{
    for (size_t i = 0; route_oidc_limits_domains(oidc) && i < oidc->n_email_domains; i++) {
        char *domain = mem_strdup(oidc->email_domains[i] != NULL ? oidc->email_domains[i] : "");
        for (char *at = domain; *at != '\0'; at++) {
            *at = (char)tolower((unsigned char)*at);
        }
        size_t item = faults_enter_item(faults, "emailDomains", i);
        if (!name_is_dns(domain, strlen(domain))) {
            fault_add(faults, "expected a domain such as example.com, without @ or a wildcard; "
                              "\"*\" alone admits anyone");
        }
        faults_leave(faults, item);
        mem_free(domain);
    }
}

static void check_issuer(struct faults *faults, const char *issuer)
{
    if (issuer == NULL) {
        fault_field(faults, "issuer",
                    "is missing; expected a URL such as https://login.example.com");
        return;
    }
    if (!is_url(issuer, true) || strchr(issuer, '?') != NULL) {
        fault_field(faults, "issuer",
                    "expected an https:// URL of at most %d bytes, without a user, query, fragment "
                    "or placeholder",
                    AUTH_TEXT_MAX);
    } else if (strstr(issuer, "/.well-known/openid-configuration") != NULL) {
        fault_field(
            faults, "issuer",
            "is the URL of the discovery document; remove /.well-known/openid-configuration");
    }
}

void check_openid_provider(struct faults *faults, const char *issuer, const char *discovery_url,
                           const char *ca)
{
    check_issuer(faults, issuer);
    check_provider_url(faults, issuer, "discoveryUrl", discovery_url);
    if (ca != NULL && strlen(ca) > CA_BYTES_MAX) {
        fault_field(faults, "ca", "must have at most %d bytes", CA_BYTES_MAX);
    } else {
        check_pem(faults, "ca", ca, "CERTIFICATE");
    }
}

static void check_plain_path(struct faults *faults, const char *field, const char *path)
{
    if (path != NULL && !route_oidc_path_is_plain(path, strlen(path))) {
        fault_field(faults, field,
                    "expected a path of at most %d bytes that starts with / and has only segments "
                    "of letters, digits and -._~",
                    OIDC_PATH_MAX);
    }
}

static void check_paths(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__OidcAuth *oidc = spec->auth->oidc;
    char storage[OIDC_PATH_MAX + 1];
    const char *callback = route_oidc_callback(spec, storage);
    check_plain_path(faults, "callbackPath", oidc->callback_path);
    check_plain_path(faults, "logoutPath", oidc->logout_path);
    check_auth_url(faults, "afterLogout", oidc->after_logout, false);
    if (callback == NULL) {
        fault_field(
            faults, "callbackPath",
            "is missing, and has a default only below a plain path prefix; name a path that "
            "this route matches, or the callback of another route with the same client");
    } else if (oidc->logout_path != NULL && strcmp(callback, oidc->logout_path) == 0) {
        fault_field(faults, "logoutPath", "must differ from the callback path");
    }
    const char *prefix = spec->path != NULL ? spec->path : "";
    const char *logout =
        route_oidc_path(oidc->logout_path, prefix, strlen(prefix), OIDC_LOGOUT_SUFFIX, storage);
    const char *after = oidc->after_logout;
    if (logout != NULL && after != NULL && strcspn(after, "?") == strlen(logout) &&
        strncmp(logout, after, strlen(logout)) == 0) {
        fault_field(faults, "afterLogout", "must differ from the logout path");
    }
}

static void check_parameters(struct faults *faults, const Skein__OidcAuth *oidc)
{
    static const char *const reserved[] = {
        "client_id",     "client_secret", "code_challenge", "code_challenge_method",
        "nonce",         "redirect_uri",  "request",        "request_uri",
        "response_mode", "response_type", "scope",          "state"};
    for (size_t i = 0; i < oidc->n_parameters; i++) {
        const Skein__Pair *pair = oidc->parameters[i];
        if (!is_word(pair->key, "&=#%+", WORD_MAX)) {
            fault_field(faults, "parameters",
                        "expected names of 1 to %d printable characters without &=#%%+", WORD_MAX);
            continue;
        }
        for (size_t j = 0; j < ARRAY_LEN(reserved); j++) {
            if (strcmp(pair->key, reserved[j]) == 0) {
                fault_field(faults, "parameters", "must not set %s, which the node controls",
                            reserved[j]);
            }
        }
        check_people_text(faults, "parameters", pair->value, OIDC_PATH_MAX);
    }
}

static void check_token_header(struct faults *faults, const Skein__RouteAuth *auth,
                               const char *field, const char *header)
{
    if (header == NULL) {
        return;
    }
    size_t uses = 0;
    for (size_t i = 0; i < auth->oidc->n_claim_headers; i++) {
        const char *other = auth->oidc->claim_headers[i]->header;
        uses += other != NULL && strcasecmp(other, header) == 0;
    }
    const char *access = auth->oidc->access_token_header;
    uses += access != NULL && access != header && strcasecmp(access, header) == 0;
    check_header_name(faults, field, header);
    if (uses != 0) {
        fault_field(faults, field, "names a header that another field of auth.oidc sets");
    }
}

void check_oidc_auth(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__OidcAuth *oidc = spec->auth->oidc;
    size_t mark = faults_enter(faults, "oidc");
    check_openid_provider(faults, oidc->issuer, oidc->discovery_url, oidc->ca);
    check_provider_url(faults, oidc->issuer, "logoutUrl", oidc->logout_url);
    check_email_domains(faults, oidc);
    check_auth_text(faults, "clientId", oidc->client_id);
    if (oidc->client_secret != NULL && strlen(oidc->client_secret) > AUTH_TEXT_MAX) {
        fault_field(faults, "clientSecret", "must have at most %d bytes", AUTH_TEXT_MAX);
    }
    for (size_t i = 0; i < oidc->n_scopes; i++) {
        size_t item = faults_enter_item(faults, "scopes", i);
        if (!is_word(oidc->scopes[i], "\"\\", WORD_MAX)) {
            fault_add(faults, "expected one scope of 1 to %d printable characters, without spaces",
                      WORD_MAX);
        }
        faults_leave(faults, item);
    }
    check_claim_rules(faults, spec->auth);
    check_paths(faults, spec);
    check_parameters(faults, oidc);
    check_token_header(faults, spec->auth, "accessTokenHeader", oidc->access_token_header);
    check_token_header(faults, spec->auth, "idTokenHeader", oidc->id_token_header);
    faults_leave(faults, mark);
}
