/*
 * Packet protection (RFC 9001) and the client's half of a TLS 1.3 handshake (RFC 8446), directly on
 * OpenSSL's primitives. Nothing that the node sends is verified.
 */
#include "tests/fuzz/support/quic_peer.h"

#include "node/base/errors.h"

#include <netinet/in.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <openssl/sha.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#define SOURCE_ID         "fuzzpeer"
#define BODY              "fuzz-ok"
#define PUT(buf, literal) (void)buf_put(buf, literal, sizeof(literal) - 1)

enum {
    HASH = 32,
    TAG = 16,
    ID_LEN = sizeof(SOURCE_ID) - 1,
    NUMBER_LEN = 4,
    MESSAGES_MAX = 1 << 16,
    STREAMS = 32,
    STREAM_PIECE = 1200,
    WAITS_MAX = 30000, /* of 1 ms; a handshake under valgrind takes seconds */
    FRAME_ACK = 2,
    FRAME_CRYPTO = 6,
    TLS_FINISHED = 20,
};

struct keys {
    uint8_t secret[HASH], key[HASH], iv[HASH], header[HASH];
};

struct level {
    bool has_keys, has_received;
    struct keys out, in;
    uint32_t next, first_received, last_received;
    struct buf messages; /* the node's TLS messages */
};

static struct {
    struct level levels[LEVEL_COUNT];
    uint8_t id[20], token[QUIC_PEER_TOKEN_MAX];
    size_t id_len, token_len;
    struct {
        int fd;
        size_t sent, received;
        bool is_proven;
    } paths[2];
    size_t path;
    uint32_t offsets[STREAMS];
    bool has_body;
} peer;

/* ---- keys ---- */

static void hmac(const uint8_t *key, size_t key_len, const void *bytes, size_t len, uint8_t *out)
{
    ASSERT(HMAC(EVP_sha256(), key, (int)key_len, bytes, len, out, NULL) != NULL);
}

/* HKDF-Expand-Label. `context` is a hash or NULL, and `out` always gets HASH bytes. */
static void expand(const uint8_t *secret, const char *label, const uint8_t *context, uint8_t len,
                   uint8_t *out)
{
    struct buf info;
    buf_init(&info, 128);
    (void)buf_printf(&info, "%c%c%ctls13 %s%c", 0, len, (int)strlen(label) + 6, label,
                     context != NULL ? HASH : 0);
    (void)buf_put(&info, context, context != NULL ? HASH : 0);
    (void)buf_putc(&info, 1);
    hmac(secret, HASH, info.data, info.len, out);
    buf_deinit(&info);
}

static void derive(const uint8_t *secret, const char *label, const uint8_t *context,
                   struct keys *keys)
{
    expand(secret, label, context, HASH, keys->secret);
    expand(keys->secret, "quic key", NULL, 16, keys->key);
    expand(keys->secret, "quic iv", NULL, 12, keys->iv);
    expand(keys->secret, "quic hp", NULL, 16, keys->header);
}

static void install(enum quic_level level, const uint8_t *secret, const uint8_t *context)
{
    static const char *const labels[][2] = {{"client in", "server in"},
                                            {"c hs traffic", "s hs traffic"},
                                            {"c ap traffic", "s ap traffic"}};
    derive(secret, labels[level][0], context, &peer.levels[level].out);
    derive(secret, labels[level][1], context, &peer.levels[level].in);
    peer.levels[level].has_keys = true;
}

/* The next secret of the key schedule. */
static void advance(uint8_t *secret, const uint8_t *input)
{
    uint8_t empty[HASH], salt[HASH];
    expand(secret, "derived", SHA256((const uint8_t *)"", 0, empty), HASH, salt);
    hmac(salt, HASH, input, HASH, secret);
}

/* Encrypts or decrypts `len` bytes after the header in place. The tag follows them. */
static bool crypt_payload(const struct keys *keys, bool encrypts, uint32_t number, uint8_t *packet,
                          size_t header_len, size_t len)
{
    uint8_t nonce[12], *payload = packet + header_len;
    memcpy(nonce, keys->iv, sizeof(nonce));
    for (size_t i = 0; i < NUMBER_LEN; i++) {
        nonce[sizeof(nonce) - 1 - i] ^= (uint8_t)(number >> 8 * i);
    }
    int done = 0;
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    bool ok = EVP_CipherInit(ctx, EVP_aes_128_gcm(), keys->key, nonce, encrypts) == 1 &&
              EVP_CipherUpdate(ctx, NULL, &done, packet, (int)header_len) == 1 &&
              EVP_CipherUpdate(ctx, payload, &done, payload, (int)len) == 1 &&
              (encrypts || EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, TAG, payload + len)) &&
              EVP_CipherFinal(ctx, payload + len, &done) == 1 &&
              (!encrypts || EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_GET_TAG, TAG, payload + len));
    EVP_CIPHER_CTX_free(ctx);
    return ok;
}

