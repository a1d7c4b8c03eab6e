/*
 * Queries of sock_diag(7) with a filter on the local address, and of the sets that the rules fill.
 */
#include "node/vip/steering/address_use.h"

#include "node/base/errors.h"
#include "node/base/mem.h"
#include "node/vip/links/netlink_parse.h"
#include "node/vip/steering/steer_int.h"

#include <netinet/tcp.h>
#include <stdlib.h>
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

/* The ports are in network order. */
static size_t bucket_of(const struct steer_spread *spread, sa_family_t family, const uint32_t *ip,
                        uint16_t client_port, uint16_t port)
{
    struct addr client = {.in6 = {.sin6_family = family, .sin6_port = client_port}};
    if (family == AF_INET) {
        client.in4.sin_addr.s_addr = ip[0];
    } else {
        memcpy(&client.in6.sin6_addr, ip, sizeof(client.in6.sin6_addr));
    }
    return steer_bucket_of(spread, &client, (struct steer_port){ntohs(port), IPPROTO_TCP, 0});
}

static void add_trial(struct symptom_sample *sample, size_t bucket, bool has_failed)
{
    if (bucket != STEER_REST) {
        sample->trials[bucket]++;
        sample->failures[bucket] += has_failed;
    }
}

/* It has either `used` or `sample`. */
struct listing {
    const struct steer_spread *spread;
    bool *used;
    struct symptom_sample *sample;
    size_t socket_count;
    size_t sockets_max;
};

static int copy_info(const struct nlattr *attribute, void *arg)
{
    if (mnl_attr_get_type(attribute) == INET_DIAG_INFO) {
        memcpy(arg, mnl_attr_get_payload(attribute),
               MIN((size_t)mnl_attr_get_payload_len(attribute), sizeof(struct tcp_info)));
    }
    return MNL_CB_OK;
}

static void note_transfer(struct symptom_sample *sample, size_t bucket,
                          const struct nlmsghdr *message)
{
    enum { SENDING_MS = 1500 };
    struct tcp_info info = {.tcpi_last_data_sent = UINT32_MAX};
    (void)mnl_attr_parse(message, sizeof(struct inet_diag_msg), copy_info, &info);
    if (info.tcpi_last_data_sent < SENDING_MS) {
        add_trial(sample, bucket,
                  info.tcpi_unacked > 0 &&
                      (info.tcpi_retrans > 0 || info.tcpi_ca_state >= TCP_CA_Recovery));
    }
}

static bool note_socket(void *arg, const struct nlmsghdr *message)
{
    struct listing *listing = arg;
    const struct inet_diag_msg *found = netlink_payload(message, sizeof(*found));
    if (found == NULL) {
        return true;
    }
    const struct inet_diag_sockid *id = &found->id;
    bool is_abandoned = found->idiag_state == TCP_SYN_RECV && found->idiag_retrans >= 2;
    bool is_complete = false;
    if (!is_abandoned && memcmp(id->idiag_src, id->idiag_dst, sizeof(id->idiag_dst)) != 0) {
        size_t bucket = bucket_of(listing->spread, found->idiag_family, id->idiag_dst,
                                  id->idiag_dport, id->idiag_sport);
        if (listing->used != NULL) {
            listing->used[bucket] = true;
        } else {
            note_transfer(listing->sample, bucket, message);
        }
        is_complete = listing->spread->port_count == 0;
    }
    return ++listing->socket_count < listing->sockets_max && !is_complete;
}

static int list_family(const struct addr *address, sa_family_t family, struct listing *listing)
{
    const uint32_t all = (1U << (TCP_CLOSING + 1)) - 1;
    struct query query =
        make_query(address, all & ~(1U << TCP_LISTEN | 1U << TCP_TIME_WAIT | 1U << TCP_CLOSE));
    query.request.sdiag_family = (uint8_t)family;
    if (listing->sample != NULL) {
        query.request.idiag_states &= ~(1U << TCP_SYN_RECV | 1U << TCP_FIN_WAIT2);
        query.request.idiag_ext = 1U << (INET_DIAG_INFO - 1);
    }
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (fd < 0) {
        return RC_IO;
    }
    int rc = netlink_dump(fd, (const void *)&query, note_socket, listing);
    (void)close(fd);
    return rc;
}

