/*
 * Listening sockets; see listen.h.
 */
#include "node/proxy/io/listen.h"

#include "node/proxy/io/socket.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

enum { BACKLOG = 4096 };

static int listen_failed(int fd, const struct addr *addr, const char *what, struct err_info *err)
{
    int error = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    char text[ADDR_TEXT_MAX];
    return err_set(err, error == EADDRINUSE ? RC_BUSY : RC_IO, "cannot listen on %s: %s: %s%s",
                   addr_format(addr, text), what, strerror(error),
                   error == EACCES ? " (ports below 1024 need CAP_NET_BIND_SERVICE)" : "");
}

static int bind_to(int fd, const struct addr *addr, enum io_bind where)
{
    int on = 1;
    if (where == IO_BIND_ANYWHERE) {
        (void)setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &on, sizeof(on)); /* for IPv6 too */
    }
    return bind(fd, &addr->sa, addr_len(addr));
}

int io_listen_probe(const struct addr *addr, enum io_bind where, struct err_info *err)
{
    int fd = socket(addr->sa.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return listen_failed(fd, addr, "socket", err);
    }
    int on = 1;
    /* TIME_WAIT is no conflict, a listener is. A failure shows in bind. */
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    if (addr->sa.sa_family == AF_INET6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on));
    }
    if (bind_to(fd, addr, where) != 0) {
        return listen_failed(fd, addr, "bind", err);
    }
    (void)close(fd); /* was never connected */
    return RC_OK;
}

int io_listen_inherit(struct inherited *inherited, const struct addr *addr, int *ret_fd,
                      struct err_info *err)
{
    int on = 1;
    int fd = inherited_take(inherited, addr);
    if (fd < 0) {
        return listen_failed(fd, addr, "a descriptor for the inherited socket", err);
    }
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)); /* as below */
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    (void)listen(fd, BACKLOG); /* it listens; only its queue may have been shorter */
    *ret_fd = fd;
    return RC_OK;
}

int io_listen(const struct addr *addr, enum io_bind where, int *ret_fd, struct addr *ret_addr,
              struct err_info *err)
{
    int fd = socket(addr->sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return listen_failed(fd, addr, "socket", err);
    }
    int on = 1;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof(on)) != 0) {
        return listen_failed(fd, addr, "socket option", err);
    }
    if (addr->sa.sa_family == AF_INET6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on)); /* "[::]" means IPv6 */
    }
    /* Accepted sockets inherit both options. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    if (bind_to(fd, addr, where) != 0) {
        return listen_failed(fd, addr, "bind", err);
    }
    if (listen(fd, BACKLOG) != 0) {
        return listen_failed(fd, addr, "listen", err);
    }
    if (!io_local_addr(fd, ret_addr)) {
        return listen_failed(fd, addr, "getsockname", err);
    }
    inherited_mark_created(fd);
    *ret_fd = fd;
    return RC_OK;
}

static bool listens_like(int fd, int model)
{
    int listens = 0;
    socklen_t len = sizeof(listens);
    struct addr addr, wanted;
    return getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &len) == 0 && listens != 0 &&
           io_local_addr(fd, &addr) && io_local_addr(model, &wanted) &&
           addr_compare(&addr, &wanted) == 0;
}

int io_listen_copy(int fd, int model)
{
    /* The first check keeps this from closing a copy of the database, which would drop its lock. */
    int copy = listens_like(fd, model) ? fcntl(fd, F_DUPFD_CLOEXEC, 0) : -1;
    if (copy >= 0 && !listens_like(copy, model)) {
        (void)close(copy);
        return -1;
    }
    return copy;
}

void io_listen_defer(int fd, bool on)
{
    int seconds = on ? 1 : 0;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, &seconds, sizeof(seconds)); /* optional */
}

void io_listen_shutdown(int fd)
{
    (void)shutdown(fd, SHUT_RDWR); /* fails only if it no longer listens */
}

int io_accept(int listener, struct addr *ret_peer)
{
    struct sockaddr_storage from;
    socklen_t len = sizeof(from);
    int fd = accept4(listener, (struct sockaddr *)&from, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        addr_from_sockaddr((struct sockaddr *)&from, ret_peer);
    }
    return fd;
}
