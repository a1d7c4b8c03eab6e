/*
 * A hash table from keys to numbers, a packed map from numbers to rows, and the entries in use.
 * Every change is written through to the map, so unloading an entry only frees it.
 */
#include "gossip/core/row_table.h"

#include "gossip/core/message.h"
#include "node/base/byte_order.h"
#include "node/base/check.h"

#include <stdlib.h>
#include <string.h>

struct row_slot {
    uint32_t key_hash;
    uint32_t no; /* 0: the slot is free */
};

/* In a record, the vector, the id and the value follow. The vector is left out if it is the dot. */
struct row_head {
    uint16_t kind;
    uint16_t id_len;
    uint32_t flags;
    uint8_t vector_len;
    uint64_t node;
    uint32_t generation;
    uint64_t age; /* hlc minus created_hlc, which is mostly 0 */
    uint64_t hlc;
    uint64_t seq;
} __attribute__((packed));

_Static_assert((MSG_BUCKETS & (MSG_BUCKETS - 1)) == 0, "32 bits of the hash decide the bucket");

uint32_t row_key_hash(uint16_t kind, const char *id, size_t id_len)
{
    uint8_t key[2 + ROW_ID_MAX];
    ASSERT(id_len <= ROW_ID_MAX);
    put_be16(key, kind);
    memcpy(key + 2, id, id_len);
    return (uint32_t)hash_sip64(0x6175646974726f77U, 0x6275636b65747331U, key, 2 + id_len);
}

static bool is_resident(const struct row_table *table, const struct row *row)
{
    return row->kind >= 64 || (table->packed_kinds >> row->kind & 1) == 0 ||
           (row->flags & (ROW_SECRET | ROW_QUARANTINED)) != 0;
}

/* ---- slots ---- */

/* The seed keeps chosen ids from filling one run of slots. */
static size_t slot_home(const struct row_table *table, uint32_t key_hash)
{
    return (size_t)((hash_mix64(key_hash ^ table->seed) >> 32) * table->slot_count >> 32);
}

static size_t slot_after(const struct row_table *table, size_t at)
{
    return at + 1 < table->slot_count ? at + 1 : 0;
}

static void slot_put(struct row_table *table, struct row_slot slot)
{
    size_t at = slot_home(table, slot.key_hash);
    while (table->slots[at].no != 0) {
        at = slot_after(table, at);
    }
    table->slots[at] = slot;
}

static void slots_resize(struct row_table *table)
{
    struct row_slot *old = table->slots;
    size_t old_count = table->slot_count;
    table->slot_count = table->count * 9 / 5 + 16;
    table->slots = mem_array(table->slot_count, sizeof(*table->slots));
    for (size_t i = 0; i < old_count; i++) {
        if (old[i].no != 0) {
            slot_put(table, old[i]);
        }
    }
    mem_free(old);
}

static void slot_remove(struct row_table *table, const struct kv_entry *entry)
{
    size_t hole = slot_home(table, entry->key_hash);
    while (table->slots[hole].no != entry->no) {
        hole = slot_after(table, hole);
    }
    size_t count = table->slot_count;
    for (size_t at = slot_after(table, hole); table->slots[at].no != 0;
         at = slot_after(table, at)) {
        size_t home = slot_home(table, table->slots[at].key_hash);
        /* NOLINTNEXTLINE(clang-analyzer-core.DivideZero): a table with an entry has slots */
        if ((at + count - home) % count >= (at + count - hole) % count) {
            table->slots[hole] = table->slots[at];
            hole = at;
        }
    }
    table->slots[hole].no = 0;
}

/* ---- records ---- */

