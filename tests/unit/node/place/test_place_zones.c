/*
 * Placement with zones: the spread, what moves, weights, and members without a zone.
 */
#include "tests/support/unit.h"

#include "node/base/hash.h"
#include "node/place/place.h"

enum { HOSTS = 3000, MEMBERS_MAX = 32, ZONES_MAX = 8 };

/* Each character is a member: its zone as a digit, 0 for none, or '-' if it is absent. */
static struct place *place_of(const char *zones, uint32_t owners, uint32_t weights)
{
    struct place_member members[MEMBERS_MAX];
    size_t count = 0;
    for (size_t i = 0; zones[i] != '\0'; i++) {
        if (zones[i] != '-') {
            members[count++] = (struct place_member){
                .id = i, .weight = (uint32_t)i % weights + 1, .zone = (uint64_t)(zones[i] - '0')};
        }
    }
    return place_new(members, count, owners);
}

/* One bit for each owner. */
static uint32_t owners_of(const struct place *place, uint64_t host)
{
    uint64_t ids[MEMBERS_MAX];
    uint32_t mask = 0;
    size_t count = place_owners(place, hash_mix64(host), ids, MEMBERS_MAX);
    for (size_t i = 0; i < count; i++) {
        mask |= 1U << ids[i];
    }
    assert_int_equal(__builtin_popcount(mask), place_owner_count(place));
    return mask;
}

static void assert_same_owners(const char *zones, const char *other, uint32_t among)
{
    for (uint32_t owners = 1; owners <= 4; owners++) {
        struct place *a = place_of(zones, owners, owners);
        struct place *b = place_of(other, owners, owners);
        for (uint64_t host = 0; host < HOSTS; host++) {
            assert_int_equal(owners_of(a, host) & among, owners_of(b, host) & among);
        }
        place_free(a);
        place_free(b);
    }
}

static void one_zone_changes_nothing(UNUSED void **state)
{
    assert_same_owners("111111", "000000", UINT32_MAX);
    assert_same_owners("100100", "000000", UINT32_MAX);
}

static void members_without_a_zone_keep_their_hosts(UNUSED void **state)
{
    assert_same_owners("00111222", "00000000", 3);
}

static void no_zone_gets_ahead_of_one_with_members_left(UNUSED void **state)
{
    static const char zones[] = "1223333333444";
    static const int sizes[] = {0, 1, 2, 7, 3};
    for (uint32_t owners = 1; owners < sizeof(zones); owners++) {
        struct place *place = place_of(zones, owners, 3);
        for (uint64_t host = 0; host < HOSTS / 10; host++) {
            int taken[ZONES_MAX] = {0};
            int most = 0;
            for (uint32_t mask = owners_of(place, host); mask != 0; mask &= mask - 1) {
                int zone = zones[__builtin_ctz(mask)] - '0';
                taken[zone]++;
                most = MAX(most, taken[zone]);
            }
            for (size_t zone = 1; zone < ARRAY_LEN(sizes); zone++) {
                assert_true(taken[zone] >= MIN(most - 1, sizes[zone]));
            }
        }
        place_free(place);
    }
}

static void only_the_owners_that_leave_are_replaced(UNUSED void **state)
{
    static const struct {
        const char *zones;
        uint32_t gone;
    } cases[] = {{"-11222333", 1}, {"111---333", 070}, {"111222-33", 0100}};
    for (uint32_t owners = 1; owners <= 5; owners++) {
        struct place *before = place_of("111222333", owners, 2);
        for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
            struct place *after = place_of(cases[i].zones, owners, 2);
            for (uint64_t host = 0; host < HOSTS / 3; host++) {
                assert_int_equal(owners_of(before, host) & ~cases[i].gone & ~owners_of(after, host),
                                 0);
            }
            place_free(after);
        }
        place_free(before);
    }
}

static void weights_count_within_a_zone(UNUSED void **state)
{
    struct place *place = place_of("111222", 2, 3);
    uint32_t owned[6] = {0};
    for (uint64_t host = 0; host < HOSTS; host++) {
        for (uint32_t mask = owners_of(place, host); mask != 0; mask &= mask - 1) {
            owned[__builtin_ctz(mask)]++;
        }
    }
    for (uint32_t i = 0; i < ARRAY_LEN(owned); i++) {
        uint32_t expected = HOSTS * (i % 3 + 1) / 6;
        assert_in_range(owned[i], expected - 100, expected + 100);
    }
    place_free(place);
}

static void a_single_owner_does_not_depend_on_zones(UNUSED void **state)
{
    struct place *zoned = place_of("12222220", 1, 3);
    struct place *plain = place_of("00000000", 1, 3);
    for (uint64_t host = 0; host < HOSTS; host++) {
        assert_int_equal(owners_of(zoned, host), owners_of(plain, host));
    }
    place_free(zoned);
    place_free(plain);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_zone_changes_nothing),
        cmocka_unit_test(members_without_a_zone_keep_their_hosts),
        cmocka_unit_test(no_zone_gets_ahead_of_one_with_members_left),
        cmocka_unit_test(only_the_owners_that_leave_are_replaced),
        cmocka_unit_test(weights_count_within_a_zone),
        cmocka_unit_test(a_single_owner_does_not_depend_on_zones),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
