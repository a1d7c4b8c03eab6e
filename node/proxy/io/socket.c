/*
 * Socket calls on bare descriptors; see socket.h.
 */
#include "node/proxy/io/socket.h"

#include "node/proxy/io/direct.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

ssize_t io_recv(int fd, void *bytes, size_t len)
{
    return direct_recv(fd, bytes, len, 0);
}

ssize_t io_peek(int fd, void *bytes, size_t len)
{
    return recv(fd, bytes, len, MSG_PEEK);
}

ssize_t io_send(int fd, const void *bytes, size_t len)
{
    return direct_send(fd, bytes, len, MSG_NOSIGNAL);
}

ssize_t io_send_last(int fd, const void *bytes, size_t len)
{
    return send(fd, bytes, len, MSG_NOSIGNAL | MSG_MORE);
}

void io_shutdown_write(int fd)
{
    (void)shutdown(fd, SHUT_WR);
}

void io_set_nodelay(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
}

void io_acknowledge(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &(int){1}, sizeof(int));
}

void io_reset_on_close(int fd)
{
    const struct linger reset = {.l_onoff = 1, .l_linger = 0};
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
}

int io_socket_error(int fd)
{
    int error = 0;
    socklen_t len = sizeof(error);
    return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 ? error : errno;
}

size_t io_unacknowledged(int fd)
{
    int count = 0;
    return ioctl(fd, SIOCOUTQ, &count) == 0 && count > 0 ? (size_t)count : 0;
}

bool io_is_aborted(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 && info.tcpi_state == TCP_CLOSE;
}

bool io_local_addr(int fd, struct addr *ret_addr)
{
    struct sockaddr_storage name;
    socklen_t len = sizeof(name);
    if (getsockname(fd, (struct sockaddr *)&name, &len) != 0) {
        return false;
    }
    addr_from_sockaddr((struct sockaddr *)&name, ret_addr);
    return true;
}

bool io_peer_addr(int fd, struct addr *ret_addr)
{
    struct sockaddr_storage name;
    socklen_t len = sizeof(name);
    if (getpeername(fd, (struct sockaddr *)&name, &len) != 0) {
        return false;
    }
    addr_from_sockaddr((struct sockaddr *)&name, ret_addr);
    return true;
}
