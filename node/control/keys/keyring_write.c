/*
 * What a node writes of the cluster's keys: a new one, what opens the rows of former ones, and that
 * one is accepted no more.
 */
#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/keys/keyring_int.h"

#include <inttypes.h>
#include <string.h>

enum {
    WRITE_AGAIN_MS = 2000,
    STEP_IN_MS = 5000, /* for each living member with a smaller id, who should write first */
    RANKS_MAX = 12,    /* so that no node of a large cluster waits longer than a minute */
};

/* One change-set. */
struct batch {
    struct gossip_change changes[KEY_FILE_KEYS_MAX + 1];
    char ids[KEY_FILE_KEYS_MAX + 1][KEYS_ID_LEN + 1];
    uint8_t values[KEY_FILE_KEYS_MAX + 1][KEYS_VALUE_BYTES];
    size_t count;
};

static void batch_put(struct keyring *keyring, struct batch *batch, const struct key_row *row)
{
    size_t at = batch->count++;
    key_row_id(row->id, batch->ids[at]);
    key_row_close(keyring->parts.seal, row, batch->values[at]);
    batch->changes[at] = (struct gossip_change){.kind = KEYS_ROW_KIND,
                                                .flags = ROW_SECRET,
                                                .id = batch->ids[at],
                                                .id_len = KEYS_ID_LEN,
                                                .value = batch->values[at],
                                                .value_len = KEYS_VALUE_BYTES};
}

static void batch_drop(struct batch *batch, uint32_t id)
{
    size_t at = batch->count++;
    key_row_id(id, batch->ids[at]);
    batch->changes[at] = (struct gossip_change){
        .kind = KEYS_ROW_KIND, .flags = ROW_TOMBSTONE, .id = batch->ids[at], .id_len = KEYS_ID_LEN};
}

/* A row for what would be lost to who has the first key alone. */
static void put_lacking(struct keyring *keyring, struct batch *batch)
{
    struct key_row first;
    size_t count = 0;
    struct key_row *all = mem_array(keyring->had_count + keyring->row_count, sizeof(*all));
    keyring_leave(keyring, 0, &first);
    for (size_t i = 0; i < keyring->had_count; i++) {
        if (key_row_find(keyring->rows, keyring->row_count, keyring->had[i].id) == NULL) {
            all[count++] = keyring->had[i];
        }
    }
    for (size_t i = 0; i < keyring->row_count; i++) {
        all[count++] = keyring->rows[i];
    }
    const struct key_row *lacking = key_row_lacking(all, count, first.opens);
    if (lacking != NULL) {
        struct key_row row = *lacking;
        key_row_secret(lacking, row.secret);
        row.state = lacking->state == KEY_GONE ? KEY_GONE : KEY_KEPT;
        batch_put(keyring, batch, &row);
        crypto_wipe(&row, sizeof(row));
    }
    keyring->unsure = lacking != NULL;
    crypto_wipe(all, count * sizeof(*all));
    crypto_wipe(&first, sizeof(first));
    mem_free(all);
}

/* Some member says that it has this key. */
static bool is_accepted(const struct gossip *core, uint32_t id)
{
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        struct keyring_said said;
        keyring_hear(core, gossip_member_at(core, i)->id, &said);
        if (keyring_place(&said, id) < said.count) {
            return true;
        }
    }
    return false;
}

/* A jump of the wall clock neither shortens the grace period of the old key nor extends it. */
static bool is_grace_over(struct keyring *keyring, const struct key_row *newest)
{
    uint64_t now_ms = time_mono_ms();
    uint64_t wall_ms = time_wall_ms();
    uint64_t keep_ms = (uint64_t)newest->keep_s * 1000;
    if (keyring->newest_id != newest->id) {
        keyring->newest_id = newest->id;
        keyring->newest_seen_ms = now_ms;
    }
    wall_ms -= clock_jump_ms(&keyring->clock, wall_ms, now_ms);
    return wall_ms >= hlc_wall_ms(newest->hlc) + keep_ms ||
           now_ms >= keyring->newest_seen_ms + keep_ms;
}

/* The end of a change: all that the newest key replaced is accepted no more, and neither is one
 * that was made at the same moment. Each has a row by now (put_lacking). */
static void put_removal(struct keyring *keyring, struct batch *batch)
{
    const struct gossip *core = keyring->parts.core;
    const struct key_row *newest = key_row_newest(keyring->rows, keyring->row_count);
    if (newest == NULL || newest->id != keyring->ids[0] || !is_grace_over(keyring, newest) ||
        !keyring_all_have(keyring, newest->id, true)) {
        return;
    }
    for (size_t i = 0; i < keyring->row_count && batch->count < KEY_FILE_KEYS_MAX; i++) {
        struct key_row row = keyring->rows[i];
        bool is_left = row.state == KEY_NEW || (row.state == KEY_KEPT && is_accepted(core, row.id));
        if (row.id != newest->id && is_left) {
            key_row_secret(&keyring->rows[i], row.secret);
            row.state = KEY_GONE;
            batch_put(keyring, batch, &row);
        }
        crypto_wipe(&row, sizeof(row));
    }
    batch_drop(batch, newest->id);
}

static int batch_write(struct keyring *keyring, const struct batch *batch, uint64_t *ret_write,
                       struct err_info *err)
{
    return gossip_write(keyring->parts.core, batch->changes, batch->count, gossip_net_now(),
                        ret_write, err);
}

void keyring_write(struct keyring *keyring, uint64_t now_ms)
{
    const struct gossip *core = keyring->parts.core;
    struct err_info err = {0};
    struct batch batch = {.count = 0};
    uint64_t write;
    if (keyring->unsure) {
        put_lacking(keyring, &batch);
    }
    if (batch.count == 0) {
        put_removal(keyring, &batch);
    }
    if (batch.count == 0) {
        keyring->due_ms = 0;
        return;
    }
    if (keyring->due_ms == 0) {
        keyring->due_ms = now_ms + MIN(member_rank_of_self(core), (size_t)RANKS_MAX) * STEP_IN_MS;
    }
    if (now_ms < keyring->due_ms || !gossip_writable(core)) {
        return;
    }
    keyring->due_ms = now_ms + WRITE_AGAIN_MS;
    int rc = batch_write(keyring, &batch, &write, &err);
    if (rc != RC_OK && rc != RC_BUSY) {
        log_warn("cannot store the state of the cluster keys", "reason=\"%s\"",
                 err.text[0] != '\0' ? err.text : rc_text(rc));
    }
}

int keyring_rotate(struct keyring *keyring, uint32_t keep_s, uint64_t *ret_write,
                   struct err_info *err)
{
    int rc = keyring_can_rotate(keyring, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct key_ring fresh = {.count = 1};
    struct cluster_keys keys;
    struct batch batch = {.count = 0};
    key_generate(fresh.keys[0]);
    cluster_keys_init(&keys, keyring->crypto, &fresh);
    struct key_row row = {.id = keys.keys[0].id, .state = KEY_NEW, .keep_s = keep_s};
    memcpy(row.secret, fresh.keys[0], KEY_BYTES);
    batch_put(keyring, &batch, &row);
    rc = batch_write(keyring, &batch, ret_write, err);
    if (rc == RC_OK) {
        log_info("cluster key generated", "key=%08" PRIx32 " old=%08" PRIx32 " keep_s=%" PRIu32,
                 row.id, keyring->ids[0], keep_s);
    }
    cluster_keys_wipe(&keys);
    key_ring_wipe(&fresh);
    crypto_wipe(&row, sizeof(row));
    return rc;
}
