/*
 * A purge is confirmed when the caches have applied it. The members and their responses are fakes.
 */
#include "tests/support/unit.h"

#include "gossip/net/rpc.h"
#include "node/base/mem.h"
#include "node/control/purge/purge_int.h"
#include "node/control/writes/writes.h"

#include <string.h>
#include <utlist.h>

static const struct dot purge_write = {.origin = {.node = 1, .generation = 1}, .seq = 7};
static const struct gossip_member members[] = {
    {.id = 1, .state = MEMBER_ALIVE, .is_self = true},
    {.id = 2, .state = MEMBER_ALIVE, .stored_seq = 7},
};

static struct {
    bool is_done_here;
    rpc_done done;
    void *arg;
} fake;

size_t gossip_member_count(const struct gossip *core UNUSED)
{
    return ARRAY_LEN(members);
}

const struct gossip_member *gossip_member_at(const struct gossip *core UNUSED, size_t idx)
{
    return &members[idx];
}

uint64_t gossip_revision(const struct gossip *core UNUSED)
{
    return 1;
}

struct origin gossip_origin(const struct gossip *core UNUSED)
{
    return purge_write.origin;
}

size_t write_track_required(const struct control *control UNUSED, enum admin_ack ack UNUSED)
{
    return ARRAY_LEN(members);
}

bool purge_queue_is_done(const struct purge_queue *queue UNUSED, const char *scope UNUSED,
                         struct dot write UNUSED)
{
    return fake.is_done_here;
}

int rpc_call(struct gossip_net *net UNUSED, const struct rpc_request *request UNUSED, rpc_done done,
             void *arg, struct err_info *err UNUSED)
{
    fake.done = done;
    fake.arg = arg;
    return RC_OK;
}

void rpc_register(struct gossip_net *net UNUSED, const char *method UNUSED,
                  rpc_handler handler UNUSED, void *ctx UNUSED)
{
    fail();
}

void rpc_respond(struct rpc_reply reply UNUSED, const void *body UNUSED, size_t len UNUSED)
{
    fail();
}

void rpc_fail(struct rpc_reply reply UNUSED, const char *message UNUSED)
{
    fail();
}

static void on_done(void *arg, int rc, uint64_t revision UNUSED, const char *text UNUSED)
{
    *(int *)arg = rc;
}

/* Both members have stored the purge. Returns its result after one response of the peer. */
static int result_of(bool is_done_here, int peer_rc, const char *response)
{
    static struct control control;
    struct purge_acks acks = {.control = &control};
    int rc = RC_AGAIN;
    struct purge_waiter *waiters = NULL;
    struct purge_waiter *waiter = mem_new(sizeof(*waiter));
    *waiter = (struct purge_waiter){
        .wait = {.ack = ADMIN_ACK_ALL, .timeout_ms = UINT32_MAX}, .done = on_done, .arg = &rc};
    DL_APPEND(waiters, waiter);
    fake.is_done_here = is_done_here;
    purge_acks_add(&acks, "shop", purge_write, waiters);
    assert_true(purge_acks_turn(&acks, false));

    const struct rpc_result result = {
        .member = 2, .rc = peer_rc, .body = unconst(response), .len = strlen(response)};
    fake.done(fake.arg, &result, 1);
    assert_false(purge_acks_turn(&acks, true));
    return rc;
}

static void a_stored_purge_is_confirmed_only_when_applied(void **state UNUSED)
{
    assert_int_equal(result_of(true, RC_OK, "{\"done\":true}"), RC_OK);
    assert_int_equal(result_of(true, RC_OK, "{\"done\":false}"), RC_TIMEOUT);
    assert_int_equal(result_of(true, RC_CLOSED, "unreachable"), RC_TIMEOUT);
    assert_int_equal(result_of(false, RC_OK, "{\"done\":true}"), RC_TIMEOUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stored_purge_is_confirmed_only_when_applied)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
