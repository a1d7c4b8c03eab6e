/*
 * The store thread.
 *
 *   submit: copy -> queue            (submitter, lock held for the push only)
 *   thread: take the whole queue -> one transaction -> report each in order
 *           after a failure also: try the disk once a second, until it takes a write
 *
 * lock protects head, tail, queued_bytes, queued_jobs, stopping, copied and health; it is a leaf
 * and never held over SQLite or over `done`. A job's batch is one block of memory together with the
 * job.
 *
 * A batch with `more` leaves its transaction open for the next one. Copies, trials and a pause wait
 * for its end, and any other batch rolls it back.
 *
 * A damaged database takes nothing more, whatever part of it would still do: who has the rows
 * writes them all behind the restart, so nothing may be durable only in what is set aside.
 */
#include "store/writer.h"

#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { WRITER_CAP_BYTES = 64 << 20, TRIAL_MS = 1000 };

struct job {
    struct job *next;
    uint64_t token;
    size_t bytes; /* of this block */
    int rc;       /* set from the start: refused, the batch is only its keys */
    bool restart; /* no batch: store_writer_restart */
    bool exempt;  /* it did not fit, and does not count towards the cap */
    struct gossip_batch batch;
};

struct store_writer {
    struct store *store; /* the thread's */
    store_done_fn done;
    void *ctx;
    size_t cap_bytes;
    struct log_limit failure_lines; /* the thread's */
    bool damaged;                   /* the thread's: only a restart helps */
    bool is_open;            /* the thread's, unless it waits: a transaction has parts to come */
    struct store_copy *copy; /* the thread's: so far */
    uint64_t trial_ms;       /* the thread's: when to try the disk; 0: it is well */
    pthread_t thread;

    pthread_mutex_t lock;
    pthread_cond_t wake;
    struct job *head;
    struct job *tail;
    size_t queued_bytes; /* waiting and in work */
    size_t exempt_bytes; /* of these, in the one exempt job; 0: there is none */
    size_t queued_jobs;
    bool stopping;
    bool paused;
    bool waiting;               /* the thread is in take_jobs */
    store_copied_fn copied;     /* a copy is wanted, or being made; NULL: none */
    struct store_health health; /* but for a stall, which shows in moved_ms */

    /* Written by the thread, read by anybody. */
    _Atomic uint64_t commits;
    _Atomic uint64_t jobs;
    _Atomic uint64_t failed;
    _Atomic uint64_t batch_max;
    _Atomic uint64_t commit_us;
    _Atomic uint64_t frontier_held;
    _Atomic uint64_t moved_ms; /* begin of the present step on the disk; 0: none */
};

/* ---- copying a batch ---- */

/* Hands out pieces of one block; with base NULL it only measures. */
struct carver {
    uint8_t *base;
    size_t used;
    bool keys_only; /* leave out values and vectors */
};

static void *carve(struct carver *carver, const void *from, size_t count, size_t size)
{
    void *piece = carver->base != NULL ? carver->base + carver->used : NULL;
    size_t len = count * size;
    if (piece != NULL && from != NULL && len > 0) {
        memcpy(piece, from, len);
    }
    carver->used += (len + 7) & ~(size_t)7; /* the next piece may be anything */
    return len > 0 ? piece : NULL;
}

static void carve_rows(struct carver *carver, const struct gossip_batch *from,
                       struct gossip_batch *to)
{
    const struct row **list = carve(carver, NULL, from->row_count, sizeof(*list));
    struct row *rows = carve(carver, NULL, from->row_count, sizeof(*rows));
    for (size_t i = 0; i < from->row_count; i++) {
        struct row copy = *from->rows[i];
        copy.value_len = carver->keys_only ? 0 : copy.value_len;
        copy.vector_len = carver->keys_only ? 0 : copy.vector_len;
        copy.id = carve(carver, copy.id, copy.id_len, 1);
        copy.value = carve(carver, copy.value, copy.value_len, 1);
        copy.vector = carve(carver, copy.vector, copy.vector_len, sizeof(*copy.vector));
        if (rows != NULL) {
            rows[i] = copy;
            list[i] = &rows[i];
        }
    }
    to->rows = list;
}

