/*
 * The endpoint address policy, and loops among TcpRoutes, UdpRoutes and Passthrough routes.
 *
 * A relayed byte stream cannot carry a hop count, so its loops are found in the configuration: each
 * pool records the TcpRoute ports that it connects to, and a search follows them.
 */
#include "node/control/routing/routing_egress.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile.h"
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_probe_tls.h"
#include "node/net/dns/resolver.h"
#include "proto/compat/unknown.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/admin_auth.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

enum {
    REFRESH_MS = 1000,
    CHAIN_PORTS_MAX = 32, /* TcpRoutes that can be reached from one endpoint */
    LOG_BURST = 10,
};

struct egress_policy {
    char *namespace_;       /* "": Settings */
    struct cidr_set *allow; /* NULL: all addresses */
    struct cidr_set *named; /* `allow` without the entries for all addresses */
    struct cidr_set *deny;
    char *sockets;   /* its own, each with a newline */
    char *grant;     /* those, and the sockets of Settings */
    bool is_invalid; /* denies everything */
    Skein__EndpointPolicy__ClusterListeners listeners;
    UT_hash_handle hh;
};

/* Listeners of the cluster that relay a byte stream. */
struct egress_links {
    uint32_t ports[CHAIN_PORTS_MAX]; /* port keys, or a link_of one route */
    uint16_t count;
    bool overflow;
    bool https;
};

/* The state of a pool with an address that is denied, belongs to a member or is a socket. */
struct pool_egress {
    struct pool *pool;
    struct egress_links links;
    uint64_t denied_hash;
    uint64_t grants_hash;
    char *warning;
    bool is_admin_api; /* the warning says only that an endpoint is an admin port */
    struct pool_egress *prev, *next;
};

struct egress {
    struct listeners *listeners;
    struct egress_policy *policies;
    struct addr *virtual_addrs;
    size_t virtual_count;
    struct pool_egress *pools;
    struct pool *next_stale; /* only a later stage of the flush frees pools */
    bool all_stale;          /* any pool's decisions may have changed */
    bool links_stale;        /* those of `pools` may have */
    bool is_listening;
    uint16_t open_admin_port; /* 0: this node has no admin port without TLS */
    uint64_t refresh_ms;
    uint64_t facts_version;
    struct log_limit log;
};

struct egress_decision {
    const char *denial; /* static; NULL: allowed */
    struct addr to;
    const char *socket; /* replaces `to` */
    /* What an admin would have to grant. */
    enum { GRANT_NOTHING, GRANT_MACHINE, GRANT_ENDPOINT, GRANT_PORT_OR_MACHINE } grant;
    bool is_probe; /* `to` has the port of the health check */
    enum listen_kind listener;
    const struct tcp_route *route; /* with LISTEN_TCP_ROUTES */
};

static struct egress *egress_of(struct routing *routing)
{
    if (routing->egress == NULL) {
        routing->egress = mem_new(sizeof(*routing->egress));
        routing->egress->listeners =
            routing->live != NULL ? routing->live->egress->listeners : listeners_new();
        routing->egress->open_admin_port =
            routing->live != NULL ? routing->live->egress->open_admin_port : 0;
    }
    return routing->egress;
}

/* ---- inputs ---- */

static struct egress_policy *policy_find(const struct egress *egress, const char *namespace_)
{
    struct egress_policy *policy = NULL;
    HASH_FIND_STR(egress->policies, namespace_, policy);
    return policy;
}

static void policy_free(struct egress_policy *policy)
{
    cidr_set_free(policy->allow);
    cidr_set_free(policy->named);
    cidr_set_free(policy->deny);
    mem_free(policy->sockets);
    mem_free(policy->grant);
    mem_free(policy->namespace_);
    mem_free(policy);
}

static bool compile_cidrs(char *const *texts, size_t count, struct cidr_set **ret_set)
{
    struct err_info err = {0};
    return count == 0 || cidr_set_new((const char *const *)texts, count, ret_set, &err) == RC_OK;
}

static bool compile_named(const Skein__EndpointPolicy *spec, struct cidr_set **ret_set)
{
    char **texts = mem_array(spec->n_allow + 1, sizeof(*texts));
    size_t count = 0;
    for (size_t i = 0; i < spec->n_allow; i++) {
        struct cidr network;
        if (cidr_parse(spec->allow[i], &network, NULL) != RC_OK || network.bits != 0) {
            texts[count++] = spec->allow[i];
        }
    }
    bool is_valid = compile_cidrs(texts, count, ret_set);
    mem_free(texts);
    return is_valid;
}

static bool compile_sockets(const Skein__EndpointPolicy *spec, char **ret_sockets)
{
    char *end = *ret_sockets = mem_array(spec->n_sockets + 1, SOCKET_PATH_MAX + 1);
    for (size_t i = 0; i < spec->n_sockets; i++) {
        if (socket_path_check(spec->sockets[i], NULL) != RC_OK) {
            return false;
        }
        end = stpcpy(stpcpy(end, spec->sockets[i]), "\n");
    }
    return true;
}

static void update_grant(const struct egress *egress, struct egress_policy *policy)
{
    const struct egress_policy *settings = policy_find(egress, "");
    mem_free(policy->grant);
    policy->grant = mem_printf("%s%s", policy->sockets,
                               settings != NULL && settings != policy ? settings->sockets : "");
}

static void policy_set(struct egress *egress, const char *namespace_,
                       const Skein__EndpointPolicy *spec, bool is_unsupported)
{
    struct egress_policy *policy = policy_find(egress, namespace_);
    if (policy != NULL) {
        HASH_DEL(egress->policies, policy);
        policy_free(policy);
        egress->all_stale = true;
    }
    if (spec != NULL) {
        policy = mem_new(sizeof(*policy));
        policy->namespace_ = mem_strdup(namespace_);
        policy->listeners = spec->cluster_listeners;
        policy->is_invalid = !compile_sockets(spec, &policy->sockets) ||
                             (is_unsupported && message_has_unknown(&spec->base)) ||
                             !compile_cidrs(spec->allow, spec->n_allow, &policy->allow) ||
                             !compile_named(spec, &policy->named) ||
                             !compile_cidrs(spec->deny, spec->n_deny, &policy->deny);
        HASH_ADD_KEYPTR(hh, egress->policies, policy->namespace_, strlen(namespace_), policy);
        update_grant(egress, policy);
        egress->all_stale = true;
    }
    for (policy = namespace_[0] == '\0' ? egress->policies : NULL; policy != NULL;
         policy = policy->hh.next) {
        update_grant(egress, policy);
    }
}

