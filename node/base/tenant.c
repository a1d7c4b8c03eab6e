/*
 * A tally is a hash table of the tenants whose count is not 0.
 */
#include "node/base/tenant.h"

#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"

#include <string.h>

struct tenant_tally {
    UT_hash_handle hh;
    uint64_t tenant;
    size_t count;
};

uint64_t tenant_of(const char *id)
{
    size_t word = strcspn(id, " /");
    id += id[word] == ' ' ? word + 1 : 0;
    return hash_sip64(0, 0, id, strcspn(id, "/"));
}

static struct tenant_tally *find(struct tenant_tally *tally, uint64_t tenant)
{
    struct tenant_tally *entry = NULL;
    HASH_FIND_BYHASHVALUE(hh, tally, &tenant, sizeof(tenant), (unsigned)tenant, entry);
    return entry;
}

void tenant_tally_add(struct tenant_tally **tally, uint64_t tenant)
{
    tenant_tally_add_many(tally, tenant, 1);
}

void tenant_tally_add_many(struct tenant_tally **tally, uint64_t tenant, size_t count)
{
    struct tenant_tally *entry = find(*tally, tenant);
    if (entry == NULL) {
        entry = mem_new(sizeof(*entry));
        entry->tenant = tenant;
        HASH_ADD_BYHASHVALUE(hh, *tally, tenant, sizeof(tenant), (unsigned)tenant, entry);
    }
    entry->count += count;
}

void tenant_tally_remove(struct tenant_tally **tally, uint64_t tenant)
{
    struct tenant_tally *entry = find(*tally, tenant);
    ASSERT(entry != NULL);
    if (--entry->count == 0) {
        HASH_DEL(*tally, entry);
        mem_free(entry);
    }
}

void tenant_tally_clear(struct tenant_tally **tally)
{
    HASH_FREE_ALL(*tally, mem_free);
}

size_t tenant_tally_count(struct tenant_tally *tally, uint64_t tenant)
{
    const struct tenant_tally *entry = find(tally, tenant);
    return entry != NULL ? entry->count : 0;
}

size_t tenant_tally_size(const struct tenant_tally *tally)
{
    return HASH_COUNT(tally);
}

size_t tenant_tally_most(const struct tenant_tally *tally, uint64_t *ret_tenant)
{
    size_t most = 0;
    for (const struct tenant_tally *at = tally; at != NULL; at = at->hh.next) {
        if (at->count > most) {
            most = at->count;
            *ret_tenant = at->tenant;
        }
    }
    return most;
}
