/*
 * A worker that drains or has stopped. What else a worker does is in test_proxy.c.
 */
#include "node/proxy/worker/worker.h"

#include "node/net/loop.h"
#include "node/proxy/worker/proxy_int.h"
#include "tests/support/unit.h"

static void on_mail(void *owner, struct mail *mail)
{
    (void)owner;
    (void)mail;
    fail_msg("nothing can arrive");
}

static void on_closed(void *owner)
{
    (void)owner; /* the box is static */
}

/* Waiting for room would be for ever. */
static void test_mail_to_a_stopped_worker_is_dropped(void **state)
{
    (void)state;
    static struct worker worker;
    loop_init(&worker.io.loop);
    mailbox_open(&worker.io.box, &worker.io.loop, 1, on_mail, &worker);
    mailbox_close(&worker.io.box, on_closed);
    worker_post_mt(&worker, WORKER_MAIL_DRAIN, NULL);
    worker_post_mt(&worker, WORKER_MAIL_STOP, NULL);
    worker_post_mt(&worker, WORKER_MAIL_ENDPOINT_GONE, NULL);
    loop_run(&worker.io.loop);
    worker_post_mt(&worker, WORKER_MAIL_STOP, NULL);
    loop_close_clean(&worker.io.loop);
}

static void test_a_drain_waits_for_a_connection_between_two_stages(void **state)
{
    (void)state;
    static struct worker worker;
    static struct worker *workers[] = {&worker};
    static struct proxy proxy = {.workers = workers, .worker_count = 1, .workers_draining = 1};
    worker_client_opened(&worker);
    worker_client_closed(&worker);
    assert_false(proxy_is_drained(&proxy));
    worker_client_opened(&worker);
    worker_note_empty(&worker);
    assert_false(proxy_is_drained(&proxy));
    worker_client_closed(&worker);
    worker_note_empty(&worker);
    assert_true(proxy_is_drained(&proxy));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_mail_to_a_stopped_worker_is_dropped),
        cmocka_unit_test(test_a_drain_waits_for_a_connection_between_two_stages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
