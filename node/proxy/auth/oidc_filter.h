/*
 * What the files of the auth.oidc filter share. See docs/design/oidc.md. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_OIDC_FILTER_H
#define SKEIN_NODE_PROXY_AUTH_OIDC_FILTER_H

#include "node/auth/oidc_claims.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/oidc_calls.h"
#include "proto/validate/route_oidc.h"

enum { OIDC_TAG_CHARS = 8 };

enum oidc_session_number {
    OIDC_SESSION_START_MS,
    OIDC_SESSION_EXPIRES_MS,    /* of its tokens and of the claims from UserInfo */
    OIDC_SESSION_ID_EXPIRES_MS, /* of the last ID token; version 0.3 leaves it 0 or unchanged */
};

enum oidc_session_text {
    OIDC_SESSION_CLAIMS,
    OIDC_SESSION_NEEDS, /* the tags of the needs that it meets */
    OIDC_SESSION_REFRESH_TOKEN,
    OIDC_SESSION_ACCESS_TOKEN,
    OIDC_SESSION_ID_TOKEN,
};

/* Something that a route wants to find in the session, if the provider supplies it. */
struct oidc_need {
    enum {
        OIDC_NEEDS_CLAIM,
        OIDC_NEEDS_ACCESS_TOKEN,
        OIDC_NEEDS_ID_TOKEN,
        OIDC_NEEDS_MATCHING_FLAG, /* version 0.3 could take email_verified from another address */
    } kind;
    struct oidc_claim_use claim;
    char tag[OIDC_TAG_CHARS + 1]; /* a hash of the above */
};

struct oidc_config {
    const Skein__OidcAuth *spec;
    uint64_t lifetime_ms;
    struct oidc_need *needs;
    size_t need_count;
    bool checks_email; /* it uses `email`, and `require` has no `email_verified` */
};

/* Continues the request phase with the result of a call. */
typedef enum reason oidc_step(struct filter *filter, const struct oidc_record *result);

struct oidc_state {
    struct auth_identity identity;
    struct jwt_result claims;
    struct oidc_cookies cookies;
    struct buf set_cookies; /* fields for the response, whichever it is */
    struct buf evictions;   /* fields that delete the other sessions of the host */
    struct oidc_waiter waiter;
    oidc_step *next;
    unsigned refreshes;
    struct oidc_record *attempt; /* the state of the sign-in that a callback completes */
};

/* ---- auth_oidc.c ---- */

/* Calls the provider and continues with `next`, now or after a suspension. */
enum reason oidc_call(struct filter *filter, struct oidc_record request, oidc_step *next);

/* Responds with a static text for the user, unless the route has a page for the status. */
enum reason oidc_fail(const struct filter *filter, uint16_t status, const char *page,
                      const char *cause);
/* Shows a problem of the configuration in the Route's status. */
void oidc_report(const struct filter *filter, const char *problem);
enum reason oidc_unavailable(const struct filter *filter, const struct oidc_record *result);

/* ---- oidc_session.c ---- */

void oidc_needs_init(struct oidc_config *config, const Skein__RouteSpec *route);
void oidc_needs_deinit(struct oidc_config *config);

/* Returns the configuration of a rule that shares sessions with the request's own, or NULL. */
const struct oidc_config *oidc_config_of(const struct exchange *exchange, const struct rule *rule);

bool oidc_session_meets(const struct oidc_record *session, const struct oidc_config *config);

/* The value of OIDC_REQUEST_CLAIMS (mem_free). */
char *oidc_session_claim_names(const struct exchange *exchange);

/* Replaces the request's session and its cookies by the result of a sign-in or, with `previous`, of
 * a refresh. Returns REASON_NONE, or a local response if the session is too large. */
enum reason oidc_session_store(const struct filter *filter, const struct oidc_record *result,
                               const struct oidc_record *previous);
void oidc_session_end(const struct filter *filter);
/* The longest sessionLifetime of the routes that share the session. */
uint64_t oidc_session_lifetime_ms(const struct exchange *exchange);

/* ---- oidc_sign_in.c ---- */

/* Each returns NULL if the rule has no such path. */
const char *oidc_callback_path(const struct rule *rule, char storage[OIDC_PATH_MAX + 1]);
const char *oidc_logout_path(const struct rule *rule, char storage[OIDC_PATH_MAX + 1]);

/* Redirects to the provider, or responds with 401. */
enum reason oidc_sign_in(struct filter *filter, const char *cause);
/* For a request to the callback path. Returns REASON_NONE if it is not from a provider. */
enum reason oidc_finish_sign_in(struct filter *filter);
enum reason oidc_sign_out(struct filter *filter);
/* Gives a browser that is refused a page with a link to the logout. `why` is static HTML. */
void oidc_offer_sign_out(const struct filter *filter, const char *why);
enum reason oidc_explain(const struct filter *filter);

#endif
