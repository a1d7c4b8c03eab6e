/* unit: node_control */
/*
 * Lease messages and member lists from peers. No message makes a node exceed its own limit.
 *
 * Input: steps of a sender (1 byte), the time that passes (1), a length (1) and a message. The
 * whole input is also read as a member list.
 */
#include "node/base/check.h"
#include "node/control/limits/lease.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SELF = 1, LIMIT = 5, KEYS = 4 };

static void on_send(void *ctx UNUSED, uint64_t to, const uint8_t *bytes UNUSED, size_t len)
{
    ASSERT(to != SELF && len != 0 && len <= LEASE_MESSAGE_MAX);
}

static uint32_t on_allow(void *ctx UNUSED, uint64_t key, uint32_t slots)
{
    ASSERT(key < KEYS && slots <= LIMIT);
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct lease_ops ops = {on_send, on_allow};
    static const struct lease_member members[] = {
        {.id = SELF}, {.id = 2}, {.id = 3}, {.id = 4, .leaving = true}};
    uint64_t now_ms = 1000;
    struct lease_core *core = lease_new(SELF, &ops, NULL, 0);
    lease_set_members(core, members, ARRAY_LEN(members), now_ms);
    for (uint64_t key = 0; key < KEYS; key++) {
        lease_set_demand(core, key, &(struct lease_demand){.limit = LIMIT, .wanted = 3}, now_ms);
    }
    for (size_t at = 0; at + 3 <= size && at + 3 + data[at + 2] <= size; at += 3U + data[at + 2]) {
        ASSERT(lease_run(core, now_ms) > now_ms);
        now_ms += data[at + 1] * UINT64_C(10);
        lease_receive(core, data[at] % 6, data + at + 3, data[at + 2], now_ms);
    }
    struct lease_members list = {0};
    if (lease_members_decode(&list, SELF, data, size)) {
        lease_set_members(core, list.members, list.count, now_ms);
    }
    ASSERT(lease_run(core, now_ms) > now_ms);
    lease_members_clear(&list);
    lease_free(core);
    return 0;
}
