/*
 * HTTPS requests to an ACME server: nonces, signatures, Retry-After and error documents.
 *
 * The requests block, so they run on a job's thread. One thread uses a session at a time, except
 * for session_cancel. A function that returns false has filled in `failure`.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_SESSION_H
#define SKEIN_NODE_CONTROL_ACME_SESSION_H

#include "node/base/buf.h"
#include "node/net/fetch.h"
#include "proto/validate/acme.h"

#include <jansson.h>
#include <pthread.h>
#include <stdatomic.h>

struct settings;

enum acme_failure {
    ACME_OK = 0,
    ACME_REJECTED,        /* this order cannot succeed */
    ACME_UNVALIDATED,     /* the same, because the challenge failed */
    ACME_DEFERRED,        /* this order is rate limited or slow, and can be resumed */
    ACME_MISSING,         /* 404: the resource is gone, or has not reached a replica yet */
    ACME_UNAVAILABLE,     /* the CA or the account may fail for every order */
    ACME_UNREACHABLE,     /* the same, but another node may be able to connect */
    ACME_ACCOUNT_REFUSED, /* the CA no longer accepts the account's key */
};

enum {
    ACME_ERROR_SIZE = 1024,
    ACME_PAUSE_MAX_MS = 3600 * 1000, /* limits a Retry-After that concerns all orders */
};

/* A failure that is set aside while further requests clarify it. */
struct acme_error {
    enum acme_failure failure;
    uint64_t retry_after_ms;
    char text[ACME_ERROR_SIZE];
};

struct acme_session {
    Skein__Acme *config;
    const struct settings *node_settings; /* for acme.dnsCommand; may be NULL */
    json_t *account;                      /* a copy of the account record */
    json_t *directory;
    struct fetch_client *client; /* NULL if libcurl failed to load; every request then fails */
    struct err_info load_error;
    pthread_mutex_t client_lock; /* held to replace `client`, and to wake it from another thread */
    atomic_bool cancelled;
    atomic_bool awaits_ca; /* for so long that the job takes no slot */
    bool skips_pauses;     /* set by fuzz targets, which cannot wait */
    char nonce[1024];

    /* The last response. */
    long status; /* 0: none arrived */
    struct buf body;
    json_t *json;
    char location[ACME_URL_MAX + 1]; /* a valid URL, or empty */
    uint64_t retry_after_ms;         /* Retry-After of an error, which is binding */
    uint64_t poll_after_ms;          /* Retry-After of a success, which is a hint */

    enum acme_failure failure;
    char error[ACME_ERROR_SIZE]; /* printable ASCII */
};

/* Copies both arguments. */
struct acme_session *session_new(const Skein__Acme *config, const json_t *account);
void session_free(struct acme_session *session);

/* Makes the current and all later requests and pauses fail at once. */
void session_cancel(struct acme_session *session);

/* Closes the connections to the CA. That can block, so the control thread must find none. */
void session_disconnect(struct acme_session *session);

/* Fetches the directory. Call it before session_post and session_pause. */
bool session_open(struct acme_session *session);

/* Runs a request to any server. If it is cancelled or cannot start, it fails with RC_IO. */
void session_fetch(const struct acme_session *session, struct fetch *fetch);

bool session_has_renewal_info(const struct acme_session *session);

/* Sends an unsigned GET, once. */
bool session_get(struct acme_session *session, const char *url);

/* Takes the reference to `payload`; NULL means POST-as-GET. `url` may point into the last response.
 * Retries after a rejected nonce, and after an error that is likely to pass within seconds. */
bool session_post(struct acme_session *session, const char *url, json_t *payload);

bool session_pause(struct acme_session *session, uint64_t duration_ms);

/* Whether the text is an https:// URL of printable ASCII and at most ACME_URL_MAX bytes. */
bool session_is_url(const char *text);

/* Whether the last response is a problem document of this type, such as "badNonce". */
bool session_problem_is(const struct acme_session *session, const char *type);

/* Whether the last response is a 429 that is not a `rateLimited` problem, as proxies send it. */
bool session_is_throttled(const struct acme_session *session);

/* Returns `out`, filled with a problem's details or else its type. It is not sanitized yet. */
const char *session_problem_text(const json_t *problem, char out[ACME_ERROR_SIZE]);

void session_save_error(const struct acme_session *session, struct acme_error *ret_error);
bool session_restore_error(struct acme_session *session,
                           const struct acme_error *error); /* false */

/* Records a failure and returns false. */
bool session_fail(struct acme_session *session, enum acme_failure failure, const char *format, ...)
    PRINTF_LIKE(3, 4);

#endif
