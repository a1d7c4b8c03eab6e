/*
 * The acting half of virtual addresses: what the deciding half (claims, beats, election) does to
 * the machine and hears from its links.
 *
 * One struct vip_net belongs to one thread, the beat thread: whoever opened it makes every call on
 * it and gets every callback. There is no event loop in here: poll one descriptor, call
 * vip_net_run() when it is readable or when vip_net_due() has come. No call waits for anything but
 * the kernel's own answer to a netlink request (tens of microseconds); none sleeps.
 *
 * IPv4 and IPv6, Ethernet links. Addresses are struct addr with port 0. Times are milliseconds of
 * the monotonic clock, passed in. Needs CAP_NET_ADMIN (addresses) and CAP_NET_RAW (frames).
 */
#ifndef SKEIN_NODE_VIP_LINKS_VIP_NET_H
#define SKEIN_NODE_VIP_LINKS_VIP_NET_H

#include "node/base/addr.h"
#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/vip/address_policy.h"

enum {
    VIP_MAC_LEN = 6,
    VIP_LINK_NAME_MAX = 16, /* with NUL; the kernel's IFNAMSIZ */
    VIP_HELD_MAX = 1024,    /* addresses held at a time */
    VIP_PROBES_MAX = 256,   /* probes under way at a time */
    VIP_PROBE_MS = 50,      /* what a probe of an address waits by default */
    VIP_FENCE_MS = 500,     /* silence of the beat thread after which the guard acts */
    VIP_WILLS_MAX = 16,     /* datagrams that the guard sends when the router is gone */
    VIP_WILL_BYTES_MAX = 512,
};

/* A network link, as it was when it was asked for. */
struct vip_link {
    int ifindex;
    char name[VIP_LINK_NAME_MAX];
    uint8_t mac[VIP_MAC_LEN];
    bool up; /* set up by the administrator, and with a carrier */
};

/* ---- without a vip_net: any thread ---- */

enum vip_lack {
    VIP_LACK_NOTHING = 0,
    VIP_LACK_NET_ADMIN = 1,
    VIP_LACK_NET_RAW = 2,
};

/* Bits of enum vip_lack: capabilities that the calling thread does not have in effect. */
unsigned vip_net_lacks(void);

/*
 * Find the link for an address: the one called `name`, or (name NULL or "") the one that has an
 * address whose subnet holds it; the longest prefix wins, then the lowest index.
 *
 * RC_NOT_FOUND    no link of that name, or no subnet of any link holds the address; the text
 *                 names the subnets that there are
 * RC_UNSUPPORTED  the link has no Ethernet addresses (loopback, tunnel)
 * RC_IO           the kernel refused
 *
 * Thread: any. Blocks: no longer than two netlink dumps.
 */
MUST_CHECK int vip_link_find(const struct addr *address, const char *name,
                             struct vip_link *ret_link, struct err_info *err);

/* The same for the first Ethernet link that has a default route of the address's family. */
MUST_CHECK int vip_link_find_default(const struct addr *address, struct vip_link *ret_link,
                                     struct err_info *err);

/* ---- the object ---- */

struct vip_net;

/*
 * Callbacks, all from within vip_net_run(), none from any other call. They may call everything
 * below but vip_net_close(). Each may be NULL.
 */
struct vip_net_ops {
    /* A probe has ended. mac is who answered, NULL if nobody did in time. */
    void (*probe_done)(void *ctx, uint64_t id, const uint8_t *mac);
    /* Another MAC claims an address held here (not a quiet one): ARP or advertisement. */
    void (*foreign)(void *ctx, const struct addr *address, const uint8_t mac[VIP_MAC_LEN]);
    /*
     * An address held here is no longer on its link, and not by vip_net_drop(): an administrator,
     * the link that went away, or the guard's fence after the beat thread was silent. It is no
     * longer held; the guard has forgotten it.
     */
    void (*lost)(void *ctx, const struct addr *address);
    /* A link that carries held addresses came up or went down (carrier or administrator). */
    void (*link)(void *ctx, int ifindex, bool up);
    /* The guard process has ended; a new one has been started and told everything if `again`. */
    void (*guard_gone)(void *ctx, bool again);
    /* The result of anycast_views has changed. Also called from anycast_set. */
    void (*anycast_changed)(void *ctx);
};

struct vip_net_config {
    struct vip_net_ops ops;
    void *ctx;
    /*
     * The program to run as guard, with the arguments "--vip-guard" and a number; its main() must
     * hand over to vip_guard_main() (guard.h) at once. NULL: this program (/proc/self/exe).
     */
    const char *guard_program;
    bool no_guard;     /* tests: nothing removes addresses when this process is killed */
    uint32_t fence_ms; /* 0: VIP_FENCE_MS */
    pid_t node;        /* the process that has the clients' connections; 0: this one */
    struct address_policy policy;
};

