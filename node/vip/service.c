/*
 * A handful of connections without buffers; see the header.
 */
#include "node/vip/service.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

static const char request[] =
    "GET / HTTP/1.1\r\nHost: skein.invalid\r\nUser-Agent: skein-standby\r\n"
    "Connection: close\r\n\r\n";

void service_init(struct service *service, void (*serves)(void *ctx, uint64_t id), void *ctx)
{
    *service = (struct service){.serves = serves, .ctx = ctx};
}

static void end(struct service_ask *ask)
{
    /* Reset rather than closed in order: nothing of it shall linger. */
    struct linger linger = {.l_onoff = 1};
    (void)setsockopt(ask->fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    (void)close(ask->fd);
    *ask = (struct service_ask){0};
}

void service_deinit(struct service *service)
{
    for (size_t i = 0; i < SERVICE_ASKS_MAX; i++) {
        if (service->asks[i].id != 0) {
            end(&service->asks[i]);
        }
    }
}

void service_ask(struct service *service, uint64_t id, const struct addr *addr, uint64_t until_ms)
{
    struct service_ask *ask = NULL;
    for (size_t i = 0; i < SERVICE_ASKS_MAX && ask == NULL; i++) {
        ask = service->asks[i].id == 0 ? &service->asks[i] : NULL;
    }
    if (ask == NULL) {
        return;
    }
    int fd = socket(addr->sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    int on = 1;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)); /* only faster */
    *ask = (struct service_ask){.id = id, .fd = fd, .until_ms = until_ms};
    if (connect(fd, &addr->sa, addr_len(addr)) != 0 && errno != EINPROGRESS) {
        end(ask);
    }
}

size_t service_fds(const struct service *service, struct pollfd *ret_fds)
{
    size_t count = 0;
    for (size_t i = 0; i < SERVICE_ASKS_MAX; i++) {
        const struct service_ask *ask = &service->asks[i];
        if (ask->id != 0) {
            ret_fds[count++] =
                (struct pollfd){.fd = ask->fd, .events = ask->sent ? POLLIN : POLLOUT};
        }
    }
    return count;
}

/* False: it is over. */
static bool go_on(struct service *service, struct service_ask *ask)
{
    char byte;
    if (!ask->sent) {
        ssize_t sent = send(ask->fd, request, sizeof(request) - 1, MSG_NOSIGNAL);
        if (sent < 0) {
            ask->refused = errno == ECONNREFUSED;
            return errno == EAGAIN || errno == ENOTCONN || errno == EINPROGRESS;
        }
        ask->sent = true;
        return true;
    }
    ssize_t got = recv(ask->fd, &byte, 1, MSG_DONTWAIT);
    if (got > 0) {
        service->serves(service->ctx, ask->id);
        return false;
    }
    return got < 0 && (errno == EAGAIN || errno == EINTR);
}

void service_run(struct service *service, uint64_t now_ms)
{
    for (size_t i = 0; i < SERVICE_ASKS_MAX; i++) {
        struct service_ask *ask = &service->asks[i];
        if (ask->id != 0 && (!go_on(service, ask) || now_ms >= ask->until_ms)) {
            if (service->connected != NULL) {
                service->connected(service->ctx, ask->id, ask->sent || ask->refused);
            }
            end(ask);
        }
    }
}

uint64_t service_due(const struct service *service)
{
    uint64_t due = UINT64_MAX;
    for (size_t i = 0; i < SERVICE_ASKS_MAX; i++) {
        if (service->asks[i].id != 0) {
            due = MIN(due, service->asks[i].until_ms);
        }
    }
    return due;
}
