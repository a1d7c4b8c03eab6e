/*
 * rtnetlink messages to structures, from messages built here.
 */
#include "node/vip/links/netlink_parse.h"
#include "tests/support/unit.h"

#include <linux/if.h>
#include <linux/if_addr.h>
#include <linux/if_arp.h>
#include <linux/if_link.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/rtnetlink.h>

static void test_link(void **state)
{
    (void)state;
    static const uint8_t mac[6] = {2, 0, 0, 0, 0, 9};
    uint32_t conf4[IPV4_DEVCONF_MAX] = {0}, conf6[DEVCONF_FORWARDING + 1] = {0};
    struct ifinfomsg family = {.ifi_type = ARPHRD_ETHER, .ifi_index = 5};
    union netlink_request out;
    struct netlink_link link;
    conf4[IPV4_DEVCONF_ARP_IGNORE - 1] = 8;
    conf4[IPV4_DEVCONF_ARP_ANNOUNCE - 1] = 2;
    conf6[DEVCONF_FORWARDING] = 1;
    family.ifi_flags = IFF_UP | IFF_LOWER_UP;
    netlink_begin(&out, RTM_NEWLINK, 0, &family, sizeof(family));
    mnl_attr_put(&out.header, IFLA_IFNAME, 5, "eth0");
    mnl_attr_put(&out.header, IFLA_ADDRESS, sizeof(mac), mac);
    struct nlattr *spec = mnl_attr_nest_start(&out.header, IFLA_AF_SPEC);
    struct nlattr *inet = mnl_attr_nest_start(&out.header, AF_INET);
    mnl_attr_put(&out.header, IFLA_INET_CONF, sizeof(conf4), conf4);
    mnl_attr_nest_end(&out.header, inet);
    struct nlattr *inet6 = mnl_attr_nest_start(&out.header, AF_INET6);
    mnl_attr_put(&out.header, IFLA_INET6_CONF, sizeof(conf6), conf6);
    mnl_attr_nest_end(&out.header, inet6);
    mnl_attr_nest_end(&out.header, spec);

    assert_true(netlink_parse_link(&out.header, &link));
    assert_int_equal(link.link.ifindex, 5);
    assert_string_equal(link.link.name, "eth0");
    assert_memory_equal(link.link.mac, mac, sizeof(mac));
    assert_true(link.link.up && link.ethernet && link.forwarding6 && !link.loopback);
    assert_int_equal(link.arp_ignore, 8);
    assert_int_equal(link.arp_announce, 2);

    family.ifi_flags = IFF_UP | IFF_LOOPBACK; /* no carrier */
    family.ifi_type = ARPHRD_LOOPBACK;
    netlink_begin(&out, RTM_NEWLINK, 0, &family, sizeof(family));
    assert_true(netlink_parse_link(&out.header, &link));
    assert_true(!link.link.up && !link.ethernet && link.loopback);
    out.header.nlmsg_len = sizeof(out.header) + 3;
    assert_false(netlink_parse_link(&out.header, &link));
}

static void test_address(void **state)
{
    (void)state;
    static const uint8_t own[4] = {10, 0, 0, 1}, peer[4] = {10, 0, 0, 2}, proto = NETLINK_PROTO;
    struct ifaddrmsg family = {
        .ifa_family = AF_INET, .ifa_prefixlen = 24, .ifa_scope = RT_SCOPE_HOST, .ifa_index = 5};
    union netlink_request out;
    struct netlink_address address;
    char text[ADDR_TEXT_MAX];
    for (int order = 0; order < 2; order++) {
        netlink_begin(&out, RTM_NEWADDR, 0, &family, sizeof(family));
        mnl_attr_put(&out.header, order == 0 ? IFA_LOCAL : IFA_ADDRESS, 4, order == 0 ? own : peer);
        mnl_attr_put(&out.header, order == 0 ? IFA_ADDRESS : IFA_LOCAL, 4, order == 0 ? peer : own);
        mnl_attr_put(&out.header, IFA_PROTO, 1, &proto);
        assert_true(netlink_parse_address(&out.header, &address));
        assert_string_equal(addr_format_ip(&address.address, text), "10.0.0.1");
        assert_int_equal(address.prefix, 24);
        assert_int_equal(address.ifindex, 5);
        assert_true(address.ours && address.host_scope && !address.tentative);
    }
    netlink_begin(&out, RTM_NEWADDR, 0, &family, sizeof(family));
    mnl_attr_put(&out.header, IFA_LOCAL, 3, own);
    assert_false(netlink_parse_address(&out.header, &address));
    family.ifa_family = AF_INET6; /* its addresses have no IFA_LOCAL */
    family.ifa_flags = IFA_F_TENTATIVE;
    netlink_begin(&out, RTM_NEWADDR, 0, &family, sizeof(family));
    mnl_attr_put(&out.header, IFA_ADDRESS, 16, &in6addr_loopback);
    assert_true(netlink_parse_address(&out.header, &address));
    assert_true(address.tentative && !address.ours);
    assert_string_equal(addr_format_ip(&address.address, text), "::1");
}

/* A route to there (dst_len 0: the default), by the gateway 10.0.0.254 over a link. */
static bool parse_route(uint8_t dst_len, uint32_t oif, bool multipath, struct netlink_route *ret)
{
    static const uint8_t gateway[4] = {10, 0, 0, 254}, other[4] = {10, 9, 9, 9};
    const struct rtmsg family = {
        .rtm_family = AF_INET, .rtm_dst_len = dst_len, .rtm_type = RTN_UNICAST};
    union netlink_request out;
    netlink_begin(&out, RTM_NEWROUTE, 0, &family, sizeof(family));
    mnl_attr_put_u32(&out.header, RTA_PRIORITY, 20);
    if (!multipath) {
        mnl_attr_put(&out.header, RTA_GATEWAY, 4, gateway);
        mnl_attr_put_u32(&out.header, RTA_OIF, oif);
    } else {
        uint8_t hops[2][16] = {{0}};
        for (unsigned i = 0; i < 2; i++) {
            const struct rtnexthop hop = {.rtnh_len = 16, .rtnh_ifindex = (int)(oif + 1 - i)};
            const struct nlattr attr = {.nla_len = 8, .nla_type = RTA_GATEWAY};
            memcpy(hops[i], &hop, sizeof(hop));
            memcpy(hops[i] + 8, &attr, sizeof(attr));
            memcpy(hops[i] + 12, i == 1 ? gateway : other, 4);
        }
        mnl_attr_put(&out.header, RTA_MULTIPATH, sizeof(hops), hops);
    }
    return netlink_parse_default_route(&out.header, 5, ret);
}

static void test_default_route(void **state)
{
    (void)state;
    struct netlink_route route;
    char text[ADDR_TEXT_MAX];
    for (int multipath = 0; multipath < 2; multipath++) {
        assert_true(parse_route(0, 5, multipath != 0, &route));
        assert_string_equal(addr_format_ip(&route.gateway, text), "10.0.0.254");
        assert_int_equal(route.metric, 20);
        assert_false(parse_route(8, 5, multipath != 0, &route));
        assert_false(parse_route(0, 7, multipath != 0, &route));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_link),
        cmocka_unit_test(test_address),
        cmocka_unit_test(test_default_route),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
