/*
 * Lists only the members whose clocks differ from this node's, which normally are none.
 */
#include "node/control/ownership/member_clocks.h"

#include "gossip/core/clock.h"
#include "node/base/mem.h"
#include "node/control/cluster/facts.h"
#include "node/proxy/api/proxy_clocks.h"

void member_clocks_publish(const struct gossip *core, struct facts *facts, struct proxy *proxy)
{
    if (proxy == NULL) {
        return;
    }
    int64_t base_ms = gossip_clock_base_ms(core);
    struct proxy_clock *clocks = NULL;
    size_t count = 0;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        const struct node_fact *fact =
            gossip_clock_differs(core, member) ? facts_node(facts, member->id) : NULL;
        if (fact == NULL || addr_port(&fact->data_addr) == 0) {
            continue;
        }
        struct proxy_clock clock = {fact->data_addr, base_ms + member->clock_offset_ms};
        clocks = mem_grow(clocks, count + 2, sizeof(*clocks));
        clocks[count++] = clock;
        addr_set_port(&clock.addr, fact->udp_port);
        clocks[count++] = clock;
    }
    proxy_set_clocks(proxy, base_ms, clocks, count);
    mem_free(clocks);
}
