/*
 * Runs virtualAddresses.command when this node gains or loses an address.
 *
 * Each IP address has one job, which follows the latest event and runs one process at a time. A
 * loss kills a running gain and ends its retries. A gain waits for a running loss. An owner repeats
 * its gain whenever a gain of another node ends after its own began, so the owner's comes last.
 */
#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/failover/vips_int.h"
#include "node/keeper/link/keeper_run.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    RUNNING_MAX = 8,
    POLL_MS = 10,
    BACKOFF_FIRST_MS = 1000,
    BACKOFF_MAX_MS = 30000,
    LOSS_ATTEMPTS = 5,
    CONFIRMED_MS = 100, /* the shortest detection time */
};

_Static_assert((int)SETTINGS_LIST_MAX <= (int)PROGRAM_WORDS_MAX, "the setting fits");

struct vips_job {
    UT_hash_handle hh;
    char ip[ADDR_TEXT_MAX];
    struct vip_entry gained; /* as it was at the last gain; its id is owned */
    bool is_gain;
    bool is_finished; /* it succeeded, or is not retried */
    bool is_running;  /* with running_gain: the process may belong to the previous event */
    bool running_gain;
    bool is_confirmed; /* the node has just won the claim */
    uint32_t failures; /* since the event or the last success */
    uint32_t delays;   /* backoffs since then, or since a member returned */
    uint32_t gains;    /* attempts that have ended */
    uint64_t other_gains;
    uint64_t event_ms;
    uint64_t due_ms;
    struct keeper_run process;
    char error[PROGRAM_TEXT_MAX];
};

static struct vips_job *find_job(const struct vips *vips, const struct vip_entry *entry)
{
    char ip[ADDR_TEXT_MAX];
    struct vips_job *job;
    addr_format_ip(&entry->addr, ip);
    HASH_FIND_STR(vips->jobs, ip, job);
    return job;
}

static const char *event_name(bool is_gain)
{
    return is_gain ? "gain" : "loss";
}

/* ---- events ---- */

static void begin_event(struct vips *vips, struct vips_job *job, bool is_gain)
{
    if (job->is_running && job->running_gain) {
        keeper_run_cancel(&job->process);
    }
    job->is_gain = job->is_confirmed = is_gain;
    job->is_finished = false;
    job->failures = job->delays = 0;
    job->event_ms = time_mono_ms();
    job->due_ms = vips->jobs_due_ms = 0;
    vips->facts_changed = true;
}

static void follow_held(struct vips *vips, const struct vip_entry *entry)
{
    struct vips_job *job = find_job(vips, entry);
    if (job == NULL) {
        job = mem_new(sizeof(*job));
        addr_format_ip(&entry->addr, job->ip);
        HASH_ADD_STR(vips->jobs, ip, job);
    } else if (job->is_gain && job->gained.view.term == entry->view.term) {
        job->gained.ifindex = entry->ifindex;
        memcpy(job->gained.link, entry->link, sizeof(entry->link));
        job->other_gains = MIN(job->other_gains, entry->state.other_gains); /* one restarted */
        if (job->is_finished && !entry->anycast && entry->state.other_gains > job->other_gains) {
            begin_event(vips, job, true);
        }
        return;
    } else if (!job->is_gain && (job->is_running || (job->gained.key != entry->key &&
                                                     !job->is_finished && job->failures == 0))) {
        return; /* the loss comes first, also that of the address's former object or mode */
    }
    mem_free(job->gained.id);
    job->gained = *entry;
    job->gained.id = mem_strdup(entry->id);
    begin_event(vips, job, true);
}

static void free_job(struct vips *vips, struct vips_job *job)
{
    ASSERT(vips->jobs != NULL);
    HASH_DEL(vips->jobs, job);
    mem_free(job->gained.id);
    mem_free(job);
}

/* A gain that failed while this node was cut off must not wait for its backoff afterwards. */
static void retry_after_partition(struct vips *vips)
{
    size_t up = vips_census(vips).up;
    for (struct vips_job *job = vips->jobs; job != NULL && up > vips->members_up;
         job = job->hh.next) {
        if (job->is_gain && !job->is_finished) {
            job->delays = 0;
            job->due_ms = vips->jobs_due_ms = 0;
        }
    }
    vips->members_up = up;
}

