/* Every row of protection_table.c names a field, and sample paths fit. */

#include "node/control/impact/protection_rules.h"
#include "node/control/impact/sample.h"
#include "node/control/impact/takeover.h"
#include "tests/support/unit.h"

#include <string.h>

static void every_row_names_only_fields(UNUSED void **state)
{
    for (const struct protection_row *row = protection_rows;
         row < protection_rows + protection_row_count; row++) {
        if (protobuf_c_message_descriptor_get_field_by_name(row->type, row->fields) == NULL) {
            fail_msg("%s: \"%s\"", row->type->short_name, row->fields);
        }
    }
}

static void samples_match_their_expressions(UNUSED void **state)
{
    static const char *const patterns[] = {
        "(?i).*\\.php",
        "^/api/v\\d+/(users|groups)/[^/]+$",
        "/(?:a|b(c|d))/[0-9a-f]{8}(/.*)?",
        "/(?<lang>en|de)(?=/)/\\w{2,}",
        "/x|/y[]]",
    };
    struct regex_scratch *scratch = NULL;
    for (size_t i = 0; i < ARRAY_LEN(patterns) * SAMPLE_VARIANTS; i++) {
        struct regex *regex = regex_new(patterns[i / SAMPLE_VARIANTS], false, NULL);
        struct buf path;
        buf_init(&path, SAMPLE_PATH_MAX);
        sample_from_regex(patterns[i / SAMPLE_VARIANTS], i % SAMPLE_VARIANTS, &path);
        assert_int_equal(path.data[0], '/');
        assert_int_equal(regex_match(regex, path.data, path.len, &scratch), MATCH_YES);
        buf_deinit(&path);
        regex_free(regex);
    }
    regex_scratch_free(scratch);
}

static void hosts_widen_in_the_order_of_the_data_plane(UNUSED void **state)
{
    static const char *const expected[] = {"*.b.test", "**.b.test", "**.test", "*"};
    char name[WIDER_HOST_SIZE] = "a.b.test";
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        assert_true(host_widen(name));
        assert_string_equal(name, expected[i]);
    }
    assert_false(host_widen(name));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_row_names_only_fields),
        cmocka_unit_test(samples_match_their_expressions),
        cmocka_unit_test(hosts_widen_in_the_order_of_the_data_plane),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
