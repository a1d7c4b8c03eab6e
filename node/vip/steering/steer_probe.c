/*
 * The packets of the probe, and the rules that answer and record them.
 *
 * An echo is a TCP reset from an address that belongs to no machine. It crosses the link four
 * times, so that the rules of both nodes pass it on as they would a client's packet. A port probe
 * is a SYN or a datagram from the prober's address. The target sends it back once it has passed the
 * firewall, and its listener answers the SYN from the virtual address.
 *
 * Every answer has a token at the same offset. A rule adds it to a set if the answer has this
 * process's secret source port.
 */
#include "node/vip/steering/steer_probe.h"

#include "node/base/byte_order.h"
#include "node/base/cidr.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/vip/links/netlink.h"
#include "node/vip/steering/ip_header.h"
#include "node/vip/steering/steer_int.h"

#include <errno.h>
#include <net/if.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
    HOPS_SENT = 255, /* no router has forwarded it */
    HOPS_ECHOED = 252,
    HOPS_MIRRORED = 250,
    SOURCE_PORT_MIN = 61440, /* above the ephemeral ports */
    TOKEN_AT = 8,            /* the acknowledgment number, or the data of a datagram */
    ECHO_ADDRESSES_AT = sizeof(struct tcphdr), /* the prober's, then the target's */
    ANSWERS_MAX = 4 * STEER_NODES_MAX * STEER_PORTS_MAX,
};

enum answer { ANSWER_ECHO, ANSWER_ARRIVED, ANSWER_REPLY };

struct recorded_answer {
    uint32_t token;
    uint32_t age_ms;
};

struct round {
    const struct steer_plan *plan;
    uint16_t secret;
    int fd;
    struct recorded_answer *answers; /* sorted by token */
    size_t answer_count;
};

static uint32_t token_of(const struct round *round, size_t node, enum answer answer,
                         struct steer_port port)
{
    const struct cidr ip = cidr_of_addr(&round->plan->nodes[node].addr);
    uint64_t subject = (uint64_t)answer << 24 | (uint64_t)port.protocol << 16 | port.number;
    return (uint32_t)hash_sip64(round->secret, answer == ANSWER_ECHO ? 0 : subject, ip.addr,
                                ip.len);
}

/* The dummy address of RFC 7600, or one of the discard prefix of RFC 6666. */
static struct addr echo_source(const struct steer_plan *plan)
{
    if (plan->address.sa.sa_family == AF_INET) {
        return (struct addr){.in4 = {.sin_family = AF_INET, .sin_addr = {htonl(0xc0000008)}}};
    }
    return (struct addr){.in6 = {.sin6_family = AF_INET6, .sin6_addr.s6_addr = {1, [15] = 8}}};
}

/* ---- rules ---- */

static void record_answer(struct nft *nft, uint16_t secret, bool is_reply)
{
    nft_load_transport(nft, is_reply ? 2 : 0, 2);
    nft_compare(nft, NFT_CMP_EQ, SOURCE_PORT_MIN | secret, 2);
    nft_load_transport(nft, TOKEN_AT, 4);
    nft_update_set(nft, "answers", STEER_PROBE_VALID_MS);
    nft_verdict(nft, NF_DROP, NULL);
}

static void hops_rule(struct nft *nft, const char *chain, uint8_t min, uint8_t max)
{
    nft_rule(nft, chain);
    nft_match_hop_limit(nft, NFT_RANGE_EQ, min, max);
}

/* Passes an echo to the address at that offset, if it belongs to another node. */
static void add_echo_leg(struct nft *nft, const struct steer_plan *plan, size_t offset)
{
    for (size_t i = 0; i < plan->node_count; i++) {
        if (i != plan->self) {
            nft_rule(nft, "echo");
            nft_load_transport(nft, offset, nft->ip->address_len);
            nft_match_ip(nft, &plan->nodes[i].addr);
            nft_load_ip(nft, &plan->nodes[i].addr);
            nft_dup(nft, plan->ifindex);
            nft_verdict(nft, NF_DROP, NULL);
        }
    }
}

