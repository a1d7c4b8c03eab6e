/*
 * Connection IDs, Retry tokens, steering and stateless resets, in data planes without connections.
 */
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/io/abstract_socket.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/quic/quic_ingress.h"
#include "node/proxy/quic/quic_steer.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/datagram_hub.h"
#include "node/proxy/worker/datagram_group.h"
#include "tests/support/unit.h"
#include "tests/unit/node/proxy/quic/stepped_proxy.h"

#include <poll.h>
#include <unistd.h>

enum { SHORT_HEADER = 0x40, LONG_HEADER = 0xc0, PACKET_BYTES = 1200 };

static char node_name[32];
static struct proxy *proxy;
static struct worker *worker;
static int client;
static struct datagram_path client_path;

static struct {
    uint8_t cid[QUIC_CID_BYTES];
    uint8_t token[QUIC_RESET_TOKEN_BYTES];
} issued;

static int start(UNUSED void **state)
{
    (void)snprintf(node_name, sizeof(node_name), "test-%d", getpid());
    proxy = stepped_proxy_new(node_name);
    worker = proxy->workers[0];
    struct datagram_group_config config = {.on_datagram = quic_ingress_datagram};
    struct datagram_group *group = NULL;
    assert_int_equal(addr_parse("127.0.0.1:0", &config.addr, NULL), RC_OK);
    assert_int_equal(datagram_group_open(proxy, &config, &group, NULL), RC_OK);
    client = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(client, &config.addr.sa, addr_len(&config.addr)), 0);
    client_path = (struct datagram_path){.local = *datagram_group_addr(group)};
    assert_true(io_local_addr(client, &client_path.peer));
    return 0;
}

static int stop(UNUSED void **state)
{
    proxy_free(proxy);
    return close(client);
}

static void issue(struct worker *issuer)
{
    assert_true(quic_cid_issue(issuer, issued.cid, issued.token));
}

static uint64_t count_of(const struct worker *of, enum hub_stat stat)
{
    return counter_read(&of->datagram_hop->stats[stat]);
}

/* Steers a packet with the ID that was issued last. */
static bool steer(uint8_t first_byte, size_t len, bool was_steered)
{
    uint8_t packet[PACKET_BYTES] = {first_byte};
    memcpy(packet + 1, issued.cid, QUIC_CID_BYTES);
    const struct quic_datagram in = {.datagram = {client_path, packet, len},
                                     .was_steered = was_steered};
    return quic_steer(worker, &in, issued.cid, QUIC_CID_BYTES);
}

static void expect_reset(size_t len)
{
    uint8_t packet[PACKET_BYTES];
    stepped_proxy_turn(proxy);
    assert_int_equal(poll(&(struct pollfd){.fd = client, .events = POLLIN}, 1, 10000), 1);
    assert_int_equal(recv(client, packet, sizeof(packet), 0), len);
    assert_int_equal(packet[0] & LONG_HEADER, SHORT_HEADER);
    assert_memory_equal(packet + len - sizeof(issued.token), issued.token, sizeof(issued.token));
}

static void test_only_a_short_header_gets_a_reset_and_it_is_smaller(UNUSED void **state)
{
    issue(worker);
    assert_false(steer(LONG_HEADER, PACKET_BYTES, false));
    assert_true(steer(SHORT_HEADER, 21, false));
    assert_int_equal(count_of(worker, HUB_RESET_CONNECTION), 0);
    assert_true(steer(SHORT_HEADER, 22, false));
    expect_reset(21);
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, true));
    expect_reset(64);
    issued.cid[0] ^= 1;
    assert_false(steer(SHORT_HEADER, PACKET_BYTES, false));
}

static void test_resets_are_rate_limited(UNUSED void **state)
{
    issue(worker);
    for (size_t i = 0; i < 1500; i++) {
        assert_true(steer(SHORT_HEADER, 50, false));
    }
    assert_int_equal(count_of(worker, HUB_RESET_CONNECTION), 1000);
    assert_int_equal(count_of(worker, HUB_RESET_LIMIT), 500);
    worker->io.now_ms += 100;
    assert_true(steer(SHORT_HEADER, 50, false));
    assert_int_equal(count_of(worker, HUB_RESET_CONNECTION), 1001);
}

