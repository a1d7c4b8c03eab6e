/* unit: node_proxy */
/*
 * Bytes from an HTTP/2 endpoint, through nghttp2 and a real worker, to HTTP/1.1 clients. The input
 * is a script with three bytes a step: action, target, argument. Some actions also take `argument`
 * further bytes. After all peers have closed, the worker must hold nothing.
 */
#include "node/proxy/client/client.h"
#include "node/proxy/io/listen.h"
#include "node/proxy/worker/proxy_int.h"

#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PEERS = 4, STEPS_MAX = 256, FRAME_MAX = 16384, SETTLE_TURNS_MAX = 1000000 };

struct peers {
    int clients[PEERS];
    int endpoints[PEERS];
    size_t accepted;
};

static const uint32_t sizes[] = {0, 1, 5, 10, 8192, FRAME_MAX, 65535, 1U << 20};
static char filler[FRAME_MAX];
static struct proxy *proxy;
static struct worker *worker;
static struct addr endpoint_addr;
static int listener;

static void start(void)
{
    struct addr any;
    struct err_info err;
    ASSERT(addr_parse("127.0.0.1:0", &any, NULL) == RC_OK);
    const struct proxy_config config = {
        .http = &any,
        .http_count = 1,
        .workers = 1,
        .node_name = "fuzz",
        .access_log = "/dev/null",
        .defaults = {.timeouts = {.connect_ms = 60000,
                                  .client_ms = 60000,
                                  .server_ms = 60000,
                                  .client_header_ms = 60000,
                                  .keepalive_ms = 60000},
                     .header_bytes_max = 4096,
                     .header_count_max = 32,
                     .uri_bytes_max = 1024,
                     .retries_max = 2,
                     .idle_per_endpoint_max = 2},
    };
    ASSERT(proxy_start(&config, &proxy, &err) == RC_OK);
    ASSERT(io_listen(&any, IO_BIND_LOCAL, &listener, &endpoint_addr, &err) == RC_OK);
    worker = proxy->workers[0];
}

/* A new backend, so that the failures of one input do not eject the endpoint for the next. */
static void configure(void)
{
    struct err_info err;
    struct backend *backend = backend_new(proxy, "fuzz/b");
    const struct proxy_backend policy = {.idle_per_endpoint_max = PROXY_POOL_DEFAULT,
                                         .http2 = true};
    const struct proxy_endpoint endpoint = {.addr.ip = endpoint_addr, .weight = 1};
    const struct proxy_target target = {.backend = backend, .weight = 1};
    const struct proxy_rule rule = {
        .route = "fuzz/r", .path = "/", .targets = &target, .target_count = 1};
    ASSERT(backend_set(proxy, backend, &policy, &endpoint, 1, &err) == RC_OK);
    ASSERT(proxy_host_set(proxy, PROXY_TABLE_DEFAULT, "a", &rule, 1, NULL, &err) == RC_OK);
    backend_unref(proxy, backend);
}

static void put(int fd, const void *bytes, size_t len)
{
    (void)send(fd, bytes, len, MSG_NOSIGNAL); /* a closed or full socket is part of the script */
}

static void drain(int fd)
{
    static char sink[65536];
    while (recv(fd, sink, sizeof(sink), 0) > 0) {
    }
}

/* Resets the connection, which leaves no port in TIME_WAIT. */
static void abort_socket(int *fd)
{
    const struct linger now = {.l_onoff = 1};
    if (*fd >= 0) {
        (void)setsockopt(*fd, SOL_SOCKET, SO_LINGER, &now, sizeof(now));
        (void)close(*fd);
        *fd = -1;
    }
}

