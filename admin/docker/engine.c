/*
 * The session with the engine; see the header. The stream of events opens before the first list,
 * and only one other request runs at a time, so an older response never replaces a newer one.
 */
#include "admin/docker/engine.h"

#include "node/base/ascii.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    REQUEST_MS = 10000,
    DOUBT_MS = 2000,  /* a socket of systemd accepts connections while the engine is down */
    STALE_MS = 12000, /* the agent has reported the outage by then */
    LIST_MS = 5000,
    RETRY_MS = 500,
    DOUBT_PAUSE_MS = 50,
    STOP_TIMEOUT_S = 10, /* the engine's default */
    STOP_TIMEOUT_MAX_S = 3600,
    STOP_MARGIN_S = 10,
    VERSION_OLDEST = 24,
    VERSION_NEWEST = 44, /* that the agent is known to read */
    ID_MAX = 128,
};

/* The escaped form of {"type":["container"]}. */
#define EVENT_FILTER "%%7B%%22type%%22%%3A%%5B%%22container%%22%%5D%%7D"

static struct container *find_container(const struct docker_engine *engine, const char *id)
{
    struct container *container;
    HASH_FIND_STR(engine->containers, id, container);
    return container;
}

static void remove_container(struct docker_engine *engine, struct container *container)
{
    if (container != NULL) {
        HASH_DEL(engine->containers, container);
        container_free(container);
        engine->has_changed = true;
    }
}

/* The id becomes part of a URL. */
static bool enqueue(json_t **queue, const char *id)
{
    size_t len = strlen(id);
    if (len == 0 || len > ID_MAX || strspn(id, "0123456789abcdef") != len) {
        return false;
    }
    if (*queue == NULL) {
        *queue = json_object();
    }
    json_object_set_new(*queue, id, json_true());
    return true;
}

static int64_t minor_of(const char *version)
{
    return strncmp(version, "1.", 2) == 0 ? decimal_parse(version + 2, strlen(version + 2), 9999)
                                          : -1;
}

bool engine_read_version(struct docker_engine *engine, const json_t *response)
{
    int64_t newest = minor_of(text_at(response, "ApiVersion"));
    int64_t oldest = minor_of(text_at(response, "MinAPIVersion"));
    if (newest < VERSION_OLDEST) {
        return false;
    }
    engine->version = (unsigned)MAX(MIN(newest, VERSION_NEWEST), oldest);
    engine->is_podman =
        text_at_is(json_array_get(value_at(response, "Components"), 0), "Name", "Podman Engine");
    return true;
}

/* A container that was never inspected gets the labels of the list, so that its access rules keep
 * their requests from other containers. It has no address. */
static void set_unreadable(struct docker_engine *engine, const json_t *item)
{
    const char *id = text_at(item, "Id");
    if (find_container(engine, id) == NULL) {
        char created[TIME_TEXT_MAX];
        uint64_t seconds = (uint64_t)MIN(MAX(integer_at(item, "Created"), 0), UINT32_MAX);
        json_t *described =
            json_pack("{s:s,s:s,s:s,s:{s:s},s:{s:O*}}", "Id", id, "Name",
                      text_of(json_array_get(value_at(item, "Names"), 0)), "Created",
                      time_format_wall(seconds * 1000, created), "State", "Status", "running",
                      "Config", "Labels", value_at(item, "Labels"));
        (void)engine_read_container(engine, id, described);
        json_decref(described);
    }
    struct container *container = find_container(engine, id);
    if (container != NULL && !container->is_unreadable) {
        container->is_unreadable = engine->has_changed = true;
    }
}

void engine_fail_container(struct docker_engine *engine, const char *id)
{
    if (json_object_get(engine->unreadable, id) == NULL) {
        mem_free(engine->suspect);
        engine->suspect = mem_strdup(id);
    }
}

static bool has_failed(const struct docker_engine *engine, const char *id)
{
    return json_object_get(engine->unreadable, id) != NULL ||
           (engine->suspect != NULL && strcmp(engine->suspect, id) == 0);
}

/* A container that the list lacks is inspected too, so only its own response removes it, unless it
 * cannot be inspected. */
