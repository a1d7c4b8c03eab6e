/*
 * One run: start, hostility, healing, agreement.
 */
#include "tests/sim/world.h"

#include "gossip/core/core.h"
#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

enum {
    CHECK_MS = 500,
    SOUNDNESS_EVERY = 10, /* checks */
    LATER_MS = 30000,     /* that all agree must last */
};

/* ---- agreement ---- */

static bool knows_others(struct world *world, const struct node *node, char *why, size_t size)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        const struct node *other = &world->nodes[i];
        const struct member *member = member_find(node->core, other->disk.id);
        bool up = other->core != NULL;
        if ((up && (member == NULL || member->pub.state != MEMBER_ALIVE)) ||
            (!up && member != NULL && member_is_up(member))) {
            (void)snprintf(why, size, "%s believes %s to be %s", node->name, other->name,
                           member == NULL ? "unknown"
                           : up           ? "not alive"
                                          : "alive");
            return false;
        }
    }
    for (size_t i = 0; i < gossip_member_count(node->core); i++) {
        const struct gossip_member *member = gossip_member_at(node->core, i);
        bool found = member->state != MEMBER_ALIVE && member->state != MEMBER_SUSPECT;
        for (size_t k = 0; k < world->options.nodes && !found; k++) {
            found = world->nodes[k].core != NULL && world->nodes[k].disk.id == member->id;
        }
        if (!found) {
            (void)snprintf(why, size, "%s counts on %s (%llx), which is gone", node->name,
                           member->name, (unsigned long long)member->id);
            return false;
        }
    }
    return true;
}

static bool agree(struct world *world, char *why, size_t size)
{
    const struct node *first = NULL;
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        if (node->core == NULL) {
            continue;
        }
        if (first == NULL) {
            first = node;
        }
        if (!gossip_in_step(node->core) && world->options.nodes > 1) {
            (void)snprintf(why, size, "%s is not in step", node->name);
            return false;
        }
        if (gossip_frontier_hash(node->core) != gossip_frontier_hash(first->core)) {
            (void)snprintf(why, size, "%s and %s have different writes", node->name, first->name);
            return false;
        }
        if (gossip_revision(node->core) != gossip_revision(first->core)) {
            (void)snprintf(why, size, "%s and %s count different writes", node->name, first->name);
            return false;
        }
        bool forgets =
            world->options.timings.tombstone_ms != 0 || world->oracle.collected_kinds != 0;
        if (node->core->kv.audit_root != first->core->kv.audit_root ||
            (!forgets && node->core->kv.rows.count != first->core->kv.rows.count)) {
            (void)snprintf(why, size, "%s and %s have different rows", node->name, first->name);
            return false;
        }
        if (node->core->gate != GATE_OPEN) {
            (void)snprintf(why, size, "%s takes no writes", node->name);
            return false;
        }
        if (!knows_others(world, node, why, size)) {
            return false;
        }
    }
    return facts_agree(world, why, size);
}

/* A generation is kept for a version that is its work, and as the one in which its node counted
 * highest, and if it is a later one. */
static bool is_spent(const struct gossip *core, const struct kv_origin *origin)
{
    struct dot top = {.seq = 0};
    for (const struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        if (at->origin.node == origin->origin.node &&
            (at->frontier > top.seq ||
             (at->frontier == top.seq && at->origin.generation > top.origin.generation))) {
            top = (struct dot){at->origin, at->frontier};
        }
    }
    const struct kv_origin *own = kv_find_origin(&core->kv, origin->origin);
    bool spent = !(core->collect.has_marker && own != NULL && own->writes.count != 0) &&
                 top.seq != 0 && top.origin.generation > origin->origin.generation;
    size_t count = 0;
    uint32_t *numbers = row_table_numbers(&core->kv.rows, NULL, &count);
    for (size_t i = 0; spent && i < count; i++) {
        const struct row *row = row_table_at(&core->kv.rows, numbers[i])->row;
        spent = origin_compare(row->dot.origin, origin->origin) != 0 &&
                !(row->kind == core->settings.churn_kind &&
                  kv_has_seen(row, &(struct dot){origin->origin, 1}));
    }
    mem_free(numbers);
    return spent;
}

