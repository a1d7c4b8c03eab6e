/*
 * Which addresses leave the answers for given probes, above all when the diagnosis is wrong. Also
 * the budgets that keep the server from amplifying a flood.
 */
#include "tests/support/unit.h"

#include "node/control/dns/dns_survey.h"
#include "node/control/dns/dns_throttle.h"

#include <string.h>

enum { NODES_MAX = 8 };

/*
 * Each node has one address, and a letter in `sites`; '-' is no label. Row i of `probes` is what
 * node i reports of each address: + reached, x lost, ? never reached, . nothing. The result has a
 * character for each address, as the node `self` sees it: + stays, ? unverified, ! overruled,
 * x leaves.
 */
static const char *decide(size_t self, const char *sites, const char *const *probes)
{
    static char result[NODES_MAX + 1];
    size_t count = strlen(sites);
    struct dns_node nodes[NODES_MAX];
    struct dns_address addresses[NODES_MAX];
    Skein__Facts__DnsFact facts[NODES_MAX];
    uint32_t keys[NODES_MAX][3][NODES_MAX];
    char labels[NODES_MAX][2] = {0};
    for (size_t i = 0; i < count; i++) {
        labels[i][0] = sites[i];
        nodes[i] = (struct dns_node){.is_self = i == self,
                                     .is_witness = true,
                                     .site = sites[i] != '-' ? labels[i] : NULL,
                                     .fact = &facts[i]};
        addresses[i] = (struct dns_address){
            .addr.in4 = {.sin_family = AF_INET, .sin_port = 1, .sin_addr = {(uint32_t)i + 1}},
            .node = &nodes[i]};
    }
    for (size_t i = 0; i < count; i++) {
        Skein__Facts__DnsFact *fact = &facts[i];
        *fact = (Skein__Facts__DnsFact){
            .reached = keys[i][0], .lost = keys[i][1], .unreached = keys[i][2]};
        for (size_t k = 0; k < count; k++) {
            uint32_t key = dns_probe_key(&addresses[k].addr);
            if (probes[i][k] == '+') {
                fact->reached[fact->n_reached++] = key;
            } else if (probes[i][k] == 'x') {
                fact->lost[fact->n_lost++] = key;
            } else if (probes[i][k] == '?') {
                fact->unreached[fact->n_unreached++] = key;
            }
        }
    }
    struct dns_survey survey = {.nodes = nodes,
                                .node_count = count,
                                .self = &nodes[self],
                                .addresses = addresses,
                                .address_count = count};
    dns_reach_decide(&survey);
    memset(result, 0, sizeof(result));
    for (size_t i = 0; i < count; i++) {
        result[i] = "+?!x"[addresses[i].reach];
    }
    return result;
}

#define EXPECT(expected, self, sites, ...)                                                         \
    assert_string_equal(decide(self, sites, (const char *const[]){__VA_ARGS__}), expected)

static void dead_links(void **state UNUSED)
{
    EXPECT("x++", 1, "---", ".xx", "x.+", "x+.");
    EXPECT("x++", 1, "aaa", ".??", "?.+", "?+.");
    EXPECT("x?", 1, "--", ".x", "x.");
    EXPECT("x+", 0, "--", ".+", "x.");
    /* The nodes of a site still reach each other, and may be the majority. */
    EXPECT("xxx?", 3, "aaab", ".++x", "+.+x", "++.x", "xxx.");
}

static void wrong_diagnoses(void **state UNUSED)
{
    EXPECT("???", 0, "---", ".??", "?.?", "??.");
    EXPECT("+++", 0, "---", ".xx", "+.+", "++.");
    EXPECT("?!!", 0, "---", ".xx", "x.x", "xx.");
    EXPECT("+?", 0, "--", ".?", "+.");
    EXPECT("+!!!!!!!", 0, "--------", ".???????", "+.??????", "+?.?????", "+??.????", "+???.???",
           "+????.??", "+?????.?", "+??????.");
    /* One distant node cannot take the traffic of the others by losing its way to them. */
    EXPECT("!!!+", 0, "aaab", ".+++", "+.++", "++.+", "xxx.");
}

/* The bytes that ten seconds of forged queries gain, from this many networks. */
static size_t flood(uint32_t networks)
{
    struct dns_throttle *throttle = dns_throttle_new(DNS_NETWORK_QUERIES);
    size_t gained = 0;
    for (uint32_t i = 0; i < 100000; i++) {
        const struct addr client = {.in4 = {.sin_family = AF_INET,
                                            .sin_port = htons(5353),
                                            .sin_addr = {htonl((i % networks) << 8 | (i & 255))}}};
        struct dns_allowance *allowance = dns_throttle_admit(throttle, &client, 5000 + i / 10);
        if (allowance != NULL && dns_throttle_growth(throttle, allowance) >= 200) {
            dns_throttle_charge(throttle, allowance, 200);
            gained += 200;
        }
    }
    const struct addr chargen = {.in6 = {.sin6_family = AF_INET6, .sin6_port = htons(19)}};
    assert_null(dns_throttle_admit(throttle, &chargen, 60000));
    dns_throttle_free(throttle);
    return gained;
}

static void amplification(void **state UNUSED)
{
    assert_in_range(flood(1), 11 * DNS_NETWORK_GROWTH, 12 * DNS_NETWORK_GROWTH);
    assert_in_range(flood(50000), 11 * DNS_NODE_GROWTH, 12 * DNS_NODE_GROWTH);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(dead_links),
        cmocka_unit_test(wrong_diagnoses),
        cmocka_unit_test(amplification),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
