/*
 * From objects to entries.
 */
#include "node/control/failover/vips_int.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/claims.h"
#include "proto/selector.h"
#include "proto/validate/validate.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BRIDGE_MS = 10000 }; /* for the first owner of an address that was anycast */

/* Fixed: all nodes must agree. */
static const uint64_t key_seed[2] = {UINT64_C(0x7669727475616c20), UINT64_C(0x6164647265737365)};

/* The key of an object's address in the Failover mode. Never 0. */
static uint64_t vips_key(const char *id, const struct addr *addr)
{
    char text[OBJECT_ID_MAX + ADDR_TEXT_MAX + 2];
    char ip[ADDR_TEXT_MAX];
    int len = snprintf(text, sizeof(text), "%s|%s", id, addr_format_ip(addr, ip));
    uint64_t key = hash_sip64(key_seed[0], key_seed[1], text, MIN((size_t)len, sizeof(text) - 1));
    return key != 0 ? key : 1;
}

uint64_t vips_key_of_other_mode(uint64_t key)
{
    return key != UINT64_MAX ? ~key : key;
}

static void set_problem(struct vip_entry *entry, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* The first problem counts. */
static void set_problem(struct vip_entry *entry, const char *fmt, ...)
{
    va_list args;
    if (entry->problem[0] != '\0') {
        return;
    }
    va_start(args, fmt);
    (void)vsnprintf(entry->problem, sizeof(entry->problem), fmt, args);
    va_end(args);
}

/* Unset selects everything; one that does not parse nothing (another version wrote it). */
static bool selects(const char *text, const struct vips_self *self)
{
    struct selector *selector;
    if (text == NULL) {
        return true;
    }
    if (selector_parse(text, &selector, NULL) != RC_OK) {
        return false;
    }
    bool matches = selector_matches(selector, self->labels, self->label_count);
    selector_free(selector);
    return matches;
}

static void judge_selectors(struct vip_entry *entry, const Skein__VirtualAddressSpec *spec,
                            const struct objects *objects, const struct vips_self *self)
{
    if (!selects(spec->node_selector, self)) {
        entry->is_unselected |= entry->problem[0] == '\0';
        set_problem(entry, "spec.nodeSelector \"%.80s\" does not select this node",
                    spec->node_selector);
    }
    if (spec->shard != NULL) {
        const struct object *object = objects_find(objects, kind_by_name("Shard"), spec->shard);
        const Skein__ShardSpec *shard =
            object != NULL ? (const Skein__ShardSpec *)(const void *)object->message->spec : NULL;
        if (shard == NULL) {
            set_problem(entry, "there is no Shard \"%.80s\"; create it, or leave spec.shard out",
                        spec->shard);
        } else if (!selects(shard->node_selector, self)) {
            entry->is_unselected |= entry->problem[0] == '\0';
            set_problem(entry, "the Shard \"%.80s\" does not select this node", spec->shard);
        }
    }
    entry->preferred = spec->prefer != NULL && selects(spec->prefer, self);
}

/* An address that is written as /32 or /128 is routed to the node, and needs no subnet. */
static bool has_host_prefix(const struct vip_entry *entry, const char *text)
{
    const char *prefix = strchr(text, '/');
    return prefix != NULL &&
           strcmp(prefix, entry->addr.sa.sa_family == AF_INET ? "/32" : "/128") == 0;
}

static void judge_link(struct vip_entry *entry, const Skein__VirtualAddressSpec *spec,
                       const struct vips_self *self)
{
    struct err_info err = {0};
    if (self->cannot != NULL) {
        set_problem(entry, "%s", self->cannot);
        return;
    }
    if (entry->anycast) {
        (void)snprintf(entry->link, sizeof(entry->link), "lo");
        return;
    }
    int rc = self->link_find(&entry->addr, spec->interface, entry->link, &entry->ifindex, &err);
    if (rc == RC_NOT_FOUND && spec->interface == NULL && self->default_link_find != NULL &&
        entry->is_routed) {
        rc = self->default_link_find(&entry->addr, entry->link, &entry->ifindex, &err);
    }
    if (rc != RC_OK) {
        entry->ifindex = 0;
        entry->link[0] = '\0';
        set_problem(entry, "%s", err.text);
    }
}

struct build {
    struct vips_set *set;
    struct objects *objects;
    const struct vips_self *self;
};

static const Skein__VirtualAddressSpec *spec_of(const struct object *object)
{
    return (const Skein__VirtualAddressSpec *)(const void *)object->message->spec;
}

static bool visit_object(void *arg, const struct object *object)
{
    struct build *build = arg;
    struct vips_set *set = build->set;
    const Skein__VirtualAddressSpec *spec = spec_of(object);
    char text[VIRTUAL_ADDRESS_MAX];
    struct addr addr;
    if (spec->address == NULL ||
        virtual_address_canonical(spec->address, text, &addr, NULL) != RC_OK) {
        return true; /* written by a node with other rules: its status says so */
    }
    if (set->count == CLAIM_VIPS_MAX) {
        set->left_out++;
        return true;
    }
    set->entries = mem_grow(set->entries, set->count + 1, sizeof(*set->entries));
    struct vip_entry *entry = &set->entries[set->count++];
    *entry = (struct vip_entry){
        .id = mem_strdup(object->id),
        .key = vips_key(object->id, &addr),
        .addr = addr,
        .created_hlc = claims_of(object).hlc[CLAIM_ON_TARGET],
        .detection_ms = duration_ms(spec->detection_time, 0),
    };
    entry->anycast = spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Anycast;
    entry->is_shared = spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Shared;
    entry->key = entry->anycast ? vips_key_of_other_mode(entry->key) : entry->key;
    entry->is_by_client = spec->spread_by == SKEIN__VIRTUAL_ADDRESS_SPEC__SPREAD_BY__ClientAddress;
    entry->is_multipath = entry->is_shared && spec->multipath;
    entry->is_routed = entry->is_multipath || has_host_prefix(entry, spec->address);
    if (spec->has_quorum) {
        entry->quorum = spec->quorum == SKEIN__VIRTUAL_ADDRESS_SPEC__QUORUM__None
                            ? CLAIM_QUORUM_NONE
                            : CLAIM_QUORUM_MAJORITY;
    }
    judge_selectors(entry, spec, build->objects, build->self);
    judge_link(entry, spec, build->self);
    entry->able = entry->problem[0] == '\0';
    return true;
}

/* By address, then the older one, then the name. */
static int compare_claims(const void *left, const void *right)
{
    const struct vip_entry *a = *(struct vip_entry *const *)left;
    const struct vip_entry *b = *(struct vip_entry *const *)right;
    int order = addr_compare(&a->addr, &b->addr);
    if (order != 0) {
        return order;
    }
    if (a->created_hlc != b->created_hlc) {
        return a->created_hlc < b->created_hlc ? -1 : 1;
    }
    return strcmp(a->id, b->id);
}

/* One address is one object's. */
static void judge_doubles(struct vips_set *set)
{
    struct vip_entry **order = mem_array(set->count + 1, sizeof(struct vip_entry *));
    const struct vip_entry *first = NULL;
    for (size_t i = 0; i < set->count; i++) {
        order[i] = &set->entries[i];
    }
    qsort(order, set->count, sizeof(struct vip_entry *), compare_claims);
    for (size_t i = 0; i < set->count; i++) {
        if (first == NULL || addr_compare(&first->addr, &order[i]->addr) != 0) {
            first = order[i];
            continue;
        }
        order[i]->able = false;
        order[i]->is_duplicate = true;
        order[i]->problem[0] = '\0';
        set_problem(order[i],
                    "the older VirtualAddress \"%.80s\" has this address; delete one of the two",
                    first->id);
    }
    mem_free(order);
}

static int compare_entries(const void *left, const void *right)
{
    uint64_t a = ((const struct vip_entry *)left)->key;
    uint64_t b = ((const struct vip_entry *)right)->key;
    return a < b ? -1 : a > b;
}

void vips_set_build(struct vips_set *set, struct objects *objects, const struct vips_self *self,
                    struct vips_set *before)
{
    *set = (struct vips_set){0};
    struct build build = {set, objects, self};
    objects_each(objects, kind_by_name("VirtualAddress"), NULL, visit_object, &build);
    if (set->count > 0) {
        qsort(set->entries, set->count, sizeof(*set->entries), compare_entries);
        judge_doubles(set);
    }
    for (size_t i = 0; i < set->count; i++) {
        const struct vip_entry *old = vips_set_find(before, set->entries[i].key);
        if (old != NULL) {
            set->entries[i].view = old->view;
            set->entries[i].since_wall_ms = old->since_wall_ms;
            set->entries[i].state = old->state;
            if (old->is_multipath != set->entries[i].is_multipath) {
                set->entries[i].state.is_announced = false;
                set->entries[i].state.anycast_problem[0] = '\0';
                set->entries[i].state.bridge_until_ms = 0;
            }
        }
        old = vips_set_find(before, vips_key_of_other_mode(set->entries[i].key));
        if (old != NULL && old->anycast) {
            set->entries[i].state.bridge_until_ms = old->view.holds ? self->now_ms + BRIDGE_MS : 1;
        }
        if (set->entries[i].anycast && set->entries[i].is_duplicate) {
            set->entries[i].view.holds = false; /* the beat thread no longer reports on it */
        }
    }
    vips_set_deinit(before);
}

void vips_set_deinit(struct vips_set *set)
{
    for (size_t i = 0; i < set->count; i++) {
        mem_free(set->entries[i].id);
    }
    MEM_FREE(set->entries);
    set->count = 0;
}

struct vip_entry *vips_set_find(const struct vips_set *set, uint64_t key)
{
    const struct vip_entry wanted = {.key = key};
    return set->count == 0
               ? NULL
               : bsearch(&wanted, set->entries, set->count, sizeof(*set->entries), compare_entries);
}

struct vip_entry *vips_set_named(const struct vips_set *set, const char *id)
{
    for (size_t i = 0; i < set->count; i++) {
        if (strcmp(set->entries[i].id, id) == 0) {
            return &set->entries[i];
        }
    }
    return NULL;
}
