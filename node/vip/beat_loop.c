/*
 * The beat thread itself: one poll, everything that came, then time.
 *
 * Order of a turn: datagrams, links, services, mail, and only then the tick of the claims, so that
 * a stall of ours is not taken for silence of others (claim.h). What a peer sends is bounded per
 * turn.
 */
#include "node/vip/beat_int.h"

#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/vip/claims/claim_wire.h"
#include "node/vip/links/vip_net_int.h"

#include <errno.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    DATAGRAMS_MAX = 512, /* of one turn */
    REPORT_MS = 10,      /* between two reports, unless a claim changed */
    COUNTERS_MS = 1000,  /* counters alone */
    NICE = -11,          /* where real-time priority is not allowed */
    POLL_MS = 5,         /* for which a response of the node proves that it runs */
    WAKES_MAX = 64,      /* of one turn */
};

/* ---- look-ups ---- */

static const struct beat_place *place_in(const struct beat_place *places, size_t count,
                                         uint64_t key)
{
    size_t low = 0, end = count;
    while (count > 0) {
        size_t half = count / 2;
        if (places[low + half].key < key) {
            low += half + 1;
            count -= half + 1;
        } else {
            count = half;
        }
    }
    return low < end && places[low].key == key ? &places[low] : NULL;
}

const struct beat_place *beat_place_find(const struct beat_thread *thread, uint64_t key)
{
    const struct beat_place *place = place_in(thread->places, thread->place_count, key);
    return place != NULL ? place : place_in(thread->old_places, thread->old_place_count, key);
}

static struct beat_route *route_find(const struct beat_thread *thread, uint64_t id)
{
    size_t low = 0;
    size_t count = thread->route_count;
    while (count > 0) {
        size_t half = count / 2;
        if (thread->routes[low + half].id < id) {
            low += half + 1;
            count -= half + 1;
        } else {
            count = half;
        }
    }
    return low < thread->route_count && thread->routes[low].id == id ? &thread->routes[low] : NULL;
}

const struct beat_route *beat_route_find(const struct beat_thread *thread, uint64_t id)
{
    return route_find(thread, id);
}

/* ---- ops of the claims ---- */

_Static_assert(SHARE_MESSAGE_MAX + BEAT_OVERHEAD <= BEAT_DATAGRAM_MAX, "a page fits");

void beat_send_bytes(struct beat_thread *thread, uint64_t to, uint8_t type, const uint8_t *body,
                     size_t len)
{
    struct beat_route *route = route_find(thread, to);
    if (route == NULL || route->addr.sa.sa_family == AF_UNSPEC ||
        (route->is_remembered && type != BEAT_TYPE_SHARE)) {
        return;
    }
    uint8_t datagram[BEAT_DATAGRAM_MAX];
    const struct beat_head head = {
        .type = type,
        .sender = thread->config.is.self,
        .start = thread->config.is.start,
        .counter = ++thread->counter,
        .receiver = to,
    };
    len = beat_seal_close(thread->keys, &head, body, len, datagram);
    /* An echo proves the neighbor entry. Otherwise the kernel revalidates it twice a minute, and
     * holds all heartbeats back for a second when loss makes that fail. */
    int flags = MSG_DONTWAIT | MSG_NOSIGNAL | (route->echoed ? MSG_CONFIRM : 0);
    route->echoed = false;
    if (sendto(thread->config.fds[BEAT_FD_UDP], datagram, len, flags, &route->addr.sa,
               addr_len(&route->addr)) < 0) {
        thread->send_errors++; /* as if it were lost on its way */
    }
}

void beat_send_to(void *ctx, uint64_t to, const struct claim_msg *msg)
{
    uint8_t body[CLAIM_WIRE_MAX];
    if (msg->type == CLAIM_HAND) {
        beat_forward_offer(ctx, msg->key, to);
    }
    beat_send_bytes(ctx, to, (uint8_t)msg->type, body, claim_wire_encode(msg, body));
}

