/*
 * Channels: a stream, an engine, and the frames between them.
 *
 * An end is told in one of two ways. What is found while the loop delivers something (channel_fail)
 * is told at once. What is found within channel_send, which the core may have called, is told when
 * the stream has closed: `told` says whether that is still owed.
 */
#include "gossip/net/channel.h"

#include "gossip/net/frame.h"
#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/net/tls_stream.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* ---- Fixed columns of lower-case hex ---- */

void psk_identity_format(const struct psk_identity *identity, char out[PSK_IDENTITY_LEN + 1])
{
    (void)snprintf(out, PSK_IDENTITY_LEN + 1, "skein-1 %08" PRIx32 " %016" PRIx64 " %016" PRIx64,
                   identity->key_id, identity->client, identity->server); /* fits by size */
}

static bool parse_hex(const uint8_t *text, size_t digits, uint64_t *ret)
{
    uint8_t bytes[sizeof(*ret)] = {0};
    bool is_valid = hex_decode((const char *)text, bytes, digits / 2);
    *ret = get_be(bytes, digits / 2);
    return is_valid;
}

int psk_identity_parse(const uint8_t *text, size_t len, struct psk_identity *ret)
{
    uint64_t key_id = 0;
    struct psk_identity identity = {0};
    if (len != PSK_IDENTITY_LEN || memcmp(text, "skein-1 ", 8) != 0 || text[16] != ' ' ||
        text[33] != ' ' || !parse_hex(text + 8, 8, &key_id) ||
        !parse_hex(text + 17, 16, &identity.client) ||
        !parse_hex(text + 34, 16, &identity.server) || identity.client == 0 ||
        identity.server == 0) {
        return RC_INVALID;
    }
    identity.key_id = (uint32_t)key_id;
    *ret = identity;
    return RC_OK;
}

/* ---- channels ---- */

enum {
    HANDSHAKE_MS = 5000, /* connect and handshake together */
    IDLE_MS = 30000,     /* nothing came for so long; the core is done with a stream much earlier */
    LINGER_MS = 1000,    /* for the last bytes of an orderly end */
    WRITE_CAP = 8 << 20, /* four chunks in flight and the largest message, several times */
    CIPHER_CAP = 256 << 10,
    PLAIN_CAP = FRAME_MAX_BYTES + (16 << 10),
    TEXT_MAX = 256,
};

struct channel {
    struct channel_env *env;
    uint64_t no;
    uint64_t peer_id; /* inbound: what the client claims, proved once open */
    uint32_t key_id;  /* outbound: of the key to offer */
    bool inbound;
    bool open;  /* on_open was called */
    bool ended; /* nothing is delivered any more */
    bool told;  /* on_end was called, or is not wanted */
    struct addr addr;
    struct tls_stream io; /* its stream is dead after on_closed */
    struct buf plain;     /* received: a part of a frame between calls */
    enum channel_end end;
    char text[TEXT_MAX];
};

static const char *const end_names[CHANNEL_END_COUNT] = {
    [CHANNEL_END_UNSET] = "none",          [CHANNEL_CLOSED] = "closed",
    [CHANNEL_PEER_CLOSED] = "peer_closed", [CHANNEL_UNREACHABLE] = "unreachable",
    [CHANNEL_REFUSED] = "refused",         [CHANNEL_OTHER_KEY] = "other_key",
    [CHANNEL_OTHER_NODE] = "other_node",   [CHANNEL_HANDSHAKE] = "handshake",
    [CHANNEL_DEADLINE] = "deadline",       [CHANNEL_PROTOCOL] = "protocol",
    [CHANNEL_OVERFLOW] = "overflow",
};

const char *channel_end_name(enum channel_end end)
{
    return (unsigned)end < CHANNEL_END_COUNT ? end_names[end] : "?";
}

/* ---- keys ---- */

static void set_end(struct channel *channel, enum channel_end end, const char *text)
{
    if (channel->end == CHANNEL_END_UNSET) {
        channel->end = end;
        (void)snprintf(channel->text, sizeof(channel->text), "%s", text); /* cut text is text */
    }
}

