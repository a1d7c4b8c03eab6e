/*
 * Allocation wrappers over libc.
 */
#include "node/base/mem.h"

#include "node/base/check.h"

#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

enum { SMALL_BYTES = 1024 };

void *try_mem(size_t size)
{
    if (size > SMALL_BYTES) {
        return calloc(1, size);
    }
    /* Before glibc 2.41, calloc bypasses the thread's cache of small blocks. */
    void *ptr = malloc(size != 0 ? size : 1);
    __asm__("" : "+r"(ptr)); /* keeps the compiler from turning this back into calloc */
    return ptr != NULL ? memset(ptr, 0, size) : NULL;
}

void *mem_new(size_t size)
{
    void *ptr = try_mem(size);
    ASSERT(ptr != NULL);
    return ptr;
}

void *mem_array(size_t count, size_t size)
{
    size_t bytes = 0;
    ASSERT(!ckd_mul(&bytes, count, size));
    return mem_new(bytes);
}

void *mem_grow(void *ptr, size_t count, size_t size)
{
    size_t bytes = 0;
    ASSERT(!ckd_mul(&bytes, count, size));
    void *grown = realloc(ptr, bytes != 0 ? bytes : 1);
    ASSERT(grown != NULL);
    return grown;
}

void mem_free(void *ptr)
{
    free(ptr);
}
