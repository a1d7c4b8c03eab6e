/*
 * Encodes, decodes and checks the messages of beat_mail.h. A structure is followed by its arrays,
 * and the reader replaces each of its pointers.
 */
#include "node/vip/beat_mail.h"

#include "node/base/check.h"
#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/vip/steering/steer_int.h"

#include <errno.h>
#include <linux/netlink.h>
#include <string.h>
#include <unistd.h>

/* ---- bytes ---- */

bool beat_bytes_write(int fd, const void *bytes, size_t len)
{
    for (size_t done = 0; done < len;) {
        ssize_t sent = fd_message_send(fd, (const char *)bytes + done, len - done, NULL, 0, 0);
        if (sent <= 0) {
            return false;
        }
        done += (size_t)sent;
    }
    return true;
}

bool beat_bytes_read(int fd, void *bytes, size_t len)
{
    for (size_t done = 0; done < len;) {
        ssize_t got = TEMP_FAILURE_RETRY(recv(fd, (char *)bytes + done, len - done, MSG_WAITALL));
        if (got <= 0) {
            return false;
        }
        done += (size_t)got;
    }
    return true;
}

static void put(struct buf *out, const void *items, size_t count, size_t size)
{
    int rc = count > 0 ? buf_put(out, items, count * size) : RC_OK;
    ASSERT(rc == RC_OK); /* the limits of the counts keep a message below the buffer's */
}

/* Reads from the bytes or, if there are none, from the descriptor. */
struct mail_reader {
    const uint8_t *bytes;
    size_t left;
    int fd;
    bool is_valid;
};

static void take(struct mail_reader *reader, void *out, size_t len)
{
    if (reader->bytes == NULL) {
        reader->is_valid = reader->is_valid && beat_bytes_read(reader->fd, out, len);
    } else if (reader->is_valid && len <= reader->left) {
        memcpy(out, reader->bytes, len);
        reader->bytes += len;
        reader->left -= len;
    } else {
        reader->is_valid = false;
    }
}

/* Never returns NULL. Once the input is invalid, it sets the count to 0. */
static void *take_array(struct mail_reader *reader, size_t *count, size_t max, size_t size)
{
    reader->is_valid = reader->is_valid && *count <= max;
    if (!reader->is_valid) {
        *count = 0;
    }
    void *items = mem_array(*count + 1, size);
    take(reader, items, *count * size);
    if (!reader->is_valid) {
        *count = 0; /* the input ended early */
    }
    return items;
}

/* ---- checks of values ---- */

/* Reading a bool that is neither 0 nor 1 is undefined, so this reads its byte. */
static bool is_flag(const bool *flag)
{
    return *(const uint8_t *)flag <= 1;
}

static bool is_ip(const struct addr *addr)
{
    return addr->sa.sa_family == AF_INET || addr->sa.sa_family == AF_INET6;
}

static bool is_ip_or_unset(const struct addr *addr)
{
    return is_ip(addr) || addr->sa.sa_family == AF_UNSPEC;
}

/* With a port or a scope, an address would no longer compare equal to that of an interface. */
static bool is_plain_ip(const struct addr *addr)
{
    return is_ip(addr) && addr_port(addr) == 0 &&
           (addr->sa.sa_family == AF_INET || addr->in6.sin6_scope_id == 0);
}

static bool is_port(struct steer_port port)
{
    return (port.protocol == IPPROTO_TCP || port.protocol == IPPROTO_UDP) &&
           port.number + port.more <= UINT16_MAX;
}

bool beat_spread_is_valid(const struct steer_spread *spread)
{
    bool is_valid = is_flag(&spread->is_by_client) && spread->port_count <= STEER_PORTS_MAX;
    for (size_t i = 0; is_valid && i < spread->port_count; i++) {
        is_valid = is_port(spread->ports[i]);
    }
    return is_valid;
}

static bool is_offer(const struct share_offer *offer)
{
    bool is_valid = is_flag(&offer->is_shared) && is_flag(&offer->is_multipath) &&
                    is_flag(&offer->is_able) && is_ip_or_unset(&offer->addr) &&
                    offer->weight <= UINT16_MAX && beat_spread_is_valid(&offer->spread) &&
                    offer->required_ports <= offer->spread.port_count &&
                    offer->udp_routes.count <= STEER_PORTS_MAX;
    for (size_t i = 0; is_valid && i < offer->udp_routes.count; i++) {
        const struct steer_udp_route *route = &offer->udp_routes.list[i];
        is_valid = is_port(route->port) && route->group >= 1 && route->group <= STEER_FLOW_GROUPS;
    }
    return is_valid;
}

