/*
 * The capabilities that root keeps for each use of a path, by the path's owner and mode.
 */
#include "node/confine/confine_int.h"
#include "tests/support/counted_exit.h"
#include "tests/support/unit.h"

#include <linux/capability.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    OTHER = 65534,
    READ = 1 << CAP_DAC_READ_SEARCH,
    OVERRIDE = 1 << CAP_DAC_OVERRIDE,
    CHOWN = 1 << CAP_CHOWN,
    WRITE = OVERRIDE | CHOWN | 1 << CAP_FOWNER,
    ALL = READ | WRITE,
};

static const struct {
    const char *path;
    mode_t mode;
    uid_t owner;
    gid_t group;
} files[] = {
    {"own", S_IFDIR | 0700, 0, 0},
    {"own/file", 0600, 0, 0},
    {"own/grouped", 0640, 0, OTHER},
    {"mixed", S_IFDIR | 0700, 0, 0},
    {"mixed/shared", 0666, OTHER, OTHER},
    {"foreign", S_IFDIR | 0755, OTHER, OTHER},
    {"foreign/public", 0644, OTHER, OTHER},
    {"foreign/private", 0600, OTHER, OTHER},
    {"foreign/for-group", 0640, OTHER, 0},
    {"foreign/shared", 0666, OTHER, OTHER},
    {"foreign/pipe", S_IFIFO | 0666, OTHER, OTHER},
};

static char folder[] = "/tmp/skein-file-needs-XXXXXX";

static bool is_root(void)
{
    return getuid() == 0 && getgid() == 0 && (confine_permitted() & WRITE) == WRITE;
}

static int set_up(UNUSED void **state)
{
    assert_non_null(mkdtemp(folder));
    assert_int_equal(chdir(folder), 0);
    for (size_t i = 0; i < ARRAY_LEN(files) && is_root(); i++) {
        const char *path = files[i].path;
        mode_t mode = files[i].mode;
        assert_int_equal(S_ISDIR(mode) ? mkdir(path, 0) : mknod(path, mode, 0), 0);
        assert_int_equal(chown(path, files[i].owner, files[i].group), 0);
        assert_int_equal(chmod(path, mode & 0777), 0);
    }
    return 0;
}

static int tear_down(UNUSED void **state)
{
    for (size_t i = ARRAY_LEN(files); i-- > 0 && is_root();) {
        assert_int_equal(remove(files[i].path), 0);
    }
    return rmdir(folder);
}

static void each_use_keeps_only_what_it_needs(UNUSED void **state)
{
    static const struct {
        enum confine_use use;
        const char *path;
        uint64_t held, needed;
    } cases[] = {
        {CONFINE_READ, "foreign/public", ALL, 0},
        {CONFINE_READ, "foreign/for-group", ALL, 0},
        {CONFINE_READ, "foreign/private", ALL, READ},
        {CONFINE_READ, "foreign/private", WRITE, OVERRIDE}, /* as in a container */
        {CONFINE_READ, "foreign/private", 0, 0},
        {CONFINE_READ_EXACTLY, "foreign", ALL, 0},
        {CONFINE_READ_FILES, "foreign", ALL, READ},
        {CONFINE_WRITE, "foreign/shared", ALL, 0},
        {CONFINE_CONNECT, "foreign/public", ALL, WRITE},
        {CONFINE_STORE, "own", ALL, 0},
        {CONFINE_STORE, "own/missing", ALL, 0},
        {CONFINE_STORE, "mixed", ALL, WRITE},
        {CONFINE_STORE, "foreign/missing", ALL, WRITE},
        {CONFINE_APPEND, "foreign/pipe", ALL, 0},
        {CONFINE_APPEND, "foreign/shared", ALL, WRITE},
        {CONFINE_REPLACE, "mixed/shared", ALL, 0},
        {CONFINE_LISTEN, "foreign/missing", ALL, WRITE},
        {CONFINE_UPDATE, "own/file", ALL, 0},
        {CONFINE_UPDATE, "own/grouped", ALL, CHOWN},
        {CONFINE_UPDATE, "mixed/shared", ALL, WRITE},
    };
    if (!is_root()) {
        print_message("files of another user need root\n");
        skip();
    }
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct confine_plan plan = {0};
        char reason[CONFINE_REASON_MAX] = "";
        confine_plan_add(&plan, "the setting", cases[i].path, cases[i].use);
        confine_plan_add(&plan, "a harmless one", "own/file", CONFINE_READ);
        uint64_t needed = confine_file_needs(&plan, cases[i].held, reason);
        confine_plan_deinit(&plan);
        bool is_named = strstr(reason, "the setting") == reason && strstr(reason, cases[i].path);
        if (needed != cases[i].needed || is_named != (needed != 0)) {
            fail_msg("case %zu: %s needs %#x: %s", i, cases[i].path, (unsigned)needed, reason);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_use_keeps_only_what_it_needs)};
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