static void test_mail_to_a_worker_is_bounded_and_goes_no_further(UNUSED void **state)
{
    issue(proxy->workers[1]);
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, true));
    assert_int_equal(count_of(worker, HUB_MISDIRECTED), 1);
    while (count_of(worker, HUB_QUEUE_FULL) == 0) {
        assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    }
    assert_int_equal(count_of(worker, HUB_TO_WORKER),
                     ENVELOPE_MAIL_BYTES_MAX / (PACKET_BYTES + sizeof(struct envelope)));
    assert_int_equal(count_of(worker, HUB_RESET_CONNECTION), 0);
    stepped_proxy_turn(proxy);
    assert_int_equal(proxy->workers[1]->datagram_hop->mail_bytes, 0);
    assert_int_equal(count_of(proxy->workers[1], HUB_TO_WORKER), 0);
}

static void test_another_process_gets_its_datagrams_until_it_exits(UNUSED void **state)
{
    static const uint8_t new_key[PROXY_HOP_KEY_BYTES] = "unknown to the old process";
    struct proxy *old = stepped_proxy_new(node_name);
    issue(old->workers[1]);
    proxy_set_hop_keys(proxy, new_key, 1);
    for (size_t i = 0; i < 50; i++) { /* more than a Unix datagram socket would queue */
        assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    }
    assert_int_equal(count_of(worker, HUB_TO_PROCESS), 50);
    stepped_proxy_turn(old);
    assert_int_equal(count_of(old->workers[1], HUB_UNAUTHENTICATED), 0);
    assert_int_equal(count_of(old->workers[1], HUB_RESET_CONNECTION),
                     quic_library_version() != NULL ? 50 : 0);
    proxy_free(old);
    stepped_proxy_turn(proxy);
    assert_false(steer(LONG_HEADER, PACKET_BYTES, false));
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    assert_int_equal(count_of(worker, HUB_RESET_PROCESS), 1);
    expect_reset(64);
}

static int connect_to_link(void)
{
    char name[ABSTRACT_NAME_MAX];
    (void)snprintf(name, sizeof(name), "skein-quic-%08x-%06x-0", proxy->hub->tag,
                   worker->datagram_hop->generation);
    int fd = abstract_socket_connect(name);
    assert_true(fd >= 0);
    return fd;
}

static void test_a_link_closes_connections_without_the_key(UNUSED void **state)
{
    uint8_t forged[200] = {1};
    int silent[40];
    issue(worker);
    int forger = connect_to_link();
    assert_int_equal(send(forger, forged, sizeof(forged), 0), sizeof(forged));
    for (size_t i = 0; i < ARRAY_LEN(silent); i++) {
        silent[i] = connect_to_link();
    }
    stepped_proxy_turn(proxy);
    assert_int_equal(count_of(worker, HUB_UNAUTHENTICATED), 1);
    assert_int_equal(recv(forger, forged, sizeof(forged), 0), 0);
    assert_int_equal(close(forger), 0);
    size_t kept = 0;
    for (size_t i = 0; i < ARRAY_LEN(silent); i++) {
        kept += recv(silent[i], forged, sizeof(forged), 0) != 0;
        assert_int_equal(close(silent[i]), 0);
    }
    assert_int_equal(kept, 8);
}

