/*
 * Turns a list of allow and deny, in which the first match decides, into two sets of networks.
 */
#include "admin/import/nginx/config.h"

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