static void add_echo_chain(struct nft *nft, const struct steer_plan *plan, uint16_t secret)
{
    nft_chain(nft, "echo");
    hops_rule(nft, "echo", HOPS_ECHOED, HOPS_ECHOED);
    record_answer(nft, secret, false);
    add_echo_leg(nft, plan, ECHO_ADDRESSES_AT);
    add_echo_leg(nft, plan, ECHO_ADDRESSES_AT + nft->ip->address_len);
    nft_rule(nft, "echo");
    nft_verdict(nft, NF_DROP, NULL);
}

/* Continues with another chain if the packet has the source of a port probe. */
static void select_port_probes(struct nft *nft, const struct steer_plan *plan, const char *chain,
                               const char *next)
{
    nft_chain(nft, next);
    nft_rule(nft, chain);
    nft_load_transport(nft, 0, 2);
    nft_compare(nft, NFT_CMP_LT, SOURCE_PORT_MIN, 2);
    nft_verdict(nft, NFT_RETURN, NULL);
    for (size_t i = 0; i < plan->node_count; i++) {
        if (plan->nodes[i].addr.sa.sa_family == plan->address.sa.sa_family) {
            nft_rule(nft, chain);
            nft_load_source(nft);
            nft_match_ip(nft, &plan->nodes[i].addr);
            nft_verdict(nft, NFT_GOTO, next);
        }
    }
}

static void add_mirror_chains(struct nft *nft, const struct steer_plan *plan)
{
    steer_add_link_chain(nft, "arrived");
    hops_rule(nft, "after_firewall", HOPS_SENT, HOPS_SENT);
    nft_load_destination(nft);
    nft_match_ip(nft, &plan->address);
    nft_verdict(nft, NFT_GOTO, "arrived");
    select_port_probes(nft, plan, "arrived", "mirror");
    nft_rule(nft, "mirror");
    nft_set_hop_limit(nft, HOPS_MIRRORED + 1);
    nft_load_source(nft);
    nft_dup(nft, plan->ifindex);
    nft_match_protocol(nft, IPPROTO_UDP);
    nft_verdict(nft, NF_DROP, NULL);
}

void steer_add_probe_rules(struct nft *nft, const struct steer_plan *plan, uint16_t secret)
{
    const struct addr source = echo_source(plan);
    nft_dynamic_set(nft, "answers", NFT_KEY_NUMBER, 4, ANSWERS_MAX);
    add_echo_chain(nft, plan, secret);
    add_mirror_chains(nft, plan);

    steer_add_link_chain(nft, "probe");
    hops_rule(nft, "probe", HOPS_ECHOED, HOPS_SENT);
    nft_load_source(nft);
    nft_match_ip(nft, &source);
    nft_verdict(nft, NFT_GOTO, "echo");
    select_port_probes(nft, plan, "probe", "port_probe");
    hops_rule(nft, "port_probe", HOPS_SENT, HOPS_SENT);
    nft_verdict(nft, NF_ACCEPT, NULL);
    hops_rule(nft, "port_probe", HOPS_MIRRORED, HOPS_MIRRORED);
    record_answer(nft, secret, false);
    nft_rule(nft, "port_probe"); /* a node without the address has routed it back */
    nft_verdict(nft, NF_DROP, NULL);

    hops_rule(nft, "address", HOPS_MIRRORED, HOPS_SENT);
    nft_verdict(nft, NFT_JUMP, "probe");
    steer_add_link_chain(nft, "probe_reply");
    nft_rule(nft, "in");
    nft_load_source(nft);
    nft_match_ip(nft, &plan->address);
    nft_verdict(nft, NFT_GOTO, "probe_reply");
    nft_rule(nft, "probe_reply");
    nft_match_syn(nft);
    record_answer(nft, secret, true);

    /* Probes meet the firewall as passed packets do, and need no room in the conntrack table. */
    nft_base_chain(nft, "out", NF_INET_LOCAL_OUT, STEER_PRIORITY);
    nft_rule(nft, "out");
    nft_load_destination(nft);
    nft_match_ip(nft, &plan->address);
    nft_match_hop_limit(nft, NFT_RANGE_EQ, STAGE_RETURNED, HOPS_SENT);
    nft_load_transport(nft, 0, 2);
    nft_compare(nft, NFT_CMP_EQ, SOURCE_PORT_MIN | secret, 2);
    nft_untrack(nft);
}

