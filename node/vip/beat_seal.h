/*
 * Datagrams between beat threads: who sent them, for whom, and that they are not repeated.
 *
 * head (44 bytes): "SV", version, type, key id, sender, start, counter, receiver, length; then the
 * body; then 16 bytes of HMAC-SHA256 over all of it, under a key derived from the cluster's key.
 * `start` is drawn at each start of a node and told in its facts, `counter` rises with each
 * datagram of one start. A WILL is made ahead and sent by the guard: its counter is 0, and what
 * protects it from being repeated is that it speaks of terms (claim.h). Thread: struct beat_keys is
 * immutable; a window belongs to its owner. Nothing secret is in them but the keys.
 */
#ifndef SKEIN_NODE_VIP_BEAT_SEAL_H
#define SKEIN_NODE_VIP_BEAT_SEAL_H

#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/base/replay.h"
#include "node/tls/crypto.h"
#include "node/tls/key_file.h"

enum {
    BEAT_HEAD_BYTES = 44,
    BEAT_TAG_BYTES = 16,
    BEAT_OVERHEAD = BEAT_HEAD_BYTES + BEAT_TAG_BYTES,
    BEAT_DATAGRAM_MAX = 1200,
};

struct beat_key {
    uint32_t id; /* names the key in heads; not secret */
    uint8_t secret[SHA256_BYTES];
};

struct beat_keys {
    size_t count; /* the first seals, all open */
    struct beat_key keys[KEY_FILE_KEYS_MAX];
};

/* The keys are copied, derived. */
struct beat_keys *beat_keys_new(const struct key_ring *ring);
struct beat_keys *beat_keys_copy(const struct beat_keys *keys);
void beat_keys_free(struct beat_keys *keys); /* wipes; NULL is accepted */

struct beat_head {
    uint8_t type; /* enum claim_type */
    uint64_t sender;
    uint64_t start;
    uint64_t counter; /* from 1; 0: a WILL */
    uint64_t receiver;
};

/* out: BEAT_OVERHEAD + len bytes, at most BEAT_DATAGRAM_MAX. Returns how many. */
size_t beat_seal_close(const struct beat_keys *keys, const struct beat_head *head,
                       const uint8_t *body, size_t len, uint8_t *out);

/*
 * The body is inside bytes. RC_INVALID: no such datagram. RC_AUTH: under no key of ours, or
 * altered. Sender, start, counter and receiver are for the caller to judge.
 */
MUST_CHECK int beat_seal_open(const struct beat_keys *keys, const uint8_t *bytes, size_t len,
                              struct beat_head *ret_head, const uint8_t **ret_body,
                              size_t *ret_len);

/* Counters of one start that were seen: the highest, and 64 below it. */
struct beat_window {
    uint64_t start;
    struct replay seen;
};

/* True, once for each counter of this start. Another start than before begins anew: the caller
 * checks that it is the one that its node tells. */
bool beat_window_accept(struct beat_window *window, uint64_t start, uint64_t counter);

#endif