/* Applies or removes header protection. Returns the length of the packet number. */
static size_t crypt_header(const struct keys *keys, bool encrypts, uint8_t *packet, uint8_t *number)
{
    uint8_t mask[32];
    int done = 0;
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    ASSERT(EVP_EncryptInit(ctx, EVP_aes_128_ecb(), keys->header, NULL) == 1 &&
           EVP_EncryptUpdate(ctx, mask, &done, number + NUMBER_LEN, 16) == 1);
    EVP_CIPHER_CTX_free(ctx);
    packet[0] ^= mask[0] & ((packet[0] & 0x80) != 0 ? 0x0f : 0x1f);
    size_t len = encrypts ? NUMBER_LEN : (packet[0] & 3U) + 1;
    for (size_t i = 0; i < len; i++) {
        number[i] ^= mask[1 + i];
    }
    return len;
}

/* ---- sending ---- */

static void put_number(struct buf *out, uint64_t value, size_t len)
{
    while (len-- > 0) {
        (void)buf_putc(out, (char)(value >> 8 * len));
    }
}

static void put_varint(struct buf *out, uint64_t value)
{
    put_number(out, 0x80000000U | value, 4);
}

void quic_peer_put_id(struct buf *out)
{
    (void)buf_put(out, peer.id, peer.id_len);
}

void quic_peer_send_datagram(const void *bytes, size_t len)
{
    if (send(peer.paths[peer.path].fd, bytes, len, 0) > 0) {
        peer.paths[peer.path].sent += len;
    }
}

void quic_peer_send(enum quic_level level, const void *frames, size_t len)
{
    static const char zeros[QUIC_PEER_PADDED];
    struct level *state = &peer.levels[level];
    if (!state->has_keys) {
        return;
    }
    len = MIN(len, (size_t)QUIC_PEER_FRAMES_MAX);
    size_t padded = MAX(len, level == LEVEL_INITIAL ? sizeof(zeros) : 0);
    struct buf out;
    buf_init(&out, 2048);
    if (level == LEVEL_APPLICATION) {
        PUT(&out, "\x43");
        quic_peer_put_id(&out);
    } else {
        put_number(&out, level == LEVEL_INITIAL ? 0xc300000001 : 0xe300000001, 5);
        put_number(&out, peer.id_len, 1);
        quic_peer_put_id(&out);
        PUT(&out, "\10" SOURCE_ID);
        if (level == LEVEL_INITIAL) {
            put_varint(&out, peer.token_len);
            (void)buf_put(&out, peer.token, peer.token_len);
        }
        put_varint(&out, NUMBER_LEN + padded + TAG);
    }
    put_number(&out, state->next, NUMBER_LEN);
    size_t header_len = out.len;
    (void)buf_put(&out, frames, len);
    (void)buf_put(&out, zeros, padded - len);
    ASSERT(buf_put(&out, zeros, TAG) == RC_OK);
    uint8_t *packet = (uint8_t *)out.data;
    ASSERT(crypt_payload(&state->out, true, state->next++, packet, header_len, padded));
    (void)crypt_header(&state->out, true, packet, packet + header_len - NUMBER_LEN);
    quic_peer_send_datagram(packet, out.len);
    peer.paths[peer.path].is_proven |= level != LEVEL_INITIAL;
    buf_deinit(&out);
}

/* Sends a frame that consists of a type, integers and then bytes. */
static void send_frame(enum quic_level level, uint8_t type, const uint64_t *values, size_t count,
                       const void *bytes, size_t len)
{
    struct buf out;
    buf_init(&out, QUIC_PEER_FRAMES_MAX);
    put_number(&out, type, 1);
    for (size_t i = 0; i < count; i++) {
        put_varint(&out, values[i]);
    }
    ASSERT(buf_put(&out, bytes, len) == RC_OK);
    quic_peer_send(level, out.data, out.len);
    buf_deinit(&out);
}

void quic_peer_write(uint8_t stream, const void *bytes, size_t len, bool fin)
{
    size_t at = 0;
    do {
        size_t piece = MIN(len - at, (size_t)STREAM_PIECE);
        const uint64_t values[] = {stream, peer.offsets[stream], piece};
        send_frame(LEVEL_APPLICATION, fin && at + piece == len ? 0x0f : 0x0e, values,
                   ARRAY_LEN(values), (const char *)bytes + at, piece);
        peer.offsets[stream] += (uint32_t)piece;
        at += piece;
    } while (at < len);
}

