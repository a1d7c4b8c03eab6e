/*
 * Keys of the cluster between files, rows, facts and all that seals; see the header.
 */
#include "node/control/keys/keyring.h"

#include "gossip/net/gossip_net.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/keys/keyring_int.h"
#include "node/control/module/module.h"
#include "node/tls/tls_err.h"
#include "proto/facts.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    LOOK_MS = 100,
    SAVE_AGAIN_MS = 5000,
};

/* ---- rows ---- */

struct gathered {
    const struct row *rows[KEYS_ROWS_MAX];
    size_t count;
};

static bool gather(void *arg, const struct row *row)
{
    struct gathered *gathered = arg;
    if (row->kind == KEYS_ROW_KIND && row_is_live(row)) {
        gathered->rows[gathered->count++] = row;
    }
    return gathered->count < KEYS_ROWS_MAX;
}

/* Open what known keys open, and what is opened by that. True: something new can be opened now. */
static bool open_rows(struct keyring *keyring, struct gathered *gathered)
{
    struct row_seal *seal = keyring->parts.seal;
    bool learnt = false;
    for (bool more = true; more;) {
        more = false;
        for (size_t i = 0; i < gathered->count; i++) {
            struct key_row *key = &keyring->rows[keyring->row_count];
            uint8_t secret[AEAD_KEY_BYTES];
            if (gathered->rows[i] == NULL ||
                key_row_open(seal, gathered->rows[i], key, NULL) != RC_OK) {
                continue; /* maybe with a key that comes later */
            }
            gathered->rows[i] = NULL;
            keyring->row_count++;
            key_row_secret(key, secret);
            more = true;
            learnt = row_seal_add(seal, secret) || learnt;
            crypto_wipe(secret, sizeof(secret));
        }
    }
    return learnt;
}

static void forget_rows(struct key_row **rows, size_t *count)
{
    secret_free(*rows, *count * sizeof(**rows));
    *rows = NULL;
    *count = 0;
}

/* Returns as open_rows. */
static bool read_rows(struct keyring *keyring)
{
    struct gathered gathered = {.count = 0};
    keyring->stale = false;
    keyring->unsure = true;
    forget_rows(&keyring->rows, &keyring->row_count);
    gossip_each_resident_row(keyring->parts.core, gather, &gathered);
    keyring->rows = mem_array(gathered.count + 1, sizeof(*keyring->rows));
    return open_rows(keyring, &gathered);
}

static void keyring_applied(void *self, const struct row *row UNUSED, const struct row *old UNUSED)
{
    struct keyring *keyring = self;
    keyring->stale = true;
}

/* ---- what members say ---- */

void keyring_hear(const struct gossip *core, uint64_t member, struct keyring_said *ret_said)
{
    *ret_said = (struct keyring_said){0};
    Skein__Facts__KeysFact *fact =
        fact_unpack(core, member, FACT_KEYS, "", 0, &skein__facts__keys_fact__descriptor);
    if (fact == NULL) {
        return;
    }
    ret_said->count = MIN(fact->n_keys, (size_t)KEY_FILE_KEYS_MAX);
    for (size_t i = 0; i < ret_said->count; i++) {
        ret_said->ids[i] = fact->keys[i];
    }
    ret_said->beside = fact->beside;
    (void)snprintf(ret_said->problem, sizeof(ret_said->problem), "%s",
                   fact->problem != NULL ? fact->problem : ""); /* cut text is text */
    skein__facts__keys_fact__free_unpacked(fact, NULL);
}

/* The next member that may be alive, from *at on (0: the first), and what it says; NULL: none. */
static const struct gossip_member *keyring_next(const struct gossip *core, size_t *at,
                                                struct keyring_said *ret_said)
{
    while (*at < gossip_member_count(core)) {
        const struct gossip_member *member = gossip_member_at(core, (*at)++);
        if (member->state <= MEMBER_SUSPECT) {
            keyring_hear(core, member->id, ret_said);
            return member;
        }
    }
    return NULL;
}

/* Where this key stands among them; said->count: it is not there. */
static size_t keyring_place(const struct keyring_said *said, uint32_t id)
{
    size_t place = 0;
    while (place < said->count && said->ids[place] != id) {
        place++;
    }
    return place;
}

