/*
 * Follows writes until they are durable and confirmed, and calls their authors back.
 *
 * A write goes through three lists: writing (until the store answered), confirming (?ack=: until
 * as many members acknowledged it), finished (its answer is due at the end of the loop
 * turn, since the core must not be entered from within its own ops).
 * That end of the turn directly follows the last acknowledgement; the timer is for deadlines.
 */
#include "node/app/write_track.h"

#include "gossip/net/clones.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/compile/cert_checks.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <utlist.h>

enum {
    CONFIRM_TICK_MS = 5,
    CONFIRM_WAIT_MS = 10000,
    WRITABLE_WAIT_MS = 6000, /* the core asks its peers for up to 3 s after a start */
};

/* Only makes the loop turn: the work is done in on_before_poll. */
static void on_confirm(uv_timer_t *timer)
{
    (void)timer;
}

bool write_track_must_wait(struct node *node)
{
    if (gossip_writable(gossip_net_core(node->net))) {
        node->unwritable_since_ms = 0;
        return false;
    }
    if (node->unwritable_since_ms == 0) {
        node->unwritable_since_ms = time_mono_ms();
    }
    return time_mono_ms() - node->unwritable_since_ms < WRITABLE_WAIT_MS;
}

void node_write_track(struct node *node, uint64_t token, enum admin_ack ack, admin_done done,
                      void *arg)
{
    struct node_write *write = mem_new(sizeof(*write));
    write->token = token;
    write->ack = ack;
    write->deadline_ms = time_mono_ms() + STORE_STALL_MS;
    write->done = done;
    write->arg = arg;
    DL_APPEND(node->writing, write);
}

void write_track_settled(void *ctx, void (*callback)(void *arg), void *arg)
{
    struct node *node = ctx;
    struct node_settled *settled = mem_new(sizeof(*settled));
    settled->callback = callback;
    settled->arg = arg;
    LL_APPEND(node->settled, settled);
    if (node->writing == NULL) {
        /* Nothing will end: let the loop turn once without sleeping. */
        (void)uv_timer_start(&node->confirm, on_confirm, 0, CONFIRM_TICK_MS);
    }
}

void node_write_ended(struct node *node, uint64_t token, int rc, uint64_t seq)
{
    struct node_write *write = NULL;
    DL_SEARCH_SCALAR(node->writing, write, token, token);
    if (write == NULL) {
        return;
    }
    DL_DELETE(node->writing, write);
    write->rc = rc;
    write->seq = seq;
    write->generation = gossip_origin(gossip_net_core(node->net)).generation;
    if (rc == RC_OK && write->ack != ADMIN_ACK_1) {
        write->deadline_ms = time_mono_ms() + CONFIRM_WAIT_MS;
        DL_APPEND(node->confirming, write);
    } else {
        DL_APPEND(node->finished, write);
    }
}

/* Who has a write. */
struct confirmed {
    size_t have;
    size_t wanted;
    struct node_names missing; /* the members that run and have not confirmed it */
};

size_t write_track_required(const struct node *node, enum admin_ack ack)
{
    const struct gossip *core = gossip_net_core(node->net);
    size_t running = 0;
    size_t members = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        members += member->state != MEMBER_LEFT ? 1 : 0;
        running += member->is_self || status_is_running(member) ? 1 : 0;
    }
    /* A node that has not joined yet does not know the other members. */
    bool is_joining = node->phase == NODE_JOINING && node->resolved->cluster_join_count > 0;
    size_t majority = MAX(members, (size_t)(is_joining ? 2 : 1)) / 2 + 1;
    const size_t required[] = {
        [ADMIN_ACK_1] = 1,
        [ADMIN_ACK_2] = 2,
        [ADMIN_ACK_MAJORITY] = majority,
        [ADMIN_ACK_RUNNING] = running,
        [ADMIN_ACK_ALL] = MAX(running, majority),
    };
    return required[ack];
}

/* Only members that run count as having it, so that all of them are exactly those that are wanted.
 * A suspect may well run: until it is declared dead, it is waited for. */
