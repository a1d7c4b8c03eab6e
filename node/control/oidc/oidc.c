/*
 * Connects the workers, the control thread and the provider thread.
 */
#include "node/control/oidc/oidc.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/base/url.h"
#include "node/control/keys/keyring.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "node/control/oidc/sign_out_rows.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/status/status.h"
#include "node/control/traffic/reports.h"
#include "node/control/traffic/tier.h"
#include "proto/validate/route_oidc.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

/*
 * Publishes this node's last failure with each Route's provider, and shows those of all nodes.
 * The node that writes a Route also tries its discovery, so that errors show before any request.
 */

enum { PROBE_MS = 30000, SHOW_MS = 10 * 60000, PROBES_PER_TICK = 64, LOG_BURST = 5 };
enum { REPORT_INTERVAL_MS = 1000, OUTAGE_MS = 2 * 60000 };

struct oidc_problem {
    char *route;
    bool is_outdated; /* the Route has changed, so the report must go */
    bool probes;      /* at due_ms; otherwise the report expires then */
    uint64_t due_ms;
    uint64_t next_report_ms; /* any visitor can cause an OIDC_REPORT, each with another text */
    char *text;              /* of the report */
    char *outage;            /* the last failure that no visitor can cause, or NULL */
    char *provider;          /* with it: "namespace/host" */
    uint64_t outage_ms;
    bool is_confirmed; /* a single failed sign-in may be chance */
    UT_hash_handle hh;
};

static void publish(const struct oidc *oidc, const char *route, const char *text)
{
    char subject[OBJECT_ID_MAX + 8];
    (void)snprintf(subject, sizeof(subject), "%s\toidc", route);
    (void)reports_publish(tier_reports(oidc->control->tier), subject, text);
}

static struct oidc_problem *find(struct oidc *oidc, const char *route, bool adds)
{
    struct oidc_problem *problem = NULL;
    HASH_FIND_STR(oidc->problems, route, problem);
    if (problem == NULL && adds) {
        problem = mem_new(sizeof(*problem));
        problem->route = mem_strdup(route);
        HASH_ADD_KEYPTR(hh, oidc->problems, problem->route, (unsigned)strlen(route), problem);
    }
    return problem;
}

static void forget(struct oidc *oidc, struct oidc_problem *problem)
{
    HASH_DEL(oidc->problems, problem);
    mem_free(problem->route);
    mem_free(problem->text);
    mem_free(problem->outage);
    mem_free(problem->provider);
    mem_free(problem);
}

static void oidc_problems_note(struct oidc *oidc, const struct oidc_record *request,
                               const struct oidc_record *result)
{
    static struct log_limit limit;
    const char *route = request->texts[OIDC_REQUEST_ROUTE];
    uint64_t operation = request->numbers[OIDC_REQUEST_OPERATION];
    uint64_t outcome = result->numbers[OIDC_RESULT_OUTCOME];
    bool has_warning = outcome == OIDC_OK && result->texts[OIDC_RESULT_ERROR][0] != '\0';
    /* Any visitor can bring a bad code, so that refusal must not hide another problem. */
    bool is_refusal =
        outcome == OIDC_REJECTED && (operation == OIDC_REFRESH || find(oidc, route, false) == NULL);
    bool failed = (outcome == OIDC_FAILED || has_warning || is_refusal) &&
                  oidc_route_of(oidc, request) != NULL;
    struct oidc_problem *problem = find(oidc, route, failed);
    uint32_t suppressed = 0;
    if (failed && operation == OIDC_REPORT) {
        if (time_mono_ms() < problem->next_report_ms) {
            return;
        }
        problem->next_report_ms = time_mono_ms() + REPORT_INTERVAL_MS;
    }
    if (failed) {
        problem->is_outdated = false;
        problem->probes = operation == OIDC_DISCOVER;
        problem->due_ms = time_mono_ms() + (problem->probes ? PROBE_MS : SHOW_MS);
        mem_free(problem->text);
        problem->text = mem_strdup(result->texts[OIDC_RESULT_ERROR]);
        publish(oidc, route, problem->text);
        if (log_limit_pass(&limit, LOG_BURST, &suppressed)) {
            log_warn("a request to an OpenID provider failed", "route=%s reason=\"%s\" more=%u",
                     route, result->texts[OIDC_RESULT_ERROR], suppressed);
        }
    } else if (problem != NULL && outcome == OIDC_OK &&
               (problem->probes || operation == OIDC_SIGN_IN || operation == OIDC_REFRESH)) {
        publish(oidc, route, "");
        forget(oidc, problem);
    }
}