static bool virtual_addr(const struct object *object, struct addr *ret_addr)
{
    const Skein__VirtualAddressSpec *spec =
        object != NULL ? (const void *)object->message->spec : NULL;
    return spec != NULL && spec->address != NULL &&
           addr_parse_ip(spec->address, strcspn(spec->address, "/"), ret_addr) == RC_OK;
}

static void virtual_change(struct egress *egress, const struct object *now,
                           const struct object *before)
{
    struct addr addr;
    bool existed = virtual_addr(before, &addr);
    for (size_t i = 0; existed && i < egress->virtual_count; i++) {
        if (addr_compare(&egress->virtual_addrs[i], &addr) == 0) {
            egress->virtual_addrs[i] = egress->virtual_addrs[--egress->virtual_count];
            break;
        }
    }
    if (virtual_addr(now, &addr)) {
        egress->virtual_addrs =
            mem_grow(egress->virtual_addrs, egress->virtual_count + 1, sizeof(addr));
        egress->virtual_addrs[egress->virtual_count++] = addr;
    }
    egress->refresh_ms = 0;
}

void egress_change(struct routing *routing, const struct object *now, const struct object *before)
{
    const struct object *object = now != NULL ? now : before;
    const void *spec = now != NULL ? now->message->spec : NULL;
    if (object->kind->descriptor == &skein__settings__descriptor) {
        const Skein__SettingsSpec *settings = spec;
        policy_set(egress_of(routing), "", spec != NULL ? settings->endpoint_policy : NULL,
                   object_is_unsupported(&object->message->base));
    } else if (object->kind->descriptor == &skein__namespace__descriptor) {
        const Skein__NamespaceSpec *space = spec;
        policy_set(egress_of(routing), object->id, spec != NULL ? space->endpoint_policy : NULL,
                   object_is_unsupported(&object->message->base));
    } else if (object->kind->descriptor == &skein__virtual_address__descriptor) {
        virtual_change(egress_of(routing), now, before);
    }
}

void egress_outdate(struct routing *routing)
{
    egress_of(routing)->all_stale = true;
}

void egress_open_admin_port(struct routing *routing, uint16_t port)
{
    egress_of(routing)->open_admin_port = port;
}

void egress_listen(struct routing *routing, enum listen_kind kind, const struct addr *addr)
{
    listeners_add(egress_of(routing)->listeners, kind, addr);
    routing->egress->is_listening = true;
}

void egress_own_udp(struct routing *routing, const struct addr *addr, const char *setting)
{
    if (addr_port(addr) != 0) {
        routing_udp_own_port(routing, addr_port(addr), setting);
        egress_listen(routing, LISTEN_CLUSTER_UDP, addr);
    }
}

/* Free the result with mem_free. */
static struct listen_address *open_listeners(const struct routing *routing, size_t *count)
{
    struct listen_address *open = NULL;
    for (const struct route_table *table = routing->tables.by_name; table != NULL;
         table = table->hh.next) {
        for (size_t i = 0; i < table->address_count; i++) {
            const struct proxy_listener *config = &table->addresses[i].config;
            if (table->addresses[i].port != NULL) {
                open = mem_grow(open, *count + 1, sizeof(*open));
                open[(*count)++] =
                    (struct listen_address){config->tls ? LISTEN_HTTPS : LISTEN_HTTP, config->addr};
            }
        }
    }
    for (const struct tcp_route *route = routing->tcp.routes; route != NULL;
         route = route->hh.next) {
        /* Only admins get addresses outside listen.tcp, so a tenant cannot disguise a foreign one.
         */
        bool is_open =
            route->admitted && route->claims->open &&
            route->object->message->metadata->written_by == SKEIN__METADATA__WRITTEN_BY__Admin;
        for (size_t i = 0; is_open && i < route->addresses.count; i++) {
            if (!tcp_address_is_default(routing, &route->addresses.items[i])) {
                open = mem_grow(open, *count + 1, sizeof(*open));
                open[(*count)++] = (struct listen_address){
                    route->claims->is_udp ? LISTEN_UDP_ROUTE : LISTEN_TCP_ROUTES,
                    route->addresses.items[i]};
            }
        }
    }
    return open;
}

/* Whether no route has opened the port here, or is about to. */
static bool is_closed_here(const struct routing *routing, uint16_t port, bool is_udp)
{
    const struct tcp_claims *at = NULL;
    while ((at = tcp_claims_next(routing, port_span_of(port), is_udp, at)) != NULL) {
        if (at->open || routing->proxy == NULL || (at->marked && !at->troubled)) {
            return false;
        }
    }
    return true;
}

void egress_turn(struct routing *routing, struct gossip *core, uint64_t facts_version,
                 struct gossip_now now)
{
    struct egress *egress = egress_of(routing);
    if (!egress->is_listening ||
        (now.mono_ms < egress->refresh_ms && facts_version == egress->facts_version &&
         !routing->tables.ports_changed)) {
        return;
    }
    egress->refresh_ms = now.mono_ms + REFRESH_MS;
    egress->facts_version = facts_version;
    size_t room = HASH_COUNT(routing->tcp.claims) + 1;
    uint16_t *closed = mem_array(2 * room, sizeof(*closed));
    struct listeners_input input = {.virtual_addrs = egress->virtual_addrs,
                                    .virtual_count = egress->virtual_count,
                                    .closed_ports = closed,
                                    .closed_udp_ports = closed + room};
    for (const struct tcp_claims *port = routing->tcp.claims; port != NULL; port = port->hh.next) {
        if (!port->open && is_closed_here(routing, port->ports.first, port->is_udp)) {
            closed[port->is_udp ? room + input.closed_udp_count++ : input.closed_count++] =
                port->ports.first;
        }
    }
    struct listen_address *open = open_listeners(routing, &input.open_count);
    input.open = open;
    routing->tables.ports_changed = false;
    if (listeners_update(egress->listeners, core, &input, now)) {
        egress->all_stale = true;
        routing->certs.is_nat_stale = true;
    }
    mem_free(closed);
    mem_free(open);
}

