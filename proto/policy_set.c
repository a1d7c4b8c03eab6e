/*
 * A key is an entry of `hosts`, or stands for generated hosts, which count in every domain: "@*"
 * for all of them, and "@NAME-NAMESPACE." for that of one Route. The index only finds candidates;
 * route_policy_covers decides.
 */
#include "proto/policy_set.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEY_SIZE = OBJECT_ID_MAX + NAME_LONG_MAX_BYTES };

#define ANY_GENERATED "@*"

struct policy_slot {
    UT_hash_handle hh;
    struct policy_list held; /* the reference; empty if the slot hides a Policy of the base */
    char id[];
};

struct policy_bucket {
    UT_hash_handle hh;
    struct route_policy **items; /* borrowed from the slots, in no order */
    size_t count;
    char key[];
};

/* ---- keys ---- */

static bool is_general(const struct route_policy *policy)
{
    return policy->covers_all || policy->is_enforced || policy->message->spec->n_hosts == 0;
}

static void each_generated_key(const char *id, const char *host, policy_key_fn visit, void *arg)
{
    char ending[KEY_SIZE];
    char key[KEY_SIZE];
    int len = snprintf(ending, sizeof(ending), "-%.*s.", (int)strcspn(id, "/"), id);
    for (const char *at = strstr(host, ending); at != NULL; at = strstr(at + 1, ending)) {
        (void)snprintf(key, sizeof(key), "@%.*s", (int)(at - host) + len, host);
        visit(arg, key);
    }
}

/* A key may come twice. */
static void each_policy_key(const struct route_policy *policy, policy_key_fn visit, void *arg)
{
    const Skein__PolicySpec *spec = policy->message->spec;
    for (size_t i = 0; i < spec->n_hosts; i++) {
        visit(arg, spec->hosts[i]);
        if (spec->hosts[i][0] == '*') {
            visit(arg, ANY_GENERATED);
        } else {
            each_generated_key(policy->id, spec->hosts[i], visit, arg);
        }
    }
}

bool policy_each_exact_key(const struct route_policy *policy, policy_key_fn visit, void *arg)
{
    bool is_exact = !is_general(policy);
    for (size_t i = 0; is_exact && i < policy->message->spec->n_hosts; i++) {
        is_exact = policy->message->spec->hosts[i][0] != '*';
    }
    if (is_exact) {
        each_policy_key(policy, visit, arg);
    }
    return is_exact;
}

void route_each_exact_key(const struct object_message *route, policy_key_fn visit, void *arg)
{
    const Skein__RouteSpec *spec = (const void *)route->spec;
    if (spec->host != NULL) {
        visit(arg, spec->host);
    } else {
        char key[KEY_SIZE];
        (void)snprintf(key, sizeof(key), "@%s-%s.", route->metadata->name,
                       route->metadata->namespace_);
        visit(arg, key);
    }
    for (size_t i = 0; i < spec->n_aliases; i++) {
        visit(arg, spec->aliases[i]);
    }
}

/* ---- changes ---- */

static struct policy_slot *find_slot(const struct policy_set *set, const char *id)
{
    struct policy_slot *slot = NULL;
    HASH_FIND_STR(set->slots, id, slot);
    return slot;
}

static struct policy_bucket *find_bucket(const struct policy_set *set, const char *key)
{
    struct policy_bucket *bucket = NULL;
    HASH_FIND_STR(set->buckets, key, bucket);
    return bucket;
}

static void free_bucket(struct policy_bucket *bucket)
{
    mem_free((void *)bucket->items);
    mem_free(bucket);
}

static void free_slot(struct policy_slot *slot)
{
    policy_list_deinit(&slot->held);
    mem_free(slot);
}

struct bucket_update {
    struct policy_set *set;
    struct route_policy *policy;
};

static void add_to_bucket(void *arg, const char *key)
{
    const struct bucket_update *update = arg;
    struct policy_bucket *bucket = find_bucket(update->set, key);
    if (bucket == NULL) {
        bucket = mem_new(sizeof(*bucket) + strlen(key) + 1);
        memcpy(bucket->key, key, strlen(key) + 1);
        HASH_ADD_KEYPTR(hh, update->set->buckets, bucket->key, (unsigned)strlen(key), bucket);
    } else if (bucket->items[bucket->count - 1] == update->policy) {
        return;
    }
    bucket->items =
        mem_grow((void *)bucket->items, bucket->count + 1, sizeof(struct route_policy *));
    bucket->items[bucket->count++] = update->policy;
}

