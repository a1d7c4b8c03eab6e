/*
 * Reads the API server's OpenAPI documents, which have the defaults of fields that the model does
 * not know. A cluster without such fields gets no request.
 */
#include "admin/kube/controller.h"

#include "node/base/log.h"
#include "node/base/mem.h"

enum { REQUEST_MS = 5000, RETRY_MS = 500, POLL_MS = 5000, ATTEMPTS_MAX = 5 };

void schemas_init(struct schemas *schemas, const struct remote *api, struct kube *model)
{
    *schemas = (struct schemas){.api = api, .model = model, .versions = json_object()};
}

void schemas_deinit(struct schemas *schemas)
{
    transfer_end(&schemas->transfer);
    json_decref(schemas->versions);
    mem_free(schemas->version);
}

static void set_integer(json_t *state, const char *name, uint64_t value)
{
    json_object_set_new(state, name, json_integer((json_int_t)value));
}

static void on_response(struct schemas *schemas, uint64_t now)
{
    struct transfer *transfer = &schemas->transfer;
    json_t *state = value_child(schemas->versions, schemas->version);
    json_t *document = transfer->status == 200 ? transfer_json(transfer) : NULL;
    bool is_valid = value_at(document, "components.schemas") != NULL;
    bool is_current = transfer->status == 304;
    if (is_valid) {
        /* The server publishes a new CRD a moment after it has begun to use it. */
        is_current = kube_model_set_schemas(schemas->model, schemas->version, document);
        char *etag = transfer_header(transfer, "ETag");
        json_object_set_new(state, "etag", json_string(etag != NULL ? etag : ""));
        mem_free(etag);
    }
    json_decref(document);
    bool has_new_field = (size_t)integer_at(state, "fields") != schemas->field_count;
    uint64_t failures = 0;
    if (has_new_field && !is_current) {
        failures = (uint64_t)integer_at(state, "failures") + 1;
    }
    if (failures == ATTEMPTS_MAX && !is_valid) {
        log_warn("cannot read the defaults of the Gateway API",
                 "path=/openapi/v3/apis/%s error=\"%s\"", schemas->version,
                 transfer_problem(transfer));
    }
    bool retries = failures > 0 && failures < ATTEMPTS_MAX;
    if (!retries) {
        set_integer(state, "fields", schemas->field_count);
    }
    set_integer(state, "failures", retries ? failures : 0);
    set_integer(state, "due", now + (retries ? RETRY_MS : POLL_MS));
}

static void request(struct schemas *schemas, const char *version, const json_t *state)
{
    mem_free(schemas->version);
    schemas->version = mem_strdup(version);
    transfer_start(&schemas->transfer, schemas->api, "GET", NULL, REQUEST_MS, "/openapi/v3/apis/%s",
                   version);
    if (*text_at(state, "etag") != '\0' &&
        (size_t)integer_at(state, "fields") == schemas->field_count) {
        transfer_set_header(&schemas->transfer, "If-None-Match", text_at(state, "etag"));
    }
}

bool schemas_step(struct schemas *schemas, uint64_t now)
{
    if (schemas->transfer.state == TRANSFER_DONE) {
        on_response(schemas, now);
        transfer_end(&schemas->transfer);
    }
    bool is_current = true;
    const char *version = NULL;
    json_t *fields = NULL;
    json_object_foreach(kube_model_unknown_fields(schemas->model), version, fields)
    {
        const json_t *state = json_object_get(schemas->versions, version);
        bool has_new_field = (size_t)integer_at(state, "fields") != json_object_size(fields);
        bool is_due = now >= (uint64_t)integer_at(state, "due") ||
                      (has_new_field && integer_at(state, "failures") == 0);
        if (is_due && schemas->transfer.state == TRANSFER_IDLE) {
            schemas->field_count = json_object_size(fields);
            request(schemas, version, state);
        }
        is_current &= !has_new_field;
    }
    return is_current;
}
