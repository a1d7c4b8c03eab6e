/*
 * GET /v1/incidents and POST /v1/alerts/test.
 */
#include "admin/server/server.h"
#include "proto/codec/json_path.h"

#include <strings.h>

enum { INCIDENTS_DEFAULT = 100, INCIDENTS_MAX = 10000 };

void handle_incidents(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    const char *namespace_ = NULL;
    const char *state = query_find(&call->query, "state");
    uint64_t limit = INCIDENTS_DEFAULT;
    int rc = access_namespace(&call->who, query_find(&call->query, "namespace"), &namespace_, &err);
    if (rc != RC_OK) {
        call_answer_error(call, rc, &err);
        return;
    }
    if (state != NULL && strcasecmp(state, "Open") != 0 && strcasecmp(state, "Closed") != 0) {
        call_answer_problem(call, 400, NULL, NULL, "state: expected Open or Closed");
        return;
    }
    if (query_number(&call->query, "limit", 1, INCIDENTS_MAX, &limit, &err) != RC_OK) {
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    json_t *found = NULL;
    if (view->ops->incidents != NULL) {
        found = view->ops->incidents(view->ctx, namespace_ != NULL ? namespace_ : "",
                                     state != NULL ? INCIDENTS_MAX : limit + 1);
    }
    json_t *items = json_array();
    for (size_t i = 0; i < json_array_size(found) && json_array_size(items) <= limit; i++) {
        json_t *item = json_array_get(found, i);
        if (state == NULL || strcasecmp(text_at(item, "state"), state) == 0) {
            (void)json_array_append(items, item);
        }
    }
    json_decref(found);
    bool is_truncated = json_array_remove(items, limit) == 0;
    call_answer_json(call, 200, NULL,
                     json_pack("{s:o,s:b}", "items", items, "truncated", is_truncated));
}

void handle_alerts_test(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    json_t *name;
    if (call_read_option(call, "name", JSON_STRING, "{\"name\": \"chat\"}", &name, &err) != RC_OK) {
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    int rc = view->ops->test_alerts != NULL
                 ? view->ops->test_alerts(view->ctx, json_string_value(name), call_answer_later,
                                          call, &err)
                 : err_set(&err, RC_NOT_FOUND, "this node sends no alerts");
    json_decref(name);
    if (rc == RC_OK) {
        call_hold(call);
    } else {
        call_answer_error(call, rc, &err);
    }
}
