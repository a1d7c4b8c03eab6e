/*
 * Between claims and links: addresses, probes, the guard's last will. See beat_int.h.
 *
 * Ops of the claims must not call back into them, so what is known at once waits for the end of the
 * op (answers). Ids of probes: the check's id, odd, is the gateway's; with its lowest bit cleared
 * it is the address's.
 */
#include "node/vip/beat_int.h"

#include "node/vip/claims/claim_wire.h"

#include <string.h>

enum { WILL_ENTRIES = (VIP_WILL_BYTES_MAX - BEAT_OVERHEAD) / CLAIM_ENTRY_BYTES };

/* Several objects may name one address. Finds the one for which this node holds or keeps it. */
static uint64_t key_of(const struct beat_thread *thread, const struct addr *address)
{
    for (size_t i = 0; i < thread->place_count; i++) {
        const struct beat_place *place = &thread->places[i];
        struct claim_view view;
        if (addr_compare(&place->at.addr, address) == 0 &&
            claim_find(thread->core, place->key, &view) && view.holds) {
            return place->key;
        }
    }
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        if (addr_compare(&thread->forwardings[i].addr, address) == 0) {
            return thread->forwardings[i].key;
        }
    }
    return 0;
}

/* ---- callbacks of the links ---- */

static void on_probe_done(void *ctx, uint64_t id, const uint8_t *mac)
{
    struct beat_thread *thread = ctx;
    if (gateway_watch_probed(&thread->gateways, id, mac != NULL) ||
        beat_checkup_probed(thread, id, mac != NULL)) {
        return;
    }
    if ((id & 1) != 0) {
        claim_reached(thread->core, id, mac != NULL ? CLAIM_REACH_YES : CLAIM_REACH_NO,
                      thread->now_ms);
    } else {
        claim_probed(thread->core, id | 1, mac != NULL, thread->now_ms);
    }
}

static void on_serves(void *ctx, uint64_t id)
{
    struct beat_thread *thread = ctx;
    claim_served(thread->core, id, thread->now_ms);
}

static void on_connected(void *ctx, uint64_t id, bool responded)
{
    struct beat_thread *thread = ctx;
    claim_connected(thread->core, id, responded, thread->now_ms);
}

static void on_foreign(void *ctx, const struct addr *address, const uint8_t mac[VIP_MAC_LEN])
{
    struct beat_thread *thread = ctx;
    uint64_t key = key_of(thread, address);
    beat_rival_heard(thread, key, mac);
    claim_foreign(thread->core, key, thread->now_ms);
}

static void on_lost(void *ctx, const struct addr *address)
{
    struct beat_thread *thread = ctx;
    beat_forward_forget(thread, key_of(thread, address));
    claim_lost(thread->core, key_of(thread, address), thread->now_ms);
}

static void on_link(void *ctx, int ifindex, bool up)
{
    struct beat_thread *thread = ctx;
    if (up) {
        claim_link_up(thread->core, ifindex, thread->now_ms);
    }
}

static void on_guard_gone(void *ctx, bool again)
{
    struct beat_thread *thread = ctx;
    thread->wills_due = true;
    if (!again) {
        (void)err_set(&thread->problem, RC_IO, "the watchdog process ended and cannot be started");
    }
    thread->dirty = true;
}

static void on_anycast_changed(void *ctx)
{
    struct beat_thread *thread = ctx;
    thread->dirty = thread->urgent = true;
}

void beat_links_open(struct beat_thread *thread)
{
    service_init(&thread->service, on_serves, thread);
    thread->service.connected = on_connected;
    if (!thread->config.act) {
        return;
    }
    const struct vip_net_config config = {
        .ops = {.probe_done = on_probe_done,
                .foreign = on_foreign,
                .lost = on_lost,
                .link = on_link,
                .guard_gone = on_guard_gone,
                .anycast_changed = on_anycast_changed},
        .ctx = thread,
        .node = thread->config.node,
        .policy = thread->config.policy,
    };
    if (vip_net_open(&config, &thread->net, &thread->problem) != RC_OK) {
        thread->net = NULL; /* told in reports: we are a witness */
    }
}

void beat_links_close(struct beat_thread *thread)
{
    service_deinit(&thread->service);
    gateway_watch_prune(&thread->gateways, 0);
    vip_net_close(thread->net);
    steer_end_all(&thread->steers);
    thread->net = NULL;
}

/* ---- ops of the claims ---- */

int beat_links_hold(void *ctx, uint64_t key, uint64_t from)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    if (place == NULL || thread->net == NULL) {
        return RC_UNSUPPORTED;
    }
    thread->problem.text[0] = '\0';
    (void)beat_forward_begin(thread, key, from); /* it logs a failure */
    int rc = vip_net_hold(thread->net, &place->at.addr, place->at.ifindex, thread->now_ms,
                          &thread->problem);
    if (rc == RC_OK) {
        beat_forward_forget(thread, key);
    }
    struct claim_timing timing = claim_object_timing(thread->core, key);
    if (rc == RC_OK && timing.detection_ms != 0) {
        vip_net_repeat_announcement(thread->net, &place->at.addr, thread->now_ms);
        vip_net_extend_fence(thread->net, &place->at.addr, timing.fence_ms);
    }
    return rc;
}

