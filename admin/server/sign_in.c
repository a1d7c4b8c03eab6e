/*
 * Verifies a JWT with node/auth, and applies the rules of its issuer to the claims.
 */
#include "admin/server/sign_in.h"

#include "admin/server/admin.h"
#include "admin/server/problem.h"
#include "node/auth/json_index.h"
#include "node/auth/jwt.h"
#include "node/auth/oidc_message.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/validate/admin_auth.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { CLOCK_SKEW_MS = 60000, USER_BYTES_MAX = 255, NAMESPACES_SHOWN = 5 };

/* The claims that name the client to which a token was issued. The first that is present counts. */
static const char *const client_claims[] = {"azp", "client_id", "appid", "cid", NULL};

/* ACCESS_OPEN stands for no role. */
struct roles {
    enum access cluster;
    json_t *namespaces; /* name: enum access; only those that exceed `cluster` count */
};

struct sign_in {
    char *issuer_name;
    char *issuer_url;
    char *text; /* of the token, to verify it again with the present keys */
    struct jwt_result token;
    char user[WHO_NAME_MAX];
    struct roles roles;
    const char *hint; /* static; why a rule that matches grants nothing, or NULL */
};

/* ---- the token ---- */

static const Skein__AdminAuth *settings_of(const struct view *view)
{
    return view->ops->admin_auth != NULL ? view->ops->admin_auth(view->ctx) : NULL;
}

bool sign_in_applies(const struct view *view, const char *token, size_t len)
{
    const char *dot = memchr(token, '.', len);
    const Skein__AdminAuth *auth =
        dot != NULL && dot != memrchr(token, '.', len) ? settings_of(view) : NULL;
    return auth != NULL && auth->n_issuers != 0;
}

/* Stored Settings may come from a node with other rules, so this requires an audience again. */
static const Skein__AdminIssuer *find_issuer(const struct view *view, const char *url, size_t len)
{
    const Skein__AdminAuth *auth = settings_of(view);
    for (size_t i = 0; auth != NULL && i < auth->n_issuers; i++) {
        const Skein__AdminIssuer *issuer = auth->issuers[i];
        if (issuer->name != NULL && issuer->issuer != NULL && issuer->n_audiences != 0 &&
            strlen(issuer->issuer) == len && memcmp(issuer->issuer, url, len) == 0) {
            return issuer;
        }
    }
    return NULL;
}

static const Skein__AdminIssuer *issuer_of(const struct view *view, const char *token, size_t len,
                                           const char **ret_error)
{
    struct buf url;
    buf_init(&url, JWT_BYTES_MAX);
    const char *error = jwt_peek_issuer(token, len, &url);
    const Skein__AdminIssuer *issuer =
        error == NULL && url.len != 0 ? find_issuer(view, url.data, url.len) : NULL;
    buf_deinit(&url);
    *ret_error = error != NULL ? error : "its iss claim equals no issuer in Settings.adminAuth";
    return issuer;
}

/* A claim that occurs twice satisfies no rule, so the rules need not be listed here. */
static struct jwt_result validate(const Skein__AdminIssuer *issuer, const struct jwt_keys *keys,
                                  const char *token, size_t len)
{
    char **audiences = mem_new((issuer->n_audiences + 1) * sizeof(char *));
    memcpy(audiences, issuer->audiences, issuer->n_audiences * sizeof(char *));
    const struct jwt_rules rules = {issuer->issuer, audiences, unconst(client_claims),
                                    CLOCK_SKEW_MS};
    struct jwt_result result = jwt_validate(token, len, keys, &rules, time_wall_ms());
    mem_free(audiences);
    return result;
}

bool sign_in_awaits_keys(const struct view *view, const char *token, size_t len, uint64_t since_ms)
{
    const char *error = NULL;
    const Skein__AdminIssuer *issuer = issuer_of(view, token, len, &error);
    if (issuer == NULL) {
        return false;
    }
    struct jwt_result result =
        validate(issuer, view->ops->issuer_keys(view->ctx, issuer, 0).keys, token, len);
    jwt_result_deinit(&result);
    return result.needs_keys && view->ops->issuer_keys(view->ctx, issuer, since_ms).is_fetching;
}

