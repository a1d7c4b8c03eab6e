/*
 * Builds the Services and EndpointSlices of Gateways from their stored and wanted forms.
 */
#include "admin/kube/services.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/managed.h"

#include <inttypes.h>

/* Lists the keys that the controller has set, so that it can remove them and no others. */
#define KEYS_ANNOTATION "skein.dev/managed-keys"

enum { SLICE_ENDPOINTS_MAX = 1000 }; /* as in Kubernetes */

static void replace_keys(json_t *parent, const json_t *wanted, const char *part, json_t *record)
{
    json_t *map = value_child(parent, part), *keys = json_array(), *value;
    const json_t *previous = value_at(record, part);
    for (size_t i = 0; i < json_array_size(previous); i++) {
        json_object_del(map, text_of(json_array_get(previous, i)));
    }
    const char *key;
    json_object_foreach(value_at(wanted, part), key, value)
    {
        json_object_set_new(map, key, json_deep_copy(value));
        json_array_append_new(keys, json_string(key));
    }
    json_object_set_new(record, part, keys);
}

static void keep_port_fields(json_t *spec, const json_t *stored_ports)
{
    for (size_t i = 0; i < json_array_size(value_at(spec, "ports")); i++) {
        json_t *port = json_array_get(value_at(spec, "ports"), i);
        for (size_t j = 0; j < json_array_size(stored_ports); j++) {
            if (text_at_is(port, "name", text_at(json_array_get(stored_ports, j), "name"))) {
                json_object_update_missing(port, json_array_get(stored_ports, j));
            }
        }
        if (text_at_is(spec, "type", "ClusterIP")) {
            json_object_del(port, "nodePort");
        }
    }
}

json_t *service_updated(const json_t *stored, const json_t *wanted, json_t *selector)
{
    json_t *service = json_deep_copy(stored != NULL ? stored : wanted);
    json_object_del(service, "nodes");
    json_t *metadata = value_child(service, "metadata"), *spec = value_child(service, "spec");
    json_t *annotations = value_child(metadata, "annotations");
    json_t *record = json_loads(text_of(json_object_get(annotations, KEYS_ANNOTATION)), 0, NULL);
    if (!json_is_object(record)) {
        value_replace(&record, json_object());
    }
    if (value_at(metadata, "ownerReferences") == NULL) {
        json_object_set(metadata, "ownerReferences", value_at(wanted, "metadata.ownerReferences"));
    }
    /* These would send the Gateway's traffic elsewhere, or take the traffic of others. */
    json_object_del(spec, "externalIPs");
    json_object_del(spec, "externalName");
    json_object_del(spec, "selector");
    replace_keys(metadata, value_at(wanted, "metadata"), "labels", record);
    replace_keys(metadata, value_at(wanted, "metadata"), "annotations", record);
    replace_keys(service, wanted, "spec", record);
    json_object_set(spec, "selector", selector);
    keep_port_fields(spec, value_at(stored, "spec.ports"));
    char *text = json_text(record, 0);
    json_object_set_new(annotations, KEYS_ANNOTATION, json_string(text));
    mem_free(text);
    json_decref(record);
    return service;
}

json_t *slices_endpoints(json_t *slices, const char *service, const char *family)
{
    static const char *const fields[] = {"addresses", "conditions", "nodeName", "zone",
                                         "targetRef"};
    json_t *all = NULL, *slice;
    const char *path;
    json_object_foreach(slices, path, slice)
    {
        if (strcmp(label_of(slice, SLICE_SERVICE_LABEL), service) != 0) {
            continue;
        }
        all = all != NULL ? all : json_array();
        const json_t *endpoints =
            text_at_is(slice, "addressType", family) ? value_at(slice, "endpoints") : NULL;
        for (size_t i = 0;
             i < json_array_size(endpoints) && json_array_size(all) < SLICE_ENDPOINTS_MAX; i++) {
            json_t *copy = json_object();
            for (size_t j = 0; j < ARRAY_LEN(fields); j++) {
                json_object_set(copy, fields[j], value_at(json_array_get(endpoints, i), fields[j]));
            }
            json_array_append_new(all, copy);
        }
    }
    return all;
}

json_t *slice_new(const struct kube_options *options, const json_t *service, const json_t *wanted,
                  const char *family)
{
    const char *name = text_at(service, "metadata.name"), *uid = text_at(service, "metadata.uid");
    uint64_t hash = hash_sip64(hash_sip64(0, 0, family, strlen(family)), 0, uid, strlen(uid));
    json_t *labels = json_pack("{ss ss ss ss}", SLICE_SERVICE_LABEL, name, SLICE_MANAGER_LABEL,
                               SLICE_MANAGER, OWNER_LABEL, options->router_name,
                               SLICE_GATEWAY_LABEL, kube_service_gateway(options, service));
    json_object_set_new(labels, CONTROLLER_LABEL, json_string(options->controller_id));
    json_t *owner = json_pack("{ss ss ss ss sb}", "apiVersion", "v1", "kind", "Service", "name",
                              name, "uid", uid, "controller", true);
    json_t *slice = json_pack("{s{so ss so s[o]} ss}", "metadata", "name",
                              json_sprintf("%s-%08" PRIx32, name, (uint32_t)hash), "namespace",
                              text_at(service, "metadata.namespace"), "labels", labels,
                              "ownerReferences", owner, "addressType", family);
    const json_t *ports = value_at(wanted, "spec.ports");
    if (ports != NULL) {
        json_object_set_new(slice, "ports", json_array());
    }
    for (size_t i = 0; i < json_array_size(ports); i++) {
        const json_t *port = json_array_get(ports, i);
        json_array_append_new(value_at(slice, "ports"),
                              json_pack("{ss ss sI}", "name", text_at(port, "name"), "protocol",
                                        text_at(port, "protocol"), "port",
                                        integer_at(port, "targetPort")));
    }
    return slice;
}

json_t *slice_updated(const json_t *stored, const json_t *wanted)
{
    json_t *slice = json_deep_copy(stored != NULL ? stored : wanted);
    json_object_update(value_at(slice, "metadata.labels"), value_at(wanted, "metadata.labels"));
    json_object_set(slice, "ports", value_at(wanted, "ports"));
    json_t *endpoints = value_at(wanted, "endpoints");
    /* The API server returns null for an empty list. */
    if (json_array_size(endpoints) + json_array_size(value_at(slice, "endpoints")) > 0) {
        json_object_set(slice, "endpoints", endpoints);
    }
    return slice;
}
