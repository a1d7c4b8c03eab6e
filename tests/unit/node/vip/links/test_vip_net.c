/*
 * Addresses, frames and the guard against a real kernel: two network namespaces and a wire between.
 * Skipped where namespaces are not permitted or iproute2 is missing. This program is its own guard.
 *
 * "here" holds addresses, "there" asks for them and rivals. Waiting is for events, with a limit
 * that only a hopeless machine meets.
 */
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/vip/guard.h"
#include "node/vip/links/leftover.h"
#include "node/vip/links/vip_net_int.h"
#include "tests/support/unit.h"
#include "tests/unit/node/vip/run.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

enum { LIMIT_MS = 20000 };

static bool permitted;
static int here_ns, there_ns;
static struct vip_net *here, *there;

/* What callbacks said, here and there. */
struct heard {
    unsigned probes, foreign, lost, links, guards;
    uint64_t probe_id;
    bool answered, up;
    uint8_t mac[VIP_MAC_LEN];
    struct addr address;
};
static struct heard heard_here, heard_there;

static void on_probe(void *ctx, uint64_t id, const uint8_t *mac)
{
    struct heard *heard = ctx;
    heard->probes++;
    heard->probe_id = id;
    heard->answered = mac != NULL;
    if (mac != NULL) {
        memcpy(heard->mac, mac, VIP_MAC_LEN);
    }
}

static void on_foreign(void *ctx, const struct addr *address, const uint8_t mac[VIP_MAC_LEN])
{
    struct heard *heard = ctx;
    heard->foreign++;
    heard->address = *address;
    memcpy(heard->mac, mac, VIP_MAC_LEN);
}

static void on_lost(void *ctx, const struct addr *address)
{
    struct heard *heard = ctx;
    heard->lost++;
    heard->address = *address;
}

static void on_link(void *ctx, int ifindex, bool up)
{
    struct heard *heard = ctx;
    (void)ifindex;
    heard->links++;
    heard->up = up;
}

static void on_guard(void *ctx, bool again)
{
    struct heard *heard = ctx;
    heard->guards += again ? 1 : 100;
}

/* ---- the lab ---- */

static void enter(int ns)
{
    assert_int_equal(setns(ns, CLONE_NEWNET), 0);
}

static bool make_lab(void)
{
    char line[200];
    if (unshare(CLONE_NEWNET) != 0 && unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0) {
        return false;
    }
    here_ns = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
    if (vip_net_lacks() != 0 || unshare(CLONE_NEWNET) != 0) {
        return false;
    }
    there_ns = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
    enter(here_ns);
    (void)snprintf(line, sizeof(line), "ip link add h0 type veth peer name t0 netns /proc/%d/fd/%d",
                   (int)getpid(), there_ns);
    if (!run(line) || !run("ip link set lo up") || !run("ip address add 10.9.0.1/24 dev h0") ||
        !run("ip address add 2001:db8:9::1/64 dev h0 nodad") || !run("ip link set h0 up") ||
        !run("ip route add default via 10.9.0.2")) {
        return false;
    }
    enter(there_ns);
    bool made = run("ip link set lo up") && run("ip address add 10.9.0.2/24 dev t0") &&
                run("ip address add 2001:db8:9::2/64 dev t0 nodad") && run("ip link set t0 up");
    enter(here_ns);
    return made;
}

static struct addr address(const char *text)
{
    struct addr addr;
    struct err_info err;
    assert_int_equal(addr_parse(text, &addr, &err), RC_OK);
    addr_set_port(&addr, 0);
    return addr;
}

static int ifindex_of(const char *name, const char *around)
{
    struct addr addr = address(around);
    struct vip_link link;
    struct err_info err = {0};
    assert_int_equal(vip_link_find(&addr, name, &link, &err), RC_OK);
    return link.ifindex;
}