static bool is_spent_everywhere(struct world *world, const struct kv_origin *origin)
{
    bool spent = true;
    for (size_t i = 0; i < world->options.nodes && spent; i++) {
        spent = world->nodes[i].core == NULL || is_spent(world->nodes[i].core, origin);
    }
    return spent;
}

static bool all_retired(struct world *world, char *why, size_t size)
{
    for (size_t i = 0; i < world->options.nodes && world->options.old == 0; i++) {
        const struct node *node = &world->nodes[i];
        const struct kv_origin *at = node->core != NULL ? node->core->kv.origins : NULL;
        for (; at != NULL; at = at->hh.next) {
            if (at->frontier != 0 && is_spent_everywhere(world, at)) {
                (void)snprintf(why, size, "%s keeps generation %u of %llx, which nobody needs",
                               node->name, at->origin.generation,
                               (unsigned long long)at->origin.node);
                return false;
            }
        }
    }
    return true;
}

/* Operators look after their nodes now and then, and agree to what they are asked. */
static void agree_to_guards(struct world *world)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        if (node->core == NULL || node->leaving || world->now < node->paused_until) {
            continue;
        }
        if (gossip_guarded(node->core) != 0 && rng_chance(&world->rng, 0.2)) {
            node->agreed = gossip_let_go(node->core, node_now(node)) == RC_OK;
        } else if (node->core->guard_allowed == 0) {
            node->agreed = false;
        }
    }
}

/* Nobody waits for a member that will not come back once an operator has said so. */
static void forget_the_gone(struct world *world)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        for (size_t k = 0; node->core != NULL && k < gossip_member_count(node->core); k++) {
            const struct gossip_member *member = gossip_member_at(node->core, k);
            if (member->state >= MEMBER_DEAD &&
                gossip_forget(node->core, member->id, node_now(node)) == RC_OK) {
                k--;
            }
        }
    }
}

/* What all have let go of comes back with an old disk: first those whom nobody remembers, then a
 * member. */
static bool return_of_the_past(struct world *world)
{
    if (world->returns != 0 && rng_chance(&world->rng, 0.5)) {
        return false;
    }
    struct node *returned = world->returns < 2 ? fault_return(world) : NULL;
    for (size_t i = 0; i < world->options.nodes && returned == NULL && world->returns < 3; i++) {
        if (world->nodes[i].has_backup && world->nodes[i].core != NULL) {
            returned = &world->nodes[i];
            fault_restore(world, returned);
        }
    }
    world->returned = returned;
    world->returns++;
    return returned != NULL;
}

static void check_all(struct world *world, bool final)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        const struct node *node = &world->nodes[i];
        if (node->core != NULL) {
            world->oracle.floor = MAX(world->oracle.floor, node->core->kv.floor);
            world->result->quarantined =
                MAX(world->result->quarantined, (uint64_t)node->core->kv.quarantined);
            if (world->options.timings.tombstone_ms == 0 && world->options.rollbacks == 0 &&
                (node->core->kv.floor != 0 || gossip_guarded(node->core) != 0)) {
                oracle_fail(&world->oracle, "%s raised its floor or guard, but nothing expired",
                            node->name);
            }
        }
    }
    for (size_t i = 0; i < world->options.nodes; i++) {
        const struct node *node = &world->nodes[i];
        if (node->core != NULL) {
            oracle_check_frontier(&world->oracle, node->core, node->name);
            if (final) {
                oracle_check_required(&world->oracle, node->core, node->name);
            }
        }
    }
}

static void on_agreement(struct world *world)
{
    if (world->agreed_at == 0) {
        world->agreed_at = world->now;
        if (world->returns == 0) {
            world->result->settled_ms = world->now - world->heal_at;
        }
        check_all(world, true);
        node_take_numbers(world);
        fault_go_on(world);
    }
    forget_the_gone(world);
}