static void test_an_unknown_node_is_reset_only_once_the_members_are_known(UNUSED void **state)
{
    struct proxy *stranger = stepped_proxy_new("stranger");
    issue(stranger->workers[0]);
    proxy_free(stranger);
    worker->io.now_ms = time_mono_ms() + 3600000; /* however long this node has been alone */
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    assert_false(steer(LONG_HEADER, PACKET_BYTES, false));
    proxy_set_members(proxy, &(struct proxy_member){.name = "peer", .is_running = true}, 1);
    worker->io.now_ms = time_mono_ms();
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    assert_int_equal(count_of(worker, HUB_UNREACHABLE), 3);

    worker->io.now_ms += 30000;
    client_path.via = client_path.peer; /* the relaying node's view may be the better one */
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    assert_int_equal(count_of(worker, HUB_MISDIRECTED), 1);
    assert_int_equal(count_of(worker, HUB_RESET_NODE), 0);
    client_path.via = (struct addr){0};
    assert_true(steer(SHORT_HEADER, PACKET_BYTES, false));
    expect_reset(64);
}

static void test_a_response_leaves_only_from_a_port_of_its_kind(UNUSED void **state)
{
    struct datagram response = {client_path, (const uint8_t *)"x", 1};
    (void)datagram_hop_deliver(worker, datagram_hop_receive, &response);
    response.path.local = client_path.peer;
    (void)datagram_hop_deliver(worker, quic_ingress_datagram, &response);
    assert_int_equal(count_of(worker, HUB_NO_PORT), 2);

    /* A shorter datagram ends a GSO train, and a longer one begins the next. */
    static const size_t sizes[] = {100, 100, 40, 100, 0, 200, 200};
    uint8_t bytes[256] = {0};
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        response = (struct datagram){client_path, bytes, sizes[i]};
        (void)datagram_hop_deliver(worker, quic_ingress_datagram, &response);
    }
    stepped_proxy_turn(proxy);
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        assert_int_equal(poll(&(struct pollfd){.fd = client, .events = POLLIN}, 1, 10000), 1);
        assert_int_equal(recv(client, bytes, sizeof(bytes), 0), sizes[i]);
    }
}

static void test_a_retry_token_is_bound_to_the_peer_and_the_id(UNUSED void **state)
{
    static const uint8_t cid[] = "retry-id";
    struct quic_retry retry = {.original_cid_len = QUIC_CID_MAX};
    memcpy(retry.original_cid, "twenty bytes of an I", QUIC_CID_MAX);
    const struct addr *peer = &client_path.peer;
    struct proxy *other = stepped_proxy_new("other");
    struct worker *reader = other->workers[1];
    uint8_t token[QUIC_RETRY_TOKEN_MAX];
    struct quic_retry got;
    size_t len = quic_retry_seal(worker, peer, cid, 8, &retry, token);
    assert_int_equal(quic_retry_open(reader, peer, cid, 8, token, len, &got), RC_OK);
    assert_int_equal(got.original_cid_len, QUIC_CID_MAX);
    assert_memory_equal(got.original_cid, retry.original_cid, QUIC_CID_MAX);
    assert_int_equal(quic_retry_open(reader, &client_path.local, cid, 8, token, len, &got),
                     RC_AUTH);
    assert_int_equal(quic_retry_open(reader, peer, cid, 7, token, len, &got), RC_AUTH);
    for (size_t i = 0; i < len; i++) {
        token[i] ^= 1;
        assert_int_equal(quic_retry_open(reader, peer, cid, 8, token, len, &got),
                         i == 0 ? RC_NOT_FOUND : RC_AUTH);
        token[i] ^= 1;
    }
    proxy_free(other);
}

#define STEER_TEST(test) cmocka_unit_test_setup_teardown(test, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        STEER_TEST(test_only_a_short_header_gets_a_reset_and_it_is_smaller),
        STEER_TEST(test_resets_are_rate_limited),
        STEER_TEST(test_mail_to_a_worker_is_bounded_and_goes_no_further),
        STEER_TEST(test_another_process_gets_its_datagrams_until_it_exits),
        STEER_TEST(test_a_link_closes_connections_without_the_key),
        STEER_TEST(test_an_unknown_node_is_reset_only_once_the_members_are_known),
        STEER_TEST(test_a_response_leaves_only_from_a_port_of_its_kind),
        STEER_TEST(test_a_retry_token_is_bound_to_the_peer_and_the_id),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
