/*
 * Reads an interface's counters by rtnetlink, and its speed as ethtool does.
 */
#include "node/vip/links/link_load.h"

#include "node/vip/links/netlink_parse.h"

#include <net/if.h>
#include <string.h>
#include <sys/ioctl.h>

#include <linux/ethtool.h>
#include <linux/rtnetlink.h>
#include <linux/sockios.h>

enum { SPEED_MS = 60000 }; /* some drivers ask their firmware */

static uint32_t read_speed(int fd, int ifindex)
{
    struct ethtool_cmd settings = {.cmd = ETHTOOL_GSET};
    struct ifreq request = {.ifr_ifindex = ifindex};
    if (ioctl(fd, SIOCGIFNAME, &request) != 0) {
        return 0;
    }
    request.ifr_data = (void *)&settings;
    bool is_known = ioctl(fd, SIOCETHTOOL, &request) == 0 && settings.speed_hi != UINT16_MAX;
    return is_known ? (uint32_t)settings.speed_hi << 16 | settings.speed : 0;
}

static int take_bytes(const struct nlattr *attribute, void *arg)
{
    const size_t at = offsetof(struct rtnl_link_stats64, tx_bytes);
    if (mnl_attr_get_type(attribute) == IFLA_STATS_LINK_64 &&
        mnl_attr_get_payload_len(attribute) >= at + sizeof(uint64_t)) {
        memcpy(arg, (const uint8_t *)mnl_attr_get_payload(attribute) + at, sizeof(uint64_t));
    }
    return MNL_CB_OK;
}

static bool take_statistics(void *arg, const struct nlmsghdr *message)
{
    (void)mnl_attr_parse(message, sizeof(struct if_stats_msg), take_bytes, arg);
    return false;
}

uint8_t link_load_sample(struct link_load *load, int ifindex, uint64_t now_ms)
{
    const struct link_load before = *load;
    struct netlink netlink;
    if (netlink_open(&netlink, NULL) != RC_OK) {
        return 0;
    }
    if (ifindex != before.ifindex || now_ms >= load->speed_due_ms) {
        load->megabits = read_speed(netlink.fd, ifindex);
        load->speed_due_ms = now_ms + SPEED_MS;
    }
    const struct if_stats_msg header = {.ifindex = (uint32_t)ifindex,
                                        .filter_mask = IFLA_STATS_FILTER_BIT(IFLA_STATS_LINK_64)};
    union netlink_request request;
    netlink_begin(&request, RTM_GETSTATS, NLM_F_REQUEST, &header, sizeof(header));
    int rc = netlink_dump(netlink.fd, &request.header, take_statistics, &load->bytes);
    netlink_close(&netlink);
    load->ifindex = rc == RC_OK ? ifindex : 0;
    load->sampled_ms = now_ms;
    uint64_t possible = (now_ms - before.sampled_ms) * load->megabits * (1000 / 8);
    if (load->ifindex != before.ifindex || possible == 0 || load->bytes < before.bytes) {
        return 0;
    }
    return (uint8_t)MIN(100 * (load->bytes - before.bytes) / possible, UINT64_C(100));
}
