/*
 * Visits every list of header edits that a Route can have.
 */
#include "proto/validate/header_conditions.h"

static void add_list(struct conditional_edits *list, Skein__HeaderAction *const *edits,
                     size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (edits[i]->when != NULL && list->count++ < HEADER_CONDITIONS_MAX) {
            list->items[list->count - 1] = edits[i];
        }
    }
}

void conditional_edits_add(struct conditional_edits *list, const Skein__HeaderActions *headers)
{
    if (headers != NULL) {
        add_list(list, headers->request, headers->n_request);
        add_list(list, headers->response, headers->n_response);
    }
}

void conditional_edits_add_route(struct conditional_edits *list, const Skein__RouteSpec *route)
{
    conditional_edits_add(list, route->headers);
    for (size_t i = 0; i < route->n_to; i++) {
        conditional_edits_add(list, route->to[i]->headers);
    }
    if (route->fallback != NULL) {
        add_list(list, route->fallback->request_headers, route->fallback->n_request_headers);
    }
    const Skein__ErrorBackend *errors = route->error_backend;
    if (errors != NULL) {
        add_list(list, errors->request_headers, errors->n_request_headers);
    }
    const Skein__ForwardAuth *forward = route->auth != NULL ? route->auth->forward : NULL;
    if (forward != NULL) {
        add_list(list, forward->request_headers, forward->n_request_headers);
    }
}

void check_conditional_edits(struct faults *faults, const Skein__RouteSpec *route)
{
    struct conditional_edits list = {0};
    conditional_edits_add_route(&list, route);
    if (list.count > HEADER_CONDITIONS_MAX) {
        fault_add(faults, "has %zu header edits with `when`; at most %d are accepted", list.count,
                  HEADER_CONDITIONS_MAX);
    }
}
