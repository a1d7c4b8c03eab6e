/*
 * Messages with SCM_RIGHTS; see fd_message.h.
 */
#include "node/base/fd_message.h"

#include "node/base/check.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union rights_buffer {
    char bytes[CMSG_SPACE(FD_MESSAGE_FDS_MAX * sizeof(int))];
    size_t alignment;
};

ssize_t fd_message_send(int socket_fd, const void *bytes, size_t len, const int *fds, size_t count,
                        int flags)
{
    union rights_buffer control = {{0}};
    struct cmsghdr *rights = (void *)&control;
    struct iovec data = {unconst(bytes), len};
    struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1};
    size_t used = 0;
    ASSERT(count <= FD_MESSAGE_FDS_MAX);
    for (size_t i = 0; i < count; i++) {
        if (fds[i] >= 0) {
            memcpy(control.bytes + CMSG_LEN(used), &fds[i], sizeof(int));
            used += sizeof(int);
        }
    }
    if (used > 0) {
        rights->cmsg_len = CMSG_LEN(used);
        rights->cmsg_level = SOL_SOCKET;
        rights->cmsg_type = SCM_RIGHTS;
        message.msg_control = control.bytes;
        message.msg_controllen = CMSG_SPACE(used);
    }
    return TEMP_FAILURE_RETRY(sendmsg(socket_fd, &message, flags | MSG_NOSIGNAL));
}

ssize_t fd_message_receive(int socket_fd, void *bytes, size_t size, int *ret_fds, size_t count,
                           int flags)
{
    union rights_buffer control = {{0}};
    struct iovec data = {bytes, size};
    /* The kernel installs only as many descriptors as this length has room for. */
    struct msghdr message = {.msg_iov = &data,
                             .msg_iovlen = 1,
                             .msg_control = control.bytes,
                             .msg_controllen = CMSG_LEN(count * sizeof(int))};
    ASSERT(count <= FD_MESSAGE_FDS_MAX);
    for (size_t i = 0; i < count; i++) {
        ret_fds[i] = -1;
    }
    ssize_t len = TEMP_FAILURE_RETRY(recvmsg(socket_fd, &message, flags | MSG_CMSG_CLOEXEC));
    if (len < 0) {
        return -1;
    }
    const struct cmsghdr *rights = CMSG_FIRSTHDR(&message);
    if (rights != NULL && rights->cmsg_level == SOL_SOCKET && rights->cmsg_type == SCM_RIGHTS) {
        memcpy(ret_fds, control.bytes + CMSG_LEN(0), rights->cmsg_len - CMSG_LEN(0));
    }
    if ((message.msg_flags & MSG_CTRUNC) != 0) {
        fds_close(ret_fds, count);
        errno = EMSGSIZE;
        return -1;
    }
    return len;
}

void fds_close(int *fds, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (fds[i] >= 0) {
            (void)close(fds[i]);
        }
        fds[i] = -1;
    }
}

static int socket_option(int fd, int name)
{
    int value = -1;
    socklen_t len = sizeof(value);
    return getsockopt(fd, SOL_SOCKET, name, &value, &len) == 0 ? value : -1;
}

bool fd_is_socket(int fd, int family, int type, int protocol)
{
    int domain = socket_option(fd, SO_DOMAIN);
    return (domain == family || (family == AF_INET && domain == AF_INET6)) &&
           socket_option(fd, SO_TYPE) == type && socket_option(fd, SO_PROTOCOL) == protocol;
}
