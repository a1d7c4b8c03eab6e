/*
 * Turns rows into jobs, one lane of jobs for each scope, and feeds them to the cache.
 */
#include "node/control/purge/purge_int.h"

#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

enum {
    LANE_BYTES_MAX = 8 << 20, /* of rows; a longer backlog becomes one purge of the scope */
    QUEUE_BYTES_MAX = 32 << 20,
    WORK_NS = 1000 * 1000,
};

struct purge_job {
    struct purge_job *prev, *next;
    Skein__Rows__PurgeBatch *batch; /* NULL: a fallback, which purges the whole scope */
    struct dot write;
    size_t bytes;
    size_t started;
};

struct purge_lane {
    UT_hash_handle hh;
    struct purge_job *jobs;
    size_t bytes;
    size_t fallbacks;
    char scope[PURGE_SCOPE_MAX];
};

static struct purge_lane *lane_find(const struct purge_queue *queue, const char *scope)
{
    struct purge_lane *lane = NULL;
    HASH_FIND_STR(queue->lanes, scope, lane);
    return lane;
}

static struct purge_lane *lane_use(struct purge_queue *queue, const char *scope)
{
    struct purge_lane *lane = lane_find(queue, scope);
    if (lane == NULL) {
        lane = mem_new(sizeof(*lane));
        (void)snprintf(lane->scope, sizeof(lane->scope), "%s", scope);
        HASH_ADD_STR(queue->lanes, scope, lane);
    }
    return lane;
}

static size_t job_size(const struct purge_job *job)
{
    return job->batch != NULL ? job->batch->n_purges : 1;
}

static void job_drop(struct purge_queue *queue, struct purge_lane *lane, struct purge_job *job)
{
    queue->pending -= job_size(job) - job->started;
    queue->bytes -= job->bytes;
    lane->bytes -= job->bytes;
    lane->fallbacks -= job->batch == NULL ? 1U : 0U;
    DL_DELETE(lane->jobs, job);
    purge_row_free(job->batch);
    mem_free(job);
}

void purge_queue_clear(struct purge_queue *queue)
{
    struct purge_lane *lane, *next;
    HASH_ITER (hh, queue->lanes, lane, next) {
        while (lane->jobs != NULL) {
            job_drop(queue, lane, lane->jobs);
        }
        ASSERT(queue->lanes != NULL);
        HASH_DEL(queue->lanes, lane);
        mem_free(lane);
    }
    queue->current = NULL;
    queue->running = 0;
}

/* Replaces the scope's jobs by a purge of all its responses. */
static void fall_back(struct purge_queue *queue, const char *scope, const char *reason)
{
    static struct log_limit limit;
    struct purge_lane *lane = lane_use(queue, scope);
    if (lane->jobs != NULL && lane->jobs->batch == NULL && lane->jobs->started == 0) {
        return;
    }
    while (lane->jobs != NULL) {
        job_drop(queue, lane, lane->jobs);
    }
    struct purge_job *job = mem_new(sizeof(*job));
    DL_APPEND(lane->jobs, job);
    lane->fallbacks++;
    queue->pending++;
    *(scope[0] != '\0' ? &queue->namespace_fallbacks : &queue->node_fallbacks) += 1;
    uint32_t suppressed = 0;
    if (log_limit_pass(&limit, 1, &suppressed)) {
        log_info("purging more broadly than requested", "namespace=%s reason=\"%s\" more=%u",
                 scope[0] != '\0' ? scope : "*", reason, suppressed);
    }
}

static void cover_missed(struct purge_queue *queue, const Skein__Rows__PurgeBatch *batch,
                         uint64_t seen)
{
    static const char reason[] = "this node missed purges that have been overwritten";
    if (batch->unlisted_seq > seen) {
        fall_back(queue, "", reason);
        return;
    }
    for (size_t i = 0; i < batch->n_overwritten; i++) {
        const Skein__Rows__OverwrittenBatch *entry = batch->overwritten[i];
        if (entry->seq > seen) {
            fall_back(queue, entry->namespace_ != NULL ? entry->namespace_ : "", reason);
        }
    }
}

