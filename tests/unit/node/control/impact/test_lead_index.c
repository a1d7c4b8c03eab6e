/*
 * The index of a large host leaves out most routes, but none that a comparison would report.
 */
#include "tests/support/unit.h"

#include "node/control/compile/compile_match.h"
#include "node/control/impact/lead_index.h"

#include <stdio.h>
#include <string.h>

enum { ROUTES = 8000, MIXED_ROUTES = 400 };

static struct sample {
    char path[64];
    Skein__RouteSpec spec;
    struct rule rule;
    struct matcher matcher;
    struct selector selector;
} samples[ROUTES];

static void add(struct lead_index *index, struct sample *sample, unsigned type, unsigned form)
{
    skein__route_spec__init(&sample->spec);
    sample->spec.path = sample->path;
    sample->spec.has_path_type = true;
    sample->spec.path_type = type;
    sample->spec.path_form = form;
    sample->rule = (struct rule){.path = sample->path,
                                 .path_type = compile_path_type(&sample->spec),
                                 .path_form = (uint8_t)form};
    sample->matcher.rule = &sample->rule;
    sample->selector = (struct selector){&sample->spec, &sample->matcher,
                                         path_lead_of(sample->path, sample->rule.path_type), NULL};
    lead_index_add(index, &sample->selector);
}

static void distinct_paths_need_one_comparison_each(void **state UNUSED)
{
    struct lead_index *index = lead_index_new(ROUTES);
    for (unsigned i = 0; i < ROUTES; i++) {
        (void)snprintf(samples[i].path, sizeof(samples[i].path), "/api/%u/x", i);
        add(index, &samples[i], i % 4, i % 3);
    }
    for (size_t i = 0; i < ROUTES; i++) {
        struct lead_set *set = lead_index_overlapping(index, &samples[i].selector);
        assert_int_equal(lead_set_next(set, 0), i);
        assert_true(lead_set_next(set, i + 1) >= ROUTES);
        mem_free(set);
    }
    mem_free(index);
}

static void routes_that_are_left_out_do_not_matter(void **state UNUSED)
{
    static const char *const ends[] = {"",     "/",   "/a",  "/A",  "/ab",  "/a/b", "/a.b",
                                       "/%61", "//a", "/a?", "/.*", "/a;b", "0"};
    struct lead_index *index = lead_index_new(MIXED_ROUTES);
    for (unsigned i = 0; i < MIXED_ROUTES; i++) {
        uint64_t bits = hash_mix64(i);
        bool ignores_case = i % 4 == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex && i % 5 == 0;
        (void)snprintf(samples[i].path, sizeof(samples[i].path), "%s/%c%s",
                       ignores_case ? "(?i)" : "", "aAbBcdefghijklmnopq"[bits % 20],
                       ends[(bits >> 8) % ARRAY_LEN(ends)]);
        add(index, &samples[i], i % 4, i % 3);
    }
    size_t left_out = 0;
    for (size_t i = 0; i < MIXED_ROUTES; i++) {
        const struct selector *own = &samples[i].selector;
        struct lead_set *near = lead_index_overlapping(index, own);
        struct lead_set *outers = lead_index_covering(index, own, own);
        for (size_t j = 0; j < MIXED_ROUTES; j++) {
            if (lead_set_next(near, j) != j) {
                left_out++;
                assert_true(selectors_are_disjoint(own, &samples[j].selector));
                assert_true(selector_ignores_spelling(own, &samples[j].selector));
            }
            assert_true(lead_set_next(outers, j) == j ||
                        !selector_covers(&samples[j].selector, own));
        }
        mem_free(near);
        mem_free(outers);
    }
    assert_true(left_out > MIXED_ROUTES * MIXED_ROUTES / 3);
    mem_free(index);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(distinct_paths_need_one_comparison_each),
        cmocka_unit_test(routes_that_are_left_out_do_not_matter),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
