/*
 * OpenSSL's allocation functions; see tls_memory.h.
 */
#include "node/tls/tls_memory.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/rng.h"

#include <malloc.h>
#include <openssl/crypto.h>
#include <stdlib.h>

/* A block of class c has at least 16 * c + 8 bytes, which are the sizes that glibc hands out. */
enum { CLASS_BYTES = 16, CLASS_OFFSET = 8, CLASSES = 72, BLOCKS_PER_CLASS = 31 };

/* The lists are not kept in the blocks, so a write after free cannot redirect an allocation. */
struct cache {
    uint64_t mark; /* secret; the first word of each cached block */
    struct size_class {
        size_t count;
        uint64_t *blocks[BLOCKS_PER_CLASS];
    } classes[CLASSES];
};

static _Thread_local struct cache *cache;

static void *allocate(size_t size, UNUSED const char *file, UNUSED int line)
{
    if (size == 0) {
        return NULL; /* as OpenSSL expects */
    }
    if (cache == NULL || size > (CLASSES - 1) * CLASS_BYTES + CLASS_OFFSET) {
        return malloc(size);
    }
    size_t index = MAX((size + CLASS_BYTES - 1 - CLASS_OFFSET) / CLASS_BYTES, (size_t)1);
    struct size_class *class = &cache->classes[index];
    if (class->count == 0) {
        return malloc(index * CLASS_BYTES + CLASS_OFFSET);
    }
    uint64_t *block = class->blocks[--class->count];
    ASSERT(*block == cache->mark); /* else it was written after free */
    *block = 0;
    return block;
}

static void release(void *memory, UNUSED const char *file, UNUSED int line)
{
    if (memory == NULL) {
        return;
    }
    size_t index = cache != NULL ? (malloc_usable_size(memory) - CLASS_OFFSET) / CLASS_BYTES : 0;
    if (index == 0 || index >= CLASSES) {
        free(memory);
        return;
    }
    uint64_t *block = memory;
    ASSERT(*block != cache->mark); /* else it is freed twice */
    struct size_class *class = &cache->classes[index];
    if (class->count == BLOCKS_PER_CLASS) {
        free(memory);
        return;
    }
    *block = cache->mark;
    class->blocks[class->count++] = block;
}

static void *resize(void *memory, size_t size, const char *file, int line)
{
    if (memory == NULL) {
        return allocate(size, file, line);
    }
    if (size == 0) {
        release(memory, file, line);
        return NULL;
    }
    return realloc(memory, size);
}

bool tls_memory_install(void)
{
    return CRYPTO_set_mem_functions(allocate, resize, release) == 1;
}

void tls_memory_begin(void)
{
    cache = mem_new(sizeof(*cache));
    cache->mark = rng_secret_u64();
}

void tls_memory_trim(void)
{
    for (size_t i = 0; cache != NULL && i < CLASSES; i++) {
        while (cache->classes[i].count != 0) {
            free(allocate(i * CLASS_BYTES + CLASS_OFFSET, NULL, 0));
        }
    }
}

void tls_memory_end(void)
{
    tls_memory_trim();
    MEM_FREE(cache);
}
