/*
 * The TLS state of a client connection, which the access log, routing and PROXY headers read.
 */
#ifndef SKEIN_NODE_PROXY_LOG_TLS_INFO_H
#define SKEIN_NODE_PROXY_LOG_TLS_INFO_H

#include "node/proxy/log/shake.h"
#include "node/tls/tls_lib.h"

/* What only TLS clients have. */
struct client_tls {
    struct tls_engine *engine;        /* the socket's */
    uint8_t policy[TLS_DIGEST_BYTES]; /* that the connection is known to satisfy */
    uint64_t start_ns;                /* its ClientHello was there; uv_hrtime */
    uint64_t took_ns;                 /* from then to the end of the handshake */
    bool counted;                     /* among the handshakes under way */
    bool fresh;                       /* it has asked for nothing yet */
    bool is_unfit;                    /* a changed policy has refused it, and it is closing */
    enum shake_failure failure;       /* why the handshake is given up here; NONE: it is not */
    uint32_t relay;                   /* as in host_clients, once a request has been counted */
    char server_name[];               /* of the hello; "": none */
};

#endif
