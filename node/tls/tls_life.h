/*
 * A flag by which a thread's cache learns that a policy, a target or a certificate has been freed.
 * It is a shared value: the object and each cached item hold a reference. Thread: any.
 */
#ifndef SKEIN_NODE_TLS_TLS_LIFE_H
#define SKEIN_NODE_TLS_TLS_LIFE_H

#include "node/base/defs.h"

#include <stdatomic.h>

struct tls_life {
    atomic_bool is_over;
};

struct tls_life *tls_life_new(void);
void tls_life_end(struct tls_life *life); /* also releases the object's reference */

/* Counts the calls of tls_life_end, so that a cache is searched only after one. */
uint64_t tls_life_ended_count(void);

#endif
