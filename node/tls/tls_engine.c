/*
 * The engine over a BIO of our own.
 *
 * The BIO reads from eng->in, which is set only while tls_engine_feed runs, and appends to
 * eng->cipher. It belongs to the engine that was entered last, so that all of a thread can share
 * one: an idle connection would keep 200 bytes for its own. It never blocks: an empty input and a
 * full output are "retry". The invariant that makes feed simple: OpenSSL takes whatever the BIO
 * offers, keeps a partial record by itself, and stops only when it wants more input, has plaintext
 * for which there is no room, or cannot write.
 */
#include "node/tls/tls_engine.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_impl.h"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <string.h>

enum {
    RECORD_PLAIN_MAX = 16384, /* RFC 8446 5.1 */
    RECORD_OVERHEAD = 256,    /* RFC 8446 5.2: header and expansion */
    DEFERRED_BYTES_MAX = 65536,
    ALERT_REASON_BASE = 1000, /* SSL_AD_REASON_OFFSET: reasons that are the peer's alerts */
};

struct tls_engine {
    struct tls_session session; /* what SSL_get_app_data gives to the context's callbacks */
    struct tls_ctx *ctx;        /* one reference; NULL: it is of a tls_lib */
    SSL *ssl;
    struct buf *cipher; /* borrowed */
    const uint8_t *in;  /* rest of the present call's input */
    size_t in_len;
    size_t cipher_mark;     /* what cipher held before the present call */
    struct err_info *error; /* NULL: none */
    char *ticket;           /* server: records that wait for the next output, or NULL */
    size_t ticket_len;
    struct buf *deferred; /* client: plaintext that waits for a renegotiation, or NULL */
    enum tls_role role;
    enum tls_state state;
    int peer_alert;
    enum tls_failure failure;
    bool end_sent;
    bool owns_key; /* in session.arg */
};

/* ---- the BIO ---- */

static int bio_read(BIO *bio, char *out, size_t size, size_t *ret_len)
{
    struct tls_engine *eng = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (eng->in_len == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    size_t len = MIN(size, eng->in_len);
    memcpy(out, eng->in, len);
    eng->in += len;
    eng->in_len -= len;
    *ret_len = len;
    return 1;
}

static size_t room_in(const struct buf *buf)
{
    return buf->cap_bytes - buf->len;
}

/* Returns false if a part of the ticket has to wait for room. */
static bool release_ticket(struct tls_engine *eng)
{
    size_t len = MIN(eng->ticket_len, room_in(eng->cipher));
    if (len != 0 && buf_put(eng->cipher, eng->ticket, len) == RC_OK) {
        eng->ticket_len -= len;
        memmove(eng->ticket, eng->ticket + len, eng->ticket_len);
    }
    if (eng->ticket_len == 0) {
        MEM_FREE(eng->ticket);
    }
    return eng->ticket == NULL;
}

/* A TLS 1.3 ticket would be a packet of its own, so it waits here. Asking OpenSSL for it later
 * would set up the handshake's buffers a second time. */
static bool writes_ticket(const struct tls_engine *eng)
{
    return eng->state == TLS_HANDSHAKE && SSL_version(eng->ssl) == TLS1_3_VERSION &&
           SSL_get_state(eng->ssl) == TLS_ST_SW_SESSION_TICKET;
}

static int bio_write(BIO *bio, const char *bytes, size_t size, size_t *ret_len)
{
    struct tls_engine *eng = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (UNLIKELY(writes_ticket(eng))) {
        eng->ticket = mem_grow(eng->ticket, eng->ticket_len + size, 1);
        memcpy(eng->ticket + eng->ticket_len, bytes, size);
        eng->ticket_len += size;
        *ret_len = size;
        return 1;
    }
    size_t len = eng->ticket == NULL || release_ticket(eng) ? MIN(size, room_in(eng->cipher)) : 0;
    if (len == 0 || buf_put(eng->cipher, bytes, len) != RC_OK) {
        BIO_set_retry_write(bio);
        return 0;
    }
    *ret_len = len;
    return 1;
}

static long bio_ctrl(BIO *bio, int cmd, long num, void *ptr)
{
    (void)bio;
    (void)num;
    (void)ptr;
    return cmd == BIO_CTRL_FLUSH ? 1 : 0;
}

/* Made once per process (BIO types are a scarce number space) and immutable from then on. */
static BIO_METHOD *bio_method;
static pthread_once_t bio_method_once = PTHREAD_ONCE_INIT;

static void make_bio_method(void)
{
    bio_method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "skein buffers");
    ASSERT(bio_method != NULL);
    ASSERT(BIO_meth_set_read_ex(bio_method, bio_read) == 1);
    ASSERT(BIO_meth_set_write_ex(bio_method, bio_write) == 1);
    ASSERT(BIO_meth_set_ctrl(bio_method, bio_ctrl) == 1);
}

