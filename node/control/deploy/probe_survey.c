/*
 * Sends a probe request to all members, and turns their responses into that of the API.
 */
#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/control/cluster/membership.h"
#include "node/control/deploy/probe_checks.h"
#include "node/control/deploy/probes.h"
#include "node/control/routing/routing_pool.h"

#include <utlist.h>

enum {
    SURVEYS_MAX = 64,
    NAMESPACE_SURVEYS_MAX = 16,
    NETWORK_ALLOWANCE_MS = 3000, /* a member has this long besides the timeout of its probes */
};

struct probe_survey {
    struct probe_survey *next;
    struct control *control;
    uint64_t tenant;
    json_t *addresses;
    json_t *older; /* a set of the ids of members that cannot probe */
    admin_json_done done;
    void *arg;
};

int probes_call(const struct control *control, const Skein__Deploy__ProbeRequest *request,
                rpc_done done, void *arg, struct err_info *err)
{
    const struct pool *pool = pool_named(control->routing, request->backend);
    if (pool == NULL || !pool->exists) {
        return err_set(err, RC_NOT_FOUND, "there is no Backend \"%s\"", request->backend);
    }
    struct probe_checks checks;
    int rc = probe_checks_init(&checks, pool, NULL, request, err);
    probe_checks_deinit(&checks);
    if (rc != RC_OK) {
        return rc;
    }
    uint8_t *bytes = mem_new(skein__deploy__probe_request__get_packed_size(request) + 1);
    const struct rpc_request call = {.member = RPC_ALL_MEMBERS,
                                     .method = PROBES_METHOD,
                                     .body = bytes,
                                     .len = skein__deploy__probe_request__pack(request, bytes),
                                     .timeout_ms = checks.timeout_ms + NETWORK_ALLOWANCE_MS};
    rc = rpc_call(control->net, &call, done, arg, err);
    mem_free(bytes);
    return rc;
}

Skein__Deploy__ProbeResponse *probes_read(const struct rpc_result *result, size_t count)
{
    Skein__Deploy__ProbeResponse *response =
        result->rc == RC_OK
            ? skein__deploy__probe_response__unpack(NULL, result->len, (void *)result->body)
            : NULL;
    if (response != NULL && response->n_results != 0 && response->n_results != count) {
        skein__deploy__probe_response__free_unpacked(response, NULL);
        return NULL;
    }
    return response;
}

static json_t *show_result(json_t *address, const Skein__Deploy__ProbeResult *result)
{
    const ProtobufCEnumValue *outcome = protobuf_c_enum_descriptor_get_value(
        &skein__deploy__probe_result__outcome__descriptor, (int)result->outcome);
    json_t *resolved = json_array();
    for (size_t i = 0; i < result->n_resolved; i++) {
        (void)json_array_append_new(resolved, problem_string(result->resolved[i]));
    }
    return json_pack("{s:O, s:s, s:o*, s:o}", "address", address, "outcome",
                     outcome != NULL ? outcome->name : "Skipped", "message",
                     result->message != NULL ? problem_string(result->message) : NULL, "resolved",
                     resolved);
}

static const char *state_without_response(const struct probe_survey *survey,
                                          const struct rpc_result *result)
{
    char id[MEMBER_ID_TEXT_MAX];
    if (result->state == MEMBER_DEAD) {
        return "Dead";
    }
    return json_object_get(survey->older, status_member_id(result->member, id)) != NULL ? "Older"
                                                                                        : "Error";
}

static json_t *show_node(const struct probe_survey *survey, const struct rpc_result *result)
{
    json_t *node = json_pack("{s:o}", "name", problem_string(result->name));
    Skein__Deploy__ProbeResponse *response =
        probes_read(result, json_array_size(survey->addresses));
    if (response == NULL) {
        (void)json_object_set_new(node, "state",
                                  json_string(state_without_response(survey, result)));
        (void)json_object_set_new(
            node, "error",
            problem_string(result->rc != RC_OK ? result->body : "its response is malformed"));
        return node;
    }
    json_t *results = json_array();
    for (size_t i = 0; i < response->n_results; i++) {
        (void)json_array_append_new(
            results, show_result(json_array_get(survey->addresses, i), response->results[i]));
    }
    (void)json_object_set_new(node, "state",
                              json_string(response->n_results != 0 ? "Probed" : "Unused"));
    if (response->check != NULL) {
        (void)json_object_set_new(node, "check", problem_string(response->check));
    }
    (void)json_object_set_new(node, "results", results);
    skein__deploy__probe_response__free_unpacked(response, NULL);
    return node;
}

static void survey_free(struct probe_survey *survey)
{
    struct probe_survey **surveys = probes_surveys(survey->control->probes);
    LL_DELETE(*surveys, survey);
    json_decref(survey->addresses);
    json_decref(survey->older);
    mem_free(survey);
}

static void on_responses(void *arg, const struct rpc_result *results, size_t count)
{
    struct probe_survey *survey = arg;
    json_t *nodes = json_array();
    for (size_t i = 0; i < count; i++) {
        if (results[i].state != MEMBER_LEFT) {
            (void)json_array_append_new(nodes, show_node(survey, &results[i]));
        }
    }
    survey->done(survey->arg, json_pack("{s:o}", "nodes", nodes));
    survey_free(survey);
}

int probes_survey(void *ctx, const Skein__Deploy__ProbeRequest *request, admin_json_done done,
                  void *arg, struct err_info *err)
{
    struct control *control = ctx;
    struct probe_survey **surveys = probes_surveys(control->probes);
    size_t count = 0, same_count = 0;
    for (const struct probe_survey *at = *surveys; at != NULL; at = at->next) {
        count++;
        same_count += at->tenant == tenant_of(request->backend);
    }
    if (count >= SURVEYS_MAX || same_count >= NAMESPACE_SURVEYS_MAX) {
        return err_set(err, RC_BUSY,
                       "a node runs at most %d probe requests of a namespace concurrently, and %d "
                       "in all",
                       NAMESPACE_SURVEYS_MAX, SURVEYS_MAX);
    }
    struct probe_survey *survey = mem_new(sizeof(*survey));
    *survey = (struct probe_survey){.control = control,
                                    .tenant = tenant_of(request->backend),
                                    .addresses = json_array(),
                                    .older = json_object(),
                                    .done = done,
                                    .arg = arg};
    LL_PREPEND(*surveys, survey);
    for (size_t i = 0; i < request->n_addresses; i++) {
        (void)json_array_append_new(survey->addresses, json_string(request->addresses[i]));
    }
    for (size_t i = 0; i < gossip_member_count(control->core); i++) {
        const struct gossip_member *member = gossip_member_at(control->core, i);
        char id[MEMBER_ID_TEXT_MAX];
        if (version_lacks(member->version, CAPABILITY_ENDPOINT_PROBES)) {
            (void)json_object_set_new(survey->older, status_member_id(member->id, id), json_true());
        }
    }
    routing_flush(control->routing);
    int rc = probes_call(control, request, on_responses, survey, err);
    if (rc != RC_OK) {
        survey_free(survey);
    }
    return rc;
}
