/*
 * Ports of TCP routes in this process, one worker; the test is client and endpoint at once. What
 * goes wrong on the wire is tested at length by tests/process/tcp/test_tcp.py; here is each path
 * once.
 */
#include "node/base/mem.h"
#include "node/proxy/api/proxy.h"
#include "node/tls/tls_impl.h"
#include "node/tls/tls_lib.h"
#include "tests/support/receive.h"
#include "tests/support/unit.h"

#include <errno.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sched.h>
#include <unistd.h>

enum { BULK_BYTES = 8 << 20 };

static struct proxy *proxy;
static struct backend *backend;
static int origin; /* listens */
static struct addr origin_addr;
static uint16_t port; /* of the route */
static const char *trusted = "127.0.0.1";

static struct addr address(const char *text)
{
    struct addr addr;
    assert_int_equal(addr_parse(text, &addr, NULL), RC_OK);
    return addr;
}

static int listener(struct addr *ret_addr)
{
    struct addr addr = address("127.0.0.1:0");
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, &addr.sa, addr_len(&addr)), 0);
    assert_int_equal(listen(fd, 16), 0);
    socklen_t len = sizeof(*ret_addr);
    assert_int_equal(getsockname(fd, &ret_addr->sa, &len), 0);
    return fd;
}

static uint16_t free_port(void)
{
    struct addr addr;
    int fd = listener(&addr);
    close(fd);
    return addr_port(&addr);
}

static int dial(uint16_t number)
{
    struct addr addr = address("127.0.0.1:0");
    addr_set_port(&addr, number);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (connect(fd, &addr.sa, addr_len(&addr)) != 0) {
        close(fd);
        return -1;
    }
    struct timeval limit = {.tv_sec = 20};
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)), 0);
    return fd;
}

/* The connection that the proxy opens to the endpoint. */
static int accepted(void)
{
    struct pollfd wait = {.fd = origin, .events = POLLIN};
    assert_int_equal(poll(&wait, 1, 20000), 1);
    return accept(origin, NULL, NULL);
}

static void put(int fd, const char *text)
{
    assert_int_equal(send(fd, text, strlen(text), MSG_NOSIGNAL), strlen(text));
}

/* Exactly this comes. */
static void take(int fd, const char *text)
{
    char got[256];
    size_t len = 0;
    while (len < strlen(text)) {
        ssize_t n = receive(fd, got + len, strlen(text) - len, 0);
        assert_true(n > 0);
        len += (size_t)n;
    }
    assert_memory_equal(got, text, len);
}

static void take_end(int fd)
{
    char byte;
    ssize_t n = receive(fd, &byte, 1, 0);
    assert_true(n == 0 || (n < 0 && errno == ECONNRESET));
}

static void await_connections(uint64_t count)
{
    while (proxy_connections(proxy) != count) {
        (void)sched_yield();
    }
}

static int set_port(uint16_t number, const char *route, struct proxy_timeouts timeouts,
                    const struct proxy_policy *policy, struct err_info *err)
{
    const struct proxy_target target = {.backend = backend, .weight = 1};
    const struct proxy_tcp tcp = {.route = route,
                                  .targets = &target,
                                  .target_count = 1,
                                  .timeouts = timeouts,
                                  .policy = policy};
    return proxy_tcp_set(proxy, port_span_of(number), &tcp, err);
}

static void set_endpoints(const struct proxy_endpoint *endpoints, size_t count,
                          enum proxy_protocol_version version)
{
    const struct proxy_backend policy = {.idle_per_endpoint_max = PROXY_POOL_DEFAULT,
                                         .proxy_protocol = version};
    assert_int_equal(backend_set(proxy, backend, &policy, endpoints, count, NULL), RC_OK);
}

