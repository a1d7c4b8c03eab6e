/*
 * Tells the node which objects the plan and the preconditions of a paused write depend on.
 */
#include "admin/server/write.h"

#include <stdio.h>

enum { KEY_SIZE = OBJECT_ID_MAX + 8 };

/* The entries of the index of a write. */
enum key_type {
    KEY_READ = 'r',    /* the plan reads this object, or the Backend's endpoints */
    KEY_WRITTEN = 'w', /* the write names this Endpoint or drain, or deletes this Backend */
    KEY_LIST = 'l',    /* the write states this Backend's list */
};

static bool is_of_endpoint(const struct kind *kind)
{
    return kind_is_endpoint(kind) || kind->descriptor == &skein__endpoint_drain__descriptor;
}

static const char *own_key(enum key_type type, const struct kind *kind, const char *id,
                           char out[KEY_SIZE])
{
    (void)snprintf(out, KEY_SIZE, "%c%u:%s", (char)type, (unsigned)kind->number, id);
    return out;
}

/* An Endpoint or a drain has the key of its Backend. */
static const char *group_key(enum key_type type, const struct kind *kind, const char *id,
                             char out[KEY_SIZE])
{
    char backend[OBJECT_ID_MAX + 1];
    return is_of_endpoint(kind)
               ? own_key(type, kind_by_name("Backend"), endpoint_backend_id(id, backend), out)
               : own_key(type, kind, id, out);
}

static json_t *index_requests(const struct plan_requests *requests)
{
    json_t *index = json_object();
    char key[KEY_SIZE];
    for (size_t i = 0; i < requests->count; i++) {
        const struct plan_request *request = &requests->items[i];
        const struct kind *kind = request->kind;
        (void)json_object_set_new_nocheck(index, group_key(KEY_READ, kind, request->id, key),
                                          json_true());
        if (is_of_endpoint(kind) || (kind_is_backend(kind) && request->message == NULL)) {
            (void)json_object_set_new_nocheck(index, own_key(KEY_WRITTEN, kind, request->id, key),
                                              json_true());
        } else if (request->sets_endpoints) {
            (void)json_object_set_new_nocheck(index, own_key(KEY_LIST, kind, request->id, key),
                                              json_true());
        }
    }
    return index;
}

enum admin_concern write_concerns(struct admin_reservation *reservation, const struct kind *kind,
                                  const char *id, const Skein__Metadata *metadata, bool is_list)
{
    struct write *write = CONTAINER_OF(reservation, struct write, reservation);
    char key[KEY_SIZE];
    if (write->named == NULL) {
        write->named = index_requests(&write->requests);
    }
    if (json_object_get(write->named, own_key(KEY_WRITTEN, kind, id, key)) != NULL ||
        json_object_get(write->named, group_key(KEY_WRITTEN, kind, id, key)) != NULL ||
        (is_list && json_object_get(write->named, own_key(KEY_LIST, kind, id, key)) != NULL) ||
        (metadata != NULL && prune_selects(write, kind, metadata))) {
        return ADMIN_OVERWRITES;
    }
    return json_object_get(write->named, group_key(KEY_READ, kind, id, key)) != NULL
               ? ADMIN_READS
               : ADMIN_UNCONCERNED;
}
