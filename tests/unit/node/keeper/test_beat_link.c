/*
 * Two beat threads on loopback that may act on nothing: they take worlds, ask and answer each
 * other, report, and end. Holding addresses needs links: tests/net.
 */
#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/keeper/link/beat_link.h"
#include "node/keeper/link/keeper_link.h"
#include "node/vip/beat_mail.h"
#include "tests/support/unit.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { KEY = 77 };

struct side {
    uint64_t id;
    struct addr addr;
    int fd;
    int wake_fd;
    struct beat_link *thread;
    struct beat_thread *in_keeper;
};

static struct beat_keys *keys;
static int keeper_fd; /* the test stands in for the keeper, which runs only one thread */

static void wake_mt(void *ctx)
{
    struct side *side = ctx;
    uint64_t one = 1;
    assert_int_equal(write(side->wake_fd, &one, sizeof(one)), sizeof(one));
}

static void open_side(struct side *side, uint64_t id)
{
    const struct addr loopback = {
        .in4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}}};
    side->id = id;
    side->wake_fd = eventfd(0, EFD_CLOEXEC);
    assert_true(side->wake_fd >= 0);
    assert_int_equal(beat_socket_open(&loopback, &side->fd, &side->addr, NULL), RC_OK);
    assert_int_not_equal(addr_port(&side->addr), 0);
}

static void start_side(struct side *side)
{
    const struct beat_link_config config = {
        .is = {.self = side->id, .start = side->id + 100, .seed = side->id},
        .fd = side->fd,
        .keys = keys,
        .wake_mt = wake_mt,
        .ctx = side,
    };
    struct keeper_request request;
    struct beat_config witness = {.node = getpid()};
    assert_int_equal(beat_link_start(&config, &side->thread, NULL), RC_OK);
    assert_int_equal(
        fd_message_receive(keeper_fd, &request, sizeof(request), witness.fds, BEAT_FDS, 0),
        keeper_request_len(KEEPER_HEARTBEATS));
    witness.is = request.heartbeats;
    assert_int_equal(beat_thread_start(&witness, &side->in_keeper, NULL), RC_OK);
}

static void stop_side(struct side *side)
{
    assert_false(beat_link_is_lost(side->thread));
    beat_link_stop(side->thread);
    assert_true(beat_thread_has_ended(side->in_keeper));
    beat_thread_join(side->in_keeper);
    (void)close(side->wake_fd);
    (void)close(side->fd);
}

static void post(struct side *side, struct beat_world *world)
{
    beat_link_world(side->thread, world);
    beat_world_free(world);
}

static struct beat_world *world_of(const struct side *self, const struct side *other)
{
    struct beat_world *world = mem_new(sizeof(*world));
    struct claim_member *members = mem_array(1, sizeof(*members));
    struct claim_vip *vips = mem_array(1, sizeof(*vips));
    struct claim_candidate *candidates = mem_array(2, sizeof(*candidates));
    members[0] = (struct claim_member){.id = other->id,
                                       .start = other->id + 100,
                                       .is_up = true,
                                       .counts = true,
                                       .ready = true,
                                       .in_step = true};
    candidates[0].id = self->id;
    candidates[1].id = other->id;
    vips[0] =
        (struct claim_vip){.key = KEY, .link = 1, .candidates = candidates, .candidate_count = 2};
    world->claim = (struct claim_world){
        .ready = true, .members = members, .member_count = 1, .vips = vips, .vip_count = 1};
    world->members = mem_array(1, sizeof(*world->members));
    world->members[0].addr = other->addr;
    world->addresses = mem_array(1, sizeof(*world->addresses));
    assert_int_equal(addr_parse("192.0.2.5:0", &world->addresses[0].addr, NULL), RC_OK);
    world->storage[0] = candidates;
    return world;
}