static struct vip_net *open_net(struct heard *heard, bool guard, uint32_t fence_ms)
{
    const struct vip_net_config config = {.ops = {.probe_done = on_probe,
                                                  .foreign = on_foreign,
                                                  .lost = on_lost,
                                                  .link = on_link,
                                                  .guard_gone = on_guard},
                                          .ctx = heard,
                                          .no_guard = !guard,
                                          .fence_ms = fence_ms};
    struct vip_net *net = NULL;
    struct err_info err = {0};
    int rc = vip_net_open(&config, &net, &err);
    if (rc != RC_OK) {
        print_error("%s\n", err.text);
    }
    assert_int_equal(rc, RC_OK);
    return net;
}

/* Turn both until the counter has that value. */
static void until(const unsigned *counter, unsigned value)
{
    uint64_t limit = time_mono_ms() + LIMIT_MS;
    while (*counter < value) {
        struct pollfd fds[2] = {{.fd = -1, .events = POLLIN}, {.fd = -1, .events = POLLIN}};
        uint64_t now = time_mono_ms(), due = now + 1000;
        assert_true(now < limit);
        if (here != NULL) {
            fds[0].fd = vip_net_fd(here);
            due = MIN(due, vip_net_due(here));
        }
        if (there != NULL) {
            fds[1].fd = vip_net_fd(there);
            due = MIN(due, vip_net_due(there));
        }
        (void)poll(fds, 2, due > now ? (int)(due - now) : 0);
        if (here != NULL) {
            vip_net_run(here, time_mono_ms());
        }
        if (there != NULL) {
            vip_net_run(there, time_mono_ms());
        }
    }
}

struct find {
    struct addr address;
    int ifindex;
    bool found, ours;
};

static void look(void *arg, const struct addr *found, int ifindex, bool ours)
{
    struct find *find = arg;
    if (addr_compare(found, &find->address) == 0) {
        find->found = true;
        find->ifindex = ifindex;
        find->ours = ours;
    }
}

/* Where the kernel of the present namespace has the address; 0: nowhere. */
static int where(const char *text)
{
    struct find find = {.address = address(text)};
    struct err_info err;
    assert_int_equal(vip_net_each(look, &find, &err), RC_OK);
    return find.found ? find.ifindex : 0;
}

/* Does anybody answer for it, as seen from the other side? */
static bool answered(const char *text)
{
    struct addr addr = address(text);
    struct err_info err;
    struct vip_link link;
    static uint64_t id;
    unsigned before = heard_there.probes;
    enter(there_ns);
    assert_int_equal(vip_link_find(&addr, "t0", &link, &err), RC_OK);
    assert_int_equal(vip_net_probe(there, &addr, link.ifindex, ++id, 0, time_mono_ms()), RC_OK);
    enter(here_ns);
    until(&heard_there.probes, before + 1);
    assert_int_equal(heard_there.probe_id, id);
    return heard_there.answered;
}

/* Sooner or later: a link that has just come up may not speak IPv6 yet. */
static void assert_answered(const char *text)
{
    uint64_t limit = time_mono_ms() + LIMIT_MS;
    while (!answered(text)) {
        assert_true(time_mono_ms() < limit);
    }
}

static int setup(void **state)
{
    (void)state;
    if (permitted) {
        memset(&heard_here, 0, sizeof(heard_here));
        memset(&heard_there, 0, sizeof(heard_there));
        enter(there_ns);
        there = open_net(&heard_there, false, 0);
        enter(here_ns);
        here = open_net(&heard_here, true, LIMIT_MS);
    }
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    vip_net_close(here);
    vip_net_close(there);
    here = there = NULL;
    return 0;
}

#define NEEDS_LAB()                                                                                \
    do {                                                                                           \
        if (!permitted) {                                                                          \
            print_message("network namespaces are not permitted here\n");                          \
            skip();                                                                                \
        }                                                                                          \
    } while (0)

static void hold(const char *text)
{
    struct addr addr = address(text);
    struct err_info err = {0};
    int rc = vip_net_hold(here, &addr, ifindex_of("", text), time_mono_ms(), &err);
    if (rc != RC_OK) {
        print_error("%s\n", err.text);
    }
    assert_int_equal(rc, RC_OK);
}