static void op_changed(void *ctx, uint64_t key)
{
    struct beat_thread *thread = ctx;
    (void)key;
    thread->dirty = true;
}

static void op_wills(void *ctx)
{
    struct beat_thread *thread = ctx;
    thread->wills_due = true;
}

void beat_event(void *ctx, enum claim_event event, uint64_t key, uint64_t other,
                enum claim_problem problem)
{
    struct beat_thread *thread = ctx;
    thread->dirty = thread->urgent = true;
    if (thread->event_count == BEAT_EVENTS_MAX) {
        thread->events_left_out++;
        return;
    }
    if (event == CLAIM_EVENT_RIVAL && problem == CLAIM_IN_USE) {
        other = beat_rival_member(thread, key);
    }
    thread->events[thread->event_count++] = (struct beat_event){event, problem, key, other};
}

static const struct claim_ops ops = {
    .send = beat_send_to,
    .cost = beat_forward_cost,
    .forward = beat_forward_begin,
    .hold = beat_links_hold,
    .drop = beat_links_drop,
    .announce = beat_links_announce,
    .probe = beat_links_probe,
    .reach = beat_links_reach,
    .changed = op_changed,
    .wills = op_wills,
    .event = beat_event,
};

/* ---- datagrams ---- */

static void on_datagram(struct beat_thread *thread, const uint8_t *bytes, size_t len)
{
    struct beat_head head;
    const uint8_t *body;
    size_t body_len;
    struct claim_msg msg;
    if (beat_seal_open(thread->keys, bytes, len, &head, &body, &body_len) != RC_OK ||
        head.receiver != thread->config.is.self) {
        thread->refused++;
        return;
    }
    struct beat_route *route = route_find(thread, head.sender);
    if (route == NULL || route->start != head.start ||
        (head.type != BEAT_TYPE_SHARE &&
         (route->is_remembered || claim_wire_decode(head.type, body, body_len, &msg) != RC_OK))) {
        thread->refused++;
        return;
    }
    bool is_new = head.type == CLAIM_WILL
                      ? head.counter == 0
                      : beat_window_accept(&route->window, head.start, head.counter);
    if (!is_new) {
        thread->refused++;
        return;
    }
    /* Every node follows the highest counter. A machine that was reverted with its memory thereby
     * passes the counters that the sender has seen from it. */
    thread->counter = MAX(thread->counter, MIN(head.counter, UINT64_MAX / 2));
    route->echoed = route->echoed || head.type == CLAIM_ECHO;
    thread->heard_ms = thread->now_ms;
    if (head.type == BEAT_TYPE_SHARE) {
        beat_forward_heard(thread, head.sender, body, body_len);
    } else if (msg.type == CLAIM_GATEWAY_ASK || msg.type == CLAIM_GATEWAY_REPLY) {
        beat_links_gateway_message(thread, head.sender, &msg);
    } else {
        claim_message(thread->core, head.sender, &msg, thread->now_ms);
    }
}

static void receive(struct beat_thread *thread)
{
    uint8_t bytes[BEAT_DATAGRAM_MAX + 1]; /* one more shows what is too long */
    for (size_t i = 0; i < DATAGRAMS_MAX; i++) {
        ssize_t len = recv(thread->config.fds[BEAT_FD_UDP], bytes, sizeof(bytes), MSG_DONTWAIT);
        if (len >= 0) {
            on_datagram(thread, bytes, (size_t)len);
        } else if (errno == EAGAIN) {
            return;
        } /* else an error of an earlier send, told here: the next one counts */
    }
}

/* ---- mail ---- */

static int compare_places(const void *left, const void *right)
{
    uint64_t a = ((const struct beat_place *)left)->key;
    uint64_t b = ((const struct beat_place *)right)->key;
    return a < b ? -1 : a > b;
}

static int compare_routes(const void *left, const void *right)
{
    uint64_t a = ((const struct beat_route *)left)->id;
    uint64_t b = ((const struct beat_route *)right)->id;
    return a < b ? -1 : a > b;
}

