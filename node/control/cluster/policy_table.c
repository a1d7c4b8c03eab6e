/*
 * Hash tables, all of which are empty in a cluster without Policies.
 */
#include "node/control/cluster/policy_table.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "proto/address_list.h"
#include "proto/codec/json_path.h"
#include "proto/validate/route_auth.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

struct policy_space {
    UT_hash_handle hh;
    struct policy_set policies;
    char name[];
};

struct route_host {
    UT_hash_handle hh;
    struct host_link *links;
    char key[]; /* "NAMESPACE/KEY" */
};

struct host_link {
    struct host_link *prev, *next;
    struct route_host *host;
    const struct bound_route *route;
};

struct bound_route {
    UT_hash_handle hh;
    struct policy_list policies;
    struct host_link *links;
    size_t link_count;
    char id[];
};

struct policy_scan {
    UT_hash_handle hh;
    char position[OBJECT_ID_MAX + 1];
    char prefix[]; /* "NAMESPACE/" */
};

static struct policy_space *find_space(const struct policy_table *table, const char *id)
{
    struct policy_space *space = NULL;
    HASH_FIND(hh, table->namespaces, id, (unsigned)strcspn(id, "/"), space);
    return space;
}

static struct bound_route *find_route(const struct policy_table *table, const char *id)
{
    struct bound_route *route = NULL;
    HASH_FIND_STR(table->routes, id, route);
    return route;
}

static void free_space(struct policy_space *space)
{
    policy_set_deinit(&space->policies);
    mem_free(space);
}

static void free_route(struct bound_route *route)
{
    policy_list_deinit(&route->policies);
    mem_free(route->links);
    mem_free(route);
}

void policy_table_deinit(struct policy_table *table)
{
    HASH_FREE_ALL(table->namespaces, free_space);
    HASH_FREE_ALL(table->routes, free_route);
    HASH_FREE_ALL(table->hosts, mem_free);
    HASH_FREE_ALL(table->scans, mem_free);
    json_decref(table->outdated);
    json_decref(table->inputs);
}

const struct policy_set *policy_table_of_namespace(const struct policy_table *table, const char *id)
{
    static const struct policy_set empty;
    const struct policy_space *space = find_space(table, id);
    return space != NULL ? &space->policies : &empty;
}

const struct policy_list *policy_table_of_route(const struct policy_table *table, const char *id)
{
    static const struct policy_list empty;
    const struct bound_route *route = find_route(table, id);
    return route != NULL ? &route->policies : &empty;
}

/* ---- Routes by host ---- */

enum { HOST_KEY_SIZE = 2 * OBJECT_ID_MAX };

static struct route_host *find_host(const struct policy_table *table, const char *id,
                                    const char *key, char ret_key[HOST_KEY_SIZE])
{
    struct route_host *host = NULL;
    (void)snprintf(ret_key, HOST_KEY_SIZE, "%.*s/%s", (int)strcspn(id, "/"), id, key);
    HASH_FIND_STR(table->hosts, ret_key, host);
    return host;
}

struct route_linking {
    struct policy_table *table;
    struct bound_route *route;
};

static void link_host(void *arg, const char *key)
{
    const struct route_linking *linking = arg;
    char full[HOST_KEY_SIZE];
    struct route_host *host = find_host(linking->table, linking->route->id, key, full);
    if (host == NULL) {
        host = mem_new(sizeof(*host) + strlen(full) + 1);
        memcpy(host->key, full, strlen(full) + 1);
        HASH_ADD_KEYPTR(hh, linking->table->hosts, host->key, (unsigned)strlen(full), host);
    }
    struct host_link *link = &linking->route->links[linking->route->link_count++];
    *link = (struct host_link){.host = host, .route = linking->route};
    DL_APPEND(host->links, link);
}