/* Run twice over the same batch: to measure, then to copy. */
static void carve_batch(struct carver *carver, const struct gossip_batch *from,
                        struct gossip_batch *to)
{
    *to = *from;
    carve_rows(carver, from, to);
    struct gossip_page *pages = carve(carver, from->pages, from->page_count, sizeof(*pages));
    for (size_t i = 0; i < from->page_count; i++) {
        const uint64_t *words =
            carve(carver, from->pages[i].words, from->pages[i].count, sizeof(*words));
        if (pages != NULL) {
            pages[i].words = words;
        }
    }
    to->pages = pages;
    to->frontier = carve(carver, from->frontier, from->frontier_count, sizeof(*from->frontier));
    to->members = carve(carver, from->members, from->member_count, sizeof(*from->members));
    to->forgotten = carve(carver, from->forgotten, from->forgotten_count, sizeof(*from->forgotten));
}

/* NULL when there is no memory. */
static struct job *job_copy(const struct gossip_batch *batch, size_t payload, bool keys_only)
{
    struct job *job = try_mem(sizeof(*job) + payload);
    if (job != NULL) {
        struct carver carver = {.base = (uint8_t *)(job + 1), .keys_only = keys_only};
        carve_batch(&carver, batch, &job->batch);
        ASSERT(carver.used == payload);
        job->bytes = sizeof(*job) + payload;
    }
    return job;
}

/* A job that only reports a failure: of the batch it has the keys and dots for store_note_failed.
 */
static struct job *job_refused(const struct gossip_batch *batch, int rc)
{
    struct gossip_batch keys = {.rows = batch->rows, .row_count = batch->row_count};
    struct carver carver = {.keys_only = true};
    struct gossip_batch unused;
    carve_batch(&carver, &keys, &unused);
    struct job *job = job_copy(&keys, carver.used, true);
    if (job == NULL) {
        check_failed("memory for the keys of a refused write", __FILE__, __LINE__);
    }
    job->rc = rc;
    return job;
}

/* ---- health ---- */

static void moved(void *arg)
{
    struct store_writer *writer = arg;
    atomic_store_explicit(&writer->moved_ms, time_mono_ms(), memory_order_relaxed);
}

static void set_health(struct store_writer *writer, int rc, const char *text)
{
    struct store_health *health = &writer->health;
    pthread_mutex_lock(&writer->lock);
    health->since_ms = health->rc == RC_OK ? time_mono_ms() : health->since_ms;
    health->rc = rc;
    (void)snprintf(health->text, sizeof(health->text), "%s", text); /* cut is fine */
    pthread_mutex_unlock(&writer->lock);
}

static void disk_failed(struct store_writer *writer, int rc, const struct err_info *err)
{
    writer->damaged = writer->damaged || rc == RC_CORRUPT;
    if (writer->trial_ms <= time_mono_ms()) { /* writes that fail put off no trial */
        writer->trial_ms = time_mono_ms() + TRIAL_MS;
    }
    set_health(writer, rc, err->text);
}

static void disk_works(struct store_writer *writer)
{
    log_info("the disk is writable again", "failed_for_ms=%llu",
             (unsigned long long)(time_mono_ms() - writer->health.since_ms));
    writer->trial_ms = 0;
    set_health(writer, RC_OK, "");
}

/* While the reserve is in use, the timer of the trials also finds out when that can end. */
static void keep_reserve(struct store_writer *writer, int rc)
{
    moved(writer);
    bool is_in_use = !writer->damaged && store_keep_reserve(writer->store, rc);
    atomic_store_explicit(&writer->moved_ms, 0, memory_order_relaxed);
    pthread_mutex_lock(&writer->lock);
    writer->health.uses_reserve = is_in_use;
    writer->health.lacks_rows = is_in_use && store_is_frontier_held(writer->store);
    pthread_mutex_unlock(&writer->lock);
    if (writer->health.rc == RC_OK) {
        writer->trial_ms = is_in_use ? time_mono_ms() + TRIAL_MS : 0;
    }
}