/* ---- sending ---- */

struct probe {
    struct steer_port port;
    bool is_echo;
    uint8_t tcp_flags;
    uint8_t hops;
    uint32_t token;
    size_t padded_len; /* of the packet; 0: no padding */
};

/* Returns the length. */
static size_t put_transport(uint8_t *out, const struct round *round, size_t node,
                            const struct probe *probe)
{
    put_be16(out, SOURCE_PORT_MIN | round->secret);
    put_be16(out + 2, probe->port.number);
    put_be32(out + TOKEN_AT, probe->token);
    if (probe->port.protocol == IPPROTO_UDP) {
        put_be16(out + 4, TOKEN_AT + 4);
        return TOKEN_AT + 4;
    }
    put_be32(out + 4,
             token_of(round, node, ANSWER_REPLY, probe->port) - (probe->tcp_flags == TH_SYN));
    out[12] = sizeof(struct tcphdr) / 4 << 4;
    out[13] = probe->tcp_flags;
    put_be16(out + 14, UINT16_MAX); /* the window */
    if (!probe->is_echo) {
        return sizeof(struct tcphdr);
    }
    const struct cidr self = cidr_of_addr(&round->plan->nodes[round->plan->self].addr);
    const struct cidr other = cidr_of_addr(&round->plan->nodes[node].addr);
    memcpy(out + ECHO_ADDRESSES_AT, self.addr, self.len);
    memcpy(out + ECHO_ADDRESSES_AT + self.len, other.addr, other.len);
    return (size_t)ECHO_ADDRESSES_AT + self.len + other.len;
}

/* Returns false if this machine's firewall drops it. Other failures show as a missing answer. */
static bool send_probe(const struct round *round, size_t node, struct probe probe)
{
    const struct steer_plan *plan = round->plan;
    const struct ip_header *ip = ip_header_of(plan->address.sa.sa_family);
    const struct addr source = probe.is_echo ? echo_source(plan) : plan->nodes[plan->self].addr;
    const struct cidr from = cidr_of_addr(&source), to = cidr_of_addr(&plan->address);
    struct addr next_hop = plan->nodes[node].addr;
    uint8_t packet[STEER_ECHO_BYTES_MAX] = {0};
    size_t len = put_transport(packet + ip->len, round, node, &probe);
    len = MAX(ip->len + len, MIN(probe.padded_len / 2 * 2, sizeof(packet))) - ip->len;
    if (plan->address.sa.sa_family == AF_INET) {
        packet[0] = 0x45; /* the kernel adds the length and the header's checksum */
    } else {
        packet[0] = 0x60;
        put_be16(packet + 4, (uint16_t)len);
        next_hop.in6.sin6_scope_id = (uint32_t)plan->ifindex;
    }
    packet[ip->protocol] = probe.port.protocol;
    packet[ip->hop_limit] = probe.hops;
    memcpy(packet + ip->source, from.addr, from.len);
    memcpy(packet + ip->destination, to.addr, to.len);
    uint16_t checksum = ip_payload_checksum(ip, packet, len);
    put_be16(packet + ip->len + (probe.port.protocol == IPPROTO_UDP ? 6 : 16),
             checksum != 0 ? checksum : UINT16_MAX);
    addr_set_port(&next_hop, 0);
    return sendto(round->fd, packet, ip->len + len, 0, &next_hop.sa, addr_len(&next_hop)) >= 0 ||
           errno != EPERM;
}

static bool send_echo(const struct round *round, size_t node, uint32_t token, size_t padded_len)
{
    const struct steer_port first = {round->plan->spread.ports[0].number, IPPROTO_TCP, 0};
    return send_probe(round, node,
                      (struct probe){first, true, TH_RST, HOPS_SENT, token, padded_len});
}

static bool probe_port(const struct round *round, size_t node, struct steer_port port)
{
    uint32_t token = token_of(round, node, ANSWER_ARRIVED, port);
    bool is_sent =
        send_probe(round, node, (struct probe){port, false, TH_SYN, HOPS_SENT, token, 0});
    if (port.protocol == IPPROTO_TCP) {
        send_probe(round, node, (struct probe){port, false, TH_RST, STAGE_RETURNED, token, 0});
    }
    return is_sent;
}

