/*
 * The retry policy; see attempt.h.
 */
#include "node/proxy/route/attempt.h"

#include "node/base/log.h"
#include "node/proxy/api/proxy_failures.h"
#include "node/proxy/api/proxy_verdicts.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/hold.h"

#include <errno.h>

#define NO_STAT STAT_COUNT

enum {
    DISPLACEMENTS_MAX = 16,
    OWNERS_LOST_MAX = 2, /* so many nodes can one fatal request reach */
};

static const struct loss_policy {
    enum reason reason;
    unsigned retry_on; /* the proxy_retry_on bit that allows a retry */
    enum stat_id stat;
    bool local; /* not the endpoint's error: it costs neither endpoint health nor retry budget */
} policies[] = {
    [LOST_CONNECT] = {REASON_CONNECT_FAILED, PROXY_RETRY_CONNECT, STAT_CONNECT_FAILED, false},
    [LOST_CONNECT_TIMEOUT] = {REASON_CONNECT_TIMEOUT, PROXY_RETRY_CONNECT, STAT_CONNECT_TIMEOUT,
                              false},
    [LOST_CLOSED] = {REASON_UPSTREAM_CLOSED, PROXY_RETRY_RESET, NO_STAT, false},
    [LOST_GARBLED] = {REASON_BAD_RESPONSE, PROXY_RETRY_BAD_RESPONSE, NO_STAT, false},
    [LOST_TIMEOUT] = {REASON_SERVER_TIMEOUT, PROXY_RETRY_TIMEOUT, NO_STAT, false},
    [LOST_TLS] = {REASON_ENDPOINT_TLS, PROXY_RETRY_CONNECT, NO_STAT, false},
    [LOST_CERTIFICATE] = {REASON_ENDPOINT_CERTIFICATE, PROXY_RETRY_CONNECT, NO_STAT, false},
    [LOST_LOCAL] = {REASON_OVERLOAD, PROXY_RETRY_CONNECT, STAT_CONNECT_FAILED, true},
    [LOST_RESET] = {REASON_UPSTREAM_CLOSED, PROXY_RETRY_RESET, NO_STAT, false},
    [LOST_OWNER] = {REASON_UPSTREAM_CLOSED, PROXY_RETRY_RESET, NO_STAT, false},
    [LOST_REFUSED] = {REASON_UPSTREAM_CLOSED, PROXY_RETRY_CONNECT, NO_STAT, false},
    [LOST_DISPLACED] = {REASON_UPSTREAM_CLOSED, PROXY_RETRY_CONNECT, NO_STAT, true},
};

/* Describes the resource that this node lacks. NULL: the error is not a local one. */
static const char *shortage(int error)
{
    switch (error) {
    case EADDRNOTAVAIL:
    case EADDRINUSE:
    case EAGAIN:
        return "out of local ports (net.ipv4.ip_local_port_range)";
    case EMFILE:
    case ENFILE:
        return "out of file descriptors";
    case ENOBUFS:
    case ENOMEM:
        return "out of memory";
    case ENOSPC:
        return "out of epoll watches (fs.epoll.max_user_watches)";
    default:
        return NULL;
    }
}

enum lost attempt_classify(int error)
{
    return shortage(error) != NULL ? LOST_LOCAL : LOST_CONNECT;
}

enum reason attempt_reason(enum lost lost)
{
    return policies[lost].reason;
}

/* A failed connect has its own rule, but it also shows that an endpoint that is down cannot serve.
 */
enum outcome attempt_outcome(const struct attempt_failure *failure, const struct endpoint *endpoint)
{
    const struct loss_policy *policy = &policies[failure->lost];
    bool is_skipped =
        policy->retry_on == PROXY_RETRY_CONNECT && (endpoint_flags(endpoint) & ENDPOINT_OUT) == 0;
    return policy->local || failure->blameless || is_skipped ? OUTCOME_NONE : OUTCOME_FAILURE;
}

static struct backend_slot *slot_of(const struct attempt_context *context)
{
    return backend_slot(context->backend, context->worker_idx);
}

static void log_shortage(const struct attempt_context *context, int error)
{
    static _Thread_local struct log_limit limit;
    const char *text = shortage(error);
    uint32_t suppressed = 0;
    if (text != NULL && log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("this node cannot open a connection to an endpoint",
                 "backend=%s endpoint=%s reason=\"%s\" more=%u", context->backend->name,
                 endpoint_text(context->endpoint), text, suppressed);
    }
}

static enum connect_fault connect_fault_of(const struct attempt_failure *failure)
{
    if (failure->lost == LOST_TLS) {
        return CONNECT_FAULT_TLS;
    }
    if (failure->lost == LOST_CERTIFICATE) {
        return CONNECT_FAULT_CERTIFICATE;
    }
    if (failure->lost == LOST_CONNECT_TIMEOUT) {
        return CONNECT_FAULT_TIMEOUT;
    }
    return failure->error == ECONNREFUSED ? CONNECT_FAULT_REFUSED : CONNECT_FAULT_OTHER;
}

static void record(const struct attempt_context *context, const struct attempt_failure *failure)
{
    const struct loss_policy *policy = &policies[failure->lost];
    struct backend_slot *slot = slot_of(context);
    bool connecting = policy->retry_on == PROXY_RETRY_CONNECT;
    counter_add(connecting ? &slot->connect_errors : &slot->response_errors, 1);
    if (policy->stat != NO_STAT) {
        stat_add(context->stats, policy->stat, 1);
    }
    if (policy->local) {
        log_shortage(context, failure->error);
    } else if (!failure->blameless) {
        if (backend_counts_failure(context->backend, policy->retry_on)) {
            backend_failed(context->backend, context->endpoint, context->now_ms);
        }
        if (connecting) {
            endpoint_connect_failed(context->endpoint, context->now_ms);
            atomic_store_explicit(&context->endpoint->connect_fault,
                                  (uint8_t)connect_fault_of(failure), memory_order_relaxed);
            backend_report_failure(context->backend);
        }
    }
}

