/* unit: fuzz_node node_quic_abort_object */
/*
 * An established HTTP/3 connection with endpoints behind it. In the steps of the first three rows,
 * the first byte selects the stream; with its highest bit the client does not wait for the node.
 *
 *   <S>, <F>        the next bytes of the stream; the same with FIN
 *   <s>             the same as <S>, with the bytes repeated 64 times
 *   <K>, <T>, <W>   RESET_STREAM, STOP_SENDING, a larger window
 *   <Q>, <A>, <M>   the frames of a packet; the client acknowledges; it changes its address
 *   <E>, <e>, <X>, <R>   the endpoints, as in traffic_script
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/quic_peer.h"

#include <string.h>

enum { REPEATS = 64, REPEATED_MAX = 100000, NO_WAIT = 0x80 };

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    quic_peer_start_node();
    return 0;
}

static void stream_step(char action, uint8_t stream, const uint8_t *bytes, size_t len)
{
    const uint8_t stop[] = {0x05, stream, 0x41, 0x0c}, window[] = {0x11, stream, 0x80, 0x10, 0, 0};
    struct buf repeated;
    switch (action) {
    case 'K':
        quic_peer_reset(stream);
        break;
    case 'T':
        quic_peer_send(LEVEL_APPLICATION, stop, sizeof(stop));
        break;
    case 'W':
        quic_peer_send(LEVEL_APPLICATION, window, sizeof(window));
        break;
    case 's':
        buf_init(&repeated, REPEATED_MAX);
        for (int i = 0; i < REPEATS; i++) {
            (void)buf_put(&repeated, bytes, len);
        }
        if (repeated.len > 0) {
            quic_peer_write(stream, repeated.data, repeated.len, false);
        }
        buf_deinit(&repeated);
        break;
    default:
        quic_peer_write(stream, bytes, len, action == 'F');
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint8_t streams[] = {0, 4, 8, 12, 2, 6, 10, 3};
    quic_peer_connect();
    struct traffic_step step = {.action = 'S'};
    while (traffic_next_step(data, size, "SFsKTWQAMEeXR", &step)) {
        if (strchr("EeXR", step.action) != NULL) {
            traffic_act(step.action, step.bytes, step.len);
        } else if (step.action == 'Q') {
            quic_peer_send(LEVEL_APPLICATION, step.bytes, step.len);
        } else if (step.action == 'A') {
            quic_peer_acknowledge(LEVEL_APPLICATION);
        } else if (step.action == 'M') {
            quic_peer_move();
        } else if (step.len > 0) {
            stream_step(step.action, streams[step.bytes[0] % ARRAY_LEN(streams)], step.bytes + 1,
                        step.len - 1);
        }
        if (step.len == 0 || (step.bytes[0] & NO_WAIT) == 0) {
            quic_peer_settle();
        }
    }
    quic_peer_close();
    return 0;
}
