/*
 * The tables in shared memory through which the processes of one node share its slots.
 */
#include "node/control/limits/lease_handoff.h"

#include "node/base/mem.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

static int compare_keys(const void *left, const void *right)
{
    const struct handoff_slots *a = left;
    const struct handoff_slots *b = right;
    return a->key < b->key ? -1 : a->key > b->key;
}

struct handoff_table *handoff_table_create(struct handoff_slots *slots, size_t count)
{
    int fd = memfd_create("leases", MFD_CLOEXEC);
    if (fd < 0) {
        return NULL;
    }
    qsort(slots, count, sizeof(*slots), compare_keys);
    /* This kind of lock belongs to the process, not to the descriptor that it passes on. */
    struct flock lock = {.l_type = F_WRLCK};
    size_t len = count * sizeof(*slots);
    if (write(fd, slots, len) != (ssize_t)len || fcntl(fd, F_SETLK, &lock) != 0) {
        (void)close(fd);
        return NULL;
    }
    struct handoff_table *table = handoff_table_open(fd);
    if (table != NULL) {
        table->is_own = true;
    }
    return table;
}

struct handoff_table *handoff_table_open(int fd)
{
    struct stat info = {0};
    size_t count = fstat(fd, &info) == 0 ? (size_t)info.st_size / sizeof(struct handoff_slots) : 0;
    void *slots =
        mmap(NULL, count * sizeof(struct handoff_slots), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (slots == MAP_FAILED) {
        (void)close(fd);
        return NULL;
    }
    struct handoff_table *table = mem_new(sizeof(*table));
    *table = (struct handoff_table){
        .fd = fd, .slots = slots, .count = count, .seen = mem_array(count, sizeof(uint64_t))};
    return table;
}

void handoff_table_free(struct handoff_table *table)
{
    if (table != NULL) {
        (void)munmap(table->slots, table->count * sizeof(*table->slots));
        (void)close(table->fd);
        mem_free(table->seen);
        mem_free(table);
    }
}

struct handoff_slots *handoff_table_find(const struct handoff_table *table, uint64_t key)
{
    const struct handoff_slots wanted = {.key = key};
    return bsearch(&wanted, table->slots, table->count, sizeof(wanted), compare_keys);
}

bool handoff_table_scan(struct handoff_table *table, void (*visit)(void *ctx, uint64_t key),
                        void *ctx)
{
    struct flock lock = {.l_type = F_WRLCK};
    bool is_running =
        table->is_own || fcntl(table->fd, F_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
    for (size_t i = 0; i < table->count; i++) {
        struct handoff_slots *slots = &table->slots[i];
        if (!is_running) {
            slots->held = 0;
            slots->wanted = 0;
        }
        uint64_t now = (uint64_t)slots->held << 32 | slots->wanted;
        if (now != table->seen[i] || !is_running) {
            table->seen[i] = now;
            visit(ctx, slots->key);
        }
    }
    return is_running;
}
