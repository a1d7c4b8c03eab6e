/*
 * Tests bounded reads around the limit, in pieces, and of paths that are not regular files.
 */
#include "node/base/file_read.h"
#include "tests/support/unit.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

static void test_short_reads_are_continued_up_to_the_limit(void **state)
{
    (void)state;
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, fds), 0); /* one read per write */
    for (const char *at = "abcdef"; *at != '\0'; at += 2) {
        assert_int_equal(write(fds[1], at, 2), 2);
    }
    (void)close(fds[1]);
    char text[8] = "-------";
    assert_int_equal(file_read_fd(fds[0], text, 4), 4);
    assert_string_equal(text, "abcd---");
    assert_int_equal(file_read_fd(fds[0], text, 7), 2);
    assert_string_equal(text, "efcd---");
    (void)close(fds[0]);
}

static void test_open_and_read_errors_differ(void **state)
{
    (void)state;
    char folder[] = "/tmp/skein-file-read-XXXXXX";
    char path[64];
    char text[8];
    assert_non_null(mkdtemp(folder));
    (void)snprintf(path, sizeof(path), "%s/fifo", folder);
    assert_true(file_read_start(path, 0, text, sizeof(text)) == FILE_OPEN_FAILED);
    assert_int_equal(errno, ENOENT);
    assert_true(file_read_start(folder, 0, text, sizeof(text)) == FILE_READ_FAILED);
    assert_int_equal(errno, EISDIR);
    assert_int_equal(mkfifo(path, 0600), 0);
    assert_int_equal(file_read_start(path, O_NONBLOCK, text, sizeof(text)), 0);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(folder), 0);
}

static int read_file_of_size(size_t size, size_t cap)
{
    FILE *file = tmpfile();
    assert_non_null(file);
    for (size_t i = 0; i < size; i++) {
        (void)fputc((int)(i % 251), file);
    }
    assert_int_equal(fseek(file, 0, SEEK_SET), 0);
    struct buf out;
    buf_init(&out, cap);
    int error = file_read_all(file, &out);
    assert_int_equal(out.len, MIN(size, cap));
    for (size_t i = 0; i < out.len; i++) {
        assert_int_equal((uint8_t)out.data[i], i % 251);
    }
    assert_int_equal(out.data[out.len], '\0');
    buf_deinit(&out);
    (void)fclose(file);
    return error;
}

static void test_whole_files_up_to_the_cap(void **state)
{
    (void)state;
    static const size_t caps[] = {1, 100, 16384, 40000};
    for (size_t i = 0; i < ARRAY_LEN(caps); i++) {
        assert_int_equal(read_file_of_size(0, caps[i]), 0);
        assert_int_equal(read_file_of_size(caps[i] - 1, caps[i]), 0);
        assert_int_equal(read_file_of_size(caps[i], caps[i]), 0);
        assert_int_equal(read_file_of_size(caps[i] + 1, caps[i]), EFBIG);
    }
    struct buf out;
    buf_init(&out, 100);
    FILE *folder = fopen("/", "re");
    assert_non_null(folder);
    assert_int_equal(file_read_all(folder, &out), EISDIR);
    (void)fclose(folder);
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_short_reads_are_continued_up_to_the_limit),
        cmocka_unit_test(test_open_and_read_errors_differ),
        cmocka_unit_test(test_whole_files_up_to_the_cap),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
