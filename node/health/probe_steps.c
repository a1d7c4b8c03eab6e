/*
 * Runs the steps of a TCP check: each sends its bytes and then waits for its pattern.
 */
#include "node/health/probe_steps.h"

#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/base/timesrc.h"

#include <stdio.h>

/* ---- The CPU budget of searches for a body pattern, as a token bucket for each tenant ---- */

enum {
    NS_PER_MS = 1000000,
    SLOW_MS = 10, /* a search may take this much from the bucket */
    SLOW_NS = SLOW_MS * NS_PER_MS,
    BUCKET_NS = 5 * SLOW_NS,
    REFILL_NS_PER_MS = NS_PER_MS / 10,
    DEBTORS_MAX = 64,
};

static _Thread_local struct {
    struct search_debt {
        uint64_t tenant;
        int64_t used_ns;
    } debts[DEBTORS_MAX];
    int64_t count;
    uint64_t refilled_ms;
} budget;

/* Divides the refill equally among the tenants that are in debt. */
static void refill(uint64_t now_ms)
{
    int64_t left_ns = (int64_t)(now_ms - budget.refilled_ms) * REFILL_NS_PER_MS;
    budget.refilled_ms = now_ms;
    for (int64_t i = budget.count; i > 0; i--) {
        struct search_debt *debt = &budget.debts[i - 1];
        int64_t repaid_ns = MIN(debt->used_ns, left_ns / i);
        left_ns -= repaid_ns;
        debt->used_ns -= repaid_ns;
        if (debt->used_ns == 0) {
            *debt = budget.debts[--budget.count];
        }
    }
}

/* In a full table, a new tenant shares the smallest debt. */
static struct search_debt *debt_of(uint64_t tenant)
{
    struct search_debt *debt = budget.debts;
    for (struct search_debt *at = budget.debts; at < budget.debts + budget.count; at++) {
        if (at->tenant == tenant) {
            return at;
        }
        debt = at->used_ns < debt->used_ns ? at : debt;
    }
    if (budget.count < DEBTORS_MAX) {
        debt = &budget.debts[budget.count++];
        *debt = (struct search_debt){.tenant = tenant};
    }
    return debt;
}

enum look_result body_pattern_search(uint64_t tenant, const char *pattern, const struct buf *body,
                                     uint64_t now_ms, char why[LOOK_TEXT_MAX])
{
    int64_t free_ns = BODY_PATTERN_FREE_NS;
    return body_pattern_search_within(tenant, pattern, body, now_ms, &free_ns, why);
}

enum look_result body_pattern_search_within(uint64_t tenant, const char *pattern,
                                            const struct buf *body, uint64_t now_ms,
                                            int64_t *free_ns, char why[LOOK_TEXT_MAX])
{
    refill(now_ms);
    struct search_debt *debt = debt_of(tenant);
    int64_t granted_ns = debt->used_ns * budget.count + SLOW_NS <= BUCKET_NS ? SLOW_NS : 0;
    int64_t left_ns = *free_ns + granted_ns;
    enum match_result match = regex_search(pattern, body->data, body->len, &left_ns);
    debt->used_ns += granted_ns > 0 ? MAX(granted_ns - left_ns, (int64_t)0) : 0;
    *free_ns = MAX(left_ns - granted_ns, (int64_t)0);
    if (match == MATCH_YES) {
        why[0] = '\0';
        return LOOK_GOOD;
    }
    if (match == MATCH_NO) {
        (void)snprintf(why, LOOK_TEXT_MAX, "body does not match \"%.60s\"%s", pattern,
                       body->len == CHECK_BODY_SEARCH_BYTES ? " in its first 64 kB" : "");
        return LOOK_BODY;
    }
    if (granted_ns == 0) {
        (void)snprintf(why, LOOK_TEXT_MAX,
                       "slow body patterns have used up this namespace's CPU budget");
        return LOOK_LOCAL;
    }
    (void)snprintf(why, LOOK_TEXT_MAX, "bodyPattern needs more than %d ms or too much memory",
                   SLOW_MS);
    return LOOK_BODY;
}

/* ---- steps ---- */

struct probe_steps {
    const struct check_spec *spec;
    size_t index;
    bool is_sent;        /* the bytes of the current step */
    unsigned reads;      /* since the last send */
    struct buf received; /* since the last send */
    int64_t free_ns;
};

struct probe_steps *probe_steps_new(const struct check_spec *spec)
{
    struct probe_steps *probe = mem_new(sizeof(*probe));
    probe->spec = spec;
    probe->free_ns = BODY_PATTERN_FREE_NS;
    buf_init(&probe->received, PROBE_STEP_BYTES_MAX);
    return probe;
}

void probe_steps_free(struct probe_steps *probe)
{
    if (probe != NULL) {
        buf_deinit(&probe->received);
        mem_free(probe);
    }
}

static enum look_result mismatch(const struct probe_steps *probe, const char *detail,
                                 char why[LOOK_TEXT_MAX])
{
    (void)snprintf(why, LOOK_TEXT_MAX, "the response to steps[%zu] does not match \"%.60s\"%s",
                   probe->index, probe->spec->steps[probe->index].expect, detail);
    return LOOK_BODY;
}

static enum look_result search(struct probe_steps *probe, const char *pattern,
                               char why[LOOK_TEXT_MAX])
{
    if (probe->received.len == 0) {
        return LOOK_PENDING;
    }
    enum look_result result = body_pattern_search_within(
        probe->spec->tenant, pattern, &probe->received, time_mono_ms(), &probe->free_ns, why);
    if (result != LOOK_BODY) {
        return result;
    }
    bool is_full =
        probe->received.len == PROBE_STEP_BYTES_MAX || probe->reads >= PROBE_STEP_READS_MAX;
    return is_full ? mismatch(probe, " within 16 kB and 32 reads", why) : LOOK_PENDING;
}

enum look_result probe_steps_feed(struct probe_steps *probe, const char *bytes, size_t len,
                                  struct buf *out, char why[LOOK_TEXT_MAX])
{
    if (len > 0) {
        size_t room = PROBE_STEP_BYTES_MAX - probe->received.len;
        (void)buf_put(&probe->received, bytes, MIN(len, room));
        probe->reads++;
    }
    for (; probe->index < probe->spec->step_count; probe->index++, probe->is_sent = false) {
        const struct check_step *step = &probe->spec->steps[probe->index];
        if (step->send != NULL && !probe->is_sent) {
            (void)buf_put(out, step->send, step->send_len);
            buf_reset(&probe->received);
            probe->reads = 0;
            probe->is_sent = true;
        }
        enum look_result result =
            step->expect != NULL ? search(probe, step->expect, why) : LOOK_GOOD;
        if (result != LOOK_GOOD) {
            return result;
        }
    }
    why[0] = '\0';
    return LOOK_GOOD;
}

enum look_result probe_steps_end(const struct probe_steps *probe, char why[LOOK_TEXT_MAX])
{
    if (probe->received.len > 0) {
        return mismatch(probe, "", why);
    }
    (void)snprintf(why, LOOK_TEXT_MAX, "connection closed without a response to steps[%zu]",
                   probe->index);
    return LOOK_CLOSED;
}