static void try_disk(struct store_writer *writer)
{
    if (writer->trial_ms == 0 || writer->damaged || time_mono_ms() < writer->trial_ms ||
        writer->copy != NULL) { /* which reads from what a trial may replace */
        return;
    }
    if (writer->health.rc == RC_OK) {
        keep_reserve(writer, RC_OK);
        return;
    }
    struct err_info err = {0};
    moved(writer);
    int rc = store_try(writer->store, &err);
    atomic_store_explicit(&writer->moved_ms, 0, memory_order_relaxed);
    if (rc == RC_OK) {
        disk_works(writer);
    } else {
        disk_failed(writer, rc, &err);
    }
    keep_reserve(writer, rc);
}

/* ---- a copy ---- */

static void end_copy(struct store_writer *writer, int rc, const char *text)
{
    pthread_mutex_lock(&writer->lock);
    store_copied_fn copied = writer->copied;
    writer->copied = NULL;
    pthread_mutex_unlock(&writer->lock);
    struct store_copy *copy = writer->copy;
    writer->copy = NULL;
    if (rc != RC_OK) {
        store_copy_free(copy);
        copy = NULL;
    }
    if (copied != NULL) {
        copied(writer->ctx, copy, rc, text);
    }
}

static void step_copy(struct store_writer *writer)
{
    struct err_info err = {0};
    pthread_mutex_lock(&writer->lock);
    bool wanted = writer->copied != NULL;
    pthread_mutex_unlock(&writer->lock);
    if (!wanted) {
        return;
    }
    int rc = writer->damaged ? err_set(&err, RC_CORRUPT, "the database is damaged") : RC_OK;
    moved(writer);
    if (rc == RC_OK && writer->copy == NULL) {
        rc = store_copy_begin(writer->store, &writer->copy, &err);
    }
    rc = rc == RC_OK ? store_copy_step(writer->copy, &err) : rc;
    atomic_store_explicit(&writer->moved_ms, 0, memory_order_relaxed);
    if (rc != RC_AGAIN) {
        end_copy(writer, rc, err.text);
    }
}

/* ---- the thread ---- */

static void log_failure(struct store_writer *writer, int rc, const struct err_info *err)
{
    uint32_t suppressed = 0;
    if (log_limit_pass(&writer->failure_lines, 1, &suppressed)) {
        log_error("write to the database failed", "code=%s reason=%s suppressed=%u", rc_name(rc),
                  err->text, suppressed);
    }
}

/* Versions of one key keep their order, which is that of their addresses in the job. */
static int compare_rows(const void *left, const void *right)
{
    const struct row *a = *(const struct row *const *)left;
    const struct row *b = *(const struct row *const *)right;
    int order = a->kind - b->kind;
    if (order == 0 && a->id_len > 0 && b->id_len > 0) {
        order = memcmp(a->id, b->id, MIN(a->id_len, b->id_len));
    }
    order = order != 0 ? order : a->id_len - b->id_len;
    return order != 0 ? order : (a > b) - (a < b);
}

/* In the order of the table, a large batch touches each page once despite the small cache. */
static void sort_rows(const struct job *job)
{
    if (job->batch.row_count > 1) {
        qsort(unconst(job->batch.rows), job->batch.row_count, sizeof(struct row *), compare_rows);
    }
}

static void abort_parts(struct store_writer *writer)
{
    if (writer->is_open) {
        writer->is_open = false;
        store_rollback(writer->store);
    }
}

static int begin_or_continue(struct store_writer *writer, const struct job *job,
                             struct err_info *err)
{
    if (job->batch.continues) {
        return writer->is_open ? RC_OK : err_set(err, RC_IO, "the transaction was rolled back");
    }
    abort_parts(writer);
    return store_begin(writer->store, err);
}

