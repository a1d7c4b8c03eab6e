/*
 * Where keys lie: in the key file, or beside the data while that may not be written.
 */
#include "node/control/keys/keyring.h"

#include "tests/support/unit.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { NOBODY = 65534 };

static struct key_ring ring_of(uint8_t first, uint8_t second)
{
    struct key_ring ring = {.count = second != 0 ? 2 : 1};
    memset(ring.keys[0], first, KEY_BYTES);
    memset(ring.keys[1], second, second != 0 ? KEY_BYTES : 0);
    return ring;
}

static void expect(const struct keyring_home *home, const struct key_ring *wanted, bool is_beside)
{
    struct key_ring ring;
    struct err_info err = {{0}};
    bool beside = !is_beside;
    assert_int_equal(keyring_load(home, &ring, &beside, &err), RC_OK);
    assert_memory_equal(&ring, wanted, sizeof(ring));
    assert_int_equal(beside, is_beside);
}

static void save(const struct keyring_home *home, const struct key_ring *ring, bool is_beside)
{
    struct err_info err = {{0}};
    bool beside = !is_beside;
    assert_int_equal(keyring_save(home, ring, &beside, &err), RC_OK);
    assert_int_equal(beside, is_beside);
}

/* As a user to whom permissions mean something. */
static void beside_the_data(const struct keyring_home *home, const char *etc)
{
    const struct key_ring old = ring_of(1, 0), both = ring_of(2, 1), fresh = ring_of(2, 0);
    struct err_info err = {{0}};
    bool beside;
    expect(home, &old, false);
    assert_int_equal(chmod(etc, 0500), 0);
    save(home, &both, true);
    expect(home, &both, true);
    save(home, &fresh, true);
    expect(home, &fresh, true);
    assert_int_equal(chmod(home->data_dir, 0500), 0);
    assert_int_equal(keyring_save(home, &both, &beside, &err), RC_IO);
    assert_non_null(strstr(err.text, home->key_file));
    assert_non_null(strstr(err.text, home->data_dir));
    expect(home, &fresh, true);
    assert_int_equal(chmod(home->data_dir, 0700), 0);
    assert_int_equal(chmod(etc, 0700), 0);
    /* Somebody puts another key into the file: it counts. */
    const struct key_ring other = ring_of(7, 0);
    assert_int_equal(key_file_replace(home->key_file, &other, &err), RC_OK);
    expect(home, &other, false);
    /* It can be written again, and what lay beside is not found when the old content comes back. */
    assert_int_equal(key_file_replace(home->key_file, &old, &err), RC_OK);
    save(home, &fresh, false);
    assert_int_equal(key_file_replace(home->key_file, &old, &err), RC_OK);
    expect(home, &old, false);
}

static void homes(void **state)
{
    (void)state;
    char top[] = "/tmp/skein-test-XXXXXX";
    assert_non_null(mkdtemp(top));
    char etc[64], data[64], file[80];
    snprintf(etc, sizeof(etc), "%s/etc", top);
    snprintf(data, sizeof(data), "%s/data", top);
    snprintf(file, sizeof(file), "%s/etc/cluster.key", top);
    const struct keyring_home home = {.key_file = file, .data_dir = data};
    const struct key_ring old = ring_of(1, 0);
    assert_int_equal(mkdir(etc, 0700) | mkdir(data, 0700) | chmod(top, 0755), 0);
    assert_int_equal(key_file_replace(file, &old, NULL), RC_OK);
    if (geteuid() == 0) {
        assert_int_equal(chown(etc, NOBODY, NOBODY) | chown(data, NOBODY, NOBODY) |
                             chown(file, NOBODY, NOBODY),
                         0);
    }
    pid_t child = fork();
    if (child == 0) {
        if (geteuid() == 0 && (setgid(NOBODY) != 0 || setuid(NOBODY) != 0)) {
            _exit(1);
        }
        beside_the_data(&home, etc); /* a failed assertion ends the child with a code */
        _exit(0);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    assert_int_equal(unlink(file) | rmdir(etc) | rmdir(data) | rmdir(top), 0); /* nothing is left */
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(homes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
