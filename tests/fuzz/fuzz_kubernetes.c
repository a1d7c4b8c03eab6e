/* unit: admin_kube fuzz_mutate */
/*
 * Kubernetes objects through the translators: as a file for `skeinctl import`, and as events for
 * the controller's model and ledger. When the objects are deleted, nothing of them may remain.
 */
#include "tests/fuzz/support/target.h"

#include "admin/import/kube/kube_model.h"
#include "admin/kube/sources.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "proto/codec/manifest.h"
#include "tests/fuzz/import_result.h"

#include <string.h>

enum { LABELS_MAX = 200 };

struct results {
    struct ledger ledger;
    struct gateway_services services;
    json_t *groups, *statuses;
};

static void on_group(void *arg, const char *key, json_t *documents)
{
    struct results *results = arg;
    ledger_desire(&results->ledger, key, documents);
    (void)(json_array_size(documents) > 0 ? json_object_set_new(results->groups, key, json_true())
                                          : json_object_del(results->groups, key));
}

static void on_status(void *arg, const char *id)
{
    (void)json_array_append_new(((struct results *)arg)->statuses, json_string(id));
}

static void on_event(void *arg UNUSED, json_t *involved, const char *reason, const char *message)
{
    ASSERT(json_is_object(involved) && reason != NULL && message != NULL);
}

static void on_services(void *arg, json_t *wanted)
{
    const struct gateway_services *services = &((struct results *)arg)->services;
    const char *path;
    json_t *stored;
    json_object_foreach(services->services.ours, path, stored)
    {
        const json_t *own =
            json_object_get(wanted, kube_service_gateway(services->options, stored));
        json_decref(service_updated(stored, own, NULL));
        json_decref(slice_new(services->options, stored, own, "IPv4"));
    }
    json_decref(slices_endpoints(services->slices.of_nodes, "nodes", "IPv4"));
}

/* The controller takes the kind from the path that it watches, so it knows no others. */
static const char *watched_kind(const json_t *object)
{
    const char *kind = json_string_value(json_object_get(object, "kind"));
    bool is_watched = kind != NULL && strchr(kind, '/') == NULL &&
                      (sources_kind_bit(kind) != 0 || strcmp(kind, KUBE_STORED_SHARD) == 0);
    return is_watched ? kind : NULL;
}

static size_t count_labels(const char *host)
{
    size_t count = 0;
    for (; host != NULL; host = strchr(host + (*host != '\0'), '.')) {
        count++;
    }
    return count;
}

/* The time for a host grows with the square of its labels, of which the API server accepts 127. */
static bool has_deep_host(json_t *value, const char *key)
{
    bool found = count_labels(json_string_value(value)) > LABELS_MAX &&
                 (strcmp(key, "host") == 0 || strncmp(key, "hostname", strlen("hostname")) == 0);
    for (size_t i = 0; !found && i < json_array_size(value); i++) {
        found = has_deep_host(json_array_get(value, i), key);
    }
    for (void *at = json_object_iter(value); !found && at != NULL;
         at = json_object_iter_next(value, at)) {
        found = has_deep_host(json_object_iter_value(at), json_object_iter_key(at));
    }
    return found;
}

/* Objects of the kind Member, and VirtualAddresses, also stand for the responses of a node. */
static void publish_addresses(struct kube *kube, const struct kube_options *model,
                              const json_t *objects)
{
    struct options *options = mem_new(sizeof(*options));
    options->model = *model;
    struct addresses addresses = {.options = options,
                                  .namespace_ = "skein",
                                  .virtual_ = json_array(),
                                  .members = json_array(),
                                  .changed = true};
    for (size_t i = 0; i < json_array_size(objects); i++) {
        json_t *object = json_array_get(objects, i);
        if (text_at_is(object, "kind", "Service")) {
            addresses_see_service(&addresses, &addresses.services, object, true);
        } else if (text_at_is(object, "kind", "VirtualAddress")) {
            (void)json_array_append(addresses.virtual_, object);
        } else if (text_at_is(object, "kind", "Member")) {
            (void)json_array_append(addresses.members, object);
        }
    }
    addresses_publish(&addresses, kube, 0);
    addresses_deinit(&addresses);
    mem_free(options);
}

