/*
 * Moves handshake messages and secrets between OpenSSL and a QUIC connection.
 */
#include "node/tls/quic/tls_quic.h"

#include "node/base/byte_order.h"
#include "node/base/mem.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_lib_int.h"

#include <string.h>

enum {
    EXTENSION_TRANSPORT_PARAMETERS = 0x39,
    PARAMETERS_MAX = 256,
    RECORD_HEADER_BYTES = 5,
    RECORD_PIECE_MAX = 4096,
};

struct tls_quic {
    struct tls_engine *engine;
    struct buf *cipher;
    const struct tls_quic_ops *ops;
    void *arg;
    enum tls_quic_level read_level;
    struct tls_quic_key *record_key; /* seals the client's Handshake data for OpenSSL */
    uint8_t record_iv[TLS_QUIC_IV_BYTES];
    uint64_t record_number;
    bool has_parameters;
    uint8_t alert; /* 0: the handshake has not failed */
    uint8_t parameters[PARAMETERS_MAX];
};

static struct tls_quic *quic_of(const SSL *ssl)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    return own->arg;
}

static void fail(struct tls_quic *quic, uint8_t alert)
{
    quic->alert = quic->alert != 0 ? quic->alert : alert;
}

/* ---- what OpenSSL reports ---- */

static void on_message(int is_write, UNUSED int version, int content_type, const void *message,
                       size_t len, SSL *ssl, UNUSED void *arg)
{
    struct tls_quic *quic = quic_of(ssl);
    const uint8_t *bytes = message;
    if (quic == NULL || quic->alert != 0 || !is_write || len < 2) {
        return;
    }
    if (content_type == SSL3_RT_ALERT) {
        fail(quic, bytes[1]);
    } else if (content_type == SSL3_RT_HANDSHAKE && !quic->has_parameters) {
        fail(quic, SSL_AD_MISSING_EXTENSION);
    } else if (content_type == SSL3_RT_HANDSHAKE) {
        enum tls_quic_level level = bytes[0] == SSL3_MT_SERVER_HELLO        ? TLS_QUIC_INITIAL
                                    : bytes[0] == SSL3_MT_NEWSESSION_TICKET ? TLS_QUIC_APPLICATION
                                                                            : TLS_QUIC_HANDSHAKE;
        if (!quic->ops->on_message(quic->arg, level, bytes, len)) {
            fail(quic, SSL_AD_INTERNAL_ERROR);
        }
    }
}

/* A line ends with the secret in hexadecimal. */
static bool read_secret(const SSL *ssl, const char *line, struct tls_quic_secret *ret_secret)
{
    const SSL_CIPHER *cipher = SSL_get_pending_cipher(ssl);
    cipher = cipher != NULL ? cipher : SSL_get_current_cipher(ssl);
    uint32_t suite =
        cipher != NULL ? SSL_CIPHER_get_id(cipher) - TLS1_3_CK_AES_128_GCM_SHA256 : TLS_QUIC_SUITES;
    size_t len = 0;
    ret_secret->suite = (enum tls_quic_suite)suite;
    return suite < TLS_QUIC_SUITES &&
           OPENSSL_hexstr2buf_ex(ret_secret->bytes, sizeof(ret_secret->bytes), &len,
                                 strrchr(line, ' ') + 1, '\0') == 1 &&
           len == tls_quic_secret_len(ret_secret->suite);
}

static bool take_secret(const SSL *ssl, const char *line, enum tls_quic_level level, bool is_server)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    struct tls_quic *quic = own->arg;
    struct tls_quic_secret secret;
    bool taken = read_secret(ssl, line, &secret) &&
                 quic->ops->on_secret(quic->arg, level, is_server, &secret);
    quic->read_level = is_server ? quic->read_level : level;
    if (taken && !is_server && level == TLS_QUIC_HANDSHAKE) {
        quic->record_key = tls_quic_record_key(own->lib, &secret, quic->record_iv);
        taken = quic->record_key != NULL;
    }
    crypto_wipe(&secret, sizeof(secret));
    return taken;
}