/*
 * Open sockets, start the guard.
 *
 * RC_AUTH  a capability is missing; the text names it ("lacks CAP_NET_RAW: ...")
 * RC_IO    the kernel refused (text)
 *
 * Thread: becomes the owner. Starts one process (vfork and exec).
 */
MUST_CHECK int vip_net_open(const struct vip_net_config *config, struct vip_net **ret_net,
                            struct err_info *err);

/* Drop every held address, end the guard, free. NULL is ignored. */
void vip_net_close(struct vip_net *net);

/* One descriptor to poll for POLLIN; stays the same until vip_net_close(). */
int vip_net_fd(const struct vip_net *net);

/* When vip_net_run() wants to be called even if nothing comes; UINT64_MAX: never. */
uint64_t vip_net_due(const struct vip_net *net);

/*
 * Read what has come, end probes, send announcements that are due, tell the guard that this thread
 * lives. Call it at least every 100 ms while addresses are held (a beat), or the guard's fence
 * removes them. Bounded work per call; calls back.
 */
void vip_net_run(struct vip_net *net, uint64_t now_ms);

/* ---- holding addresses ---- */

/*
 * Every address, local route and kernel rule passes this check before it is added. RC_AUTH: the
 * policy forbids it. RC_EXISTS: an administrator gave this machine the address.
 */
MUST_CHECK int vip_net_permits(struct vip_net *net, const struct addr *address, int ifindex,
                               struct err_info *err);

/*
 * Make the address ours: the guard is told first, then the address is added to the link (/32 or
 * /128, no duplicate address detection: usable at once), then announced at 0, 0.1, 0.3, 1.4, 2.5
 * and 5 s and every 60 s, the first frames before this returns. An address that is on the link
 * already (left over by a node) is taken over. Holding what is held announces it
 * anew, and ends its being quiet.
 *
 * RC_EXISTS     an administrator gave this machine the address
 * RC_FULL       VIP_HELD_MAX are held
 * RC_NOT_FOUND  the link is gone
 * RC_IO         the kernel refused, or the guard cannot be told; the address is not held
 */
MUST_CHECK int vip_net_hold(struct vip_net *net, const struct addr *address, int ifindex,
                            uint64_t now_ms, struct err_info *err);

/*
 * Remove the address from its link, end its announcements, tell the guard. Also for an address that
 * is not held but on the link, left over (see vip_net_each). RC_NOT_FOUND: it was on no link.
 */
int vip_net_drop(struct vip_net *net, const struct addr *address, struct err_info *err);

/*
 * Keep a held address without answering for it, for connections that are still open: it moves to
 * the loopback link with host scope, where neither ARP requests nor solicitations for it are
 * answered, nothing is announced, and no frame of ours carries it as sender. On the former link,
 * arp_ignore becomes 3 or 1 and arp_announce 2 while such an address exists. vip_net_drop() ends
 * it. RC_NOT_FOUND: not held. RC_IO: as it was.
 */
MUST_CHECK int vip_net_quiet(struct vip_net *net, const struct addr *address, struct err_info *err);

/* The same for an address that is not held. It fails like vip_net_hold, and announces nothing. */
MUST_CHECK int vip_net_hold_quietly(struct vip_net *net, const struct addr *address, int ifindex,
                                    struct err_info *err);

/* Moves the ARP settings of a quiet address if its interface has changed or was created again. */
void vip_net_follow_link(struct vip_net *net, const struct addr *address, int ifindex);

enum { VIP_SEGMENTS_MAX = 16 }; /* interfaces whose siblings are known */

struct vip_sibling_summary {
    int ifindex;
    size_t count; /* of its siblings */
    char first[VIP_LINK_NAME_MAX];
};

/* Lists the other interfaces on that segment that may get the address's packets. The rest is 0. */
void vip_net_siblings(const struct vip_net *net, const struct addr *address, int ifindex,
                      int *ret_ifindexes, size_t size);

/* Is a node reached without a gateway? */
bool vip_net_is_near(struct vip_net *net, const struct addr *node);

bool vip_net_holds(const struct vip_net *net, const struct addr *address);
bool vip_net_is_quiet(const struct vip_net *net, const struct addr *address);

/*
 * Start the announcements of a held address from the beginning (a rival was seen, a partition has
 * healed). At most one new start per 100 ms and address, what is more is ignored. No effect on
 * addresses not held or quiet.
 */
