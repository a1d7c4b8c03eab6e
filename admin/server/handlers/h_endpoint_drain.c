/*
 * POST /v1/namespaces/{namespace}/endpoints/{name}/drain and /undrain, which write and delete the
 * EndpointDrain of that name.
 */
#include "admin/server/show.h"
#include "admin/server/write.h"

#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "proto/codec/manifest.h"
#include "proto/validate/validate.h"

#include <string.h>

static const struct kind *drains(void)
{
    return kind_by_name("EndpointDrain");
}

/* The id in the path, with its address in canonical form. Free it with mem_free. */
static char *canonical_id(const struct call *call)
{
    const char *id = call->match.id;
    const char *address = endpoint_address_slash(id) + 1; /* the id has a namespace */
    char canonical[ENDPOINT_ADDRESS_MAX];
    return backend_address_canonical(address, canonical, NULL) == RC_OK
               ? mem_printf("%.*s%s", (int)(address - id), id, canonical)
               : mem_strdup(id);
}

static int missing(const char *id, struct err_info *err)
{
    const char *name = strchr(id, '/') + 1; /* the id has a namespace */
    const char *hint = "";
    if (strchr(name, '/') == NULL) {
        hint = "; an Endpoint's name is BACKEND/ADDRESS";
    } else if (endpoint_address_is_ip(strchr(name, '/') + 1)) {
        hint = "; an address behind a DNS name cannot be drained alone: stop its server, or remove "
               "it from DNS";
    }
    return err_set(err, RC_NOT_FOUND, "there is no Endpoint \"%s\" in namespace %.*s%s", name,
                   (int)(name - 1 - id), id, hint);
}

/* A second drain keeps the reason of the first, unless it gives one. */
static int request_drain(struct write *write, const char *id, struct problem *problem,
                         struct err_info *err)
{
    const struct view *view = &write->call->admin->view;
    if (view_find(view, kind_by_name("Endpoint"), id) == NULL) {
        return missing(id, err);
    }
    const struct object *present = view_find(view, drains(), id);
    json_t *document = present != NULL ? show_bare(view, present) : json_object();
    json_t *reason = json_object_get(write->input, "reason");
    if (reason != NULL) {
        (void)json_object_set_new(document, "spec", json_pack("{s:O}", "reason", reason));
    }
    bool good = plan_read(document, drains(), id, NULL, &write->requests, problem);
    json_decref(document);
    return good ? RC_OK : RC_INVALID;
}

static int prepare_drain(struct write *write, struct problem *problem, struct err_info *err)
{
    char *id = canonical_id(write->call);
    write->strict |= !json_is_true(json_object_get(write->input, "force"));
    plan_requests_deinit(&write->requests);
    int rc = request_drain(write, id, problem, err);
    mem_free(id);
    return rc;
}

static int prepare_undrain(struct write *write, struct problem *problem, struct err_info *err)
{
    (void)problem;
    const struct view *view = &write->call->admin->view;
    char *id = canonical_id(write->call);
    bool exists = view_find(view, kind_by_name("Endpoint"), id) != NULL ||
                  view_find(view, drains(), id) != NULL;
    plan_requests_deinit(&write->requests);
    if (exists) {
        write->requests.deletes = true;
        plan_put_request(drains(), id, NULL, &write->requests);
    }
    int rc = exists ? RC_OK : missing(id, err);
    mem_free(id);
    return rc;
}

/* Returns NULL if the body is not empty and not a DrainEndpointRequest. */
static json_t *read_options(const struct call *call)
{
    json_t *options = NULL;
    struct err_info err = {0};
    if (call->body.len == 0) {
        return json_object();
    }
    if (json_parse(call->body.data, call->body.len, &options, &err) != RC_OK ||
        json_unpack_ex(options, NULL, JSON_VALIDATE_ONLY, "{s?b, s?s !}", "force", "reason") != 0) {
        json_decref(options);
        return NULL;
    }
    return options;
}

static void handle(struct call *call, int (*prepare)(struct write *write, struct problem *problem,
                                                     struct err_info *err))
{
    json_t *options = read_options(call);
    if (options == NULL) {
        call_answer_problem(call, 400, NULL, NULL,
                            "expected no body, or one such as {\"reason\": \"kernel update\", "
                            "\"force\": true}");
        return;
    }
    struct write *write = write_new(call, prepare);
    write->input = options;
    write->is_deliberate = true;
    write_start(write);
}

void handle_endpoint_drain(struct call *call)
{
    handle(call, prepare_drain);
}

void handle_endpoint_undrain(struct call *call)
{
    handle(call, prepare_undrain);
}
