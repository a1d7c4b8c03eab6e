/*
 * The format of the connection IDs that nodes issue. An ID is one AES block, so an observer cannot
 * link two IDs of a connection:
 *
 *   node tag 4, generation 3, worker 1, serial 5, zero 3
 *
 * Pure. Thread: that of the keys.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_CID_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_CID_H

#include "node/proxy/quic/quic_steer.h"

struct datagram_key;
struct datagram_keys;

/* The worker that issued an ID. */
struct quic_issuer {
    uint32_t tag;
    uint32_t generation; /* 24 bits */
    uint8_t worker;
};

/* Uses the low 40 bits of `serial`. */
void quic_cid_encode(const struct datagram_key *key, const struct quic_issuer *issuer,
                     uint64_t serial, uint8_t ret_cid[QUIC_CID_BYTES]);

/* Returns the current or retired key that issued the ID, or NULL. */
struct datagram_key *quic_cid_decode(struct datagram_keys *keys, const uint8_t *cid, size_t len,
                                     struct quic_issuer *ret_issuer);

void quic_cid_reset_token(const struct datagram_key *key, const uint8_t cid[QUIC_CID_BYTES],
                          uint8_t ret_token[QUIC_RESET_TOKEN_BYTES]);

static inline bool quic_has_short_header(const struct datagram *datagram)
{
    return datagram->len != 0 && (datagram->bytes[0] & 0x80) == 0;
}

/* Finds the destination ID in the version-independent header (RFC 8999). Returns NULL unless it has
 * QUIC_CID_BYTES. */
const uint8_t *quic_cid_find(const struct datagram *datagram);

#endif
