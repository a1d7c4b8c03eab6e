/*
 * Tuning and trimming of glibc's allocator; see heap.h.
 */
#include "node/app/heap.h"

#include "node/base/kernel_file.h"
#include "node/base/timesrc.h"

#include <malloc.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>

enum {
    /* Larger than a compression context, so that no response has to map memory. */
    THRESHOLD_BYTES = 2 * 1024 * 1024,
    INTERVAL_MIN_MS = 3000,
    INTERVAL_MAX_MS = 20000,
    /* Trimming locks one heap at a time, so it runs less often when it takes long. */
    INTERVAL_PER_DURATION = 1000,
};

static bool huge_pages_are_opt_in(void)
{
    char modes[64];
    return kernel_file_read(KERNEL_FILE_HUGE_PAGES, modes, sizeof(modes)) ==
               KERNEL_FILE_IS_VISIBLE &&
           strstr(modes, "[madvise]") != NULL;
}

void heap_setup(void)
{
    /* By default, freeing one large block raises both thresholds for good. Each thread's heap then
     * keeps up to 64 MiB at its end, where malloc_trim does not release it. */
    (void)mallopt(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
    (void)mallopt(M_TRIM_THRESHOLD, THRESHOLD_BYTES);
    /* Where huge pages are the default, the kernel would fill the released gaps again. */
    if (!huge_pages_are_opt_in()) {
        (void)prctl(PR_SET_THP_DISABLE, 1UL, 0UL, 0UL, 0UL);
    }
}

void heap_trim_if_due(uint64_t *due_ms)
{
    uint64_t start_ms = time_mono_ms();
    if (start_ms < *due_ms) {
        return;
    }
    uint64_t start_ns = time_mono_ns();
    (void)malloc_trim(0);
    uint64_t interval_ms = (time_mono_ns() - start_ns) * INTERVAL_PER_DURATION / 1000000;
    interval_ms = MAX(interval_ms, (uint64_t)INTERVAL_MIN_MS);
    *due_ms = start_ms + MIN(interval_ms, (uint64_t)INTERVAL_MAX_MS);
}
