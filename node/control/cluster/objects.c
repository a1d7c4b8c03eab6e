/*
 * Each kind has a packed map with a record for every object, which gives the order, and a hash
 * table of the objects that are decoded. The record of a resident object is empty.
 */
#include "node/control/cluster/objects.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/packed_map.h"
#include "node/control/cluster/list_parts.h"
#include "node/control/cluster/row_seal.h"
#include "proto/compat/stand_in.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    KIND_NUMBERS = 256,
    CHANGES_LOADED_MAX = 2048, /* changed objects stay decoded for the rest of the turn */
};

struct entry {
    struct object object; /* first: entries are handed out as objects */
    UT_hash_handle hh;
    struct object *stored; /* NULL unless `object` is a stand-in */
    size_t position;       /* in objects->loaded, counted from 1; 0: not there */
    uint32_t pins;
    bool is_resident; /* it cannot be decoded again, and its message is compact */
    bool is_replaced; /* it is the `before` of a change */
    bool shown;       /* in objects->shown */
    char id[];
};

/* In a record, the row's value follows. */
struct record_head {
    uint64_t age; /* modified_hlc minus created_hlc, which is mostly 0 */
    uint64_t writer;
    uint64_t modified_hlc;
};

struct kind_table {
    struct entry *by_id;
    struct entry *recent; /* the last one found, since callers often ask for it again */
    struct packed_map records;
};

struct objects {
    struct kind_table kinds[KIND_NUMBERS];
    struct row_seal *seal; /* NULL: nothing is sealed */
    row_finder find_row;   /* may be NULL */
    void *find_ctx;
    uint64_t damaged;
    uint64_t unknown_kinds;
    struct log_limit unknown_log;
    const struct object **shown; /* that have a status */
    size_t shown_count, shown_size;
    struct entry **loaded; /* a stack of what objects_release frees; holes are NULL */
    size_t loaded_count, loaded_size;
};

struct objects *objects_new(void)
{
    return mem_new(sizeof(struct objects));
}

void objects_use_seal(struct objects *objects, struct row_seal *seal)
{
    objects->seal = seal;
}

void objects_use_rows(struct objects *objects, row_finder find, void *ctx)
{
    objects->find_row = find;
    objects->find_ctx = ctx;
}

static void entry_free(struct entry *entry)
{
    struct object_message *message = entry->object.message;
    message_free(message->status); /* not part of a compact copy */
    message->status = NULL;
    (entry->is_resident ? message_compact_free : message_free)(&message->base);
    if (entry->stored != NULL) {
        entry->stored->message->status = NULL; /* borrowed */
        message_free(&entry->stored->message->base);
        mem_free(entry->stored);
    }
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
        HASH_FREE_ALL(table->by_id, entry_free);
        packed_map_deinit(&table->records);
    }
    mem_free(objects->loaded);
    mem_free(objects->shown);
    mem_free(objects);
}

static bool is_sealed(const struct objects *objects, const struct kind *kind, const struct row *row)
{
    return objects->seal != NULL && kind->secrets != NULL &&
           (kind->without_secrets == NULL || (row->flags & ROW_SECRET) != 0);
}

/* The message in a row, out of its seal when its kind is secret. */
static int unpack(const struct objects *objects, const struct kind *kind, const struct row *row,
                  struct object_message **ret_message, struct err_info *err)
{
    if (!is_sealed(objects, kind, row)) {
        return object_unpack(kind, row->value, row->value_len, ret_message, err);
    }
    const struct seal_row whose = {.kind = row->kind, .id = row->id, .id_len = row->id_len};
    const struct sealed_parts parts = row_seal_split(row->value, row->value_len);
    struct opened_value plain =
        row_seal_read(objects->seal, &whose, parts.sealed, parts.sealed_len, err);
    int rc = plain.rc;
    if (rc == RC_OK) {
        rc = object_unpack(kind, plain.bytes, plain.len, ret_message, err);
    } else if (parts.public_part != NULL) {
        /* Otherwise the requests of a protected route would go to a more open one. */
        log_error("no cluster key decrypts the secrets of an object", "kind=%s id=%.*s", kind->name,
                  (int)row->id_len, row->id);
        rc = object_unpack(kind, parts.public_part, parts.public_len, ret_message, err);
    }
    secret_free(plain.bytes, plain.len);
    return rc;
}