void vips_commands_follow(struct vips *vips)
{
    struct vips_job *job, *next;
    if (vips->control->settings->vip_command.count == 0 ||
        (vips->thread == NULL && vips->jobs == NULL)) {
        return;
    }
    retry_after_partition(vips);
    HASH_ITER (hh, vips->jobs, job, next) {
        const struct vip_entry *entry = vips_set_find(&vips->set, job->gained.key);
        if (job->is_gain && (entry == NULL || !entry->view.holds)) {
            begin_event(vips, job, false);
        } else if (entry == NULL && job->is_finished) {
            free_job(vips, job);
        }
    }
    for (size_t i = 0; i < vips->set.count; i++) {
        if (vips->set.entries[i].view.holds) {
            follow_held(vips, &vips->set.entries[i]);
        }
    }
}

/* ---- attempts ---- */

/*
 * An owner that is cut off from the majority does not learn of its successor. Without the majority
 * quorum, it cannot tell that from the death of its peers, and must keep trying.
 */
static bool may_repeat_gain(const struct vips *vips, const struct vips_job *job, uint64_t now_ms)
{
    const struct vip_entry *entry = vips_set_find(&vips->set, job->gained.key);
    struct vips_census census = vips_census(vips);
    if (entry == NULL || entry->anycast || census.members == 1 ||
        !claim_needs_majority(entry->quorum, census.members)) {
        return true;
    }
    return 2 * census.up > census.members &&
           now_ms < beat_link_heard_ms(vips->thread) + CONFIRMED_MS;
}

static void start_process(const struct settings *settings, struct vips_job *job)
{
    struct keeper_request request = {.type = KEEPER_ADDRESS_COMMAND,
                                     .address_event = {.address = job->gained.addr,
                                                       .ifindex = job->gained.ifindex,
                                                       .term = job->gained.view.term,
                                                       .is_gain = job->is_gain,
                                                       .is_anycast = job->gained.anycast}};
    struct keeper_address_event *event = &request.address_event;
    (void)snprintf(event->name, sizeof(event->name), "%s", job->gained.id);
    (void)snprintf(event->interface, sizeof(event->interface), "%s", job->gained.link);
    keeper_run_start(&job->process, &request, settings->vip_command_timeout_ms);
}

static void start_attempt(struct vips *vips, struct vips_job *job)
{
    const struct vip_entry *entry = vips_set_find(&vips->set, job->gained.key);
    job->other_gains = entry != NULL ? entry->state.other_gains : 0;
    job->is_running = true;
    job->running_gain = job->is_gain;
    job->is_confirmed = false;
    vips->jobs_running++;
    vips->command_runs++;
    start_process(vips->control->settings, job);
}

static void end_attempt(struct vips *vips, struct vips_job *job, uint64_t now_ms)
{
    const struct program_result *result = &job->process.result;
    job->is_running = false;
    job->gains += job->running_gain && !job->gained.anycast;
    vips->jobs_running--;
    vips->facts_changed = true;
    if (result->outcome == PROGRAM_CANCELLED || job->running_gain != job->is_gain ||
        job->is_confirmed) {
        log_info("virtual address command cancelled", "name=%s address=%s event=%s", job->gained.id,
                 job->ip, event_name(job->running_gain));
        job->due_ms = job->is_gain && !job->is_confirmed ? now_ms + BACKOFF_FIRST_MS : 0;
        return;
    }
    if (result->outcome == PROGRAM_SUCCEEDED) {
        log_info("virtual address command succeeded", "name=%s address=%s event=%s term=%" PRIu64,
                 job->gained.id, job->ip, event_name(job->is_gain), job->gained.view.term);
        job->is_finished = true;
        job->failures = 0;
        return;
    }
    uint64_t backoff_ms = (uint64_t)BACKOFF_FIRST_MS << MIN(job->delays, 8U);
    job->delays++;
    job->due_ms = now_ms + MIN(backoff_ms, (uint64_t)BACKOFF_MAX_MS);
    job->failures++;
    job->is_finished = !job->is_gain && job->failures == LOSS_ATTEMPTS;
    memcpy(job->error, result->text, sizeof(job->error));
    vips->command_failures++;
    log_error("virtual address command failed",
              "name=%s address=%s event=%s term=%" PRIu64 " attempt=%u retry=%s reason=\"%s\"",
              job->gained.id, job->ip, event_name(job->is_gain), job->gained.view.term,
              job->failures, job->is_finished ? "no" : "yes", job->error);
}

/* After a change from Anycast, the loss follows the withdrawal. The owner's gain waits for it. */
static bool may_start_loss(const struct vips *vips, const struct vips_job *job, uint64_t now_ms)
{
    const struct vip_entry *next =
        vips_set_find(&vips->set, vips_key_of_other_mode(job->gained.key));
    return next == NULL || next->view.holds || !vips_is_bridging(vips, next, now_ms);
}