/* ---- life ---- */

BIO *tls_engine_bio(void)
{
    (void)pthread_once(&bio_method_once, make_bio_method); /* fails only for misuse */
    BIO *bio = BIO_new(bio_method);
    if (bio != NULL) {
        BIO_set_init(bio, 1);
    }
    return bio;
}

/* Before every call that may read or write. */
static void enter(struct tls_engine *eng)
{
    tls_err_clear();
    BIO_set_data(SSL_get_rbio(eng->ssl), eng);
}

/* Takes the connection, also when it fails, and a reference to the BIO. */
static struct tls_engine *make(SSL *ssl, enum tls_role role, BIO *bio, struct buf *cipher)
{
    struct tls_engine *eng = ssl != NULL && bio != NULL ? try_mem(sizeof(*eng)) : NULL;
    if (eng == NULL || SSL_set_app_data(ssl, &eng->session) != 1) {
        mem_free(eng);
        SSL_free(ssl);
        return NULL;
    }
    eng->ssl = ssl;
    eng->role = role;
    eng->cipher = cipher;
    eng->peer_alert = -1;
    (void)BIO_up_ref(bio);
    SSL_set_bio(ssl, bio, bio); /* takes both references, which are one */
    if (role == TLS_CLIENT) {
        SSL_set_connect_state(ssl);
    } else {
        SSL_set_accept_state(ssl);
    }
    return eng;
}

int tls_engine_new(struct tls_ctx *ctx, enum tls_role role, struct buf *cipher, void *arg,
                   struct tls_engine **ret_eng)
{
    BIO *bio = tls_engine_bio();
    struct tls_engine *eng = make(SSL_new(tls_ctx_ssl(ctx)), role, bio, cipher);
    BIO_free(bio);
    tls_err_clear();
    if (eng == NULL) {
        return RC_NO_MEMORY;
    }
    eng->session.arg = arg;
    eng->ctx = ctx;
    tls_ctx_ref(ctx);
    if (role == TLS_CLIENT) {
        /* A server that answers with a certificate instead of the key finds no trust here. */
        SSL_set_verify(eng->ssl, SSL_VERIFY_PEER, NULL);
        eng->session.psk = mem_new(sizeof(*eng->session.psk));
    }
    *ret_eng = eng;
    return RC_OK;
}

int tls_engine_new_keyed(struct tls_ctx *ctx, enum tls_role role, struct buf *cipher,
                         const uint8_t key[TLS_PSK_KEY_BYTES], struct tls_engine **ret_eng)
{
    int rc = tls_engine_new(ctx, role, cipher, NULL, ret_eng);
    if (rc == RC_OK) {
        (*ret_eng)->session.arg = mem_dup(key, TLS_PSK_KEY_BYTES);
        (*ret_eng)->owns_key = true;
    }
    return rc;
}

int tls_engine_wrap(SSL *ssl, enum tls_role role, BIO *bio, struct buf *cipher,
                    struct tls_engine **ret_eng)
{
    *ret_eng = make(ssl, role, bio, cipher);
    return *ret_eng != NULL ? RC_OK : RC_NO_MEMORY;
}

struct tls_session *tls_engine_session(struct tls_engine *eng)
{
    return &eng->session;
}

SSL *tls_engine_ssl(const struct tls_engine *eng)
{
    return eng->ssl;
}

static void free_deferred(struct tls_engine *eng)
{
    if (eng->deferred != NULL) {
        buf_deinit(eng->deferred);
        MEM_FREE(eng->deferred);
    }
}

void tls_engine_free(struct tls_engine *eng)
{
    if (eng == NULL) {
        return;
    }
    if (eng->role == TLS_CLIENT && eng->state != TLS_FAILED) {
        /* Else a session whose connection was not closed in full is not resumed; that rule is of
         * the time when truncation could not be told (RFC 5246 7.2.1). */
        SSL_set_shutdown(eng->ssl, SSL_SENT_SHUTDOWN | SSL_RECEIVED_SHUTDOWN);
    }
    SSL_free(eng->ssl); /* and the BIO */
    tls_ctx_unref(eng->ctx);
    tls_cert_unref(eng->session.cert);
    tls_target_unref(eng->session.target);
    if (eng->owns_key) {
        crypto_wipe(eng->session.arg, TLS_PSK_KEY_BYTES);
        mem_free(eng->session.arg);
    }
    mem_free(eng->session.psk);
    mem_free(eng->error);
    mem_free(eng->ticket);
    free_deferred(eng);
    mem_free(eng);
}

