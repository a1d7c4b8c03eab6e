/*
 * The memory that ngtcp2 allocates for one connection.
 *
 * All of it is listed, so that it can be limited, and freed without the library's help. ngtcp2
 * allocates large blocks of which a connection uses little. Those get whole pages, and while the
 * connection is idle their nonzero words are packed into one small allocation and the pages go back
 * to the kernel. Addresses never change. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_CONN_MEMORY_H
#define SKEIN_NODE_PROXY_QUIC_CONN_MEMORY_H

#include "node/base/defs.h"
#include "node/proxy/quic/conn_compat.h"

enum { QUIC_BLOCK_PAGES_MAX = 16 };

struct pointer_stack {
    void **items;
    size_t count;
    size_t size;
};

/* The free pages of a worker, all zero. A zeroed structure is empty. */
struct quic_pages {
    struct pointer_stack regions;
    struct pointer_stack resident[QUIC_BLOCK_PAGES_MAX]; /* by number of pages - 1 */
    struct pointer_stack released[QUIC_BLOCK_PAGES_MAX];
    size_t resident_pages;
    uint8_t *next; /* the unused rest of the last region */
    size_t left;
};

struct quic_memory {
    ngtcp2_mem calls;
    struct quic_pages *pages;
    struct small_block *small; /* utlist */
    struct large_block *large;
    size_t large_count;
    size_t bytes;
    uint64_t *packed; /* set while the large blocks must not be used */
};

void quic_pages_deinit(struct quic_pages *pages);

void quic_memory_init(struct quic_memory *memory, struct quic_pages *pages);
/* Wipes and frees everything that is still allocated. */
void quic_memory_deinit(struct quic_memory *memory);

/* Between these two calls, the library must not be called for the connection. */
void quic_memory_pack(struct quic_memory *memory);
void quic_memory_unpack(struct quic_memory *memory);

#endif
