/*
 * h2_frames: the result does not depend on where the input is split.
 */
#include "tests/support/unit.h"

#include "node/http/h2_frames.h"

#include <nghttp2/nghttp2.h>

#define OPEN(id)           "\0\0\1\1\4\0\0\0" id "x"
#define GET(id)            "\0\0\1\1\5\0\0\0" id "x"
#define DATA(id)           "\0\0\2\0\0\0\0\0" id "xy"
#define RESET(id)          "\0\0\4\3\0\0\0\0" id "\0\0\0\0"
#define PADDED(id, parent) "\0\0\6\1\x2c\0\0\0" id "\0\x80\0\0" parent "w"
#define UPDATE(on, id)     "\0\0\7\x10\0\0\0\0" on "\0\0\0" id "u=1"
#define INPUT(frames)      NGHTTP2_CLIENT_MAGIC frames, sizeof(NGHTTP2_CLIENT_MAGIC frames) - 1

static void errors_are_found_at_any_split(void **state)
{
    static const struct {
        const char *bytes;
        size_t len;
        struct h2_frame_error error;
    } rows[] = {
        {INPUT(OPEN("\1") GET("\5") DATA("\1") GET("\1") RESET("\1")), {0, 0}},
        {INPUT(OPEN("\1") GET("\x7f") DATA("\1") GET("\xff") DATA("\1")), {0, 0}},
        {INPUT(PADDED("\3", "\1") DATA("\3")), {0, 0}},
        {INPUT(PADDED("\3", "\3")), {NGHTTP2_PROTOCOL_ERROR, 0}},
        {INPUT(GET("\5") GET("\1")), {NGHTTP2_PROTOCOL_ERROR, 0}},
        {INPUT(GET("\1") GET("\x7f") GET("\1")), {NGHTTP2_STREAM_CLOSED, 0}},
        {INPUT(OPEN("\3") RESET("\3") DATA("\3")), {NGHTTP2_STREAM_CLOSED, 3}},
        {INPUT(UPDATE("\0", "\1") OPEN("\1") UPDATE("\0", "\1") DATA("\1")), {0, 0}},
        {INPUT(UPDATE("\1", "\1")), {NGHTTP2_PROTOCOL_ERROR, 0}},
        {INPUT(UPDATE("\0", "\0")), {NGHTTP2_PROTOCOL_ERROR, 0}},
        {INPUT(UPDATE("\0", "\2")), {NGHTTP2_PROTOCOL_ERROR, 0}},
        {INPUT("\0\0\3\x10\0\0\0\0\0xyz"), {NGHTTP2_FRAME_SIZE_ERROR, 0}},
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        for (size_t step = 1; step <= rows[i].len; step++) {
            struct h2_frames frames;
            struct h2_frame_error error = {0};
            h2_frames_init(&frames);
            for (size_t at = 0; at < rows[i].len && error.code == 0;) {
                at += h2_frames_scan(&frames, (const uint8_t *)rows[i].bytes + at,
                                     MIN(step, rows[i].len - at), &error);
            }
            assert_int_equal(error.code, rows[i].error.code);
            assert_int_equal(error.stream_id, rows[i].error.stream_id);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(errors_are_found_at_any_split)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
