/*
 * Indexes the history rows and lists them.
 */
#include "node/control/history/history_index.h"

#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/history/snapshot.h"
#include "node/control/module/module.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

enum { KEY_SIZE = OBJECT_ID_MAX + 2 };

static int history_new(struct control *control, struct err_info *err UNUSED)
{
    struct history *history = mem_new(sizeof(*history));
    history->core = control->core;
    history->objects = control->objects;
    history->seal = control->seal;
    history->sweep_ms = time_mono_ms() + CLOCK_JUMP_TRUST_MS; /* a clock may start wrong */
    control->history = history;
    return RC_OK;
}

static void history_free(void *self)
{
    struct history *history = self;
    struct history_object *object = history->by_object;
    HASH_CLEAR(hh, history->entries);
    HASH_CLEAR(hh, history->by_object);
    while (object != NULL) {
        struct history_object *next = object->hh.next;
        while (object->newest != NULL) {
            struct history_entry *entry = object->newest;
            object->newest = entry->next;
            mem_free(entry);
        }
        mem_free(object);
        object = next;
    }
    mem_free(history);
}

struct history_object *history_find(const struct history *history, const struct kind *kind,
                                    const char *id)
{
    char key[KEY_SIZE] = "";
    struct history_object *object = NULL;
    (void)snprintf(key, sizeof(key), "%c%s", kind->number, id);
    HASH_FIND_STR(history->by_object, key, object);
    return object;
}

static struct history_object *use_object(struct history *history, const struct kind *kind,
                                         const char *id)
{
    struct history_object *object = history_find(history, kind, id);
    if (object == NULL) {
        size_t len = strlen(id) + 1;
        object = mem_new(sizeof(*object) + len + 1);
        object->kind = kind;
        (void)snprintf(object->key, len + 1, "%c%s", kind->number, id);
        HASH_ADD_KEYPTR(hh, history->by_object, object->key, len, object);
    }
    return object;
}

enum history_class history_class_of(const Skein__Rows__Change *record)
{
    if (record->before == NULL) {
        return HISTORY_CREATION;
    }
    return record->endpoints_only ? HISTORY_ENDPOINTS : HISTORY_EDIT;
}

static int newest_first(const struct history_entry *a, const struct history_entry *b)
{
    return a->hlc != b->hlc ? (a->hlc < b->hlc) - (a->hlc > b->hlc) : strcmp(b->slot, a->slot);
}

static void remove_entry(struct history *history, struct history_entry *entry)
{
    struct history_object *object = entry->object;
    history->usage[entry->class_].count--;
    history->usage[entry->class_].bytes -= entry->bytes;
    HASH_DEL(history->entries, entry);
    LL_DELETE(object->newest, entry);
    mem_free(entry);
    if (object->newest == NULL) {
        HASH_DEL(history->by_object, object);
        mem_free(object);
    }
}

static void add_entry(struct history *history, const struct row *row,
                      const Skein__Rows__Change *record)
{
    const struct kind *kind = kind_by_number((uint16_t)record->kind);
    if (kind == NULL || record->id == NULL || strlen(record->id) > OBJECT_ID_MAX ||
        row->id_len <= HISTORY_NODE_DIGITS || row->id_len >= HISTORY_SLOT_SIZE) {
        return;
    }
    struct history_entry *entry = mem_new(sizeof(*entry));
    memcpy(entry->slot, row->id, row->id_len);
    entry->is_own = row->dot.origin.node == gossip_origin(history->core).node;
    entry->class_ = history_class_of(record);
    entry->bytes = row->value_len;
    entry->hlc = row->hlc;
    entry->write_id = record->write_id;
    entry->object = use_object(history, kind, record->id);
    entry->object->revision = MAX(entry->object->revision, record->revision);
    LL_INSERT_INORDER(entry->object->newest, entry, newest_first);
    HASH_ADD(hh, history->entries, slot, row->id_len, entry);
    history->usage[entry->class_].count++;
    history->usage[entry->class_].bytes += entry->bytes;
    history->has_written |= entry->is_own; /* only now: a tick may pass while the disk works */
}

static Skein__Rows__Change *unpack(const struct row *row)
{
    return row != NULL && row_is_live(row)
               ? skein__rows__change__unpack(NULL, row->value_len, row->value)
               : NULL;
}

