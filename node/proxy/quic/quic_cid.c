/*
 * Encodes and decodes connection IDs, and derives their stateless reset tokens.
 */
#include "node/proxy/quic/quic_steer.h"

#include "node/base/byte_order.h"
#include "node/proxy/api/proxy.h"
#include "node/proxy/udp/datagram_keys.h"

enum {
    AT_GENERATION = 4,
    AT_WORKER = 7,
    AT_SERIAL = 8,
    AT_ZERO = 13,
    LONG_HEADER_AT_CID = 6, /* after the first byte, the version and the ID's length */
};

_Static_assert((int)QUIC_CID_BYTES == AES_BLOCK_BYTES &&
                   (int)QUIC_RESET_TOKEN_BYTES == AES_BLOCK_BYTES,
               "an ID and a token are one block each");

void quic_cid_encode(const struct datagram_key *key, const struct quic_issuer *issuer,
                     uint64_t serial, uint8_t ret_cid[QUIC_CID_BYTES])
{
    uint8_t plain[QUIC_CID_BYTES] = {0};
    put_be32(plain, issuer->tag);
    put_be(plain + AT_GENERATION, issuer->generation, AT_WORKER - AT_GENERATION);
    plain[AT_WORKER] = issuer->worker;
    put_be(plain + AT_SERIAL, serial, AT_ZERO - AT_SERIAL);
    aes_block_encrypt(key->connection_ids, plain, ret_cid);
}

struct datagram_key *quic_cid_decode(struct datagram_keys *keys, const uint8_t *cid, size_t len,
                                     struct quic_issuer *ret_issuer)
{
    for (size_t i = 0; len == QUIC_CID_BYTES && i < keys->count; i++) {
        uint8_t plain[QUIC_CID_BYTES];
        aes_block_decrypt(keys->items[i].connection_ids, cid, plain);
        if (get_be(plain + AT_ZERO, QUIC_CID_BYTES - AT_ZERO) == 0 &&
            plain[AT_WORKER] < PROXY_WORKERS_MAX) {
            *ret_issuer = (struct quic_issuer){
                .tag = get_be32(plain),
                .generation = (uint32_t)get_be(plain + AT_GENERATION, AT_WORKER - AT_GENERATION),
                .worker = plain[AT_WORKER],
            };
            return &keys->items[i];
        }
    }
    return NULL;
}

void quic_cid_reset_token(const struct datagram_key *key, const uint8_t cid[QUIC_CID_BYTES],
                          uint8_t ret_token[QUIC_RESET_TOKEN_BYTES])
{
    aes_block_encrypt(key->reset_tokens, cid, ret_token);
}

const uint8_t *quic_cid_find(const struct datagram *datagram)
{
    if (quic_has_short_header(datagram)) {
        return datagram->len > QUIC_CID_BYTES ? datagram->bytes + 1 : NULL;
    }
    bool has_cid = datagram->len >= LONG_HEADER_AT_CID + QUIC_CID_BYTES &&
                   datagram->bytes[LONG_HEADER_AT_CID - 1] == QUIC_CID_BYTES;
    return has_cid ? datagram->bytes + LONG_HEADER_AT_CID : NULL;
}
