/*
 * The Policies of each namespace, and those that each Route has been merged with. After a Policy
 * changes, its Routes keep the earlier version until the table of objects binds them again, so
 * that this work can take several turns. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_POLICY_TABLE_H
#define SKEIN_NODE_CONTROL_CLUSTER_POLICY_TABLE_H

#include "proto/policy_set.h"

/* Starts zeroed. */
struct policy_table {
    struct policy_space *namespaces;
    struct bound_route *routes; /* of the namespaces that have a Policy */
    struct route_host *hosts;   /* the same Routes, by their exact keys */
    struct policy_scan *scans;  /* of the namespaces in which any Route may be outdated */
    json_t *outdated;           /* the ids of further such Routes, as keys */
    json_t *inputs;             /* see policy_table_users */
};

void policy_table_deinit(struct policy_table *table);

/* Stores a Policy, or removes it if `policy` is NULL, and notes the Routes to bind again. */
void policy_table_put(struct policy_table *table, const char *id, struct route_policy *policy);

/* `id` is a namespace or the id of an object in it. Neither function returns NULL. */
const struct policy_set *policy_table_of_namespace(const struct policy_table *table,
                                                   const char *id);
const struct policy_list *policy_table_of_route(const struct policy_table *table, const char *id);

/* Adds to the keys of `ids` the Routes that a Policy could cover. Returns false if its namespace
 * needs a scan instead. `policy` may be NULL. */
bool policy_table_find_routes(const struct policy_table *table, const struct route_policy *policy,
                              json_t *ids);

/* Returns the ids of the enforced Policies that decide by this AddressList or Backend, as the keys
 * of a borrowed object, or NULL. */
json_t *policy_table_users(const struct policy_table *table, const char *kind, const char *id);

/* Selects the current Policies for a Route, which is NULL if it has been deleted. Returns whether
 * they differ from those that it had. */
bool policy_table_bind(struct policy_table *table, const char *id,
                       const struct object_message *route);

bool policy_table_is_outdated(const struct policy_table *table);

/* Takes the id of one Route that needs a new binding. Returns false if only scans are left. */
bool policy_table_take_outdated(struct policy_table *table, char ret_id[OBJECT_ID_MAX + 1]);

/* Returns the position of the oldest scan, for the caller to advance, or NULL if there is none. It
 * is the id of the last Route that was bound, and starts as "NAMESPACE/". */
char *policy_table_scan(struct policy_table *table);
/* Ends that scan if its position has left the namespace or `has_next` is false. Returns whether
 * the scan continues. */
bool policy_table_scan_continues(struct policy_table *table, bool has_next);

#endif
