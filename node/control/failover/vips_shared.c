/*
 * Shared addresses: what this node offers to serve, and each node's share for status and metrics.
 */
#include "node/base/cidr.h"
#include "node/base/hash.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/control/cluster/shards.h"
#include "node/control/failover/rule_support.h"
#include "node/control/failover/vips_int.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/status/status.h"
#include "node/keeper/link/keeper_link.h"
#include "node/proxy/api/proxy.h"
#include "node/vip/steering/steer_probe.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LINK_ADDRESS_MS = 1000 };

/* ---- this node's offer ---- */

static bool accepts_at(const struct open_socket *socket, const struct addr *address)
{
    struct addr bound = socket->addr;
    addr_set_port(&bound, 0);
    if (!addr_is_any(&bound)) {
        return addr_compare(&bound, address) == 0;
    }
    if (bound.sa.sa_family != AF_INET6 || address->sa.sa_family == AF_INET6 ||
        socket->is_of_range) {
        return bound.sa.sa_family == address->sa.sa_family;
    }
    int only = 1; /* a socket of the service manager may accept both families */
    socklen_t len = sizeof(only);
    return getsockopt(socket->fd, IPPROTO_IPV6, IPV6_V6ONLY, &only, &len) == 0 && only == 0;
}

static int compare_ports(const void *left, const void *right)
{
    const struct steer_port *a = left;
    const struct steer_port *b = right;
    return a->number != b->number ? a->number - b->number : a->protocol - b->protocol;
}

static bool is_built_in(const struct control *control, struct steer_port port)
{
    size_t count = control->settings->listen_http.count + control->settings->listen_https.count;
    bool found = false;
    for (size_t i = 0; port.protocol == IPPROTO_TCP && i < count; i++) {
        struct addr addr;
        proxy_listen_addr(control->proxy, i, &addr);
        found |= addr_port(&addr) == port.number;
    }
    return found;
}

/* Appends an entry for each run of consecutive ports, and returns the new count. */
static size_t add_runs(const struct port_set *set, uint8_t protocol, struct steer_port *ports,
                       size_t count)
{
    for (uint32_t port = 0; (port = port_set_next(set, port)) <= UINT16_MAX; count++) {
        ports[count] = (struct steer_port){(uint16_t)port, protocol, 0};
        while (++port <= UINT16_MAX && port_set_has(set, (uint16_t)port)) {
            ports[count].more++;
        }
    }
    return count;
}

/* Lists the built-in listeners, and then the lowest other ports and ranges. Returns their number.
 */
static size_t list_ports(const struct vips *vips, const struct addr *address,
                         struct share_offer *offer)
{
    const struct settings_resolved *resolved = vips->control->resolved;
    struct addr hop = resolved->hop;
    if (addr_port(&hop) == 0) {
        proxy_hop_addr(vips->control->proxy, &hop);
    }
    uint16_t hop_udp = resolved->hop_udp_port != 0 ? resolved->hop_udp_port : addr_port(&hop);
    struct steer_port *ports = mem_array(vips->sockets->count + 1, sizeof(*ports));
    size_t count = 0;
    struct port_set in_ranges[2] = {0}; /* by is_udp */
    struct port_set open[2] = {0};
    routing_range_ports(vips->control->routing, in_ranges);
    for (size_t i = 0; i < vips->sockets->count; i++) {
        const struct open_socket *socket = &vips->sockets->items[i];
        bool is_udp = socket->type == SOCK_DGRAM;
        uint16_t number = addr_port(&socket->addr);
        if (number == (is_udp ? hop_udp : addr_port(&hop)) || !accepts_at(socket, address)) {
            continue;
        }
        if (port_set_has(&in_ranges[is_udp], number)) {
            port_set_add(&open[is_udp], number);
        } else {
            ports[count++] = (struct steer_port){number, is_udp ? IPPROTO_UDP : IPPROTO_TCP, 0};
        }
    }
    count = add_runs(&open[false], IPPROTO_TCP, ports, count);
    count = add_runs(&open[true], IPPROTO_UDP, ports, count);
    qsort(ports, count, sizeof(*ports), compare_ports);
    size_t distinct = 0;
    for (int pass = 0; pass < 2; pass++) {
        offer->required_ports = offer->spread.port_count;
        for (size_t i = 0; i < count; i++) {
            if ((i == 0 || compare_ports(&ports[i - 1], &ports[i]) != 0) &&
                is_built_in(vips->control, ports[i]) == (pass == 0) &&
                distinct++ < STEER_PORTS_MAX) {
                offer->spread.ports[offer->spread.port_count++] = ports[i];
            }
        }
    }
    mem_free(ports);
    return distinct;
}

