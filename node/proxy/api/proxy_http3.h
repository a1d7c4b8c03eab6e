/*
 * What the control plane can ask about HTTP/3. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_HTTP3_H
#define SKEIN_NODE_PROXY_API_PROXY_HTTP3_H

/* The version of ngtcp2 at run time, such as "1.11.0". NULL if this build has no HTTP/3. */
const char *proxy_http3_library(void);

#endif
