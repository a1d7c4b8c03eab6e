/*
 * Finds the problems that concern an object or a request, for statuses and explanations.
 */
#include "node/control/problems/problems_int.h"

#include "admin/server/show.h"
#include "node/base/socket_path.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"
#include "node/control/status/status.h"
#include "node/control/traffic/tier.h"
#include "node/control/traffic/verdicts.h"
#include "proto/codec/json_path.h"
#include "proto/validate/port_route.h"

#include <stdio.h>
#include <string.h>

enum { KEY_MAX = OBJECT_ID_MAX + 64, ENDPOINTS_NAMED_MAX = 3, BACKENDS_CACHED_MAX = 4096 };

/* ---- lookups ---- */

void problem_indexes_clear(struct problem_indexes *indexes)
{
    json_decref(indexes->subjects);
    json_decref(indexes->backends);
    *indexes = (struct problem_indexes){0};
}

/* In place of a kind, before a namespace. */
#define INVALID_IN "invalid certificates in"

static void index_under(json_t *subjects, const char *key, const struct problem_record *record)
{
    if (json_object_get(subjects, key) == NULL) {
        (void)json_object_set_new(subjects, key, json_array());
    }
    (void)json_array_append_new(json_object_get(subjects, key), json_string(record->id));
}

static void index_record(void *subjects, const struct problem_record *record)
{
    char key[KEY_MAX];
    (void)snprintf(key, sizeof(key), "%s %s", record->kind, record->subject);
    index_under(subjects, key, record);
    if (record->code == PROBLEM_CertificateInvalid) {
        (void)snprintf(key, sizeof(key), INVALID_IN " %.*s", (int)strcspn(record->subject, "/"),
                       record->subject);
        index_under(subjects, key, record);
    }
}

/* Returns the subject's problem with this number, or NULL. Covered problems count. */
static const struct problem_record *record_of(const struct problems *problems, const char *kind,
                                              const char *subject, size_t number)
{
    struct problem_indexes *indexes = problems->indexes;
    if (indexes->subjects == NULL) {
        *indexes = (struct problem_indexes){json_object(), json_object()};
        problems_each(problems, index_record, indexes->subjects);
    }
    char key[KEY_MAX];
    (void)snprintf(key, sizeof(key), "%s %s", kind, subject);
    const json_t *id = json_array_get(json_object_get(indexes->subjects, key), number);
    return id != NULL ? problems_find(problems, json_string_value(id)) : NULL;
}

const struct problem_record *problems_worst_of(const struct problems *problems, const char *kind,
                                               const char *subject)
{
    const struct problem_record *worst = NULL, *record;
    for (size_t i = 0; (record = record_of(problems, kind, subject, i)) != NULL; i++) {
        if (worst == NULL || record->severity > worst->severity) {
            worst = record;
        }
    }
    return worst;
}

static const struct problem_record *endpoint_record(const struct problems *problems, const char *id)
{
    char subject[OBJECT_ID_MAX + 1];
    return record_of(problems, "Endpoint", status_endpoint_subject(id, subject), 0);
}

/* Advances `id`, which is "" at first, to the next endpoint whose address has a problem. */
static const struct problem_record *next_endpoint_record(const struct problems *problems,
                                                         const char *backend,
                                                         char id[OBJECT_ID_MAX + 1])
{
    size_t len = strlen(backend);
    if (id[0] == '\0') {
        (void)snprintf(id, OBJECT_ID_MAX + 1, "%s/", backend);
    }
    while (objects_next_id(problems->control->objects, kind_by_name("Endpoint"), true, id) &&
           strncmp(id, backend, len) == 0 && id[len] == '/') {
        const struct problem_record *record = endpoint_record(problems, id);
        if (record != NULL) {
            return record;
        }
    }
    return NULL;
}

static bool backend_has_problem(void *arg, const char *backend)
{
    const struct problems *problems = arg;
    if (record_of(problems, "Backend", backend, 0) != NULL) {
        return true;
    }
    json_t *cache = problems->indexes->backends;
    const json_t *cached = json_object_get(cache, backend);
    uint32_t slot = change_slot(backend); /* a change of its endpoints marks it */
    const uint16_t slots[] = {(uint16_t)(slot >> 16), (uint16_t)slot};
    if (cached != NULL &&
        !change_marked_since(slots, ARRAY_LEN(slots),
                             (uint64_t)json_integer_value(json_array_get(cached, 1)))) {
        return json_is_true(json_array_get(cached, 0));
    }
    char id[OBJECT_ID_MAX + 1] = "";
    bool found = next_endpoint_record(problems, backend, id) != NULL;
    if (cached != NULL || json_object_size(cache) < BACKENDS_CACHED_MAX) {
        (void)json_object_set_new(cache, backend,
                                  json_pack("[b,I]", found, (json_int_t)change_marks_now()));
    }
    return found;
}

