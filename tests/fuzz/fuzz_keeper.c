/* unit: fuzz_node */
/*
 * Plays a compromised node against a keeper that has its capabilities, in a private network.
 *
 * The input is a list of steps. A step builds a valid request, or a heartbeat session with a
 * legacy, mail and worlds, and then overwrites bytes of it. Whatever arrives, the keeper must keep
 * to its settings: it adds no address outside them, removes none of the machine's, and starts only
 * their programs, with plain words.
 */
#include "node/base/check.h"
#include "node/base/fd_message.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/keeper/keeper.h"
#include "node/keeper/request.h"
#include "node/vip/beat_mail.h"
#include "node/vip/guard.h"
#include "node/vip/links/netlink.h"
#include "tests/fuzz/support/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <libmnl/libmnl.h>
#include <net/if.h>
#include <pthread.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <linux/capability.h>
#include <linux/rtnetlink.h>

enum { STEPS_MAX = 24, MAILS_MAX = 6, SELF = 1, PEER = 2, KEY = 7 };

#define COMMAND "/run/command"

static char *command[] = {(char[]){COMMAND}}, *arguments[] = {(char[]){"skeind"}, NULL};
static char *interfaces[] = {(char[]){"veth0"}, (char[]){"lo"}};
static struct cidr networks[2];
static struct keeper_config config = {
    .node_name = "n1",
    .program = "/run/skeind",
    .argv = arguments,
    .address_command = {command, 1, 1000},
    .dns_command = {command, 1, 1000},
    .policy = {networks, ARRAY_LEN(networks), interfaces, ARRAY_LEN(interfaces)},
};
static int permitted_link, other_link;
static bool has_held_address;

/* ---- programs ---- */

static _Thread_local int passed_fd;
static int guard_fd = -1;

int posix_spawn_file_actions_adddup2(posix_spawn_file_actions_t *actions UNUSED, int fd,
                                     int newfd UNUSED)
{
    passed_fd = fd;
    return 0;
}

/* A guard seems to start, and reads nothing. Other programs are checked, and fail to start. */
int posix_spawn(pid_t *pid, const char *path, const posix_spawn_file_actions_t *actions UNUSED,
                const posix_spawnattr_t *attrp UNUSED, char *const argv[],
                char *const envp[] UNUSED)
{
    if (argv == arguments) {
        ASSERT(path == config.program);
        return ENOENT;
    }
    if (strcmp(argv[1], VIP_GUARD_FLAG) == 0) {
        fds_close(&guard_fd, 1);
        guard_fd = dup(passed_fd);
        *pid = INT32_MAX;
        return 0;
    }
    size_t at = PROGRAM_ARGUMENT_VARIABLES;
    for (; strcmp(argv[at], "--") != 0; at++) {
        ASSERT(strncmp(argv[at], "SKEIN_", 6) == 0 && strpbrk(argv[at], " \n;&|$`'\"/<>") == NULL);
    }
    ASSERT(strcmp(argv[at + 1], COMMAND) == 0);
    for (at += 2; argv[at] != NULL; at++) {
        ASSERT(strpbrk(argv[at], " \n;&|$`'\"/<>") == NULL);
    }
    return ENOENT;
}

/* ---- the machine ---- */

static struct addr ip_of(const char *text)
{
    struct addr addr;
    ASSERT(addr_parse_ip(text, strlen(text), &addr) == RC_OK);
    return addr;
}

static int configure_link(const char *name, const char *address)
{
    const struct addr addr = ip_of(address);
    struct ifreq request = {0};
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    memcpy(request.ifr_name, name, strlen(name));
    memcpy(&request.ifr_addr, &addr.in4, sizeof(addr.in4));
    ASSERT(ioctl(fd, SIOCSIFADDR, &request) == 0);
    request.ifr_flags = IFF_UP;
    ASSERT(ioctl(fd, SIOCSIFFLAGS, &request) == 0 && close(fd) == 0);
    return (int)if_nametoindex(name);
}

static void set_up(void)
{
    _Alignas(struct nlmsghdr) char bytes[256] = {0};
    struct nlmsghdr *message = mnl_nlmsg_put_header(bytes);
    message->nlmsg_type = RTM_NEWLINK;
    message->nlmsg_flags = NLM_F_REQUEST | NLM_F_CREATE;
    (void)mnl_nlmsg_put_extra_header(message, sizeof(struct ifinfomsg));
    struct nlattr *info = mnl_attr_nest_start(message, IFLA_LINKINFO);
    mnl_attr_put_strz(message, IFLA_INFO_KIND, "veth");
    mnl_attr_nest_end(message, info);
    sandbox_enter_with(1U << CAP_NET_ADMIN | 1U << CAP_NET_RAW);
    int fd = socket(AF_NETLINK, SOCK_RAW, NETLINK_ROUTE);
    ASSERT(send(fd, message, message->nlmsg_len, 0) > 0 && close(fd) == 0);
    permitted_link = configure_link("veth0", "192.0.2.1");
    other_link = configure_link("veth1", "198.51.100.1");
    ASSERT(cidr_parse("192.0.2.0/26", &networks[0], NULL) == RC_OK);
    ASSERT(cidr_parse("2001:db8::/64", &networks[1], NULL) == RC_OK);
    config.node = getpid();
    log_setup(LOG_LEVEL_ERROR, false, "fuzz");
    log_mute(true);
}

