/*
 * Allocates for ngtcp2, and packs the large blocks of idle connections.
 */
#include "node/proxy/quic/conn_memory.h"

#include "node/base/check.h"
#include "node/base/mem.h"

#include <stdckdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <utlist.h>

/* AddressSanitizer checks only the heap, so under it the large blocks are ordinary allocations. */
#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/asan_interface.h>
enum { USES_PAGES = 0 };
#else
#define ASAN_POISON_MEMORY_REGION(start, size)   ((void)0)
#define ASAN_UNPOISON_MEMORY_REGION(start, size) ((void)0)
enum { USES_PAGES = 1 };
#endif

enum {
    LARGE_MIN = 2048,
    REGION_PAGES = 1024,
    RESIDENT_PAGES_MAX = 512, /* free pages that are kept, which saves a system call and faults */
    RUN_SHIFT = 32,
};

struct small_block {
    struct small_block *prev;
    struct small_block *next;
    size_t size;
    _Alignas(16) uint8_t bytes[];
};

struct large_block {
    uint64_t *words;
    size_t size;
};

static size_t page_bytes(void)
{
    return (size_t)getpagesize();
}

static size_t pages_for(size_t size)
{
    return (size + page_bytes() - 1) / page_bytes();
}

/* ---- pages ---- */

static void push(struct pointer_stack *stack, void *item)
{
    if (stack->count == stack->size) {
        stack->size = MAX(2 * stack->size, (size_t)16);
        stack->items = mem_grow(stack->items, stack->size, sizeof(void *));
    }
    stack->items[stack->count++] = item;
}

static void *pages_take(struct quic_pages *pages, size_t count)
{
    struct pointer_stack *resident = &pages->resident[count - 1];
    struct pointer_stack *released = &pages->released[count - 1];
    if (resident->count != 0) {
        pages->resident_pages -= count;
        return resident->items[--resident->count];
    }
    if (released->count != 0) {
        return released->items[--released->count];
    }
    if (pages->left < count) {
        size_t len = REGION_PAGES * page_bytes();
        void *region = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (region == MAP_FAILED) {
            return NULL;
        }
        (void)madvise(region, len, MADV_NOHUGEPAGE); /* a kernel without huge pages refuses */
        push(&pages->regions, region);
        pages->next = region;
        pages->left = REGION_PAGES;
    }
    void *block = pages->next;
    pages->next += count * page_bytes();
    pages->left -= count;
    return block;
}

/* Afterwards the block reads as zero. */
static void release(const struct large_block *block)
{
    if (!USES_PAGES ||
        madvise(block->words, pages_for(block->size) * page_bytes(), MADV_DONTNEED) != 0) {
        memset(block->words, 0, block->size); /* locked memory stays */
    }
}

static void pages_put(struct quic_pages *pages, const struct large_block *block, bool is_released)
{
    if (!USES_PAGES) {
        mem_free(block->words);
        return;
    }
    size_t count = pages_for(block->size);
    if (!is_released && pages->resident_pages + count <= RESIDENT_PAGES_MAX) {
        memset(block->words, 0, block->size);
        pages->resident_pages += count;
        push(&pages->resident[count - 1], block->words);
        return;
    }
    if (!is_released) {
        release(block);
    }
    push(&pages->released[count - 1], block->words);
}

void quic_pages_deinit(struct quic_pages *pages)
{
    for (size_t i = 0; i < pages->regions.count; i++) {
        (void)munmap(pages->regions.items[i], REGION_PAGES * page_bytes()); /* it is mapped */
    }
    mem_free(pages->regions.items);
    for (size_t i = 0; i < QUIC_BLOCK_PAGES_MAX; i++) {
        mem_free(pages->resident[i].items);
        mem_free(pages->released[i].items);
    }
}

/* ---- ngtcp2_mem ---- */

static void *allocate_large(struct quic_memory *memory, size_t size)
{
    size = (size + sizeof(uint64_t) - 1) / sizeof(uint64_t) * sizeof(uint64_t);
    void *words = USES_PAGES ? pages_take(memory->pages, pages_for(size)) : try_mem(size);
    if (words != NULL) {
        memory->large = mem_grow(memory->large, memory->large_count + 1, sizeof(*memory->large));
        memory->large[memory->large_count++] = (struct large_block){words, size};
        memory->bytes += size;
    }
    return words;
}

