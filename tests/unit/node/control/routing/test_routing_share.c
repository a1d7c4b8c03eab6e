/*
 * routing_share: a few checkers placed by rendezvous look as often as they should, whatever the
 * number of nodes, and little moves when one joins. The rest is in
 * tests/process/backends/test_shared_health.py.
 */
#include "tests/support/unit.h"

#include "node/base/hash.h"
#include "node/control/routing/routing_share.h"

static const struct check_pace pace = {
    .interval_ms = 5000, .interval_down_ms = 1000, .timeout_ms = 1000, .rise = 2, .fall = 3};

/* ---- how often endpoints are looked at ---- */

enum { ENDPOINTS = 3000, INTERVALS = 20 };

/* Looks at one endpoint by `checkers` with their jitter, over so many intervals. */
static size_t looks(struct rng *rng, size_t checkers)
{
    size_t count = 0;
    for (size_t i = 0; i < checkers; i++) {
        struct check check = {.vote = CHECK_UP, .spread = true};
        uint64_t now_ms = rng_below(rng, pace.interval_ms);
        while (now_ms < (uint64_t)INTERVALS * pace.interval_ms) {
            count++;
            now_ms = check_next(&check, &pace, rng, now_ms, now_ms + 1);
        }
    }
    return count;
}

static void three_looks_per_interval(void **state)
{
    (void)state;
    static const size_t sizes[] = {3, 5, 10};
    struct rng rng;
    rng_init(&rng, 7);
    for (size_t s = 0; s < ARRAY_LEN(sizes); s++) {
        struct place_member members[10];
        size_t load[10] = {0};
        size_t all = 0;
        for (size_t i = 0; i < sizes[s]; i++) {
            members[i] = (struct place_member){.id = i + 1, .weight = 1};
        }
        struct place *place = place_new(members, sizes[s], QUORUM_CHECKERS);
        for (uint64_t e = 0; e < ENDPOINTS; e++) {
            uint64_t ids[QUORUM_CHECKERS_MAX];
            size_t count = place_owners(place, hash_mix64(e), ids, QUORUM_CHECKERS_MAX);
            assert_int_equal(count, QUORUM_CHECKERS);
            for (size_t i = 0; i < count; i++) {
                load[ids[i] - 1]++;
            }
            all += looks(&rng, count);
        }
        double mean = (double)all / ENDPOINTS / INTERVALS;
        assert_true(mean > 2.85 && mean < 3.15); /* 3 +- 5 % */
        for (size_t i = 0; i < sizes[s]; i++) {  /* and each node has its share */
            double share = (double)load[i] * (double)sizes[s] / (3.0 * ENDPOINTS);
            assert_true(share > 0.9 && share < 1.1);
        }
        place_free(place);
    }
}

/* A node that joins takes its share; nothing else moves. */
static void a_change_moves_little(void **state)
{
    (void)state;
    struct place_member members[10];
    for (size_t i = 0; i < 10; i++) {
        members[i] = (struct place_member){.id = i + 1, .weight = 1};
    }
    struct place *nine = place_new(members, 9, QUORUM_CHECKERS);
    struct place *ten = place_new(members, 10, QUORUM_CHECKERS);
    size_t moved = 0;
    for (uint64_t e = 0; e < ENDPOINTS; e++) {
        uint64_t ids[QUORUM_CHECKERS_MAX];
        size_t count = place_owners(ten, hash_mix64(e), ids, QUORUM_CHECKERS_MAX);
        for (size_t i = 0; i < count; i++) {
            bool is_new = !place_owns(nine, hash_mix64(e), ids[i]);
            assert_true(!is_new || ids[i] == 10);
            moved += is_new;
        }
    }
    double share = (double)moved / (3.0 * ENDPOINTS);
    assert_true(share > 0.08 && share < 0.12);
    place_free(nine);
    place_free(ten);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(three_looks_per_interval),
        cmocka_unit_test(a_change_moves_little),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
