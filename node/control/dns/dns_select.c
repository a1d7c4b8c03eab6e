/*
 * Selects the addresses of a name, and the name servers of a zone.
 */
#include "node/control/dns/dns_survey.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/control/ownership/routing_place.h"
#include "proto/selector.h"

#include <stdio.h>
#include <string.h>

static struct selector *parse_selector(const char *text)
{
    struct selector *selector = NULL;
    return text != NULL && selector_parse(text, &selector, NULL) == RC_OK ? selector : NULL;
}

/* NULL matches every node. The labels of a member that this node has not heard from are unknown. */
static bool matches(const struct selector *selector, const struct dns_node *node)
{
    return selector == NULL ||
           (node != NULL && node->owner != NULL &&
            selector_matches(selector, node->owner->labels, node->owner->label_count));
}

bool dns_node_matches(const struct dns_node *node, const char *selector)
{
    struct selector *parsed = parse_selector(selector);
    bool is_match = matches(parsed, node);
    selector_free(parsed);
    return is_match;
}

static bool names_address(const Skein__DnsName *name, const struct dns_address *address)
{
    for (size_t i = 0; address->vip != NULL && i < name->n_virtual_addresses; i++) {
        if (strcmp(name->virtual_addresses[i], address->vip) == 0) {
            return true;
        }
    }
    return address->vip == NULL && name->n_virtual_addresses == 0;
}

/* Marks the addresses that belong to the name as outranked. Returns whether one is public. */
static bool mark_candidates(const struct dns_survey *survey, const Skein__DnsName *name,
                            enum dns_choice *choices)
{
    struct selector *selector = parse_selector(name->node_selector);
    const struct shard *shard =
        name->shard != NULL ? shards_find(routing_shards(survey->control->routing), name->shard)
                            : NULL;
    bool has_public = false;
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        const struct dns_node *node = address->node;
        bool belongs = names_address(name, address);
        if (belongs && node != NULL) {
            belongs = matches(selector, node) &&
                      (name->shard == NULL || (shard != NULL && node->owner != NULL &&
                                               shard_selects_member(shard, node->owner)));
        }
        choices[i] = belongs ? DNS_OUTRANKED : DNS_UNSELECTED;
        has_public |= belongs && address->is_public;
    }
    selector_free(selector);
    return has_public;
}

static enum dns_rank rank_of(const struct dns_address *address)
{
    static const enum dns_rank ranks[] = {[DNS_NODE_SERVING] = DNS_RANK_SERVING,
                                          [DNS_NODE_FAULTY] = DNS_RANK_FAULTY,
                                          [DNS_NODE_DRAINED] = DNS_RANK_DRAINED};
    if (address->node == NULL || !dns_node_accepts_clients(address->node)) {
        return DNS_RANK_DOWN;
    }
    return address->reach == DNS_REACH_LOST ? DNS_RANK_UNREACHABLE : ranks[address->node->state];
}

enum dns_rank dns_select(const struct dns_survey *survey, const Skein__DnsName *name,
                         enum dns_choice *ret_choices)
{
    bool has_public = mark_candidates(survey, name, ret_choices);
    enum dns_rank best = DNS_RANK_NONE;
    for (size_t i = 0; i < survey->address_count; i++) {
        if (ret_choices[i] == DNS_OUTRANKED && has_public && !survey->addresses[i].is_public) {
            ret_choices[i] = DNS_PRIVATE;
        } else if (ret_choices[i] == DNS_OUTRANKED) {
            best = MIN(best, rank_of(&survey->addresses[i]));
        }
    }
    /* If no address is known to work, each has the same chance. */
    struct selector *prefer = best < DNS_RANK_UNREACHABLE ? parse_selector(name->prefer) : NULL;
    bool has_preferred = false;
    for (size_t i = 0; i < survey->address_count; i++) {
        if (ret_choices[i] == DNS_OUTRANKED && rank_of(&survey->addresses[i]) == best) {
            bool is_preferred = matches(prefer, survey->addresses[i].node);
            ret_choices[i] = is_preferred ? DNS_CHOSEN : DNS_UNPREFERRED;
            has_preferred |= is_preferred;
        }
    }
    for (size_t i = 0; !has_preferred && i < survey->address_count; i++) {
        if (ret_choices[i] == DNS_UNPREFERRED) {
            ret_choices[i] = DNS_CHOSEN;
        }
    }
    selector_free(prefer);
    return best;
}

/* ---- name servers ---- */

bool dns_server_has_address(const struct dns_name_server *server, const struct dns_address *address)
{
    return address->vip == NULL && strcmp(address->node->name, server->node) == 0;
}

struct dns_name_server dns_default_server(const struct dns_node *node, const char *zone)
{
    char label[NAME_MAX_BYTES + 1];
    (void)snprintf(label, sizeof(label), "ns-%s", node->name);
    size_t len = strlen(label);
    for (size_t i = 0; i < len; i++) {
        if (!ascii_is_alnum(label[i])) {
            label[i] = i + 1 < len ? '-' : '0'; /* a host name does not end with a dash */
        }
    }
    struct dns_name_server server = {.node = node->name};
    (void)snprintf(server.name, sizeof(server.name), "%s.%s", ascii_lower(label, len), zone);
    return server;
}

/* How many of the chosen nodes are in the site of this one. */
static size_t count_in_site(const struct dns_node *const *chosen, size_t count,
                            const struct dns_node *node)
{
    size_t same = 0;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(chosen[i]->name, node->name) == 0) {
            return SIZE_MAX;
        }
        const char *site = chosen[i]->site != NULL ? chosen[i]->site : "";
        same += strcmp(site, node->site != NULL ? node->site : "") == 0;
    }
    return same;
}

bool dns_can_be_server(const struct dns_survey *survey, const struct dns_address *address)
{
    if (address->vip != NULL || !address->node->can_be_server) {
        return false;
    }
    return address->is_public || !survey->has_public_server;
}

/* The choice does not depend on which nodes run, because the parent zone has a copy of it. */
static size_t choose_servers(const struct dns_survey *survey,
                             const struct dns_node *chosen[DNS_NAME_SERVERS_MAX])
{
    size_t count = 0;
    for (; count < DNS_NAME_SERVERS_MAX; count++) {
        size_t fewest = SIZE_MAX;
        for (size_t i = 0; i < survey->address_count; i++) {
            const struct dns_address *address = &survey->addresses[i];
            if (dns_can_be_server(survey, address) &&
                count_in_site(chosen, count, address->node) < fewest) {
                fewest = count_in_site(chosen, count, address->node);
                chosen[count] = address->node;
            }
        }
        if (fewest == SIZE_MAX) {
            break;
        }
    }
    return count;
}

size_t dns_name_servers(const struct dns_survey *survey, const Skein__DnsZoneSpec *spec,
                        struct dns_name_server ret_servers[DNS_NAME_SERVERS_MAX])
{
    for (size_t i = 0; i < spec->n_name_servers; i++) {
        const Skein__Pair *pair = spec->name_servers[i];
        ret_servers[i].node = pair->key != NULL ? pair->key : "";
        (void)snprintf(ret_servers[i].name, sizeof(ret_servers[i].name), "%s", pair->value);
    }
    if (spec->n_name_servers > 0) {
        return spec->n_name_servers;
    }
    const struct dns_node *chosen[DNS_NAME_SERVERS_MAX] = {0};
    size_t count = choose_servers(survey, chosen);
    for (size_t i = 0; i < count; i++) {
        ret_servers[i] = dns_default_server(chosen[i], spec->zone);
    }
    return count;
}
