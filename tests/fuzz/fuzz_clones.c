/* unit: gossip_net */
/*
 * Messages about clones. None of them echoes the secret nonce, so none may affect the node.
 */
#include "gossip/net/clones.h"
#include "node/base/check.h"

static void count_sent(void *ctx, UNUSED const struct addr *to, UNUSED uint64_t to_id,
                       UNUSED const uint8_t *body, UNUSED size_t len)
{
    ++*(unsigned *)ctx;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gossip_self self = {.id = 1, .generation = 1, .name = "r1"};
    ASSERT(addr_parse("10.0.0.1:7946", &self.addr, NULL) == RC_OK);
    static const struct gossip_ops ops;
    struct gossip *core = gossip_new(&self, &(struct gossip_settings){0}, &ops, NULL, 1);
    for (uint64_t from_id = 1; from_id <= 2; from_id++) {
        unsigned sent = 0;
        struct clones clones = {.core = core, .send = count_sent, .ctx = &sent, .instance = 1};
        clones_receive(&clones, &self.addr, from_id, data, size, (struct gossip_now){.mono_ms = 1});
        ASSERT(sent <= 2 && !clones_are_suspected(&clones, 1));
    }
    gossip_free(core);
    return 0;
}
