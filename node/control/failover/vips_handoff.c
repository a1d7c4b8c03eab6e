/*
 * Virtual addresses during an in-place upgrade.
 */
#include "node/control/failover/vips.h"

#include "node/base/cidr.h"
#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/control/failover/vips_int.h"
#include "node/keeper/link/keeper_link.h"
#include "node/vip/links/leftover.h"

#include <stdio.h>
#include <string.h>

void vips_send_socket(const struct vips *vips, struct handoff *channel)
{
    if (vips->fd >= 0) {
        struct handoff_message message = {.type = HANDOFF_VIP_SOCKET,
                                          .values = {vips->start, vips->port}};
        (void)snprintf(message.address, sizeof(message.address), "%s", vips->address);
        handoff_send(channel, &message, vips->fd);
    }
}

static void send_anycast(const struct anycast_legacy *legacy, struct handoff *channel)
{
    for (size_t i = 0; i < legacy->count; i++) {
        struct handoff_message message = {.type = HANDOFF_VIP_ANYCAST,
                                          .values = {legacy->addresses[i].holds}};
        addr_format_ip(&legacy->addresses[i].address, message.address);
        handoff_send(channel, &message, -1);
    }
    for (size_t i = 0; i < legacy->arp_count; i++) {
        const struct guard_arp *arp = &legacy->arps[i];
        const struct handoff_message message = {
            .type = HANDOFF_VIP_ARP,
            .values = {(uint64_t)arp->ifindex, arp->ignore, arp->announce}};
        handoff_send(channel, &message, -1);
    }
}

static void send_kept(const struct beat_inherited *kept, struct handoff *channel)
{
    struct handoff_message message = {
        .type = HANDOFF_VIP_KEPT,
        .values = {kept->key, (uint64_t)kept->link.ifindex,
                   (uint64_t)kept->link.arp_ignore << 32 | kept->link.arp_announce}};
    addr_format_ip(&kept->addr, message.address);
    handoff_send(channel, &message, -1);
    message = (struct handoff_message){.type = HANDOFF_VIP_BUCKETS};
    for (size_t at = 0; at < kept->table_len; at += message.values[0]) {
        message.values[0] = MIN(kept->table_len - at, sizeof(message.text) - 1);
        memcpy(message.text, kept->table + at, message.values[0]);
        handoff_send(channel, &message, -1);
    }
}

static void send_forwarding(struct beat_legacy *legacy, struct handoff *channel)
{
    for (size_t i = 0; i < legacy->inherited_count; i++) {
        send_kept(&legacy->inherited[i], channel);
    }
    for (size_t i = 0; legacy->steers.is_open && i < STEER_FDS; i++) {
        handoff_send_value(channel, HANDOFF_VIP_TABLE, i, legacy->steers.fds[i]);
    }
    for (size_t i = 0; i < legacy->steers.count; i++) {
        struct handoff_message message = {.type = HANDOFF_VIP_TABLE};
        addr_format_ip(&legacy->steers.list[i].address, message.address);
        handoff_send(channel, &message, -1);
    }
    steer_end_all(&legacy->steers); /* the tables live on with the new process's descriptor */
}

void vips_send_claims(struct vips *vips, struct handoff *channel, bool with_anycast,
                      bool with_forwarding)
{
    if (vips->thread == NULL) {
        fds_close(&vips->fd, 1);
        return;
    }
    vips_commands_stop(vips);
    struct beat_legacy *legacy = beat_link_detach(vips->thread, with_anycast, with_forwarding);
    vips->thread = NULL;
    fds_close(&vips->fd, 1);
    if (legacy == NULL) {
        return; /* the guard has removed the addresses */
    }
    handoff_send_value(channel, HANDOFF_VIP_COUNTER, legacy->counter, -1);
    for (size_t i = 0; i < legacy->count; i++) {
        struct beat_claim *claim = &legacy->claims[i];
        struct handoff_message message = {
            .type = HANDOFF_VIP_CLAIM,
            .values = {claim->key, claim->term, (uint64_t)claim->at.ifindex},
            .text = {claim->is_pinned ? 'p' : '\0'},
        };
        addr_set_port(&claim->at.addr, 1); /* the text form needs a port */
        (void)addr_format(&claim->at.addr, message.address);
        handoff_send(channel, &message, -1);
    }
    send_anycast(&legacy->anycast, channel);
    send_forwarding(legacy, channel);
    beat_legacy_free(legacy);
}

/* Addresses that this process could neither hold nor remove would stay beside their next holder. */
static int check_keeper(struct err_info *err)
{
    enum { PING_MS = 5000 };
    const struct keeper_request ping = {.type = KEEPER_PING};
    struct keeper_response response = {0};
    struct footprint marked = {0};
    bool has_addresses = leftover_find(&marked, NULL) == RC_OK && marked.address_count > 0;
    footprint_deinit(&marked);
    if (!has_addresses) {
        return RC_OK;
    }
    int fd = keeper_send_mt(&ping, NULL, 0, &response.err);
    int rc = fd >= 0 ? keeper_receive_mt(fd, PING_MS, &response) : RC_CLOSED;
    fds_close(&fd, 1);
    if (rc == RC_OK && response.lacks == VIP_LACK_NOTHING) {
        return RC_OK;
    }
    return err_set(err, RC_INVALID, "the new process cannot take over the virtual addresses: %s",
                   rc != RC_OK ? response.err.text
                               : "it lacks CAP_NET_ADMIN or CAP_NET_RAW; run setcap on the new "
                                 "binary, or restart the node");
}

