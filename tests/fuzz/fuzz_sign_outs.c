/* unit: node_control */
/*
 * A row of sign-outs. Whatever it holds, a further sign-out leaves it within its size, and its
 * sessions ended.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/oidc/sign_out_rows.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct sign_out further = {.tenant = 1, .client = 1, .user = 1, .start_ms = 5};
    size = MIN(size, (size_t)1024);
    struct sign_out_list before = sign_out_row_decode(data, size, 1);
    struct sign_out_list after = sign_out_row_decode(data, size, 1);
    sign_out_list_add(&after, &further, 0);
    sign_outs_sort(after.items, after.count);
    ASSERT(after.count <= SIGN_OUTS_PER_LIST);
    ASSERT(sign_outs_cover_session(after.items, after.count, &further));
    for (size_t i = 0; i < before.count; i++) {
        ASSERT(sign_outs_cover_session(after.items, after.count, &before.items[i]));
    }
    mem_free(before.items);
    mem_free(after.items);
    return 0;
}