static void look_at_rest(struct world *world)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        if (world->nodes[i].core != NULL) {
            watch_at_rest(&world->nodes[i]);
        }
    }
}

/* True: the run is over. */
static bool on_check(struct world *world)
{
    world_push(world, world->now + CHECK_MS, EVENT_CHECK);
    agree_to_guards(world);
    for (size_t i = 0; i < world->options.nodes; i++) {
        watch_node(&world->nodes[i]);
    }
    if (!world->calm) {
        if (world->now / CHECK_MS % SOUNDNESS_EVERY == 0) {
            check_all(world, false);
        }
        return world->oracle.fault[0] != '\0';
    }
    char why[200] = "";
    bool back = world->returned == NULL || world->returned->core != NULL;
    bool agreed = back && agree(world, why, sizeof(why));
    if (agreed) {
        on_agreement(world);
    }
    if (agreed && world->now >= world->agreed_at + LATER_MS &&
        all_retired(world, why, sizeof(why))) {
        check_all(world, true);
        look_at_rest(world);
        if (!return_of_the_past(world)) {
            return true;
        }
        world->agreed_at = 0;
        world->heal_at = world->now;
    }
    if (world->now > world->heal_at + world->options.settle_ms + LATER_MS) {
        oracle_fail(&world->oracle, "no agreement %llu s after the last fault: %s",
                    (unsigned long long)world->options.settle_ms / 1000, why);
        return true;
    }
    return world->oracle.fault[0] != '\0';
}

/* ---- phases ---- */

static void heal(struct world *world)
{
    world->calm = true;
    world->heal_at = world->now;
    memset(world->cut, 0, sizeof(world->cut));
    /* In a third of the runs one node never comes back. */
    size_t lost = rng_chance(&world->rng, 0.33) && world->options.nodes > 3
                      ? (size_t)rng_below(&world->rng, world->options.nodes)
                      : SIM_NODES_MAX;
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        node->refuses = node->core == NULL && node->refuses;
        node->disk_slow_until = 0;
        node->disk_full_until = 0;
        node->narrow_until = 0;
        node_set_clock(node, MAX(MIN(node_clock_ms(node), (int64_t)200), (int64_t)-200), 0);
        if (i == lost) {
            node_crash(node);
            node->gone = true;
            node_require_held(world);
        } else if (node->leaving) {
            node_crash(node);
        }
        if (node->core == NULL && !node->gone) {
            node_start(node);
        }
    }
}

static uint64_t wait_ms(struct world *world, double per_s)
{
    /* Exponential gaps, from bits: the same on every machine as far as the library's log is. */
    double u = ((double)(rng_next(&world->rng) >> 11) + 1.0) * 0x1.0p-53;
    return 1 + (uint64_t)(-log(u) * 1000.0 / per_s);
}

static void on_node_event(struct world *world, struct event *event)
{
    struct node *node = &world->nodes[event->node];
    if (event->kind == EVENT_RESTART) {
        if (node->core == NULL && !node->gone && node->epoch == event->epoch) {
            node_start(node);
        }
        return;
    }
    if (node->core == NULL || node->epoch != event->epoch) {
        return;
    }
    if (event->kind == EVENT_TICK) {
        if (node->tick_at == event->at) {
            node->tick_at = UINT64_MAX;
            gossip_tick(node->core, node_now(node));
            gossip_unload_rows(node->core);
        }
    } else if (event->kind == EVENT_DISK) {
        node_disk_event(node);
    } else if (event->kind == EVENT_STOP) {
        node_crash(node);
        struct event *restart =
            world_push(world, world->now + 500 + rng_below(&world->rng, 8000), EVENT_RESTART);
        restart->node = node->slot;
        restart->epoch = node->epoch;
    }
}