static void start(bool trusting)
{
    struct addr http = address("127.0.0.1:0");
    struct err_info err;
    const struct proxy_config config = {
        .http = &http,
        .http_count = 1,
        .tcp = &http,
        .tcp_count = 1,
        .proxy_trusted = {.items = &trusted, .count = trusting ? 1 : 0},
        .workers = 1,
        .node_name = "n1",
        .access_log = "off",
        .defaults =
            {
                .timeouts = {5000, 30000, 30000, 3600000, 10000, 300000, 0, 5000, 1000, 1000},
                .header_bytes_max = 32768,
                .header_count_max = 128,
                .uri_bytes_max = 8192,
                .retries_max = 2,
                .idle_per_endpoint_max = 64,
            },
    };
    assert_int_equal(proxy_start(&config, &proxy, &err), RC_OK);
    assert_int_equal(proxy_serve(proxy, &err), RC_OK);
    backend = backend_new(proxy, "ns/b");
    origin = listener(&origin_addr);
    const struct proxy_endpoint endpoint = {.addr.ip = origin_addr, .weight = 1};
    set_endpoints(&endpoint, 1, PROXY_PROTOCOL_OFF);
    port = free_port();
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, NULL, &err), RC_OK);
}

static void stop(void)
{
    backend_unref(proxy, backend);
    proxy_free(proxy);
    close(origin);
}

static int begin(void **state)
{
    (void)state;
    start(false);
    return 0;
}

static int begin_trusting(void **state)
{
    (void)state;
    start(true);
    return 0;
}

static int finish(void **state)
{
    (void)state;
    stop();
    return 0;
}

/* ---- tests ---- */

static void bytes_and_ends_pass_both_ways(void **state)
{
    (void)state;
    int client = dial(port);
    int server = accepted();
    put(server, "220 ready");
    take(client, "220 ready");
    put(client, "hello");
    take(server, "hello");
    assert_int_equal(shutdown(client, SHUT_WR), 0);
    take_end(server);
    put(server, "bye");
    take(client, "bye");
    close(server);
    take_end(client);
    close(client);
    await_connections(0);
}

/* Far more than sockets hold, to a reader that begins late: copying, then pipes. */
static void bulk_waits_for_a_slow_reader(void **state)
{
    (void)state;
    int client = dial(port);
    int server = accepted();
    char *block = mem_new(65536);
    for (size_t i = 0; i < 65536; i++) {
        block[i] = (char)(i * 31);
    }
    size_t sent = 0;
    size_t got = 0;
    bool late = true;
    char *back = mem_new(65536);
    while (got < BULK_BYTES) {
        if (sent < BULK_BYTES) {
            ssize_t n = send(server, block + sent % 65536, 65536 - sent % 65536,
                             MSG_DONTWAIT | MSG_NOSIGNAL);
            sent += n > 0 ? (size_t)n : 0;
            late = late && n > 0;
        } else {
            late = false;
        }
        if (!late) {
            ssize_t n = receive(client, back, 65536, MSG_DONTWAIT);
            for (ssize_t i = 0; i < n; i++) {
                assert_true(back[i] == block[(got + (size_t)i) % 65536]);
            }
            got += n > 0 ? (size_t)n : 0;
        }
    }
    mem_free(block);
    mem_free(back);
    close(server);
    take_end(client);
    close(client);
}

static void a_reset_is_a_reset(void **state)
{
    (void)state;
    int client = dial(port);
    int server = accepted();
    put(client, "x");
    take(server, "x");
    const struct linger now = {.l_onoff = 1};
    assert_int_equal(setsockopt(server, SOL_SOCKET, SO_LINGER, &now, sizeof(now)), 0);
    close(server);
    char byte;
    assert_int_equal(receive(client, &byte, 1, 0), -1);
    assert_int_equal(errno, ECONNRESET);
    close(client);
}

/* As most TLS connections end: the endpoint has, the client says so, too, and does not wait. */
static void a_reset_after_the_answer_ends_both(void **state)
{
    (void)state;
    int client = dial(port);
    int server = accepted();
    put(client, "x");
    take(server, "x");
    put(server, "bye");
    assert_int_equal(shutdown(server, SHUT_WR), 0);
    take(client, "bye");
    take_end(client);
    const struct linger now = {.l_onoff = 1};
    assert_int_equal(setsockopt(client, SOL_SOCKET, SO_LINGER, &now, sizeof(now)), 0);
    put(client, "me too");
    close(client);
    char got[16];
    while (receive(server, got, sizeof(got), 0) > 0) { /* the last bytes may come, or not */
    }
    assert_int_equal(errno, ECONNRESET);
    await_connections(0);
    close(server);
}

