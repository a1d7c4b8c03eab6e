/*
 * The data plane as its own parts see it.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_PROXY_INT_H
#define SKEIN_NODE_PROXY_WORKER_PROXY_INT_H

#include "node/proxy/api/proxy.h"
#include "node/proxy/base/hop_header.h"
#include "node/proxy/io/listen.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/worker/range_budget.h"
#include "node/proxy/worker/worker.h"

struct access_log;
struct tcp_port;

struct captures;
struct wish_box;

struct settings {
    struct qsbr_node retired;
    struct proxy_defaults defaults; /* lists and texts that are compiled below are left out */
    struct policy_base *base;       /* NULL: asks for nothing */
    struct captures *captures;      /* NULL: none */
};

/* Of all TLS listeners; immutable once published. */
struct tls_settings {
    struct qsbr_node retired;
    struct proxy_tls how; /* with references; its list non_tls is compiled below */
    size_t non_tls_count;
    struct non_tls_rule {
        uint64_t table;
        struct tcp_rule *rule; /* a reference */
    } non_tls[];
};

/* A ring that qsbr can retire. */
struct tls_ring {
    struct qsbr_node retired;
    struct ticket_ring *ring; /* a reference */
};

/* Keys of connections between nodes, likewise. */
struct hop_ring {
    struct qsbr_node retired;
    struct hop_keys keys;
};

enum { TCP_PORTS_PER_PAGE = 256 };

struct proxy {
    struct catalog catalog;
    _Atomic(struct tls_settings *) tls; /* NULL: nobody has said yet; TLS clients are refused */
    _Atomic(struct tls_ring *) tickets; /* NULL: none */
    _Atomic uint32_t handshakes;        /* with clients, under way, of all workers */
    _Atomic uint64_t idle_until_ms;     /* see proxy_keep_idle_until */
    _Atomic uint64_t idle_readers_ms;
    _Atomic size_t workers_draining;     /* workers that have closed their listeners */
    uint16_t https_port;                 /* of the first TLS listener; 0: none */
    int key_log;                         /* descriptor; -1: none */
    _Atomic(struct settings *) settings; /* immutable once published */
    struct conn_limit connections;
    struct proxy_capacity capacity; /* without listen.maxConnections */
    struct worker **workers;
    size_t worker_count;
    struct addr *listen_addrs;
    int *listen_fds;             /* by address, then by worker; see acceptor.group_fds */
    size_t listen_count;         /* of HTTP, then of HTTPS, then of the hop */
    size_t http_count;           /* of them: in clear */
    struct inherited *inherited; /* as proxy_config says */
    struct proxy_keeper keeper;
    struct addr *tcp_addrs; /* where TCP ports open; their own port is 0 */
    size_t tcp_count;
    uint16_t (*public_ports)[2]; /* as in proxy_config */
    size_t public_port_count;
    _Atomic(struct tcp_port_page *) tcp_ports[(UINT16_MAX + 1) / TCP_PORTS_PER_PAGE];
    struct cidr_set
        *proxy_trusted; /* whose connections begin with a PROXY header; NULL: nobody's */
    _Atomic(struct hop_ring *) hop_keys; /* NULL: there is no hop */
    struct addr hop_addr;                /* what other nodes connect to */
    struct wish_box *wishes;             /* with hop_keys */
    _Atomic(struct hop_clocks *) hop_clocks;
    _Atomic(struct challenges *) challenges;
    struct name_certs *name_certs;
    _Atomic(struct ban_set *) bans; /* blocked_clients.h; NULL: there are none */
    uint64_t blocked_version;       /* see struct proxy_blocked */
    _Atomic(struct quic_tables *) quic_tables;
    struct proxy_oidc *oidc; /* NULL: nothing talks to OpenID providers */
    struct access_log *access_log;
    struct span_exporter *spans;
    _Atomic(struct listener_port *) listener_ports;
    struct listener_port *closed_ports;
    struct range_budget ranges;
    struct acceptor *range_tls; /* by worker, or NULL; only counts the handshakes of all ranges */
    _Atomic uint64_t listeners_version; /* rises after each change of listener_ports */
    struct datagram_hub *hub;           /* udp/datagram_hub.h */
    _Atomic size_t shared_ports;        /* open ports of the kind LISTENER_PORT_SHARED */
    _Atomic(struct datagram_ports *) datagram_ports; /* datagram_group.h */
    _Atomic(struct udp_ports *) udp_ports;           /* of UdpRoutes */
    struct host_tally *host_tallies; /* one for each worker; set before counts_hosts */
    _Atomic bool counts_hosts;
    _Atomic bool refuses_standby_probes;
    _Atomic bool is_handed_over; /* see proxy_hand_over */
    bool access_on;              /* as proxy_config says */
    bool access_combined;
    char *node_name;
    char *spool_folder;
    bool draining;
    bool has_new_tls_demand;        /* see reconnect_after_tls_change */
    bool running;                   /* workers have their threads */
    struct settings *next_settings; /* until the transaction is committed; NULL: no change */
    struct tls_settings *next_tls;  /* the same */
};

/* The port to which a client connects in order to reach this local port. */
static inline uint16_t proxy_public_port(const struct proxy *proxy, uint16_t local)
{
    for (size_t i = 0; i < proxy->public_port_count; i++) {
        if (proxy->public_ports[i][0] == local) {
            return proxy->public_ports[i][1];
        }
    }
    return local;
}

/* The same for a connection of a route table, whose Listener may have a publicPort. */
uint16_t listener_public_port(const struct proxy *proxy, uint64_t table, uint16_t local);

static inline uint16_t table_public_port(const struct proxy *proxy, uint64_t table, uint16_t local)
{
    if (UNLIKELY(table != PROXY_TABLE_DEFAULT)) {
        return listener_public_port(proxy, table, local);
    }
    return proxy_public_port(proxy, local);
}

void proxy_publish_settings(struct proxy *proxy);
void proxy_publish_tls(struct proxy *proxy);

/* A listening socket for one worker: the service manager's, or a new one, which it is to keep. The
 * address gets the port. */
MUST_CHECK int proxy_listen(struct proxy *proxy, struct addr *addr, enum io_bind where,
                            bool is_of_range, int *ret_fd, struct err_info *err);

/* Keeps the next process from inheriting the sockets of this address. */
void proxy_forget_addr(const struct proxy *proxy, const struct addr *addr);

/* The settings in force, valid for this turn; the worker is made online. */
static inline const struct settings *worker_settings(struct worker *worker)
{
    worker_online(worker);
    return atomic_load_explicit(&worker->proxy->settings, memory_order_seq_cst);
}

/* How TLS clients are met now; valid for this iteration. NULL: they cannot be. */
static inline const struct proxy_tls *worker_tls(struct worker *worker)
{
    worker_online(worker);
    const struct tls_settings *tls =
        atomic_load_explicit(&worker->proxy->tls, memory_order_seq_cst);
    return tls != NULL ? &tls->how : NULL;
}

#endif
