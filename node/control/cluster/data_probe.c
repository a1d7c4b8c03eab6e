/*
 * Probes the port for forwarded traffic of other members.
 *
 * A probe connects and sends only a FIN. A worker of any version responds by closing. The kernel of
 * a frozen process completes the handshake but does not close. Probes overlap, so that a lost
 * packet decides nothing, and time is counted in ticks, so that a stall of this node does not.
 * For a live member the handshake is enough, so that slow workers do not count as a blocked port.
 */
#include "node/control/cluster/data_probe.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    TICK_MS = 100,
    PROBE_TICKS = 5, /* between the starts of two probes */
    PROBES_MAX = 4,  /* concurrent, per member */
    SILENT_TICKS = PROBE_TICKS * PROBES_MAX,
    PAUSE_TICKS = 10,    /* after a response */
    PROBES_PER_TICK = 5, /* on average, for live members; a large cluster pauses for longer */
};

struct probe_target {
    uint64_t id;
    struct addr addr;
    bool dead;
    bool alive;
    bool unreachable;
    bool has_responded;
    bool listed; /* it is still a member */
    bool lost;   /* on_lost was called, and probing has stopped */
    bool logged;
    unsigned pause_ticks;
    unsigned silent_ticks;
    unsigned unconnected_ticks; /* without a handshake, also across changes of the state */
    int fds[PROBES_MAX];        /* -1: none */
    UT_hash_handle hh;
};

struct data_probes {
    uv_timer_t timer;
    const struct data_probe_ops *ops;
    void *arg;
    struct probe_target *targets;
};

static void close_probe(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd); /* nothing was written */
        *fd = -1;
    }
}

static void close_probes(struct probe_target *target)
{
    for (size_t i = 0; i < PROBES_MAX; i++) {
        close_probe(&target->fds[i]);
    }
}

static void remove_target(struct data_probes *probes, struct probe_target *target)
{
    close_probes(target);
    ASSERT(probes->targets != NULL);
    HASH_DEL(probes->targets, target);
    mem_free(target);
}