bool egress_is_cluster_address(const struct routing *routing, const struct addr *address)
{
    return routing->egress != NULL && listeners_have_address(routing->egress->listeners, address);
}

/* ---- loops ---- */

/* The port key, and above it a hash that tells apart the routes that share it. */
static uint32_t link_of(const struct tcp_route *route)
{
    uint64_t hash = hash_sip64(0, 0, route->object->id, strlen(route->object->id));
    return (uint32_t)(hash | 1) << 17 | route->claims->key;
}

static void link_port(struct egress_links *links, uint32_t port)
{
    for (size_t i = 0; i < links->count; i++) {
        if (links->ports[i] == port) {
            return;
        }
    }
    if (links->count < CHAIN_PORTS_MAX) {
        links->ports[links->count++] = port;
    } else {
        links->overflow = true;
    }
}

static void link_listener(struct egress_links *links, const struct egress_decision *decision)
{
    links->https |= decision->listener == LISTEN_HTTPS;
    if (decision->route != NULL) {
        link_port(links, link_of(decision->route));
    }
}

static void link_all(struct egress_links *links, const struct egress_links *more)
{
    links->https |= more->https;
    links->overflow |= more->overflow;
    for (size_t i = 0; i < more->count; i++) {
        link_port(links, more->ports[i]);
    }
}

/* Adds what the routes of one link lead to. Returns whether one of them uses the pool. */
static bool follow_link(const struct pool *pool, uint32_t link, struct egress_links *reached)
{
    FOR_EACH_PORT_ROUTE(route, pool->routing, port_span_of((uint16_t)link), (link & PORT_UDP) != 0)
    {
        bool linked = route->admitted && (link < 2 * PORT_UDP || link == link_of(route));
        for (size_t i = 0; linked && i < route->pool_count; i++) {
            if (route->pools[i] == pool) {
                return true;
            }
            if (route->pools[i]->extra->egress != NULL) {
                link_all(reached, &route->pools[i]->extra->egress->links);
            }
        }
    }
    return false;
}

static const char *loop_denial(const struct pool *pool, const struct egress_decision *decision)
{
    struct egress_links reached = {0};
    link_listener(&reached, decision);
    for (size_t i = 0; i < reached.count && !reached.overflow; i++) {
        if (follow_link(pool, reached.ports[i], &reached)) {
            return pool->is_udp ? "datagrams would loop back to this Backend"
                                : "connections would loop back to this Backend";
        }
    }
    if (reached.https && pool_is_non_tls(pool)) {
        return "nonTls connections could loop";
    }
    if (reached.overflow) {
        return pool->is_udp ? "it leads to more than 32 UdpRoutes"
                            : "it leads to more than 32 TcpRoutes";
    }
    /* The server name is unchanged, so the HTTPS listener would select the same route again. */
    return reached.https && pool_has_relay(pool) ? "Stream or Passthrough connections would loop"
                                                 : NULL;
}

/* ---- the decision ---- */

static struct egress_decision locate(const struct routing *routing, const struct addr *addr,
                                     bool is_udp)
{
    const struct listeners *listeners = routing->egress->listeners;
    struct egress_decision decision = {.to = listeners_destination(addr)};
    decision.listener = listeners_find(listeners, &decision.to, is_udp);
    bool is_quic = is_udp && decision.listener == LISTEN_HTTPS; /* a UdpRoute may have its port */
    bool may_be_in_range = decision.listener == LISTEN_NONE && routing->tcp.ranges != NULL &&
                           listeners_have_address(listeners, &decision.to);
    if (decision.listener == LISTEN_TCP_ROUTES || is_quic || may_be_in_range) {
        const struct tcp_route *route = tcp_route_at(routing, &decision.to, is_udp);
        struct addr first = decision.to;
        addr_set_port(&first, route != NULL ? route->claims->ports.first : 0);
        if (route != NULL &&
            listeners_tcp_is_open(listeners, &first, is_udp, route->claims->open)) {
            decision.listener = LISTEN_TCP_ROUTES;
            decision.route = route;
        } else if (!is_quic) {
            decision.listener = LISTEN_NONE;
        }
    }
    return decision;
}

static const char *policy_denial(const struct egress_policy *policy,
                                 const struct egress_decision *decision)
{
    bool is_settings = policy->namespace_[0] == '\0';
    if (policy->is_invalid) {
        return "an endpointPolicy is not valid on this node's version, or lacks an AddressList";
    }
    if (cidr_set_has(policy->deny, &decision->to)) {
        return is_settings ? "it is in endpointPolicy.deny of Settings"
                           : "it is in endpointPolicy.deny of its Namespace";
    }
    if (policy->allow != NULL && !cidr_set_has(policy->allow, &decision->to)) {
        return is_settings ? "it is not in endpointPolicy.allow of Settings"
                           : "it is not in endpointPolicy.allow of its Namespace";
    }
    if (decision->listener != LISTEN_NONE &&
        policy->listeners == SKEIN__ENDPOINT_POLICY__CLUSTER_LISTENERS__Deny) {
        return is_settings ? "endpointPolicy.clusterListeners of Settings is Deny"
                           : "endpointPolicy.clusterListeners of its Namespace is Deny";
    }
    return NULL;
}

/* The object that names an address. */
struct egress_source {
    const char *id; /* starts with the namespace and a slash */
    unsigned writer;
    const char *local_denial; /* NULL: local addresses are treated like others */
    bool is_udp;
    bool is_tenants;     /* a tenant has chosen the address */
    bool is_written_out; /* a stored Endpoint has it, and no name */
    bool is_new;         /* it is about to be written out */
    bool has_all_ports;  /* the Backend has clientPorts */
};

static const char *writer_denial(const struct egress_source *source,
                                 const struct egress_decision *decision, bool tenants_allowed)
{
    unsigned writer = source->writer;
    if (writer == SKEIN__METADATA__WRITTEN_BY__Admin || decision->listener == LISTEN_NONE) {
        return NULL;
    }
    if (decision->listener == LISTEN_ADMIN || decision->listener == LISTEN_CLUSTER) {
        return "only an admin may use it (metadata.writtenBy)";
    }
    bool is_own = decision->route != NULL &&
                  admission_same_namespace(decision->route->object->id, source->id);
    return writer == SKEIN__METADATA__WRITTEN_BY__Editor || tenants_allowed || is_own
               ? NULL
               : "a tenant needs endpointPolicy.clusterListeners: Allow";
}

