/*
 * Learns net.ipv4.ip_local_port_range from the ports that the kernel assigns. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_IO_PORT_SAMPLE_H
#define SKEIN_NODE_PROXY_IO_PORT_SAMPLE_H

#include "node/base/defs.h"
#include "node/base/port_span.h"

/* The result lies within the real range, and misses about 2% of it. False: no port is free. */
MUST_CHECK bool port_sample_ephemeral(struct port_span *ret_span);

#endif
