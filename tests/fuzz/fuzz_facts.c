/* unit: node_control */
/*
 * What a member may say of itself, as the parts of a node read it: how it fares, what it carries,
 * its keys, listeners, reports and problems, its votes on endpoints, and its virtual addresses all
 * the way into the claims.
 *
 * The input is a list of facts: member (1), topic (1), length of the key (1) and of the value (2),
 * key, value. Keys of endpoints, Shards and addresses are the number 1, so that inputs meet them.
 */
#include "tests/fuzz/claim_ops.h"

#include "gossip/core/core.h"
#include "node/base/mem.h"
#include "node/control/cluster/condition.h"
#include "node/control/cluster/listeners.h"
#include "node/control/cluster/votes.h"
#include "node/control/failover/vips_int.h"
#include "node/control/keys/keyring_int.h"
#include "node/control/ownership/load.h"
#include "node/control/problems/problem_table.h"
#include "node/control/routing/routing_int.h"
#include "node/control/traffic/reports.h"

#include <stdio.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SELF = 1, PEERS = 2, KEY = 1 };

struct world {
    struct gossip *core;
    struct facts *facts;
    struct votes *votes;
    struct reports reports;
    struct problem_table problems;
    struct claim_core *claims;
    struct vips_memory memory;
    uint64_t said[PEERS]; /* changes of each peer */
    uint64_t now_ms;
};

/* ---- what the core calls ---- */

static void on_fact(void *ctx, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                    const void *value, size_t value_len)
{
    struct world *world = ctx;
    facts_heard(world->facts, member, topic, key, key_len, value, value_len);
    votes_heard(world->votes, member, topic, key, key_len, value, value_len);
    if (topic == FACT_REPORTS) {
        reports_heard(&world->reports, member, topic, key, key_len, value, value_len);
    } else if (topic == FACT_PROBLEMS && key_len == PROBLEM_ID_LEN) {
        problem_table_set(&world->problems, world->core, member, key, value, value_len);
    }
}

static void on_problem(void *arg UNUSED, struct problem_entry *entry, bool ends UNUSED)
{
    const struct problem_record *record = &entry->record;
    ASSERT(problem_severity_name(record->severity)[0] != '\0');
    for (const char *at = record->message; *at != '\0'; at++) {
        ASSERT(*at >= ' ' && *at <= '~');
    }
}

static void on_gossip_event(void *ctx, enum gossip_event event, const struct gossip_member *member,
                            const char *text)
{
    (void)ctx, (void)event, (void)member, (void)text;
}

static void on_schedule(void *ctx, uint64_t deadline_ms)
{
    (void)ctx, (void)deadline_ms;
}

static const struct gossip_ops gossip_ops = {
    .fact = on_fact, .event = on_gossip_event, .schedule = on_schedule};

static void on_vote(void *arg, uint64_t key)
{
    const struct world *world = arg;
    struct vote vote;
    for (uint64_t id = SELF + 1; id <= SELF + PEERS; id++) {
        if (votes_of(world->votes, id, key, &vote)) {
            ASSERT(vote.vote == CHECK_UP || vote.vote == CHECK_DOWN);
            ASSERT(strlen(vote.why) < sizeof(vote.why));
        }
    }
}

static void on_observer(void *arg)
{
    const struct world *world = arg;
    size_t count = 0;
    struct observer *observers = votes_observers(world->votes, &count);
    ASSERT(count <= PEERS);
    mem_free(observers);
}

static const struct votes_ops votes_ops = {on_vote, on_observer};

/* ---- reading ---- */

static void read_condition(const struct world *world, uint64_t member)
{
    struct condition condition;
    if (condition_of(world->core, member, &condition)) {
        ASSERT(condition.disk != NULL && strlen(condition.reason) < sizeof(condition.reason));
    }
}

static void read_load(const struct world *world)
{
    char id[] = "gold";
    struct shard shard = {.id = id, .order = KEY};
    const struct owner_candidate peers[PEERS] = {{.id = 2, .name = "r2"}, {.id = 3, .name = "r3"}};
    struct routing routing = {.sharding = {.shards = {.list = {&shard}, .count = 1}}};
    routing.sharding.view = owner_view_new(peers, PEERS, SELF, 0);
    json_t *nodes = json_pack("[{s:s},{s:s}]", "id", "2", "id", "3");
    load_show(&routing, world->core, id, nodes);
    for (size_t i = 0; i < PEERS; i++) {
        const json_t *node = json_array_get(nodes, i);
        ASSERT(json_integer_value(json_object_get(node, "requestsPerSecond")) >= 0);
        ASSERT(json_is_integer(json_object_get(node, "connectionsPerSecond")));
    }
    json_decref(nodes);
    owner_view_free(unconst(routing.sharding.view));
}

