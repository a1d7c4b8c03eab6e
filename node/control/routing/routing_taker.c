/*
 * Asks the data plane's matcher which Route of a host takes a request; see routing_rules.h.
 */
#include "node/base/mem.h"
#include "node/control/routing/routing_rules.h"
#include "node/proxy/api/proxy_explain.h"

#include <string.h>

enum { ROUTES_MAX = 256, CONDITIONS_MAX = 256, NETWORKS_MAX = 16384 };

/* Each dry run parses and sorts them. */
static size_t count_networks(const struct proxy_match *match)
{
    return match->clients.count +
           (match->client_address != NULL ? match->client_address->n_trusted_proxies : 0);
}

bool route_find_taker(const struct routing *routing, const struct route *entry, const char *path,
                      const struct route **ret_route)
{
    if (entry->host->route_count > ROUTES_MAX) {
        return false;
    }
    const Skein__RouteSpec *spec = route_spec(route_object(entry));
    bool tls = entry->excluded == BUILTIN_HTTP || (entry->excluded == 0 && entry->terminates_tls);
    struct compile_store store = {0};
    struct proxy_rule *rules = compile_make(&store, entry->host->route_count, sizeof(*rules));
    size_t count = 0;
    size_t conditions = 0;
    size_t networks = 0;
    for (const struct route *at = entry->host->routes; at != NULL; at = at->next) {
        if (route_takes_requests(at, tls ? BUILTIN_HTTPS : BUILTIN_HTTP)) {
            const struct proxy_rule rule = rules[count++] =
                route_selector_rule(routing, at, &store);
            if (rule.match != NULL) {
                conditions += 1 + rule.match->step_count + rule.match->condition_count;
                networks += count_networks(rule.match);
            }
        }
    }
    const char *network =
        spec->match != NULL && spec->match->n_clients > 0 ? spec->match->clients[0] : "192.0.2.255";
    struct addr client;
    bool is_known = conditions <= CONDITIONS_MAX && networks <= NETWORKS_MAX &&
                    addr_parse_ip(network, strcspn(network, "/"), &client) == RC_OK;
    if (is_known) {
        const char *host = entry->host->name;
        char *head = mem_printf("GET %s HTTP/1.1\r\nHost: %s%s\r\n\r\n", path,
                                host[0] == '*' ? "x" : "", host + strspn(host, "*"));
        struct dry_run *run = dry_run_open(rules, count);
        const char *id = dry_run_route(run, head, &client, tls);
        *ret_route = entry->host->routes; /* the Route may have entries in other tables too */
        while (*ret_route != NULL && strcmp((*ret_route)->id, id) != 0) {
            *ret_route = (*ret_route)->next;
        }
        dry_run_free(run);
        mem_free(head);
    }
    compile_store_free(&store);
    return is_known;
}
