/*
 * Keys of the cluster: which there are and who has them, and a new one. No secret passes here.
 */
#include "admin/server/server.h"

#include "proto/codec/scalar.h"

static const uint64_t keep_default_ms = 24 * 3600 * UINT64_C(1000);
static const uint64_t keep_max_ms = 90 * 24 * 3600 * UINT64_C(1000);

void handle_keys(struct call *call)
{
    const struct view *view = &call->admin->view;
    call_answer_json(call, 200, NULL, view->ops->keys(view->ctx));
}

static int read_keep(const struct call *call, uint64_t *ret_ms, struct err_info *err)
{
    json_t *keep;
    int rc = call_read_option(call, "keep", JSON_STRING, "{\"keep\": \"24h\"}", &keep, err);
    *ret_ms = keep_default_ms;
    if (rc == RC_OK && keep != NULL) {
        rc = duration_parse(json_string_value(keep), ret_ms, err);
    }
    if (rc == RC_OK && *ret_ms > keep_max_ms) {
        rc = err_set(err, RC_INVALID, "keep: at most 90d are accepted");
    }
    json_decref(keep);
    return rc;
}

static void on_done(void *arg, int rc, uint64_t revision, const char *text)
{
    struct call *call = arg;
    const struct view *view = &call->admin->view;
    (void)revision;
    call_ended(call, rc, text, view->ops->keys(view->ctx));
}

void handle_keys_rotate(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    uint64_t keep_ms = 0;
    if (read_keep(call, &keep_ms, &err) != RC_OK) {
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    call_hold(call);
    int rc = view->ops->rotate_key(view->ctx, keep_ms, on_done, call, &err);
    if (rc != RC_OK) { /* else on_done goes on */
        call_refused(call, rc, &err);
    }
}
