/*
 * Publishes and shows the errors of Unix sockets.
 */
#include "node/control/traffic/socket_reports.h"

#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/control/config/settings.h"
#include "node/control/module/control.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_sockets.h"
#include "node/control/status/status.h"
#include "node/control/traffic/reports.h"
#include "node/net/socket_endpoint.h"
#include "proto/codec/json_path.h"
#include "proto/validate/validate.h"

#include <stdio.h>

enum {
    INSPECTIONS_PER_TICK = 256,
    REPORTED_MAX = 1024,
    NODES_NAMED_MAX = 8,
    SOCKETS_SHOWN_MAX = 4,     /* in the status of a Backend */
    SOCKETS_EXAMINED_MAX = 64, /* for that status */
    LOG_BURST = 20,
    SUBJECT_MAX = OBJECT_ID_MAX + 16,
};

struct socket_reports {
    struct control *control;
    struct reports *reports;
    json_t *reported; /* endpoint id -> text */
    json_t *previous; /* during a tick: the reports of the endpoints that it has not met yet */
    size_t position;  /* of the tick among the sockets */
    size_t first;     /* the first position that the tick inspects */
    struct log_limit log;
};

struct socket_reports *socket_reports_new(struct control *control, struct reports *reports)
{
    struct socket_reports *sockets = mem_new(sizeof(*sockets));
    *sockets =
        (struct socket_reports){.control = control, .reports = reports, .reported = json_object()};
    return sockets;
}

void socket_reports_free(struct socket_reports *sockets)
{
    json_decref(sockets->reported);
    mem_free(sockets);
}

static const char *subject_of(const char *id, char out[SUBJECT_MAX])
{
    (void)snprintf(out, SUBJECT_MAX, "%s\tSocket", id);
    return out;
}

/* Each folder has two numbers: for its path in the settings, and for its real location. */
static const char *folder_subject(size_t idx, char out[SUBJECT_MAX])
{
    (void)snprintf(out, SUBJECT_MAX, "%zu\tSocketFolder", idx);
    return out;
}

/* ---- reporting ---- */

static void log_change(struct socket_reports *sockets, const char *id, const char *problem)
{
    uint32_t left_out = 0;
    if (!log_limit_pass(&sockets->log, LOG_BURST, &left_out)) {
        return;
    }
    if (problem[0] != '\0') {
        log_warn("a Unix socket cannot be used", "endpoint=%s reason=\"%s\" more=%u", id, problem,
                 left_out);
    } else {
        log_info("a Unix socket can be used again", "endpoint=%s more=%u", id, left_out);
    }
}

static bool visit_socket(void *arg, const char *id)
{
    struct socket_reports *sockets = arg;
    size_t position = sockets->position++;
    const char *before = text_of(json_object_get(sockets->previous, id));
    const char *now = before;
    if (position >= sockets->first && position < sockets->first + INSPECTIONS_PER_TICK) {
        routing_follow_socket(sockets->control->routing, id);
        now = routing_socket_problem(sockets->control->routing, id);
        now = now != NULL ? now : "";
    }
    size_t count = json_object_size(sockets->reported) + json_object_size(sockets->previous);
    if (strcmp(now, before) != 0) {
        char subject[SUBJECT_MAX];
        if ((before[0] == '\0' && count >= REPORTED_MAX) ||
            !reports_publish(sockets->reports, subject_of(id, subject), now)) {
            now = before;
        } else {
            log_change(sockets, id, now);
        }
    }
    if (now[0] != '\0') {
        (void)json_object_set_new(sockets->reported, id, json_string(now));
    }
    (void)json_object_del(sockets->previous, id);
    return true;
}

static void visit_backend(void *arg, const char *backend)
{
    struct socket_reports *sockets = arg;
    routing_each_socket(sockets->control->routing, backend, visit_socket, sockets);
}