static void on_offer(void *arg, struct tls_psk *ret_psk)
{
    struct channel *channel = arg;
    const struct channel_env *env = channel->env;
    const struct cluster_key *key = cluster_key_find(env->keys, channel->key_id);
    key = key != NULL ? key : &env->keys->keys[0];
    struct psk_identity identity = {
        .key_id = key->id, .client = env->self_id, .server = channel->peer_id};
    char text[PSK_IDENTITY_LEN + 1];
    psk_identity_format(&identity, text);
    memcpy(ret_psk->identity, text, PSK_IDENTITY_LEN);
    ret_psk->identity_len = PSK_IDENTITY_LEN;
    cluster_key_pair(key, env->crypto, identity.client, identity.server, ret_psk->key);
}

static int on_find(void *arg, const uint8_t *text, size_t len, struct tls_psk *ret_psk)
{
    struct channel *channel = arg;
    const struct channel_env *env = channel->env;
    struct psk_identity identity;
    char why[TEXT_MAX];
    if (psk_identity_parse(text, len, &identity) != RC_OK) {
        set_end(channel, CHANNEL_HANDSHAKE, "it offered a key in an unknown format");
        return TLS_ALERT_UNKNOWN_KEY;
    }
    const struct cluster_key *key = cluster_key_find(env->keys, identity.key_id);
    if (key == NULL) {
        (void)snprintf(why, sizeof(why),
                       "it has another cluster key (%08" PRIx32 ", ours %08" PRIx32 ")",
                       identity.key_id, env->keys->keys[0].id); /* fits */
        set_end(channel, CHANNEL_OTHER_KEY, why);
        return TLS_ALERT_UNKNOWN_KEY;
    }
    if (identity.server != env->self_id || identity.client == env->self_id) {
        (void)snprintf(why, sizeof(why),
                       "node %016" PRIx64 " means node %016" PRIx64 ", this is %016" PRIx64,
                       identity.client, identity.server, env->self_id); /* fits */
        set_end(channel, CHANNEL_OTHER_NODE, why);
        return TLS_ALERT_ACCESS_DENIED;
    }
    channel->peer_id = identity.client;
    cluster_key_pair(key, env->crypto, identity.client, identity.server, ret_psk->key);
    return 0;
}

static const struct tls_psk_ops psk_ops = {.offer = on_offer, .find = on_find};

int channel_env_init(struct channel_env *env, struct err_info *err)
{
    buf_init(&env->cipher, CIPHER_CAP);
    return tls_ctx_new_psk(&psk_ops, &env->tls, err);
}

void channel_env_deinit(struct channel_env *env)
{
    buf_deinit(&env->cipher);
    tls_ctx_unref(env->tls);
    env->tls = NULL;
}

/* ---- end ---- */

/* Tell the owner, once. May lead to anything but the channel's death: that comes from the loop. */
static void tell_end(struct channel *channel)
{
    if (!channel->told) {
        channel->told = true;
        channel->env->ops->on_end(channel->env->owner, channel, channel->end, channel->text);
    }
}

/* Takes the result of a write. After other errors than RC_FULL, on_stream_closed has the reason. */
static void check_overflow(struct channel *channel, int rc)
{
    if (rc == RC_FULL) {
        set_end(channel, CHANNEL_OVERFLOW, "the peer reads too slowly");
        channel->ended = true;
        stream_close(channel->io.stream, STREAM_LOCAL, NULL);
    }
}

/* Stop delivering; let last bytes (an alert, a close_notify) go out. */
static void wind_down(struct channel *channel)
{
    channel->ended = true;
    check_overflow(channel, tls_stream_end(&channel->io));
    stream_finish(channel->io.stream, LINGER_MS);
}

static void channel_fail(struct channel *channel, enum channel_end end, const char *text)
{
    if (channel->ended) {
        return;
    }
    set_end(channel, end, text);
    wind_down(channel);
    tell_end(channel);
}

