/*
 * Users share a reference, which lasts while there is a user and until the next trim.
 */
#include "node/proxy/base/local_refs.h"

#include "node/base/rng.h"
#include "tests/support/unit.h"

struct object {
    int users;
    int references;
};

static void release(void *object)
{
    ((struct object *)object)->references--;
}

static void test_consecutive_users_share_a_reference(void **state)
{
    (void)state;
    static struct local_refs refs;
    struct object object = {.references = 1};
    assert_true(local_refs_enter(&refs, &object, release));
    local_refs_trim(&refs);
    for (int i = 0; i < 100; i++) {
        assert_false(local_refs_leave(&refs, &object));
        assert_false(local_refs_enter(&refs, &object, release));
    }
    assert_false(local_refs_leave(&refs, &object));
    assert_int_equal(object.references, 1);
    local_refs_trim(&refs);
    assert_int_equal(object.references, 0);
}

static void test_collisions_keep_lifetimes(void **state)
{
    (void)state;
    static struct local_refs refs;
    static struct object objects[4 << LOCAL_REFS_BITS];
    struct rng rng;
    rng_init(&rng, 1);
    for (int round = 0; round < 100; round++) {
        for (int i = 0; i < 5000; i++) {
            struct object *object = &objects[rng_below(&rng, ARRAY_LEN(objects))];
            if (object->users == 0 || rng_below(&rng, 3) == 0) {
                object->users++;
                object->references += local_refs_enter(&refs, object, release);
            } else {
                object->users--;
                object->references -= local_refs_leave(&refs, object);
            }
            assert_in_range(object->references, MIN(object->users, 1), object->users + 1);
        }
        local_refs_trim(&refs);
        for (size_t i = 0; i < ARRAY_LEN(objects); i++) {
            assert_in_range(objects[i].references, MIN(objects[i].users, 1), objects[i].users);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_consecutive_users_share_a_reference),
        cmocka_unit_test(test_collisions_keep_lifetimes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
