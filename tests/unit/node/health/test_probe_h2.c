/*
 * gRPC probes against scripted responses, delivered one byte at a time.
 */
#include "node/health/probe_steps.h"
#include "tests/support/unit.h"

#define SETTINGS                    "\0\0\0\4\0\0\0\0\0"
#define HEAD                        SETTINGS "\0\0\1\1\4\0\0\0\1\x88"
#define DATA(length, bytes)         "\0\0" length "\0\0\0\0\0\1" bytes
#define TRAILERS(code)              "\0\0\17\1\5\0\0\0\1\0\13grpc-status\1" code
#define SERVING                     DATA("\7", "\0\0\0\0\2\10\1")
#define EXPECT(bytes, result, text) expect(bytes, sizeof(bytes) - 1, result, text)

static void expect(const char *bytes, size_t len, enum look_result wanted, const char *text)
{
    const struct check_config config = {
        .type = CHECK_GRPC,
        .pace = {.interval_ms = 1, .interval_down_ms = 1, .timeout_ms = 1, .rise = 1, .fall = 1},
    };
    struct check_spec *spec = NULL;
    assert_int_equal(check_spec_new(&config, &spec), RC_OK);
    struct judge judge;
    struct buf out;
    judge_init(&judge, spec);
    buf_init(&out, CHECK_REQUEST_BYTES_MAX);
    struct probe_h2 *probe = probe_h2_new(&judge, "a.test", &out);
    char why[LOOK_TEXT_MAX] = "";
    enum look_result result = LOOK_PENDING;
    for (size_t i = 0; i < len && result == LOOK_PENDING; i++) {
        result = probe_h2_feed(probe, bytes + i, 1, why);
    }
    assert_string_equal(why, text);
    assert_int_equal(result, wanted);
    probe_h2_free(probe);
    buf_deinit(&out);
    judge_deinit(&judge);
    check_spec_unref(spec);
}

static void only_a_complete_serving_response_passes(void **state)
{
    (void)state;
    EXPECT(HEAD SERVING TRAILERS("0"), LOOK_GOOD, "");
    EXPECT(HEAD SERVING, LOOK_PENDING, "");
    EXPECT(HEAD SERVING TRAILERS("5"), LOOK_STATUS, "gRPC status NOT_FOUND");
    EXPECT(HEAD SERVING TRAILERS("x"), LOOK_STATUS, "gRPC status UNKNOWN");
    EXPECT(HEAD DATA("\7", "\0\0\0\0\2\10\77") TRAILERS("0"), LOOK_STATUS,
           "gRPC health status UNKNOWN");
    EXPECT(SETTINGS "\0\0\1\1\5\0\0\0\1\x8d", LOOK_STATUS, "status 404");
}

static void malformed_responses_fail(void **state)
{
    (void)state;
    const char *malformed = "malformed gRPC health response";
    EXPECT(HEAD TRAILERS("0"), LOOK_PROTOCOL, malformed);
    EXPECT(HEAD SERVING SERVING TRAILERS("0"), LOOK_PROTOCOL, malformed);
    EXPECT(HEAD DATA("\6", "\0\0\0\0\2\10") TRAILERS("0"), LOOK_PROTOCOL, malformed);
    EXPECT("HTTP/1.1 400 Bad Request\r\n\r\n", LOOK_PROTOCOL, "no valid HTTP/2 response");
    EXPECT(HEAD "\0\0\4\3\0\0\0\0\1\0\0\0\10", LOOK_CLOSED, "HTTP/2 stream reset: CANCEL");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_complete_serving_response_passes),
        cmocka_unit_test(malformed_responses_fail),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
