/*
 * What only the files of this folder use. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_EXCHANGE_INT_H
#define SKEIN_NODE_PROXY_EXCHANGE_EXCHANGE_INT_H

#include "node/http/h1_write.h"
#include "node/proxy/exchange/exchange.h"

/*
 * HTTP loop detection: the Skein-Hops request header counts how often a request was routed.
 *
 * A request that comes back carries the forwarded headers of its first pass, so counting starts
 * only when a request arrives with them or may leave without them. A direct request on a plain
 * route costs one test and gets no header.
 */

enum { LOOP_HOPS_MAX = 10 };

/* Whether a new count starts, given the final settings for the outgoing head. */
static inline bool loop_is_possible(const struct h1_head *head, const struct h1_out *how)
{
    return (head->present & H1_BIT(H1_X_FORWARDED_FOR)) != 0 || how->policy == FWD_NEVER ||
           how->peer == NULL;
}

/*
 * Replaces the request's count with the next one, appended to the field list `lines`. Call it
 * after all header edits, which then cannot reset the count. False: the limit is reached.
 */
bool loop_count_hop(struct h1_head *head, const char *bytes, struct buf *lines,
                    const struct h1_out *how);

/*
 * The port to which a plaintext request is redirected for HTTPS.
 *
 * It is the TLS port of the node that the client connected to, or 443 behind a load balancer. A
 * node that forwards a request reports its choice to the owner as "Keep-Alive: https-port=08443".
 * Every version removes Keep-Alive as hop-by-hop, so a client cannot forge the value and an owner
 * that does not know it never passes it to an endpoint.
 */

enum { HTTPS_PORT_LINE_MAX = 32 };

/* The route's HTTPS Listener overrides the node's port. Returns 0 behind a load balancer. */
uint16_t https_port_for(const struct exchange *exchange, const struct exchange_request *request);

/* Writes the header line for the owner and returns its length. */
size_t https_port_write(char out[HTTPS_PORT_LINE_MAX], const struct exchange *exchange,
                        const struct exchange_request *request);

#endif
