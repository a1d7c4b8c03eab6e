/*
 * TLS listeners in this process, one worker; the test is client and endpoint at once. What goes
 * wrong on the wire is tested at length by tests/process/tls/test_tls.py; here is each path once,
 * and what is counted and logged of it.
 */
#include "node/base/mem.h"
#include "node/proxy/api/proxy.h"
#include "node/proxy/log/shake.h"
#include "node/tls/tls_impl.h"
#include "node/tls/tls_lib.h"
#include "tests/support/receive.h"
#include "tests/support/unit.h"

#include <fcntl.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sched.h>
#include <unistd.h>

enum { CAP = 200000 };

static struct proxy *proxy;
static struct backend *backend;
static int origin; /* listens */
static struct addr tls_addr;
static struct tls_cert *cert;
static struct tls_policy *policy, *asking, *modern;
static struct tls_lib *lib; /* the client's */
static char log_path[64];

/* ---- the stage ---- */

static struct addr address(const char *text)
{
    struct addr addr;
    assert_int_equal(addr_parse(text, &addr, NULL), RC_OK);
    return addr;
}

static struct tls_policy *make_policy(const struct tls_policy_spec *spec)
{
    struct err_info err = {0};
    struct tls_policy *made = NULL;
    assert_int_equal(tls_policy_new(spec, &made, &err), RC_OK);
    return made;
}

static void set_host(const char *host, struct tls_policy *own, const struct proxy_client_cert *asks)
{
    struct err_info err = {0};
    const struct proxy_target target = {.backend = backend, .weight = 1};
    const struct proxy_rule rule = {
        .route = "ns/r",
        .path = "",
        .targets = &target,
        .target_count = 1,
        .tls = {.termination = PROXY_EDGE,
                .insecure = PROXY_INSECURE_REDIRECT,
                .redirect_status = 308,
                .client_cert = asks},
    };
    const struct proxy_host_tls tls = {.policy = own};
    assert_int_equal(proxy_host_set(proxy, PROXY_TABLE_DEFAULT, host, &rule, 1, &tls, &err), RC_OK);
}

static const struct proxy_config *config(const struct addr *any)
{
    static struct proxy_config made;
    made = (struct proxy_config){
        .http = any,
        .http_count = 1,
        .https = any,
        .https_count = 1,
        .workers = 1,
        .node_name = "n1",
        .access_log = log_path,
        .defaults =
            {
                .timeouts = {5000, 30000, 30000, 3600000, 10000, 300000, 0, 5000, 1000, 1000},
                .header_bytes_max = 32768,
                .header_count_max = 128,
                .uri_bytes_max = 8192,
                .idle_per_endpoint_max = 64,
                .access_empty_requests = true,
            },
    };
    return &made;
}

static int begin(void **state)
{
    (void)state;
    struct addr any = address("127.0.0.1:0"), origin_addr;
    struct err_info err = {0};
    const char *name = "a.test";
    char *chain = NULL, *key = NULL;
    (void)snprintf(log_path, sizeof(log_path), "/tmp/test_hello.XXXXXX");
    close(mkstemp(log_path));
    assert_int_equal(proxy_start(config(&any), &proxy, &err), RC_OK);
    proxy_listen_addr(proxy, 1, &tls_addr);
    assert_int_equal(tls_cert_generate(&name, 1, &chain, &key, &err), RC_OK);
    const struct tls_cert_source source = {.chain = chain, .key = key};
    assert_int_equal(tls_cert_read(&source, 1, &cert, &err), RC_OK);
    policy = make_policy(&(struct tls_policy_spec){0});
    modern = make_policy(&(struct tls_policy_spec){.profile = TLS_PROFILE_MODERN});
    asking = make_policy(
        &(struct tls_policy_spec){.client_auth = TLS_CLIENT_AUTH_OPTIONAL, .client_ca = chain});
    mem_free(chain);
    mem_free(key);
    const struct proxy_tls tls = {
        .cert = cert, .policy = policy, .inspect_ms = 5000, .handshakes_max = 64};
    proxy_set_tls(proxy, &tls);
    const struct ticket_key seal = {.state = TICKET_ACTIVE};
    struct ticket_ring *ring = ticket_ring_new(&seal, 1, 3600);
    proxy_set_tickets(proxy, ring);
    ticket_ring_unref(ring);
    assert_int_equal(proxy_serve(proxy, &err), RC_OK);
    backend = backend_new(proxy, "ns/b");
    origin = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    socklen_t len = sizeof(origin_addr);
    assert_int_equal(bind(origin, &any.sa, addr_len(&any)), 0);
    assert_int_equal(listen(origin, 16), 0);
    assert_int_equal(getsockname(origin, &origin_addr.sa, &len), 0);
    const struct proxy_endpoint endpoint = {.addr.ip = origin_addr, .weight = 1};
    const struct proxy_backend how = {.idle_per_endpoint_max = PROXY_POOL_DEFAULT};
    assert_int_equal(backend_set(proxy, backend, &how, &endpoint, 1, &err), RC_OK);
    set_host("a.test", NULL, NULL);
    set_host("modern.test", modern, NULL);
    set_host("asking.test", asking, &(struct proxy_client_cert){.tell = true});
    const struct tls_lib_config own = {.keylog_fd = -1};
    assert_int_equal(tls_lib_new(&own, &lib, &err), RC_OK);
    return 0;
}

