/*
 * The state that the files of guards share. A guard is these rows:
 *
 *   ID         its summary as JSON, which is what the API shows and a few private members
 *   ID/N       the parts of its encrypted GuardUndo, while it runs
 *   ID/before  the baseline of all nodes, as guard_counts_encode makes it, while it runs
 */
#ifndef SKEIN_NODE_CONTROL_GUARD_GUARDS_INT_H
#define SKEIN_NODE_CONTROL_GUARD_GUARDS_INT_H

#include "node/control/guard/guard_meter.h"
#include "node/control/guard/guard_undo.h"
#include "node/control/guard/guard_verdict.h"
#include "node/control/guard/guards.h"
#include "node/control/module/module.h"

enum {
    GUARD_ID_LEN = 12,
    GUARD_PART_BYTES = 240 * 1024,
    GUARD_PARTS_MAX = 17,
    GUARD_GRACE_MS = 30000, /* after its end, in which a guard may still be decided */
};

#define GUARD_OVERDUE_MESSAGE "Too few nodes were reachable to finish the guard. The change stays."

struct guard {
    char id[GUARD_ID_LEN + 1];
    json_t *summary;  /* NULL: the row is deleted, quarantined or unreadable */
    uint64_t seen_ms; /* monotonic: when this node first saw one of its rows */

    /* While it runs: */
    bool is_running;
    Skein__Rows__GuardUndo *undo; /* NULL: not readable yet */
    json_t *scope;                /* set together with undo */
    json_t *warnings;             /* of a rollback, from when a user first asked; may be NULL */
    struct guard_meter counts;
    uint64_t polled_ms; /* monotonic: when a node with a lower id last asked for the counts */
    struct guard_suspicion suspicion;
    unsigned replaced_polls; /* since every object was edited again */
    UT_hash_handle hh;
};

struct guards {
    struct control *control;
    struct gossip *core;
    struct guard *table;
    struct guard_unrouted unrouted;
    unsigned polls;    /* that have not ended */
    bool may_decide;   /* at the last tick */
    uint64_t sweep_ms; /* monotonic: when ended guards are next examined */
};

/* ---- guards.c ---- */

/* A new array with the impact warnings that a rollback would have now. The guard is loaded. */
json_t *guard_predict(const struct guards *guards, const struct guard *guard);

/* ---- guard_rows.c ---- */

struct guard *guard_find(const struct guards *guards, const char *id);

/* The live row "ID" plus `suffix`, or NULL. */
const struct row *guard_row(const struct guards *guards, const struct guard *guard,
                            const char *suffix);

/* Reads undo and scope, unless that is done. False: the rows cannot be read now. */
bool guard_load(const struct guards *guards, struct guard *guard);

/* Whether a running guard is past its grace period. */
bool guard_is_overdue(const json_t *summary);

/* A new object for the API. */
json_t *guard_show(json_t *summary);

void guard_add_json(const char *name, const json_t *value, uint32_t flags, struct row_batch *rows);

/* Adds the rows that end a guard. `evidence` may be NULL. */
void guard_add_end(const struct guards *guards, const struct guard *guard, const char *state,
                   const char *message, const char *evidence, struct row_batch *rows);

/* Forgets deleted guards. With `deletes`, it deletes those beyond the retention, and the further
 * rows of guards that do not run. */
void guards_sweep(struct guards *guards, bool deletes);

/* Writes and releases the rows. ret_token may be NULL. */
int guards_write(const struct guards *guards, struct row_batch *rows, uint64_t *ret_token,
                 struct err_info *err);

/* Hooks of the module. */
void guards_apply(void *self, const struct row *row, const struct row *old);
void guards_free(void *self);

#endif
