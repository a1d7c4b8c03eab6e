/*
 * Counts the objects that give each namespace tenants, and compiles Namespace.grants.
 */
#include "node/control/routing/routing_tenants.h"

#include "node/base/mem.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_int.h"
#include "proto/tenants.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

struct namespace_grants {
    struct cidr_set *networks;
    json_t *texts; /* a set of hosts and endpoints */
    UT_hash_handle hh;
    char name[];
};

/* A preview has the Namespaces of its write, but neither Tokens nor all Endpoints. */
static const struct routing_tenants *live_tenants(const struct routing *routing)
{
    return routing->live != nullptr ? &routing->live->tenants : &routing->tenants;
}

static void note_change(struct routing *routing, const char *namespace_)
{
    struct routing_tenants *tenants = &routing->tenants;
    if (tenants->changed == nullptr) {
        tenants->changed = json_object();
    }
    json_object_set_new_nocheck(tenants->changed, namespace_, json_true());
    egress_outdate(routing);
}

static void count(struct routing *routing, const char *namespace_, int step)
{
    struct routing_tenants *tenants = &routing->tenants;
    if (tenants->counts == nullptr) {
        tenants->counts = json_object();
    }
    json_int_t before = json_integer_value(json_object_get(tenants->counts, namespace_));
    if (before + step > 0) {
        json_object_set_new_nocheck(tenants->counts, namespace_, json_integer(before + step));
    } else {
        json_object_del(tenants->counts, namespace_);
    }
    if (before == 0 || before + step == 0) {
        note_change(routing, namespace_);
    }
}

static void count_up(void *routing, const char *namespace_)
{
    count(routing, namespace_, 1);
}

static void count_down(void *routing, const char *namespace_)
{
    count(routing, namespace_, -1);
}

/* ---- grants ---- */

static struct namespace_grants *grants_of(const struct routing *routing, const char *id)
{
    struct namespace_grants *grants = nullptr;
    HASH_FIND(hh, routing->tenants.grants, id, strcspn(id, "/"), grants);
    return grants;
}

static void grants_free(struct namespace_grants *grants)
{
    cidr_set_free(grants->networks);
    json_decref(grants->texts);
    mem_free(grants);
}

/* An entry that this version cannot read grants nothing. */
static struct namespace_grants *grants_new(const char *name, const Skein__NamespaceSpec *spec)
{
    struct namespace_grants *grants = mem_new(sizeof(*grants) + strlen(name) + 1);
    memcpy(grants->name, name, strlen(name) + 1);
    grants->texts = json_object();
    struct cidr *networks = mem_array(spec->n_grants, sizeof(*networks));
    size_t network_count = 0;
    for (size_t i = 0; i < spec->n_grants; i++) {
        struct grant grant;
        if (grant_parse(spec->grants[i], &grant, nullptr) != RC_OK) {
            continue;
        }
        if (grant.network.len != 0) {
            networks[network_count++] = grant.network;
        } else {
            json_object_set_new_nocheck(grants->texts, grant.text, json_true());
        }
    }
    grants->networks = cidr_set_from(networks, network_count);
    mem_free(networks);
    return grants;
}

static void set_grants(struct routing *routing, const char *name, const Skein__NamespaceSpec *spec)
{
    struct namespace_grants *grants = grants_of(routing, name);
    if (grants != nullptr) {
        HASH_DEL(routing->tenants.grants, grants);
        grants_free(grants);
        note_change(routing, name);
    }
    if (spec != nullptr && spec->n_grants != 0) {
        grants = grants_new(name, spec);
        HASH_ADD_KEYPTR(hh, routing->tenants.grants, grants->name, strlen(name), grants);
        note_change(routing, name);
    }
}

void tenants_change(struct routing *routing, const struct object *now, const struct object *before)
{
    const struct object *object = now != nullptr ? now : before;
    if (object->kind->descriptor == &skein__namespace__descriptor) {
        set_grants(routing, object->id,
                   now != nullptr ? (const void *)now->message->spec : nullptr);
    } else if (routing->live == nullptr) {
        tenants_each_namespace(now != nullptr ? now->message : nullptr, count_up, routing);
        tenants_each_namespace(before != nullptr ? before->message : nullptr, count_down, routing);
    }
}

void tenants_deinit(struct routing *routing)
{
    HASH_FREE_ALL(routing->tenants.grants, grants_free);
    json_decref(routing->tenants.counts);
    json_decref(routing->tenants.changed);
}

/* ---- questions ---- */

bool tenants_exist(const struct routing *routing)
{
    return json_object_size(live_tenants(routing)->counts) != 0;
}

bool tenants_have(const struct routing *routing, const char *id)
{
    return json_object_getn(live_tenants(routing)->counts, id, strcspn(id, "/")) != nullptr;
}

bool tenants_may_use_host(const struct routing *routing, const char *id, const char *host)
{
    const struct namespace_grants *grants = grants_of(routing, id);
    if (grants == nullptr) {
        return false;
    }
    char pattern[WIDER_HOST_SIZE];
    snprintf(pattern, sizeof(pattern), "%s", host);
    do {
        if (json_object_get(grants->texts, pattern) != nullptr) {
            return true;
        }
    } while (host_widen(pattern));
    return false;
}

bool tenants_may_use_machine(const struct routing *routing, const char *id, const struct addr *to)
{
    const struct namespace_grants *grants = grants_of(routing, id);
    return grants != nullptr && cidr_set_has(grants->networks, to);
}

bool tenants_may_use_endpoint(const struct routing *routing, const char *id, const struct addr *to)
{
    const struct namespace_grants *grants = grants_of(routing, id);
    char text[ADDR_TEXT_MAX];
    return grants != nullptr && json_object_get(grants->texts, addr_format(to, text)) != nullptr;
}

bool tenants_enforce(const struct routing *routing, const char *id, const char *grant)
{
    const struct routing_tenants *tenants = live_tenants(routing);
    if (tenants->needed != nullptr) {
        size_t len = strcspn(id, "/");
        if (json_object_getn(tenants->needed, id, len) == nullptr) {
            json_object_setn_new_nocheck(tenants->needed, id, len, json_object());
        }
        json_object_set_new(json_object_getn(tenants->needed, id, len), grant, json_true());
    }
    return !tenants->keeps_old_trust;
}

void tenants_keep_old_trust(struct routing *routing, bool keeps)
{
    if (routing->tenants.keeps_old_trust != keeps) {
        routing->tenants.keeps_old_trust = keeps;
        routing->settings_marked = true;
        routing->flush.has_news = true;
        egress_outdate(routing);
    }
}