static void check_address(void *arg, const struct addr *address, int ifindex, bool ours)
{
    const struct addr first = ip_of("192.0.2.1"), second = ip_of("198.51.100.1");
    bool is_static = addr_compare(address, &first) == 0 || addr_compare(address, &second) == 0;
    *(size_t *)arg += is_static;
    has_held_address |= ours;
    ASSERT(!ours || (!is_static && ifindex != other_link));
}

static void check_permitted(const struct footprint *footprint)
{
    for (size_t i = 0; i < footprint->address_count; i++) {
        const struct cidr ip = cidr_of_addr(&footprint->addresses[i]);
        ASSERT(cidr_has(&networks[ip.len == 16], ip.addr, ip.len));
    }
}

/* The interfaces start with 0, so the keeper has no reason to restore 2, or 8 for "never". */
static void check_arp_ignore(void *arg UNUSED, const struct netlink_link *link)
{
    ASSERT(link->arp_ignore != 2 && link->arp_ignore <= 4);
}

static void check_machine(bool cleans)
{
    struct footprint marked = {0};
    size_t static_count = 0;
    ASSERT(vip_net_each(check_address, &static_count, NULL) == RC_OK && static_count == 2);
    ASSERT(leftover_find(&marked, NULL) == RC_OK);
    check_permitted(&marked);
    struct netlink netlink;
    ASSERT(netlink_open(&netlink, NULL) == RC_OK);
    ASSERT(netlink_each_link(&netlink, check_arp_ignore, NULL, NULL) == RC_OK);
    netlink_close(&netlink);
    for (size_t i = 0; i < marked.address_count; i++) {
        bool was_on_loopback = false;
        ASSERT(!cleans || leftover_remove(&marked.addresses[i], &was_on_loopback, NULL) == RC_OK);
    }
    footprint_deinit(&marked);
}

/* ---- the node ---- */

struct script {
    const uint8_t *bytes;
    size_t left;
    int fd;
};

static uint8_t next(struct script *script)
{
    if (script->left == 0) {
        return 0;
    }
    script->left--;
    return *script->bytes++;
}

/* A count, and for each edit three bytes of an offset and the new value. */
static void edit(struct script *script, void *bytes, size_t len)
{
    for (size_t count = next(script) % 8; count > 0 && len > 0; count--) {
        size_t at = next(script);
        at |= (size_t)next(script) << 8;
        at |= (size_t)next(script) << 16;
        ((uint8_t *)bytes)[at % len] = next(script);
    }
}

static struct addr pick_address(struct script *script)
{
    static const char *const texts[] = {"192.0.2.50",  "2001:db8::50", "192.0.2.51", "192.0.2.1",
                                        "192.0.2.200", "127.0.0.2",    "fe80::1"};
    return ip_of(texts[next(script) % ARRAY_LEN(texts)]);
}

static int pick_link(struct script *script)
{
    return (int[]){permitted_link, other_link, 1, 0}[next(script) % 4];
}

static void encode_world(struct script *script, struct beat_address at, struct buf *out)
{
    const uint8_t mode = next(script);
    struct claim_member member = {.id = PEER, .start = 1, .is_up = (mode & 1) != 0, .ready = true};
    struct beat_member route = {.addr = ip_of("192.0.2.2"), .has_reports = true};
    const struct claim_candidate candidates[] = {{.id = SELF}, {.id = PEER}};
    const struct claim_told told = {(mode & 2) != 0 ? PEER : 0, 1, PEER};
    const struct claim_vip vip = {KEY,   at.ifindex, CLAIM_QUORUM_NONE, false, 0, candidates, 2,
                                  &told, 1};
    struct share_offer offer = {
        .is_shared = (mode & 4) != 0,
        .is_multipath = (mode & 8) != 0,
        .is_able = true,
        .weight = 1,
        .addr = ip_of("192.0.2.1"),
        .udp_routes = {1, {{{53, IPPROTO_UDP, 0}, 1, 0}}},
        .spread = {.port_count = 2, .ports = {{80, IPPROTO_TCP, 0}, {53, IPPROTO_UDP, 0}}},
    };
    struct anycast_request anycast = {pick_address(script), KEY + 1,   true, false,
                                      offer.is_multipath,   at.ifindex};
    const struct beat_world world = {.claim = {true, &member, 1, &vip, (mode & 16) == 0},
                                     .members = &route,
                                     .addresses = &at,
                                     .offers = &offer,
                                     .anycast = &anycast,
                                     .anycast_count = (mode & 32) != 0};
    beat_world_encode(&world, out);
    edit(script, out->data, out->len);
}