static void drop(const char *text)
{
    struct addr addr = address(text);
    struct err_info err;
    assert_int_equal(vip_net_drop(here, &addr, &err), RC_OK);
}

static const char *const vips[] = {"10.9.0.100:1", "[2001:db8:9::100]:1"};

/* ---- tests ---- */

static void test_finding_the_link(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr inside = address("10.9.0.77:1"), outside = address("192.0.2.1:1");
    struct vip_link link;
    struct err_info err = {0};
    assert_int_equal(vip_link_find(&inside, NULL, &link, &err), RC_OK);
    assert_string_equal(link.name, "h0");
    assert_true(link.up);
    assert_int_equal(vip_link_find(&outside, "h0", &link, &err), RC_OK); /* as it was told */
    assert_int_equal(vip_link_find(&outside, NULL, &link, &err), RC_NOT_FOUND);
    assert_non_null(strstr(err.text, "10.9.0.1/24 on h0"));
    assert_int_equal(vip_link_find(&inside, "eth9", &link, &err), RC_NOT_FOUND);
    assert_int_equal(vip_link_find(&inside, "lo", &link, &err), RC_UNSUPPORTED);
}

static void test_hold_and_drop(void **state)
{
    (void)state;
    NEEDS_LAB();
    for (size_t i = 0; i < ARRAY_LEN(vips); i++) {
        struct addr addr = address(vips[i]);
        struct err_info err;
        assert_false(answered(vips[i]));
        hold(vips[i]);
        assert_true(vip_net_holds(here, &addr));
        assert_int_equal(where(vips[i]), ifindex_of("h0", vips[i]));
        assert_answered(vips[i]);
        assert_memory_equal(heard_there.mac, machine_link_named(&here->machine, "h0")->link.mac,
                            VIP_MAC_LEN);
        hold(vips[i]); /* announces anew, changes nothing */
        assert_answered(vips[i]);
        drop(vips[i]);
        assert_int_equal(where(vips[i]), 0);
        assert_false(answered(vips[i]));
        assert_int_equal(vip_net_drop(here, &addr, &err), RC_NOT_FOUND);
    }
    struct vip_net_stats stats;
    vip_net_stats(here, &stats);
    assert_int_equal(stats.held, 0);
    assert_int_equal(heard_here.lost, 0);
    assert_true(stats.announced_frames >= 3);
}

static void test_what_is_somebodys_own_is_not_held(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr own = address("10.9.0.1:1");
    struct err_info err = {0};
    int ifindex = ifindex_of("h0", "10.9.0.1:1");
    assert_int_equal(vip_net_hold(here, &own, ifindex, time_mono_ms(), &err), RC_EXISTS);
    assert_non_null(strstr(err.text, "/24 on h0"));
    assert_int_equal(vip_net_drop(here, &own, &err), RC_NOT_FOUND);
    own = address("10.9.0.100:1");
    assert_int_equal(vip_net_hold(here, &own, 9999, time_mono_ms(), &err), RC_NOT_FOUND);
    assert_false(vip_net_holds(here, &own));
}

static void test_a_rival_is_heard(void **state)
{
    (void)state;
    NEEDS_LAB();
    for (size_t i = 0; i < ARRAY_LEN(vips); i++) {
        struct addr addr = address(vips[i]);
        struct err_info err;
        unsigned before = heard_here.foreign;
        hold(vips[i]);
        enter(there_ns);
        int ifindex = ifindex_of("t0", vips[i]);
        assert_int_equal(vip_net_hold(there, &addr, ifindex, time_mono_ms(), &err), RC_OK);
        enter(here_ns);
        until(&heard_here.foreign, before + 1);
        assert_int_equal(addr_compare(&heard_here.address, &addr), 0);
        assert_memory_equal(heard_here.mac, machine_link_named(&there->machine, "t0")->link.mac,
                            VIP_MAC_LEN);
        before = heard_there.foreign; /* and the answer to that */
        vip_net_announce(here, &addr, time_mono_ms() + 1000);
        until(&heard_there.foreign, before + 1);
        assert_int_equal(vip_net_drop(there, &addr, &err), RC_OK);
        drop(vips[i]);
    }
}