/* ---- the rules ---- */

static bool has_any(const struct jwt_result *token, const char *claim, char *const *values,
                    size_t count)
{
    for (size_t i = 0; claim != NULL && i < count; i++) {
        if (jwt_claim_contains(token, claim, values[i])) {
            return true;
        }
    }
    return false;
}

static bool names_claim(const Skein__AdminRule *rule, const char *claim)
{
    for (size_t i = 0; i < rule->n_require; i++) {
        if (rule->require[i]->claim != NULL && strcmp(rule->require[i]->claim, claim) == 0) {
            return true;
        }
    }
    return false;
}

/*
 * Providers add audiences to the tokens of other clients, whose applications then hold them.
 * Returns the claim that names such a client, or NULL.
 */
static const char *foreign_client_claim(const Skein__AdminIssuer *issuer,
                                        const struct jwt_result *token)
{
    const char *const *claims = client_claims;
    for (size_t i = 0; claims[i] != NULL; i++) {
        if (jwt_find_claim(token, claims[i]) != NULL) {
            return has_any(token, claims[i], issuer->audiences, issuer->n_audiences) ? NULL
                                                                                     : claims[i];
        }
    }
    return NULL;
}

static bool meets_conditions(const Skein__AdminRule *rule, const struct jwt_result *token)
{
    bool meets = rule->n_require != 0;
    for (size_t i = 0; meets && i < rule->n_require; i++) {
        const Skein__ClaimRequirement *condition = rule->require[i];
        meets = has_any(token, condition->claim, condition->values, condition->n_values);
    }
    return meets;
}

static bool has_verified_email(const struct jwt_result *token)
{
    return jwt_claim_contains(token, "email_verified", "true");
}

/* Returns why a rule whose conditions hold does not count, or NULL. */
static const char *distrust(const Skein__AdminIssuer *issuer, const Skein__AdminRule *rule,
                            const struct jwt_result *token)
{
    const char *client = foreign_client_claim(issuer, token);
    if (client != NULL && !names_claim(rule, client)) {
        return "the token was issued to another client, so the rule must also require the claim "
               "that names it (azp, client_id, appid or cid)";
    }
    if (names_claim(rule, "email") && !has_verified_email(token)) {
        return "a rule for the claim email needs email_verified to be true";
    }
    return NULL;
}

static enum access role_in(const struct roles *roles, const char *namespace_)
{
    const json_t *role = json_object_get(roles->namespaces, namespace_);
    return role != NULL ? (enum access)json_integer_value(role) : ACCESS_OPEN;
}

/* Returns why a rule that matches grants nothing, or NULL. */
static const char *apply_rules(const Skein__AdminIssuer *issuer, const struct jwt_result *token,
                               struct roles *ret_roles)
{
    const char *hint = NULL;
    *ret_roles = (struct roles){ACCESS_OPEN, json_object()};
    for (size_t i = 0; i < issuer->n_rules; i++) {
        const Skein__AdminRule *rule = issuer->rules[i];
        enum access role = ACCESS_OPEN;
        if (!rule->has_role || !access_of_role(rule->role, &role) ||
            !meets_conditions(rule, token)) {
            continue;
        }
        const char *reason = distrust(issuer, rule, token);
        hint = reason != NULL ? reason : hint;
        for (size_t j = 0; reason == NULL && j < rule->n_namespaces; j++) {
            const char *name = rule->namespaces[j];
            if (strcmp(name, ADMIN_ALL_NAMESPACES) == 0) {
                ret_roles->cluster = MIN(ret_roles->cluster, role);
            } else if (name_is_label(name, strlen(name)) && role < role_in(ret_roles, name)) {
                (void)json_object_set_new(ret_roles->namespaces, name, json_integer(role));
            }
        }
    }
    return hint;
}

/* ---- the user ---- */

