/* unit: fuzz_node node_quic_abort_object */
/*
 * Initial packets that open a connection: the reassembly of the ClientHello, the choice of a host
 * and the first half of the handshake. The bytes before the first marker are the packets' token.
 *
 *   <I>, <i>   the frames of a packet; the same without waiting for the node
 *   <A>, <M>   the client acknowledges; it changes its address
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/quic_peer.h"

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    quic_peer_start_node();
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (struct traffic_step step = {0}; traffic_next_step(data, size, "IiAM", &step);) {
        if (step.action == 0) {
            quic_peer_open(step.bytes, step.len);
        } else if (step.action == 'A') {
            quic_peer_acknowledge(LEVEL_INITIAL);
        } else if (step.action == 'M') {
            quic_peer_move();
        } else {
            quic_peer_send(LEVEL_INITIAL, step.bytes, step.len);
        }
        if (step.action == 'I') {
            quic_peer_settle();
        }
    }
    quic_peer_check_amplification();
    quic_peer_close();
    return 0;
}
