/*
 * facts: what is said is heard, labels of any number included, and nothing that a peer may say gets
 * out of its range.
 */
#include "tests/support/unit.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/control/cluster/facts.h"
#include "proto/facts.pb-c.h"
#include "proto/selector.h"

/* ---- a core that hands facts over at once ---- */

static struct facts *hearer;
static size_t sets, largest;

int gossip_fact_set(struct gossip *core, uint16_t topic, const void *key, size_t key_len,
                    const void *value, size_t value_len, struct gossip_now now)
{
    (void)core;
    (void)now;
    sets++;
    largest = MAX(largest, value_len);
    facts_heard(hearer, 7, topic, key, key_len, value, value_len);
    return value_len <= FACT_VALUE_MAX ? RC_OK : RC_TOO_BIG;
}

static int set_up(void **state)
{
    (void)state;
    hearer = facts_new();
    sets = largest = 0;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    facts_free(hearer);
    return 0;
}

static const struct gossip_now now;

static void say(const struct node_fact *self)
{
    assert_int_equal(facts_publish(hearer, NULL, self, now), RC_OK);
}

static void a_node_is_heard(void **state)
{
    (void)state;
    Skein__Pair **labels = NULL;
    size_t count = 0;
    assert_int_equal(labels_parse("zone=a,rack=7,spare", &labels, &count, NULL), RC_OK);
    struct node_fact self = {.name = "r1",
                             .labels = labels,
                             .label_count = count,
                             .capacity = 3,
                             .ready = true,
                             .settled = true,
                             .ready_wall_ms = 12345};
    assert_int_equal(addr_parse("[::1]:4711", &self.data_addr, NULL), RC_OK);
    assert_null(facts_node(hearer, 7));
    uint64_t before = facts_version(hearer);
    say(&self);
    assert_true(facts_version(hearer) > before);
    const struct node_fact *heard = facts_node(hearer, 7);
    assert_string_equal(heard->name, "r1");
    assert_int_equal(heard->member, 7);
    assert_int_equal(heard->capacity, 3);
    assert_true(heard->ready && heard->settled && !heard->draining && !heard->has_view);
    assert_int_equal(heard->ready_wall_ms, 12345);
    assert_int_equal(addr_compare(&heard->data_addr, &self.data_addr), 0);
    assert_int_equal(heard->label_count, 3);
    assert_string_equal(labels_find(heard->labels, 3, "rack"), "7");
    assert_string_equal(labels_find(heard->labels, 3, "spare"), "");
    assert_int_equal(facts_publish_view(NULL, 99, now), RC_OK);
    heard = facts_node(hearer, 7);
    assert_true(heard->has_view && heard->view_hash == 99);
    self.draining = true;
    self.settled = false;
    self.data_addr = (struct addr){0};
    say(&self);
    heard = facts_node(hearer, 7);
    assert_true(heard->draining && !heard->settled && heard->view_hash == 99);
    assert_int_equal(heard->data_addr.sa.sa_family, AF_UNSPEC);
    labels_free(labels, count);
}

/* More than one fact holds, then few again. */
static void many_labels(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text, 1 << 16);
    for (int i = 0; i < 40; i++) {
        (void)buf_printf(&text, "%sdomain%040d.example/key%d=value%040d", i > 0 ? "," : "", i, i,
                         i);
    }
    Skein__Pair **labels = NULL;
    size_t count = 0;
    assert_int_equal(labels_parse(text.data, &labels, &count, NULL), RC_OK);
    struct node_fact self = {.name = "r1", .labels = labels, .label_count = count, .capacity = 1};
    say(&self);
    assert_true(sets > 5);
    assert_in_range(largest, 256, FACT_VALUE_MAX);
    const struct node_fact *heard = facts_node(hearer, 7);
    assert_int_equal(heard->label_count, 40);
    for (size_t i = 0; i < count; i++) {
        assert_string_equal(labels_find(heard->labels, 40, labels[i]->key), labels[i]->value);
    }
    self.label_count = 2;
    say(&self);
    assert_int_equal(facts_node(hearer, 7)->label_count, 2);
    labels_free(labels, count);
    buf_deinit(&text);
}

