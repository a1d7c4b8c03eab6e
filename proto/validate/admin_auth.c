/*
 * Validates Settings.adminAuth, and compares its audiences with those of a Route.
 */
#include "proto/validate/admin_auth.h"

#include "node/base/url.h"
#include "proto/validate/checks.h"
#include "proto/validate/validate.h"

#include <string.h>

static bool is_listed(char *const *texts, size_t count, const char *text)
{
    for (size_t i = 0; text != NULL && i < count; i++) {
        if (texts[i] != NULL && strcmp(texts[i], text) == 0) {
            return true;
        }
    }
    return false;
}

/* Whoever can change the keys on their way becomes an admin. */
static void check_encrypted(struct faults *faults, const char *field, const char *url)
{
    static const char *const local[] = {"localhost", "127.0.0.1", "::1", "[::1]"};
    struct url_origin origin;
    if (url != NULL && strncmp(url, "http://", strlen("http://")) == 0 &&
        !(url_origin_parse(url, &origin) &&
          is_listed(unconst(local), ARRAY_LEN(local), origin.host))) {
        fault_field(faults, field, "must be an https:// URL, unless its host is localhost");
    }
}

static void check_rule(struct faults *faults, const Skein__AdminRule *rule)
{
    if (rule->n_require == 0) {
        fault_field(faults, "require",
                    "is missing; without a condition, everyone with an account at the issuer "
                    "would get the role");
    }
    check_claim_requirements(faults, rule->require, rule->n_require);
    if (!rule->has_role) {
        fault_field(faults, "role", "is missing; expected Viewer, Editor or Admin");
    }
    if (rule->n_namespaces == 0) {
        fault_field(faults, "namespaces",
                    "is missing; expected names, or [\"*\"] for the whole cluster");
    }
    for (size_t i = 0; i < rule->n_namespaces; i++) {
        const char *name = rule->namespaces[i] != NULL ? rule->namespaces[i] : "";
        size_t item = faults_enter_item(faults, "namespaces", i);
        if (strcmp(name, ADMIN_ALL_NAMESPACES) != 0 && !name_is_label(name, strlen(name))) {
            fault_add(faults, "expected the name of a namespace, or \"*\"; patterns do not work");
        }
        faults_leave(faults, item);
    }
}

static void check_issuer(struct faults *faults, const Skein__AdminAuth *auth, size_t index)
{
    const Skein__AdminIssuer *issuer = auth->issuers[index];
    if (issuer->name == NULL || !name_is_label(issuer->name, strlen(issuer->name))) {
        fault_field(faults, "name", "expected a name of lowercase letters, digits and hyphens");
    }
    for (size_t i = 0; i < index; i++) {
        if (is_listed(&auth->issuers[i]->name, 1, issuer->name)) {
            fault_field(faults, "name", "is also that of issuers[%zu]", i);
        } else if (is_listed(&auth->issuers[i]->issuer, 1, issuer->issuer)) {
            fault_field(faults, "issuer", "is also that of issuers[%zu]; merge their rules", i);
        }
    }
    if (issuer->jwks != NULL) {
        check_auth_text(faults, "issuer", issuer->issuer);
        check_absent(faults, "discoveryUrl", issuer->discovery_url != NULL, "with jwks");
        check_absent(faults, "ca", issuer->ca != NULL, "with jwks");
    } else {
        check_openid_provider(faults, issuer->issuer, issuer->discovery_url, issuer->ca);
        check_encrypted(faults, "issuer", issuer->issuer);
        check_encrypted(faults, "discoveryUrl", issuer->discovery_url);
    }
    if (issuer->n_audiences == 0) {
        fault_field(faults, "audiences",
                    "is missing; without it, every application of the issuer could use its users' "
                    "tokens here");
    }
    for (size_t i = 0; i < issuer->n_audiences; i++) {
        size_t item = faults_enter_item(faults, "audiences", i);
        check_auth_text(faults, NULL, issuer->audiences[i]);
        faults_leave(faults, item);
    }
    if (issuer->user_claim != NULL) {
        check_auth_text(faults, "userClaim", issuer->user_claim);
    }
    for (size_t i = 0; i < issuer->n_rules; i++) {
        size_t item = faults_enter_item(faults, "rules", i);
        check_rule(faults, issuer->rules[i]);
        faults_leave(faults, item);
    }
}