/* The engine FAILED: whose fault, in words. */
static void engine_failed(struct channel *channel)
{
    const char *error = tls_engine_error(channel->io.engine);
    char why[TEXT_MAX];
    if (channel->open) {
        channel_fail(channel, CHANNEL_PROTOCOL, error);
        return;
    }
    if (channel->inbound) {
        channel_fail(channel, CHANNEL_HANDSHAKE, error); /* unless on_find knew better */
        return;
    }
    switch (tls_engine_peer_alert(channel->io.engine)) {
    case TLS_ALERT_UNKNOWN_KEY:
    case TLS_ALERT_DECRYPT_ERROR:
        (void)snprintf(why, sizeof(why),
                       "it refused: it has another cluster key than ours (%08" PRIx32 ")",
                       channel->env->keys->keys[0].id); /* fits */
        channel_fail(channel, CHANNEL_OTHER_KEY, why);
        return;
    case TLS_ALERT_ACCESS_DENIED:
        (void)snprintf(why, sizeof(why), "it refused: it is not node %016" PRIx64,
                       channel->peer_id); /* fits */
        channel_fail(channel, CHANNEL_OTHER_NODE, why);
        return;
    default:
        channel_fail(channel, CHANNEL_HANDSHAKE, error);
        return;
    }
}

/* ---- receiving ---- */

/* Deliver whole messages. False: the channel has ended. */
static bool deliver(struct channel *channel)
{
    const struct channel_env *env = channel->env;
    const uint8_t *msg = NULL;
    size_t len = 0;
    size_t at = 0;
    int rc = frame_next(&channel->plain, &at, &msg, &len);
    while (rc == RC_OK && !channel->ended) {
        rc = env->ops->on_msg(env->owner, channel, msg, len);
        if (rc != RC_OK) {
            channel_fail(channel, CHANNEL_PROTOCOL, "it sent a malformed message");
            return false;
        }
        rc = frame_next(&channel->plain, &at, &msg, &len);
    }
    if (rc == RC_PEER) {
        channel_fail(channel, CHANNEL_PROTOCOL, "it sent a frame of a length that is not allowed");
    }
    if (channel->ended) {
        return false;
    }
    buf_drop(&channel->plain, at);
    if (channel->plain.len == 0) {
        buf_deinit(&channel->plain); /* an idle channel holds no buffer */
    }
    return true;
}

static bool on_decrypted(void *owner)
{
    struct channel *channel = owner;
    if (!channel->open && tls_engine_state(channel->io.engine) != TLS_HANDSHAKE) {
        channel->open = true;
        channel->env->ops->on_open(channel->env->owner, channel);
    }
    return !channel->ended && deliver(channel);
}

static void on_data(void *owner, const uint8_t *bytes, size_t len)
{
    struct channel *channel = owner;
    if (channel->ended) {
        return;
    }
    struct tls_stream_result result =
        tls_stream_feed(&channel->io, bytes, len, &channel->plain, on_decrypted, channel);
    check_overflow(channel, result.write);
    if (result.tls == RC_PEER) {
        engine_failed(channel);
    } else if (result.tls == RC_CLOSED) {
        channel_fail(channel, CHANNEL_PEER_CLOSED, "closed by the peer");
    } else if (channel->open && !channel->ended) {
        /* The handshake's deadline stands, however slowly bytes trickle in. */
        stream_deadline(channel->io.stream, IDLE_MS);
    }
}

static void on_connected(void *owner)
{
    struct channel *channel = owner;
    if (channel->ended) {
        return;
    }
    struct tls_stream_result result = tls_stream_start(&channel->io);
    check_overflow(channel, result.write);
    if (result.tls != RC_OK) {
        engine_failed(channel);
    }
}

/* What a stream's end means for a channel that did not end by itself. */
static enum channel_end end_of(const struct channel *channel, enum stream_reason reason)
{
    switch (reason) {
    case STREAM_CONNECT:
        return CHANNEL_UNREACHABLE;
    case STREAM_REFUSED:
        return CHANNEL_REFUSED;
    case STREAM_DEADLINE:
        return channel->open || channel->inbound ? CHANNEL_DEADLINE : CHANNEL_UNREACHABLE;
    case STREAM_EOF:
    case STREAM_RESET:
        return CHANNEL_PEER_CLOSED;
    case STREAM_REASON_UNSET:
    case STREAM_LOCAL:
    case STREAM_FINISHED:
    case STREAM_SHUTDOWN:
    case STREAM_REASON_COUNT:
        break;
    }
    return CHANNEL_CLOSED;
}

