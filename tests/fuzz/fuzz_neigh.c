/* unit: node_vip */
/*
 * Packets from the local network. The first byte selects an ARP frame (0), a neighbor advertisement
 * (1), or a gateway's ping reply for IPv4 (2) or IPv6 (3). An accepted frame names an address and
 * the MAC of one machine, and is accepted again when it is rebuilt from those. The whole input
 * is also read as a beacon.
 */
#include "node/base/check.h"
#include "node/vip/links/beacon.h"
#include "node/vip/links/gateway_watch.h"
#include "node/vip/links/neigh_frame.h"

#include <string.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A socket pair replaces the raw socket. No new ping is due, so the watch needs no network. */
static void receive_ping_reply(sa_family_t family, const uint8_t *data, size_t size)
{
    const uint64_t now_ms = 1;
    int ends[2];
    ASSERT(socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0, ends) == 0);
    (void)send(ends[0], data, size, 0); /* one that is too long is lost */
    struct gateway_watches watches = {{{.ifindex = 1,
                                        .gateway.sa.sa_family = family,
                                        .fd = ends[1],
                                        .sent_ms = now_ms,
                                        .pings_missed = 1}}};
    ASSERT(!gateway_watch_run(&watches, NULL, now_ms));
    ASSERT((watches.items[0].pings_missed == 0) == (watches.items[0].pinged_ms == now_ms));
    gateway_watch_prune(&watches, now_ms);
    (void)close(ends[0]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct neigh_said said, again;
    struct neigh_frame frame;
    if (size == 0) {
        return 0;
    }
    ASSERT(beacon_parse(data, size, 1) == 0 || beacon_parse(data, size, 2) == 0);
    bool arp = (data[0] & 1) == 0;
    if ((data[0] & 2) != 0) {
        receive_ping_reply(arp ? AF_INET : AF_INET6, data + 1, size - 1);
        return 0;
    }
    bool taken = arp ? neigh_parse_arp(data + 1, size - 1, &said)
                     : neigh_parse_advert(data + 1, size - 1, 255, &said);
    if (!taken) {
        return 0;
    }
    ASSERT(said.address.sa.sa_family == (arp ? AF_INET : AF_INET6));
    ASSERT((said.mac[0] & 1) == 0);
    if (arp) {
        neigh_arp_announce(&frame, said.mac, &said.address, true);
        ASSERT(neigh_parse_arp(frame.bytes, frame.len, &again));
    } else {
        neigh_advertise(&frame, said.mac, &said.address, false);
        ASSERT(neigh_parse_advert(frame.bytes + 54, frame.len - 54, 255, &again));
    }
    ASSERT(addr_compare(&said.address, &again.address) == 0);
    ASSERT(memcmp(said.mac, again.mac, sizeof(said.mac)) == 0);
    return 0;
}