/* Nodes with the same result refuse the same routes. */
static uint64_t digest_shards(const struct vips *vips)
{
    const struct shards *shards = routing_shards(vips->control->routing);
    uint64_t digest = 0;
    for (size_t i = 0; i < shards->count; i++) {
        digest += (shards->exposing_here >> i & 1) == 0 ? shards->list[i]->order : 0;
    }
    return digest;
}

static bool names_address(const Skein__UdpRouteSpec *spec, const struct addr *address)
{
    for (size_t i = 0; i < spec->n_addresses; i++) {
        struct addr named;
        if (addr_parse_ip(spec->addresses[i], strlen(spec->addresses[i]), &named) == RC_OK &&
            named.sa.sa_family == address->sa.sa_family &&
            (addr_is_any(&named) || addr_compare(&named, address) == 0)) {
            return true;
        }
    }
    return false;
}

static bool has_any_port(const struct steer_spread *spread, struct steer_port range)
{
    for (size_t i = 0; i < spread->port_count; i++) {
        const struct steer_port *port = &spread->ports[i];
        if (port->protocol == range.protocol && port->number <= range.number + range.more &&
            range.number <= port->number + port->more) {
            return true;
        }
    }
    return false;
}

struct route_listing {
    const struct routing *routing;
    const struct addr *address;
    struct share_offer *offer;
};

static bool list_udp_route(void *arg, const struct object *route)
{
    const struct route_listing *listing = arg;
    struct steer_udp_routes *routes = &listing->offer->udp_routes;
    const Skein__UdpRouteSpec *spec = (const void *)route->message->spec;
    struct routing_tcp_view view;
    if (spec == NULL) {
        return true;
    }
    const struct steer_port port = {(uint16_t)spec->port, IPPROTO_UDP,
                                    (uint16_t)(MAX(spec->end_port, spec->port) - spec->port)};
    if (!has_any_port(&listing->offer->spread, port) ||
        (spec->n_addresses > 0 && !names_address(spec, listing->address)) ||
        !routing_tcp_view(listing->routing, route, &view) || !view.admitted) {
        return true;
    }
    /* A route that names the address precedes one that has the same port on listen.tcp. */
    size_t at = spec->n_addresses > 0 ? 0 : routes->count;
    memmove(&routes->list[at + 1], &routes->list[at], (routes->count - at) * sizeof(*routes->list));
    uint64_t namespace_hash = hash_sip64(0, 0, route->id, strcspn(route->id, "/"));
    routes->list[at] = (struct steer_udp_route){
        .port = port,
        .group = (uint8_t)(1 + namespace_hash % STEER_FLOW_GROUPS),
        .idle_ms = (uint32_t)duration_ms(spec->idle_timeout, 0),
    };
    return ++routes->count < ARRAY_LEN(routes->list);
}

static bool is_within_limit(const struct vips *vips, const struct vip_entry *entry)
{
    size_t older = 0;
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *other = &vips->set.entries[i];
        older += other->is_shared && (other->created_hlc < entry->created_hlc ||
                                      (other->created_hlc == entry->created_hlc && other < entry));
    }
    return older < BEAT_SHARED_MAX;
}

const struct beat_share_view *vips_share_view(const struct vips *vips, uint64_t key)
{
    for (size_t i = 0; vips->report != NULL && i < vips->report->share_count; i++) {
        if (vips->report->shares[i].key == key) {
            return &vips->report->shares[i];
        }
    }
    return NULL;
}

static void make_offer(struct vips *vips, struct vip_entry *entry, bool is_ready,
                       struct share_offer *offer, uint64_t now_ms)
{
    struct vip_entry_state *state = &entry->state;
    offer->is_shared = entry->is_shared && !entry->is_duplicate && is_within_limit(vips, entry);
    offer->is_multipath = entry->is_multipath && !entry->is_duplicate;
    offer->is_able = entry->able && offer->is_shared && !rule_support_is_pending(vips, entry);
    offer->spread.is_by_client = entry->is_by_client;
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    if (!offer->is_shared && (view == NULL || view->table.spread.port_count == 0)) {
        return;
    }
    if (entry->ifindex != 0 && now_ms >= state->link_addr_due_ms) { /* 0 would include `lo` */
        struct addr found = {0};
        state->link_addr_due_ms = now_ms + LINK_ADDRESS_MS;
        if (steer_link_address(&entry->addr, entry->ifindex,
                               &vips->control->resolved->cluster_advertise, &found,
                               NULL) != RC_IO) {
            state->link_addr = found;
        }
    }
    offer->addr = state->link_addr;
    offer->shards = digest_shards(vips);
    state->port_count = list_ports(vips, &entry->addr, offer);
    objects_each(vips->control->objects, kind_by_name("UdpRoute"), NULL, list_udp_route,
                 &(struct route_listing){vips->control->routing, &entry->addr, offer});
    if (offer->is_able && is_ready && !state->is_unfit && state->port_count > 0 &&
        offer->addr.sa.sa_family != AF_UNSPEC && !vips_is_bridging(vips, entry, now_ms)) {
        offer->weight = vips->control->settings->capacity;
    }
}

