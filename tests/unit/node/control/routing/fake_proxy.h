/*
 * The data plane for tests of the control plane. It records the last value of everything that is
 * set in `fake`, where a test can also choose results. One file of a program includes it.
 *
 * If the control plane calls a new function of node/proxy/api, define it here and add what it
 * records or returns to `fake`. Otherwise the linker adds the real data plane and reports multiple
 * definitions. A check that only one test program needs belongs in one of the hooks.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_FAKE_PROXY_H
#define SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_FAKE_PROXY_H

#include "tests/support/unit.h"

#include "tests/unit/node/control/routing/fake_forward.h"

#include "node/proxy/api/proxy.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/api/proxy_failures.h"
#include "node/proxy/api/proxy_flows.h"
#include "node/proxy/api/proxy_on_demand.h"
#include "node/proxy/api/proxy_reserved.h"
#include "node/proxy/api/proxy_transaction.h"
#include "node/proxy/limits/proxy_slots.h"
#include "node/proxy/quic/proxy_http3.h"
#include "node/tls/tls_cert.h"
#include "tests/unit/node/control/routing/fake_listeners.h"

#include <stdio.h>
#include <string.h>

struct backend {
    char name[64];
    bool live;
    size_t endpoints;
    struct proxy_endpoint first, last;
    unsigned healths[PROXY_HEALTH_DOWN + 1]; /* calls of backend_health, by value */
};

struct fake_rule {
    char route[64];
    char path[64];
    struct backend *target; /* the first one */
    size_t target_count;
    struct proxy_rule_tls tls;
};

struct fake_host {
    char name[64];
    struct fake_rule rules[16];
    size_t count;
    size_t calls;
    struct tls_cert *cert;
    bool has_policy;
};

enum { FAKE_UDP = 1 << 16 };

struct fake_port {
    uint32_t number; /* from FAKE_UDP on for UDP */
    bool open;
    char route[64];
    size_t targets;
    uint32_t weight; /* of the last target */
    struct proxy_timeouts timeouts;
    uint32_t connections_max;
    uint32_t attempts; /* 99 if the route does not set it */
    size_t allowed;
    bool log_off;
    struct backend *target; /* the first one */
    struct proxy_udp udp;
};

static struct {
    /* Recorded. The arrays are in the order of first use. */
    struct backend backends[64];
    struct fake_host hosts[64];
    struct fake_port ports[16];
    size_t backend_count;
    size_t backend_calls, host_calls, tcp_calls, tcp_removals, commits;
    struct tls_cert *default_cert;
    bool strict_sni;

    /* Results that a test chooses. */
    int tcp_result;
    uint16_t https_port;
    enum proxy_bound bound;
    uint32_t usable, available; /* of every backend */
    bool panics;

    /* Optional hooks, called after the change is recorded. */
    void (*on_backend)(const struct backend *backend);
    void (*on_host)(const struct fake_host *host);
    void (*on_defaults)(const struct proxy_defaults *defaults);
    void (*on_revoke)(void);
} fake;

/* The handle to pass to routing_attach. */
static inline struct proxy *fake_proxy(void)
{
    return (struct proxy *)(void *)&fake;
}

/* Call after routing_free. Fails if a backend has leaked, and clears `fake` for the next test. */
static inline void fake_proxy_finish(void)
{
    bool leaked = false;
    for (size_t i = 0; i < fake.backend_count; i++) {
        leaked |= fake.backends[i].live;
    }
    for (size_t i = 0; i < ARRAY_LEN(fake.hosts); i++) {
        tls_cert_unref(fake.hosts[i].cert);
    }
    memset(&fake, 0, sizeof(fake));
    assert_false(leaked);
}

/* Returns an empty record for a host that was never set. */
static inline struct fake_host *fake_host(const char *name)
{
    size_t i = 0;
    while (fake.hosts[i].name[0] != '\0' && strcmp(fake.hosts[i].name, name) != 0) {
        assert_true(++i < ARRAY_LEN(fake.hosts));
    }
    return &fake.hosts[i];
}

/* Returns an empty record for a port that was never opened. */
static inline struct fake_port *fake_port(uint32_t number)
{
    size_t i = 0;
    while (fake.ports[i].number != 0 && fake.ports[i].number != number) {
        assert_true(++i < ARRAY_LEN(fake.ports));
    }
    return &fake.ports[i];
}

/* ---- backends ---- */

struct backend *backend_new(struct proxy *proxy UNUSED, const char *name)
{
    assert_true(fake.backend_count < ARRAY_LEN(fake.backends));
    struct backend *backend = &fake.backends[fake.backend_count++];
    backend->live = true;
    (void)snprintf(backend->name, sizeof(backend->name), "%s", name);
    return backend;
}