/* Wait for a report that fits. */
static struct beat_report *report_with(struct side *side, bool (*fits)(const struct beat_report *))
{
    for (;;) {
        uint64_t wakes;
        struct pollfd fd = {.fd = side->wake_fd, .events = POLLIN};
        assert_int_equal(poll(&fd, 1, 30000), 1);
        assert_int_equal(read(side->wake_fd, &wakes, sizeof(wakes)), sizeof(wakes));
        struct beat_report *report = beat_link_take(side->thread);
        if (report != NULL && fits(report)) {
            return report;
        }
        beat_report_free(report);
    }
}

/* It wanted the address, asked, and could not put it on a link. */
static bool has_tried(const struct beat_report *report)
{
    return report->view_count == 1 && report->views[0].problem == CLAIM_NOT_ADDED &&
           report->counters.checks > 0;
}

static void two_witnesses(void **state)
{
    (void)state;
    struct key_ring ring = {.count = 1, .keys = {{1, 2, 3}}};
    struct side sides[2];
    keys = beat_keys_new(&ring);
    open_side(&sides[0], 1);
    open_side(&sides[1], 2);
    start_side(&sides[0]);
    start_side(&sides[1]);
    for (size_t i = 0; i < 2; i++) {
        post(&sides[i], world_of(&sides[i], &sides[1 - i]));
        post(&sides[i], world_of(&sides[i], &sides[1 - i])); /* the newer */
    }
    for (size_t i = 0; i < 2; i++) {
        struct beat_report *report = report_with(&sides[i], has_tried);
        assert_false(report->can_act);
        assert_int_equal(report->held, 0);
        assert_int_equal(report->views[0].key, KEY);
        beat_report_free(report);
    }
    beat_link_move(sides[0].thread, KEY, 2);
    beat_link_drain(sides[0].thread, true);
    for (size_t i = 0; i < 2; i++) {
        stop_side(&sides[i]);
    }
    beat_link_stop(NULL);
    beat_world_free(NULL);
    beat_report_free(NULL);
    beat_keys_free(keys);
}

static bool any(const struct beat_report *report)
{
    return report->view_count == 0;
}

/* Bytes of strangers are counted and nothing else. */
static bool has_refused(const struct beat_report *report)
{
    return report->datagrams_refused == 3;
}

static void strangers(void **state)
{
    (void)state;
    struct key_ring ring = {.count = 1, .keys = {{1, 2, 3}}};
    struct side side;
    uint8_t bytes[2000] = {'S', 'V', 1};
    keys = beat_keys_new(&ring);
    open_side(&side, 1);
    start_side(&side);
    beat_report_free(report_with(&side, any));
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    static const size_t sizes[] = {1, 100, sizeof(bytes)};
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        assert_true(sendto(fd, bytes, sizes[i], 0, &side.addr.sa, addr_len(&side.addr)) > 0);
    }
    beat_report_free(report_with(&side, has_refused));
    (void)close(fd);
    stop_side(&side);
    beat_keys_free(keys);
}

/* The test is the peer, and returns each message as its own. */
static void the_counter_passes_that_of_a_peer(void **state)
{
    (void)state;
    enum { AHEAD = 1000000 };
    struct key_ring ring = {.count = 1, .keys = {{1, 2, 3}}};
    struct side side;
    struct side peer;
    struct beat_head head = {0};
    keys = beat_keys_new(&ring);
    open_side(&side, 1);
    open_side(&peer, 2);
    start_side(&side);
    post(&side, world_of(&side, &peer));
    for (uint64_t turn = 0; turn < 100 && head.counter <= AHEAD; turn++) {
        uint8_t in[BEAT_DATAGRAM_MAX];
        uint8_t out[BEAT_DATAGRAM_MAX];
        const uint8_t *body = NULL;
        size_t len = 0;
        assert_int_equal(poll(&(struct pollfd){.fd = peer.fd, .events = POLLIN}, 1, 30000), 1);
        ssize_t got = recv(peer.fd, in, sizeof(in), 0);
        assert_int_equal(beat_seal_open(keys, in, (size_t)got, &head, &body, &len), RC_OK);
        const struct beat_head own = {head.type, peer.id, peer.id + 100, AHEAD + turn, side.id};
        len = beat_seal_close(keys, &own, body, len, out);
        assert_true(sendto(peer.fd, out, len, 0, &side.addr.sa, addr_len(&side.addr)) > 0);
    }
    assert_true(head.counter > AHEAD);
    stop_side(&side);
    (void)close(peer.wake_fd);
    (void)close(peer.fd);
    beat_keys_free(keys);
}

