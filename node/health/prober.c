/*
 * The schedule: three agendas behind one timer.
 *
 *   state    | agenda  | in the fair queue
 *   waiting  | waiting | no
 *   due      | overdue | waits for a slot
 *   looking  | limits  | runs
 *
 * A target is failing when its last look was not good, and the queue then treats it as a retry.
 */
#include "node/health/prober.h"

#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/health/look.h"
#include "node/net/fair_queue.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct prober_target {
    struct agenda_entry moment;
    struct fair_job job;
    uint64_t tenant;
    struct prober *prober;
    struct look *look; /* NULL: waiting */
    struct check_spec *spec;
    struct check check;
    bool failing;
    uint64_t started_ms;
    uint64_t since_wall_ms;
    uint64_t observed_ms; /* prober_view */
    uint64_t failing_ms;
    uint32_t floor_ms;
    struct endpoint_addr addr; /* a copy */
    char *host;                /* NULL: the address */
    char *why;                 /* NULL: nothing was wrong */
    void *owner;
};

enum { TLS_STARTS = 8 }; /* a handshake takes as long as so many looks without */

struct prober {
    uv_timer_t timer;
    uv_loop_t *loop;
    const struct prober_ops *ops;
    struct tls_lib *tls; /* NULL: no check wanted it yet */
    struct agenda waiting;
    struct agenda overdue;
    struct agenda limits;
    struct fair_queue queue;
    size_t count;
    uint64_t slice; /* the slice of time in which `starts` were made */
    uint32_t starts;
    uint64_t results[LOOK_RESULT_COUNT];
    struct rng rng;
};

/* ---- the timer ---- */

static struct fair_job *next_job(const struct prober *prober, struct fair_job **ret_displaced)
{
    return fair_next(&prober->queue, PROBER_IN_FLIGHT_MAX, PROBER_SPARE_SLOTS, ret_displaced);
}

static void on_timer(uv_timer_t *timer);

static void earlier(const struct agenda *agenda, uint64_t *due)
{
    const struct agenda_entry *first = agenda_first(agenda);
    if (first != NULL) {
        *due = MIN(*due, first->due);
    }
}

static void arm_after(struct prober *prober, uint64_t least_ms)
{
    struct fair_job *displaced = NULL;
    uint64_t start_due = next_job(prober, &displaced) != NULL ? 0 : UINT64_MAX;
    earlier(&prober->waiting, &start_due);
    uint64_t now = time_mono_ms();
    if (start_due <= now && prober->slice == now / PROBER_SLICE_MS &&
        prober->starts >= PROBER_STARTS_PER_SLICE) {
        start_due = (prober->slice + 1) * PROBER_SLICE_MS;
    }
    uint64_t due = start_due;
    earlier(&prober->limits, &due);
    if (due == UINT64_MAX) {
        (void)uv_timer_stop(&prober->timer); /* always 0 */
        return;
    }
    uv_update_time(prober->loop); /* timers count from the loop's idea of now */
    (void)uv_timer_start(&prober->timer, on_timer, due > now ? due - now : least_ms, 0);
}

static void arm(struct prober *prober)
{
    arm_after(prober, 0);
}

/* ---- results ---- */

/* Takes the target out of its agenda and the queue. Its probe, if any, has ended. */
static void leave(struct prober *prober, struct prober_target *target)
{
    struct agenda *idle = target->job.account != NULL ? &prober->overdue : &prober->waiting;
    agenda_clear(target->job.is_running ? &prober->limits : idle, &target->moment);
    fair_remove(&prober->queue, &target->job);
    target->look = NULL;
}

static void stop_looking(struct prober *prober, struct prober_target *target)
{
    if (target->look != NULL) {
        look_cancel(target->look);
    }
    leave(prober, target);
}

/* Cancels a running probe without a result. */
static void wait_until(struct prober *prober, struct prober_target *target, uint64_t due)
{
    stop_looking(prober, target);
    agenda_set(&prober->waiting, &target->moment, due);
}

/* What made it down stays until it is up again. */
static void keep_why(struct prober_target *target, const char *why)
{
    if (why[0] == '\0' && target->check.vote == CHECK_UP) {
        MEM_FREE(target->why);
    } else if (why[0] != '\0' && (target->why == NULL || strcmp(target->why, why) != 0)) {
        mem_free(target->why);
        target->why = mem_strdup(why);
    }
}
/* Of a target that is out of flight. */
static void conclude(struct prober *prober, struct prober_target *target, enum look_result result,
                     const char *why)
{
    prober->results[result]++;
    const struct check_pace *pace = &target->spec->pace;
    bool turned = false;
    bool first = false;
    uint64_t now = time_mono_ms();
    if (result != LOOK_LOCAL) {
        turned = check_observe(&target->check, pace, result == LOOK_GOOD);
        first = target->observed_ms == 0;
        target->failing = result != LOOK_GOOD;
        target->failing_ms = result == LOOK_GOOD       ? 0
                             : target->failing_ms != 0 ? target->failing_ms
                                                       : now;
        target->observed_ms = now;
        keep_why(target, why);
    }
    uint64_t next = check_next(&target->check, pace, &prober->rng, target->started_ms, now);
    wait_until(prober, target, MAX(next, target->started_ms + target->floor_ms));
    if (turned) {
        target->since_wall_ms = time_wall_ms();
    }
    if (turned || first) {
        prober->ops->on_vote(target->owner, target->check.vote, why);
    }
}

