/*
 * The invariant that applies take effect whole and in order; see served.h.
 */
#include "tests/sim/served.h"

#include "gossip/core/collect.h"
#include "node/base/mem.h"
#include "tests/sim/world.h"

#include <stdio.h>
#include <string.h>

struct change_record {
    struct change_record *next;
    bool durable;
    struct stamp minimum[]; /* by key */
};

/* Rows of different keys can have one stamp, and a lost write's number can be used again. */
struct row_identity {
    struct stamp stamp;
    uint64_t seq;
};

struct record_entry {
    UT_hash_handle hh;
    struct row_identity identity;
    struct change_record *record;
};

static const char key_prefix[] = "shop/key-";

static bool is_enabled(const struct node *node)
{
    return node->served.stamps != NULL;
}

static size_t key_of(const struct row *row)
{
    size_t key = 0;
    for (size_t i = sizeof(key_prefix) - 1; i < row->id_len; i++) {
        key = 10 * key + (size_t)(row->id[i] - '0');
    }
    return key;
}

static bool is_older(const struct stamp *a, const struct stamp *b)
{
    return memcmp(a->bytes, b->bytes, ROW_STAMP_LEN) < 0;
}

static struct record_entry *entry_find(const struct world *world, const struct row *row)
{
    struct row_identity identity = {.seq = row->dot.seq};
    row_stamp(row, identity.stamp.bytes);
    struct record_entry *entry = NULL;
    HASH_FIND(hh, world->records.by_row, &identity, sizeof(identity), entry);
    return entry;
}

void served_start(struct node *node)
{
    if (!node->world->options.calm) {
        size_t keys = node->world->options.keys;
        node->served = (struct served){
            .stamps = mem_array(keys, sizeof(struct stamp)),
            .written = mem_array(keys, sizeof(struct stamp)),
            .pending = mem_array(keys, sizeof(struct record_entry *)),
        };
    }
}

void served_stop(struct node *node)
{
    mem_free(node->served.stamps);
    mem_free(node->served.written);
    mem_free(node->served.pending);
    node->served = (struct served){0};
}

void served_accepted(struct node *node, const struct row *const *rows, size_t count)
{
    if (!is_enabled(node) || rows[0]->kind == COLLECT_MARKER_KIND) {
        return;
    }
    struct served_records *records = &node->world->records;
    size_t bytes = node->world->options.keys * sizeof(struct stamp);
    struct change_record *record = mem_new(sizeof(*record) + bytes);
    memcpy(record->minimum, node->served.stamps, bytes);
    record->next = records->all;
    records->all = record;
    for (size_t i = 0; i < count; i++) {
        struct record_entry *entry = mem_new(sizeof(*entry));
        row_stamp(rows[i], entry->identity.stamp.bytes);
        entry->identity.seq = rows[i]->dot.seq;
        entry->record = record;
        HASH_ADD(hh, records->by_row, identity, sizeof(entry->identity), entry);
        record->minimum[key_of(rows[i])] = entry->identity.stamp;
    }
}

void served_durable(struct node *node, const struct row *row)
{
    const struct record_entry *entry = is_enabled(node) ? entry_find(node->world, row) : NULL;
    if (entry == NULL || entry->record->durable) {
        return;
    }
    entry->record->durable = true;
    for (size_t key = 0; key < node->world->options.keys; key++) {
        struct stamp *minimum = &entry->record->minimum[key];
        struct stamp *written = &node->served.written[key];
        *minimum = is_older(minimum, written) ? *written : *minimum;
        *written = *minimum;
    }
}

void served_applied(struct node *node, const struct row *row)
{
    if (!is_enabled(node)) {
        return;
    }
    size_t key = key_of(row);
    row_stamp(row, node->served.stamps[key].bytes);
    bool in_force = (row->flags & (ROW_QUARANTINED | ROW_GONE)) == 0;
    node->served.pending[key] = in_force ? entry_find(node->world, row) : NULL;
    node->served.has_pending = true;
}

/* A node that never got a deletion's row, because it has expired, learns of it in other ways. */
static bool is_forgotten_deletion(struct world *world, size_t index, const struct stamp *minimum)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        if (world->nodes[i].core != NULL) {
            world->oracle.floor = MAX(world->oracle.floor, node_floor(&world->nodes[i]));
        }
    }
    struct oracle_key key = {.kind = (uint16_t)(1 + index % 3)};
    key.id_len = (uint16_t)snprintf(key.id, sizeof(key.id), "%s%zu", key_prefix, index);
    return oracle_forgotten(&world->oracle, &key, minimum->bytes, NULL) != NULL;
}

static void check_row(struct node *node, size_t key, const struct change_record *record)
{
    struct world *world = node->world;
    for (size_t other = 0; other < world->options.keys; other++) {
        if (is_older(&node->served.stamps[other], &record->minimum[other]) &&
            !is_forgotten_deletion(world, other, &record->minimum[other])) {
            oracle_fail(&world->oracle,
                        "at %.3f %s serves a write of %s%zu without the write of %s%zu that came "
                        "with it or before it",
                        (double)world->now / 1000.0, node->name, key_prefix, key, key_prefix,
                        other);
            return;
        }
    }
}

void served_check(struct node *node)
{
    if (node->core != NULL && gossip_is_applying(node->core)) {
        return; /* nothing serves from the table meanwhile */
    }
    struct served *served = &node->served;
    for (size_t key = 0; served->has_pending && key < node->world->options.keys; key++) {
        if (served->pending[key] != NULL) {
            check_row(node, key, served->pending[key]->record);
            served->pending[key] = NULL;
        }
    }
    served->has_pending = false;
}

void served_records_deinit(struct served_records *records)
{
    struct record_entry *entry = records->by_row;
    HASH_CLEAR(hh, records->by_row);
    while (entry != NULL) {
        struct record_entry *next = entry->hh.next;
        mem_free(entry);
        entry = next;
    }
    while (records->all != NULL) {
        struct change_record *record = records->all;
        records->all = record->next;
        mem_free(record);
    }
}