static void publish(struct keyring *keyring)
{
    Skein__Facts__KeysFact fact = SKEIN__FACTS__KEYS_FACT__INIT;
    char problem[KEYRING_PROBLEM_MAX];
    uint8_t value[FACT_VALUE_MAX];
    (void)snprintf(problem, sizeof(problem), "%s", keyring->why.text); /* cut text is text */
    fact.n_keys = keyring->ring.count;
    fact.keys = keyring->ids;
    fact.has_beside = true;
    fact.beside = keyring->beside;
    fact.problem = problem[0] != '\0' ? problem : NULL;
    size_t len = skein__facts__keys_fact__pack(&fact, value); /* fits by KEYRING_PROBLEM_MAX */
    int rc = gossip_fact_set(keyring->parts.core, FACT_KEYS, "", 0, value, len, gossip_net_now());
    if (rc != RC_OK && !keyring->unpublished) {
        log_warn("cannot report the cluster keys to other nodes, so a rotation has to wait",
                 "reason=\"%s\"", "this node reports too many health check results");
    }
    keyring->unpublished = rc != RC_OK;
}

/* Every member that may be alive has this key; sealing: as its first one. */
static bool keyring_all_have(const struct keyring *keyring, uint32_t id, bool sealing)
{
    const struct gossip *core = keyring->parts.core;
    struct keyring_said said;
    for (size_t next = 0; keyring_next(core, &next, &said) != NULL;) {
        size_t place = keyring_place(&said, id);
        if (place == said.count || (sealing && place != 0)) {
            return false;
        }
    }
    return true;
}

/* ---- the keys in use ---- */

/* What is to stay of a key of the ring, that which opens its rows: a KEPT one. */
static void keyring_leave(const struct keyring *keyring, size_t idx, struct key_row *ret_row)
{
    *ret_row = (struct key_row){.id = keyring->ids[idx], .state = KEY_KEPT};
    key_derive(KEY_FOR_ROWS, keyring->ring.keys[idx], ret_row->secret, AEAD_KEY_BYTES);
    row_seal_id(ret_row->secret, ret_row->opens);
}

static void take_ring(struct keyring *keyring, const struct key_ring *ring)
{
    struct cluster_keys keys;
    keyring->ring = *ring;
    cluster_keys_init(&keys, keyring->crypto, ring);
    for (size_t i = 0; i < keys.count; i++) {
        keyring->ids[i] = keys.keys[i].id;
    }
    cluster_keys_wipe(&keys);
}

static void remember_ring(struct keyring *keyring)
{
    keyring->unsure = true;
    for (size_t i = 0; i < keyring->ring.count; i++) {
        if (keyring->had_count < KEYS_ROWS_MAX &&
            key_row_find(keyring->had, keyring->had_count, keyring->ids[i]) == NULL) {
            keyring->had = mem_grow(keyring->had, keyring->had_count + 1, sizeof(*keyring->had));
            keyring_leave(keyring, i, &keyring->had[keyring->had_count++]);
        }
    }
}

/* Everything that seals or proves goes on with these. */
static void use_ring(struct keyring *keyring, const struct key_ring *ring)
{
    take_ring(keyring, ring);
    remember_ring(keyring);
    row_seal_use(keyring->parts.seal, ring);
    keyring->parts.keys_changed(keyring->parts.ctx, ring);
    log_info("cluster keys changed", "seals=%08" PRIx32 " accepted=%zu", keyring->ids[0],
             ring->count);
}

static void on_save(uv_work_t *work)
{
    struct keyring *keyring = CONTAINER_OF(work, struct keyring, work);
    keyring->save_rc =
        keyring_save(&keyring->home, &keyring->next, &keyring->next_beside, &keyring->save_err);
    tls_err_leave_thread(); /* the pool's threads end when OpenSSL has gone */
}

static void on_saved(uv_work_t *work, int status)
{
    struct keyring *keyring = CONTAINER_OF(work, struct keyring, work);
    (void)status; /* never cancelled */
    keyring->saving = false;
    if (!keyring->stopped) {
        keyring->why = keyring->save_err;
        if (keyring->save_rc == RC_OK) {
            keyring->beside = keyring->next_beside;
            use_ring(keyring, &keyring->next);
        } else {
            keyring->failed_ms = time_mono_ms();
            log_error("cannot save a cluster key, so the rotation is paused", "reason=\"%s\"",
                      keyring->why.text);
        }
        publish(keyring);
    }
    key_ring_wipe(&keyring->next);
}