static void hear(uint16_t topic, const void *key, size_t key_len,
                 const Skein__Facts__NodeFact *node)
{
    uint8_t bytes[FACT_VALUE_MAX] = {0};
    size_t len = node != NULL ? skein__facts__node_fact__pack(node, bytes) : 0;
    facts_heard(hearer, 9, topic, key, key_len, bytes, len);
}

static void peers_may_say_anything(void **state)
{
    (void)state;
    hear(FACT_NODE, "", 0, NULL); /* gone before it came */
    Skein__Facts__NodeFact node = SKEIN__FACTS__NODE_FACT__INIT;
    char address[] = "no address";
    hear(FACT_NODE, "", 0, &node);
    assert_null(facts_node(hearer, 9)); /* no bytes: nothing is said */
    node.has_capacity = true;
    node.capacity = UINT32_MAX;
    node.data_address = address;
    node.has_label_parts = true;
    node.label_parts = UINT32_MAX;
    Skein__Pair bare = SKEIN__PAIR__INIT;
    Skein__Pair *pairs[] = {&bare};
    node.labels = pairs;
    node.n_labels = 1;
    hear(FACT_NODE, "", 0, &node);
    const struct node_fact *heard = facts_node(hearer, 9);
    assert_int_equal(heard->capacity, FACT_CAPACITY_MAX);
    assert_int_equal(heard->data_addr.sa.sa_family, AF_UNSPEC);
    assert_int_equal(heard->label_count, 0);
    assert_string_equal(heard->name, "");
    hear(FACT_NODE, "\0", 1, &node);
    hear(FACT_NODE, "\xff", 1, &node);
    hear(FACT_NODE, "ab", 2, &node);
    hear(FACT_HEALTH, "", 0, &node);
    facts_heard(hearer, 9, FACT_NODE, "", 0, "\xff\xff\xff", 3); /* no message */
    assert_null(facts_node(hearer, 9));
    facts_heard(hearer, 9, FACT_PLACE, "", 0, "\xff\xff\xff", 3);
    facts_heard(hearer, 9, FACT_NODE, "\1", 1, "\xff\xff\xff", 3);
    hear(FACT_NODE, "\1", 1, NULL);
    hear(FACT_NODE, "", 0, NULL);
    assert_null(facts_node(hearer, 9));
    facts_free(NULL);
}

static void a_dropped_fact_stays_until_it_is_replaced_or_expires(void **state)
{
    (void)state;
    const struct node_fact self = {.name = "r1", .capacity = 1, .ready = true};
    say(&self);
    facts_heard(hearer, 7, FACT_NODE, "", 0, NULL, 0);
    facts_expire(hearer, 1000);
    assert_null(facts_node(hearer, 7));
    assert_true(facts_last_node(hearer, 7)->ready);

    say(&self);
    facts_expire(hearer, 9000);
    assert_non_null(facts_node(hearer, 7));

    facts_heard(hearer, 7, FACT_NODE, "", 0, NULL, 0);
    facts_expire(hearer, 10000);
    facts_expire(hearer, 14999);
    assert_non_null(facts_last_node(hearer, 7));
    uint64_t before = facts_version(hearer);
    facts_expire(hearer, 15000);
    assert_null(facts_last_node(hearer, 7));
    assert_true(facts_version(hearer) > before);
}

static void labels_of_settings(void **state)
{
    (void)state;
    struct err_info err = {0};
    Skein__Pair **labels = NULL;
    size_t count = 0;
    assert_int_equal(labels_parse("", &labels, &count, &err), RC_OK);
    assert_int_equal(count, 0);
    labels_free(labels, count);
    assert_int_equal(labels_parse("a b=c", &labels, &count, &err), RC_INVALID);
    assert_non_null(strstr(err.text, "is not a valid key"));
    assert_int_equal(labels_parse("a=b,a=c", &labels, &count, &err), RC_INVALID);
    assert_non_null(strstr(err.text, "twice"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_node_is_heard, set_up, tear_down),
        cmocka_unit_test_setup_teardown(many_labels, set_up, tear_down),
        cmocka_unit_test_setup_teardown(peers_may_say_anything, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_dropped_fact_stays_until_it_is_replaced_or_expires,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(labels_of_settings, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