/* ---- failures ---- */

/* OpenSSL has one alert for every server that finds no key; ours says which reason it was. */
static void replace_alert(struct tls_engine *eng)
{
    const uint8_t record[] = {21, 3, 3, 0, 2, 2, (uint8_t)eng->session.refusal};
    eng->cipher->len = eng->cipher_mark;
    if (room_in(eng->cipher) >= sizeof(record)) {
        (void)buf_put(eng->cipher, record, sizeof(record)); /* fits */
    }
}

/* Where its text goes. */
static struct err_info *failed(struct tls_engine *eng, enum tls_failure failure)
{
    eng->state = TLS_FAILED;
    eng->failure = failure;
    if (eng->error == NULL) {
        eng->error = mem_new(sizeof(*eng->error));
    }
    return eng->error;
}

static int fail(struct tls_engine *eng)
{
    if (eng->state == TLS_HANDSHAKE && eng->session.refusal != 0) {
        replace_alert(eng);
    }
    struct err_info *err = failed(eng, TLS_FAILURE_PROTOCOL);
    unsigned long code = ERR_peek_error();
    eng->failure = tls_failure_of(ERR_peek_last_error(), SSL_get_verify_result(eng->ssl));
    int reason = ERR_GET_REASON(code);
    if (ERR_GET_LIB(code) == ERR_LIB_SSL && reason == SSL_R_UNSAFE_LEGACY_RENEGOTIATION_DISABLED) {
        eng->session.lacked |= TLS_ALLOW_LEGACY_SERVER;
    }
    if (ERR_GET_LIB(code) == ERR_LIB_SSL && reason >= ALERT_REASON_BASE &&
        reason < ALERT_REASON_BASE + 256) {
        eng->peer_alert = reason - ALERT_REASON_BASE;
        eng->failure = TLS_FAILURE_ALERT;
        tls_err_clear();
        return err_set(err, RC_PEER, "the peer refused: alert %d, %s", eng->peer_alert,
                       SSL_alert_desc_string_long(eng->peer_alert));
    }
    return tls_err_take(err, RC_PEER, "TLS failed");
}

/* What a failed OpenSSL call means: RC_AGAIN wants input, RC_FULL wants room in cipher. */
static int outcome(struct tls_engine *eng, int result)
{
    switch (SSL_get_error(eng->ssl, result)) {
    case SSL_ERROR_WANT_READ:
        return RC_AGAIN;
    case SSL_ERROR_WANT_WRITE:
        return RC_FULL;
    case SSL_ERROR_WANT_X509_LOOKUP:
        return RC_BUSY;
    case SSL_ERROR_ZERO_RETURN:
        eng->state = TLS_ENDED;
        return RC_CLOSED;
    default:
        return fail(eng);
    }
}

/* close_notify before there is a connection: it is none. */
static int cut_short(struct tls_engine *eng)
{
    eng->peer_alert = SSL_AD_CLOSE_NOTIFY;
    return err_set(failed(eng, TLS_FAILURE_ALERT), RC_PEER,
                   "the peer closed in the middle of the handshake");
}

/* ---- work ---- */

static int handshake(struct tls_engine *eng)
{
    int result = SSL_do_handshake(eng->ssl);
    if (result != 1) {
        int rc = outcome(eng, result);
        return rc == RC_CLOSED ? cut_short(eng) : rc;
    }
    /* "Reused" is how OpenSSL says that a key of the callbacks was agreed on. */
    if (eng->ctx != NULL && tls_ctx_is_psk(eng->ctx) && SSL_session_reused(eng->ssl) != 1) {
        return err_set(failed(eng, TLS_FAILURE_PROTOCOL), RC_PEER,
                       "the peer did not prove the shared key");
    }
    if (eng->role == TLS_SERVER && eng->session.lib != NULL) {
        if (eng->session.cert != NULL && SSL_session_reused(eng->ssl) != 1) {
            tls_cert_note_accepted(eng->session.cert);
        }
        tls_cert_unref(eng->session.cert);
        eng->session.cert = NULL;
    }
    if (eng->role == TLS_CLIENT && eng->session.lib != NULL) {
        tls_lib_connected(eng->ssl);
    }
    eng->state = TLS_OPEN;
    return RC_OK;
}

