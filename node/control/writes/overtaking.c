/*
 * Finds out what a change means for the work of the write that has the reservation.
 */
#include "node/control/writes/overtaking.h"

#include "admin/server/show.h"
#include "gossip/core/gossip.h"
#include "node/control/cluster/objects.h"
#include "node/control/impact/impact.h"
#include "node/control/module/row_kinds.h"
#include "node/control/routing/reservation.h"
#include "proto/rows.pb-c.h"

#include <stdio.h>
#include <string.h>

enum {
    CHANGES_MAX = 256,          /* a larger write needs the reservation itself */
    ROWS_MAX = 3 * CHANGES_MAX, /* with their endpoint lists and history records */
    YIELDS_MAX = 2,
};

/* In rising order. The effect of a write is the highest one of its changes. */
enum change_effect {
    EFFECT_NONE,
    EFFECT_ENDPOINTS, /* the paused work may depend on these endpoints */
    EFFECT_OTHER,
};

static bool is_of_one_endpoint(const struct kind *kind)
{
    return kind_is_endpoint(kind) || kind->descriptor == &skein__endpoint_drain__descriptor;
}

/* A write of a Backend's list may repeat the Backend, or change its order for balance First. */
static bool keeps_backend(const struct control *control, const struct kind *kind, const char *id,
                          const struct object_message *next)
{
    const struct object *stored = objects_find(control->objects, kind, id);
    if (stored == NULL || objects_stored(stored) != stored || next == NULL || next->spec == NULL ||
        stored->message->spec == NULL) {
        return false;
    }
    const Skein__BackendSpec *old = (const void *)stored->message->spec;
    Skein__BackendSpec spec = *(const Skein__BackendSpec *)(const void *)next->spec;
    spec.endpoint_order = old->endpoint_order;
    spec.n_endpoint_order = old->n_endpoint_order;
    return !messages_differ(old, &spec) &&
           !messages_differ(stored->message->metadata, next->metadata) &&
           next->base.n_unknown_fields + stored->message->base.n_unknown_fields == 0;
}

/* A prediction asks only whether a Backend has a usable endpoint. The answer stays the same as long
 * as it has one that no change has touched. */
static bool may_change_prediction(struct control *control, const char *endpoint)
{
    struct reservation *reservation = &control->reservation;
    char backend[OBJECT_ID_MAX + 1];
    const json_t *read =
        json_object_get(reservation->holder->read_backends, endpoint_backend_id(endpoint, backend));
    if (read == NULL) {
        return false;
    }
    if (reservation->changed_endpoints == NULL) {
        reservation->changed_endpoints = json_object();
    }
    (void)json_object_set_new_nocheck(reservation->changed_endpoints, endpoint, json_true());
    return !json_is_true(read) ||
           !impact_backend_stays_usable(control->routing, backend, reservation->changed_endpoints);
}

static enum change_effect effect_of_name(struct control *control, const struct kind *kind,
                                         const char *id, const struct object_message *next,
                                         bool is_list)
{
    struct admin_reservation *holder = control->reservation.holder;
    enum admin_concern concern =
        holder->concerns(holder, kind, id, next != NULL ? next->metadata : NULL, is_list);
    if (concern == ADMIN_UNCONCERNED) {
        return EFFECT_NONE;
    }
    return concern == ADMIN_READS && (kind_is_backend(kind) || is_of_one_endpoint(kind))
               ? EFFECT_ENDPOINTS
               : EFFECT_OTHER;
}

/* `next` is NULL for a deletion. */
static enum change_effect effect_of_object(struct control *control, const struct kind *kind,
                                           const char *id, const struct object_message *next)
{
    if (!is_of_one_endpoint(kind) &&
        !(kind_is_backend(kind) && keeps_backend(control, kind, id, next))) {
        return EFFECT_OTHER;
    }
    enum change_effect effect = effect_of_name(control, kind, id, next, false);
    if (is_of_one_endpoint(kind) && may_change_prediction(control, id)) {
        return MAX(effect, EFFECT_ENDPOINTS);
    }
    return effect;
}

static enum change_effect effect_of_change(struct control *control,
                                           const struct admin_change *change)
{
    if (change->role == ADMIN_LIST) {
        return effect_of_name(control, change->kind, change->id, NULL, true);
    }
    const struct object *repeated = change->role == ADMIN_REPEAT
                                        ? objects_find(control->objects, change->kind, change->id)
                                        : NULL;
    return effect_of_object(control, change->kind, change->id,
                            repeated != NULL ? repeated->message : (const void *)change->message);
}

/* The paused work has numbered and evicted the records of its own objects. */
static enum change_effect effect_of_record(struct control *control, const struct row *row)
{
    Skein__Rows__Change *record =
        row != NULL && row_is_live(row)
            ? skein__rows__change__unpack(NULL, row->value_len, row->value)
            : NULL;
    const struct kind *kind = record != NULL ? kind_by_number((uint16_t)record->kind) : NULL;
    enum change_effect effect = EFFECT_NONE;
    if (kind != NULL && record->id != NULL && strlen(record->id) <= OBJECT_ID_MAX) {
        effect = effect_of_name(control, kind, record->id, NULL, false);
    }
    message_free((ProtobufCMessage *)record);
    return effect;
}

