#include "fixture.h"

/* A store with some rows, closed; its database as a file of its own, `backup`. */
static void make_backup(const char *folder, char backup[STORE_PATH_MAX])
{
    char path[STORE_PATH_MAX];
    struct store *store = open_store(folder);
    write_sample(store, "a", store_identity(store).node, 1, 1, "old");
    write_sample(store, "b", PEER, 1, 1, "old");
    store_close(store);
    snprintf(path, sizeof(path), "%s/skein.db", folder);
    snprintf(backup, STORE_PATH_MAX, "%s/backup", folder);
    assert_int_equal(link(path, backup), 0);
    assert_int_equal(unlink(path), 0);
}

/* The same node goes on, in a new generation: numbers that the copy does not know are not used. */
static void test_same_node(void **state)
{
    char backup[STORE_PATH_MAX];
    char path[STORE_PATH_MAX];
    struct err_info err;
    struct store_restored restored;
    struct store_opened opened;
    make_backup(*state, backup);
    struct store *store = open_store(*state);
    struct store_identity before = store_identity(store);
    write_sample(store, "a", before.node, 7, 7, "new");
    assert_int_equal(store_restore(*state, backup, false, NULL, &restored, &err), RC_BUSY);
    store_close(store);
    assert_int_equal(store_restore(*state, backup, false, NULL, &restored, &err), RC_OK);
    assert_int_equal(restored.entries, 2);
    snprintf(path, sizeof(path), "%s/restore", (char *)*state);
    assert_int_equal(access(path, F_OK), -1);
    assert_true(find_file(*state, restored.kept, path));
    store = open_noting(*state, &opened);
    assert_true(opened.memory_lost && !opened.set_aside && !opened.created);
    assert_true(opened.identity.node == before.node);
    assert_true(opened.identity.generation > before.generation);
    struct held *held = held_load(store);
    assert_int_equal(held->row_count, 2);
    assert_memory_equal(held_find(held, "a")->value, "old", 3);
    held_free(held);
    store_close(store);
}

/* The node may have used more sequence numbers of that generation since the backup. */
static void test_backup_of_the_current_generation(void **state)
{
    char backup[STORE_PATH_MAX];
    struct err_info err;
    struct store_restored restored;
    struct store_opened opened;
    struct store *store = open_store(*state);
    struct store_identity before = store_identity(store);
    store_close(store);
    make_backup(*state, backup);
    assert_int_equal(store_restore(*state, backup, false, NULL, &restored, &err), RC_OK);
    store_close(open_noting(*state, &opened));
    assert_true(opened.identity.node == before.node);
    assert_true(opened.identity.generation > before.generation);
    assert_true(opened.memory_lost);
}

/* One copy for two new nodes: they are two. */
static void test_new_nodes(void **state)
{
    char backup[STORE_PATH_MAX];
    uint64_t ids[2];
    make_backup(*state, backup);
    struct store *store = open_store(*state);
    uint64_t first = store_identity(store).node;
    store_close(store);
    for (size_t i = 0; i < 2; i++) {
        char *folder = NULL;
        struct err_info err;
        struct store_restored restored;
        assert_int_equal(folder_setup((void **)&folder), 0);
        assert_int_equal(rmdir(folder), 0); /* it is made */
        assert_int_equal(store_restore(folder, backup, false, NULL, &restored, &err), RC_OK);
        assert_string_equal(restored.kept, "");
        store = open_store(folder);
        ids[i] = store_identity(store).node;
        struct held *held = held_load(store);
        assert_int_equal(held->row_count, 2);
        held_free(held);
        store_close(store);
        folder_teardown((void **)&folder);
    }
    assert_true(ids[0] != ids[1] && ids[0] != first && ids[1] != first);
}

/* What does not pass replaces nothing. */
static void test_refusals(void **state)
{
    char backup[STORE_PATH_MAX];
    char file[STORE_PATH_MAX];
    struct err_info err;
    struct store_restored restored;
    struct store_opened opened;
    sqlite3 *db = NULL;
    make_backup(*state, backup);
    struct store *store = open_store(*state);
    write_sample(store, "kept", PEER, 3, 3, "value");
    store_close(store);

    snprintf(file, sizeof(file), "%s/other", (char *)*state);
    assert_int_equal(store_restore(*state, file, false, NULL, &restored, &err), RC_NOT_FOUND);
    write_file(*state, "other", "", 0);
    assert_int_equal(store_restore(*state, file, false, NULL, &restored, &err), RC_CORRUPT);
    assert_non_null(strstr(err.text, "is empty"));
    write_file(*state, "other", "kind: Route\n", 12);
    assert_int_equal(store_restore(*state, file, false, NULL, &restored, &err), RC_CORRUPT);
    assert_non_null(strstr(err.text, "not a valid copy"));
    remove_file(*state, "other");
    assert_int_equal(sqlite3_open(file, &db), SQLITE_OK);
    assert_int_equal(sql_exec(db, "CREATE TABLE t (x)", &err), RC_OK);
    sqlite3_close(db);
    assert_int_equal(store_restore(*state, file, false, NULL, &restored, &err), RC_CORRUPT);
    assert_non_null(strstr(err.text, "another program"));
    assert_int_equal(sqlite3_open(backup, &db), SQLITE_OK);
    assert_int_equal(sql_exec(db, "PRAGMA user_version = 9999", &err), RC_OK);
    sqlite3_close(db);
    assert_int_equal(store_restore(*state, backup, false, NULL, &restored, &err), RC_UNSUPPORTED);
    assert_non_null(strstr(err.text, "newer version"));

    store = open_noting(*state, &opened);
    assert_false(opened.memory_lost || opened.set_aside);
    struct held *held = held_load(store);
    assert_int_equal(held->row_count, 1);
    held_free(held);
    store_close(store);
    assert_false(find_file(*state, "skein.db.replaced-", file));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FOLDER_TEST(test_same_node),
        FOLDER_TEST(test_backup_of_the_current_generation),
        FOLDER_TEST(test_new_nodes),
        FOLDER_TEST(test_refusals),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
