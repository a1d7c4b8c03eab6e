/* unit: node_http */
/*
 * Query edits: whether a server splits at "&" alone or also at ";", it finds no deleted parameter
 * and only the configured value of one that was set. A second pass changes nothing.
 */
#include "node/base/url.h"
#include "node/http/query_edit.h"
#include "node/http/uri.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool put_value(void *ctx, size_t index, struct buf *out)
{
    const struct buf *input = ctx;
    (void)index;
    url_put_encoded(out, input->data, input->len);
    return true;
}

static void check_parameters(const struct buf *result, const struct buf *input)
{
    char *text = malloc(result->len);
    size_t found = 0;
    size_t len = 0;
    struct uri_param param;
    for (size_t cursor = 1; uri_query_next(result->data, result->len, &cursor, &param);) {
        if (uri_decode(param.name, param.name_len, true, text, result->len, &len) != RC_OK) {
            continue;
        }
        ASSERT(len != 1 || text[0] != 'a');
        ASSERT(len < 2 || memcmp(text, "u_", 2) != 0);
        if (len == 3 && memcmp(text, "b c", len) == 0) {
            found++;
            int rc = uri_decode(param.value, param.value_len, true, text, result->len, &len);
            ASSERT(rc == RC_OK ? len == input->len && memcmp(text, input->data, len) == 0
                               : memchr(input->data, '\0', input->len) != NULL);
        }
    }
    ASSERT(found == 1);
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct query_edit items[] = {
        {QUERY_DELETE, "a"}, {QUERY_SET, "b c"}, {QUERY_DELETE, "u_*"}};
    struct buf input = {.data = unconst(data), .len = size};
    const struct query_edits edits = {items, ARRAY_LEN(items), put_value, &input};
    struct buf once;
    struct buf twice;
    buf_init(&once, 6 * size + 16);
    buf_init(&twice, 6 * size + 16);
    query_edits_apply(&edits, input.data, size, &once);
    query_edits_apply(&edits, once.data + 1, once.len - 1, &twice);
    ASSERT(!once.full && once.len == twice.len && memcmp(once.data, twice.data, once.len) == 0);
    check_parameters(&once, &input);
    buf_reset(&twice);
    query_put_value(&twice, once.data + 1, once.len - 1, "b c");
    ASSERT(twice.len == size && (size == 0 || memcmp(twice.data, data, size) == 0));
    for (size_t i = 0; i < once.len; i++) {
        if (once.data[i] == ';') {
            once.data[i] = '&';
        }
    }
    check_parameters(&once, &input);
    buf_reset(&twice);
    query_put_path_part(&twice, input.data, size);
    ASSERT(twice.len == 0 || strpbrk(twice.data, "&;=#+ ") == NULL);
    buf_deinit(&once);
    buf_deinit(&twice);
    return 0;
}
