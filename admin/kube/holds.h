/*
 * Decides which writes must wait because Skein has refused another, so that a refusal neither opens
 * nor breaks traffic. A refusal delays only the routes of its own namespace.
 *
 * A route is in place if its stored version takes the same requests as the wanted one. Such a route
 * delays no other route.
 */
#ifndef SKEIN_ADMIN_KUBE_HOLDS_H
#define SKEIN_ADMIN_KUBE_HOLDS_H

#include "admin/import/kube/kube_model.h"

struct entry;
struct ledger;

struct holds {
    json_t *misplaced; /* ids of unwritten routes that were not in place, by namespace and host */
    json_t *leaving;   /* sources and hosts of the routes that the plan deletes */
    json_t *retained;  /* what the model was last told */
    bool changed;      /* the retained Backends have to be worked out again */
};

void holds_init(struct holds *holds);
void holds_deinit(struct holds *holds);

void holds_begin_plan(struct ledger *ledger, struct entry **plan, size_t count);

/* Sets is_waiting on the entries of a batch. The earlier batches of the plan must have ended. */
void holds_check_batch(struct ledger *ledger, struct entry **batch, size_t count);

bool holds_is_in_place(const struct entry *route);

/* Tells the model which Backends the previous versions of unwritten routes still need. */
void holds_publish_retained(struct ledger *ledger, struct kube *model);

#endif