static uint32_t arp_ignore(void)
{
    here->machine.stale = true;
    struct err_info err;
    assert_int_equal(machine_refresh(&here->machine, &err), RC_OK);
    return machine_link_named(&here->machine, "h0")->arp_ignore;
}

static void test_quiet(void **state)
{
    (void)state;
    NEEDS_LAB();
    for (size_t i = 0; i < ARRAY_LEN(vips); i++) {
        struct addr addr = address(vips[i]);
        struct err_info err;
        struct vip_net_stats stats;
        assert_int_equal(vip_net_quiet(here, &addr, &err), RC_NOT_FOUND);
        hold(vips[i]);
        assert_answered(vips[i]);
        assert_int_equal(vip_net_quiet(here, &addr, &err), RC_OK);
        assert_int_equal(vip_net_quiet(here, &addr, &err), RC_OK);
        vip_net_stats(here, &stats);
        assert_int_equal(stats.quiet, 1);
        assert_int_equal(where(vips[i]), machine_loopback(&here->machine)->link.ifindex);
        assert_false(answered(vips[i]));
        assert_answered(i == 0 ? "10.9.0.1:1" : "[2001:db8:9::1]:1");
        assert_int_equal(arp_ignore(), i == 0 ? 3 : 0);
        hold(vips[i]); /* back */
        assert_answered(vips[i]);
        assert_int_equal(arp_ignore(), 0);
        assert_int_equal(vip_net_quiet(here, &addr, &err), RC_OK);
        drop(vips[i]);
        assert_int_equal(where(vips[i]), 0);
        assert_int_equal(arp_ignore(), 0);
    }
}

static void set_route_localnet(const char *link, int value)
{
    char path[100];
    (void)snprintf(path, sizeof(path), "/proc/sys/net/ipv4/conf/%s/route_localnet", link);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_int_equal(dprintf(fd, "%d", value), 1);
    (void)close(fd);
}

static void test_quiet_with_route_localnet(void **state)
{
    static const char *const links[] = {"all", "lo"};
    (void)state;
    NEEDS_LAB();
    struct addr addr = address(vips[0]);
    for (size_t i = 0; i < ARRAY_LEN(links); i++) {
        set_route_localnet(links[i], 1);
        assert_int_equal(arp_ignore(), 0); /* also reads the links again */
        hold(vips[0]);
        assert_int_equal(vip_net_quiet(here, &addr, NULL), RC_OK);
        assert_false(answered(vips[0]));
        assert_answered("10.9.0.1:1");
        drop(vips[0]);
        assert_int_equal(arp_ignore(), 0);
        set_route_localnet(links[i], 0);
    }
}

static void test_route_localnet_may_come_later(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr addr = address(vips[0]);
    hold(vips[0]);
    assert_int_equal(vip_net_quiet(here, &addr, NULL), RC_OK);
    assert_int_equal(arp_ignore(), 3);
    set_route_localnet("all", 1);
    vip_net_repair_hush(here, here->arp_due_ms);
    assert_false(answered(vips[0]));
    drop(vips[0]);
    assert_int_equal(arp_ignore(), 0);
    set_route_localnet("all", 0);
}

static void test_an_address_taken_away_is_lost(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr addr = address(vips[0]);
    hold(vips[0]);
    assert_true(run("ip address del 10.9.0.100/32 dev h0"));
    until(&heard_here.lost, 1);
    assert_int_equal(addr_compare(&heard_here.address, &addr), 0);
    assert_false(vip_net_holds(here, &addr));
    hold(vips[0]);
    drop(vips[0]);
    assert_false(answered(vips[0]));
    assert_int_equal(heard_here.lost, 1);
}