static enum change_effect effect_of_row(struct control *control, const struct row *row,
                                        const struct row *old)
{
    if (row->kind == HISTORY_ROW_KIND) {
        enum change_effect added = effect_of_record(control, row);
        enum change_effect removed = effect_of_record(control, old);
        return MAX(added, removed);
    }
    if (row_kind_of(row->kind).module != MODULE_NONE) {
        return row->kind == KEYS_ROW_KIND || row->kind == LIST_PART_ROW_KIND ? EFFECT_OTHER
                                                                             : EFFECT_NONE;
    }
    char id[OBJECT_ID_MAX + 1];
    const struct kind *kind =
        row->kind == LIST_ROW_KIND ? kind_by_name("Backend") : kind_by_number(row->kind);
    if (kind == NULL || !(is_of_one_endpoint(kind) || kind_is_backend(kind)) ||
        snprintf(id, sizeof(id), "%.*s", (int)row->id_len, row->id) >= (int)sizeof(id)) {
        return EFFECT_OTHER;
    }
    if (row->kind == LIST_ROW_KIND) {
        return effect_of_name(control, kind, id, NULL, true);
    }
    struct object_message *next = NULL;
    if (row_is_live(row) &&
        ((row->flags & ROW_SECRET) != 0 ||
         object_unpack(kind, row->value, row->value_len, &next, NULL) != RC_OK)) {
        return EFFECT_OTHER;
    }
    enum change_effect effect = effect_of_object(control, kind, id, next);
    message_free((ProtobufCMessage *)next);
    return effect;
}

/* Returns whether a change with this effect may go first. The holder then begins again if it must.
 */
static bool make_way(struct control *control, enum change_effect effect)
{
    struct admin_reservation *holder = control->reservation.holder;
    if (effect == EFFECT_ENDPOINTS && (holder->must_yield || holder->yields < YIELDS_MAX)) {
        holder->yields += !holder->must_yield;
        holder->must_yield = true;
        reservation_outdate(control);
        return true;
    }
    return effect == EFFECT_NONE;
}

/* Keeps the holder's list of a Backend from undoing a change that it has let pass. */
static void note_later(struct control *control, const struct kind *kind, const char *id)
{
    json_t *later = control->reservation.holder->later_endpoints;
    if (kind != NULL && kind_is_endpoint(kind) && json_object_get(later, id) == NULL) {
        const struct object *stored = objects_find(control->objects, kind, id);
        uint64_t version = stored != NULL ? stored->modified_hlc : 0;
        (void)json_object_set_new_nocheck(later, id, json_integer((json_int_t)version));
    }
}

enum overtaking overtaking_admit_write(struct control *control, const struct admin_change *changes,
                                       size_t count)
{
    const struct admin_reservation *holder = control->reservation.holder;
    if (holder == NULL || count > CHANGES_MAX) {
        return OVERTAKING_NEVER;
    }
    enum change_effect effect = EFFECT_NONE;
    for (size_t i = 0; i < count && effect != EFFECT_OTHER; i++) {
        enum change_effect own = effect_of_change(control, &changes[i]);
        effect = MAX(effect, own);
    }
    if (effect != EFFECT_OTHER && holder->awaits_disk) {
        return OVERTAKING_LATER;
    }
    if (!make_way(control, effect)) {
        return OVERTAKING_NEVER;
    }
    for (size_t i = 0; effect == EFFECT_ENDPOINTS && i < count; i++) {
        note_later(control, changes[i].kind, changes[i].id);
    }
    return OVERTAKING_NOW;
}

bool overtaking_admit_rows(struct control *control, const struct row *const *rows, size_t count)
{
    if (control->reservation.holder == NULL) {
        return true; /* the core stops deferring at the end of this turn */
    }
    enum change_effect effect = count <= ROWS_MAX ? EFFECT_NONE : EFFECT_OTHER;
    for (size_t i = 0; i < count && effect != EFFECT_OTHER; i++) {
        const struct row *row = rows[i];
        enum change_effect own = effect_of_row(
            control, row, gossip_find(control->core, row->kind, row->id, row->id_len));
        effect = MAX(effect, own);
    }
    if (!make_way(control, effect)) {
        return false;
    }
    for (size_t i = 0; effect == EFFECT_ENDPOINTS && i < count; i++) {
        char id[OBJECT_ID_MAX + 1];
        (void)snprintf(id, sizeof(id), "%.*s", (int)rows[i]->id_len, rows[i]->id);
        note_later(control, kind_by_number(rows[i]->kind), id);
    }
    return true;
}

bool overtaking_check_row(struct control *control, const struct row *row, const struct row *old)
{
    if (control->reservation.holder == NULL) {
        return false;
    }
    enum change_effect effect = effect_of_row(control, row, old);
    if (!make_way(control, effect)) {
        reservation_outdate(control);
    }
    return effect == EFFECT_NONE;
}
