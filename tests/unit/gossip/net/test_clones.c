/*
 * The exchange between two processes with one identity.
 */
#include "gossip/net/clones.h"
#include "node/base/check.h"
#include "tests/support/unit.h"

struct process {
    struct clones clones;
    uint8_t last[CLONE_MESSAGE_BYTES];
};

static void keep(void *ctx, UNUSED const struct addr *to, UNUSED uint64_t to_id,
                 const uint8_t *body, size_t len)
{
    memcpy(ctx, body, len);
}

static void start(struct process *process, uint64_t instance, uint64_t now_ms)
{
    struct gossip_self self = {.id = 1, .generation = 1, .name = "r1"};
    ASSERT(addr_parse("10.0.0.1:7946", &self.addr, NULL) == RC_OK);
    static const struct gossip_ops ops;
    struct gossip *core = gossip_new(&self, &(struct gossip_settings){0}, &ops, NULL, 1);
    process->clones = (struct clones){.core = core,
                                      .send = keep,
                                      .ctx = process->last,
                                      .instance = instance,
                                      .started_ms = now_ms};
    clones_check(&process->clones, &self.addr, (struct gossip_now){.mono_ms = now_ms});
}

static void carry(const struct process *from, struct process *to, uint64_t now_ms)
{
    clones_receive(&to->clones, &gossip_member_at(from->clones.core, 0)->addr, 1, from->last,
                   sizeof(from->last), (struct gossip_now){.mono_ms = now_ms});
}

static void exactly_one_yields(void **state)
{
    (void)state;
    for (uint64_t later_ms = 0; later_ms <= 1500; later_ms += 100) {
        struct process older;
        struct process younger;
        start(&older, 1, 0);
        start(&younger, 2, later_ms);
        for (uint64_t now_ms = later_ms; now_ms < later_ms + 4; now_ms += 2) {
            carry(&younger, &older, now_ms);
            carry(&older, &younger, now_ms + 1);
        }
        assert_int_equal(younger.clones.has_yielded, later_ms >= 1000);
        assert_int_equal(older.clones.has_yielded, later_ms < 1000); /* by the instance */
        assert_int_equal(gossip_check_writes(older.clones.core, NULL),
                         later_ms < 1000 ? RC_AGAIN : RC_OK);
        gossip_free(older.clones.core);
        gossip_free(younger.clones.core);
    }
}

static void an_old_response_proves_nothing(void **state)
{
    (void)state;
    struct process older;
    struct process younger;
    struct process successor;
    start(&older, 3, 0);
    start(&younger, 2, 60000);
    start(&successor, 1, 60000);
    carry(&younger, &older, 60000);
    carry(&older, &successor, 60000);
    assert_false(clones_are_suspected(&successor.clones, 60000));
    carry(&older, &younger, 64000);
    assert_false(clones_are_suspected(&younger.clones, 64000));
    gossip_free(older.clones.core);
    gossip_free(younger.clones.core);
    gossip_free(successor.clones.core);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exactly_one_yields),
        cmocka_unit_test(an_old_response_proves_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
