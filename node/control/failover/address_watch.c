/*
 * Notices that the machine has lost an address. The kernel keeps the connections that use it as
 * their source, so a request on a pooled one would wait for its timeout.
 */
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/module/module.h"
#include "node/proxy/api/proxy_relays.h"
#include "node/vip/links/netlink.h"

#include <unistd.h>

struct address_watch {
    struct control *control;
    uv_poll_t poll;
    int fd;
};

static void on_change(void *arg, const struct netlink_change *change)
{
    const struct address_watch *watch = arg;
    const struct addr *address = &change->address.address;
    if (change->kind != NETLINK_ADDRESS_GONE || change->address.ours ||
        watch->control->proxy == NULL) {
        return;
    }
    /* A container host loses a link-local address with every container. */
    if (address->sa.sa_family == AF_INET || !IN6_IS_ADDR_LINKLOCAL(&address->in6.sin6_addr)) {
        proxy_retire_source(watch->control->proxy, address);
    }
}

static void on_readable(uv_poll_t *poll, int status, int events UNUSED)
{
    struct address_watch *watch = poll->data;
    netlink_watch_read(watch->fd, on_change, watch);
    if (status != 0) { /* libuv stops after an overflow, which the read has cleared */
        (void)uv_poll_start(poll, UV_READABLE, on_readable);
    }
}

static int watch_start(struct control *control, struct err_info *err UNUSED)
{
    int fd = -1;
    struct err_info cause = {0};
    if (netlink_watch_open(&fd, &cause) != RC_OK) {
        log_info("not watching the machine's addresses", "reason=\"%s\"", cause.text);
        return RC_OK;
    }
    struct address_watch *watch = mem_new(sizeof(*watch));
    watch->control = control;
    watch->fd = fd;
    ASSERT(uv_poll_init(&control->loop, &watch->poll, fd) == 0);
    watch->poll.data = watch;
    (void)uv_poll_start(&watch->poll, UV_READABLE, on_readable);
    control->address_watch = watch;
    return RC_OK;
}

static void watch_stop(void *self)
{
    struct address_watch *watch = self;
    uv_close((uv_handle_t *)&watch->poll, NULL);
}

static void watch_free(void *self)
{
    struct address_watch *watch = self;
    (void)close(watch->fd);
    mem_free(watch);
}

MODULE(address_watch) = {.start = watch_start, .stop = watch_stop, .free = watch_free};