static void an_endpoint_that_refuses_is_passed_over(void **state)
{
    (void)state;
    struct proxy_endpoint endpoints[] = {{.addr.ip = origin_addr, .weight = 1},
                                         {.addr.ip = origin_addr, .weight = 200}};
    addr_set_port(&endpoints[1].addr.ip, free_port());
    set_endpoints(endpoints, 2, PROXY_PROTOCOL_OFF);
    int client = dial(port);
    put(client, "kept");
    int server = accepted();
    take(server, "kept");
    close(server);
    close(client);
    set_endpoints(&endpoints[1], 1, PROXY_PROTOCOL_OFF);
    client = dial(port);
    take_end(client);
    close(client);
    set_endpoints(NULL, 0, PROXY_PROTOCOL_OFF);
    client = dial(port);
    take_end(client);
    close(client);
}

/* Each connection would make another one. */
static void a_port_does_not_connect_to_itself(void **state)
{
    (void)state;
    struct proxy_endpoint endpoints[] = {{.addr.ip = origin_addr, .weight = 1},
                                         {.addr.ip = origin_addr, .weight = 200}};
    addr_set_port(&endpoints[1].addr.ip, port);
    set_endpoints(endpoints, 2, PROXY_PROTOCOL_OFF);
    int client = dial(port);
    put(client, "kept");
    int server = accepted();
    take(server, "kept");
    assert_int_equal(proxy_connections(proxy), 1);
    close(server);
    close(client);
    set_endpoints(&endpoints[1], 1, PROXY_PROTOCOL_OFF);
    client = dial(port);
    take_end(client);
    close(client);
    await_connections(0);
}

static void silence_ends(void **state)
{
    (void)state;
    struct err_info err;
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){.tunnel_ms = 100}, NULL, &err),
                     RC_OK);
    int client = dial(port);
    int server = accepted();
    take_end(client);
    take_end(server);
    close(client);
    close(server);
}

static void access_lists_and_limits(void **state)
{
    (void)state;
    struct err_info err;
    const char *here = "127.0.0.0/8";
    struct proxy_policy policy = {.deny_from = {.items = &here, .count = 1}};
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, &policy, &err), RC_OK);
    int client = dial(port);
    take_end(client);
    close(client);
    policy = (struct proxy_policy){.connections_max = 1};
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, &policy, &err), RC_OK);
    client = dial(port);
    int server = accepted();
    int second = dial(port);
    take_end(second);
    close(second);
    close(client);
    close(server);
    const Skein__RateLimit hourly = {.requests = 1, .window = &(Skein__Duration){.ms = 3600000}};
    policy = (struct proxy_policy){.rates.single = &hourly};
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, &policy, &err), RC_OK);
    client = dial(port);
    server = accepted();
    second = dial(port);
    take_end(second);
    close(second);
    close(client);
    close(server);
    const char *bad = "nowhere";
    policy = (struct proxy_policy){.allow_from = {.items = &bad, .count = 1}};
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, &policy, &err), RC_INVALID);
}

static void ports_come_and_go(void **state)
{
    (void)state;
    struct err_info err;
    int client = dial(port);
    int server = accepted();
    put(client, "a");
    take(server, "a");
    /* The same route: nothing is touched. Another one: its connections go. */
    assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, NULL, &err), RC_OK);
    put(server, "b");
    take(client, "b");
    assert_int_equal(set_port(port, "ns/other", (struct proxy_timeouts){0}, NULL, &err), RC_OK);
    take_end(client);
    take_end(server);
    close(client);
    close(server);
    for (int i = 0; i < 20; i++) {
        proxy_tcp_remove(proxy, port_span_of(port));
        assert_int_equal(dial(port), -1);
        assert_int_equal(set_port(port, "ns/t", (struct proxy_timeouts){0}, NULL, &err), RC_OK);
        client = dial(port);
        server = accepted();
        put(server, "x");
        take(client, "x");
        close(server);
        close(client);
    }
    proxy_tcp_remove(proxy, port_span_of(1)); /* not open */
    assert_int_equal(
        set_port(addr_port(&origin_addr), "ns/t", (struct proxy_timeouts){0}, NULL, &err), RC_BUSY);
    proxy_drain(proxy);
    assert_int_equal(set_port(free_port(), "ns/t", (struct proxy_timeouts){0}, NULL, &err),
                     RC_BUSY);
}

