#include "fixture.h"

#include "store/writer.h"

#include <semaphore.h>

enum { ROWS = 1900 };

static void fill(struct store *store, uint64_t first, uint64_t last)
{
    struct err_info err;
    assert_int_equal(store_begin(store, &err), RC_OK);
    for (uint64_t i = first; i <= last; i++) {
        struct sample s;
        char id[32];
        snprintf(id, sizeof(id), "row-%u", (unsigned)i);
        sample_make(&s, id, PEER, i, i, "a value of sixty bytes, so that there are many pages");
        struct gossip_batch batch = sample_batch(&s);
        assert_int_equal(store_apply(store, &batch, &err), RC_OK);
    }
    assert_int_equal(store_commit(store, &err), RC_OK);
}

static void fill_large(struct store *store, int first, int count)
{
    for (int i = 0; i < count; i++) {
        struct row row = {0};
        struct sample s;
        char id[32];
        snprintf(id, sizeof(id), "row-%d", first + i);
        sample_make(&s, id, PEER, (uint64_t)(first + i), (uint64_t)first, "");
        row = s.row;
        row.value_len = 200 * 1024;
        row.value = mem_new(row.value_len);
        const struct row *list = &row;
        struct gossip_batch batch = {
            .rows = &list, .row_count = 1, .frontier = &s.dot, .frontier_count = 1};
        write_batch(store, &batch);
        mem_free(unconst(row.value));
    }
}

/* The bytes as the database of another folder. */
static void check_copy(const struct store_copy *copy, size_t rows)
{
    char *folder = NULL;
    size_t len = 0;
    const uint8_t *bytes = store_copy_bytes(copy, &len);
    assert_int_equal(folder_setup((void **)&folder), 0);
    write_file(folder, "skein.db", bytes, len);
    struct store_opened opened;
    struct store *store = open_noting(folder, &opened);
    assert_false(opened.created || opened.set_aside);
    struct held *held = held_load(store);
    assert_int_equal(held->row_count, rows);
    assert_true(held_seq(held, PEER) == rows);
    held_free(held);
    store_close(store);
    folder_teardown((void **)&folder);
}

/* What is written between the steps is in the copy. */
static void test_steps(void **state)
{
    struct store *store = open_store(*state);
    struct store_copy *copy = NULL;
    struct err_info err;
    fill(store, 1, 1800);
    assert_int_equal(store_copy_begin(store, &copy, &err), RC_OK);
    assert_int_equal(store_copy_step(copy, &err), RC_OK); /* smaller than one step */
    store_copy_free(copy);
    fill_large(store, 1801, 20);
    assert_int_equal(store_copy_begin(store, &copy, &err), RC_OK);
    int steps = 0;
    int rc = RC_AGAIN;
    while ((rc = store_copy_step(copy, &err)) == RC_AGAIN) {
        steps++;
        if (steps <= 2) {
            fill(store, (uint64_t)(1820 + steps), (uint64_t)(1820 + steps));
        }
    }
    assert_int_equal(rc, RC_OK);
    assert_true(steps >= 2);
    store_close(store);
    check_copy(copy, 1822);
    store_copy_free(copy);
}

/* Above 16 MiB the copy is an unlinked file. */
static void test_large(void **state)
{
    struct store *store = open_store(*state);
    struct store_copy *copy = NULL;
    struct err_info err;
    fill_large(store, 1, 130);
    assert_int_equal(store_copy_begin(store, &copy, &err), RC_OK);
    assert_int_equal(store_copy_step(copy, &err), RC_AGAIN);
    fill(store, 131, 131);
    int rc = RC_AGAIN;
    while (rc == RC_AGAIN) {
        rc = store_copy_step(copy, &err);
    }
    assert_int_equal(rc, RC_OK);
    store_close(store);
    char line[1024];
    bool is_mapped = false;
    FILE *maps = fopen("/proc/self/maps", "r");
    while (fgets(line, sizeof(line), maps) != NULL) {
        is_mapped |= strstr(line, "backup.tmp (deleted)") != NULL;
    }
    fclose(maps);
    assert_true(is_mapped);
    store_copy_evict(copy);
    check_copy(copy, 131);
    store_copy_free(copy);
}

struct result {
    sem_t ended;
    struct store_copy *copy;
    int rc;
    size_t written;
};

static void on_written(void *ctx, uint64_t token, int rc)
{
    struct result *result = ctx;
    (void)token;
    result->written += rc == RC_OK;
}

static void on_copied(void *ctx, struct store_copy *copy, int rc, const char *text)
{
    struct result *result = ctx;
    (void)text;
    result->copy = copy;
    result->rc = rc;
    sem_post(&result->ended);
}

static void test_by_the_thread(void **state)
{
    struct store *store = open_store(*state);
    struct result result = {.rc = -1000};
    sem_init(&result.ended, 0, 0);
    fill(store, 1, ROWS);
    struct store_writer *writer = store_writer_start(store, 0, on_written, &result);
    assert_int_equal(store_writer_copy(writer, on_copied), RC_OK);
    sem_wait(&result.ended);
    assert_int_equal(result.rc, RC_OK);
    check_copy(result.copy, ROWS);
    store_copy_free(result.copy);
    /* One that comes too late is told, or is whole. */
    assert_int_equal(store_writer_copy(writer, on_copied), RC_OK);
    store_writer_stop(writer);
    sem_wait(&result.ended);
    assert_true(result.rc == RC_CLOSED ? result.copy == NULL : result.rc == RC_OK);
    store_copy_free(result.copy);
    store_close(store);
    sem_destroy(&result.ended);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FOLDER_TEST(test_steps),
        FOLDER_TEST(test_large),
        FOLDER_TEST(test_by_the_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
