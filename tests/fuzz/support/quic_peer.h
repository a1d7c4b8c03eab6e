/*
 * A QUIC client for the node in live_node.h that encrypts whatever frames it is given. It has one
 * connection at a time, uses only X25519 and AES-128-GCM, and never retransmits.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_QUIC_PEER_H
#define SKEIN_TESTS_FUZZ_SUPPORT_QUIC_PEER_H

#include "tests/fuzz/support/traffic.h"

enum quic_level { LEVEL_INITIAL = 0, LEVEL_HANDSHAKE, LEVEL_APPLICATION, LEVEL_COUNT };

enum { QUIC_PEER_FRAMES_MAX = 1300, QUIC_PEER_TOKEN_MAX = 100, QUIC_PEER_PADDED = 1200 };

/* Starts a node that serves the host "a" over HTTP/3, and checks that a request succeeds. */
void quic_peer_start_node(void);

/* Begins a connection and sends nothing. The source connection ID is always "fuzzpeer". */
void quic_peer_open(const uint8_t *token, size_t token_len);
/* Begins a connection and completes the handshake. */
void quic_peer_connect(void);
void quic_peer_close(void);

/* Sends one packet, if the level has keys. Bytes beyond QUIC_PEER_FRAMES_MAX are dropped. */
void quic_peer_send(enum quic_level level, const void *frames, size_t len);
/* Sends the next bytes of a stream whose ID is below 32. */
void quic_peer_write(uint8_t stream, const void *bytes, size_t len, bool fin);
void quic_peer_reset(uint8_t stream);
/* Acknowledges every packet up to the last one that has arrived. */
void quic_peer_acknowledge(enum quic_level level);
void quic_peer_send_datagram(const void *bytes, size_t len);
/* Switches between two local addresses. */
void quic_peer_move(void);

/* Waits until the node has reacted, and reads what it has sent. */
void quic_peer_settle(void);
/* Asserts that a request on a new stream gets its response. */
void quic_peer_check_request(uint8_t stream);

/* Appends the connection ID that the node has chosen. */
void quic_peer_put_id(struct buf *out);
/* Asserts that each address has received at most three times what it has sent, unless it has sent
 * a packet with the keys of the handshake. */
void quic_peer_check_amplification(void);

#endif
