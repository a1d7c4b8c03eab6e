/*
 * Release builds fill every automatic variable with zeros. Level 0: libc only.
 */
#ifndef SKEIN_NODE_BASE_UNINITIALIZED_H
#define SKEIN_NODE_BASE_UNINITIALIZED_H

/*
 * Exempts a variable. Use it only for a buffer of kilobytes that is declared for each request or
 * packet, and of which only the written part is read.
 */
#if __has_attribute(uninitialized)
#define UNINITIALIZED __attribute__((uninitialized))
#else
#define UNINITIALIZED
#endif

#endif
