/*
 * Finds the interfaces of virtual addresses that are up but pass no traffic.
 *
 * It pings the gateway of each interface once a second, and uses ARP or neighbor discovery while
 * pings get no response. Thread: the heartbeat thread.
 */
#ifndef SKEIN_NODE_VIP_LINKS_GATEWAY_WATCH_H
#define SKEIN_NODE_VIP_LINKS_GATEWAY_WATCH_H

#include "node/vip/links/vip_net.h"

enum { GATEWAY_WATCHES_MAX = 16 };

/* Nodes exchange these values. */
enum gateway_state {
    GATEWAY_FINE = 0, /* it responds, or the interface has none */
    GATEWAY_NO_PINGS, /* it used to respond to pings, and now only responds to ARP or has no route
                       */
    GATEWAY_SILENT,
};

/* Tells a fault of this node from one that all share. All times are 0 until they apply. */
struct gateway_evidence {
    uint64_t worked_ms;    /* when the last answered round was sent */
    uint64_t failing_ms;   /* no round that was sent since then has been answered */
    uint64_t witnessed_ms; /* when this node learned that a peer got a response after that */
    bool is_own;           /* this node still failed afterwards; stays until the state improves */
};

struct gateway_watch {
    int ifindex; /* 0: unused */
    int family;  /* the preferred one */
    enum gateway_state state;
    uint64_t wanted_ms;
    struct addr gateway, source;
    int fd; /* for pings; -1: none */
    uint64_t sent_ms;
    uint64_t pinged_ms; /* the last response to a ping; 0: never */
    uint64_t failed_ms; /* when the state was last confirmed, unless it is GATEWAY_FINE */
    unsigned pings_missed, probes_missed;
    struct gateway_evidence pings, probes; /* for GATEWAY_NO_PINGS and GATEWAY_SILENT */
    bool needs_witness;                    /* the caller asks peers, and clears it */
};

/* Starts zeroed. */
struct gateway_watches {
    struct gateway_watch items[GATEWAY_WATCHES_MAX];
};

/* Call `want` for each interface in use, then `prune` with the same time. */
void gateway_watch_want(struct gateway_watches *watches, int ifindex, int family, uint64_t now_ms);
void gateway_watch_prune(struct gateway_watches *watches, uint64_t now_ms);

/* Call about ten times a second. Returns whether a state has changed. */
bool gateway_watch_run(struct gateway_watches *watches, struct vip_net *net, uint64_t now_ms);

/* Takes a result of vip_net_ops.probe_done. Returns false if the probe was not one of its own. */
bool gateway_watch_probed(struct gateway_watches *watches, uint64_t id, bool responded);

/* A peer that was asked at asked_ms had its last response age_ms before it replied. */
void gateway_watch_witness(struct gateway_evidence *evidence, uint64_t asked_ms, uint64_t age_ms,
                           uint64_t now_ms);

/* Returns NULL if the interface is not watched. */
const struct gateway_watch *gateway_watch_find(const struct gateway_watches *watches, int ifindex);

#endif
