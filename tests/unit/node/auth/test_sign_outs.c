/*
 * A list of sign-outs stays within its size and never forgets a session. A flood ends further
 * sessions only of its own user or client.
 */
#include "node/auth/sign_outs.h"

#include "node/base/mem.h"
#include "node/base/rng.h"
#include "tests/support/unit.h"

static struct sign_out session_of(uint64_t client, uint64_t user, uint64_t start_ms)
{
    return (struct sign_out){.tenant = 1,
                             .client = client,
                             .user = user,
                             .start_ms = start_ms,
                             .token = start_ms,
                             .token_expires_ms = start_ms + 600};
}

static void add(struct sign_out_list *list, struct sign_out session)
{
    sign_out_list_add(list, &session, 0);
    assert_true(list->count <= SIGN_OUTS_PER_LIST);
    sign_outs_sort(list->items, list->count);
}

static bool has_ended(const struct sign_out_list *list, struct sign_out session)
{
    bool is_ended = sign_outs_cover_session(list->items, list->count, &session);
    session.tenant++;
    assert_false(sign_outs_cover_session(list->items, list->count, &session));
    assert_false(sign_outs_cover_token(list->items, list->count, &session));
    return is_ended;
}

static void no_flood_revives_a_session_or_its_token(void **state UNUSED)
{
    static const uint64_t spreads[][2] = {{1, 1}, {1, 40}, {3, 1000}, {1000, 2}};
    struct sign_out ended[400];
    for (size_t i = 0; i < ARRAY_LEN(spreads); i++) {
        struct sign_out_list list = {0};
        struct rng rng;
        rng_init(&rng, i);
        for (size_t j = 0; j < ARRAY_LEN(ended); j++) {
            ended[j] = session_of(1 + rng_below(&rng, spreads[i][0]),
                                  1 + rng_below(&rng, spreads[i][1]), 1 + rng_below(&rng, 2000));
            add(&list, ended[j]);
        }
        for (size_t j = 0; j < ARRAY_LEN(ended); j++) {
            assert_true(has_ended(&list, ended[j]));
            assert_true(sign_outs_cover_token(list.items, list.count, &ended[j]));
            assert_false(has_ended(&list, session_of(ended[j].client, ended[j].user, 2001)));
        }
        mem_free(list.items);
    }
}

static void a_flood_ends_only_sessions_of_its_users_or_its_client(void **state UNUSED)
{
    struct sign_out_list list = {0};
    add(&list, session_of(1, 1, 20));
    for (uint64_t i = 0; i < 600; i++) {
        add(&list, session_of(1, 100 + (i % 60), 100 + i));
    }
    assert_true(has_ended(&list, session_of(1, 100, 10)));
    assert_false(has_ended(&list, session_of(1, 1, 10)));
    for (uint64_t i = 0; i < 300; i++) {
        add(&list, session_of(2, 100 + i, 1000 + i));
    }
    add(&list, session_of(3, 1, 20));
    assert_true(has_ended(&list, session_of(2, 1, 10)));
    assert_true(has_ended(&list, session_of(3, 1, 20)));
    assert_false(has_ended(&list, session_of(3, 1, 10)));
    mem_free(list.items);
}

static void repeated_and_expired_entries_take_no_room(void **state UNUSED)
{
    struct sign_out_list list = {0};
    add(&list, session_of(1, 1, 20));
    add(&list, session_of(1, 1, 20));
    assert_int_equal(list.count, 1);
    const struct sign_out later = session_of(1, 2, 30);
    sign_out_list_add(&list, &later, 21);
    assert_int_equal(list.count, 1);
    assert_true(has_ended(&list, later));
    mem_free(list.items);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_flood_revives_a_session_or_its_token),
        cmocka_unit_test(a_flood_ends_only_sessions_of_its_users_or_its_client),
        cmocka_unit_test(repeated_and_expired_entries_take_no_room),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