static bool objects_are_packed(const struct kind *kind)
{
    return kind->descriptor == &skein__route__descriptor ||
           kind->descriptor == &skein__backend__descriptor ||
           kind->descriptor == &skein__endpoint__descriptor;
}

/* Takes over the message. */
static struct entry *entry_new(const struct kind *kind, const void *id, size_t id_len,
                               struct object_message *message, const struct record_head *head)
{
    struct entry *entry = mem_new(sizeof(*entry) + id_len + 1);
    memcpy(entry->id, id, id_len);
    message_free(message->status); /* a peer has no say in it */
    message->status = NULL;
    entry->object = (struct object){
        .kind = kind,
        .message = message,
        .id = entry->id,
        .created_hlc = head->modified_hlc - head->age,
        .modified_hlc = head->modified_hlc,
        .writer = head->writer,
    };
    return entry;
}

static void push_loaded(struct objects *objects, struct entry *entry)
{
    if (objects->loaded_count == objects->loaded_size) {
        objects->loaded_size = MAX(objects->loaded_size * 2, (size_t)64);
        objects->loaded = mem_grow(objects->loaded, objects->loaded_size, sizeof(struct entry *));
    }
    objects->loaded[objects->loaded_count++] = entry;
    entry->position = objects->loaded_count;
}

static void entry_add(struct objects *objects, struct entry *entry)
{
    struct kind_table *table = &objects->kinds[entry->object.kind->number];
    HASH_ADD_KEYPTR(hh, table->by_id, entry->id, strlen(entry->id), entry);
    if (!entry->is_resident) {
        push_loaded(objects, entry);
    }
}

static void entry_remove(struct objects *objects, struct entry *entry)
{
    struct kind_table *table = &objects->kinds[entry->object.kind->number];
    HASH_DEL(table->by_id, entry);
    table->recent = NULL;
}

static struct entry *entry_load(struct objects *objects, const struct kind *kind,
                                const struct packed_record *record)
{
    struct record_head head;
    struct object_message *message = NULL;
    memcpy(&head, record->value, sizeof(head));
    int rc = object_unpack(kind, record->value + sizeof(head), record->value_len - sizeof(head),
                           &message, NULL);
    ASSERT(rc == RC_OK); /* the same bytes were unpacked before they were stored */
    struct entry *entry = entry_new(kind, record->key, record->key_len, message, &head);
    entry_add(objects, entry);
    return entry;
}

static struct entry *entry_find(struct objects *objects, const struct kind *kind, const void *id,
                                size_t len)
{
    struct kind_table *table = &objects->kinds[kind->number];
    struct entry *entry = table->recent;
    struct packed_record record;
    if (entry == NULL || entry->hh.keylen != len || memcmp(entry->id, id, len) != 0) {
        HASH_FIND(hh, table->by_id, id, len, entry);
        table->recent = entry;
    }
    if (entry != NULL && entry->position == 0 && !entry->is_resident) {
        push_loaded(objects, entry); /* the caller keeps it even if its last pin goes */
    }
    return entry == NULL && objects_are_packed(kind) &&
                   packed_map_get(&table->records, id, len, &record)
               ? entry_load(objects, kind, &record)
               : entry;
}

