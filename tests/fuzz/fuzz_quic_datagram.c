/* unit: fuzz_node node_quic_abort_object */
/*
 * Datagrams from a stranger who knows the ID of a connection, but not its keys. The connection must
 * survive them, and the stranger must not receive more than three times what they sent.
 *
 *   <D>, <P>   a datagram; the same, padded to 1,200 bytes
 *   <S>, <L>   the connection's ID is inserted after byte 1; after byte 6, with padding
 *   <I>        frames in an Initial packet of the connection, whose keys are public
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/quic_peer.h"

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    quic_peer_start_node();
    return 0;
}

static void send_step(const struct traffic_step *step)
{
    struct buf out;
    buf_init(&out, 65000);
    size_t before_id = MIN(step->len, (size_t)(step->action == 'L' ? 6 : 1));
    (void)buf_put(&out, step->bytes, before_id);
    if (step->action == 'S' || step->action == 'L') {
        quic_peer_put_id(&out);
    }
    (void)buf_put(&out, step->bytes + before_id, step->len - before_id);
    while ((step->action == 'P' || step->action == 'L') && out.len < QUIC_PEER_PADDED) {
        (void)buf_putc(&out, 0);
    }
    quic_peer_send_datagram(out.data, out.len);
    buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    quic_peer_connect();
    quic_peer_move();
    for (struct traffic_step step = {.action = 'D'};
         traffic_next_step(data, size, "DPSLI", &step);) {
        if (step.action == 'I') {
            quic_peer_send(LEVEL_INITIAL, step.bytes, step.len);
        } else {
            send_step(&step);
        }
    }
    quic_peer_settle();
    quic_peer_check_amplification();
    quic_peer_move();
    quic_peer_check_request(0);
    quic_peer_close();
    return 0;
}