static void on_stream_closed(void *owner, enum stream_reason reason, const char *text)
{
    struct channel *channel = owner;
    channel->ended = true;
    channel->io.stream = NULL;
    set_end(channel, end_of(channel, reason), text);
    tell_end(channel);
    channel->env->ops->on_gone(channel->env->owner, channel);
    tls_engine_free(channel->io.engine);
    buf_deinit(&channel->plain);
    mem_free(channel);
}

static const struct stream_ops stream_ops = {
    .on_open = on_connected,
    .on_data = on_data,
    .on_closed = on_stream_closed,
    .write_cap_bytes = WRITE_CAP,
};

/* ---- life ---- */

static struct channel *channel_new(struct channel_env *env, uint64_t no, enum tls_role role)
{
    struct channel *channel = mem_new(sizeof(*channel));
    channel->env = env;
    channel->no = no;
    channel->inbound = role == TLS_SERVER;
    channel->io.cipher = &env->cipher;
    buf_init(&channel->plain, PLAIN_CAP);
    /* The number of channels is bounded by the core and the listener: not sized by a peer. */
    ASSERT(tls_engine_new(env->tls, role, &env->cipher, channel, &channel->io.engine) == RC_OK);
    return channel;
}

struct channel *channel_connect(struct channel_env *env, uint64_t no, const struct addr *to,
                                uint64_t peer_id, uint32_t key_id)
{
    ASSERT(peer_id != 0);
    struct channel *channel = channel_new(env, no, TLS_CLIENT);
    channel->peer_id = peer_id;
    channel->key_id = key_id;
    channel->addr = *to;
    channel->io.stream = stream_connect(env->loop, to, &stream_ops, channel);
    stream_deadline(channel->io.stream, HANDSHAKE_MS);
    return channel;
}

struct channel *channel_accept(struct channel_env *env, uint64_t no, struct stream *stream)
{
    struct channel *channel = channel_new(env, no, TLS_SERVER);
    channel->io.stream = stream;
    stream_adopt(stream, &stream_ops, channel);
    stream_peer_addr(stream, &channel->addr);
    stream_deadline(stream, HANDSHAKE_MS);
    return channel;
}

void channel_send(struct channel *channel, const uint8_t *frame, size_t len)
{
    if (channel->ended) {
        return;
    }
    struct tls_stream_result result = tls_stream_write(&channel->io, frame, len);
    check_overflow(channel, result.write);
    if (result.tls != RC_OK) {
        set_end(channel, CHANNEL_PROTOCOL, "cannot be written to");
        channel->ended = true;
        stream_close(channel->io.stream, STREAM_LOCAL, NULL);
    }
}

void channel_close(struct channel *channel)
{
    channel->told = true;
    if (!channel->ended) {
        set_end(channel, CHANNEL_CLOSED, "closed");
        wind_down(channel);
    }
}

void channel_abort(struct channel *channel)
{
    channel->told = true;
    channel->ended = true;
    set_end(channel, CHANNEL_CLOSED, "closed");
    if (channel->io.stream != NULL) {
        stream_close(channel->io.stream, STREAM_SHUTDOWN, NULL);
    }
}

uint64_t channel_no(const struct channel *channel)
{
    return channel->no;
}

uint64_t channel_peer_id(const struct channel *channel)
{
    return channel->inbound && !channel->open ? 0 : channel->peer_id;
}

bool channel_is_inbound(const struct channel *channel)
{
    return channel->inbound;
}

bool channel_is_open(const struct channel *channel)
{
    return channel->open && !channel->ended;
}

bool channel_has_ended(const struct channel *channel)
{
    return channel->ended;
}

const struct addr *channel_addr(const struct channel *channel)
{
    return &channel->addr;
}
