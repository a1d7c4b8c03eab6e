/*
 * The messages, and the part of the protocol that every node runs.
 *
 * A message has the address's key and a kind. A report follows directly. A page of a table has the
 * digest and the length of the whole table, and its own index.
 */
#include "node/vip/steering/share.h"

#include "node/base/byte_order.h"
#include "node/base/hash.h"
#include "node/vip/claims/claim_timing.h"

#include <string.h>

enum { KIND_REPORT = 1, KIND_PAGE };
enum { KIND_AT = 8, BODY_AT = 9, LENGTH_AT = 17, INDEX_AT = 19, PAGE_AT = 20 };

enum {
    FAILOVER_INTERVAL_MS = 250,
    REPEAT_MS = 500,   /* of the table, for nodes that have no row */
    ARRIVAL_MS = 2000, /* a former owner may get new connections for this long */
    LEAVE_REPEATS = 3,
};

uint32_t share_interval_ms(const struct sharing *share)
{
    return share->table.spread.port_count > 0
               ? claim_timing_of(share->local.detection_ms).interval_ms
               : FAILOVER_INTERVAL_MS;
}

/* ---- the buckets in use ---- */

void share_adopt(struct sharing *share, const struct share_table *table, uint64_t now_ms)
{
    const struct share_table *old = &share->table;
    const struct share_row *own = share_table_find(table, share->self);
    const struct share_row *former = share_table_find(old, share->self);
    if (table->epoch != old->epoch || table->version.term != old->version.term ||
        table->version.author != old->version.author) {
        share->epoch_ms = now_ms;
        if (former != NULL) {
            bucket_set_merge(&share->used, &former->owns);
        }
        if (own != NULL) {
            bucket_set_merge(&share->used, &own->keeps);
        }
    }
    if (share_ports_digest(&table->spread) != share_ports_digest(&old->spread) &&
        bucket_set_count(&share->used) > 0 && (old->count > 0 || own == NULL)) {
        bucket_set_fill(&share->used);
    }
    share->table = *table;
    share->table_ms = now_ms;
    share->due_ms = share->send_ms = 0;
}

void share_release(struct sharing *share, uint64_t now_ms)
{
    bucket_set_add(&share->used, STEER_REST);
    share->epoch_ms = now_ms;
    share->due_ms = share->send_ms = 0;
}

void share_scanned(struct sharing *share, const struct share_scan *scan)
{
    if (scan->began_ms <= share->scans[0].began_ms ||
        scan->ports != share_ports_digest(&share->table.spread)) {
        return;
    }
    memmove(share->scans + 1, share->scans, sizeof(share->scans) - sizeof(*scan));
    share->scans[0] = *scan;
    if (scan->began_ms >= share->epoch_ms + ARRIVAL_MS) {
        share->used = (struct bucket_set){0};
    }
    /* A listing can miss a socket while others open and close. */
    for (size_t i = 0; i < ARRAY_LEN(share->scans); i++) {
        bucket_set_merge(&share->used, &share->scans[i].used);
    }
}

static bool is_table_fresh(const struct sharing *share, uint64_t now_ms)
{
    return share->table.count > 0 && now_ms < share->table_ms + SHARE_MEMORY_MS;
}

bool share_is_stale(const struct sharing *share, uint64_t now_ms)
{
    uint64_t wait_ms = 3 * REPEAT_MS + claim_timing_of(share->local.detection_ms).silence_ms;
    return share->table.spread.port_count > 0 && !share_is_author(share) &&
           now_ms >= share->table_ms + wait_ms;
}

bool share_is_involved(const struct sharing *share, uint64_t now_ms)
{
    bool has_row = share_table_find(&share->table, share->self) != NULL;
    bool is_fresh = is_table_fresh(share, now_ms);
    const struct share_offer *offer = &share->local.offer;
    /* A router may send packets to a drained node too. */
    if ((is_fresh && offer->weight > 0) ||
        (offer->is_multipath && offer->is_able && share->table.count > 0)) {
        return true;
    }
    return share->local.has_address &&
           ((is_fresh && has_row) || bucket_set_count(&share->used) > 0);
}

bool share_is_over(const struct sharing *share, uint64_t now_ms)
{
    bool holds = share->local.holder == share->self;
    if (share->local.offer.is_shared || (!holds && share_is_involved(share, now_ms))) {
        return false;
    }
    if (share->table.count > 1) {
        return !holds && !is_table_fresh(share, now_ms);
    }
    return now_ms >= share->table_ms + SHARE_PATIENCE_MS;
}

/* ---- sending ---- */