static void remove_from_bucket(void *arg, const char *key)
{
    const struct bucket_update *update = arg;
    struct policy_bucket *bucket = find_bucket(update->set, key);
    for (size_t i = 0; bucket != NULL && i < bucket->count; i++) {
        if (bucket->items[i] == update->policy) {
            bucket->items[i] = bucket->items[--bucket->count];
        }
    }
    if (bucket != NULL && bucket->count == 0) {
        HASH_DEL(update->set->buckets, bucket);
        free_bucket(bucket);
    }
}

static void index_policy(struct policy_set *set, struct route_policy *policy, bool adds)
{
    if (is_general(policy)) {
        policy_list_put(&set->general, policy->id, adds ? policy : NULL);
    } else {
        each_policy_key(policy, adds ? add_to_bucket : remove_from_bucket,
                        &(struct bucket_update){set, policy});
    }
}

struct route_policy *policy_set_find(const struct policy_set *set, const char *id)
{
    const struct policy_slot *slot = find_slot(set, id);
    if (slot != NULL) {
        return slot->held.count != 0 ? slot->held.items[0] : NULL;
    }
    return set->base != NULL ? policy_set_find(set->base, id) : NULL;
}

void policy_set_put(struct policy_set *set, const char *id, struct route_policy *policy)
{
    const struct route_policy *old = policy_set_find(set, id);
    if (old != NULL) {
        set->count--;
        set->general_count -= is_general(old);
    }
    struct policy_slot *slot = find_slot(set, id);
    if (slot == NULL) {
        slot = mem_new(sizeof(*slot) + strlen(id) + 1);
        memcpy(slot->id, id, strlen(id) + 1);
        HASH_ADD_KEYPTR(hh, set->slots, slot->id, (unsigned)strlen(id), slot);
    } else if (slot->held.count != 0) {
        index_policy(set, slot->held.items[0], false);
    }
    policy_list_put(&slot->held, slot->id, policy);
    if (policy != NULL) {
        index_policy(set, policy, true);
        set->count++;
        set->general_count += is_general(policy);
    } else if (set->base == NULL) {
        HASH_DEL(set->slots, slot);
        free_slot(slot);
    }
}

struct policy_set policy_set_over(const struct policy_set *base)
{
    return (struct policy_set){
        .base = base, .count = base->count, .general_count = base->general_count};
}

void policy_set_deinit(struct policy_set *set)
{
    HASH_FREE_ALL(set->buckets, free_bucket);
    HASH_FREE_ALL(set->slots, free_slot);
    policy_list_deinit(&set->general);
    *set = (struct policy_set){0};
}

/* ---- lookups ---- */

struct candidate_search {
    const struct policy_set *set;
    struct policy_list found; /* without references */
    size_t limit;
};

static bool is_hidden(const struct policy_set *set, const struct policy_set *layer,
                      const struct route_policy *policy)
{
    return layer != set && find_slot(set, policy->id) != NULL;
}

static void append_candidate(struct policy_list *list, struct route_policy *policy)
{
    if ((list->count & (list->count - 1)) == 0) { /* 0 and powers of two */
        list->items =
            mem_grow((void *)list->items, 2 * list->count + 1, sizeof(struct route_policy *));
    }
    list->items[list->count++] = policy;
}

static void gather_key(struct candidate_search *search, const char *key)
{
    struct policy_list *found = &search->found;
    for (const struct policy_set *layer = search->set; layer != NULL; layer = layer->base) {
        const struct policy_bucket *bucket = find_bucket(layer, key);
        size_t earlier = found->count; /* a bucket has no Policy twice */
        for (size_t i = 0; bucket != NULL && i < bucket->count && found->count <= search->limit;
             i++) {
            size_t at = 0;
            while (at < earlier && found->items[at] != bucket->items[i]) {
                at++;
            }
            if (at == earlier && !is_hidden(search->set, layer, bucket->items[i])) {
                append_candidate(found, bucket->items[i]);
            }
        }
    }
}

