/*
 * Translates the containers of one machine into Skein objects. Pure.
 *
 * A definition is what one container says about one router or one service. Its objects are shared
 * with other machines, whereas the container's Endpoints belong to this agent.
 */
#ifndef SKEIN_ADMIN_DOCKER_TRANSLATION_H
#define SKEIN_ADMIN_DOCKER_TRANSLATION_H

#include "admin/docker/container.h"

/* On shared objects and Endpoints. See ownership.c. */
#define RANK_ANNOTATION "skein.dev/container"
/* On shared objects: PROJECT/SERVICE of that container. */
#define APPLICATION_ANNOTATION "skein.dev/application"
/* On Endpoints: the ids of the container's definitions, with spaces between them. */
#define DEFINES_ANNOTATION "skein.dev/defines"

/* On Routes with passwords: the id of the container that has them. Nodes never show passwords, so
 * the agent sees their change by this annotation and the rank. */
#define USERS_ANNOTATION "skein.dev/users-from"

/* A Route has these labels, so that Policies can select it. */
#define MIDDLEWARE_LABEL  "middleware.skein.dev/"
#define ENTRY_POINT_LABEL "entrypoint.skein.dev/"

/* A definition that can serve nothing keeps one Route in this domain, which records its rank. */
#define UNSERVED_DOMAIN ".closed.invalid"

enum { DOCKER_ID_SIZE = 200, DOCKER_PRIORITY_MAX = 1000000 };

/* What one container may expand to. The bytes are JSON, and include intermediate copies. */
enum { CONTAINER_ROUTES_MAX = 1024, CONTAINER_BYTES_MAX = 4 << 20 };

/* A rank is "TIME AGENT/CONTAINER", and ranks compare as strings. This prefix makes a container
 * without Endpoints rank below all that have some. */
#define RANK_WITHOUT_ENDPOINTS "(no endpoint) "

static inline bool rank_lacks_endpoints(const char *rank)
{
    return rank[0] == RANK_WITHOUT_ENDPOINTS[0];
}

struct definition {
    char id[DOCKER_ID_SIZE]; /* such as "router/shop.web" */
    char *label;             /* that problems name */
    struct container *container;
    json_t *documents;
    json_t *endpoint; /* of a service: its Endpoint on this machine, or NULL */
    char *rank;
    char *application;
    const struct section *section; /* of a router of Traefik, or NULL */
    bool is_router;
    bool restricts; /* it is a router of Traefik with an access rule */
    bool is_auth;   /* it is the service of a forwardauth, whose Endpoint is another container */
    bool has_derived_priority; /* it is a native route whose label sets none */
    uint16_t unstable_port;    /* of a service, if the engine has chosen its host port */
    uint16_t published_port;   /* of a service, if other machines can connect to it directly */
};

struct translation {
    /* The caller sets these, and they are borrowed. */
    const struct docker_options *options;
    struct container *containers;
    json_t *stored;     /* the namespace's objects by "Kind/name" */
    bool may_use_local; /* the cluster has only one node */
    bool is_engine_down;

    struct definition *definitions;
    size_t count;
    json_t *unprotected;  /* the set of Backends that have an access rule for unknown hosts */
    json_t *policies;     /* their specs */
    size_t routes, bytes; /* that the current container has used of its limits */
};

/* ---- translation.c ---- */

/* Also replaces the problems of each container. */
void translation_run(struct translation *translation);
void translation_deinit(struct translation *translation);

/* Counts the value, which may be NULL, for the current container. Returns false beyond the limit.
 */
bool translation_charge(struct translation *translation, const json_t *value);

/* Writes a DNS label that differs for different texts, and returns `out`. */
const char *docker_name(const char *text, char out[DOCKER_NAME_SIZE]);

/* Writes "PROJECT.NAME", and returns `out`. */
const char *docker_object_name(const struct container *container, const char *name,
                               char out[DOCKER_ID_SIZE]);

/* Takes the reference to spec. */
json_t *docker_document(const struct translation *translation, const char *kind, const char *name,
                        json_t *spec);

/* The result is valid until the next call. `type` begins the id. */
struct definition *definition_add(struct translation *translation, struct container *container,
                                  const char *type, const char *name, const char *label);

/* Whether an array has this string. */
bool docker_list_has(const json_t *list, const char *text);

/* Adds the id of a definition to DEFINES_ANNOTATION of its container's Endpoints. */
void definition_announce(const struct translation *translation,
                         const struct definition *definition);

/* The section of that name in the newest container that has one, preferably of the project of
 * `user`. *ret_owner is that container. Returns NULL if there is none, or if projects disagree. */
const struct section *translation_find(const struct translation *translation,
                                       const struct container *user, enum section_kind kind,
                                       const char *name, const struct container **ret_owner);

/* Whether the document is a Route that may refuse clients, by itself or through a middleware. */
bool route_restricts_access(const json_t *route);

/* ---- closing.c ---- */

bool docker_document_is_valid(const json_t *document, struct err_info *err);

