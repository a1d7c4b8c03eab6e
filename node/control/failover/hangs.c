/*
 * Without its control thread, a node hears no gossip, and cannot tell whether its peers hang too.
 * The monitor thread therefore connects to their gossip ports and sends only a FIN. A kernel
 * accepts such a connection, but only a running control thread closes it.
 */
#include "node/control/failover/hangs.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/stall.h"
#include "node/base/timesrc.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    PROBES_MAX = 64,
    PROBE_MS = 1000, /* the timeout, and the shortest interval */
    RESPONSE_MS = 2500,
    QUICK_RESPONSE_MS = 50,
    CATCH_UP_MIN_MS = 1000, /* the first datagrams after a hang are old */
    CATCH_UP_MAX_MS = 5000,
};

struct probed_peer {
    struct addr addr;
    struct fitness_peer reported;
    uint64_t responded_ms;
};

static struct {
    struct stall_watch watch;
    _Atomic uint32_t worker_faults;
    _Atomic uint64_t hung_ms; /* when the control thread was last seen hanging */

    pthread_mutex_t lock; /* of this paragraph */
    struct fitness_input input;
    struct fitness_peer *peers;
    struct fitness_duty *duties;
    struct probed_peer *probed;

    /* The monitor thread owns the rest. */
    struct pollfd probes[PROBES_MAX];
    size_t probe_count;
    size_t first_probed;
    uint64_t probed_ms;
} hangs = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* ---- the monitor thread ---- */

static void close_probe(struct pollfd *probe)
{
    if (probe->fd >= 0) {
        (void)close(probe->fd);
        probe->fd = -1;
    }
}

static void close_probes(void)
{
    hangs.first_probed += hangs.probe_count;
    while (hangs.probe_count > 0) {
        close_probe(&hangs.probes[--hangs.probe_count]);
    }
}

static struct probed_peer *peer_of_probe(size_t idx)
{
    return &hangs.probed[(hangs.first_probed + idx) % hangs.input.peer_count];
}

static void open_probes(void)
{
    close_probes();
    while (hangs.probe_count < MIN(hangs.input.peer_count, (size_t)PROBES_MAX)) {
        const struct probed_peer *peer = peer_of_probe(hangs.probe_count);
        int fd =
            peer->reported.is_ready || peer->reported.is_reserve
                ? socket(peer->addr.sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)
                : -1;
        if (fd >= 0) {
            (void)connect(fd, &peer->addr.sa, addr_len(&peer->addr)); /* poll has the result */
        }
        hangs.probes[hangs.probe_count++] = (struct pollfd){.fd = fd, .events = POLLOUT};
    }
}

static void advance_probe(size_t idx, uint64_t now_ms)
{
    struct pollfd *probe = &hangs.probes[idx];
    char byte;
    if (probe->revents == POLLOUT && shutdown(probe->fd, SHUT_WR) == 0) {
        probe->events = POLLIN;
    } else if (probe->revents != 0) {
        /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): MSG_DONTWAIT */
        if (probe->events == POLLIN && recv(probe->fd, &byte, 1, MSG_DONTWAIT) >= 0) {
            peer_of_probe(idx)->responded_ms = now_ms;
        }
        close_probe(probe);
    }
}

/* Only peers whose control thread runs remain substitutes. One in reserve returns by itself. */
static void probe_peers(uint64_t now_ms)
{
    if (hangs.input.peer_count == 0) {
        return;
    }
    if (now_ms >= hangs.probed_ms + PROBE_MS) {
        hangs.probed_ms = now_ms;
        open_probes();
    }
    while (time_mono_ms() < now_ms + QUICK_RESPONSE_MS &&
           poll(hangs.probes, hangs.probe_count, QUICK_RESPONSE_MS) > 0) {
        for (size_t i = 0; i < hangs.probe_count; i++) {
            advance_probe(i, now_ms);
        }
    }
    uint64_t valid_ms = RESPONSE_MS * (1 + hangs.input.peer_count / PROBES_MAX);
    for (size_t i = 0; i < hangs.input.peer_count; i++) {
        uint64_t responded_ms = hangs.probed[i].responded_ms;
        hangs.peers[i].is_ready = responded_ms != 0 && now_ms < responded_ms + valid_ms;
        hangs.peers[i].is_reserve = false;
    }
}

