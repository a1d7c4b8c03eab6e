/*
 * Follows the containers of a Docker or Podman engine through its API. Events are only hints to
 * inspect a container, and a periodic list finds what they miss. It sends only GET requests.
 */
#ifndef SKEIN_ADMIN_DOCKER_ENGINE_H
#define SKEIN_ADMIN_DOCKER_ENGINE_H

#include "admin/docker/container.h"
#include "admin/reconcile/http.h"

enum engine_request {
    ENGINE_IDLE,
    ENGINE_VERSION,
    ENGINE_INFO,
    ENGINE_LIST,
    ENGINE_INSPECT,
    ENGINE_NETWORK
};

/* All zero at first, except for remote. */
struct docker_engine {
    const struct remote *remote;
    struct container *containers; /* those that run and have opted in */
    bool is_synced;               /* `containers` is complete */
    bool has_changed;             /* the caller resets it */
    char *problem;                /* why the last attempt failed; NULL after a success */
    uint64_t failed_ms;           /* when the failures began */
    bool has_connected;           /* at some time */
    bool is_in_doubt;             /* the next request shows whether it is going down */
    bool is_down;                 /* with its containers, so others may get their addresses */
    bool is_stale;                /* its socket is a mount, and only a new mount can work again */

    bool stops_containers; /* when it stops; false while that is unknown */
    bool is_podman;
    unsigned version; /* the minor number of API version 1; 0 until it is negotiated */
    struct transfer events, request;
    enum engine_request requested;
    json_t *hinted, *listed; /* sets of ids to inspect; those of events come first */
    char *inspected;         /* the id of ENGINE_INSPECT */
    json_t *joined;          /* during ENGINE_NETWORK: the container that uses that network */
    char *suspect; /* its inspection has failed; the next list shows whether the engine has too */
    json_t *unreadable; /* the set of listed ids whose last inspection has failed */
    bool has_listed;    /* in this session */
    uint64_t due_ms;    /* of the next session or list */
};

void engine_step(struct docker_engine *engine, uint64_t now);

/* Begins a new session, whose first request has a short deadline. */
void engine_doubt(struct docker_engine *engine, uint64_t due_ms);
void engine_deinit(struct docker_engine *engine);

/* These take the engine's responses. engine_step calls them. Each returns false if it is invalid.
 */
bool engine_read_version(struct docker_engine *engine, const json_t *response);
bool engine_read_list(struct docker_engine *engine, const json_t *response);
void engine_read_event(struct docker_engine *engine, const json_t *event, uint64_t now);

/* Records that the engine has not described this container. */
void engine_fail_container(struct docker_engine *engine, const char *id);

/* `response` is NULL if the container is gone. */
bool engine_read_container(struct docker_engine *engine, const char *id, const json_t *response);

/* The id or name of the container whose network this one has joined, if it is safe in a URL. */
const char *engine_network_owner(const json_t *inspected);

/* Like engine_read_container, with the network of `owner`, which is NULL if it is gone. It changes
 * `response`. */
bool engine_read_joined(struct docker_engine *engine, const char *id, json_t *response,
                        const json_t *owner);

#endif
