/*
 * A message is a JSON object. A UDP probe is a mark of four bytes and the index of its port.
 */
#include "node/control/join/join_probe.h"

#include "node/base/byte_order.h"
#include "node/vip/links/udp_observer.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { PROBE_BYTES = UDP_OBSERVER_PROBE_BYTES };

#define MESSAGE_FORMAT "{sI sI sI s[iiiii] s[iiii] ss ss ss ss}"

size_t join_message_write(const struct join_message *message, char out[JOIN_MESSAGE_MAX])
{
    const int *ports = message->ports;
    const struct join_results *results = &message->results;
    char address[ADDR_TEXT_MAX], advertised[ADDR_TEXT_MAX], namesake[ADDR_TEXT_MAX];
    json_t *json =
        json_pack(MESSAGE_FORMAT, "cookie", (json_int_t)message->cookie, "sent",
                  (json_int_t)message->sent_ms, "wall", (json_int_t)message->wall_ms, "ports",
                  ports[0], ports[1], ports[2], ports[3], ports[4], "results", results->connected,
                  results->rejected, results->arrived, results->observes, "name", message->name,
                  "address", addr_format(&message->address, address), "advertised",
                  addr_format(&message->advertised, advertised), "namesake",
                  addr_format(&message->namesake, namesake));
    if (addr_port(&message->admin) != 0) {
        (void)json_object_set_new(json, "admin",
                                  json_string(addr_format(&message->admin, address)));
    }
    size_t len = json_dumpb(json, out, JOIN_MESSAGE_MAX, JSON_COMPACT);
    json_decref(json);
    return len <= JOIN_MESSAGE_MAX ? len : 0;
}

static struct addr parse_or_unset(const char *text)
{
    struct addr addr;
    return addr_parse(text, &addr, NULL) == RC_OK ? addr : (struct addr){0};
}

bool join_message_read(const uint8_t *bytes, size_t len, struct join_message *ret_message)
{
    int *ports = ret_message->ports;
    struct join_results *results = &ret_message->results;
    json_int_t cookie = 0, sent_ms = 0, wall_ms = 0;
    const char *name = "", *address = "", *advertised = "", *namesake = "";
    json_t *json = json_loadb((const char *)bytes, len, 0, NULL);
    bool is_valid = json_unpack(json, MESSAGE_FORMAT, "cookie", &cookie, "sent", &sent_ms, "wall",
                                &wall_ms, "ports", &ports[0], &ports[1], &ports[2], &ports[3],
                                &ports[4], "results", &results->connected, &results->rejected,
                                &results->arrived, &results->observes, "name", &name, "address",
                                &address, "advertised", &advertised, "namesake", &namesake) == 0 &&
                    strlen(name) < sizeof(ret_message->name) &&
                    (uint64_t)(sent_ms | wall_ms) >> 60 == 0;
    for (size_t i = 0; is_valid && i < JOIN_PORT_COUNT; i++) {
        is_valid = ports[i] >= 0 && ports[i] <= UINT16_MAX;
    }
    ret_message->cookie = cookie;
    ret_message->sent_ms = sent_ms;
    ret_message->wall_ms = wall_ms;
    (void)snprintf(ret_message->name, sizeof(ret_message->name), "%s", name);
    ret_message->address = parse_or_unset(address);
    ret_message->advertised = parse_or_unset(advertised);
    ret_message->namesake = parse_or_unset(namesake);
    const char *admin = json_string_value(json_object_get(json, "admin"));
    ret_message->admin = parse_or_unset(admin != NULL ? admin : "");
    json_decref(json);
    return is_valid;
}

void join_probe_init(struct join_probe *probe, const struct addr *local, const struct addr *remote)
{
    *probe = (struct join_probe){
        .local = *local, .remote = *remote, .senders = {-1, -1, -1, -1, -1}, .observer = -1};
    addr_set_port(&probe->local, 0);
}

static void close_socket(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = -1;
}

void join_probe_deinit(struct join_probe *probe)
{
    for (size_t i = 0; i < JOIN_PORT_COUNT; i++) {
        close_socket(&probe->senders[i]);
    }
    close_socket(&probe->observer);
}

void join_probe_observe(struct join_probe *probe, uint32_t mark)
{
    close_socket(&probe->observer);
    probe->observer = udp_observer_open(probe->remote.sa.sa_family, mark);
    probe->results.observes = probe->observer >= 0;
}

/* Returns 0 once a TCP port has accepted the connection, or else an errno value. */
static int send_probe(struct join_probe *probe, enum join_port index, int port, uint32_t mark)
{
    int *fd = &probe->senders[index];
    int type = join_port_type(index);
    struct addr to = probe->remote;
    uint8_t payload[PROBE_BYTES] = {[PROBE_BYTES - 1] = (uint8_t)index};
    addr_set_port(&to, (uint16_t)port);
    put_be32(payload, mark);
    if (*fd < 0) {
        *fd = socket(to.sa.sa_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        (void)bind(*fd, &probe->local.sa, addr_len(&probe->local)); /* fails behind NAT */
    }
    if (connect(*fd, &to.sa, addr_len(&to)) != 0) {
        return errno == EISCONN ? 0 : errno;
    }
    if (type == SOCK_STREAM) {
        return 0;
    }
    return send(*fd, payload, sizeof(payload), 0) < 0 ? errno : EINPROGRESS;
}

void join_probe_step(struct join_probe *probe, const int ports[JOIN_PORT_COUNT], uint32_t mark)
{
    struct join_results *results = &probe->results;
    if (probe->observer >= 0) {
        results->arrived |= udp_observer_read(probe->observer, probe->remote.sa.sa_family);
    }
    for (enum join_port i = 0; i < JOIN_PORT_COUNT; i++) {
        if (ports[i] == 0 || ((results->connected | results->rejected) & 1 << i) != 0) {
            continue;
        }
        int error = send_probe(probe, i, ports[i], mark);
        /* EPERM is what a sender gets when its own firewall drops the datagram. */
        if (error != EINPROGRESS && error != EALREADY && error != EPERM) {
            *(error == 0 ? &results->connected : &results->rejected) |= 1 << i;
            close_socket(&probe->senders[i]);
        }
    }
}