void attempt_set_bounds(struct attempt *attempt, struct proxy_retry_bounds bounds, uint64_t now_ms)
{
    attempt->retry_on |= PROXY_RETRY_BOUNDS;
    attempt->budget_percent =
        bounds.budget_percent != 0 ? bounds.budget_percent : (uint32_t)RETRY_PERCENT;
    attempt->retry_until_ms = bounds.within_ms != 0 ? now_ms + bounds.within_ms : UINT64_MAX;
}

void attempt_exclude(struct attempt *attempt, struct endpoint *endpoint)
{
    ASSERT(attempt->tried_count + 1 < ATTEMPTS_MAX);
    endpoint_ref(endpoint);
    attempt->tried[attempt->tried_count++] = endpoint;
}

void attempt_readmit(struct attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->tried_count; i++) {
        endpoint_unref(attempt->tried[i]);
        attempt->tried[i] = NULL;
    }
}

static void count_retry(const struct attempt_context *context)
{
    stat_add(context->stats, STAT_RETRIES, 1);
    counter_add(&slot_of(context)->retries, 1);
    counter_add(&endpoint_slot(context->endpoint, context->worker_idx)->retries, 1);
}

static bool take_retry(struct attempt *attempt, const struct attempt_context *context,
                       bool budgeted)
{
    struct backend_slot *slot = slot_of(context);
    if (!attempt_can_retry(attempt)) {
        return false;
    }
    bool has_bounds = (attempt->retry_on & PROXY_RETRY_BOUNDS) != 0;
    if (has_bounds && context->now_ms >= attempt->retry_until_ms) {
        return false;
    }
    uint32_t percent = has_bounds ? attempt->budget_percent : (uint32_t)RETRY_PERCENT;
    bool is_delayed = (attempt->retry_on & PROXY_RETRY_BACKOFF) != 0;
    if (budgeted && !context->forwarded && percent < 100 * (ATTEMPTS_MAX - 1) &&
        !(is_delayed ? retry_take_delayed : retry_take)(&slot->budget, percent, context->now_ms)) {
        counter_add(&slot->retries_refused, 1);
        return false;
    }
    attempt->retries_left--;
    attempt_exclude(attempt, context->endpoint);
    count_retry(context);
    return true;
}

bool attempt_repeat(struct attempt *attempt, const struct attempt_context *context, enum lost lost,
                    bool reused)
{
    bool stale = lost == LOST_CLOSED && reused;
    if (endpoint_is_gone(context->endpoint)) {
        return false;
    }
    if (lost == LOST_DISPLACED && attempt->displacements < DISPLACEMENTS_MAX) {
        attempt->displacements++;
    } else if ((stale || lost == LOST_REFUSED) && attempt->repeats == 0) {
        attempt->repeats++;
        stat_add(context->stats, STAT_UPSTREAM_STALE, stale);
    } else {
        return false;
    }
    count_retry(context);
    return true;
}

bool attempt_retry(struct attempt *attempt, const struct attempt_context *context)
{
    return take_retry(attempt, context, true);
}

/* Whether waitForRestart holds the request before a retry may move it. */
static bool awaits_restart(const struct attempt *attempt, const struct attempt_context *context)
{
    return balance_stays(backend_endpoints(context->backend), context->is_sticky) &&
           hold_covers(attempt->failure) &&
           (attempt->held_until_ms == 0 || context->now_ms < attempt->held_until_ms);
}

/* Whether the node has no such socket, or may not use it. A Backend may list the sockets of many
 * machines, so this uses up neither retries nor budget. */
static bool lacks_socket(const struct endpoint *endpoint, const struct attempt_failure *failure)
{
    return endpoint_is_socket(endpoint) && failure->lost == LOST_CONNECT &&
           failure->error != ECONNREFUSED && failure->error != EPIPE &&
           failure->error != ECONNRESET;
}

enum attempt_action attempt_failed(struct attempt *attempt, const struct attempt_context *context,
                                   const struct attempt_failure *failure)
{
    const struct loss_policy *policy = &policies[failure->lost];
    attempt->failure = policy->reason;
    attempt->error = (int16_t)failure->error;
    attempt->has_failed = true;
    attempt->failed_identity = context->endpoint->identity;
    attempt->failed_addr = context->endpoint->addr;
    record(context, failure);
    attempt->owners_lost += failure->lost == LOST_OWNER;
    if (lacks_socket(context->endpoint, failure) && failure->retryable &&
        attempt->tried_count + 1 < ATTEMPTS_MAX && !awaits_restart(attempt, context) &&
        backend_endpoints(context->backend)->count > attempt->tried_count + 1) {
        attempt_exclude(attempt, context->endpoint);
        return ATTEMPT_RETRY;
    }
    bool allowed = failure->retryable && (attempt->retry_on & policy->retry_on) != 0 &&
                   attempt->owners_lost < OWNERS_LOST_MAX && !awaits_restart(attempt, context);
    /* An endpoint that shuts down displaces many requests together and then refuses connections. */
    bool budgeted = !policy->local && !failure->is_unbudgeted && attempt->displacements == 0;
    return allowed && take_retry(attempt, context, budgeted) ? ATTEMPT_RETRY : ATTEMPT_FAIL;
}
