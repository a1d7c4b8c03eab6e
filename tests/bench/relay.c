/*
 * The benchmark's floor: the least that a proxy on epoll and OpenSSL can do for a cell's traffic.
 * It has no parser, routes, timeouts, counters or back-pressure, and batches dense events as a
 * busy Skein worker does.
 *
 *   relay PEM_FILE MODE PORT ORIGIN_PORT [MODE PORT ORIGIN_PORT]...
 *
 * MODE is tcp, plain, edge or reencrypt. Except in tcp mode, the origin's connection of an HTTP/1.1
 * client is reused for the next client, and "Connection: close" ends the client's connection.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum {
    FILES_MAX = 16384,
    BATCH_MAX = 128,
    BODY_BYTES = 1024,
    DENSE_NS = 35000,
    REST_NS = 80000,
    PERIOD_NS = 1000000,
};

/* Indexed by descriptor. */
static struct side {
    SSL *ssl;
    int other; /* 0: none */
    bool open, watched, is_origin, is_http1, closes;
    struct side *listener;
    size_t owed; /* bytes that an origin has yet to send for the last request */
    /* Only for listeners: */
    const char *mode;
    struct sockaddr_in origin;
    struct side *idle; /* origin connections continue this list */
} sides[FILES_MAX];

static SSL_CTX *server_ctx, *client_ctx;
static int poll_fd;
static char bytes[65536];

static void need(bool holds, const char *what)
{
    if (!holds) {
        perror(what);
        exit(1);
    }
}

static int fd_of(const struct side *side)
{
    return (int)(side - sides);
}

static bool has_mode(const struct side *side, const char *mode)
{
    return strcmp(side->listener->mode, mode) == 0;
}

static void watch(struct side *side, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = side};
    need(side->watched || epoll_ctl(poll_fd, EPOLL_CTL_ADD, fd_of(side), &event) == 0, "epoll_ctl");
    side->watched = true;
}

static struct side *side_new(int fd, struct side *listener, SSL_CTX *ctx)
{
    need(fd >= 0 && fd < FILES_MAX, "a new socket");
    sides[fd] = (struct side){.open = true, .listener = listener};
    if (ctx != NULL) {
        sides[fd].ssl = SSL_new(ctx);
        SSL_set_bio(sides[fd].ssl, BIO_new_socket(fd, BIO_NOCLOSE), BIO_new(BIO_s_mem()));
    }
    return &sides[fd];
}

static void side_close(struct side *side)
{
    SSL_free(side->ssl);
    close(fd_of(side));
    *side = (struct side){0};
}

static void send_raw(struct side *side, const char *data, size_t len, int flags)
{
    syscall(SYS_sendto, fd_of(side), data, len, MSG_NOSIGNAL | flags, NULL, 0);
}

/* Sends all pending records in one call. */
static void flush(struct side *side, int flags)
{
    char *data = NULL;
    long len = BIO_get_mem_data(SSL_get_wbio(side->ssl), &data);
    if (len > 0) {
        send_raw(side, data, (size_t)len, flags);
        (void)BIO_reset(SSL_get_wbio(side->ssl));
    }
}

static void side_send(struct side *side, size_t len, bool last)
{
    if (side->ssl == NULL) {
        send_raw(side, bytes, len, last ? MSG_MORE : 0);
        return;
    }
    if (last) {
        SSL_new_session_ticket(side->ssl);
    }
    SSL_write(side->ssl, bytes, (int)len);
    if (last) {
        SSL_shutdown(side->ssl);
    }
    flush(side, last ? MSG_MORE : 0);
}

/* Returns -1 at the end of the connection. */
static ssize_t side_read(struct side *side)
{
    if (side->ssl == NULL) {
        ssize_t n = syscall(SYS_recvfrom, fd_of(side), bytes, sizeof(bytes), 0, NULL, NULL);
        return n > 0 ? n : n < 0 && errno == EAGAIN ? 0 : -1;
    }
    int len = 0, n;
    do {
        n = SSL_read(side->ssl, bytes + len, (int)sizeof(bytes) - len);
        len += n > 0 ? n : 0;
    } while (n > 0 && SSL_has_pending(side->ssl));
    flush(side, 0);
    return len > 0 || SSL_get_error(side->ssl, n) == SSL_ERROR_WANT_READ ? len : -1;
}

/* Connects synchronously, which is immediate on loopback. */
static struct side *take_origin(struct side *client)
{
    struct side *listener = client->listener, *side = listener->idle;
    if (side != NULL) {
        listener->idle = side->idle;
        return side;
    }
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    side = side_new(fd, listener, has_mode(client, "reencrypt") ? client_ctx : NULL);
    side->is_origin = true;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    need(connect(fd, (struct sockaddr *)&listener->origin, sizeof(listener->origin)) == 0 ||
             errno == EINPROGRESS,
         "connect");
    for (int rc; side->ssl != NULL && (rc = SSL_connect(side->ssl)) != 1; flush(side, 0)) {
        need(SSL_get_error(side->ssl, rc) == SSL_ERROR_WANT_READ, "the origin's handshake");
    }
    watch(side, EPOLLIN);
    return side;
}

/* Overwrites text with other text of the same length. */
static bool replace(size_t len, const char *old, const char *new)
{
    char *at = memmem(bytes, len, old, strlen(old));
    return at != NULL && memcpy(at, new, strlen(old)) != NULL;
}

static void pool(struct side *origin)
{
    origin->other = 0;
    origin->idle = origin->listener->idle;
    origin->listener->idle = origin;
}