/* ---- answers ---- */

static void note_answer(void *arg, const struct nft_element *element)
{
    struct round *round = arg;
    uint32_t left_ms = (uint32_t)MIN(element->left_ms, (uint64_t)STEER_PROBE_VALID_MS);
    if (round->answer_count < ANSWERS_MAX) {
        round->answers[round->answer_count++] =
            (struct recorded_answer){ntohl(element->key[0]), STEER_PROBE_VALID_MS - left_ms};
    }
}

static int compare_tokens(const void *left, const void *right)
{
    return memcmp(left, right, sizeof(uint32_t));
}

static const struct recorded_answer *find_answer(const struct round *round, uint32_t token)
{
    return bsearch(&token, round->answers, round->answer_count, sizeof(*round->answers),
                   compare_tokens);
}

static bool has_answer(const struct round *round, size_t node, enum answer answer,
                       struct steer_port port)
{
    return find_answer(round, token_of(round, node, answer, port)) != NULL;
}

static struct steer_verdict judge(const struct round *round, size_t node)
{
    if (!has_answer(round, node, ANSWER_ECHO, (struct steer_port){0})) {
        return (struct steer_verdict){.path = STEER_PATH_NO_PASSING};
    }
    struct steer_verdict verdict = {.path = STEER_PATH_WORKS};
    for (size_t i = round->plan->spread.port_count; i-- > 0;) {
        const struct steer_port port = round->plan->spread.ports[i];
        bool arrives = has_answer(round, node, ANSWER_ARRIVED, port);
        verdict.works[i] = arrives && (port.protocol != IPPROTO_TCP ||
                                       has_answer(round, node, ANSWER_REPLY, port));
        if (!verdict.works[i]) {
            verdict.path = arrives ? STEER_PATH_NO_REPLY : STEER_PATH_PORT_BLOCKED;
            verdict.port = port;
        }
    }
    return verdict;
}

/* ---- rounds ---- */

/* Reads the answers and opens a socket. end_round must follow, also after a failure. */
static int begin_round(const struct steers *steers, const struct steer_plan *plan,
                       struct round *round, struct err_info *err)
{
    sa_family_t family = plan->address.sa.sa_family;
    *round = (struct round){.plan = plan, .secret = steers->probe_secret, .fd = -1};
    round->answers = mem_grow(NULL, ANSWERS_MAX, sizeof(*round->answers));
    if (!steers->is_open || plan->spread.port_count == 0 ||
        plan->nodes[plan->self].addr.sa.sa_family != family) {
        return err_set(err, RC_INVALID, "a probe needs rules, a port and this node's address");
    }
    if (nft_each_element(steers->fds[STEER_FD_NETLINK], &plan->address, "answers", note_answer,
                         round) != RC_OK) {
        return err_set(err, RC_IO, "nf_tables: cannot read the answers to probes");
    }
    qsort(round->answers, round->answer_count, sizeof(*round->answers), compare_tokens);
    round->fd = socket(family, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_RAW);
    if (round->fd < 0 ||
        setsockopt(round->fd, SOL_SOCKET, SO_BINDTOIFINDEX, &plan->ifindex, sizeof(int)) != 0) {
        return err_set(err, RC_IO, "cannot open a raw socket: %s", strerror(errno));
    }
    return RC_OK;
}

static void end_round(struct round *round)
{
    MEM_FREE(round->answers);
    if (round->fd >= 0) {
        (void)close(round->fd);
    }
}

