/*
 * Anything that could have hidden a response restarts the silence of all hosts.
 */
#include "node/vip/links/link_survey.h"

#include "node/base/mem.h"
#include "node/vip/links/beacon.h"

#include <string.h>
#include <unistd.h>

enum { MISSED_MAX = 3, PAUSE_MS = 3000, IDLE_MS = 5000, READS_MAX = 512 };

struct link_survey *link_survey_new(int ifindex, uint64_t self)
{
    struct link_survey *survey = mem_new(sizeof(*survey));
    survey->ifindex = ifindex;
    survey->self = self;
    survey->beacon_fd = -1;
    if (neigh_open(&survey->neigh, NULL) != RC_OK) {
        MEM_FREE(survey);
    }
    return survey;
}

static void close_beacons(struct link_survey *survey)
{
    if (survey->beacon_fd >= 0) {
        (void)close(survey->beacon_fd);
        survey->beacon_fd = -1;
    }
}

void link_survey_free(struct link_survey *survey)
{
    close_beacons(survey);
    neigh_close(&survey->neigh);
    mem_free(survey);
}

bool link_survey_has_gateway(const struct link_survey *survey)
{
    return survey->has_gateway_mac && survey->gateway_missed <= MISSED_MAX;
}

bool link_survey_covers(const struct link_survey *survey, const struct machine *machine,
                        const struct addr *address)
{
    uint8_t prefix = 0;
    const struct netlink_link *around = machine_link_around(machine, address, &prefix);
    return around != NULL && around->link.ifindex == survey->ifindex &&
           address->sa.sa_family == survey->source.sa.sa_family;
}

static void restart_silence(struct link_survey *survey)
{
    for (size_t i = 0; i < survey->host_count; i++) {
        survey->hosts[i].silent_since_ms = survey->now_ms;
        survey->hosts[i].has_responded = false;
    }
}

static void on_response(void *ctx, int ifindex, const struct neigh_said *said)
{
    struct link_survey *survey = ctx;
    if (ifindex == survey->ifindex && addr_compare(&said->address, &survey->gateway) == 0) {
        if (survey->has_gateway_mac && memcmp(survey->gateway_mac, said->mac, NEIGH_MAC_LEN) != 0) {
            survey->gateway_changed_ms = survey->now_ms;
            restart_silence(survey);
        }
        memcpy(survey->gateway_mac, said->mac, NEIGH_MAC_LEN);
        survey->has_gateway_mac = true;
        survey->gateway_missed = 0;
    }
    for (size_t i = 0; i < survey->host_count; i++) {
        struct link_host *host = &survey->hosts[i];
        if (addr_compare(&said->address, &host->address) == 0) {
            host->silent_since_ms = survey->now_ms;
            host->has_responded = true;
            host->missed = 0;
        }
    }
}

static void on_bad_frame(void *ctx UNUSED)
{
}

static void read_beacons(struct link_survey *survey)
{
    uint8_t packet[NEIGH_FRAME_MAX];
    for (size_t reads = 0; reads < READS_MAX; reads++) {
        ssize_t len = recv(survey->beacon_fd, packet, sizeof(packet), 0);
        if (len < 0) {
            return;
        }
        uint64_t member = beacon_parse(packet, (size_t)len, survey->self);
        for (size_t i = 0; member != 0 && i < survey->host_count; i++) {
            if (survey->hosts[i].member == member) {
                survey->hosts[i].silent_since_ms = survey->now_ms;
                survey->hosts[i].has_responded = true;
            }
        }
    }
}

static void find_addresses(struct link_survey *survey, struct machine *machine)
{
    struct addr gateway = {0};
    if (machine_find_gateway(machine, AF_INET, survey->ifindex, survey->now_ms, &gateway) !=
            RC_OK &&
        machine_find_gateway(machine, AF_INET6, survey->ifindex, survey->now_ms, &gateway) !=
            RC_OK) {
        gateway = (struct addr){0};
    }
    if (gateway.sa.sa_family != survey->gateway.sa.sa_family) {
        close_beacons(survey);
    }
    survey->gateway = gateway;
    survey->source = (struct addr){0};
    for (size_t i = 0; i < machine->address_count; i++) {
        const struct netlink_address *own = &machine->addresses[i];
        uint8_t prefix = 0;
        if (own->ifindex == survey->ifindex && own->address.sa.sa_family == gateway.sa.sa_family &&
            machine_link_around(machine, &own->address, &prefix) != NULL) {
            survey->source = own->address;
            return;
        }
    }
}