static void headers_are_taken_and_sent(void **state)
{
    (void)state;
    const struct proxy_endpoint endpoint = {.addr.ip = origin_addr, .weight = 1};
    set_endpoints(&endpoint, 1, PROXY_PROTOCOL_V1);
    int client = dial(port);
    put(client, "PROXY TCP4 192.0.2.7 198.51");
    await_connections(1);
    put(client, ".100.1 5 6\r\nhello");
    int server = accepted();
    take(server, "PROXY TCP4 192.0.2.7 198.51.100.1 5 6\r\nhello");
    close(server);
    close(client);
    client = dial(port);
    put(client, "PROXY TCP4 192.0.2.7\r\n");
    take_end(client);
    close(client);
    /* One that still waits for its header when the port goes. */
    client = dial(port);
    await_connections(1);
    proxy_tcp_remove(proxy, port_span_of(port));
    take_end(client);
    close(client);
}

/* ---- TLS to the endpoint ---- */

/* The endpoint's side of it. */
struct secure {
    int fd;
    struct tls_lib *lib;
    struct tls_policy *policy;
    struct tls_cert *cert;
    struct tls_engine *eng;
    struct buf cipher, plain;
};

static void secure_flush(struct secure *end)
{
    for (size_t done = 0; done < end->cipher.len;) {
        ssize_t n = send(end->fd, end->cipher.data + done, end->cipher.len - done, MSG_NOSIGNAL);
        assert_true(n > 0);
        done += (size_t)n;
    }
    buf_reset(&end->cipher);
}

/* What comes next is decrypted; the engine's result, RC_IO: the end of the connection. */
static int secure_take(struct secure *end)
{
    uint8_t bytes[16384];
    size_t used = 0;
    ssize_t n = receive(end->fd, bytes, sizeof(bytes), 0);
    if (n <= 0) {
        return RC_IO;
    }
    int rc = tls_engine_feed(end->eng, bytes, (size_t)n, &used, &end->plain);
    secure_flush(end);
    return rc;
}

static void secure_put(struct secure *end, const char *bytes, size_t len)
{
    size_t used = 0;
    assert_int_equal(tls_engine_write(end->eng, bytes, len, &used), RC_OK);
    secure_flush(end);
}

/* A backend whose endpoint speaks TLS; verify: what is demanded of it. */
static void secure_begin(struct secure *end, enum tls_verify verify)
{
    struct err_info err = {0};
    const char *name = "origin.test";
    char *chain = NULL, *key = NULL;
    struct tls_target *target = NULL;
    memset(end, 0, sizeof(*end));
    buf_init(&end->cipher, 1 << 20);
    buf_init(&end->plain, 16 << 20);
    assert_int_equal(tls_cert_generate(&name, 1, &chain, &key, &err), RC_OK);
    const struct tls_cert_source source = {.chain = chain, .key = key};
    assert_int_equal(tls_cert_read(&source, 1, &end->cert, &err), RC_OK);
    assert_int_equal(tls_policy_new(&(struct tls_policy_spec){0}, &end->policy, &err), RC_OK);
    const struct tls_lib_config config = {.keylog_fd = -1};
    assert_int_equal(tls_lib_new(&config, &end->lib, &err), RC_OK);
    const struct tls_target_spec spec = {
        .verify = verify, .ca = chain, .server_name = "other.test"};
    assert_int_equal(tls_target_new(&spec, &target, &err), RC_OK);
    const struct proxy_endpoint endpoint = {.addr.ip = origin_addr, .weight = 1};
    const struct proxy_backend policy = {.idle_per_endpoint_max = PROXY_POOL_DEFAULT,
                                         .tls = target};
    assert_int_equal(backend_set(proxy, backend, &policy, &endpoint, 1, &err), RC_OK);
    tls_target_unref(target);
    mem_free(chain);
    mem_free(key);
}

