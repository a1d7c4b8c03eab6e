/*
 * Keeps an open TLS connection in line with the current settings of its own server name.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_TLS_CHANGES_H
#define SKEIN_NODE_PROXY_EXCHANGE_TLS_CHANGES_H

#include "node/proxy/exchange/exchange.h"

/* The policy of a host's handshakes. `host` may be NULL. Returns NULL if no policy is in force. */
const struct tls_policy *tls_policy_of_host(struct worker *worker, const struct host *host);

/* Returns REASON_NONE if the connection satisfies the policy of the request's host. If the policy
 * of its server name has changed, this evaluates it again, and may ask the client to reconnect.
 * REASON_CLOSED means that the connection ends; REASON_MISDIRECTED that it is for another host. */
enum reason tls_changes_check_policy(struct exchange *exchange,
                                     const struct exchange_request *request,
                                     const struct host *host);

/* For a request whose host does not offer its version of HTTP. Returns true, and asks the client to
 * reconnect, if the connection's server name has stopped offering that version too. */
bool tls_changes_leave_protocol(struct exchange *exchange, const struct exchange_request *request);

/* For a request whose host is Passthrough or Stream. Returns REASON_CLOSED if that is the host of
 * the connection's server name, and otherwise REASON_MISDIRECTED. */
enum reason tls_changes_check_relayed(struct exchange *exchange,
                                      const struct exchange_request *request);

/* Whether no request for the server name can succeed on this connection any more, although one on
 * a new connection may. Only a connection without a server name needs `local`. */
bool tls_changes_need_handshake(struct worker *worker, uint64_t table, const struct client_tls *tls,
                                const struct addr *local);

#endif