/* Call it after oidc_problems_note. The routes of a namespace share the problem of a provider. */
static void note_outage(struct oidc *oidc, const struct provider_job *job)
{
    struct oidc_problem *problem = find(oidc, job->request->texts[OIDC_REQUEST_ROUTE], false);
    struct url_origin issuer;
    if (problem == NULL || oidc_route_of(oidc, job->request) == NULL ||
        !url_origin_parse(job->spec->issuer, &issuer)) {
        return;
    }
    problem->is_confirmed =
        job->request->numbers[OIDC_REQUEST_OPERATION] == OIDC_DISCOVER ||
        (problem->outage != NULL && time_mono_ms() < problem->outage_ms + SHOW_MS);
    problem->outage_ms = time_mono_ms();
    mem_free(problem->outage);
    mem_free(problem->provider);
    problem->outage = mem_strdup(job->result->texts[OIDC_RESULT_ERROR]);
    problem->provider = mem_printf("%s/%s", job->namespace_, issuer.host);
}

/* Hooks of the module. */
static void oidc_find_problems(void *self, struct findings *findings)
{
    const struct oidc *oidc = self;
    for (const struct oidc_problem *at = oidc->problems; at != NULL; at = at->hh.next) {
        struct problem_finding finding = {.code = PROBLEM_SignInFailing,
                                          .kind = "Route",
                                          .subject = at->route,
                                          .severity = SEVERITY_NOTICE};
        if (at->outage != NULL && at->is_confirmed && time_mono_ms() < at->outage_ms + OUTAGE_MS) {
            finding.kind = "OpenIdProvider";
            finding.subject = at->provider;
            finding.severity = SEVERITY_WARNING;
            findings_add(findings, &finding, "%s", at->outage);
        } else if (at->text != NULL) {
            findings_add(findings, &finding, "%s", at->text);
        }
    }
}

static void oidc_object_changed(void *self, const struct objects_change *change)
{
    struct oidc *oidc = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    if (!oidc->is_serving || object->kind->descriptor != &skein__route__descriptor) {
        return;
    }
    bool is_own = change->now != NULL && route_oidc((const void *)object->message->spec) != NULL &&
                  object->writer == gossip_origin(oidc->control->core).node;
    struct oidc_problem *problem = find(oidc, object->id, is_own);
    if (problem != NULL) {
        problem->is_outdated = true;
        MEM_FREE(problem->text);
        MEM_FREE(problem->outage);
        problem->probes = is_own;
        problem->due_ms = 0;
    }
}

static void drop_result(void *arg, struct oidc_record *result)
{
    (void)arg;
    oidc_record_free(result);
}

/* Returns false if the Route no longer has auth.oidc. */
static bool probe(struct oidc *oidc, const char *id)
{
    size_t mark = objects_mark(oidc->control->objects);
    const struct object *route = objects_find(oidc->control->objects, kind_by_name("Route"), id);
    const Skein__OidcAuth *spec =
        route != NULL ? route_oidc((const void *)route->message->spec) : NULL;
    if (spec != NULL) {
        char *client = proxy_oidc_id(id, spec);
        struct oidc_record *request = oidc_record_new(
            &(struct oidc_record){.numbers = {OIDC_DISCOVER}, .texts = {id, client}});
        oidc_run(oidc, request, drop_result, NULL);
        oidc_record_free(request);
        mem_free(client);
    }
    objects_release(oidc->control->objects, mark);
    return spec != NULL;
}

static void oidc_problems_tick(struct oidc *oidc)
{
    uint64_t now_ms = time_mono_ms();
    size_t probes = 0;
    for (struct oidc_problem *problem = oidc->problems, *next = NULL; problem != NULL;
         problem = next) {
        next = problem->hh.next;
        if (problem->due_ms > now_ms || (problem->probes && probes++ >= PROBES_PER_TICK)) {
            continue;
        }
        if (problem->is_outdated) {
            publish(oidc, problem->route, "");
        }
        problem->is_outdated = false;
        problem->due_ms = now_ms + PROBE_MS;
        if (!problem->probes || !probe(oidc, problem->route)) {
            publish(oidc, problem->route, "");
            forget(oidc, problem);
        }
    }
}

static void oidc_problems_free(struct oidc *oidc)
{
    while (oidc->problems != NULL) {
        forget(oidc, oidc->problems);
    }
}

