/*
 * The filter for ARP, run as the kernel would.
 */
#include "node/vip/links/neigh.h"
#include "tests/support/unit.h"

#include <arpa/inet.h>

/* As much of the machine of a classic filter as the generated ones use. */
static uint32_t run(const struct sock_filter *filter, size_t len, const uint8_t *frame)
{
    uint32_t word = 0;
    for (size_t at = 0; at < len; at++) {
        const struct sock_filter *one = &filter[at];
        switch (one->code) {
        case BPF_LD | BPF_W | BPF_ABS:
            memcpy(&word, frame + one->k, sizeof(word));
            word = ntohl(word);
            break;
        case BPF_JMP | BPF_JEQ | BPF_K:
            at += word == one->k ? one->jt : one->jf;
            break;
        case BPF_RET | BPF_K:
            return one->k;
        default:
            fail();
        }
    }
    fail();
    return 0;
}

static void test_filter(void **state)
{
    (void)state;
    static const uint8_t mac[NEIGH_MAC_LEN] = {2};
    struct sock_filter filter[NEIGH_FILTER_MAX];
    uint32_t senders[NEIGH_WATCHED_MAX + 1];
    for (size_t count = 0; count <= NEIGH_WATCHED_MAX + 1; count += count < 3 ? 1 : 51) {
        for (size_t i = 0; i < count; i++) {
            senders[i] = htonl(0x0a000000 + (uint32_t)i);
        }
        size_t len = neigh_arp_filter(filter, senders, count);
        assert_in_range(len, 1, NEIGH_FILTER_MAX);
        for (uint32_t i = 0; i < NEIGH_WATCHED_MAX + 2; i++) {
            struct addr address = {
                .in4 = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x0a000000 + i)}};
            struct neigh_frame frame;
            neigh_arp_announce(&frame, mac, &address, true);
            bool passes = run(filter, len, frame.bytes) >= NEIGH_ARP_LEN;
            assert_int_equal(passes, i < count || count > NEIGH_WATCHED_MAX);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_filter)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
