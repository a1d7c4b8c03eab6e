/*
 * The times in hop headers and envelopes; see proxy_clocks.h. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_HOP_CLOCKS_H
#define SKEIN_NODE_PROXY_WORKER_HOP_CLOCKS_H

#include "node/base/addr.h"

struct worker;

/* The wall time of the node at this address. */
uint64_t hop_clock_of(struct worker *worker, const struct addr *to);

/* This node's wall time without a step of the last HOP_WINDOW_MS. Senders use that time until they
 * have measured the step. */
uint64_t hop_clock_before_step(struct worker *worker);

#endif
