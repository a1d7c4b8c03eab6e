/*
 * The listener table with members on other machines. The gossip core is a fake; nothing connects.
 */
#include "node/control/cluster/listeners.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static struct gossip_member members[3] = {{.id = 1}, {.id = 2}, {.id = 3}};

/* Member 2 publishes this; member 3 runs an older version. */
static const uint8_t published[][20] = {
    {0, 81, 4, [19] = LISTEN_HTTP},        {0, 82, 4, 127, 0, 0, 1, [19] = LISTEN_ADMIN},
    {0, 0, 4, [19] = LISTEN_TCP_ROUTES},   {0, 0, 4, 198, 51, 100, 2, [19] = LISTEN_INTERFACE},
    {0, 90, 0, [19] = LISTEN_CLOSED_PORT},
};

size_t gossip_member_count(const struct gossip *core)
{
    (void)core;
    return ARRAY_LEN(members);
}

const struct gossip_member *gossip_member_at(const struct gossip *core, size_t idx)
{
    (void)core;
    return &members[idx];
}

int gossip_fact_set(struct gossip *core, uint16_t topic, const void *key, size_t key_len,
                    const void *value, size_t value_len, struct gossip_now now)
{
    (void)core, (void)topic, (void)key, (void)key_len, (void)value, (void)now;
    assert_true(value_len <= FACT_VALUE_MAX);
    return RC_OK;
}

bool gossip_fact_find(const struct gossip *core, uint64_t member, uint16_t topic, const void *key,
                      size_t key_len, const void **ret_value, size_t *ret_len)
{
    (void)core, (void)topic, (void)key_len;
    *ret_value = published;
    *ret_len = sizeof(published);
    return member == 2 && *(const uint8_t *)key == 0;
}

/* Valid until the next call. */
static const struct addr *at(const char *text)
{
    static struct addr addr;
    assert_int_equal(addr_parse(text, &addr, NULL), RC_OK);
    return &addr;
}

static void finds_listeners_of_all_members(void **state)
{
    (void)state;
    static const struct {
        const char *address;
        enum listen_kind kind;
    } cases[] = {
        {"127.9.9.9:80", LISTEN_HTTP},    {"0.0.0.0:79", LISTEN_ADMIN},
        {"127.0.0.2:79", LISTEN_NONE},    {"[::]:80", LISTEN_HTTP},
        {"203.0.113.50:80", LISTEN_HTTP}, {"203.0.113.50:81", LISTEN_HTTP},
        {"203.0.113.2:81", LISTEN_HTTP},  {"[::ffff:198.51.100.2]:81", LISTEN_HTTP},
        {"127.0.0.1:81", LISTEN_NONE},    {"127.0.0.1:82", LISTEN_NONE},
        {"203.0.113.3:80", LISTEN_HTTP},  {"203.0.113.3:7946", LISTEN_CLUSTER},
        {"203.0.113.3:79", LISTEN_NONE},  {"203.0.113.4:80", LISTEN_NONE},
    };
    members[0].addr = *at("203.0.113.1:7946");
    members[1].addr = *at("203.0.113.2:7946");
    members[2].addr = *at("203.0.113.3:7946");
    const struct addr shared = *at("203.0.113.50:0");
    const struct listeners_input input = {.virtual_addrs = &shared, .virtual_count = 1};
    struct listeners *listeners = listeners_new();
    listeners_add(listeners, LISTEN_HTTP, at("[::]:80"));
    listeners_add(listeners, LISTEN_ADMIN, at("127.0.0.1:79"));
    assert_true(listeners_update(listeners, NULL, &input, (struct gossip_now){0}));
    assert_false(listeners_update(listeners, NULL, &input, (struct gossip_now){0}));
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct addr to = listeners_destination(at(cases[i].address));
        if (listeners_find(listeners, &to, false) != cases[i].kind) {
            fail_msg("%s", cases[i].address);
        }
    }
    assert_true(listeners_tcp_is_open(listeners, at("203.0.113.2:91"), false, false));
    assert_false(listeners_tcp_is_open(listeners, at("203.0.113.2:90"), false, true));
    members[1].state = MEMBER_DEAD;
    assert_true(listeners_update(listeners, NULL, &input, (struct gossip_now){0}));
    assert_int_equal(listeners_find(listeners, at("203.0.113.2:81"), false), LISTEN_NONE);
    listeners_free(listeners);
}

static void keeps_tcp_and_udp_ports_apart(void **state)
{
    (void)state;
    const struct listen_address open[] = {{LISTEN_UDP_ROUTE, *at("127.0.0.5:53")},
                                          {LISTEN_TCP_ROUTES, *at("127.0.0.5:54")}};
    const struct listeners_input input = {.open = open, .open_count = ARRAY_LEN(open)};
    struct listeners *listeners = listeners_new();
    listeners_add(listeners, LISTEN_ADMIN, at("127.0.0.1:79"));
    listeners_add(listeners, LISTEN_CLUSTER_UDP, at("127.0.0.1:7948"));
    assert_true(listeners_update(listeners, NULL, &input, (struct gossip_now){0}));
    assert_int_equal(listeners_find(listeners, at("127.0.0.1:79"), true), LISTEN_NONE);
    assert_int_equal(listeners_find(listeners, at("127.0.0.1:7948"), true), LISTEN_CLUSTER);
    assert_int_equal(listeners_find(listeners, at("127.0.0.1:7948"), false), LISTEN_NONE);
    assert_int_equal(listeners_find(listeners, at("127.0.0.5:53"), true), LISTEN_TCP_ROUTES);
    assert_int_equal(listeners_find(listeners, at("127.0.0.5:53"), false), LISTEN_NONE);
    assert_int_equal(listeners_find(listeners, at("127.0.0.5:54"), true), LISTEN_NONE);
    listeners_free(listeners);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(finds_listeners_of_all_members),
                                       cmocka_unit_test(keeps_tcp_and_udp_ports_apart)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
