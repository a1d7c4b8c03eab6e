/*
 * Settings.admission.wildcardOwnsSubdomains: tracks the oldest claim on each wildcard host, and
 * finds the exact hosts that it reserves. The table is empty while the setting is off.
 */
#include "node/base/mem.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_int.h"

#include <string.h>

struct wildcard_owner {
    char *suffix; /* the host's key from the first dot on, so it includes the route table */
    size_t suffix_len;
    char *route; /* id; NULL: the entry is about to be removed */
    uint64_t hlc;
    bool shares_host;
    bool changed;
    UT_hash_handle hh;
};

static struct wildcard_owner *find_owner(const struct routing *routing, const struct host *host)
{
    struct wildcard_owner *owner = NULL;
    const char *suffix = strchr(host->name, '.');
    if (suffix != NULL) {
        size_t len = host->hh.keylen - (size_t)(suffix - host->name);
        HASH_FIND(hh, routing->wildcard_owners, suffix, len, owner);
    }
    return owner;
}

/* The id of the route with the oldest claim on the host, or NULL. */
static const char *oldest_claim(const struct routing *routing, const struct host *host,
                                uint64_t *ret_hlc)
{
    const char *id = NULL;
    *ret_hlc = 0;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        uint64_t hlc = route_claim_ages(routing, route).hlc[CLAIM_ON_TARGET];
        if (route_is_selected(routing, route->mask) && route_protocols(route) != 0 &&
            (id == NULL || hlc < *ret_hlc || (hlc == *ret_hlc && strcmp(route->id, id) < 0))) {
            id = route->id;
            *ret_hlc = hlc;
        }
    }
    return id;
}

/* Returns whether the oldest claim has changed. */
static bool update_owner(struct routing *routing, const struct host *wildcard)
{
    uint64_t hlc = 0;
    bool denied = host_policy_denial(settings_spec_of(routing), wildcard->name) != NULL;
    const char *id = denied ? NULL : oldest_claim(routing, wildcard, &hlc);
    struct wildcard_owner *owner = find_owner(routing, wildcard);
    const struct route *route = wildcard->routes;
    while (route != NULL && route->id != id) {
        route = route->next;
    }
    bool shares_host = route != NULL && route_spec(route_object(route))->share_host;
    if (owner == NULL) {
        owner = mem_new(sizeof(*owner));
        owner->suffix_len = wildcard->hh.keylen - 1;
        owner->suffix = mem_dup(wildcard->name + 1, owner->suffix_len);
        HASH_ADD_KEYPTR(hh, routing->wildcard_owners, owner->suffix, owner->suffix_len, owner);
    } else if (id != NULL && owner->hlc == hlc && owner->shares_host == shares_host &&
               strcmp(owner->route, id) == 0) {
        return false;
    }
    mem_free(owner->route);
    owner->route = id != NULL ? mem_strdup(id) : NULL;
    owner->hlc = hlc;
    owner->shares_host = shares_host;
    owner->changed = true;
    return true;
}

/* Empties the table, and puts the entries that have a route back if `keep` is set. */
static void sweep(struct routing *routing, bool keep)
{
    struct wildcard_owner *owner = routing->wildcard_owners;
    HASH_CLEAR(hh, routing->wildcard_owners);
    while (owner != NULL) {
        struct wildcard_owner *next = owner->hh.next;
        if (keep && owner->route != NULL) {
            owner->changed = false;
            HASH_ADD_KEYPTR(hh, routing->wildcard_owners, owner->suffix, owner->suffix_len, owner);
        } else {
            mem_free(owner->suffix);
            mem_free(owner->route);
            mem_free(owner);
        }
        owner = next;
    }
}

void wildcards_clear(struct routing *routing)
{
    sweep(routing, false);
}

bool wildcards_flush(struct routing *routing)
{
    bool changed = false;
    for (const struct host *host = routing->wildcards_own ? routing->marked_hosts : NULL;
         host != NULL; host = host->marked_next) {
        if (strncmp(host->name, "*.", 2) == 0 && update_owner(routing, host)) {
            changed = true;
        }
    }
    if (!changed) {
        return false;
    }
    for (struct host *host = routing->hosts; host != NULL; host = host->hh.next) {
        const struct wildcard_owner *owner = find_owner(routing, host);
        if (owner != NULL && owner->changed) {
            mark_host(routing, host);
        }
    }
    sweep(routing, true);
    return true;
}

const char *wildcard_reserving(const struct routing *routing, const struct host *host)
{
    const struct wildcard_owner *owner = host->name[0] != '*' ? find_owner(routing, host) : NULL;
    uint64_t hlc = 0;
    return owner != NULL && oldest_claim(routing, host, &hlc) != NULL && owner->hlc < hlc
               ? owner->route
               : NULL;
}