/* Tries each entry that could cover the host. */
static void gather_host(void *search, const char *host)
{
    gather_key(search, host);
    if (host[0] == '@') {
        gather_key(search, ANY_GENERATED);
        return;
    }
    gather_key(search, "*");
    const char *first = strchr(host, '.');
    for (const char *dot = first; dot != NULL; dot = strchr(dot + 1, '.')) {
        char key[KEY_SIZE] = "**";
        size_t len = strlen(dot);
        if (len + strlen("**") >= sizeof(key)) {
            continue;
        }
        memcpy(key + strlen("**"), dot, len + 1);
        gather_key(search, key);
        if (dot == first && strncmp(host, "**", 2) != 0) {
            gather_key(search, key + 1);
        }
    }
}

static struct policy_list gather_named(const struct policy_set *set,
                                       const struct object_message *route, size_t limit)
{
    struct candidate_search search = {.set = set, .limit = limit};
    if (set->buckets != NULL || (set->base != NULL && set->base->buckets != NULL)) {
        route_each_exact_key(route, gather_host, &search);
    }
    return search.found;
}

size_t policy_set_count_named(const struct policy_set *set, const struct object_message *route,
                              size_t limit)
{
    struct policy_list named = gather_named(set, route, limit);
    mem_free((void *)named.items);
    return named.count;
}

struct policy_list policy_set_select(const struct policy_set *set,
                                     const struct object_message *route, size_t limit)
{
    struct policy_list candidates = gather_named(set, route, limit);
    for (const struct policy_set *layer = set; layer != NULL; layer = layer->base) {
        for (size_t i = 0; i < layer->general.count; i++) {
            if (!is_hidden(set, layer, layer->general.items[i])) {
                append_candidate(&candidates, layer->general.items[i]);
            }
        }
    }
    struct policy_list selected = policy_list_select(&candidates, route);
    mem_free((void *)candidates.items);
    return selected;
}

static bool entry_covers(const char *entry, const char *host)
{
    Skein__RouteSpec spec = SKEIN__ROUTE_SPEC__INIT;
    spec.host = unconst(host);
    return policy_host_selects(entry, &(struct object_message){.spec = &spec.base});
}

static void add_if_overlapping(json_t *ids, const struct route_policy *policy, const char *host)
{
    bool overlaps = policy->covers_all || policy->message->spec->n_hosts == 0;
    for (size_t i = 0; !overlaps && i < policy->message->spec->n_hosts; i++) {
        const char *entry = policy->message->spec->hosts[i];
        overlaps = entry_covers(entry, host) || entry_covers(host, entry);
    }
    if (overlaps) {
        (void)json_object_set_new_nocheck(ids, policy->id, json_true());
    }
}

json_t *policy_set_overlapping(const struct policy_set *set, const char *host)
{
    json_t *ids = json_object();
    if (host[0] == '*') {
        for (const struct policy_slot *slot = set->slots; slot != NULL; slot = slot->hh.next) {
            add_if_overlapping(ids, slot->held.items[0], host);
        }
        return ids;
    }
    struct candidate_search search = {.set = set, .limit = SIZE_MAX};
    gather_host(&search, host);
    for (size_t i = 0; i < set->general.count; i++) {
        append_candidate(&search.found, set->general.items[i]);
    }
    for (size_t i = 0; i < search.found.count; i++) {
        add_if_overlapping(ids, search.found.items[i], host);
    }
    mem_free((void *)search.found.items);
    return ids;
}

static int compare_ids(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}

void sort_ids(json_t **ids)
{
    const char **keys = mem_array(json_object_size(*ids) + 1, sizeof(*keys));
    size_t count = 0;
    for (void *at = json_object_iter(*ids); at != NULL; at = json_object_iter_next(*ids, at)) {
        keys[count++] = json_object_iter_key(at);
    }
    qsort((void *)keys, count, sizeof(*keys), compare_ids);
    json_t *sorted = json_object();
    for (size_t i = 0; i < count; i++) {
        (void)json_object_set_new_nocheck(sorted, keys[i], json_true());
    }
    mem_free((void *)keys);
    json_decref(*ids);
    *ids = sorted;
}
