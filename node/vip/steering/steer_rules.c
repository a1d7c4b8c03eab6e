/*
 * Translates a plan into rules. `nft list ruleset` shows the result. Operators save their firewall
 * that way, so nft(8) must also be able to parse what it prints.
 *
 * During a commit, a packet in the old rules already sees the new contents of maps. Consecutive
 * commits therefore use different maps. A packet without a verdict is dropped: the client sends it
 * again, whereas a delivery to the wrong node would reset the connection.
 *
 * The kernel validates every path through the chains at each commit, so no map leads to another.
 */
#include "node/vip/steering/steer_int.h"

#include <netinet/icmp6.h>
#include <netinet/ip_icmp.h>
#include <netinet/tcp.h>
#include <stdio.h>

enum {
    HANDSHAKE_MS = 5000,
    FLOWS_MAX = 1 << 18,
    GROUP_FLOWS_MAX = 1 << 16,
    ICMP_HEADER_LEN = 8,
    SAME_STAGE = 0,
    MAP_NAME_MAX = 16,
    OFFER_CHAINS_MAX = 48,
};

enum step { STEP_OWNER, STEP_FIRST, STEP_NEXT, STEP_RETURN, STEP_OFFER, STEP_NONE };

static const char *const step_names[] = {"owner", "first", "next", "return", "offer"};

static const struct nft_verdict local_verdicts[] = {
    [STEP_OWNER] = {NFT_CONTINUE, ""},
    [STEP_FIRST] = {NFT_GOTO, "deliver"},
    [STEP_RETURN] = {NFT_GOTO, "last"},
};

struct hop {
    enum step step;
    unsigned node;
    struct nft_verdict verdict;
};

struct builder {
    struct nft *nft;
    const struct steer_plan *plan;
    const struct addr *marker;
    unsigned commits;
    uint32_t roles[STEER_ABSENT + 1]; /* the other nodes that have each role */
};

/* Which packets a chain handles. */
struct traffic {
    const char *chain;
    bool is_spread; /* otherwise its bucket is STEER_REST */
    bool is_error;  /* ICMP that quotes a packet to the client */
};

/* Where this node sends a bucket's packets in a step. The last STEP_NEXT becomes STEP_RETURN. */
static struct hop find_hop(const struct builder *builder, size_t index, enum step step)
{
    const struct steer_plan *plan = builder->plan;
    const struct steer_bucket *bucket = &plan->buckets[index];
    uint32_t others = ~(1U << plan->self | builder->roles[STEER_ABSENT]);
    uint32_t owner = 1U << bucket->owner;
    uint32_t candidates = (step == STEP_OWNER ? owner : owner | bucket->keepers) & others;
    if (step == STEP_NEXT) {
        candidates &= UINT32_MAX << plan->self;
        if (candidates == 0) {
            step = STEP_RETURN;
            candidates = owner & others;
        }
    }
    if (candidates == 0) {
        return (struct hop){.step = STEP_NONE, .verdict = local_verdicts[step]};
    }
    /* What does not go to the owner continues with STEP_FIRST. */
    struct hop hop = {step,
                      (unsigned)__builtin_ctz(candidates),
                      {.code = step == STEP_OWNER ? NFT_JUMP : NFT_GOTO}};
    (void)snprintf(hop.verdict.chain, sizeof(hop.verdict.chain), "%s_%u", step_names[step],
                   hop.node);
    return hop;
}

static void load_flow(struct nft *nft)
{
    nft_load_source(nft);
    nft_load_transport(nft, 0, 2);
    nft_load_transport(nft, 2, 2);
}

/* steer_bucket_of computes the same. */
static void load_bucket(const struct builder *builder, bool is_error, uint32_t offset)
{
    struct nft *nft = builder->nft;
    size_t len = nft->ip->address_len;
    if (builder->plan->spread.is_by_client) {
        len = MIN(len, (size_t)STEER_CLIENT_BYTES_MAX);
    }
    if (is_error) {
        nft_load_transport(nft, ICMP_HEADER_LEN + nft->ip->destination, len);
    } else {
        nft_load_network(nft, nft->ip->source, len);
    }
    if (!builder->plan->spread.is_by_client) {
        nft_load_transport(nft, is_error ? ICMP_HEADER_LEN + nft->ip->len + 2 : 0, 2);
    }
    nft_hash(nft, builder->plan->spread.seed, STEER_BUCKETS, offset);
}

