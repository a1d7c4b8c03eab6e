/*
 * Converts between the order of spec.endpoints and the stored spec.endpointOrder.
 */
#include "admin/server/endpoint_order.h"

#include "node/base/mem.h"
#include "proto/codec/json_path.h"

static void append(Skein__BackendSpec *spec, const char *address)
{
    spec->endpoint_order =
        mem_grow(spec->endpoint_order, spec->n_endpoint_order + 1, sizeof(*spec->endpoint_order));
    spec->endpoint_order[spec->n_endpoint_order++] = mem_strdup(address);
}

void endpoint_order_from_list(Skein__BackendSpec *spec)
{
    for (size_t i = 0;
         spec->balance == SKEIN__BACKEND_SPEC__BALANCE__First && i < spec->n_endpoints; i++) {
        append(spec, spec->endpoints[i]->address);
    }
}

bool endpoint_order_is_missing(const struct object_message *message)
{
    const Skein__BackendSpec *spec = (const void *)message->spec;
    return message->base.descriptor == &skein__backend__descriptor && spec != NULL &&
           spec->balance == SKEIN__BACKEND_SPEC__BALANCE__First && spec->n_endpoint_order == 0;
}

void endpoint_order_keep(Skein__BackendSpec *spec, const Skein__BackendSpec *stored)
{
    for (size_t i = 0; i < stored->n_endpoint_order; i++) {
        append(spec, stored->endpoint_order[i]);
    }
}

/* Takes `endpoints`. A jansson object keeps the order of insertion. */
static json_t *sorted(json_t *endpoints, const json_t *order)
{
    json_t *rest = json_object();
    json_t *list = json_array();
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        json_t *endpoint = json_array_get(endpoints, i);
        (void)json_object_set(rest, json_string_value(json_object_get(endpoint, "address")),
                              endpoint);
    }
    for (size_t i = 0; i < json_array_size(order); i++) {
        const char *address = json_string_value(json_array_get(order, i));
        (void)json_array_append(list, json_object_get(rest, address)); /* or nothing */
        (void)json_object_del(rest, address);
    }
    for (void *at = json_object_iter(rest); at != NULL; at = json_object_iter_next(rest, at)) {
        (void)json_array_append(list, json_object_iter_value(at));
    }
    json_decref(rest);
    json_decref(endpoints);
    return list;
}

void endpoint_order_show(json_t *document, json_t *endpoints)
{
    json_t *spec = value_child(document, "spec");
    const json_t *order = json_object_get(spec, "endpointOrder");
    (void)json_object_set_new(spec, "endpoints",
                              order != NULL ? sorted(endpoints, order) : endpoints);
    (void)json_object_del(spec, "endpointOrder"); /* absent is fine */
}
