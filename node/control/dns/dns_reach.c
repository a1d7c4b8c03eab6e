/*
 * Decides from the probes of all nodes which addresses are unreachable. A failed probe may be the
 * fault of the node that sends it, so it needs further evidence, and its effect is bounded.
 * docs/design/dns.md has the reasons.
 */
#include "node/control/dns/dns_survey.h"

#include "node/base/byte_order.h"
#include "node/base/cidr.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

#include <string.h>

/* What the witnesses report about one address. */
struct evidence {
    uint32_t key;
    bool is_reached;
};

/* The state of one decision, which covers one address family. */
struct decision {
    struct dns_survey *survey;
    sa_family_t family;
    bool has_sites;            /* the witnesses are in more than one site */
    bool is_self_reached;      /* from outside its site, in any family */
    struct evidence *evidence; /* for each address */
    bool *has_egress;          /* for each node: it reaches an address outside its site */
    bool *is_reached;          /* for each node: it is reached from outside its site */
};

uint32_t dns_probe_key(const struct addr *address)
{
    const struct cidr ip = cidr_of_addr(address);
    return (uint32_t)hash_sip64(addr_port(address), 0, ip.addr, ip.len);
}

static bool has_key(const uint32_t *keys, size_t count, uint32_t key)
{
    for (size_t i = 0; i < count; i++) {
        if (keys[i] == key) {
            return true;
        }
    }
    return false;
}

static bool have_same_label(const struct dns_node *a, const struct dns_node *b)
{
    return a == b || (a->site != NULL && b->site != NULL && strcmp(a->site, b->site) == 0);
}

/* A node without the label is a site of its own, as is each node if all have the same label. */
static bool share_site(const struct decision *decision, const struct dns_node *a,
                       const struct dns_node *b)
{
    return decision->has_sites ? have_same_label(a, b) : a == b;
}

static bool is_probed(const struct decision *decision, const struct dns_address *address)
{
    return address->addr.sa.sa_family == decision->family && addr_port(&address->addr) != 0 &&
           address->node != NULL && dns_node_accepts_clients(address->node);
}

/* Nodes of one site may reach each other while the site's uplink is down. */
static bool can_testify(const struct decision *decision, const struct dns_node *witness,
                        const struct dns_address *address)
{
    return witness->is_witness && !share_site(decision, witness, address->node);
}

static bool is_self_reached(const struct decision *decision)
{
    const struct dns_survey *survey = decision->survey;
    bool found = false;
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        for (size_t k = 0; address->node == survey->self && k < survey->node_count; k++) {
            const struct dns_node *witness = &survey->nodes[k];
            found |= can_testify(decision, witness, address) &&
                     has_key(witness->fact->reached, witness->fact->n_reached,
                             dns_probe_key(&address->addr));
        }
    }
    return found;
}

static void note_successes(struct decision *decision, size_t index)
{
    const struct dns_survey *survey = decision->survey;
    const struct dns_address *address = &survey->addresses[index];
    struct evidence *evidence = &decision->evidence[index];
    evidence->key = dns_probe_key(&address->addr);
    for (size_t i = 0; i < survey->node_count; i++) {
        const struct dns_node *witness = &survey->nodes[i];
        if (can_testify(decision, witness, address) &&
            has_key(witness->fact->reached, witness->fact->n_reached, evidence->key)) {
            evidence->is_reached = decision->has_egress[i] = true;
            decision->is_reached[address->node - survey->nodes] = true;
        }
    }
}