/* One transaction for all jobs; sets each job's rc. */
static int write_jobs(struct store_writer *writer, struct job *jobs, struct err_info *err)
{
    struct store *store = writer->store;
    if (writer->damaged) {
        return err_set(err, RC_CORRUPT, "the database is damaged");
    }
    moved(writer);
    int rc = begin_or_continue(writer, jobs, err);
    for (struct job *job = jobs; job != NULL && rc == RC_OK; job = job->next) {
        if (job->rc != RC_OK) {
            continue;
        }
        moved(writer);
        sort_rows(job);
        job->rc = store_apply(store, &job->batch, err);
        if (!store_is_open_transaction(store)) {
            rc = job->rc;
        } else if (job->rc != RC_OK) {
            log_failure(writer, job->rc, err);
        }
    }
    moved(writer);
    /* process_jobs rolls back the earlier parts of one that failed. */
    writer->is_open =
        rc == RC_OK && (jobs->batch.more || (jobs->batch.continues && jobs->rc != RC_OK));
    return rc == RC_OK && !writer->is_open ? store_commit(store, err) : rc;
}

static void restart_store(struct store_writer *writer, struct job *job)
{
    struct store_opened opened;
    struct err_info err = {0};
    abort_parts(writer);
    end_copy(writer, RC_CORRUPT, "the database is damaged");
    moved(writer);
    job->rc = store_restart_empty(writer->store, writer->health.text, &opened, &err);
    atomic_store_explicit(&writer->moved_ms, 0, memory_order_relaxed);
    if (job->rc == RC_OK) {
        log_warn("data folder", "note=\"%s\"", opened.note);
        writer->damaged = false;
        disk_works(writer);
    } else {
        log_failure(writer, job->rc, &err);
        job->rc = RC_CORRUPT;
        disk_failed(writer, RC_CORRUPT, &err);
    }
}

static void process_jobs(struct store_writer *writer, struct job *jobs)
{
    uint64_t count = 0;
    for (struct job *job = jobs; job != NULL; job = job->next) {
        count += job->rc == RC_OK ? 1 : 0;
    }
    if (count > 0) {
        struct err_info err = {0};
        uint64_t begin_ns = time_mono_ns();
        int rc = write_jobs(writer, jobs, &err);
        if (rc == RC_OK) {
            atomic_fetch_add_explicit(&writer->commits, writer->is_open ? 0 : 1,
                                      memory_order_relaxed);
        } else {
            log_failure(writer, rc, &err);
            if (!writer->damaged) {
                disk_failed(writer, rc, &err);
            }
        }
        keep_reserve(writer, rc);
        for (struct job *job = jobs; rc != RC_OK && job != NULL; job = job->next) {
            job->rc = job->rc == RC_OK ? rc : job->rc;
        }
        atomic_store_explicit(&writer->commit_us, (time_mono_ns() - begin_ns) / 1000,
                              memory_order_relaxed);
        if (count > atomic_load_explicit(&writer->batch_max, memory_order_relaxed)) {
            atomic_store_explicit(&writer->batch_max, count, memory_order_relaxed);
        }
    }
    for (struct job *job = jobs; job != NULL; job = job->next) {
        if (job->rc != RC_OK) {
            abort_parts(writer);
            store_note_failed(writer->store, &job->batch);
        }
    }
    atomic_store_explicit(&writer->frontier_held, store_is_frontier_held(writer->store) ? 1 : 0,
                          memory_order_relaxed);
}

static void report_jobs(struct store_writer *writer, struct job *jobs)
{
    while (jobs != NULL) {
        struct job *job = jobs;
        jobs = job->next;
        pthread_mutex_lock(&writer->lock);
        writer->queued_bytes -= job->bytes;
        writer->exempt_bytes -= job->exempt ? job->bytes : 0;
        writer->queued_jobs--;
        pthread_mutex_unlock(&writer->lock);
        atomic_fetch_add_explicit(&writer->jobs, 1, memory_order_relaxed);
        if (job->rc != RC_OK) {
            atomic_fetch_add_explicit(&writer->failed, 1, memory_order_relaxed);
        }
        writer->done(writer->ctx, job->token, job->rc);
        mem_free(job);
    }
}