/* Does it happen within a running node? */
static bool is_inside(const struct event *event)
{
    switch (event->kind) {
    case EVENT_TICK:
    case EVENT_DATAGRAM:
    case EVENT_ACCEPT:
    case EVENT_OPENED:
    case EVENT_DATA:
    case EVENT_CLOSED:
    case EVENT_DISK:
        return true;
    case EVENT_CLIENT:
    case EVENT_FACT:
    case EVENT_FAULT:
    case EVENT_RESTART:
    case EVENT_STOP:
    case EVENT_MEND:
    case EVENT_CHECK:
    case EVENT_HEAL:
        break;
    }
    return false;
}

/* It keeps its number: what a stalled node finds when it goes on is in order, or a stream would not
 * be one. A datagram waits in the socket, and goes with it. */
static void postpone(struct world *world, struct event *event)
{
    struct node *node = &world->nodes[event->node];
    if (event->kind == EVENT_TICK && node->tick_at == event->at) {
        node->tick_at = node->paused_until;
    }
    event->at = node->paused_until;
    event->epoch = event->kind == EVENT_DATAGRAM ? node->epoch : event->epoch;
    world_queue(world, event);
}

static bool dispatch(struct world *world, struct event *event)
{
    switch (event->kind) {
    case EVENT_DATAGRAM:
    case EVENT_ACCEPT:
    case EVENT_OPENED:
    case EVENT_DATA:
    case EVENT_CLOSED:
        net_event(world, event);
        break;
    case EVENT_TICK:
    case EVENT_DISK:
    case EVENT_RESTART:
    case EVENT_STOP:
        on_node_event(world, event);
        break;
    case EVENT_CLIENT:
        if (!world->calm) {
            fault_client(world);
            world_push(world, world->now + wait_ms(world, world->options.writes), EVENT_CLIENT);
        }
        break;
    case EVENT_FACT:
        if (!world->calm) {
            facts_change(world);
            world_push(world, world->now + wait_ms(world, world->options.facts), EVENT_FACT);
        }
        break;
    case EVENT_FAULT:
        if (!world->calm) {
            fault_strike(world);
            double per_s = world->options.faults * (double)world->options.nodes / 5.0;
            world_push(world, world->now + wait_ms(world, per_s), EVENT_FAULT);
        }
        break;
    case EVENT_MEND:
        if (event->id == world->cut_no) {
            memset(world->cut, 0, sizeof(world->cut));
        }
        break;
    case EVENT_HEAL:
        heal(world);
        break;
    case EVENT_CHECK:
        return on_check(world);
    }
    return false;
}

static void trace(struct world *world, const struct event *event)
{
    if (world->options.calm) {
        return; /* nobody compares it */
    }
    uint64_t words[4] = {event->at, ((uint64_t)event->kind << 32) | event->node, event->len,
                         world->result->trace};
    uint64_t hash = hash_sip64(1, 2, words, sizeof(words));
    world->result->trace = event->len != 0 ? hash_sip64(hash, 3, event->bytes, event->len) : hash;
}

static void push_trouble(struct world *world)
{
    world_push(world, 1000, EVENT_CLIENT);
    if (world->options.facts > 0) {
        world_push(world, 1000, EVENT_FACT);
    }
    if (world->options.faults > 0) {
        world_push(world, 4000, EVENT_FAULT);
    }
    world_push(world, CHECK_MS, EVENT_CHECK);
    world_push(world, world->options.hostile_ms, EVENT_HEAL);
}

static void start(struct world *world)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        node->world = world;
        node->slot = i;
        node->called = i;
        (void)snprintf(node->name, sizeof(node->name), "n%zu", i); /* fits */
        node->addr.in4.sin_family = AF_INET;
        node->addr.in4.sin_addr.s_addr = htonl(0x0a000000U | (uint32_t)i);
        node->addr.in4.sin_port = htons(7946);
        node->clock_ms = (int64_t)rng_below(&world->rng, 300) - 150;
        disk_init(&node->disk, ++world->last_id * 0x9e3779b97f4a7c15U);
        struct event *event = world_push(world, rng_below(&world->rng, 2000), EVENT_RESTART);
        event->node = i;
    }
    if (!world->options.calm) {
        push_trouble(world);
    }
}