/* Returns a new set with the canonical form of the host and the aliases. It omits those that are
 * invalid or match every name. */
json_t *docker_route_hosts(const json_t *spec);

/* Appends Routes that refuse at least the requests of the spec `open`, which may be invalid. There
 * is one for each 100 valid hosts. */
void closed_routes_add(const struct translation *translation, json_t *routes, const char *name,
                       const json_t *open);

/* Replaces a router's objects by Routes that refuse the same requests with 503. */
void definition_close(const struct translation *translation, struct definition *definition);

/* ---- service.c ---- */

/* The address at which the nodes reach a port of the container. */
MUST_CHECK int service_address(const struct translation *translation,
                               const struct container *container, uint16_t port,
                               struct container_address *ret_address, struct err_info *err);

/* Returns a new document, which is disabled unless the container can serve. */
json_t *service_endpoint(const struct translation *translation, const struct container *container,
                         const char *backend, const char *address);

/* Adds a Backend and the container's Endpoint. `section` may be NULL, and `port` 0. */
void service_translate(struct translation *translation, struct container *container,
                       enum section_kind kind, const char *name, const struct section *section,
                       uint16_t port);

/* The name of the Backend of a service. Returns `out`. */
const char *service_backend(const struct container *container, enum section_kind kind,
                            const char *name, char out[DOCKER_ID_SIZE]);

/* Sets the fields of a Route that Traefik keeps in the service. `section` may be NULL. */
void service_apply(const struct section *section, json_t *spec);

/* ---- middleware.c ---- */

/* The effect of a router's middlewares on the requests of one scheme. */
struct middleware_chain {
    struct translation *translation;
    struct container *container;
    const char *name; /* of the router's objects */
    bool is_tls;
    json_t *spec;                   /* fields of the Route */
    json_t *labels;                 /* of the Route */
    json_t *backend, *endpoint;     /* the documents for forward authentication, or NULL */
    const struct container *owner;  /* of the label that is being applied */
    const char *users_from;         /* for USERS_ANNOTATION, or NULL */
    json_t *inherited;              /* for each field, how many Policies supply it */
    json_t *stripped;               /* prefixes that are removed from the path, or NULL */
    const char *added;              /* the prefix that is added to the path, or NULL */
    const struct section *redirect; /* a redirectregex, or NULL */
    json_t *before_regex;           /* the spec as of that middleware */
    /* The spec, with the redirect, and the labels as of a redirectscheme that applies, or NULL. */
    json_t *before_redirect, *labels_before_redirect;
    bool restricts;  /* it may refuse clients, or is not understood */
    bool has_failed; /* the container has a problem that says why, or has exceeded its limit */
    unsigned count;
};

/* The caller sets the members up to is_tls. `label` is the one that lists the names. */
void middlewares_apply(struct middleware_chain *chain, const json_t *names, const char *label);

/* Adds the specs for one alternative of the rule to `specs`, without `to`. If the chain fails, they
 * still cover its requests. */
void middlewares_expand(struct middleware_chain *chain, json_t *alternative, json_t *specs);
void middlewares_deinit(struct middleware_chain *chain);

/* Reports the access middlewares that no router of the machine names. */
void middlewares_report_unused(const struct translation *translation);

/* ---- entry_policy.c ---- */

/* Returns a new array for translation->policies. */
json_t *entry_policies_find(json_t *stored);

/* Whether the spec of a Policy applies to a Route. It errs toward true. */
bool docker_policy_selects(const json_t *policy, json_t *labels, const char *host);

/* Makes a Route with these labels obey both its entry points' Policies and its middlewares.
 * Returns the field for which that is impossible, or NULL. */
const char *entry_policies_combine(const struct translation *translation, json_t *labels,
                                   json_t *spec);

/* ---- native_priority.c ---- */

/* Gives the spec of a native route the priority of Traefik's rule for its host and path. Returns
 * false if the spec has a priority, or cannot have one. */
bool native_priority_derive(json_t *spec);

/* Removes the derived priority of open routes. Raises priorities where they would reverse the usual
 * order of two native routes, or leave the requests of one to a wider open router. */
void native_priorities_order(const struct translation *translation);

/* ---- hidden_routes.c ---- */

/* Closes and reports the requests that routers would take from protected Routes of manifests. */
void hidden_routes_close(const struct translation *translation);

/* ---- headers.c ---- */

/* Adds a `headers` middleware to the spec. Returns the first key that it cannot add, or NULL. */
const char *headers_translate(const struct section *section, json_t *spec);

/* An empty value deletes the header. */
void headers_add_edit(json_t *spec, const char *direction, const char *name, const char *value);

/* ---- router.c ---- */

bool router_has_tls(const struct section *section);

/*
 * `section` is NULL for the default router. Returns false if the router restricts requests that no
 * Route can describe, so that another router of the container could serve them unprotected.
 */
bool router_translate(struct translation *translation, struct container *container,
                      const struct section *section);

#endif
