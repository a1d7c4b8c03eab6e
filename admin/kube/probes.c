/*
 * The listener for probes and metrics.
 */
#include "admin/kube/controller.h"

#include "node/base/addr.h"
#include "node/base/mem.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

enum { MESSAGE_BYTES_MAX = 16384 };

int probes_open(struct probes *probes, const char *address, struct err_info *err)
{
    for (size_t i = 0; i < PROBE_FDS; i++) {
        probes->fds[i] = (struct curl_waitfd){.fd = -1, .events = CURL_WAIT_POLLIN};
    }
    if (address == NULL) {
        return RC_OK;
    }
    struct addr addr;
    if (addr_parse(address, &addr, err) != RC_OK) {
        return err_prefix(err, RC_INVALID, "--listen");
    }
    int on = 1, room = 4 * MESSAGE_BYTES_MAX; /* a response fits into the send buffer */
    int fd = socket(addr.sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    probes->fds[PROBE_CLIENTS].fd = fd;
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &room, sizeof(room)) != 0 ||
        bind(fd, &addr.sa, addr_len(&addr)) != 0 || listen(fd, SOMAXCONN) != 0) {
        int rc = err_set(err, RC_IO, "cannot listen on %s: %s", address, strerror(errno));
        probes_close(probes);
        return rc;
    }
    return RC_OK;
}

static void close_slot(struct probes *probes, size_t slot)
{
    if (probes->fds[slot].fd >= 0) {
        close(probes->fds[slot].fd);
        probes->fds[slot].fd = -1;
        if (slot < PROBE_CLIENTS) {
            buf_deinit(&probes->requests[slot]);
        }
    }
}

void probes_close(struct probes *probes)
{
    for (size_t i = 0; i < PROBE_FDS; i++) {
        close_slot(probes, i);
    }
}

static void respond(int fd, char *request, probe_handler *handler, void *arg)
{
    bool is_head = strncmp(request, "HEAD ", strlen("HEAD ")) == 0;
    char *path = request + strcspn(request, "/");
    path[strcspn(path, " ?")] = '\0';
    struct buf body;
    buf_init(&body, MESSAGE_BYTES_MAX);
    int status = handler(arg, path, &body);
    const char *reason = status == 200 ? "OK" : status == 404 ? "Not Found" : "Service Unavailable";
    char *response = mem_printf("HTTP/1.1 %d %s\r\nContent-Type: text/plain; version=0.0.4\r\n"
                                "Content-Length: %zu\r\nConnection: close\r\n\r\n%s",
                                status, reason, body.len, is_head ? "" : body.data);
    (void)send(fd, response, strlen(response), MSG_NOSIGNAL);
    mem_free(response);
    buf_deinit(&body);
}

void probes_step(struct probes *probes, probe_handler *handler, void *arg)
{
    struct curl_waitfd *listener = &probes->fds[PROBE_CLIENTS];
    int fd = listener->revents != 0
                 ? accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)
                 : -1;
    listener->revents = 0;
    if (fd >= 0) {
        close_slot(probes, probes->next);
        probes->fds[probes->next].fd = fd;
        buf_init(&probes->requests[probes->next], MESSAGE_BYTES_MAX);
        probes->next = (probes->next + 1) % PROBE_CLIENTS;
    }
    for (size_t i = 0; i < PROBE_CLIENTS; i++) {
        if (probes->fds[i].fd < 0) {
            continue;
        }
        char part[4096];
        struct buf *request = &probes->requests[i];
        ssize_t len = recv(probes->fds[i].fd, part, sizeof(part), 0);
        if (len < 0 && errno == EAGAIN) {
            continue;
        }
        if (len <= 0 || buf_put(request, part, (size_t)len) != RC_OK) {
            close_slot(probes, i);
        } else if (strstr(request->data, "\r\n\r\n") != NULL) {
            respond(probes->fds[i].fd, request->data, handler, arg);
            close_slot(probes, i);
        }
    }
}