static void history_apply(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct history *history = self;
    struct history_entry *entry = NULL;
    HASH_FIND(hh, history->entries, row->id, row->id_len, entry);
    if (entry != NULL && entry->is_own && !row_is_live(row)) {
        uint32_t slot = (uint32_t)strtoul(entry->slot + HISTORY_NODE_DIGITS, NULL, 16);
        history->next_slot = MIN(history->next_slot, slot);
    }
    if (entry != NULL) {
        remove_entry(history, entry);
    }
    Skein__Rows__Change *record = unpack(row);
    if (record != NULL) {
        add_entry(history, row, record);
        message_free(&record->base);
    }
}

Skein__Rows__Change *history_read(const struct history *history, const struct history_entry *entry)
{
    return unpack(gossip_find(history->core, HISTORY_ROW_KIND, entry->slot, strlen(entry->slot)));
}

static int compare_pointers(const void *a, const void *b)
{
    return newest_first(*(const struct history_entry *const *)a,
                        *(const struct history_entry *const *)b);
}

const struct history_entry **history_sorted(const struct history *history)
{
    const struct history_entry **list = mem_array(HASH_COUNT(history->entries) + 1, sizeof(void *));
    size_t count = 0;
    for (const struct history_entry *at = history->entries; at != NULL; at = at->hh.next) {
        list[count++] = at;
    }
    qsort(list, count, sizeof(void *), compare_pointers);
    return list;
}

static void append_item(const struct history *history, const struct history_entry *entry,
                        const struct admin_history_query *query, json_t *items)
{
    Skein__Rows__Change *record = history_read(history, entry);
    if (record == NULL) {
        return;
    }
    const struct kind *kind = entry->object->kind;
    const char *action = record->before == NULL ? "created" : "configured";
    char time[TIME_TEXT_MAX];
    json_t *item = json_pack("{s:s, s:o, s:I, s:s, s:s, s:o, s:o}", "kind", kind->name, "id",
                             problem_string(record->id), "revision", (json_int_t)record->revision,
                             "action", record->after == NULL ? "deleted" : action, "time",
                             time_format_wall(hlc_wall_ms(entry->hlc), time), "user",
                             problem_string(record->user != NULL ? record->user : ""), "node",
                             problem_string(record->node != NULL ? record->node : ""));
    uint32_t objects =
        query->namespace_ != NULL ? record->namespace_objects : record->write_objects;
    if (objects > 1) {
        (void)json_object_set_new(item, "writeObjects", json_integer(objects));
    }
    if (query->id != NULL) { /* a NULL value sets nothing */
        (void)json_object_set_new(
            item, "before", snapshot_documents(record->before, history->seal, kind, record->id));
        (void)json_object_set_new(
            item, "after", snapshot_documents(record->after, history->seal, kind, record->id));
    }
    (void)json_array_append_new(items, item);
    message_free(&record->base);
}

static bool matches(const struct history_object *object, const struct admin_history_query *query)
{
    const char *id = object->key + 1;
    size_t len = query->namespace_ != NULL ? strlen(query->namespace_) : 0;
    return (query->kind == NULL || query->kind == object->kind) &&
           (query->namespace_ == NULL ||
            (object->kind->namespaced && strncmp(id, query->namespace_, len) == 0 &&
             id[len] == '/'));
}

/* Adds the entry's write to a set. Returns false if the set has it already. */
static bool add_write(json_t *writes, const struct history_entry *entry)
{
    const char *key = (const char *)&entry->write_id;
    if (entry->write_id != 0 && json_object_getn(writes, key, sizeof(entry->write_id)) != NULL) {
        return false;
    }
    (void)json_object_setn_new_nocheck(writes, key, sizeof(entry->write_id), json_true());
    return true;
}

json_t *history_list(const struct history *history, const struct admin_history_query *query)
{
    json_t *items = json_array();
    if (query->id != NULL) {
        const struct history_object *object = history_find(history, query->kind, query->id);
        for (const struct history_entry *at = object != NULL ? object->newest : NULL;
             at != NULL && json_array_size(items) < query->limit; at = at->next) {
            append_item(history, at, query, items);
        }
        return items;
    }
    const struct history_entry **list = history_sorted(history);
    json_t *writes = json_object();
    for (size_t i = 0; list[i] != NULL && json_array_size(items) < query->limit; i++) {
        if (matches(list[i]->object, query) && (!query->by_write || add_write(writes, list[i]))) {
            append_item(history, list[i], query, items);
        }
    }
    json_decref(writes);
    mem_free(list);
    return items;
}

MODULE(history) = {
    .start = history_new,
    .stage = MODULE_BEFORE_LOAD,
    .row_changed = history_apply,
    .tick = history_tick,
    .free = history_free,
};
