/*
 * Adds history records to a write. A record never makes the write fail: what does not fit is left
 * out.
 */
#include "node/control/history/history_index.h"

#include "admin/server/show.h"
#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/control/history/snapshot.h"
#include "proto/selector.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { CREATIONS_PER_WRITE = 100 };

struct recorder {
    struct history *history;
    struct change_set changes;
    struct gossip_change *rows; /* those that it adds own their id and value */
    size_t count;
    size_t capacity;
    size_t bytes;
    size_t records;
    size_t skipped;
    bool with_creations;
    uint64_t write_id;
    uint32_t objects;   /* that the write changes */
    json_t *namespaces; /* the same number for each namespace */
    json_t *recorded;   /* the set of namespaces that have a record */
};

/* The Kubernetes controller would revert a rollback, and its writes follow pod churn. */
static bool is_managed(const void *message)
{
    const struct object_message *object = message;
    return object == NULL || labels_find(object->metadata->labels, object->metadata->n_labels,
                                         "skein.dev/managed-by") != NULL;
}

/* Whether a write without a record, such as one on an older node, came after the newest record. */
static bool has_gap(const struct history *history, const struct history_object *object,
                    const struct object *stored, const Skein__Rows__Snapshot *before)
{
    if (before == NULL || stored == NULL) {
        return false;
    }
    if (object == NULL || stored->modified_hlc > object->newest->hlc) {
        return true;
    }
    Skein__Rows__Change *last = history_read(history, object->newest);
    bool differs = last == NULL || last->after == NULL ||
                   (last->after->n_objects != 0 && last->after->n_objects != before->n_objects);
    for (size_t i = 1; !differs && i < last->after->n_objects; i++) {
        ProtobufCBinaryData endpoint = last->after->objects[i];
        differs = endpoint.len != before->objects[i].len ||
                  memcmp(endpoint.data, before->objects[i].data, endpoint.len) != 0;
    }
    message_free((ProtobufCMessage *)last);
    return differs;
}

static char *free_slot(struct history *history)
{
    char slot[HISTORY_SLOT_SIZE];
    const struct row *row = NULL;
    do {
        (void)snprintf(slot, sizeof(slot), "%016" PRIx64 "%" PRIx32,
                       gossip_origin(history->core).node, history->next_slot++);
        row = gossip_find(history->core, HISTORY_ROW_KIND, slot, strlen(slot));
    } while (row != NULL && row_is_live(row));
    return mem_strdup(slot);
}

/* Evicts the object's records beyond its limit, and reuses the slot of one if it is this node's. */
static char *take_slot(struct recorder *recorder, const struct history_object *object,
                       enum history_class class_)
{
    char *slot = NULL;
    size_t count = 0;
    for (const struct history_entry *at = object != NULL ? object->newest : NULL; at != NULL;
         at = at->next) {
        if (at->class_ != class_ || ++count < HISTORY_PER_OBJECT) {
            continue;
        }
        if (slot == NULL && at->is_own) {
            slot = mem_strdup(at->slot);
        } else if (recorder->count + 1 < recorder->capacity) {
            recorder->rows[recorder->count] = history_deletion(at);
            recorder->rows[recorder->count++].id = mem_strdup(at->slot);
        }
    }
    return slot != NULL ? slot : free_slot(recorder->history);
}

static void add_row(struct recorder *recorder, const struct history_object *object,
                    const Skein__Rows__Change *record)
{
    Skein__Rows__Snapshot *snapshots[] = {record->after, record->before};
    struct gossip_change row = {.kind = HISTORY_ROW_KIND};
    for (size_t i = 0; i < ARRAY_LEN(snapshots); i++) {
        if (skein__rows__change__get_packed_size(record) > ROW_VALUE_MAX) {
            snapshot_empty(snapshots[i]);
        }
        if (snapshots[i] != NULL && snapshots[i]->sealed) {
            row.flags = ROW_SECRET;
        }
    }
    row.value_len = skein__rows__change__get_packed_size(record);
    if (recorder->bytes + row.value_len > CHANGE_SET_BYTES_MAX ||
        recorder->count == recorder->capacity || recorder->records == HISTORY_EDITS_MAX) {
        recorder->skipped++;
        return;
    }
    uint8_t *value = mem_new(row.value_len);
    recorder->bytes += skein__rows__change__pack(record, value);
    recorder->records++;
    row.value = value;
    row.id = take_slot(recorder, object, history_class_of(record));
    row.id_len = strlen(row.id);
    recorder->rows[recorder->count++] = row;
}

/* Cluster-wide objects count as the namespace "". */
static size_t namespace_len(const struct kind *kind, const char *id)
{
    return kind->namespaced ? strcspn(id, "/") : 0;
}

static json_int_t namespace_objects(const struct recorder *recorder, const char *id, size_t len)
{
    return json_integer_value(json_object_getn(recorder->namespaces, id, len));
}

static void count_object(struct recorder *recorder, const struct kind *kind, const char *id,
                         const char *user)
{
    (void)user;
    size_t len = namespace_len(kind, id);
    (void)json_object_setn_new_nocheck(recorder->namespaces, id, len,
                                       json_integer(namespace_objects(recorder, id, len) + 1));
    recorder->objects++;
}