/* Returns zeroed memory. */
static void *on_malloc(size_t size, void *arg)
{
    struct quic_memory *memory = arg;
    if (size > UINT32_MAX) {
        return NULL;
    }
    if (size >= LARGE_MIN && pages_for(size) <= QUIC_BLOCK_PAGES_MAX) {
        return allocate_large(memory, size);
    }
    struct small_block *block = try_mem(sizeof(*block) + size);
    if (block == NULL) {
        return NULL;
    }
    block->size = size;
    memory->bytes += sizeof(*block) + size;
    DL_PREPEND(memory->small, block);
    return block->bytes;
}

static void *on_calloc(size_t count, size_t size, void *arg)
{
    size_t total = 0;
    return ckd_mul(&total, count, size) ? NULL : on_malloc(total, arg);
}

static struct large_block *find_large(const struct quic_memory *memory, const void *ptr)
{
    bool may_be_large = !USES_PAGES || (uintptr_t)ptr % LARGE_MIN == 0;
    for (size_t i = may_be_large ? memory->large_count : 0; i-- > 0;) {
        if (memory->large[i].words == ptr) {
            return &memory->large[i];
        }
    }
    return NULL;
}

static void on_free(void *ptr, void *arg)
{
    struct quic_memory *memory = arg;
    struct large_block *large = ptr != NULL ? find_large(memory, ptr) : NULL;
    if (large != NULL) {
        memory->bytes -= large->size;
        pages_put(memory->pages, large, false);
        *large = memory->large[--memory->large_count];
    } else if (ptr != NULL) {
        struct small_block *block = CONTAINER_OF(ptr, struct small_block, bytes);
        memory->bytes -= sizeof(*block) + block->size;
        DL_DELETE(memory->small, block);
        mem_wipe(block->bytes, block->size); /* some hold secrets */
        mem_free(block);
    }
}

static void *on_realloc(void *ptr, size_t size, void *arg)
{
    void *grown = on_malloc(size, arg);
    if (grown != NULL && ptr != NULL) {
        const struct large_block *large = find_large(arg, ptr);
        size_t had =
            large != NULL ? large->size : CONTAINER_OF(ptr, struct small_block, bytes)->size;
        memcpy(grown, ptr, MIN(had, size));
        on_free(ptr, arg);
    }
    return grown;
}

void quic_memory_init(struct quic_memory *memory, struct quic_pages *pages)
{
    *memory = (struct quic_memory){.calls = {memory, on_malloc, on_free, on_calloc, on_realloc},
                                   .pages = pages};
}

void quic_memory_deinit(struct quic_memory *memory)
{
    for (size_t i = 0; i < memory->large_count; i++) {
        pages_put(memory->pages, &memory->large[i], memory->packed != NULL);
    }
    memory->large_count = 0;
    while (memory->small != NULL) {
        on_free(memory->small->bytes, memory);
    }
    MEM_FREE(memory->large);
    MEM_FREE(memory->packed);
}

/* ---- packing ---- */

/* Each run of nonzero words follows a word with its position and length. A zero ends the block. */
static uint64_t *pack_block(const struct large_block *block, uint64_t *out)
{
    size_t count = block->size / sizeof(uint64_t);
    for (size_t i = 0; i < count; i++) {
        if (block->words[i] != 0) {
            uint64_t *run = out++;
            size_t first = i;
            for (; i < count && block->words[i] != 0; i++) {
                *out++ = block->words[i];
            }
            *run = (uint64_t)first << RUN_SHIFT | (i - first);
        }
    }
    *out++ = 0;
    return out;
}

void quic_memory_pack(struct quic_memory *memory)
{
    ASSERT(memory->packed == NULL);
    size_t worst = memory->bytes / sizeof(uint64_t) + 2 * memory->large_count + 1;
    uint64_t *words = mem_grow(NULL, worst, sizeof(uint64_t));
    uint64_t *end = words;
    for (size_t i = 0; i < memory->large_count; i++) {
        end = pack_block(&memory->large[i], end);
        release(&memory->large[i]);
        ASAN_POISON_MEMORY_REGION(memory->large[i].words, memory->large[i].size);
    }
    *end++ = 0;
    memory->packed = mem_dup(words, (size_t)(end - words) * sizeof(uint64_t));
    mem_free(words);
}

void quic_memory_unpack(struct quic_memory *memory)
{
    const uint64_t *in = memory->packed;
    for (size_t i = 0; i < memory->large_count; i++) {
        ASAN_UNPOISON_MEMORY_REGION(memory->large[i].words, memory->large[i].size);
        for (uint64_t run = *in++; run != 0; run = *in++) {
            size_t count = (uint32_t)run;
            memcpy(memory->large[i].words + (run >> RUN_SHIFT), in, count * sizeof(uint64_t));
            in += count;
        }
    }
    MEM_FREE(memory->packed);
}
