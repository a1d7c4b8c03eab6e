/*
 * The thread that requests revocation lists and verifies them.
 */
#include "node/control/crls/crls_int.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/base/timesrc.h"
#include "node/base/url.h"
#include "node/control/routing/routing_egress.h"
#include "node/net/fetch.h"
#include "node/tls/tls_err.h"

#include <pthread.h>
#include <string.h>
#include <utlist.h>

enum {
    JOB_MS = 30000, /* with all redirects */
    REDIRECTS_MAX = 3,
    REDIRECT_URL_MAX = 4096,
    IDLE_POLL_MS = 60000,
};

struct crl_transfer {
    struct crl_fetcher *fetcher;
    struct fetch fetch;
    struct buf redirect;
    unsigned redirect_count;
    uint64_t deadline_ms;
    const char *denial; /* of the last address */
};

struct crl_fetcher {
    struct control *control;
    void (*done)(void *arg, struct crl_job *job);
    void *arg;
    struct fetch_client *client;
    pthread_t thread;
    uv_async_t wakeup;
    struct crl_job *running; /* the thread's */

    pthread_mutex_t lock; /* of the members below */
    pthread_cond_t decided;
    struct crl_job *submitted;
    struct crl_job *finished;
    struct crl_job *checked; /* the thread waits for the decision on its `address` */
    struct addr address;
    bool stops;
};

/* ---- the thread ---- */

static bool may_connect(const struct fetch *fetch, const struct addr *address)
{
    struct crl_job *job = fetch->owner;
    struct crl_fetcher *fetcher = job->transfer->fetcher;
    (void)pthread_mutex_lock(&fetcher->lock);
    job->transfer->denial = "the node is stopping";
    fetcher->checked = job;
    fetcher->address = *address;
    (void)uv_async_send(&fetcher->wakeup);
    while (fetcher->checked != NULL && !fetcher->stops) {
        (void)pthread_cond_wait(&fetcher->decided, &fetcher->lock);
    }
    fetcher->checked = NULL;
    (void)pthread_mutex_unlock(&fetcher->lock);
    return job->transfer->denial == NULL;
}

static void send_request(struct crl_job *job, const char *ca)
{
    struct crl_transfer *transfer = job->transfer;
    uint64_t now_ms = time_mono_ms();
    transfer->denial = NULL;
    transfer->fetch.url = job->url;
    transfer->fetch.ca = ca;
    transfer->fetch.timeout_ms =
        transfer->deadline_ms > now_ms ? (uint32_t)(transfer->deadline_ms - now_ms) : 1;
    fetch_start(transfer->fetcher->client, &transfer->fetch);
}

static void begin(struct crl_fetcher *fetcher, struct crl_job *job)
{
    struct crl_transfer *transfer = job->transfer = mem_new(sizeof(*transfer));
    transfer->fetcher = fetcher;
    transfer->deadline_ms = time_mono_ms() + JOB_MS;
    transfer->fetch = (struct fetch){.proxy_may_resolve = !job->is_restricted,
                                     .redirect = &transfer->redirect,
                                     .may_connect = may_connect,
                                     .owner = job};
    buf_init(&transfer->redirect, REDIRECT_URL_MAX);
    buf_init(&transfer->fetch.response, TLS_CRL_PEM_BYTES_MAX);
    DL_APPEND(fetcher->running, job);
    send_request(job, NULL);
}

/* Returns false if it has sent a further request. */
static bool follow_redirect(struct crl_job *job)
{
    struct crl_transfer *transfer = job->transfer;
    if (transfer->redirect_count++ == REDIRECTS_MAX) {
        (void)err_set(&job->error, RC_PEER, "more than %d redirects", (int)REDIRECTS_MAX);
        return true;
    }
    if (transfer->redirect.full || !url_has_plain_origin(transfer->redirect.data, true)) {
        (void)err_set(&job->error, RC_PEER,
                      "a redirect leads to no http:// or https:// URL, or to one with a user");
        return true;
    }
    mem_free(job->url);
    job->url = mem_strdup(transfer->redirect.data);
    send_request(job, NULL);
    return false;
}

/* The same result. */
static bool read_response(struct crl_job *job)
{
    const struct crl_transfer *transfer = job->transfer;
    const struct fetch *fetch = &transfer->fetch;
    job->received_bytes += fetch->response.len;
    if (fetch->rc == RC_AUTH && transfer->denial != NULL) {
        (void)err_set(&job->error, RC_AUTH, "%.100s: %s", fetch->error.text, transfer->denial);
    } else if (fetch->rc == RC_AUTH && fetch->ca == NULL && job->ca != NULL) {
        send_request(job, job->ca); /* a private CA often certifies its own server */
        return false;
    } else if (fetch->rc == RC_TOO_BIG) {
        (void)err_set(&job->error, RC_TOO_BIG, "the response has more than %d bytes",
                      (int)TLS_CRL_PEM_BYTES_MAX);
    } else if (fetch->rc != RC_OK) {
        job->error = fetch->error;
    } else if (fetch->status / 100 == 3 &&
               (transfer->redirect.len > 0 || transfer->redirect.full)) {
        return follow_redirect(job);
    } else if (fetch->status != 200) {
        (void)err_set(&job->error, RC_PEER, "the server responds with status %u", fetch->status);
    } else if (tls_crl_read(fetch->response.data, fetch->response.len, job->trust, &job->list,
                            &job->error) != RC_OK) {
        ascii_make_printable(job->error.text);
    }
    return true;
}

