/*
 * Calls a function on a worker's thread; see worker.h.
 */
#include "node/base/mem.h"
#include "node/proxy/worker/proxy_int.h"

struct worker_call {
    struct worker_callback callback;
    struct worker *worker;
    worker_call_fn *run;
    _Alignas(max_align_t) char arg[];
};

static void on_call_mail(struct worker_mail *mail)
{
    struct worker_call *call = CONTAINER_OF(mail, struct worker_call, callback.mail);
    call->run(call->worker, call->arg);
    mem_free(call);
}

bool worker_call_mt(struct worker *worker, worker_call_fn *run, const void *arg, size_t size)
{
    struct worker_call *call = mem_new(sizeof(*call) + size);
    *call = (struct worker_call){
        .callback = {{.kind = WORKER_MAIL_CALLBACK}, on_call_mail}, .worker = worker, .run = run};
    if (size != 0) {
        memcpy(call->arg, arg, size);
    }
    bool is_sent = worker_send_mt(worker, &call->callback.mail);
    if (!is_sent) {
        mem_free(call);
    }
    return is_sent;
}

void workers_call_mt(const struct proxy *proxy, worker_call_fn *run, const void *arg, size_t size)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        (void)worker_call_mt(proxy->workers[i], run, arg, size);
    }
}
