/*
 * One hash and one ordered array per kind. The array is sorted when somebody reads it in order, so
 * that loading 100,000 rows costs one sort; a removed element leaves a hole until then.
 */
#include "node/control/cluster/objects.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/cluster/row_seal.h"
#include "proto/compact.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KIND_NUMBERS = 256 };

struct entry {
    struct object object; /* first: entries are handed out as objects; message is compact */
    size_t position;      /* in ordered */
    UT_hash_handle hh;
    bool shown; /* in objects->shown */
    char id[];
};

struct kind_table {
    struct entry *by_id;
    struct entry **ordered; /* holes are NULL */
    size_t used;            /* elements of ordered, holes included */
    size_t size;
    size_t sorted; /* so many are in order, but for holes; the rest came later */
    bool holes;
};

struct objects {
    struct kind_table kinds[KIND_NUMBERS];
    struct row_seal *seal; /* NULL: nothing is sealed */
    uint64_t damaged;
    uint64_t unknown_kinds;
    struct log_limit unknown_log;
    const struct object **shown; /* that have a status */
    size_t shown_count, shown_size;
    struct part_cache parts;
};

struct objects *objects_new(void)
{
    return mem_new(sizeof(struct objects));
}

void objects_use_seal(struct objects *objects, struct row_seal *seal)
{
    objects->seal = seal;
}

static void entry_free(struct entry *entry)
{
    message_free(entry->object.message->status); /* not part of the compact copy */
    entry->object.message->status = NULL;
    object_compact_free(entry->object.message);
    mem_free(entry);
}

void objects_free(struct objects *objects)
{
    if (objects == NULL) {
        return;
    }
    objects_drop_statuses(objects);
    for (size_t i = 0; i < KIND_NUMBERS; i++) {
        struct kind_table *table = &objects->kinds[i];
        struct entry *entry, *next;
        HASH_ITER (hh, table->by_id, entry, next) {
            HASH_DEL(table->by_id, entry);
            entry_free(entry);
        }
        MEM_FREE(table->ordered);
    }
    part_cache_clear(&objects->parts);
    mem_free(objects->shown);
    mem_free(objects);
}

/* The message in a row, out of its seal when its kind is secret. */
static int unpack(const struct objects *objects, const struct kind *kind, const struct row *row,
                  struct object_message **ret_message, struct err_info *err)
{
    if (objects->seal == NULL || kind->secrets == NULL ||
        (kind->without_secrets != NULL && (row->flags & ROW_SECRET) == 0)) {
        return object_unpack(kind, row->value, row->value_len, ret_message, err);
    }
    uint8_t *plain = mem_new(MAX(row->value_len, (size_t)1));
    const struct seal_row whose = {.kind = row->kind, .id = row->id, .id_len = row->id_len};
    const struct sealed_parts parts = row_seal_split(row->value, row->value_len);
    int rc = row_seal_open(objects->seal, &whose, parts.sealed, parts.sealed_len, plain, err);
    if (rc == RC_OK) {
        rc = object_unpack(kind, plain, parts.sealed_len - SEAL_OVERHEAD, ret_message, err);
    } else if (parts.public_part != NULL) {
        /* Otherwise the requests of a protected route would go to a more open one. */
        log_error("no cluster key decrypts the secrets of an object", "kind=%s id=%.*s", kind->name,
                  (int)row->id_len, row->id);
        rc = object_unpack(kind, parts.public_part, parts.public_len, ret_message, err);
    }
    crypto_wipe(plain, row->value_len);
    mem_free(plain);
    return rc;
}

