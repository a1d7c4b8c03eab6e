/*
 * Suspends and resumes the request phase; see suspension.h.
 */
#include "node/proxy/exchange/suspension.h"

#include "node/base/mem.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/worker/proxy_int.h"

static void suspension_free(struct suspension *suspension)
{
    mem_free(suspension->copy);
    mem_free(suspension);
}

void suspension_end(struct exchange *exchange)
{
    struct suspension *suspension = exchange->suspension;
    if (suspension == NULL) {
        return;
    }
    exchange->suspension = NULL;
    suspension->exchange = NULL;
    wheel_clear(&exchange->worker->io.wheel, &suspension->timer.entry);
    if (!suspension->resuming) {
        suspension_free(suspension);
    }
}

static void on_timeout(struct wheel_timer *timer)
{
    static const char cause[] = "timed out";
    const struct suspension *suspension = CONTAINER_OF(timer, struct suspension, timer);
    if (suspension->timeout_reason == REASON_NONE) {
        filter_resume(suspension->exchange);
        return;
    }
    access_note(suspension->exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    exchange_answer(suspension->exchange, suspension->timeout_reason);
}

void filter_suspend(const struct filter *filter, uint32_t timeout_ms, enum reason timeout_reason)
{
    struct exchange *exchange = filter->exchange;
    ASSERT(exchange->trace == NULL);
    struct suspension *suspension = mem_new(sizeof(*suspension));
    suspension->copy = request_copy_new(filter);
    suspension->exchange = exchange;
    suspension->row = filter->row;
    suspension->timeout_reason = timeout_reason;
    suspension_end(exchange);
    exchange->suspension = suspension;
    suspension->timer =
        (struct wheel_timer){.entry.kind = WHEEL_CALLBACK, .on_timeout = on_timeout};
    worker_deadline(exchange->worker, &suspension->timer.entry, timeout_ms);
    if (suspension->copy->head.framing != H1_BODY_NONE && !exchange->request_done) {
        exchange->client->ops->hold(exchange->client, true);
    }
}

static void on_resume(struct task *task)
{
    struct suspension *suspension = CONTAINER_OF(task, struct suspension, task);
    struct exchange *exchange = suspension->exchange;
    if (exchange != NULL) {
        exchange->client->ops->hold(exchange->client, false);
        exchange_continue(exchange, &suspension->copy->request);
    }
    suspension_free(suspension);
}

void filter_resume(struct exchange *exchange)
{
    struct suspension *suspension = exchange->suspension;
    if (suspension == NULL) {
        return; /* the request has failed meanwhile, and waits for its error page */
    }
    if (suspension->resuming) {
        return;
    }
    suspension->resuming = true;
    worker_defer(exchange->worker, &suspension->task, on_resume);
}