static void test_a_link_goes_down_and_up(void **state)
{
    (void)state;
    NEEDS_LAB();
    hold(vips[0]);
    enter(there_ns);
    assert_true(run("ip link set t0 down"));
    enter(here_ns);
    until(&heard_here.links, 1);
    assert_false(heard_here.up);
    enter(there_ns);
    assert_true(run("ip link set t0 up"));
    enter(here_ns);
    until(&heard_here.links, 2);
    assert_true(heard_here.up);
    assert_answered(vips[0]);
    drop(vips[0]);
}

static void test_the_gateway_answers(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr vip = address(vips[0]), vip6 = address(vips[1]);
    int ifindex = ifindex_of("h0", vips[0]);
    assert_int_equal(vip_net_probe_gateway(here, &vip, ifindex, 5, 1000, time_mono_ms()), RC_OK);
    until(&heard_here.probes, 1);
    assert_int_equal(heard_here.probe_id, 5);
    assert_true(heard_here.answered);
    assert_memory_equal(heard_here.mac, machine_link_named(&there->machine, "t0")->link.mac,
                        VIP_MAC_LEN);
    assert_int_equal(vip_net_probe_gateway(here, &vip6, ifindex, 6, 0, time_mono_ms()),
                     RC_NOT_FOUND);
    assert_int_equal(vip_net_probe_due(here), UINT64_MAX);
}

/* ---- the guard ---- */

/* Wait until the kernel does not have it any more. */
static void until_gone(const char *text)
{
    uint64_t limit = time_mono_ms() + LIMIT_MS;
    while (where(text) != 0) {
        assert_true(time_mono_ms() < limit);
        (void)poll(NULL, 0, 1);
    }
}

/* A router of its own that holds the addresses, one of them quiet, and then only sleeps. */
static pid_t start_router(const struct addr *will_to, pid_t *ret_guard)
{
    int ready[2];
    assert_int_equal(pipe2(ready, O_CLOEXEC), 0);
    pid_t pid = fork();
    if (pid == 0) {
        struct addr vip = address(vips[0]);
        struct err_info err;
        vip_net_close(here);
        here = open_net(&heard_here, true, LIMIT_MS);
        hold(vips[0]);
        assert_int_equal(vip_net_quiet(here, &vip, &err), RC_OK);
        hold(vips[1]);
        hold("10.9.0.101:1");
        assert_int_equal(vip_net_will(here, 3, will_to, "gone", 4), RC_OK);
        assert_int_equal(write(ready[1], &here->guard.pid, sizeof(pid_t)), sizeof(pid_t));
        for (;;) {
            (void)pause();
        }
    }
    assert_true(pid > 0);
    (void)close(ready[1]);
    assert_int_equal(read(ready[0], ret_guard, sizeof(*ret_guard)), sizeof(*ret_guard));
    (void)close(ready[0]);
    return pid;
}

static void test_a_killed_router_leaves_nothing(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr to = address("127.0.0.1:1");
    socklen_t len = sizeof(to);
    char will[8];
    pid_t guard = -1;
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, &to.sa, addr_len(&to)), 0);
    assert_int_equal(getsockname(fd, &to.sa, &len), 0);

    pid_t router = start_router(&to, &guard);
    assert_int_not_equal(where(vips[0]), 0);
    assert_int_not_equal(where(vips[1]), 0);
    assert_int_equal(arp_ignore(), 3);
    assert_int_equal(kill(guard, SIGTERM), 0);
    assert_int_equal(kill(guard, SIGINT), 0);
    assert_int_equal(kill(router, SIGKILL), 0);
    assert_int_equal(waitpid(router, NULL, 0), router);
    uint64_t killed = time_mono_ms();
    until_gone(vips[0]);
    until_gone(vips[1]);
    until_gone("10.9.0.101:1");
    print_message("gone %d ms after the router\n", (int)(time_mono_ms() - killed));
    assert_int_equal(recv(fd, will, sizeof(will), 0), 4);
    assert_memory_equal(will, "gone", 4);
    uint64_t limit = time_mono_ms() + LIMIT_MS;
    while (arp_ignore() != 0 || kill(guard, 0) == 0) {
        assert_true(time_mono_ms() < limit);
        (void)poll(NULL, 0, 1);
    }
    (void)close(fd);
}

