/*
 * What the server name of a connection means for the listeners of a Gateway.
 */
#include "admin/import/kube/gateway/gateway.h"

bool gateway_is_tls(const json_t *listener)
{
    return text_is(text_at(listener, "protocol"), "TLS");
}

/* A new Gateway of the same name has the same set, and no other Gateway has it. */
static void set_connection_group(struct kube *kube, json_t *listener)
{
    const char *gateway = text_at(listener, "binding.gateway");
    const char *set = kube_stable_name(kube, strrchr(gateway, '/') + 1, gateway);
    const char *name =
        kube_stable_name(kube, text_at(listener, "name"), text_at(listener, "binding.id"));
    kube_set_text(listener, "binding.connectionGroup", kube_printf(kube, "%s/%s", set, name));
}

void gateway_group_listeners(const struct gateway_allotment *all)
{
    struct kube *kube = all->kube;
    json_t *ports = kube_keep(kube, json_object()); /* "GATEWAY-ID PORT" -> HTTPS listeners */
    json_t *listener;
    for (size_t i = 0; i < all->count; i++) {
        KUBE_EACH(listener, value_at(all->owners[i].fact, "listeners"))
        {
            if (text_is(text_at(listener, "protocol"), "HTTPS") &&
                value_at(listener, "table") != NULL) {
                const char *key = kube_printf(kube, "%s %s", text_at(listener, "binding.gateway"),
                                              text_at(listener, "port"));
                kube_append(kube_child(ports, key), "listeners", json_incref(listener));
            }
        }
    }
    for (void *at = json_object_iter(ports); at != NULL; at = json_object_iter_next(ports, at)) {
        const json_t *listeners = value_at(json_object_iter_value(at), "listeners");
        KUBE_EACH(listener, json_array_size(listeners) > 1 ? listeners : NULL)
        {
            set_connection_group(kube, listener);
        }
    }
}

void gateway_record_protocol(json_t *request, const json_t *listener)
{
    json_t *gateways = kube_child(request, "gateways");
    json_t *own = kube_child(gateways, text_at(listener, "binding.gateway"));
    if (gateway_is_tls(listener)) {
        kube_set(own, "hasTls", json_true());
    }
}

/* Gateways without addresses share a Listener, and none may make it stricter for another. */
bool gateway_has_strict_sni(const json_t *request)
{
    const char *id;
    json_t *gateway;
    json_object_foreach(value_at(request, "gateways"), id, gateway)
    {
        if (value_at(gateway, "hasTls") == NULL) {
            return false;
        }
    }
    return true;
}

json_t *gateway_closed_spec(struct kube *kube, const char *host, json_t *listeners)
{
    return kube_keep(kube,
                     json_pack("{ss sO* s{ss} s[{ss}] s[ss]}", "host", host, "listeners", listeners,
                               "tls", "termination", "Passthrough", "to", "backend",
                               GATEWAY_NO_BACKEND, "denyFrom", "0.0.0.0/0", "::/0"));
}