static void match_port(struct nft *nft, struct steer_port port)
{
    nft_compare(nft, port.more != 0 ? NFT_CMP_GTE : NFT_CMP_EQ, port.number, 2);
    if (port.more != 0) {
        nft_compare(nft, NFT_CMP_LTE, (uint32_t)port.number + port.more, 2);
    }
}

static void protocol_rule(struct nft *nft, const char *chain, uint8_t protocol)
{
    nft_rule(nft, chain);
    nft_match_protocol(nft, protocol);
}

static void stage_rule(struct nft *nft, const char *chain, uint8_t min, uint8_t max)
{
    nft_rule(nft, chain);
    nft_match_hop_limit(nft, NFT_RANGE_EQ, min, max);
}

static void client_rule(struct nft *nft, const char *chain)
{
    nft_rule(nft, chain);
    nft_match_hop_limit(nft, NFT_RANGE_NEQ, STAGE_MIN, STAGE_OWNER);
}

/*
 * Nodes never copy UDP, so such a datagram comes from a client, or its search has run out of hops.
 * It returns to the owner, because a keeper must not start a flow.
 */
static void stray_datagram_rule(struct nft *nft, const char *chain)
{
    protocol_rule(nft, chain, IPPROTO_UDP);
    nft_match_hop_limit(nft, NFT_RANGE_EQ, STAGE_RETURNED + 1, STAGE_COPY_MAX);
}

static void verdict_rule(struct nft *nft, const char *chain, int verdict, const char *target)
{
    nft_rule(nft, chain);
    nft_verdict(nft, verdict, target);
}

void steer_add_link_chain(struct nft *nft, const char *chain)
{
    nft_chain(nft, chain);
    nft_rule(nft, chain);
    nft_match_other_interface(nft);
    nft_verdict(nft, NFT_RETURN, NULL);
}

/*
 * Matches TCP without a connection here. tproxy looks for the connection and then for the marker,
 * and matches only a transparent socket. The rule must drop the packet, which now has the marker.
 */
static void unknown_rule(const struct builder *builder, const char *chain)
{
    protocol_rule(builder->nft, chain, IPPROTO_TCP);
    nft_tproxy(builder->nft, builder->marker);
}

/* ---- packets that stay ---- */

static bool keeps_flows(const struct steer_plan *plan)
{
    bool found = false;
    for (size_t i = 0; i <= STEER_REST; i++) {
        const struct steer_bucket *bucket = &plan->buckets[i];
        found |= bucket->owner == plan->self || (bucket->keepers >> plan->self & 1) != 0;
    }
    return found && plan->nodes[plan->self].role != STEER_ABSENT;
}

static void add_flow_set(struct nft *nft, const char *name, uint32_t size_max)
{
    uint32_t type =
        (nft->address_key << NFT_KEY_BITS | NFT_KEY_PORT) << NFT_KEY_BITS | NFT_KEY_PORT;
    nft_dynamic_set(nft, name, type, nft->ip->address_len + 8, size_max);
}

/* Creates a set of UDP flows, whose datagrams the chain `own_flow` delivers. */
static void add_udp_set(const struct builder *builder, const char *name, uint32_t size_max)
{
    struct nft *nft = builder->nft;
    add_flow_set(nft, name, size_max);
    if (!keeps_flows(builder->plan)) { /* other nodes have taken its flows, and keep them */
        nft_flush_set(nft, name);
    }
    protocol_rule(nft, "own_flow", IPPROTO_UDP);
    load_flow(nft);
    nft_match_set(nft, name);
    nft_verdict(nft, NFT_GOTO, "deliver");
}

static void remember_flow(const struct builder *builder, const char *set, uint32_t idle_ms)
{
    uint32_t seconds = (MAX(idle_ms, (uint32_t)STEER_FLOW_IDLE_MS) + 999) / 1000;
    load_flow(builder->nft);
    nft_update_set(builder->nft, set, seconds * UINT64_C(1000));
    /* An update also shortens a timeout, so each timeout has its own keys. */
    load_bucket(builder, false, seconds * STEER_BUCKETS);
    nft_update_set(builder->nft, STEER_UDP_BUCKETS, seconds * UINT64_C(1000));
}