bool engine_read_list(struct docker_engine *engine, const json_t *response)
{
    if (!json_is_array(response)) {
        return false;
    }
    json_t *unreadable = json_object();
    for (size_t i = 0; i < json_array_size(response); i++) {
        const json_t *item = json_array_get(response, i);
        const char *id = text_at(item, "Id");
        if (!labels_opt_in(value_at(item, "Labels"))) {
            continue;
        }
        if (!enqueue(&engine->listed, id)) {
            json_decref(unreadable);
            return false;
        }
        if (has_failed(engine, id)) {
            set_unreadable(engine, item);
            json_object_set_new(unreadable, id, json_true());
        }
    }
    for (struct container *at = engine->containers, *next; at != NULL; at = next) {
        next = at->hh.next;
        if (has_failed(engine, at->id) && json_object_get(unreadable, at->id) == NULL) {
            remove_container(engine, at);
        } else {
            (void)enqueue(&engine->listed, at->id);
        }
    }
    value_replace(&engine->unreadable, unreadable);
    MEM_FREE(engine->suspect);
    return true;
}

bool engine_read_container(struct docker_engine *engine, const char *id, const json_t *response)
{
    if (response != NULL &&
        (!text_at_is(response, "Id", id) || text_at_is(response, "State.Status", ""))) {
        return false;
    }
    json_object_del(engine->unreadable, id);
    struct container *old = find_container(engine, id), *container = container_new(response);
    if (old != NULL && container != NULL) {
        if (!old->is_unreadable && json_equal(old->state, container->state)) {
            container_free(container);
            return true;
        }
        json_object_update(container->project_middlewares, old->project_middlewares);
        if (text_at_is(old->state, "started", text_at(container->state, "started"))) {
            container->stopping_until_ms = old->stopping_until_ms;
        }
    }
    remove_container(engine, old);
    if (container != NULL) {
        HASH_ADD_KEYPTR(hh, engine->containers, container->id, strlen(container->id), container);
        engine->has_changed = true;
    }
    return true;
}

void engine_read_event(struct docker_engine *engine, const json_t *event, uint64_t now)
{
    const char *id = text_at(event, "Actor.ID"), *action = text_at(event, "Action");
    json_t *attributes = value_at(event, "Actor.Attributes");
    struct container *container = find_container(engine, id);
    if (label_is_among(action, "exec*")) {
        return;
    }
    for (const struct container *at = engine->containers; at != NULL; at = at->hh.next) {
        if (id[0] != '\0' && text_at_is(at->state, "networkOwner", id)) {
            (void)enqueue(&engine->hinted, at->id);
        }
    }
    if (container == NULL && !labels_opt_in(attributes)) {
        return;
    }
    if (container != NULL && strcmp(action, "kill") == 0 &&
        container_is_stopped_by(container, text_at(attributes, "signal"))) {
        json_int_t timeout = integer_at(container->state, "stopTimeout");
        timeout = MIN(MAX(timeout, STOP_TIMEOUT_S), STOP_TIMEOUT_MAX_S) + STOP_MARGIN_S;
        container->stopping_until_ms = now + (uint64_t)timeout * 1000;
        engine->has_changed = true;
    }
    (void)enqueue(&engine->hinted, id);
}

static void end_session(struct docker_engine *engine)
{
    transfer_end(&engine->events);
    transfer_end(&engine->request);
    MEM_FREE(engine->inspected);
    MEM_FREE(engine->suspect);
    value_replace(&engine->joined, NULL);
    value_replace(&engine->hinted, NULL);
    value_replace(&engine->listed, NULL);
    engine->requested = ENGINE_IDLE;
    engine->version = 0;
    engine->is_synced = engine->has_listed = false;
}

static void fail(struct docker_engine *engine, const char *problem, uint64_t now)
{
    if (engine->problem == NULL) {
        log_warn("cannot use the engine", "engine=%s error=\"%s\"", engine->remote->url, problem);
        engine->failed_ms = now;
    }
    mem_free(engine->problem);
    engine->problem = mem_strdup(problem);
    end_session(engine);
    engine->due_ms = now + RETRY_MS;
}

void engine_doubt(struct docker_engine *engine, uint64_t due_ms)
{
    end_session(engine);
    engine->is_in_doubt = engine->stops_containers && !engine->is_down;
    engine->due_ms = due_ms;
}

