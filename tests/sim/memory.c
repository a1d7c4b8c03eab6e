/*
 * Allocation as in node/base/mem.c, and who has it; see memory.h.
 */
#include "tests/sim/memory.h"

#include "node/base/check.h"

#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

/* Before each block; as long as what malloc aligns to. */
struct head {
    struct memory *owner; /* NULL: the world */
    size_t size;
};
_Static_assert(sizeof(struct head) % _Alignof(max_align_t) == 0, "blocks are aligned");

static struct memory *present;

struct memory *memory_for(struct memory *owner)
{
    struct memory *former = present;
    present = owner;
    return former;
}

static void count(struct memory *owner, size_t more, size_t less)
{
    if (owner != NULL) {
        owner->bytes += more - less;
        owner->most = MAX(owner->most, owner->bytes);
    }
}

void *mem_grow(void *ptr, size_t units, size_t size)
{
    size_t bytes = 0;
    ASSERT(!ckd_mul(&bytes, units, size));
    struct head *old = ptr != NULL ? (struct head *)ptr - 1 : NULL;
    struct head was = old != NULL ? *old : (struct head){.owner = present};
    struct head *head = realloc(old, sizeof(*head) + bytes);
    ASSERT(head != NULL);
    *head = (struct head){.owner = was.owner, .size = bytes};
    count(was.owner, bytes, was.size);
    return head + 1;
}

void *mem_new(size_t size)
{
    return memset(mem_grow(NULL, size, 1), 0, size);
}

void *try_mem(size_t size)
{
    return mem_new(size);
}

void *mem_array(size_t units, size_t size)
{
    return memset(mem_grow(NULL, units, size), 0, units * size);
}

void mem_free(void *ptr)
{
    if (ptr != NULL) {
        struct head *head = (struct head *)ptr - 1;
        count(head->owner, 0, head->size);
        free(head);
    }
}
