/*
 * A plain protobuf decoder, as in version 0.2, sees the mark as `state: Drain`. This version skips
 * it.
 */
#include "node/base/mem.h"
#include "proto/compat/lockout.h"
#include "tests/support/unit.h"

static void assert_states(Skein__EndpointSpec__State own, Skein__EndpointSpec__State on_old_nodes)
{
    const struct kind *kind = kind_by_name("Endpoint");
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__EndpointSpec spec = SKEIN__ENDPOINT_SPEC__INIT;
    Skein__Endpoint endpoint = SKEIN__ENDPOINT__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = unconst("web/10.0.0.1:80");
    spec.address = unconst("10.0.0.1:80");
    spec.has_state = true;
    spec.state = own;
    endpoint.metadata = &metadata;
    endpoint.spec = &spec;
    uint8_t *bytes = NULL;
    size_t len = 0;
    assert_int_equal(object_pack(kind, &endpoint.base, &bytes, &len, NULL), RC_OK);
    assert_int_equal(drain_mark_skip(bytes, len), len);
    drain_mark_append(&endpoint, &bytes, &len);

    Skein__Endpoint *old = skein__endpoint__unpack(NULL, len, bytes);
    assert_int_equal(old->spec->state, on_old_nodes);
    assert_string_equal(old->spec->address, spec.address);
    skein__endpoint__free_unpacked(old, NULL);

    struct object_message *current = NULL;
    assert_int_equal(object_unpack(kind, bytes, len, &current, NULL), RC_OK);
    assert_int_equal(((const Skein__EndpointSpec *)(const void *)current->spec)->state, own);
    message_free(&current->base);
    mem_free(bytes);
}

static void test_only_older_versions_see_the_mark(void **state)
{
    (void)state;
    assert_states(SKEIN__ENDPOINT_SPEC__STATE__Active, SKEIN__ENDPOINT_SPEC__STATE__Drain);
    assert_states(SKEIN__ENDPOINT_SPEC__STATE__Drain, SKEIN__ENDPOINT_SPEC__STATE__Drain);
    assert_states(SKEIN__ENDPOINT_SPEC__STATE__Disabled, SKEIN__ENDPOINT_SPEC__STATE__Disabled);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_only_older_versions_see_the_mark)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