void backend_unref(struct proxy *proxy UNUSED, struct backend *backend)
{
    if (backend != NULL) {
        assert_true(backend->live);
        backend->live = false;
    }
}

int backend_set(struct proxy *proxy UNUSED, struct backend *backend,
                const struct proxy_backend *policy UNUSED, const struct proxy_endpoint *endpoints,
                size_t count, struct err_info *err UNUSED)
{
    assert_true(backend->live);
    fake.backend_calls++;
    backend->endpoints = count;
    if (count > 0) {
        backend->first = endpoints[0];
        backend->last = endpoints[count - 1];
    }
    if (fake.on_backend != NULL) {
        fake.on_backend(backend);
    }
    return RC_OK;
}

void backend_health(struct proxy *proxy UNUSED, struct backend *backend,
                    const struct endpoint_addr *addr UNUSED, enum proxy_health health)
{
    assert_true(backend->live);
    backend->healths[health]++;
}

void backend_report_failure(struct backend *backend UNUSED)
{
}

void proxy_take_failures(struct proxy *proxy UNUSED,
                         void (*visit)(void *ctx, const char *name) UNUSED, void *ctx UNUSED)
{
}

uint64_t backend_good_ms(const struct proxy *proxy UNUSED, const struct backend *backend UNUSED,
                         const struct endpoint_addr *addr UNUSED)
{
    return 0;
}

uint64_t backend_connect_failed_ms(const struct backend *backend UNUSED,
                                   const struct endpoint_addr *addr UNUSED)
{
    return 0;
}

struct proxy_slots_total backend_slots_total(const struct backend *backend UNUSED)
{
    return (struct proxy_slots_total){0};
}

bool backend_availability(const struct backend *backend UNUSED, uint32_t *ret_usable,
                          uint32_t *ret_available)
{
    *ret_usable = fake.usable;
    *ret_available = fake.available;
    return fake.panics;
}

enum proxy_bound backend_bound(const struct backend *backend UNUSED,
                               const struct proxy_binding *binding, struct endpoint_addr *ret_addr)
{
    assert_non_null(binding->bytes);
    *ret_addr = (struct endpoint_addr){0};
    assert_int_equal(addr_parse("10.0.0.1:80", &ret_addr->ip, NULL), RC_OK);
    return fake.bound;
}

/* ---- hosts ---- */

/* Rejects a rule for the path /rejected, unless it has no targets. */
int proxy_rule_check(struct proxy *proxy UNUSED, const struct proxy_rule *rule,
                     struct err_info *err)
{
    return strcmp(rule->path, "/rejected") == 0 && rule->target_count > 0
               ? err_set(err, RC_INVALID, "bad rule")
               : RC_OK;
}

void proxy_host_reserve(struct proxy *proxy UNUSED, uint64_t table UNUSED, const char *name UNUSED,
                        bool is_reserved UNUSED)
{
}

int proxy_host_set(struct proxy *proxy, uint64_t table, const char *host,
                   const struct proxy_rule *rules, size_t count, const struct proxy_host_tls *tls,
                   struct err_info *err)
{
    char copy[64];
    if (table != PROXY_TABLE_DEFAULT) { /* recorded as "copy of HOST" */
        assert_in_range(proxy_local_table(table), PROXY_TABLE_DEFAULT, PROXY_TABLE_HTTPS);
        if (table != proxy_local_table(PROXY_TABLE_DEFAULT)) {
            assert_int_equal(count, 0);
            return RC_OK;
        }
        (void)snprintf(copy, sizeof(copy), "copy of %s", host);
        host = copy;
    }
    for (size_t i = 0; i < count; i++) {
        if (proxy_rule_check(proxy, &rules[i], err) != RC_OK) {
            return RC_INVALID;
        }
    }
    struct fake_host *record = fake_host(host);
    assert_true(count <= ARRAY_LEN(record->rules));
    fake.host_calls++;
    record->calls++;
    (void)snprintf(record->name, sizeof(record->name), "%s", host);
    record->count = count;
    for (size_t i = 0; i < count; i++) {
        struct fake_rule *rule = &record->rules[i];
        (void)snprintf(rule->route, sizeof(rule->route), "%s", rules[i].route);
        (void)snprintf(rule->path, sizeof(rule->path), "%s", rules[i].path);
        rule->target_count = rules[i].target_count;
        rule->target = rules[i].target_count > 0 ? rules[i].targets[0].backend : NULL;
        rule->tls = rules[i].tls;
    }
    tls_cert_unref(record->cert);
    record->cert = tls != NULL ? tls->cert : NULL;
    if (record->cert != NULL) {
        tls_cert_ref(record->cert);
    }
    record->has_policy = tls != NULL && tls->policy != NULL;
    if (fake.on_host != NULL) {
        fake.on_host(record);
    }
    return RC_OK;
}

