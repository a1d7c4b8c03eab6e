/*
 * The control plane's side of tls.onDemand: certificates by server name, and the names for which
 * handshakes are paused. Changes take effect immediately. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_PROXY_NAME_CERTS_H
#define SKEIN_NODE_PROXY_WORKER_PROXY_NAME_CERTS_H

#include "node/proxy/api/proxy.h"

/* A wildcard host whose handshakes select among the certificates of a namespace. */
struct proxy_name_host {
    uint64_t table;
    const char *host;
    const char *namespace_;
};

/* Replaces all such hosts. */
void proxy_set_name_hosts(struct proxy *proxy, const struct proxy_name_host *hosts, size_t count);

/* Sets what a namespace has for a name or a wildcard. `key` is "NAMESPACE/NAME", and `cert` may be
 * NULL. O(1). */
void proxy_set_name(struct proxy *proxy, const char *key, struct tls_cert *cert, bool is_approved);

/* Takes the oldest name for which handshakes have paused. proxy_hop.wished announces it. The name
 * does not come again before proxy_resume_name. */
bool proxy_take_name(struct proxy *proxy, char ret_name[PROXY_HOST_MAX + 1]);

/* Continues the name's handshakes. With `is_refused`, new ones do not pause for a while. */
void proxy_resume_name(struct proxy *proxy, const char *name, bool is_refused);
void proxy_forget_refusals(struct proxy *proxy);

struct proxy_name_counts {
    uint64_t paused;    /* handshakes, now */
    uint64_t overflows; /* handshakes that a limit has kept from pausing */
};
struct proxy_name_counts proxy_count_names(struct proxy *proxy);

#endif
