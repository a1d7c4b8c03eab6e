/*
 * Socket calls of the scripted clients and endpoints; see conduit.h.
 */
#include "tests/fuzz/scenario/conduit.h"

#include "tests/fuzz/support/live_node.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

enum { OUT_BYTES_MAX = 16 << 20 };

void conduit_open(struct conduit *conduit, int fd)
{
    ASSERT(fd >= 0 && !conduit->is_open);
    *conduit = (struct conduit){.is_open = true, .fd = fd};
    buf_init(&conduit->out, OUT_BYTES_MAX);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
}

void conduit_reset(struct conduit *conduit)
{
    if (conduit->is_open) {
        const struct linger reset = {.l_onoff = 1};
        (void)setsockopt(conduit->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
        (void)close(conduit->fd);
        buf_deinit(&conduit->out);
        *conduit = (struct conduit){0};
    }
}

bool conduit_send(struct conduit *conduit)
{
    ASSERT(!conduit->out.full);
    if (conduit->is_half_closed) {
        return false;
    }
    if (conduit->out.len > 0) {
        ssize_t len =
            send(conduit->fd, conduit->out.data, conduit->out.len, MSG_NOSIGNAL | MSG_DONTWAIT);
        buf_drop(&conduit->out, (size_t)MAX(len, 0));
        return len > 0;
    }
    if (conduit->half_closes) {
        (void)shutdown(conduit->fd, SHUT_WR);
        conduit->is_half_closed = true;
    }
    return conduit->half_closes;
}

ssize_t conduit_receive(struct conduit *conduit, const char *receiver, const char **ret_bytes)
{
    enum { TRACED_BYTES_MAX = 400 };
    static char bytes[65536];
    ssize_t len = recv(conduit->fd, bytes, sizeof(bytes), MSG_DONTWAIT);
    if (len < 0 && errno == EAGAIN) {
        return -1;
    }
    len = MAX(len, 0);
    live_trace(receiver, bytes, (size_t)MIN(len, TRACED_BYTES_MAX));
    *ret_bytes = bytes;
    return len;
}

void conduit_put_body(struct conduit *conduit, unsigned id, size_t len, bool is_chunk)
{
    if (is_chunk) {
        (void)buf_printf(&conduit->out, "%zx\r\n", len);
    }
    char *room = buf_reserve(&conduit->out, len);
    ASSERT(room != NULL);
    memset(room, body_byte(id), len);
    buf_grow(&conduit->out, len);
    if (is_chunk) {
        (void)buf_puts(&conduit->out, "\r\n");
    }
}

void body_check(unsigned id, const void *bytes, size_t len)
{
    const char *text = bytes;
    ASSERT(len == 0 || (text[0] == body_byte(id) && memcmp(text, text + 1, len - 1) == 0));
}
