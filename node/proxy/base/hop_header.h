/*
 * What a connection to another node's cluster port begins with: a PROXY header of version 2 whose
 * one TLV proves that it comes from a node of the cluster, for this address, now.
 *
 *   PROXY v2   TCP over IPv4 or IPv6 with the two ends of the client's connection, or UNSPEC
 *   TLV 0xe5   version 1, kind 1, hops 1, zero 1, time 8 (ms since 1970), nonce 8, proof 32
 *
 * For a TLS connection to a Listener, the zero is 0x80 and the id of the route table replaces the
 * nonce. Versions without Listeners reject such a header. A TCP connection has the key of its
 * TcpRoute there (tcp_port.h) if the destination does not identify the route; 0.2 rejects that.
 *
 * The zero has 0x40 if a TLS handshake between the nodes follows (hop_tls.h). Its pre-shared key is
 * an HMAC of the proof, which binds the TLS session to this header.
 *
 * Numbers are big-endian. The proof is HMAC-SHA256 with a key that is derived from the cluster's,
 * over a label, the address that is connected to, and the header up to the proof. Strict: exactly
 * this shape is taken, nothing else; and nothing of it counts before the proof is right.
 *
 * Pure; time is passed in. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_BASE_HOP_HEADER_H
#define SKEIN_NODE_PROXY_BASE_HOP_HEADER_H

#include "node/base/addr.h"
#include "node/base/errors.h"

enum {
    HOP_KEY_BYTES = 32,
    HOP_KEYS_MAX = 8,
    HOP_HEADER_MAX = 16 + 36 + 3 + 52,
    HOP_WINDOW_MS = 30000, /* how far the time may be from the recipient's; proxy_clocks.h */
};

/* What follows the header. */
enum hop_kind {
    HOP_NONE = 0,
    HOP_HTTP, /* requests of many clients, each with a note (hop_note.h); no ends in the header */
    HOP_TLS,  /* what a client of a TLS listener sends, untouched */
    HOP_TCP,  /* the same of the port of a TcpRoute: that of the destination */
    HOP_UDP,  /* only in counters: datagrams travel in envelopes */
};

/* Keys of the cluster, for this purpose. The first one proves, all are believed. */
struct hop_keys {
    size_t count;
    uint8_t keys[HOP_KEYS_MAX][HOP_KEY_BYTES];
};

struct hop_header {
    enum hop_kind kind;
    struct addr source;         /* the client; unset with HOP_HTTP */
    struct addr destination;    /* where it connected to; the same */
    uint64_t table;             /* of a Listener or a TcpRoute; 0: none */
    bool encrypted;             /* never with HOP_TLS */
    uint8_t psk[HOP_KEY_BYTES]; /* set by hop_header_read if encrypted */
};

/* What a header is bound to. */
struct hop_bond {
    const struct hop_keys *keys;
    const struct addr *to; /* the node's address, as it tells it to others */
    uint64_t wall_ms;
};

/* An address between nodes: 16 bytes, IPv4 as IPv6 writes it, and 2 of port. */
enum { HOP_ADDR_BYTES = 18 };
void hop_addr_put(uint8_t out[HOP_ADDR_BYTES], const struct addr *addr);
void hop_addr_take(const uint8_t bytes[HOP_ADDR_BYTES], struct addr *ret_addr);

/* Write a header; returns its length. nonce: never used before. Ends of two families are both
 * written as IPv6; with HOP_TLS and HOP_TCP both are set. */
size_t hop_header_write(uint8_t out[HOP_HEADER_MAX], const struct hop_header *header,
                        const struct hop_bond *bond, uint64_t nonce);

/* Derives the pre-shared key for a complete header that `key` proves. */
void hop_header_psk(const uint8_t key[HOP_KEY_BYTES], const uint8_t *header, size_t len,
                    uint8_t ret_psk[HOP_KEY_BYTES]);

/*
 * The header at the front of bytes; *ret_len is what it takes.
 * RC_AGAIN    a beginning of one: there must be more
 * RC_INVALID  no header of this shape, or more than one hop
 * RC_AUTH     the proof is wrong: no such key, another address, or changed
 * RC_TIMEOUT  too old, or too far ahead
 */
MUST_CHECK int hop_header_read(const uint8_t *bytes, size_t len, const struct hop_bond *bond,
                               struct hop_header *ret_header, size_t *ret_len);

#endif
