/*
 * What the cluster's rows say of its keys, and what follows from it.
 *
 * A row for each key that is told of; its id is the key's, in hex, its value sealed (row_seal.h):
 * version (1) | state (1) | keep (4, seconds) | secret (32), in network byte order.
 *
 *   NEW    a cluster key that every node is to take: the secret is the key itself. It seals once
 *          all have it, and for `keep` from its making on the one before it is accepted too.
 *   KEPT   the secret is what rows were sealed with under a key: it opens those rows and nothing
 *          else, so they stay readable when the key has gone.
 *   GONE   the same, and the key is not accepted any more.
 *
 * Each of these is sealed with what another key gives, so they form chains; lacking_row says when
 * the one that seals now does not lead to all of them. Rows of objects are never sealed again: a
 * new version that nobody asked for could win over one that somebody made meanwhile. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_KEYS_KEYRING_ROWS_H
#define SKEIN_NODE_CONTROL_KEYS_KEYRING_ROWS_H

#include "gossip/core/row.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/module/row_kinds.h"

enum {
    KEYS_ID_LEN = 8,
    KEYS_FORM_BYTES = 1 + 1 + 4 + KEY_BYTES,
    KEYS_VALUE_BYTES = KEYS_FORM_BYTES + SEAL_OVERHEAD,
    KEYS_ROWS_MAX = SEAL_KEYS_MAX,
};

/* On disk and on the wire. */
enum key_state {
    KEY_UNSET = 0,
    KEY_NEW = 1,
    KEY_KEPT = 2,
    KEY_GONE = 3,
};

struct key_row {
    uint32_t id; /* as logs show it (gossip/net/cluster_key.h) */
    enum key_state state;
    uint32_t keep_s;
    uint64_t hlc;
    uint8_t secret[KEY_BYTES];
    uint8_t opens[SEAL_ID_BYTES];     /* what it lets open */
    uint8_t sealed_by[SEAL_ID_BYTES]; /* what opens it */
};

void key_row_id(uint32_t id, char ret_id[KEYS_ID_LEN + 1]);

/* Seal with the first of seal's keys. Only id, state, keep_s and secret of row count. */
void key_row_close(struct row_seal *seal, const struct key_row *row,
                   uint8_t ret_value[KEYS_VALUE_BYTES]);

/* RC_AUTH: nothing known opens it yet. RC_CORRUPT: not of this form. */
MUST_CHECK int key_row_open(struct row_seal *seal, const struct row *row, struct key_row *ret_row,
                            struct err_info *err);

/* What rows are sealed with under the key of this row. */
void key_row_secret(const struct key_row *row, uint8_t ret_secret[AEAD_KEY_BYTES]);

/* NULL: there is none. */
const struct key_row *key_row_find(const struct key_row *rows, size_t count, uint32_t id);

/* The youngest NEW one; NULL: no key is being changed. */
const struct key_row *key_row_newest(const struct key_row *rows, size_t count);

/* The first row whose secret nobody would find who starts with the key `first` alone; NULL: all are
 * found. */
const struct key_row *key_row_lacking(const struct key_row *rows, size_t count,
                                      const uint8_t first[SEAL_ID_BYTES]);

/*
 * The ids that a node should have, best first, after what rows say: without those that are GONE
 * (unless nothing else is left), with the newest one, which comes first once all_have it. Returns
 * how many; at most KEY_FILE_KEYS_MAX, count of them at least 1.
 */
size_t key_order(const uint32_t *ring, size_t count, const struct key_row *rows, size_t row_count,
                 bool all_have, uint32_t ret_ring[KEY_FILE_KEYS_MAX]);

#endif