/* NULL when the row does not unpack to an object of its id. */
static struct entry *entry_new(struct objects *objects, const struct kind *kind,
                               const struct row *row)
{
    struct err_info err = {0};
    struct object_message *message = NULL;
    int rc = unpack(objects, kind, row, &message, &err);
    char id[OBJECT_ID_MAX + 1];
    if (rc == RC_OK && (object_id(kind, message->metadata, id) != row->id_len ||
                        memcmp(id, row->id, row->id_len) != 0)) {
        message_free(&message->base);
        rc = err_set(&err, RC_CORRUPT, "its metadata names another object");
    }
    if (rc != RC_OK) {
        objects->damaged++;
        log_error("a replicated object cannot be read and is ignored",
                  "kind=%s id=%.*s written_by=%016llx reason=\"%s\"", kind->name, (int)row->id_len,
                  row->id, (unsigned long long)row->dot.origin.node, err.text);
        return NULL;
    }
    struct entry *entry = mem_new(sizeof(*entry) + row->id_len + 1);
    memcpy(entry->id, row->id, row->id_len);
    message_free(message->status); /* a peer has no say in it */
    message->status = NULL;
    entry->object = (struct object){
        .kind = kind,
        .message = object_compact(&objects->parts, message),
        .id = entry->id,
        .created_hlc = row->created_hlc,
        .modified_hlc = MAX(row->hlc, row->created_hlc), /* generated rows are backdated */
        .writer = row->dot.origin.node,
    };
    return entry;
}

static void table_add(struct kind_table *table, struct entry *entry)
{
    HASH_ADD_KEYPTR(hh, table->by_id, entry->id, strlen(entry->id), entry);
    if (table->used == table->size) {
        table->size = MAX(table->size * 2, (size_t)64);
        table->ordered = mem_grow(table->ordered, table->size, sizeof(struct entry *));
    }
    const struct entry *last = table->used != 0 ? table->ordered[table->used - 1] : NULL;
    bool in_order = table->sorted == table->used &&
                    (table->used == 0 || (last != NULL && strcmp(last->id, entry->id) < 0));
    table->sorted += in_order;
    entry->position = table->used;
    table->ordered[table->used++] = entry;
}

static void table_remove(struct kind_table *table, struct entry *entry)
{
    HASH_DEL(table->by_id, entry);
    table->ordered[entry->position] = NULL;
    table->holes = true;
}

static int compare_entries(const void *a, const void *b)
{
    const struct entry *const *left = a;
    const struct entry *const *right = b;
    return strcmp((*left)->id, (*right)->id);
}

/* Returns how many there are between the two. */
static size_t close_holes(struct entry **ordered, size_t from, size_t end, size_t to)
{
    size_t first = to;
    for (size_t i = from; i < end; i++) {
        if (ordered[i] != NULL) {
            ordered[to++] = ordered[i];
        }
    }
    return to - first;
}

/* What came later is sorted by itself and merged from the end, into the place of both: after a few
 * changes of very many objects this costs little more than a look at each pointer. */
static void table_sort(struct kind_table *table)
{
    if (table->sorted == table->used && !table->holes) {
        return;
    }
    struct entry **ordered = table->ordered;
    size_t old = close_holes(ordered, 0, table->sorted, 0);
    size_t new = close_holes(ordered, table->sorted, table->used, old);
    struct entry **late = mem_dup(ordered + old, new * sizeof(struct entry *));
    if (new > 1) {
        qsort(late, new, sizeof(struct entry *), compare_entries);
    }
    table->used = old + new;
    for (size_t to = table->used; new > 0; to--) {
        bool is_old = old > 0 && strcmp(ordered[old - 1]->id, late[new - 1]->id) > 0;
        ordered[to - 1] = is_old ? ordered[--old] : late[--new];
    }
    mem_free(late);
    for (size_t i = 0; i < table->used; i++) {
        ordered[i]->position = i;
    }
    table->sorted = table->used;
    table->holes = false;
}

static struct entry *table_find(const struct kind_table *table, const char *id, size_t len)
{
    struct entry *entry = NULL;
    HASH_FIND(hh, table->by_id, id, len, entry);
    return entry;
}

/* ---- statuses ---- */

/* Objects of this table are handed out as const, and are entries. */
static struct entry *entry_of(const struct object *object)
{
    return CONTAINER_OF(unconst(object), struct entry, object);
}

