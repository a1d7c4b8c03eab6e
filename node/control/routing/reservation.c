/*
 * The reservation of a node for one write; see the header.
 */
#include "node/control/routing/reservation.h"

#include "admin/server/change.h"
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/routing/routing.h"

enum {
    BLOCK_MS = 5000, /* half the time for which other nodes wait for a confirmation */
    GAP_DIVISOR = 4, /* this part of a reservation's time stays free after it */
};

struct replaced_object {
    struct objects_change change;
    struct replaced_object *next;
};

/* The paused work is gone. */
static void release_kept(struct reservation *reservation)
{
    reservation->kept_objects = reservation->kept_pools = 0;
    while (reservation->replaced != NULL) {
        struct replaced_object *replaced = reservation->replaced;
        reservation->replaced = replaced->next;
        objects_change_done(&replaced->change);
        mem_free(replaced);
    }
    json_decref(reservation->changed_endpoints);
    reservation->changed_endpoints = NULL;
}

bool reservation_take(void *ctx, struct admin_reservation *holder)
{
    struct control *control = ctx;
    struct reservation *reservation = &control->reservation;
    if (reservation->holder == NULL && !reservation->has_waiters &&
        time_mono_ms() >= reservation->next_ms) {
        reservation->holder = holder;
        reservation->began_ms = time_mono_ms();
        gossip_defer(control->core, true, gossip_net_now());
    }
    if (reservation->holder != holder) {
        return false;
    }
    struct routing_mark mark = routing_mark(control->routing);
    reservation->kept_objects = mark.objects;
    reservation->kept_pools = mark.pools;
    return true;
}

void reservation_end(void *ctx, struct admin_reservation *holder)
{
    struct control *control = ctx;
    struct reservation *reservation = &control->reservation;
    if (reservation->holder == holder) {
        uint64_t now_ms = time_mono_ms();
        reservation->next_ms =
            now_ms + MIN(now_ms - reservation->began_ms, (uint64_t)BLOCK_MS) / GAP_DIVISOR;
        reservation->holder = NULL;
        release_kept(reservation);
    }
}

bool reservation_blocks(const struct control *control)
{
    return control->reservation.holder != NULL &&
           time_mono_ms() < control->reservation.began_ms + BLOCK_MS;
}

void reservation_outdate(struct control *control)
{
    if (control->reservation.holder != NULL) {
        admin_slices_reset(&control->reservation.holder->paused);
        release_kept(&control->reservation);
    }
}

void reservation_overtaken(struct control *control, struct objects_change *change)
{
    struct reservation *reservation = &control->reservation;
    reservation->holder->overtaken++;
    if (change->before != NULL) {
        struct replaced_object *replaced = mem_new(sizeof(*replaced));
        *replaced = (struct replaced_object){{.before = change->before}, reservation->replaced};
        reservation->replaced = replaced;
        change->before = NULL;
    }
}

void reservation_turn(struct control *control)
{
    gossip_defer(control->core, reservation_blocks(control), gossip_net_now());
}