static void oidc_status(const void *self, const struct object *object)
{
    const struct oidc *oidc = self;
    if (object->kind->descriptor != &skein__route__descriptor ||
        route_oidc((const void *)object->message->spec) == NULL) {
        return;
    }
    Skein__RouteStatus *status = (Skein__RouteStatus *)object->message->status;
    char subject[OBJECT_ID_MAX + 8];
    (void)snprintf(subject, sizeof(subject), "%s\toidc", object->id);
    json_t *reports = reports_about(tier_reports(oidc->control->tier), subject);
    for (void *at = json_object_iter(reports); at != NULL;
         at = json_object_iter_next(reports, at)) {
        const json_t *nodes = json_object_iter_value(at);
        char others[32] = "";
        if (json_array_size(nodes) > 1) {
            (void)snprintf(others, sizeof(others), " and %zu more", json_array_size(nodes) - 1);
        }
        status_append(&status->problems, &status->n_problems,
                      mem_printf("auth.oidc: %s (on %s%s)", json_object_iter_key(at),
                                 json_string_value(json_array_get(nodes, 0)), others));
    }
    json_decref(reports);
}

/* ---- calls and threads ---- */

/* The provider thread waits while the control thread applies the endpoint address policy. */
struct address_check {
    const char *namespace_;
    unsigned writer;
    const struct addr *address;
    const char *denial;
};

static const char stopping[] = "the node is starting or stopping";

/* ---- other threads ---- */

static bool submit_mt(struct proxy_oidc *port, struct oidc_call *call)
{
    struct oidc *oidc = CONTAINER_OF(port, struct oidc, port);
    (void)pthread_mutex_lock(&oidc->lock);
    bool is_open = !oidc->is_closed;
    if (is_open) {
        DL_APPEND(oidc->calls, call);
        (void)uv_async_send(&oidc->wakeup);
    }
    (void)pthread_mutex_unlock(&oidc->lock);
    return is_open;
}

static void copy_keys_mt(struct proxy_oidc *port, struct oidc_keys *ret_keys)
{
    struct oidc *oidc = CONTAINER_OF(port, struct oidc, port);
    (void)pthread_mutex_lock(&oidc->lock);
    *ret_keys = oidc->keys;
    (void)pthread_mutex_unlock(&oidc->lock);
}

static void on_finished_mt(void *ctx, struct provider_job *job)
{
    struct oidc *oidc = ctx;
    (void)pthread_mutex_lock(&oidc->lock);
    DL_APPEND(oidc->finished, job);
    (void)uv_async_send(&oidc->wakeup);
    (void)pthread_mutex_unlock(&oidc->lock);
}

static const char *deny_mt(void *ctx, const char *namespace_, unsigned writer,
                           const struct addr *address)
{
    struct oidc *oidc = ctx;
    struct address_check check = {namespace_, writer, address, stopping};
    (void)pthread_mutex_lock(&oidc->lock);
    oidc->check = &check;
    (void)uv_async_send(&oidc->wakeup);
    while (oidc->check != NULL && !oidc->is_closed) {
        (void)pthread_cond_wait(&oidc->decided, &oidc->lock);
    }
    oidc->check = NULL;
    (void)pthread_mutex_unlock(&oidc->lock);
    return check.denial;
}

/* ---- jobs ---- */

const struct object *oidc_route_of(const struct oidc *oidc, const struct oidc_record *request)
{
    const struct object *route = objects_find(oidc->control->objects, kind_by_name("Route"),
                                              request->texts[OIDC_REQUEST_ROUTE]);
    const Skein__OidcAuth *spec =
        route != NULL ? route_oidc((const void *)route->message->spec) : NULL;
    if (spec == NULL || spec->issuer == NULL || spec->client_id == NULL) {
        return NULL;
    }
    char *id = proxy_oidc_id(route->id, spec);
    bool is_same = strcmp(id, request->texts[OIDC_REQUEST_CLIENT]) == 0;
    mem_free(id);
    return is_same ? route : NULL;
}

/* The job has its `done`. The admin API has no namespace. */
static void submit(struct oidc *oidc, struct provider_job job, const Skein__OidcAuth *spec,
                   const char *route_id, const struct oidc_record *request)
{
    struct err_info err = {0};
    if (oidc->providers == NULL) {
        oidc->providers =
            providers_start(&(struct provider_ops){deny_mt, on_finished_mt, oidc}, &err);
    }
    job.request = oidc_record_new(request);
    if (oidc->providers == NULL) {
        struct oidc_record *result = provider_failure(OIDC_FAILED, err.text);
        oidc_problems_note(oidc, job.request, result);
        oidc_record_free(job.request);
        job.done(job.arg, result);
        return;
    }
    job.spec = (void *)message_copy(&spec->base);
    job.namespace_ = mem_strndup(route_id, strcspn(route_id, "/"));
    job.is_restricted =
        egress_restricts_provider(oidc->control->routing, job.namespace_, job.writer);
    providers_submit(oidc->providers, mem_dup(&job, sizeof(job)));
}