static void finish(struct crl_fetcher *fetcher, struct crl_job *job)
{
    DL_DELETE(fetcher->running, job);
    fetch_cancel(fetcher->client, &job->transfer->fetch);
    buf_deinit(&job->transfer->fetch.response);
    buf_deinit(&job->transfer->redirect);
    MEM_FREE(job->transfer);
    (void)pthread_mutex_lock(&fetcher->lock);
    DL_APPEND(fetcher->finished, job);
    (void)uv_async_send(&fetcher->wakeup);
    (void)pthread_mutex_unlock(&fetcher->lock);
}

static void *run(void *arg)
{
    struct crl_fetcher *fetcher = arg;
    (void)pthread_setname_np(pthread_self(), "skein-crls");
    for (bool stops = false; !stops;) {
        fetch_poll(fetcher->client, IDLE_POLL_MS);
        (void)pthread_mutex_lock(&fetcher->lock);
        struct crl_job *jobs = fetcher->submitted;
        fetcher->submitted = NULL;
        stops = fetcher->stops;
        (void)pthread_mutex_unlock(&fetcher->lock);
        for (struct crl_job *next = NULL; jobs != NULL; jobs = next) {
            next = jobs->next;
            begin(fetcher, jobs);
        }
        for (struct crl_job *job = fetcher->running, *next = NULL; job != NULL; job = next) {
            next = job->next;
            if (stops || (job->transfer->fetch.done && read_response(job))) {
                finish(fetcher, job);
            }
        }
    }
    tls_err_leave_thread();
    return NULL;
}

/* ---- the control thread ---- */

static void job_free(struct crl_job *job)
{
    mem_free(job->scope);
    mem_free(job->url);
    mem_free(job->ca);
    shared_unref(job->trust);
    shared_unref(job->list);
    mem_free(job);
}

static void on_wakeup(uv_async_t *handle)
{
    struct crl_fetcher *fetcher = handle->data;
    (void)pthread_mutex_lock(&fetcher->lock);
    struct crl_job *jobs = fetcher->finished;
    fetcher->finished = NULL;
    if (fetcher->checked != NULL) {
        const struct crl_job *job = fetcher->checked;
        job->transfer->denial = egress_provider_denial(fetcher->control->routing, job->scope,
                                                       job->writer, &fetcher->address);
        fetcher->checked = NULL;
        (void)pthread_cond_signal(&fetcher->decided);
    }
    (void)pthread_mutex_unlock(&fetcher->lock);
    for (struct crl_job *next = NULL; jobs != NULL; jobs = next) {
        next = jobs->next;
        fetcher->done(fetcher->arg, jobs);
        job_free(jobs);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct crl_fetcher *fetcher = handle->data;
    for (struct crl_job *job = fetcher->finished, *next = NULL; job != NULL; job = next) {
        next = job->next;
        job_free(job);
    }
    fetch_client_free(fetcher->client);
    (void)pthread_mutex_destroy(&fetcher->lock);
    (void)pthread_cond_destroy(&fetcher->decided);
    mem_free(fetcher);
}

struct crl_fetcher *crl_fetcher_start(struct control *control,
                                      void (*done)(void *arg, struct crl_job *job), void *arg,
                                      struct err_info *err)
{
    struct fetch_client *client = fetch_client_new(err);
    if (client == NULL) {
        return NULL;
    }
    struct crl_fetcher *fetcher = mem_new(sizeof(*fetcher));
    *fetcher = (struct crl_fetcher){.control = control, .done = done, .arg = arg, .client = client};
    (void)pthread_mutex_init(&fetcher->lock, NULL);
    (void)pthread_cond_init(&fetcher->decided, NULL);
    int status = uv_async_init(&control->loop, &fetcher->wakeup, on_wakeup);
    ASSERT(status == 0);
    fetcher->wakeup.data = fetcher;
    if (pthread_create(&fetcher->thread, NULL, run, fetcher) != 0) {
        (void)err_set(err, RC_NO_MEMORY, "the node cannot start a thread");
        uv_close((uv_handle_t *)&fetcher->wakeup, on_closed);
        return NULL;
    }
    return fetcher;
}

void crl_fetcher_submit(struct crl_fetcher *fetcher, struct crl_job *job)
{
    (void)pthread_mutex_lock(&fetcher->lock);
    DL_APPEND(fetcher->submitted, job);
    (void)pthread_mutex_unlock(&fetcher->lock);
    fetch_wake(fetcher->client);
}

void crl_fetcher_stop(struct crl_fetcher *fetcher)
{
    if (fetcher == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&fetcher->lock);
    fetcher->stops = true;
    (void)pthread_cond_signal(&fetcher->decided);
    (void)pthread_mutex_unlock(&fetcher->lock);
    fetch_wake(fetcher->client);
    (void)pthread_join(fetcher->thread, NULL);
    uv_close((uv_handle_t *)&fetcher->wakeup, on_closed);
}
