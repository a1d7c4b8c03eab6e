/*
 * A data plane with a hop and two workers that have no threads. The caller acts as each worker and
 * turns their loops.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_PROXY_QUIC_STEPPED_PROXY_H
#define SKEIN_TESTS_UNIT_NODE_PROXY_QUIC_STEPPED_PROXY_H

#include "node/proxy/worker/proxy_int.h"

static inline struct proxy *stepped_proxy_new(const char *name)
{
    static const uint8_t key[PROXY_HOP_KEY_BYTES] = "a key of the cluster";
    struct proxy_hop hop = {.keys = key, .key_count = 1};
    int rc = addr_parse("127.0.0.1:0", &hop.listen, NULL);
    hop.advertise = hop.listen;
    const struct proxy_config config = {
        .hop = &hop, .workers = 2, .node_name = name, .access_log = "off"};
    struct proxy *proxy = NULL;
    struct err_info err = {0};
    rc = rc != RC_OK ? rc : proxy_start(&config, &proxy, &err);
    ASSERT(rc == RC_OK);
    return proxy;
}

/* Enough turns for a datagram to cross a link and a mailbox, and for its response to leave. */
static inline void stepped_proxy_turn(struct proxy *proxy)
{
    for (size_t i = 0; i < 4 * proxy->worker_count; i++) {
        (void)uv_run(&proxy->workers[i % proxy->worker_count]->io.loop, UV_RUN_NOWAIT);
    }
}

#endif