/* The path of the engine's socket, or NULL. */
static const char *socket_path(const struct docker_engine *engine)
{
    return label_is_among(engine->remote->url, "unix://*") ? engine->remote->url + strlen("unix://")
                                                           : NULL;
}

static bool is_mount_point(const char *path)
{
    struct statx status;
    return path != NULL && statx(AT_FDCWD, path, 0, 0, &status) == 0 &&
           (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

/* An engine that only hangs or responds with errors still has its containers. */
static void on_failure(struct docker_engine *engine, uint64_t now)
{
    struct transfer *request = &engine->request;
    bool is_refused = request->result == CURLE_COULDNT_CONNECT;
    if (engine->stops_containers && !engine->is_down && (is_refused || engine->is_in_doubt)) {
        log_warn("the engine is down, so the agent disables its endpoints", "engine=%s",
                 engine->remote->url);
        engine->is_down = engine->has_changed = true;
    }
    const char *path = socket_path(engine);
    char *problem;
    if (is_refused && path != NULL) {
        int error = access(path, W_OK) == 0 ? ECONNREFUSED : errno;
        bool is_stale = error == ECONNREFUSED && is_mount_point(path);
        problem = mem_printf("cannot connect to %s: %s%s", path, strerror(error),
                             is_stale ? "; if the engine has restarted, this mount is stale" : "");
        engine->is_stale = is_stale && engine->has_connected && engine->problem != NULL &&
                           now >= engine->failed_ms + STALE_MS;
    } else {
        problem = mem_strdup(request->status == 200
                                 ? "the response is not one of Docker's API 1.24 or later"
                                 : transfer_problem(request));
    }
    fail(engine, problem, now);
    mem_free(problem);
    engine->is_in_doubt = false;
}

const char *engine_network_owner(const json_t *inspected)
{
    const char *mode = text_at(inspected, "HostConfig.NetworkMode");
    if (!label_is_among(mode, "container:*")) {
        return NULL;
    }
    const char *name = strchr(mode, ':') + 1;
    name += name[0] == '/';
    for (const char *at = name; *at != '\0'; at++) {
        if (!isalnum((unsigned char)*at) && (at == name || strchr("_.-", *at) == NULL)) {
            return NULL;
        }
    }
    return name[0] != '\0' ? name : NULL;
}

bool engine_read_joined(struct docker_engine *engine, const char *id, json_t *response,
                        const json_t *owner)
{
    if (text_at_is(owner, "State.Status", "running")) {
        json_object_set(response, "NetworkSettings", value_at(owner, "NetworkSettings"));
        json_object_set(response, "HostConfig", value_at(owner, "HostConfig"));
    }
    json_object_set(response, "NetworkOwner", value_at(owner, "Id"));
    return engine_read_container(engine, id, response);
}

static void on_response(struct docker_engine *engine, uint64_t now)
{
    struct transfer *request = &engine->request;
    json_t *response = request->status == 200 ? transfer_json(request) : NULL;
    bool is_valid = false;
    if (engine->requested == ENGINE_VERSION) {
        is_valid = engine_read_version(engine, response);
    } else if (engine->requested == ENGINE_INFO) { /* a proxy for the socket may forbid it */
        is_valid = request->status != 0;
        if (is_valid) {
            engine->stops_containers =
                !engine->is_podman && !json_is_true(value_at(response, "LiveRestoreEnabled"));
        }
    } else if (engine->requested == ENGINE_INSPECT && engine_network_owner(response) != NULL) {
        engine->joined = response;
        engine->requested = ENGINE_NETWORK;
        transfer_start(request, engine->remote, "GET", NULL, REQUEST_MS,
                       "/v1.%u/containers/%s/json", engine->version,
                       engine_network_owner(response));
        return;
    } else if (engine->requested == ENGINE_LIST) {
        is_valid = engine->has_listed = engine_read_list(engine, response);
    } else if (response != NULL || request->status == 404) {
        is_valid = engine->requested == ENGINE_NETWORK
                       ? engine_read_joined(engine, engine->inspected, engine->joined, response)
                       : engine_read_container(engine, engine->inspected, response);
    }
    json_decref(response);
    if (!is_valid && engine->inspected != NULL && request->result != CURLE_COULDNT_CONNECT) {
        engine_fail_container(engine, engine->inspected);
    } else if (!is_valid) {
        on_failure(engine, now);
        return;
    }
    if (engine->requested == ENGINE_VERSION) {
        transfer_start(&engine->events, engine->remote, "GET", NULL, 0,
                       "/v1.%u/events?filters=" EVENT_FILTER, engine->version);
        engine->is_in_doubt = false;
        engine->requested = ENGINE_INFO;
        transfer_start(request, engine->remote, "GET", NULL, REQUEST_MS, "/v1.%u/info",
                       engine->version);
        return;
    }
    value_replace(&engine->joined, NULL);
    transfer_end(request);
    MEM_FREE(engine->inspected);
    engine->requested = ENGINE_IDLE;
}

static void request_list(struct docker_engine *engine, uint64_t now)
{
    engine->requested = ENGINE_LIST;
    engine->due_ms = now + LIST_MS;
    transfer_start(&engine->request, engine->remote, "GET", NULL, REQUEST_MS,
                   "/v1.%u/containers/json", engine->version);
}

static void send_request(struct docker_engine *engine, uint64_t now)
{
    struct transfer *request = &engine->request;
    json_t *queue = json_object_size(engine->hinted) > 0 ? engine->hinted : engine->listed;
    if (engine->suspect != NULL) {
        request_list(engine, now);
        return;
    }
    if (json_object_size(queue) > 0) {
        if (queue ==
            engine->listed) { /* the pause between lists begins after their last container */
            engine->due_ms = now + LIST_MS;
        }
        engine->inspected = mem_strdup(json_object_iter_key(json_object_iter(queue)));
        json_object_del(queue, engine->inspected);
        engine->requested = ENGINE_INSPECT;
        /* A container that hangs must not delay the others after each list. */
        bool is_retry = queue == engine->listed && has_failed(engine, engine->inspected);
        transfer_start(request, engine->remote, "GET", NULL, is_retry ? DOUBT_MS : REQUEST_MS,
                       "/v1.%u/containers/%s/json", engine->version, engine->inspected);
        return;
    }
    if (engine->has_listed && !engine->is_synced) {
        log_info("connected to the engine", "engine=%s api=1.%u containers=%u", engine->remote->url,
                 engine->version, HASH_COUNT(engine->containers));
        engine->is_synced = engine->has_changed = engine->has_connected = true;
        engine->is_down = false;
        MEM_FREE(engine->problem);
    }
    if (now >= engine->due_ms && engine->version == 0) {
        engine->requested = ENGINE_VERSION;
        transfer_start(request, engine->remote, "GET", NULL,
                       engine->is_in_doubt ? DOUBT_MS : REQUEST_MS, "/version");
        /* An engine that is stopping its containers still serves the connections that it has. */
        (void)curl_easy_setopt(request->easy, CURLOPT_FRESH_CONNECT, 1L);
    } else if (now >= engine->due_ms) {
        request_list(engine, now);
    }
}

void engine_step(struct docker_engine *engine, uint64_t now)
{
    for (json_t *event; (event = transfer_line(&engine->events)) != NULL; json_decref(event)) {
        engine_read_event(engine, event, now);
    }
    if (engine->events.state == TRANSFER_DONE) {
        bool was_synced = engine->is_synced;
        fail(engine,
             engine->events.status == 200 ? "the engine ended the stream of events"
                                          : transfer_problem(&engine->events),
             now);
        if (was_synced) {
            engine_doubt(engine, now + DOUBT_PAUSE_MS);
        }
    }
    if (engine->request.state == TRANSFER_DONE) {
        on_response(engine, now);
    }
    if (engine->requested == ENGINE_IDLE) {
        send_request(engine, now);
    }
    for (struct container *at = engine->containers; at != NULL; at = at->hh.next) {
        if (at->stopping_until_ms != 0 &&
            now >= at->stopping_until_ms) { /* it ignores the signal */
            at->stopping_until_ms = 0;
            engine->has_changed = true;
        }
    }
}

void engine_deinit(struct docker_engine *engine)
{
    end_session(engine);
    json_decref(engine->unreadable);
    HASH_FREE_ALL(engine->containers, container_free);
    mem_free(engine->problem);
}
