/*
 * Responds to the checks of machines that are about to join. Each request advances the probes.
 */
#include "gossip/net/direct.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/config/settings.h"
#include "node/control/join/join_probe.h"
#include "node/control/module/module.h"
#include "node/keeper/link/keeper_link.h"
#include "node/proxy/api/proxy.h"

#include <string.h>

enum { CHECKS_MAX = 16, CHECK_IDLE_MS = 2000 };

struct served_check {
    uint64_t client; /* 0: the slot is free */
    uint64_t heard_ms;
    int64_t cookie;
    struct join_probe probe;
};

struct join_responder {
    struct control *control;
    struct served_check checks[CHECKS_MAX];
};

/* Returns NULL if all slots are in use. */
static struct served_check *find_check(struct join_responder *self, uint64_t client,
                                       const struct addr *from)
{
    struct served_check *unused = NULL;
    for (struct served_check *check = self->checks; check < self->checks + CHECKS_MAX; check++) {
        if (check->client == client && addr_compare(&check->probe.remote, from) == 0) {
            return check;
        }
        unused = check->client == 0 ? check : unused;
    }
    if (unused != NULL) {
        unused->client = client;
        unused->cookie = (int64_t)(rng_secret_u64() >> 1 | 1);
        join_probe_init(&unused->probe, &self->control->resolved->cluster_advertise, from);
    }
    return unused;
}

/* The first request of a check starts the observation. */
static void observe(struct served_check *check)
{
    const struct keeper_request request = {
        .type = KEEPER_OBSERVE,
        .observation = {check->probe.remote.sa.sa_family, (uint32_t)check->cookie}};
    struct keeper_response response;
    if (keeper_call(&request, -1, &response) == RC_OK) {
        check->probe.results.observes = 1;
        check->probe.results.arrived |= response.arrived;
    }
}

static void describe_ports(const struct control *control, int ports[JOIN_PORT_COUNT])
{
    const struct settings_resolved *resolved = control->resolved;
    struct addr hop = {0}, hop_host = resolved->hop_advertise;
    if (control->phase == NODE_SERVING) {
        proxy_hop_addr(control->proxy, &hop);
    }
    addr_set_port(&hop_host, addr_port(&resolved->cluster_advertise));
    if (addr_compare(&hop_host, &resolved->cluster_advertise) == 0) {
        ports[JOIN_TCP_FORWARD] = addr_port(&hop);
        ports[JOIN_UDP_RELAY] =
            resolved->hop_udp_port != 0 ? resolved->hop_udp_port : addr_port(&hop);
    }
    ports[JOIN_UDP_HEARTBEAT] = addr_port(&resolved->cluster_beat);
}

/* A member at the same address is the machine's own node, which may have lost its disk. */
static struct addr find_namesake(const struct gossip *core, const struct join_message *request)
{
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state == MEMBER_ALIVE && strcmp(member->name, request->name) == 0 &&
            addr_compare(&member->addr, &request->address) != 0) {
            return member->addr;
        }
    }
    return (struct addr){0};
}

static void on_check_request(void *ctx, uint64_t client, const struct addr *from,
                             const uint8_t *body, size_t len)
{
    struct join_responder *self = ctx;
    struct join_message request;
    if (!join_message_read(body, len, &request)) {
        return;
    }
    struct join_message response = {.sent_ms = request.sent_ms,
                                    .wall_ms = (int64_t)time_wall_ms(),
                                    .address = *from,
                                    .advertised = self->control->resolved->cluster_advertise,
                                    .namesake = find_namesake(self->control->core, &request)};
    struct served_check *check = find_check(self, client, from);
    if (check != NULL) {
        observe(check);
        if (request.cookie == check->cookie) {
            join_probe_step(&check->probe, request.ports, ~(uint32_t)check->cookie);
        }
        check->heard_ms = time_mono_ms();
        response.cookie = check->cookie;
        response.results = check->probe.results;
    }
    if (addr_is_any(&self->control->resolved->admin_listen)) {
        response.admin = self->control->resolved->admin_listen;
    }
    char text[JOIN_MESSAGE_MAX];
    describe_ports(self->control, response.ports);
    direct_send(self->control->net, DIRECT_JOIN_CHECK, from, client, text,
                join_message_write(&response, text));
}

static void end_checks(struct join_responder *self, uint64_t now_ms)
{
    for (struct served_check *check = self->checks; check < self->checks + CHECKS_MAX; check++) {
        if (check->client != 0 && now_ms - check->heard_ms >= CHECK_IDLE_MS) {
            join_probe_deinit(&check->probe);
            check->client = 0;
        }
    }
}

static int join_responder_start(struct control *control, struct err_info *err UNUSED)
{
    control->join_responder = mem_new(sizeof(struct join_responder));
    control->join_responder->control = control;
    direct_register(control->net, DIRECT_JOIN_CHECK, on_check_request, control->join_responder);
    return RC_OK;
}

static void join_responder_tick(void *self, struct control *control UNUSED)
{
    end_checks(self, time_mono_ms());
}

static void join_responder_stop(void *state)
{
    struct join_responder *self = state;
    direct_register(self->control->net, DIRECT_JOIN_CHECK, NULL, NULL);
    end_checks(self, UINT64_MAX);
}

MODULE(join_responder) = {
    .start = join_responder_start,
    .tick = join_responder_tick,
    .ticks_when_retired = true,
    .stop = join_responder_stop,
    .free = mem_free,
};
