/* unit: fuzz_node */
/*
 * Bytes for the DNS port of a real node. The marker <C> divides the input into pieces, which are
 * sent as datagrams, and then as the parts of a TCP stream. <c> repeats its piece in the stream.
 * ldns must be able to read each response, and the node must go on answering.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/byte_order.h"
#include "node/base/errors.h"
#include "node/control/dns/dns_records.h"
#include "node/control/dns/dns_respond.h"
#include "tests/fuzz/support/traffic.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

enum { REPEATS = 128, STREAM_BYTES_MAX = 1 << 24, START_POLL_MS = 10 };

/* clang-format off */
static const char manifest[] =
    "- {kind: Node, metadata: {name: dev}, spec: {labels: {zone: a}, "
        "publicAddresses: [192.0.2.1, '2001:db8::1']}}\n"
    "- {kind: DnsZone, metadata: {name: lb}, spec: {zone: lb.a.test, names: ["
        "{name: '*.apps', prefer: zone=a}, {name: none, nodeSelector: zone=b}]}}\n";
/* clang-format on */

/* Each socket has another source network, so that the rate limits drop nothing. */
static int connect_dns(int type)
{
    static uint16_t network;
    const struct sockaddr_in source = {
        .sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK | (uint32_t)network++ << 8)}};
    const struct sockaddr_in server = {
        .sin_family = AF_INET, .sin_port = htons(PORT_DNS), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    ASSERT(fd >= 0 && bind(fd, (const void *)&source, sizeof(source)) == 0);
    ASSERT(TEMP_FAILURE_RETRY(connect(fd, (const void *)&server, sizeof(server))) == 0);
    return fd;
}

static void check_response(const void *bytes, size_t len)
{
    ldns_pkt *packet = NULL;
    live_trace("resolver", bytes, len);
    ASSERT(ldns_wire2pkt(&packet, bytes, len) == LDNS_STATUS_OK && ldns_pkt_qr(packet));
    ldns_pkt_free(packet);
}

/* The node answers in order, so this also waits for the responses to earlier datagrams. */
static bool answers_query(void)
{
    static const char query[] = "id\0\0\0\1\0\0\0\0\0\0\2lb\1a\4test\0\0\6\0\1";
    uint8_t response[DNS_QUERY_MAX];
    int fd = connect_dns(SOCK_DGRAM);
    ASSERT(send(fd, query, sizeof(query) - 1, 0) > 0);
    ssize_t len = TEMP_FAILURE_RETRY(recv(fd, response, sizeof(response), 0));
    (void)close(fd);
    return len >= LDNS_HEADER_SIZE && LDNS_ANCOUNT(response) == 1;
}

static void send_datagrams(const uint8_t *data, size_t size)
{
    uint8_t response[DNS_QUERY_MAX + 1];
    int fd = connect_dns(SOCK_DGRAM);
    struct traffic_step step = {.action = 'C'};
    while (traffic_next_step(data, size, "Cc", &step)) {
        (void)send(fd, step.bytes, step.len, 0); /* it may be too long for a datagram */
    }
    ASSERT(answers_query());
    for (ssize_t len; (len = recv(fd, response, sizeof(response), MSG_DONTWAIT)) >= 0;) {
        ASSERT(len <= DNS_QUERY_MAX);
        check_response(response, (size_t)len);
    }
    (void)close(fd);
}

/* After a message that it refuses, the node closes at once, which can cut a response short. */
static void check_stream(const struct buf *stream, bool was_reset)
{
    size_t at = 0;
    while (stream->len - at >= 2 && stream->len - at - 2 >= get_be16(stream->data + at)) {
        check_response(stream->data + at + 2, get_be16(stream->data + at));
        at += 2 + (size_t)get_be16(stream->data + at);
    }
    ASSERT(at == stream->len || was_reset);
}

static void send_stream(const uint8_t *data, size_t size)
{
    static char part[65536];
    bool was_reset = false;
    int fd = connect_dns(SOCK_STREAM);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    struct traffic_step step = {.action = 'C'};
    while (traffic_next_step(data, size, "Cc", &step)) {
        for (int i = step.action == 'c' ? REPEATS : 1; i > 0; i--) {
            was_reset |= send(fd, step.bytes, step.len, MSG_NOSIGNAL | MSG_DONTWAIT) < 0;
        }
        ASSERT(answers_query()); /* so the node reads each piece apart */
    }
    (void)shutdown(fd, SHUT_WR);
    struct buf stream;
    buf_init(&stream, STREAM_BYTES_MAX);
    ssize_t len = 0;
    while ((len = TEMP_FAILURE_RETRY(recv(fd, part, sizeof(part), 0))) > 0) {
        ASSERT(buf_put(&stream, part, (size_t)len) == RC_OK);
    }
    check_stream(&stream, was_reset || len < 0);
    buf_deinit(&stream);
    (void)close(fd);
}

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    live_node_start(NULL, manifest);
    while (!answers_query()) {
        (void)poll(NULL, 0, START_POLL_MS);
    }
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    send_datagrams(data, size);
    send_stream(data, size);
    return 0;
}
