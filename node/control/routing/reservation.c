/*
 * The reservation of a node for one write; see the header.
 */
#include "node/control/routing/reservation.h"

#include "admin/server/change.h"
#include "gossip/net/gossip_net.h"
#include "node/base/timesrc.h"
#include "node/control/routing/routing.h"

enum {
    BLOCK_MS = 5000, /* half the time for which other nodes wait for a confirmation */
    GAP_DIVISOR = 4, /* this part of a reservation's time stays free after it */
};

bool reservation_take(void *ctx, struct admin_slices *paused)
{
    struct control *control = ctx;
    struct reservation *reservation = &control->reservation;
    if (reservation->paused == NULL && !reservation->has_waiters &&
        time_mono_ms() >= reservation->next_ms) {
        reservation->paused = paused;
        reservation->began_ms = time_mono_ms();
        gossip_defer(control->core, true, gossip_net_now());
    }
    if (reservation->paused != paused) {
        return false;
    }
    struct routing_mark mark = routing_mark(control->routing);
    reservation->kept_objects = mark.objects;
    reservation->kept_pools = mark.pools;
    return true;
}

void reservation_end(void *ctx, struct admin_slices *paused)
{
    struct control *control = ctx;
    struct reservation *reservation = &control->reservation;
    if (reservation->paused == paused) {
        uint64_t now_ms = time_mono_ms();
        reservation->next_ms =
            now_ms + MIN(now_ms - reservation->began_ms, (uint64_t)BLOCK_MS) / GAP_DIVISOR;
        reservation->paused = NULL;
        reservation->kept_objects = reservation->kept_pools = 0;
    }
}

bool reservation_blocks(const struct control *control)
{
    return control->reservation.paused != NULL &&
           time_mono_ms() < control->reservation.began_ms + BLOCK_MS;
}

void reservation_outdate(struct control *control)
{
    if (control->reservation.paused != NULL) {
        admin_slices_reset(control->reservation.paused);
        control->reservation.kept_objects = control->reservation.kept_pools = 0;
    }
}

void reservation_turn(struct control *control)
{
    gossip_defer(control->core, reservation_blocks(control), gossip_net_now());
}
