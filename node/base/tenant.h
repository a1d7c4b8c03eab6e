/*
 * Identifies tenants, and counts how much of a resource each one holds. Thread: the owner's.
 */
#ifndef SKEIN_NODE_BASE_TENANT_H
#define SKEIN_NODE_BASE_TENANT_H

#include "node/base/defs.h"

/* A hash of the namespace in "namespace/name" or "protocol namespace/name". */
uint64_t tenant_of(const char *id);

/* The rule for a buffer that tenants fill and from which nothing can be taken back. A tenant may
 * hold seven times what is still free, so it leaves an eighth to the next one, and so on. */
static inline bool tenant_has_room(size_t held, size_t wanted, size_t unused)
{
    return wanted <= unused && held <= 7 * (unused - wanted);
}

/* NULL is the empty tally. It holds no memory while all counts are 0. */
struct tenant_tally;

void tenant_tally_add(struct tenant_tally **tally, uint64_t tenant);
void tenant_tally_add_many(struct tenant_tally **tally, uint64_t tenant, size_t count);
void tenant_tally_remove(struct tenant_tally **tally, uint64_t tenant);
void tenant_tally_clear(struct tenant_tally **tally);
size_t tenant_tally_count(struct tenant_tally *tally, uint64_t tenant);
size_t tenant_tally_size(const struct tenant_tally *tally);

/* Returns the highest count and sets its tenant, or returns 0. */
size_t tenant_tally_most(const struct tenant_tally *tally, uint64_t *ret_tenant);

#endif
