/*
 * Route tables, and the ports of Listener objects, which open and close while the node serves.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_LISTENER_H
#define SKEIN_NODE_PROXY_API_PROXY_LISTENER_H

#include "node/base/addr.h"
#include "node/base/errors.h"

struct listener_port;
struct proxy;
struct tls_cert;

/*
 * A route table has a 64-bit id that is the same on all nodes. listen.http and listen.https share
 * the default table, except for hosts that they serve differently. Larger ids belong to Listeners.
 */
enum { PROXY_TABLE_DEFAULT = 0, PROXY_TABLE_HTTP = 1, PROXY_TABLE_HTTPS = 2 };

/* Which connections start with a PROXY header. */
enum proxy_greeting { PROXY_GREETING_TRUSTED = 0, PROXY_GREETING_ALWAYS, PROXY_GREETING_NEVER };

/* The CIDRs of allowPeers and denyPeers; borrowed for one call. */
struct proxy_peers {
    char *const *allow;
    size_t allow_count;
    char *const *deny;
    size_t deny_count;
    const char *owner; /* the id of the route, for its address lists; NULL for a Listener */
};

/* The meaning of the optional field proxyProtocol. */
static inline enum proxy_greeting proxy_greeting_of(bool is_set, bool value)
{
    if (!is_set) {
        return PROXY_GREETING_TRUSTED;
    }
    return value ? PROXY_GREETING_ALWAYS : PROXY_GREETING_NEVER;
}

/* Evaluates the lists once, for explain. */
bool proxy_peers_allow(const struct proxy_peers *peers, const struct addr *peer);

struct proxy_listener {
    uint64_t table;
    struct addr addr; /* need not be local */
    bool tls;
    enum proxy_greeting greeting;
    uint16_t public_port; /* 0: not set */
};

/* Whether sockets on these two addresses could get the same connection. */
static inline bool addrs_overlap(const struct addr *a, const struct addr *b)
{
    return a->sa.sa_family == b->sa.sa_family && addr_port(a) == addr_port(b) &&
           (addr_is_any(a) || addr_is_any(b) || addr_compare(a, b) == 0);
}

/* Returns RC_BUSY if the address is in use, and RC_IO for other errors. */
MUST_CHECK int proxy_listener_open(struct proxy *proxy, const struct proxy_listener *config,
                                   const struct proxy_peers *peers, struct listener_port **ret_port,
                                   struct err_info *err);

/* Both apply to new connections. */
void proxy_listener_set_public_port(struct listener_port *port, uint16_t public_port);
void proxy_listener_set_peers(struct listener_port *port, const struct proxy_peers *peers);

/* Also ends the connections of the peers for which this adds or removes the PROXY header. */
void proxy_listener_set_greeting(struct listener_port *port, enum proxy_greeting greeting);

/* Opens the port without an address that every Https Listener has. It receives the TLS connections
 * that other nodes forward, and holds the Listener's certificates. */
struct listener_port *proxy_listener_open_hop(struct proxy *proxy, uint64_t table);

enum proxy_strict_sni { PROXY_STRICT_SNI_DEFAULT = 0, PROXY_STRICT_SNI_ON, PROXY_STRICT_SNI_OFF };

/* Takes its own references. `fallback` may be NULL. */
void proxy_listener_set_certs(struct listener_port *hop, struct tls_cert *const *certs,
                              size_t count, struct tls_cert *fallback,
                              enum proxy_strict_sni strict_sni);

/* Stops accepting and closes idle connections. Requests and tunnels in progress continue. */
void proxy_listener_close(struct listener_port *port);

/* The addresses of listen.https, or of listen.http. */
const struct addr *proxy_http_addrs(const struct proxy *proxy, bool tls, size_t *ret_count);

/* The addresses of listen.tcp. */
const struct addr *proxy_tcp_addrs(const struct proxy *proxy, size_t *ret_count);

#endif