void beat_links_update_fences(struct beat_thread *thread)
{
    for (size_t i = 0; thread->net != NULL && i < thread->place_count; i++) {
        const struct beat_place *place = &thread->places[i];
        struct claim_view view;
        if (claim_find(thread->core, place->key, &view) && view.holds) {
            vip_net_extend_fence(thread->net, &place->at.addr,
                                 claim_object_timing(thread->core, place->key).fence_ms);
        }
    }
}

void beat_links_drop(void *ctx, uint64_t key, bool quiet)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    if (place == NULL || thread->net == NULL) {
        return;
    }
    const struct addr *addr = &place->at.addr;
    if (quiet && beat_forward_keep(thread, place)) {
        return;
    }
    beat_forward_forget(thread, key);
    (void)vip_net_drop(thread->net, addr, &thread->problem); /* gone already: as good */
}

void beat_links_announce(void *ctx, uint64_t key)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    if (place != NULL && thread->net != NULL) {
        vip_net_announce(thread->net, &place->at.addr, thread->now_ms);
    }
}

/* Whom the owner's data plane listens on: as it says, or as ours does. */
static uint16_t port_of_owner(const struct beat_thread *thread, uint64_t key)
{
    struct claim_view view;
    const struct beat_route *route =
        claim_find(thread->core, key, &view) ? beat_route_find(thread, view.owner) : NULL;
    return route != NULL && route->port != 0 ? route->port : thread->config.is.port;
}

void beat_links_probe(void *ctx, uint64_t key, uint64_t check)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    if (place == NULL || thread->net == NULL) {
        return;
    }
    /* Any node may answer at a shared address, so the request goes to the holder's own. */
    struct addr addr = place->at.addr;
    bool is_shared = beat_forward_holder(thread, place, &addr);
    /* An address that is kept for old connections would answer itself. It returns after the check.
     */
    if (!is_shared && vip_net_is_quiet(thread->net, &place->at.addr)) {
        (void)vip_net_drop(thread->net, &place->at.addr, NULL); /* it may be gone already */
    }
    struct claim_timing timing = claim_probe_timing(thread->core, key);
    uint64_t id = check & ~UINT64_C(1);
    if (vip_net_probe(thread->net, &place->at.addr, place->at.ifindex, id, timing.check_ms,
                      thread->now_ms) != RC_OK) {
        return; /* the link is down: no answer */
    }
    if (timing.probe_ms != 0) {
        vip_net_repeat_probe(thread->net, id, timing.probe_ms, thread->now_ms);
    }
    uint16_t port = port_of_owner(thread, key);
    if (port != 0 && addr.sa.sa_family != AF_UNSPEC) {
        addr_set_port(&addr, port);
        service_ask(&thread->service, check, &addr, thread->now_ms + timing.check_ms);
    }
}

/* ARP passes a firewall. Pings that ended together with the members' messages reveal one. */
static bool is_behind_firewall(const struct beat_thread *thread, int ifindex)
{
    enum { TOGETHER_MS = 3000 };
    const struct gateway_watch *watch = gateway_watch_find(&thread->gateways, ifindex);
    uint64_t heard_ms = thread->heard_ms;
    return watch != NULL && watch->state == GATEWAY_NO_PINGS &&
           watch->pinged_ms + TOGETHER_MS > heard_ms && heard_ms + TOGETHER_MS > watch->pinged_ms;
}

void beat_links_reach(void *ctx, uint64_t key, uint64_t check)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    int rc = RC_NOT_FOUND;
    if (place != NULL && is_behind_firewall(thread, place->at.ifindex)) {
        rc = RC_IO;
    } else if (place != NULL && thread->net != NULL) {
        /* The gateway of the other family says as much of the link. */
        const bool v6 = place->at.addr.sa.sa_family == AF_INET6;
        const struct addr other = {.sa = {.sa_family = v6 ? AF_INET : AF_INET6}};
        struct claim_timing timing = claim_probe_timing(thread->core, key);
        rc = vip_net_probe_gateway(thread->net, &place->at.addr, place->at.ifindex, check,
                                   timing.check_ms, thread->now_ms);
        rc = rc != RC_NOT_FOUND ? rc
                                : vip_net_probe_gateway(thread->net, &other, place->at.ifindex,
                                                        check, timing.check_ms, thread->now_ms);
        if (rc == RC_OK && timing.probe_ms != 0) {
            vip_net_repeat_probe(thread->net, check, timing.probe_ms, thread->now_ms);
        }
    }
    if (rc != RC_OK && thread->answer_count < BEAT_REACHES_MAX) {
        thread->answers[thread->answer_count++] = (struct beat_answer){
            check, rc == RC_NOT_FOUND || rc == RC_FULL ? CLAIM_REACH_UNKNOWN : CLAIM_REACH_NO};
    }
}

/* ---- the gateways of peers ---- */