static void take_routes(struct beat_thread *thread, const struct beat_world *world)
{
    size_t count = world->claim.member_count;
    struct beat_route *routes = mem_array(count + 1, sizeof(*routes));
    for (size_t i = 0; i < count; i++) {
        const struct claim_member *member = &world->claim.members[i];
        const struct beat_route *before = route_find(thread, member->id);
        routes[i] = (struct beat_route){.id = member->id,
                                        .start = member->start,
                                        .is_up = member->is_up,
                                        .has_reports = world->members[i].has_reports,
                                        .addr = world->members[i].addr,
                                        .port = world->members[i].port};
        if (before != NULL && member->start == 0) {
            routes[i].is_remembered = true;
            routes[i].start = before->start;
            routes[i].addr = before->addr;
        }
        if (before != NULL && before->start == routes[i].start) {
            routes[i].window = before->window;
        }
        thread->wills_due = thread->wills_due || before == NULL ||
                            before->start != routes[i].start ||
                            addr_compare(&before->addr, &routes[i].addr) != 0;
    }
    qsort(routes, count, sizeof(*routes), compare_routes);
    mem_free(thread->routes);
    thread->routes = routes;
    thread->route_count = count;
    thread->neighbors_ms = 0;
}

static void resume_claims(struct beat_thread *thread)
{
    struct beat_legacy *legacy = thread->legacy;
    thread->legacy = NULL;
    if (legacy != NULL) {
        beat_forward_resume(thread, legacy);
    }
    for (size_t i = 0; legacy != NULL && thread->net != NULL && i < legacy->count; i++) {
        const struct beat_claim *claim = &legacy->claims[i];
        struct claim_view view;
        vip_net_adopt(thread->net, &claim->at.addr, claim->at.ifindex, thread->now_ms);
        claim_resume(thread->core, claim->key, claim->term, thread->now_ms);
        if (claim->is_pinned) {
            claim_pin(thread->core, claim->key, thread->now_ms);
        }
        if (!claim_find(thread->core, claim->key, &view) || !view.holds) {
            (void)vip_net_drop(thread->net, &claim->at.addr, NULL); /* it may be gone already */
        }
    }
    beat_legacy_free(legacy);
}

static void save_claims(struct beat_thread *thread, struct beat_legacy *legacy)
{
    claim_suspend(thread->core, thread->now_ms);
    legacy->counter = thread->counter;
    legacy->count = 0;
    for (size_t i = 0; i < thread->place_count; i++) {
        const struct beat_place *place = &thread->places[i];
        struct claim_view view;
        if (claim_find(thread->core, place->key, &view) && view.holds) {
            legacy->claims[legacy->count++] =
                (struct beat_claim){view.key, view.term, place->at, view.is_pinned};
        }
    }
    if (thread->net != NULL) {
        vip_net_disown(thread->net);
        anycast_disown(thread->net, &legacy->anycast);
    }
}

static void apply_anycast(struct beat_thread *thread)
{
    struct anycast_request *requests = mem_array(thread->anycast_count + 1, sizeof(*requests));
    for (size_t i = 0; i < thread->anycast_count; i++) {
        requests[i] = thread->anycast[i];
        requests[i].hold = requests[i].hold && thread->order != STALL_REFUSE_TRAFFIC;
    }
    anycast_set(thread->net, requests, thread->anycast_count, thread->now_ms);
    mem_free(requests);
}