static bool is_address(const struct beat_address *address)
{
    return is_plain_ip(&address->addr) && address->ifindex >= 0 &&
           (unsigned)address->use <= ADDRESS_CONNECTED &&
           address->scan.used.bytes[STEER_REST / 8] <= 1;
}

/* The thread uses the ID 0 for "no node". */
static bool is_member(const struct claim_member *member, const struct beat_member *route)
{
    return member->id != 0 && is_flag(&member->is_up) && is_flag(&member->counts) &&
           is_flag(&member->ready) && is_flag(&member->in_step) && is_flag(&route->has_reports) &&
           is_ip_or_unset(&route->addr);
}

static bool is_anycast_request(const struct anycast_request *request)
{
    return is_plain_ip(&request->address) && request->key != 0 && is_flag(&request->hold) &&
           is_flag(&request->is_failover) && is_flag(&request->is_multipath);
}

/* ---- worlds ---- */

void beat_world_encode(const struct beat_world *world, struct buf *out)
{
    static const struct share_offer no_offer;
    const struct claim_world *claim = &world->claim;
    buf_reset(out);
    put(out, world, 1, sizeof(*world));
    put(out, claim->members, claim->member_count, sizeof(*claim->members));
    put(out, world->members, claim->member_count, sizeof(*world->members));
    put(out, world->anycast, world->anycast_count, sizeof(*world->anycast));
    put(out, claim->vips, claim->vip_count, sizeof(*claim->vips));
    for (size_t i = 0; i < claim->vip_count; i++) {
        put(out, claim->vips[i].candidates, claim->vips[i].candidate_count,
            sizeof(struct claim_candidate));
    }
    for (size_t i = 0; i < claim->vip_count; i++) {
        put(out, claim->vips[i].told, claim->vips[i].told_count, sizeof(struct claim_told));
    }
    for (size_t i = 0; i < claim->vip_count; i++) {
        /* An offer is large, and that of a Failover address is all zero. */
        const uint8_t has_offer =
            world->offers != NULL && memcmp((const uint8_t *)&world->offers[i],
                                            (const uint8_t *)&no_offer, sizeof(no_offer)) != 0;
        put(out, &world->addresses[i], 1, sizeof(*world->addresses));
        put(out, &has_offer, 1, 1);
        if (has_offer) {
            put(out, &world->offers[i], 1, sizeof(no_offer));
        }
    }
}

static void take_vips(struct mail_reader *reader, struct beat_world *world)
{
    size_t *count = &world->claim.vip_count;
    struct claim_vip *vips = take_array(reader, count, CLAIM_VIPS_MAX, sizeof(*vips));
    size_t candidate_count = 0, told_count = 0;
    world->claim.vips = vips;
    for (size_t i = 0; i < *count; i++) {
        reader->is_valid &= vips[i].key > (i > 0 ? vips[i - 1].key : 0) &&
                            is_flag(&vips[i].is_routed) &&
                            (unsigned)vips[i].quorum <= CLAIM_QUORUM_MAJORITY &&
                            vips[i].candidate_count <= CLAIM_MEMBERS_MAX + 1 &&
                            vips[i].told_count <= CLAIM_MEMBERS_MAX + 1;
        candidate_count += vips[i].candidate_count;
        told_count += vips[i].told_count;
    }
    struct claim_candidate *candidates = world->storage[0] =
        take_array(reader, &candidate_count, reader->left, sizeof(*candidates));
    struct claim_told *told = world->storage[1] =
        take_array(reader, &told_count, reader->left, sizeof(*told));
    for (size_t i = 0; i < candidate_count; i++) {
        reader->is_valid &= is_flag(&candidates[i].preferred);
    }
    world->addresses = mem_array(*count + 1, sizeof(*world->addresses));
    world->offers = mem_array(*count + 1, sizeof(*world->offers));
    for (size_t i = 0; reader->is_valid && i < *count; i++) {
        uint8_t has_offer = 0;
        vips[i].candidates = candidates;
        vips[i].told = told;
        candidates += vips[i].candidate_count;
        told += vips[i].told_count;
        take(reader, &world->addresses[i], sizeof(*world->addresses));
        take(reader, &has_offer, 1);
        take(reader, &world->offers[i], has_offer != 0 ? sizeof(*world->offers) : 0);
        reader->is_valid &= is_address(&world->addresses[i]) && is_offer(&world->offers[i]);
    }
}