static struct confirmed count_confirmed(const struct node *node, const struct node_write *write,
                                        bool with_names)
{
    const struct gossip *core = gossip_net_core(node->net);
    struct confirmed result = {.wanted = write_track_required(node, write->ack)};
    bool is_told = write->generation == gossip_origin(core).generation;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (!member->is_self && !status_is_running(member)) {
            continue;
        }
        if (member->is_self || (is_told && member->stored_seq >= write->seq)) {
            result.have++;
        } else if (with_names) {
            node_names_add(&result.missing, member->name);
        }
    }
    bool needs_all = write->ack == ADMIN_ACK_ALL || write->ack == ADMIN_ACK_RUNNING;
    if (needs_all && clones_are_suspected(gossip_net_clones(node->net), time_mono_ms())) {
        result.wanted = MAX(result.wanted, result.have + 1);
        if (with_names) {
            node_names_add(&result.missing, "a possible clone");
        }
    }
    return result;
}

static void check_confirming(struct node *node)
{
    struct node_write *write = NULL;
    struct node_write *next = NULL;
    DL_FOREACH_SAFE (node->confirming, write, next) {
        struct confirmed confirmed = count_confirmed(node, write, false);
        bool enough = confirmed.have >= confirmed.wanted;
        if (enough || time_mono_ms() >= write->deadline_ms) {
            DL_DELETE(node->confirming, write);
            write->rc = enough ? RC_OK : RC_TIMEOUT;
            DL_APPEND(node->finished, write);
        }
    }
}

/* Who writes is not kept waiting for ever by a disk that does not answer. */
static void check_writing(struct node *node)
{
    struct store_health disk;
    while (node->writing != NULL && time_mono_ms() >= node->writing->deadline_ms &&
           !replica_is_writable(node, &disk) && disk.rc == RC_TIMEOUT) {
        struct node_write *write = node->writing;
        DL_DELETE(node->writing, write);
        write->rc = RC_AGAIN;
        DL_APPEND(node->finished, write);
    }
}

static void answer(struct node *node, struct node_write *write)
{
    const struct gossip *core = gossip_net_core(node->net);
    struct store_health disk;
    char text[256] = "";
    if (write->rc == RC_TIMEOUT) {
        struct confirmed confirmed = count_confirmed(node, write, true);
        (void)snprintf(text, sizeof(text),
                       "durable on this node; %zu of the %zu required nodes had it after %d s%s%s",
                       confirmed.have, confirmed.wanted, CONFIRM_WAIT_MS / 1000,
                       confirmed.missing.count != 0 ? ", not yet " : "", confirmed.missing.text);
    } else if (write->rc == RC_AGAIN) {
        (void)snprintf(text, sizeof(text),
                       "the disk of this node does not respond: this write may still become "
                       "durable; check before you retry");
    } else if (write->rc != RC_OK) {
        bool told = !replica_is_writable(node, &disk) && disk.rc == write->rc;
        (void)snprintf(text, sizeof(text), "nothing was changed: %s",
                       told ? disk.text : rc_text(write->rc));
    }
    write->done(write->arg, write->rc, gossip_revision(core), text);
    mem_free(write);
}

static void call_settled(struct node *node)
{
    struct node_settled *settled = node->settled;
    node->settled = NULL;
    while (settled != NULL) {
        struct node_settled *next = settled->next;
        settled->callback(settled->arg);
        mem_free(settled);
        settled = next;
    }
}

void node_deliver(struct node *node)
{
    check_writing(node);
    check_confirming(node);
    bool ended = node->finished != NULL || node->writing == NULL;
    bool later = node->settled != NULL && write_track_must_wait(node);
    while (node->finished != NULL) {
        struct node_write *write = node->finished;
        DL_DELETE(node->finished, write);
        answer(node, write);
    }
    if (ended && !later && !cert_checks_busy(node->checks)) {
        call_settled(node);
    }
    if (node->confirming == NULL && (node->settled == NULL || node->writing != NULL)) {
        (void)uv_timer_stop(&node->confirm);
    } else if (!uv_is_active((const uv_handle_t *)&node->confirm)) {
        (void)uv_timer_start(&node->confirm, on_confirm, CONFIRM_TICK_MS, CONFIRM_TICK_MS);
    }
}

void node_writes_abort(struct node *node)
{
    replica_copy_abort(node);
    DL_CONCAT(node->finished, node->confirming);
    node->confirming = NULL;
    DL_CONCAT(node->finished, node->writing);
    node->writing = NULL;
    while (node->finished != NULL) {
        struct node_write *write = node->finished;
        DL_DELETE(node->finished, write);
        write->done(write->arg, RC_CLOSED, 0,
                    "the node is stopping; whether this write is durable "
                    "is not known");
        mem_free(write);
    }
    call_settled(node);
}
