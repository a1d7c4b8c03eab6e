/*
 * Applies plans of steer.h on eth0 without a node, so that a test controls what each machine knows.
 * Each line of input is a command, and gets one line of output. tests/net/steered.py writes them.
 */
#include "node/base/check.h"
#include "node/base/cidr.h"
#include "node/vip/steering/address_use.h"
#include "node/vip/steering/steer_probe.h"

#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct steers steers;
static struct steer_plan plan;
static char word[ADDR_TEXT_MAX];

static bool read_word(void)
{
    return scanf("%63s", word) == 1;
}

static uint32_t read_number(void)
{
    return read_word() ? (uint32_t)strtoul(word, NULL, 10) : 0;
}

static struct addr read_ip(void)
{
    struct addr ip = {0};
    bool is_valid = read_word() && addr_parse_ip(word, strlen(word), &ip) == RC_OK;
    ASSERT(is_valid);
    return ip;
}

static void read_plan(void)
{
    plan.self = (uint8_t)read_number();
    plan.node_count = (uint8_t)read_number();
    for (size_t i = 0; i < plan.node_count; i++) {
        plan.nodes[i] = (struct steer_node){.addr = read_ip(), .ifindex = plan.ifindex};
        plan.nodes[i].role = (enum steer_role)read_number();
    }
    plan.spread.port_count = read_number();
    for (size_t i = 0; i < plan.spread.port_count; i++) {
        plan.spread.ports[i].protocol = (uint8_t)read_number();
        plan.spread.ports[i].number = (uint16_t)read_number();
    }
    for (size_t i = 0; i <= STEER_REST; i++) {
        plan.buckets[i].owner = (uint8_t)read_number();
        plan.buckets[i].keepers = read_number();
    }
}

static int run_command(struct err_info *err)
{
    int rc;
    if (strcmp(word, "apply") == 0) {
        read_plan();
        rc = steer_apply(&steers, &plan, err);
    } else if (strcmp(word, "route") == 0) {
        struct steer_udp_route *route = &plan.udp_routes.list[plan.udp_routes.count++];
        route->port = (struct steer_port){(uint16_t)read_number(), IPPROTO_UDP, 0};
        route->group = (uint8_t)read_number();
        route->idle_ms = read_number();
        rc = steer_apply(&steers, &plan, err);
    } else if (strcmp(word, "by-client") == 0) {
        plan.spread.is_by_client = true;
        rc = steer_apply(&steers, &plan, err);
    } else if (strcmp(word, "probe") == 0) {
        struct steer_verdict verdicts[STEER_NODES_MAX];
        rc = steer_probe(&steers, &plan, UINT32_MAX, 0, verdicts, err);
        for (size_t i = 0; i < plan.node_count; i++) {
            printf("%d:%d ", (int)verdicts[i].path, verdicts[i].port.number);
        }
    } else if (strcmp(word, "link") == 0) {
        struct addr own = {0};
        rc = steer_link_address(&plan.address, plan.ifindex, &plan.address, &own, err);
        printf("%s ", addr_format_ip(&own, word));
    } else {
        bool used[STEER_BUCKETS + 1];
        rc = address_use_buckets(&plan.address, &plan.spread, used);
        if (rc == RC_OK && plan.spread.port_count > 0) {
            rc = address_use_flows(&plan.address, used);
        }
        for (size_t i = 0; i <= STEER_REST; i++) {
            if (used[i]) {
                printf("%zu ", i);
            }
        }
    }
    return rc;
}

int main(void)
{
    plan = (struct steer_plan){
        .address = read_ip(), .ifindex = (int)if_nametoindex("eth0"), .spread.seed = 77};
    while (read_word()) {
        struct err_info err = {0};
        puts(run_command(&err) == RC_OK ? "ok" : err.text);
        (void)fflush(stdout);
    }
    return 0;
}
