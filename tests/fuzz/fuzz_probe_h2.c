/* unit: node_health */
/*
 * An endpoint's HTTP/2 response to a health check, through nghttp2. The first byte selects the
 * check (bit 0: gRPC, bit 1: a text in the body) and the size of each read.
 */
#include "tests/fuzz/support/target.h"

#include "node/health/probe_steps.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    bool is_grpc = (data[0] & 1) != 0;
    const struct check_config config = {
        .type = is_grpc ? CHECK_GRPC : CHECK_HTTP,
        .pace = {.interval_ms = 1, .interval_down_ms = 1, .timeout_ms = 1, .rise = 1, .fall = 1},
        .body = !is_grpc && (data[0] & 2) != 0 ? "aab" : NULL,
        .service = is_grpc ? "shop" : NULL,
        .http2 = true,
    };
    struct check_spec *spec = NULL;
    struct judge judge;
    struct buf out;
    ASSERT(check_spec_new(&config, &spec) == RC_OK);
    judge_init(&judge, spec);
    buf_init(&out, 4096);
    struct probe_h2 *probe = probe_h2_new(&judge, "a.test", &out);
    size_t step = data[0] >> 2 != 0 ? data[0] >> 2 : size;
    enum look_result result = LOOK_PENDING;
    char why[LOOK_TEXT_MAX] = "";
    for (size_t at = 1; at < size && result == LOOK_PENDING; at += step) {
        buf_reset(&out);
        result = probe_h2_feed(probe, (const char *)data + at, MIN(step, size - at), why);
    }
    ASSERT(result == LOOK_PENDING || (result == LOOK_GOOD) == (why[0] == '\0'));
    ASSERT(strpbrk(why, "\033\r\n") == NULL);
    probe_h2_free(probe);
    buf_deinit(&out);
    judge_deinit(&judge);
    check_spec_unref(spec);
    return 0;
}