void socket_reports_tick(struct socket_reports *sockets)
{
    char subject[SUBJECT_MAX];
    const struct text_list *folders = &sockets->control->settings->socket_folders;
    for (size_t i = 0; i < folders->count; i++) { /* the next tick repeats a failed one */
        char real[PATH_MAX];
        (void)reports_publish(sockets->reports, folder_subject(2 * i, subject), folders->items[i]);
        if (socket_folder_location(folders->items[i], real) &&
            strcmp(real, folders->items[i]) != 0) {
            (void)reports_publish(sockets->reports, folder_subject(2 * i + 1, subject), real);
        }
    }
    sockets->previous = sockets->reported;
    sockets->reported = json_object();
    sockets->position = 0;
    egress_each_socket_backend(sockets->control->routing, visit_backend, sockets);
    sockets->first += INSPECTIONS_PER_TICK;
    if (sockets->first >= sockets->position) {
        sockets->first = 0;
    }
    for (void *at = json_object_iter(sockets->previous); at != NULL;
         at = json_object_iter_next(sockets->previous, at)) {
        /* A removal always fits. */
        (void)reports_publish(sockets->reports, subject_of(json_object_iter_key(at), subject), "");
    }
    json_decref(sockets->previous);
    sockets->previous = NULL;
}

/* ---- showing ---- */

/* A grant also has an effect if it contains an allowed folder. */
static bool some_node_allows(const struct socket_reports *sockets, const char *address,
                             bool is_grant)
{
    const char *path = socket_path_without_var(socket_path_of(address));
    bool is_allowed = false;
    for (size_t i = 0; i < 2 * (size_t)SOCKET_FOLDERS_MAX && !is_allowed; i++) {
        char subject[SUBJECT_MAX];
        json_t *folders = reports_about(sockets->reports, folder_subject(i, subject));
        for (void *at = json_object_iter(folders); at != NULL;
             at = json_object_iter_next(folders, at)) {
            const char *folder = socket_path_without_var(json_object_iter_key(at));
            is_allowed |= socket_path_is_within(path, folder, strlen(folder)) ||
                          (is_grant && socket_path_is_within(folder, path, strlen(path)));
        }
        json_decref(folders);
    }
    const struct endpoint_addr addr = {.socket = address, .grant = SOCKET_GRANT_ALL};
    return is_allowed || socket_endpoint_inspect(&addr) != SOCKET_NOT_ALLOWED;
}

static json_t *describe(const char *address, const json_t *nodes, const char *problem)
{
    char names[NODES_NAMED_MAX * (NAME_MAX_BYTES + 2) + 1] = "";
    size_t count = json_array_size(nodes);
    for (size_t i = 0; i < MIN(count, (size_t)NODES_NAMED_MAX); i++) {
        size_t len = strlen(names);
        (void)snprintf(names + len, sizeof(names) - len, "%s%.*s", i > 0 ? ", " : "",
                       NAME_MAX_BYTES, text_of(json_array_get(nodes, i)));
    }
    return json_sprintf("%s cannot be used on %s%s: %s", address, names,
                        count > NODES_NAMED_MAX ? " and other nodes" : "", problem);
}