static int finish(void **state)
{
    (void)state;
    backend_unref(proxy, backend);
    proxy_free(proxy);
    close(origin);
    tls_lib_free(lib);
    tls_cert_unref(cert);
    tls_policy_unref(policy);
    tls_policy_unref(asking);
    tls_policy_unref(modern);
    return unlink(log_path);
}

/* ---- a client ---- */

struct talk {
    int fd;
    struct tls_engine *eng;
    struct buf cipher, plain;
};

static int dial(void)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(fd, &tls_addr.sa, addr_len(&tls_addr)), 0);
    struct timeval limit = {.tv_sec = 20};
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)), 0);
    return fd;
}

static void flush(struct talk *talk)
{
    if (talk->cipher.len != 0) {
        assert_int_equal(send(talk->fd, talk->cipher.data, talk->cipher.len, MSG_NOSIGNAL),
                         talk->cipher.len);
        buf_reset(&talk->cipher);
    }
}

/* What comes next; false: the end. */
static bool take(struct talk *talk)
{
    uint8_t bytes[65536];
    size_t used = 0;
    ssize_t n = receive(talk->fd, bytes, sizeof(bytes), 0);
    if (n <= 0) {
        return false;
    }
    int rc = tls_engine_feed(talk->eng, bytes, (size_t)n, &used, &talk->plain);
    flush(talk);
    return rc == RC_OK;
}

/* version: the highest one, 0: any. own: what it shows when it is asked. */
static void open_talk(struct talk *talk, const char *name, struct tls_resume *resume, int version,
                      struct tls_cert *own)
{
    struct err_info err = {0};
    struct tls_target *target = NULL;
    const struct tls_target_spec spec = {
        .verify = TLS_VERIFY_NONE, .server_name = name, .client_cert = own};
    *talk = (struct talk){.fd = dial()};
    buf_init(&talk->cipher, CAP);
    buf_init(&talk->plain, CAP);
    assert_int_equal(tls_target_new(&spec, &target, &err), RC_OK);
    assert_int_equal(tls_lib_connect(lib, target, resume, &talk->cipher, &talk->eng, &err), RC_OK);
    tls_target_unref(target);
    if (version != 0) {
        assert_int_equal(SSL_set_max_proto_version(tls_engine_ssl(talk->eng), version), 1);
    }
    assert_int_equal(tls_engine_start(talk->eng), RC_OK);
    flush(talk);
}

static bool shake(struct talk *talk)
{
    while (tls_engine_state(talk->eng) == TLS_HANDSHAKE && take(talk)) {
    }
    return tls_engine_state(talk->eng) == TLS_OPEN;
}

static void put(struct talk *talk, const char *text)
{
    size_t used = 0;
    assert_int_equal(tls_engine_write(talk->eng, text, strlen(text), &used), RC_OK);
    flush(talk);
}

