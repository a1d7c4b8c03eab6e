/*
 * Compares the health checks of Endpoints with that of their Backend.
 */
#include "admin/server/plan.h"

#include "proto/validate/checks.h"

struct override_check {
    const struct plan_requests *requests;
    const Skein__BackendSpec *backend;
    struct faults faults;
};

/* An Endpoint that the write names is checked with its own request. */
static bool check_stored_endpoint(void *arg, const struct object *object)
{
    struct override_check *check = arg;
    const Skein__EndpointSpec *spec = (const void *)object->message->spec;
    if (spec->health_check != NULL && spec->address != NULL &&
        plan_requests_find(check->requests, object->kind, object->id) == NULL) {
        size_t mark = faults_enter(&check->faults, "endpoints");
        (void)faults_enter_key(&check->faults, spec->address);
        check_endpoint_health(&check->faults, spec->health_check, check->backend);
        faults_leave(&check->faults, mark);
    }
    return true;
}

/* The spec that the Endpoint's Backend has after the write, or NULL if there is none. */
static const Skein__BackendSpec *
backend_of(const struct view *view, const struct plan_requests *requests, const char *endpoint_id)
{
    const struct kind *kind = kind_by_name("Backend");
    char id[OBJECT_ID_MAX + 1];
    const struct plan_request *request =
        plan_requests_find(requests, kind, endpoint_backend_id(endpoint_id, id));
    const struct object *stored = request == NULL ? view_find(view, kind, id) : NULL;
    const struct object_message *message = stored != NULL ? stored->message : NULL;
    message = request != NULL ? request->message : message;
    return message != NULL ? (const void *)message->spec : NULL;
}

void plan_check_overrides(const struct view *view, const struct plan_requests *requests,
                          const struct plan_request *request, struct problem *problem)
{
    const void *spec = request->message->spec;
    const Skein__EndpointCheck *own =
        kind_is_endpoint(request->kind) ? ((const Skein__EndpointSpec *)spec)->health_check : NULL;
    if (own == NULL && (!kind_is_backend(request->kind) || request->sets_endpoints)) {
        return;
    }
    struct override_check check = {.requests = requests};
    faults_init(&check.faults);
    (void)faults_enter(&check.faults, "spec");
    if (own != NULL) {
        check_endpoint_health(&check.faults, own, backend_of(view, requests, request->id));
    } else {
        check.backend = spec;
        view_endpoints(view, request->id, check_stored_endpoint, &check);
    }
    plan_report_faults(request, &check.faults, problem);
    faults_deinit(&check.faults);
}
