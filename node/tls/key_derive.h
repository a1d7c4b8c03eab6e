/*
 * Derives a separate key for each purpose, with HKDF-SHA256. The gossip keys also depend on the
 * members' IDs (gossip/net/cluster_key.h). Call tls_host_check first. Thread: any.
 */
#ifndef SKEIN_NODE_TLS_KEY_DERIVE_H
#define SKEIN_NODE_TLS_KEY_DERIVE_H

#include "node/tls/key_file.h"

enum key_purpose {
    /* From a cluster key. */
    KEY_FOR_ROWS,
    KEY_FOR_STICKY_COOKIES,
    KEY_FOR_HOP,
    KEY_FOR_CRASH_REPORTS,
    KEY_FOR_HEARTBEATS,
    KEY_FOR_HEARTBEAT_KEY_ID,
    /* From a key for the hop. */
    KEY_FOR_DATAGRAM_HINT,
    KEY_FOR_NODE_ENVELOPES,
    KEY_FOR_PROCESS_ENVELOPES,
    KEY_FOR_QUIC_RETRY_TOKENS,
    KEY_FOR_QUIC_CONNECTION_IDS,
    KEY_FOR_QUIC_RESET_TOKENS,
    KEY_PURPOSES,
};

void key_derive(enum key_purpose purpose, const uint8_t key[KEY_BYTES], uint8_t *ret, size_t len);

/* Derives from each key of the ring, in its order. Wipe the result with key_ring_wipe. */
void key_ring_derive(enum key_purpose purpose, const struct key_ring *ring, struct key_ring *ret);

#endif
