/*
 * Keeps the references to AddressLists intact. A namespace token learns nothing about the objects
 * of other namespaces from these errors.
 */
#include "admin/server/plan.h"

#include "proto/address_list.h"

#include <string.h>

struct list_check {
    const struct view *view;
    const struct plan_requests *requests;
    const struct plan_request *request;
    struct faults faults;
};

static const Skein__AddressListSpec *list_after_write(const struct list_check *check,
                                                      const char *id)
{
    const struct kind *kind = kind_by_name("AddressList");
    const struct plan_request *request = plan_requests_find(check->requests, kind, id);
    if (request != NULL) {
        return address_list_spec(request->message);
    }
    const struct object *stored = view_find(check->view, kind, id);
    return stored != NULL ? address_list_spec(stored->message) : NULL;
}

static void check_reference(void *arg, const struct list_reference *reference)
{
    struct list_check *check = arg;
    const char *user = check->request->id;
    const Skein__AddressListSpec *list = list_after_write(check, reference->id);
    if (list != NULL && address_list_allows(reference->id, list, user)) {
        return;
    }
    static const Skein__AddressListSpec no_grants = SKEIN__ADDRESS_LIST_SPEC__INIT;
    fault_field(&check->faults, reference->path, "there is no AddressList \"%s\"%s", reference->id,
                address_list_allows(reference->id, &no_grants, user)
                    ? ""
                    : " whose allowNamespaces includes this namespace");
}

/* An object that the write names is checked with its own request. */
static bool check_stored_user(void *arg, const struct object *user)
{
    struct list_check *check = arg;
    const char *id = check->request->id;
    const Skein__AddressListSpec *list = address_list_spec(check->request->message);
    if ((list != NULL && address_list_allows(id, list, user->id)) ||
        plan_requests_find(check->requests, user->kind, user->id) != NULL) {
        return true;
    }
    const char *field = list != NULL ? "spec.allowNamespaces" : NULL;
    const char *advice = list != NULL ? "allow its namespace, or remove that reference first"
                                      : "remove that reference first";
    if (check->requests->tenant == 0 || strncmp(id, user->id, strcspn(id, "/") + 1) == 0) {
        fault_field(&check->faults, field, "%s %s names this list; %s", user->kind->name, user->id,
                    advice);
    } else {
        fault_field(&check->faults, field, "an object outside this namespace names this list; %s",
                    advice);
    }
    return false;
}

/* Whether the request deletes a stored list or may take a grant away. */
static bool restricts_list(const struct view *view, const struct plan_request *request)
{
    const struct object *stored = view_find(view, request->kind, request->id);
    const Skein__AddressListSpec *next = address_list_spec(request->message);
    if (stored == NULL || next == NULL) {
        return stored != NULL;
    }
    const Skein__AddressListSpec *before = address_list_spec(stored->message);
    bool restricts = before->n_allow_namespaces > next->n_allow_namespaces;
    for (size_t i = 0; !restricts && i < before->n_allow_namespaces; i++) {
        restricts = strcmp(before->allow_namespaces[i], next->allow_namespaces[i]) != 0;
    }
    return restricts;
}

void plan_check_lists(const struct view *view, const struct plan_requests *requests,
                      const struct plan_request *request, struct problem *problem)
{
    struct list_check check = {.view = view, .requests = requests, .request = request};
    faults_init(&check.faults);
    if (request->kind->descriptor != &skein__address_list__descriptor) {
        list_references_each(request->message != NULL ? request->message->spec : NULL, request->id,
                             check_reference, &check);
    } else if (view->ops->each_list_user != NULL && restricts_list(view, request)) {
        view->ops->each_list_user(view->ctx, request->id, check_stored_user, &check);
    }
    plan_report_faults(request, &check.faults, problem);
    faults_deinit(&check.faults);
}