/* The status of an object shows its evident problems, and their end, before the next round does. */
static bool has_own_problem(const struct problems *problems, const struct kind *kind,
                            const char *id)
{
    const struct problem_record *record;
    for (size_t i = 0; (record = record_of(problems, kind->name, id, i)) != NULL; i++) {
        if (problem_definition(record->code)->traits != PROBLEM_IS_EVIDENT ||
            kind->descriptor == &skein__node__descriptor) {
            return true;
        }
    }
    return false;
}

static bool has_invalid_certificate(const struct problems *problems, const struct kind *kind,
                                    const char *id)
{
    char namespace_[OBJECT_ID_MAX + 1];
    (void)snprintf(namespace_, sizeof(namespace_), "%.*s", (int)strcspn(id, "/"), id);
    if (kind->descriptor != &skein__route__descriptor ||
        record_of(problems, INVALID_IN, namespace_, 0) == NULL) {
        return false;
    }
    const char *certificate = status_invalid_certificate(problems->control->routing, id);
    return certificate != NULL && record_of(problems, "Certificate", certificate, 0) != NULL;
}

bool problems_explain_object(void *ctx, const struct kind *kind, const char *id)
{
    const struct control *control = ctx;
    if (control->problems->table.entries == NULL) {
        return false;
    }
    if (kind_is_endpoint(kind)) {
        return endpoint_record(control->problems, id) != NULL;
    }
    if (kind_is_backend(kind)) {
        return backend_has_problem(control->problems, id);
    }
    return has_own_problem(control->problems, kind, id) ||
           has_invalid_certificate(control->problems, kind, id) ||
           status_any_backend(control->routing, kind, id, backend_has_problem, control->problems);
}

/* ---- statuses ---- */

/* The response to a write shows the status, and that write may have been the repair. */
static bool may_be_repaired(const struct object *object, const struct problem_record *record)
{
    enum { REPAIR_MS = 2000 };
    uint64_t modified_ms = hlc_wall_ms(object->modified_hlc);
    return modified_ms > record->since_wall_ms && time_wall_ms() < modified_ms + REPAIR_MS;
}

/* Backends share the problem of an address, but each has its own verdict. */
static void add_to_backend(const struct problems *problems, const struct object *backend)
{
    Skein__BackendStatus *status = (void *)backend->message->status;
    const struct verdicts *verdicts = tier_verdicts(problems->control->tier);
    char id[OBJECT_ID_MAX + 1] = "";
    size_t count = 0;
    const struct problem_record *record;
    while ((record = next_endpoint_record(problems, backend->id, id)) != NULL) {
        struct proxy_verdict verdict = verdicts_of_traffic(verdicts, id);
        if (verdict.reason == VERDICT_SERVING && verdict.symptom == SYMPTOM_NONE) {
            continue;
        }
        if (status->ready > 0 &&
            (verdict.reason == VERDICT_CONNECT_FAILED || verdict.symptom == SYMPTOM_HANGS)) {
            status->ready--;
        }
        if (!may_be_repaired(backend, record) && count++ < ENDPOINTS_NAMED_MAX) {
            status_warn(backend, mem_printf("endpoint %s: %s", endpoint_address_slash(id) + 1,
                                            verdict_cause(verdict)));
        }
    }
    if (count > ENDPOINTS_NAMED_MAX) {
        status_warn(backend, mem_printf("further endpoints with problems: %zu",
                                        count - ENDPOINTS_NAMED_MAX));
    }
}

static void add_to_endpoint(const struct problems *problems, const struct object *endpoint)
{
    if (endpoint_record(problems, endpoint->id) == NULL) {
        return;
    }
    struct proxy_verdict verdict =
        verdicts_of_traffic(tier_verdicts(problems->control->tier), endpoint->id);
    if (verdict.reason != VERDICT_SERVING || verdict.symptom != SYMPTOM_NONE) {
        status_warn(endpoint, mem_strdup(verdict_cause(verdict)));
    }
}

/* A write prints the warnings of a route, so what traffic shows goes to its `problems`. */
static void add_message(const struct object *object, const char *message)
{
    if (object->kind->descriptor == &skein__route__descriptor) {
        Skein__RouteStatus *status = (void *)object->message->status;
        status_append(&status->problems, &status->n_problems, mem_strdup(message));
    } else if (kind_is_port_route(object->kind)) {
        Skein__TcpRouteStatus *status = (void *)object->message->status;
        status_append(&status->problems, &status->n_problems, mem_strdup(message));
    } else {
        status_warn(object, mem_strdup(message));
    }
}

