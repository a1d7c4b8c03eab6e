/* unit: node_vip */
/*
 * The payload of one netlink message from the kernel, given to each parser.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/vip/links/netlink_parse.h"

#include <linux/rtnetlink.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_gateway(void *arg UNUSED, const struct addr *gateway)
{
    ASSERT(gateway->sa.sa_family == AF_INET || gateway->sa.sa_family == AF_INET6);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint16_t types[] = {RTM_NEWLINK, RTM_NEWADDR, RTM_NEWROUTE};
    size_t len = sizeof(struct nlmsghdr) + size;
    struct nlmsghdr *message = mem_new((len + 3) / 4 * 4); /* as the kernel pads it */
    message->nlmsg_len = (uint32_t)len;
    if (size != 0) {
        memcpy(message + 1, data, size);
    }
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        struct netlink_link link;
        struct netlink_address address;
        struct netlink_route route;
        message->nlmsg_type = types[i];
        (void)netlink_parse_link(message, &link);
        (void)netlink_parse_address(message, &address);
        (void)netlink_parse_neighbor(message, &address.address, link.link.mac);
        if (netlink_parse_default_route(message, 2, &route)) {
            check_gateway(NULL, &route.gateway);
        }
        netlink_parse_gateways(message, check_gateway, NULL);
        if (netlink_parse_local_route(message, &route.gateway)) {
            check_gateway(NULL, &route.gateway);
        }
    }
    mem_free(message);
    return 0;
}