static int receive_socket(struct vips *vips, struct handoff_message *message, struct err_info *err)
{
    struct addr wanted = vips->control->resolved->cluster_beat;
    struct addr bound = {0};
    socklen_t len = sizeof(bound);
    if (getsockname(message->fd, &bound.sa, &len) == 0 && addr_port(&wanted) == 0) {
        addr_set_port(&wanted, addr_port(&bound));
    }
    if (addr_compare(&wanted, &bound) != 0) {
        return err_set(err, RC_INVALID,
                       "changing cluster.beatBind, or its default host, requires a restart");
    }
    if (check_keeper(err) != RC_OK) {
        return RC_INVALID;
    }
    vips->fd = handoff_take_fd(message);
    vips->start = message->values[0];
    vips->port = (uint16_t)message->values[1];
    vips_advertise(vips, &bound);
    vips_publish(vips); /* without this fact, peers would discard the old process's heartbeats */
    return RC_OK;
}

/* The thread's first world must list this node as able, or it releases what it inherits. */
static void assume_able(struct vips *vips)
{
    vips->can_known = true;
    vips->objects_changed = true;
    vips->set_cost_ms = 0;
}

static void receive_claim(struct vips *vips, const struct handoff_message *message)
{
    struct beat_claim claim = {.key = message->values[0],
                               .term = message->values[1],
                               .is_pinned = message->text[0] == 'p',
                               .at.ifindex = (int)message->values[2]};
    if (vips->legacy->count < CLAIM_VIPS_MAX &&
        addr_parse(message->address, &claim.at.addr, NULL) == RC_OK) {
        addr_set_port(&claim.at.addr, 0);
        vips->legacy->claims[vips->legacy->count++] = claim;
        assume_able(vips);
    }
}

static void receive_anycast(struct vips *vips, const struct handoff_message *message)
{
    struct anycast_legacy *legacy = &vips->legacy->anycast;
    struct anycast_inherited one = {.holds = message->values[0] != 0};
    if (message->type == HANDOFF_VIP_ARP && legacy->arp_count < ARRAY_LEN(legacy->arps)) {
        legacy->arps[legacy->arp_count++] = (struct guard_arp){
            (int)message->values[0], (uint32_t)message->values[1], (uint32_t)message->values[2]};
    } else if (message->type == HANDOFF_VIP_ANYCAST && legacy->count < VIP_HELD_MAX &&
               addr_parse_ip(message->address, strlen(message->address), &one.address) == RC_OK) {
        legacy->addresses[legacy->count++] = one;
        assume_able(vips);
    }
}

static void receive_kept(struct vips *vips, const struct handoff_message *message)
{
    struct beat_legacy *legacy = vips->legacy;
    struct addr addr;
    if (message->type == HANDOFF_VIP_KEPT && legacy->inherited_count < CLAIM_VIPS_MAX &&
        addr_parse_ip(message->address, strlen(message->address), &addr) == RC_OK) {
        struct beat_inherited *kept = beat_legacy_add(legacy);
        kept->key = message->values[0];
        kept->addr = addr;
        kept->link =
            (struct vip_quiet_link){(int)message->values[1], (uint32_t)(message->values[2] >> 32),
                                    (uint32_t)message->values[2]};
        assume_able(vips);
    } else if (message->type == HANDOFF_VIP_BUCKETS && legacy->inherited_count > 0) {
        struct beat_inherited *kept = &legacy->inherited[legacy->inherited_count - 1];
        size_t len = MIN(message->values[0], sizeof(message->text));
        len = MIN(len, sizeof(kept->table) - kept->table_len);
        memcpy(kept->table + kept->table_len, message->text, len);
        kept->table_len += len;
    }
}

static void receive_forwarding(struct beat_legacy *legacy, struct handoff_message *message)
{
    struct steers *steers = &legacy->steers;
    if (message->type == HANDOFF_VIP_TABLE && message->fd >= 0) {
        if (!steers->is_open) {
            *steers = (struct steers){.is_open = true, .fds = {-1, -1, -1}};
        }
        if (message->values[0] < STEER_FDS) {
            steers->fds[message->values[0]] = handoff_take_fd(message);
        }
    } else if (message->type == HANDOFF_VIP_TABLE && steers->count < STEERS_MAX) {
        steers->count +=
            steers->is_open && addr_parse_ip(message->address, strlen(message->address),
                                             &steers->list[steers->count].address) == RC_OK;
    }
}

int vips_receive(struct vips *vips, struct handoff_message *message, struct err_info *err)
{
    if (message->type == HANDOFF_VIP_SOCKET) {
        return receive_socket(vips, message, err);
    }
    if (message->type == HANDOFF_VIP_COUNTER && vips->legacy == NULL && vips->fd >= 0) {
        vips->legacy = mem_new(sizeof(*vips->legacy));
        vips->legacy->counter = message->values[0];
    } else if (message->type == HANDOFF_VIP_CLAIM && vips->legacy != NULL) {
        receive_claim(vips, message);
    } else if (vips->legacy != NULL) {
        receive_anycast(vips, message);
        receive_kept(vips, message);
        receive_forwarding(vips->legacy, message);
    }
    return RC_OK;
}