static void on_key_line(const SSL *ssl, const char *line)
{
    static const struct {
        const char *label;
        enum tls_quic_level level;
    } rows[] = {
        {"CLIENT_HANDSHAKE_TRAFFIC_SECRET ", TLS_QUIC_HANDSHAKE},
        {"SERVER_HANDSHAKE_TRAFFIC_SECRET ", TLS_QUIC_HANDSHAKE},
        {"CLIENT_TRAFFIC_SECRET_0 ", TLS_QUIC_APPLICATION},
        {"SERVER_TRAFFIC_SECRET_0 ", TLS_QUIC_APPLICATION},
    };
    struct tls_quic *quic = quic_of(ssl);
    tls_log_key_line(ssl, line);
    for (size_t i = 0; quic != NULL && quic->alert == 0 && i < ARRAY_LEN(rows); i++) {
        if (strncmp(line, rows[i].label, strlen(rows[i].label)) == 0 &&
            !take_secret(ssl, line, rows[i].level, line[0] == 'S')) {
            fail(quic, SSL_AD_INTERNAL_ERROR);
        }
    }
}

static int add_parameters(SSL *ssl, UNUSED unsigned type, UNUSED unsigned context,
                          const unsigned char **ret_bytes, size_t *ret_len, UNUSED X509 *x509,
                          UNUSED size_t chain_index, int *ret_alert, UNUSED void *arg)
{
    struct tls_quic *quic = quic_of(ssl);
    *ret_bytes = quic->parameters;
    *ret_len = quic->alert == 0
                   ? quic->ops->put_parameters(quic->arg, quic->parameters, PARAMETERS_MAX)
                   : 0;
    *ret_alert = SSL_AD_INTERNAL_ERROR;
    return *ret_len != 0 ? 1 : -1;
}

static int parse_parameters(SSL *ssl, UNUSED unsigned type, UNUSED unsigned context,
                            const unsigned char *bytes, size_t len, UNUSED X509 *x509,
                            UNUSED size_t chain_index, int *ret_alert, UNUSED void *arg)
{
    struct tls_quic *quic = quic_of(ssl);
    /* A second ClientHello repeats them. */
    quic->has_parameters = quic->has_parameters || quic->ops->on_parameters(quic->arg, bytes, len);
    *ret_alert = SSL_AD_ILLEGAL_PARAMETER;
    return quic->has_parameters;
}

/* QUIC needs header protection, which OpenSSL's CCM suites do not get here. */
static bool keep_usable_suites(SSL_CTX *ctx, const char *names)
{
    char *all = mem_strdup(names);
    char *usable = mem_new(strlen(names) + 2);
    char *end = usable, *rest = NULL;
    for (char *name = strtok_r(all, ":", &rest); name != NULL; name = strtok_r(NULL, ":", &rest)) {
        if (strstr(name, "_GCM_") != NULL || strstr(name, "_CHACHA20_") != NULL) {
            end = stpcpy(stpcpy(end, end != usable ? ":" : ""), name);
        }
    }
    bool set = SSL_CTX_set_ciphersuites(ctx, usable) == 1;
    mem_free(all);
    mem_free(usable);
    return set;
}

SSL_CTX *tls_make_quic_server(struct tls_lib *lib, const struct tls_policy *policy)
{
    SSL_CTX *ctx = tls_make_server(lib, policy);
    if (ctx == NULL || SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) != 1 ||
        !keep_usable_suites(ctx, policy->ciphersuites) ||
        SSL_CTX_add_custom_ext(ctx, EXTENSION_TRANSPORT_PARAMETERS,
                               SSL_EXT_CLIENT_HELLO | SSL_EXT_TLS1_3_ENCRYPTED_EXTENSIONS,
                               add_parameters, NULL, NULL, parse_parameters, NULL) != 1) {
        SSL_CTX_free(ctx);
        return NULL;
    }
    SSL_CTX_clear_options(ctx, SSL_OP_ENABLE_MIDDLEBOX_COMPAT);
    SSL_CTX_set_keylog_callback(ctx, on_key_line);
    SSL_CTX_set_msg_callback(ctx, on_message);
    return ctx;
}

