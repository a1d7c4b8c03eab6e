/*
 * The limits of the provider thread stop only the namespace that has reached them. No transfer
 * reaches the network.
 */
#define fetch_start  fake_fetch_start
#define fetch_cancel fake_fetch_cancel
#include "node/control/oidc/provider.c" /* NOLINT(bugprone-suspicious-include) */

#include "tests/support/unit.h"

#include <stdio.h>

enum { BUSY_NAMESPACES = 16, OTHER_NAMESPACES = 1000 };

static struct providers providers;

void fake_fetch_start(struct fetch_client *client UNUSED, struct fetch *fetch UNUSED)
{
}

void fake_fetch_cancel(struct fetch_client *client UNUSED, struct fetch *fetch UNUSED)
{
}

static int tear_down(void **state UNUSED)
{
    while (providers.table != NULL) {
        provider_free(&providers, providers.table);
    }
    assert_null(providers.transfers);
    return 0;
}

static struct provider *use(unsigned namespace_, unsigned client)
{
    static uint64_t now_ms;
    char name[32], client_id[32];
    (void)snprintf(name, sizeof(name), "team-%u", namespace_);
    (void)snprintf(client_id, sizeof(client_id), "%u", client);
    Skein__OidcAuth spec = {.issuer = unconst("https://idp.test"), .client_id = client_id};
    struct provider *provider =
        provider_of(&providers, &(struct provider_job){.spec = &spec, .namespace_ = name});
    provider->used_ms = ++now_ms;
    return provider;
}

static bool starts_discovery(unsigned namespace_, unsigned client)
{
    struct provider *provider = use(namespace_, client);
    provider_want(provider, &provider->discovery, false);
    return provider->discovery.transfer.url != NULL;
}

/* That many namespaces would collide in a small table of hashes. */
static void full_namespaces_stop_no_transfer_of_another(void **state UNUSED)
{
    for (unsigned namespace_ = 0; namespace_ < BUSY_NAMESPACES; namespace_++) {
        for (unsigned client = 0; client < TRANSFERS_PER_NAMESPACE; client++) {
            assert_true(starts_discovery(namespace_, client));
        }
        assert_false(starts_discovery(namespace_, TRANSFERS_PER_NAMESPACE));
    }
    for (unsigned i = 0; i < OTHER_NAMESPACES; i++) {
        assert_true(starts_discovery(BUSY_NAMESPACES + i, 0));
    }
    provider_transfer_end(&use(0, 0)->discovery.transfer);
    assert_true(starts_discovery(0, TRANSFERS_PER_NAMESPACE));
}

static void a_namespace_displaces_only_its_own_idle_providers(void **state UNUSED)
{
    struct provider_task task = {0};
    use(1, 0)->prefers_post = true; /* a provider that is made again has lost this */
    use(0, 0)->tasks = &task;
    use(0, 1)->prefers_post = true;
    use(0, 2)->prefers_post = true;
    for (unsigned client = 3; client < 2 * PROVIDERS_PER_NAMESPACE; client++) {
        (void)use(0, client);
        assert_true(use(0, 1)->prefers_post);
    }
    assert_int_equal(HASH_COUNT(providers.table), PROVIDERS_PER_NAMESPACE + 1);
    assert_true(use(1, 0)->prefers_post);
    assert_ptr_equal(use(0, 0)->tasks, &task);
    assert_false(use(0, 2)->prefers_post);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(full_namespaces_stop_no_transfer_of_another, tear_down),
        cmocka_unit_test_teardown(a_namespace_displaces_only_its_own_idle_providers, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
