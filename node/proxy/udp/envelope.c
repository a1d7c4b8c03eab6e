/*
 * Seals and opens envelopes. Nothing in an envelope is interpreted before it is authenticated.
 */
#include "node/proxy/udp/envelope.h"

#include "node/base/byte_order.h"
#include "node/proxy/udp/datagram_keys.h"

#include <string.h>

enum {
    ENVELOPE_VERSION = 1,
    AT_HINT = 1,
    AT_NONCE = 2,
    CLEAR_BYTES = AT_NONCE + AEAD_NONCE_BYTES,
    AAD_BYTES = AT_NONCE + HOP_ADDR_BYTES,

    /* in the sealed part */
    AT_TIME = 1,
    TIME_BYTES = 6,
    AT_KEY = AT_TIME + TIME_BYTES,
    AT_PEER = AT_KEY + 8,
    AT_LOCAL = AT_PEER + HOP_ADDR_BYTES,
    AT_VIA = AT_LOCAL + HOP_ADDR_BYTES,
    AT_PAYLOAD = AT_VIA + HOP_ADDR_BYTES,
};

_Static_assert(CLEAR_BYTES + AT_PAYLOAD + AEAD_TAG_BYTES == ENVELOPE_OVERHEAD, "the layout");

static struct aead *cipher_of(const struct envelope_context *context,
                              const struct datagram_key *key)
{
    return context->to != NULL ? key->between_nodes : key->between_processes;
}

static struct aead_frame frame_of(const struct envelope_context *context, const uint8_t *clear,
                                  uint8_t aad[AAD_BYTES])
{
    static const struct addr unset;
    struct aead_frame frame = {.aad = aad, .aad_len = AAD_BYTES};
    memcpy(frame.nonce, clear + AT_NONCE, AEAD_NONCE_BYTES);
    memcpy(aad, clear, AT_NONCE);
    hop_addr_put(aad + AT_NONCE, context->to != NULL ? context->to : &unset);
    return frame;
}

void envelope_seal(const struct envelope_context *context, struct datagram_key *key,
                   const struct envelope *envelope, uint8_t *out)
{
    const struct datagram *datagram = &envelope->datagram;
    uint8_t *sealed = out + CLEAR_BYTES;
    out[0] = ENVELOPE_VERSION;
    out[AT_HINT] = key->hint;
    datagram_keys_next_nonce(context->keys, out + AT_NONCE);
    sealed[0] = (uint8_t)envelope->kind;
    put_be(sealed + AT_TIME, context->wall_ms, TIME_BYTES);
    put_be64(sealed + AT_KEY, envelope->key);
    hop_addr_put(sealed + AT_PEER, &datagram->path.peer);
    hop_addr_put(sealed + AT_LOCAL, &datagram->path.local);
    hop_addr_put(sealed + AT_VIA, &datagram->path.via);
    if (datagram->len != 0) {
        memcpy(sealed + AT_PAYLOAD, datagram->bytes, datagram->len);
    }
    uint8_t aad[AAD_BYTES];
    const struct aead_frame frame = frame_of(context, out, aad);
    aead_seal(cipher_of(context, key), &frame, sealed, AT_PAYLOAD + datagram->len, sealed);
}

static bool decrypt_envelope(const struct envelope_context *context, const uint8_t *bytes,
                             size_t len, uint8_t *out)
{
    uint8_t aad[AAD_BYTES];
    const struct aead_frame frame = frame_of(context, bytes, aad);
    for (size_t i = 0; i < context->keys->current_count; i++) {
        const struct datagram_key *key = &context->keys->items[i];
        if (key->hint == bytes[AT_HINT] &&
            aead_open(cipher_of(context, key), &frame, bytes + CLEAR_BYTES, len - CLEAR_BYTES,
                      out) == RC_OK) {
            return true;
        }
    }
    return false;
}

/* Port 0 stands for an unset address. */
static struct addr read_addr(const uint8_t bytes[HOP_ADDR_BYTES])
{
    struct addr addr;
    hop_addr_take(bytes, &addr);
    return addr_port(&addr) != 0 ? addr : (struct addr){0};
}

static bool has_valid_path(const struct envelope_context *context, const struct envelope *envelope)
{
    const struct datagram_path *path = &envelope->datagram.path;
    if (context->to != NULL && path->via.sa.sa_family == AF_UNSPEC) {
        return false;
    }
    return envelope->kind == ENVELOPE_PING || envelope->kind == ENVELOPE_PONG ||
           (path->peer.sa.sa_family != AF_UNSPEC &&
            path->peer.sa.sa_family == path->local.sa.sa_family);
}

int envelope_open(const struct envelope_context *context, const uint8_t *bytes, size_t len,
                  uint8_t *scratch, struct envelope *ret_envelope)
{
    if (len < ENVELOPE_OVERHEAD || len > ENVELOPE_BYTES_MAX || bytes[0] != ENVELOPE_VERSION) {
        return RC_INVALID;
    }
    if (!decrypt_envelope(context, bytes, len, scratch)) {
        return RC_AUTH;
    }
    uint64_t sent_ms = get_be(scratch + AT_TIME, TIME_BYTES);
    if (MAX(sent_ms, context->wall_ms) - MIN(sent_ms, context->wall_ms) > HOP_WINDOW_MS) {
        return RC_TIMEOUT;
    }
    if (scratch[0] < ENVELOPE_PING || scratch[0] > ENVELOPE_UDP_RESPONSE) {
        return RC_INVALID;
    }
    *ret_envelope = (struct envelope){
        .kind = (enum envelope_kind)scratch[0],
        .key = get_be64(scratch + AT_KEY),
        .datagram = {.path = {.peer = read_addr(scratch + AT_PEER),
                              .local = read_addr(scratch + AT_LOCAL),
                              .via = read_addr(scratch + AT_VIA)},
                     .bytes = scratch + AT_PAYLOAD,
                     .len = len - ENVELOPE_OVERHEAD},
    };
    return has_valid_path(context, ret_envelope) ? RC_OK : RC_INVALID;
}
