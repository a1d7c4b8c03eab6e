/*
 * The state of a keyring, for its files alone.
 */
#ifndef SKEIN_NODE_CONTROL_KEYS_KEYRING_INT_H
#define SKEIN_NODE_CONTROL_KEYS_KEYRING_INT_H

#include "gossip/core/gossip.h"
#include "gossip/net/cluster_key.h"
#include "node/control/cluster/clock_jump.h"
#include "node/control/keys/keyring.h"
#include "node/control/keys/keyring_rows.h"

#include <uv.h>

enum { KEYRING_PROBLEM_MAX = 400 };

struct keyring {
    struct keyring_parts parts; /* set once loaded */
    bool stopped;
    struct crypto *crypto;
    struct keyring_home home;
    struct key_ring ring; /* in use: the first seals, all open */
    uint32_t ids[KEY_FILE_KEYS_MAX];
    bool beside; /* keyring.h */

    struct key_row *rows; /* those that known keys open */
    size_t row_count;
    struct key_row *had; /* what opens the rows of each key that was in `ring`, as KEPT ones */
    size_t had_count;
    bool unsure; /* one of these changed: is all of it found by who has the first key alone? */
    bool loaded;
    bool stale;       /* rows came since */
    bool unpublished; /* the node's facts had no room for the list of keys */
    uint64_t looked_ms;
    struct clock_jump clock;
    uint32_t newest_id;      /* of the rotation in progress */
    uint64_t newest_seen_ms; /* monotonic: when this node first saw it */
    uint64_t due_ms;         /* when this node writes what is to be written; 0: nothing is */

    uv_work_t work;
    bool saving; /* the members of this paragraph belong to the job */
    struct key_ring next;
    bool next_beside;
    int save_rc;
    struct err_info save_err;

    struct err_info why; /* the last one failed; "": it did not */
    uint64_t failed_ms;
};

/* What a member says of its keys; count 0: nothing. */
struct keyring_said {
    uint32_t ids[KEY_FILE_KEYS_MAX];
    size_t count;
    bool beside;
    char problem[KEYRING_PROBLEM_MAX];
};
void keyring_hear(const struct gossip *core, uint64_t member, struct keyring_said *ret_said);

/* Write what is due, if it is for this node to do. */
void keyring_write(struct keyring *keyring, uint64_t now_ms);

/* RC_CONFLICT, RC_AGAIN with a text. */
MUST_CHECK int keyring_can_rotate(const struct keyring *keyring, struct err_info *err);

#endif
