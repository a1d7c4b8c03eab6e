/*
 * The result of a request whose server stalls. The test is the server, and moves the clock past the
 * timeout once the client has read all that was sent.
 */
#include "node/net/fetch.h"
#include "tests/support/unit.h"

#include <poll.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { TIMEOUT_S = 60, POLL_MS = 10 };

static const char head_and_part[] = "HTTP/1.1 202 Accepted\r\nContent-Length: 100\r\n\r\npart";

static _Atomic time_t skipped_s;

/* Replaces the C library's function, also for libcurl. */
int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    int rc = (int)syscall(SYS_clock_gettime, clock_id, tp);
    if (rc == 0 && (clock_id == CLOCK_MONOTONIC || clock_id == CLOCK_MONOTONIC_RAW)) {
        tp->tv_sec += skipped_s;
    }
    return rc;
}

static int listen_on_loopback(char *url, size_t size)
{
    struct addr addr = {.in4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}}};
    socklen_t len = addr_len(&addr);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, &addr.sa, len), 0);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, &addr.sa, &len), 0);
    (void)snprintf(url, size, "http://127.0.0.1:%u/", addr_port(&addr));
    return fd;
}

static void advance(struct fetch_client *client, const struct fetch *fetch)
{
    assert_false(fetch->done);
    fetch_poll(client, POLL_MS);
}

static bool is_readable(int fd)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) == 1;
}

/* The server sends `response`, which may be NULL, and then keeps the connection open. */
static void fetch_until_timeout(struct fetch *fetch, const char *response)
{
    static char url[64];
    int listener = listen_on_loopback(url, sizeof(url));
    struct fetch_client *client = fetch_client_new(NULL);
    assert_non_null(client);
    fetch->url = url;
    fetch->timeout_ms = TIMEOUT_S * 1000;
    buf_init(&fetch->response, 1024);
    fetch_start(client, fetch);
    while (!is_readable(listener)) {
        advance(client, fetch);
    }
    int server = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    while (!is_readable(server)) {
        advance(client, fetch);
    }
    if (response != NULL) {
        assert_int_equal(send(server, response, strlen(response), 0), strlen(response));
        while (fetch->response.len == 0) {
            advance(client, fetch);
        }
    }
    assert_false(fetch->done);

    skipped_s += TIMEOUT_S;
    while (!fetch->done) {
        advance(client, fetch);
    }
    buf_deinit(&fetch->response);
    fetch_client_free(client);
    (void)close(server);
    (void)close(listener);
}

static void a_stalled_body_is_no_error_if_only_the_status_is_needed(void **state UNUSED)
{
    struct fetch fetch = {.needs_only_status = true};
    fetch_until_timeout(&fetch, head_and_part);
    assert_int_equal(fetch.rc, RC_OK);
    assert_int_equal(fetch.status, 202);
}

static void a_stalled_body_is_otherwise_a_timeout(void **state UNUSED)
{
    struct fetch fetch = {0};
    fetch_until_timeout(&fetch, head_and_part);
    assert_int_equal(fetch.rc, RC_TIMEOUT);
    assert_int_equal(fetch.status, 0);
}

static void a_missing_head_is_a_timeout_even_if_only_the_status_is_needed(void **state UNUSED)
{
    struct fetch fetch = {.needs_only_status = true};
    fetch_until_timeout(&fetch, NULL);
    assert_int_equal(fetch.rc, RC_TIMEOUT);
    assert_true(fetch.was_sent);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stalled_body_is_no_error_if_only_the_status_is_needed),
        cmocka_unit_test(a_stalled_body_is_otherwise_a_timeout),
        cmocka_unit_test(a_missing_head_is_a_timeout_even_if_only_the_status_is_needed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
