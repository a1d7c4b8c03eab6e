/*
 * The record of sessions that a sign-out has ended. A full list never forgets a session: it ends
 * further ones instead. See docs/design/oidc.md. Thread: any; pure.
 */
#ifndef SKEIN_NODE_AUTH_SIGN_OUTS_H
#define SKEIN_NODE_AUTH_SIGN_OUTS_H

#include "node/base/defs.h"

enum { SIGN_OUT_BUCKETS = 128, SIGN_OUTS_PER_LIST = 128, SIGN_OUTS_PER_USER = 8 };

/* One session, or a floor that also ends all earlier sessions of its user. */
struct sign_out {
    uint64_t tenant;
    uint64_t client;           /* 0 in a floor: all clients of the tenant */
    uint64_t user;             /* 0 in a floor: all users of the client that are in the bucket */
    uint64_t start_ms;         /* of the session; a refresh keeps it */
    uint64_t token;            /* sign_out_token of the ID token that the browser got, or 0 */
    uint64_t token_expires_ms; /* in a floor, the latest of the tokens that it stands for */
    bool is_floor;
};

/* The sign-outs of one tenant and bucket that one node has taken. */
struct sign_out_list {
    size_t count;
    struct sign_out *items; /* mem_free */
};

/* The hash of a client's ID or of a user's subject. Rows store it. It is never 0. */
uint64_t sign_out_hash(const char *text);
/* The hash of a JWT without its signature, which can have several spellings. 0: it is no JWT. */
uint64_t sign_out_token(const char *token);

static inline unsigned sign_out_bucket(uint64_t user)
{
    return (unsigned)(user >> 32) % SIGN_OUT_BUCKETS;
}

/* Adds a session, and drops the entries that started before `oldest_ms`. */
void sign_out_list_add(struct sign_out_list *list, const struct sign_out *session,
                       uint64_t oldest_ms);

/* The two searches need the entries of a bucket in this order. */
void sign_outs_sort(struct sign_out *items, size_t count);
/* Reads the tenant, client, user and start of `session`. */
bool sign_outs_cover_session(const struct sign_out *items, size_t count,
                             const struct sign_out *session);
/* Reads the tenant, user and token of `session`, and the token's expiry. */
bool sign_outs_cover_token(const struct sign_out *items, size_t count,
                           const struct sign_out *session);

#endif
