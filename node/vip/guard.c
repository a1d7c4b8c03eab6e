/*
 * The guard process: one thread, a socket pair to read, a netlink socket to act.
 *
 * At the end of the stream, or when the router has been silent for the fence while addresses are
 * held: addresses are removed first (that is what others wait for), then the wills are sent, then
 * the links get their ARP settings back. After a fence the guard stays: the router may live again,
 * and then starts from nothing held.
 */
#include "node/vip/guard.h"

#include "node/base/fd_message.h"
#include "node/base/timesrc.h"
#include "node/vip/guard_state.h"
#include "node/vip/links/netlink.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    STATUS_USAGE = 64,
    GRACE_MS = 50,    /* for the router, after the guard itself was held up */
    WILL_REPEATS = 2, /* a datagram may get lost */
    CLOSING_MS = 20,  /* for the kernel to close what a killed router had open */
};

struct guard {
    int fd;
    pid_t router_pid;
    int router_fd;   /* of its process; -1: the system has no such descriptors */
    int will_fds[2]; /* IPv4, IPv6; opened before they are needed; -1 if there is no such family */
    uint64_t fence_ms;
    uint64_t heard_ms;
    struct netlink netlink;
    struct guard_state state;
};

static void send_wills(struct guard *guard)
{
    for (int repeat = 0; repeat < WILL_REPEATS; repeat++) {
        for (size_t i = 0; i < VIP_WILLS_MAX; i++) {
            const struct guard_will *will = &guard->state.wills[i];
            int fd = guard->will_fds[will->to.sa.sa_family == AF_INET6];
            if (will->len > 0 && fd >= 0) {
                /* Nobody is left to hear of a failure; the standbys have their own clocks. */
                (void)sendto(fd, will->bytes, will->len, MSG_DONTWAIT, &will->to.sa,
                             addr_len(&will->to));
            }
        }
    }
}

static void act(struct guard *guard)
{
    struct err_info err;
    struct guard_state *state = &guard->state;
    for (size_t i = 0; i < state->address_count; i++) {
        /* What is there no more, or goes with its link, is as good as removed. */
        if (!state->addresses[i].is_route) {
            (void)netlink_remove_address(&guard->netlink, &state->addresses[i].address,
                                         state->addresses[i].ifindex, &err);
        }
    }
    send_wills(guard);
    for (size_t i = 0; i < state->address_count; i++) {
        if (state->addresses[i].is_route) {
            (void)netlink_remove_local_route(&guard->netlink, &state->addresses[i].address,
                                             state->addresses[i].ifindex, &err);
        }
    }
    for (size_t i = 0; i < state->arp_count; i++) {
        (void)netlink_set_arp(&guard->netlink, state->arps[i].ifindex, state->arps[i].ignore,
                              state->arps[i].announce, &err);
    }
    memset(state, 0, sizeof(*state));
}

/* Read what is there. False: the router is gone. */
static bool hear(struct guard *guard)
{
    struct guard_record record;
    for (;;) {
        /* A descriptor of guard_link_lend only has to stay open. */
        int lent;
        ssize_t len =
            fd_message_receive(guard->fd, &record, sizeof(record), &lent, 1, MSG_DONTWAIT);
        if (len > 0) {
            guard->heard_ms = time_mono_ms();
            (void)guard_take(&guard->state, &record, (size_t)len); /* not one: it still lives */
        } else if (len == 0 || (errno != EAGAIN && errno != EINTR)) {
            return false;
        } else if (errno == EAGAIN) {
            return true;
        }
    }
}

static uint64_t current_fence_ms(const struct guard *guard)
{
    return guard->state.fence_ms != 0 ? guard->state.fence_ms : guard->fence_ms;
}

static int wait_ms(const struct guard *guard, uint64_t now)
{
    if (guard_idle(&guard->state)) {
        return -1;
    }
    uint64_t due = guard->heard_ms + current_fence_ms(guard);
    return due > now ? (int)MIN(due - now, (uint64_t)INT32_MAX) : 0;
}

/*
 * The end of the stream is one of many descriptors that the kernel closes when the router is
 * killed. Connections must be closed while the address is there: their resets cannot be sent
 * afterwards, and clients would wait for answers until they lose patience.
 */
static void wait_for_router(const struct guard *guard)
{
    struct pollfd gone = {.fd = guard->router_fd, .events = POLLIN};
    if (guard->router_fd >= 0) {
        (void)poll(&gone, 1, CLOSING_MS);
        return;
    }
    /* Before Linux 5.3 there is no such descriptor. */
    uint64_t deadline_ms = time_mono_ms() + CLOSING_MS;
    while (kill(guard->router_pid, 0) == 0 && time_mono_ms() < deadline_ms) {
        (void)poll(NULL, 0, 1);
    }
}

static void serve(struct guard *guard)
{
    guard->heard_ms = time_mono_ms();
    while (hear(guard)) {
        uint64_t before = time_mono_ms();
        int wait = wait_ms(guard, before);
        if (wait != 0) {
            struct pollfd ready = {.fd = guard->fd, .events = POLLIN};
            bool came = poll(&ready, 1, wait) > 0;
            /* Woken far too late: the machine stood still, and the router with it. */
            if (!came && wait > 0 && time_mono_ms() > before + (uint64_t)wait + GRACE_MS) {
                guard->heard_ms = time_mono_ms() + GRACE_MS - current_fence_ms(guard);
            }
            continue;
        }
        act(guard);
    }
    wait_for_router(guard);
    act(guard);
}

/* Its own session and name, no signals but SIGKILL, no descriptor but the one. */
static void detach(struct guard *guard)
{
    const struct sched_param soon = {.sched_priority = 1};
    static const int ignored[] = {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGPIPE, SIGUSR1, SIGUSR2};
    for (size_t i = 0; i < ARRAY_LEN(ignored); i++) {
        (void)signal(ignored[i], SIG_IGN);
    }
    (void)setsid();
    (void)prctl(PR_SET_NAME, "skein-guard");
    if (sched_setscheduler(0, SCHED_RR, &soon) != 0) {
        (void)setpriority(PRIO_PROCESS, 0,
                          -10); /* where it may; a small process runs soon anyway */
    }
    if (chdir("/") != 0) {
        return; /* harmless: it keeps a folder busy */
    }
    for (int fd = 3; fd < guard->fd; fd++) {
        (void)close(fd);
    }
    closefrom(guard->fd + 1); /* unlike close_range, it works before Linux 5.9 */
}

int vip_guard_main(int argc, char **argv)
{
    static struct guard guard;
    struct err_info err;
    char *end = NULL;
    if (argc != 5) {
        return STATUS_USAGE;
    }
    guard.fd = (int)strtol(argv[2], &end, 10);
    if (*end != '\0' || guard.fd < 3 || fcntl(guard.fd, F_SETFD, FD_CLOEXEC) != 0) {
        return STATUS_USAGE;
    }
    guard.fence_ms = strtoul(argv[3], &end, 10);
    if (*end != '\0' || guard.fence_ms == 0) {
        return STATUS_USAGE;
    }
    guard.router_pid = (pid_t)strtol(argv[4], &end, 10);
    if (*end != '\0' || guard.router_pid <= 0) {
        return STATUS_USAGE;
    }
    detach(&guard);
    if (netlink_open(&guard.netlink, &err) != RC_OK) {
        return 1; /* the router sees the end of the stream */
    }
    guard.will_fds[0] = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    guard.will_fds[1] = socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    guard.router_fd = (int)syscall(SYS_pidfd_open, guard.router_pid, 0);
    serve(&guard);
    return 0;
}
