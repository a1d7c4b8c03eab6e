/*
 * The rows of a node by key and by entry number, most of them compressed.
 *
 * A row of a packed kind has a `struct kv_entry` only while it is in use: from a lookup until the
 * next row_table_unload, and while it is held. Secret and quarantined rows, and those of other
 * kinds, are resident: their entries stay. Pure. Thread: the owner's.
 */
#ifndef SKEIN_GOSSIP_CORE_ROW_TABLE_H
#define SKEIN_GOSSIP_CORE_ROW_TABLE_H

#include "gossip/core/row.h"
#include "node/base/hashtable.h"
#include "node/base/packed_map.h"

struct kv_entry {
    UT_hash_handle hh; /* by number */
    struct row_table *table;
    struct row *row;              /* owned; what the key holds now */
    struct kv_entry *next_loaded; /* while is_loaded */
    uint32_t no;                  /* local, never 0 */
    uint32_t key_hash;            /* row_key_hash */
    uint32_t holds; /* lists outside the table that point here: one removed stays for them */
    bool is_loaded; /* the table holds it until row_table_unload */
    bool dirty;     /* waits to be persisted */
    bool collected; /* removed without raising the floor */
};

/* Starts zeroed but for the first two members, and must not move. */
struct row_table {
    uint64_t seed;
    uint64_t packed_kinds; /* a bit for each kind below 64 */
    size_t count;
    struct row_slot *slots; /* open addressing by the hash of the key */
    size_t slot_count;
    struct packed_map packed; /* by number; the record of a resident row is empty */
    struct kv_entry *entries;
    struct kv_entry *loaded;
    uint32_t last_no;
    bool has_wrapped;
};

/* Returns false to stop. The row is valid during the call, which must not change the table. */
typedef bool (*row_visit)(void *arg, const struct row *row);

/* The same on all nodes. The remainder by MSG_BUCKETS is the key's audit bucket. */
uint32_t row_key_hash(uint16_t kind, const char *id, size_t id_len);

void row_table_deinit(struct row_table *table);

/* These return NULL if there is no such row. */
struct kv_entry *row_table_find(const struct row_table *table, uint16_t kind, const char *id,
                                size_t id_len);
struct kv_entry *row_table_at(const struct row_table *table, uint32_t no);
/* For long walks: loads no entry. Use mem_free. */
struct row *row_table_copy(const struct row_table *table, uint32_t no);

/* Takes over a result of row_copy whose key is not in the table. */
struct kv_entry *row_table_add(struct row_table *table, struct row *row);
/* Call this after replacing or changing entry->row. */
void row_table_update(struct kv_entry *entry);
/* Sets ROW_GONE. The caller holds the entry. */
void row_table_remove(struct kv_entry *entry);

/* Frees the entries that are neither resident nor held. */
void row_table_unload(struct row_table *table);

/* Visits all rows by ascending number. This decompresses the whole table, but loads no entry. */
void row_table_each(const struct row_table *table, row_visit visit, void *arg);
/* Visits the resident rows, which stay valid until their key changes. */
void row_table_each_resident(const struct row_table *table, row_visit visit, void *arg);

/* The ascending numbers of the rows in the wanted buckets, or of all with NULL. Use mem_free. */
uint32_t *row_table_numbers(const struct row_table *table, const bool *buckets, size_t *ret_count);

static inline bool kv_is_gone(const struct kv_entry *entry)
{
    return (entry->row->flags & ROW_GONE) != 0;
}
static inline void kv_hold(struct kv_entry *entry)
{
    entry->holds++;
}
void kv_release(struct kv_entry *entry);

#endif
