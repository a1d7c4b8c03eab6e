/*
 * Probes the port for forwarded traffic of suspected and dead members.
 *
 * A probe connects and sends only a FIN. A worker of any version responds by closing. The kernel of
 * a frozen process completes the handshake but does not close. Probes overlap, so that a lost
 * packet decides nothing, and time is counted in ticks, so that a stall of this node does not.
 */
#include "node/control/cluster/data_probe.h"

#include "node/base/log.h"
#include "node/base/mem.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>
#include <utlist.h>

enum {
    TICK_MS = 100,
    PROBE_TICKS = 5, /* between the starts of two probes */
    PROBES_MAX = 4,  /* concurrent, per member */
    SILENT_TICKS = PROBE_TICKS * PROBES_MAX,
    PAUSE_TICKS = 10, /* after a response */
};

struct probe_target {
    uint64_t id;
    struct addr addr;
    bool dead;
    bool listed; /* it is still a member */
    bool lost;   /* on_lost was called, and probing has stopped */
    bool logged;
    unsigned pause_ticks;
    unsigned silent_ticks;
    int fds[PROBES_MAX]; /* -1: none */
    struct probe_target *prev, *next;
};

struct data_probes {
    uv_timer_t timer;
    data_probe_lost on_lost;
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
    DL_DELETE(probes->targets, target);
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

/* Advances one probe. True: the member has closed the connection. */
static bool has_response(int *fd)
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
    return (events.revents & POLLIN) != 0;
}

static void note_response(struct probe_target *target)
{
    char text[ADDR_TEXT_MAX];
    close_probes(target);
    target->silent_ticks = 0;
    target->pause_ticks = PAUSE_TICKS;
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
        if (has_response(&target->fds[i])) {
            note_response(target);
            return;
        }
    }
    if (target->dead && target->silent_ticks >= SILENT_TICKS) {
        target->lost = true;
        close_probes(target);
        probes->on_lost(probes->arg, target->id, &target->addr);
        return;
    }
    size_t slot = target->silent_ticks / PROBE_TICKS % PROBES_MAX;
    if (target->silent_ticks % PROBE_TICKS != 0 || start_probe(&target->addr, &target->fds[slot])) {
        target->silent_ticks++;
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct data_probes *probes = timer->data;
    bool needed = false;
    for (struct probe_target *target = probes->targets; target != NULL; target = target->next) {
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
    DL_APPEND(probes->targets, target);
    if (!uv_is_active((const uv_handle_t *)&probes->timer)) {
        (void)uv_timer_start(&probes->timer, on_tick, 1, TICK_MS); /* cannot fail */
    }
    return target;
}

static void update_member(struct data_probes *probes, const struct owner_candidate *member)
{
    struct probe_target *target = NULL;
    LL_SEARCH_SCALAR(probes->targets, target, id, member->id);
    bool wanted = member->state == MEMBER_SUSPECT || member->state == MEMBER_DEAD;
    if (target != NULL && (!wanted || (target->lost && member->state != MEMBER_DEAD))) {
        remove_target(probes, target);
        target = NULL;
    }
    if (target == NULL && wanted && member->fact != NULL &&
        member->fact->data_addr.sa.sa_family != AF_UNSPEC) {
        target = add_target(probes, member);
    }
    if (target != NULL) {
        target->listed = true;
        target->dead = member->state == MEMBER_DEAD;
    }
}

void data_probes_update(struct data_probes *probes, const struct owner_candidate *members,
                        size_t count)
{
    struct probe_target *target, *next;
    DL_FOREACH (probes->targets, target) {
        target->listed = false;
    }
    for (size_t i = 0; i < count; i++) {
        update_member(probes, &members[i]);
    }
    /* A forgotten member was dead. Its probes continue until they have a result. */
    DL_FOREACH_SAFE (probes->targets, target, next) {
        target->dead = target->dead || !target->listed;
        if (!target->listed && (target->lost || target->logged)) {
            remove_target(probes, target);
        }
    }
}

struct data_probes *data_probes_new(uv_loop_t *loop, data_probe_lost on_lost, void *arg)
{
    struct data_probes *probes = mem_new(sizeof(*probes));
    (void)uv_timer_init(loop, &probes->timer); /* cannot fail */
    probes->timer.data = probes;
    probes->on_lost = on_lost;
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
    while (probes->targets != NULL) {
        remove_target(probes, probes->targets);
    }
    uv_close((uv_handle_t *)&probes->timer, on_closed);
}
