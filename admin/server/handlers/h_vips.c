/*
 * Virtual addresses by command: hand one to a node. What there are is GET /v1/virtualaddresses.
 */
#include "admin/server/server.h"

#include "proto/codec/manifest.h"

#include <stdio.h>
#include <string.h>

enum { NODE_NAME_MAX = 64 };

/* {"to": "name"} */
static int read_target(const struct call *call, char ret_to[NODE_NAME_MAX], struct err_info *err)
{
    json_t *body = NULL;
    int rc =
        call->body.len == 0 ? RC_INVALID : json_parse(call->body.data, call->body.len, &body, err);
    const char *to = rc == RC_OK ? json_string_value(json_object_get(body, "to")) : NULL;
    if (to == NULL || json_object_size(body) != 1 || strlen(to) == 0 ||
        strlen(to) >= NODE_NAME_MAX) {
        rc = err_set(err, RC_INVALID, "expected {\"to\": \"NODE\"}, the name or id of a member");
    } else {
        (void)snprintf(ret_to, NODE_NAME_MAX, "%s", to);
    }
    json_decref(body);
    return rc;
}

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
    char to[NODE_NAME_MAX];
    if (read_target(call, to, &err) != RC_OK) {
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    call_hold(call);
    int rc = view->ops->move_vip(view->ctx, call->match.id, to, on_done, call, &err);
    if (rc != RC_OK) { /* else on_done goes on */
        call_refused(call, rc, &err);
    }
}
