/*
 * The budget counts CPU time, so that a busy machine fails no request. That clock costs a system
 * call, so it is read only after CHECK_NS have passed on the monotonic clock.
 * While work_count.h counts, its limit replaces the clocks and the shares.
 */
#include "node/base/match_budget.h"

#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/base/work_count.h"

#include <stdatomic.h>
#include <time.h>

enum {
    NS_PER_US = 1000,
    NS_PER_S = 1000000000,
    CHECK_NS = 100 * NS_PER_US,
    FREE_NS = 1000 * NS_PER_US,
    REQUEST_NS = 50000 * NS_PER_US,
    BURST_NS = 2 * REQUEST_NS,
    PAUSE_FACTOR = 3, /* a pause this much longer repays slow matching, so a share is a quarter */
    ACCOUNTS = 64,
};

struct match_account {
    uint64_t namespace_hash;
    uint64_t repaid_ns; /* the monotonic time at which its share is complete again */
};

static _Thread_local struct match_account accounts[ACCOUNTS];
static _Thread_local struct match_meter {
    const char *route; /* NULL: no measurement runs */
    uint64_t checked_ns;
    int64_t cpu_ns; /* at checked_ns; 0: it was not read */
    int64_t spent_ns;
    bool is_spent;
} meter;
static _Atomic uint64_t refusals;

int64_t thread_cpu_ns(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now); /* cannot fail */
    return (int64_t)now.tv_sec * NS_PER_S + now.tv_nsec;
}

/* A new namespace takes over the account with the least debt, and that debt. */
static struct match_account *current_account(void)
{
    uint64_t hash = tenant_of(meter.route);
    struct match_account *least = accounts;
    for (struct match_account *at = accounts; at < accounts + ACCOUNTS; at++) {
        if (at->namespace_hash == hash) {
            return at;
        }
        least = at->repaid_ns < least->repaid_ns ? at : least;
    }
    least->namespace_hash = hash;
    return least;
}

static void charge(uint64_t now_ns, int64_t cpu_ns)
{
    int64_t used_ns = meter.cpu_ns != 0
                          ? cpu_ns - meter.cpu_ns
                          : (int64_t)MIN(now_ns - meter.checked_ns, (uint64_t)CHECK_NS);
    meter.cpu_ns = cpu_ns;
    meter.spent_ns += used_ns;
    if (meter.spent_ns > FREE_NS) {
        struct match_account *account = current_account();
        uint64_t owed_ns = (uint64_t)MIN(used_ns, meter.spent_ns - FREE_NS);
        uint64_t debt_ns = MAX(account->repaid_ns, meter.checked_ns) - meter.checked_ns;
        account->repaid_ns = now_ns + debt_ns + owed_ns * PAUSE_FACTOR;
    }
    meter.checked_ns = now_ns;
}

static bool is_within_share(void)
{
    return current_account()->repaid_ns <= meter.checked_ns + (uint64_t)BURST_NS * PAUSE_FACTOR;
}

static bool is_over_limit(void)
{
    return meter.spent_ns > REQUEST_NS || (meter.spent_ns > FREE_NS && !is_within_share());
}

void match_budget_begin(const char *route, uint16_t spent_us)
{
    meter = (struct match_meter){
        .route = route, .checked_ns = time_mono_ns(), .spent_ns = (int64_t)spent_us * NS_PER_US};
    if (meter.spent_ns >= CHECK_NS) {
        meter.cpu_ns = thread_cpu_ns();
        meter.is_spent = is_over_limit();
    }
}

uint16_t match_budget_end(void)
{
    if (work_left != NULL) {
        meter.route = NULL;
        return 0;
    }
    charge(time_mono_ns(), meter.cpu_ns != 0 ? thread_cpu_ns() : 0);
    if (meter.is_spent) {
        atomic_fetch_add_explicit(&refusals, 1, memory_order_relaxed);
    }
    meter.route = NULL;
    return (uint16_t)MIN(meter.spent_ns / NS_PER_US, (int64_t)UINT16_MAX);
}

void match_budget_switch(const char *route)
{
    meter.route = route;
}

bool match_budget_is_active(void)
{
    return meter.route != NULL;
}

bool match_budget_is_spent(void)
{
    if (meter.route == NULL) {
        return false;
    }
    if (work_left != NULL) {
        return *work_left <= 0;
    }
    uint64_t now_ns = time_mono_ns();
    if (!meter.is_spent && now_ns - meter.checked_ns >= CHECK_NS) {
        charge(now_ns, thread_cpu_ns());
        meter.is_spent = is_over_limit();
    }
    return meter.is_spent;
}

bool match_budget_has_share(void)
{
    charge(time_mono_ns(), thread_cpu_ns());
    meter.is_spent |= !is_within_share();
    return !meter.is_spent;
}

uint64_t match_budget_refusals(void)
{
    return atomic_load_explicit(&refusals, memory_order_relaxed);
}
