/*
 * Client addresses: turns allow and deny, of which the first match decides, into two sets of
 * networks, and finds the address to which they apply.
 */
#include "admin/import/nginx/config.h"

#include "admin/import/nginx/walk.h"

#include <strings.h>

enum { MAPPED_BITS = 96 };

bool ngx_any_network(const char *text, struct cidr *ret_cidr)
{
    struct addr addr;
    size_t len = strcspn(text, "/");
    if (addr_parse_ip(text, len, &addr) != RC_OK) {
        return false;
    }
    struct cidr one = cidr_of_addr(&addr);
    long bits = text[len] == '/' ? draft_number(text + len + 1) : one.bits;
    bits -= text[len] == '/' && one.len == 4 && strchr(text, ':') != NULL ? MAPPED_BITS : 0;
    if (bits < 0 || bits > one.bits) {
        return false;
    }
    *ret_cidr = cidr_around(&addr, (uint8_t)MIN(bits, 32), (uint8_t)bits);
    return true;
}

bool ngx_network(const char *text, struct cidr *ret_cidr)
{
    return ngx_any_network(text, ret_cidr) && (ret_cidr->len != 4 || strchr(text, ':') == NULL);
}

/* With ipv6only=off, a deny of a mapped network can match. */
static bool rule_network(const struct nginx_directive *directive, struct cidr *ret_cidr)
{
    bool allows = same(WORD(directive, 0), "allow");
    return (allows ? ngx_network : ngx_any_network)(WORD(directive, 1), ret_cidr);
}

json_t *nginx_rule_network(const struct nginx_directive *directive)
{
    struct cidr network;
    if (!ngx_any_network(WORD(directive, 1), &network)) {
        return NULL;
    }
    return rule_network(directive, &network) ? network_json(&network, false) : json_null();
}

struct address_rules ngx_address_rules(struct config *config, const struct scope *scope)
{
    struct address_rules rules = {.allowed = KEEP(config, json_array()),
                                  .denied = KEEP(config, json_array())};
    struct list directives = ngx_settings(scope, "allow");
    struct list earlier[2] = {{0}, {0}}; /* by whether they allow */
    for (size_t i = 0; i < directives.count && config->draft.budget > 0; i++) {
        const struct nginx_directive *directive = directives.items[i];
        bool allows = same(WORD(directive, 0), "allow");
        struct cidr *network = NEW(config, struct cidr);
        if (same(WORD(directive, 1), "all")) {
            rules.allows_rest = allows;
            rules.denies_rest = !allows;
            break;
        }
        if (rule_network(directive, network)) {
            network_subtract(&config->draft, allows ? rules.allowed : rules.denied, *network,
                             earlier[!allows], false);
            PUSH(config, &earlier[allows], network);
        }
    }
    return rules;
}

bool ngx_put_address_rules(json_t *spec, struct address_rules rules)
{
    if (rules.denies_rest && json_array_size(rules.allowed) > 0) {
        put(spec, "allowFrom", json_incref(rules.allowed));
    } else if (!rules.denies_rest && json_array_size(rules.denied) > 0) {
        put(spec, "denyFrom", json_incref(rules.denied));
    }
    return !rules.denies_rest || json_array_size(rules.allowed) > 0;
}

/*
 * Translates the realip module: which address nginx takes for the client's.
 *
 * nginx applies the server's directives before anything else. If they do not change the address,
 * it applies those of the location after the rewrite phase.
 */

static json_t *read_networks(struct config *config, const struct scope *scope)
{
    struct list trusted = ngx_settings(scope, "set_real_ip_from");
    json_t *networks = KEEP(config, json_array());
    for (size_t i = 0; i < trusted.count && draft_spend(&config->draft, 8); i++) {
        struct cidr network;
        if (ngx_network(WORD((const struct nginx_directive *)trusted.items[i], 1), &network)) {
            (void)json_array_append_new(networks, network_json(&network, false));
        }
    }
    return networks;
}

/* Returns the clientAddress of a block, or NULL if no header names its client. */
static json_t *read_source(struct walk *walk, const struct scope *scope)
{
    const char *header = ngx_value(scope, "real_ip_header", "X-Real-IP");
    json_t *networks = read_networks(walk->config, scope);
    bool is_ignored = strchr(header, '_') != NULL &&
                      !ngx_is_on(walk->server, "underscores_in_headers", false) &&
                      ngx_is_on(walk->server, "ignore_invalid_headers", true);
    if (json_array_size(networks) == 0 || same(header, "proxy_protocol") || is_ignored) {
        return NULL;
    }
    return KEEP(walk->config,
                json_pack("{sO ss ss*}", "trustedProxies", networks, "header", header, "select",
                          ngx_is_on(scope, "real_ip_recursive", false) ? NULL : "Last"));
}

/* The Listener admits only the peers that the port's default server trusts. */
static const char *doubt_proxy_protocol(struct walk *walk)
{
    struct config *config = walk->config;
    const struct scope *first = walk->socket->default_server;
    if (!ngx_put_peers(config, walk->socket, walk->server, KEEP(config, json_object()))) {
        return "the address of the peer that sends the PROXY header (set real_ip_header "
               "proxy_protocol and set_real_ip_from)";
    }
    bool agree = walk->server->context == IN_STREAM_SERVER ||
                 (same(ngx_value(first, "real_ip_header", ""), "proxy_protocol") &&
                  json_equal(read_networks(config, first), read_networks(config, walk->server)));
    return agree ? NULL
                 : "the client of a PROXY header, unless the port's default server has the same "
                   "set_real_ip_from and real_ip_header";
}

void ngx_apply_real_ip(struct walk *walk, const struct scope *scope)
{
    json_t *source = walk->socket->proxy_protocol ? NULL : read_source(walk, scope);
    if (source == NULL || json_equal(source, walk->client_source)) {
        return;
    }
    if (strcasecmp(text_at(source, "header"), "forwarded") == 0) {
        walk->client_doubt = "a client address from the Forwarded header, which nginx cannot parse";
    } else if (walk->client_source != NULL || walk->has_read_client) {
        walk->client_doubt = "two client addresses in one request (move set_real_ip_from and "
                             "real_ip_header from the location to its server)";
    } else {
        walk->client_source = source;
    }
}

const char *ngx_read_client(struct walk *walk)
{
    walk->has_read_client = true;
    return walk->socket->proxy_protocol ? doubt_proxy_protocol(walk) : walk->client_doubt;
}

bool ngx_knows_client(struct walk *walk, const struct nginx_directive *at)
{
    const char *doubt = ngx_read_client(walk);
    if (doubt != NULL) {
        PROBLEM(walk, at, "%s cannot use %s", WORD(at, 0), doubt);
    }
    return doubt == NULL;
}
