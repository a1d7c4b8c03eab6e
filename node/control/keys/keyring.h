/*
 * The keys of the cluster on this node: where they lie, how they are changed, what follows them.
 *
 *   skeinctl key rotate    a row brings a NEW key to every node, over streams and sealed
 *   a node has read it     it is in its key file and opens; the node tells so (KeysFact)
 *   all that live have it  it is first in the file and seals
 *   all seal with it       after `keep` from its making the row of the old key says GONE
 *   a node has read that   the old key is out of its file
 *
 * No node leads: each does what rows and facts say, and one that was away catches up in the same
 * way, since the old key lets it in. Rows are written by the living member with the smallest id;
 * the next ones step in when it does not. A change by hand is the same without rows: files are
 * edited and read again at SIGHUP. keyring_rows.h says how what was sealed stays readable.
 * Thread: the control thread; files are written by one of the pool.
 */
#ifndef SKEIN_NODE_CONTROL_KEYS_KEYRING_H
#define SKEIN_NODE_CONTROL_KEYS_KEYRING_H

#include "gossip/core/row.h"
#include "node/tls/key_file.h"

#include <jansson.h>
#include <uv.h>

/*
 * Where a node has its keys: in cluster.keyFile, or beside its data while it may not write there.
 *
 * The name of the file beside the data tells which content of keyFile it stands in for. So keyFile
 * counts again as soon as somebody changes it, and managed configuration that writes the same
 * content over and over changes nothing. Thread: any; blocks on the disk.
 */

struct keyring_home {
    const char *key_file; /* cluster.keyFile */
    const char *data_dir;
};

/* As key_file_load; *ret_beside: they are not those of keyFile. */
MUST_CHECK int keyring_load(const struct keyring_home *home, struct key_ring *ret_ring,
                            bool *ret_beside, struct err_info *err);

/* RC_IO: neither can be written; err names both, and the keys are as they were. */
MUST_CHECK int keyring_save(const struct keyring_home *home, const struct key_ring *ring,
                            bool *ret_beside, struct err_info *err);

/* ---- the keyring ---- */

struct keyring;

/* All borrowed. */
struct keyring_parts {
    uv_loop_t *loop;
    struct gossip *core;
    struct row_seal *seal;
    void (*keys_changed)(void *ctx, const struct key_ring *ring);
    void (*reread)(void *ctx); /* a new key may open secret rows that were unreadable */
    void *ctx;
};

/* Read the keys; errors as key_file_load. *ret_ring: a copy, to be wiped. */
MUST_CHECK int keyring_new(const struct keyring_home *home, struct keyring **ret_keyring,
                           struct key_ring *ret_ring, struct err_info *err);
void keyring_free(struct keyring *keyring); /* wipes; after the loop has ended; NULL is accepted */

/* The core has all that is on disk: read its secret rows, which were left out until now. */
void keyring_loaded(struct keyring *keyring, const struct keyring_parts *parts);
bool keyring_is_loaded(const struct keyring *keyring);

/* Read the rows that came. Not from within the core's ops. */
void keyring_refresh(struct keyring *keyring);

/* Once per turn of the loop, not from within the core's ops. */
void keyring_turn(struct keyring *keyring, bool may_write);

/* Somebody may have changed the key file. */
void keyring_reload(struct keyring *keyring);

enum { KEYRING_IDS_TEXT_MAX = KEY_FILE_KEYS_MAX * 9 + 1 };

/* The IDs of the keys in use, in file order: 8 hexadecimal digits and a space for each. */
void keyring_format_ids(const struct keyring *keyring, char text[KEYRING_IDS_TEXT_MAX]);

struct oidc_keys;

/* The keys of auth.oidc's cookies, including those of cluster keys that were retired recently. */
void keyring_session_keys(const struct keyring *keyring, struct oidc_keys *ret_keys);

/* Which keys there are, who seals with them and who has them; nothing secret. A new reference.
 * ctx is the struct control. */
json_t *keyring_show(void *ctx);

/* Begin to change the key; the old one is accepted for keep_s. RC_CONFLICT: another change is under
 * way, or a node cannot take part; RC_AGAIN, RC_BUSY, RC_CLOCK as gossip_write. */
MUST_CHECK int keyring_rotate(struct keyring *keyring, uint32_t keep_s, uint64_t *ret_write,
                              struct err_info *err);

#endif
