/*
 * Applies a route's spec.clientAddress to an exchange.
 *
 * A tenant can make its route report any address. That address is therefore used only for the
 * route itself and for Backends of its namespace. What tenants share, such as the queue of password
 * checks, uses the client that Settings identify. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_CLIENT_ADDRESS_H
#define SKEIN_NODE_PROXY_EXCHANGE_CLIENT_ADDRESS_H

#include "node/http/fwd_client.h"
#include "node/proxy/exchange/exchange.h"

static inline const struct addr *client_address_of_settings(const struct exchange *exchange)
{
    return exchange->client_of_route ? &exchange->settings_client_addr : &exchange->client_addr;
}

/* Whether a trusted peer sent a header that names no client. `client` is the route's result. */
static inline bool client_address_is_unreadable(const struct addr *client,
                                                const struct exchange_request *request)
{
    return client->sa.sa_family == AF_UNSPEC && request->client->sa.sa_family != AF_UNSPEC;
}

/* Sets exchange->client_addr from the source, or from Settings if that is NULL. */
void client_address_set(struct exchange *exchange, const struct exchange_request *request,
                        const struct fwd_source *source);

/* Sets exchange->client_addr and the scheme for the chosen rule, and reports them to explain. */
void client_address_choose(struct exchange *exchange, const struct exchange_request *request,
                           const struct rules *rules, const struct rule *rule);

/* Returns spec.clientAddress of the exchange's rule, or NULL. */
const struct fwd_source *client_address_source(const struct exchange *exchange);

/* Returns the client as another rule of the exchange's host would identify it. */
struct addr client_address_for_rule(const struct exchange *exchange,
                                    const struct exchange_request *request,
                                    const struct rule *rule);

/* On a non-owner: sets exchange->client_addr as the owner will, and checks it. */
enum reason client_address_of_owner(struct exchange *exchange,
                                    const struct exchange_request *request);

/* Returns and counts the reason if a ban or Settings.denyFrom covers the client of Settings or that
 * of the route. No ban applies to a proxy that `rule` of `host` trusts. Both may be NULL. */
enum reason client_address_check(struct exchange *exchange, const struct addr *peer,
                                 const struct host *host, const struct rule *rule);

/* The same before the route is known. If a route of the host trusts the peer, its ban is left to
 * client_address_check. */
enum reason client_address_check_early(struct exchange *exchange,
                                       const struct exchange_request *request);

/* Returns the address for a PROXY header to this Backend. */
const struct addr *client_address_for_backend(const struct exchange *exchange,
                                              const struct backend *backend);

#endif