static void test_a_guard_that_dies_is_replaced(void **state)
{
    (void)state;
    NEEDS_LAB();
    hold(vips[0]);
    pid_t first = here->guard.pid;
    assert_int_equal(kill(first, SIGKILL), 0);
    until(&heard_here.guards, 1);
    assert_int_equal(heard_here.guards, 1);
    assert_int_not_equal(here->guard.pid, first);
    assert_int_not_equal(where(vips[0]), 0);
    /* The new one knows: it removes the address when it is left alone with it. */
    guard_link_stop(&here->guard);
    until(&heard_here.lost, 1);
    assert_int_equal(where(vips[0]), 0);
}

static void test_silence_is_fenced(void **state)
{
    (void)state;
    NEEDS_LAB();
    vip_net_close(here);
    here = open_net(&heard_here, true, 500);
    hold(vips[0]);
    until_gone(vips[0]); /* because nobody turns vip_net_run */
    until(&heard_here.lost, 1);
    hold(vips[0]);
    assert_answered(vips[0]);
    vip_net_close(here);
    here = NULL;
    assert_int_equal(where(vips[0]), 0);
}

static void test_left_overs_can_be_dropped(void **state)
{
    (void)state;
    NEEDS_LAB();
    struct addr vip = address(vips[0]);
    struct find find = {.address = vip};
    struct err_info err;
    int ifindex = ifindex_of("h0", vips[0]);
    assert_int_equal(netlink_add_address(&here->machine.netlink, &vip, ifindex, false, &err),
                     RC_OK);
    assert_int_equal(vip_net_each(look, &find, &err), RC_OK);
    assert_true(find.ours);
    assert_false(vip_net_holds(here, &vip));
    drop(vips[0]);
    assert_int_equal(where(vips[0]), 0);
}

/* ---- what the previous process hands over ---- */

static void adopt_as(int mode, const struct addr *addr, int ifindex)
{
    static struct anycast_legacy legacy = {.count = 1};
    legacy.addresses[0] = (struct anycast_inherited){*addr, true};
    if (mode == 0) {
        vip_net_adopt(here, addr, ifindex, time_mono_ms());
    } else if (mode == 1) {
        vip_net_adopt_quiet(here, addr, &(struct vip_quiet_link){.ifindex = ifindex});
    } else {
        anycast_adopt(here, &legacy, time_mono_ms());
    }
}

static void test_a_forbidden_address_is_removed_instead_of_adopted(void **state UNUSED)
{
    NEEDS_LAB();
    const struct addr vip = address(vips[0]);
    int h0 = ifindex_of("h0", vips[0]), lo = machine_loopback(&here->machine)->link.ifindex;
    char *interface = (char[]){"h1"};
    struct cidr network;
    assert_int_equal(cidr_parse("10.9.0.0/26", &network, NULL), RC_OK);
    for (int i = 0; i < 5; i++) {
        int mode = i % 3;
        struct footprint footprint = {0};
        here->policy = i < 3 ? (struct address_policy){&network, 1, NULL, 0}
                             : (struct address_policy){NULL, 0, &interface, 1};
        assert_int_equal(
            netlink_add_address(&here->machine.netlink, &vip, mode == 0 ? h0 : lo, mode != 0, NULL),
            RC_OK);
        adopt_as(mode, &vip, h0);
        vip_net_announce(here, &vip, time_mono_ms());
        assert_int_equal(vip_net_quiet(here, &vip, NULL), RC_NOT_FOUND);
        vip_net_footprint(here, &footprint);
        assert_int_equal(footprint.address_count, 0);
        assert_int_equal(here->stats.announced_frames, 0);
        assert_int_equal(where(vips[0]), 0);
        MEM_FREE(here->anycast.addresses);
    }
}