void quic_peer_reset(uint8_t stream)
{
    const uint64_t values[] = {stream, 0x10c, peer.offsets[stream]};
    send_frame(LEVEL_APPLICATION, 4, values, ARRAY_LEN(values), "", 0);
}

void quic_peer_acknowledge(enum quic_level level)
{
    const struct level *state = &peer.levels[level];
    const uint64_t values[] = {state->last_received, 0, 0,
                               state->last_received - state->first_received};
    if (state->has_received) {
        send_frame(level, FRAME_ACK, values, ARRAY_LEN(values), "", 0);
    }
}

void quic_peer_move(void)
{
    peer.path ^= 1;
}

/* ---- receiving ---- */

static size_t read_varint(uint8_t **at)
{
    size_t len = (size_t)1 << (**at >> 6), value = *(*at)++ & 0x3fU;
    while (--len > 0) {
        value = value << 8 | *(*at)++;
    }
    return value;
}

/* Collects the CRYPTO frames that arrive in order. */
static void read_frames(struct buf *messages, uint8_t *at, const uint8_t *end)
{
    while (at < end) {
        uint8_t type = *at++;
        if (type == FRAME_CRYPTO) {
            size_t offset = read_varint(&at), len = read_varint(&at);
            if (offset <= messages->len && offset + len > messages->len) {
                (void)buf_put(messages, at + messages->len - offset, offset + len - messages->len);
            }
            at += len;
        } else if (type == FRAME_ACK) {
            (void)read_varint(&at);
            (void)read_varint(&at);
            for (size_t left = 2 * read_varint(&at) + 1; left > 0; left--) {
                (void)read_varint(&at);
            }
        } else if (type > 1) {
            return;
        }
    }
}

/* Returns the end of the packet. */
static uint8_t *read_packet(uint8_t *packet, uint8_t *end)
{
    enum quic_level level = LEVEL_APPLICATION;
    uint8_t *at = packet + 1 + ID_LEN, *id = NULL;
    if ((packet[0] & 0x80) != 0) {
        if (packet[4] != 1 || (packet[0] & 0x10) != 0) { /* Version Negotiation or Retry */
            return end;
        }
        level = (packet[0] & 0x20) != 0 ? LEVEL_HANDSHAKE : LEVEL_INITIAL;
        id = packet + 6 + packet[5];
        at = id + 1 + id[0] + (level == LEVEL_INITIAL);
        size_t len = read_varint(&at);
        end = MIN(end, at + len);
    }
    struct level *state = &peer.levels[level];
    if (!state->has_keys || end - at < NUMBER_LEN + TAG) {
        return end;
    }
    uint32_t number = 0;
    size_t number_len = crypt_header(&state->in, false, packet, at);
    for (size_t i = 0; i < number_len; i++) {
        number = number << 8 | *at++;
    }
    if (number_len < NUMBER_LEN) { /* the node's numbers only rise */
        uint32_t window = 1U << 8 * number_len;
        number |= state->last_received & ~(window - 1);
        number += number < state->last_received ? window : 0;
    }
    size_t len = (size_t)(end - at) - TAG;
    if (!crypt_payload(&state->in, false, number, packet, (size_t)(at - packet), len)) {
        return end;
    }
    if (id != NULL) {
        peer.id_len = MIN((size_t)id[0], sizeof(peer.id));
        memcpy(peer.id, id + 1, peer.id_len);
        read_frames(&state->messages, at, at + len);
    }
    state->first_received = state->has_received ? state->first_received : number;
    state->last_received = number;
    state->has_received = true;
    peer.has_body |= memmem(at, len, BODY, strlen(BODY)) != NULL;
    live_trace("client", at, len);
    return end;
}

/* Reads one packet, because the next one of a datagram may need keys that this one leads to. */
static bool receive(void)
{
    static uint8_t datagram[65536], *at, *end;
    for (size_t i = 0; i < ARRAY_LEN(peer.paths) && at == end; i++) {
        ssize_t len = recv(peer.paths[i].fd, datagram, sizeof(datagram), MSG_DONTWAIT);
        at = datagram;
        end = datagram + MAX(len, 0);
        peer.paths[i].received += (size_t)(end - at);
    }
    if (at == end) {
        return false;
    }
    at = read_packet(at, end);
    return true;
}

void quic_peer_settle(void)
{
    traffic_settle();
    while (receive()) {
    }
}