/* Loopback and link-local addresses lead to the node's own machine or to a metadata service. */
static bool is_local(const struct addr *addr)
{
    enum { LINK_LOCAL_PREFIX = 169 << 8 | 254 };
    /* Those of AWS over IPv6, of Alibaba Cloud and of Azure. */
    static const struct cidr services[] = {{{0xfd, 0, 0x0e, 0xc2, [14] = 0x02, 0x54}, 16, 128},
                                           {{100, 100, 100, 200}, 4, 32},
                                           {{168, 63, 129, 16}, 4, 32}};
    const struct cidr ip = cidr_of_addr(addr);
    for (size_t i = 0; i < ARRAY_LEN(services); i++) {
        if (cidr_has(&services[i], ip.addr, ip.len)) {
            return true;
        }
    }
    return addr_is_loopback(addr) ||
           (addr->sa.sa_family == AF_INET6
                ? IN6_IS_ADDR_LINKLOCAL(&addr->in6.sin6_addr)
                : ntohl(addr->in4.sin_addr.s_addr) >> 16 == LINK_LOCAL_PREFIX);
}

/* An admin names a machine in the grants of a Namespace, or in an `allow` list. */
static bool machine_is_named(const struct routing *routing, const char *id, const struct addr *to)
{
    const struct egress_policy *settings = policy_find(routing->egress, "");
    const struct egress_policy *own = NULL;
    HASH_FIND(hh, routing->egress->policies, id, strcspn(id, "/"), own);
    return tenants_may_use_machine(routing, id, to) ||
           (settings != NULL && cidr_set_has(settings->named, to)) ||
           (own != NULL && cidr_set_has(own->named, to));
}

/* A node that joins on the machine of a stored endpoint must not take that endpoint away. */
static const char *machine_denial(const struct routing *routing, const struct egress_source *source,
                                  const struct addr *to)
{
    if (is_local(to)) {
        return "a tenant needs a grant for a loopback or link-local address";
    }
    bool is_spared = source->is_written_out && routing->tenants.needed == NULL;
    return !is_spared && listeners_have_address(routing->egress->listeners, to)
               ? "a tenant needs a grant for an address of a node"
               : NULL;
}

static void decide_for_tenant(const struct routing *routing, const struct egress_source *source,
                              struct egress_decision *decision)
{
    const struct addr *to = &decision->to;
    char grant[ADDR_TEXT_MAX];
    bool is_granted = tenants_may_use_endpoint(routing, source->id, to);
    /* Protection is reported first, since the grant of one local port lifts it too. */
    struct application_use use = {source->id, *to, source->is_udp, source->is_new};
    const char *denial = is_granted ? NULL : applications_denial(routing, &use);
    if (denial == NULL && !is_granted && source->has_all_ports) {
        addr_set_port(&use.to, 0);
        denial = applications_denial(routing, &use);
    }
    if (denial != NULL && tenants_enforce(routing, source->id, addr_format(to, grant))) {
        decision->denial = denial;
        decision->grant = GRANT_ENDPOINT;
        return;
    }
    denial = is_granted && !source->has_all_ports ? NULL : machine_denial(routing, source, to);
    if (denial != NULL && !machine_is_named(routing, source->id, to) &&
        tenants_enforce(routing, source->id, addr_format_ip(to, grant))) {
        decision->denial = denial;
        decision->grant = source->has_all_ports ? GRANT_MACHINE : GRANT_PORT_OR_MACHINE;
    }
}

/* The narrowest grant comes first. */
static const char *grant_of(const struct egress_decision *decision, char out[GRANT_HINT_MAX])
{
    char endpoint[ADDR_TEXT_MAX];
    char machine[ADDR_TEXT_MAX];
    (void)addr_format(&decision->to, endpoint);
    (void)addr_format_ip(&decision->to, machine);
    if (decision->grant == GRANT_PORT_OR_MACHINE) {
        (void)snprintf(out, GRANT_HINT_MAX, "'%s' (or '%s' for all ports)", endpoint, machine);
    } else {
        (void)snprintf(out, GRANT_HINT_MAX, "'%s'",
                       decision->grant == GRANT_MACHINE ? machine : endpoint);
    }
    return out;
}

static struct egress_decision
decide_for(struct routing *routing, const struct egress_source *source, const struct addr *addr)
{
    const struct egress *egress = egress_of(routing);
    char namespace_[OBJECT_ID_MAX + 1];
    size_t len = strcspn(source->id, "/");
    memcpy(namespace_, source->id, len);
    namespace_[len] = '\0';
    const char *scopes[] = {"", namespace_};
    struct egress_decision decision = locate(routing, addr, source->is_udp);
    bool tenants_allowed = false;
    if (is_local(&decision.to)) {
        decision.denial = source->local_denial;
    }
    for (size_t i = 0; i < ARRAY_LEN(scopes) && decision.denial == NULL; i++) {
        const struct egress_policy *policy = policy_find(egress, scopes[i]);
        if (policy != NULL) {
            decision.denial = policy_denial(policy, &decision);
            tenants_allowed |=
                policy->listeners == SKEIN__ENDPOINT_POLICY__CLUSTER_LISTENERS__Allow;
        }
    }
    if (decision.denial == NULL) {
        decision.denial = writer_denial(source, &decision, tenants_allowed);
    }
    if (decision.denial == NULL && source->is_tenants && decision.listener == LISTEN_NONE) {
        decide_for_tenant(routing, source, &decision);
    }
    return decision;
}

const char *egress_needed_grant(struct routing *routing, const char *backend,
                                const struct addr *addr, bool is_name,
                                char ret_grant[GRANT_HINT_MAX])
{
    const struct pool *pool = pool_named(routing, backend);
    const struct egress_source source = {.id = backend,
                                         .writer = SKEIN__METADATA__WRITTEN_BY__Tenant,
                                         .is_udp = pool != NULL && pool->is_udp,
                                         .is_tenants = true,
                                         .is_new = !is_name};
    struct egress_decision decision = decide_for(routing, &source, addr);
    (void)grant_of(&decision, ret_grant);
    return decision.grant != GRANT_NOTHING ? decision.denial : NULL;
}