static void test_remembered_arp_settings_only_undo_changes_of_skein(void **state UNUSED)
{
    NEEDS_LAB();
    static const struct {
        uint32_t present, remembered, restored;
    } cases[] = {{0, 8, 0}, {1, 8, 1}, {3, 2, 3}, {2, 0, 2}, {8, 0, 8},
                 {3, 4, 4}, {1, 3, 3}, {1, 0, 0}, {3, 0, 0}};
    static struct anycast_legacy legacy = {.arp_count = 1};
    const struct addr vip = address(vips[0]);
    int h0 = ifindex_of("h0", vips[0]);
    for (size_t i = 0; i < 3 * ARRAY_LEN(cases); i++) {
        uint32_t present = cases[i / 3].present, remembered = cases[i / 3].remembered;
        legacy.arps[0] = (struct guard_arp){h0, remembered, 0};
        assert_int_equal(netlink_set_arp(&here->machine.netlink, h0, present, 2, NULL), RC_OK);
        assert_int_equal(arp_ignore(), present); /* also reads the links again */
        if (i % 3 == 0) {
            assert_int_equal(leftover_restore_arp(legacy.arps, 1, NULL), RC_OK);
        } else if (i % 3 == 1) {
            anycast_adopt(here, &legacy, time_mono_ms());
            assert_true(arp_ignore() == present || arp_ignore() == ARP_IGNORE_HOST);
            vip_net_unhush_all(here);
        } else {
            vip_net_adopt_quiet(here, &vip, &(struct vip_quiet_link){h0, remembered, 0});
            assert_true(arp_ignore() == present || arp_ignore() == ARP_IGNORE_HOST);
            assert_int_equal(vip_net_drop(here, &vip, NULL), RC_NOT_FOUND);
        }
        assert_int_equal(arp_ignore(), cases[i / 3].restored);
    }
}

static void test_many(void **state)
{
    (void)state;
    NEEDS_LAB();
    char text[64];
    struct vip_net_stats stats;
    struct err_info err;
    for (int i = 0; i < VIP_HELD_MAX; i++) {
        (void)snprintf(text, sizeof(text), "10.9.0.%d:1", 3 + i % 250);
        struct addr addr = address(text);
        addr.in4.sin_addr.s_addr += htonl((uint32_t)(i / 250) << 16);
        assert_int_equal(vip_net_hold(here, &addr, ifindex_of("h0", text), time_mono_ms(), &err),
                         RC_OK);
    }
    struct addr more = address("10.200.0.1:1");
    assert_int_equal(vip_net_hold(here, &more, ifindex_of("h0", vips[0]), time_mono_ms(), &err),
                     RC_FULL);
    vip_net_stats(here, &stats);
    assert_int_equal(stats.held, VIP_HELD_MAX);
    assert_answered("10.9.0.252:1");
    vip_net_close(here); /* removes them all */
    here = NULL;
    assert_int_equal(where("10.9.0.252:1"), 0);
    assert_int_equal(where("10.9.0.3:1"), 0);
}

int main(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], VIP_GUARD_FLAG) == 0) {
        return vip_guard_main(argc, argv);
    }
    permitted = make_lab();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_finding_the_link, setup, teardown),
        cmocka_unit_test_setup_teardown(test_hold_and_drop, setup, teardown),
        cmocka_unit_test_setup_teardown(test_what_is_somebodys_own_is_not_held, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_rival_is_heard, setup, teardown),
        cmocka_unit_test_setup_teardown(test_quiet, setup, teardown),
        cmocka_unit_test_setup_teardown(test_quiet_with_route_localnet, setup, teardown),
        cmocka_unit_test_setup_teardown(test_route_localnet_may_come_later, setup, teardown),
        cmocka_unit_test_setup_teardown(test_an_address_taken_away_is_lost, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_link_goes_down_and_up, setup, teardown),
        cmocka_unit_test_setup_teardown(test_the_gateway_answers, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_killed_router_leaves_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_guard_that_dies_is_replaced, setup, teardown),
        cmocka_unit_test_setup_teardown(test_silence_is_fenced, setup, teardown),
        cmocka_unit_test_setup_teardown(test_left_overs_can_be_dropped, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_forbidden_address_is_removed_instead_of_adopted,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_remembered_arp_settings_only_undo_changes_of_skein,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_many, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
