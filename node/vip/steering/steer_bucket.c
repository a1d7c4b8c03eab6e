/*
 * Computes a client's bucket as the rules do. The kernel's jhash is Bob Jenkins's lookup3.
 */
#include "node/vip/steering/steer.h"

#include "node/base/byte_order.h"
#include "node/base/cidr.h"

#include <endian.h>
#include <string.h>

static uint32_t rotate(uint32_t value, unsigned bits)
{
    return value << bits | value >> (32 - bits);
}

/* For one, two or five words. */
static uint32_t jhash(const uint32_t *words, uint32_t count, uint32_t seed)
{
    static const uint8_t mix_bits[] = {4, 6, 8, 16, 19, 4};
    static const uint8_t final_bits[] = {14, 11, 25, 16, 4, 14, 24};
    uint32_t state[3];
    for (size_t i = 0; i < 3; i++) {
        state[i] = 0xdeadbeef + 4 * count + seed + (count > 3 ? words[i] : 0);
    }
    for (size_t i = 0; count > 3 && i < ARRAY_LEN(mix_bits); i++) {
        uint32_t *previous = &state[(i + 2) % 3];
        state[i % 3] = (state[i % 3] - *previous) ^ rotate(*previous, mix_bits[i]);
        *previous += state[(i + 1) % 3];
    }
    for (size_t i = count / 3 * 3UL; i < count; i++) {
        state[i % 3] += le32toh(words[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(final_bits); i++) {
        uint32_t previous = state[(i + 1) % 3];
        state[(i + 2) % 3] = (state[(i + 2) % 3] ^ previous) - rotate(previous, final_bits[i]);
    }
    return state[2];
}

size_t steer_bucket_of(const struct steer_spread *spread, const struct addr *client,
                       struct steer_port port)
{
    for (size_t i = 0; i < spread->port_count; i++) {
        if (steer_port_covers(spread->ports[i], port)) {
            const struct cidr ip = cidr_of_addr(client);
            uint32_t words[5] = {0};
            uint32_t count = ip.len / 4U;
            memcpy(words, ip.addr, ip.len);
            if (spread->is_by_client) {
                count = MIN(count, STEER_CLIENT_BYTES_MAX / 4U);
            } else {
                put_be16(&words[count++], addr_port(client));
            }
            return (size_t)((uint64_t)jhash(words, count, spread->seed) * STEER_BUCKETS >> 32);
        }
    }
    return STEER_REST;
}
