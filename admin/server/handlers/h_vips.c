/*
 * Virtual addresses by command: hand one to a node. What there are is GET /v1/virtualaddresses.
 */
#include "admin/server/server.h"

#include "proto/codec/json_path.h"

enum { NODE_NAME_MAX = 64 };

static void on_done(void *arg, int rc, uint64_t revision, const char *text)
{
    struct call *call = arg;
    (void)revision; /* nothing was written */
    call_ended(call, rc, text, rc == RC_OK ? json_pack("{s:b}", "moved", 1) : NULL);
}

void handle_vip_move(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    json_t *to;
    int rc = call_read_option(call, "to", JSON_STRING, "", &to, NULL);
    if (rc != RC_OK || json_string_length(to) == 0 || json_string_length(to) >= NODE_NAME_MAX) {
        json_decref(to);
        call_answer_problem(call, 400, NULL, NULL,
                            "expected {\"to\": \"NODE\"}, the name or id of a member");
        return;
    }
    call_hold(call);
    rc = view->ops->move_vip(view->ctx, call->match.id, text_of(to), on_done, call, &err);
    json_decref(to);
    if (rc != RC_OK) { /* else on_done goes on */
        call_refused(call, rc, &err);
    }
}
