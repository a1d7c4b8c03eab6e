/*
 * Decides which names a tenant may serve or prove. Browsers send the cookies of a host to all its
 * ports, so a name belongs to the namespace with the oldest claim in any route table.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_DOMAINS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_DOMAINS_H

#include "proto/object.h"

struct cert;
struct host;
struct routing;

/* All zero is empty. The first three are empty until the cluster has a tenant. */
struct routing_domains {
    struct domain *by_suffix;
    struct json_t *reserved; /* by name: the ids of the tables whose wildcard must not serve it */
    struct json_t *proved;   /* the suffixes of the wildcard certificates of tenants' relays */
    struct json_t *denied;   /* the set of names in PROXY_TABLE_DENIED */
    bool are_proofs_stale;
};

/* Follows the marked hosts and changed tenants, before hosts are compiled. Returns whether it has
 * marked further hosts. */
bool domains_flush(struct routing *routing);
/* Keeps wildcards from the names of Settings.admission.deniedDomains. A proxy is attached. */
void domains_deny(struct routing *routing);
void domains_deinit(struct routing *routing);

/* If a tenant's write of this Route adds a host that needs a grant, returns why (mem_free), and
 * writes the host to `ret_name`, which has NAME_LONG_MAX_BYTES + 1 bytes. Otherwise NULL. */
char *domains_needed_grant(const struct routing *routing, const struct object *next,
                           char *ret_name);

/* Calls warn for each host of a Route that needs a grant; warn owns the text. */
void domains_warnings(const struct routing *routing, const struct object *object,
                      void (*warn)(const struct object *object, char *text));

/* The endpoint of a Stream route or a TcpRoute reads all that a client sends, and a browser reuses
 * a connection for every name of its certificate. These return whether a tenant's route could
 * present a certificate with a name that is not its own. The host has been admitted. */
bool domains_proves_too_much(const struct routing *routing, const char *id,
                             const struct cert *cert);
bool domains_stream_proves_too_much(const struct routing *routing, const struct host *host);

#define PROVES_TOO_MUCH_TEXT                                                                       \
    "covers names that do not belong to this namespace, and an admin has not added them to the "   \
    "grants of the Namespace"

#endif
