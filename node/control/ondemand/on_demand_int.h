/*
 * The state of tls.onDemand, shared by the files of this folder. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ONDEMAND_ON_DEMAND_INT_H
#define SKEIN_NODE_CONTROL_ONDEMAND_ON_DEMAND_INT_H

#include "node/base/hashtable.h"
#include "node/control/ondemand/on_demand.h"
#include "node/net/agenda.h"

#include <jansson.h>

struct ask;
struct row;

enum ask_result { ASK_APPROVED, ASK_REFUSED, ASK_FAILED, ASK_RESULTS };

enum ask_purpose {
    ASK_FOR_HANDSHAKE,
    ASK_FOR_ORDER,
    ASK_AS_PROBE, /* with a random name */
    ASK_PURPOSES,
};

/* A Route with tls.onDemand. */
struct demand_route {
    UT_hash_handle hh;
    char *namespace_;
    char *host;         /* one of its hosts where tls.onDemand applies; NULL: there is none */
    bool is_overruled;  /* it does not apply to a host on which the route is admitted */
    struct ask *asks;   /* by name */
    struct ask *queued; /* oldest first */
    struct ask *running;
    size_t running_count;
    size_t counts[ASK_PURPOSES]; /* of both lists */
    size_t endpoint;             /* counts failures, and selects the endpoint to use */
    uint64_t probe_ms;           /* when the next probe is due */
    bool is_unrestricted;        /* the last probe was approved */
    char *error;                 /* of a probe or a confirmation, until a success; or NULL */
    char id[];
};

/* A host on which the tls.onDemand of a route applies. */
struct demand_host {
    UT_hash_handle hh;
    struct demand_route *route;
    uint64_t claim_hlc;
    uint64_t table; /* the key: this and the name, with its NUL */
    char name[];
};

/* A live row of APPROVAL_ROW_KIND. Times without "wall" are monotonic. */
struct approval {
    UT_hash_handle hh;
    struct agenda_entry timer; /* of its next examination */
    char *route;
    uint64_t since_wall_ms;
    uint64_t confirmed_ms;    /* 0: not recently */
    uint64_t certificate;     /* the tls_cert_id that the name had then, or 0 */
    uint64_t unused_wall_ms;  /* since when it lacks a route; 0: it has one */
    uint64_t pending_wall_ms; /* since when it lacks a valid certificate; 0: it has one */
    uint64_t ask_ms; /* with needs_confirmation: the earliest time to ask; 0: not set yet */
    uint32_t ask_failures;
    uint64_t reported_route; /* a hash of what the scheduler knows; 0: it must be informed */
    bool needs_confirmation; /* as the row says */
    bool is_wanted;          /* on_demand_confirm waits for that to be written */
    char name[];
};

/* Counts the approvals of a route or a namespace. */
struct approval_count {
    UT_hash_handle hh;
    uint32_t all;
    uint32_t pending;
    char key[];
};

struct on_demand {
    struct control *control;
    const struct on_demand_scheduler *scheduler; /* may be NULL */
    struct demand_route *routes;
    struct demand_host *hosts;
    struct approval *approvals;
    struct approval_count *counts;
    struct agenda timers; /* of approvals */
    struct paused_name *paused;
    size_t running_count;
    struct tls_lib *tls;   /* NULL until an `ask` Backend needs it */
    bool is_stale;         /* `hosts` must be computed again */
    bool must_examine_all; /* any approval may have gained or lost its route */
    bool is_attached;
    bool has_ticked;         /* all paused names are due for a check */
    bool has_paused_changes; /* some are */
    uint64_t overflows;
    uint64_t contested_ms;
    uint64_t results[ASK_RESULTS];

    /* Sets are JSON objects, and a key is "NAMESPACE/NAME". */
    json_t *changed_routes; /* ids */
    json_t *changed_certs;  /* ids */
    json_t *changed_keys;
    json_t *ended_names;    /* of deleted approvals, for the scheduler */
    json_t *namespaces;     /* those of `hosts`, whose certificates the workers have */
    json_t *keys_of_certs;  /* {id: [key]} for these namespaces */
    json_t *contested_keys; /* with several certificates, among which the clock may decide */
};

static inline void demand_set_add(json_t *set, const char *key)
{
    (void)json_object_set_new_nocheck(set, key, json_true());
}

/* ---- demand_hosts.c: which route gets a name ---- */

struct demand_route *demand_route_find(const struct on_demand *self, const char *id);
/* Applies changed_routes, and publishes the hosts. Routing must be flushed. */
void demand_hosts_update(struct on_demand *self);
/* Adds the routes of the index to changed_routes. */
void demand_hosts_load(struct on_demand *self);
void demand_hosts_free(struct on_demand *self);
/* The route that may approve a name, or NULL. */
struct demand_route *demand_route_for(const struct on_demand *self, const char *name);
/* Whether a route for exactly this name relies on the certificate that `route_id` orders. */
bool demand_has_exact_route(const struct on_demand *self, const char *route_id, const char *name);

/* ---- demand_certs.c: what the workers know of each name ---- */

void demand_mark_name(struct on_demand *self, const char *route_id, const char *name);
/* Takes the reference to the new set of namespaces. */
void demand_certs_use(struct on_demand *self, json_t *namespaces);
/* Returns whether changes are left for the next turn. */
bool demand_certs_publish(struct on_demand *self);
/* The tls_cert_id of the valid certificate that the route's namespace has for a name, or 0. */
uint64_t demand_certificate(const struct on_demand *self, const char *route_id, const char *name);

/* ---- approvals.c ---- */

struct approval *approval_find(const struct on_demand *self, const char *name);
/* The same, if the approval is of this route's namespace. `route` may be NULL. */
struct approval *approval_for(const struct on_demand *self, const struct demand_route *route,
                              const char *name);
/* `key` is the id of a route, or a namespace. */
uint32_t approvals_count(const struct on_demand *self, const char *key, bool only_pending);
/* Why the route may approve no further name (static), or NULL. */
const char *approvals_limit(const struct on_demand *self, const struct demand_route *route);
/* Returns whether the row is being written. */
bool approval_grant(struct on_demand *self, const struct demand_route *route, const char *name);
void approval_take_result(struct on_demand *self, const struct demand_route *route,
                          const char *name, enum ask_result result);
void approval_touch(struct on_demand *self, struct approval *approval);
void approvals_row_changed(void *self, const struct row *row, const struct row *old);
/* Examines a slice of the approvals that are due. */
void approvals_turn(struct on_demand *self);
void approvals_free(struct on_demand *self);

/* ---- paused_names.c: names whose handshakes wait ---- */

void paused_names_turn(struct on_demand *self);
/* Has the next paused_names_turn check whether the name's handshakes still have to wait. */
void paused_name_check(struct on_demand *self, const char *name);
void paused_name_take_result(struct on_demand *self, const char *name, enum ask_result result);
void paused_names_resume_all(struct on_demand *self);

/* ---- ask.c: requests to the `ask` Backend ---- */

/* Queues a request, unless the name has one. Returns false if the route's queue is full. The result
 * goes to both take_result functions, but not from within this call. */
bool ask_begin(struct demand_route *route, const char *name, enum ask_purpose purpose);
/* Whether this node keeps the endpoints of the route's `ask` Backend. */
bool ask_is_local(const struct on_demand *self, const struct demand_route *route);
/* Starts and expires the route's requests, and its probe. */
void asks_turn(struct on_demand *self, struct demand_route *route);
/* Ends them without a result. */
void asks_cancel(struct on_demand *self, struct demand_route *route);

#endif
