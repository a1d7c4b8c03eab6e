/*
 * Connection IDs, and the way of a QUIC datagram to the worker that has its connection.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_STEER_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_STEER_H

#include "node/proxy/quic/quic.h"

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

#endif
