/*
 * What this node tells the others for the answers: its state, its port, and its probes of their
 * addresses.
 */
#include "node/control/dns/dns_zones_int.h"

#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/condition.h"
#include "node/control/cluster/data_probe.h"
#include "node/control/cluster/objects.h"
#include "node/control/status/status.h"
#include "node/health/fitness.h"
#include "node/proxy/api/proxy.h"

enum {
    PROBED_MAX = 96, /* their keys fit into one fact */
    /* A fault that all nodes share is then known of all, and changes no answer. */
    FAULT_DELAY_MS = 2 * FITNESS_CONFIRM_MS,
};

/* ---- probes ---- */

static void on_probe_change(void *arg)
{
    struct dns_zones *zones = arg;
    zones->is_outdated = true;
}

static bool is_needed(void *arg UNUSED, uint64_t key UNUSED)
{
    return true;
}

struct data_probes *dns_probes_new(struct dns_zones *zones)
{
    static const struct data_probe_ops ops = {.on_change = on_probe_change, .is_needed = is_needed};
    return data_probes_new(&zones->control->loop, &ops, zones);
}

static size_t list_targets(const struct dns_survey *survey, const struct addr *targets[PROBED_MAX])
{
    size_t count = 0, seen = 0;
    for (size_t i = 0; survey != NULL && i < survey->address_count && seen < PROBED_MAX; i++) {
        const struct dns_address *address = &survey->addresses[i];
        seen += addr_port(&address->addr) != 0;
        if (addr_port(&address->addr) != 0 && address->node != survey->self) {
            targets[count++] = &address->addr;
        }
    }
    return count;
}

void dns_probes_update(struct dns_zones *zones, const struct dns_survey *survey)
{
    const struct addr *targets[PROBED_MAX];
    size_t count = list_targets(survey, targets);
    struct owner_candidate *candidates = mem_array(count + 1, sizeof(*candidates));
    struct node_fact *facts = mem_array(count + 1, sizeof(*facts));
    for (size_t i = 0; i < count; i++) {
        facts[i].data_addr = *targets[i];
        candidates[i] = (struct owner_candidate){
            .id = dns_probe_key(targets[i]), .state = MEMBER_ALIVE, .fact = &facts[i]};
    }
    data_probes_update(zones->probes, candidates, count);
    mem_free(candidates);
    mem_free(facts);
}

/* ---- the fact ---- */

static bool is_drained_by_object(const struct control *control)
{
    const struct object *object =
        objects_find(control->objects, kind_by_name("Node"), control->settings->node_name);
    const Skein__NodeSpec *spec = object != NULL ? (const void *)object->message->spec : NULL;
    return spec != NULL && spec->drain;
}

enum dns_node_state dns_own_state(const struct dns_zones *zones)
{
    const struct control *control = zones->control;
    if (control->is_successor) { /* the previous process serves meanwhile */
        return is_drained_by_object(control) ? DNS_NODE_DRAINED : DNS_NODE_SERVING;
    }
    if (control->phase != NODE_SERVING) {
        return control->phase == NODE_JOINING ? DNS_NODE_JOINING : DNS_NODE_STOPPING;
    }
    if (!gossip_member_at(control->core, 0)->ready) {
        return DNS_NODE_DRAINED;
    }
    bool is_faulty =
        zones->faulty_since_ms != 0 && time_mono_ms() >= zones->faulty_since_ms + FAULT_DELAY_MS;
    return is_faulty ? DNS_NODE_FAULTY : DNS_NODE_SERVING;
}

static void follow_faults(struct dns_zones *zones)
{
    const struct gossip *core = zones->control->core;
    struct condition condition = {0};
    (void)condition_of(core, gossip_member_at(core, 0)->id, &condition);
    if (condition.fitness.faults == 0) {
        zones->faulty_since_ms = 0;
    } else if (zones->faulty_since_ms == 0) {
        zones->faulty_since_ms = time_mono_ms();
    }
}

/* The port is that of HTTPS, or else of HTTP, as clients see it. */
static void describe_listeners(const struct dns_survey *survey, Skein__Facts__DnsFact *fact)
{
    const struct control *control = survey->control;
    const struct settings *settings = control->settings;
    size_t plain = settings->listen_http.count, total = plain + settings->listen_https.count;
    size_t first = total > plain ? plain : 0;
    for (size_t i = total; control->proxy != NULL && i-- > first;) {
        struct addr address;
        proxy_listen_addr(control->proxy, i, &address);
        fact->port = addr_port(&address);
        fact->families |= dns_family_of(&address);
    }
    for (size_t i = 0; fact->port != 0 && i < survey->address_count; i++) {
        struct addr address = survey->addresses[i].addr;
        addr_set_port(&address, (uint16_t)fact->port);
        if (survey->addresses[i].node == survey->self &&
            listener_of_address(control->routing, &address, NULL).name != NULL) {
            fact->families |= dns_family_of(&address);
        }
    }
    for (size_t i = 0; i < settings->public_ports.count; i++) {
        if (control->resolved->public_ports[i][0] == fact->port) {
            fact->port = control->resolved->public_ports[i][1];
            break;
        }
    }
    fact->has_port = fact->has_families = fact->port != 0;
}

void dns_fact_publish(struct dns_zones *zones, const struct dns_survey *survey)
{
    const struct addr *targets[PROBED_MAX];
    uint32_t reached[PROBED_MAX], lost[PROBED_MAX], unreached[PROBED_MAX];
    Skein__Facts__DnsFact fact = SKEIN__FACTS__DNS_FACT__INIT;
    follow_faults(zones);
    fact.has_state = true;
    fact.state = zones->state = dns_own_state(zones);
    fact.has_is_dns_off = fact.is_dns_off = zones->control->settings->listen_dns.count == 0;
    describe_listeners(survey, &fact);
    fact.has_delegations = true;
    fact.delegations = dns_delegations_digest(zones->delegations, survey);
    fact.reached = reached;
    fact.lost = lost;
    fact.unreached = unreached;
    for (size_t i = list_targets(survey, targets); i-- > 0;) {
        uint32_t key = dns_probe_key(targets[i]);
        bool has_responded = data_probes_has_responded(zones->probes, key);
        if (!data_probes_is_unreachable(zones->probes, key)) {
            reached[fact.n_reached] = key;
            fact.n_reached += has_responded;
        } else if (has_responded) {
            lost[fact.n_lost++] = key;
        } else {
            unreached[fact.n_unreached++] = key;
        }
    }
    uint8_t value[FACT_VALUE_MAX];
    _Static_assert(sizeof(reached) + 64 <= sizeof(value), "the fact has room for the keys");
    size_t len = skein__facts__dns_fact__pack(&fact, value);
    int rc UNUSED = /* the next tick tries again */
        gossip_fact_set(zones->control->core, FACT_DNS, "", 0, value, len, gossip_net_now());
}
