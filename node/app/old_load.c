/*
 * Lets the old processes of a node report the endpoints that they still use; see upgrade.h.
 *
 * They hold read locks on single bytes of the file of blocked_handoff.c, far beyond its content.
 * The kernel drops the locks of a process that dies. Different versions share the offsets.
 */
#include "node/app/node.h"
#include "node/app/upgrade.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_load.h"

#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    /* Byte 0 marks every old process. */
    BYTE_OVERFLOW = 1, /* the process cannot lock all its endpoints */
    BYTE_UNUSED = 2,   /* only 0.5 locks it, because it locks the whole file */
    BYTE_ROUTES = 3,   /* plus its position: the process may still begin requests */
    ADDRESS_BITS = 30,
    LOCKS_MAX = 2048, /* the kernel searches them linearly */
    REPORT_GAP_MS = 500,
    LAST_REQUEST_MS = 2500, /* idle connections close within 2 s after the routes are outdated */
};

static off_t backend_offset(const char *backend)
{
    uint64_t hash = hash_sip64(0, 0, backend, strlen(backend)) >> 33;
    return (off_t)(UINT64_C(1) << 61 | hash << ADDRESS_BITS);
}

/* The offset is even, because the kernel merges adjacent locks. */
static off_t endpoint_offset(const char *backend, const char *address)
{
    uint64_t hash = hash_sip64(0, 0, address, strlen(address)) >> (64 - ADDRESS_BITS);
    return backend_offset(backend) + (off_t)(hash & ~UINT64_C(1));
}

static int compare_offsets(const void *left, const void *right)
{
    const off_t *a = left, *b = right;
    return (*a > *b) - (*a < *b);
}

struct lock_offsets {
    size_t count;
    bool has_overflow;
    off_t at[LOCKS_MAX];
};

static void add_offset(struct lock_offsets *offsets, off_t offset)
{
    if (offsets->count == LOCKS_MAX) {
        offsets->has_overflow = true;
    } else {
        offsets->at[offsets->count++] = offset;
    }
}

/* The offsets must be sorted. */
static const off_t *find_offset(const struct lock_offsets *offsets, off_t offset)
{
    return bsearch(&offset, offsets->at, offsets->count, sizeof(off_t), compare_offsets);
}

/* ---- an old process ---- */

static bool set_lock(int fd, off_t offset, short type)
{
    return fcntl(fd, F_SETLK, &(struct flock){.l_type = type, .l_start = offset, .l_len = 1}) == 0;
}

static void add_busy(void *offsets, const char *backend, const char *address)
{
    add_offset(offsets, endpoint_offset(backend, address));
}

/* New locks come first, so that a request that moves to another endpoint is always covered. */
static void lock_busy_endpoints(struct blocked_handoff *blocked, const struct proxy *proxy)
{
    struct lock_offsets *had = blocked->locks, *busy = mem_new(sizeof(*busy));
    proxy_each_busy_endpoint(proxy, add_busy, busy);
    qsort(busy->at, busy->count, sizeof(off_t), compare_offsets);
    for (size_t i = 0; i < busy->count; i++) {
        if (had == NULL || had->has_overflow || find_offset(had, busy->at[i]) == NULL) {
            busy->has_overflow |= !set_lock(blocked->fd, busy->at[i], F_RDLCK);
        }
    }
    (void)set_lock(blocked->fd, BYTE_OVERFLOW, busy->has_overflow ? F_RDLCK : F_UNLCK);
    for (size_t i = 0; had != NULL && i < had->count; i++) {
        if (find_offset(busy, had->at[i]) == NULL) {
            (void)set_lock(blocked->fd, had->at[i], F_UNLCK);
        }
    }
    mem_free(had);
    blocked->locks = busy;
}

void old_load_report(struct blocked_handoff *blocked, const struct proxy *proxy)
{
    uint64_t now_ms = time_mono_ms();
    if (blocked->outdated_ms == 0 && blocked_handoff_is_outdated(blocked)) {
        blocked->outdated_ms = now_ms;
    }
    if (now_ms >= blocked->report_due_ms) {
        blocked->report_due_ms = now_ms + REPORT_GAP_MS;
        bool is_over =
            blocked->outdated_ms != 0 && now_ms >= blocked->outdated_ms + LAST_REQUEST_MS;
        lock_busy_endpoints(blocked, proxy);
        (void)set_lock(blocked->fd, BYTE_ROUTES + blocked->position, is_over ? F_UNLCK : F_RDLCK);
    }
}

/* ---- the current process ---- */

/* Returns the start of a lock that another process holds in the range, or -1. */
static off_t find_lock(int fd, off_t start, off_t end)
{
    struct flock lock = {.l_type = F_WRLCK, .l_start = start, .l_len = end - start};
    bool is_locked = start < end && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    return is_locked ? MAX(lock.l_start, start) : -1;
}

/* Adds them in ascending order. The kernel returns any lock of a range, so the range is narrowed.
 */
static void list_locks(int fd, off_t start, off_t end, struct lock_offsets *offsets)
{
    for (off_t first; !offsets->has_overflow && (first = find_lock(fd, start, end)) >= 0;) {
        for (off_t lower; (lower = find_lock(fd, start, first)) >= 0;) {
            first = lower;
        }
        add_offset(offsets, first);
        start = first + 1;
    }
}

struct lock_matching {
    const char *backend;
    struct lock_offsets locks;
    bool is_known[LOCKS_MAX];
    json_t *addresses;
};

static void match_endpoint(void *ctx, const char *address, const struct proxy_load *load UNUSED)
{
    struct lock_matching *matching = ctx;
    const off_t *lock = find_offset(&matching->locks, endpoint_offset(matching->backend, address));
    if (lock != NULL) {
        matching->is_known[lock - matching->locks.at] = true;
        (void)json_array_append_new(matching->addresses, json_string(address));
    }
}

json_t *old_load_read(struct control *control, const char *backend)
{
    struct blocked_handoff *blocked = &CONTAINER_OF(control, struct node, control)->upgrade.blocked;
    int fd = blocked->fd;
    if (control->is_successor || control->proxy == NULL) {
        return control->is_successor ? json_pack("{s:b}", "unsettled", true) : NULL;
    }
    if (find_lock(fd, 0, 1) < 0) {
        return NULL;
    }
    if (find_lock(fd, BYTE_UNUSED, BYTE_UNUSED + 1) >= 0) {
        return json_pack("{s:b}", "loadMissing", true);
    }
    /* A process locks its endpoints before it unlocks its routes, so the routes are tested first.
     */
    blocked_handoff_outdate(blocked, blocked_handoff_withdrawals(control));
    bool is_unsettled = find_lock(fd, BYTE_OVERFLOW, BYTE_ROUTES + lseek(fd, 0, SEEK_CUR)) >= 0;
    struct lock_matching *matching = mem_new(sizeof(*matching));
    matching->backend = backend;
    matching->addresses = json_array();
    off_t start = backend_offset(backend);
    list_locks(fd, start, start + ((off_t)1 << ADDRESS_BITS), &matching->locks);
    (void)proxy_backend_load(control->proxy, backend, match_endpoint, matching);
    json_t *report =
        json_pack("{s:b, s:o, s:b}", "unsettled", is_unsettled || matching->locks.has_overflow,
                  "endpoints", matching->addresses, "removedEndpoints",
                  memchr(matching->is_known, false, matching->locks.count) != NULL);
    mem_free(matching);
    return report;
}