struct beat_world *beat_world_decode(const void *bytes, size_t len)
{
    struct mail_reader reader = {.bytes = bytes, .left = len, .is_valid = true};
    struct beat_world head = {0};
    take(&reader, &head, sizeof(head));
    if (!reader.is_valid || !is_flag(&head.claim.ready)) {
        return NULL;
    }
    struct beat_world *world = mem_new(sizeof(*world));
    struct claim_world *claim = &world->claim;
    claim->ready = head.claim.ready;
    claim->member_count = head.claim.member_count;
    claim->vip_count = head.claim.vip_count;
    world->anycast_count = head.anycast_count;
    claim->members =
        take_array(&reader, &claim->member_count, CLAIM_MEMBERS_MAX, sizeof(*claim->members));
    world->members =
        take_array(&reader, &claim->member_count, CLAIM_MEMBERS_MAX, sizeof(*world->members));
    for (size_t i = 0; i < claim->member_count; i++) {
        reader.is_valid &= is_member(&claim->members[i], &world->members[i]);
    }
    world->anycast =
        take_array(&reader, &world->anycast_count, VIP_HELD_MAX, sizeof(*world->anycast));
    for (size_t i = 0; i < world->anycast_count; i++) {
        reader.is_valid &= is_anycast_request(&world->anycast[i]);
    }
    take_vips(&reader, world);
    if (!reader.is_valid || reader.left != 0) {
        beat_world_free(world);
        return NULL;
    }
    return world;
}

/* ---- mail ---- */

bool beat_mail_read(int fd, struct beat_mail *ret_mail, struct beat_world **ret_world)
{
    struct beat_mail *mail = ret_mail;
    *ret_world = NULL;
    if (!beat_bytes_read(fd, mail, sizeof(*mail)) || (unsigned)mail->order > STALL_REFUSE_TRAFFIC ||
        (unsigned)mail->ending > BEAT_DETACH || !is_flag(&mail->with_anycast) ||
        !is_flag(&mail->with_forwarding) || !is_flag(&mail->drain) ||
        !is_flag(&mail->drain_changed) || mail->move_count > BEAT_MOVES_MAX ||
        mail->keys.count > KEY_FILE_KEYS_MAX || mail->world_len > BEAT_MESSAGE_BYTES_MAX) {
        return false;
    }
    if (mail->world_len == 0) {
        return true;
    }
    void *bytes = mem_new(mail->world_len);
    if (beat_bytes_read(fd, bytes, mail->world_len)) {
        *ret_world = beat_world_decode(bytes, mail->world_len);
    }
    mem_free(bytes);
    return *ret_world != NULL;
}

/* ---- reports ---- */

bool beat_report_write(int fd, const struct beat_report *report)
{
    const struct footprint *footprint = &report->footprint;
    struct buf out;
    buf_init(&out, BEAT_MESSAGE_BYTES_MAX);
    put(&out, report, 1, sizeof(*report));
    put(&out, report->shares, report->share_count, sizeof(*report->shares));
    put(&out, report->views, report->view_count, sizeof(*report->views));
    put(&out, report->anycast, report->anycast_count, sizeof(*report->anycast));
    put(&out, report->events, report->event_count, sizeof(*report->events));
    put(&out, footprint->addresses, footprint->address_count, sizeof(*footprint->addresses));
    bool is_sent = beat_bytes_write(fd, out.data, out.len);
    buf_deinit(&out);
    return is_sent;
}

struct beat_report *beat_report_read(int fd)
{
    const size_t max = 4 * (size_t)VIP_HELD_MAX;
    struct mail_reader reader = {.fd = fd, .is_valid = true};
    struct beat_report *report = mem_new(sizeof(*report));
    struct footprint *footprint = &report->footprint;
    take(&reader, report, sizeof(*report));
    report->shares = take_array(&reader, &report->share_count, max, sizeof(*report->shares));
    report->views = take_array(&reader, &report->view_count, max, sizeof(*report->views));
    report->anycast = take_array(&reader, &report->anycast_count, max, sizeof(*report->anycast));
    report->events = take_array(&reader, &report->event_count, max, sizeof(*report->events));
    footprint->addresses =
        take_array(&reader, &footprint->address_count, max, sizeof(*footprint->addresses));
    if (!reader.is_valid) {
        beat_report_free(report);
        return NULL;
    }
    return report;
}