static void send_legacy(struct script *script, int fd, struct beat_address at)
{
    struct beat_legacy *legacy = mem_new(sizeof(*legacy));
    struct beat_inherited kept = {
        .key = KEY, .addr = pick_address(script), .link.ifindex = pick_link(script)};
    legacy->claims[legacy->count++] = (struct beat_claim){KEY, 2, at, false};
    legacy->inherited_count = next(script) % 2;
    legacy->anycast.count = next(script) % 2;
    legacy->anycast.addresses[0] = (struct anycast_inherited){pick_address(script), true};
    legacy->steers.is_open = next(script) % 4 == 1;
    int rules_fd = socket(AF_NETLINK, SOCK_RAW, next(script) % 2 ? 0 : NETLINK_NETFILTER);
    size_t kept_len = legacy->inherited_count * sizeof(kept);
    bool has_fds = legacy->steers.is_open;
    edit(script, legacy, sizeof(*legacy));
    edit(script, &kept, sizeof(kept));
    /* Input that is shorter than its counts say would leave both sides waiting. */
    bool is_whole = legacy->inherited_count * sizeof(kept) == kept_len &&
                    memcmp(&legacy->steers.is_open, &has_fds, 1) == 0;
    bool is_sent =
        beat_bytes_write(fd, legacy, sizeof(*legacy)) && beat_bytes_write(fd, &kept, kept_len);
    for (size_t i = 0; is_sent && has_fds && i < STEER_FDS; i++) {
        is_sent = fd_message_send(fd, "", 1, &rules_fd, i == 0, 0) == 1;
    }
    if (!is_whole) {
        (void)shutdown(fd, SHUT_WR);
    }
    fds_close(&rules_fd, 1);
    mem_free(legacy);
}

static void send_mail(struct script *script, const int fds[2], struct beat_address at, bool is_last)
{
    const uint8_t mode = next(script);
    struct beat_mail mail = {.order = mode & 3,
                             .drain = (mode & 4) != 0,
                             .drain_changed = true,
                             .with_anycast = (mode & 8) != 0,
                             .with_forwarding = (mode & 16) != 0,
                             .move_count = (mode & 32) != 0,
                             .moves = {{KEY, PEER}},
                             .keys.count = 1};
    struct buf world;
    buf_init(&world, BEAT_MESSAGE_BYTES_MAX);
    encode_world(script, at, &world);
    edit(script, &mail, offsetof(struct beat_mail, world_len));
    mail.world_len = world.len;
    if (is_last) {
        mail.ending = (mode & 64) != 0 ? BEAT_DETACH : BEAT_STOP;
    }
    if (beat_bytes_write(fds[BEAT_FD_STREAM], &mail, sizeof(mail)) &&
        beat_bytes_write(fds[BEAT_FD_STREAM], world.data, world.len)) {
        (void)send(fds[BEAT_FD_WAKE], "", 1, MSG_NOSIGNAL);
    }
    buf_deinit(&world);
}

static void run_session(struct script *script, const int fds[2], bool has_legacy)
{
    const struct beat_address at = {.addr = pick_address(script), .ifindex = pick_link(script)};
    int fd = fds[BEAT_FD_STREAM];
    size_t mails = 1 + next(script) % MAILS_MAX;
    struct beat_frame frame = {0};
    if (has_legacy) {
        send_legacy(script, fd, at);
    }
    while (beat_bytes_read(fd, &frame, sizeof(frame)) && frame.type != BEAT_FRAME_END) {
        if (frame.type == BEAT_FRAME_POLL) {
            check_machine(false);
            send_mail(script, fds, at, --mails == 0);
        } else if (frame.type == BEAT_FRAME_REPORT) {
            struct beat_report *report = beat_report_read(fd);
            if (report != NULL) {
                check_permitted(&report->footprint);
            }
            beat_report_free(report);
        }
    }
    struct beat_legacy *legacy = beat_legacy_read(fd); /* waits for the end of the stream */
    if (legacy != NULL) {
        steer_end_all(&legacy->steers);
        beat_legacy_free(legacy);
    }
}