static bool names_node(const json_t *nodes, const char *name)
{
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        if (strcmp(text_of(json_array_get(nodes, i)), name) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns {text: [node names]}, or NULL. The response to a write comes before the next tick, so
 * this node inspects a socket that it has not reported. */
static json_t *problems_of(const struct socket_reports *sockets, const char *id)
{
    char subject[SUBJECT_MAX];
    json_t *found = reports_about(sockets->reports, subject_of(id, subject));
    const struct routing *routing = sockets->control->routing;
    const char *own = sockets->control->proxy != NULL &&
                              json_object_get(sockets->reported, id) == NULL &&
                              routing_serves_socket(routing, id)
                          ? routing_socket_problem(routing, id)
                          : NULL;
    const char *name = sockets->control->settings->node_name;
    if (own != NULL && !names_node(json_object_get(found, own), name)) {
        found = found != NULL ? found : json_object();
        if (json_object_get(found, own) == NULL) {
            (void)json_object_set_new(found, own, json_array());
        }
        (void)json_array_append_new(json_object_get(found, own), json_string(name));
    }
    return found;
}

/* Appends sentences to `texts`. The address policy reports its denials itself. */
static void add_texts(const struct socket_reports *sockets, const char *id, json_t *texts)
{
    if (!routing_is_socket(sockets->control->routing, id)) {
        return;
    }
    const char *address = endpoint_address_slash(id) + 1;
    if (!some_node_allows(sockets, address, false)) {
        (void)json_array_append_new(
            texts, json_sprintf("no node allows %s; add its folder to node.socketFolders in the "
                                "settings of each node that has the socket",
                                address));
        return;
    }
    json_t *found = problems_of(sockets, id);
    const char *problem;
    json_t *nodes;
    json_object_foreach(found, problem, nodes)
    {
        (void)json_array_append_new(texts, describe(address, nodes, problem));
    }
    json_decref(found);
}

struct backend_texts {
    const struct socket_reports *sockets;
    json_t *texts;
    size_t examined;
};

static bool add_backend_texts(void *arg, const char *id)
{
    struct backend_texts *found = arg;
    add_texts(found->sockets, id, found->texts);
    return ++found->examined < SOCKETS_EXAMINED_MAX &&
           json_array_size(found->texts) < SOCKETS_SHOWN_MAX;
}

static void add_grant_texts(const struct socket_reports *sockets,
                            const Skein__EndpointPolicy *policy, json_t *texts)
{
    for (size_t i = 0;
         policy != NULL && i < policy->n_sockets && json_array_size(texts) < SOCKETS_SHOWN_MAX;
         i++) {
        char address[ENDPOINT_TEXT_MAX];
        (void)snprintf(address, sizeof(address), SOCKET_SCHEME "%s", policy->sockets[i]);
        if (socket_path_of(address) != NULL && !some_node_allows(sockets, address, true)) {
            (void)json_array_append_new(
                texts,
                json_sprintf("endpointPolicy.sockets: %s has no effect, because it is not in "
                             "node.socketFolders of any node",
                             policy->sockets[i]));
        }
    }
}

void socket_reports_status(const struct socket_reports *sockets, const struct object *object)
{
    json_t *texts = json_array();
    const void *spec = object->message->spec;
    if (kind_is_endpoint(object->kind)) {
        add_texts(sockets, object->id, texts);
    } else if (kind_is_backend(object->kind)) {
        routing_each_socket(sockets->control->routing, object->id, add_backend_texts,
                            &(struct backend_texts){.sockets = sockets, .texts = texts});
    } else if (spec != NULL && object->kind->descriptor == &skein__namespace__descriptor) {
        add_grant_texts(sockets, ((const Skein__NamespaceSpec *)spec)->endpoint_policy, texts);
    } else if (spec != NULL && object->kind->descriptor == &skein__settings__descriptor) {
        add_grant_texts(sockets, ((const Skein__SettingsSpec *)spec)->endpoint_policy, texts);
    }
    for (size_t i = 0; i < json_array_size(texts); i++) {
        status_warn(object, mem_strdup(text_of(json_array_get(texts, i))));
    }
    json_decref(texts);
}

/* Returns whether the node would choose the endpoint, and cannot use it. */
static bool mark_failing(const struct socket_reports *sockets, const char *id, const char *node,
                         json_t *endpoint)
{
    if ((!text_at_is(endpoint, "state", "Ready") && !text_at_is(endpoint, "state", "Backup")) ||
        !routing_is_socket(sockets->control->routing, id)) {
        return false;
    }
    json_t *found = problems_of(sockets, id);
    bool fails = false;
    const char *problem;
    json_t *nodes;
    json_object_foreach(found, problem, nodes)
    {
        if (names_node(nodes, node)) {
            (void)json_object_set_new(endpoint, "state", json_string("Failing"));
            (void)json_object_set_new(endpoint, "message", json_string(problem));
            fails = true;
        }
    }
    json_decref(found);
    return fails;
}

void socket_reports_explain(const struct socket_reports *sockets, json_t *explanation)
{
    const char *node = text_at(explanation, "node");
    size_t failing = 0;
    const json_t *backends = json_object_get(explanation, "backends");
    for (size_t i = 0; i < json_array_size(backends); i++) {
        const json_t *backend = json_array_get(backends, i);
        const json_t *endpoints = json_object_get(backend, "endpoints");
        for (size_t j = 0; j < json_array_size(endpoints); j++) {
            char *id = mem_printf("%s/%s", text_at(backend, "backend"),
                                  text_at(json_array_get(endpoints, j), "address"));
            add_texts(sockets, id, json_object_get(explanation, "steps"));
            failing += mark_failing(sockets, id, node, json_array_get(endpoints, j));
            mem_free(id);
        }
    }
    if (failing > 0 && json_object_get(explanation, "status") == NULL) {
        (void)json_object_set_new(explanation, "result",
                                  json_sprintf("%s, but %s cannot use %zu socket%s",
                                               text_at(explanation, "result"), node, failing,
                                               failing == 1 ? "" : "s"));
    }
}
