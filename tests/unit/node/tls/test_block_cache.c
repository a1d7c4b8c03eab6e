/*
 * The cache in front of OpenSSL's allocations: sizes, reuse, other threads and misuse.
 */
#include "node/tls/tls_memory.h"

#include "tests/support/unit.h"

#include <malloc.h>
#include <openssl/crypto.h>
#include <pthread.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static void test_every_size_fits_its_block(void **state)
{
    (void)state;
    enum { SIZE_LIMIT = 1400, COUNT = 40 };
    tls_memory_begin();
    for (size_t step = 1; step < 2 * (size_t)SIZE_LIMIT; step++) {
        size_t size = step <= SIZE_LIMIT ? step : 2 * (size_t)SIZE_LIMIT - step;
        char *blocks[COUNT];
        for (size_t i = 0; i < COUNT; i++) {
            blocks[i] =
                i % 2 == 0 ? OPENSSL_malloc(size) : OPENSSL_realloc(OPENSSL_malloc(size / 2), size);
            assert_true(malloc_usable_size(blocks[i]) >= size);
            memset(blocks[i], (int)i, size);
        }
        for (size_t i = 0; i < COUNT; i++) {
            assert_true(blocks[i][0] == (char)i && blocks[i][size - 1] == (char)i);
            OPENSSL_free(blocks[i]);
        }
    }
    assert_null(OPENSSL_malloc(0));
    assert_null(OPENSSL_realloc(OPENSSL_malloc(100), 0));
    tls_memory_end();
}

static void *exchange_block(void *block)
{
    OPENSSL_free(block);
    return OPENSSL_malloc(104);
}

static void test_blocks_are_reused_and_may_change_threads(void **state)
{
    (void)state;
    tls_memory_begin();
    void *first = OPENSSL_malloc(100);
    uintptr_t address = (uintptr_t)first;
    OPENSSL_free(first);
    void *from_libc = malloc(100);
    void *block = OPENSSL_malloc(104);
    assert_true((uintptr_t)block == address && (uintptr_t)from_libc != address);
    free(from_libc);
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, exchange_block, block), 0);
    assert_int_equal(pthread_join(thread, &block), 0);
    OPENSSL_free(block);
    tls_memory_end();
}

static void test_misuse_aborts(void **state)
{
    (void)state;
    for (int frees_twice = 0; frees_twice < 2; frees_twice++) {
        pid_t child = fork();
        if (child == 0) {
            (void)setrlimit(RLIMIT_CORE, &(const struct rlimit){0});
            tls_memory_begin();
            char *block = OPENSSL_malloc(100);
            OPENSSL_free(block);
            if (frees_twice) {
                OPENSSL_free(block);
            } else {
                block[0] ^= 1;
                (void)OPENSSL_malloc(100);
            }
            _exit(0);
        }
        int status = 0;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_size_fits_its_block),
        cmocka_unit_test(test_blocks_are_reused_and_may_change_threads),
        cmocka_unit_test(test_misuse_aborts),
    };
    return tls_memory_install() ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
