/*
 * Switches an exchange between the client of Settings and that of a route; see client_address.h.
 */
#include "node/proxy/exchange/client_address.h"

#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/match/exchange_match.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/matchers.h"
#include "node/proxy/worker/blocked_clients.h"

#include <string.h>

static const struct fwd_source *source_of(const struct rules *rules, const struct rule *rule)
{
    return rule != NULL && rule->has_matcher
               ? matchers_find(rules_matchers(rules), rule)->client_source
               : NULL;
}

static struct addr identify_client(const struct exchange *exchange,
                                   const struct exchange_request *request,
                                   const struct fwd_source *source)
{
    const struct http_message *message = &request->message;
    return source != NULL ? fwd_client_from(source, request->client, message->head, message->bytes)
                          : *client_address_of_settings(exchange);
}

void client_address_set(struct exchange *exchange, const struct exchange_request *request,
                        const struct fwd_source *source)
{
    if (!exchange->client_of_route) {
        exchange->settings_client_addr = exchange->client_addr;
    }
    exchange->client_addr = identify_client(exchange, request, source);
    exchange->client_of_route = source != NULL;
}

void client_address_choose(struct exchange *exchange, const struct exchange_request *request,
                           const struct rules *rules, const struct rule *rule)
{
    const struct fwd_source *source = source_of(rules, rule);
    client_address_set(exchange, request, source);
    if (source != NULL && source->reads_scheme && cidr_set_has(source->trusted, request->client) &&
        fwd_is_https(request->message.head, request->message.bytes)) {
        exchange->secure = true;
        FILTER_STEP(exchange, "clientAddress.readScheme: the client used TLS");
    }
    if (source == NULL || exchange->trace == NULL || exchange->trace->peer == NULL) {
        return;
    }
    char texts[2][ADDR_TEXT_MAX];
    (void)addr_format_ip(request->client, texts[0]);
    if (client_address_is_unreadable(&exchange->client_addr, request)) {
        FILTER_STEP(exchange, "clientAddress trusts %s, but cannot read a client from %s", texts[0],
                    source->header);
    } else if (cidr_set_has(source->trusted, request->client)) {
        FILTER_STEP(exchange, "clientAddress trusts %s and reads %s: the client is %s", texts[0],
                    source->header, addr_format_ip(&exchange->client_addr, texts[1]));
    } else {
        FILTER_STEP(exchange, "clientAddress does not trust %s, so %s is ignored", texts[0],
                    source->header);
    }
}

const struct fwd_source *client_address_source(const struct exchange *exchange)
{
    return exchange->rule->has_matcher ? source_of(&exchange->host->rules, exchange->rule) : NULL;
}

struct addr client_address_for_rule(const struct exchange *exchange,
                                    const struct exchange_request *request, const struct rule *rule)
{
    return identify_client(exchange, request, source_of(&exchange->host->rules, rule));
}

/* ---- bans ---- */

static bool is_same_ip(const struct addr *a, const struct addr *b)
{
    const struct cidr networks[] = {cidr_of_addr(a), cidr_of_addr(b)};
    return cidr_compare(&networks[0], &networks[1]) == 0;
}

/* A client that a proxy reports can be banned, even if it is in a trusted network itself. */
static enum reason block_reason(struct exchange *exchange, const struct addr *client,
                                const struct addr *peer)
{
    enum reason reason = address_block_reason(exchange->worker, client, false);
    if (reason == REASON_BANNED && is_same_ip(client, peer)) {
        return client_block_reason(exchange->worker, client);
    }
    return reason;
}

static enum reason report_block(struct exchange *exchange, const struct addr *client,
                                enum reason reason)
{
    if (reason != REASON_NONE) {
        char text[ADDR_TEXT_MAX];
        FILTER_CAUSE(exchange, "the client %s is %s", addr_format_ip(client, text),
                     reason == REASON_BANNED ? "banned" : "refused by Settings.denyFrom");
    }
    return count_block(exchange->worker, reason);
}

/* Whether the client of Settings is a proxy of the route. A non-owner lets the owner decide. */
static bool is_proxy_of_route(const struct exchange *exchange, const struct addr *peer,
                              const struct host *host, const struct rule *rule)
{
    const struct addr *proxy = client_address_of_settings(exchange);
    if (rule->forward != NULL) {
        return exchange->client_of_route && host_trusts_proxy(host, proxy);
    }
    const struct fwd_source *source = source_of(&host->rules, rule);
    if (source == NULL || !cidr_set_has(source->trusted, peer)) {
        return false;
    }
    const struct addr *client = &exchange->client_addr;
    if (client->sa.sa_family != AF_UNSPEC && !is_same_ip(proxy, client)) {
        return is_listed_proxy(source->trusted, proxy);
    }
    return is_same_ip(proxy, peer) &&
           is_listed_sender(source->trusted, proxy); /* its own request */
}

enum reason client_address_check(struct exchange *exchange, const struct addr *peer,
                                 const struct host *host, const struct rule *rule)
{
    const struct addr *client = client_address_of_settings(exchange);
    enum reason reason = block_reason(exchange, client, peer);
    if (reason == REASON_BANNED && rule != NULL && is_proxy_of_route(exchange, peer, host, rule)) {
        reason = address_block_reason(exchange->worker, client, true);
    }
    if (reason == REASON_NONE && exchange->client_of_route &&
        !is_same_ip(client, &exchange->client_addr)) {
        /* If that is the peer, then Settings trust it, and it forwards for their client. */
        client = &exchange->client_addr;
        reason = address_block_reason(exchange->worker, client, is_same_ip(client, peer));
    }
    return report_block(exchange, client, reason);
}

enum reason client_address_check_early(struct exchange *exchange,
                                       const struct exchange_request *request)
{
    const struct addr *client = client_address_of_settings(exchange);
    enum reason reason = block_reason(exchange, client, request->client);
    if (reason == REASON_BANNED) {
        const struct h1_head *head = request->message.head;
        const struct host *host =
            hosts_find_in(&exchange->worker->catalog->hosts, request->table, request->tls != NULL,
                          head->host_name, head->host_name_len);
        reason = address_block_reason(exchange->worker, client,
                                      host != NULL && host_trusts_proxy(host, client));
    }
    return report_block(exchange, client, reason);
}

/* ---- other nodes and Backends ---- */

enum reason client_address_of_owner(struct exchange *exchange,
                                    const struct exchange_request *request)
{
    struct worker *worker = exchange->worker;
    const struct rules *selectors = exchange->rule->policy->selectors;
    struct uri_path path;
    if (selectors == NULL || selectors->matcher_count == 0) {
        return REASON_NONE;
    }
    if (exchange_canonical_path(worker, request, worker_defaults(worker)->dot_segments, &path) !=
        RC_OK) {
        return REASON_BAD_PATH;
    }
    bool secure = exchange->secure; /* the route may change before this node serves the request */
    (void)exchange_match_request(exchange, request, selectors, &path);
    exchange->secure = secure;
    return client_address_check(exchange, request->client, exchange->host, exchange->rule);
}

const struct addr *client_address_for_backend(const struct exchange *exchange,
                                              const struct backend *backend)
{
    if (!exchange->client_of_route) {
        return &exchange->client_addr;
    }
    const char *route = exchange->rule->route->name;
    bool is_own = strncmp(route, backend->name, strcspn(route, "/") + 1) == 0;
    return is_own ? &exchange->client_addr : &exchange->settings_client_addr;
}