static void check_route_id(struct faults *faults, const char *id)
{
    size_t len = strcspn(id, "/");
    if (id[len] != '/' || !name_is_label(id, len) ||
        !name_is_dns(id + len + 1, strlen(id + len + 1))) {
        fault_add(faults, "expected NAMESPACE/NAME, such as skein-admin/dashboard");
    } else if (strncmp(id, "default/", strlen("default/")) == 0) {
        fault_add(faults, "must be in a namespace of its own, such as skein-admin, because only "
                          "cluster admins can then change that namespace");
    }
}

void admin_auth_check(struct faults *faults, const Skein__AdminAuth *auth)
{
    if (auth == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "adminAuth");
    for (size_t i = 0; i < auth->n_issuers; i++) {
        size_t item = faults_enter_item(faults, "issuers", i);
        check_issuer(faults, auth, i);
        faults_leave(faults, item);
    }
    for (size_t i = 0; i < auth->n_routes; i++) {
        size_t item = faults_enter_item(faults, "routes", i);
        check_route_id(faults, auth->routes[i] != NULL ? auth->routes[i] : "");
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

const Skein__AdminAuth *admin_auth_of(const struct object *settings)
{
    const Skein__SettingsSpec *spec =
        settings != NULL ? (const void *)settings->message->spec : NULL;
    return spec != NULL ? spec->admin_auth : NULL;
}

static bool forwards_session_tokens(const Skein__OidcAuth *oidc)
{
    return oidc != NULL && (oidc->id_token_header != NULL || oidc->access_token_header != NULL);
}

bool route_passes_tokens(const Skein__RouteSpec *spec)
{
    return spec->auth != NULL &&
           (spec->auth->jwt != NULL || forwards_session_tokens(spec->auth->oidc));
}

/* `issuer` NULL stands for any. A route that names no audience asks its clients for none. */
static bool is_admin_audience(const Skein__AdminAuth *auth, const char *issuer,
                              char *const *audiences, size_t count)
{
    for (size_t i = 0; i < auth->n_issuers; i++) {
        const Skein__AdminIssuer *own = auth->issuers[i];
        for (size_t j = 0; j < count && (issuer == NULL || is_listed(&own->issuer, 1, issuer));
             j++) {
            if (is_listed(own->audiences, own->n_audiences, audiences[j])) {
                return true;
            }
        }
    }
    return false;
}

static bool accepts_admin_audience(const Skein__AdminAuth *auth, const Skein__JwtAuth *jwt)
{
    bool accepts = jwt->n_issuers == 0 &&
                   is_admin_audience(auth, jwt->issuer, jwt->audiences, jwt->n_audiences);
    for (size_t i = 0; !accepts && i < jwt->n_issuers; i++) {
        const Skein__JwtIssuer *item = jwt->issuers[i];
        accepts = item->n_audiences != 0
                      ? is_admin_audience(auth, item->issuer, item->audiences, item->n_audiences)
                      : is_admin_audience(auth, item->issuer, jwt->audiences, jwt->n_audiences);
    }
    return accepts;
}

bool admin_auth_is_exposed_by(const Skein__AdminAuth *auth, const char *route_id,
                              const Skein__RouteSpec *spec)
{
    if (auth == NULL || spec == NULL || !route_passes_tokens(spec) ||
        is_listed(auth->routes, auth->n_routes, route_id)) {
        return false;
    }
    const Skein__OidcAuth *oidc = spec->auth->oidc;
    return (spec->auth->jwt != NULL && accepts_admin_audience(auth, spec->auth->jwt)) ||
           (forwards_session_tokens(oidc) &&
            is_admin_audience(auth, oidc->issuer, &oidc->client_id, 1));
}
