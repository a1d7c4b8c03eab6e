/*
 * Switches an exchange between the client of Settings and that of a route; see client_address.h.
 */
#include "node/proxy/exchange/client_address.h"

#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/exchange/filter.h"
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

struct addr client_address_for_rule(const struct exchange *exchange,
                                    const struct exchange_request *request, const struct rule *rule)
{
    return identify_client(exchange, request, source_of(&exchange->host->rules, rule));
}

enum reason client_address_check(struct exchange *exchange)
{
    const struct addr *client = client_address_of_settings(exchange);
    enum reason reason = client_block_reason(exchange->worker, client);
    if (reason == REASON_NONE && exchange->client_of_route) {
        client = &exchange->client_addr;
        reason = client_block_reason(exchange->worker, client);
    }
    if (reason != REASON_NONE) {
        char text[ADDR_TEXT_MAX];
        FILTER_CAUSE(exchange, "the client %s is %s", addr_format_ip(client, text),
                     reason == REASON_BANNED ? "banned" : "refused by Settings.denyFrom");
    }
    return count_block(exchange->worker, reason);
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