/* The keys of these ids, which are in the ring or in a NEW row. */
static void fill_ring(const struct keyring *keyring, const uint32_t *ids, size_t count,
                      struct key_ring *ret_ring)
{
    *ret_ring = (struct key_ring){.count = count};
    for (size_t i = 0; i < count; i++) {
        const struct key_row *row = key_row_find(keyring->rows, keyring->row_count, ids[i]);
        const uint8_t *key = row != NULL ? row->secret : NULL;
        for (size_t k = 0; k < keyring->ring.count; k++) {
            key = keyring->ids[k] == ids[i] ? keyring->ring.keys[k] : key;
        }
        ASSERT(key != NULL);
        memcpy(ret_ring->keys[i], key, KEY_BYTES);
    }
}

/* True: the files are being written. */
static bool follow_rows(struct keyring *keyring, uint64_t now_ms)
{
    uint32_t ids[KEY_FILE_KEYS_MAX];
    const struct key_row *newest = key_row_newest(keyring->rows, keyring->row_count);
    bool ready = newest != NULL && newest->id != keyring->ids[0] &&
                 keyring_all_have(keyring, newest->id, false);
    size_t count =
        key_order(keyring->ids, keyring->ring.count, keyring->rows, keyring->row_count, ready, ids);
    bool same =
        count == keyring->ring.count && memcmp(ids, keyring->ids, count * sizeof(*ids)) == 0;
    if (same || (keyring->failed_ms != 0 && now_ms - keyring->failed_ms < SAVE_AGAIN_MS)) {
        return false;
    }
    fill_ring(keyring, ids, count, &keyring->next);
    keyring->saving = true;
    keyring->save_err = (struct err_info){0};
    int rc = uv_queue_work(keyring->parts.loop, &keyring->work, on_save, on_saved);
    ASSERT(rc == 0);
    return true;
}

/* ---- turns ---- */

void keyring_refresh(struct keyring *keyring)
{
    if (keyring->stale && read_rows(keyring)) {
        keyring->parts.reread(keyring->parts.ctx);
    }
}

void keyring_turn(struct keyring *keyring, bool may_write)
{
    uint64_t now_ms = time_mono_ms();
    if (keyring->saving || now_ms - keyring->looked_ms < LOOK_MS) {
        return;
    }
    keyring->looked_ms = now_ms;
    if (keyring->unpublished) {
        publish(keyring);
    }
    keyring_refresh(keyring);
    if (!follow_rows(keyring, now_ms) && may_write) {
        keyring_write(keyring, now_ms);
    }
}

/* ---- life ---- */

int keyring_new(const struct keyring_home *home, struct keyring **ret_keyring,
                struct key_ring *ret_ring, struct err_info *err)
{
    struct keyring *keyring = mem_new(sizeof(*keyring));
    keyring->home = *home;
    int rc = crypto_new(&keyring->crypto, err);
    rc = rc != RC_OK ? rc : keyring_load(&keyring->home, ret_ring, &keyring->beside, err);
    if (rc != RC_OK) {
        keyring_free(keyring);
        return rc;
    }
    take_ring(keyring, ret_ring);
    *ret_keyring = keyring;
    return RC_OK;
}

static void keyring_stop(void *self)
{
    struct keyring *keyring = self;
    keyring->stopped = true;
}

void keyring_free(struct keyring *keyring)
{
    if (keyring == NULL) {
        return;
    }
    forget_rows(&keyring->rows, &keyring->row_count);
    forget_rows(&keyring->had, &keyring->had_count);
    crypto_free(keyring->crypto);
    secret_free(keyring, sizeof(*keyring));
}

/* Another key has taken the place of ours while we were away: the row that says so opens with that
 * one alone. */
static bool is_outdated(const struct keyring *keyring)
{
    char id[KEYS_ID_LEN + 1];
    key_row_id(keyring->ids[0], id);
    const struct row *row = gossip_find(keyring->parts.core, KEYS_ROW_KIND, id, KEYS_ID_LEN);
    const struct key_row *known = key_row_find(keyring->rows, keyring->row_count, keyring->ids[0]);
    return row != NULL && row_is_live(row) && (known == NULL || known->state == KEY_GONE);
}

