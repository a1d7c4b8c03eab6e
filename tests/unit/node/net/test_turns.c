/*
 * Turns: what held the loop counts, what it waited does not.
 */
#include "node/net/loop.h"
#include "node/net/turns.h"
#include "tests/support/unit.h"

static void test_histogram(void **state)
{
    (void)state;
    struct turns turns = {.end_ns = 0};
    turns_count(&turns, 1000000);
    turns_count(&turns, 1000001);
    turns_count(&turns, 60000000);
    turns_count(&turns, 5000000000);
    struct buf out;
    buf_init(&out, 4096);
    turns_format(&turns, "x_seconds", "Help.", &out);
    static const char *const lines[] = {
        "# HELP x_seconds Help.\n# TYPE x_seconds histogram\n",
        "x_seconds_bucket{le=\"0.001\"} 1\n",
        "x_seconds_bucket{le=\"0.005\"} 2\n",
        "x_seconds_bucket{le=\"0.05\"} 2\n",
        "x_seconds_bucket{le=\"0.1\"} 3\n",
        "x_seconds_bucket{le=\"1\"} 3\n",
        "x_seconds_bucket{le=\"+Inf\"} 4\n",
        "x_seconds_sum 5.062000001\nx_seconds_count 4\n",
    };
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        assert_non_null(strstr(out.data, lines[i]));
    }
    buf_deinit(&out);
}

struct spell {
    uv_timer_t timer;
    struct turns turns;
};

static void on_timer(uv_timer_t *timer)
{
    struct spell *spell = timer->data;
    turns_end(&spell->turns, timer->loop);
    uv_close((uv_handle_t *)timer, NULL);
}

static void test_waiting_is_not_holding(void **state)
{
    (void)state;
    enum { WAIT_MS = 50 };
    uv_loop_t loop;
    struct spell spell = {.turns = {.end_ns = 0}};
    loop_init(&loop);
    uint64_t begin_ns = uv_hrtime();
    turns_init(&spell.turns, &loop);
    assert_int_equal(uv_timer_init(&loop, &spell.timer), 0);
    spell.timer.data = &spell;
    assert_int_equal(uv_timer_start(&spell.timer, on_timer, WAIT_MS, 0), 0);
    loop_run(&loop);
    uint64_t passed_ns = uv_hrtime() - begin_ns;
    assert_true(uv_metrics_idle_time(&loop) > 0);
    assert_true(spell.turns.held.sum_ns + uv_metrics_idle_time(&loop) <= passed_ns);
    loop_close_clean(&loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_histogram),
        cmocka_unit_test(test_waiting_is_not_holding),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
