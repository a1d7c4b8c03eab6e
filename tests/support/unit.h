/*
 * What every unit test includes: cmocka with the headers that it wants first.
 */
#ifndef SKEIN_TESTS_SUPPORT_UNIT_H
#define SKEIN_TESTS_SUPPORT_UNIT_H

#include "tests/support/chance.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* The full size with tests/run.sh --ci and --long, as in size.py. */
static inline size_t small_or_full(size_t small, size_t full)
{
    return getenv("SKEIN_SCALE") != NULL ? full : small;
}

#endif
