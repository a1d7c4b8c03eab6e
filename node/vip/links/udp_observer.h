/*
 * Sees the UDP probes of a join check arrive, also on ports that another socket has or that none
 * has. A probe is a mark of four bytes and a number below 8. Needs CAP_NET_RAW. Thread: any.
 */
#ifndef SKEIN_NODE_VIP_LINKS_UDP_OBSERVER_H
#define SKEIN_NODE_VIP_LINKS_UDP_OBSERVER_H

#include "node/base/defs.h"

enum { UDP_OBSERVER_PROBE_BYTES = 5 };

/* Returns a raw socket that receives only probes with this mark, or -1. */
int udp_observer_open(int family, uint32_t mark);

/* Returns a bit for the number of each probe that has arrived since the last call. */
int udp_observer_read(int fd, int family);

#endif
