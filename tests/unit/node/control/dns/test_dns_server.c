/*
 * A stop of the DNS thread does not wait for the answers to pipelined queries. The linker wraps two
 * functions, so that the stop begins while the thread is in a chosen query.
 */
#include "node/control/dns/dns_server.h"
#include "tests/support/unit.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <unistd.h>

enum { QUERIES = 50 }; /* within the limits of a connection and of a network */

/* A query for the A records of the root, after its length. The server has no zone, and refuses. */
static const uint8_t query[] = {0, 17, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1};

static sem_t begun;   /* a unit for each query that the thread has begun to answer */
static sem_t allowed; /* a unit for each query that it may finish */

static void take(sem_t *semaphore)
{
    while (sem_wait(semaphore) != 0 && errno == EINTR) {
    }
}

typeof(dns_respond) __real_dns_respond, __wrap_dns_respond;
typeof(pthread_join) __real_pthread_join, __wrap_pthread_join;

enum dns_result __wrap_dns_respond(const struct dns_table *table, const struct dns_request *request,
                                   struct rng *rng, struct buf *out)
{
    (void)sem_post(&begun);
    take(&allowed);
    return __real_dns_respond(table, request, rng, out);
}

/* dns_server_stop has told the thread to end, and nothing holds the thread back from here on. */
int __wrap_pthread_join(pthread_t thread, void **result)
{
    for (size_t i = 0; i < QUERIES; i++) {
        (void)sem_post(&allowed);
    }
    return __real_pthread_join(thread, result);
}

/* Stops the server during that query of one connection, counted from 1. Returns the responses. */
static uint64_t stop_during_query(unsigned number)
{
    const struct addr loopback = {
        .in4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}}};
    struct dns_socket port = {0};
    assert_int_equal(io_listen(&loopback, IO_BIND_LOCAL, &port.tcp_fd, &port.address, NULL), RC_OK);
    assert_int_equal(datagram_bind(&loopback, IO_BIND_LOCAL, &port.udp.fd, NULL), RC_OK);

    uint8_t queries[QUERIES][sizeof(query)];
    for (size_t i = 0; i < QUERIES; i++) {
        memcpy(queries[i], query, sizeof(query));
    }
    int client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(client, &port.address.sa, addr_len(&port.address)), 0);
    assert_int_equal(send(client, queries, sizeof(queries), 0), sizeof(queries));

    struct dns_counters counters = {0};
    struct dns_server *server = NULL;
    assert_int_equal(sem_init(&begun, 0, 0), 0);
    assert_int_equal(sem_init(&allowed, 0, number - 1), 0);
    assert_int_equal(dns_server_start(&port, 1, dns_table_new(), &counters, &server, NULL), RC_OK);
    for (unsigned i = 0; i < number; i++) {
        take(&begun);
    }
    dns_server_stop(server);

    (void)sem_destroy(&begun);
    (void)sem_destroy(&allowed);
    (void)close(client);
    (void)close(port.tcp_fd);
    (void)close(port.udp.fd);
    assert_int_equal(counters.queries[DNS_RESULT_DROPPED], 0);
    return counters.queries[DNS_RESULT_REFUSED];
}

static void all_queries_before_a_stop_are_answered(void **state UNUSED)
{
    assert_int_equal(stop_during_query(QUERIES), QUERIES);
}

static void a_stop_leaves_the_waiting_queries_unanswered(void **state UNUSED)
{
    assert_int_equal(stop_during_query(1), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_queries_before_a_stop_are_answered),
        cmocka_unit_test(a_stop_leaves_the_waiting_queries_unanswered),
    };
    (void)alarm(120); /* the deadline of the waits */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
