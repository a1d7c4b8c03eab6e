/*
 * Copies and text in memory of mem.c, whoever stands in for it (tests/sim/memory.h).
 */
#include "node/base/check.h"
#include "node/base/mem.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

char *mem_strdup(const char *text)
{
    return mem_strndup(text, strlen(text));
}

char *mem_strndup(const char *text, size_t len)
{
    size_t actual = strnlen(text, len);
    char *copy = mem_new(actual + 1);
    memcpy(copy, text, actual);
    return copy;
}

void *mem_dup(const void *bytes, size_t len)
{
    void *copy = mem_new(len);
    if (len != 0) {
        memcpy(copy, bytes, len);
    }
    return copy;
}

char *mem_printf(const char *fmt, ...)
{
    char first[128]; /* most texts fit, and are formatted only once */
    va_list args;
    va_start(args, fmt);
    int len = vsnprintf(first, sizeof(first), fmt, args);
    va_end(args);
    ASSERT(len >= 0);
    char *text = mem_new((size_t)len + 1);
    if ((size_t)len < sizeof(first)) {
        memcpy(text, first, (size_t)len + 1);
    } else {
        va_start(args, fmt);
        (void)vsnprintf(text, (size_t)len + 1, fmt, args); /* it fits */
        va_end(args);
    }
    mem_wipe(first, sizeof(first));
    return text;
}

void mem_wipe(void *bytes, size_t len)
{
    if (len != 0) {
        explicit_bzero(bytes, len);
    }
}
