/*
 * Three hash tables, all of which are empty in a cluster without Policies.
 */
#include "node/control/cluster/policy_table.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"

#include <stdio.h>
#include <string.h>

struct policy_entry {
    UT_hash_handle hh;
    struct policy_list policies;
    char key[];
};

struct policy_scan {
    UT_hash_handle hh;
    char position[OBJECT_ID_MAX + 1];
    char prefix[]; /* "NAMESPACE/" */
};

static struct policy_entry *find_entry(struct policy_entry *entries, const char *key, size_t len)
{
    struct policy_entry *entry = NULL;
    HASH_FIND(hh, entries, key, (unsigned)len, entry);
    return entry;
}

static struct policy_entry *use_entry(struct policy_entry **entries, const char *key, size_t len)
{
    struct policy_entry *entry = find_entry(*entries, key, len);
    if (entry == NULL) {
        entry = mem_new(sizeof(*entry) + len + 1);
        memcpy(entry->key, key, len);
        HASH_ADD_KEYPTR(hh, *entries, entry->key, (unsigned)len, entry);
    }
    return entry;
}

static void free_entry(struct policy_entry *entry)
{
    policy_list_deinit(&entry->policies);
    mem_free(entry);
}

static void drop_if_empty(struct policy_entry **entries, struct policy_entry *entry)
{
    if (entry->policies.count == 0) {
        HASH_DEL(*entries, entry);
        free_entry(entry);
    }
}

static const struct policy_list *list_of(const struct policy_entry *entry)
{
    static const struct policy_list empty;
    return entry != NULL ? &entry->policies : &empty;
}

void policy_table_deinit(struct policy_table *table)
{
    HASH_FREE_ALL(table->namespaces, free_entry);
    HASH_FREE_ALL(table->routes, free_entry);
    HASH_FREE_ALL(table->scans, mem_free);
}

const struct policy_list *policy_table_of_namespace(const struct policy_table *table,
                                                    const char *id)
{
    return list_of(find_entry(table->namespaces, id, strcspn(id, "/")));
}

const struct policy_list *policy_table_of_route(const struct policy_table *table, const char *id)
{
    return list_of(find_entry(table->routes, id, strlen(id)));
}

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

void policy_table_put(struct policy_table *table, const char *id, struct route_policy *policy)
{
    size_t len = strcspn(id, "/");
    struct policy_entry *entry = use_entry(&table->namespaces, id, len);
    if (policy != NULL || policy_list_find(&entry->policies, id) != NULL) {
        policy_list_put(&entry->policies, id, policy);
        start_scan(table, id, len);
    }
    drop_if_empty(&table->namespaces, entry);
}

bool policy_table_bind(struct policy_table *table, const char *id,
                       const struct object_message *route)
{
    struct policy_list next = {0};
    if (route != NULL) {
        next = policy_list_select(policy_table_of_namespace(table, id), route);
    }
    if (policy_lists_equal(&next, policy_table_of_route(table, id))) {
        policy_list_deinit(&next);
        return false;
    }
    struct policy_entry *entry = use_entry(&table->routes, id, strlen(id));
    for (size_t i = 0; i < entry->policies.count; i++) {
        entry->policies.items[i]->route_count--;
    }
    for (size_t i = 0; i < next.count; i++) {
        next.items[i]->route_count++;
    }
    policy_list_deinit(&entry->policies);
    entry->policies = next;
    drop_if_empty(&table->routes, entry);
    return true;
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