void tls_engine_offer(struct tls_engine *eng, const char *protocol)
{
    unsigned char list[1 + UINT8_MAX];
    unsigned len = (unsigned)strnlen(protocol, UINT8_MAX);
    list[0] = (unsigned char)len;
    memcpy(list + 1, protocol, len);
    /* On failure the protocol is not selected. */
    (void)SSL_set_alpn_protos(eng->ssl, len != 0 ? list : NULL, len != 0 ? len + 1 : 0);
}

void tls_engine_offer_h2(struct tls_engine *eng)
{
    tls_engine_offer(eng, "h2");
}

int tls_engine_start(struct tls_engine *eng)
{
    if (eng->role == TLS_SERVER || eng->state != TLS_HANDSHAKE) {
        return RC_OK;
    }
    enter(eng);
    int rc = handshake(eng);
    return rc == RC_AGAIN ? RC_OK : rc;
}

/* Decrypt until input or room ends. */
static int read_plain(struct tls_engine *eng, struct buf *plain)
{
    for (;;) {
        size_t room = MIN(room_in(plain), (size_t)RECORD_PLAIN_MAX);
        if (room == 0) {
            return eng->in_len == 0 && SSL_has_pending(eng->ssl) == 0 ? RC_OK : RC_FULL;
        }
        char *to = buf_reserve(plain, room);
        ASSERT(to != NULL);
        size_t got = 0;
        int result = SSL_read_ex(eng->ssl, to, room, &got);
        if (result != 1) {
            return outcome(eng, result);
        }
        buf_grow(plain, got);
        if (eng->in_len == 0 && SSL_has_pending(eng->ssl) == 0) {
            return RC_OK; /* saves a call that would find nothing */
        }
    }
}

bool tls_engine_is_renegotiating(const struct tls_engine *eng)
{
    return eng->role == TLS_CLIENT && eng->state == TLS_OPEN && SSL_in_init(eng->ssl) != 0;
}

static int defer(struct tls_engine *eng, const void *plain, size_t len, size_t *ret_used)
{
    if (eng->deferred == NULL) {
        eng->deferred = mem_new(sizeof(*eng->deferred));
        buf_init(eng->deferred, DEFERRED_BYTES_MAX);
    }
    if (buf_put(eng->deferred, plain, len) != RC_OK) {
        return err_set(failed(eng, TLS_FAILURE_INTERNAL), RC_PEER,
                       "more than 64 KiB wait for a renegotiation");
    }
    *ret_used = len;
    return RC_OK;
}

static int write_deferred(struct tls_engine *eng)
{
    struct buf *deferred = eng->deferred;
    size_t used = 0;
    eng->deferred = NULL;
    int rc = tls_engine_write(eng, deferred->data, deferred->len, &used);
    eng->deferred = deferred;
    if (rc == RC_FULL) {
        buf_drop(deferred, used);
    } else {
        free_deferred(eng);
    }
    return rc;
}

int tls_engine_feed(struct tls_engine *eng, const uint8_t *in, size_t len, size_t *ret_used,
                    struct buf *plain)
{
    *ret_used = 0;
    if (eng->state == TLS_FAILED) {
        return RC_PEER;
    }
    if (eng->state == TLS_ENDED) {
        return RC_CLOSED;
    }
    enter(eng);
    eng->cipher_mark = eng->cipher->len;
    eng->in = in;
    eng->in_len = len;
    int rc = eng->state == TLS_HANDSHAKE ? handshake(eng) : RC_OK;
    if (rc == RC_OK) {
        rc = read_plain(eng, plain);
    }
    *ret_used = len - eng->in_len;
    eng->in = NULL;
    eng->in_len = 0;
    if (UNLIKELY(eng->deferred != NULL) && (rc == RC_OK || rc == RC_AGAIN) &&
        !tls_engine_is_renegotiating(eng)) {
        return write_deferred(eng);
    }
    return rc == RC_AGAIN ? RC_OK : rc;
}