/* Replaces the record. NULL when the row does not unpack to an object of its id. */
static struct entry *entry_store(struct objects *objects, const struct kind *kind,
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
    list_parts_join(message, id, objects->find_row, objects->find_ctx);
    uint64_t modified_hlc = MAX(row->hlc, row->created_hlc); /* generated rows are backdated */
    const struct record_head head = {modified_hlc - row->created_hlc, row->dot.origin.node,
                                     modified_hlc};
    struct entry *entry = entry_new(kind, row->id, row->id_len, message, &head);
    struct packed_record record = {.key = (const uint8_t *)row->id, .key_len = row->id_len};
    uint8_t *bytes = NULL;
    /* The key that opens a secret row may be gone when the object is next needed. */
    entry->is_resident = !objects_are_packed(kind) || is_sealed(objects, kind, row);
    if (crash_config_is_blocked(object_crash_subject(&entry->object))) {
        entry->is_resident = true;
        entry->stored = mem_new(sizeof(*entry->stored));
        *entry->stored = entry->object;
        entry->object.message = stand_in_new(kind, message);
    } else if (entry->is_resident) {
        entry->object.message = (void *)message_compact(&message->base);
        message_free(&message->base);
    } else {
        record.value_len = sizeof(head) + row->value_len;
        record.value = bytes = mem_grow(NULL, record.value_len, 1);
        memcpy(bytes, &head, sizeof(head));
        memcpy(bytes + sizeof(head), row->value, row->value_len);
    }
    packed_map_put(&objects->kinds[kind->number].records, &record);
    mem_free(bytes);
    entry_add(objects, entry);
    return entry;
}

/* ---- statuses ---- */

/* Objects of this table are handed out as const, and are entries. */
static struct entry *entry_of(const struct object *object)
{
    return CONTAINER_OF(unconst(object), struct entry, object);
}

const struct object *objects_stored(const struct object *object)
{
    struct object *stored = object != NULL ? entry_of(object)->stored : NULL;
    if (stored == NULL) {
        return object;
    }
    stored->message->status = object->message->status;
    return stored;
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
    (void)objects_stored(object); /* ends its loan of the status */
}

void objects_drop_statuses(struct objects *objects)
{
    while (objects->shown_count != 0) {
        objects_drop_status(objects, objects->shown[objects->shown_count - 1]);
    }
}

/* ---- lifetimes ---- */

size_t objects_mark(const struct objects *objects)
{
    return objects->loaded_count;
}

void objects_release(struct objects *objects, size_t mark)
{
    while (objects->loaded_count > mark) {
        struct entry *entry = objects->loaded[--objects->loaded_count];
        if (entry != NULL && entry->pins != 0) {
            entry->position = 0;
        } else if (entry != NULL) {
            objects_drop_status(objects, &entry->object);
            entry_remove(objects, entry);
            entry_free(entry);
        }
    }
    if (objects->loaded_count == 0 && objects->loaded_size > 2 * (size_t)CHANGES_LOADED_MAX) {
        MEM_FREE(objects->loaded);
        objects->loaded_size = 0;
    }
}

void objects_pin(const struct object *object)
{
    entry_of(object)->pins++;
}

void objects_unpin(struct objects *objects, const struct object *object)
{
    struct entry *entry = entry_of(object);
    ASSERT(entry->pins != 0);
    if (--entry->pins == 0 && entry->position == 0 && !entry->is_resident && !entry->is_replaced) {
        push_loaded(objects, entry);
    }
}

/* ---- rows in, objects out ---- */