static void on_done(void *arg, enum look_result result, const char *why)
{
    struct prober_target *target = arg;
    struct prober *prober = target->prober;
    leave(prober, target);
    conclude(prober, target, result, why);
    arm(prober);
}

static void time_out(struct prober *prober, struct prober_target *target)
{
    char why[LOOK_TEXT_MAX];
    uint32_t limit_ms = target->spec->pace.timeout_ms;
    const char *what = look_waits_for(target->look);
    if (limit_ms % 1000 == 0) {
        (void)snprintf(why, sizeof(why), "%s timed out after %" PRIu32 "s", what, limit_ms / 1000);
    } else {
        (void)snprintf(why, sizeof(why), "%s timed out after %" PRIu32 "ms", what, limit_ms);
    }
    look_cancel(target->look);
    leave(prober, target);
    conclude(prober, target, LOOK_TIMEOUT, why);
}

/* ---- starting ---- */

/* Made when the first check wants it; NULL: this node's trouble. */
static struct tls_lib *prober_tls(struct prober *prober)
{
    const struct tls_lib_config config = {.keylog_fd = -1};
    struct err_info err = {0};
    if (prober->tls == NULL && tls_lib_new(&config, &prober->tls, &err) != RC_OK) {
        prober->tls = NULL;
        log_error("cannot set up TLS for health checks", "reason=\"%s\"", err.text);
    }
    return prober->tls;
}

static void begin(struct prober *prober, struct prober_target *target, uint64_t now)
{
    char text[ADDR_TEXT_MAX];
    char why[LOOK_TEXT_MAX] = "";
    const char *host = target->host;
    if (host == NULL) {
        host = target->addr.socket != NULL ? SOCKET_HOST : addr_format(&target->addr.ip, text);
    }
    agenda_clear(&prober->overdue, &target->moment);
    fair_start(&prober->queue, &target->job);
    target->started_ms = now;
    const struct look_ask ask = {
        .loop = prober->loop,
        .spec = target->spec,
        .addr = &target->addr,
        .host = host,
        .tls = target->spec->tls != NULL ? prober_tls(prober) : NULL,
        .done = on_done,
        .arg = target,
    };
    enum look_result result = LOOK_LOCAL;
    if (target->spec->tls == NULL || ask.tls != NULL) {
        result = look_start(&ask, &target->look, why);
    }
    if (result != LOOK_PENDING) {
        conclude(prober, target, result, why);
        return;
    }
    agenda_set(&prober->limits, &target->moment, now + target->spec->pace.timeout_ms);
}

static void queue_due(struct prober *prober, uint64_t now)
{
    struct agenda_entry *entry;
    while ((entry = agenda_due(&prober->waiting, now)) != NULL) {
        struct prober_target *target = CONTAINER_OF(entry, struct prober_target, moment);
        uint64_t due = entry->due;
        agenda_clear(&prober->waiting, entry);
        agenda_set(&prober->overdue, entry, due);
        fair_add(&prober->queue, &target->job, target->tenant, target->failing);
    }
}

