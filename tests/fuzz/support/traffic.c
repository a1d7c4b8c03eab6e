/*
 * Non-blocking peers of the node. The node has one worker, so its reply to an HTTP/2 PING on a
 * separate connection shows that it has seen everything that was sent before.
 */
#include "tests/fuzz/support/traffic.h"

#include "node/base/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

enum {
    ENDPOINTS_MAX = 16,
    PENDING_BYTES_MAX = 1 << 20,
    QUIET_PINGS = 3, /* the worker defers some work to its next turn */
    REPEATS = 256,
    STEPS_MAX = 32,
    MARKER_LEN = 3,
    TLS_HANDSHAKE_RECORD = 22,
    WAIT_MS = 1,
};

struct peer {
    bool is_open, has_read, closes; /* closes: half-close when `pending` is empty */
    int fd;
    SSL *tls;
    struct buf pending;
};

static struct traffic_options options;
static struct peer client, endpoints[ENDPOINTS_MAX];
static char status_line[sizeof("HTTP/1.1 200")];
static int listener, ping_fd = -1;

static void peer_close(struct peer *peer)
{
    if (peer->is_open) {
        const struct linger reset = {.l_onoff = 1}; /* leaves no port in TIME_WAIT */
        (void)setsockopt(peer->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
        SSL_free(peer->tls);
        (void)close(peer->fd);
        buf_deinit(&peer->pending);
        *peer = (struct peer){0};
    }
}

static void peer_open(struct peer *peer, int fd)
{
    peer_close(peer);
    *peer = (struct peer){.is_open = fd >= 0, .fd = fd};
    buf_init(&peer->pending, PENDING_BYTES_MAX);
    (void)fcntl(fd, F_SETFL, O_NONBLOCK);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
}

static void peer_start_tls(struct peer *peer, SSL_CTX *ctx)
{
    peer->tls = SSL_new(ctx);
    ASSERT(peer->tls != NULL && SSL_set_fd(peer->tls, peer->fd) == 1);
    (void)SSL_set_mode(peer->tls, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    if (peer == &client) {
        (void)SSL_set_tlsext_host_name(peer->tls, unconst(options.server_name));
        SSL_set_connect_state(peer->tls);
    } else {
        SSL_set_accept_state(peer->tls);
    }
}

/* Returns the number of bytes, 0 at the end of the connection, or -1 if nothing has arrived. */
static ssize_t peer_read(struct peer *peer, char *bytes, int size)
{
    if (peer != &client && options.reads_once && peer->has_read) {
        return -1;
    }
    if (peer != &client && options.endpoint_tls != NULL && peer->tls == NULL && !peer->has_read) {
        if (recv(peer->fd, bytes, 1, MSG_PEEK) < 0) {
            return errno == EAGAIN ? -1 : 0;
        }
        if (bytes[0] == TLS_HANDSHAKE_RECORD) {
            peer_start_tls(peer, options.endpoint_tls);
        }
    }
    if (peer->tls == NULL) {
        ssize_t len = recv(peer->fd, bytes, (size_t)size, 0);
        return len < 0 && errno != EAGAIN ? 0 : len;
    }
    ERR_clear_error();
    int len = SSL_read(peer->tls, bytes, size);
    int error = SSL_get_error(peer->tls, len);
    return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? -1 : MAX(len, 0);
}

static bool peer_write(struct peer *peer)
{
    struct buf *pending = &peer->pending;
    bool encrypts = peer->tls != NULL && options.encrypt == NULL;
    if (pending->len == 0 && peer->closes) {
        if (encrypts) {
            (void)SSL_shutdown(peer->tls);
        }
        (void)shutdown(peer->fd, SHUT_WR);
        peer->closes = false;
        return true;
    }
    if (pending->len == 0) {
        return false;
    }
    ssize_t len = encrypts ? SSL_write(peer->tls, pending->data, (int)pending->len)
                           : send(peer->fd, pending->data, pending->len, MSG_NOSIGNAL);
    buf_drop(pending, (size_t)MAX(len, 0));
    return len > 0;
}

static bool is_in_handshake(const struct peer *peer)
{
    return peer->tls != NULL && SSL_in_init(peer->tls);
}

/* Returns true if the connection has made progress or is in a TLS handshake. */
static bool peer_step(struct peer *peer)
{
    static char bytes[65536];
    if (!peer->is_open) {
        return false;
    }
    bool was_in_handshake = is_in_handshake(peer);
    ssize_t len = peer_read(peer, bytes, sizeof(bytes));
    if (len == 0) {
        peer_close(peer);
        return true;
    }
    if (len > 0) {
        live_trace(peer == &client ? "client" : "endpoint", bytes, (size_t)len);
        if (!peer->has_read && peer == &client) {
            memcpy(status_line, bytes, MIN((size_t)len, sizeof(status_line) - 1));
        } else if (!peer->has_read && options.response != NULL) {
            (void)buf_puts(&peer->pending, options.response);
            peer->closes = true;
        }
        peer->has_read = true;
    }
    return peer_write(peer) || len > 0 || was_in_handshake || is_in_handshake(peer);
}

static bool step_all(void)
{
    static size_t accepted;
    bool active = peer_step(&client);
    for (int fd; (fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC)) >= 0; active = true) {
        peer_open(&endpoints[accepted++ % ENDPOINTS_MAX], fd);
    }
    for (size_t i = 0; i < ENDPOINTS_MAX; i++) {
        active |= peer_step(&endpoints[i]);
    }
    return active;
}

/* The node may close this connection, for example as a flood. That counts as a reply too. */
static void ping_worker(void)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    static const char ping[] = "\0\0\10\6\0\0\0\0\0pingping";
    if (ping_fd < 0) {
        ping_fd = live_connect(PORT_HTTP);
        ASSERT(ping_fd >= 0);
        (void)send(ping_fd, preface, sizeof(preface) - 1, MSG_NOSIGNAL | MSG_MORE);
    }
    (void)send(ping_fd, ping, sizeof(ping) - 1, MSG_NOSIGNAL);
    char bytes[1024];
    ssize_t len = 0;
    do {
        len = TEMP_FAILURE_RETRY(recv(ping_fd, bytes, sizeof(bytes), 0));
    } while (len > 0 && memmem(bytes, (size_t)len, "pingping", 8) == NULL);
    if (len <= 0) {
        (void)close(ping_fd);
        ping_fd = -1;
    }
}

