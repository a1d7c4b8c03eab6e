/*
 * struct vip_net as its files share it. vip_net.c owns life cycle and turns, vip_net_hold.c what is
 * held, vip_net_probe.c what is asked.
 */
#ifndef SKEIN_NODE_VIP_LINKS_VIP_NET_INT_H
#define SKEIN_NODE_VIP_LINKS_VIP_NET_INT_H

#include "node/vip/guard_link.h"
#include "node/vip/links/announce.h"
#include "node/vip/links/anycast.h"
#include "node/vip/links/machine.h"
#include "node/vip/links/neigh.h"
#include "node/vip/links/vip_net.h"

enum {
    VIP_ARPS_MAX = 64,    /* links with quiet addresses */
    VIP_WATCH_MS = 5000,  /* between probes for a second holder; addresses are staggered */
    VIP_CONFIRM_MS = 500, /* the same while another host responds */
    VIP_STALL_MS = 300,   /* between two turns: others may have taken what we hold */
    VIP_STALL_HOLD = 50,  /* then nothing is announced for so long */
};

/* Values of arp_ignore and arp_announce; see networking/ip-sysctl of Linux. */
enum { ARP_IGNORE_OTHER_LINKS = 1, ARP_IGNORE_HOST = 3, ARP_ANNOUNCE_BEST = 2 };

struct vip_held {
    struct addr address;
    int ifindex; /* the link it is announced on, also while it is quiet */
    bool quiet;  /* it is on the loopback link */
    struct announce announce;
    uint64_t probe_ms; /* next probe for a second holder */
    uint32_t fence_ms; /* see vip_net_extend_fence */
};

struct vip_probe {
    bool used;
    uint64_t id;
    struct addr address; /* whose MAC is asked for */
    int ifindex;
    uint64_t until_ms;
    uint64_t again_ms; /* UINT64_MAX: has been sent twice */
    uint32_t every_ms; /* 0: it is sent twice */
    struct neigh_frame frame;
    bool is_for_gateway;
    bool has_answer; /* it counts at until_ms, unless it proves to be a proxy's */
    struct neigh_said answer;
};

/* A link whose ARP settings are not as they were. */
struct vip_arp {
    int ifindex; /* 0: free */
    uint32_t ignore;
    uint32_t announce;
    uint32_t users;  /* quiet addresses */
    bool is_for_all; /* vip_net_hush_all counts as one more user */
};

enum { VIP_SIBLINGS_MAX = 16 };

/* An interface with a held IPv4 address, and the machine's other interfaces on its segment. */
struct vip_segment {
    int ifindex;        /* 0: free */
    struct addr source; /* of the requests; unset before the first */
    uint8_t token[VIP_MAC_LEN];
    uint64_t round_ms; /* when the last round began */
    struct vip_sibling {
        int ifindex;
        unsigned silent_rounds;
    } siblings[VIP_SIBLINGS_MAX];
    size_t count;
};

enum { ARP_CANARIES_MAX = 16 }; /* the least recently used one is replaced */

struct arp_canary {
    int ifindex; /* 0: unused */
    struct addr address;
    bool has_proxy;
    uint8_t proxy[VIP_MAC_LEN];
    uint64_t asked_ms;
    uint64_t used_ms;
};

struct anycast_address {
    struct anycast_request request; /* key 0: no longer listed */
    bool is_new;                    /* what else may have put it on the interface is unchecked */
    bool holds;
    bool has_route;
    bool keeps_route;  /* for anycast_steer */
    uint64_t route_ms; /* when to add it again, since the guard removes it after a stall */
    uint32_t fence_ms; /* see anycast_extend_fence */
    uint64_t linger_until_ms;
    uint64_t unlisted_until_ms; /* replaces linger_until_ms once it is no longer listed */
    uint64_t retry_ms;
    char problem[ANYCAST_PROBLEM_MAX];
};

/* All zero at first. */
struct anycast {
    struct anycast_address *addresses; /* in ascending order */
    size_t count;
    int loopback;
    bool verify; /* another program may have removed an address */
    uint64_t due_ms;
};

struct vip_net {
    struct vip_net_ops ops;
    void *ctx;
    struct machine machine;
    struct neigh neigh;
    int epoll_fd;
    int polled_arp_fd; /* those of neigh that epoll has */
    int polled_advert_fd;

    uint64_t arp_due_ms; /* of vip_net_repair_hush */
    struct guard_link guard;
    bool with_guard;
    int lent[4]; /* the descriptors that the current guard has */
    size_t lent_count;
    const char *guard_program; /* borrowed from the configuration for good */
    pid_t node;
    struct address_policy policy;
    uint32_t fence_ms;
    uint64_t alive_ms;       /* when the guard was last told */
    uint64_t guard_retry_ms; /* no start before */

    struct vip_held held[VIP_HELD_MAX];
    size_t held_count;
    bool check_held; /* some may be lost: compare with the kernel */
    struct announce_budget budget;
    uint64_t budget_ms; /* when delayed announcements can go */
    uint64_t ran_ms;    /* when the last turn began; 0: none yet */
    struct vip_arp arps[VIP_ARPS_MAX];
    struct vip_segment segments[VIP_SEGMENTS_MAX];
    uint64_t link_change_ms; /* when any interface last came up or went down */

