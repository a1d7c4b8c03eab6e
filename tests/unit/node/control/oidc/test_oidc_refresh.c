/*
 * Namespaces share the calls to other nodes and the memory for results. The cluster is a fake with
 * one other member, which responds only when a test says so.
 */
#define rpc_call            fake_rpc_call
#define gossip_member_count fake_member_count
#define gossip_member_at    fake_member_at
#include "node/control/oidc/oidc_refresh.c" /* NOLINT(bugprone-suspicious-include) */

#include "tests/support/unit.h"

#include <stdio.h>

enum { NAMESPACES = 600, CALLS_MAX = 4096 };

static struct control control;
static struct oidc oidc = {.control = &control, .is_serving = true};
static struct gossip_member peer = {.id = 1, .state = MEMBER_ALIVE, .version = SKEIN_VERSION};
static struct oidc_refreshes *refreshes;
static struct oidc_call calls[CALLS_MAX];
static size_t call_count;
static void *sent[CALLS_MAX]; /* the arguments of on_response */
static size_t sent_count;
static size_t response_count;

size_t fake_member_count(const struct gossip *core UNUSED)
{
    return 1;
}

const struct gossip_member *fake_member_at(const struct gossip *core UNUSED, size_t index UNUSED)
{
    return &peer;
}

int fake_rpc_call(struct gossip_net *net UNUSED, const struct rpc_request *request UNUSED,
                  rpc_done done UNUSED, void *arg, struct err_info *err UNUSED)
{
    sent[sent_count++] = arg;
    assert_true(sent_count - response_count <= RPCS_MAX);
    return RC_OK;
}

static void on_done(struct oidc_call *call)
{
    oidc_record_free(call->result);
}

static int set_up(void **state UNUSED)
{
    refreshes = mem_new(sizeof(*refreshes));
    refreshes->oidc = &oidc;
    call_count = sent_count = response_count = 0;
    return 0;
}

static int tear_down(void **state UNUSED)
{
    oidc_refreshes_stop(refreshes);
    oidc_refreshes_free(refreshes);
    for (size_t i = 0; i < call_count; i++) {
        oidc_record_free(calls[i].request);
    }
    return 0;
}

static struct oidc_record *request_of(unsigned namespace_, uint64_t session)
{
    char route[32];
    (void)snprintf(route, sizeof(route), "team-%u/app", namespace_);
    return oidc_record_new(
        &(struct oidc_record){.numbers = {OIDC_REFRESH, session}, .texts = {route, route}});
}

/* Submits refreshes, and returns how many of them are sent immediately. */
static size_t submit(unsigned namespace_, size_t count)
{
    size_t before = sent_count;
    for (size_t i = 0; i < count; i++, call_count++) {
        calls[call_count] =
            (struct oidc_call){.request = request_of(namespace_, call_count), .done = on_done};
        oidc_refreshes_submit(refreshes, &calls[call_count]);
    }
    return sent_count - before;
}

static void respond_to_oldest(void)
{
    struct oidc_record *ok = provider_failure(OIDC_OK, "");
    const struct rpc_result result = {.rc = RC_OK, .body = unconst(ok->bytes), .len = ok->len};
    on_response(sent[response_count++], &result, 1);
    oidc_record_free(ok);
}

static void slow_providers_leave_calls_for_other_namespaces(void **state UNUSED)
{
    assert_int_equal(submit(0, 64), 32);
    for (unsigned slow = 1; slow < 5; slow++) {
        (void)submit(slow, 64);
    }
    assert_true(submit(5, 64) >= 8);
    for (unsigned slow = 6; slow < 40; slow++) {
        assert_true(submit(slow, 64) >= 1);
    }
    for (unsigned i = 0; i < 100; i++) { /* the queued calls do not take all that becomes free */
        respond_to_oldest();
    }
    assert_int_equal(submit(40, 1), 1);
}

static void calls_wait_when_the_node_has_no_more(void **state UNUSED)
{
    for (unsigned namespace_ = 0; namespace_ < RPCS_MAX; namespace_++) {
        assert_int_equal(submit(namespace_, 1), 1);
    }
    assert_int_equal(submit(RPCS_MAX, 1), 0);
    respond_to_oldest();
    assert_int_equal(sent_count, RPCS_MAX + 1);
}

/* That many namespaces would collide in a small table of hashes. */
static void no_two_namespaces_have_one_share(void **state UNUSED)
{
    struct oidc_record *result = provider_failure(OIDC_OK, "");
    for (unsigned namespace_ = 0; namespace_ < NAMESPACES; namespace_++) {
        for (uint64_t session = 0; session < 2; session++) {
            struct oidc_record *request = request_of(namespace_, session);
            struct refresh *refresh = find_or_add(refreshes, request);
            refresh->request = request;
            remember(refresh, result);
            assert_int_equal(refresh->share->bytes, (session + 1) * size_of(refresh));
        }
    }
    oidc_record_free(result);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(slow_providers_leave_calls_for_other_namespaces),
        TEST(calls_wait_when_the_node_has_no_more),
        TEST(no_two_namespaces_have_one_share),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
