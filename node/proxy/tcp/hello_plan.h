/*
 * What is decided by a ClientHello, without a connection: refusals, who ends it and with what,
 * whose tickets it may have. Pure.
 */
#ifndef SKEIN_NODE_PROXY_TCP_HELLO_PLAN_H
#define SKEIN_NODE_PROXY_TCP_HELLO_PLAN_H

#include "node/proxy/api/proxy_tls.h"
#include "node/proxy/base/stats.h"
#include "node/proxy/log/shake.h"
#include "node/proxy/route/hosts.h"
#include "node/tls/tls_hello.h"

/* How a connection is turned away. */
struct hello_refusal {
    enum shake_failure failure;
    enum stat_id stat;
    uint8_t alert; /* 0: none is sent */
    const char *why;
};

/* What is no ClientHello, or none that can be read; NULL: it is one, or more is to come. */
const struct hello_refusal *hello_refusal_of(enum tls_hello_result result);

/* For a ClientHello whose rest did not come. */
const struct hello_refusal *hello_refusal_incomplete(bool timed_out);

/* Whether the first bytes cannot begin a TLS handshake record. A ClientHello that is incomplete or
 * malformed is not foreign. len is at least 1. */
bool hello_is_foreign(const char *bytes, size_t len);

struct hello_plan {
    const struct hello_refusal *refusal; /* NULL: it is served */
    struct tcp_rule *passthrough; /* NULL: the client sends HTTP. Stream uses the rest too. */
    const struct host *host;      /* whose; NULL: by the defaults */
    struct tls_cert *cert;
    struct tls_policy *policy;
    bool tickets;
    bool acme; /* cert is that of a TLS-ALPN-01 challenge */
    /* With tls.onDemand: */
    const char *name; /* the server name, to which tickets are bound; otherwise NULL */
    bool lacks_cert;  /* no valid certificate covers it, so the handshake may pause for one */
    bool is_approved;
};

/* host: of its server name, NULL: there is none. defaults: NULL is accepted, nobody is served then.
 * All borrowed. */
void hello_plan(const struct proxy_tls *defaults, const struct host *host, bool named,
                struct hello_plan *ret_plan);

/* Amends the plan of a host with tls.onDemand. `stored` is the certificate that the host's
 * namespace has for the name, or NULL. */
void hello_plan_name(const struct proxy_tls *defaults, const char *name, struct tls_cert *stored,
                     int64_t now_s, struct hello_plan *plan);

/* Whose sessions may resume each other: a host's (NULL: those without a name), by what it demands
 * of clients. */
void hello_domain(const struct host *host, const struct tls_policy *policy,
                  uint8_t ret[TLS_DIGEST_BYTES]);

#endif
