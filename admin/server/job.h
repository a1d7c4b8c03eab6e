/*
 * Work that would hold the loop for long: in libuv's thread pool where it needs nothing but what it
 * was given, else a part in each turn of the loop.
 *
 * The pool is left to others: one job is there at a time. So that of all that large requests become
 * in memory little exists at once, one that begins something waits until no parts are left to do,
 * and one that ends something comes first. A light one does not wait for those parts.
 *
 * Thread: the loop's, but for run.
 */
#ifndef SKEIN_ADMIN_SERVER_JOB_H
#define SKEIN_ADMIN_SERVER_JOB_H

#include "node/base/defs.h"

#include <uv.h>

struct job {
    void (*run)(void *arg);  /* in a thread of the pool; unused by job_turn */
    void (*done)(void *arg); /* on the loop, exactly once, never from within; may free the job */
    void *arg;
    struct share *share; /* of the namespace that it works for, or NULL */
    bool ends;           /* what was begun before */
    bool is_light;       /* it needs little memory */

    /* private */
    struct job *prev, *next;
};

/* Zeroed, with a loop. Its owner goes in a later turn than the last done. */
struct jobs {
    uv_loop_t *loop;
    uv_work_t work;
    struct job *running; /* in the pool */
    struct job *waiting; /* for it */
    struct job *turned;
};

/* Run it, then be done. The job is the caller's, and stays in place until then. */
void job_pool(struct jobs *jobs, struct job *job);

/* Be done in a later turn, at a call of jobs_turn that the owner sees to. */
void job_turn(struct jobs *jobs, struct job *job);

/* For this turn of the loop. True: more wait for the next. */
bool jobs_turn(struct jobs *jobs);

/* Those that wait for the pool are done without having run: their run is NULL then. */
void jobs_stop(struct jobs *jobs);

#endif
