/*
 * Tells the node which objects the plan and the preconditions of a paused write depend on.
 */
#include "admin/server/write.h"

#include <stdio.h>

enum { KEY_SIZE = OBJECT_ID_MAX + 8 };

static const char *key_of(const struct kind *kind, const char *id, char out[KEY_SIZE])
{
    char backend[OBJECT_ID_MAX + 1];
    if (kind_is_endpoint(kind) || kind->descriptor == &skein__endpoint_drain__descriptor) {
        kind = kind_by_name("Backend");
        id = endpoint_backend_id(id, backend);
    }
    (void)snprintf(out, KEY_SIZE, "%u:%s", (unsigned)kind->number, id);
    return out;
}

bool write_concerns(struct admin_reservation *reservation, const struct kind *kind, const char *id,
                    const Skein__Metadata *metadata)
{
    struct write *write = CONTAINER_OF(reservation, struct write, reservation);
    char key[KEY_SIZE];
    if (write->named == NULL) {
        write->named = json_object();
        for (size_t i = 0; i < write->requests.count; i++) {
            const struct plan_request *request = &write->requests.items[i];
            (void)json_object_set_new_nocheck(write->named, key_of(request->kind, request->id, key),
                                              json_true());
        }
    }
    return json_object_get(write->named, key_of(kind, id, key)) != NULL ||
           (metadata != NULL && prune_selects(write, kind, metadata));
}