void keyring_loaded(struct keyring *keyring, const struct keyring_parts *parts)
{
    keyring->parts = *parts;
    keyring->loaded = true;
    remember_ring(keyring);
    (void)read_rows(keyring); /* all are read now, whatever was learnt */
    if (is_outdated(keyring)) {
        log_error("the key of this node was replaced: copy the key file of another node and reload",
                  "file=%s key=%08" PRIx32, keyring->home.key_file, keyring->ids[0]);
    }
    keyring->parts.reread(keyring->parts.ctx);
    publish(keyring);
}

bool keyring_is_loaded(const struct keyring *keyring)
{
    return keyring->loaded;
}

void keyring_format_ids(const struct keyring *keyring, char text[KEYRING_IDS_TEXT_MAX])
{
    size_t len = 0;
    text[0] = '\0';
    for (size_t i = 0; i < keyring->ring.count; i++) {
        len += (size_t)snprintf(text + len, KEYRING_IDS_TEXT_MAX - len, "%08" PRIx32 " ",
                                keyring->ids[i]);
    }
}

void keyring_reload(struct keyring *keyring)
{
    struct key_ring ring;
    struct err_info err = {0};
    bool beside = false;
    if (keyring->saving) {
        return; /* the file is ours at the moment */
    }
    if (keyring_load(&keyring->home, &ring, &beside, &err) != RC_OK) {
        log_error("the cluster keys are unchanged", "reason=\"%s\"", err.text);
        return;
    }
    struct keyring fresh = {.crypto = keyring->crypto};
    take_ring(&fresh, &ring);
    const struct key_row *row = key_row_find(keyring->rows, keyring->row_count, fresh.ids[0]);
    if (row != NULL && row->state == KEY_GONE) {
        log_error("the cluster keys are unchanged: the first key in the file was replaced",
                  "file=%s key=%08" PRIx32 " ours=%08" PRIx32, keyring->home.key_file, fresh.ids[0],
                  keyring->ids[0]);
    } else if (memcmp(&ring, &keyring->ring, sizeof(ring)) != 0) {
        keyring->beside = beside;
        use_ring(keyring, &ring);
        keyring->stale = true; /* a new key may open more */
        keyring->parts.reread(keyring->parts.ctx);
        publish(keyring);
    }
    crypto_wipe(&fresh, sizeof(fresh));
    key_ring_wipe(&ring);
}

static void keyring_on_turn(void *self, struct control *control)
{
    if (!control->shares_folder) {
        keyring_turn(self, control->phase == NODE_SERVING);
    }
}

static void keyring_on_free(void *self)
{
    keyring_free(self);
}

/* The node creates the keyring itself, because gossip needs the keys. */
MODULE(keyring) = {
    .stage = MODULE_BEFORE_LOAD,
    .row_changed = keyring_applied,
    .turn = keyring_on_turn,
    .stop = keyring_stop,
    .free = keyring_on_free,
};

/*
 * What a node writes of the cluster's keys: a new one, what opens the rows of former ones, and that
 * one is accepted no more.
 */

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

/*
 * Keys of the cluster for administrators: what there is, and whether it can be changed now.
 */

static void put_time(json_t *json, const char *name, uint64_t wall_ms)
{
    char text[TIME_TEXT_MAX];
    (void)json_object_set_new(json, name, json_string(time_format_wall(wall_ms, text)));
}

/* The key's entry, made when it is new. Borrowed. */
static json_t *entry_of(json_t *items, uint32_t id)
{
    char text[KEYS_ID_LEN + 1];
    size_t i;
    json_t *item;
    key_row_id(id, text);
    json_array_foreach(items, i, item)
    {
        if (strcmp(json_string_value(json_object_get(item, "id")), text) == 0) {
            return item;
        }
    }
    item = json_pack("{s:s, s:[], s:[], s:[]}", "id", text, "sealing", "having", "missing");
    (void)json_array_append_new(items, item);
    return item;
}

static void put_name(json_t *item, const char *list, const char *name)
{
    (void)json_array_append_new(json_object_get(item, list), json_string(name));
}

