/*
 * Cleans up after a process of this node that was killed together with its watchdog.
 *
 * A marked address is a leftover if it was on the machine before this process added any, if no
 * upgrade handed it over, and if an object or the file `virtual-addresses` names it. That file
 * follows the heartbeat thread's reports, and also has the ARP settings to restore. Other marked
 * addresses may belong to another node on the machine, and stay. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_LEFTOVERS_H
#define SKEIN_NODE_CONTROL_FAILOVER_LEFTOVERS_H

#include <stdbool.h>

struct beat_legacy;
struct control;
struct footprint;
struct vips_set;

struct leftovers *leftovers_new(struct control *control);
/* Call it after the loop has ended. */
void leftovers_free(struct leftovers *leftovers);

/* Call it after the heartbeat thread was lost, and before another one gets a world. */
void leftovers_search_again(struct leftovers *leftovers);

/* Call it before the heartbeat thread learns of a new set. `legacy` may be NULL. Returns false if
 * the keeper has not responded, so that the call must be repeated. */
bool leftovers_remove(struct leftovers *leftovers, const struct vips_set *set,
                      const struct beat_legacy *legacy);

/* Writes the file in the background if the footprint has changed. */
void leftovers_record(struct leftovers *leftovers, const struct footprint *footprint);

#endif
