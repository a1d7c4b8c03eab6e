/* unit: node_control */
/*
 * The sample paths that impact warnings derive from a Route's regular expression. The input is the
 * expression, which need not be valid.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/impact/sample.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *pattern = mem_printf("%.*s", (int)MIN(size, (size_t)REGEX_BYTES_MAX),
                               size > 0 ? (const char *)data : "");
    bool is_literal = strpbrk(pattern, "\\^$.[(|*+?{") == NULL;
    for (unsigned variant = 0; variant < SAMPLE_VARIANTS; variant++) {
        struct buf path;
        buf_init(&path, SAMPLE_PATH_MAX);
        sample_from_regex(pattern, variant, &path);
        ASSERT(path.len <= SAMPLE_PATH_MAX);
        ASSERT(!is_literal || strcmp(path.len > 0 ? path.data : "", pattern) == 0);
        buf_deinit(&path);
    }
    mem_free(pattern);
    return 0;
}
