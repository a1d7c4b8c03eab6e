/*
 * Connection IDs, and the way of a QUIC datagram to the worker that has its connection.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_STEER_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_STEER_H

#include "node/proxy/quic/quic.h"
#include "node/proxy/udp/envelope.h"

enum {
    QUIC_CID_BYTES = 16,
    QUIC_CID_MAX = 20, /* of an ID that a client chooses */
    QUIC_RESET_TOKEN_BYTES = 16,
    QUIC_RETRY_TOKEN_MAX = 96,
    QUIC_DATAGRAM_MAX = 1452,
    QUIC_RELAYED_DATAGRAM_MAX = 1353, /* in its envelope it is as large as QUIC_DATAGRAM_MAX */
};

/* Makes a connection ID that names this node, process and worker, and its stateless reset token. */
MUST_CHECK bool quic_cid_issue(struct worker *worker, uint8_t ret_cid[QUIC_CID_BYTES],
                               uint8_t ret_token[QUIC_RESET_TOKEN_BYTES]);

/*
 * For a datagram whose connection ID this worker does not have. If a node of the cluster issued the
 * ID, this passes the datagram on, responds with a stateless reset or drops it, and returns true.
 * Otherwise it returns false, and an Initial packet may open a connection.
 */
bool quic_steer(struct worker *worker, const struct quic_datagram *in, const uint8_t *cid,
                size_t cid_len);

/* Sends a datagram that opens a connection to an owner of its host, given by its hop address. */
void quic_relay(struct worker *worker, const struct addr *owner, const struct quic_datagram *in);

/* Sends datagrams of `segment` bytes each (the last may be shorter) to path->peer, from path->local
 * or through path->via. What cannot be sent now is dropped. `len` is at most 65,340. */
void quic_send(struct worker *worker, const struct datagram_path *path, const uint8_t *bytes,
               size_t len, size_t segment);

/* What a Retry token proves. */
struct quic_retry {
    uint8_t original_cid[QUIC_CID_MAX];
    size_t original_cid_len;
};

/* Makes a token that every node accepts for ten seconds from this peer with this connection ID.
 * Returns its length, or 0. */
size_t quic_retry_seal(struct worker *worker, const struct addr *peer, const uint8_t *cid,
                       size_t cid_len, const struct quic_retry *retry,
                       uint8_t ret_token[QUIC_RETRY_TOKEN_MAX]);
/* RC_NOT_FOUND: this is no Retry token of Skein. RC_AUTH: it is forged, old, or another peer's. */
MUST_CHECK int quic_retry_open(struct worker *worker, const struct addr *peer, const uint8_t *cid,
                               size_t cid_len, const uint8_t *token, size_t token_len,
                               struct quic_retry *ret_retry);

/*
 * The format of the connection IDs that nodes issue. An ID is one AES block, so an observer cannot
 * link two IDs of a connection:
 *
 *   node tag 4, generation 3, worker 1, serial 5, zero 3
 *
 * Pure. Thread: that of the keys.
 */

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

/*
 * Passes QUIC datagrams between the processes of a node during and after an upgrade.
 *
 * A worker that has issued connection IDs listens on an abstract Unix socket that is named after
 * its struct quic_issuer. Any process can therefore reach it without a handoff, and a refused
 * connect proves that it has exited. Any local user can connect too, so datagrams are sealed.
 */

struct quic_links;

/* Envelopes from other processes go to `on_envelope`. */
struct quic_links *quic_links_new(struct worker *worker,
                                  void (*on_envelope)(struct worker *worker,
                                                      const struct envelope *envelope));
/* Closes all sockets. Call it while the worker's poller exists. Accepts NULL. */
void quic_links_free(struct quic_links *links);

/* Starts to listen under this name, unless it does already. Returns false and logs on failure. */
bool quic_links_listen(struct quic_links *links, const struct quic_issuer *self);

/*
 * `key` is the one that issued the connection ID: the other process may know no newer one.
 * Returns RC_NOT_FOUND if that worker no longer exists, RC_TOO_BIG, or RC_FULL if it cannot take
 * the datagram now.
 */
MUST_CHECK int quic_links_send(struct quic_links *links, const struct quic_issuer *to,
                               struct datagram_key *key, const struct envelope *envelope);

#endif