static void read_vips(struct world *world, uint64_t member)
{
    struct vips *vips = mem_new(sizeof(*vips));
    struct vips_told told;
    vips->control = &(struct control){.core = world->core};
    if (vips_told_read(vips, KEY, member, &told)) {
        ASSERT(strlen(told.link) < sizeof(told.link) && strlen(told.problem) < VIPS_PROBLEM_MAX);
    }
    mem_free(vips);

    struct vip_entry entries[] = {{.key = KEY, .able = true, .ifindex = 1},
                                  {.key = KEY + 1, .ifindex = 1}};
    const struct vips_set set = {.entries = entries, .count = ARRAY_LEN(entries)};
    struct beat_world *made =
        vips_world_new(world->core, &set, true, &world->memory, world->now_ms);
    ASSERT(made->claim.member_count == PEERS && made->claim.vip_count == set.count);
    claim_set_world(world->claims, &made->claim, world->now_ms);
    beat_world_free(made);
    for (int i = 0; i < 20; i++) {
        world->now_ms += CLAIM_BEAT_MS;
        claim_tick(world->claims, world->now_ms);
        ASSERT(claim_held(world->claims) <= claim_count(world->claims));
    }
}

static void read_keys(const struct world *world, uint64_t member)
{
    struct keyring_said said;
    keyring_hear(world->core, member, &said);
    ASSERT(said.count <= KEY_FILE_KEYS_MAX && strlen(said.problem) < sizeof(said.problem));
}

static void read_listeners(const struct world *world)
{
    struct listeners *listeners = listeners_new();
    const struct addr *to = &gossip_member_at(world->core, 1)->addr;
    (void)listeners_update(listeners, world->core, &(struct listeners_input){0},
                           (struct gossip_now){.mono_ms = world->now_ms});
    for (int is_udp = 0; is_udp < 2; is_udp++) {
        ASSERT(listeners_find(listeners, to, is_udp) <= LISTEN_CLOSED_PORT);
        (void)listeners_tcp_is_open(listeners, to, is_udp, false);
    }
    listeners_free(listeners);
}

/* ---- saying ---- */

/* One change as the core takes it from whoever passes it on. */
static void say(struct world *world, uint64_t member, struct gossip_fact *fact)
{
    uint64_t *said = &world->said[member - SELF - 1];
    const struct gossip_fact *facts[] = {fact};
    fact->version = *said + 1;
    struct fact_delta delta = {.member = member,
                               .generation = 1,
                               .epoch = 1,
                               .after = *said,
                               .upto = *said + 1,
                               .known = *said + 1,
                               .facts = facts,
                               .fact_count = 1};
    ASSERT(fact_take(world->core, &delta));
    *said += 1;
}

static void world_init(struct world *world)
{
    struct gossip_self self = {.id = SELF, .generation = 1, .name = "r1"};
    struct err_info err = {0};
    ASSERT(addr_parse("192.0.2.1:7946", &self.addr, &err) == RC_OK);
    *world = (struct world){.now_ms = 1000, .problems.on_change = on_problem};
    world->facts = facts_new();
    world->core = gossip_new(&self, &(struct gossip_settings){0}, &gossip_ops, world, 1);
    reports_init(&world->reports, world->core);
    world->votes = votes_new(world->core, world->facts);
    votes_listen(world->votes, &votes_ops, world);
    world->claims = claim_new(SELF, 1, &claim_ops, NULL);
    for (uint64_t id = SELF + 1; id <= SELF + PEERS; id++) {
        struct gossip_member member = {.id = id, .generation = 1, .addr = self.addr};
        member.name[0] = 'r';
        member.name[1] = (char)('0' + id);
        (void)snprintf(member.version, sizeof(member.version), "%s", id % 2 ? "0.2.0" : "0.4.0");
        ASSERT(gossip_load_member(world->core, &member, &err) == RC_OK);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world world;
    world_init(&world);
    while (size >= 5) {
        uint64_t member = SELF + 1 + data[0] % PEERS;
        struct gossip_fact fact = {.topic = (uint16_t)(1 + data[1] % FACT_PROBLEMS)};
        size_t key_len = MIN((size_t)data[2] % (FACT_KEY_MAX + 1), size - 5);
        size_t len = (size_t)(data[3] << 8 | data[4]) % (FACT_VALUE_MAX + 1);
        len = MIN(len, size - 5 - key_len);
        fact.key_len = (uint16_t)key_len;
        fact.key = data + 5;
        fact.value_len = (uint32_t)len;
        fact.value = len != 0 ? data + 5 + key_len : NULL;
        say(&world, member, &fact);
        read_condition(&world, member);
        read_vips(&world, member);
        read_keys(&world, member);
        data += 5 + key_len + len;
        size -= 5 + key_len + len;
    }
    read_load(&world);
    read_listeners(&world);
    problem_table_merge(&world.problems, world.core);
    json_decref(reports_about(&world.reports, "a/b"));
    reports_expire(&world.reports, UINT64_MAX);
    ASSERT(json_object_size(world.reports.withdrawn) == 0);
    claim_stop(world.claims, world.now_ms);
    claim_free(world.claims);
    vips_memory_deinit(&world.memory);
    votes_free(world.votes);
    gossip_free(world.core);
    facts_free(world.facts);
    reports_deinit(&world.reports);
    problem_table_clear(&world.problems);
    return 0;
}
