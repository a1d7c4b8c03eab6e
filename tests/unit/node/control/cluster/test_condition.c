/* condition: what a node says of its disk is what others read, and the same state is one fact. */
#include "tests/support/unit.h"

#include "node/control/cluster/condition.h"
#include "node/control/cluster/facts.h"
#include "proto/facts.pb-c.h"

/* ---- a core that keeps one fact ---- */

static uint8_t fact[FACT_VALUE_MAX];
static size_t fact_len;
static size_t changes;
static uint32_t health;

int gossip_fact_set(struct gossip *core, uint16_t topic, const void *key, size_t key_len,
                    const void *value, size_t value_len, struct gossip_now now)
{
    (void)core, (void)now, (void)key;
    assert_int_equal(topic, FACT_CONDITION);
    assert_int_equal(key_len, 0);
    changes += value_len != fact_len || memcmp(fact, value, value_len) != 0;
    memcpy(fact, value, value_len);
    fact_len = value_len;
    return RC_OK;
}

bool gossip_fact_find(const struct gossip *core, uint64_t member, uint16_t topic, const void *key,
                      size_t key_len, const void **ret_value, size_t *ret_len)
{
    (void)core, (void)topic, (void)key, (void)key_len;
    *ret_value = fact;
    *ret_len = fact_len;
    return member == 7 && fact_len > 0;
}

struct origin gossip_origin(const struct gossip *core)
{
    (void)core;
    return (struct origin){.node = 7, .generation = 1};
}

uint32_t gossip_local_health(const struct gossip *core)
{
    (void)core;
    return health;
}

static void say(int rc, uint64_t since_ms, const char *text, uint64_t now_ms)
{
    struct store_health disk = {.rc = rc, .since_ms = since_ms};
    struct gossip_now now = {.mono_ms = now_ms, .wall_ms = 1000000 + now_ms + now_ms % 7};
    snprintf(disk.text, sizeof(disk.text), "%s", text);
    condition_say(NULL, &disk, &(struct condition_fitness){0}, now);
}

static void what_is_said_is_read(void **state)
{
    (void)state;
    struct condition condition;
    assert_false(condition_of(NULL, 7, &condition));
    say(RC_OK, 0, "", 70);
    assert_false(condition_of(NULL, 8, &condition));
    assert_true(condition_of(NULL, 7, &condition));
    assert_string_equal(condition.disk, "Ok");
    assert_int_equal(condition.local_health, 0);
    health = 3;
    say(RC_NO_SPACE, 40, "no room", 70);
    assert_true(condition_of(NULL, 7, &condition));
    assert_string_equal(condition.disk, "Full");
    assert_string_equal(condition.reason, "no room");
    assert_true(condition.since_wall_ms == 1000040);
    assert_int_equal(condition.local_health, 3);
    changes = 0;
    for (uint64_t now_ms = 71; now_ms < 90; now_ms++) {
        say(RC_NO_SPACE, 40, "no room", now_ms);
    }
    assert_int_equal(changes, 0);
    say(RC_TIMEOUT, 95, "silent", 100);
    assert_true(condition_of(NULL, 7, &condition));
    assert_string_equal(condition.disk, "Stalled");
    say(RC_IO, 95, "broken", 100);
    assert_true(condition_of(NULL, 7, &condition));
    assert_string_equal(condition.disk, "Failing");
}

static void what_a_newer_node_says_is_trouble(void **state)
{
    (void)state;
    struct condition condition;
    Skein__Facts__ConditionFact newer = SKEIN__FACTS__CONDITION_FACT__INIT;
    newer.has_disk = true;
    newer.disk = 99;
    fact_len = skein__facts__condition_fact__pack(&newer, fact);
    assert_true(condition_of(NULL, 7, &condition));
    assert_string_equal(condition.disk, "Failing");
    memset(fact, 0xff, fact_len);
    assert_false(condition_of(NULL, 7, &condition));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_said_is_read),
        cmocka_unit_test(what_a_newer_node_says_is_trouble),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
