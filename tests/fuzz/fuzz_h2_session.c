/* unit: node_proxy */
/*
 * Whole HTTP/2 sessions through a real worker, with an endpoint behind it. The input is a script
 * for both peers, three bytes a step: action, stream or endpoint connection, argument. The worker
 * runs on this thread and only when the script says so, so the input decides which events share a
 * turn. After both peers have closed, the worker must hold nothing.
 */
#include "node/proxy/client/client.h"
#include "node/proxy/io/listen.h"
#include "node/proxy/worker/proxy_int.h"

#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SLOTS = 8, STEPS_MAX = 256, FRAME_MAX = 16384, SETTLE_TURNS_MAX = 1000000 };

struct session {
    int client;
    int endpoints[SLOTS];
    size_t accepted;
    uint32_t next_stream;
};

static const uint32_t sizes[] = {0, 1, 9, 10, 8192, FRAME_MAX, 30000, 65536};
static char filler[65536];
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
                     .body_bytes_max = 50000,
                     .retries_max = 2,
                     .idle_per_endpoint_max = 2},
    };
    ASSERT(proxy_start(&config, &proxy, &err) == RC_OK);
    ASSERT(io_listen(&any, IO_BIND_LOCAL, &listener, &endpoint_addr, &err) == RC_OK);
    worker = proxy->workers[0];
    worker->files_max = 8; /* so that a session can run out of descriptors */
}

