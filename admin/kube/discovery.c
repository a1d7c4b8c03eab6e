/*
 * Reads aggregated and per-version discovery documents into a catalog.
 */
#include "admin/kube/sources.h"

#include "node/base/log.h"
#include "node/base/mem.h"

enum { POLL_MS = 2000, REQUEST_MS = 10000, THROTTLED_MAX = 10 };

#define AGGREGATED(version)                                                                        \
    "application/json;g=apidiscovery.k8s.io;v=" version ";as=APIGroupDiscoveryList,"

void discovery_init(struct discovery *discovery, const struct remote *api)
{
    *discovery = (struct discovery){.api = api, .wanted = json_object(), .unread = json_array()};
}

void discovery_deinit(struct discovery *discovery)
{
    transfer_end(&discovery->transfer);
    json_decref(discovery->wanted);
    json_decref(discovery->catalog);
    json_decref(discovery->draft);
    json_decref(discovery->unread);
    mem_free(discovery->etag);
}

void discovery_want(struct discovery *discovery, const char *group, const char *version)
{
    char *key = mem_printf("%s/%s", group, version);
    json_object_set_new(discovery->wanted, key, json_true());
    mem_free(key);
}

enum presence discovery_find(const struct discovery *discovery, const char *group,
                             const char *version, const char *plural)
{
    if (discovery->catalog == NULL) {
        return PRESENCE_UNKNOWN;
    }
    char *key = mem_printf("%s/%s", group, version);
    const json_t *names = json_object_get(discovery->catalog, key);
    mem_free(key);
    if (json_is_null(names)) {
        return PRESENCE_DOUBTFUL;
    }
    return json_object_get(names, plural) != NULL ? PRESENCE_SERVED : PRESENCE_ABSENT;
}

static json_t *name_set(const json_t *resources, const char *field)
{
    if (!json_is_array(resources)) {
        return json_null();
    }
    json_t *names = json_object();
    for (size_t i = 0; i < json_array_size(resources); i++) {
        json_object_set_new(names, text_at(json_array_get(resources, i), field), json_true());
    }
    return names;
}

static void publish_if_complete(struct discovery *discovery)
{
    if (json_array_size(discovery->unread) == 0) {
        value_replace(&discovery->catalog, discovery->draft);
        discovery->draft = NULL;
        discovery->has_polled = true;
    }
}

static void read_group(struct discovery *discovery, const json_t *group, bool is_aggregated)
{
    const json_t *versions = value_at(group, "versions");
    for (size_t i = 0; i < json_array_size(versions); i++) {
        const json_t *version = json_array_get(versions, i);
        char *key = mem_printf("%s/%s", text_at(group, is_aggregated ? "metadata.name" : "name"),
                               text_at(version, "version"));
        if (json_object_get(discovery->wanted, key) != NULL &&
            json_object_get(discovery->draft, key) == NULL) {
            bool is_current = is_aggregated && !text_at_is(version, "freshness", "Stale");
            json_object_set_new(
                discovery->draft, key,
                name_set(is_current ? value_at(version, "resources") : NULL, "resource"));
            if (!is_aggregated) {
                json_array_append_new(discovery->unread, json_string(key));
            }
        }
        mem_free(key);
    }
}

void discovery_read_groups(struct discovery *discovery, const json_t *document)
{
    bool is_aggregated = text_at_is(document, "kind", "APIGroupDiscoveryList");
    const json_t *groups = value_at(document, is_aggregated ? "items" : "groups");
    /* Every server has built-in groups, so an empty list is a failure too. */
    value_replace(&discovery->draft, json_array_size(groups) > 0 ? json_object() : NULL);
    for (size_t i = 0; i < json_array_size(groups); i++) {
        read_group(discovery, json_array_get(groups, i), is_aggregated);
    }
    publish_if_complete(discovery);
}

void discovery_read_version(struct discovery *discovery, const json_t *document)
{
    json_object_set_new(discovery->draft, text_of(json_array_get(discovery->unread, 0)),
                        name_set(value_at(document, "resources"), "name"));
    json_array_remove(discovery->unread, 0);
    publish_if_complete(discovery);
}

static void on_response(struct discovery *discovery, uint64_t now)
{
    struct transfer *transfer = &discovery->transfer;
    uint64_t wait_ms = transfer_throttle_ms(transfer);
    if (wait_ms > 0 && ++discovery->throttled < THROTTLED_MAX) {
        discovery->due_ms = now + wait_ms;
        return;
    }
    discovery->throttled = 0;
    json_t *document = transfer->status == 200 ? transfer_json(transfer) : NULL;
    if (discovery->draft != NULL) {
        discovery_read_version(discovery, document);
    } else if (transfer->status != 304) {
        bool has_failed_before = discovery->has_polled && discovery->catalog == NULL;
        discovery_read_groups(discovery, document);
        MEM_FREE(discovery->etag);
        if (discovery->draft == NULL && discovery->catalog == NULL) {
            if (!has_failed_before) {
                log_warn("cannot read API discovery", "error=\"%s\"", transfer_problem(transfer));
            }
        } else if (text_at_is(document, "kind", "APIGroupDiscoveryList")) {
            discovery->etag = transfer_header(transfer, "ETag");
        }
    }
    json_decref(document);
    discovery->due_ms = now + MAX(wait_ms, discovery->draft != NULL ? 0 : POLL_MS);
}

void discovery_step(struct discovery *discovery, bool is_needed, uint64_t now)
{
    struct transfer *transfer = &discovery->transfer;
    if (transfer->state == TRANSFER_DONE) {
        on_response(discovery, now);
        transfer_end(transfer);
    }
    if (transfer->state != TRANSFER_IDLE || now < discovery->due_ms) {
        return;
    }
    if (discovery->draft != NULL) {
        transfer_start(transfer, discovery->api, "GET", NULL, REQUEST_MS, "/apis/%s",
                       text_of(json_array_get(discovery->unread, 0)));
    } else if (is_needed) {
        transfer_start(transfer, discovery->api, "GET", NULL, REQUEST_MS, "/apis");
        transfer_set_header(transfer, "Accept",
                            AGGREGATED("v2") AGGREGATED("v2beta1") "application/json");
        if (discovery->etag != NULL) {
            transfer_set_header(transfer, "If-None-Match", discovery->etag);
        }
    }
}
