/*
 * Identifies tenants, and counts how much of a resource each one holds. Thread: the owner's.
 */
#ifndef SKEIN_NODE_BASE_TENANT_H
#define SKEIN_NODE_BASE_TENANT_H

#include "node/base/defs.h"

/* A hash of the namespace in "namespace/name" or "protocol namespace/name". */
uint64_t tenant_of(const char *id);

/* NULL is the empty tally. It holds no memory while all counts are 0. */
struct tenant_tally;

void tenant_tally_add(struct tenant_tally **tally, uint64_t tenant);
void tenant_tally_remove(struct tenant_tally **tally, uint64_t tenant);
void tenant_tally_clear(struct tenant_tally **tally);
size_t tenant_tally_count(struct tenant_tally *tally, uint64_t tenant);
size_t tenant_tally_size(const struct tenant_tally *tally);

/* Returns the highest count and sets its tenant, or returns 0. */
size_t tenant_tally_most(const struct tenant_tally *tally, uint64_t *ret_tenant);

#endif
