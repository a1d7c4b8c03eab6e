/*
 * VirtualAddress objects as a node sees them, and the world that members and facts make of them.
 */
#include "tests/unit/proto/objects.h"

#include "node/control/cluster/facts.h"
#include "node/control/failover/vips_int.h"
#include "proto/facts.pb-c.h"

static struct objects *objects;
static uint64_t hlc;
static struct vips_set set;
static char zone[] = "zone", a[] = "a";
static Skein__Pair zone_a;
static Skein__Pair *labels[] = {&zone_a};

/* 10.0.0.0/24 and 2001:db8::/64 are on eth0, everything else nowhere. */
static int find_link(const struct addr *address, const char *name, char ret_name[17],
                     int *ret_ifindex, struct err_info *err)
{
    char ip[ADDR_TEXT_MAX];
    addr_format_ip(address, ip);
    if ((name != NULL && strcmp(name, "eth0") != 0) ||
        (strncmp(ip, "10.0.0.", 7) != 0 && strncmp(ip, "2001:db8::", 10) != 0)) {
        return err_set(err, RC_NOT_FOUND, "no link has %s", ip);
    }
    (void)snprintf(ret_name, 17, "eth0");
    *ret_ifindex = 7;
    return RC_OK;
}

static struct vips_self self = {.labels = labels, .label_count = 1, .link_find = find_link};

static void put(const char *yaml)
{
    const struct kind *kind;
    struct object_message *object = object_of(yaml, &kind);
    char id[OBJECT_ID_MAX + 1];
    uint8_t *bytes;
    size_t len;
    hlc += 1 << 16;
    (void)object_id(kind, object->metadata, id);
    assert_int_equal(object_pack(kind, &object->base, &bytes, &len, NULL), RC_OK);
    struct row row = {.kind = kind->number,
                      .id = id,
                      .id_len = (uint16_t)strlen(id),
                      .hlc = hlc,
                      .created_hlc = hlc,
                      .value = bytes,
                      .value_len = (uint32_t)len};
    struct objects_change change;
    objects_apply(objects, &row, &change);
    objects_change_done(&change);
    mem_free(bytes);
    message_free(&object->base);
}

static void put_vip(const char *name, const char *address, const char *more)
{
    char *yaml = mem_printf("kind: VirtualAddress\nmetadata: {name: %s}\nspec: {address: '%s'%s}\n",
                            name, address, more);
    put(yaml);
    mem_free(yaml);
}

static void build(void)
{
    struct vips_set now;
    vips_set_build(&now, objects, &self, &set);
    set = now;
}

static int set_up(void **state)
{
    (void)state;
    skein__pair__init(&zone_a);
    zone_a.key = zone;
    zone_a.value = a;
    objects = objects_new();
    set = (struct vips_set){0};
    self.cannot = NULL;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    vips_set_deinit(&set);
    objects_free(objects);
    return 0;
}

static const struct vip_entry *named(const char *name)
{
    const struct vip_entry *entry = vips_set_named(&set, name);
    assert_non_null(entry);
    return entry;
}

static void assert_problem(const char *name, const char *text)
{
    const struct vip_entry *entry = named(name);
    assert_false(entry->able);
    if (strstr(entry->problem, text) == NULL) {
        print_error("%s: \"%s\"\n", name, entry->problem);
        fail();
    }
}

static void able(void **state)
{
    (void)state;
    put_vip("web", "10.0.0.5/24", "");
    put_vip("six", "2001:db8::5/64", ", interface: eth0, quorum: None");
    put_vip("gold", "10.0.0.6", ", nodeSelector: zone=a, prefer: zone=a, quorum: Majority");
    build();
    assert_int_equal(set.count, 3);
    assert_true(named("web")->able && named("six")->able && named("gold")->able);
    assert_string_equal(named("web")->link, "eth0");
    assert_int_equal(named("web")->ifindex, 7);
    assert_int_equal(named("web")->quorum, CLAIM_QUORUM_DEFAULT);
    assert_int_equal(named("six")->quorum, CLAIM_QUORUM_NONE);
    assert_int_equal(named("gold")->quorum, CLAIM_QUORUM_MAJORITY);
    assert_false(named("web")->preferred);
    assert_true(named("gold")->preferred);
    for (size_t i = 0; i < set.count; i++) {
        assert_ptr_equal(vips_set_find(&set, set.entries[i].key), &set.entries[i]);
        assert_true(i == 0 || set.entries[i - 1].key < set.entries[i].key);
    }
    assert_null(vips_set_find(&set, 1));
    assert_null(vips_set_named(&set, "other"));
}

static void unable(void **state)
{
    (void)state;
    put_vip("outside", "192.0.2.5/24", "");
    put_vip("elsewhere", "10.0.0.7", ", interface: eth1");
    put_vip("other", "10.0.0.8", ", nodeSelector: zone=b");
    put_vip("shardless", "10.0.0.9", ", shard: gold");
    put_vip("web", "10.0.0.5", "");
    build();
    assert_problem("outside", "no link has 192.0.2.5");
    assert_problem("elsewhere", "no link has");
    assert_problem("other", "does not select this node");
    assert_problem("shardless", "there is no Shard \"gold\"");
    put("kind: Shard\nmetadata: {name: gold}\nspec: {nodeSelector: zone=b}\n");
    build();
    assert_problem("shardless", "does not select this node");
    put("kind: Shard\nmetadata: {name: gold}\nspec: {nodeSelector: zone=a}\n");
    build();
    assert_true(named("shardless")->able);
    self.cannot = "lacks CAP_NET_RAW";
    build();
    assert_problem("web", "lacks CAP_NET_RAW");
    assert_problem("other", "does not select this node"); /* the nearer reason */
}

