/* unit: node_control */
/*
 * Queries for a DnsZone. The input is one message, over TCP and over UDP with and without a budget.
 * ldns must be able to read each response, and no response may exceed its budget.
 */
#include "node/base/check.h"
#include "node/base/cidr.h"
#include "node/control/dns/dns_records.h"
#include "node/control/dns/dns_respond.h"

#include <stdio.h>
#include <string.h>

static void add_addresses(struct dns_host *host, const char *prefix, unsigned count)
{
    for (unsigned i = 1; i <= count; i++) {
        char text[ADDR_TEXT_MAX];
        struct addr address;
        (void)snprintf(text, sizeof(text), "%s%u", prefix, i);
        int rc = addr_parse_ip(text, strlen(text), &address);
        ASSERT(rc == RC_OK);
        dns_host_add_address(host, &address);
    }
}

static struct dns_table *make_table(void)
{
    struct dns_table *table = dns_table_new();
    struct dns_zone *zone = dns_table_add_zone(table, "lb.a.test", 10, 1);
    add_addresses(dns_zone_add_host(zone, "lb.a.test", 10), "192.0.2.", 30);
    add_addresses(dns_zone_add_host(zone, "*.apps.lb.a.test", 10), "2001:db8::", 30);
    add_addresses(dns_zone_add_host(zone, "ns-r1.lb.a.test", 300), "192.0.2.", 1);
    dns_zone_add_server(zone, "ns-r1.lb.a.test");
    dns_zone_add_server(zone, "ns2.a.test");
    for (size_t i = 0; i < 20; i++) {
        dns_zone_add_text(zone, "c._acme.lb.a.test", "a value as long as that of a real challenge");
    }
    (void)dns_table_add_zone(table, "empty.lb.a.test", 1, 1);
    return table;
}

static void check_response(const struct dns_request *request, enum dns_result result,
                           const struct buf *response)
{
    const uint8_t *bytes = (const uint8_t *)response->data;
    ldns_pkt *packet = NULL;
    ldns_status status = ldns_wire2pkt(&packet, bytes, response->len);
    ASSERT(status == LDNS_STATUS_OK && ldns_pkt_qr(packet) && !ldns_pkt_ra(packet));
    ASSERT(memcmp(bytes, request->bytes, 2) == 0);
    ASSERT(ldns_pkt_tc(packet) == (result == DNS_RESULT_TRUNCATED));
    if (result != DNS_RESULT_ANSWERED && result != DNS_RESULT_NXDOMAIN) {
        ASSERT(response->len <= request->len);
    }
    if (request->is_tcp) {
        ASSERT(result != DNS_RESULT_TRUNCATED);
    } else {
        ASSERT(response->len <= request->len + request->growth_max);
        ASSERT(response->len <= (ldns_pkt_edns(packet) ? (size_t)DNS_QUERY_MAX : 512));
    }
    ldns_pkt_free(packet);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct dns_request requests[] = {
        {.bytes = data, .len = size, .is_tcp = true},
        {.bytes = data, .len = size, .growth_max = 4096},
        {.bytes = data, .len = size, .growth_max = 0},
    };
    struct dns_table *table = make_table();
    struct buf response;
    struct rng rng;
    buf_init(&response, DNS_RESPONSE_MAX);
    rng_init(&rng, size);
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        table->doubted_family = (const sa_family_t[]){AF_UNSPEC, AF_INET, AF_INET6}[(size + i) % 3];
        enum dns_result result = dns_respond(table, &requests[i], &rng, &response);
        if (result != DNS_RESULT_DROPPED) {
            ASSERT(!LDNS_QR_WIRE(data));
            check_response(&requests[i], result, &response);
        }
    }
    buf_deinit(&response);
    dns_table_free(table);
    return 0;
}