int steer_probe(const struct steers *steers, const struct steer_plan *plan, uint32_t targets,
                uint32_t brief, struct steer_verdict ret_verdicts[STEER_NODES_MAX],
                struct err_info *err)
{
    const struct steer_port *ports = plan->spread.ports;
    struct round round;
    int rc = begin_round(steers, plan, &round, err);
    memset(ret_verdicts, 0, STEER_NODES_MAX * sizeof(*ret_verdicts));
    for (size_t i = 0; rc == RC_OK && i < plan->node_count; i++) {
        const struct recorded_answer *first =
            find_answer(&round, token_of(&round, i, ANSWER_ARRIVED, ports[0]));
        ret_verdicts[i] = judge(&round, i);
        ret_verdicts[i].silent_ms = first != NULL ? first->age_ms : STEER_PROBE_VALID_MS;
        if (i == plan->self || ((targets | brief) >> i & 1) == 0) {
            continue;
        }
        send_echo(&round, i, token_of(&round, i, ANSWER_ECHO, ports[0]), 0);
        size_t count = (targets >> i & 1) != 0 ? plan->spread.port_count : 1;
        /* A node without rules would take a datagram for a client's. */
        for (size_t k = 0; ret_verdicts[i].path != STEER_PATH_NO_PASSING && k < count; k++) {
            ret_verdicts[i].is_filtered[k] = !probe_port(&round, i, ports[k]);
        }
    }
    ret_verdicts[plan->self].path = STEER_PATH_WORKS;
    end_round(&round);
    return rc;
}

static uint32_t serial_token(const struct round *round, uint32_t serial, bool is_large)
{
    return (uint32_t)hash_sip64(round->secret, is_large, &serial, sizeof(serial));
}

int steer_echo(const struct steers *steers, const struct steer_plan *plan, size_t node, size_t mtu,
               uint32_t serial, struct steer_echoes *ret_echoes)
{
    struct round round;
    int rc = begin_round(steers, plan, &round, NULL);
    if (rc == RC_OK) {
        ret_echoes->has_small =
            find_answer(&round, serial_token(&round, serial - 1, false)) != NULL;
        ret_echoes->has_large = find_answer(&round, serial_token(&round, serial - 1, true)) != NULL;
        ret_echoes->is_filtered = !send_echo(&round, node, serial_token(&round, serial, false), 0);
        send_echo(&round, node, serial_token(&round, serial, true), mtu);
    }
    end_round(&round);
    return rc;
}

uint16_t steer_link_mtu(const struct steers *steers, int ifindex)
{
    struct ifreq request = {.ifr_ifindex = ifindex};
    int fd = steers->fds[STEER_FD_NETLINK];
    if (!steers->is_open || ioctl(fd, SIOCGIFNAME, &request) != 0 ||
        ioctl(fd, SIOCGIFMTU, &request) != 0) {
        return 0;
    }
    return (uint16_t)MIN(request.ifr_mtu, (int)STEER_ECHO_BYTES_MAX);
}

/* ---- this node's address ---- */

struct choice {
    struct cidr virtual;
    struct cidr advertised;
    struct addr best;
    int rank;
};

/* Prefers the subnet of the virtual address, and then a link-local or the advertised address. */
static void consider_address(void *arg, const struct netlink_address *one)
{
    struct choice *choice = arg;
    const struct cidr ip = cidr_of_addr(&one->address);
    if (one->ours || one->tentative || ip.len != choice->virtual.len ||
        memcmp(ip.addr, choice->virtual.addr, ip.len) == 0) {
        return;
    }
    const struct cidr subnet = cidr_around(&one->address, one->prefix, one->prefix);
    int rank = 1;
    if (cidr_has(&subnet, choice->virtual.addr, ip.len)) {
        /* During a renumbering, the other address is about to be deleted. */
        rank = cidr_has(&choice->advertised, ip.addr, ip.len) ? 4 : 3;
    } else if (ip.len == 16 ? IN6_IS_ADDR_LINKLOCAL(&one->address.in6.sin6_addr)
                            : cidr_has(&choice->advertised, ip.addr, ip.len)) {
        rank = 2;
    }
    if (rank > choice->rank) {
        choice->rank = rank;
        choice->best = one->address;
    }
}

int steer_link_address(const struct addr *address, int ifindex, const struct addr *advertised,
                       struct addr *ret_addr, struct err_info *err)
{
    struct choice choice = {.virtual = cidr_of_addr(address),
                            .advertised = cidr_of_addr(advertised)};
    struct netlink netlink;
    int rc = netlink_open(&netlink, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = netlink_each_address(&netlink, ifindex, consider_address, &choice, err);
    netlink_close(&netlink);
    *ret_addr = choice.best;
    if (rc == RC_OK && choice.rank == 0) {
        return err_set(err, RC_NOT_FOUND, "the interface has no address of the same IP family");
    }
    return rc;
}