static void record_write(const struct kv_entry *entry)
{
    const struct row *row = entry->row;
    uint8_t key[4];
    put_be32(key, entry->no);
    struct packed_record record = {.key = key, .key_len = sizeof(key)};
    if (is_resident(entry->table, row)) {
        packed_map_put(&entry->table->packed, &record);
        return;
    }
    const struct row_head head = {
        .kind = row->kind,
        .id_len = row->id_len,
        .flags = row->flags,
        .vector_len = (uint8_t)(row->vector == &row->dot ? 0 : row->vector_len),
        .node = row->dot.origin.node,
        .generation = row->dot.origin.generation,
        .age = row->hlc - row->created_hlc,
        .hlc = row->hlc,
        .seq = row->dot.seq,
    };
    size_t vector_bytes = head.vector_len * sizeof(struct dot);
    record.value_len = sizeof(head) + vector_bytes + row->id_len + row->value_len;
    uint8_t *bytes = mem_grow(NULL, record.value_len, 1);
    memcpy(bytes, &head, sizeof(head));
    memcpy(bytes + sizeof(head), row->vector, vector_bytes);
    memcpy(bytes + sizeof(head) + vector_bytes, row->id, row->id_len);
    if (row->value_len != 0) {
        memcpy(bytes + record.value_len - row->value_len, row->value, row->value_len);
    }
    record.value = bytes;
    packed_map_put(&entry->table->packed, &record);
    mem_free(bytes);
}

static struct row *record_read(const struct packed_record *record)
{
    struct row_head head;
    struct dot vector[ROW_VECTOR_MAX];
    memcpy(&head, record->value, sizeof(head));
    size_t vector_bytes = head.vector_len * sizeof(struct dot);
    memcpy(vector, record->value + sizeof(head), vector_bytes);
    const uint8_t *id = record->value + sizeof(head) + vector_bytes;
    const struct row row = {
        .kind = head.kind,
        .id_len = head.id_len,
        .value_len = (uint32_t)(record->value_len - sizeof(head) - vector_bytes - head.id_len),
        .flags = head.flags,
        .hlc = head.hlc,
        .created_hlc = head.hlc - head.age,
        .dot = {{head.node, head.generation}, head.seq},
        .id = (const char *)id,
        .value = id + head.id_len,
    };
    return head.vector_len != 0 ? row_copy(&row, vector, head.vector_len)
                                : row_copy(&row, &row.dot, 1);
}

static bool record_find(struct row_table *table, uint32_t no, struct packed_record *ret_record)
{
    uint8_t key[4];
    put_be32(key, no);
    return packed_map_get(&table->packed, key, sizeof(key), ret_record);
}

/* ---- entries ---- */

static struct kv_entry *entry_find(const struct row_table *table, uint32_t no)
{
    struct kv_entry *entry = NULL;
    HASH_FIND(hh, table->entries, &no, sizeof(no), entry);
    return entry;
}

static struct kv_entry *entry_new(struct row_table *table, uint32_t no, struct row *row)
{
    struct kv_entry *entry = mem_new(sizeof(*entry));
    entry->table = table;
    entry->row = row;
    entry->no = no;
    entry->key_hash = row_key_hash(row->kind, row->id, row->id_len);
    HASH_ADD(hh, table->entries, no, sizeof(entry->no), entry);
    return entry;
}

/* Keeps the entry until row_table_unload. */
static struct kv_entry *entry_use(struct kv_entry *entry)
{
    if (!entry->is_loaded && !is_resident(entry->table, entry->row)) {
        entry->is_loaded = true;
        entry->next_loaded = entry->table->loaded;
        entry->table->loaded = entry;
        kv_hold(entry);
    }
    return entry;
}

void kv_release(struct kv_entry *entry)
{
    ASSERT(entry->holds != 0);
    if (--entry->holds != 0 || (!kv_is_gone(entry) && is_resident(entry->table, entry->row))) {
        return;
    }
    if (!kv_is_gone(entry)) {
        HASH_DEL(entry->table->entries, entry);
    }
    mem_free(entry->row);
    mem_free(entry);
}

struct kv_entry *row_table_at(const struct row_table *table, uint32_t no)
{
    struct row_table *cache = unconst(table);
    struct kv_entry *entry = entry_find(table, no);
    struct packed_record record;
    if (entry == NULL && record_find(cache, no, &record)) {
        entry = entry_new(cache, no, record_read(&record));
    }
    return entry != NULL ? entry_use(entry) : NULL;
}

struct row *row_table_copy(const struct row_table *table, uint32_t no)
{
    const struct kv_entry *entry = entry_find(table, no);
    struct packed_record record;
    if (entry != NULL) {
        return row_copy(entry->row, NULL, 0);
    }
    return record_find(unconst(table), no, &record) ? record_read(&record) : NULL;
}