static void take_world(struct beat_thread *thread, struct beat_world *world)
{
    size_t count = world->claim.vip_count;
    struct beat_place *places = mem_array(count + 1, sizeof(*places));
    for (size_t i = 0; i < count; i++) {
        places[i] = (struct beat_place){.key = world->claim.vips[i].key, .at = world->addresses[i]};
        const struct beat_place *before = beat_place_find(thread, places[i].key);
        if (before != NULL) {
            places[i].rival = before->rival;
        }
        if (world->offers != NULL) {
            places[i].offer = world->offers[i];
        }
        gateway_watch_want(&thread->gateways, places[i].at.ifindex, places[i].at.addr.sa.sa_family,
                           thread->now_ms);
    }
    gateway_watch_prune(&thread->gateways, thread->now_ms);
    qsort(places, count, sizeof(*places), compare_places);
    take_routes(thread, world);
    thread->old_places = thread->places;
    thread->old_place_count = thread->place_count;
    thread->places = places;
    thread->place_count = count;
    if (thread->net != NULL) { /* first, so that a change of mode leaves no gap */
        if (thread->legacy != NULL) {
            anycast_adopt(thread->net, &thread->legacy->anycast, thread->now_ms);
        }
        mem_free(thread->anycast);
        thread->anycast = world->anycast;
        thread->anycast_count = world->anycast_count;
        world->anycast = NULL;
        apply_anycast(thread);
    }
    claim_set_world(thread->core, &world->claim, thread->now_ms);
    resume_claims(thread);
    beat_forward_world(thread);
    beat_links_update_fences(thread);
    MEM_FREE(thread->old_places);
    thread->old_place_count = 0;
    thread->dirty = true;
    beat_world_free(world);
}

/* The guard acts first, because the exit of a process that has packet sockets is slow. */
static void abandon(struct beat_thread *thread)
{
    thread->is_abandoned = true;
    thread->mail = (struct beat_mail){.ending = BEAT_STOP};
    if (thread->net != NULL) {
        (void)shutdown(thread->net->guard.fd, SHUT_WR);
    }
    fds_close(&thread->config.fds[BEAT_FD_UDP], 1); /* a restarted node may need the port */
    if (thread->config.abandoned != NULL) {
        thread->config.abandoned();
    }
}

static bool send_frame(struct beat_thread *thread, enum beat_frame_type type)
{
    const struct beat_frame frame = {type, thread->heard_ms};
    thread->told_heard_ms = thread->heard_ms;
    return !thread->is_abandoned &&
           beat_bytes_write(thread->config.fds[BEAT_FD_STREAM], &frame, sizeof(frame));
}

/* Blocks while the node is frozen. */
static void poll_node(struct beat_thread *thread)
{
    struct beat_mail *mail = &thread->mail;
    if (thread->is_abandoned ||
        (!thread->is_woken && time_mono_ms() < thread->polled_ms + POLL_MS)) {
        return;
    }
    thread->is_woken = false;
    if (!send_frame(thread, BEAT_FRAME_POLL) ||
        !beat_mail_read(thread->config.fds[BEAT_FD_STREAM], mail, &thread->next) ||
        (thread->keys == NULL && mail->keys.count == 0)) {
        abandon(thread);
    } else if (mail->keys.count > 0) {
        beat_keys_free(thread->keys);
        thread->keys = beat_keys_copy(&mail->keys);
        crypto_wipe(&mail->keys, sizeof(mail->keys));
        thread->wills_due = true; /* they are sealed already */
    }
    thread->polled_ms = time_mono_ms();
}

static void take_mail(struct beat_thread *thread)
{
    struct beat_mail *mail = &thread->mail;
    if (thread->next != NULL) {
        take_world(thread, thread->next);
        thread->next = NULL;
    }
    for (size_t i = 0; i < mail->move_count; i++) {
        const struct beat_move *move = &mail->moves[i];
        if (claim_move(thread->core, move->key, move->to, thread->now_ms) != RC_OK) {
            thread->dirty = true; /* who asked watches the views */
        }
    }
    if (mail->drain_changed || thread->order != mail->order) {
        thread->order = mail->order;
        claim_set_stale(thread->core, thread->order != STALL_CONTINUE);
        thread->is_draining = mail->drain || thread->order >= STALL_OFFER_ADDRESSES;
        claim_drain(thread->core, thread->is_draining, thread->now_ms);
        if (thread->anycast != NULL) {
            apply_anycast(thread);
        }
    }
    mail->move_count = 0;
    mail->drain_changed = false;
}

/* ---- reports ---- */