void vips_add_offers(struct vips *vips, struct beat_world *world, uint64_t now_ms)
{
    world->offers = mem_array(world->claim.vip_count + 1, sizeof(*world->offers));
    for (size_t i = 0; i < world->claim.vip_count; i++) {
        struct vip_entry *entry = vips_set_find(&vips->set, world->claim.vips[i].key);
        make_offer(vips, entry, world->claim.ready, &world->offers[i], now_ms);
    }
}

/* ---- the table ---- */

static const struct share_row *row_of(const struct vips *vips, uint64_t key, uint64_t member)
{
    const struct beat_share_view *view = vips_share_view(vips, key);
    return view != NULL ? share_table_find(&view->table, member) : NULL;
}

bool vips_has_buckets(const struct vips *vips)
{
    for (size_t i = 0; i < vips->report->share_count; i++) {
        const struct share_table *table = &vips->report->shares[i].table;
        const struct share_row *row = share_table_find(table, vips->self);
        const struct vip_entry *entry = vips_set_find(&vips->set, vips->report->shares[i].key);
        if (entry != NULL && entry->view.owner != 0 && !entry->view.holds && row != NULL &&
            table->spread.port_count > 0 && share_row_buckets(row) > 0) {
            return true;
        }
    }
    return false;
}

bool vips_keeps_other_buckets(const struct vips *vips, const struct beat_share_view *view)
{
    const struct share_row *row = share_table_find(&view->table, vips->self);
    struct bucket_set all = row != NULL ? row->owns : (struct bucket_set){0};
    size_t owned = bucket_set_count(&all);
    bucket_set_merge(&all, &view->used);
    return bucket_set_count(&all) > owned;
}

double vips_share_of(const struct vips *vips, const struct vip_entry *entry, uint64_t member)
{
    const struct share_row *row = row_of(vips, entry->key, member);
    if (row_of(vips, entry->key, entry->view.owner) == NULL) {
        return member == entry->view.owner;
    }
    return row != NULL ? (double)share_row_buckets(row) / STEER_BUCKETS : 0;
}

/* Returns NULL for the states that are intended or brief. Use mem_free. */
static char *describe_state(const struct share_table *table, const struct share_row *row)
{
    bool is_holder_filtered = share_table_find(table, table->version.author)->is_filtered;
    bool is_unreached = row->state == SHARE_NO_PASSING || row->state == SHARE_PORT_BLOCKED;
    if (row->is_filtered || (is_unreached && is_holder_filtered)) {
        return mem_printf("%s firewall drops the packets that it passes on; allow outgoing packets "
                          "to the address",
                          row->is_filtered ? "its" : "the holder's");
    }
    if (row->diagnosis.symptom == SYMPTOM_PAUSES && row->state <= SHARE_NO_REPLY) {
        return NULL; /* probes fail during a pause, because the guard removes the address */
    }
    const char *protocol = row->port.protocol == IPPROTO_UDP ? "UDP" : "TCP";
    switch (row->state) {
    case SHARE_NO_PASSING:
        return mem_strdup("packets that the holder passes on do not arrive; the network must allow "
                          "any source address between the nodes");
    case SHARE_PORT_BLOCKED:
        return mem_printf("its firewall or rp_filter drops packets for %s port %u, or its "
                          "conntrack table is full",
                          protocol, row->port.number);
    case SHARE_NO_REPLY:
        return mem_printf("its replies from %s port %u of the address do not arrive; check the "
                          "firewall and the network's source address filter",
                          protocol, row->port.number);
    case SHARE_OTHER_PORTS:
        return mem_strdup("its listen.http or listen.https has other ports than the holder's");
    case SHARE_OTHER_SHARDS:
        return mem_strdup("it is not in the same Refuse Shards as the holder; set spec.shard or "
                          "spec.nodeSelector");
    case SHARE_NO_RULES:
        return mem_strdup("its kernel rejects the nf_tables rules");
    case SHARE_ACTIVE:
    case SHARE_PROBING:
    case SHARE_UNWILLING:
    case SHARE_SILENT:
    case SHARE_OLD_RELEASE:
    case SHARE_STATE_COUNT:
        break;
    }
    return NULL;
}