void objects_apply(struct objects *objects, const struct row *row,
                   struct objects_change *ret_change)
{
    *ret_change = (struct objects_change){.objects = objects, .mark = objects_mark(objects)};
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
    struct entry *before = entry_find(objects, kind, row->id, row->id_len);
    if (before != NULL) {
        objects_drop_status(objects, &before->object);
        entry_remove(objects, before);
        before->is_replaced = true;
        if (before->position != 0) {
            objects->loaded[before->position - 1] = NULL;
        }
    }
    struct entry *now = row_is_live(row) ? entry_store(objects, kind, row) : NULL;
    if (now == NULL) {
        packed_map_remove(&table->records, row->id, row->id_len);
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
    if (change->mark >= CHANGES_LOADED_MAX) {
        objects_release(change->objects, change->mark);
    }
}

const struct object *objects_find(const struct objects *objects, const struct kind *kind,
                                  const char *id)
{
    struct entry *entry = entry_find(unconst(objects), kind, id, strlen(id));
    return entry != NULL ? &entry->object : NULL;
}

bool objects_next_id(struct objects *objects, const struct kind *kind, bool is_after,
                     char id[OBJECT_ID_MAX + 1])
{
    struct packed_record record; /* with its NUL, an id is just above itself */
    if (!packed_map_seek(&objects->kinds[kind->number].records, id, strlen(id) + is_after,
                         &record)) {
        return false;
    }
    memcpy(id, record.key, record.key_len);
    id[record.key_len] = '\0';
    return true;
}

static void walk(struct objects *objects, const struct kind *kind, const char *from, bool releases,
                 object_visit visit, void *arg)
{
    char id[OBJECT_ID_MAX + 1];
    bool is_after = snprintf(id, sizeof(id), "%s", from != NULL ? from : "") >= (int)sizeof(id);
    for (; objects_next_id(objects, kind, is_after, id); is_after = true) {
        size_t mark = objects_mark(objects);
        if (!visit(arg, objects_find(objects, kind, id))) {
            return;
        }
        if (releases) {
            objects_release(objects, mark);
        }
    }
}

void objects_each(struct objects *objects, const struct kind *kind, const char *from,
                  object_visit visit, void *arg)
{
    walk(objects, kind, from, false, visit, arg);
}

void objects_scan(struct objects *objects, const struct kind *kind, const char *from,
                  object_visit visit, void *arg)
{
    walk(objects, kind, from, true, visit, arg);
}

size_t objects_count(const struct objects *objects, const struct kind *kind)
{
    return objects->kinds[kind->number].records.count;
}

uint64_t objects_damaged(const struct objects *objects)
{
    return objects->damaged;
}

uint64_t objects_unknown_kinds(const struct objects *objects)
{
    return objects->unknown_kinds;
}

const Skein__SettingsSpec *objects_settings(const struct objects *objects)
{
    const struct object *settings = objects_find(objects, kind_by_name("Settings"), "default");
    return settings != NULL ? (const Skein__SettingsSpec *)settings->message->spec : NULL;
}

/* ---- crash subjects ---- */

uint64_t object_crash_subject(const struct object *object)
{
    if (object == NULL || object->writer == 0) {
        return 0;
    }
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    bool places_routes = type == &skein__shard__descriptor ||
                         type == &skein__namespace__descriptor ||
                         type == &skein__listener__descriptor;
    return crash_object_subject(object->kind->number, object->id, strlen(object->id),
                                object->modified_hlc) |
           (places_routes ? CRASH_BULK_BIT : 0);
}

static uint64_t subject_at(struct objects *objects, const struct kind *kind, const char *id)
{
    struct packed_record record;
    struct record_head head;
    if (!packed_map_get(&objects->kinds[kind->number].records, id, strlen(id), &record) ||
        record.value_len == 0) {
        return object_crash_subject(objects_find(objects, kind, id));
    }
    memcpy(&head, record.value, sizeof(head));
    return crash_object_subject(kind->number, id, strlen(id), head.modified_hlc);
}

const struct object *objects_find_subject(struct objects *objects, uint64_t subject)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        char id[OBJECT_ID_MAX + 1] = "";
        while (objects_next_id(objects, kind, true, id)) {
            char *slash = strchr(id, '/');
            if (slash != NULL &&
                crash_tenant(id, (size_t)(slash - id)) != crash_tenant_of(subject)) {
                slash[0] = '/' + 1; /* sorts after the ids of this namespace */
                slash[1] = '\0';
            } else if (subject_at(objects, kind, id) == subject) {
                return objects_find(objects, kind, id);
            }
        }
    }
    return NULL;
}