static void run_controller(const json_t *objects, const char *nodes_service, bool is_named)
{
    struct results results = {.groups = json_object(), .statuses = json_array()};
    const struct kube_sink sink = {.arg = &results,
                                   .group = on_group,
                                   .status = on_status,
                                   .event = on_event,
                                   .services = on_services};
    const struct kube_options options = {.router_name = "default",
                                         .controller_id = "skein.controller",
                                         .is_named = is_named,
                                         .foreign_annotations = is_named,
                                         .nodes_service = nodes_service,
                                         .first_target = 20000,
                                         .last_target = 20002,
                                         .domain = "apps.test",
                                         .address_pool = "192.0.2.1,192.0.2.2",
                                         .tcp_services = "default/ports",
                                         .udp_services = "default/ports",
                                         .waf_service = "skein/waf:80",
                                         .nginx_class = true};
    struct kube *kube = kube_model_new(&options);
    services_init(&results.services, &options, NULL);
    ledger_init(&results.ledger, "default", sources_kind_bit);
    for (size_t i = 0; i < json_array_size(objects); i++) {
        json_t *object = json_array_get(objects, i);
        if (watched_kind(object) != NULL) {
            kube_model_put(kube, watched_kind(object), object);
            services_see(&results.services, watched_kind(object), object, true);
        } else if (value_at(object, "components") != NULL) { /* an OpenAPI document */
            kube_model_set_schemas(kube, "gateway.networking.k8s.io/v1", object);
        }
    }
    services_publish(&results.services, kube, 0);
    publish_addresses(kube, &options, objects);
    kube_model_update(kube, &sink);
    for (size_t i = 0; i < json_array_size(results.statuses); i++) {
        const char *id = json_string_value(json_array_get(results.statuses, i));
        json_decref(kube_model_status(kube, id, "2024-01-01T00:00:00Z"));
    }
    size_t count = 0;
    mem_free(ledger_plan(&results.ledger, &count));
    for (size_t i = 0; i < json_array_size(objects); i++) {
        const json_t *object = json_array_get(objects, i);
        if (watched_kind(object) != NULL) {
            kube_model_delete(kube, watched_kind(object), object);
        }
    }
    kube_model_update(kube, &sink);
    ASSERT(json_object_size(results.groups) == 0);
    services_deinit(&results.services);
    ledger_deinit(&results.ledger);
    kube_free(kube);
    json_decref(results.groups);
    json_decref(results.statuses);
}

static void run_import(const char *text, size_t len)
{
    struct import import;
    import_init(&import, "site", "apps.test", "default");
    (void)import_detect(text, len);
    struct kube *kube = kube_new(&import);
    if (kube_read(kube, "objects.yaml", text, len)) {
        kube_translate(kube);
    }
    kube_free(kube);
    import_finish(&import);
    check_import_result(&import);
    import_deinit(&import);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    json_t *objects = NULL;
    size_t *lines = NULL;
    log_mute(true);
    if (manifest_parse((const char *)data, size, &objects, &lines, NULL) != RC_OK) {
        run_import((const char *)data, size);
        return 0;
    }
    if (!has_deep_host(objects, "")) {
        run_import((const char *)data, size);
        bool is_named = memmem(data, size, "/default", strlen("/default")) != NULL;
        run_controller(objects, NULL, is_named);
        if (memmem(data, size, "Gateway", strlen("Gateway")) != NULL) {
            run_controller(objects, "skein/nodes", is_named);
        }
    }
    json_decref(objects);
    mem_free(lines);
    return 0;
}