void purge_queue_add(struct purge_queue *queue, const struct row *row, const struct row *old)
{
    uint64_t seen = purge_row_seq(old);
    uint64_t seq = purge_row_seq(row);
    bool is_deleted = (row->flags & ROW_TOMBSTONE) != 0;
    if (queue->proxy == NULL || (row->flags & ROW_GONE) != 0 ||
        (is_deleted && seq != 0 && seq <= seen)) {
        return;
    }
    Skein__Rows__PurgeBatch *batch = purge_row_decode(row->value, row->value_len);
    if (batch == NULL) {
        fall_back(queue, "",
                  is_deleted ? "this node missed purges that have been deleted"
                             : "a purge cannot be read");
        return;
    }
    cover_missed(queue, batch, seen);
    struct purge_lane *lane = lane_use(queue, purge_batch_scope(batch));
    if (lane->bytes > LANE_BYTES_MAX || (queue->bytes > QUEUE_BYTES_MAX && lane->bytes != 0)) {
        fall_back(queue, lane->scope, "purges arrive faster than this node applies them");
    }
    struct purge_job *job = mem_new(sizeof(*job));
    *job = (struct purge_job){.batch = batch, .write = row->dot, .bytes = row->value_len};
    DL_APPEND(lane->jobs, job);
    lane->bytes += job->bytes;
    queue->bytes += job->bytes;
    queue->pending += job_size(job);
}

static void start_next(struct purge_queue *queue, struct purge_lane *lane)
{
    struct purge_job *job = lane->jobs;
    struct proxy_purge purge = {.namespace_ = lane->scope[0] != '\0' ? lane->scope : NULL};
    if (job->batch != NULL) {
        purge = purge_batch_at(job->batch, job->started);
        queue->applied++;
    }
    job->started++;
    queue->pending--;
    queue->running = proxy_cache_purge(queue->proxy, &purge);
}

/* Without its tombstones, a deletion may hide rows that this node has never seen. */
static bool misses_deletion(const struct purge_job *job, const struct gossip *core)
{
    const char *id = job->batch != NULL ? job->batch->deleted_row : NULL;
    if (id == NULL) {
        return false;
    }
    const struct row *row = gossip_find(core, PURGE_ROW_KIND, id, strnlen(id, PURGE_ROW_ID_MAX));
    return row == NULL || (row->flags & ROW_TOMBSTONE) == 0;
}

/* The cache is idle. Gives the next lane its turn. */
static void step(struct purge_queue *queue, const struct gossip *core)
{
    struct purge_lane *lane = queue->current != NULL ? queue->current : queue->lanes;
    if (lane->jobs->started < job_size(lane->jobs)) {
        start_next(queue, lane);
    } else {
        bool misses = misses_deletion(lane->jobs, core);
        job_drop(queue, lane, lane->jobs);
        if (misses) {
            fall_back(queue, "", "this node was away while old purges were deleted");
        }
    }
    queue->current = lane->hh.next;
    if (lane->jobs == NULL) {
        HASH_DEL(queue->lanes, lane);
        mem_free(lane);
    }
}

bool purge_queue_work(struct purge_queue *queue, const struct gossip *core)
{
    uint64_t until_ns = queue->lanes != NULL ? time_mono_ns() + WORK_NS : 0;
    while (queue->lanes != NULL && time_mono_ns() < until_ns) {
        if (queue->running == 0 || proxy_cache_work(queue->proxy) >= queue->running) {
            queue->running = 0;
            step(queue, core);
        }
    }
    return queue->lanes != NULL;
}

bool purge_queue_is_done(const struct purge_queue *queue, const char *scope, struct dot write)
{
    const struct purge_lane *all = lane_find(queue, "");
    const struct purge_lane *lane = lane_find(queue, scope);
    if (all != NULL && all->fallbacks != 0) {
        return false;
    }
    for (const struct purge_job *job = lane != NULL ? lane->jobs : NULL; job != NULL;
         job = job->next) {
        if (job->batch == NULL ||
            (origin_compare(job->write.origin, write.origin) == 0 && job->write.seq == write.seq)) {
            return false;
        }
    }
    return true;
}
