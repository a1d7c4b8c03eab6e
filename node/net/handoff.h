/*
 * The channel between the old and the new process of an in-place upgrade (node/app/upgrade.h).
 *
 * Different versions share this format. Never change the layout or a type's number; add types
 * instead, which an older receiver ignores. Thread: the control thread.
 */
#ifndef SKEIN_NODE_NET_HANDOFF_H
#define SKEIN_NODE_NET_HANDOFF_H

#include "node/base/errors.h"

#include <sys/types.h>

/* A successor finds this variable in its environment, and its channel at this descriptor. */
#define HANDOFF_VARIABLE "SKEIND_HANDOFF"
enum { HANDOFF_FD = 3 };

enum handoff_type {
    /* From the new process. */
    HANDOFF_PID = 1,     /* values: its process ID */
    HANDOFF_CHECKED = 2, /* its settings are valid */
    HANDOFF_LOADED = 3,  /* it has read the database */
    HANDOFF_SYNCED = 4,  /* it has compiled the cluster's current configuration */
    HANDOFF_SERVING = 5, /* it accepts connections */
    HANDOFF_FAILED = 6,  /* text: the reason; also sent to an external new process */
    HANDOFF_STARTED = 7, /* it has announced its folder, name and keys */
    /* Announcements of the new process, which get no response. */
    HANDOFF_FOLDER = 8,          /* text: node.dataDir; values: its device and inode */
    HANDOFF_NAME = 9,            /* text: node.name */
    HANDOFF_KEYS = 10,           /* text: the IDs of its cluster keys */
    HANDOFF_BUSY_ADDRESS = 11,   /* address: one that it needs and cannot bind; text: the setting */
    HANDOFF_NOT_READY = 12,      /* text: why it would fail /readyz */
    HANDOFF_ADOPTS_ANYCAST = 13, /* it understands HANDOFF_VIP_ANYCAST */
    HANDOFF_UNRESOLVED = 14,     /* text: an Endpoint whose name it cannot resolve */
    HANDOFF_ADOPTS_UDP_FLOWS = 15,  /* it understands HANDOFF_UDP_FLOW */
    HANDOFF_ADOPTS_FORWARDING = 16, /* it understands HANDOFF_VIP_KEPT and what follows it */
    /* From the old process, in response. */
    HANDOFF_END = 20,         /* ends each response */
    HANDOFF_LOCK = 21,        /* fd: the data folder's lock */
    HANDOFF_LISTENER = 22,    /* fd: a listening socket */
    HANDOFF_MEMBER = 23,      /* values: ready, shard owner, has live peers; address: for the hop */
    HANDOFF_UNHEALTHY = 24,   /* text: backend; address: endpoint; values: it is up instead */
    HANDOFF_VIP_SOCKET = 25,  /* fd; values: start, HTTP port; address: as advertised */
    HANDOFF_VIP_COUNTER = 26, /* values: the last heartbeat counter */
    HANDOFF_VIP_CLAIM = 27,   /* values: key, term, interface index; address; text: "p" if pinned */
    HANDOFF_SOCKET = 28,      /* fd: the listener of node.upgradeSocket */
    HANDOFF_RATES = 30,       /* fd: a snapshot of cluster-wide rate limits; values: its length */
    HANDOFF_LEASES = 35,      /* fd: a table of node/control/limits/lease_sync.c */
    HANDOFF_VIP_ANYCAST = 40, /* address; values: it is held, and not only routed */
    HANDOFF_VIP_ARP = 41,     /* values: interface index, arp_ignore and arp_announce to restore */
    HANDOFF_VIP_KEPT = 42,    /* address; values: key, interface index if quiet, ARP settings */
    HANDOFF_VIP_TABLE = 43,   /* fd with its index in steers.fds, or an address that has rules */
    HANDOFF_VIP_BUCKETS = 44, /* text: more of the last kept address's table; values: length */
    HANDOFF_UDP_FLOWS_FOLLOW = 45, /* the commit passes flows, so read no datagram before it */
    HANDOFF_UDP_FLOW = 46,         /* fd; see node/app/flow_handoff.c */
    HANDOFF_UDP_FLOWS_END = 47,
    HANDOFF_BLOCKED = 50, /* fd: the memory file of node/app/blocked_handoff.c */
};

struct handoff_message {
    uint32_t type;
    int32_t fd; /* set by handoff_receive; the caller closes it; -1: none */
    uint64_t values[3];
    char address[96];
    char text[512];
};

struct handoff {
    int fd;           /* -1: closed */
    bool broken;      /* a send failed; later sends do nothing */
    bool is_external; /* opened through handoff_socket.h: the processes cannot signal each other */
};

/*
 * Call in main() before any thread starts. In a successor, it forks and the parent exits: systemd
 * notices the exit of a main process only if that is its own child.
 */
void handoff_init(void);

/* Lets the next image of this process continue with the same channel. False after an error. */
bool handoff_keep_across_exec(void);

/* The channel to the process that this one replaces; closed after an ordinary start. */
struct handoff handoff_from_parent(void);
void handoff_set_parent(struct handoff channel);

/* Opens the channel to a successor, which must get *ret_fd as HANDOFF_FD. The caller closes it. */
MUST_CHECK int handoff_open(struct handoff *ret_channel, int *ret_fd, struct err_info *err);

/* These pass a copy of fd (-1: none). They block for at most 2 seconds. */
void handoff_send(struct handoff *channel, const struct handoff_message *message, int fd);
void handoff_send_value(struct handoff *channel, enum handoff_type type, uint64_t value, int fd);

/* RC_AGAIN: no message is waiting, and wait is false. RC_CLOSED: the other process is gone. */
MUST_CHECK int handoff_receive(struct handoff *channel, bool wait,
                               struct handoff_message *ret_message);

/* Moves the descriptor out of a received message. */
int handoff_take_fd(struct handoff_message *message);

void handoff_close(struct handoff *channel);

#endif
