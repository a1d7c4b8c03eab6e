/*
 * One container as the engine describes it: its labels, its state and its addresses. Pure.
 */
#ifndef SKEIN_ADMIN_DOCKER_CONTAINER_H
#define SKEIN_ADMIN_DOCKER_CONTAINER_H

#include "admin/docker/options.h"
#include "node/base/hashtable.h"
#include "proto/codec/json_path.h"

#define NATIVE_LABEL "skein.route"

/* ---- labels.c ---- */

enum section_kind {
    HTTP_ROUTER,
    HTTP_SERVICE,
    HTTP_MIDDLEWARE,
    TCP_ROUTER,
    TCP_SERVICE,
    SECTION_KINDS,
    NATIVE_SERVICE, /* that of NATIVE_LABEL, which has no section */
};

/* The labels with one prefix, such as traefik.http.routers.web. */
struct section {
    enum section_kind kind;
    char *name;
    char *prefix;
    json_t *values; /* by the rest of the label, in lower case */
};

struct container_labels {
    struct section *sections;
    size_t count;
    json_t *ignored;    /* labels that cannot restrict access */
    char *unknown;      /* a label that could, or NULL */
    char *network;      /* of traefik.docker.network, or NULL */
    bool is_enabled;    /* traefik.enable */
    bool has_other_use; /* it has labels for UDP */
};

/* Whether a container with these labels has opted in. */
bool labels_opt_in(json_t *labels);
void labels_read(json_t *labels, struct container_labels *ret_labels);
void labels_deinit(struct container_labels *labels);

/* These return NULL if there is none. */
const struct section *labels_section(const struct container_labels *labels, enum section_kind kind,
                                     const char *name);
const char *section_value(const struct section *section, const char *key);

/* Whether the value is true, in one of Go's spellings. */
bool section_is_true(const struct section *section, const char *key);

/* A new array with the elements of a value that has commas between them. */
json_t *section_list(const struct section *section, const char *key);

/* The first key that is not among `known`, which has spaces between them, or NULL. A known key that
 * ends with `*` stands for all keys with that prefix. */
const char *section_unknown(const struct section *section, const char *known);

/* Whether a key matches such a list. */
bool label_is_among(const char *key, const char *known);

/* ---- container.c ---- */

enum container_problem {
    CONTAINER_CLOSED,
    CONTAINER_IGNORED,
    CONTAINER_EXPOSED,
    CONTAINER_PROBLEMS,
};

struct container {
    UT_hash_handle hh; /* by id */
    json_t *state;     /* the parts of the engine's response that count; it owns the strings */
    const char *id, *name;
    const char *project; /* of Compose, or "" */
    const char *service; /* of Compose, or else the name */
    const char *native;  /* the value of NATIVE_LABEL, or NULL */
    struct container_labels labels;
    uint64_t created_ms;
    bool is_ready;               /* it runs, and passes its health check if it has one */
    bool is_unhealthy;           /* its health check has failed */
    bool is_unreadable;          /* the engine lists it, but cannot inspect it */
    uint64_t stopping_until_ms;  /* it has received its stop signal; 0: it has not */
    json_t *project_middlewares; /* the set of those that it has ever found in its own project */
    json_t *problems[CONTAINER_PROBLEMS]; /* sets of sentences, from the last translation */
};

/* Reads the response of GET /containers/ID/json. NULL: it does not run, or has not opted in. */
struct container *container_new(const json_t *inspected);
void container_free(struct container *container); /* accepts NULL */

static inline bool container_can_serve(const struct container *container)
{
    return container->is_ready && !container->is_unreadable && container->stopping_until_ms == 0;
}

/* Records "LABEL: TEXT". Bytes other than printable ASCII become question marks. */
void container_report(struct container *container, enum container_problem kind, const char *label,
                      const char *format, ...) PRINTF_LIKE(4, 5);

/* Whether the signal, as a number or a name, stops the container instead of reloading it. */
bool container_is_stopped_by(const struct container *container, const char *signal_name);

/* The lowest TCP port that the container exposes, or 0. */
uint16_t container_default_port(const struct container *container);

/* Whether other machines can connect to the port without passing through Skein. */
bool container_publishes(const struct container *container, uint16_t port);

/* What the engine may give to another container after a restart. */
enum engine_choice { ENGINE_CHOSE_NOTHING, ENGINE_CHOSE_PORT, ENGINE_CHOSE_IP };

struct container_address {
    char text[ADDR_TEXT_MAX];
    enum engine_choice choice;
};

/* Finds the address at which nodes reach a port. The error says what the operator must change. */
MUST_CHECK int container_address(const struct container *container, uint16_t port,
                                 const struct docker_options *options,
                                 struct container_address *ret_address, struct err_info *err);

#endif
