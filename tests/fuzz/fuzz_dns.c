/* unit: node_net */
/*
 * A name server's bytes, through sockets and the distribution's c-ares, into a query of the
 * resolver. The server runs on a loopback port of the same loop.
 *
 * The first byte has the options below. The rest is a DNS message without its ID and its question,
 * which the server takes from the request, or else c-ares would drop nearly every input.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/net/dns/resolver_int.h"
#include "node/net/loop.h"

#include <signal.h>
#include <string.h>
#include <unistd.h>

enum {
    OPTION_TYPE = 3, /* A, AAAA, both, SRV */
    OPTION_RAW = 4,  /* the question is not inserted */
    OPTION_TCP = 8,  /* UDP responds with truncation, and TCP with the input */
    OPTION_SEARCH = 16,
    OPTION_TWO_SERVERS = 32,
    OPTION_UNFRAMED = 64, /* TCP sends the input as it is, without a length */
};
enum { HEADER_BYTES = 12, UDP_BYTES = 512, INPUT_MAX = 16384, FLAG_TC = 2 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct name_server {
    uv_loop_t loop;
    int udp, tcp;
    uv_poll_t udp_poll, tcp_poll;
    char address[ADDR_TEXT_MAX];
    unsigned options;
    const uint8_t *input;
    size_t input_len;
    bool is_done;
};

struct name_server_connection {
    uv_poll_t poll;
    int fd;
};

static struct name_server server;

/* The length of a request's header and question. */
static size_t question_end(const uint8_t *request, size_t len)
{
    size_t at = HEADER_BYTES;
    while (at < len && request[at] != 0) {
        at += 1U + request[at];
    }
    return MIN(at + 5, len);
}

static size_t build_response(const uint8_t *request, size_t len, uint8_t *out)
{
    size_t head = MIN(server.input_len, (size_t)HEADER_BYTES - 2);
    size_t end = (server.options & OPTION_RAW) != 0 ? 2 + head : question_end(request, len);
    memcpy(out, request, end);
    memcpy(out + 2, server.input, head);
    if ((server.options & OPTION_RAW) == 0) {
        memcpy(out + 4, request + 4, 2); /* the number of questions */
    }
    memcpy(out + end, server.input + head, server.input_len - head);
    return end + server.input_len - head;
}

static void on_datagram(uv_poll_t *poll, int status, int events)
{
    (void)poll, (void)status, (void)events;
    static uint8_t response[UDP_BYTES + INPUT_MAX];
    uint8_t request[UDP_BYTES];
    struct addr from;
    socklen_t from_len = sizeof(from);
    ssize_t got = recvfrom(server.udp, request, sizeof(request), 0, &from.sa, &from_len);
    if (got < HEADER_BYTES) {
        return;
    }
    size_t len = build_response(request, (size_t)got, response);
    bool uses_tcp = (server.options & OPTION_TCP) != 0;
    if (!uses_tcp) {
        (void)sendto(server.udp, response, len, 0, &from.sa, from_len);
    }
    /* c-ares ignores some inputs. A second, valid response saves the wait for its timeout. */
    request[2] = uses_tcp ? 0x81 | FLAG_TC : 0x81;
    request[3] = uses_tcp ? 0x80 : 0x80 | ns_r_servfail;
    (void)sendto(server.udp, request, (size_t)got, 0, &from.sa, from_len);
}

static void on_connection_closed(uv_handle_t *handle)
{
    struct name_server_connection *connection = handle->data;
    (void)close(connection->fd);
    mem_free(connection);
}

/* Responds to the requests of one read, and closes. */
static void on_stream(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events;
    static uint8_t response[2 + UDP_BYTES + INPUT_MAX];
    const struct name_server_connection *connection = poll->data;
    uint8_t requests[2 * UDP_BYTES];
    ssize_t got = read(connection->fd, requests, sizeof(requests));
    for (size_t at = 0; got > 0 && at + 2 + HEADER_BYTES <= (size_t)got;) {
        size_t len = MIN((size_t)(requests[at] << 8 | requests[at + 1]), (size_t)got - at - 2);
        size_t out = build_response(requests + at + 2, len, response + 2);
        response[0] = (uint8_t)(out >> 8);
        response[1] = (uint8_t)out;
        bool is_framed = (server.options & OPTION_UNFRAMED) == 0;
        (void)send(connection->fd, is_framed ? response : server.input,
                   is_framed ? 2 + out : server.input_len, MSG_NOSIGNAL);
        at += 2 + len;
    }
    uv_close((uv_handle_t *)poll, on_connection_closed);
}

static void on_connect(uv_poll_t *poll, int status, int events)
{
    (void)poll, (void)status, (void)events;
    int fd = accept4(server.tcp, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        struct name_server_connection *connection = mem_new(sizeof(*connection));
        connection->fd = fd;
        ASSERT(uv_poll_init_socket(&server.loop, &connection->poll, fd) == 0);
        connection->poll.data = connection;
        (void)uv_poll_start(&connection->poll, UV_READABLE, on_stream);
    }
}

static bool bind_both(void)
{
    struct addr addr;
    socklen_t len = sizeof(addr);
    ASSERT(addr_parse("127.0.0.1:0", &addr, NULL) == RC_OK);
    server.tcp = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    server.udp = socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    ASSERT(bind(server.tcp, &addr.sa, addr_len(&addr)) == 0 && listen(server.tcp, 64) == 0 &&
           getsockname(server.tcp, &addr.sa, &len) == 0);
    (void)addr_format(&addr, server.address);
    return bind(server.udp, &addr.sa, addr_len(&addr)) == 0;
}

static void start_server(void)
{
    (void)signal(SIGPIPE, SIG_IGN); /* as the node does */
    while (!bind_both()) {
        (void)close(server.tcp);
        (void)close(server.udp);
    }
    loop_init(&server.loop);
    ASSERT(uv_poll_init_socket(&server.loop, &server.udp_poll, server.udp) == 0 &&
           uv_poll_init_socket(&server.loop, &server.tcp_poll, server.tcp) == 0);
    (void)uv_poll_start(&server.udp_poll, UV_READABLE, on_datagram);
    (void)uv_poll_start(&server.tcp_poll, UV_READABLE, on_connect);
}

static void on_answer(void *arg, struct dns_answer *answer)
{
    const struct dns_question *question = arg;
    const struct dns_records *records = &answer->records;
    ASSERT(!server.is_done);
    server.is_done = true;
    if (answer->error != NULL) {
        ASSERT(answer->error[0] != '\0' && records->count == 0);
        return;
    }
    ASSERT(answer->origin != NULL && (question->is_srv || records->count > 0));
    for (size_t i = 0; i < records->count; i++) {
        if (question->is_srv) {
            const char *target = records->services[i].target;
            size_t len = strspn(target, "abcdefghijklmnopqrstuvwxyz0123456789-_.");
            ASSERT(len > 1 && target[len] == '\0' && target[len - 1] == '.');
        } else {
            int family = records->addrs[i].sa.sa_family;
            ASSERT(family == AF_INET || family == AF_INET6);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const int families[] = {AF_INET, AF_INET6, AF_UNSPEC, AF_UNSPEC};
    if (size == 0 || size > INPUT_MAX) {
        return 0;
    }
    if (server.address[0] == '\0') {
        start_server();
    }
    server.options = data[0];
    server.input = data + 1;
    server.input_len = size - 1;
    server.is_done = false;
    char domain[] = "test";
    const struct dns_search search = {
        .domains = {domain}, .count = (server.options & OPTION_SEARCH) != 0, .ndots = 1};
    char twice[2 * ADDR_TEXT_MAX];
    (void)snprintf(twice, sizeof(twice), "%s,%s", server.address, server.address);
    struct dns_client client = {
        .loop = &server.loop,
        .servers = (server.options & OPTION_TWO_SERVERS) != 0 ? twice : server.address};
    struct dns_question question = {
        .name = "web",
        .search = &search,
        .is_srv = (server.options & OPTION_TYPE) == OPTION_TYPE,
        .family = families[server.options & OPTION_TYPE],
        .done = on_answer,
        .arg = &question,
    };
    (void)dns_query_start(&client, &question);
    while (!server.is_done) {
        (void)uv_run(&server.loop, UV_RUN_ONCE);
    }
    (void)uv_run(&server.loop, UV_RUN_NOWAIT); /* frees the query */
    server.input_len = 0;
    server.input = (const uint8_t *)"";
    return 0;
}