static void await_text(struct talk *talk, const char *text)
{
    while (talk->plain.len == 0 || strstr(talk->plain.data, text) == NULL) {
        assert_true(take(talk));
    }
    buf_reset(&talk->plain);
}

static void end_talk(struct talk *talk)
{
    close(talk->fd);
    tls_engine_free(talk->eng);
    buf_deinit(&talk->cipher);
    buf_deinit(&talk->plain);
}

/* ---- the endpoint, and what is counted ---- */

static int accepted(void)
{
    struct pollfd wait = {.fd = origin, .events = POLLIN};
    assert_int_equal(poll(&wait, 1, 20000), 1);
    return accept(origin, NULL, NULL);
}

/* The head of a request; the answer follows. */
static void serve(int fd, char *head, size_t size)
{
    static const char answer[] = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
    size_t len = 0;
    do {
        ssize_t n = receive(fd, head + len, size - 1 - len, 0);
        assert_true(n > 0);
        len += (size_t)n;
        head[len] = '\0';
    } while (strstr(head, "\r\n\r\n") == NULL);
    assert_int_equal(send(fd, answer, sizeof(answer) - 1, MSG_NOSIGNAL), sizeof(answer) - 1);
}

/* Of the listener. labels: the rest of them, with a comma in front. */
static uint64_t series(const char *metric, const char *labels)
{
    struct buf out;
    char key[256], text[ADDR_TEXT_MAX];
    buf_init(&out, 1 << 22);
    proxy_metrics(proxy, &out);
    (void)snprintf(key, sizeof(key), "skein_listener_%s{listener=\"%s\"%s} ", metric,
                   addr_format(&tls_addr, text), labels);
    const char *at = strstr(out.data, key);
    assert_non_null(at);
    uint64_t value = strtoull(at + strlen(key), NULL, 10);
    buf_deinit(&out);
    return value;
}

static uint64_t failures(enum shake_failure failure)
{
    char labels[128];
    (void)snprintf(labels, sizeof(labels), ",reason=\"%s\"", shake_label(failure));
    return series("tls_failures_total", labels);
}

static void await_failure(enum shake_failure failure, uint64_t count)
{
    while (failures(failure) != count) {
        (void)sched_yield();
    }
}

/* The log has a line with all of these. */
static void await_line(const char *first, const char *second, const char *third)
{
    for (;;) {
        FILE *file = fopen(log_path, "re");
        char line[16384];
        bool found = false;
        assert_non_null(file);
        while (!found && fgets(line, sizeof(line), file) != NULL) {
            found = strstr(line, first) != NULL && strstr(line, second) != NULL &&
                    strstr(line, third) != NULL;
        }
        (void)fclose(file);
        if (found) {
            return;
        }
        (void)sched_yield();
    }
}

#define GET(host) "GET / HTTP/1.1\r\nHost: " host "\r\n\r\n"

/* ---- tests ---- */

static void test_what_a_connection_came_to(void **state)
{
    (void)state;
    static const struct {
        int version;
        const char *text;
    } rows[] = {{TLS1_2_VERSION, "TLSv1.2"}, {TLS1_3_VERSION, "TLSv1.3"}};
    int server = -1;
    char head[4096], name[256];
    for (size_t i = 0; i < 2 * ARRAY_LEN(rows); i++) {
        static struct tls_resume resume;
        bool again = i % 2 == 1;
        struct talk talk;
        open_talk(&talk, "a.test", &resume, rows[i / 2].version, NULL);
        assert_true(shake(&talk));
        put(&talk, GET("a.test"));
        server = server < 0 ? accepted() : server;
        serve(server, head, sizeof(head));
        await_text(&talk, "\r\n\r\nok");
        (void)snprintf(name, sizeof(name), ",version=\"%s\",result=\"%s\"", rows[i / 2].text,
                       again ? "resumed" : "full");
        assert_int_equal(series("tls_handshakes_total", name), 1);
        (void)snprintf(name, sizeof(name), "\"version\":\"%s\",\"cipher\":\"", rows[i / 2].text);
        await_line("\"kind\":\"http\"", name,
                   again ? "\"alpn\":\"http/1.1\",\"resumed\":true,\"handshakeUs\":"
                         : "\"alpn\":\"http/1.1\",\"resumed\":false,\"handshakeUs\":");
        await_line("\"tls\":{\"serverName\":\"a.test\"", "\"status\":200", name);
        end_talk(&talk);
        if (again) {
            tls_resume_clear(&resume);
        }
    }
    assert_int_equal(series("tls_handshakes", ""), 0);
    assert_int_equal(series("tls_handshake_seconds_count", ""), 4);
    close(server);
}