static void receive_or_wait(size_t *waits)
{
    if (!receive()) {
        ASSERT((*waits)++ < WAITS_MAX);
        (void)poll(&(struct pollfd){.fd = peer.paths[peer.path].fd, .events = POLLIN}, 1, 1);
    }
}

/* ---- connections ---- */

void quic_peer_open(const uint8_t *token, size_t token_len)
{
    static const uint8_t salt[] = "\x38\x76\x2c\xf7\xf5\x59\x34\xb3\x4d\x17\x9a\xe6\xa4\xc8\x0c\xad"
                                  "\xcc\xbb\x7f\x0a";
    static uint32_t opened;
    memset(&peer, 0, sizeof(peer));
    for (size_t i = 0; i < ARRAY_LEN(peer.paths); i++) {
        /* New addresses, so that the packets of earlier connections do not arrive here. */
        struct sockaddr_in address = {.sin_family = AF_INET,
                                      .sin_addr = {htonl(0x7f400000 | (opened++ & 0x3fffff))}};
        peer.paths[i].fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        ASSERT(bind(peer.paths[i].fd, (const void *)&address, sizeof(address)) == 0);
        address.sin_port = htons(PORT_HTTPS);
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        ASSERT(connect(peer.paths[i].fd, (const void *)&address, sizeof(address)) == 0);
    }
    for (size_t i = 0; i < LEVEL_COUNT; i++) {
        buf_init(&peer.levels[i].messages, MESSAGES_MAX);
    }
    peer.token_len = MIN(token_len, sizeof(peer.token));
    memcpy(peer.token, token, peer.token_len);
    peer.id_len = ID_LEN;
    ASSERT(RAND_bytes(peer.id, ID_LEN) == 1);
    uint8_t secret[HASH];
    hmac(salt, sizeof(salt) - 1, peer.id, peer.id_len, secret);
    install(LEVEL_INITIAL, secret, NULL);
}

/* The private key is 1, 2, 3 and so on. */
static EVP_PKEY *own_key(void)
{
    uint8_t bytes[HASH];
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = (uint8_t)(i + 1);
    }
    return EVP_PKEY_new_raw_private_key(EVP_PKEY_X25519, NULL, bytes, sizeof(bytes));
}

static void put_hello(struct buf *out, const EVP_PKEY *key)
{
    /* clang-format off */
    static const char extensions[] =
        "\0\0\0\6\0\4\0\0\1a"              /* server name */
        "\0\12\0\4\0\2\0\35"               /* groups */
        "\0\15\0\6\0\4\4\3\10\4"           /* signature algorithms */
        "\0\20\0\5\0\3\2h3"                /* ALPN */
        "\0\53\0\3\2\3\4"                  /* versions */
        "\0\71\0\35\17\10" SOURCE_ID       /* transport parameters: the source ID, */
        "\4\4\200\20\0\0" "\5\2\120\0"     /* 1 MiB in all, 4 KiB for each response, */
        "\7\4\200\1\0\0" "\11\1\10"        /* and unidirectional streams */
        "\0\63\0\46\0\44\0\35\0\40";       /* the key share, which follows */
    /* clang-format on */
    uint8_t share[HASH];
    size_t share_len = sizeof(share), extensions_len = sizeof(extensions) - 1 + share_len;
    ASSERT(EVP_PKEY_get_raw_public_key(key, share, &share_len) == 1);
    put_number(out, 0x01000000 | (43 + extensions_len), 4);
    PUT(out, "\3\3random-random-random-random-rand\0\0\2\23\1\1\0");
    put_number(out, extensions_len, 2);
    PUT(out, extensions);
    (void)buf_put(out, share, share_len);
}

/* Waits until the level's TLS messages include a complete one of this type. */
static const struct buf *await_message(enum quic_level level, uint8_t type)
{
    const struct buf *messages = &peer.levels[level].messages;
    for (size_t waits = 0;; receive_or_wait(&waits)) {
        const uint8_t *bytes = (const uint8_t *)messages->data;
        for (size_t at = 0, end = 0; at + 4 <= messages->len; at = end) {
            end = at + 4 + (size_t)(bytes[at + 2] << 8 | bytes[at + 3]);
            if (bytes[at] == type && end <= messages->len) {
                return messages;
            }
        }
    }
}

static void agree(EVP_PKEY *key, const struct buf *server_hello, uint8_t *ret_shared)
{
    static const char extension[] = "\0\63\0\44\0\35\0\40";
    const uint8_t *share =
        memmem(server_hello->data, server_hello->len, extension, sizeof(extension) - 1);
    ASSERT(share != NULL);
    EVP_PKEY *other =
        EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, share + sizeof(extension) - 1, HASH);
    EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new(key, NULL);
    ASSERT(EVP_PKEY_derive_init(ctx) == 1 && EVP_PKEY_derive_set_peer(ctx, other) == 1 &&
           EVP_PKEY_derive(ctx, ret_shared, &(size_t){HASH}) == 1);
    EVP_PKEY_CTX_free(ctx);
    EVP_PKEY_free(other);
}

