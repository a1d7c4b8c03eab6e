/*
 * Jobs in the thread pool, or in turns; see the header.
 */
#include "admin/server/job.h"

#include <utlist.h>

static void consider_next(struct jobs *jobs);

static void on_run(uv_work_t *work)
{
    const struct job *job = work->data;
    if (job->run != NULL) {
        job->run(job->arg);
    }
}

static void on_ran(uv_work_t *work, int status)
{
    struct jobs *jobs = CONTAINER_OF(work, struct jobs, work);
    struct job *job = jobs->running;
    (void)status; /* nobody cancels */
    jobs->running = NULL;
    job->done(job->arg);
    consider_next(jobs);
}

static void consider_next(struct jobs *jobs)
{
    struct job *job = jobs->waiting;
    if (job == NULL || jobs->running != NULL ||
        (jobs->turned != NULL && !job->ends && !job->is_light)) {
        return;
    }
    DL_DELETE(jobs->waiting, job);
    jobs->running = job;
    jobs->work.data = job;
    (void)uv_queue_work(jobs->loop, &jobs->work, on_run, on_ran); /* fails only without on_run */
}

void job_pool(struct jobs *jobs, struct job *job)
{
    if (job->ends) {
        DL_PREPEND(jobs->waiting, job);
    } else {
        DL_APPEND(jobs->waiting, job);
    }
    consider_next(jobs);
}

void job_turn(struct jobs *jobs, struct job *job)
{
    DL_APPEND(jobs->turned, job);
}

bool jobs_turn(struct jobs *jobs)
{
    struct job *job = jobs->turned;
    if (job != NULL) {
        DL_DELETE(jobs->turned, job);
        job->done(job->arg);
        consider_next(jobs);
    }
    return jobs->turned != NULL;
}

void jobs_stop(struct jobs *jobs)
{
    struct job *job;
    DL_FOREACH (jobs->waiting, job) {
        job->run = NULL;
    }
}
