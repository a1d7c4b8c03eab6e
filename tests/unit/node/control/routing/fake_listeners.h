/*
 * The part of the fake data plane that stands for Listeners. No test of the index opens one.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_FAKE_LISTENERS_H
#define SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_FAKE_LISTENERS_H

#include "node/proxy/api/proxy_listener.h"
#include "node/proxy/api/proxy_succession.h"

int proxy_listener_open(struct proxy *proxy UNUSED, const struct proxy_listener *config UNUSED,
                        const struct proxy_peers *peers UNUSED,
                        struct listener_port **ret_port UNUSED, struct err_info *err)
{
    return err_set(err, RC_UNSUPPORTED, "the fake data plane has no listeners");
}

void proxy_listener_set_public_port(struct listener_port *port UNUSED, uint16_t public_port UNUSED)
{
}

void proxy_listener_set_peers(struct listener_port *port UNUSED,
                              const struct proxy_peers *peers UNUSED)
{
}

struct listener_port *proxy_listener_open_hop(struct proxy *proxy UNUSED, uint64_t table UNUSED)
{
    return NULL;
}

void proxy_listener_set_certs(struct listener_port *hop UNUSED,
                              struct tls_cert *const *certs UNUSED, size_t count UNUSED,
                              struct tls_cert *fallback UNUSED,
                              enum proxy_strict_sni strict_sni UNUSED)
{
}

void proxy_listener_set_greeting(struct listener_port *port UNUSED,
                                 enum proxy_greeting greeting UNUSED)
{
}

void proxy_listener_retire(struct listener_port *port UNUSED)
{
}

void proxy_listener_close(struct listener_port *port UNUSED)
{
}

const struct addr *proxy_tcp_addrs(const struct proxy *proxy UNUSED, size_t *ret_count)
{
    *ret_count = 0;
    return NULL;
}

const struct addr *proxy_http_addrs(const struct proxy *proxy, bool tls UNUSED, size_t *ret_count)
{
    return proxy_tcp_addrs(proxy, ret_count);
}

#endif