void quic_peer_connect(void)
{
    static const uint8_t zeros[HASH];
    uint8_t secret[HASH], hash[HASH], shared[HASH], finished[4 + HASH] = {TLS_FINISHED, 0, 0, HASH};
    struct buf transcript;
    EVP_PKEY *key = own_key();
    quic_peer_open(zeros, 0);
    buf_init(&transcript, MESSAGES_MAX);
    put_hello(&transcript, key);
    send_frame(LEVEL_INITIAL, FRAME_CRYPTO, (const uint64_t[]){0, transcript.len}, 2,
               transcript.data, transcript.len);

    const struct buf *messages = await_message(LEVEL_INITIAL, SSL3_MT_SERVER_HELLO);
    agree(key, messages, shared);
    (void)buf_put(&transcript, messages->data, messages->len);
    hmac(zeros, HASH, zeros, HASH, secret);
    advance(secret, shared);
    install(LEVEL_HANDSHAKE, secret, SHA256((uint8_t *)transcript.data, transcript.len, hash));

    messages = await_message(LEVEL_HANDSHAKE, TLS_FINISHED);
    (void)buf_put(&transcript, messages->data, messages->len);
    advance(secret, zeros);
    install(LEVEL_APPLICATION, secret, SHA256((uint8_t *)transcript.data, transcript.len, hash));
    expand(peer.levels[LEVEL_HANDSHAKE].out.secret, "finished", NULL, HASH, secret);
    hmac(secret, HASH, hash, HASH, finished + 4);
    quic_peer_acknowledge(LEVEL_HANDSHAKE);
    send_frame(LEVEL_HANDSHAKE, FRAME_CRYPTO, (const uint64_t[]){0, sizeof(finished)}, 2, finished,
               sizeof(finished));
    quic_peer_settle();
    buf_deinit(&transcript);
    EVP_PKEY_free(key);
}

void quic_peer_close(void)
{
    for (enum quic_level level = LEVEL_INITIAL; level < LEVEL_COUNT; level++) {
        quic_peer_send(level, "\x1c\0\0\0", 4);
    }
    quic_peer_settle();
    traffic_end();
    for (size_t i = 0; i < LEVEL_COUNT; i++) {
        buf_deinit(&peer.levels[i].messages);
    }
    for (size_t i = 0; i < ARRAY_LEN(peer.paths); i++) {
        (void)close(peer.paths[i].fd);
    }
}

void quic_peer_check_request(uint8_t stream)
{
    static const char request[] = "\1\14\0\0\321\327\120\1a\121\3/ok";
    peer.has_body = false;
    quic_peer_write(stream, request, sizeof(request) - 1, true);
    for (size_t waits = 0; !peer.has_body;) {
        receive_or_wait(&waits);
    }
}

void quic_peer_check_amplification(void)
{
    for (size_t i = 0; i < ARRAY_LEN(peer.paths); i++) {
        ASSERT(peer.paths[i].is_proven || peer.paths[i].received <= 3 * peer.paths[i].sent);
    }
}

void quic_peer_start_node(void)
{
    /* clang-format off */
    static const char manifest[] =
        "- {kind: Settings, metadata: {name: default}, spec: {accessLog: {enabled: true}, "
            "tls: {http3: true}, "
            "limits: {headerBytes: 4096, bodyBytes: 50000, http2Streams: 3, handshakes: 100000}}}\n"
        "- {kind: Backend, metadata: {namespace: a, name: plain}, spec: {"
            "endpoints: [{address: '127.0.0.1:9001'}], passiveCheck: {failures: 10000}}}\n"
        "- {kind: Route, metadata: {namespace: a, name: a}, spec: {"
            "host: a, to: [{backend: plain}], tls: {termination: Edge}}}\n"
        "- {kind: Route, metadata: {namespace: a, name: ok}, spec: {"
            "host: a, path: /ok, respond: {body: " BODY "}, tls: {termination: Edge}}}\n"
        "- {kind: Route, metadata: {namespace: a, name: pass}, spec: {"
            "host: p, to: [{backend: plain}], tls: {termination: Passthrough}}}\n";
    /* clang-format on */
    live_node_start(NULL, manifest);
    traffic_init();
    traffic_settle();
    quic_peer_connect();
    quic_peer_check_request(0);
    quic_peer_close();
}