int tls_engine_write(struct tls_engine *eng, const void *plain, size_t len, size_t *ret_used)
{
    const uint8_t *bytes = plain;
    *ret_used = 0;
    if ((eng->state != TLS_OPEN && eng->state != TLS_ENDED) || eng->end_sent) {
        return RC_CLOSED;
    }
    if (UNLIKELY(eng->deferred != NULL || tls_engine_is_renegotiating(eng))) {
        return defer(eng, plain, len, ret_used);
    }
    eng->session.handshakes = 0;
    enter(eng);
    if (UNLIKELY(eng->ticket != NULL) && len != 0 && !release_ticket(eng)) {
        return RC_FULL;
    }
    while (*ret_used < len) {
        /* A record that fits whole never has to be resumed. */
        size_t room = room_in(eng->cipher);
        if (room <= RECORD_OVERHEAD) {
            return RC_FULL;
        }
        size_t chunk = MIN(len - *ret_used, room - RECORD_OVERHEAD);
        size_t done = 0;
        int result =
            SSL_write_ex(eng->ssl, bytes + *ret_used, MIN(chunk, (size_t)RECORD_PLAIN_MAX), &done);
        if (result != 1) {
            int rc = outcome(eng, result);
            if (rc == RC_AGAIN) { /* RC_FULL would make the caller try again without end */
                return err_set(failed(eng, TLS_FAILURE_PROTOCOL), RC_PEER,
                               "the peer left a handshake unfinished");
            }
            return rc;
        }
        *ret_used += done;
    }
    return RC_OK;
}

void tls_engine_ticket(struct tls_engine *eng)
{
    if (eng->state == TLS_OPEN && !eng->end_sent) {
        (void)release_ticket(eng); /* the next write takes the rest */
    }
}

void tls_engine_end(struct tls_engine *eng)
{
    if ((eng->state != TLS_OPEN && eng->state != TLS_ENDED) || eng->end_sent) {
        return;
    }
    eng->end_sent = true;
    enter(eng);
    (void)SSL_shutdown(eng->ssl); /* one alert; lost when cipher is full, as on a cut connection */
    tls_err_clear();
}

/* ---- a step on another thread ---- */

/* The engine's BIO and cipher buffer are shared by all connections of its thread. */
struct tls_step {
    struct tls_engine *eng;
    BIO *shared_bio;
    struct buf *shared_cipher;
    struct buf cipher;
};

struct tls_step *tls_step_begin(struct tls_engine *eng)
{
    BIO *bio = tls_engine_bio();
    if (bio == NULL) {
        return NULL;
    }
    struct tls_step *step = mem_new(sizeof(*step));
    step->eng = eng;
    step->shared_bio = SSL_get_rbio(eng->ssl);
    step->shared_cipher = eng->cipher;
    buf_init(&step->cipher, eng->cipher->cap_bytes);
    (void)BIO_up_ref(step->shared_bio);
    SSL_set_bio(eng->ssl, bio, bio);
    eng->cipher = &step->cipher;
    eng->cipher_mark = 0;
    return step;
}

void tls_step_run(struct tls_step *step)
{
    enter(step->eng);
    (void)handshake(step->eng); /* a failure stays in the engine's state */
}

void tls_step_end(struct tls_step *step)
{
    struct tls_engine *eng = step->eng;
    SSL_set_bio(eng->ssl, step->shared_bio, step->shared_bio);
    eng->cipher = step->shared_cipher;
    if (step->cipher.len != 0) {
        (void)buf_put(eng->cipher, step->cipher.data, step->cipher.len); /* the caps are equal */
    }
    buf_deinit(&step->cipher);
    mem_free(step);
}

enum tls_state tls_engine_state(const struct tls_engine *eng)
{
    return eng->state;
}

const char *tls_engine_error(const struct tls_engine *eng)
{
    return eng->error != NULL ? eng->error->text : "";
}

int tls_engine_peer_alert(const struct tls_engine *eng)
{
    return eng->peer_alert;
}

enum tls_failure tls_engine_failure(const struct tls_engine *eng)
{
    return eng->failure;
}

bool tls_engine_accepts_eof(struct tls_engine *eng)
{
    const struct tls_target *target = eng->session.target;
    if (target == NULL || eng->state != TLS_OPEN || tls_engine_is_renegotiating(eng) ||
        strcmp(SSL_rstate_string(eng->ssl), "RB") == 0) { /* within the body of a record */
        return false;
    }
    eng->session.lacked |= TLS_ALLOW_MISSING_CLOSE_NOTIFY & ~target->allowances;
    return (target->allowances & TLS_ALLOW_MISSING_CLOSE_NOTIFY) != 0;
}

unsigned tls_engine_lacked(const struct tls_engine *eng)
{
    return eng->session.lacked;
}