static void udp_port_rule(struct nft *nft, const char *chain, struct steer_port port)
{
    protocol_rule(nft, chain, IPPROTO_UDP);
    nft_load_transport(nft, 2, 2);
    match_port(nft, port);
}

/*
 * A flow is in the common set for a short time, and in the set of its group for its route's time.
 * Either is enough. Group 0 has the ports without a route.
 */
static void add_udp_rules(const struct builder *builder)
{
    struct nft *nft = builder->nft;
    const struct steer_udp_routes *routes = &builder->plan->udp_routes;
    bool has_set[UINT8_MAX + 1] = {0};
    nft_dynamic_set(nft, STEER_UDP_BUCKETS, NFT_KEY_NUMBER, 4, 2 * STEER_PORTS_MAX * STEER_BUCKETS);
    nft_chain(nft, "own_flow");
    add_udp_set(builder, "flows", FLOWS_MAX);
    add_udp_set(builder, "flows_0", GROUP_FLOWS_MAX);
    protocol_rule(nft, "deliver", IPPROTO_TCP);
    nft_verdict(nft, NF_ACCEPT, NULL);
    protocol_rule(nft, "deliver", IPPROTO_UDP);
    remember_flow(builder, "flows", STEER_FLOW_IDLE_MS);
    for (size_t i = 0; i < routes->count; i++) {
        const struct steer_udp_route *route = &routes->list[i];
        char set[MAP_NAME_MAX];
        (void)snprintf(set, sizeof(set), "flows_%u", route->group);
        if (!has_set[route->group]) {
            has_set[route->group] = true;
            add_udp_set(builder, set, GROUP_FLOWS_MAX);
        }
        udp_port_rule(nft, "deliver", route->port);
        remember_flow(builder, set, route->idle_ms);
        udp_port_rule(nft, "deliver", route->port); /* also if the set is full */
        nft_verdict(nft, NF_ACCEPT, NULL);
    }
    protocol_rule(nft, "deliver", IPPROTO_UDP);
    remember_flow(builder, "flows_0", STEER_FLOW_IDLE_MS);
}

/* A handshake is complete when the client's ACK has passed the firewall. */
static void add_sample_rules(const struct builder *builder)
{
    static const char *const accepting_chains[] = {"deliver", "handshake"};
    struct nft *nft = builder->nft;
    add_flow_set(nft, STEER_STARTED, STEER_SAMPLES_MAX);
    add_flow_set(nft, STEER_COMPLETED, 2 * STEER_SAMPLES_MAX);
    steer_add_link_chain(nft, "sample");
    protocol_rule(nft, "sample", IPPROTO_TCP);
    nft_limit_rate(nft, STEER_SAMPLE_RATE);
    load_flow(nft);
    nft_add_to_set(nft, STEER_STARTED, STEER_SAMPLE_MS);
    for (size_t i = 0; i < ARRAY_LEN(accepting_chains); i++) {
        nft_rule(nft, accepting_chains[i]);
        nft_match_syn(nft);
        nft_verdict(nft, NFT_JUMP, "sample");
    }
    nft_base_chain(nft, "after_firewall", NF_INET_LOCAL_IN, INT32_MAX - 1);
    nft_rule(nft, "after_firewall");
    nft_load_destination(nft);
    nft_match_ip(nft, &builder->plan->address);
    nft_match_tcp_flags(nft, NFT_CMP_EQ, TH_SYN | TH_RST);
    load_flow(nft);
    nft_match_set(nft, STEER_STARTED);
    load_flow(nft);
    nft_add_to_set(nft, STEER_COMPLETED, STEER_SAMPLE_MS);
}

