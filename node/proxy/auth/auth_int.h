/*
 * What the authentication filters share. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_AUTH_INT_H
#define SKEIN_NODE_PROXY_AUTH_AUTH_INT_H

#include "node/auth/jwt.h"
#include "node/auth/oidc_claims.h"
#include "node/auth/oidc_message.h"
#include "node/http/message.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/proxy_oidc.h"
#include "node/proxy/exchange/filter.h"
#include "node/tls/crypto.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/route_oidc.h"

/* ---- Finds the password, token or API key of a request ---- */

struct auth_credential {
    const char *at; /* in the request's head or in worker->value */
    size_t len;     /* 0: the request has none, or more than one */
    bool in_query;
    bool in_header; /* the request has the header, so no other place was read */
};

/* Reads the first of the header, the query parameter and the cookie that the request has, so that
 * an endpoint cannot prefer an unverified one. The header must start with `scheme`. If that is
 * NULL, it may start with Bearer. */
struct auth_credential auth_find_credential(const struct filter *filter,
                                            const struct route_credential *where,
                                            const char *scheme);

/* Removes the spellings such as X_Token that an endpoint could mistake for the verified header. */
void auth_drop_aliases(const struct filter *filter, const char *header);

/* ---- The fields `require` and `claimHeaders` of auth.jwt and auth.oidc ---- */

/* In REQUEST. Returns REASON_NONE or REASON_INSUFFICIENT_SCOPE. */
enum reason claim_rules_authorize(const struct filter *filter, const struct jwt_result *token);

/* In FORWARD, for an authenticated request. */
void claim_rules_add_headers(const struct filter *filter);

/* ---- Recognizes requests whose client cannot show a sign-in page. Thread: any; pure. ---- */

/* Returns false for a browser's navigation, and for a request that shows nothing either way. */
bool request_is_from_script(const struct http_message *request);

/*
 * The sealed values and the cookies of auth.oidc. Thread: any; all state is in the arguments.
 */

enum {
    OIDC_CHUNK_CHARS = 3900, /* browsers keep 4096 bytes of name and value */
    OIDC_CHUNKS_MAX = 6,
    OIDC_SEALED_CHARS_MAX = OIDC_CHUNK_CHARS * OIDC_CHUNKS_MAX,
    OIDC_BROWSER_CHARS = 22,
};

/* A value that was sealed for one scope and purpose opens in no other. */
struct oidc_scope {
    const struct crypto *crypto;
    const struct oidc_keys *keys; /* at least one */
    const char *id;               /* proxy_oidc_id */
    const char *host;
    size_t host_len;
    bool secure;
};

enum oidc_purpose { OIDC_FOR_SESSION = 1, OIDC_FOR_STATE = 2 };

/* Returns base64url text (mem_free). The record's first number is the time of the sign-in. */
char *oidc_seal(const struct oidc_scope *scope, enum oidc_purpose purpose,
                const struct oidc_record *record);
/* Returns NULL unless the text is authentic. */
struct oidc_record *oidc_unseal(const struct oidc_scope *scope, enum oidc_purpose purpose,
                                const char *text, size_t len);

struct oidc_cookies {
    struct oidc_record *session;          /* NULL: there is no authentic one */
    unsigned chunks;                      /* one bit for each chunk that the browser has */
    char browser[OIDC_BROWSER_CHARS + 1]; /* ties sign-ins to this browser; "": none */
    unsigned sign_ins;                    /* that have completed within seconds of each other */
    size_t session_bytes;                 /* of the chunks */
    bool has_others;                      /* the browser has other sessions on the host */
};

struct oidc_cookies oidc_cookies_read(const struct oidc_scope *scope,
                                      const struct http_message *request);

/* Appends Set-Cookie fields that store the sealed session and delete the other `chunks`. With "",
 * they only delete. */
void oidc_cookies_put_session(const struct oidc_scope *scope, const char *sealed, uint64_t age_s,
                              unsigned chunks, struct buf *fields);
void oidc_cookies_put_browser(const struct oidc_scope *scope, const char *browser, uint64_t age_s,
                              struct buf *fields);

/* Voids the session that began at this time, even if a slow response sets its cookies again. */
void oidc_cookies_put_ended(const struct oidc_scope *scope, uint64_t start_ms, uint64_t age_s,
                            struct buf *fields);
/* A count of 0 deletes the cookie. */
void oidc_cookies_put_sign_ins(const struct oidc_scope *scope, unsigned count, struct buf *fields);
/* Appends fields that delete the chunks of the host's other sessions. */
void oidc_cookies_put_others(const struct oidc_scope *scope, const struct http_message *request,
                             struct buf *fields);

/*
 * The query with which a provider returns the browser (RFC 6749 section 4.1.2, RFC 9207).
 * Thread: any; pure.
 */

/* Each text is decoded printable ASCII, or NULL if the parameter is absent. */
struct oidc_callback {
    char *state;
    char *code;
    char *issuer;
    char *error;
    bool is_malformed;                 /* one of them is repeated, too long or has another byte */
    char description[OIDC_QUOTE_SIZE]; /* error_description after oidc_quote, or "" */
};

struct oidc_callback oidc_callback_parse(const char *query, size_t len);
void oidc_callback_deinit(struct oidc_callback *callback);

/*
 * A worker's calls to providers. Equal requests share one call, and its result for a second, so a
 * flood reaches the control thread only as a trickle.
 */

struct oidc_waiter {
    struct exchange *exchange;
    struct oidc_record *result; /* the waiter's own copy */
    struct shared_call *call;   /* NULL: it does not wait */
    struct oidc_waiter *prev, *next;
};

/* Returns false if the result is set already. Otherwise filter_resume follows in a later event. */
bool oidc_calls_start(struct oidc_waiter *waiter, const struct oidc_record *request);
/* Stops waiting and frees the result. The call goes on, because a refresh must complete. */
void oidc_calls_leave(struct oidc_waiter *waiter);

/* Returns false if the node has no keys. The scope is valid during this event. */
bool oidc_scope_of(const struct filter *filter, struct oidc_scope *ret_scope);

/* The worker hooks of the auth_oidc filter. */
void *oidc_worker_start(struct worker *worker);
void oidc_worker_stop(void *arg);

/* ---- What the files of the auth.oidc filter share. See docs/design/oidc.md. ---- */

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
    struct jwt_result claims; /* of the session; empty after a refresh */
    struct oidc_cookies cookies;
    struct sign_out session_key;
    bool is_signed_out;     /* the request came with a session that has ended */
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

/* ---- ended_sessions.c ---- */

/* Reads the claims and the key of the request's session, and drops it if it has signed out. */
void oidc_session_identify(const struct filter *filter);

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
