/*
 * Reports the QUIC library to the control plane.
 */
#include "node/proxy/quic/proxy_http3.h"

#include "node/proxy/quic/quic.h"

const char *proxy_http3_library(void)
{
    return quic_library_version();
}