static void test_certificates_of_clients(void **state)
{
    (void)state;
    struct talk talk;
    char head[16384];
    open_talk(&talk, "asking.test", NULL, 0, cert);
    assert_true(shake(&talk));
    put(&talk, GET("asking.test"));
    int server = accepted();
    serve(server, head, sizeof(head));
    assert_non_null(strstr(head, "X-SSL-Client-Verify: 0\r\n"));
    await_text(&talk, "\r\n\r\nok");
    await_line("\"serverName\":\"asking.test\"", "\"clientSubject\":\"CN=", "\"status\":200");
    /* A host with another policy is not served on this connection. */
    put(&talk, GET("a.test"));
    await_text(&talk, "HTTP/1.1 421 ");
    end_talk(&talk);
    close(server);
}

static void test_failed_handshakes(void **state)
{
    (void)state;
    struct talk talk;
    open_talk(&talk, "modern.test", NULL, TLS1_2_VERSION, NULL);
    assert_false(shake(&talk));
    end_talk(&talk);
    await_failure(SHAKE_VERSION, 1);
    await_line("\"kind\":\"tls\"", "\"end\":\"proxy.handshake\",\"reason\":\"no_shared_version\"",
               "\"serverName\":\"modern.test\"");
    /* It leaves in the middle; says so; says why; says nothing that is TLS. */
    open_talk(&talk, "a.test", NULL, 0, NULL);
    uint8_t byte;
    assert_int_equal(receive(talk.fd, &byte, 1, 0), 1);
    assert_int_equal(series("tls_handshakes", ""), 1);
    end_talk(&talk);
    await_failure(SHAKE_CLOSED, 1);
    static const struct {
        char record[8];
        enum shake_failure failure;
        uint64_t count;
    } rows[] = {{"\x15\x03\x03\x00\x02\x01\x00", SHAKE_CLOSED, 2},
                {"\x15\x03\x03\x00\x02\x02\x30", SHAKE_ALERT, 1},
                {"\x17\x03\x03\x00\x02\x02\x30", SHAKE_PROTOCOL, 1}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        open_talk(&talk, "a.test", NULL, 0, NULL);
        assert_int_equal(receive(talk.fd, &byte, 1, 0), 1);
        assert_int_equal(send(talk.fd, rows[i].record, 7, MSG_NOSIGNAL), 7);
        await_failure(rows[i].failure, rows[i].count);
        end_talk(&talk);
    }
    await_line("\"kind\":\"tls\"", "\"reason\":\"client_alert\"", "\"cause\":\"the peer");
    assert_int_equal(series("tls_handshakes", ""), 0);
}

static void test_what_is_no_hello(void **state)
{
    (void)state;
    static const struct {
        const char *bytes;
        enum shake_failure failure;
    } rows[] = {{"GET / HTTP/1.1\r\n\r\n", SHAKE_PLAIN}, {"\x80nonsense", SHAKE_HELLO}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        int fd = dial();
        assert_int_equal(send(fd, rows[i].bytes, strlen(rows[i].bytes), MSG_NOSIGNAL),
                         strlen(rows[i].bytes));
        await_failure(rows[i].failure, 1);
        await_line("\"kind\":\"tls\"", shake_label(rows[i].failure), "\"client\":\"127.0.0.1:");
        close(fd);
    }
    close(dial()); /* a look at the port is no failed handshake */
    await_line("\"kind\":\"empty\"", "\"listener\":\"127.0.0.1:", "\"client\":\"127.0.0.1:");
    int fd = dial();
    assert_int_equal(send(fd, "\x16\x03", 2, MSG_NOSIGNAL), 2);
    close(fd);
    await_failure(SHAKE_CLOSED, 1);
}