void oidc_run(struct oidc *oidc, const struct oidc_record *request,
              void (*done)(void *arg, struct oidc_record *result), void *arg)
{
    const struct object *route = oidc->is_serving ? oidc_route_of(oidc, request) : NULL;
    if (route == NULL) {
        done(arg,
             provider_failure(OIDC_BUSY, oidc->is_serving ? "the route has changed" : stopping));
        return;
    }
    struct provider_job job = {
        .writer = (unsigned)route->message->metadata->written_by, .done = done, .arg = arg};
    submit(oidc, job, route_oidc((const void *)route->message->spec), route->id, request);
}

void oidc_fetch_keys(struct oidc *oidc, const Skein__OidcAuth *spec,
                     void (*done)(void *arg, struct oidc_record *result), void *arg)
{
    if (!oidc->is_serving) {
        done(arg, provider_failure(OIDC_BUSY, stopping));
        return;
    }
    submit(oidc, (struct provider_job){.done = done, .arg = arg}, spec, "",
           &(struct oidc_record){.numbers = {OIDC_KEYS}});
}

static void finish_job(struct oidc *oidc, struct provider_job *job)
{
    char *secret = job->spec->client_secret;
    uint64_t operation = job->request->numbers[OIDC_REQUEST_OPERATION];
    if (operation < OIDC_OPERATIONS) {
        oidc->counts[operation][job->result->numbers[OIDC_RESULT_OUTCOME]]++;
    }
    if (oidc->is_serving) {
        oidc_problems_note(oidc, job->request, job->result);
    }
    if (oidc->is_serving && job->is_outage) {
        note_outage(oidc, job);
    }
    job->done(job->arg, job->result);
    mem_wipe(secret, secret != NULL ? strlen(secret) : 0);
    message_free(&job->spec->base);
    mem_free(job->namespace_);
    oidc_record_free(job->request);
    mem_free(job);
}

static void finish_call(void *arg, struct oidc_record *result)
{
    struct oidc_call *call = arg;
    call->result = result;
    call->done(call);
}

static void start_call(struct oidc *oidc, struct oidc_call *call)
{
    const struct oidc_record *request = call->request;
    uint64_t operation = request->numbers[OIDC_REQUEST_OPERATION];
    if (!oidc->is_serving) {
        finish_call(call, provider_failure(OIDC_BUSY, stopping));
    } else if (operation == OIDC_REPORT) {
        struct oidc_record *result =
            provider_failure(OIDC_FAILED, request->texts[OIDC_REQUEST_GRANT]);
        oidc_problems_note(oidc, request, result);
        finish_call(call, result);
    } else if (operation == OIDC_RECORD_END) {
        sign_out_rows_add(oidc->sign_outs, call);
    } else if (operation == OIDC_REFRESH) {
        oidc_refreshes_submit(oidc->refreshes, call);
    } else {
        if (operation == OIDC_SIGN_OUT) {
            oidc_refreshes_forget(oidc->refreshes, request);
        }
        oidc_run(oidc, request, finish_call, call);
    }
}

static void on_wakeup(uv_async_t *handle)
{
    struct oidc *oidc = handle->data;
    (void)pthread_mutex_lock(&oidc->lock);
    struct oidc_call *calls = oidc->calls;
    struct provider_job *jobs = oidc->finished;
    struct address_check *check = oidc->check;
    oidc->calls = NULL;
    oidc->finished = NULL;
    if (check != NULL) {
        check->denial = egress_provider_denial(oidc->control->routing, check->namespace_,
                                               check->writer, check->address);
        oidc->check = NULL;
        (void)pthread_cond_signal(&oidc->decided);
    }
    (void)pthread_mutex_unlock(&oidc->lock);
    for (struct provider_job *next = NULL; jobs != NULL; jobs = next) {
        next = jobs->next;
        finish_job(oidc, jobs);
    }
    for (struct oidc_call *next = NULL; calls != NULL; calls = next) {
        next = calls->next;
        start_call(oidc, calls);
    }
}

/* ---- life cycle ---- */

