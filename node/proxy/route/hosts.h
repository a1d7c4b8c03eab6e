/*
 * The table of hosts: one writer, readers without locks, 100,000 entries and more.
 *
 * Open addressing over (hash, pointer) slots. A slot's hash is written once in the life of a table;
 * its pointer comes and goes. Changing or removing one exact host is one store. Any other change
 * is made in a copy of the table, and a lookup reads one table only, so it never mixes two states.
 * Hashes are keyed, since clients choose what they ask for.
 * All route tables share the slots: the id of the route table is part of the hash.
 * Thread: writer is the control thread; readers are online workers (qsbr.h).
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_HOSTS_H
#define SKEIN_NODE_PROXY_ROUTE_HOSTS_H

#include "node/proxy/base/slab.h"
#include "node/proxy/route/rules.h"

struct host_change;
struct tcp_rule;

/* What clients meet that name the host in a ClientHello. */
struct host_tls {
    struct tcp_rule
        *passthrough; /* a reference, for Passthrough and Stream; NULL: they send HTTP */
    /* By rule, with references. NULL unless the client's address selects the Passthrough rule. */
    struct tcp_rule **passthroughs;
    struct tls_cert *cert;     /* a reference; NULL: the default one */
    struct tls_policy *policy; /* a reference; NULL: the default one */
    uint64_t crash_subject;    /* of handshakes, which count for the first route with TLS */
    uint64_t tenant;           /* of that route */
    uint32_t group_set;        /* keyed hashes of the connection group's two parts; 0: no group */
    uint32_t group_name;
    bool is_stream; /* the node terminates TLS before it relays */
    bool tickets_off;
    bool http3_off;
    enum proxy_http2 http2;
};

/* Whether TLS clients of a host may use HTTP/2. tls may be NULL. */
static inline bool host_offers_http2(const struct host_tls *tls,
                                     const struct proxy_defaults *defaults)
{
    bool inherits = tls == NULL || tls->http2 == PROXY_HTTP2_DEFAULT;
    return inherits ? !defaults->http1_only : tls->http2 == PROXY_HTTP2_ON;
}

/* One host with its rules; immutable once published. */
struct host {
    struct qsbr_node retired;
    struct catalog *catalog;
    struct rules rules;
    struct host_tls *tls;        /* NULL: it has no rule for TLS */
    struct shared_rules *shared; /* NULL: `rules` and `tls` are its own */
    struct refcnt refs;          /* the table's, and those of workers (local_refs.h) */
    uint8_t name_len;
    bool wildcard; /* name lacks the first star then: ".example.com", "*.example.com" or "" */
    char name[];
};

/* For a host with `passthroughs`: the one for this client, or NULL. */
struct tcp_rule *host_passthrough_for(const struct host *host, const struct addr *client);

struct host_slot {
    _Atomic uint64_t hash; /* 0: never used, ends a search */
    _Atomic(struct host *) host;
};

struct host_table {
    struct qsbr_node retired;
    size_t mask;
    struct host_slot slots[];
};

struct hosts {
    _Atomic(struct host_table *) table;
    uint64_t key[2];
    _Atomic bool had_deep_wildcard; /* lookups skip "**." until one has been set */
    _Atomic bool had_split;         /* the same for PROXY_TABLE_HTTP and PROXY_TABLE_HTTPS */
    _Atomic bool had_reserved;      /* the same for the entries of hosts_reserve */
    size_t used;                    /* slots with a hash, empty ones included */
    size_t live;
    struct catalog *catalog;
    struct slab slab;            /* hosts of ordinary length */
    struct shared_rules *shared; /* of forwarded hosts; uthash */
    struct host_change *changes; /* not published yet */
    size_t change_count;
    size_t change_size;
};

void hosts_init(struct hosts *hosts, struct catalog *catalog);
/* No reader is left. */
void hosts_deinit(struct hosts *hosts);

/* As proxy_host_set. Control thread. */
MUST_CHECK int hosts_set_in(struct hosts *hosts, uint64_t id, const char *name,
                            const struct proxy_rule *rules, size_t count,
                            const struct proxy_host_tls *tls, struct err_info *err);
/* The same in the default table. */
MUST_CHECK int hosts_set(struct hosts *hosts, const char *name, const struct proxy_rule *rules,
                         size_t count, const struct proxy_host_tls *tls, struct err_info *err);

/* As proxy_host_reserve. The entry is a host without rules, which no lookup returns. */
void hosts_reserve(struct hosts *hosts, uint64_t id, const char *name, bool is_reserved);

/* The two steps that end a transaction. The first returns the new table, or NULL if the changes
 * can be made in place. Control thread. */
struct host_table *hosts_prepare(struct hosts *hosts, bool is_atomic);
void hosts_publish(struct hosts *hosts, struct host_table *table);

/* Exact name first, then "*.", the longest "**." and "*"; no fall-through. name: canonical, as
 * uri_host_canon gives it. The result is valid for this loop iteration; host_ref keeps it. */
struct host *hosts_find_in(const struct hosts *hosts, uint64_t id, bool tls, const char *name,
                           size_t len);

/* The same for a request to listen.http. */
static inline struct host *hosts_find(const struct hosts *hosts, const char *name, size_t len)
{
    return hosts_find_in(hosts, PROXY_TABLE_DEFAULT, false, name, len);
}

/* The same for a TLS server name. A client that sends none ("") gets the host "*". */
struct host *hosts_find_tls(const struct hosts *hosts, uint64_t id, const char *name);

/* Its name, "*.example.com" too; returns ret. */
char *host_format(const struct host *host, char ret[PROXY_HOST_MAX + 1]);

void host_ref(struct host *host);
/* Any thread. */
void host_unref(struct host *host);

#endif