const char *egress_tenant_denial(struct routing *routing, const char *namespace_,
                                 const struct addr *addr)
{
    const struct egress *egress = egress_of(routing);
    const struct egress_decision decision = locate(routing, addr, false);
    if (is_local(&decision.to) || addr_non_unicast(addr) != NULL) {
        return "it is a local address";
    }
    const char *denial =
        decision.listener != LISTEN_NONE ? "it is a listener of the cluster" : NULL;
    const char *scopes[] = {"", namespace_};
    for (size_t i = 0; i < ARRAY_LEN(scopes) && denial == NULL; i++) {
        const struct egress_policy *policy = policy_find(egress, scopes[i]);
        denial = policy != NULL ? policy_denial(policy, &decision) : NULL;
    }
    return denial;
}

bool egress_is_web_listener(struct routing *routing, const struct addr *addr)
{
    (void)egress_of(routing);
    enum listen_kind kind = locate(routing, addr, false).listener;
    return kind == LISTEN_HTTP || kind == LISTEN_HTTPS;
}

/* The Kubernetes controller marks its Backends too, but the rules of Kubernetes govern those. */
static bool backend_is_tenants(const struct pool *pool)
{
    return pool->written_by >= SKEIN__METADATA__WRITTEN_BY__Tenant &&
           tenants_have(pool->routing, pool->name);
}

bool egress_is_tenants(const struct endpoint_node *node)
{
    const struct pool *pool = node->pool;
    bool is_redirected = node->host != NULL || pool->keeps_port || pool->is_udp;
    return node->written_by >= SKEIN__METADATA__WRITTEN_BY__Tenant ||
           (is_redirected && backend_is_tenants(pool));
}

/* The Backend counts as well as the Endpoint, because it defines the probe's request. */
static struct egress_source source_of(const struct endpoint_node *node, bool is_udp)
{
    return (struct egress_source){
        .id = node->pool->name,
        .writer = MAX(node->written_by, node->pool->written_by),
        .local_denial = node->pool->denies_local
                            ? "it is a local address, and the Backend has denyLocalAddresses"
                            : NULL,
        .is_udp = is_udp,
        .is_tenants = egress_is_tenants(node),
        .is_written_out = node->addr.sa.sa_family != AF_UNSPEC,
        .has_all_ports = node->pool->keeps_port,
    };
}

static struct egress_decision decide_port(const struct endpoint_node *node, const struct addr *addr,
                                          bool is_udp)
{
    const struct egress_source source = source_of(node, is_udp);
    return decide_for(node->pool->routing, &source, addr);
}

/* For an address or port that the Backend chooses: that of a probe, or of a name server. */
static struct egress_decision decide_aside(const struct endpoint_node *node,
                                           const struct addr *addr, bool is_udp)
{
    struct egress_source source = source_of(node, is_udp);
    source.is_tenants |= backend_is_tenants(node->pool);
    source.is_written_out &= addr_port(addr) == addr_port(&node->addr);
    source.has_all_ports = false;
    return decide_for(node->pool->routing, &source, addr);
}

const char *egress_provider_denial(struct routing *routing, const char *namespace_, unsigned writer,
                                   const struct addr *addr)
{
    const struct egress_policy *settings = policy_find(egress_of(routing), "");
    const struct egress_policy *own = policy_find(routing->egress, namespace_);
    bool has_allow_list =
        (settings != NULL && settings->allow != NULL) || (own != NULL && own->allow != NULL);
    char id[OBJECT_ID_MAX + 2];
    (void)snprintf(id, sizeof(id), "%s/", namespace_);
    const struct addr to = listeners_destination(addr);
    struct egress_source source = {.id = id, .writer = writer};
    if (writer >= SKEIN__METADATA__WRITTEN_BY__Tenant && !has_allow_list &&
        !tenants_may_use_machine(routing, id, &to)) {
        source.local_denial = "a tenant needs endpointPolicy.allow for a local address, or a grant";
    }
    struct egress_decision decision = decide_for(routing, &source, addr);
    bool is_internal = decision.listener == LISTEN_ADMIN || decision.listener == LISTEN_CLUSTER;
    return is_internal ? "it is an admin or node-to-node port of this cluster" : decision.denial;
}

bool egress_restricts_provider(struct routing *routing, const char *namespace_, unsigned writer)
{
    const struct egress *egress = egress_of(routing);
    return writer >= SKEIN__METADATA__WRITTEN_BY__Editor || policy_find(egress, "") != NULL ||
           policy_find(egress, namespace_) != NULL;
}

/* 0: probes go where the traffic goes, or there are none. Probes never use UDP. */
static uint16_t probe_port(const struct endpoint_node *node, const struct addr *addr)
{
    Skein__HealthCheck check;
    if (endpoint_is_unchecked(node) || !pool_merged_check(node->pool, &check)) {
        return 0;
    }
    if (node->has_check) {
        (void)compile_check_override(endpoint_spec(endpoint_object(node))->health_check, &check);
    }
    return check.has_port ? (uint16_t)check.port : node->pool->is_udp ? addr_port(addr) : 0;
}

/* Whether `next` says more about an endpoint: a denial counts most, and then a listener. */
static bool outranks(const struct egress_decision *next, const struct egress_decision *kept)
{
    return kept->denial == NULL && (next->denial != NULL || kept->listener == LISTEN_NONE);
}

/* Also adds the listener at addr to `links`. */
static struct egress_decision decide_traffic(const struct endpoint_node *node,
                                             const struct addr *addr, struct egress_links *links)
{
    struct egress_decision decision = decide_port(node, addr, node->pool->is_udp);
    link_listener(links, &decision);
    if (decision.denial == NULL && decision.listener != LISTEN_NONE) {
        decision.denial = loop_denial(node->pool, &decision);
    }
    /* The admin API refuses an HTTP route itself, but cannot see that bytes were relayed. */
    const struct pool *pool = node->pool;
    if (decision.denial == NULL && decision.listener == LISTEN_ADMIN &&
        addr_port(&decision.to) == pool->routing->egress->open_admin_port &&
        addr_is_loopback(&decision.to) &&
        (pool->tcp_count != 0 || pool_has_relay(pool) || pool_is_non_tls(pool))) {
        decision.denial = "without admin.tls, every client of the route would be an admin";
    }
    return decision;
}

