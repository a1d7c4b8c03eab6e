/*
 * Hands the certificates and approvals of the namespaces with tls.onDemand to the workers, one name
 * at a time. The cost of a change does not depend on the number of names.
 */
#include "node/base/timesrc.h"
#include "node/control/ondemand/on_demand_int.h"
#include "node/control/routing/routing_int.h"
#include "node/proxy/worker/proxy_name_certs.h"

#include <stdio.h>
#include <string.h>

enum { KEY_SIZE = NAME_MAX_BYTES + PROXY_HOST_MAX + 2, SLICE_ITEMS = 512, CONTESTED_MS = 10000 };

/* Copies the first part of an id or a key, and returns the second. */
static const char *split(const char *id, char namespace_[NAME_MAX_BYTES + 1])
{
    size_t len = strcspn(id, "/");
    (void)snprintf(namespace_, NAME_MAX_BYTES + 1, "%.*s", (int)len, id);
    return id + len + (id[len] == '/');
}

void demand_mark_name(struct on_demand *self, const char *route_id, const char *name)
{
    char key[KEY_SIZE];
    (void)snprintf(key, sizeof(key), "%.*s/%s", (int)strcspn(route_id, "/"), route_id, name);
    demand_set_add(self->changed_keys, key);
}

uint64_t demand_certificate(const struct on_demand *self, const char *route_id, const char *name)
{
    char namespace_[NAME_MAX_BYTES + 1];
    struct cert *chosen[TLS_CERT_PAIRS_MAX];
    (void)split(route_id, namespace_);
    bool is_valid = certs_choose(self->control->routing, namespace_, name, chosen) > 0 &&
                    cert_is_valid(chosen[0], (int64_t)(time_wall_ms() / 1000));
    return is_valid ? tls_cert_id(chosen[0]->tls) : 0;
}

static void mark_keys(struct on_demand *self, const json_t *keys)
{
    for (size_t i = 0; i < json_array_size(keys); i++) {
        demand_set_add(self->changed_keys, json_string_value(json_array_get(keys, i)));
    }
}

/* Marks the names that a Certificate had, and those that it has now. */
static void read_certificate(struct on_demand *self, const char *id)
{
    mark_keys(self, json_object_get(self->keys_of_certs, id));
    (void)json_object_del(self->keys_of_certs, id);
    char namespace_[NAME_MAX_BYTES + 1];
    const struct cert *cert = NULL;
    (void)split(id, namespace_);
    HASH_FIND_STR(self->control->routing->certs.by_id, id, cert);
    if (cert == NULL || json_object_get(self->namespaces, namespace_) == NULL) {
        return;
    }
    json_t *keys = json_array();
    for (size_t i = 0; i < cert->name_count; i++) {
        (void)json_array_append_new(keys, json_string_nocheck(cert->names[i].bucket->key));
    }
    mark_keys(self, keys);
    (void)json_object_set_new_nocheck(self->keys_of_certs, id, keys);
}

/* A wildcard has its own entry, so a name gets only the certificates that list it. */
static struct tls_cert *choose(struct on_demand *self, const char *namespace_, const char *name,
                               const char *key)
{
    const struct routing *routing = self->control->routing;
    const struct cert_bucket *bucket = json_object_get(self->namespaces, namespace_) != NULL
                                           ? certs_bucket(routing, namespace_, name)
                                           : NULL;
    (void)json_object_del(self->contested_keys, key);
    if (bucket == NULL) {
        return NULL;
    }
    struct cert *chosen[TLS_CERT_PAIRS_MAX];
    size_t count = certs_choose(routing, namespace_, name, chosen);
    const struct cert_name *own = bucket->names;
    while (own != NULL && (count == 0 || own->cert != chosen[0])) {
        own = own->next;
    }
    if (own == NULL || bucket->names->next != NULL) {
        demand_set_add(self->contested_keys, key);
    }
    return own != NULL ? certs_join(chosen, count) : NULL;
}

static void publish_key(struct on_demand *self, const char *key)
{
    char namespace_[NAME_MAX_BYTES + 1];
    const char *name = split(key, namespace_);
    struct approval *approval = approval_find(self, name);
    bool is_approved =
        approval != NULL && strncmp(approval->route, key, strlen(namespace_) + 1) == 0;
    proxy_set_name(self->control->proxy, key, choose(self, namespace_, name, key), is_approved);
    if (is_approved) {
        approval_touch(self, approval);
    }
    paused_name_check(self, name);
}

/* Visits and removes at most `limit` members. Returns whether some are left. */
static bool take_members(struct on_demand *self, json_t *set, size_t limit,
                         void (*visit)(struct on_demand *self, const char *member))
{
    void *first;
    for (size_t i = 0; i < limit && (first = json_object_iter(set)) != NULL; i++) {
        char *member = mem_strdup(json_object_iter_key(first));
        (void)json_object_del(set, member);
        visit(self, member);
        mem_free(member);
    }
    return json_object_size(set) != 0;
}

bool demand_certs_publish(struct on_demand *self)
{
    if (time_mono_ms() >= self->contested_ms) {
        self->contested_ms = time_mono_ms() + CONTESTED_MS;
        (void)json_object_update(self->changed_keys, self->contested_keys);
    }
    /* A write is acknowledged after this turn, so certificates are never left for the next one. */
    size_t limit = json_object_size(self->changed_certs) != 0 ? SIZE_MAX : SLICE_ITEMS;
    (void)take_members(self, self->changed_certs, SIZE_MAX, read_certificate);
    return take_members(self, self->changed_keys, limit, publish_key);
}

void demand_certs_use(struct on_demand *self, json_t *namespaces)
{
    json_t *before = self->namespaces;
    self->namespaces = namespaces;
    const struct cert *cert =
        json_equal(before, namespaces) ? NULL : self->control->routing->certs.by_id;
    for (; cert != NULL; cert = cert->hh.next) {
        char namespace_[NAME_MAX_BYTES + 1];
        (void)split(cert->id, namespace_);
        if ((json_object_get(before, namespace_) == NULL) !=
            (json_object_get(namespaces, namespace_) == NULL)) {
            demand_set_add(self->changed_certs, cert->id);
        }
    }
    json_decref(before);
    (void)demand_certs_publish(self);
}
