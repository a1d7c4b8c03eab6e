/*
 * The system calls for message sockets between the processes of one network namespace.
 */
#include "node/proxy/io/abstract_socket.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    BACKLOG = 128,
    SEND_BUFFER_BYTES = 2 << 20, /* net.core.wmem_max may allow less */
};

static int open_named(const char *name, bool listens)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    size_t name_len = strnlen(name, ABSTRACT_NAME_MAX);
    memcpy(addr.sun_path + 1, name, name_len);
    const struct sockaddr *any = (const struct sockaddr *)&addr;
    socklen_t len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + name_len);
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    const int buffer_bytes = SEND_BUFFER_BYTES;
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof(buffer_bytes));
    if (listens ? bind(fd, any, len) == 0 && listen(fd, BACKLOG) == 0
                : connect(fd, any, len) == 0) {
        return fd;
    }
    int error = errno;
    (void)close(fd);
    errno = error;
    return -1;
}

int abstract_socket_listen(const char *name)
{
    return open_named(name, true);
}

int abstract_socket_accept(int listener)
{
    return accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

int abstract_socket_connect(const char *name)
{
    return open_named(name, false);
}

ssize_t abstract_socket_send(int fd, const void *bytes, size_t len)
{
    return send(fd, bytes, len, MSG_DONTWAIT | MSG_NOSIGNAL);
}

ssize_t abstract_socket_receive(int fd, void *buffer, size_t size)
{
    return recv(fd, buffer, size, MSG_DONTWAIT);
}
