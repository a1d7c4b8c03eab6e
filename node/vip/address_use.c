/*
 * Queries of sock_diag(7) with a filter on the local address.
 */
#include "node/vip/address_use.h"

#include "node/base/errors.h"
#include "node/vip/netlink_parse.h"
#include "node/vip/steer_int.h"

#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>

struct filter {
    struct inet_diag_bc_op op;
    uint8_t condition[sizeof(struct inet_diag_hostcond)];
    uint8_t ip[sizeof(struct in6_addr)];
};

struct query {
    struct nlmsghdr header;
    struct inet_diag_req_v2 request;
    struct nlattr attribute;
    struct filter filter;
};

static struct query make_query(const struct addr *address, uint32_t states)
{
    bool v4 = address->sa.sa_family == AF_INET;
    size_t len = v4 ? sizeof(struct in_addr) : sizeof(struct in6_addr);
    const struct inet_diag_hostcond condition = {
        .family = (uint8_t)address->sa.sa_family, .prefix_len = (uint8_t)(8 * len), .port = -1};
    struct query query = {
        .header = {.nlmsg_len = sizeof(query),
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP},
        .request = {.sdiag_family = condition.family,
                    .sdiag_protocol = IPPROTO_TCP,
                    .idiag_states = states},
        .attribute = {sizeof(struct nlattr) + sizeof(struct filter), INET_DIAG_REQ_BYTECODE},
        /* A jump to the end accepts the socket, and a jump beyond it rejects it. */
        .filter.op = {INET_DIAG_BC_S_COND, sizeof(struct filter), sizeof(struct filter) + 4},
    };
    memcpy(query.filter.condition, &condition, sizeof(condition));
    memcpy(query.filter.ip, v4 ? (const void *)&address->in4.sin_addr : &address->in6.sin6_addr,
           len);
    return query;
}

struct listing {
    const struct steer_spread *spread;
    bool *used;
    size_t socket_count;
};

static bool note_socket(void *arg, const struct nlmsghdr *message)
{
    struct listing *listing = arg;
    const struct inet_diag_msg *found = netlink_payload(message, sizeof(*found));
    if (found == NULL) {
        return true;
    }
    const struct inet_diag_sockid *id = &found->id;
    struct addr client = {
        .in6 = {.sin6_family = found->idiag_family, .sin6_port = id->idiag_dport}};
    if (found->idiag_family == AF_INET) {
        client.in4.sin_addr.s_addr = id->idiag_dst[0];
    } else {
        memcpy(&client.in6.sin6_addr, id->idiag_dst, sizeof(id->idiag_dst));
    }
    bool is_abandoned = found->idiag_state == TCP_SYN_RECV && found->idiag_retrans >= 2;
    if (!is_abandoned && memcmp(id->idiag_src, id->idiag_dst, sizeof(id->idiag_dst)) != 0) {
        const struct steer_port port = {ntohs(id->idiag_sport), IPPROTO_TCP, 0};
        listing->used[steer_bucket_of(listing->spread, &client, port)] = true;
    }
    bool is_complete = listing->spread->port_count == 0 && listing->used[STEER_REST];
    return ++listing->socket_count < ADDRESS_USE_SOCKETS_MAX && !is_complete;
}

static int list_sockets(const struct addr *address, sa_family_t family, struct listing *listing)
{
    const uint32_t all = (1U << (TCP_CLOSING + 1)) - 1;
    struct query query =
        make_query(address, all & ~(1U << TCP_LISTEN | 1U << TCP_TIME_WAIT | 1U << TCP_CLOSE));
    query.request.sdiag_family = (uint8_t)family;
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (fd < 0) {
        return RC_IO;
    }
    int rc = netlink_dump(fd, (const void *)&query, note_socket, listing);
    (void)close(fd);
    return rc;
}

static void note_flows(void *arg, const struct nft_element *element)
{
    bool *used = arg;
    used[element->key[0] % STEER_BUCKETS] = true;
}

static int list_flows(const struct addr *address, bool *used)
{
    int rc = nft_each_element(nft_reader(), address, STEER_UDP_BUCKETS, note_flows, used);
    return rc == RC_NOT_FOUND ? RC_OK : rc;
}

int address_use_buckets(const struct addr *address, const struct steer_spread *spread,
                        bool ret_used[STEER_BUCKETS + 1])
{
    struct listing listing = {.spread = spread, .used = ret_used};
    memset(ret_used, false, STEER_BUCKETS + 1);
    int rc = list_sockets(address, address->sa.sa_family, &listing);
    if (rc == RC_OK && address->sa.sa_family == AF_INET) {
        /* An inherited listener may serve both families. The kernel may lack IPv6. */
        (void)list_sockets(address, AF_INET6, &listing);
    }
    if (rc == RC_OK && spread->port_count > 0) {
        rc = list_flows(address, ret_used);
    }
    if (rc != RC_OK || listing.socket_count >= ADDRESS_USE_SOCKETS_MAX) {
        memset(ret_used, true, STEER_BUCKETS + 1);
    }
    return rc == RC_OK ? RC_OK : RC_IO;
}