static void fill_request(struct script *script, struct keeper_request *request)
{
    const struct addr address = pick_address(script);
    switch (request->type) {
    case KEEPER_HEARTBEATS:
        request->heartbeats =
            (struct beat_identity){.self = SELF, .start = 1, .has_legacy = next(script) % 2};
        break;
    case KEEPER_ADDRESS_COMMAND:
        request->address_event =
            (struct keeper_address_event){address, permitted_link, 1, 1, 0, "web", "veth0"};
        break;
    case KEEPER_DNS_COMMAND:
        request->dns_update = (struct keeper_dns_update){1, "_a.example", "example", "v", "p"};
        break;
    case KEEPER_COUNTERS:
        request->counters = (struct keeper_counters){1, {address}};
        break;
    case KEEPER_RESTORE_ARP:
        request->arps = (struct keeper_arps){1, {{pick_link(script), 0, 0}}};
        break;
    case KEEPER_SURVEY_READ:
        request->survey = (struct keeper_survey){pick_link(script), SELF, 1};
        break;
    case KEEPER_SURVEY_SEND:
        request->survey_hosts = (struct keeper_survey_hosts){permitted_link, 1, {{address, PEER}}};
        break;
    case KEEPER_OBSERVE:
        request->observation = (struct keeper_observation){address.sa.sa_family, 1};
        break;
    case KEEPER_LISTENER_BUFFERS:
    case KEEPER_FLOW_BUFFER:
        request->buffer_bytes = 1 << 20;
        break;
    default:
        request->address = address;
        break;
    }
}

/* Makes the descriptors that the type needs, and then replaces one if the input says so. */
static void open_sockets(struct script *script, uint64_t type, int own[2], int passed[3])
{
    int pair[2];
    ASSERT(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair) == 0);
    own[0] = pair[0];
    passed[0] = pair[1];
    if (type == KEEPER_HEARTBEATS || type == KEEPER_SUCCESSOR) {
        int kind = type == KEEPER_HEARTBEATS ? SOCK_STREAM : SOCK_SEQPACKET;
        ASSERT(socketpair(AF_UNIX, kind, 0, pair) == 0);
        own[1] = pair[0];
        passed[1] = pair[1];
    }
    if (type == KEEPER_FLOW_BUFFER) {
        fds_close(passed, 1);
    }
    if (type == KEEPER_HEARTBEATS || type >= KEEPER_LISTENER_BUFFERS) {
        passed[2] = socket(AF_INET, SOCK_DGRAM, 0);
    }
    uint8_t wrong = next(script);
    if (wrong >= 0xf0) {
        int *fd = &passed[wrong % 3];
        fds_close(fd, 1);
        *fd = wrong % 2 != 0 ? socket(AF_NETLINK, SOCK_RAW, 0) : open("/dev/null", O_RDWR);
    }
}

static void run_step(struct script *script)
{
    struct keeper_request *request = mem_new(sizeof(*request));
    int own[2] = {-1, -1}, passed[3] = {-1, -1, -1};
    const uint64_t type = request->type = next(script) % KEEPER_TYPE_COUNT;
    size_t len = keeper_request_len(type);
    fill_request(script, request);
    open_sockets(script, type, own, passed);
    edit(script, request, len);
    if (request->type == KEEPER_HEARTBEATS) {
        request->heartbeats.link_thread = 0; /* keeps the fuzzer's threads at their priority */
    }
    uint8_t cut = next(script);
    len = cut >= 0xf0 ? 1 + cut % len : len;
    ASSERT(fd_message_send(script->fd, request, len, passed, 3, 0) == (ssize_t)len);
    fds_close(passed, 3);
    if (type == KEEPER_HEARTBEATS) {
        run_session(script, own, request->heartbeats.has_legacy != 0);
    }
    struct keeper_response response;
    (void)recv(own[0], &response, sizeof(response), 0);
    fds_close(own, 2);
    mem_free(request);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void *run_node(void *arg)
{
    struct script *script = arg;
    for (size_t steps = 0; steps < STEPS_MAX && script->left > 0; steps++) {
        run_step(script);
    }
    fds_close(&script->fd, 1);
    return NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* The fixed first input shows that a session gets as far as adding an address. */
    static const uint8_t session[] = {KEEPER_HEARTBEATS, 0, 1, 0, 0, 0, 0, 0, 1};
    if (permitted_link == 0) {
        set_up();
        (void)LLVMFuzzerTestOneInput(session, sizeof(session));
        ASSERT(has_held_address);
    }
    int pair[2];
    pthread_t node;
    ASSERT(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair) == 0);
    struct script script = {data, size, pair[0]};
    ASSERT(pthread_create(&node, NULL, run_node, &script) == 0);
    keeper_serve(&config, pair[1]);
    ASSERT(pthread_join(node, NULL) == 0);
    fds_close(&pair[1], 1);
    check_machine(true);
    return 0;
}
