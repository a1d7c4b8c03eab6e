/*
 * Translates the `tcp-request connection` rules of a bind with accept-proxy or set-src into
 * allowPeers and denyPeers. HAProxy runs them before either replaces the peer's address.
 */
#include "admin/import/haproxy/frontend.h"

#include "node/base/cidr.h"

struct network {
    struct cidr cidr;
    json_t *text;
    const struct test *test;
    bool admitted; /* its addresses, apart from those of narrower networks */
};

static bool is_connection_line(const struct line *line)
{
    return same(word(line, 0), "tcp-request") && same(word(line, 1), "connection");
}

bool hap_is_peer_rule(const struct bind *bind, const struct rule *rule)
{
    return (bind->entry.accept_proxy || bind->before_set_src) && is_connection_line(rule->line);
}

/* Collects the networks of a rule. Returns false if the rule depends on anything else. */
static bool collect(struct config *config, const struct bind *bind, const struct rule *rule,
                    struct list *networks)
{
    bool plain = among(word(rule->line, 2), "accept reject silent-drop");
    for (size_t i = 0; i < rule->tests.count && plain; i++) {
        const struct test *test = rule->tests.items[i];
        plain = test->subject == SOURCE || test->subject == ALWAYS ||
                (test->subject == PORT && bind->entry.port != 0);
        for (size_t j = 0; test->subject == SOURCE && j < json_array_size(test->networks); j++) {
            struct network *network = hap_new(config, sizeof(*network));
            struct err_info err;
            network->text = json_array_get(test->networks, j);
            network->test = test;
            plain &= cidr_parse(json_string_value(network->text), &network->cidr, &err) == RC_OK;
            hap_push(config, networks, network);
        }
    }
    return plain;
}

/* `peer` is NULL for an address outside of all networks. */
static bool holds(struct config *config, const struct bind *bind, const struct test *test,
                  const struct list *networks, const struct network *peer)
{
    if (test->subject != SOURCE) {
        return test->subject == ALWAYS || hap_in_ranges(test->ranges, bind->entry.port);
    }
    (void)hap_spend(config, networks->count / 8);
    for (size_t i = 0; peer != NULL && i < networks->count; i++) {
        const struct network *network = networks->items[i];
        if (network->test == test && network_covers(&network->cidr, &peer->cidr)) {
            return true;
        }
    }
    return false;
}

static bool admits(struct config *config, const struct bind *bind, const struct list *rules,
                   const struct list *networks, const struct network *peer)
{
    for (size_t i = 0; i < rules->count && hap_spend(config, 8); i++) {
        const struct rule *rule = rules->items[i];
        bool applies = true;
        for (size_t j = 0; j < rule->tests.count && applies; j++) {
            const struct test *test = rule->tests.items[j];
            applies = holds(config, bind, test, networks, peer) != test->negated;
        }
        if (applies) {
            return rule->action == ALLOW;
        }
    }
    return true;
}

/* Fills the lists. Returns false if an admitted network lies inside one of denyPeers. */
static bool put_lists(struct config *config, json_t *peers, const struct list *networks,
                      bool admits_others)
{
    for (size_t i = 0; i < networks->count && hap_spend(config, networks->count / 8); i++) {
        const struct network *network = networks->items[i];
        bool denied = !network->admitted && admits_others;
        bool has_exception = false;
        for (size_t j = 0; !network->admitted && j < networks->count; j++) {
            const struct network *other = networks->items[j];
            denied |= other->admitted && network_covers(&other->cidr, &network->cidr);
            has_exception |= other->admitted && network_covers(&network->cidr, &other->cidr);
        }
        if (denied && has_exception) {
            return false;
        }
        if (denied || (network->admitted && !admits_others)) {
            (void)json_array_append(hap_array(peers, denied ? "denyPeers" : "allowPeers"),
                                    network->text);
        }
    }
    if (!admits_others && json_object_get(peers, "allowPeers") == NULL) {
        put(peers, "denyPeers", json_pack("[ss]", "0.0.0.0/0", "::/0"));
    }
    return true;
}

/* Returns a line that counts peers, which no limit of Skein does; or NULL. */
static const struct line *find_tracking(struct config *config, const struct section *frontend)
{
    for (const struct section *up = frontend; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            const struct line *line = up->lines.items[i];
            if (is_connection_line(line) && (after(word(line, 2), "track-sc") != NULL ||
                                             after(word(line, 2), "set-var") != NULL)) {
                return line;
            }
        }
    }
    return NULL;
}

/* Whether a route would need both the peer's address, to admit it, and the one from set-src. */
static bool admits_peers_before_set_src(const struct section *frontend)
{
    bool admits_some = false;
    for (size_t i = 0; i < frontend->rules.count; i++) {
        const struct rule *rule = frontend->rules.items[i];
        if (rule->action == SET_SOURCE) {
            return admits_some;
        }
        for (size_t j = 0; is_connection_line(rule->line) && j < rule->tests.count; j++) {
            const struct test *test = rule->tests.items[j];
            admits_some |= test->subject == SOURCE && test->negated != (rule->action == ALLOW);
        }
    }
    return false;
}

void hap_read_peers(struct config *config, struct bind *bind)
{
    bind->before_set_src =
        bind->entry.port != 0 && admits_peers_before_set_src(bind->entry.frontend);
    if (!bind->entry.accept_proxy && !bind->before_set_src) {
        return;
    }
    const struct list *all = &bind->entry.frontend->rules;
    const struct line *failed = find_tracking(config, bind->entry.frontend);
    struct list rules = {0};
    struct list networks = {0};
    for (size_t i = 0; i < all->count && failed == NULL && hap_spend(config, 8); i++) {
        struct rule *rule = all->items[i];
        if (hap_is_peer_rule(bind, rule)) {
            hap_push(config, &rules, rule);
            failed = collect(config, bind, rule, &networks) ? NULL : rule->line;
        }
    }
    for (size_t i = 0; i < networks.count && failed == NULL && config->draft.budget > 0; i++) {
        struct network *network = networks.items[i];
        network->admitted = admits(config, bind, &rules, &networks, network);
    }
    json_t *peers = hap_keep(config, json_object());
    if (failed == NULL &&
        put_lists(config, peers, &networks, admits(config, bind, &rules, &networks, NULL))) {
        bind->peers = peers;
        return;
    }
    LOST(config, failed != NULL ? failed : bind->line,
         "with %s, tcp-request connection applies to the peer, and %s; the port's "
         "traffic is refused",
         bind->entry.accept_proxy ? "accept-proxy" : "set-src",
         failed != NULL ? "Skein can only accept or reject peers by address"
                        : "denyPeers cannot exempt a part of a network");
    bind->entry.closed = true;
}