static void add_local_chains(const struct builder *builder)
{
    struct nft *nft = builder->nft;
    nft_chain(nft, "deliver");
    nft_chain(nft, "handshake");
    if (builder->plan->spread.port_count > 0) {
        add_sample_rules(builder);
        add_udp_rules(builder);
    }
    verdict_rule(nft, "deliver", NF_ACCEPT, NULL);

    /* A handshake with a SYN cookie has no socket, and should not depend on the keepers. */
    add_flow_set(nft, "handshakes", FLOWS_MAX);
    nft_rule(nft, "handshake");
    nft_match_syn(nft);
    load_flow(nft);
    nft_update_set(nft, "handshakes", HANDSHAKE_MS);
    nft_rule(nft, "handshake"); /* also if the set is full */
    nft_match_syn(nft);
    nft_verdict(nft, NF_ACCEPT, NULL);
    protocol_rule(nft, "handshake", IPPROTO_TCP);
    load_flow(nft);
    nft_match_set(nft, "handshakes");
    nft_verdict(nft, NF_ACCEPT, NULL);

    /* Only a complete search may end in a reset. */
    nft_chain(nft, "last");
    stage_rule(nft, "last", STAGE_SEARCH_MIN, STAGE_SEARCH_MAX);
    nft_verdict(nft, NFT_GOTO, "deliver");
    stage_rule(nft, "last", STAGE_RETURNED, STAGE_RETURNED);
    nft_verdict(nft, NFT_GOTO, "deliver");
    verdict_rule(nft, "last", NFT_JUMP, "handshake");
    unknown_rule(builder, "last");
    nft_verdict(nft, NF_DROP, NULL);
    verdict_rule(nft, "last", NF_ACCEPT, NULL);
}

/* ---- packets for another node ---- */

static void send_to(struct nft *nft, const struct steer_node *node, uint8_t stage, int verdict)
{
    if (stage != SAME_STAGE) {
        nft_set_hop_limit(nft, (uint8_t)(stage + 1));
    }
    nft_count(nft, "passed");
    nft_load_ip(nft, &node->addr);
    nft_dup(nft, node->ifindex);
    nft_verdict(nft, verdict, NULL);
}

/*
 * Other keepers get a copy of an ICMP error, and of a packet for a socket in TIME_WAIT, since the
 * client may have reused its port with one of them. Only a full socket has the key `wildcard`.
 */
static void accept_without_copy(struct nft *nft, const char *chain)
{
    protocol_rule(nft, chain, IPPROTO_TCP);
    nft_load_socket(nft, NFT_SOCKET_WILDCARD);
    nft_compare(nft, NFT_CMP_LTE, 1, 1);
    nft_verdict(nft, NF_ACCEPT, NULL);
}

static void add_copy_rules(struct nft *nft, const char *chain, const struct steer_node *node)
{
    accept_without_copy(nft, chain);
    stage_rule(nft, chain, STAGE_COPY_MIN, STAGE_COPY_MAX);
    send_to(nft, node, SAME_STAGE, NF_ACCEPT);
    nft_rule(nft, chain);
    send_to(nft, node, STAGE_COPY_MAX, NF_ACCEPT);
}

static void add_hop_chain(const struct builder *builder, const struct hop *hop)
{
    static const uint8_t stages[] = {STAGE_OWNER, STAGE_SEARCH_MAX, SAME_STAGE, STAGE_RETURNED};
    struct nft *nft = builder->nft;
    const char *chain = hop->verdict.chain;
    const struct steer_node *node = &builder->plan->nodes[hop->node];
    uint8_t stage = stages[hop->step];
    bool is_dead_end = node->role == STEER_DEAD_END || node->role == STEER_OLD_RELEASE;
    if (is_dead_end) {
        stage = node->role == STEER_OLD_RELEASE ? STAGE_OLD_RELEASE : STAGE_RETURNED;
    }
    bool is_final = is_dead_end || hop->step == STEP_RETURN;
    nft_chain(nft, chain);
    if (stage == STAGE_OWNER) {
        stray_datagram_rule(nft, chain);
        send_to(nft, node, STAGE_RETURNED, NF_DROP);
    }
    protocol_rule(nft, chain, IPPROTO_UDP);
    send_to(nft, node, stage, NF_DROP);
    if (is_final) {
        stage_rule(nft, chain, STAGE_COPY_MIN, STAGE_COPY_MAX);
        nft_verdict(nft, NFT_GOTO, "last");
    }
    if (hop->step != STEP_OWNER) {
        verdict_rule(nft, chain, NFT_JUMP, "handshake");
    }
    unknown_rule(builder, chain);
    send_to(nft, node, stage, NF_DROP);
    if (is_final) {
        verdict_rule(nft, chain, NF_ACCEPT, NULL);
    } else if (hop->step != STEP_OWNER) {
        add_copy_rules(nft, chain, node);
    }
}

static const char *map_name(const struct builder *builder, enum step step, char name[MAP_NAME_MAX])
{
    (void)snprintf(name, MAP_NAME_MAX, "%s_map%u", step_names[step], builder->commits % 2);
    return name;
}