static enum dns_reach weigh_failures(const struct decision *decision, size_t index)
{
    const struct dns_survey *survey = decision->survey;
    const struct evidence *evidence = &decision->evidence[index];
    enum dns_reach reach = DNS_REACH_PRESUMED;
    for (size_t i = 0; !evidence->is_reached && i < survey->node_count; i++) {
        const struct dns_node *witness = &survey->nodes[i];
        if (!can_testify(decision, witness, &survey->addresses[index])) {
            continue;
        }
        const Skein__Facts__DnsFact *fact = witness->fact;
        bool was_reached = has_key(fact->lost, fact->n_lost, evidence->key);
        if (!was_reached && !has_key(fact->unreached, fact->n_unreached, evidence->key)) {
            continue;
        }
        survey->addresses[index].was_reached |= was_reached;
        /* If this node's own link is down, its answers reach no resolver anyway. That does not hold
         * if it has lost only one address family. */
        bool trusts_itself = witness->is_self && !decision->is_self_reached;
        if (decision->has_egress[i] ||
            (was_reached && (trusts_itself || decision->is_reached[i]))) {
            return DNS_REACH_LOST;
        }
        reach = DNS_REACH_UNVERIFIED;
    }
    return reach;
}

/* Probes may remove half of the addresses, or any number within one other site. */
static void apply_bound(const struct decision *decision)
{
    struct dns_survey *survey = decision->survey;
    const struct dns_node *first = NULL;
    size_t probed = 0, lost = 0;
    bool is_one_other_site = true;
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        if (!is_probed(decision, address)) {
            continue;
        }
        probed++;
        if (address->reach == DNS_REACH_LOST) {
            lost++;
            first = first != NULL ? first : address->node;
            is_one_other_site = is_one_other_site && share_site(decision, first, address->node) &&
                                !share_site(decision, survey->self, address->node);
        }
    }
    for (size_t i = 0; 2 * lost > probed && !is_one_other_site && i < survey->address_count; i++) {
        struct dns_address *address = &survey->addresses[i];
        if (is_probed(decision, address) && address->reach == DNS_REACH_LOST) {
            address->reach = DNS_REACH_OVERRULED;
        }
    }
}

static void decide_family(struct dns_survey *survey, sa_family_t family)
{
    struct decision decision = {
        .survey = survey,
        .family = family,
        .evidence = mem_array(survey->address_count + 1, sizeof(struct evidence)),
        .has_egress = mem_array(survey->node_count, sizeof(bool)),
        .is_reached = mem_array(survey->node_count, sizeof(bool)),
    };
    for (size_t i = 0; i < survey->node_count; i++) {
        const struct dns_node *node = &survey->nodes[i];
        decision.has_sites |= node->is_witness && !have_same_label(node, survey->self);
    }
    decision.is_self_reached = is_self_reached(&decision);
    for (size_t i = 0; i < survey->address_count; i++) {
        if (is_probed(&decision, &survey->addresses[i])) {
            note_successes(&decision, i);
        }
    }
    for (size_t i = 0; i < survey->address_count; i++) {
        if (is_probed(&decision, &survey->addresses[i])) {
            survey->addresses[i].reach = weigh_failures(&decision, i);
        }
    }
    apply_bound(&decision);
    mem_free(decision.evidence);
    mem_free(decision.has_egress);
    mem_free(decision.is_reached);
}

/* Whether this node has lost the address, and with it every address of that family outside its
 * site, while it still reaches the address's node in the other family. */
static bool is_cut_in_one_family(const struct dns_survey *survey, const struct dns_address *lost)
{
    const Skein__Facts__DnsFact *fact = survey->self->fact;
    if (fact == NULL || !has_key(fact->lost, fact->n_lost, dns_probe_key(&lost->addr))) {
        return false;
    }
    const struct decision sites = {.has_sites = !have_same_label(survey->self, lost->node)};
    bool is_running = false, has_egress = false;
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        if (address->node == NULL ||
            !has_key(fact->reached, fact->n_reached, dns_probe_key(&address->addr))) {
            continue;
        }
        is_running |= address->node == lost->node;
        has_egress |= address->addr.sa.sa_family == lost->addr.sa.sa_family &&
                      !share_site(&sites, survey->self, address->node);
    }
    return is_running && !has_egress;
}

void dns_reach_decide(struct dns_survey *survey)
{
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        if (address->node != NULL && address->node->state == DNS_NODE_DOWN &&
            is_cut_in_one_family(survey, address)) {
            survey->doubted_family = address->addr.sa.sa_family;
        }
    }
    decide_family(survey, AF_INET);
    decide_family(survey, AF_INET6);
}