void problems_status(const void *self, const struct object *object)
{
    const struct problems *problems = self;
    if (problems->table.entries == NULL) {
        return;
    }
    if (kind_is_endpoint(object->kind)) {
        add_to_endpoint(problems, object);
        return;
    }
    if (kind_is_backend(object->kind)) {
        add_to_backend(problems, object);
    }
    const struct problem_record *record;
    for (size_t i = 0; (record = record_of(problems, object->kind->name, object->id, i)) != NULL;
         i++) {
        if ((problem_definition(record->code)->traits & PROBLEM_JOINS_STATUS) != 0 &&
            !may_be_repaired(object, record)) {
            add_message(object, record->message);
        }
    }
}

/* ---- explanations ---- */

static bool has_record(const json_t *records, const char *id)
{
    for (size_t i = 0; i < json_array_size(records); i++) {
        if (text_at_is(json_array_get(records, i), "id", id)) {
            return true;
        }
    }
    return false;
}

/* Only the route's own namespace may be shown to whoever may explain the route. */
static void explain_subject(const struct problems *problems, const char *route, const char *kind,
                            const char *subject, json_t *records)
{
    if (strncmp(subject, route, strcspn(route, "/") + 1) != 0) {
        return;
    }
    const struct problem_record *record;
    for (size_t i = 0; (record = record_of(problems, kind, subject, i)) != NULL; i++) {
        if (!record->is_covered && !has_record(records, record->id)) {
            (void)json_array_append_new(records, problems_show(problems, record));
        }
    }
}

struct explained_route {
    const struct problems *problems;
    const char *id;
    json_t *records;
};

static bool explain_backend(void *arg, const char *backend)
{
    const struct explained_route *route = arg;
    explain_subject(route->problems, route->id, "Backend", backend, route->records);
    char id[OBJECT_ID_MAX + 1] = "";
    const struct problem_record *record;
    while ((record = next_endpoint_record(route->problems, backend, id)) != NULL) {
        explain_subject(route->problems, route->id, "Endpoint", record->subject, route->records);
    }
    return false;
}

/* explain.c knows the faults that a certificate shows by itself. */
static void explain_refusal(const struct problem_record *record, json_t *explanation)
{
    if (record->code == PROBLEM_HandshakesRefused &&
        json_object_get(explanation, "status") == NULL) {
        (void)json_object_set_new(
            explanation, "result",
            json_sprintf("%sclients refuse the TLS handshake; without verification, %s",
                         record->severity == SEVERITY_NOTICE ? "some " : "",
                         text_at(explanation, "result")));
    }
}

/* Retries can hide a dead endpoint from the route's own failures. */
static void mark_dead_endpoint(const json_t *record, const json_t *backends)
{
    enum problem_code code = problem_code_named(text_at(record, "code"));
    if (code != PROBLEM_EndpointUnreachable && code != PROBLEM_EndpointHanging) {
        return;
    }
    const char *address = text_at(json_object_get(record, "subject"), "name");
    for (size_t i = 0; i < json_array_size(backends); i++) {
        const json_t *endpoints = json_object_get(json_array_get(backends, i), "endpoints");
        for (size_t j = 0; j < json_array_size(endpoints); j++) {
            json_t *endpoint = json_array_get(endpoints, j);
            if (text_at_is(endpoint, "address", address) &&
                text_at_is(endpoint, "state", "Ready")) {
                (void)json_object_set_new(endpoint, "state", json_string("Failing"));
            }
        }
    }
}

void problems_explain(const void *self, json_t *explanation)
{
    const struct problems *problems = self;
    const char *id = text_at(explanation, "route");
    if (problems->table.entries == NULL || id[0] == '\0') {
        return;
    }
    const char *kind = route_kind_of_scheme(text_at(explanation, "scheme"));
    struct explained_route route = {problems, id, json_array()};
    explain_subject(problems, id, "Certificate", text_at(explanation, "certificate"),
                    route.records);
    for (size_t i = 0; i < json_array_size(route.records); i++) {
        explain_refusal(problems_find(problems, text_at(json_array_get(route.records, i), "id")),
                        explanation);
    }
    explain_subject(problems, id, kind, id, route.records);
    (void)status_any_backend(problems->control->routing, kind_by_name(kind), id, explain_backend,
                             &route);
    for (size_t i = 0; i < json_array_size(route.records); i++) {
        mark_dead_endpoint(json_array_get(route.records, i),
                           json_object_get(explanation, "backends"));
    }
    if (json_array_size(route.records) > 0) {
        (void)json_object_set(explanation, "problemRecords", route.records);
    }
    json_decref(route.records);
}
