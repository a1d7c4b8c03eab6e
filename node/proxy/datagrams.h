/*
 * Connects the UDP port between nodes with QUIC and UdpRoutes. api/proxy_datagrams.h has the calls
 * of the control plane. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_DATAGRAMS_H
#define SKEIN_NODE_PROXY_DATAGRAMS_H

struct proxy;

/* Call this when the workers exist. */
void datagrams_init(struct proxy *proxy);

/* Call this after the workers' loops have ended, and before the workers are freed. It does nothing
 * unless datagrams_init has run. */
void datagrams_deinit(struct proxy *proxy);

#endif