static void record_object(struct recorder *recorder, const struct kind *kind, const char *id,
                          const char *user)
{
    static const struct change_set none;
    struct history *history = recorder->history;
    const struct admin_change *change = change_set_find(&recorder->changes, kind, id);
    const struct object *stored = objects_find(history->objects, kind, id);
    const struct history_object *object = history_find(history, kind, id);
    size_t len = namespace_len(kind, id);
    /* Of a bulk creation, one record in each namespace stands for the whole write. */
    if (stored == NULL && object == NULL && !recorder->with_creations &&
        (json_object_getn(recorder->recorded, id, len) != NULL ||
         json_object_size(recorder->recorded) >= CREATIONS_PER_WRITE)) {
        return;
    }
    (void)json_object_setn_new_nocheck(recorder->recorded, id, len, json_true());
    Skein__Rows__Change record = SKEIN__ROWS__CHANGE__INIT;
    if (recorder->objects > 1) {
        record.has_write_id = record.has_write_objects = record.has_namespace_objects = true;
        record.write_id = recorder->write_id;
        record.write_objects = recorder->objects;
        record.namespace_objects = (uint32_t)namespace_objects(recorder, id, len);
    }
    record.has_kind = record.has_revision = true;
    record.kind = kind->number;
    record.id = unconst(id);
    record.user = unconst(user);
    record.node = unconst(gossip_member_at(history->core, 0)->name);
    record.has_endpoints_only = record.endpoints_only = change == NULL;
    record.before = snapshot_take(history->objects, history->seal, &none, kind, id);
    record.after = snapshot_take(history->objects, history->seal, &recorder->changes, kind, id);
    record.revision = (object != NULL ? object->revision : 0) +
                      (has_gap(history, object, stored, record.before) ? 2 : 1);
    add_row(recorder, object, &record);
    message_free((ProtobufCMessage *)record.before);
    message_free((ProtobufCMessage *)record.after);
}

static bool has_history(const struct recorder *recorder, const struct kind *kind, const char *id)
{
    const struct admin_change *change = change_set_find(&recorder->changes, kind, id);
    const struct object *stored = objects_find(recorder->history->objects, kind, id);
    return !is_managed(stored != NULL ? stored->message : NULL) ||
           !is_managed(change != NULL ? change->message : NULL);
}

/* Visits the changed objects that have a history. Endpoints count as their Backend. */
static void each_object(struct recorder *recorder,
                        void (*visit)(struct recorder *recorder, const struct kind *kind,
                                      const char *id, const char *user))
{
    const struct kind *backend = kind_by_name("Backend");
    char previous[OBJECT_ID_MAX + 1] = "";
    for (size_t i = 0; i < recorder->changes.count; i++) {
        const struct admin_change *change = &recorder->changes.items[i];
        char id[OBJECT_ID_MAX + 1];
        if (change->user == NULL || kind_is_token(change->kind)) {
            continue;
        }
        if (!kind_is_endpoint(change->kind)) {
            if (has_history(recorder, change->kind, change->id)) {
                visit(recorder, change->kind, change->id, change->user);
            }
        } else if (strcmp(endpoint_backend_id(change->id, id), previous) != 0 &&
                   change_set_find(&recorder->changes, backend, id) == NULL) {
            if (has_history(recorder, backend, id)) {
                visit(recorder, backend, id, change->user);
            }
            memcpy(previous, id, strlen(id) + 1);
        }
    }
}

static void record_all(struct recorder *recorder)
{
    recorder->namespaces = json_object();
    recorder->recorded = json_object();
    each_object(recorder, count_object);
    recorder->write_id = recorder->objects > 1 ? rng_secret_u64() : 0;
    each_object(recorder, record_object);
    json_decref(recorder->namespaces);
    json_decref(recorder->recorded);
}

int history_write(struct history *history, const struct admin_change *changes, size_t count,
                  const struct gossip_change *rows, size_t row_count, uint64_t *ret_token,
                  struct err_info *err)
{
    struct recorder recorder = {
        .history = history,
        .changes = change_set_sort(changes, count),
        .count = row_count,
        .capacity = MAX(row_count, MIN(row_count + 2 * count + HISTORY_PER_OBJECT,
                                       (size_t)CHANGE_SET_ROWS_MAX)),
    };
    recorder.rows = mem_array(recorder.capacity, sizeof(*recorder.rows));
    for (size_t i = 0; i < row_count; i++) {
        recorder.rows[i] = rows[i];
        recorder.bytes += rows[i].value_len;
    }
    size_t creations = 0;
    for (size_t i = 0; i < count; i++) {
        creations += !kind_is_endpoint(changes[i].kind) &&
                     objects_find(history->objects, changes[i].kind, changes[i].id) == NULL;
    }
    recorder.with_creations = creations <= CREATIONS_PER_WRITE;
    uint32_t first_slot = history->next_slot;
    record_all(&recorder);
    int rc = gossip_write(history->core, recorder.rows, recorder.count, gossip_net_now(), ret_token,
                          err);
    if (rc != RC_OK) {
        history->next_slot = first_slot;
    } else if (recorder.skipped > 0) {
        log_warn("a write is too large for a complete history", "unrecorded=%zu", recorder.skipped);
    }
    for (size_t i = row_count; i < recorder.count; i++) {
        mem_free(unconst(recorder.rows[i].id));
        mem_free(unconst(recorder.rows[i].value));
    }
    mem_free(recorder.rows);
    mem_free(recorder.changes.items);
    return rc;
}