void objects_hold_status(struct objects *objects, const struct object *object)
{
    struct entry *entry = entry_of(object);
    if (entry->shown) {
        return; /* of a kind that has no status it is asked for again and again */
    }
    entry->shown = true;
    if (objects->shown_count == objects->shown_size) {
        objects->shown_size = MAX(objects->shown_size * 2, (size_t)64);
        objects->shown = mem_grow(objects->shown, objects->shown_size, sizeof(*objects->shown));
    }
    objects->shown[objects->shown_count++] = object;
}

void objects_drop_status(struct objects *objects, const struct object *object)
{
    if (!entry_of(object)->shown) {
        return;
    }
    size_t idx = objects->shown_count - 1;
    while (objects->shown[idx] != object) {
        idx--; /* it is there */
    }
    objects->shown[idx] = objects->shown[--objects->shown_count];
    entry_of(object)->shown = false;
    message_free(object->message->status);
    object->message->status = NULL;
}

void objects_drop_statuses(struct objects *objects)
{
    while (objects->shown_count != 0) {
        objects_drop_status(objects, objects->shown[objects->shown_count - 1]);
    }
}

/* ---- rows in, objects out ---- */

void objects_apply(struct objects *objects, const struct row *row,
                   struct objects_change *ret_change)
{
    *ret_change = (struct objects_change){0};
    const struct kind *kind = kind_by_number(row->kind);
    if (kind == NULL || row->kind >= KIND_NUMBERS) {
        uint32_t suppressed = 0;
        objects->unknown_kinds += row_is_live(row);
        if (row_is_live(row) && log_limit_pass(&objects->unknown_log, 1, &suppressed)) {
            log_warn("a row of an unknown kind is replicated but not used", "kind=%u more=%u",
                     (unsigned)row->kind, suppressed);
        }
        return;
    }
    struct kind_table *table = &objects->kinds[row->kind];
    struct entry *before = table_find(table, row->id, row->id_len);
    struct entry *now = !row_is_live(row) ? NULL : entry_new(objects, kind, row);
    if (before != NULL) {
        objects_drop_status(objects, &before->object);
    }
    if (before != NULL && now != NULL) {
        /* The place in the order stays. */
        now->position = before->position;
        table->ordered[now->position] = now;
        HASH_DEL(table->by_id, before);
        HASH_ADD_KEYPTR(hh, table->by_id, now->id, strlen(now->id), now);
    } else if (before != NULL) {
        table_remove(table, before);
        if (table->used / 2 > HASH_COUNT(table->by_id)) {
            table_sort(table); /* otherwise holes accumulate on a node where nobody lists objects */
        }
    } else if (now != NULL) {
        table_add(table, now);
    }
    ret_change->now = now != NULL ? &now->object : NULL;
    ret_change->before = before != NULL ? &before->object : NULL;
}

void objects_change_done(struct objects_change *change)
{
    if (change->before != NULL) {
        entry_free(CONTAINER_OF(change->before, struct entry, object));
        change->before = NULL;
    }
}

const struct object *objects_find(const struct objects *objects, const struct kind *kind,
                                  const char *id)
{
    struct entry *entry = table_find(&objects->kinds[kind->number], id, strlen(id));
    return entry != NULL ? &entry->object : NULL;
}

void objects_each(struct objects *objects, const struct kind *kind, const char *from,
                  bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct kind_table *table = &objects->kinds[kind->number];
    table_sort(table);
    size_t low = 0;
    size_t high = from != NULL ? table->used : 0;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (strcmp(table->ordered[middle]->id, from) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    for (size_t i = low; i < table->used; i++) {
        if (!visit(arg, &table->ordered[i]->object)) {
            return;
        }
    }
}

size_t objects_count(const struct objects *objects, const struct kind *kind)
{
    return HASH_COUNT(objects->kinds[kind->number].by_id);
}

uint64_t objects_damaged(const struct objects *objects)
{
    return objects->damaged;
}

uint64_t objects_unknown_kinds(const struct objects *objects)
{
    return objects->unknown_kinds;
}