static void start_due(struct prober *prober, uint64_t now)
{
    if (prober->slice != now / PROBER_SLICE_MS) {
        prober->slice = now / PROBER_SLICE_MS;
        prober->starts = 0;
    }
    while (prober->starts < PROBER_STARTS_PER_SLICE) {
        struct fair_job *displaced = NULL;
        struct fair_job *job = next_job(prober, &displaced);
        if (job == NULL) {
            return;
        }
        if (displaced != NULL) {
            wait_until(prober, CONTAINER_OF(displaced, struct prober_target, job), now);
        }
        struct prober_target *target = CONTAINER_OF(job, struct prober_target, job);
        prober->starts += target->spec->tls != NULL ? TLS_STARTS : 1;
        begin(prober, target, now);
        /* connect() takes milliseconds when few source ports to the address are free. */
        if (time_mono_ms() - now >= PROBER_SLICE_MS) {
            return;
        }
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct prober *prober = timer->data;
    uint64_t now = time_mono_ms();
    struct agenda_entry *entry;
    while ((entry = agenda_due(&prober->limits, now)) != NULL) {
        time_out(prober, CONTAINER_OF(entry, struct prober_target, moment));
    }
    queue_due(prober, now);
    start_due(prober, now);
    /* libuv 1.44 would run a timer of 0 ms again at once, without polling for I/O. */
    arm_after(prober, 1);
}

/* ---- the interface ---- */

struct prober *prober_new(uv_loop_t *loop, const struct prober_ops *ops)
{
    struct prober *prober = mem_new(sizeof(*prober));
    prober->loop = loop;
    prober->ops = ops;
    agenda_init(&prober->waiting);
    agenda_init(&prober->overdue);
    agenda_init(&prober->limits);
    rng_init(&prober->rng, rng_secret_u64());
    (void)uv_timer_init(loop, &prober->timer); /* cannot fail */
    prober->timer.data = prober;
    return prober;
}

static void on_timer_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void prober_free(struct prober *prober)
{
    if (prober == NULL) {
        return;
    }
    ASSERT(prober->count == 0);
    agenda_deinit(&prober->waiting);
    agenda_deinit(&prober->overdue);
    agenda_deinit(&prober->limits);
    tls_lib_free(prober->tls); /* looks that are still closing have no engine any more */
    uv_close((uv_handle_t *)&prober->timer, on_timer_closed);
}

struct prober_target *prober_add(struct prober *prober, const struct endpoint_addr *addr,
                                 const char *host, struct check_spec *spec, void *owner)
{
    struct prober_target *target = mem_new(sizeof(*target));
    target->prober = prober;
    target->spec = check_spec_ref(spec);
    target->addr = endpoint_addr_copy(addr);
    target->host = host != NULL ? mem_strdup(host) : NULL;
    target->owner = owner;
    prober->count++;
    wait_until(prober, target, time_mono_ms());
    arm(prober);
    return target;
}

void prober_set_tenant(struct prober_target *target, uint64_t tenant)
{
    target->tenant = tenant;
}

void prober_seed(struct prober *prober, struct prober_target *target, enum check_vote vote,
                 uint64_t delay_ms, uint32_t floor_ms)
{
    ASSERT(target->look == NULL && target->observed_ms == 0);
    target->check.vote = vote;
    target->check.spread = delay_ms > 0; /* the delay is random */
    target->floor_ms = floor_ms;
    wait_until(prober, target, time_mono_ms() + delay_ms);
    arm(prober);
}

void prober_change(struct prober *prober, struct prober_target *target, struct check_spec *spec)
{
    stop_looking(prober, target);
    check_spec_unref(target->spec);
    target->spec = check_spec_ref(spec);
    target->check.streak = 0;
    target->check.spread = false;
    target->observed_ms = target->failing_ms = 0;
    wait_until(prober, target, time_mono_ms());
    arm(prober);
}

void prober_remove(struct prober *prober, struct prober_target *target)
{
    if (target == NULL) {
        return;
    }
    stop_looking(prober, target);
    ASSERT(prober->count > 0);
    prober->count--;
    check_spec_unref(target->spec);
    endpoint_addr_deinit(&target->addr);
    mem_free(target->host);
    mem_free(target->why);
    mem_free(target);
    arm(prober);
}

void prober_view(const struct prober_target *target, struct prober_view *ret_view)
{
    *ret_view = (struct prober_view){
        .vote = target->check.vote,
        .since_wall_ms = target->since_wall_ms,
        .why = target->why != NULL ? target->why : "",
        .streak = target->check.streak,
        .needed = check_needed(&target->check, &target->spec->pace),
        .pace = &target->spec->pace,
        .observed_ms = target->observed_ms,
        .failing_ms = target->failing_ms,
    };
}

/* How far the schedule lags: how long the one that waits longest has been due. */
static uint64_t late_ms(const struct prober *prober)
{
    uint64_t due = UINT64_MAX;
    earlier(&prober->waiting, &due);
    earlier(&prober->overdue, &due);
    uint64_t now = time_mono_ms();
    return due < now ? now - due : 0;
}

void prober_metrics(const struct prober *prober, struct buf *out)
{
    text_family(out, "skein_health_checks_total", "counter", "Health checks by result.");
    for (size_t i = LOOK_GOOD; i < LOOK_RESULT_COUNT; i++) {
        text_sample(out, "skein_health_checks_total",
                    TEXT_LABELS("result", look_result_label((enum look_result)i)),
                    prober->results[i]);
    }
    text_gauge(out, "skein_health_targets", "Addresses under active checks.", prober->count);
    text_gauge(out, "skein_health_checks_in_flight", "Health checks under way.",
               prober->limits.count);
    text_gauge_real(out, "skein_health_late_seconds", "How long the most overdue check waits.",
                    (double)late_ms(prober) / 1000.0);
}