/* What waits; NULL when there is something else to do, or it is time to end. */
static struct job *take_jobs(struct store_writer *writer, bool *ret_ending)
{
    int status = 0;
    struct timespec until = {.tv_sec = (time_t)(writer->trial_ms / 1000),
                             .tv_nsec = (long)(writer->trial_ms % 1000) * 1000000};
    pthread_mutex_lock(&writer->lock);
    writer->waiting = true;
    while (!writer->stopping &&
           (writer->is_open ? writer->head == NULL
                            : writer->paused || (writer->head == NULL && writer->copied == NULL &&
                                                 status == 0))) {
        status = writer->trial_ms != 0 && !writer->damaged && !writer->paused && !writer->is_open
                     ? pthread_cond_timedwait(&writer->wake, &writer->lock, &until)
                     : pthread_cond_wait(&writer->wake, &writer->lock);
    }
    writer->waiting = false;
    while (writer->stopping && writer->paused && writer->head != NULL) {
        struct job *discarded = writer->head;
        writer->head = discarded->next;
        writer->queued_jobs--;
        mem_free(discarded);
    }
    struct job *jobs = writer->head;
    writer->head = NULL;
    writer->tail = NULL;
    *ret_ending = writer->stopping && jobs == NULL;
    pthread_mutex_unlock(&writer->lock);
    return jobs;
}

static bool is_alone(const struct job *job)
{
    return job->restart || job->batch.more || job->batch.continues;
}

/* Cut off what goes into one transaction: all up to a restart or a part, which are alone. The rest.
 */
static struct job *cut_jobs(struct job *jobs, bool may_group)
{
    struct job *last = jobs;
    while (may_group && !is_alone(jobs) && last->next != NULL && !is_alone(last->next)) {
        last = last->next;
    }
    struct job *rest = last->next;
    last->next = NULL;
    return rest;
}

static void *writer_main(void *arg)
{
    struct store_writer *writer = arg;
    bool ending = false;
    while (!ending) {
        struct job *jobs = take_jobs(writer, &ending);
        while (jobs != NULL) {
            struct job *rest = cut_jobs(jobs, !writer->health.uses_reserve);
            if (jobs->restart) {
                restart_store(writer, jobs);
            } else {
                process_jobs(writer, jobs);
            }
            report_jobs(writer, jobs);
            jobs = rest;
        }
        if (!ending && !writer->is_open) {
            step_copy(writer);
            try_disk(writer);
        }
    }
    abort_parts(writer);
    end_copy(writer, RC_CLOSED, "the node is stopping");
    return NULL;
}

/* ---- public ---- */

struct store_writer *store_writer_start(struct store *store, size_t cap_bytes, store_done_fn done,
                                        void *ctx)
{
    struct store_writer *writer = mem_new(sizeof(*writer));
    writer->store = store;
    store_on_progress(store, moved, writer);
    writer->done = done;
    writer->ctx = ctx;
    writer->cap_bytes = cap_bytes > 0 ? cap_bytes : WRITER_CAP_BYTES;
    ASSERT(pthread_mutex_init(&writer->lock, NULL) == 0);
    pthread_condattr_t clock;
    ASSERT(pthread_condattr_init(&clock) == 0);
    ASSERT(pthread_condattr_setclock(&clock, CLOCK_MONOTONIC) == 0);
    ASSERT(pthread_cond_init(&writer->wake, &clock) == 0);
    (void)pthread_condattr_destroy(&clock); /* the condition has what it needs */

    /* Signals belong to the threads that wait for them. */
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    ASSERT(pthread_create(&writer->thread, NULL, writer_main, writer) == 0);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_setname_np(writer->thread, "store");
    return writer;
}

static void push(struct store_writer *writer, struct job *job, uint64_t token)
{
    job->token = token;
    job->next = NULL;
    pthread_mutex_lock(&writer->lock);
    ASSERT(!writer->stopping);
    if (writer->tail != NULL) {
        writer->tail->next = job;
    } else {
        writer->head = job;
    }
    writer->tail = job;
    writer->queued_bytes += job->bytes;
    writer->exempt_bytes += job->exempt ? job->bytes : 0;
    writer->queued_jobs++;
    pthread_cond_signal(&writer->wake);
    pthread_mutex_unlock(&writer->lock);
}