static void fill_report(struct beat_thread *thread, struct beat_report *report)
{
    size_t count = claim_count(thread->core);
    report->views = mem_array(count + 1, sizeof(*report->views));
    report->view_count = count;
    for (size_t i = 0; i < count; i++) {
        struct claim_view *view = &report->views[i];
        claim_at(thread->core, i, view);
        if (view->holds && view->problem == CLAIM_IN_USE) {
            view->other = beat_rival_member(thread, view->key);
        }
    }
    beat_forward_report(thread, report);
    report->held = claim_held(thread->core);
    report->stuck = claim_is_stuck(thread->core);
    report->can_act = thread->net != NULL;
    report->realtime = thread->realtime;
    report->locked = thread->locked;
    report->problem = thread->problem;
    report->gateways = thread->gateways;
    report->counters = *claim_counters(thread->core);
    if (thread->net != NULL) {
        vip_net_stats(thread->net, &report->net);
        vip_net_footprint(thread->net, &report->footprint);
        report->anycast = anycast_views(thread->net, &report->anycast_count);
    }
    report->datagrams_refused = thread->refused;
    report->send_errors = thread->send_errors;
    report->events = mem_array(thread->event_count + 1, sizeof(*report->events));
    memcpy(report->events, thread->events, thread->event_count * sizeof(*report->events));
    report->event_count = thread->event_count;
    report->events_left_out = thread->events_left_out;
}

/* The next poll notices a failure to send. */
static void report(struct beat_thread *thread)
{
    uint64_t waited_ms = thread->now_ms - thread->reported_ms;
    if (!thread->urgent && (waited_ms < REPORT_MS || (!thread->dirty && waited_ms < COUNTERS_MS))) {
        if (thread->heard_ms >= thread->told_heard_ms + REPORT_MS) {
            (void)send_frame(thread, BEAT_FRAME_HEARD);
        }
        return;
    }
    struct beat_report *made = mem_new(sizeof(*made));
    fill_report(thread, made);
    if (send_frame(thread, BEAT_FRAME_REPORT)) {
        (void)beat_report_write(thread->config.fds[BEAT_FD_STREAM], made);
    }
    beat_report_free(made);
    thread->event_count = 0;
    thread->events_left_out = 0;
    thread->dirty = thread->urgent = false;
    thread->reported_ms = thread->now_ms;
}

/* ---- life ---- */

/* Ahead of others where that is allowed; nothing depends on it but margins. */
static bool raise_priority(pid_t task)
{
    const struct sched_param param = {.sched_priority = 1};
    return sched_setscheduler(task, SCHED_RR | SCHED_RESET_ON_FORK, &param) == 0 ||
           setpriority(PRIO_PROCESS, (id_t)task, NICE) == 0;
}

/* Each turn waits for the link's thread. Signal 0 proves that the thread belongs to the node. */
static void raise_priorities(struct beat_thread *thread)
{
    pid_t link = thread->config.is.link_thread;
    thread->realtime = raise_priority(gettid()) && link > 0 &&
                       tgkill(thread->config.node, link, 0) == 0 && raise_priority(link);
}

static int timeout_of(const struct beat_thread *thread)
{
    uint64_t due = MIN(claim_due(thread->core), beat_links_due(thread));
    uint64_t report_due = thread->reported_ms + (thread->dirty ? REPORT_MS : COUNTERS_MS);
    due = thread->urgent || thread->wills_due ? 0 : MIN(due, report_due);
    uint64_t now_ms = time_mono_ms();
    return due <= now_ms ? 0 : (int)MIN(due - now_ms, (uint64_t)1000);
}

