/*
 * Connection-bound authentication; see binding.h.
 */
#include "node/proxy/exchange/binding.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/proxy/exchange/exchange.h"

#include <utlist.h>

/* Matches prefixes, because a lenient endpoint may. "nego" covers Negotiate and Nego2. */
static bool is_bound_scheme(const char *value, size_t len)
{
    static const char *const prefixes[] = {"ntlm", "nego", "kerberos"};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        if (ascii_starts_nocase(value, len, prefixes[i])) {
            return true;
        }
    }
    return false;
}

bool binding_has_credentials(const struct h1_head *head, const char *bytes)
{
    if ((head->present & BINDING_FIELDS) == 0) {
        return false;
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if ((H1_BIT(field->id) & BINDING_FIELDS) != 0 &&
            is_bound_scheme(bytes + field->value.off, field->value.len)) {
            return true;
        }
    }
    return false;
}

static bool is_from_shared_hop(const struct exchange_request *request)
{
    if (request->arrival != ARRIVED_NOTED) {
        return false;
    }
    const struct h1_field *field = h1_find(request->message.head, H1_KEEP_ALIVE);
    while (field != NULL && !h1_list_has(request->message.bytes + field->value.off,
                                         field->value.len, BINDING_HOP_TOKEN)) {
        field = h1_find_next(request->message.head, field);
    }
    return field == NULL;
}

bool binding_is_usable(const struct binding *binding, const struct exchange *exchange)
{
    return binding->idle && addr_compare(&binding->client, &exchange->client_addr) == 0 &&
           (exchange->authenticates || !binding->handshake_only);
}

/* Returns whether the route still sends new traffic to the bound endpoint. */
static bool is_routable(const struct binding *binding, const struct rule *rule)
{
    uint32_t weight_start = 0;
    for (uint32_t i = 0; i < rule->target_count; i++) {
        const struct rule_target *target = &rule->targets[i];
        if (target->backend == binding->backend && target->weight_end != weight_start) {
            return !endpoint_is_gone(binding->endpoint);
        }
        weight_start = target->weight_end;
    }
    return false;
}

static const struct binding *find_binding(const struct exchange *exchange,
                                          const struct exchange_request *request)
{
    const struct binding *binding = request->bindings->head;
    while (binding != NULL &&
           !(binding_is_usable(binding, exchange) && is_routable(binding, exchange->rule))) {
        binding = binding->next;
    }
    return binding;
}

bool binding_is_needed(const struct exchange *exchange, const struct exchange_request *request)
{
    return binding_has_credentials(request->message.head, request->message.bytes) ||
           find_binding(exchange, request) != NULL;
}

void binding_route(struct exchange *exchange, const struct exchange_request *request)
{
    if (!exchange->retold) { /* otherwise this node has rewritten the head */
        exchange->authenticates =
            binding_has_credentials(request->message.head, request->message.bytes);
        exchange->shared_hop = exchange->authenticates && is_from_shared_hop(request);
    }
    if (exchange->http2 || (!exchange->authenticates && request->bindings->head == NULL)) {
        exchange->bindings = NULL;
        return;
    }
    exchange->bindings = request->bindings;
    const struct binding *binding = find_binding(exchange, request);
    if (binding == NULL || binding->endpoint == exchange->wanted) {
        return;
    }
    endpoint_unref(exchange->wanted);
    endpoint_ref(binding->endpoint);
    exchange->wanted = binding->endpoint;
    exchange->backend = binding->backend;
    exchange->token_is_old = true; /* a sticky cookie has to follow the binding */
}

static void unlink_binding(struct binding *binding)
{
    if (binding->list != NULL) {
        DL_DELETE(binding->list->head, binding);
        binding->list = NULL;
    }
}

void binding_attach(struct exchange *exchange)
{
    struct upstream_side *upstream = exchange->upstream;
    struct binding *binding = upstream->binding;
    if (binding == NULL) {
        if (!exchange->authenticates) {
            return;
        }
        binding = mem_new(sizeof(*binding));
        binding->upstream = upstream;
        binding->backend = exchange->backend;
        binding->endpoint = exchange->endpoint;
        binding->client = exchange->client_addr;
        binding->handshake_only = exchange->shared_hop;
        backend_ref(binding->backend);
        upstream->binding = binding;
    }
    unlink_binding(binding);
    binding->idle = false;
    binding->list = exchange->bindings;
    DL_PREPEND(binding->list->head, binding);
}

void binding_on_response(struct binding *binding, unsigned status)
{
    if (binding->handshake_only && status != 401 && status != 407) {
        unlink_binding(binding);
    }
}

bool binding_keep(struct binding *binding, size_t idle_max)
{
    if (binding->list == NULL) {
        return false;
    }
    size_t idle_count = 0;
    for (struct binding *other = binding->list->head; other != NULL; other = other->next) {
        if (other->idle && ++idle_count == idle_max) {
            other->upstream->ops->abandon(other->upstream);
            break;
        }
    }
    binding->idle = true;
    return true;
}

void binding_free(struct binding *binding)
{
    unlink_binding(binding);
    binding->upstream->binding = NULL;
    backend_put(binding->backend);
    mem_free(binding);
}

void binding_list_close(struct binding_list *list)
{
    while (list->head != NULL) {
        struct binding *binding = list->head;
        unlink_binding(binding);
        if (binding->idle) { /* a busy connection closes when it is released */
            binding->upstream->ops->abandon(binding->upstream);
        }
    }
}