static void unlink_hosts(struct policy_table *table, struct bound_route *route)
{
    while (route->link_count > 0) {
        struct host_link *link = &route->links[--route->link_count];
        struct route_host *host = link->host;
        DL_DELETE(host->links, link);
        if (host->links == NULL) {
            HASH_DEL(table->hosts, host);
            mem_free(host);
        }
    }
    MEM_FREE(route->links);
}

struct route_search {
    const struct policy_table *table;
    const char *policy_id;
    json_t *ids;
};

static void add_routes_of_host(void *arg, const char *key)
{
    const struct route_search *search = arg;
    char full[HOST_KEY_SIZE];
    const struct route_host *host = find_host(search->table, search->policy_id, key, full);
    for (const struct host_link *link = host != NULL ? host->links : NULL; link != NULL;
         link = link->next) {
        (void)json_object_set_new_nocheck(search->ids, link->route->id, json_true());
    }
}

bool policy_table_find_routes(const struct policy_table *table, const struct route_policy *policy,
                              json_t *ids)
{
    enum { IDS_MAX = 4096 }; /* many Policies could each list the same Routes */
    return policy == NULL ||
           (find_space(table, policy->id) != NULL && json_object_size(ids) < IDS_MAX &&
            policy_each_exact_key(policy, add_routes_of_host,
                                  &(struct route_search){table, policy->id, ids}));
}

/* ---- changes ---- */

static void start_scan(struct policy_table *table, const char *id, size_t len)
{
    struct policy_scan *scan = NULL;
    HASH_FIND(hh, table->scans, id, (unsigned)len, scan);
    if (scan == NULL) {
        scan = mem_new(sizeof(*scan) + len + 2);
        memcpy(scan->prefix, id, len);
        scan->prefix[len] = '/';
        HASH_ADD_KEYPTR(hh, table->scans, scan->prefix, (unsigned)len, scan);
    }
    (void)snprintf(scan->position, sizeof(scan->position), "%s", scan->prefix);
}

struct input_update {
    json_t *inputs;
    const struct route_policy *policy;
    bool adds;
};

static void update_input(const struct input_update *update, const char *key)
{
    json_t *users = value_child(update->inputs, key);
    if (update->adds) {
        (void)json_object_set_new_nocheck(users, update->policy->id, json_true());
    } else {
        (void)json_object_del(users, update->policy->id);
    }
    if (json_object_size(users) == 0) {
        (void)json_object_del(update->inputs, key);
    }
}

static void update_list(void *update, const struct list_reference *reference)
{
    char *key = mem_printf("AddressList %s", reference->id);
    update_input(update, key);
    mem_free(key);
}

static void update_inputs(struct policy_table *table, const struct route_policy *policy, bool adds)
{
    if (policy == NULL || !policy->is_enforced || policy->refusal != NULL) {
        return;
    }
    if (table->inputs == NULL) {
        table->inputs = json_object();
    }
    struct input_update update = {table->inputs, policy, adds};
    Skein__RouteSpec fields = *policy->message->spec->route;
    fields.error_backend = NULL; /* it makes no decision */
    list_references_each(&fields.base, policy->id, update_list, &update);
    struct route_services services;
    route_services(&fields, &services);
    for (size_t i = 0; i < services.count; i++) {
        const Skein__Target *to = services.targets[i];
        const char *own = policy->message->metadata->namespace_;
        if (to->backend != NULL) {
            char *key = mem_printf("Backend %s/%s", to->namespace_ != NULL ? to->namespace_ : own,
                                   to->backend);
            update_input(&update, key);
            mem_free(key);
        }
    }
}

json_t *policy_table_users(const struct policy_table *table, const char *kind, const char *id)
{
    char *key = mem_printf("%s %s", kind, id);
    json_t *users = json_object_get(table->inputs, key);
    mem_free(key);
    return users;
}

/* The first Policy of a namespace starts a scan, which indexes its Routes, and the last one starts
 * a scan that forgets them. A Route that a scan has yet to reach needs no further note. */
