/*
 * Frames of ARP and neighbour discovery, byte by byte and back.
 */
#include "node/vip/links/neigh_frame.h"
#include "tests/support/unit.h"

static const uint8_t mac[NEIGH_MAC_LEN] = {0x02, 0x11, 0x22, 0x33, 0x44, 0x55};

static struct addr address(const char *text)
{
    struct addr addr;
    struct err_info err;
    assert_int_equal(addr_parse(text, &addr, &err), RC_OK);
    addr_set_port(&addr, 0);
    return addr;
}

static void assert_frame(const struct neigh_frame *frame, const uint8_t *wanted, size_t len)
{
    assert_int_equal(frame->len, len);
    assert_memory_equal(frame->bytes, wanted, len);
}

static void test_arp_probe(void **state)
{
    (void)state;
    static const uint8_t wanted[] = {
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02, 0x11, 0x22, 0x33, 0x44, 0x55, 0x08, 0x06,
        0x00, 0x01, 0x08, 0x00, 0x06, 0x04, 0x00, 0x01, 0x02, 0x11, 0x22, 0x33, 0x44, 0x55,
        0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x0a, 0x00, 0x00, 0x64,
    };
    struct addr target = address("10.0.0.100:1"), nobody = {0};
    struct neigh_frame frame;
    struct neigh_said said;
    neigh_arp_request(&frame, mac, &nobody, &target);
    assert_frame(&frame, wanted, sizeof(wanted));
    assert_false(neigh_parse_arp(frame.bytes, frame.len, &said)); /* claims nothing */
}

static void test_arp_announcements(void **state)
{
    (void)state;
    struct addr vip = address("10.0.0.100:1");
    struct neigh_frame frame;
    struct neigh_said said;
    for (int reply = 0; reply < 2; reply++) {
        neigh_arp_announce(&frame, mac, &vip, reply != 0);
        assert_int_equal(frame.len, NEIGH_ARP_LEN);
        assert_int_equal(frame.bytes[21], reply != 0 ? 2 : 1);
        assert_int_equal(frame.bytes[0], 0xff);
        assert_memory_equal(frame.bytes + 38, &vip.in4.sin_addr, 4);
        assert_true(neigh_parse_arp(frame.bytes, frame.len, &said));
        assert_int_equal(addr_compare(&said.address, &vip), 0);
        assert_memory_equal(said.mac, mac, sizeof(mac));
    }
}

static void test_arp_that_is_none(void **state)
{
    (void)state;
    struct addr vip = address("10.0.0.100:1");
    static const struct {
        size_t at;
        uint8_t value;
    } spoilt[] = {{12, 0x86}, {15, 6}, {16, 0x86}, {18, 8},
                  {19, 16},   {21, 8}, {20, 1},    {22, 0x01} /* a group's MAC */};
    struct neigh_frame frame;
    struct neigh_said said;
    for (size_t i = 0; i < ARRAY_LEN(spoilt); i++) {
        neigh_arp_announce(&frame, mac, &vip, false);
        frame.bytes[spoilt[i].at] = spoilt[i].value;
        assert_false(neigh_parse_arp(frame.bytes, frame.len, &said));
    }
    neigh_arp_announce(&frame, mac, &vip, false);
    for (size_t len = 0; len < frame.len; len++) {
        assert_false(neigh_parse_arp(frame.bytes, len, &said));
    }
}

/* RFC 4443 2.3, counted anew: the sum over everything, checksum included, is all ones. */
static void assert_checksum(const struct neigh_frame *frame)
{
    const uint8_t *ipv6 = frame->bytes + 14;
    size_t len = frame->len - 14 - 40;
    uint32_t sum = (uint32_t)len + 58;
    assert_int_equal(ipv6[4] * 256 + ipv6[5], len);
    assert_int_equal(ipv6[6], 58);
    assert_int_equal(ipv6[7], 255);
    for (size_t i = 8; i < 40 + len; i += 2) {
        sum += (uint32_t)ipv6[i] * 256 + ipv6[i + 1];
    }
    assert_int_equal((sum & 0xffff) + (sum >> 16), 0xffff);
}

static void test_solicitation(void **state)
{
    (void)state;
    static const uint8_t to[] = {0x33, 0x33, 0xff, 0x01, 0x01, 0x64};
    struct addr target = address("[2001:db8::1:164]:1"), source = address("[fe80::7]:1");
    struct addr group = address("[ff02::1:ff01:164]:1"), nobody = {0};
    struct neigh_frame frame;
    neigh_solicit(&frame, mac, &source, &target);
    assert_int_equal(frame.len, NEIGH_ND_LEN);
    assert_memory_equal(frame.bytes, to, sizeof(to));
    assert_memory_equal(frame.bytes + 14 + 8, &source.in6.sin6_addr, 16);
    assert_memory_equal(frame.bytes + 14 + 24, &group.in6.sin6_addr, 16);
    assert_int_equal(frame.bytes[54], 135);
    assert_int_equal(frame.bytes[54 + 24], 1);
    assert_memory_equal(frame.bytes + 54 + 26, mac, sizeof(mac));
    assert_checksum(&frame);

    neigh_solicit(&frame, mac, &nobody, &target); /* RFC 4861 4.3: no option then */
    assert_int_equal(frame.len, NEIGH_ND_LEN - 8);
    assert_checksum(&frame);
}

static void test_advertisement(void **state)
{
    (void)state;
    struct addr vip = address("[2001:db8::164]:1");
    struct neigh_frame frame;
    struct neigh_said said;
    for (int router = 0; router < 2; router++) {
        neigh_advertise(&frame, mac, &vip, router != 0);
        assert_int_equal(frame.len, NEIGH_ND_LEN);
        assert_checksum(&frame);
        assert_int_equal(frame.bytes[54 + 4], router != 0 ? 0xa0 : 0x20);
        assert_true(neigh_parse_advert(frame.bytes + 54, frame.len - 54, 255, &said));
        assert_int_equal(addr_compare(&said.address, &vip), 0);
        assert_memory_equal(said.mac, mac, sizeof(mac));
    }
    assert_false(neigh_parse_advert(frame.bytes + 54, frame.len - 54, 254, &said));
    for (size_t len = 0; len < frame.len - 54; len++) {
        assert_false(neigh_parse_advert(frame.bytes + 54, len, 255, &said));
    }
}

static void test_advertisements_that_are_none(void **state)
{
    (void)state;
    struct addr vip = address("[2001:db8::164]:1");
    static const struct {
        size_t at;
        uint8_t value;
    } spoilt[] = {{0, 135}, {1, 1}, {8, 0xff}, {25, 0}, {25, 2}, {24, 1}, {26, 0x33}};
    struct neigh_frame frame;
    struct neigh_said said;
    for (size_t i = 0; i < ARRAY_LEN(spoilt); i++) {
        neigh_advertise(&frame, mac, &vip, false);
        frame.bytes[54 + spoilt[i].at] = spoilt[i].value;
        assert_false(neigh_parse_advert(frame.bytes + 54, frame.len - 54, 255, &said));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_arp_probe),
        cmocka_unit_test(test_arp_announcements),
        cmocka_unit_test(test_arp_that_is_none),
        cmocka_unit_test(test_solicitation),
        cmocka_unit_test(test_advertisement),
        cmocka_unit_test(test_advertisements_that_are_none),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