static void name_user(struct sign_in *sign_in, const Skein__AdminIssuer *issuer)
{
    struct buf text;
    buf_init(&text, USER_BYTES_MAX);
    const char *claim = issuer->user_claim;
    if (claim == NULL || (strcmp(claim, "email") == 0 && !has_verified_email(&sign_in->token)) ||
        !jwt_put_claim(&sign_in->token, claim, &text) || text.len == 0) {
        buf_reset(&text);
        (void)jwt_put_claim(&sign_in->token, "sub", &text);
    }
    for (size_t i = 0; i < text.len; i++) {
        if ((uint8_t)text.data[i] < ' ' || text.data[i] == 0x7f) {
            text.data[i] = '?';
        }
    }
    (void)snprintf(sign_in->user, sizeof(sign_in->user), "%.63s:%s", issuer->name,
                   text.len != 0 ? text.data : "unnamed");
    buf_deinit(&text);
}

/* A sign-out gives the ID token to the browser, as a hint for the provider. */
static bool is_signed_out(const struct view *view, const struct sign_in *sign_in)
{
    char *subject = oidc_subject(&sign_in->token);
    bool is_ended =
        subject != NULL && view->ops->is_signed_out != NULL &&
        view->ops->is_signed_out(view->ctx, sign_in->issuer_url, subject, sign_in->text);
    mem_free(subject);
    return is_ended;
}

int sign_in_new(const struct view *view, const char *token, size_t len,
                struct sign_in **ret_sign_in, struct err_info *err)
{
    const char *error = NULL;
    const Skein__AdminIssuer *issuer = issuer_of(view, token, len, &error);
    if (issuer == NULL) {
        return err_set(err, RC_AUTH, "the JWT is refused: %s", error);
    }
    struct admin_issuer_keys keys = view->ops->issuer_keys(view->ctx, issuer, 0);
    struct jwt_result result = validate(issuer, keys.keys, token, len);
    if (result.needs_keys && (keys.keys == NULL || keys.error != NULL)) {
        return err_set(err, RC_AGAIN,
                       "the node cannot get the keys of the JWT's issuer; skeinctl problems has "
                       "the cause, and API tokens and the socket still work");
    }
    if (result.error != NULL) {
        return err_set(err, RC_AUTH, "the JWT is refused: %s", result.error);
    }
    struct sign_in *sign_in = mem_new(sizeof(*sign_in));
    sign_in->issuer_name = mem_strdup(issuer->name);
    sign_in->issuer_url = mem_strdup(issuer->issuer);
    sign_in->text = mem_strndup(token, len);
    sign_in->token = result;
    if (is_signed_out(view, sign_in)) {
        sign_in_free(sign_in);
        return err_set(err, RC_AUTH, "the JWT is refused: its session has signed out");
    }
    name_user(sign_in, issuer);
    sign_in->hint = apply_rules(issuer, &result, &sign_in->roles);
    *ret_sign_in = sign_in;
    return RC_OK;
}

void sign_in_free(struct sign_in *sign_in)
{
    if (sign_in != NULL) {
        mem_free(sign_in->issuer_name);
        mem_free(sign_in->issuer_url);
        mem_wipe(sign_in->text, strlen(sign_in->text));
        mem_free(sign_in->text);
        jwt_result_deinit(&sign_in->token);
        json_decref(sign_in->roles.namespaces);
        mem_free(sign_in);
    }
}

/* Returns the namespace after `previous` (NULL: the first) whose role exceeds the cluster's. */
static const char *next_namespace(const struct roles *roles, const char *previous)
{
    json_t *all = roles->namespaces;
    void *at = previous != NULL ? json_object_iter_next(all, json_object_iter_at(all, previous))
                                : json_object_iter(all);
    while (at != NULL && json_integer_value(json_object_iter_value(at)) >= roles->cluster) {
        at = json_object_iter_next(all, at);
    }
    return json_object_iter_key(at);
}

const char *sign_in_next_namespace(const struct sign_in *sign_in, const char *previous)
{
    return next_namespace(&sign_in->roles, previous[0] != '\0' ? previous : NULL);
}

static int refuse_without_role(const struct sign_in *sign_in, struct err_info *err)
{
    const char *hint = sign_in->hint;
    if (hint == NULL && (jwt_find_claim(&sign_in->token, "_claim_names") != NULL ||
                         jwt_find_claim(&sign_in->token, "hasgroups") != NULL)) {
        hint = "the provider has left the groups out of the token, as Entra ID does above 200; "
               "use app roles, or emit only the application's groups";
    }
    return err_set(err, RC_AUTH, "%.80s is signed in, but has no role: %s", sign_in->user,
                   hint != NULL ? hint
                                : "no rule in Settings.adminAuth matches the token's claims");
}

