/*
 * Lets a child that ends with _exit write its coverage counters. Link with --wrap=_exit.
 */
#ifndef SKEIN_TESTS_SUPPORT_COUNTED_EXIT_H
#define SKEIN_TESTS_SUPPORT_COUNTED_EXIT_H

#include <stddef.h>

[[gnu::weak]] void __gcov_exit(void); /* only the cov preset has it */
[[noreturn]] void __real__exit(int status);
[[noreturn]] void __wrap__exit(int status);

[[noreturn]] void __wrap__exit(int status)
{
    if (__gcov_exit != NULL) {
        __gcov_exit();
    }
    __real__exit(status);
}

#endif