static void an_invalid_world_ends_the_thread(void **state)
{
    (void)state;
    struct key_ring ring = {.count = 1, .keys = {{1, 2, 3}}};
    struct side side;
    keys = beat_keys_new(&ring);
    open_side(&side, 1);
    start_side(&side);
    struct beat_world *world = world_of(&side, &side);
    world->addresses[0].addr.sa.sa_family = AF_PACKET;
    post(&side, world);
    for (uint64_t wakes; !beat_link_is_lost(side.thread);) {
        assert_int_equal(poll(&(struct pollfd){.fd = side.wake_fd, .events = POLLIN}, 1, 30000), 1);
        assert_int_equal(read(side.wake_fd, &wakes, sizeof(wakes)), sizeof(wakes));
    }
    beat_thread_join(side.in_keeper);
    beat_link_stop(side.thread);
    (void)close(side.wake_fd);
    (void)close(side.fd);
    beat_keys_free(keys);
}

/* The encoder of reports and tables asserts that there is no further bucket. */
static void a_world_with_a_bucket_beyond_the_last_is_invalid(void **state UNUSED)
{
    const struct side self = {.id = 1}, other = {.id = 2};
    for (size_t bucket = STEER_REST; bucket <= STEER_REST + 1; bucket++) {
        struct beat_world *world = world_of(&self, &other);
        struct buf bytes;
        buf_init(&bytes, BEAT_MESSAGE_BYTES_MAX);
        bucket_set_add(&world->addresses[0].scan.used, bucket);
        beat_world_encode(world, &bytes);
        struct beat_world *decoded = beat_world_decode(bytes.data, bytes.len);
        assert_int_equal(decoded != NULL, bucket == STEER_REST);
        beat_world_free(decoded);
        beat_world_free(world);
        buf_deinit(&bytes);
    }
}

static void a_join_does_not_wait_for_the_node_to_read_the_legacy(void **state UNUSED)
{
    static const struct beat_mail mail = {.ending = BEAT_DETACH, .keys.count = 1};
    int wake[2], stream[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, wake), 0);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, stream), 0);
    assert_int_equal(setsockopt(stream[1], SOL_SOCKET, SO_SNDBUF, &(int){1}, sizeof(int)), 0);
    const struct beat_config config = {.is.self = 1,
                                       .fds = {wake[1], stream[1], socket(AF_INET, SOCK_DGRAM, 0)}};
    struct beat_thread *thread = NULL;
    assert_int_equal(beat_thread_start(&config, &thread, NULL), RC_OK);
    assert_true(beat_bytes_write(stream[0], &mail, sizeof(mail)));
    for (struct beat_frame frame = {0}; frame.type != BEAT_FRAME_END;) {
        assert_true(beat_bytes_read(stream[0], &frame, sizeof(frame)));
        if (frame.type == BEAT_FRAME_REPORT) {
            beat_report_free(beat_report_read(stream[0]));
        }
    }
    assert_true(beat_thread_has_ended(thread));
    (void)alarm(20);
    beat_thread_join(thread);
    (void)alarm(0);
    assert_null(beat_legacy_read(stream[0])); /* it did not fit into the socket */
    (void)close(wake[0]);
    (void)close(stream[0]);
}

int main(void)
{
    int pair[2];
    char byte;
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair), 0);
    keeper_open(pair[0]);
    assert_int_equal(fd_message_receive(pair[1], &byte, 1, &keeper_fd, 1, 0), 1);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_witnesses),
        cmocka_unit_test(strangers),
        cmocka_unit_test(an_invalid_world_ends_the_thread),
        cmocka_unit_test(the_counter_passes_that_of_a_peer),
        cmocka_unit_test(a_join_does_not_wait_for_the_node_to_read_the_legacy),
        cmocka_unit_test(a_world_with_a_bucket_beyond_the_last_is_invalid),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