static void add_hop_chains(const struct builder *builder, enum step step)
{
    const struct steer_plan *plan = builder->plan;
    bool has_chain[STEP_NONE][STEER_NODES_MAX] = {0};
    struct nft_verdict verdicts[STEER_BUCKETS + 1];
    bool spreads = plan->spread.port_count > 0;
    for (size_t i = spreads ? 0 : STEER_REST; i <= STEER_REST; i++) {
        const struct hop hop = find_hop(builder, i, step);
        if (hop.step != STEP_NONE && !has_chain[hop.step][hop.node]) {
            has_chain[hop.step][hop.node] = true;
            add_hop_chain(builder, &hop);
        }
        verdicts[i] = hop.verdict;
    }
    if (spreads) {
        char name[MAP_NAME_MAX];
        nft_fill_map(builder->nft, map_name(builder, step, name), verdicts, STEER_BUCKETS);
    }
}

/* ---- buckets with a silent keeper ---- */

static uint32_t silent_nodes(const struct builder *builder)
{
    return builder->roles[STEER_SILENT] | builder->roles[STEER_ABSENT];
}

/*
 * A search would get lost at a silent keeper, or end there in a reset. Returns the nodes that get
 * copies instead, or 0. A dead end would answer a copy with a reset.
 */
static uint32_t find_offers(const struct builder *builder, size_t index)
{
    const struct steer_bucket *bucket = &builder->plan->buckets[index];
    uint32_t nodes = (bucket->keepers | 1U << bucket->owner) & ~(1U << builder->plan->self);
    uint32_t dead_ends = builder->roles[STEER_DEAD_END] | builder->roles[STEER_OLD_RELEASE];
    return (nodes & silent_nodes(builder)) != 0 && (nodes & dead_ends) == 0 ? nodes : 0;
}

static struct nft_verdict offer_verdict(unsigned number)
{
    struct nft_verdict verdict = {.code = NFT_GOTO};
    (void)snprintf(verdict.chain, sizeof(verdict.chain), "offer_%u", number);
    return verdict;
}

static void add_offer_chain(const struct builder *builder, unsigned number, uint32_t nodes)
{
    struct nft *nft = builder->nft;
    const struct nft_verdict offer = offer_verdict(number);
    char copies[sizeof(offer.chain)];
    (void)snprintf(copies, sizeof(copies), "copies_%u", number);
    nft_chain(nft, copies);
    for (; nodes != 0; nodes &= nodes - 1) {
        nft_rule(nft, copies);
        send_to(nft, &builder->plan->nodes[__builtin_ctz(nodes)], STAGE_OFFERED, NFT_CONTINUE);
    }
    nft_chain(nft, offer.chain);
    verdict_rule(nft, offer.chain, NFT_JUMP, "handshake");
    unknown_rule(builder, offer.chain);
    nft_verdict(nft, NFT_JUMP, copies);
    unknown_rule(builder, offer.chain);
    nft_verdict(nft, NF_DROP, NULL);
    accept_without_copy(nft, offer.chain);
    verdict_rule(nft, offer.chain, NFT_JUMP, copies);
    verdict_rule(nft, offer.chain, NF_ACCEPT, NULL);
}

/* Buckets with the same keepers share a chain, and the last chain serves all that remain. */
static void add_offer_chains(const struct builder *builder)
{
    uint32_t chains[OFFER_CHAINS_MAX] = {0};
    struct nft_verdict verdicts[STEER_BUCKETS + 1];
    for (size_t i = STEER_REST + 1; i-- > 0;) { /* so STEER_REST has chain 0, if any */
        uint32_t nodes = find_offers(builder, i);
        unsigned at = 0;
        while (at < OFFER_CHAINS_MAX - 1 && chains[at] != 0 && chains[at] != nodes) {
            at++;
        }
        chains[at] |= nodes;
        verdicts[i] = nodes != 0 ? offer_verdict(at) : (struct nft_verdict){.code = NFT_CONTINUE};
    }
    for (unsigned at = 0; at < OFFER_CHAINS_MAX && chains[at] != 0; at++) {
        add_offer_chain(builder, at, chains[at]);
    }
    char name[MAP_NAME_MAX];
    nft_fill_map(builder->nft, map_name(builder, STEP_OFFER, name), verdicts, STEER_BUCKETS);
}

