/*
 * The sealed values and the cookies of auth.oidc. Thread: any; all state is in the arguments.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_OIDC_COOKIE_H
#define SKEIN_NODE_PROXY_AUTH_OIDC_COOKIE_H

#include "node/http/message.h"
#include "node/proxy/auth/proxy_oidc.h"
#include "node/tls/crypto.h"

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

#endif
