/*
 * Shared values: when they are found again, and when they are freed.
 */
#include "tests/support/unit.h"

#include "node/base/cidr.h"
#include "node/base/shared_value.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

static _Atomic int freed;

static void count_free(void *value UNUSED)
{
    freed++;
}

static struct shared_type counted = {.deinit = count_free};
static struct shared_type plain;

static void a_published_value_is_found_while_it_has_references(void **state UNUSED)
{
    freed = 0;
    void *value = shared_new(&counted, 8);
    shared_publish(value, "key", 3);
    assert_null(shared_find(&counted, "key", 2));
    assert_null(shared_find(&plain, "key", 3));
    assert_ptr_equal(shared_find(&counted, "key", 3), value);
    shared_unref(value);
    assert_int_equal(freed, 0);
    shared_unref(value);
    assert_int_equal(freed, 1);
    assert_null(shared_find(&counted, "key", 3));
}

static void an_attached_value_is_found_while_its_block_exists(void **state UNUSED)
{
    char *other = shared_new(&plain, 1);
    char *block = shared_new(&plain, 8);
    shared_mark(&plain, block);
    shared_freeze(other);
    shared_freeze(block);
    assert_false(shared_is_marked(&plain, block));
    assert_ptr_equal(shared_block_of(block + 7), block);
    assert_null(shared_block_of(block + 8));

    freed = 0;
    void *value = shared_new(&counted, 8);
    shared_attach_to(value, block + 1);
    shared_unref(value);
    void *borrower = shared_new(&plain, 1);
    shared_borrow(borrower, block);
    shared_unref(block);
    assert_null(shared_find_for(&counted, block));
    assert_ptr_equal(shared_find_for(&counted, block + 1), value);

    shared_unref(borrower);
    assert_null(shared_find_for(&counted, block + 1));
    assert_int_equal(freed, 0);
    shared_unref(value);
    assert_int_equal(freed, 1);
    shared_unref(other);
}

/* A second compilation would fail, because the test damages the frozen text. */
static void inherited_networks_are_parsed_once(void **state UNUSED)
{
    char(*block)[32] = shared_new(&plain, SHARED_LIST_MIN * sizeof(*block));
    const char *texts[1 + SHARED_LIST_MIN] = {"192.0.2.1"};
    for (int i = 0; i < SHARED_LIST_MIN; i++) {
        (void)snprintf(block[i], sizeof(*block), "10.%d.0.0/16", i);
        texts[1 + i] = block[i];
    }
    shared_freeze(block);
    struct cidr_set *inherited = NULL;
    struct cidr_set *extended = NULL;
    assert_int_equal(cidr_set_new(texts + 1, SHARED_LIST_MIN, &inherited, NULL), RC_OK);
    block[3][0] = 'x';
    assert_int_equal(cidr_set_new(texts, ARRAY_LEN(texts), &extended, NULL), RC_OK);
    shared_unref(block);
    struct addr addr;
    assert_int_equal(addr_parse_ip("10.3.0.1", 8, &addr), RC_OK);
    assert_true(cidr_set_has(inherited, &addr) && cidr_set_has(extended, &addr));
    assert_int_equal(addr_parse_ip("192.0.2.1", 9, &addr), RC_OK);
    assert_true(!cidr_set_has(inherited, &addr) && cidr_set_has(extended, &addr));
    cidr_set_free(inherited);
    cidr_set_free(extended);
}

static void *use_one_key(void *made)
{
    for (int i = 0; i < 20000; i++) {
        void *value = shared_find(&counted, "key", 3);
        if (value == NULL) {
            value = shared_new(&counted, 8);
            shared_publish(value, "key", 3);
            ++*(int *)made;
        }
        shared_unref(value);
    }
    return NULL;
}

static void threads_free_each_value_once(void **state UNUSED)
{
    int made[2] = {0};
    pthread_t thread;
    freed = 0;
    assert_int_equal(pthread_create(&thread, NULL, use_one_key, &made[0]), 0);
    (void)use_one_key(&made[1]);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(freed, made[0] + made[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_published_value_is_found_while_it_has_references),
        cmocka_unit_test(an_attached_value_is_found_while_its_block_exists),
        cmocka_unit_test(inherited_networks_are_parsed_once),
        cmocka_unit_test(threads_free_each_value_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
