/*
 * Finds out for how long hosts have been absent from one link, by ARP or neighbor discovery and by
 * beacons. Silence counts only while the gateway responds. Every response counts, also a proxy's.
 * Thread: one for each survey. No call blocks.
 */
#ifndef SKEIN_NODE_VIP_LINKS_LINK_SURVEY_H
#define SKEIN_NODE_VIP_LINKS_LINK_SURVEY_H

#include "node/vip/links/machine.h"
#include "node/vip/links/neigh.h"

enum { LINK_SURVEY_HOSTS_MAX = 128 };

struct link_host {
    struct addr address;
    uint64_t member; /* 0: a virtual address */
    uint64_t silent_since_ms;
    unsigned missed; /* probes since its last response to one */
    bool has_responded;
    bool is_wanted;
};

struct link_survey {
    int ifindex;
    uint64_t self;
    struct neigh neigh;
    int beacon_fd;       /* -1 while there are no hosts */
    struct addr gateway; /* AF_UNSPEC: none */
    struct addr source;  /* this node's address, of the gateway's family; AF_UNSPEC: none */
    bool has_gateway_mac;
    uint8_t gateway_mac[NEIGH_MAC_LEN];
    uint64_t gateway_changed_ms; /* when another MAC address last responded for it; 0: never */
    unsigned gateway_missed;
    uint64_t now_ms, sent_ms;
    struct link_host hosts[LINK_SURVEY_HOSTS_MAX];
    size_t host_count;
};

/* Returns NULL without CAP_NET_RAW or descriptors. */
struct link_survey *link_survey_new(int ifindex, uint64_t self);
void link_survey_free(struct link_survey *survey);

/* A round, once or twice a second, is `read`, then `host` for each host of interest, then `send`.
 */
void link_survey_read(struct link_survey *survey, struct machine *machine, uint64_t now_ms);
/* Returns NULL if there are too many hosts. */
const struct link_host *link_survey_host(struct link_survey *survey, const struct addr *address,
                                         uint64_t member);
void link_survey_send(struct link_survey *survey, const struct machine *machine);

/* Whether the address is on the link, and of the family of `source`. */
bool link_survey_covers(const struct link_survey *survey, const struct machine *machine,
                        const struct addr *address);

bool link_survey_has_gateway(const struct link_survey *survey);

#endif