static void on_sample(void *arg UNUSED, const struct stall_sample *sample)
{
    uint32_t faults = sample->hung_workers > 0 ? FITNESS_WORKER : 0;
    faults |= faults != 0 && sample->hung_workers == sample->workers ? FITNESS_ALL_WORKERS : 0;
    hangs.worker_faults = faults;
    if (!sample->is_control_hung) {
        close_probes();
    }
    if ((faults == 0 && !sample->is_control_hung) || pthread_mutex_trylock(&hangs.lock) != 0) {
        return;
    }
    struct fitness_input input = hangs.input;
    input.faults = (input.faults & ~(uint32_t)FITNESS_CONTROL) | faults;
    input.unconfirmed = 0;
    input.is_hang_attributed = sample->is_attributed;
    if (sample->is_control_hung) {
        input.faults |= FITNESS_CONTROL;
        hangs.hung_ms = time_mono_ms();
        probe_peers(hangs.hung_ms);
    }
    struct fitness_verdict verdict = fitness_decide(&input);
    enum stall_order order = verdict.offers_addresses ? STALL_OFFER_ADDRESSES : STALL_KEEP_SERVING;
    pthread_mutex_unlock(&hangs.lock);
    if (verdict.must_abort) {
        abort();
    }
    order = verdict.refuses_traffic ? STALL_REFUSE_TRAFFIC : order;
    if (sample->is_control_hung && input.peer_count > 0 &&
        atomic_exchange(&stall_current_order, order) != order) {
        log_warn("the control thread is not responding", "effect=\"%s\"",
                 verdict.refuses_traffic
                     ? "this node refuses requests"
                     : "this node keeps serving, since no other can replace it");
    }
}

/* ---- the control thread ---- */

bool hangs_start(void)
{
    stall_watch_begin(&hangs.watch, true);
    return stall_monitor_start(on_sample, NULL);
}

static void free_input(void)
{
    MEM_FREE(hangs.peers);
    MEM_FREE(hangs.duties);
    MEM_FREE(hangs.probed);
}

void hangs_stop(void)
{
    stall_monitor_stop();
    stall_watch_end(&hangs.watch);
    close_probes();
    free_input();
}

void hangs_respond(void)
{
    stall_respond(&hangs.watch);
}

static bool has_caught_up(const struct gossip *core)
{
    uint64_t hung_ms = hangs.hung_ms;
    uint64_t running_ms = time_mono_ms() - hung_ms;
    bool lacks_writes = false;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        lacks_writes |= member->state == MEMBER_ALIVE && member->revision > gossip_revision(core);
    }
    return running_ms >= (lacks_writes ? CATCH_UP_MAX_MS : CATCH_UP_MIN_MS);
}

uint32_t hangs_faults(const struct gossip *core)
{
    if (stall_current_order != STALL_CONTINUE && has_caught_up(core)) {
        stall_current_order = STALL_CONTINUE;
    }
    return hangs.worker_faults | (stall_refuses_traffic() ? FITNESS_CONTROL : 0);
}

void hangs_prepare(const struct fitness_input *input, const struct gossip *core)
{
    pthread_mutex_lock(&hangs.lock);
    free_input();
    hangs.input = *input;
    hangs.input.peers = hangs.peers = mem_array(input->peer_count + 1, sizeof(*hangs.peers));
    hangs.input.duties = hangs.duties = mem_array(input->duty_count + 1, sizeof(*hangs.duties));
    hangs.probed = mem_array(input->peer_count + 1, sizeof(*hangs.probed));
    for (size_t i = 0; i < input->peer_count; i++) {
        hangs.peers[i] = hangs.probed[i].reported = input->peers[i];
        hangs.probed[i].addr = gossip_member_at(core, i)->addr;
    }
    for (size_t i = 0; i < input->duty_count; i++) {
        hangs.duties[i] = input->duties[i];
    }
    pthread_mutex_unlock(&hangs.lock);
}