/* One address is one object's: the older one's. */
static void doubles(void **state)
{
    (void)state;
    put_vip("z-first", "10.0.0.5/24", "");
    put_vip("a-second", "10.0.0.5/25", "");
    put_vip("m-third", "10.0.0.5", ", nodeSelector: zone=b");
    build();
    assert_true(named("z-first")->able);
    assert_problem("a-second", "the older VirtualAddress \"z-first\" has this address");
    assert_problem("m-third", "the older VirtualAddress");
    assert_int_not_equal(named("a-second")->key, named("z-first")->key);
}

/* What is known of an address stays while name and address do. */
static void kept(void **state)
{
    (void)state;
    put_vip("web", "10.0.0.5/24", "");
    build();
    struct vip_entry *entry = vips_set_named(&set, "web");
    entry->view = (struct claim_view){.key = entry->key, .term = 9, .holds = true};
    entry->since_wall_ms = 1234;
    build();
    assert_int_equal(named("web")->view.term, 9);
    assert_int_equal(named("web")->since_wall_ms, 1234);
    put_vip("web", "10.0.0.6/24", "");
    build();
    assert_int_equal(named("web")->view.term, 0);
}

/* ---- the world ---- */

static void ignore_schedule(void *ctx, uint64_t deadline_ms)
{
    (void)ctx;
    (void)deadline_ms;
}

static void ignore_applied(void *ctx, const struct row *row, const struct row *old)
{
    (void)ctx;
    (void)row;
    (void)old;
}

static const struct gossip_ops gossip_ops = {.schedule = ignore_schedule,
                                             .applied = ignore_applied};

static void load_member(struct gossip *core, uint64_t id, enum member_state state, const char *name)
{
    struct gossip_member member = {.id = id, .generation = 1, .incarnation = 1, .state = state};
    (void)snprintf(member.name, sizeof(member.name), "%s", name);
    assert_int_equal(addr_parse("10.0.0.2:7946", &member.addr, NULL), RC_OK);
    assert_int_equal(gossip_load_member(core, &member, NULL), RC_OK);
}

static void world(void **state)
{
    (void)state;
    struct gossip_self me = {.id = 1, .generation = 1, .incarnation = 1, .name = "r1"};
    struct gossip_settings settings = {0};
    struct vips_memory memory = {0};
    struct gossip_now now = {.mono_ms = 1000, .wall_ms = 5000};
    uint8_t bytes[FACT_VALUE_MAX];
    uint8_t key[VIPS_FACT_KEY_BYTES];
    assert_int_equal(addr_parse("10.0.0.1:7946", &me.addr, NULL), RC_OK);
    struct gossip *core = gossip_new(&me, &settings, &gossip_ops, NULL, 1);
    load_member(core, 2, MEMBER_DEAD, "r2");
    load_member(core, 3, MEMBER_LEFT, "r3");
    put_vip("web", "10.0.0.5/24", "");
    put_vip("outside", "192.0.2.5/24", "");
    build();
    /* A fact of our own is no news to us. */
    Skein__Facts__VipFact fact = SKEIN__FACTS__VIP_FACT__INIT;
    fact.has_able = fact.able = true;
    vips_fact_key(named("web")->key, key);
    assert_true(vips_fact_key_of(key, sizeof(key)) == named("web")->key);
    assert_int_equal(vips_fact_key_of(key, 7), 0);
    assert_int_equal(gossip_fact_set(core, FACT_VIP, key, sizeof(key), bytes,
                                     skein__facts__vip_fact__pack(&fact, bytes), now),
                     RC_OK);
    struct beat_world *made = vips_world_new(core, &set, true, &memory, 1000);
    assert_true(made->claim.ready);
    assert_int_equal(made->claim.member_count, 2);
    assert_false(made->claim.members[0].is_up);
    assert_int_equal(made->claim.members[0].counts, made->claim.members[0].id == 2);
    assert_int_equal(made->claim.members[0].start, 0);
    assert_int_equal(made->claim.vip_count, 2);
    for (size_t i = 0; i < 2; i++) {
        const struct claim_vip *vip = &made->claim.vips[i];
        bool is_web = vip->key == named("web")->key;
        assert_int_equal(vip->candidate_count, is_web ? 1 : 0);
        assert_int_equal(vip->told_count, 0);
        assert_int_equal(vip->link, is_web ? 7 : 0);
        assert_int_equal(addr_compare(&made->addresses[i].addr, &set.entries[i].addr), 0);
    }
    beat_world_free(made);
    vips_memory_deinit(&memory);
    gossip_free(core);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(able, set_up, tear_down),
        cmocka_unit_test_setup_teardown(unable, set_up, tear_down),
        cmocka_unit_test_setup_teardown(doubles, set_up, tear_down),
        cmocka_unit_test_setup_teardown(kept, set_up, tear_down),
        cmocka_unit_test_setup_teardown(world, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