static void turn(struct peers *peers)
{
    (void)uv_run(&worker->io.loop, UV_RUN_NOWAIT);
    int fd = -1;
    while ((fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
        int *slot = &peers->endpoints[peers->accepted++ % PEERS];
        abort_socket(slot);
        *slot = fd;
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    }
}

static void frame(int fd, uint8_t type, uint8_t flags, uint8_t id, const void *payload, size_t len)
{
    const uint8_t head[] = {0, (uint8_t)(len >> 8), (uint8_t)len, type, flags, 0, 0, 0, id};
    put(fd, head, sizeof(head));
    put(fd, payload, len);
}

static void client_sends(int *fd, uint8_t kind)
{
#define POST "POST / HTTP/1.1\r\nHost: a\r\n"
#define GRPC POST "Content-Type: application/grpc\r\nTransfer-Encoding: chunked\r\n\r\n"
    static const char *const texts[] = {
        "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
        "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n",
        POST "Content-Length: 2\r\n\r\nhi",
        POST "Content-Length: 16384\r\n\r\n",
        POST "Content-Length: 98304\r\n\r\n",
        POST "Transfer-Encoding: chunked\r\n\r\n",
        GRPC,
        GRPC "2\r\nhi\r\n0\r\n\r\n",
        "2\r\nhi\r\n",
        "0\r\nx: y\r\n\r\n",
    };
    if (*fd < 0) {
        int pair[2];
        ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) == 0);
        client_accept(worker, &worker->acceptors[0], pair[1], &endpoint_addr, &endpoint_addr);
        *fd = pair[0];
    }
    const char *text = texts[kind % ARRAY_LEN(texts)];
    put(*fd, text, strlen(text));
}

/* Runs one step and returns the bytes that it used. Bits 0 and 1 of the target select the peer,
 * bits 2 to 4 the stream, and bit 5 is END_STREAM. */
static size_t step(struct peers *peers, const uint8_t *at, size_t left)
{
    static const char actions[] = "....qqbaxSHHDWRGZAFX";
    const char *known = at[0] != 0 ? strchr(actions, at[0]) : NULL;
    char action = *(known != NULL ? known : &actions[at[0] % strlen(actions)]);
    int *client = &peers->clients[at[1] % PEERS];
    int *endpoint = &peers->endpoints[at[1] % PEERS];
    uint8_t id = (uint8_t)(2 * (at[1] >> 2 & 7) + 1);
    uint8_t end = at[1] >> 5 & NGHTTP2_FLAG_END_STREAM;
    uint32_t size = sizes[at[2] % ARRAY_LEN(sizes)];
    const uint8_t increment[] = {0, (uint8_t)(size >> 16), (uint8_t)(size >> 8), (uint8_t)size};
    const uint8_t last_and_error[] = {0, 0, 0, end != 0 ? 0 : id, 0, 0, 0, at[2]};
    size_t raw = MIN((size_t)at[2], left - 3);
    switch (action) {
    case 'q':
        client_sends(client, at[2]);
        break;
    case 'b':
        put(*client, filler, sizeof(filler));
        break;
    case 'a':
        drain(*client);
        break;
    case 'x':
        abort_socket(client);
        break;
    case 'S':
        frame(*endpoint, NGHTTP2_SETTINGS, 0, 0, at + 3, raw);
        return 3 + raw;
    case 'H':
        frame(*endpoint, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS | end, id, at + 3, raw);
        return 3 + raw;
    case 'Z':
        put(*endpoint, at + 3, raw);
        return 3 + raw;
    case 'D':
        frame(*endpoint, NGHTTP2_DATA, end, id, filler, MIN(size, (uint32_t)FRAME_MAX));
        break;
    case 'W':
        frame(*endpoint, NGHTTP2_WINDOW_UPDATE, 0, end != 0 ? 0 : id, increment, 4);
        break;
    case 'R':
        frame(*endpoint, NGHTTP2_RST_STREAM, 0, id, last_and_error + 4, 4);
        break;
    case 'G':
        frame(*endpoint, NGHTTP2_GOAWAY, 0, 0, last_and_error, 8);
        break;
    case 'A':
        drain(*endpoint);
        break;
    case 'F':
        (void)shutdown(*endpoint, SHUT_WR);
        break;
    case 'X':
        abort_socket(endpoint);
        break;
    default:
        turn(peers);
    }
    return 3;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (proxy == NULL) {
        start();
    }
    configure();
    struct peers peers = {.clients = {-1, -1, -1, -1}, .endpoints = {-1, -1, -1, -1}};
    for (size_t at = 0, steps = 0; size - at >= 3 && steps < STEPS_MAX; steps++) {
        at += step(&peers, data + at, size - at);
    }
    size_t turns = 0;
    do {
        ASSERT(turns++ < SETTLE_TURNS_MAX);
        turn(&peers);
        for (size_t i = 0; i < PEERS; i++) {
            abort_socket(&peers.clients[i]);
            abort_socket(&peers.endpoints[i]);
        }
    } while (worker->client_pool.taken_count + worker->upstream_pool.taken_count != 0);
    ASSERT(worker->exchange_pool.taken_count == 0);
    ASSERT(worker->io.chunks.held_bytes == 0 && worker_files(worker) == 0);
    return 0;
}