static void secure_accept(struct secure *end)
{
    struct err_info err = {0};
    const struct tls_accept accept = {.policy = end->policy, .cert = end->cert};
    end->fd = accepted();
    assert_int_equal(tls_lib_accept(end->lib, &accept, &end->cipher, &end->eng, &err), RC_OK);
    while (tls_engine_state(end->eng) == TLS_HANDSHAKE && secure_take(end) == RC_OK) {
    }
}

static void secure_close(struct secure *end)
{
    close(end->fd);
    tls_engine_free(end->eng);
    end->eng = NULL;
}

static void secure_end(struct secure *end)
{
    tls_lib_free(end->lib);
    tls_policy_unref(end->policy);
    tls_cert_unref(end->cert);
    buf_deinit(&end->cipher);
    buf_deinit(&end->plain);
}

static void tls_to_the_endpoint(void **state)
{
    (void)state;
    enum { BULK = 3000000 };
    struct secure end;
    secure_begin(&end, TLS_VERIFY_CA_ONLY);
    int client = dial(port);
    put(client, "before the handshake");
    secure_accept(&end);
    assert_int_equal(tls_engine_state(end.eng), TLS_OPEN);
    while (end.plain.len < 20) {
        assert_int_equal(secure_take(&end), RC_OK);
    }
    assert_memory_equal(end.plain.data, "before the handshake", 20);
    buf_reset(&end.plain);
    secure_put(&end, "220 ready", 9);
    take(client, "220 ready");
    /* More than sockets hold, both ways at once. */
    char *bytes = mem_new(BULK), *back = mem_new(BULK);
    for (size_t i = 0; i < BULK; i++) {
        bytes[i] = (char)(i * 31 + i / 251);
    }
    size_t sent = 0, got = 0, said = 0;
    while (got < BULK || end.plain.len < BULK) {
        ssize_t n = sent < BULK ? send(client, bytes + sent, BULK - sent, MSG_DONTWAIT) : 0;
        sent += n > 0 ? (size_t)n : 0;
        struct pollfd wait = {.fd = end.fd, .events = POLLIN | POLLOUT};
        (void)poll(&wait, 1, 10);
        if ((wait.revents & POLLIN) != 0) {
            assert_int_equal(secure_take(&end), RC_OK);
        }
        if (said < BULK && (wait.revents & POLLOUT) != 0) {
            secure_put(&end, bytes + said, MIN((size_t)10000, BULK - said));
            said += MIN((size_t)10000, BULK - said);
        }
        n = receive(client, back + got, BULK - got, MSG_DONTWAIT);
        got += n > 0 ? (size_t)n : 0;
    }
    assert_memory_equal(back, bytes, BULK);
    assert_memory_equal(end.plain.data, bytes, BULK);
    mem_free(bytes);
    mem_free(back);
    /* Each direction ends by itself, and says so. */
    assert_int_equal(shutdown(client, SHUT_WR), 0);
    int rc = RC_OK;
    while (rc == RC_OK) {
        rc = secure_take(&end);
    }
    assert_int_equal(rc, RC_CLOSED);
    secure_put(&end, "bye", 3);
    tls_engine_end(end.eng);
    secure_flush(&end);
    take(client, "bye");
    char byte;
    assert_int_equal(receive(client, &byte, 1, 0), 0);
    secure_close(&end);
    close(client);
    await_connections(0);
    secure_end(&end);
}

static void a_cut_of_tls_is_a_reset(void **state)
{
    (void)state;
    struct secure end;
    secure_begin(&end, TLS_VERIFY_CA_ONLY);
    int client = dial(port);
    secure_accept(&end);
    secure_put(&end, "half", 4);
    take(client, "half");
    secure_close(&end); /* without close_notify */
    char byte;
    assert_int_equal(receive(client, &byte, 1, 0), -1);
    assert_int_equal(errno, ECONNRESET);
    close(client);
    secure_end(&end);
}