void link_survey_read(struct link_survey *survey, struct machine *machine, uint64_t now_ms)
{
    static const struct neigh_ops ops = {.said = on_response, .bad = on_bad_frame};
    bool has_paused = now_ms - survey->now_ms > PAUSE_MS;
    survey->now_ms = now_ms;
    find_addresses(survey, machine);
    for (size_t reads = 0; reads <= 4 * survey->host_count; reads += NEIGH_READS) {
        neigh_read(&survey->neigh, &ops, survey);
    }
    if (survey->beacon_fd >= 0) {
        read_beacons(survey);
    }
    if (has_paused || survey->beacon_fd < 0 || !link_survey_has_gateway(survey)) {
        restart_silence(survey);
    }
}

const struct link_host *link_survey_host(struct link_survey *survey, const struct addr *address,
                                         uint64_t member)
{
    for (size_t i = 0; i < survey->host_count; i++) {
        struct link_host *host = &survey->hosts[i];
        if (host->member == member && addr_compare(&host->address, address) == 0) {
            host->is_wanted = true;
            return host;
        }
    }
    if (survey->host_count == LINK_SURVEY_HOSTS_MAX) {
        return NULL;
    }
    survey->hosts[survey->host_count] = (struct link_host){.address = *address,
                                                           .member = member,
                                                           .silent_since_ms = survey->now_ms,
                                                           .is_wanted = true};
    return &survey->hosts[survey->host_count++];
}

static void send_frame(struct link_survey *survey, const struct neigh_frame *frame)
{
    if (neigh_send(&survey->neigh, survey->ifindex, frame) != RC_OK) {
        restart_silence(survey);
    }
}

static void send_probe(struct link_survey *survey, const struct machine *machine,
                       const uint8_t *mac, const struct addr *target)
{
    struct neigh_frame frame;
    struct addr source = {0};
    (void)machine_source(machine, survey->ifindex, target, &source); /* a probe needs none */
    if (target->sa.sa_family == AF_INET) {
        neigh_arp_request(&frame, mac, &source, target);
    } else {
        neigh_solicit(&frame, mac, &source, target);
    }
    send_frame(survey, &frame);
}

static void send_beacons(struct link_survey *survey, const uint8_t *mac,
                         const struct link_host *host)
{
    struct neigh_frame frame;
    const struct beacon beacon = {
        .from = survey->self,
        .to = host->member,
        .source = survey->source,
        .target = host->address,
        .gateway = survey->gateway,
        .mac = mac,
        .gateway_mac = survey->gateway_mac,
    };
    beacon_forwarded(&frame, &beacon);
    send_frame(survey, &frame);
    if (host->missed > MISSED_MAX) { /* never use the address of a host that is on this link */
        beacon_reflected(&frame, &beacon);
        send_frame(survey, &frame);
    }
}

void link_survey_send(struct link_survey *survey, const struct machine *machine)
{
    struct addr watched[LINK_SURVEY_HOSTS_MAX + 1] = {survey->gateway};
    size_t count = 0;
    for (size_t i = 0; i < survey->host_count; i++) {
        if (survey->hosts[i].is_wanted) {
            survey->hosts[i].is_wanted = false;
            watched[count + 1] = survey->hosts[i].address;
            survey->hosts[count++] = survey->hosts[i];
        }
    }
    survey->host_count = count;
    if (count == 0) {
        close_beacons(survey); /* its filter runs for every packet of the link */
        if (survey->now_ms - survey->sent_ms < IDLE_MS) {
            return;
        }
    }
    survey->sent_ms = survey->now_ms;
    survey->gateway_missed++;
    const struct netlink_link *link = machine_link(machine, survey->ifindex);
    if (link == NULL || survey->source.sa.sa_family == AF_UNSPEC ||
        neigh_watch(&survey->neigh, watched, count + 1, NULL) != RC_OK) {
        restart_silence(survey);
        return;
    }
    if (count > 0 && survey->beacon_fd < 0) {
        survey->beacon_fd = beacon_open(survey->ifindex, survey->source.sa.sa_family);
    }
    send_probe(survey, machine, link->link.mac, &survey->gateway);
    for (size_t i = 0; i < count; i++) {
        struct link_host *host = &survey->hosts[i];
        host->missed++;
        send_probe(survey, machine, link->link.mac, &host->address);
        if (host->member != 0 && survey->has_gateway_mac) {
            send_beacons(survey, link->link.mac, host);
        }
    }
}