/* Waits briefly for work that the node does on another thread. */
static void wait_for_client(void)
{
    (void)poll(&(struct pollfd){.fd = client.fd, .events = POLLIN}, 1, WAIT_MS);
}

void traffic_settle(void)
{
    (void)step_all();
    for (int quiet = 0; quiet < QUIET_PINGS; quiet = step_all() ? 0 : quiet + 1) {
        ping_worker();
        if (is_in_handshake(&client)) {
            wait_for_client();
        }
    }
}

static void begin(const struct traffic_options *chosen)
{
    options = *chosen;
    memset(status_line, 0, sizeof(status_line));
    (void)setsockopt(listener, IPPROTO_TCP, TCP_MAXSEG, &options.segment_bytes, sizeof(int));
    peer_open(&client, live_connect(options.port));
    if (client.is_open && options.client_tls != NULL) {
        peer_start_tls(&client, options.client_tls);
        traffic_settle();
    }
}

void traffic_end(void)
{
    for (size_t i = 0; i < ENDPOINTS_MAX; i++) {
        peer_close(&endpoints[i]);
    }
}

static int finish(void)
{
    peer_close(&client);
    traffic_end();
    return (int)strtol(status_line + strlen("HTTP/1.1 "), NULL, 10);
}

void traffic_init(void)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons(PORT_ENDPOINT),
                                        .sin_addr = {htonl(INADDR_LOOPBACK)}};
    listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    ASSERT(bind(listener, (const void *)&address, sizeof(address)) == 0);
    ASSERT(listen(listener, SOMAXCONN) == 0);
}

int traffic_request(const struct traffic_options *chosen, const char *request)
{
    begin(chosen);
    if (client.is_open) {
        (void)buf_puts(&client.pending, request);
        traffic_settle();
    }
    return finish();
}

static void peer_act(struct peer *peer, char action, const uint8_t *bytes, size_t len)
{
    if (action == 'R') {
        peer_close(peer);
    } else if (action == 'X') {
        peer->closes = true;
    } else if (peer->is_open) {
        bool is_plain = peer->tls == NULL || options.encrypt == NULL;
        struct buf plain;
        buf_init(&plain, PENDING_BYTES_MAX);
        for (int i = action == 'c' || action == 'e' ? REPEATS : 1; i > 0; i--) {
            (void)buf_put(is_plain ? &peer->pending : &plain, bytes, len); /* drops the excess */
        }
        if (plain.len > 0) {
            options.encrypt(peer->tls, &plain, &peer->pending);
        }
        buf_deinit(&plain);
    }
}

void traffic_act(char action, const uint8_t *bytes, size_t len)
{
    if (action == 'C' || action == 'c') {
        peer_act(&client, action, bytes, len);
    } else {
        for (size_t i = 0; i < ENDPOINTS_MAX; i++) {
            peer_act(&endpoints[i], action, bytes, len);
        }
    }
    traffic_settle();
}

static bool is_marker(const uint8_t *at, size_t left, const char *actions)
{
    return left >= MARKER_LEN && at[0] == '<' && at[2] == '>' && at[1] != 0 &&
           strchr(actions, at[1]) != NULL;
}

bool traffic_next_step(const uint8_t *script, size_t len, const char *actions,
                       struct traffic_step *step)
{
    size_t start = 0;
    if (step->count++ > 0) {
        start = (size_t)(step->bytes - script) + step->len + MARKER_LEN;
        if (start > len || step->count > STEPS_MAX) {
            return false;
        }
        step->action = (char)script[start - 2];
    }
    size_t end = start;
    while (end < len && !is_marker(script + end, len - end, actions)) {
        end++;
    }
    step->bytes = script + start;
    step->len = end - start;
    return true;
}

int traffic_script(enum live_port port, const uint8_t *script, size_t len)
{
    return traffic_script_with(&(struct traffic_options){.port = port}, script, len);
}

int traffic_script_with(const struct traffic_options *chosen, const uint8_t *script, size_t len)
{
    begin(chosen);
    ASSERT(client.is_open);
    struct traffic_step step = {.action = 'C'};
    while (client.is_open && traffic_next_step(script, len, "CEceXR", &step)) {
        traffic_act(step.action, step.bytes, step.len);
    }
    client.closes = true;
    while (client.is_open) {
        traffic_act('X', NULL, 0);
        if (client.is_open) {
            wait_for_client();
        }
    }
    return finish();
}
