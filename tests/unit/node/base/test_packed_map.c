/* The packed map against a plain array. */
#include "node/base/packed_map.h"
#include "node/base/rng.h"
#include "tests/support/unit.h"

#include <stdio.h>
#include <string.h>

enum { KEYS = 4000, VALUE_MAX = 20000, STEPS = 30000 };

static int lengths[KEYS]; /* of the values, or -1 */
static uint8_t bytes[VALUE_MAX + KEYS];

static struct packed_record make_record(size_t number, char key[16])
{
    size_t len = (size_t)snprintf(key, 16, "key-%05zu", number);
    return (struct packed_record){(uint8_t *)key, len, bytes + number,
                                  (size_t)MAX(lengths[number], 0)};
}

static void assert_record(const struct packed_record *found, size_t number)
{
    char key[16];
    struct packed_record expected = make_record(number, key);
    assert_int_equal(found->key_len, expected.key_len);
    assert_memory_equal(found->key, expected.key, expected.key_len);
    assert_int_equal(found->value_len, expected.value_len);
    assert_int_equal(memcmp(found->value, expected.value, expected.value_len), 0);
}

static void check_key(struct packed_map *map, size_t number)
{
    char key[16];
    struct packed_record found;
    size_t len = make_record(number, key).key_len;
    assert_int_equal(packed_map_get(map, key, len, &found), lengths[number] >= 0);
    if (lengths[number] >= 0) {
        assert_record(&found, number);
    }
    while (number < KEYS && lengths[number] < 0) {
        number++;
    }
    assert_int_equal(packed_map_seek(map, key, len, &found), number < KEYS);
    if (number < KEYS) {
        assert_record(&found, number);
    }
}

static void change_key(struct packed_map *map, size_t number, int length)
{
    char key[16];
    size_t expected = map->count - (lengths[number] >= 0) + (length >= 0);
    lengths[number] = length;
    struct packed_record record = make_record(number, key);
    if (length >= 0) {
        packed_map_put(map, &record);
    } else {
        packed_map_remove(map, key, record.key_len);
    }
    assert_int_equal(map->count, expected);
}

static void it_matches_an_array_while_it_grows_and_shrinks(void **state)
{
    (void)state;
    struct packed_map map = {0};
    struct rng rng;
    rng_init(&rng, 7);
    memset(lengths, 0xff, sizeof(lengths));
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = (uint8_t)rng_below(&rng, 4);
    }
    for (int i = 0; i < STEPS; i++) {
        int length = (int)rng_below(&rng, rng_chance(&rng, 0.01) ? VALUE_MAX : 100);
        bool adds = rng_chance(&rng, i < STEPS / 2 ? 0.9 : 0.02);
        change_key(&map, rng_below(&rng, KEYS), adds ? length : -1);
        check_key(&map, rng_below(&rng, KEYS));
        assert_true(i != STEPS / 2 || map.page_count > 4 * (size_t)PACKED_MAP_OPEN_PAGES);
    }
    assert_in_range(map.page_count, 1, 20); /* small pages were joined */
    for (size_t i = 0; i < KEYS; i++) {
        check_key(&map, i);
        change_key(&map, i, -1);
    }
    assert_int_equal(map.page_count, 0);
    packed_map_deinit(&map);
}

static void sorted_keys_fill_their_pages(void **state)
{
    (void)state;
    for (size_t descends = 0; descends < 2; descends++) {
        struct packed_map map = {0};
        memset(lengths, 0xff, sizeof(lengths));
        for (size_t i = 0; i < KEYS; i++) {
            change_key(&map, descends != 0 ? KEYS - 1 - i : i, 85); /* 100 bytes in a page */
        }
        assert_in_range(map.page_count, 100, descends != 0 ? 210 : 100);
        for (size_t i = 0; i < KEYS; i++) {
            check_key(&map, i);
        }
        packed_map_deinit(&map);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_matches_an_array_while_it_grows_and_shrinks),
        cmocka_unit_test(sorted_keys_fill_their_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