/* Who says that it has which key. */
static void put_members(const struct gossip *core, json_t *items, json_t *problems)
{
    const struct gossip_member *member;
    struct keyring_said said;
    for (size_t next = 0; (member = keyring_next(core, &next, &said)) != NULL;) {
        size_t k;
        json_t *item;
        json_array_foreach(items, k, item)
        {
            uint32_t id =
                (uint32_t)strtoul(json_string_value(json_object_get(item, "id")), NULL, 16);
            size_t at = keyring_place(&said, id);
            put_name(item, at < said.count ? "having" : "missing", member->name);
            if (at == 0 && said.count > 0) {
                put_name(item, "sealing", member->name);
            }
        }
        const char *text =
            said.count == 0           ? "it does not report its keys"
            : said.problem[0] != '\0' ? said.problem
            : said.beside
                ? "it cannot write cluster.keyFile: its keys are in its node.dataDir, cluster-*.key"
                : NULL;
        if (text != NULL) {
            (void)json_array_append_new(
                problems, json_pack("{s:s, s:s}", "node", member->name, "problem", text));
        }
    }
}

static const char *state_of(const json_t *item, bool is_newest)
{
    size_t sealing = json_array_size(json_object_get(item, "sealing"));
    bool all = json_array_size(json_object_get(item, "having")) == sealing &&
               json_array_size(json_object_get(item, "missing")) == 0;
    if (sealing > 0) {
        return all ? "Seals" : "Changing";
    }
    return is_newest ? "Spreading" : "Accepted";
}

json_t *keyring_show(void *ctx)
{
    struct keyring *keyring = ((struct control *)ctx)->keyring;
    keyring_refresh(keyring);
    const struct gossip *core = keyring->parts.core;
    const struct key_row *newest = key_row_newest(keyring->rows, keyring->row_count);
    json_t *items = json_array();
    json_t *problems = json_array();
    for (size_t i = 0; i < keyring->ring.count; i++) {
        (void)entry_of(items, keyring->ids[i]);
    }
    struct keyring_said said;
    for (size_t next = 0; keyring_next(core, &next, &said) != NULL;) {
        for (size_t k = 0; k < said.count; k++) {
            (void)entry_of(items, said.ids[k]);
        }
    }
    if (newest != NULL) {
        put_time(entry_of(items, newest->id), "made", hlc_wall_ms(newest->hlc));
    }
    put_members(core, items, problems);
    if (keyring->unsure && newest == NULL) { /* by hand: else it is seen to */
        (void)json_array_append_new(
            problems, json_pack("{s:s, s:s}", "node", gossip_member_at(core, 0)->name, "problem",
                                "do not remove a key from the key file yet: stored rows still need "
                                "it for a moment"));
    }
    size_t i;
    json_t *item;
    json_array_foreach(items, i, item)
    {
        bool is_newest = newest != NULL && item == entry_of(items, newest->id);
        (void)json_object_set_new(item, "state", json_string(state_of(item, is_newest)));
        if (newest != NULL && !is_newest) {
            put_time(item, "until", hlc_wall_ms(newest->hlc) + (uint64_t)newest->keep_s * 1000);
        }
    }
    return json_pack("{s:o, s:o}", "items", items, "problems", problems);
}

int keyring_can_rotate(const struct keyring *keyring, struct err_info *err)
{
    const struct gossip *core = keyring->parts.core;
    if (!gossip_writable(core)) {
        return err_set(err, RC_AGAIN, "this node does not accept writes yet; try again");
    }
    if (key_row_newest(keyring->rows, keyring->row_count) != NULL) {
        return err_set(err, RC_CONFLICT,
                       "a key rotation is already in progress and the old key is still accepted; "
                       "\"skeinctl key list\" shows until when");
    }
    const struct gossip_member *member;
    struct keyring_said said;
    for (size_t next = 0; (member = keyring_next(core, &next, &said)) != NULL;) {
        if (said.count == 0) {
            return err_set(err, RC_CONFLICT,
                           "%s has not reported its keys: if it has just started, try again; if "
                           "its version (%s) is older, upgrade or stop it first",
                           member->name, member->version);
        }
        if (said.count != 1 || said.ids[0] != keyring->ids[0]) {
            return err_set(err, RC_CONFLICT,
                           "%s has %zu keys, of which %08" PRIx32
                           " is active; a rotation requires all nodes to have %08" PRIx32
                           " only: remove the others from cluster.keyFile and reload",
                           member->name, said.count, said.ids[0], keyring->ids[0]);
        }
    }
    return RC_OK;
}