void store_writer_submit(struct store_writer *writer, const struct gossip_batch *batch,
                         uint64_t token)
{
    struct gossip_batch unused;
    struct carver measure = {0};
    carve_batch(&measure, batch, &unused);
    size_t bytes = sizeof(struct job) + measure.used;

    pthread_mutex_lock(&writer->lock);
    bool fits = writer->queued_bytes - writer->exempt_bytes + bytes <= writer->cap_bytes;
    bool exempt = !fits && writer->exempt_bytes == 0;
    pthread_mutex_unlock(&writer->lock);

    struct job *job =
        fits || exempt ? job_copy(batch, measure.used, false) : job_refused(batch, RC_FULL);
    if (job == NULL) {
        job = job_refused(batch, RC_NO_MEMORY);
    }
    job->exempt = exempt && job->rc == RC_OK;
    push(writer, job, token);
}

void store_writer_restart(struct store_writer *writer, uint64_t token)
{
    struct job *job = mem_new(sizeof(*job));
    job->restart = true;
    push(writer, job, token);
}

int store_writer_copy(struct store_writer *writer, store_copied_fn done)
{
    pthread_mutex_lock(&writer->lock);
    bool busy = writer->copied != NULL;
    writer->copied = busy ? writer->copied : done;
    pthread_cond_signal(&writer->wake);
    pthread_mutex_unlock(&writer->lock);
    return busy ? RC_BUSY : RC_OK;
}

bool store_writer_pause(struct store_writer *writer, bool paused)
{
    pthread_mutex_lock(&writer->lock);
    writer->paused = paused;
    bool idle = writer->waiting && !writer->is_open;
    pthread_cond_signal(&writer->wake);
    pthread_mutex_unlock(&writer->lock);
    return idle;
}

void store_writer_stop(struct store_writer *writer)
{
    pthread_mutex_lock(&writer->lock);
    writer->stopping = true;
    pthread_cond_signal(&writer->wake);
    pthread_mutex_unlock(&writer->lock);
    ASSERT(pthread_join(writer->thread, NULL) == 0);
    ASSERT(writer->head == NULL && writer->queued_jobs == 0);
    store_on_progress(writer->store, NULL, NULL);
    (void)pthread_cond_destroy(&writer->wake);  /* nobody waits */
    (void)pthread_mutex_destroy(&writer->lock); /* nobody holds it */
    mem_free(writer);
}

void store_writer_stats(const struct store_writer *writer, struct store_stats *ret_stats)
{
    struct store_writer *mutable = unconst(writer);
    *ret_stats = (struct store_stats){
        .commits = atomic_load_explicit(&mutable->commits, memory_order_relaxed),
        .jobs = atomic_load_explicit(&mutable->jobs, memory_order_relaxed),
        .failed = atomic_load_explicit(&mutable->failed, memory_order_relaxed),
        .batch_max = atomic_load_explicit(&mutable->batch_max, memory_order_relaxed),
        .commit_us = atomic_load_explicit(&mutable->commit_us, memory_order_relaxed),
        .frontier_held = atomic_load_explicit(&mutable->frontier_held, memory_order_relaxed),
    };
    pthread_mutex_lock(&mutable->lock);
    ret_stats->queue_jobs = writer->queued_jobs;
    ret_stats->queue_bytes = writer->queued_bytes;
    pthread_mutex_unlock(&mutable->lock);
}

void store_writer_health(const struct store_writer *writer, struct store_health *ret_health)
{
    struct store_writer *mutable = unconst(writer);
    pthread_mutex_lock(&mutable->lock);
    *ret_health = writer->health;
    pthread_mutex_unlock(&mutable->lock);
    uint64_t moved_ms = atomic_load_explicit(&mutable->moved_ms, memory_order_relaxed);
    if (moved_ms != 0 && time_mono_ms() - moved_ms >= STORE_STALL_MS) {
        *ret_health = (struct store_health){
            .rc = RC_TIMEOUT, .since_ms = moved_ms, .text = "the disk does not respond"};
    }
}