/* An address is denied if any of the ports is. The result can change only at the ports where a
 * listener or a route begins or ends. The address's own port counts as one for health checks. */
static struct egress_decision decide_client_ports(const struct endpoint_node *node,
                                                  const struct addr *addr,
                                                  struct egress_links *links)
{
    const struct routing *routing = node->pool->routing;
    struct egress_decision result = decide_port(node, addr, false);
    struct addr to = result.to;
    if (!listeners_have_address(routing->egress->listeners, &to)) {
        return result;
    }
    struct port_span ports = backend_client_ports(pool_spec(node->pool));
    struct port_set boundaries = {0};
    listeners_add_boundaries(routing->egress->listeners, node->pool->is_udp, &boundaries);
    FOR_EACH_PORT_ROUTE(route, routing, ports, node->pool->is_udp)
    {
        port_set_add(&boundaries, route->claims->ports.first);
        port_set_add(&boundaries, (uint16_t)(route->claims->ports.last + 1));
    }
    struct egress_links own = {0};
    for (uint32_t port = ports.first; port <= ports.last && !own.overflow;
         port = port_set_next(&boundaries, port + 1)) {
        addr_set_port(&to, (uint16_t)port);
        struct egress_decision decision = decide_traffic(node, &to, &own);
        if (own.overflow) {
            decision.denial = "clientPorts leads to more than 32 routes";
        }
        if (outranks(&decision, &result)) {
            result = decision;
        }
    }
    link_all(links, &own);
    return result;
}

const char *egress_socket_grant(const struct endpoint_node *node)
{
    const struct egress *egress = egress_of(node->pool->routing);
    const struct egress_policy *settings = policy_find(egress, "");
    const struct egress_policy *own = NULL;
    HASH_FIND(hh, egress->policies, node->pool->name, strcspn(node->pool->name, "/"), own);
    if ((settings != NULL && settings->is_invalid) || (own != NULL && own->is_invalid)) {
        return "";
    }
    bool has_allow_list =
        (settings != NULL && settings->allow != NULL) || (own != NULL && own->allow != NULL);
    if (MAX(node->written_by, node->pool->written_by) < SKEIN__METADATA__WRITTEN_BY__Tenant &&
        !has_allow_list) {
        return SOCKET_GRANT_ALL;
    }
    if (own != NULL) {
        return own->grant;
    }
    return settings != NULL ? settings->grant : "";
}

static const char *socket_denial(const struct endpoint_node *node, const struct endpoint_addr *addr)
{
    const Skein__BackendSpec *spec = pool_spec(node->pool);
    const Skein__EndpointCheck *own =
        node->has_check ? endpoint_spec(endpoint_object(node))->health_check : NULL;
    const char *conflict = spec != NULL ? backend_socket_conflict(spec, own) : NULL;
    if (conflict != NULL) {
        return conflict;
    }
    if (probe_port(node, &addr->ip) != 0) {
        return "its health check has a port";
    }
    return addr->grant[0] == '\0'
               ? "an admin must grant it in endpointPolicy.sockets of its Namespace"
               : NULL;
}

static struct egress_decision decide_and_link(const struct endpoint_node *node,
                                              const struct endpoint_addr *endpoint,
                                              struct egress_links *links)
{
    if (endpoint->socket != NULL) {
        return (struct egress_decision){.socket = endpoint->socket,
                                        .denial = socket_denial(node, endpoint)};
    }
    const struct addr *addr = &endpoint->ip;
    struct egress_decision traffic = node->pool->keeps_port ? decide_client_ports(node, addr, links)
                                                            : decide_traffic(node, addr, links);
    uint16_t port = probe_port(node, addr);
    if (traffic.denial != NULL || port == 0) {
        return traffic;
    }
    struct addr probed = *addr;
    addr_set_port(&probed, port);
    struct egress_decision probe = port == addr_port(addr) && !node->pool->is_udp
                                       ? decide_port(node, &probed, false)
                                       : decide_aside(node, &probed, false);
    probe.is_probe = true;
    return outranks(&probe, &traffic) ? probe : traffic;
}

static struct egress_decision decide(const struct endpoint_node *node,
                                     const struct endpoint_addr *addr)
{
    return decide_and_link(node, addr, &(struct egress_links){0});
}

/* The decision is a denial or names a listener. Free the text with mem_free. */
static char *describe(const struct egress_decision *decision)
{
    static const char *const names[] = {
        [LISTEN_ADMIN] = "admin API",      [LISTEN_CLUSTER] = "node-to-node port",
        [LISTEN_HTTP] = "HTTP listener",   [LISTEN_HTTPS] = "HTTPS listener",
        [LISTEN_TCP_ROUTES] = "TcpRoute ", [LISTEN_CLOSED_PORT] = "port",
        [LISTEN_UDP_ROUTE] = "UdpRoute ",
    };
    char to[ADDR_TEXT_MAX];
    (void)addr_format(&decision->to, to);
    if (decision->grant != GRANT_NOTHING) {
        char grant[GRANT_HINT_MAX];
        return mem_printf("%s is denied: %s; an admin can add %s to the grants of the Namespace",
                          to, decision->denial, grant_of(decision, grant));
    }
    if (decision->listener == LISTEN_NONE) {
        return mem_printf("%s is denied: %s", decision->socket != NULL ? decision->socket : to,
                          decision->denial);
    }
    const char *effect = decision->listener == LISTEN_ADMIN
                             ? "without admin.tls, it refuses requests that have passed a route"
                             : "its access lists see a node as the client";
    bool is_udp = decision->route != NULL && decision->route->claims->is_udp;
    return mem_printf("%s%s is this cluster's %s%s%s: %s", to,
                      decision->is_probe ? " (healthCheck.port)" : "",
                      names[is_udp ? LISTEN_UDP_ROUTE : decision->listener],
                      decision->route != NULL ? decision->route->object->id : "",
                      decision->denial != NULL ? " and is denied" : "",
                      decision->denial != NULL ? decision->denial : effect);
}

bool egress_allows(const struct endpoint_node *node, const struct endpoint_addr *addr)
{
    return decide(node, addr).denial == NULL;
}

