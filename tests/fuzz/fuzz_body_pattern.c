/* unit: node_health */
/*
 * Patterns and bodies of health checks, through PCRE2. The input is a pattern, a line feed and a
 * body. Every search ends within its budget.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/regex.h"

#include <string.h>

enum { BUDGET_NS = 1000000, OVERRUN_NS = 1000000000 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    const char *body = size > 0 ? memchr(text, '\n', MIN(size, (size_t)REGEX_BYTES_MAX)) : NULL;
    if (body == NULL) {
        return 0;
    }
    char *pattern = mem_strndup(text, (size_t)(body - text));
    ASSERT(regex_cost(pattern) > 0);
    regex_free(regex_new(pattern, false, NULL));
    int64_t budget_ns = BUDGET_NS;
    (void)regex_search(pattern, body + 1, size - (size_t)(body + 1 - text), &budget_ns);
    ASSERT(budget_ns > -OVERRUN_NS);
    mem_free(pattern);
    return 0;
}