void share_send_table(struct sharing *share, uint64_t to)
{
    uint8_t table[SHARE_TABLE_BYTES_MAX];
    uint8_t message[SHARE_MESSAGE_MAX];
    size_t len = share_table_encode(&share->table, table);
    put_be64(message, share->key);
    message[KIND_AT] = KIND_PAGE;
    put_be64(message + BODY_AT, hash_sip64(0, 0, table, len));
    put_be16(message + LENGTH_AT, (uint16_t)len);
    for (size_t at = 0; at < len; at += SHARE_PAGE_BYTES) {
        size_t part = MIN(len - at, (size_t)SHARE_PAGE_BYTES);
        message[INDEX_AT] = (uint8_t)(at / SHARE_PAGE_BYTES);
        memcpy(message + PAGE_AT, table + at, part);
        share->send(share->ctx, to, message, PAGE_AT + part);
    }
}

static void send_report(struct sharing *share, bool is_pausing)
{
    const struct share_local *local = &share->local;
    const struct share_report report = {
        .version = share->table.version,
        .addr = local->offer.addr,
        .weight = local->offer.weight,
        .ports = share_required_digest(&local->offer),
        .open = share_ports_among(&share->table, &local->offer.spread),
        .shards = local->offer.shards,
        .has_address = local->has_address,
        .has_rules = local->has_rules,
        .is_pausing = is_pausing,
        .used = share->used,
        .health = local->health,
    };
    uint8_t message[BODY_AT + SHARE_REPORT_BYTES_MAX];
    put_be64(message, share->key);
    message[KIND_AT] = KIND_REPORT;
    size_t len = BODY_AT + share_report_encode(&report, message + BODY_AT);
    if (local->holder != 0 && local->holder != share->self) {
        share->send(share->ctx, local->holder, message, len);
    }
}

void share_leave(struct sharing *share, bool returns)
{
    share->local.has_address &= returns;
    for (int i = 0; i < LEAVE_REPEATS; i++) {
        send_report(share, returns);
    }
}

void share_flush(struct sharing *share, uint64_t now_ms)
{
    uint32_t interval_ms = share_interval_ms(share);
    if (share_is_author(share)) {
        if (now_ms >= share->send_ms) {
            share->send_ms = now_ms + REPEAT_MS;
            share_send_table(share, 0);
            share->poll_ms = now_ms + interval_ms / 2;
        } else if (now_ms >= share->poll_ms) {
            share_poll(share, now_ms);
            share->poll_ms = now_ms + interval_ms / 2;
        }
        share->due_ms = share->poll_ms;
        return;
    }
    if (now_ms >= share->send_ms) {
        share->send_ms = now_ms + interval_ms;
        if (share_is_involved(share, now_ms) ||
            share_table_find(&share->table, share->self) != NULL) {
            send_report(share, false);
        }
    }
    share->due_ms = share->send_ms;
}

/* ---- receiving ---- */

uint64_t share_message_key(const uint8_t *bytes, size_t len)
{
    return len > BODY_AT ? get_be64(bytes) : 0;
}

static bool is_outdated(const struct share_version *version, const struct share_version *known)
{
    if (version->author != known->author) {
        return false; /* the claims have decided between the two */
    }
    return version->term != known->term ? version->term < known->term
                                        : version->counter < known->counter;
}

static void take_page(struct sharing *share, const uint8_t *bytes, size_t len, uint64_t now_ms)
{
    size_t total = get_be16(bytes + LENGTH_AT);
    size_t at = (size_t)bytes[INDEX_AT] * SHARE_PAGE_BYTES;
    struct share_table table;
    if (total > sizeof(share->pages) || at + len - PAGE_AT > total) {
        return;
    }
    memcpy(share->pages + at, bytes + PAGE_AT, len - PAGE_AT);
    if (hash_sip64(0, 0, share->pages, total) == get_be64(bytes + BODY_AT) &&
        share_table_decode(share->pages, total, &table) == RC_OK &&
        table.version.author == share->local.holder && table.version.term >= share->local.term &&
        !is_outdated(&table.version, &share->table.version)) {
        share_adopt(share, &table, now_ms);
    }
}

void share_message(struct sharing *share, uint64_t from, const uint8_t *bytes, size_t len,
                   uint64_t now_ms)
{
    struct share_report report;
    if (len <= PAGE_AT || from == share->self || from == 0) {
        return;
    }
    if (bytes[KIND_AT] == KIND_PAGE && from == share->local.holder) {
        take_page(share, bytes, len, now_ms);
    } else if (bytes[KIND_AT] == KIND_REPORT &&
               share_report_decode(bytes + BODY_AT, len - BODY_AT, &report) == RC_OK) {
        share_take_report(share, from, &report, now_ms);
    }
}