    struct vip_probe probes[VIP_PROBES_MAX];
    size_t probe_count;
    struct arp_canary canaries[ARP_CANARIES_MAX];
    struct anycast anycast;

    struct guard_will wills[VIP_WILLS_MAX];
    struct vip_net_stats stats;
    struct addr lost[VIP_HELD_MAX]; /* gathered before callbacks change what is held */
};

/* ---- vip_net.c ---- */

/* Tell the guard, if there is to be one. RC_IO with a text. */
int vip_net_tell(struct vip_net *net, const struct guard_record *record, struct err_info *err);
/* The addresses held and asked for have changed: what the sockets pass must follow. */
int vip_net_rewatch(struct vip_net *net, struct err_info *err);

/* ---- vip_net_hold.c ---- */

struct vip_held *vip_net_find(const struct vip_net *net, const struct addr *address);
/* Add or remove an address, and keep the guard informed. */
int vip_net_put_on(struct vip_net *net, const struct addr *address, int ifindex, bool host_scope,
                   struct err_info *err);
int vip_net_take_off(struct vip_net *net, const struct addr *address, int ifindex,
                     struct err_info *err);
/* After a stall: first hear what others have claimed, then announce what is still ours. */
void vip_net_mind_stall(struct vip_net *net, uint64_t now_ms);
void vip_net_send_announcements(struct vip_net *net, uint64_t now_ms);
uint64_t vip_net_announce_due(const struct vip_net *net);
/* Callbacks for those that the kernel does not have any more. */
void vip_net_check_held(struct vip_net *net);
/* Everything that the guard must know, to a new one. */
MUST_CHECK int vip_net_tell_all(struct vip_net *net, struct err_info *err);

/* ---- vip_net_hush.c ---- */

/* Index 0 finds a free entry. Returns NULL if there is none. */
struct vip_arp *vip_net_find_arp(struct vip_net *net, int ifindex);
/* Stop and resume ARP on a link for addresses of host scope. Calls are counted. */
int vip_net_hush_link(struct vip_net *net, int ifindex, struct err_info *err);
void vip_net_unhush_link(struct vip_net *net, int ifindex);
/*
 * The node remembers a link's former settings across processes, and is not trusted. A remembered
 * value counts only if Skein would have changed it to the present one; otherwise that one stays.
 */
struct guard_arp vip_net_arp_to_restore(const struct netlink_link *link,
                                        const struct guard_arp *remembered);
/* Like vip_net_hush_link, with remembered settings. Returns whether the link is newly covered. */
bool vip_net_adopt_arp(struct vip_net *net, const struct guard_arp *remembered, bool is_for_all);
/* Applies the settings of all such links again. */
void vip_net_hush_again(struct vip_net *net);
/* Applies them again where another program has changed them. */
void vip_net_repair_hush(struct vip_net *net, uint64_t now_ms);
/* Whether there is a quiet or an anycast IPv4 address. */
bool vip_net_needs_hush(const struct vip_net *net);
/* Covers siblings and the Ethernet interfaces with an IPv4 address. Calls are not counted. */
void vip_net_hush_all(struct vip_net *net);
/* Undoes that, unless an address still needs it. */
void vip_net_unhush_all(struct vip_net *net);

/* ---- vip_net_siblings.c ---- */

void vip_net_find_siblings(struct vip_net *net, uint64_t now_ms);
/* One of the machine's own frames has arrived on that interface. */
void vip_net_sibling_heard(struct vip_net *net, int ifindex, const struct neigh_said *said);
void vip_net_summarize_siblings(const struct vip_net *net, struct vip_net_stats *stats);

/* ---- vip_net_probe.c ---- */

void vip_net_probe_said(struct vip_net *net, int ifindex, const struct neigh_said *said);
/* Sends one probe, whose answer arrives like any other frame. */
void vip_net_send_probe(struct vip_net *net, const struct netlink_link *link,
                        const struct addr *address);
void vip_net_probe_time(struct vip_net *net, uint64_t now_ms);
/* Probes held addresses: a host that was given one later stays silent until it is queried. */
void vip_net_probe_held(struct vip_net *net, uint64_t now_ms);
uint64_t vip_net_probe_due(const struct vip_net *net);

/* ---- arp_proxy.c ---- */

/* Records an answer for a canary. Returns false if the frame is about another address. */
bool arp_proxy_learn(struct vip_net *net, int ifindex, const struct neigh_said *said);

/* Whether the frame comes from a known proxy. If it does not, the node asks for the canary. */
bool arp_proxy_answered(struct vip_net *net, int ifindex, const struct neigh_said *said);

/* ---- anycast.c ---- */

/* Makes a bounded number of the changes that are due. */
void anycast_run(struct vip_net *net, uint64_t now_ms);
uint64_t anycast_due(const struct vip_net *net);
void anycast_note(struct vip_net *net, const struct netlink_change *change);
bool anycast_needs_hush(const struct anycast *all);
bool anycast_holds(const struct vip_net *net, const struct addr *address, int ifindex);
/* Removes the route of a withdrawn address now. */
void anycast_end_linger(struct vip_net *net, const struct addr *address);
/* Tells a new guard of the addresses and routes. */
int anycast_tell_guard(struct vip_net *net, struct err_info *err);
/* Removes everything and frees the state. */
void anycast_close(struct vip_net *net);

#endif
