/*
 * The kernel's work between two events evicts most of a request's data from the CPU caches. A miss
 * costs as much as hundreds of instructions, but several misses at once cost little more than one.
 */
#ifndef SKEIN_NODE_PROXY_BASE_PREFETCH_H
#define SKEIN_NODE_PROXY_BASE_PREFETCH_H

#include "node/proxy/base/shared.h"

/* Starts to load an object. Any address is safe, including that of freed memory. */
static inline __attribute__((always_inline)) void prefetch(const void *object, size_t bytes)
{
#pragma GCC unroll 8
    for (size_t offset = 0; offset < bytes; offset += CACHE_LINE) {
        __builtin_prefetch((const char *)object + offset);
    }
}

#endif
