/*
 * The filter table as an array.
 */
#include "node/proxy/exchange/filter_table.h"

#include "node/base/check.h"

#define X(name) &name##_filter,
const struct filter_ops *const filter_table[] = {FILTER_TABLE(X) NULL};
#undef X

/* Like CHECK_OPS. The runner calls some hooks of a filter whenever it has called another one. */
__attribute__((constructor)) static void check_filters(void)
{
    for (size_t row = 0; row < FILTER_ROWS; row++) {
        const struct filter_ops *ops = filter_table[row];
        ASSERT(ops->compile != NULL);
        ASSERT((ops->on_body == NULL) == (ops->on_body_end == NULL));
        ASSERT((ops->on_request_body == NULL) == (ops->on_request_end == NULL));
        ASSERT((ops->start == NULL) == (ops->stop == NULL));
    }
}
