/*
 * What the control plane can ask about HTTP/3. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_PROXY_HTTP3_H
#define SKEIN_NODE_PROXY_QUIC_PROXY_HTTP3_H

#include <stdint.h>

/* A crash in the QUIC code counts for this subject (node/base/crash_subject.h) and not for a route.
 * While it is blocked, all QUIC datagrams are dropped and clients use TCP. */
#define QUIC_CRASH_SUBJECT ((uint64_t)0x485454502f330000)

/* The version of ngtcp2 at run time, such as "1.11.0". NULL if this build has no HTTP/3. */
const char *proxy_http3_library(void);

#endif
