/*
 * A path has its old content or all of the new one, and no temporary file is left.
 */
#include "node/base/atomic_file.h"
#include "tests/support/unit.h"

#include <glob.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

static char folder[32];

static int enter_folder(void **state)
{
    (void)state;
    (void)snprintf(folder, sizeof(folder), "/tmp/skein-atomic-XXXXXX");
    return mkdtemp(folder) != NULL ? chdir(folder) : -1;
}

/* Fails if a test leaves any other file. */
static int leave_folder(void **state)
{
    (void)state;
    (void)unlink("file");
    (void)unlink("link");
    return chdir("/") | rmdir(folder);
}

static void assert_content(const char *path, const char *expected)
{
    char text[32] = "";
    FILE *file = fopen(path, "re");
    assert_non_null(file);
    assert_int_equal(fread(text, 1, sizeof(text) - 1, file), strlen(expected));
    assert_int_equal(fclose(file), 0);
    assert_string_equal(text, expected);
}

static int put(const char *path, const char *text, enum atomic_file_policy policy)
{
    return atomic_file_write(path, text, strlen(text), 0640, policy, NULL);
}

static unsigned mode_of(const char *path)
{
    struct stat info;
    assert_int_equal(lstat(path, &info), 0);
    return info.st_mode;
}

static void policies(void **state)
{
    (void)state;
    assert_int_equal(put("file", "one", ATOMIC_FILE_CREATE), RC_OK);
    assert_int_equal(mode_of("file"), S_IFREG | 0640);
    assert_int_equal(put("file", "two", ATOMIC_FILE_CREATE), RC_EXISTS);
    assert_content("file", "one");
    assert_int_equal(chmod("file", 0604) | symlink("file", "link"), 0);
    assert_int_equal(put("link", "three", ATOMIC_FILE_UPDATE), RC_OK);
    assert_content("file", "three");
    assert_int_equal(mode_of("file"), S_IFREG | 0604);
    assert_int_equal(put("link", "four", ATOMIC_FILE_REPLACE), RC_OK);
    assert_int_equal(mode_of("link"), S_IFREG | 0640);
    assert_content("file", "three");
    assert_int_equal(put(".", "five", ATOMIC_FILE_REPLACE), RC_UNSUPPORTED);
    assert_int_equal(put("missing/file", "six", ATOMIC_FILE_REPLACE), RC_IO);
}

static void a_file_that_appears_meanwhile_is_not_replaced(void **state)
{
    (void)state;
    struct atomic_file file;
    assert_int_equal(atomic_file_open("file", 0600, ATOMIC_FILE_CREATE, &file, NULL), RC_OK);
    assert_int_equal(atomic_file_append(&file, "ours", 4, NULL), RC_OK);
    assert_int_equal(put("file", "theirs", ATOMIC_FILE_CREATE), RC_OK);
    assert_int_equal(atomic_file_commit(&file, NULL), RC_EXISTS);
    assert_content("file", "theirs");
}

static void a_short_write_keeps_the_old_content(void **state)
{
    (void)state;
    struct rlimit before;
    assert_int_equal(put("file", "old", ATOMIC_FILE_REPLACE), RC_OK);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    (void)signal(SIGXFSZ, SIG_IGN);
    const struct rlimit small = {.rlim_cur = 4, .rlim_max = before.rlim_max};
    int error = setrlimit(RLIMIT_FSIZE, &small);
    int rc = put("file", "much longer", ATOMIC_FILE_REPLACE);
    assert_int_equal(error | setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(rc, RC_NO_SPACE);
    assert_content("file", "old");
}

static void setting_aside_loses_nothing(void **state)
{
    (void)state;
    static const char *const texts[] = {"one", "", "two"};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        assert_int_equal(put("file", texts[i], ATOMIC_FILE_CREATE), RC_OK);
        assert_int_equal(atomic_file_set_aside("file", NULL), RC_OK);
    }
    assert_int_equal(atomic_file_set_aside("file", NULL), RC_OK);
    glob_t kept;
    assert_int_equal(glob("file.old-*", 0, NULL, &kept), 0);
    assert_int_equal(kept.gl_pathc, 2);
    assert_content(kept.gl_pathv[0], "one");
    assert_content(kept.gl_pathv[1], "two");
    assert_int_equal(unlink(kept.gl_pathv[0]) | unlink(kept.gl_pathv[1]), 0);
    globfree(&kept);
}

int main(void)
{
#define IN_FOLDER(test) cmocka_unit_test_setup_teardown(test, enter_folder, leave_folder)
    const struct CMUnitTest tests[] = {
        IN_FOLDER(policies),
        IN_FOLDER(a_file_that_appears_meanwhile_is_not_replaced),
        IN_FOLDER(a_short_write_keeps_the_old_content),
        IN_FOLDER(setting_aside_loses_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
