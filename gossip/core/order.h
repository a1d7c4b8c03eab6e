/*
 * Applies rumors in causal order.
 *
 * A change-set takes effect only after its origin's earlier change-sets and after its dependencies:
 * the writes of other origins that its writer had applied. One that arrives early waits in memory.
 * If the missing writes do not follow, a sync with the member that sent the rumor brings them.
 *
 * A rumor names only the dependencies that no other one implies, which are usually none or one.
 * Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_ORDER_H
#define SKEIN_GOSSIP_CORE_ORDER_H

#include "gossip/core/message.h"

struct gossip;
struct member;

enum { EARLY_MAX = 1024 }; /* further early change-sets are dropped; a sync brings them */

struct early_change_set {
    struct early_change_set *prev;
    struct early_change_set *next;
    uint64_t sender;
    uint64_t arrived_ms;
    struct gossip_part part; /* a copy: see rumour_copy_part */
};

struct order {
    struct early_change_set *early; /* in the order of arrival */
    size_t early_count;
    uint64_t fetch_ms; /* no sync for missing writes begins before */
};

/* A change-set arrived in a datagram. */
void order_receive(struct gossip *core, const struct gossip_part *part, struct member *from);

/* Whether gossip_defer lets these rows in. After true, the caller must apply them. */
bool order_admits(const struct gossip *core, const struct row *const *rows, size_t count);

/* The frontier moved: applies the change-sets that no longer have to wait. */
void order_release(struct gossip *core);

/* Returns the dependencies of a change-set that this node accepts now (mem_free). */
struct dot *order_dependencies(const struct gossip *core, size_t *ret_count);

/* The change-set is in force, so a write that follows it need not repeat its dependencies. */
void order_note_implied(struct gossip *core, const struct gossip_part *part);

void order_tick(struct gossip *core);
void order_deinit(struct gossip *core);

#endif
