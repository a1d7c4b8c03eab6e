/*
 * The Policies of one namespace, indexed by id and by host, so that no lookup visits the Policies
 * of other sites. Thread: that of its Policies.
 */
#ifndef SKEIN_PROTO_POLICY_SET_H
#define SKEIN_PROTO_POLICY_SET_H

#include "proto/route_policy.h"

/*
 * Starts zeroed. A general Policy can concern any Route: it has no `hosts`, is enforced, or cannot
 * be understood. NAMESPACE_POLICIES_MAX limits these, and separately the others that name the hosts
 * of one Route.
 */
struct policy_set {
    const struct policy_set *base; /* borrowed; this set then has only the differences from it */
    struct policy_slot *slots;
    struct policy_bucket *buckets;
    struct policy_list general; /* without those of the base */
    size_t count;               /* these two include the base */
    size_t general_count;
};

/* Starts a set that differs from `base` only by later calls. The base must have no base. */
struct policy_set policy_set_over(const struct policy_set *base);
void policy_set_deinit(struct policy_set *set);

/* Replaces the Policy with this id, or removes it if `policy` is NULL. */
void policy_set_put(struct policy_set *set, const char *id, struct route_policy *policy);
struct route_policy *policy_set_find(const struct policy_set *set, const char *id);

/* Returns the Policies that cover the Route. It examines at most `limit` + 1 that are not general,
 * so the result is complete only if policy_set_count_named does not exceed `limit`. */
struct policy_list policy_set_select(const struct policy_set *set,
                                     const struct object_message *route, size_t limit);

/* Counts, up to `limit` + 1, the Policies that are not general and whose `hosts` select the Route.
 */
size_t policy_set_count_named(const struct policy_set *set, const struct object_message *route,
                              size_t limit);

/* The ids of the Policies whose `hosts` cover a host or lie within it, as the keys of a new object.
 * The set has no base. */
json_t *policy_set_overlapping(const struct policy_set *set, const char *host);

/* Replaces an object whose keys are ids by one that has them in order. */
void sort_ids(json_t **ids);

/*
 * A Policy that names exact hosts can only cover the Routes that share a key with it. The first
 * function returns false, without any visit, for a Policy that is general or has a wildcard.
 */
typedef void (*policy_key_fn)(void *arg, const char *key);
bool policy_each_exact_key(const struct route_policy *policy, policy_key_fn visit, void *arg);
void route_each_exact_key(const struct object_message *route, policy_key_fn visit, void *arg);

#endif