static void ask_about_gateway(struct beat_thread *thread, int ifindex)
{
    enum { WITNESSES_MAX = 16 };
    struct claim_msg msg = {.type = CLAIM_GATEWAY_ASK, .nonce = thread->now_ms};
    /* The address varies, because a peer may have an interface for only some of them. */
    for (size_t i = 0; i < thread->place_count && msg.key == 0; i++) {
        const struct beat_place *place =
            &thread->places[(i + thread->counter) % thread->place_count];
        msg.key = place->at.ifindex == ifindex ? place->key : 0;
    }
    for (size_t i = 0; i < MIN(thread->route_count, (size_t)WITNESSES_MAX); i++) {
        const struct beat_route *route =
            &thread->routes[thread->next_witness++ % thread->route_count];
        if (route->has_reports) {
            beat_send_to(thread, route->id, &msg);
        }
    }
}

void beat_links_gateway_message(struct beat_thread *thread, uint64_t from,
                                const struct claim_msg *msg)
{
    const struct beat_place *place = beat_place_find(thread, msg->key);
    if (place == NULL || place->at.ifindex == 0) {
        return;
    }
    struct gateway_watch *watch = unconst(gateway_watch_find(&thread->gateways, place->at.ifindex));
    if (watch == NULL) {
        return;
    }
    if (msg->type == CLAIM_GATEWAY_REPLY) {
        gateway_watch_witness(&watch->pings, msg->nonce, msg->heard_ms, thread->now_ms);
        gateway_watch_witness(&watch->probes, msg->nonce, msg->term, thread->now_ms);
        return;
    }
    /* A gateway that has never answered pings is judged by its other responses. */
    const struct gateway_evidence *pings = watch->pinged_ms != 0 ? &watch->pings : &watch->probes;
    const struct claim_msg reply = {
        .type = CLAIM_GATEWAY_REPLY,
        .key = msg->key,
        .nonce = msg->nonce,
        .heard_ms = (uint32_t)MIN(thread->now_ms - pings->worked_ms, (uint64_t)UINT32_MAX),
        .term = thread->now_ms - watch->probes.worked_ms,
    };
    beat_send_to(thread, from, &reply);
}

/* ---- once per turn ---- */

void beat_links_turn(struct beat_thread *thread)
{
    size_t count = thread->answer_count;
    struct beat_answer answers[BEAT_REACHES_MAX];
    memcpy(answers, thread->answers, count * sizeof(answers[0]));
    thread->answer_count = 0;
    for (size_t i = 0; i < count; i++) {
        claim_reached(thread->core, answers[i].check, answers[i].reach, thread->now_ms);
    }
    for (size_t i = 0; i < GATEWAY_WATCHES_MAX; i++) {
        struct gateway_watch *watch = &thread->gateways.items[i];
        if (watch->needs_witness) {
            watch->needs_witness = false;
            ask_about_gateway(thread, watch->ifindex);
        }
    }
}

uint64_t beat_links_due(const struct beat_thread *thread)
{
    uint64_t due = MIN(service_due(&thread->service), thread->forward_due_ms);
    if (thread->net != NULL) {
        due = MIN(due, vip_net_due(thread->net));
    }
    return thread->answer_count > 0 ? 0 : due;
}

/* ---- the last will ---- */

static void will_page(struct beat_thread *thread, const struct beat_route *route,
                      const struct claim_msg *msg, unsigned slot)
{
    uint8_t body[CLAIM_WIRE_MAX];
    uint8_t datagram[BEAT_DATAGRAM_MAX];
    size_t len = claim_wire_encode(msg, body);
    const struct beat_head head = {
        .type = CLAIM_WILL,
        .sender = thread->config.is.self,
        .start = thread->config.is.start,
        .receiver = route->id,
    };
    len = beat_seal_close(thread->keys, &head, body, len, datagram);
    (void)vip_net_will(thread->net, slot, &route->addr, datagram, len); /* then beats are missed */
}

void beat_links_wills(struct beat_thread *thread)
{
    uint64_t standbys[VIP_WILLS_MAX];
    unsigned slot = 0;
    thread->wills_due = false;
    if (thread->net == NULL) {
        return;
    }
    size_t count =
        MIN(claim_standbys(thread->core, standbys, VIP_WILLS_MAX), (size_t)VIP_WILLS_MAX);
    for (size_t i = 0; i < count && slot < VIP_WILLS_MAX; i++) {
        const struct beat_route *route = beat_route_find(thread, standbys[i]);
        size_t first = 0;
        struct claim_msg msg;
        claim_will(thread->core, standbys[i], first, WILL_ENTRIES, &msg);
        while (route != NULL && msg.count > 0 && slot < VIP_WILLS_MAX) {
            will_page(thread, route, &msg, slot++);
            first += msg.count;
            claim_will(thread->core, standbys[i], first, WILL_ENTRIES, &msg);
        }
    }
    const struct addr nowhere = {0};
    for (unsigned i = slot; i < thread->wills_used; i++) {
        (void)vip_net_will(thread->net, i, &nowhere, NULL, 0); /* then it is void at its standby */
    }
    thread->wills_used = slot;
}
