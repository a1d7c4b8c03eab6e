/*
 * A per-thread cache in front of malloc for OpenSSL, which allocates and frees several hundred
 * blocks in each handshake. The blocks are ordinary ones, so any thread may free them.
 */
#ifndef SKEIN_NODE_TLS_TLS_MEMORY_H
#define SKEIN_NODE_TLS_TLS_MEMORY_H

#include "node/base/defs.h"

/* Call before the first use of OpenSSL. Returns false if it is too late. */
bool tls_memory_install(void);

/* The calling thread caches blocks between these two calls. */
void tls_memory_begin(void);
void tls_memory_end(void);

/* Frees the blocks that the calling thread has cached. */
void tls_memory_trim(void);

#endif
