/*
 * Finds the host whose TLS settings apply to a client's handshake. Thread: an online worker.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_SERVER_NAME_H
#define SKEIN_NODE_PROXY_ROUTE_SERVER_NAME_H

#include "node/proxy/route/hosts.h"

/* `name` is the server name. For a client that sends none, it is "", and `address` is the
 * destination of the connection as a host; otherwise `address` is "". Returns NULL if no host
 * applies. */
const struct host *server_name_host(const struct hosts *hosts, uint64_t table, const char *name,
                                    const char *address);

#endif