bool egress_is_listener(const struct endpoint_node *node)
{
    const struct endpoint_addr addr = node_addr(node);
    return decide(node, &addr).listener != LISTEN_NONE;
}

bool egress_allows_any(const struct endpoint_node *node)
{
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    for (size_t i = node_offered_addresses(node, addrs); i > 0; i--) {
        if (egress_allows(node, &addrs[i - 1])) {
            return true;
        }
    }
    return false;
}

bool egress_denial(const struct endpoint_node *node, const struct endpoint_addr *addr,
                   struct routing_health *ret_health)
{
    struct egress_decision decision = decide(node, addr);
    if (decision.denial == NULL) {
        return false;
    }
    char *text = describe(&decision);
    *ret_health = (struct routing_health){.health = PROXY_HEALTH_DOWN};
    (void)snprintf(ret_health->message, sizeof(ret_health->message), "%s", text);
    mem_free(text);
    return true;
}

/* ---- pools ---- */

/* The decisions on the addresses of one or more endpoints. */
struct egress_survey {
    struct egress_links links;
    struct egress_decision example; /* the first denial, else the first listener */
    size_t denied;
    uint64_t denied_hash;
    uint64_t grants_hash;
    bool depends_on_routes;
    bool has_sockets;
};

static void survey_endpoint(struct egress_survey *survey, const struct endpoint_node *node)
{
    const struct routing *routing = node->pool->routing;
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node_offered_addresses(node, addrs);
    if (node->host != NULL && !pool_is_active(routing, node->pool)) {
        /* Only the owners resolve this name, so assume that it may be a member's. */
        survey->depends_on_routes = true;
        struct port_span ports = node->pool->keeps_port
                                     ? backend_client_ports(pool_spec(node->pool))
                                     : port_span_of(node->port);
        FOR_EACH_PORT_ROUTE(route, routing, ports, node->pool->is_udp)
        {
            link_port(&survey->links, port_spans_common(route->claims->ports, ports).first +
                                          (node->pool->is_udp ? (uint32_t)PORT_UDP : 0));
        }
    }
    for (size_t i = 0; i < count; i++) {
        struct egress_decision decision = decide_and_link(node, &addrs[i], &survey->links);
        if (addrs[i].socket != NULL) {
            survey->has_sockets = true;
            survey->grants_hash += hash_sip64(0, 0, addrs[i].grant, strlen(addrs[i].grant));
        }
        survey->depends_on_routes |=
            addrs[i].socket == NULL &&
            listeners_have_address(routing->egress->listeners, &decision.to);
        if (survey->denied == 0 &&
            (decision.denial != NULL || survey->example.listener == LISTEN_NONE)) {
            survey->example = decision;
        }
        if (decision.denial != NULL) {
            survey->denied++;
            survey->denied_hash +=
                hash_sip64((uintptr_t)node, 0, &addrs[i].ip, addr_len(&addrs[i].ip));
        }
    }
}

/* Queries use UDP, and TCP for long responses. */
static struct egress_decision decide_nameserver(const struct pool *pool, const char *text)
{
    const struct endpoint_node node = {.pool = unconst(pool)};
    struct addr addr;
    if (!nameserver_parse(text, &addr)) {
        return (struct egress_decision){.denial = "it is not the address of a name server"};
    }
    struct egress_decision decision = decide_aside(&node, &addr, true);
    if (decision.denial == NULL) {
        decision = decide_aside(&node, &addr, false);
    }
    /* The node's own servers also get the queries of a Backend that names none. */
    struct addr own[RESOLVER_SYSTEM_SERVERS_MAX];
    size_t count = decision.denial != NULL ? resolver_system_servers(own) : 0;
    for (size_t i = 0; i < count; i++) {
        if (addr_compare(&own[i], &addr) == 0) {
            return (struct egress_decision){.to = addr};
        }
    }
    return decision;
}

char *egress_nameservers(const struct pool *pool)
{
    if (!pool->has_nameservers) {
        return NULL;
    }
    const Skein__BackendSpec *spec = pool_spec(pool);
    char *list = mem_strdup("");
    for (size_t i = 0; spec != NULL && i < spec->n_nameservers; i++) {
        struct egress_decision decision = decide_nameserver(pool, spec->nameservers[i]);
        char text[ADDR_TEXT_MAX];
        if (decision.denial == NULL) {
            char *longer = mem_printf("%s%s%s", list, *list != '\0' ? "," : "",
                                      addr_format(&decision.to, text));
            mem_free(list);
            list = longer;
        }
    }
    return list;
}

static void survey_nameservers(struct egress_survey *survey, const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool->has_nameservers ? pool_spec(pool) : NULL;
    for (size_t i = 0; spec != NULL && i < spec->n_nameservers; i++) {
        struct egress_decision decision = decide_nameserver(pool, spec->nameservers[i]);
        survey->depends_on_routes = true; /* one may take the server's port */
        if (decision.denial != NULL) {
            survey->example = decision;
            survey->denied++;
            survey->denied_hash += hash_mix64(i + 1);
        }
    }
}

static char *survey_warning(const struct egress_survey *survey)
{
    if (survey->denied == 0 && survey->example.listener == LISTEN_NONE) {
        return NULL;
    }
    char *example = describe(&survey->example);
    if (survey->denied <= 1) {
        return example;
    }
    char *text = mem_printf("%s (%zu addresses are denied)", example, survey->denied);
    mem_free(example);
    return text;
}

void egress_pool_drop(struct pool *pool)
{
    if (pool->extra->egress != NULL) {
        DL_DELETE(pool->routing->egress->pools, pool->extra->egress);
        mem_free(pool->extra->egress->warning);
        MEM_FREE(pool->extra->egress);
    }
}

