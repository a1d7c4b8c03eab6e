/* Every row of protection_table.c names a field, and sample paths fit. */

#include "node/base/work_count.h"
#include "node/control/impact/impact_int.h"
#include "node/control/impact/protection_rules.h"
#include "tests/support/unit.h"

#include <stdio.h>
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

static void a_lead_is_only_what_every_match_starts_with(UNUSED void **state)
{
    static const char *const cases[][2] = {
        {"/admin(/.*)?", "/admin"},
        {"(?i)^/a/(b|c)", "/a/"},
        {"/ab?", "/a"},
        {"/ab{0}", "/a"},
        {"/a|/b", ""},
        {"/a[(]|/b", ""},
        {"/a\\(|/b", ""},
        {"/ab\\E?", ""},
        {"/ab(?#)?", ""},
        {"/a\\Q(\\E|/b", ""},
        {"/a\\c(|/b", ""},
        {"/a[[:alpha:](]|/b", ""},
        {"/a(*:()|/b", ""},
        {"/a.b", "/a"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct path_lead lead = path_lead_of(cases[i][0], PATH_REGEX);
        assert_int_equal(lead.len, strlen(cases[i][1]));
        assert_int_equal(strncmp(lead.text, cases[i][1], lead.len), 0);
    }
}

/* Tries every path of up to six bytes. Returns whether one that starts with this prefix matches. */
static bool check_prefixes(struct regex *const *regex, char *path, size_t len,
                           struct regex_scratch **scratch)
{
    bool matches = regex_match(regex[0], path, len, scratch) == MATCH_YES;
    for (const char *byte = "ab/"; len < 6 && *byte != '\0'; byte++) {
        path[len] = *byte;
        matches |= check_prefixes(regex, path, len + 1, scratch);
    }
    assert_true(!matches || regex_may_start_with(regex[1], path, len, scratch));
    return matches;
}

static void no_prefix_of_a_match_is_ruled_out(UNUSED void **state)
{
    static const char *const parts[] = {
        "a",       "(a|b/)",  "[^a]{2}",   "b?",    ".*",   "a++",          "(?>a|ab)",
        "(?!ab)",  "(?=.*b)", "(?!$)",     "\\b",   "\\B",  "|/",           "(?i)A",
        "(..)\\1", "(?<=a)",  "(*ACCEPT)", "(?R)?", "\\Qa", "(?(?=a)ab|/)", "$"};
    const size_t count = ARRAY_LEN(parts);
    struct regex_scratch *scratch = NULL;
    int64_t budget = INT64_MAX;
    work_left = &budget;
    for (size_t i = 0; i < count * count * count; i++) {
        char text[64];
        (void)snprintf(text, sizeof(text), "/%s%s%s", parts[i % count], parts[i / count % count],
                       parts[i / count / count]);
        struct regex *regex[] = {regex_new(text, false, NULL), regex_new_for_prefixes(text)};
        (void)check_prefixes(regex, text, 1, &scratch);
        regex_free(regex[0]);
        regex_free(regex[1]);
    }
    work_left = NULL;
    regex_scratch_free(scratch);
}

/* A further way to select requests needs its place in the proofs of selector.c. */
static void the_proofs_know_every_part_of_a_match(UNUSED void **state)
{
    assert_int_equal(skein__request_match__descriptor.n_fields, 8);
    assert_int_equal(skein__value_match__descriptor.n_fields, 5);
    assert_int_equal(skein__route_spec__path_type__descriptor.n_values, 4);
    assert_int_equal(skein__route_spec__path_form__descriptor.n_values, 3);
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
        cmocka_unit_test(a_lead_is_only_what_every_match_starts_with),
        cmocka_unit_test(no_prefix_of_a_match_is_ruled_out),
        cmocka_unit_test(the_proofs_know_every_part_of_a_match),
        cmocka_unit_test(hosts_widen_in_the_order_of_the_data_plane),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
