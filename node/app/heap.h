/*
 * Returns freed memory to the kernel. By itself, glibc returns only the free end of each heap, so a
 * few live blocks keep the memory of a whole burst resident.
 */
#ifndef SKEIN_NODE_APP_HEAP_H
#define SKEIN_NODE_APP_HEAP_H

#include <stdint.h>

/* Call this before starting threads, and before the first use of OpenSSL. */
void heap_setup(void);

/* Releases the free pages of all threads if the monotonic time `*due_ms` has come, and sets the
 * next time. Start with 0. */
void heap_trim_if_due(uint64_t *due_ms);

#endif