/* ---- the client's messages ---- */

struct tls_quic *tls_quic_new(struct tls_engine *engine, struct buf *cipher,
                              const struct tls_quic_ops *ops, void *arg)
{
    struct tls_quic *quic = mem_new(sizeof(*quic));
    *quic = (struct tls_quic){.engine = engine, .cipher = cipher, .ops = ops, .arg = arg};
    tls_engine_session(engine)->arg = quic;
    return quic;
}

void tls_quic_free(struct tls_quic *quic)
{
    if (quic != NULL) {
        tls_engine_session(quic->engine)->arg = NULL;
        tls_quic_key_free(quic->record_key);
        mem_free(quic);
    }
}

/* RFC 8446 5.1 and 5.2. Returns the length of the record, or 0. */
static size_t wrap(struct tls_quic *quic, const uint8_t *bytes, size_t len, uint8_t *record)
{
    bool is_sealed = quic->read_level != TLS_QUIC_INITIAL;
    uint8_t *payload = record + RECORD_HEADER_BYTES;
    size_t payload_len = is_sealed ? len + 1 + TLS_QUIC_TAG_BYTES : len;
    record[0] = is_sealed ? SSL3_RT_APPLICATION_DATA : SSL3_RT_HANDSHAKE;
    put_be16(record + 1, TLS1_2_VERSION);
    put_be16(record + 3, (uint16_t)payload_len);
    memcpy(payload, bytes, len);
    if (is_sealed) {
        uint8_t nonce[TLS_QUIC_IV_BYTES];
        memcpy(nonce, quic->record_iv, sizeof(nonce));
        put_be64(nonce + 4, get_be64(nonce + 4) ^ quic->record_number++);
        payload[len] = SSL3_RT_HANDSHAKE;
        const struct tls_quic_packet packet = {nonce, record, RECORD_HEADER_BYTES, payload,
                                               len + 1};
        if (!tls_quic_seal(quic->record_key, &packet, payload)) {
            return 0;
        }
    }
    return RECORD_HEADER_BYTES + payload_len;
}

uint8_t tls_quic_feed(struct tls_quic *quic, enum tls_quic_level level, const uint8_t *bytes,
                      size_t len)
{
    uint8_t record[RECORD_HEADER_BYTES + RECORD_PIECE_MAX + 1 + TLS_QUIC_TAG_BYTES];
    struct buf no_plaintext;
    buf_init(&no_plaintext, 0);
    for (size_t piece = 0; len != 0 && quic->alert == 0; bytes += piece, len -= piece) {
        /* A client has nothing to send after its Finished; QUIC forbids KeyUpdate. */
        if (level != quic->read_level || level == TLS_QUIC_APPLICATION) {
            fail(quic, SSL_AD_UNEXPECTED_MESSAGE);
            break;
        }
        piece = MIN(len, (size_t)RECORD_PIECE_MAX);
        size_t record_len = wrap(quic, bytes, piece, record), used = 0;
        if (record_len == 0 ||
            tls_engine_feed(quic->engine, record, record_len, &used, &no_plaintext) != RC_OK) {
            bool has_expired = tls_engine_failure(quic->engine) == TLS_FAILURE_CERT_EXPIRED;
            fail(quic, has_expired ? SSL_AD_CERTIFICATE_EXPIRED : SSL_AD_INTERNAL_ERROR);
        }
        tls_engine_ticket(quic->engine);
        buf_reset(quic->cipher);
    }
    return quic->alert;
}
