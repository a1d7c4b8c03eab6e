/*
 * A data-plane thread; see worker.h.
 */
#include "node/proxy/worker/worker.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/worker/proxy_int.h"

#include <sched.h>
#include <utlist.h>

void worker_accept_again(struct worker *worker)
{
    struct acceptor *acceptor;
    worker->accepting_paused = false;
    conn_slots_set_waiting(&worker->slots, false); /* until a listener reports otherwise */
    DL_FOREACH (worker->listening, acceptor) {
        acceptor_resume(acceptor);
    }
}

const char *worker_date(struct worker *worker)
{
    return http_date_text(&worker->date, time_wall_ms());
}

const struct proxy_defaults *worker_defaults(struct worker *worker)
{
    return &worker_settings(worker)->defaults;
}

bool worker_shed(struct worker *worker, enum overload_resource resource,
                 const struct addr *newcomer)
{
    size_t count = overload_shed(&worker->overload, resource, newcomer, worker_now(worker));
    stat_add(&worker->stats, STAT_CLIENT_SHED, count);
    return count != 0;
}

void worker_shed_elsewhere(struct worker *worker)
{
    const struct proxy *proxy = worker->proxy;
    size_t first = (size_t)(rng_next(&worker->io.rng) % proxy->worker_count);
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct worker *other = proxy->workers[(first + i) % proxy->worker_count];
        if (counter_read(&other->stats.clients) > worker->client_count) {
            worker_post_mt(other, WORKER_MAIL_SHED, NULL);
            return;
        }
    }
}

bool worker_send_mt(struct worker *worker, struct worker_mail *message)
{
    bool may_drop = message->kind == WORKER_MAIL_ENDPOINT_GONE ||
                    message->kind == WORKER_MAIL_PING || message->kind == WORKER_MAIL_SHED;
    int rc = io_loop_post_mt(&worker->io, &message->mail);
    while (rc == RC_FULL && !may_drop) {
        (void)sched_yield(); /* the worker empties its box, however busy it is */
        rc = io_loop_post_mt(&worker->io, &message->mail);
    }
    return rc == RC_OK;
}

void worker_post_mt(struct worker *worker, enum worker_mail_kind kind, struct endpoint *endpoint)
{
    struct worker_mail *message = mem_new(sizeof(*message));
    message->kind = kind;
    message->endpoint = endpoint;
    if (endpoint != NULL) {
        endpoint_ref(endpoint);
    }
    if (!worker_send_mt(worker, message)) {
        endpoint_unref(endpoint);
        mem_free(message);
    }
}
