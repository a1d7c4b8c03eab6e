/*
 * What the files that translate a backend section share.
 *
 * A server is disabled if any of its options, or its backend's check or balancing, is not
 * translated. JSON results belong to struct config unless a function says otherwise.
 */
#ifndef SKEIN_ADMIN_IMPORT_HAPROXY_BACKEND_H
#define SKEIN_ADMIN_IMPORT_HAPROXY_BACKEND_H

#include "admin/import/haproxy/config.h"

struct server {
    struct line *line;
    json_t *options;  /* name to value, with those of default-server; a flag is "on" or "off" */
    const char *host; /* NULL if the address is not supported */
    long port;        /* 0 for an SRV name or a Unix socket */
    bool follows_client_port;
    bool refused;
};

static inline bool server_is(const struct server *server, const char *flag)
{
    return same(text_at(server->options, flag), "on");
}

static inline const char *server_option(const struct server *server, const char *name)
{
    return text_at(server->options, name);
}

/* servers.c */
/* The option "error" then holds what is wrong with the line, if anything. */
void hap_read_server_options(struct config *config, struct line *line, size_t at, json_t *options);
struct list hap_read_servers(struct config *config, const struct section *backend, long port);
/* The path on the machine of a server's address, or NULL if it is no Unix socket. */
const char *hap_socket_path(struct config *config, const char *address);
void hap_refuse_server(struct config *config, struct server *server, const char *cause);
/* The tls, proxyProtocol and protocol fields of a Backend that can reach the server. */
json_t *hap_server_transport(struct config *config, const struct section *backend,
                             struct server *server);
json_t *hap_timeout(struct config *config, const struct section *section,
                    const char *key); /* a new reference, or NULL */

/* resolvers.c */
bool hap_has_name(const struct server *server); /* instead of an IP address */
void hap_put_resolvers(struct config *config, json_t *spec, const struct list *servers);

/* retries.c: the first two complete a Backend that has its checks, and the third its routes. */
void hap_put_passive_check(struct config *config, json_t *spec, const struct section *backend,
                           const struct list *servers, const struct server *leader);
void hap_put_failover(struct config *config, json_t *spec, const struct section *backend,
                      const struct list *servers);
void hap_put_retries(struct config *config, json_t *spec, const struct section *frontend,
                     struct section *backend);

/* lookups.c */
/* Reads a use-server rule. Returns why it is not supported, or NULL. */
const char *hap_read_use_server(struct config *config, const struct section *section,
                                struct rule *rule, const struct line *line);
/* Puts the chosen server first, and keeps the others as backups if HAProxy can move to them. */
struct list hap_prefer_chosen(struct config *config, const struct section *backend,
                              struct list servers);

/* The part of a health check that a backend section defines for all its servers. */
struct probe {
    json_t *check;              /* NULL if it is not supported */
    const struct line *connect; /* its `connect` rule, or NULL */
};

/* check_http.c and check_tcp.c: `option` is the line that selects the type of check. Both report an
 * error and return false if the check cannot be translated. */
bool hap_read_http_probe(struct config *config, const struct section *backend,
                         const struct line *option, struct probe *result);
bool hap_read_tcp_probe(struct config *config, const struct section *backend,
                        const struct line *option, struct probe *probe);

/* checks.c */
/* Sets the healthCheck of the Backend. It adds two options to the servers: "healthCheck" if the
 * endpoint overrides it, and the flag "probe-tls" if the Backend's probes use TLS. */
void hap_put_checks(struct config *config, json_t *spec, const struct section *backend,
                    const struct list *servers);
bool hap_refuse_probe(struct config *config, const struct line *line, const char *cause);
/* Reads `[!] KIND PATTERN` among the options of an expect rule. */
struct expectation {
    const char *kind;
    const char *pattern;
    bool negated;
};
bool hap_read_expectation(const struct line *line, struct expectation *ret_expectation);
const char *hap_literal_pattern(struct config *config, const char *text);

/* balance.c: the first returns false if the servers cannot be chosen as HAProxy does. */
bool hap_put_balance(struct config *config, json_t *spec, const struct section *backend,
                     const struct list *servers);
json_t *hap_sticky(struct config *config, const struct section *backend); /* or NULL */

/* backend.c: what hap_emit_backend has found for the routes, such as "sticky"; or NULL. */
json_t *hap_route_fields(const struct section *backend);

/* ---- forwarding.c ---- */

/* The clients for which `option forwardfor` adds no header. They need routes of their own. */

/* Returns the SOURCE test for the networks of `except`, or NULL. */
struct test *hap_forwardfor_exception(struct config *config, const struct section *frontend,
                                      const struct section *backend);

/* hap_put_backend for a route whose clients all pass that test. */
void hap_put_backend_excepted(struct config *config, json_t *spec, const struct section *frontend,
                              struct section *backend, long port);

/* bind_ranges.c: sets clientPorts to config->range. */
void hap_put_client_ports(struct config *config, json_t *spec, const struct section *backend);

#endif
