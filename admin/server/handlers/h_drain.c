/*
 * POST /v1/nodes/{name}/drain and /undrain: spec.drain of that Node object, which is made if there
 * is none, after a look at who would be left. The name may be the id of a member.
 */
#include "admin/server/show.h"
#include "admin/server/write.h"

#include "proto/codec/diff.h"
#include "proto/codec/json.h"

/* The object as it would be written by hand. */
static json_t *with_drain(const struct view *view, const char *name, bool drain)
{
    const struct object *object = view_find(view, kind_by_name("Node"), name);
    json_t *shown = object != NULL ? show_bare(view, object) : json_object();
    json_t *patch = json_pack("{s:{s:b}}", "spec", "drain", drain ? 1 : 0);
    json_t *document = json_merge_patch(shown, patch);
    json_decref(patch);
    json_decref(shown);
    return document;
}

static int prepare(struct write *write, struct problem *problem, struct err_info *err, bool drain)
{
    const struct call *call = write->call;
    const struct view *view = &call->admin->view;
    char name[ADMIN_NAME_MAX];
    int rc = view->ops->drain_check(view->ctx, call->match.id, drain, name, err);
    if (rc == RC_CONFLICT) {
        bool forced = json_is_true(write->input);
        rc = forced ? RC_OK : RC_EXISTS; /* 409, where a precondition would be 412 */
    }
    if (rc != RC_OK) {
        return rc;
    }
    json_t *document = with_drain(view, name, drain);
    plan_requests_deinit(&write->requests);
    bool good = plan_read(document, kind_by_name("Node"), name, NULL, &write->requests, problem);
    json_decref(document);
    return good ? RC_OK : RC_INVALID;
}

static int prepare_drain(struct write *write, struct problem *problem, struct err_info *err)
{
    return prepare(write, problem, err, true);
}

static int prepare_undrain(struct write *write, struct problem *problem, struct err_info *err)
{
    return prepare(write, problem, err, false);
}

static void handle(struct call *call,
                   int (*prepare_it)(struct write *write, struct problem *problem,
                                     struct err_info *err))
{
    struct err_info err = {0};
    json_t *force;
    if (call_read_option(call, "force", JSON_TRUE, "{\"force\": true}", &force, &err) != RC_OK) {
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    struct write *write = write_new(call, prepare_it);
    write->input = force;
    write->is_single = true;
    write->is_deliberate = true;
    write_start(write);
}

void handle_drain(struct call *call)
{
    handle(call, prepare_drain);
}

void handle_undrain(struct call *call)
{
    handle(call, prepare_undrain);
}
