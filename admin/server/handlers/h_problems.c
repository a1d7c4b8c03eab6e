/*
 * GET /v1/problems.
 */
#include "admin/server/server.h"

void handle_problems(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    const char *namespace_ = NULL;
    int rc = access_namespace(&call->who, query_find(&call->query, "namespace"), &namespace_, &err);
    if (rc != RC_OK) {
        call_answer_error(call, rc, &err);
        return;
    }
    json_t *items = view->ops->problems != NULL
                        ? view->ops->problems(view->ctx, namespace_ != NULL ? namespace_ : "")
                        : json_array();
    call_answer_json(call, 200, NULL, json_pack("{s:o}", "items", items));
}