static void respond(struct side *origin, size_t len)
{
    struct side *client = &sides[origin->other];
    origin->owed -= len < origin->owed ? len : origin->owed;
    if (client->closes) {
        (void)replace(len, "keep-alive", "     close");
    }
    if (client->open) {
        side_send(client, len, client->closes && origin->owed == 0);
    }
    if (origin->owed == 0 && client->closes) {
        side_close(client);
    }
    if (origin->owed == 0 && !client->open) {
        pool(origin);
    }
}

static void request(struct side *client, size_t len)
{
    if (client->other == 0) {
        client->other = fd_of(take_origin(client));
        sides[client->other].other = fd_of(client);
        client->is_http1 = !has_mode(client, "tcp") && memcmp(bytes, "GET ", 4) == 0;
        client->closes = client->is_http1 && replace(len, "n: close", "m: close");
    }
    sides[client->other].owed = BODY_BYTES;
    side_send(&sides[client->other], len, false);
}

static void end(struct side *side)
{
    struct side *other = &sides[side->other];
    need(!side->is_origin || side->other != 0, "the origin closed a pooled connection");
    if (side->is_origin && has_mode(side, "tcp")) {
        /* A close would turn the client's next bytes into a reset, which can cut the response. */
        shutdown(side->other, SHUT_WR);
        epoll_ctl(poll_fd, EPOLL_CTL_DEL, fd_of(side), NULL);
        return;
    }
    if (side->is_http1 && other->owed == 0) {
        pool(other);
    } else if (side->is_http1) {
        other->other = 0; /* it is pooled after its response */
    } else if (other->open) {
        side_close(other);
    }
    side_close(side);
}

static void relay(struct side *side)
{
    ssize_t len = side_read(side);
    if (len < 0) {
        end(side);
    } else if (len > 0) {
        (side->is_origin ? respond : request)(side, (size_t)len);
    }
}

static void accept_one(struct side *listener)
{
    bool tls = has_mode(listener, "edge") || has_mode(listener, "reencrypt");
    int fd = accept4(fd_of(listener), NULL, NULL, SOCK_NONBLOCK);
    struct side *side = side_new(fd, listener, tls ? server_ctx : NULL);
    if (tls) {
        SSL_set_accept_state(side->ssl);
    }
    relay(side);
    if (side->open && !side->closes) {
        watch(side, EPOLLIN);
    }
}

static struct sockaddr_in loopback(const char *port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons((uint16_t)strtoul(port, NULL, 10)),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static void listen_on(const char *mode, const char *port, const char *origin_port)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), on = 1;
    struct sockaddr_in address = loopback(port);
    struct side *side = side_new(fd, &sides[fd], NULL);
    side->mode = mode;
    side->origin = loopback(origin_port);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    setsockopt(fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, &on, sizeof(on));
    need(bind(fd, (struct sockaddr *)&address, sizeof(address)) == 0 && listen(fd, 4096) == 0,
         "listen");
    watch(side, EPOLLIN);
}

/* HTTP/2 frames pass through like any other bytes. */
static int accept_first_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_len,
                                 const unsigned char *in, unsigned in_len, void *arg)
{
    (void)ssl, (void)in_len, (void)arg;
    *out_len = in[0];
    *out = in + 1;
    return SSL_TLSEXT_ERR_OK;
}

static SSL_CTX *context_new(void)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    SSL_CTX_set_read_ahead(ctx, 1);
    SSL_CTX_set1_groups_list(ctx, (char[]){"X25519:P-256"});
    SSL_CTX_set_num_tickets(ctx, 0);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_alpn_select_cb(ctx, accept_first_protocol, NULL);
    need(SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256") == 1, "the cipher suite");
    return ctx;
}

static long now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000L + now.tv_nsec;
}

static void run(void)
{
    long period_began = now_ns(), seen = 0;
    bool dense = false;
    for (;;) {
        struct epoll_event events[BATCH_MAX];
        int count = epoll_wait(poll_fd, events, BATCH_MAX, -1);
        long began = now_ns();
        seen += count;
        if (began - period_began >= PERIOD_NS) {
            dense = seen * DENSE_NS > began - period_began;
            period_began = began;
            seen = 0;
        }
        for (int i = 0; i < count; i++) {
            struct side *side = events[i].data.ptr;
            if (side->open) {
                (side->mode != NULL ? accept_one : relay)(side);
            }
        }
        struct timespec rest = {.tv_nsec = began + REST_NS - now_ns()};
        if (dense && rest.tv_nsec > 0) {
            nanosleep(&rest, NULL);
        }
    }
}

int main(int argc, char **argv)
{
    if (argc < 5 || (argc - 2) % 3 != 0) {
        fputs("usage: relay PEM_FILE|- MODE PORT ORIGIN_PORT [MODE PORT ORIGIN_PORT]...\n", stderr);
        return 64;
    }
    signal(SIGPIPE, SIG_IGN);
    prctl(PR_SET_TIMERSLACK, 1000UL);
    poll_fd = epoll_create1(0);
    server_ctx = context_new();
    client_ctx = context_new();
    need(strcmp(argv[1], "-") == 0 ||
             (SSL_CTX_use_certificate_chain_file(server_ctx, argv[1]) == 1 &&
              SSL_CTX_use_PrivateKey_file(server_ctx, argv[1], SSL_FILETYPE_PEM) == 1),
         argv[1]);
    for (int i = 2; i < argc; i += 3) {
        listen_on(argv[i], argv[i + 1], argv[i + 2]);
    }
    run();
}