/* Returns whether the denied addresses or the grants of sockets have changed. */
static bool pool_refresh(struct egress *egress, struct pool *pool)
{
    struct egress_survey survey = {0};
    for (const struct endpoint_node *node = pool->nodes; node != NULL; node = node->next) {
        survey_endpoint(&survey, node);
    }
    survey_nameservers(&survey, pool);
    char *warning = survey_warning(&survey);
    if (pool->extra->egress == NULL) {
        if (warning == NULL && !survey.depends_on_routes && !survey.has_sockets) {
            return false;
        }
        pool_extend(pool)->egress = mem_new(sizeof(*pool->extra->egress));
        pool->extra->egress->pool = pool;
        DL_APPEND(egress->pools, pool->extra->egress);
    }
    struct pool_egress *state = pool->extra->egress;
    bool changed = state->denied_hash != survey.denied_hash;
    uint32_t suppressed = 0;
    if (warning != NULL && !pool_is_idle(pool) && (changed || state->warning == NULL) &&
        log_limit_pass(&egress->log, LOG_BURST, &suppressed)) {
        log_warn("endpoint address policy", "backend=%s reason=\"%s\" more=%u", pool->name, warning,
                 suppressed);
    }
    egress->links_stale |= memcmp(&state->links, &survey.links, sizeof(survey.links)) != 0;
    state->links = survey.links;
    state->denied_hash = survey.denied_hash;
    changed |= state->grants_hash != survey.grants_hash;
    state->grants_hash = survey.grants_hash;
    mem_free(state->warning);
    state->warning = warning;
    state->is_admin_api = survey.denied == 0 && survey.example.listener == LISTEN_ADMIN;
    return changed;
}

void egress_pool_sync(struct pool *pool)
{
    (void)pool_refresh(egress_of(pool->routing), pool);
}

json_t *egress_needed_grants(struct routing *routing)
{
    json_t *needed = routing->tenants.needed = json_object();
    for (struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        if (tenants_have(routing, pool->name)) {
            struct routing_mark mark = routing_mark(routing);
            (void)pool_endpoints(pool);
            egress_pool_sync(pool);
            routing_release(routing, mark);
        }
    }
    routing->tenants.needed = NULL;
    return needed;
}

void egress_each_socket_backend(const struct routing *routing,
                                void (*visit)(void *arg, const char *backend), void *arg)
{
    const struct pool_egress *state = routing->egress != NULL ? routing->egress->pools : NULL;
    for (; state != NULL; state = state->next) {
        const struct pool *pool = state->pool;
        if (pool->had_sockets && !pool_is_idle(pool) && pool_serves(pool) &&
            pool_is_active(routing, pool)) {
            visit(arg, pool->name);
        }
    }
}

static void mark_if_changed(struct egress *egress, struct pool *pool)
{
    struct routing_mark mark = routing_mark(pool->routing);
    bool changed = pool->is_loaded && pool_refresh(egress, pool);
    routing_release(pool->routing, mark);
    if (changed) {
        mark_pool(pool->routing, pool);
    }
}

bool egress_flush(struct routing *routing)
{
    struct egress *egress = egress_of(routing);
    egress->links_stale |= routing->tcp.ports_changed;
    routing->tcp.ports_changed = false;
    egress->next_stale = egress->all_stale ? routing->pools : egress->next_stale;
    egress->all_stale = false;
    for (; egress->next_stale != NULL; egress->next_stale = egress->next_stale->hh.next) {
        if (!flush_takes_item(routing)) {
            return false;
        }
        mark_if_changed(egress, egress->next_stale);
    }
    /* Links do not depend on decisions, so this runs at most twice. */
    while (egress->links_stale) {
        egress->links_stale = false;
        for (const struct pool_egress *state = egress->pools; state != NULL; state = state->next) {
            mark_if_changed(egress, state->pool);
        }
    }
    return true;
}

void egress_free(struct routing *routing)
{
    struct egress *egress = routing->egress;
    if (egress == NULL) {
        return;
    }
    HASH_FREE_ALL(egress->policies, policy_free);
    if (routing->live == NULL) {
        listeners_free(egress->listeners);
    }
    mem_free(egress->virtual_addrs);
    MEM_FREE(routing->egress);
}

/* ---- status ---- */

/* An admin port that speaks TLS asks for credentials, and Settings say that this path is meant. */
static bool leads_to_dashboard(const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    const Skein__AdminAuth *auth = admin_auth_of(pool->routing->settings);
    bool is_listed = false;
    for (size_t i = 0; auth != NULL && i < auth->n_routes; i++) {
        is_listed |= admission_same_namespace(auth->routes[i], pool->name);
    }
    return is_listed && pool->extra->egress->is_admin_api && spec != NULL && spec->tls != NULL &&
           (!spec->tls->has_enabled || spec->tls->enabled);
}

static void warn_of_pools(struct pool *const *pools, size_t count, const struct object *object,
                          void (*warn)(const struct object *object, char *text))
{
    for (size_t i = 0; i < count; i++) {
        (void)pool_endpoints(pools[i]); /* an idle pool is surveyed when it is loaded */
        const char *text =
            pools[i]->extra->egress != NULL ? pools[i]->extra->egress->warning : NULL;
        if (text != NULL && !leads_to_dashboard(pools[i])) {
            warn(object, pool_object(pools[i]) == object
                             ? mem_strdup(text)
                             : mem_printf("Backend %s: %s", pools[i]->name, text));
        }
    }
}

static char *endpoint_warning(const struct routing *routing, const char *id)
{
    const struct endpoint_node *node = NULL;
    struct egress_survey survey = {0};
    node = endpoint_find(routing, id);
    if (node != NULL && node->pool->extra->egress != NULL && !leads_to_dashboard(node->pool)) {
        survey_endpoint(&survey, node);
    }
    return survey_warning(&survey);
}

void egress_warnings(const struct routing *routing, const struct object *object,
                     void (*warn)(const struct object *object, char *text))
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    if (type == &skein__route__descriptor) {
        const struct route *route = NULL;
        HASH_FIND_STR(routing->routes, object->id, route);
        if (route != NULL) {
            warn_of_pools(route->pools, route->pool_count, object, warn);
        }
    } else if (kind_is_port_route(object->kind)) {
        const struct tcp_route *route = tcp_route_find(routing, object->kind, object->id);
        if (route != NULL) {
            warn_of_pools(route->pools, route->pool_count, object, warn);
        }
    } else if (type == &skein__backend__descriptor) {
        struct pool *pool = pool_named(routing, object->id);
        warn_of_pools(&pool, pool != NULL ? 1 : 0, object, warn);
    } else if (type == &skein__endpoint__descriptor) {
        char *text = endpoint_warning(routing, object->id);
        if (text != NULL) {
            warn(object, text);
        }
    }
}
