/*
 * Sorts the per-node limits of an object by what they count, and by their key.
 */
#include "proto/client_limits.h"

#include "proto/validate/rate_limit.h"

static unsigned kinds_of_limit(const Skein__RateLimit *limit)
{
    if (limit == NULL || limit->key == SKEIN__RATE_LIMIT__KEY__Route) {
        return 0;
    }
    bool by_address = limit->key == SKEIN__RATE_LIMIT__KEY__ClientAddress;
    unsigned found = 0;
    if (limit->has_requests && !rate_limit_is_cluster_wide(limit)) {
        found |= 1U << (by_address ? CLIENT_LIMIT_ADDRESS_RATE : CLIENT_LIMIT_KEY_RATE);
    }
    if (limit->has_connections) {
        found |=
            1U << (by_address ? CLIENT_LIMIT_ADDRESS_CONNECTIONS : CLIENT_LIMIT_KEY_CONNECTIONS);
    }
    return found;
}

static unsigned kinds_of_list(const Skein__RateLimit *single, Skein__RateLimit *const *list,
                              size_t count)
{
    unsigned found = kinds_of_limit(single);
    for (size_t i = 0; i < count; i++) {
        found |= kinds_of_limit(list[i]);
    }
    return found;
}

unsigned client_limits_of(const struct object *object)
{
    const void *any = object->message->spec;
    const ProtobufCMessageDescriptor *type = any != NULL ? object->kind->descriptor : NULL;
    if (type == &skein__route__descriptor) {
        const Skein__RouteSpec *spec = any;
        return kinds_of_list(spec->rate_limit, spec->rate_limits, spec->n_rate_limits);
    }
    if (type == &skein__tcp_route__descriptor) {
        const Skein__TcpRouteSpec *spec = any;
        return kinds_of_list(spec->rate_limit, spec->rate_limits, spec->n_rate_limits);
    }
    if (type == &skein__udp_route__descriptor) {
        const Skein__UdpRouteSpec *spec = any;
        unsigned has_limit = spec->limits != NULL && spec->limits->has_flows_per_client;
        return kinds_of_limit(spec->rate_limit) | has_limit << CLIENT_LIMIT_FLOWS;
    }
    if (type == &skein__settings__descriptor) {
        const Skein__SettingsSpec *spec = any;
        unsigned has_limit = spec->limits != NULL && spec->limits->has_connections_per_client;
        return has_limit << CLIENT_LIMIT_SETTINGS;
    }
    return 0;
}