/* What the endpoint says comes with the end of the handshake, and so does its end. */
static void an_endpoint_that_speaks_first_and_leaves(void **state)
{
    (void)state;
    struct secure end;
    struct err_info err = {0};
    secure_begin(&end, TLS_VERIFY_CA_ONLY);
    const struct tls_accept accept = {.policy = end.policy, .cert = end.cert};
    int client = dial(port);
    end.fd = accepted();
    assert_int_equal(tls_lib_accept(end.lib, &accept, &end.cipher, &end.eng, &err), RC_OK);
    assert_int_equal(SSL_set_max_proto_version(tls_engine_ssl(end.eng), TLS1_2_VERSION), 1);
    while (tls_engine_state(end.eng) == TLS_HANDSHAKE) {
        uint8_t bytes[16384];
        size_t used = 0;
        ssize_t n = receive(end.fd, bytes, sizeof(bytes), 0);
        assert_true(n > 0);
        assert_int_equal(tls_engine_feed(end.eng, bytes, (size_t)n, &used, &end.plain), RC_OK);
        if (tls_engine_state(end.eng) == TLS_OPEN) {
            assert_int_equal(tls_engine_write(end.eng, "busy", 4, &used), RC_OK);
            tls_engine_end(end.eng);
        }
        secure_flush(&end);
    }
    take(client, "busy");
    char byte;
    assert_int_equal(receive(client, &byte, 1, 0), 0);
    secure_close(&end);
    close(client);
    await_connections(0);
    secure_end(&end);
}

static void who_cannot_prove_itself_gets_nothing(void **state)
{
    (void)state;
    struct secure end;
    secure_begin(&end, TLS_VERIFY_FULL); /* its certificate has another name */
    int client = dial(port);
    put(client, "secret");
    secure_accept(&end);
    while (secure_take(&end) == RC_OK) {
    }
    assert_int_equal(end.plain.len, 0);
    take_end(client);
    secure_close(&end);
    close(client);
    await_connections(0);
    secure_end(&end);
}

/* Everything is open when the end comes. */
static void an_end_with_everything_open(void **state)
{
    (void)state;
    start(true);
    int relayed = dial(port);
    put(relayed, "PROXY UNKNOWN\r\nhello");
    int server = accepted();
    take(server, "hello");
    int greeting = dial(port);
    await_connections(2);
    stop();
    take_end(relayed);
    take_end(server);
    take_end(greeting);
    close(relayed);
    close(server);
    close(greeting);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(bytes_and_ends_pass_both_ways, begin, finish),
        cmocka_unit_test_setup_teardown(bulk_waits_for_a_slow_reader, begin, finish),
        cmocka_unit_test_setup_teardown(a_reset_is_a_reset, begin, finish),
        cmocka_unit_test_setup_teardown(a_reset_after_the_answer_ends_both, begin, finish),
        cmocka_unit_test_setup_teardown(an_endpoint_that_refuses_is_passed_over, begin, finish),
        cmocka_unit_test_setup_teardown(a_port_does_not_connect_to_itself, begin, finish),
        cmocka_unit_test_setup_teardown(silence_ends, begin, finish),
        cmocka_unit_test_setup_teardown(access_lists_and_limits, begin, finish),
        cmocka_unit_test_setup_teardown(ports_come_and_go, begin, finish),
        cmocka_unit_test_setup_teardown(headers_are_taken_and_sent, begin_trusting, finish),
        cmocka_unit_test_setup_teardown(tls_to_the_endpoint, begin, finish),
        cmocka_unit_test_setup_teardown(a_cut_of_tls_is_a_reset, begin, finish),
        cmocka_unit_test_setup_teardown(an_endpoint_that_speaks_first_and_leaves, begin, finish),
        cmocka_unit_test_setup_teardown(who_cannot_prove_itself_gets_nothing, begin, finish),
        cmocka_unit_test(an_end_with_everything_open),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
