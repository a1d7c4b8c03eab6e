/*
 * What this machine's network looks like: links, addresses, gateways, kept up to date by the
 * kernel's notes rather than by asking again each time.
 *
 * Thread: one per struct machine. Bounded: MACHINE_LINKS_MAX links, MACHINE_ADDRESSES_MAX
 * addresses; what is beyond is not seen.
 */
#ifndef SKEIN_NODE_VIP_LINKS_MACHINE_H
#define SKEIN_NODE_VIP_LINKS_MACHINE_H

#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/vip/links/netlink.h"

enum {
    MACHINE_LINKS_MAX = 1024,
    MACHINE_ADDRESSES_MAX = 8192, /* our own virtual ones are not kept */
    MACHINE_GATEWAYS_MAX = 16,
    MACHINE_GATEWAY_MS = 500, /* how long a gateway that was looked up counts */
    MACHINE_GATEWAY_MS_MAX = 10000,
};

struct machine_gateway {
    int family; /* AF_UNSPEC: free */
    int ifindex;
    int rc; /* RC_NOT_FOUND is remembered, too */
    struct addr address;
    uint64_t until_ms;
};

struct machine {
    struct netlink netlink;
    int watch_fd; /* poll for POLLIN, then machine_read */
    bool stale;   /* the lists are read anew before their next use */
    struct netlink_link *links;
    size_t link_count;
    struct netlink_address *addresses;
    size_t address_count;
    struct machine_gateway gateways[MACHINE_GATEWAYS_MAX];
};

/* watch: keep it up to date; without, it is one look, and machine_read must not be called. */
MUST_CHECK int machine_open(struct machine *ret_machine, bool watch, struct err_info *err);
void machine_close(struct machine *machine);

/* Read links and addresses now if they are stale. */
MUST_CHECK int machine_refresh(struct machine *machine, struct err_info *err);

/* The following see the lists as last refreshed. NULL: none. */
const struct netlink_link *machine_link(const struct machine *machine, int ifindex);
const struct netlink_link *machine_link_named(const struct machine *machine, const char *name);
const struct netlink_link *machine_loopback(const struct machine *machine);
/* The link with the longest subnet around the address; *ret_prefix is its length. */
const struct netlink_link *machine_link_around(const struct machine *machine,
                                               const struct addr *address, uint8_t *ret_prefix);
bool machine_has_mac(const struct machine *machine, const uint8_t mac[VIP_MAC_LEN]);

/*
 * Our own address on a link to speak from: IPv4 the one whose subnet holds the target, IPv6 the
 * link-local one. False: none.
 */
bool machine_source(const struct machine *machine, int ifindex, const struct addr *target,
                    struct addr *ret_source);

/* An address of the machine that is the same and not a virtual one of ours; NULL if there is none.
 */
const struct netlink_address *machine_static(const struct machine *machine,
                                             const struct addr *address);

/* Whether the kernel keeps the mark of our addresses, which Linux does from 5.18 on. */
bool machine_marks_addresses(void);

/* Whether an administrator gave the machine this address. Without marks, a host address is ours. */
bool machine_is_foreign(const struct machine *machine, const struct addr *address);

/* True for the first and the last address of an IPv4 subnet of the machine. */
bool machine_is_broadcast(const struct machine *machine, const struct addr *address);

/* As netlink_find_gateway, remembered for MACHINE_GATEWAY_MS, or longer with many routes. */
MUST_CHECK int machine_find_gateway(struct machine *machine, int family, int ifindex,
                                    uint64_t now_ms, struct addr *ret_gateway);

/*
 * Read the kernel's notes. Links are updated in place before `visit` is told; `before` is the link
 * as it was (NULL: it is new, or no link note).
 */
typedef void (*machine_visit)(void *arg, const struct netlink_change *change,
                              const struct netlink_link *before);
void machine_read(struct machine *machine, machine_visit visit, void *arg);

#endif