/* ---- ports ---- */

static inline int fake_port_set(uint32_t port, const struct proxy_tcp *tcp, struct err_info *err)
{
    if (tcp->policy == NULL) {
        return RC_OK; /* forward_tcp has recorded it */
    }
    fake.tcp_calls++;
    if (fake.tcp_result != RC_OK) {
        return err_set(err, fake.tcp_result, "port %u is taken", port);
    }
    struct fake_port *record = fake_port(port);
    *record = (struct fake_port){
        .number = port,
        .open = true,
        .targets = tcp->target_count,
        .weight = tcp->target_count > 0 ? tcp->targets[tcp->target_count - 1].weight : 0,
        .timeouts = tcp->timeouts,
        .connections_max = tcp->policy->connections_max,
        .attempts = tcp->policy->retries.set ? tcp->policy->retries.attempts : 99,
        .allowed = tcp->policy->allow_from.count,
        .log_off = tcp->policy->access_log_off,
        .target = tcp->target_count > 0 ? tcp->targets[0].backend : NULL,
        .udp = tcp->udp,
    };
    (void)snprintf(record->route, sizeof(record->route), "%s", tcp->route);
    return RC_OK;
}

int proxy_tcp_set(struct proxy *proxy UNUSED, struct port_span ports, const struct proxy_tcp *tcp,
                  struct err_info *err)
{
    return fake_port_set(ports.first, tcp, err);
}

int proxy_udp_set(struct proxy *proxy UNUSED, struct port_span ports,
                  const struct proxy_tcp *routes, struct err_info *err)
{
    return fake_port_set(FAKE_UDP + ports.first, routes, err);
}

void proxy_udp_remove(struct proxy *proxy UNUSED, struct port_span ports)
{
    fake_port(FAKE_UDP + ports.first)->open = false;
}

void proxy_tcp_remove(struct proxy *proxy UNUSED, struct port_span ports)
{
    uint16_t port = ports.first;
    char name[16];
    (void)snprintf(name, sizeof(name), "tcp:%u", port);
    assert_true(fake_port(port)->open || fake_forwards[fake_forward_idx(name)].calls > 0);
    fake.tcp_removals++;
    fake_port(port)->open = false;
}

uint16_t proxy_https_port(const struct proxy *proxy UNUSED)
{
    return fake.https_port;
}

/* ---- settings and transactions ---- */

void proxy_set_tls(struct proxy *proxy UNUSED, const struct proxy_tls *tls)
{
    assert_non_null(tls->policy);
    fake.default_cert = tls->cert;
    fake.strict_sni = tls->strict_sni;
}

int proxy_defaults_check(struct proxy *proxy UNUSED, const struct proxy_defaults *defaults UNUSED,
                         struct err_info *err UNUSED)
{
    return RC_OK;
}

void proxy_set_defaults(struct proxy *proxy UNUSED, const struct proxy_defaults *defaults)
{
    if (fake.on_defaults != NULL) {
        fake.on_defaults(defaults);
    }
}

const char *proxy_http3_library(void)
{
    return "1.11.0";
}

void proxy_begin(struct proxy *proxy UNUSED)
{
}

const char *proxy_quic_problem(const struct proxy *proxy UNUSED, uint64_t table UNUSED)
{
    return NULL;
}

const char *proxy_hop_udp_problem(const struct proxy *proxy UNUSED)
{
    return NULL;
}

void proxy_update_datagram_ports(struct proxy *proxy UNUSED)
{
}

void proxy_commit(struct proxy *proxy UNUSED)
{
    fake.commits++;
}

void proxy_commit_independent(struct proxy *proxy UNUSED)
{
}

void proxy_revoke_host_routes(struct proxy *proxy UNUSED)
{
}

void proxy_revoke_route(struct proxy *proxy UNUSED, const char *route UNUSED, bool is_udp UNUSED)
{
    if (fake.on_revoke != NULL) {
        fake.on_revoke();
    }
}

void proxy_route_leaves_backend(struct proxy *proxy UNUSED, const char *protocol UNUSED,
                                const char *id UNUSED, const char *backend UNUSED)
{
}

void proxy_end_generation(struct proxy *proxy UNUSED)
{
}

uint64_t backend_in_flight(const struct backend *backend UNUSED)
{
    return 0;
}

bool backend_is_referenced(const struct backend *backend UNUSED)
{
    return false;
}

#endif