static void start_due(struct vips *vips, bool gains, uint64_t now_ms)
{
    for (struct vips_job *job = vips->jobs; job != NULL; job = job->hh.next) {
        if (job->is_gain != gains || job->is_finished) {
            continue;
        }
        if (!job->is_running && now_ms >= job->due_ms && vips->jobs_running < RUNNING_MAX &&
            (gains ? job->is_confirmed || may_repeat_gain(vips, job, now_ms)
                   : may_start_loss(vips, job, now_ms))) {
            start_attempt(vips, job);
        }
        vips->jobs_due_ms = MIN(vips->jobs_due_ms, MAX(job->due_ms, now_ms + POLL_MS));
    }
}

void vips_commands_turn(struct vips *vips, uint64_t now_ms)
{
    if (vips->jobs == NULL || now_ms < vips->jobs_due_ms) {
        return;
    }
    bool ended = false;
    for (struct vips_job *job = vips->jobs; job != NULL; job = job->hh.next) {
        if (job->is_running && keeper_run_poll(&job->process)) {
            end_attempt(vips, job, now_ms);
            ended = true;
        }
    }
    if (ended) {
        vips_commands_follow(vips);
    }
    vips->jobs_due_ms = UINT64_MAX;
    start_due(vips, true, now_ms); /* clients wait for the gains */
    start_due(vips, false, now_ms);
}

void vips_commands_stop(struct vips *vips)
{
    struct vips_job *job, *next;
    HASH_ITER (hh, vips->jobs, job, next) {
        if (job->is_running) {
            keeper_run_close(&job->process);
        }
        free_job(vips, job);
    }
}

bool vips_owner_is_gaining(const struct vips *vips, const struct vip_entry *entry)
{
    if (entry->view.holds) {
        const struct vips_job *job = find_job(vips, entry);
        return job == NULL || !job->is_gain || !job->is_finished;
    }
    struct vips_told told;
    return !vips_told_read(vips, entry->key, entry->view.owner, &told) || !told.holds ||
           told.command_pending;
}

/* The network may send the address's clients here until the new owner's gain has succeeded. */
static bool awaits_successor(const struct vips *vips, const struct vips_job *job)
{
    const struct vip_entry *entry = vips_set_find(&vips->set, job->gained.key);
    if (entry == NULL || entry->anycast || entry->view.owner == 0 ||
        time_mono_ms() >= job->event_ms + BEAT_QUIET_MS) {
        return false;
    }
    return vips_owner_is_gaining(vips, entry);
}

bool vips_awaits_commands(const struct vips *vips)
{
    for (const struct vips_job *job = vips != NULL ? vips->jobs : NULL; job != NULL;
         job = job->hh.next) {
        if (!job->is_gain &&
            ((!job->is_finished && job->failures == 0) || awaits_successor(vips, job))) {
            return true;
        }
    }
    return false;
}

/* ---- status ---- */

void vips_command_state(const struct vips *vips, const struct vip_entry *entry,
                        struct vips_command_state *ret_state)
{
    const struct vips_job *job = entry->is_duplicate ? NULL : find_job(vips, entry);
    *ret_state = (struct vips_command_state){0};
    if (job == NULL) {
        return;
    }
    ret_state->is_pending = !job->is_finished || (entry->view.holds && !job->is_gain);
    ret_state->is_failing = !job->is_finished && job->failures > 0;
    ret_state->gains = job->gains;
    if (job->failures > 0) {
        (void)snprintf(ret_state->text, sizeof(ret_state->text), "%s failed (attempt %u): %s",
                       event_name(job->is_gain), job->failures, job->error);
    } else {
        (void)snprintf(ret_state->text, sizeof(ret_state->text), "%s %s", event_name(job->is_gain),
                       job->is_finished ? "succeeded" : "is running");
    }
}

void vips_commands_metrics(const struct vips *vips, struct buf *out)
{
    text_counter(out, "skein_vip_command_runs_total",
                 "Times that this node started virtualAddresses.command.", vips->command_runs);
    text_counter(out, "skein_vip_command_failures_total",
                 "Runs of virtualAddresses.command that failed or timed out.",
                 vips->command_failures);
    text_family(out, "skein_vip_command_failing", "gauge",
                "1 while this node retries the failed command of the virtual address.");
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vips_command_state state;
        vips_command_state(vips, &vips->set.entries[i], &state);
        text_sample(out, "skein_vip_command_failing", TEXT_LABELS("name", vips->set.entries[i].id),
                    state.is_failing);
    }
}
