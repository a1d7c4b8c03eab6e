/*
 * Negotiation of a coding, and the flushing and memory of encoders. Decoding is checked with curl
 * in tests/process/filters/test_compression.py.
 */
#include "tests/support/unit.h"

#include "node/base/rng.h"
#include "node/proxy/filter/compression.h"

#include <malloc.h>

static void weights_decide_before_the_offered_order(void **state)
{
    (void)state;
    static const enum proxy_coding offered[] = {PROXY_ZSTD, PROXY_BROTLI, PROXY_GZIP};
    static const char *const rows[][2] = {
        {"", "identity"},
        {"deflate, gzipped", "identity"},
        {"gzip, deflate, br, zstd", "zstd"},
        {"GZIP", "gzip"},
        {"x-gzip", "gzip"},
        {"gzip;q=0", "identity"},
        {"gzip ; Q=0.000", "identity"},
        {"gzip;q=0.001", "gzip"},
        {"br;q=0.45,\tgzip;q=0.5", "gzip"},
        {"*", "zstd"},
        {"*, zstd;q=0", "br"},
        {"*;q=0", "identity"},
        {"*;q=0, gzip;q=1.0", "gzip"},
        {"identity, gzip;q=0.9", "identity"},
        {"identity, gzip", "gzip"},
        {"gzip;q=1.5", "identity"},
        {"gzip;q=", "identity"},
        {"zstd;q=0.x, br;q=-1, gzip;level=1", "identity"},
        {",;, ;=., br,", "br"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        enum proxy_coding coding =
            accept_encoding_choose(rows[i][0], strlen(rows[i][0]), offered, ARRAY_LEN(offered));
        assert_string_equal(coding_name(coding), rows[i][1]);
    }
}

static void count_output(void *ctx, const char *bytes, size_t len)
{
    (void)bytes;
    assert_int_not_equal(len, 0);
    *(size_t *)ctx += len;
}

static size_t heap_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* Random input cannot shrink, so the output of a complete flush is at least as long. */
static void a_long_stream_is_flushed_in_bounded_memory(void **state)
{
    (void)state;
    static uint64_t block[8192];
    struct rng rng;
    rng_init(&rng, 1);
    for (int coding = 0; coding < PROXY_CODINGS; coding++) {
        size_t before = heap_bytes();
        size_t output = 0;
        struct encoder *encoder = encoder_new((enum proxy_coding)coding, 0, count_output, &output);
        for (size_t round = 1; round <= 64; round++) {
            for (size_t i = 0; i < ARRAY_LEN(block); i++) {
                block[i] = rng_next(&rng);
            }
            assert_true(encoder_write(encoder, (const char *)block, sizeof(block), ENCODER_BUFFER));
            assert_true(encoder_write(encoder, "", 0, ENCODER_FLUSH));
            assert_true(output >= round * sizeof(block));
        }
        print_message("%s: %zu KiB\n", coding_name((enum proxy_coding)coding),
                      (heap_bytes() - before) / 1024);
        assert_true(heap_bytes() < before + (size_t)1536 * 1024);
        encoder_free(encoder);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(weights_decide_before_the_offered_order),
        cmocka_unit_test(a_long_stream_is_flushed_in_bounded_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