void vip_net_announce(struct vip_net *net, const struct addr *address, uint64_t now_ms);

/* Repeats the first announcement of a held address twice within milliseconds, against loss. */
void vip_net_repeat_announcement(struct vip_net *net, const struct addr *address, uint64_t now_ms);

/*
 * Every address of the machine, from the kernel: `ours` tells that a Skein node put it there
 * (address protocol 83), held or left over by one whose guard was killed along with it.
 */
typedef void (*vip_address_visit)(void *arg, const struct addr *address, int ifindex, bool ours);
MUST_CHECK int vip_net_each(vip_address_visit visit, void *arg, struct err_info *err);

/* ---- asking the link ---- */

/*
 * Ask who has the address: an ARP request with sender 0.0.0.0 (RFC 5227 2.1.1), which changes
 * nobody's cache, or a solicitation (RFC 4861 7.2.2); sent twice within the time. probe_done(id)
 * comes once, shortly after the first answer of a MAC that is neither ours nor a proxy's
 * (arp_proxy.c), or after wait_ms (0: VIP_PROBE_MS). RC_FULL: VIP_PROBES_MAX are under way. RC_IO:
 * the frame was not sent (link down).
 */
MUST_CHECK int vip_net_probe(struct vip_net *net, const struct addr *address, int ifindex,
                             uint64_t id, uint32_t wait_ms, uint64_t now_ms);

/*
 * The same for the gateway of a default route over that link, of the address's family.
 * RC_NOT_FOUND: there is none on that link; otherwise as vip_net_probe.
 */
MUST_CHECK int vip_net_probe_gateway(struct vip_net *net, const struct addr *address, int ifindex,
                                     uint64_t id, uint32_t wait_ms, uint64_t now_ms);

/* Sends the running probe `id` every every_ms until it ends, instead of twice. */
void vip_net_repeat_probe(struct vip_net *net, uint64_t id, uint32_t every_ms, uint64_t now_ms);

/* ---- what the guard does for us ---- */

/* Lets a held address tolerate a longer silence of this thread than the configured fence. The
 * shortest fence of all held addresses applies, from the next sign of life on. */
void vip_net_extend_fence(struct vip_net *net, const struct addr *address, uint32_t fence_ms);

/*
 * Last will: when this process is gone, or silent for fence_ms, the guard removes the addresses and
 * then sends this datagram from a socket of its own (any source port). Slot 0..VIP_WILLS_MAX - 1 is
 * overwritten; len 0 clears it. Bytes and destination are copied. A killed owner can so tell its
 * standbys to take over at once; the bytes must be good only for the present term.
 * RC_INVALID: slot or length. RC_IO: the guard cannot be told.
 */
int vip_net_will(struct vip_net *net, unsigned slot, const struct addr *to, const void *datagram,
                 size_t len);

/* Keeps a socket open until the guard has removed the addresses. The caller must not close it
 * before vip_net_close. Call it regularly, because the guard may be replaced. */
void vip_net_lend(struct vip_net *net, int fd);

/* ---- counters ---- */

struct vip_net_stats {
    uint64_t announced_frames;
    uint64_t delayed_frames; /* put off by the budget of 1000 frames/s */
    uint64_t probes;
    uint64_t probes_answered;
    uint64_t foreign_frames;
    uint64_t bad_frames; /* that passed the socket's filter, but not the parser */
    uint64_t lost;
    uint64_t guard_starts;
    uint32_t held;
    uint32_t quiet;
    struct vip_sibling_summary siblings[VIP_SEGMENTS_MAX];
};
void vip_net_stats(const struct vip_net *net, struct vip_net_stats *ret_stats);

/* ---- in-place upgrades ---- */

/* Makes this process and its guard forget the announced addresses, which stay on their links. */
void vip_net_disown(struct vip_net *net);
/* Takes responsibility for an address that another process disowned. Hold or drop it next. */
void vip_net_adopt(struct vip_net *net, const struct addr *address, int ifindex, uint64_t now_ms);

/* The interface of a quiet address, with the ARP settings to restore. */
struct vip_quiet_link {
    int ifindex; /* 0: the address is not quiet */
    uint32_t arp_ignore;
    uint32_t arp_announce;
};

/* The same for one quiet address. Call them before anycast_disown and after anycast_adopt. */
void vip_net_disown_quiet(struct vip_net *net, const struct addr *address,
                          struct vip_quiet_link *ret_link);
void vip_net_adopt_quiet(struct vip_net *net, const struct addr *address,
                         const struct vip_quiet_link *link);

#endif