static void log_diagnosis(const struct vip_entry *entry, const char *node,
                          const struct share_row *row)
{
    char *text = vips_diagnosis_text(row);
    if (text != NULL) {
        log_warn("a node serves a virtual address worse than the others",
                 "name=%s node=%s reason=\"it %s\"", entry->id, node, text);
    } else {
        log_info("a node no longer has a symptom at a virtual address", "name=%s node=%s",
                 entry->id, node);
    }
    mem_free(text);
}

static void log_losses(const struct vips *vips, const struct vip_entry *entry,
                       const struct share_table *table)
{
    char name[VIPS_NAME_MAX];
    for (size_t i = 0; i < table->count; i++) {
        const struct share_row *row = &table->rows[i];
        const struct share_row *before = row_of(vips, entry->key, row->id);
        if (before != NULL && before->diagnosis.symptom != row->diagnosis.symptom) {
            log_diagnosis(entry, vips_member_name(vips, row->id, name), row);
        }
        if (before != NULL && before->state == row->state) {
            continue;
        }
        char *reason = row->state == SHARE_SILENT ? mem_strdup("its reports have stopped")
                                                  : describe_state(table, row);
        if (reason != NULL) {
            log_warn("a node gets no share of a virtual address", "name=%s node=%s reason=\"%s\"",
                     entry->id, vips_member_name(vips, row->id, name), reason);
            mem_free(reason);
        }
    }
}

void vips_take_shares(struct vips *vips, const struct beat_report *report)
{
    for (size_t i = 0; i < report->share_count; i++) {
        const struct vip_entry *entry = vips_set_find(&vips->set, report->shares[i].key);
        if (entry != NULL && entry->is_shared) {
            vips->facts_changed = true; /* this node's problem depends on the table */
            if (entry->view.holds) {
                log_losses(vips, entry, &report->shares[i].table);
            }
        }
    }
}

static char *own_obstacle(const struct vips *vips, const struct vip_entry *entry)
{
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    const struct share_row *row = row_of(vips, entry->key, vips->self);
    if (!is_within_limit(vips, entry)) {
        return mem_printf("only the %d oldest addresses with mode Shared are shared",
                          BEAT_SHARED_MAX);
    }
    if (view == NULL) {
        return NULL;
    }
    if (entry->state.port_count == 0) {
        return mem_strdup("none of its listeners accepts clients at this address");
    }
    if (entry->state.link_addr.sa.sa_family == AF_UNSPEC) {
        return mem_printf("it has no address of this IP family on %s", entry->link);
    }
    if (view->cannot_add) {
        return mem_strdup("it cannot add the address to lo, or already has it as a static address");
    }
    if (row == NULL && view->table.count >= SHARE_NODES_MAX) {
        return mem_printf("at most %d nodes share an address", SHARE_NODES_MAX);
    }
    return row != NULL ? describe_state(&view->table, row) : NULL;
}

bool vips_diagnosis_problem(const struct vips *vips, const struct vip_entry *entry, uint64_t member,
                            char out[VIPS_PROBLEM_MAX])
{
    const struct share_row *row = row_of(vips, entry->key, member);
    char name[VIPS_NAME_MAX];
    char *text = entry->is_shared && row != NULL ? vips_diagnosis_text(row) : NULL;
    if (text == NULL) {
        return false;
    }
    (void)snprintf(out, VIPS_PROBLEM_MAX, "%.40s %.160s", vips_member_name(vips, member, name),
                   text);
    mem_free(text);
    return true;
}

void vips_share_problem(const struct vips *vips, const struct vip_entry *entry,
                        char out[VIPS_PROBLEM_MAX])
{
    if (!entry->is_shared || entry->is_duplicate || vips->draining) {
        return;
    }
    const char *name = vips->control->settings->node_name;
    const struct share_row *row = row_of(vips, entry->key, vips->self);
    char *obstacle = own_obstacle(vips, entry);
    if (obstacle != NULL) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%.40s cannot share the address: %.160s", name,
                       obstacle);
    } else if (!vips_diagnosis_problem(vips, entry, vips->self, out) && row != NULL &&
               entry->view.holds) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%s",
                       vips_common_loss_text(vips_share_view(vips, entry->key)));
    }
    mem_free(obstacle);
}