/* ---- choosing the step ---- */

static void take_step(const struct builder *builder, const struct traffic *traffic, enum step step)
{
    if (step == STEP_OFFER) {
        nft_load_protocol(builder->nft);
        nft_compare(builder->nft, NFT_CMP_NEQ, IPPROTO_UDP, 1);
    }
    if (traffic->is_spread) {
        char name[MAP_NAME_MAX];
        load_bucket(builder, traffic->is_error, 0);
        nft_verdict_map(builder->nft, map_name(builder, step, name));
    } else if (step == STEP_OFFER) {
        const struct nft_verdict offer = offer_verdict(0);
        nft_verdict(builder->nft, offer.code, offer.chain);
    } else {
        const struct hop hop = find_hop(builder, STEER_REST, step);
        nft_verdict(builder->nft, NFT_GOTO, hop.verdict.chain);
    }
}

static void add_search_rules(const struct builder *builder, const struct traffic *traffic,
                             enum step first, enum step next)
{
    struct nft *nft = builder->nft;
    nft_rule(nft, traffic->chain);
    nft_match_hop_limit(nft, NFT_RANGE_NEQ, STAGE_MIN, STAGE_SEARCH_MAX);
    if (!traffic->is_spread && !traffic->is_error) {
        /* A port without a listener may be translated, for example to a container. */
        nft_load_socket(nft, NFT_SOCKET_TRANSPARENT);
        nft_compare(nft, NFT_CMP_EQ, 0, 1);
    }
    take_step(builder, traffic, first);
    stage_rule(nft, traffic->chain, STAGE_COPY_MIN, STAGE_SEARCH_MAX);
    take_step(builder, traffic, next);
}

static void add_stage_rules(const struct builder *builder, const struct traffic *traffic)
{
    struct nft *nft = builder->nft;
    if ((traffic->is_spread ? silent_nodes(builder) : find_offers(builder, STEER_REST)) != 0) {
        add_search_rules(builder, traffic, STEP_OFFER, STEP_OFFER);
    }
    add_search_rules(builder, traffic, STEP_FIRST, STEP_NEXT);
    stage_rule(nft, traffic->chain, STAGE_MIN, STAGE_COPY_MIN - 1);
    nft_verdict(nft, NFT_GOTO, "last");
}

/* No search would find a connection that began at the node that the router happened to choose. */
static void pass_rest_to_holder(const struct builder *builder, const char *chain)
{
    const struct hop hop = find_hop(builder, STEER_REST, STEP_OWNER);
    if (builder->plan->is_multipath && hop.step != STEP_NONE) {
        steer_add_link_chain(builder->nft, "to_holder");
        verdict_rule(builder->nft, "to_holder", NFT_JUMP, hop.verdict.chain);
        client_rule(builder->nft, chain);
        nft_verdict(builder->nft, NFT_JUMP, "to_holder");
    }
}

/* The chain returns for a port that is spread, and decides on all other packets. */
static void add_rest_chain(const struct builder *builder, const struct traffic *traffic)
{
    struct nft *nft = builder->nft;
    const struct steer_spread *spread = &builder->plan->spread;
    nft_chain(nft, traffic->chain);
    for (size_t i = 0; i < spread->port_count; i++) {
        nft_rule(nft, traffic->chain);
        if (traffic->is_error) {
            nft_load_transport(nft, ICMP_HEADER_LEN + nft->ip->protocol, 1);
            nft_compare(nft, NFT_CMP_EQ, spread->ports[i].protocol, 1);
            nft_load_transport(nft, ICMP_HEADER_LEN + nft->ip->len, 2);
        } else {
            nft_match_protocol(nft, spread->ports[i].protocol);
            nft_load_transport(nft, 2, 2);
        }
        match_port(nft, spread->ports[i]);
        nft_verdict(nft, NFT_RETURN, NULL);
    }
    if (!traffic->is_error) {
        pass_rest_to_holder(builder, traffic->chain);
        nft_rule(nft, traffic->chain);
        nft_load_protocol(nft);
        nft_compare(nft, NFT_CMP_NEQ, IPPROTO_TCP, 1);
        nft_verdict(nft, NF_ACCEPT, NULL);
    }
    add_stage_rules(builder, traffic);
    verdict_rule(nft, traffic->chain, NF_ACCEPT, NULL);
}

