/*
 * Tokens of endpoints: the same for the same key, different for everything else, and what a change
 * of keys leaves valid.
 */
#include "node/control/compile/token.h"

#include "tests/support/unit.h"

static struct proxy_endpoint made(const struct token_keys *keys, const char *backend,
                                  const char *addr)
{
    struct proxy_endpoint endpoint = {.weight = 1};
    assert_int_equal(addr_parse(addr, &endpoint.addr.ip, NULL), RC_OK);
    token_make(keys, backend, &endpoint);
    return endpoint;
}

static void test_tokens(void **state)
{
    (void)state;
    static const uint8_t none[PROXY_TOKEN_BYTES];
    struct key_ring ring = {.count = 1};
    memset(ring.keys[0], 1, KEY_BYTES);
    memset(ring.keys[1], 2, KEY_BYTES);
    struct token_keys keys, same, changed, none_keys = {0};
    token_keys_init(&keys, &ring);
    token_keys_init(&same, &ring);
    const struct proxy_endpoint one = made(&keys, "n/b", "10.0.0.1:80");
    assert_memory_equal(one.token, made(&same, "n/b", "10.0.0.1:80").token, sizeof(none));
    assert_memory_not_equal(one.token, made(&keys, "n/b", "10.0.0.1:81").token, sizeof(none));
    assert_memory_not_equal(one.token, made(&keys, "n/c", "10.0.0.1:80").token, sizeof(none));
    assert_memory_not_equal(one.token, none, sizeof(none));
    assert_memory_equal(one.old_token, none, sizeof(none));

    /* Every version derives this value. */
    static const char input[] = "n/b\00010.0.0.1:80";
    uint8_t expected[PROXY_TOKEN_BYTES];
    struct key_ring derived;
    struct crypto *crypto = NULL;
    assert_int_equal(crypto_new(&crypto, NULL), RC_OK);
    key_ring_derive(KEY_FOR_STICKY_COOKIES, &ring, &derived);
    crypto_hkdf(crypto, derived.keys[0], KEY_BYTES, input, sizeof(input) - 1, expected,
                sizeof(expected));
    assert_memory_equal(one.token, expected, sizeof(expected));
    crypto_free(crypto);

    /* A new key in front: its tokens are issued, those of the old one are known. */
    memcpy(ring.keys[1], ring.keys[0], KEY_BYTES);
    memset(ring.keys[0], 2, KEY_BYTES);
    ring.count = 2;
    token_keys_init(&changed, &ring);
    const struct proxy_endpoint now = made(&changed, "n/b", "10.0.0.1:80");
    assert_memory_not_equal(now.token, one.token, sizeof(none));
    assert_memory_equal(now.old_token, one.token, sizeof(none));
    assert_memory_equal(made(&none_keys, "n/b", "10.0.0.1:80").token, none, sizeof(none));
    token_keys_deinit(&keys);
    token_keys_deinit(&same);
    token_keys_deinit(&changed);
    token_keys_deinit(&none_keys);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tokens),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