void world_free(struct world *world)
{
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        node_crash(node);
        watch_stopped(node, true);
        disk_deinit(&node->disk);
        disk_deinit(&node->backup);
    }
    shelf_deinit(&world->shelf);
    world_clear(world);
    ASSERT(world->links == NULL);
    oracle_deinit(&world->oracle);
    served_records_deinit(&world->records);
    codec_scratch_deinit(&world->scratch);
    buf_deinit(&world->out);
    mem_free(world);
}

/* In half of the runs deletions are forgotten so soon that nodes, and backups, miss them. */
static void choose_tombstones(struct world *world)
{
    static const uint64_t choices_ms[] = {0, 0, 5000, 15000};
    if (!world->options.calm && world->options.timings.tombstone_ms == 0) {
        world->options.timings.tombstone_ms =
            choices_ms[rng_below(&world->rng, ARRAY_LEN(choices_ms))];
    }
}

struct world *world_new(const struct sim_options *options, struct sim_result *result)
{
    ASSERT(options->nodes > 0 && options->nodes <= SIM_NODES_MAX);
    struct world *world = mem_new(sizeof(*world));
    world->options = *options;
    world->result = result;
    world->calm = options->calm;
    *result = (struct sim_result){.fault = ""};
    rng_init(&world->rng, options->seed);
    choose_tombstones(world);
    /* With small chunks a session lasts several round trips, as it does for a large table. */
    world->chunk_rows = options->calm || options->seed % 2 == 0 ? MSG_CHUNK_ROWS : 2;
    oracle_init(&world->oracle);
    world->oracle.collected_kinds =
        options->timings.churn_kind != 0
            ? options->timings.object_kinds | 1U << options->timings.churn_kind
            : 0;
    codec_scratch_init(&world->scratch);
    buf_init(&world->out, 64 << 10);
    ASSERT(buf_reserve(&world->out, GOSSIP_DATAGRAM_MAX) != NULL); /* the world's */
    start(world);
    return world;
}

/* Who waits for a write compares it with what nodes have. */
static void check_revision(struct world *world, struct node *node)
{
    uint64_t revision = node->core != NULL ? gossip_revision(node->core) : 0;
    if (node->core != NULL && revision < node->revision) {
        oracle_fail(&world->oracle, "the revision of %s fell from %llu to %llu", node->name,
                    (unsigned long long)node->revision, (unsigned long long)revision);
    }
    node->revision = revision;
}

void world_run(struct world *world, uint64_t until)
{
    bool over = false;
    while (!over && world->heap_count != 0 && world->heap[0]->at <= until) {
        struct event *event = world_pop(world);
        world->now = event->at;
        struct node *node = &world->nodes[event->node];
        if (is_inside(event) && world->now < node->paused_until) {
            postpone(world, event);
            continue;
        }
        trace(world, event);
        (void)memory_for(is_inside(event) ? &node->memory : NULL);
        over = dispatch(world, event);
        (void)memory_for(NULL);
        node->lost = 0;
        check_revision(world, node);
        served_check(node);
        if (node->core != NULL) {
            node->most_stages = MAX(node->most_stages, (size_t)node->core->staging.stages);
        }
        if (event->link != NULL) {
            net_link_unref(world, event->link);
        }
        mem_free(event->bytes);
        mem_free(event);
    }
    if (until != UINT64_MAX) {
        world->now = until;
    }
}

void sim_run(const struct sim_options *options, struct sim_result *ret_result)
{
    struct world *world = world_new(options, ret_result);
    world_run(world, UINT64_MAX);
    memcpy(ret_result->fault, world->oracle.fault, sizeof(ret_result->fault));
    ret_result->ok = ret_result->fault[0] == '\0';
    world_free(world);
}
