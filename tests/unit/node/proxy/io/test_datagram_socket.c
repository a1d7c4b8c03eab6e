/*
 * Batches of datagrams over loopback, and what a probe counts as a port in use.
 */
#include "node/proxy/io/datagram_socket.h"

#include "tests/support/unit.h"

#include <poll.h>
#include <unistd.h>

enum { SEGMENT = 100, SEGMENTS_MAX = 300, WAIT_MS = 10000 };

static struct datagram_socket open_at(const char *ip, struct addr *ret_addr)
{
    struct err_info err = {0};
    int fd = -1;
    assert_int_equal(addr_parse(ip, ret_addr, &err), RC_OK);
    addr_set_port(ret_addr, 0);
    assert_int_equal(datagram_probe(ret_addr, IO_BIND_LOCAL, &err), RC_OK);
    assert_int_equal(datagram_bind(ret_addr, IO_BIND_LOCAL, &fd, &err), RC_OK);
    return datagram_configure(fd, true);
}

static const struct datagram *receive(struct datagram_batch *batch, int fd, uint16_t port)
{
    const struct datagram *datagram = datagram_batch_next(batch);
    if (datagram == NULL) {
        assert_int_equal(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, WAIT_MS), 1);
        assert_int_equal(datagram_batch_read(batch, fd, port), 0);
        datagram = datagram_batch_next(batch);
    }
    assert_non_null(datagram);
    return datagram;
}

/* Sends an empty datagram and then a train whose last segment is short. */
static void check_train(const char *ip, size_t segments, bool has_gso)
{
    static uint8_t bytes[SEGMENT * SEGMENTS_MAX];
    size_t len = segments * SEGMENT - 1;
    for (size_t i = 0; i < len; i++) {
        bytes[i] = (uint8_t)(i / SEGMENT);
    }
    struct datagram_path path = {0};
    struct datagram_socket from = open_at(ip, &path.local);
    struct datagram_socket to = open_at(ip, &path.peer);
    struct datagram_queue *queue = datagram_queue_new();
    struct datagram_batch *batch = datagram_batch_new();
    from.has_gso = from.has_gso && has_gso;
    datagram_queue_add(queue, &from, &path, NULL, 0, 0);
    datagram_queue_add(queue, &from, &path, bytes, len, SEGMENT);
    assert_int_equal(datagram_queue_flush(queue), 0);

    assert_int_equal(receive(batch, to.fd, addr_port(&path.peer))->len, 0);
    for (size_t at = 0; at < len; at += SEGMENT) {
        const struct datagram *got = receive(batch, to.fd, addr_port(&path.peer));
        assert_int_equal(got->len, MIN((size_t)SEGMENT, len - at));
        assert_memory_equal(got->bytes, bytes + at, got->len);
        assert_int_equal(addr_compare(&got->path.peer, &path.local), 0);
        assert_int_equal(addr_compare(&got->path.local, &path.peer), 0);
    }
    assert_null(datagram_batch_next(batch));
    datagram_batch_free(batch);
    datagram_queue_free(queue);
    (void)close(from.fd);
    (void)close(to.fd);
}

static void test_trains_arrive_as_single_datagrams(void **state)
{
    (void)state;
    check_train("127.0.0.2:1", 45, true);
    check_train("127.0.0.2:1", 45, false);
    check_train("127.0.0.2:1", SEGMENTS_MAX, true); /* more than the kernel segments */
}

static void test_a_refused_datagram_does_not_stop_the_others(void **state)
{
    (void)state;
    struct datagram_path path = {0};
    struct datagram_socket sock = open_at("127.0.0.2:1", &path.local);
    struct datagram_queue *queue = datagram_queue_new();
    struct datagram_batch *batch = datagram_batch_new();
    path.peer = path.local;
    struct datagram_path invalid = path;
    addr_set_port(&invalid.peer, 0);
    for (uint8_t i = 0; i < 3; i++) {
        datagram_queue_add(queue, &sock, &invalid, &i, 1, 0);
        datagram_queue_add(queue, &sock, &path, &i, 1, 0);
    }
    assert_int_equal(datagram_queue_flush(queue), 3);
    for (uint8_t i = 0; i < 3; i++) {
        assert_int_equal(receive(batch, sock.fd, addr_port(&path.local))->bytes[0], i);
    }
    datagram_batch_free(batch);
    datagram_queue_free(queue);
    (void)close(sock.fd);
}

static void test_a_detached_socket_leaves_its_port_free(void **state)
{
    (void)state;
    struct addr addr;
    struct err_info err = {0};
    struct datagram_socket sock = open_at("127.0.0.2:1", &addr);
    assert_int_equal(datagram_probe(&addr, IO_BIND_LOCAL, &err), RC_BUSY);
    inherited_refuse_new(sock.fd);
    assert_int_equal(datagram_probe(&addr, IO_BIND_LOCAL, &err), RC_OK);
    (void)close(sock.fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_trains_arrive_as_single_datagrams),
        cmocka_unit_test(test_a_refused_datagram_does_not_stop_the_others),
        cmocka_unit_test(test_a_detached_socket_leaves_its_port_free),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
