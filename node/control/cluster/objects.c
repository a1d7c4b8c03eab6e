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
#include "node/control/cluster/policy_table.h"
#include "node/control/cluster/row_seal.h"
#include "proto/compat/policy_mark.h"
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
    struct object *stored; /* NULL unless `object` is a stand-in or an effective Route */
    struct effective_route *effective;
    size_t position; /* in objects->loaded, counted from 1; 0: not there */
    uint32_t pins;
    bool is_resident; /* it cannot be decoded again, and its message is compact */
    bool is_blocked;  /* `object` is a stand-in */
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
    struct policy_table policies;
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
    if (entry->is_blocked) {
        message_compact_free(&message->base);
    }
    if (entry->stored != NULL) {
        message = entry->stored->message;
        message->status = NULL; /* borrowed */
        effective_route_free(entry->effective);
        mem_free(entry->stored);
    }
    (entry->is_resident ? message_compact_free : message_free)(&message->base);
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
    policy_table_deinit(&objects->policies);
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
                  struct object_message **ret_message, bool *ret_lacks_key, struct err_info *err)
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
        *ret_lacks_key = true;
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

static bool is_route(const struct kind *kind)
{
    return kind->descriptor == &skein__route__descriptor;
}

/* A crash counts against the object that changed last. Otherwise a Policy could crash nodes twice
 * for each of its Routes, and correcting it would lift no block. */
static uint64_t newer_policy_subject(const struct object *route, const struct policy_list *policies)
{
    uint64_t newest_hlc = route->modified_hlc;
    uint64_t subject = 0;
    for (size_t i = 0; i < policies->count; i++) {
        const struct route_policy *policy = policies->items[i];
        if (policy->modified_hlc > newest_hlc) {
            newest_hlc = policy->modified_hlc;
            subject = crash_object_subject(kind_by_name("Policy")->number, policy->id,
                                           strlen(policy->id), newest_hlc);
        }
    }
    return subject;
}

/* Turns the message that was written into the one that the node serves. */
static void entry_resolve(struct objects *objects, struct entry *entry)
{
    struct object *object = &entry->object;
    if (entry->is_resident) {
        ProtobufCMessage *loose = &object->message->base;
        object->message = (void *)message_compact(loose);
        message_free(loose);
    }
    const struct policy_list *policies =
        is_route(object->kind) ? policy_table_of_route(&objects->policies, entry->id) : NULL;
    if (policies != NULL && policies->count != 0) {
        entry->effective = effective_route_new(object->message, policies, NULL);
    }
    if (entry->effective != NULL || entry->is_blocked) {
        entry->stored = mem_dup(object, sizeof(*object));
    }
    if (entry->effective != NULL) {
        object->message = &entry->effective->message;
        object->policy_subject = newer_policy_subject(object, policies);
    }
    if (entry->is_blocked) {
        object->message = stand_in_new(object->kind, object->message);
    }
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
    entry_resolve(objects, entry);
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
                                 const struct row *row, bool *ret_lacks_key)
{
    struct err_info err = {0};
    struct object_message *message = NULL;
    int rc = unpack(objects, kind, row, &message, ret_lacks_key, &err);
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
    if (policy_mark_is_carrier(message)) {
        message_free(&message->base);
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
    entry->is_blocked = crash_config_is_blocked(object_crash_subject(&entry->object));
    entry->is_resident =
        entry->is_blocked || !objects_are_packed(kind) || is_sealed(objects, kind, row);
    if (is_route(kind)) {
        (void)policy_table_bind(&objects->policies, entry->id, message);
    }
    entry_resolve(objects, entry);
    if (!entry->is_resident) {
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

const struct effective_route *objects_effective(const struct object *object)
{
    return object != NULL ? entry_of(object)->effective : NULL;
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

/* Makes the entry the `before` of a change. */
static void entry_retire(struct objects *objects, struct entry *entry)
{
    objects_drop_status(objects, &entry->object);
    entry_remove(objects, entry);
    entry->is_replaced = true;
    if (entry->position != 0) {
        objects->loaded[entry->position - 1] = NULL;
    }
}

/* A Policy that exists but cannot be used closes its routes, even if the table lacks it. */
static void store_policy(struct objects *objects, const struct kind *kind, const struct row *row,
                         const struct entry *now, bool lacks_key)
{
    char id[ROW_ID_MAX + 1];
    (void)snprintf(id, sizeof(id), "%.*s", (int)row->id_len, row->id);
    struct route_policy *policy = NULL;
    if (now != NULL) {
        CRASH_SCOPE(object_crash_subject(&now->object));
        policy = route_policy_new(id, now->object.message,
                                  lacks_key ? "has secrets that no cluster key decrypts" : NULL);
        policy->modified_hlc = policy->refusal == NULL ? now->object.modified_hlc : 0;
    } else if (row_is_live(row)) {
        policy = route_policy_new(id, NULL, "cannot be read");
    } else if ((row->flags & (ROW_TOMBSTONE | ROW_GONE)) == 0) {
        struct object_message *message = NULL;
        int rc = unpack(objects, kind, row, &message, &lacks_key, NULL);
        policy = route_policy_new(id, rc == RC_OK ? message : NULL,
                                  "is in quarantine; see skeinctl quarantine");
        message_free(rc == RC_OK ? &message->base : NULL);
    }
    policy_table_put(&objects->policies, id, policy);
}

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
        entry_retire(objects, before);
    }
    bool lacks_key = false;
    struct entry *now = row_is_live(row) ? entry_store(objects, kind, row, &lacks_key) : NULL;
    if (kind->descriptor == &skein__policy__descriptor) {
        store_policy(objects, kind, row, now, lacks_key);
    } else if (is_route(kind) && now == NULL && before != NULL) {
        (void)policy_table_bind(&objects->policies, before->id, NULL);
    }
    if (now == NULL) {
        packed_map_remove(&table->records, row->id, row->id_len);
    }
    ret_change->now = now != NULL ? &now->object : NULL;
    ret_change->before = before != NULL ? &before->object : NULL;
}

const struct policy_table *objects_policies(const struct objects *objects)
{
    return &objects->policies;
}

bool objects_are_outdated(const struct objects *objects)
{
    return policy_table_is_outdated(&objects->policies);
}

void objects_update_next(struct objects *objects, struct objects_change *ret_change)
{
    const struct kind *kind = kind_by_name("Route");
    char outdated[OBJECT_ID_MAX + 1];
    char *id = outdated;
    *ret_change = (struct objects_change){.objects = objects, .mark = objects_mark(objects)};
    if (!policy_table_take_outdated(&objects->policies, outdated)) {
        id = policy_table_scan(&objects->policies);
        if (!policy_table_scan_continues(&objects->policies,
                                         objects_next_id(objects, kind, true, id))) {
            return;
        }
    }
    struct entry *before = entry_find(objects, kind, id, strlen(id));
    const struct object *written = objects_stored(&before->object);
    if (!policy_table_bind(&objects->policies, id, written->message)) {
        return;
    }
    entry_retire(objects, before);
    const struct record_head head = {written->modified_hlc - written->created_hlc, written->writer,
                                     written->modified_hlc};
    struct entry *now =
        entry_new(kind, id, strlen(id), (void *)message_copy(&written->message->base), &head);
    now->is_resident = before->is_resident;
    now->is_blocked = before->is_blocked;
    entry_resolve(objects, now);
    entry_add(objects, now);
    ret_change->now = &now->object;
    ret_change->before = &before->object;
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
    if (object->policy_subject != 0) {
        return object->policy_subject;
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
        return object_crash_subject(objects_stored(objects_find(objects, kind, id)));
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