static int oidc_new(struct control *control, struct err_info *err UNUSED)
{
    struct oidc *oidc = mem_new(sizeof(*oidc));
    oidc->port.submit = submit_mt;
    oidc->port.copy_keys = copy_keys_mt;
    oidc->control = control;
    oidc->refreshes = oidc_refreshes_new(oidc);
    oidc->sign_outs = sign_out_rows_new(control, &oidc->port);
    (void)pthread_mutex_init(&oidc->lock, NULL);
    (void)pthread_cond_init(&oidc->decided, NULL);
    int status = uv_async_init(&control->loop, &oidc->wakeup, on_wakeup);
    ASSERT(status == 0);
    oidc->wakeup.data = oidc;
    control->oidc = oidc;
    return RC_OK;
}

static void oidc_update_keys(struct oidc *oidc)
{
    struct oidc_keys keys;
    keyring_session_keys(oidc->control->keyring, &keys);
    if (!crypto_equal(&keys, &oidc->keys, sizeof(keys))) {
        (void)pthread_mutex_lock(&oidc->lock);
        memcpy(&oidc->keys, &keys, sizeof(keys));
        (void)pthread_mutex_unlock(&oidc->lock);
        atomic_fetch_add(&oidc->port.keys_version, 1);
    }
    mem_wipe(&keys, sizeof(keys));
}

static void oidc_attach(void *self, struct control *control)
{
    struct oidc *oidc = self;
    oidc->is_serving = true;
    oidc_update_keys(oidc);
    sign_out_rows_turn(oidc->sign_outs);
    proxy_set_oidc(control->proxy, &oidc->port);
}

static void oidc_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    const struct oidc *oidc = self;
    sign_out_rows_changed(oidc->sign_outs, row);
}

static void oidc_turn(void *self, struct control *control UNUSED)
{
    const struct oidc *oidc = self;
    sign_out_rows_turn(oidc->sign_outs);
}

static void oidc_tick(void *self, struct control *control UNUSED)
{
    struct oidc *oidc = self;
    if (!oidc->is_serving) {
        return;
    }
    oidc_update_keys(oidc);
    oidc_refreshes_tick(oidc->refreshes);
    sign_out_rows_tick(oidc->sign_outs);
    oidc_problems_tick(oidc);
}

static void oidc_metrics(const void *self, struct buf *out)
{
    const struct oidc *oidc = self;
    static const char metric[] = "skein_auth_oidc_operations_total";
    static const char *const operations[] = {"discovery", "sign_in", "refresh", "logout"};
    static const char *const outcomes[] = {"failed", "ok", "rejected", "limited"};
    text_family(out, metric, "counter",
                "Operations of auth.oidc that this node ran with a provider.");
    for (size_t i = 0; i < OIDC_OPERATIONS; i++) {
        for (size_t j = 0; j < OIDC_OUTCOMES; j++) {
            text_sample(out, metric, TEXT_LABELS("operation", operations[i], "result", outcomes[j]),
                        oidc->counts[i][j]);
        }
    }
    sign_out_rows_metrics(oidc->sign_outs, out);
}

static void oidc_stop(void *self)
{
    struct oidc *oidc = self;
    oidc->is_serving = false;
    (void)pthread_mutex_lock(&oidc->lock);
    oidc->is_closed = true;
    (void)pthread_cond_signal(&oidc->decided);
    (void)pthread_mutex_unlock(&oidc->lock);
    providers_stop(oidc->providers);
    oidc->providers = NULL;
    on_wakeup(&oidc->wakeup);
    oidc_refreshes_stop(oidc->refreshes);
    sign_out_rows_stop(oidc->sign_outs);
    uv_close((uv_handle_t *)&oidc->wakeup, NULL);
}

static void oidc_free(void *self)
{
    struct oidc *oidc = self;
    oidc_refreshes_free(oidc->refreshes);
    sign_out_rows_free(oidc->sign_outs);
    oidc_problems_free(oidc);
    (void)pthread_mutex_destroy(&oidc->lock);
    (void)pthread_cond_destroy(&oidc->decided);
    mem_wipe(&oidc->keys, sizeof(oidc->keys));
    mem_free(oidc);
}

static void oidc_on_use_keys(void *self, const struct key_ring *ring UNUSED)
{
    oidc_update_keys(self);
}

MODULE(oidc) = {
    .start = oidc_new,
    .use_keys = oidc_on_use_keys,
    .attach = oidc_attach,
    .object_changed = oidc_object_changed,
    .row_changed = oidc_row_changed,
    .turn = oidc_turn,
    .tick = oidc_tick,
    .ticks_when_retired = true,
    .problems = oidc_find_problems,
    .status = oidc_status,
    .metrics = oidc_metrics,
    .stop = oidc_stop,
    .free = oidc_free,
};