static void wait(struct beat_thread *thread)
{
    struct pollfd fds[3 + SERVICE_ASKS_MAX];
    nfds_t count = 0;
    fds[count++] = (struct pollfd){.fd = thread->config.fds[BEAT_FD_UDP], .events = POLLIN};
    fds[count++] = (struct pollfd){.fd = thread->config.fds[BEAT_FD_WAKE], .events = POLLIN};
    if (thread->net != NULL) {
        fds[count++] = (struct pollfd){.fd = vip_net_fd(thread->net), .events = POLLIN};
    }
    count += service_fds(&thread->service, fds + count);
    (void)poll(fds, count, timeout_of(thread)); /* EINTR: an early turn */
    thread->is_woken = fds[1].revents != 0;
    char byte;
    ssize_t len = thread->is_woken ? 1 : -1;
    for (size_t i = 0; i < WAKES_MAX && len > 0; i++) {
        len = recv(fds[1].fd, &byte, 1, MSG_DONTWAIT);
    }
    if (len == 0) {
        abandon(thread);
    }
}

static bool turn(struct beat_thread *thread)
{
    poll_node(thread);
    if (thread->is_abandoned) {
        return false;
    }
    thread->now_ms = time_mono_ms();
    receive(thread);
    if (thread->net != NULL) {
        vip_net_run(thread->net, thread->now_ms);
        thread->dirty |= gateway_watch_run(&thread->gateways, thread->net, thread->now_ms);
    }
    service_run(&thread->service, thread->now_ms);
    beat_links_turn(thread);
    take_mail(thread);
    bool goes_on = thread->mail.ending == BEAT_CONTINUE;
    if (goes_on && thread->now_ms >= claim_due(thread->core)) {
        claim_tick(thread->core, thread->now_ms);
    }
    beat_forward_turn(thread);
    if (thread->wills_due) {
        beat_links_wills(thread);
    }
    report(thread);
    return goes_on;
}

/* Returns what the next process needs, or NULL after a stop. */
static struct beat_legacy *finish_claims(struct beat_thread *thread)
{
    thread->now_ms = time_mono_ms();
    if (thread->mail.ending != BEAT_DETACH) {
        beat_forward_stop(thread, NULL);
        claim_stop(thread->core, thread->now_ms);
        return NULL;
    }
    struct beat_legacy *legacy = mem_new(sizeof(*legacy));
    legacy->anycast.is_supported = thread->mail.with_anycast;
    legacy->has_forwarding = thread->mail.with_forwarding;
    beat_forward_stop(thread, legacy);
    save_claims(thread, legacy);
    return legacy;
}

static void close_legacy(struct beat_legacy *legacy)
{
    if (legacy != NULL) {
        steer_end_all(&legacy->steers);
        beat_legacy_free(legacy);
    }
}

void *beat_loop_run(void *arg)
{
    struct beat_thread *thread = arg;
    const struct beat_identity *is = &thread->config.is;
    int stream_fd = thread->config.fds[BEAT_FD_STREAM];
    thread->now_ms = time_mono_ms();
    thread->core = claim_new(is->self, is->seed, &ops, thread);
    thread->legacy = is->has_legacy != 0 ? beat_legacy_read(stream_fd) : NULL;
    if (is->has_legacy != 0 && thread->legacy == NULL) {
        abandon(thread);
    }
    thread->counter = thread->legacy != NULL ? thread->legacy->counter : 0;
    beat_links_open(thread);
    raise_priorities(thread);
    thread->dirty = thread->urgent = true;
    while (turn(thread)) {
        wait(thread);
    }
    struct beat_legacy *legacy = finish_claims(thread);
    thread->urgent = true;
    report(thread);
    beat_links_close(thread);
    fds_close(&thread->config.fds[BEAT_FD_UDP], 1);
    thread->has_ended = true;
    if (send_frame(thread, BEAT_FRAME_END) && legacy != NULL) {
        (void)beat_legacy_write(stream_fd, legacy);
    }
    fds_close(&thread->config.fds[BEAT_FD_WAKE], 1);
    (void)shutdown(stream_fd, SHUT_RDWR); /* beat_thread_join closes it */
    close_legacy(legacy);
    close_legacy(thread->legacy);
    claim_free(thread->core);
    beat_world_free(thread->next);
    beat_keys_free(thread->keys);
    mem_free(thread->routes);
    mem_free(thread->places);
    mem_free(thread->anycast);
    return NULL;
}
