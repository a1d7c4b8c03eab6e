/*
 * What the auth.oidc filter needs from the control plane: calls to the provider, and the keys that
 * seal its cookies. See docs/design/oidc.md.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_PROXY_OIDC_H
#define SKEIN_NODE_PROXY_AUTH_PROXY_OIDC_H

#include "node/auth/oidc_record.h"
#include "node/auth/sign_outs.h"
#include "proto/objects.pb-c.h"

#include <stdatomic.h>

struct proxy;

/* Requests and results travel between nodes, so the numbers of these enums do not change. */
enum oidc_operation {
    OIDC_DISCOVER,
    OIDC_SIGN_IN,
    OIDC_REFRESH,
    OIDC_SIGN_OUT,
    OIDC_OPERATIONS,
    OIDC_REPORT = 100, /* contacts no provider; the grant is a text for the status */
    OIDC_KEYS,         /* fetches the key set for the admin API; never leaves the node */
    OIDC_RECORD_END, /* records a sign-out, and never leaves the node; the grant is the ID token */
};

enum oidc_end_number { OIDC_END_START_MS = 1, OIDC_END_USER };

enum oidc_request_number {
    OIDC_REQUEST_OPERATION,
    OIDC_REQUEST_GENERATION, /* tells the refreshes of a session apart if its token does not change
                              */
    OIDC_REQUEST_HAS_ISSUER, /* the callback had the parameter `iss` */
    OIDC_REQUEST_HAS_FAILED, /* a sign-in from the client's address has failed recently */
};

enum oidc_request_text {
    OIDC_REQUEST_ROUTE,
    OIDC_REQUEST_CLIENT, /* proxy_oidc_id; the call fails if the Route has another one by now */
    OIDC_REQUEST_GRANT,  /* the code or the refresh token */
    OIDC_REQUEST_VERIFIER,
    OIDC_REQUEST_NONCE,
    OIDC_REQUEST_REDIRECT_URI,
    OIDC_REQUEST_SUBJECT,
    OIDC_REQUEST_CLAIMS, /* one name a line; UserInfo is fetched if the ID token lacks one */
};

enum oidc_outcome {
    OIDC_FAILED, /* the result may still have a new refresh token */
    OIDC_OK,
    OIDC_REJECTED, /* the code or refresh token is not valid */
    OIDC_BUSY,     /* a limit or the state of the node stopped the call */
    OIDC_OUTCOMES,
};

enum oidc_result_number {
    OIDC_RESULT_OUTCOME,
    OIDC_RESULT_EXPIRES_MS, /* wall clock; when the access token is due for a refresh */
    OIDC_RESULT_ID_EXPIRES_MS,
    OIDC_RESULT_WAS_SENT, /* the provider may have seen the grant */
};

enum oidc_result_text {
    OIDC_RESULT_ERROR, /* with OIDC_OK, a text means that UserInfo has refused the access token */
    OIDC_RESULT_URL,   /* OIDC_DISCOVER: the authorization endpoint; otherwise that for logouts */
    OIDC_RESULT_ID_TOKEN,
    OIDC_RESULT_ACCESS_TOKEN,
    OIDC_RESULT_REFRESH_TOKEN,
    OIDC_RESULT_ID_CLAIMS, /* verified JSON, like the next */
    OIDC_RESULT_USERINFO,
    OIDC_RESULT_JWKS, /* of OIDC_KEYS */
};

enum { OIDC_CALL_TIMEOUT_MS = 25000, OIDC_KEYS_MAX = 32, OIDC_KEY_BYTES = 32 };

/* The worker owns the call and both records. */
struct oidc_call {
    struct oidc_record *request;
    struct oidc_record *result;
    void (*done)(struct oidc_call *call); /* runs once, on the control thread */
    struct oidc_call *prev, *next;        /* for the control plane */
};

struct oidc_key {
    uint32_t id;
    uint64_t until_ms; /* wall clock; the key opens no sign-in of a later time */
    uint8_t secret[OIDC_KEY_BYTES];
};

struct oidc_keys {
    size_t count;
    struct oidc_key items[OIDC_KEYS_MAX]; /* the first one seals */
};

/* Workers call both functions. */
struct proxy_oidc {
    bool (*submit)(struct proxy_oidc *port, struct oidc_call *call); /* false: the node stops */
    void (*copy_keys)(struct proxy_oidc *port, struct oidc_keys *ret_keys);
    _Atomic uint64_t keys_version;
    _Atomic(struct published_sign_outs *) sign_outs[SIGN_OUT_BUCKETS];
};

/* Call it before proxy_serve. Every call must be done before proxy_free. */
void proxy_set_oidc(struct proxy *proxy, struct proxy_oidc *port);

/* Replaces the sign-outs of a bucket, and takes the list. `proxy` is NULL while no worker runs.
 * Thread: the control thread. */
void proxy_oidc_set_sign_outs(struct proxy_oidc *port, struct proxy *proxy, unsigned bucket,
                              struct sign_out_list sorted);
/* Returns those of the user's bucket, which are valid during this event. */
struct sign_out_list proxy_oidc_sign_outs(const struct proxy_oidc *port, uint64_t user);

/* Returns 32 hexadecimal digits that are equal for routes that share sessions (mem_free). */
char *proxy_oidc_id(const char *route, const Skein__OidcAuth *spec);

#endif