static int refuse_namespace(const struct sign_in *sign_in, const char *asked, struct err_info *err)
{
    struct buf names;
    buf_init(&names, (size_t)NAMESPACES_SHOWN * 66 + 8);
    const char *name = next_namespace(&sign_in->roles, NULL);
    for (size_t i = 0; name != NULL && i < NAMESPACES_SHOWN; i++) {
        (void)buf_printf(&names, "%s%s", i != 0 ? ", " : "", name);
        name = next_namespace(&sign_in->roles, name);
    }
    (void)buf_puts(&names, name != NULL ? ", ..." : "");
    if (asked != NULL) {
        (void)err_set(err, RC_AUTH, "namespace %.63s: %.80s has roles only in %s; name one with -n",
                      asked, sign_in->user, names.data);
    } else {
        (void)err_set(err, RC_AUTH,
                      "a request acts in one namespace, named by -n or the header Skein-Namespace; "
                      "%.80s has %s",
                      sign_in->user, names.data);
    }
    buf_deinit(&names);
    return RC_AUTH;
}

int sign_in_select(const struct sign_in *sign_in, const char *namespace_, struct who *who,
                   struct err_info *err)
{
    const struct roles *roles = &sign_in->roles;
    const char *first = next_namespace(&sign_in->roles, NULL);
    who->via = WHO_JWT;
    who->role = ACCESS_OPEN;
    who->namespace_[0] = '\0';
    memcpy(who->name, sign_in->user, sizeof(who->name));
    if (roles->cluster == ACCESS_OPEN && first == NULL) {
        return refuse_without_role(sign_in, err);
    }
    if (namespace_ == NULL && roles->cluster == ACCESS_OPEN &&
        next_namespace(roles, first) == NULL) {
        namespace_ = first;
    }
    if (namespace_ != NULL && role_in(roles, namespace_) < roles->cluster) {
        who->role = role_in(roles, namespace_);
        (void)snprintf(who->namespace_, sizeof(who->namespace_), "%s", namespace_);
        return RC_OK;
    }
    who->role = roles->cluster;
    return who->role != ACCESS_OPEN ? RC_OK : refuse_namespace(sign_in, namespace_, err);
}

bool sign_in_still_holds(const struct view *view, const struct sign_in *sign_in,
                         const struct who *who)
{
    const Skein__AdminIssuer *issuer =
        find_issuer(view, sign_in->issuer_url, strlen(sign_in->issuer_url));
    if (issuer == NULL) {
        return false;
    }
    const struct jwt_keys *keys = view->ops->issuer_keys(view->ctx, issuer, 0).keys;
    struct jwt_result result = validate(issuer, keys, sign_in->text, strlen(sign_in->text));
    bool is_valid = result.error == NULL;
    jwt_result_deinit(&result);
    if (!is_valid || is_signed_out(view, sign_in)) {
        return false;
    }
    struct roles roles;
    (void)apply_rules(issuer, &sign_in->token, &roles);
    bool holds = MIN(roles.cluster, role_in(&roles, who->namespace_)) <= who->role;
    json_decref(roles.namespaces);
    return holds;
}

void sign_in_describe(const struct sign_in *sign_in, json_t *user)
{
    const struct roles *roles = &sign_in->roles;
    json_t *shown = json_object();
    if (roles->cluster != ACCESS_OPEN) {
        (void)json_object_set_new(shown, ADMIN_ALL_NAMESPACES,
                                  json_string(access_name(roles->cluster)));
    }
    for (const char *name = next_namespace(roles, NULL); name != NULL;
         name = next_namespace(roles, name)) {
        (void)json_object_set_new(shown, name, json_string(access_name(role_in(roles, name))));
    }
    (void)json_object_set_new(user, "issuer", problem_string(sign_in->issuer_name));
    (void)json_object_set_new(user, "roles", shown);
}
