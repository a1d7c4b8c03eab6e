/*
 * Decides which due host goes next. Each kind of work has a queue of lanes, which take turns. A
 * lane has the hosts of one namespace, so a namespace that waits for its quota costs nothing.
 */
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/job.h"
#include "node/control/acme/schedule.h"
#include "node/control/ondemand/on_demand.h"

enum {
    ORDERS_ACTIVE_MAX = 16, /* not counting those that wait for the CA */
    ORDERS_MAX = 128,
    CHECKS_MAX = 64,
    SIGNINGS_MAX = 8,
    ORDER_SPACING_MS = 60, /* Let's Encrypt allows an address 20 new nonces per second */
    BUSY_WAIT_MS = 20,
    PAUSE_POLL_MS = 100,
    SLOW_YIELD_MS = 250,
    ATTEMPTS_PER_TURN = 32,
};

struct acme_lane {
    UT_hash_handle hh;
    struct agenda_entry turn; /* in acme->queues, by monotonic time */
    struct agenda hosts;      /* by rank */
    enum acme_work work;
    char key[NAME_MAX_BYTES + 8];
};

/* ---- the work that a host needs ---- */

static uint64_t plan_order(const struct acme *acme, struct acme_plan *plan, enum acme_work work,
                           uint64_t earliest_ms)
{
    uint64_t now_ms = time_wall_ms();
    const struct acme_job *cleanup = acme->cleanup_job;
    if (earliest_ms > now_ms) {
        return earliest_ms;
    }
    if ((plan->target.resumes && dns01_awaits_writer(acme, plan->target.record)) ||
        (cleanup != NULL && strcmp(cleanup->owner_id, plan->target.record_id) == 0)) {
        return now_ms + PAUSE_POLL_MS;
    }
    /* While no CA takes orders, the whole queue waits instead of each host. */
    if (plan->target.start_ms > now_ms && acme_takes_orders(acme, work == ACME_WORK_NEW)) {
        return plan->target.start_ms;
    }
    plan->work = work;
    return UINT64_MAX;
}

/* NAT and split DNS defeat the check, so a host that fails it still orders, but rarely. */
static uint64_t plan_check(const struct acme *acme, const struct acme_host *host,
                           struct acme_plan *plan)
{
    uint64_t since_ms = (uint64_t)integer_at(plan->target.record, "check.since");
    if (time_wall_ms() >= host->check_ms || since_ms == 0) {
        plan->work = ACME_WORK_CHECK;
        plan->rank = since_ms == 0 ? host->number : MAX(since_ms, host->check_ms);
        return UINT64_MAX;
    }
    uint64_t wake_ms =
        plan_order(acme, plan, ACME_WORK_SLOW, since_ms + acme_retry_interval(acme->config));
    return MIN(wake_ms, host->check_ms);
}

uint64_t acme_plan_work(const struct acme *acme, const struct acme_host *host,
                        struct acme_plan *plan)
{
    const struct acme_target *target = &plan->target;
    uint64_t failures = (uint64_t)integer_at(target->record, "retry.failures");
    uint64_t is_new = target->not_after_ms == 0;
    plan->rank = is_new << 62 | (failures & UINT16_MAX) << 40 |
                 (is_new ? host->number : target->not_after_ms / 1000);
    if (target->issuer == NULL) {
        if (target->start_ms > time_wall_ms()) {
            return target->start_ms;
        }
        plan->work = ACME_WORK_SIGN;
        return UINT64_MAX;
    }
    if (target->resumes) {
        uint64_t check_ms = (uint64_t)integer_at(target->record, "dns.checkAt");
        bool is_slow = integer_at(target->record, "dns.slow") != 0;
        plan->rank = check_ms != 0 ? UINT64_C(1) << 63 | check_ms : plan->rank;
        return plan_order(acme, plan, is_slow ? ACME_WORK_SLOW : ACME_WORK_RENEW, check_ms);
    }
    if (acme_needs_check(acme, target) && !host->passed_check) {
        return plan_check(acme, host, plan);
    }
    return plan_order(acme, plan,
                      target->is_exempt || target->is_early ? ACME_WORK_RENEW : ACME_WORK_NEW, 0);
}

/* ---- lanes ---- */

static struct acme_lane *lane_of(struct acme *acme, const struct acme_plan *plan)
{
    struct acme_lane *lane = NULL;
    char key[sizeof(lane->key)];
    (void)snprintf(key, sizeof(key), "%c%d%d%s", 'a' + plan->work, plan->target.uses_dns,
                   plan->target.is_prepaid, plan->target.quota);
    HASH_FIND_STR(acme->lanes, key, lane);
    if (lane == NULL) {
        lane = mem_new(sizeof(*lane));
        lane->work = plan->work;
        memcpy(lane->key, key, sizeof(key));
        HASH_ADD_STR(acme->lanes, key, lane);
        agenda_set(&acme->queues[lane->work], &lane->turn, time_mono_ms());
    }
    return lane;
}

void acme_queue_set(struct acme *acme, struct acme_host *host, const struct acme_plan *plan)
{
    struct acme_lane *old = host->lane;
    if (old != NULL) {
        agenda_clear(&old->hosts, &host->work);
    }
    host->lane = plan->work != ACME_WORK_NONE ? lane_of(acme, plan) : NULL;
    if (host->lane != NULL) {
        agenda_set(&host->lane->hosts, &host->work, plan->rank);
    }
    if (old != NULL && old->hosts.count == 0) {
        agenda_clear(&acme->queues[old->work], &old->turn);
        agenda_deinit(&old->hosts);
        HASH_DEL(acme->lanes, old);
        mem_free(old);
    }
}