/* ---- legacies ---- */

bool beat_arps_are_valid(const struct guard_arp *arps, size_t count)
{
    enum { ARP_IGNORE_MAX = 8, ARP_ANNOUNCE_MAX = 2 };
    bool is_valid = count <= GUARD_ARPS_MAX;
    for (size_t i = 0; is_valid && i < count; i++) {
        is_valid = arps[i].ifindex > 0 && arps[i].ignore <= ARP_IGNORE_MAX &&
                   arps[i].announce <= ARP_ANNOUNCE_MAX;
    }
    return is_valid;
}

static bool is_legacy(const struct beat_legacy *legacy)
{
    const struct anycast_legacy *anycast = &legacy->anycast;
    const struct steers *steers = &legacy->steers;
    bool is_valid = is_flag(&legacy->has_forwarding) && is_flag(&anycast->is_supported) &&
                    is_flag(&steers->is_open) && legacy->count <= CLAIM_VIPS_MAX &&
                    anycast->count <= VIP_HELD_MAX &&
                    steers->count <= (steers->is_open ? STEERS_MAX : 0U) &&
                    beat_arps_are_valid(anycast->arps, anycast->arp_count);
    for (size_t i = 0; is_valid && i < legacy->count; i++) {
        const struct beat_claim *claim = &legacy->claims[i];
        is_valid =
            is_address(&claim->at) && is_flag(&claim->is_pinned) && claim->term <= CLAIM_TERM_MAX;
    }
    for (size_t i = 0; is_valid && i < legacy->inherited_count; i++) {
        const struct beat_inherited *kept = &legacy->inherited[i];
        const struct vip_quiet_link *link = &kept->link;
        const struct guard_arp arp = {link->ifindex, link->arp_ignore, link->arp_announce};
        is_valid = is_plain_ip(&kept->addr) && kept->table_len <= sizeof(kept->table) &&
                   beat_arps_are_valid(&arp, link->ifindex != 0);
    }
    for (size_t i = 0; is_valid && i < anycast->count; i++) {
        is_valid =
            is_plain_ip(&anycast->addresses[i].address) && is_flag(&anycast->addresses[i].holds);
    }
    for (size_t i = 0; is_valid && i < steers->count; i++) {
        is_valid = is_plain_ip(&steers->list[i].address);
    }
    return is_valid;
}

bool beat_legacy_write(int fd, const struct beat_legacy *legacy)
{
    bool is_sent = beat_bytes_write(fd, legacy, sizeof(*legacy)) &&
                   beat_bytes_write(fd, legacy->inherited,
                                    legacy->inherited_count * sizeof(*legacy->inherited));
    for (size_t i = 0; is_sent && legacy->steers.is_open && i < STEER_FDS; i++) {
        is_sent = fd_message_send(fd, "", 1, &legacy->steers.fds[i], 1, 0) == 1;
    }
    return is_sent;
}

/* The keeper writes to the first descriptor with its capabilities, so the type matters. */
static bool take_steer_fds(int fd, int fds[STEER_FDS])
{
    bool is_valid = true;
    for (size_t i = 0; i < STEER_FDS; i++) {
        char byte;
        fds[i] = -1;
        is_valid = is_valid && fd_message_receive(fd, &byte, 1, &fds[i], 1, 0) == 1;
        if (i == STEER_FD_NETLINK) {
            is_valid = is_valid && fd_is_socket(fds[i], AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER);
        } else if (fds[i] >= 0) {
            is_valid = is_valid && fd_is_socket(fds[i], AF_INET, SOCK_STREAM, IPPROTO_TCP);
        }
    }
    if (!is_valid) {
        fds_close(fds, STEER_FDS);
    }
    return is_valid;
}

struct beat_legacy *beat_legacy_read(int fd)
{
    struct mail_reader reader = {.fd = fd, .is_valid = true};
    struct beat_legacy *legacy = mem_new(sizeof(*legacy));
    take(&reader, legacy, sizeof(*legacy));
    legacy->inherited =
        take_array(&reader, &legacy->inherited_count, CLAIM_VIPS_MAX, sizeof(*legacy->inherited));
    if (!reader.is_valid || !is_legacy(legacy) ||
        (legacy->steers.is_open && !take_steer_fds(fd, legacy->steers.fds))) {
        beat_legacy_free(legacy);
        return NULL;
    }
    return legacy;
}
