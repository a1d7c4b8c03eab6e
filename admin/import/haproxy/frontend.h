/*
 * The ports of frontends, from their bind lines to the objects that serve them.
 */
#ifndef SKEIN_ADMIN_IMPORT_HAPROXY_FRONTEND_H
#define SKEIN_ADMIN_IMPORT_HAPROXY_FRONTEND_H

#include "admin/import/haproxy/config.h"

/* The bind lines of one frontend that have the same port and options. */
struct bind {
    struct entry entry;
    const struct line *line;
    json_t *addresses;    /* its keys are IP addresses; false if "::" only implies 0.0.0.0 */
    json_t *certificates; /* names; the first is the default */
    json_t *names;        /* server name to the `tls` of its routes */
    json_t *peers;        /* allowPeers and denyPeers, or NULL */
    json_t *groups;       /* emit.c: the rules, by the host that they require */
    json_t *backends;     /* emit.c: name of a Backend to its section */
    const struct rule *server_name_rule; /* emit.c: one that is grouped by ssl_fc_sni, or NULL */
    bool has_routes;                     /* false for a TcpRoute */
    bool before_set_src;    /* its connection rules test the peer, which set-src then replaces */
    struct port_span range; /* as the line has it; all zero if each port gets its own objects */
    long last_port;         /* of the part of `range` that begins at entry.port */
    bool strict_sni;
    bool by_name; /* each server name needs its own routes */
    bool lacks_certificate;
    bool merged; /* an SNI frontend serves its routes */
};

struct frontends {
    struct config *config;
    json_t *ports;       /* port to a list of binds */
    json_t *sockets;     /* address of a UNIX socket to its bind */
    json_t *loops;       /* stand-in for the name of a Backend to the bind that it leads to */
    json_t *tls_options; /* of ssl-default-bind-options */
    json_t *error_files; /* path to its errorPage, or to null */
    struct list ranges;  /* binds.c: those that are not yet in `ports` */
    struct list quic;    /* binds.c: the binds for HTTP/3 */
    struct port_set *range_starts; /* see hap_plan_range */
    const char *crt_base;
    const char *ca_base;
    size_t page_bytes; /* of all errorPages so far */
};

static inline bool hap_terminates_tls(const struct bind *bind)
{
    return bind->entry.tls != NULL && !same(text_at(bind->entry.tls, "termination"), "Passthrough");
}

/* bind_options.c */
void hap_read_tls_defaults(struct frontends *all, const struct section *global);
void hap_read_bind_options(struct frontends *all, struct bind *bind, size_t at);
/* The `tls` of a host's routes. NULL for plaintext, and for a name that strict-sni refuses. */
json_t *hap_tls_of_host(struct config *config, const struct bind *bind, const char *host);

/* bind_ranges.c: returns whether TcpRoutes with endPort can serve these ports of the bind. Adds the
 * ports to `starts` at which any range must begin a new route. */
bool hap_plan_range(struct config *config, const struct bind *bind, struct port_span ports,
                    struct port_set *starts);

/* bind_peers.c: with accept-proxy or set-src, these rules test the peer instead of the client. */
bool hap_is_peer_rule(const struct bind *bind, const struct rule *rule);
void hap_read_peers(struct config *config, struct bind *bind);

/* listeners.c: emits the TcpRoute or Listener of a bind, or assigns one of the nodes' listeners. */
void hap_open_port(struct frontends *all, struct bind *bind, const char *port);

/* listeners.c: finds the backends of an SNI frontend that lead to a TLS bind of the same file. */
void hap_find_loops(struct frontends *all, const struct bind *bind);

/* route_settings.c: adds error pages and the request edits that are not rules. */
void hap_put_settings(struct frontends *all, const struct bind *bind, json_t *spec);

/* emit.c */
void hap_emit_hosts(struct frontends *all, const struct list *binds); /* of one frontend */
/* Whether the results are one route without conditions or limits. There must be a result. */
bool hap_only_forwards(struct config *config, const struct list *results);
/* The specs for the connections of a TcpRoute, or for the clients of a bind that use no TLS. */
struct list hap_derive_connections(struct frontends *all, struct bind *bind);

/* files.c */
/* The DNS names of an emitted Certificate, as a list of strings. */
struct list *hap_certificate_names(struct config *config, const char *name);

static inline bool has_address(const struct bind *bind, const char *address)
{
    return json_object_get(bind->addresses, address) != NULL;
}

#endif