void vips_share_warnings(const struct vips *vips, const struct vip_entry *entry,
                         struct claim_deaf deaf, Skein__VirtualAddressStatus *status)
{
    char name[VIPS_NAME_MAX];
    if (entry->state.port_count > STEER_PORTS_MAX) {
        status_append(&status->warnings, &status->n_warnings,
                      mem_printf("only %d of %zu ports are shared; the holder serves the "
                                 "others alone",
                                 STEER_PORTS_MAX, entry->state.port_count));
    }
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    for (size_t i = 0; view != NULL && i < view->table.port_count; i++) {
        const struct share_port *port = &view->table.ports[i];
        if (port->state > SHARE_PROBING) {
            const struct port_span span = {port->port.number,
                                           (uint16_t)(port->port.number + port->port.more)};
            char text[PORT_SPAN_TEXT_MAX];
            status_append(
                &status->warnings, &status->n_warnings,
                mem_printf("the holder serves %s port %s alone, because it is %s on %s%s%s",
                           port->port.protocol == IPPROTO_UDP ? "UDP" : "TCP",
                           port_span_format(span, text),
                           port->state == SHARE_OTHER_PORTS ? "not open" : "blocked",
                           vips_member_name(vips, port->node, name),
                           port->node == view->table.version.author ? " for outgoing packets" : "",
                           entry->is_by_client
                               ? "; despite spreadBy, a client's other ports can be on another node"
                               : ""));
        }
    }
    if (view != NULL && view->is_stale) {
        status_append(&status->warnings, &status->n_warnings,
                      mem_strdup("this node does not hear the holder, so the shares are outdated, "
                                 "and the holder may still serve the address"));
    }
    const struct share_row *row = row_of(vips, entry->key, deaf.member);
    if (deaf.count > 0 && (row == NULL || row->state == SHARE_SILENT)) {
        status_append(&status->warnings, &status->n_warnings,
                      mem_printf("%s gets no share, because it does not acknowledge heartbeats",
                                 vips_member_name(vips, deaf.member, name)));
    }
}

/* Reads the counters of up to KEEPER_COUNTERS_MAX entries, and returns the index of the next. If
 * the keeper does not respond, they keep their values. */
static size_t read_passed(const struct vips *vips, size_t next)
{
    struct keeper_request request = {.type = KEEPER_COUNTERS};
    struct keeper_counters *query = &request.counters;
    struct keeper_response response;
    struct vip_entry_state *states[KEEPER_COUNTERS_MAX];
    size_t count = 0;
    for (; next < vips->set.count && count < KEEPER_COUNTERS_MAX; next++) {
        struct vip_entry *entry = &vips->set.entries[next];
        if (!entry->anycast && (entry->view.holds || vips_share_view(vips, entry->key) != NULL)) {
            states[count] = &entry->state;
            query->addresses[count++] = entry->addr;
        } else {
            entry->state.passed_packets = entry->state.passed_bytes = 0;
        }
    }
    query->count = count;
    if (count > 0 && keeper_call(&request, -1, &response) == RC_OK) {
        for (size_t i = 0; i < count; i++) {
            states[i]->passed_packets = response.counts[i].packets;
            states[i]->passed_bytes = response.counts[i].bytes;
        }
    }
    return next;
}

static void add_passed_metrics(const struct vips *vips, struct buf *out)
{
    for (size_t next = 0; next < vips->set.count;) {
        next = read_passed(vips, next);
    }
    text_family(out, "skein_vip_passed_packets_total", "counter",
                "Packets for the virtual address that this node passed on to other nodes.");
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        text_sample(out, "skein_vip_passed_packets_total", TEXT_LABELS("name", entry->id),
                    entry->state.passed_packets);
    }
    text_family(out, "skein_vip_passed_bytes_total", "counter",
                "Bytes of the IP packets for the virtual address that this node passed on.");
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        text_sample(out, "skein_vip_passed_bytes_total", TEXT_LABELS("name", entry->id),
                    entry->state.passed_bytes);
    }
}

void vips_share_metrics(const struct vips *vips, struct buf *out)
{
    add_passed_metrics(vips, out);
    text_family(
        out, "skein_vip_buckets", "gauge",
        "Buckets of the virtual address, out of 256, whose new connections this node gets.");
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        if (!entry->anycast) {
            text_sample(out, "skein_vip_buckets", TEXT_LABELS("name", entry->id),
                        (uint64_t)(vips_share_of(vips, entry, vips->self) * STEER_BUCKETS));
        }
    }
}
