/* Every field of every spec has a decision in protection_table.c, and sample paths fit. */

#include "node/control/impact/protection_rules.h"
#include "node/control/impact/sample.h"
#include "node/control/impact/takeover.h"
#include "tests/support/unit.h"

#include <string.h>

static bool has_word(const char *words, const char *word)
{
    for (const char *at = words; *at != '\0'; at += strspn(at, " =")) {
        size_t len = strcspn(at, " =");
        if (len == strlen(word) && strncmp(at, word, len) == 0) {
            return true;
        }
        at += len;
    }
    return false;
}

static void check_ranks(const struct protection_row *row, const ProtobufCEnumDescriptor *type)
{
    for (size_t i = 0; i < type->n_values; i++) {
        if (!has_word(row->text, type->values[i].name)) {
            fail_msg("%s.%s: protection_table.c does not rank %s", row->type->short_name,
                     row->fields, type->values[i].name);
        }
    }
}

static void check_message(const ProtobufCMessageDescriptor *type)
{
    for (size_t i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        bool is_decided = false;
        for (const struct protection_row *row = protection_rows;
             row < protection_rows + protection_row_count; row++) {
            if (row->type == type && has_word(row->fields, field->name)) {
                is_decided = true;
                if (row->rule == rule_ranked) {
                    check_ranks(row, field->descriptor);
                }
            }
        }
        if (!is_decided) {
            fail_msg("%s.%s: decide in protection_table.c whether a write that removes or loosens "
                     "it needs a warning",
                     type->short_name, field->name);
        }
        if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
            check_message(field->descriptor);
        }
    }
}

static void every_field_has_a_decision(UNUSED void **state)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        check_message(
            protobuf_c_message_descriptor_get_field_by_name(kind->descriptor, "spec")->descriptor);
    }
}

static void every_row_names_only_fields(UNUSED void **state)
{
    for (const struct protection_row *row = protection_rows;
         row < protection_rows + protection_row_count; row++) {
        size_t words = 1;
        size_t found = 0;
        for (const char *at = row->fields; *at != '\0'; at++) {
            words += *at == ' ';
        }
        for (size_t i = 0; i < row->type->n_fields; i++) {
            found += has_word(row->fields, row->type->fields[i].name);
        }
        if (found != words || (row->rule != NULL && words != 1)) {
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
        cmocka_unit_test(every_field_has_a_decision),
        cmocka_unit_test(every_row_names_only_fields),
        cmocka_unit_test(samples_match_their_expressions),
        cmocka_unit_test(hosts_widen_in_the_order_of_the_data_plane),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
