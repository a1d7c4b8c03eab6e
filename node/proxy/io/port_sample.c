/*
 * Binds sockets to port 0, for which the kernel chooses at random; see port_sample.h.
 */
#include "node/proxy/io/port_sample.h"

#include "node/base/addr.h"

#include <sys/socket.h>
#include <unistd.h>

enum { SAMPLES = 64 }; /* of each protocol, because the ports of one may be taken */

/* Returns 0 if it fails. */
static uint16_t sample_port(int type)
{
    struct addr any = {.in4 = {.sin_family = AF_INET}};
    socklen_t len = sizeof(any.in4);
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return 0;
    }
    bool is_bound = bind(fd, &any.sa, len) == 0 && getsockname(fd, &any.sa, &len) == 0;
    (void)close(fd);
    return is_bound ? addr_port(&any) : 0;
}

bool port_sample_ephemeral(struct port_span *ret_span)
{
    struct port_span span = {UINT16_MAX, 0};
    for (int i = 0; i < 2 * SAMPLES; i++) {
        uint16_t port = sample_port(i < SAMPLES ? SOCK_STREAM : SOCK_DGRAM);
        if (port != 0) {
            span = (struct port_span){MIN(span.first, port), MAX(span.last, port)};
        }
    }
    *ret_span = span;
    return span.last != 0;
}
