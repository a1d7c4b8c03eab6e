/*
 * Verifies passwords outside the event loop. Each worker has a bounded queue, a cache of accepted
 * logins, and at most one hashing thread. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_PASSWORD_QUEUE_H
#define SKEIN_NODE_PROXY_AUTH_PASSWORD_QUEUE_H

#include "node/auth/password.h"
#include "node/proxy/exchange/exchange.h"
#include "node/tls/crypto.h"

enum password_result { PASSWORD_WRONG, PASSWORD_CORRECT, PASSWORD_PENDING, PASSWORD_OVERLOAD };

/* All bytes count for the cache key, so unused ones must be zero. */
struct password_input {
    struct login login;
    char hash[HTPASSWD_FIELD_MAX + 1];
    bool unknown_user; /* the hash is only computed so that timing does not reveal user names */
};

struct password_check {
    struct exchange *exchange;
    struct password_input input;
    enum password_result result;

    /* private */
    uint8_t digest[SHA256_BYTES];
    uint64_t rank; /* the lowest runs first */
    struct password_check *prev, *next;
};

/* Sets the result. If that is PASSWORD_PENDING, filter_resume follows in a later event. */
void password_check_start(struct password_check *check);
/* Leaves the queue and wipes the password. */
void password_check_end(struct password_check *check);

/* The worker hooks of the auth_basic filter. `stop` waits for the hashing thread. */
void *password_queue_start(struct worker *worker);
void password_queue_stop(void *arg);

#endif