/* False: this node lacks descriptors or ports, which says nothing about the member. */
static bool start_probe(const struct addr *addr, int *fd)
{
    close_probe(fd);
    *fd = socket(addr->sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (*fd < 0) {
        return false;
    }
    if (connect(*fd, &addr->sa, addr_len(addr)) == 0 || errno == EINPROGRESS) {
        return true;
    }
    bool local = errno == EADDRNOTAVAIL || errno == EAGAIN;
    close_probe(fd);
    return !local;
}

/* Advances one probe. True: the member has closed the connection, or is alive and accepted it. */
static bool has_response(struct probe_target *target, int *fd)
{
    struct pollfd events = {.fd = *fd, .events = POLLIN | POLLOUT};
    if (*fd < 0 || poll(&events, 1, 0) != 1) {
        return false;
    }
    if ((events.revents & POLLERR) != 0) {
        close_probe(fd);
        return false;
    }
    (void)shutdown(*fd, SHUT_WR); /* repeating it has no effect */
    target->unconnected_ticks = 0;
    return target->alive || (events.revents & POLLIN) != 0;
}

static void set_unreachable(struct data_probes *probes, struct probe_target *target, bool value)
{
    if (target->unreachable != value) {
        target->unreachable = value;
        probes->ops->on_change(probes->arg);
    }
}

static void note_response(struct data_probes *probes, struct probe_target *target)
{
    char text[ADDR_TEXT_MAX];
    close_probes(target);
    target->has_responded = true;
    target->silent_ticks = 0;
    target->pause_ticks = PAUSE_TICKS;
    if (target->alive) {
        target->pause_ticks =
            MAX(target->pause_ticks, HASH_COUNT(probes->targets) / PROBES_PER_TICK);
    }
    set_unreachable(probes, target, false);
    if (target->dead && !target->logged) {
        target->logged = true;
        log_warn("a dead member still responds on its forwarding port, so its connections continue",
                 "address=%s", addr_format(&target->addr, text));
    }
}

static void advance(struct data_probes *probes, struct probe_target *target)
{
    if (target->pause_ticks > 0) {
        target->pause_ticks--;
        return;
    }
    for (size_t i = 0; i < PROBES_MAX; i++) {
        if (has_response(target, &target->fds[i])) {
            note_response(probes, target);
            return;
        }
    }
    if (target->dead && target->silent_ticks >= SILENT_TICKS) {
        target->lost = true;
        close_probes(target);
        probes->ops->on_lost(probes->arg, target->id, &target->addr);
        return;
    }
    if (target->alive && target->silent_ticks >= SILENT_TICKS) {
        set_unreachable(probes, target, true);
    }
    size_t slot = target->silent_ticks / PROBE_TICKS % PROBES_MAX;
    if (target->silent_ticks % PROBE_TICKS != 0 || start_probe(&target->addr, &target->fds[slot])) {
        target->silent_ticks++;
        target->unconnected_ticks++;
    }
    if (target->alive && has_response(target, &target->fds[slot])) { /* on the same machine */
        note_response(probes, target);
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct data_probes *probes = timer->data;
    bool needed = false;
    for (struct probe_target *target = probes->targets; target != NULL; target = target->hh.next) {
        if (!target->lost) {
            needed = true;
            advance(probes, target);
        }
    }
    if (!needed) {
        (void)uv_timer_stop(timer);
    }
}

static struct probe_target *add_target(struct data_probes *probes,
                                       const struct owner_candidate *member)
{
    struct probe_target *target = mem_new(sizeof(*target));
    target->id = member->id;
    target->addr = member->fact->data_addr;
    for (size_t i = 0; i < PROBES_MAX; i++) {
        target->fds[i] = -1;
    }
    HASH_ADD(hh, probes->targets, id, sizeof(target->id), target);
    if (!uv_is_active((const uv_handle_t *)&probes->timer)) {
        (void)uv_timer_start(&probes->timer, on_tick, 1, TICK_MS); /* cannot fail */
    }
    return target;
}

/* The member has returned from the dead, or has restarted with another address. */
static bool is_outdated(const struct probe_target *target, const struct owner_candidate *member)
{
    return member->state != MEMBER_DEAD &&
           (target->dead ||
            (member->fact != NULL && addr_compare(&member->fact->data_addr, &target->addr) != 0));
}

static void update_member(struct data_probes *probes, const struct owner_candidate *member)
{
    struct probe_target *target = NULL;
    HASH_FIND(hh, probes->targets, &member->id, sizeof(member->id), target);
    bool alive = member->state == MEMBER_ALIVE;
    bool wanted = member->state == MEMBER_SUSPECT || member->state == MEMBER_DEAD ||
                  (alive && probes->ops->is_needed(probes->arg, member->id));
    if (target != NULL && (!wanted || is_outdated(target, member))) {
        remove_target(probes, target);
        target = NULL;
    }
    if (target == NULL && wanted && member->fact != NULL &&
        member->fact->data_addr.sa.sa_family != AF_UNSPEC) {
        target = add_target(probes, member);
    }
    if (target != NULL) {
        if (target->alive != alive) {
            target->pause_ticks = target->silent_ticks = 0;
        }
        target->alive = alive;
        target->listed = true;
        target->dead = member->state == MEMBER_DEAD;
    }
}

void data_probes_update(struct data_probes *probes, const struct owner_candidate *members,
                        size_t count)
{
    struct probe_target *target, *next;
    HASH_ITER (hh, probes->targets, target, next) {
        target->listed = false;
    }
    for (size_t i = 0; i < count; i++) {
        update_member(probes, &members[i]);
    }
    /* A forgotten member was dead. Its probes continue until they have a result. */
    HASH_ITER (hh, probes->targets, target, next) {
        target->dead = target->dead || !target->listed;
        target->alive = target->alive && target->listed;
        if (!target->listed && (target->lost || target->logged || probes->ops->on_lost == NULL)) {
            remove_target(probes, target);
        }
    }
}

bool data_probes_is_unreachable(const struct data_probes *probes, uint64_t member)
{
    struct probe_target *target = NULL;
    HASH_FIND(hh, probes->targets, &member, sizeof(member), target);
    return target != NULL && target->unreachable && !target->dead;
}

bool data_probes_cannot_connect(const struct data_probes *probes, uint64_t member)
{
    struct probe_target *target = NULL;
    HASH_FIND(hh, probes->targets, &member, sizeof(member), target);
    return target != NULL && !target->dead &&
           (target->unreachable || target->unconnected_ticks > SILENT_TICKS);
}

bool data_probes_has_responded(const struct data_probes *probes, uint64_t member)
{
    struct probe_target *target = NULL;
    HASH_FIND(hh, probes->targets, &member, sizeof(member), target);
    return target != NULL && target->has_responded;
}

struct data_probes *data_probes_new(uv_loop_t *loop, const struct data_probe_ops *ops, void *arg)
{
    struct data_probes *probes = mem_new(sizeof(*probes));
    (void)uv_timer_init(loop, &probes->timer); /* cannot fail */
    probes->timer.data = probes;
    probes->ops = ops;
    probes->arg = arg;
    return probes;
}

static void on_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void data_probes_free(struct data_probes *probes)
{
    if (probes == NULL) {
        return;
    }
    struct probe_target *target, *next;
    HASH_ITER (hh, probes->targets, target, next) {
        remove_target(probes, target);
    }
    uv_close((uv_handle_t *)&probes->timer, on_closed);
}