void policy_table_put(struct policy_table *table, const char *id, struct route_policy *policy)
{
    size_t len = strcspn(id, "/");
    const struct route_policy *old = policy_set_find(policy_table_of_namespace(table, id), id);
    if (policy == NULL && old == NULL) {
        return;
    }
    if (table->outdated == NULL) {
        table->outdated = json_object();
    }
    bool is_narrow = policy_table_find_routes(table, old, table->outdated) &&
                     policy_table_find_routes(table, policy, table->outdated);
    struct policy_space *space = find_space(table, id);
    if (space == NULL) {
        space = mem_new(sizeof(*space) + len + 1);
        memcpy(space->name, id, len);
        HASH_ADD_KEYPTR(hh, table->namespaces, space->name, (unsigned)len, space);
    }
    update_inputs(table, old, false);
    update_inputs(table, policy, true);
    policy_set_put(&space->policies, id, policy);
    if (!is_narrow || space->policies.count == 0) {
        start_scan(table, id, len);
    }
    if (space->policies.count == 0) {
        HASH_DEL(table->namespaces, space);
        free_space(space);
    }
}

static void note_exceptions(const struct policy_list *general, const char *id,
                            const struct object_message *route)
{
    for (size_t i = 0; i < general->count; i++) {
        if (route != NULL && route_policy_excepts(general->items[i], route)) {
            (void)json_object_set_new_nocheck(general->items[i]->exceptions, id, json_true());
        } else if (general->items[i]->is_enforced) {
            (void)json_object_del(general->items[i]->exceptions, id);
        }
    }
}

bool policy_table_bind(struct policy_table *table, const char *id,
                       const struct object_message *route)
{
    const struct policy_set *all = policy_table_of_namespace(table, id);
    struct bound_route *bound = find_route(table, id);
    bool stays = route != NULL && all->count != 0;
    note_exceptions(&all->general, id, route);
    (void)json_object_del(table->outdated, id);
    if (bound == NULL && !stays) {
        return false;
    }
    if (bound == NULL) {
        bound = mem_new(sizeof(*bound) + strlen(id) + 1);
        memcpy(bound->id, id, strlen(id) + 1);
        HASH_ADD_KEYPTR(hh, table->routes, bound->id, (unsigned)strlen(id), bound);
    }
    struct policy_list next = {0};
    unlink_hosts(table, bound);
    if (stays) {
        next = policy_set_select(all, route, SIZE_MAX); /* concurrent writes can pass any limit */
        bound->links = mem_array(1 + route_fields_of(route)->n_aliases, sizeof(*bound->links));
        route_each_exact_key(route, link_host, &(struct route_linking){table, bound});
    }
    bool differs = !policy_lists_equal(&next, &bound->policies);
    for (size_t i = 0; i < bound->policies.count; i++) {
        bound->policies.items[i]->route_count--;
    }
    for (size_t i = 0; i < next.count; i++) {
        next.items[i]->route_count++;
    }
    policy_list_deinit(&bound->policies);
    bound->policies = next;
    if (!stays) {
        HASH_DEL(table->routes, bound);
        free_route(bound);
    }
    return differs;
}

bool policy_table_is_outdated(const struct policy_table *table)
{
    return table->scans != NULL || json_object_size(table->outdated) != 0;
}

bool policy_table_take_outdated(struct policy_table *table, char ret_id[OBJECT_ID_MAX + 1])
{
    void *first = json_object_iter(table->outdated);
    if (first != NULL) {
        (void)snprintf(ret_id, OBJECT_ID_MAX + 1, "%s", json_object_iter_key(first));
        (void)json_object_del(table->outdated, ret_id);
    }
    return first != NULL;
}

char *policy_table_scan(struct policy_table *table)
{
    return table->scans != NULL ? table->scans->position : NULL;
}

bool policy_table_scan_continues(struct policy_table *table, bool has_next)
{
    struct policy_scan *scan = table->scans;
    if (has_next && strncmp(scan->position, scan->prefix, strlen(scan->prefix)) == 0) {
        return true;
    }
    HASH_DEL(table->scans, scan);
    mem_free(scan);
    return false;
}