struct kv_entry *row_table_find(const struct row_table *table, uint16_t kind, const char *id,
                                size_t id_len)
{
    if (id_len > ROW_ID_MAX || table->count == 0) {
        return NULL;
    }
    uint32_t key_hash = row_key_hash(kind, id, id_len);
    for (size_t at = slot_home(table, key_hash); table->slots[at].no != 0;
         at = slot_after(table, at)) {
        struct kv_entry *entry =
            table->slots[at].key_hash == key_hash ? row_table_at(table, table->slots[at].no) : NULL;
        if (entry != NULL && entry->row->kind == kind && entry->row->id_len == id_len &&
            memcmp(entry->row->id, id, id_len) == 0) {
            return entry;
        }
    }
    return NULL;
}

struct kv_entry *row_table_add(struct row_table *table, struct row *row)
{
    struct packed_record unused;
    do {
        table->has_wrapped |= ++table->last_no == 0;
    } while (table->last_no == 0 ||
             (table->has_wrapped && record_find(table, table->last_no, &unused)));
    if (++table->count > table->slot_count * 4 / 5) {
        slots_resize(table);
    }
    struct kv_entry *entry = entry_new(table, table->last_no, row);
    slot_put(table, (struct row_slot){entry->key_hash, entry->no});
    row_table_update(entry);
    return entry;
}

void row_table_update(struct kv_entry *entry)
{
    record_write(entry_use(entry));
}

void row_table_remove(struct kv_entry *entry)
{
    struct row_table *table = entry->table;
    uint8_t key[4];
    put_be32(key, entry->no);
    packed_map_remove(&table->packed, key, sizeof(key));
    slot_remove(table, entry);
    HASH_DEL(table->entries, entry);
    entry->row->flags |= ROW_GONE;
    if (--table->count + 16 < table->slot_count / 4) {
        slots_resize(table);
    }
}

void row_table_unload(struct row_table *table)
{
    while (table->loaded != NULL) {
        struct kv_entry *entry = table->loaded;
        table->loaded = entry->next_loaded;
        entry->is_loaded = false;
        kv_release(entry);
    }
}

void row_table_deinit(struct row_table *table)
{
    row_table_unload(table);
    struct kv_entry *entry = table->entries;
    HASH_CLEAR(hh, table->entries);
    while (entry != NULL) {
        struct kv_entry *next = entry->hh.next;
        mem_free(entry->row);
        mem_free(entry);
        entry = next;
    }
    packed_map_deinit(&table->packed);
    mem_free(table->slots);
    *table = (struct row_table){0};
}

/* ---- all rows ---- */

void row_table_each(const struct row_table *table, row_visit visit, void *arg)
{
    struct row_table *cache = unconst(table);
    uint8_t key[5] = {0}; /* with its last byte, it is just above a number */
    struct packed_record record;
    for (bool more = true; more && packed_map_seek(&cache->packed, key, sizeof(key), &record);) {
        memcpy(key, record.key, record.key_len);
        struct row *copy = record.value_len != 0 ? record_read(&record) : NULL;
        more = visit(arg, copy != NULL ? copy : entry_find(table, get_be32(key))->row);
        mem_free(copy);
    }
}

void row_table_each_resident(const struct row_table *table, row_visit visit, void *arg)
{
    for (const struct kv_entry *entry = table->entries; entry != NULL; entry = entry->hh.next) {
        if (is_resident(table, entry->row) && !visit(arg, entry->row)) {
            return;
        }
    }
}

static int compare_numbers(const void *left, const void *right)
{
    const uint32_t a = *(const uint32_t *)left;
    const uint32_t b = *(const uint32_t *)right;
    return (a > b) - (a < b);
}

uint32_t *row_table_numbers(const struct row_table *table, const bool *buckets, size_t *ret_count)
{
    uint32_t *numbers = mem_array(table->count, sizeof(*numbers));
    size_t count = 0;
    for (size_t i = 0; i < table->slot_count; i++) {
        const struct row_slot *slot = &table->slots[i];
        if (slot->no != 0 && (buckets == NULL || buckets[slot->key_hash % MSG_BUCKETS])) {
            numbers[count++] = slot->no;
        }
    }
    qsort(numbers, count, sizeof(*numbers), compare_numbers);
    *ret_count = count;
    return mem_grow(numbers, count, sizeof(*numbers));
}