/* A new backend, so that the failures of one input do not eject the endpoint for the next. */
static void configure(void)
{
    struct err_info err;
    struct backend *backend = backend_new(proxy, "fuzz/b");
    const struct proxy_backend policy = {.idle_per_endpoint_max = PROXY_POOL_DEFAULT};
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

static void put_text(int fd, const char *text)
{
    put(fd, text, strlen(text));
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

static void turn(struct session *session)
{
    (void)uv_run(&worker->io.loop, UV_RUN_NOWAIT);
    int fd = -1;
    while ((fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
        int *slot = &session->endpoints[session->accepted++ % SLOTS];
        abort_socket(slot);
        *slot = fd;
    }
}

static void frame(const struct session *session, uint8_t type, uint8_t flags, uint32_t id,
                  const void *payload, size_t len)
{
    const uint8_t head[] = {0, (uint8_t)(len >> 8), (uint8_t)len, type, flags, 0,
                            0, (uint8_t)(id >> 8),  (uint8_t)id};
    put(session->client, head, sizeof(head));
    put(session->client, payload, len);
}

static void request(struct session *session, uint8_t kind, uint8_t end)
{
    /* HPACK: scheme, path and authority, then the method and further fields. */
    static const char *const blocks[] = {
        "\206\204\001\001a\202",                  /* GET */
        "\206\204\001\001a\203",                  /* POST */
        "\206\204\001\001a\203\017\015\00210",    /* POST with content-length */
        "\206\204\001\001a\203\017\015\00599999", /* POST above the body limit */
        "\206\204\001\001a\002\004HEAD",
        "\206\204\001\001a\002\003PUT",
        "\206\204\001\001b\203",  /* no route */
        "\206\204\001\002..\202", /* invalid host */
    };
    const char *block = blocks[kind % ARRAY_LEN(blocks)];
    frame(session, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS | end, session->next_stream, block,
          strlen(block));
    session->next_stream += 2;
}

static void endpoint_step(int *fd, char action, uint8_t arg)
{
    static const char *const texts[] = {
        "HTTP/1.1 403 Forbidden\r\nTransfer-Encoding: chunked\r\n\r\n",
        "HTTP/1.1 200 OK\r\n\r\n",
        "HTTP/1.1 204 No Content\r\n\r\n",
        "HTTP/1.1 103 Early Hints\r\n\r\n",
        "HTTP/1.1 101 Switching Protocols\r\n\r\n",
        "0\r\n\r\n",
        "0\r\nx: y\r\n\r\n",
        "HTTP/1.1 2",
    };
    uint32_t size = sizes[arg % ARRAY_LEN(sizes)];
    char text[64];
    switch (action) {
    case 'l':
        (void)snprintf(text, sizeof(text), "HTTP/1.1 200 OK\r\nContent-Length: %u\r\n\r\n", size);
        put_text(*fd, text);
        break;
    case 'm':
        put_text(*fd, texts[arg % ARRAY_LEN(texts)]);
        break;
    case 'b':
        put(*fd, filler, size);
        break;
    case 'c':
        (void)snprintf(text, sizeof(text), "%x\r\n", size);
        put_text(*fd, text);
        put(*fd, filler, size);
        put_text(*fd, "\r\n");
        break;
    case 'f':
        (void)shutdown(*fd, SHUT_WR);
        break;
    case 'x':
        abort_socket(fd);
        break;
    default:
        drain(*fd);
    }
}

/* Runs one step and returns the bytes that it used. */
static size_t step(struct session *session, const uint8_t *at, size_t left)
{
    static const char actions[] = "....HHDETRWSGAZlmbcfxa";
    const char *known = at[0] != 0 ? strchr(actions, at[0]) : NULL;
    char action = *(known != NULL ? known : &actions[at[0] % strlen(actions)]);
    uint32_t id = 2U * (at[1] % SLOTS) + 1;
    uint32_t size = sizes[at[2] % ARRAY_LEN(sizes)];
    const uint8_t setting[] = {0,
                               NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                               0,
                               (uint8_t)(size >> 16),
                               (uint8_t)(size >> 8),
                               (uint8_t)size};
    const uint8_t *number = setting + 2;
    size_t raw = MIN((size_t)at[2], left - 3);
    switch (action) {
    case '.':
        turn(session);
        break;
    case 'H':
        request(session, at[2], at[1] & NGHTTP2_FLAG_END_STREAM);
        break;
    case 'D':
    case 'E':
        frame(session, NGHTTP2_DATA, action == 'E', id, filler, MIN(size, (uint32_t)FRAME_MAX));
        break;
    case 'T':
        frame(session, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS | NGHTTP2_FLAG_END_STREAM, id,
              "\000\001x\001y", 5);
        break;
    case 'R':
        frame(session, NGHTTP2_RST_STREAM, 0, id, number, 4);
        break;
    case 'W':
        frame(session, NGHTTP2_WINDOW_UPDATE, 0, (at[1] & SLOTS) != 0 ? 0 : id, number, 4);
        break;
    case 'S':
        frame(session, NGHTTP2_SETTINGS, 0, 0, setting, sizeof(setting));
        break;
    case 'G':
        client_drain_all(worker);
        frame(session, NGHTTP2_PING, at[2] & NGHTTP2_FLAG_ACK, 0, filler, 8);
        break;
    case 'A':
        drain(session->client);
        break;
    case 'Z':
        put(session->client, at + 3, raw);
        return 3 + raw;
    default:
        endpoint_step(&session->endpoints[at[1] % SLOTS], action, at[2]);
    }
    return 3;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (proxy == NULL) {
        start();
    }
    configure();
    int pair[2];
    ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) == 0);
    struct session session = {.client = pair[0], .next_stream = 1};
    memset(session.endpoints, -1, sizeof(session.endpoints));
    put_text(session.client, NGHTTP2_CLIENT_MAGIC);
    frame(&session, NGHTTP2_SETTINGS, 0, 0, filler, 0);
    client_accept(worker, &worker->acceptors[0], pair[1], &endpoint_addr, &endpoint_addr);
    turn(&session);
    for (size_t at = 0, steps = 0; size - at >= 3 && steps < STEPS_MAX; steps++) {
        at += step(&session, data + at, size - at);
    }
    abort_socket(&session.client);
    size_t turns = 0;
    do {
        ASSERT(turns++ < SETTLE_TURNS_MAX);
        turn(&session);
        for (size_t i = 0; i < SLOTS; i++) {
            abort_socket(&session.endpoints[i]);
        }
    } while (worker->client_pool.taken_count + worker->upstream_pool.taken_count != 0);
    ASSERT(worker->stream_pool.taken_count == 0 && worker->exchange_pool.taken_count == 0);
    ASSERT(worker->io.chunks.held_bytes == 0 && worker_files(worker) == 0);
    return 0;
}
