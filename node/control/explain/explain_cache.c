/*
 * The parts of an explanation that concern the response cache and that its filter does not know.
 */
#include "node/control/explain/explain_int.h"

#include "node/control/routing/routing_int.h"

enum { NODES_ASKED_MAX = 8 };

/* The nodes whose caches would see the request. */
static json_t *serving_nodes(struct explanation *explanation, enum way way)
{
    if (way != WAY_FORWARD) {
        return json_pack("[O]", json_object_get(explanation->json, "node"));
    }
    const json_t *owners = json_object_get(explanation->json, "owners");
    json_t *nodes = json_array();
    for (size_t i = 0; i < MIN(json_array_size(owners), (size_t)NODES_ASKED_MAX); i++) {
        (void)json_array_append(nodes, json_array_get(owners, i));
    }
    return nodes;
}

void explain_cache(struct explanation *explanation, const struct question *question,
                   const struct route *route, enum way way)
{
    const struct object *object = route_object(route);
    bool has_response = explanation->trace.response != NULL;
    if (route_spec(object)->cache == NULL) {
        if (has_response) {
            explain_step(explanation, "the route has no cache, so no response is stored");
        }
        return;
    }
    if (has_response && explanation->trace.status != 0) {
        explain_step(explanation,
                     "the request ends before the cache, so the given response is not evaluated");
    }
    (void)json_object_set_new(
        explanation->json, "cacheQuery",
        json_pack("{s:s,s:s,s:s%,s:o}", "namespace", object->message->metadata->namespace_, "host",
                  question->host, "target", question->target, question->target_len, "nodes",
                  serving_nodes(explanation, way)));
}