static int list_sockets(const struct addr *address, struct listing *listing)
{
    int rc = list_family(address, address->sa.sa_family, listing);
    if (rc == RC_OK && address->sa.sa_family == AF_INET) {
        /* An inherited listener may serve both families. The kernel may lack IPv6. */
        (void)list_family(address, AF_INET6, listing);
    }
    return rc;
}

static void note_flows(void *arg, const struct nft_element *element)
{
    bool *used = arg;
    used[element->key[0] % STEER_BUCKETS] = true;
}

int address_use_flows(const struct addr *address, bool used[STEER_BUCKETS + 1])
{
    int rc = nft_each_element(nft_reader(), address, STEER_UDP_BUCKETS, note_flows, used);
    return rc == RC_NOT_FOUND ? RC_OK : rc;
}

int address_use_buckets(const struct addr *address, const struct steer_spread *spread,
                        bool ret_used[STEER_BUCKETS + 1])
{
    struct listing listing = {
        .spread = spread, .used = ret_used, .sockets_max = ADDRESS_USE_SOCKETS_MAX};
    memset(ret_used, false, STEER_BUCKETS + 1);
    int rc = list_sockets(address, &listing);
    if (rc != RC_OK || listing.socket_count >= ADDRESS_USE_SOCKETS_MAX) {
        memset(ret_used, true, STEER_BUCKETS + 1);
    }
    return rc == RC_OK ? RC_OK : RC_IO;
}

int address_use_transfers(const struct addr *address, const struct steer_spread *spread,
                          size_t sockets_max, struct symptom_sample *sample)
{
    return list_sockets(
        address, &(struct listing){.spread = spread, .sample = sample, .sockets_max = sockets_max});
}

/* ---- handshakes ---- */

enum { HANDSHAKE_MS = 900 }; /* TCP sends a lost SYN again after a second */

struct handshakes {
    size_t words; /* of a key: the client's address, its port, and the local port */
    uint64_t elapsed_ms;
    size_t count;
    struct sampled_handshake {
        uint32_t key[6];
        uint64_t left_ms;
        bool is_complete;
    } list[STEER_SAMPLES_MAX];
};

static int compare_handshakes(const void *left, const void *right)
{
    return memcmp(left, right, offsetof(struct sampled_handshake, left_ms));
}

static void note_started(void *arg, const struct nft_element *element)
{
    struct handshakes *all = arg;
    const uint64_t decided_ms = STEER_SAMPLE_MS - HANDSHAKE_MS;
    if (element->words == all->words && all->count < ARRAY_LEN(all->list) &&
        element->left_ms <= decided_ms && element->left_ms + all->elapsed_ms > decided_ms) {
        memcpy(all->list[all->count].key, element->key, all->words * sizeof(*element->key));
        all->list[all->count++].left_ms = element->left_ms;
    }
}

static void note_completed(void *arg, const struct nft_element *element)
{
    struct handshakes *all = arg;
    struct sampled_handshake wanted = {0};
    memcpy(wanted.key, element->key, MIN(element->words, all->words) * sizeof(*element->key));
    struct sampled_handshake *found =
        bsearch(&wanted, all->list, all->count, sizeof(wanted), compare_handshakes);
    if (found != NULL) {
        found->is_complete = element->left_ms < found->left_ms + HANDSHAKE_MS;
    }
}

int address_use_handshakes(const struct addr *address, const struct steer_spread *spread,
                           uint64_t elapsed_ms, struct symptom_sample *sample)
{
    struct handshakes *all = mem_new(sizeof(*all));
    all->words = ip_header_of(address->sa.sa_family)->address_len / 4 + 2;
    all->elapsed_ms = MIN(elapsed_ms, (uint64_t)STEER_SAMPLE_MS / 2); /* none expires meanwhile */
    int rc = nft_each_element(nft_reader(), address, STEER_STARTED, note_started, all);
    if (rc == RC_OK && all->count > 0) {
        qsort(all->list, all->count, sizeof(*all->list), compare_handshakes);
        rc = nft_each_element(nft_reader(), address, STEER_COMPLETED, note_completed, all);
    }
    for (size_t i = 0; rc == RC_OK && i < all->count; i++) {
        uint16_t ports[4];
        memcpy(ports, &all->list[i].key[all->words - 2], sizeof(ports));
        add_trial(sample,
                  bucket_of(spread, address->sa.sa_family, all->list[i].key, ports[0], ports[2]),
                  !all->list[i].is_complete);
    }
    mem_free(all);
    return rc;
}
