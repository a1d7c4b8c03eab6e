/*
 * The probes of a shared address obey the address policy, also after the rules are in place. The
 * test takes the turns of the beat thread in virtual time, in a network namespace of its own.
 */
#include "node/base/mem.h"
#include "node/vip/beat_int.h"
#include "tests/support/unit.h"
#include "tests/unit/node/vip/run.h"

#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <sched.h>

enum {
    SELF = 1,
    PEER = 2,
    KEY = 77,
    TURN_MS = 300,    /* after which both kinds of probes are due */
    ROUND_PROBES = 3, /* two echoes of the checkup, and the holder's echo for the peer */
};

static char first[] = "first", second[] = "second";
static char *const only_first[] = {first}, *const both[] = {first, second};

static bool has_namespace;
static struct beat_thread *thread;
static struct beat_place place;
static int capture_fd;

static struct addr ip(const char *text)
{
    struct addr addr;
    assert_int_equal(addr_parse_ip(text, strlen(text), &addr), RC_OK);
    return addr;
}

/* Without ARP, and with a carrier from the start, a packet leaves within the call that sends it. */
static int add_links(void **state UNUSED)
{
    static const char *const lines[] = {
        "ip link add first type veth peer name first-peer",
        "ip link add second type veth peer name second-peer",
        "ip link set first-peer up",
        "ip link set second-peer up",
        "ip link set first arp off up",
        "ip link set second arp off up",
        "ip address add 192.0.2.1/24 dev first",
    };
    has_namespace = unshare(CLONE_NEWNET) == 0;
    for (size_t i = 0; has_namespace && i < ARRAY_LEN(lines); i++) {
        assert_true(run(lines[i]));
    }
    return 0;
}

static void ignore(void *ctx UNUSED)
{
}

static void ignore_change(void *ctx UNUSED, uint64_t key UNUSED)
{
}

/* This node becomes the holder of an address on `first`, and shares it with one peer. */
static void start_holder(struct address_policy policy)
{
    static const struct claim_ops ops = {
        .hold = beat_links_hold, .event = beat_event, .changed = ignore_change, .wills = ignore};
    if (!has_namespace) {
        print_message("network namespaces are not permitted here\n");
        skip();
    }
    const struct steer_port http = {80, IPPROTO_TCP, 0};
    const struct steer_spread spread = {.port_count = 1, .ports = {http}};
    place = (struct beat_place){
        .key = KEY,
        .at = {.addr = ip("192.0.2.100"), .ifindex = (int)if_nametoindex(first)},
        .offer = {.is_shared = true, .weight = 1, .addr = ip("192.0.2.1"), .spread = spread}};
    thread = mem_new(sizeof(*thread));
    thread->config.is.self = SELF;
    thread->now_ms = 100000;
    thread->places = &place;
    thread->place_count = 1;
    thread->core = claim_new(SELF, 1, &ops, thread);
    const struct vip_net_config config = {.no_guard = true, .policy = policy};
    assert_int_equal(vip_net_open(&config, &thread->net, NULL), RC_OK);

    const struct claim_vip vip = {
        .key = KEY, .candidates = &(struct claim_candidate){.id = SELF}, .candidate_count = 1};
    const struct claim_world world = {.ready = true, .vips = &vip, .vip_count = 1};
    claim_set_world(thread->core, &world, thread->now_ms);
    claim_resume(thread->core, KEY, 1, thread->now_ms);
    beat_forward_world(thread);
    const struct share_table table = {
        .version = {.author = SELF, .term = 1, .counter = 1},
        .spread = spread,
        .port_count = 1,
        .ports = {{.port = http}},
        .count = 2,
        .rows = {{.id = SELF, .addr = place.offer.addr},
                 {.id = PEER, .addr = ip("192.0.2.2"), .state = SHARE_PROBING}}};
    share_adopt(thread->forwardings[0].share, &table, thread->now_ms);
    capture_fd = socket(AF_PACKET, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, htons(ETH_P_ALL));
    assert_true(capture_fd >= 0);
}

static int stop_holder(void **state UNUSED)
{
    if (thread != NULL) {
        (void)close(capture_fd);
        beat_forward_stop(thread, NULL);
        vip_net_close(thread->net);
        steer_end_all(&thread->steers);
        claim_free(thread->core);
        MEM_FREE(thread);
    }
    return 0;
}

/* Takes a turn in a world that names this interface. Returns how many probes have left on it. */
static size_t turn_on(const char *interface)
{
    place.at.ifindex = (int)if_nametoindex(interface);
    thread->now_ms += TURN_MS;
    beat_forward_world(thread);
    while (thread->forward_due_ms <= thread->now_ms) { /* a turn that is preempted does nothing */
        beat_forward_turn(thread);
    }
    size_t probes = 0;
    struct iphdr header;
    struct sockaddr_ll link = {0};
    socklen_t len = sizeof(link);
    while (recvfrom(capture_fd, &header, sizeof(header), 0, (struct sockaddr *)&link, &len) > 0) {
        probes += link.sll_ifindex == place.at.ifindex && link.sll_pkttype == PACKET_OUTGOING &&
                  link.sll_protocol == htons(ETH_P_IP) &&
                  header.daddr == place.at.addr.in4.sin_addr.s_addr;
    }
    return probes;
}

static void probes_follow_the_address_to_a_permitted_interface(void **state UNUSED)
{
    start_holder((struct address_policy){.interfaces = both, .interface_count = 2});
    (void)turn_on(first); /* installs the rules */
    assert_int_equal(turn_on(first), ROUND_PROBES);
    assert_int_equal(turn_on(second), ROUND_PROBES);
}

static void no_probe_leaves_on_a_forbidden_interface(void **state UNUSED)
{
    start_holder((struct address_policy){.interfaces = only_first, .interface_count = 1});
    (void)turn_on(first); /* installs the rules */
    assert_int_equal(turn_on(first), ROUND_PROBES);
    assert_int_equal(turn_on(second), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(probes_follow_the_address_to_a_permitted_interface, stop_holder),
        cmocka_unit_test_teardown(no_probe_leaves_on_a_forbidden_interface, stop_holder),
    };
    return cmocka_run_group_tests(tests, add_links, NULL);
}
