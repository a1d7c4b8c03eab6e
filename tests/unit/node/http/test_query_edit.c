/*
 * Query edits: order, spellings of a name, separators, encoding and overflow.
 */
#include "tests/support/unit.h"

#include "node/base/url.h"
#include "node/http/query_edit.h"

/* The value of an edit is its index. An edit of the name "absent" has no value. */
static bool put_index(void *ctx, size_t index, struct buf *out)
{
    const struct query_edit *items = ctx;
    (void)buf_printf(out, "%zu", index);
    return strcmp(items[index].name, "absent") != 0;
}

static void apply(const struct query_edit *items, const char *query, struct buf *out)
{
    struct query_edits edits = {.items = items, .value = put_index, .ctx = unconst(items)};
    while (items[edits.count].name != NULL) {
        edits.count++;
    }
    (void)buf_puts(out, "/");
    query_edits_apply(&edits, query, strlen(query), out);
}

static void edits_apply_in_order(void **state)
{
    (void)state;
    static const struct {
        struct query_edit edits[4];
        const char *query;
        const char *target;
    } rows[] = {
        {{{QUERY_SET, "a"}}, "", "/?a=0"},
        {{{QUERY_SET, "a"}}, "x=1&a=7&y&a&a=", "/?x=1&a=0&y"},
        {{{QUERY_ADD, "a"}}, "a=7&b", "/?a=7&b&a=0"},
        {{{QUERY_DELETE, "a"}}, "a=7&a", "/"},
        {{{QUERY_DELETE, "a"}}, "A=1&aa=2&a[]=3&=a&x=a", "/?A=1&aa=2&a[]=3&=a&x=a"},
        {{{QUERY_DELETE, "a"}}, "x=%2f+%zz%&&y==;&", "/?x=%2f+%zz%&y==;"},
        {{{QUERY_DELETE, "admin"}}, "%61dmin=1&%61%64%6D%69%6e&admin%00x=1&x", "/?x"},
        {{{QUERY_DELETE, "admin"}},
         "%2561dmin=1&admin%3D1&admi%6",
         "/?%2561dmin=1&admin%3D1&admi%6"},
        {{{QUERY_DELETE, "a b"}}, "a+b=1&a%20b=2&a%2Bb=3", "/?a%2Bb=3"},
        {{{QUERY_SET, "a=b&c"}}, "a=b&c&a%3Db%26c=7", "/?a=b&c&a%3Db%26c=0"},
        {{{QUERY_DELETE, "a"}}, "x=1;a=2&x=1;b=2&a;y&a=1;z", "/?x=1%3Ba=2&x=1;b=2&a%3By"},
        {{{QUERY_SET, "a"}}, "x;%61", "/?x%3B%61&a=0"},
        {{{QUERY_ADD, "a"}}, "x;a", "/?x;a&a=0"},
        {{{QUERY_DELETE, "*"}}, "a=1&*=2", "/"},
        {{{QUERY_ADD, "a"}, {QUERY_DELETE, "*"}, {QUERY_SET, "b"}}, "b=7&c", "/?b=2"},
        {{{QUERY_ADD, "a"}, {QUERY_SET, "a"}, {QUERY_ADD, "a"}}, "a=7&b", "/?a=1&b&a=2"},
        {{{QUERY_SET, "a"}, {QUERY_DELETE, "a"}}, "a=7", "/"},
        {{{QUERY_SET, "absent"}}, "absent=7", "/"},
        {{{QUERY_SET, "absent"}}, "absent=7&b", "/?b"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct buf out;
        buf_init(&out, 256);
        apply(rows[i].edits, rows[i].query, &out);
        assert_string_equal(out.data, rows[i].target);
        buf_deinit(&out);
    }
}

static void text_is_encoded_once(void **state)
{
    (void)state;
    static const char text[] = "aZ9-._~ +&=;#%20\r\n\xc3\xa9";
    struct buf out;
    buf_init(&out, 256);
    url_put_encoded(&out, text, sizeof(text));
    assert_string_equal(out.data, "aZ9-._~%20%2B%26%3D%3B%23%2520%0D%0A%C3%A9%00");
    buf_reset(&out);
    query_put_path_part(&out, "a%20b+c&d/%2f%2", 15);
    assert_string_equal(out.data, "a%20b%2Bc%26d%2F%2F%252");
    buf_deinit(&out);
}

static void overflow_is_reported(void **state)
{
    (void)state;
    static const struct query_edit edits[] = {{QUERY_SET, "a"}, {0}};
    for (size_t cap = 1; cap <= strlen("/?x=1&a=0"); cap++) {
        struct buf out;
        buf_init(&out, cap);
        apply(edits, "x=1", &out);
        assert_int_equal(out.full, cap < strlen("/?x=1&a=0"));
        buf_deinit(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(edits_apply_in_order),
        cmocka_unit_test(text_is_encoded_once),
        cmocka_unit_test(overflow_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