static void test_plain_requests_are_sent_on(void **state)
{
    (void)state;
    struct addr plain;
    char answer[4096], place[256];
    proxy_listen_addr(proxy, 0, &plain);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(fd, &plain.sa, addr_len(&plain)), 0);
    static const char ask[] = "GET /x?y HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    assert_int_equal(send(fd, ask, sizeof(ask) - 1, MSG_NOSIGNAL), sizeof(ask) - 1);
    size_t len = 0;
    ssize_t n;
    while ((n = receive(fd, answer + len, sizeof(answer) - 1 - len, 0)) > 0) {
        len += (size_t)n;
    }
    answer[len] = '\0';
    (void)snprintf(place, sizeof(place), "Location: https://a.test:%u/x?y\r\n",
                   addr_port(&tls_addr));
    assert_non_null(strstr(answer, "HTTP/1.1 308 "));
    assert_non_null(strstr(answer, place));
    await_line("\"kind\":\"http\"", "\"status\":308", "\"reason\":\"redirect\"");
    close(fd);
}

/* The endpoint takes its time: the client has its ticket before. */
static void test_a_ticket_before_a_slow_response(void **state)
{
    (void)state;
    struct tls_resume resume = {0};
    struct talk talk;
    char head[4096];
    open_talk(&talk, "a.test", &resume, 0, NULL);
    assert_true(shake(&talk));
    put(&talk, GET("a.test"));
    int server = accepted();
    assert_null(resume.session);
    while (resume.session == NULL) {
        assert_true(take(&talk));
    }
    assert_int_equal(talk.plain.len, 0); /* nothing of a response */
    serve(server, head, sizeof(head));
    await_text(&talk, "\r\n\r\nok");
    end_talk(&talk);
    close(server);
    tls_resume_clear(&resume);
}

/* More than the kernel takes at once, both ways of writing; then the end is told. */
static void test_large_responses_and_their_end(void **state)
{
    (void)state;
    enum { BODY = 3000000 };
    struct talk talk;
    char *body = mem_new(BODY), ask[4096];
    memset(body, 'x', BODY);
    open_talk(&talk, "a.test", NULL, 0, NULL);
    assert_true(shake(&talk));
    put(&talk, "GET / HTTP/1.0\r\nHost: a.test\r\n\r\n");
    int server = accepted();
    assert_true(receive(server, ask, sizeof(ask), 0) > 0);
    static const char head[] = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n";
    assert_int_equal(send(server, head, sizeof(head) - 1, MSG_NOSIGNAL), sizeof(head) - 1);
    size_t sent = 0, got = 0;
    while (tls_engine_state(talk.eng) == TLS_OPEN) {
        if (sent < BODY) {
            ssize_t n = send(server, body + sent, BODY - sent, MSG_DONTWAIT | MSG_NOSIGNAL);
            sent += n > 0 ? (size_t)n : 0;
            if (sent == BODY) {
                close(server);
            }
        }
        (void)take(&talk);
        for (size_t i = 0; i < talk.plain.len; i++) {
            got += talk.plain.data[i] == 'x';
        }
        buf_reset(&talk.plain);
    }
    assert_int_equal(tls_engine_state(talk.eng), TLS_ENDED); /* close_notify came */
    assert_true(got >= BODY);
    end_talk(&talk);
    mem_free(body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_what_a_connection_came_to, begin, finish),
        cmocka_unit_test_setup_teardown(test_certificates_of_clients, begin, finish),
        cmocka_unit_test_setup_teardown(test_failed_handshakes, begin, finish),
        cmocka_unit_test_setup_teardown(test_what_is_no_hello, begin, finish),
        cmocka_unit_test_setup_teardown(test_plain_requests_are_sent_on, begin, finish),
        cmocka_unit_test_setup_teardown(test_a_ticket_before_a_slow_response, begin, finish),
        cmocka_unit_test_setup_teardown(test_large_responses_and_their_end, begin, finish),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
