/*
 * The state of the module, shared by its files. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PROBLEMS_PROBLEMS_INT_H
#define SKEIN_NODE_CONTROL_PROBLEMS_PROBLEMS_INT_H

#include "node/base/log.h"
#include "node/control/problems/problem_table.h"

struct object;

/* Lookups fill these on demand. Each change of the table and each tick empties them. */
struct problem_indexes {
    json_t *subjects; /* "KIND SUBJECT" -> the ids of its problems; NULL: not built */
    json_t *backends; /* the id of a Backend -> whether it or an endpoint has a problem */
};

struct problems {
    struct control *control;
    struct findings *findings;
    struct problem_table table;
    struct problem_indexes *indexes;
    uint64_t running_hash; /* of the members that were running at the last merge */
    struct log_limit log_limit;
};

/* ---- problem_subjects.c ---- */

void problem_indexes_clear(struct problem_indexes *indexes);

/* The hooks `status` and `explain`. */
void problems_status(const void *self, const struct object *object);
void problems_explain(const void *self, json_t *explanation);

#endif