void acme_queues_wake(struct acme *acme)
{
    acme->next_slow_order_ms = 0;
    for (struct acme_lane *lane = acme->lanes; lane != NULL; lane = lane->hh.next) {
        agenda_set(&acme->queues[lane->work], &lane->turn, 0);
    }
}

/* ---- starting jobs ---- */

/* Whether the cluster has room, or with a target its namespace, which may use three quarters. */
static bool has_room(const struct acme *acme, enum acme_work work, const struct acme_target *target)
{
    size_t total = 0;
    size_t active = 0;
    for (const struct acme_job *job = acme->jobs; job != NULL; job = job->later) {
        bool is_alike = acme_is_order(work) ? acme_is_order(job->kind) : job->kind == work;
        if (!is_alike || (target != NULL && strcmp(job->namespace_, target->namespace_) != 0)) {
            continue;
        }
        if (target != NULL && target->uses_dns && job->uses_dns) {
            return false; /* some DNS services lose concurrent changes of one zone */
        }
        total++;
        active += job->session != NULL && !job->session->awaits_ca;
    }
    size_t quarters = target != NULL ? 3 : 4;
    if (acme_is_order(work)) {
        return total < ORDERS_MAX * quarters / 4 && active < ORDERS_ACTIVE_MAX * quarters / 4;
    }
    return total < (work == ACME_WORK_CHECK ? CHECKS_MAX : SIGNINGS_MAX) * quarters / 4;
}

static bool queue_is_open(const struct acme *acme, enum acme_work work)
{
    if (work == ACME_WORK_SIGN) {
        return acme->is_signer && has_room(acme, work, NULL);
    }
    if (acme_is_order(work) && (acme->uncharged != NULL || time_mono_ms() < acme->next_order_ms)) {
        return false;
    }
    return acme->is_leader && acme_takes_orders(acme, work == ACME_WORK_NEW) &&
           has_room(acme, work, NULL);
}

/* How long the lane of a plan has to wait. */
static uint64_t lane_wait(const struct acme *acme, const struct acme_plan *plan)
{
    const struct acme_target *target = &plan->target;
    uint64_t now_ms = time_mono_ms();
    if (!has_room(acme, plan->work, target)) {
        return BUSY_WAIT_MS;
    }
    if (!acme_is_order(plan->work) || target->is_exempt) {
        return 0;
    }
    if (plan->work != ACME_WORK_SLOW) {
        return target->is_prepaid ? 0 : acme_quota_wait(acme, target->quota, time_wall_ms());
    }
    /* A namespace that has had its turn lets the others go first. */
    uint64_t turn_ms = acme->next_slow_order_ms;
    if (turn_ms != 0 && field_exists(acme->slow_round, target->namespace_)) {
        turn_ms += SLOW_YIELD_MS;
    }
    if (now_ms < turn_ms) {
        return turn_ms - now_ms;
    }
    return acme_quotas_have_slack(acme, target) ? 0 : acme_retry_interval(acme->config);
}

static void try_lane(struct acme *acme, const struct acme_lane *lane)
{
    enum acme_work work = lane->work;
    struct acme_host *host = CONTAINER_OF(agenda_first(&lane->hosts), struct acme_host, work);
    struct acme_plan plan;
    acme_host_examine(acme, host, &plan); /* it may free the host and the lane */
    if (plan.work != work) {
        return;
    }
    uint64_t now_ms = time_mono_ms();
    uint64_t wait_ms = lane_wait(acme, &plan);
    agenda_set(&acme->queues[work], &host->lane->turn, now_ms + wait_ms);
    if (wait_ms > 0) {
        return;
    }
    if (plan.target.is_on_demand && !plan.target.resumes &&
        !on_demand_confirm(acme->control, host->name)) {
        plan.work = ACME_WORK_NONE; /* until the next examination */
        acme_queue_set(acme, host, &plan);
        return;
    }
    acme_job_start(acme, host, work, &plan.target);
    if (acme_is_order(work)) {
        acme->next_order_ms = now_ms + ORDER_SPACING_MS;
        host->passed_check = false;
    }
    if (work == ACME_WORK_SLOW && !plan.target.is_exempt) {
        acme->next_slow_order_ms = now_ms + acme_retry_interval(acme->config);
        if (field_exists(acme->slow_round, plan.target.namespace_)) {
            (void)json_object_clear(acme->slow_round);
        }
        (void)json_object_set_new(acme->slow_round, plan.target.namespace_, json_true());
    }
    plan.work = ACME_WORK_NONE;
    acme_queue_set(acme, host, &plan);
}

void acme_queues_start(struct acme *acme)
{
    for (enum acme_work work = 0; work < ACME_WORK_NONE; work++) {
        for (size_t i = 0; i < ATTEMPTS_PER_TURN; i++) {
            struct agenda_entry *turn = agenda_due(&acme->queues[work], time_mono_ms());
            if (turn == NULL || !queue_is_open(acme, work)) {
                break;
            }
            try_lane(acme, CONTAINER_OF(turn, struct acme_lane, turn));
        }
    }
}
