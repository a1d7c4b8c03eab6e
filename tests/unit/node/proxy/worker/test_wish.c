/*
 * Wishes: one post for all who wish for the same, answers, time, and who goes away meanwhile.
 */
#include "node/base/mem.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/wish.h"
#include "tests/support/unit.h"

enum { WISHERS = 4 };

struct wisher {
    struct wish wish;
    int served; /* -1: no answer yet */
    struct wisher *cancels;
};

static int told;

static void on_told(void *ctx)
{
    (void)ctx;
    told++;
}

static void on_answer(struct wish *wish, bool served)
{
    struct wisher *wisher = CONTAINER_OF(wish, struct wisher, wish);
    assert_int_equal(wisher->served, -1);
    wisher->served = served;
    if (wisher->cancels != NULL) {
        wish_cancel(&wisher->cancels->wish);
    }
}

/* A worker that is not run, and what a wish needs of it. */
struct world {
    struct worker *worker;
    struct proxy *proxy;
    struct wisher wishers[WISHERS];
};

static struct world world;

static int set_up(void **state)
{
    (void)state;
    told = 0;
    memset(&world, 0, sizeof(world));
    world.worker = mem_lines(sizeof(*world.worker));
    world.proxy = mem_new(sizeof(*world.proxy));
    world.proxy->wishes = mem_new(sizeof(*world.proxy->wishes));
    wish_box_init(world.proxy->wishes, on_told, NULL);
    world.worker->proxy = world.proxy;
    world.worker->io.tick_ms = 0; /* no timer is needed */
    world.worker->io.tasks.end = &world.worker->io.tasks.first;
    wheel_init(&world.worker->io.wheel, 1000);
    for (size_t i = 0; i < WISHERS; i++) {
        world.wishers[i].wish.on_answer = on_answer;
        world.wishers[i].served = -1;
    }
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    wish_stop(world.worker);
    assert_int_equal(world.worker->wish_count, 0);
    assert_null(world.worker->wishes);
    wish_box_deinit(world.proxy->wishes);
    mem_free(world.proxy->wishes);
    mem_free(world.proxy);
    mem_free(world.worker);
    return 0;
}

static void make(size_t idx, const char *host)
{
    struct proxy_wish what;
    memset(&what, 'x', sizeof(what)); /* what is behind the name does not count */
    (void)snprintf(what.host, sizeof(what.host), "%s", host);
    what.port = what.is_udp = 0;
    assert_true(wish_make(world.worker, &world.wishers[idx].wish, &what));
}

static bool take(char host[PROXY_HOST_MAX + 1])
{
    struct proxy_wish what;
    if (!wish_box_take_mt(world.proxy->wishes, &what)) {
        return false;
    }
    memcpy(host, what.host, sizeof(what.host));
    return true;
}

static void answer(const char *host, bool served)
{
    struct wish_mail *message = mem_new(sizeof(*message));
    (void)snprintf(message->what.host, sizeof(message->what.host), "%s", host);
    message->served = served;
    wish_mail(world.worker, message);
    mem_free(message);
}

static void test_one_post_and_answers_for_all(void **state)
{
    (void)state;
    char host[PROXY_HOST_MAX + 1];
    make(0, "a.test");
    make(1, "a.test");
    make(2, "b.test");
    assert_int_equal(told, 2);
    assert_true(take(host));
    assert_string_equal(host, "a.test");
    assert_true(take(host));
    assert_string_equal(host, "b.test");
    assert_false(take(host));
    answer("c.test", true); /* nobody's */
    answer("a.test", true);
    assert_int_equal(world.wishers[0].served, 1);
    assert_int_equal(world.wishers[1].served, 1);
    assert_int_equal(world.wishers[2].served, -1);
    answer("b.test", false);
    assert_int_equal(world.wishers[2].served, 0);
    make(3, "a.test"); /* asks anew */
    assert_int_equal(told, 3);
}

static void test_posts_are_not_repeated(void **state)
{
    (void)state;
    char host[PROXY_HOST_MAX + 1];
    make(0, "a.test");
    wish_cancel(&world.wishers[0].wish);
    make(1, "a.test"); /* the post of the first one is still there */
    assert_int_equal(told, 1);
    assert_true(take(host));
    assert_false(take(host));
}

static void test_who_goes_away(void **state)
{
    (void)state;
    make(0, "a.test");
    make(1, "a.test");
    make(2, "a.test");
    wish_cancel(&world.wishers[1].wish);
    wish_cancel(&world.wishers[1].wish);
    world.wishers[0].cancels = &world.wishers[2]; /* in the middle of the answer */
    answer("a.test", true);
    assert_int_equal(world.wishers[0].served, 1);
    assert_int_equal(world.wishers[1].served, -1);
    assert_int_equal(world.wishers[2].served, -1);
}

static void test_time(void **state)
{
    (void)state;
    make(0, "a.test");
    assert_true(world.wishers[0].wish.timer.deadline_ms != 0);
    wish_timeout(&world.wishers[0].wish.timer);
    assert_int_equal(world.wishers[0].served, 0);
    answer("a.test", true); /* too late */
    assert_int_equal(world.worker->wish_count, 0);
}

static void test_bounds(void **state)
{
    (void)state;
    struct proxy_wish what = {.port = 7};
    world.worker->wish_count = WISHES_MAX;
    assert_false(wish_make(world.worker, &world.wishers[0].wish, &what));
    world.worker->wish_count = 0;
    world.worker->stopping = true;
    assert_false(wish_make(world.worker, &world.wishers[0].wish, &what));
    wish_cancel(&world.wishers[0].wish); /* it does not wait */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_one_post_and_answers_for_all, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_posts_are_not_repeated, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_who_goes_away, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_time, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_bounds, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