static void add_error_chain(const struct builder *builder)
{
    struct nft *nft = builder->nft;
    add_rest_chain(builder, &(struct traffic){.chain = "rest_error", .is_error = true});
    nft_chain(nft, "error");
    verdict_rule(nft, "error", NFT_JUMP, "rest_error");
    if (builder->plan->spread.port_count > 0) {
        add_stage_rules(builder, &(struct traffic){"error", .is_spread = true, .is_error = true});
    }
}

static void add_classify_chain(const struct builder *builder)
{
    struct nft *nft = builder->nft;
    const struct traffic traffic = {.chain = "classify", .is_spread = true};
    bool v4 = nft->family == NFPROTO_IPV4;
    add_error_chain(builder);
    add_rest_chain(builder, &(struct traffic){.chain = "rest"});
    nft_chain(nft, traffic.chain);
    protocol_rule(nft, traffic.chain, v4 ? IPPROTO_ICMP : IPPROTO_ICMPV6);
    nft_load_transport(nft, 0, 1);
    if (v4) {
        nft_compare(nft, NFT_CMP_EQ, ICMP_DEST_UNREACH, 1);
    } else {
        nft_compare(nft, NFT_CMP_LTE, ICMP6_PACKET_TOO_BIG, 1);
    }
    nft_verdict(nft, NFT_GOTO, "error");
    verdict_rule(nft, traffic.chain, NFT_JUMP, "rest");
    if (builder->plan->spread.port_count == 0) {
        return;
    }
    protocol_rule(nft, traffic.chain, IPPROTO_UDP);
    nft_match_other_interface(nft);
    nft_verdict(nft, NF_ACCEPT, NULL);
    protocol_rule(nft, traffic.chain, IPPROTO_UDP);
    nft_verdict(nft, NFT_JUMP, "own_flow");
    steer_add_link_chain(nft, "to_owner");
    nft_rule(nft, "to_owner");
    take_step(builder, &traffic, STEP_OWNER);
    client_rule(nft, traffic.chain);
    nft_verdict(nft, NFT_JUMP, "to_owner");
    stray_datagram_rule(nft, traffic.chain);
    take_step(builder, &traffic, STEP_OWNER);
    stray_datagram_rule(nft, traffic.chain);
    nft_verdict(nft, NFT_GOTO, "deliver");
    add_stage_rules(builder, &traffic);
}

void steer_add_rules(struct nft *nft, const struct steer_plan *plan, const struct addr *marker,
                     uint16_t probe_secret, unsigned commits)
{
    struct builder builder = {nft, plan, marker, commits, {0}};
    for (unsigned i = 0; i < plan->node_count; i++) {
        builder.roles[plan->nodes[i].role] |= (uint32_t)(i != plan->self) << i;
    }
    nft_counter(nft, "passed");
    add_local_chains(&builder);
    if (silent_nodes(&builder) != 0) {
        add_offer_chains(&builder);
    }
    add_hop_chains(&builder, STEP_OWNER);
    add_hop_chains(&builder, STEP_FIRST);
    add_hop_chains(&builder, STEP_NEXT);
    add_classify_chain(&builder);

    nft_chain(nft, "address");
    nft_base_chain(nft, "in", NF_INET_PRE_ROUTING, STEER_PRIORITY);
    nft_rule(nft, "in");
    nft_load_destination(nft);
    nft_match_ip(nft, &plan->address);
    nft_verdict(nft, NFT_GOTO, "address");
    nft_rule(nft, "address"); /* a client on this machine */
    nft_load_source(nft);
    nft_match_ip(nft, &plan->address);
    nft_verdict(nft, NF_ACCEPT, NULL);
    if (plan->spread.port_count > 0) {
        steer_add_probe_rules(nft, plan, probe_secret);
    }
    if (plan->nodes[plan->self].role == STEER_OLD_RELEASE) { /* it has just been upgraded */
        stage_rule(nft, "address", STAGE_OLD_RELEASE, STAGE_OLD_RELEASE);
        nft_verdict(nft, NF_ACCEPT, NULL);
    }
    verdict_rule(nft, "address", NFT_JUMP, "classify");
    verdict_rule(nft, "address", NF_DROP, NULL);
}
