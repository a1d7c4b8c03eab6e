/*
 * Sums of counters, and facts about them; see the header.
 */
#include "node/control/ownership/load.h"

#include "gossip/net/gossip_net.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/routing/routing_int.h"
#include "proto/facts.pb-c.h"

#include <stdlib.h>
#include <string.h>

enum {
    LOAD_MS = 5000,
    NOTICEABLE = 8, /* a change by more than one part in so many */
    SHARD_KEY_BYTES = 8,
};

static void put_key(uint64_t shard, uint8_t ret_key[SHARD_KEY_BYTES])
{
    for (size_t i = 0; i < SHARD_KEY_BYTES; i++) {
        ret_key[i] = (uint8_t)(shard >> 8 * i);
    }
}

/* ---- counting ---- */

struct counting {
    const struct routing *routing;
    uint64_t requests[SHARDS_MAX];
    uint64_t connections[SHARDS_MAX];
};

static void add(uint64_t counts[SHARDS_MAX], uint64_t mask, uint32_t count)
{
    for (; count != 0 && mask != 0; mask &= mask - 1) {
        counts[__builtin_ctzll(mask)] += count;
    }
}

/* A Route and a TcpRoute may have the same name, and that of a UdpRoute has a prefix. One that is
 * not active here was handed on, which its owner counts. */
static void count_route(void *ctx, const struct proxy_traffic *traffic)
{
    struct counting *counting = ctx;
    const struct route *route = NULL;
    HASH_FIND_STR(counting->routing->routes, traffic->route, route);
    const struct tcp_route *tcp = NULL;
    size_t prefix_len = strlen("udp ");
    if (strncmp(traffic->route, "udp ", prefix_len) == 0) {
        tcp = tcp_route_find(counting->routing, kind_by_name("UdpRoute"),
                             traffic->route + prefix_len);
    } else if (traffic->connections != 0) {
        tcp = tcp_route_find(counting->routing, kind_by_name("TcpRoute"), traffic->route);
    }
    uint64_t mask = route != NULL ? route->mask : 0;
    add(counting->requests, mask, traffic->requests);
    add(counting->connections,
        tcp == NULL   ? mask
        : tcp->active ? tcp->mask
                      : 0,
        traffic->connections);
}

/* ---- saying ---- */

static bool differs(uint32_t now, uint32_t said)
{
    return (now > said ? now - said : said - now) > said / NOTICEABLE;
}

/* False: there is no room among the facts; it is tried again. */
static bool say(struct gossip *core, const struct load_rate *rate)
{
    uint8_t key[SHARD_KEY_BYTES];
    uint8_t value[FACT_VALUE_MAX];
    size_t len = 0;
    put_key(rate->shard, key);
    if (rate->requests != 0 || rate->connections != 0) {
        Skein__Facts__LoadFact fact = SKEIN__FACTS__LOAD_FACT__INIT;
        fact.has_requests = fact.has_connections = true;
        fact.requests = rate->requests;
        fact.connections = rate->connections;
        len = skein__facts__load_fact__pack(&fact, value);
    }
    return gossip_fact_set(core, FACT_LOAD, key, sizeof(key), value, len, gossip_net_now()) ==
           RC_OK;
}

static struct load_rate said_of(const struct load *load, uint64_t shard)
{
    for (size_t i = 0; i < load->said_count; i++) {
        if (load->said[i].shard == shard) {
            return load->said[i];
        }
    }
    return (struct load_rate){.shard = shard};
}

static uint32_t per_second(uint64_t count, uint64_t elapsed_ms)
{
    return (uint32_t)MIN((count * 1000 + elapsed_ms / 2) / elapsed_ms, (uint64_t)UINT32_MAX);
}

/* Shards that are gone carry nothing. */
static void withdraw(const struct load *load, const struct shards *shards, struct gossip *core)
{
    for (size_t i = 0; i < load->said_count; i++) {
        size_t at = 0;
        while (at < shards->count && shards->list[at]->order != load->said[i].shard) {
            at++;
        }
        if (at == shards->count) {
            (void)say(core, &(const struct load_rate){.shard = load->said[i].shard});
        }
    }
}

static void say_all(struct load *load, const struct counting *counting, struct gossip *core,
                    uint64_t elapsed_ms)
{
    const struct shards *shards = &counting->routing->sharding.shards;
    struct load next = {0};
    withdraw(load, shards, core);
    for (size_t i = 0; i < shards->count; i++) {
        struct load_rate said = said_of(load, shards->list[i]->order);
        const struct load_rate now = {
            .shard = said.shard,
            .requests = per_second(counting->requests[i], elapsed_ms),
            .connections = per_second(counting->connections[i], elapsed_ms),
        };
        bool changed =
            differs(now.requests, said.requests) || differs(now.connections, said.connections);
        next.said[next.said_count++] = changed && say(core, &now) ? now : said;
    }
    *load = next;
}

void load_tick(struct load *load, const struct routing *routing, struct gossip *core)
{
    uint64_t now_ms = time_mono_ms();
    if (routing->proxy == NULL || (routing->sharding.shards.count == 0 && load->said_count == 0)) {
        load->since_ms = 0;
        return;
    }
    if (load->since_ms != 0 && now_ms - load->since_ms < LOAD_MS) {
        return;
    }
    struct counting counting = {.routing = routing};
    proxy_take_traffic(routing->proxy, count_route, &counting);
    if (load->since_ms != 0) { /* else it is of nobody knows how long */
        say_all(load, &counting, core, now_ms - load->since_ms);
    }
    load->since_ms = now_ms;
}

/* ---- showing ---- */

static bool is_there(const struct gossip *core, uint64_t id)
{
    const struct gossip_member *member = member_with_id(core, id);
    return member != NULL && status_is_running(member);
}

static void show_node(json_t *node, const struct gossip *core, uint64_t id, uint64_t shard)
{
    uint8_t key[SHARD_KEY_BYTES];
    put_key(shard, key);
    Skein__Facts__LoadFact *fact =
        fact_unpack(core, id, FACT_LOAD, key, sizeof(key), &skein__facts__load_fact__descriptor);
    (void)json_object_set_new(node, "requestsPerSecond",
                              json_integer(fact != NULL ? fact->requests : 0));
    (void)json_object_set_new(node, "connectionsPerSecond",
                              json_integer(fact != NULL ? fact->connections : 0));
    if (fact != NULL) {
        skein__facts__load_fact__free_unpacked(fact, NULL);
    }
}

void load_show(const struct routing *routing, const struct gossip *core, const char *shard,
               json_t *nodes)
{
    const struct shard *found = shards_find(&routing->sharding.shards, shard);
    size_t i;
    json_t *node;
    json_array_foreach(nodes, i, node)
    {
        const char *text = json_string_value(json_object_get(node, "id"));
        uint64_t id = text != NULL ? strtoull(text, NULL, 16) : 0;
        if (found != NULL && is_there(core, id)) {
            show_node(node, core, id, found->order);
        }
    }
}
