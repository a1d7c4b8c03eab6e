/*
 * The controller's loop, and the parts that only it and main.c use.
 */
#ifndef SKEIN_ADMIN_KUBE_CONTROLLER_H
#define SKEIN_ADMIN_KUBE_CONTROLLER_H

#include "admin/kube/options.h"
#include "admin/kube/sources.h"
#include "admin/reconcile/http.h"
#include "node/base/buf.h"
#include "node/base/errors.h"

#include <curl/curl.h>

/* ---- credentials.c ---- */

/*
 * Finds the addresses and credentials of the API server and of the Skein nodes.
 * The caller frees the results, also after a failure.
 */

/* ret_namespace is that of the context or of the service account. */
MUST_CHECK int credentials_for_kubernetes(const struct options *options, struct remote *remote,
                                          char **ret_namespace, struct err_info *err);
MUST_CHECK int credentials_for_node(const struct options *options, const char *url,
                                    struct remote *remote, struct err_info *err);

/* ---- chart_secrets.c ---- */

/* Runs instead of the controller. Returns RC_IO if Kubernetes refuses or is unreachable. */
MUST_CHECK int chart_secrets_create(const struct options *options, struct err_info *err);

/* ---- probes.c ---- */

/* Serves /healthz, /readyz and /metrics: one small response on each connection. */

enum { PROBE_CLIENTS = 16, PROBE_FDS = PROBE_CLIENTS + 1 };

struct probes {
    struct curl_waitfd fds[PROBE_FDS]; /* the clients, then the listener; -1 if unused */
    struct buf requests[PROBE_CLIENTS];
    size_t next; /* the slot of the next client, which displaces the oldest */
};

/* Writes the body for a path and returns the status: 200, 404 or 503. */
typedef int probe_handler(void *arg, const char *path, struct buf *body);

/* address may be NULL. */
MUST_CHECK int probes_open(struct probes *probes, const char *address, struct err_info *err);
void probes_step(struct probes *probes, probe_handler *handler, void *arg);
void probes_close(struct probes *probes);

/* ---- lease.c ---- */

/*
 * Leader election by a Lease. Expiry is measured on the local monotonic clock from the last
 * observed change, so the clocks of replicas need not agree.
 */

struct lease {
    const struct remote *api;
    char *collection, *name, *identity;
    uint64_t duration_ms;
    struct transfer transfer;
    json_t *record; /* as last seen */
    bool is_writing, has_logged;
    bool keeps_hash_key; /* set after lease_init: the Lease stores a random key for the ledger */
    char *hash_key;      /* the first that was read or stored; NULL until then */
    bool repeats_write;  /* the server throttled the last write */
    uint64_t changed_ms, sent_ms, due_ms;
    uint64_t leads_until_ms; /* this replica may write before that time */
};

void lease_init(struct lease *lease, const struct options *options, const struct remote *api);

enum { CONTROLLER_ID_SIZE = 64 }; /* it is the value of a label */

/* Replicas that share a Lease are one controller, so the Lease's name identifies it. Returns out.
 */
const char *lease_controller_id(const struct options *options, char out[CONTROLLER_ID_SIZE]);

/* False if a version that did not sign its entries in a status may have held the Lease. */
bool lease_was_always_signing(const struct lease *lease);

/* A replica that is not eligible neither acquires nor renews the Lease. */
void lease_step(struct lease *lease, bool is_eligible, uint64_t now);

/* Hands the Lease back, which blocks for a few seconds at most, and frees everything. */
void lease_deinit(struct lease *lease);

/* ---- schemas.c ---- */

struct schemas {
    const struct remote *api;
    struct kube *model;
    json_t *
        versions; /* apiVersion -> {"etag", "due", "failures", "fields": how many it has covered} */
    struct transfer transfer;
    char *version;      /* of the request */
    size_t field_count; /* the unknown fields of that version when the request began */
};

void schemas_init(struct schemas *schemas, const struct remote *api, struct kube *model);
void schemas_deinit(struct schemas *schemas);

/* Returns false while a translation could mistake a new default for a tenant's value. That ends
 * after a few failed or outdated responses, and such objects are then refused. */
bool schemas_step(struct schemas *schemas, uint64_t now);

/* ---- rivals.c ---- */

struct rivals {
    json_t *changes; /* object id -> the last change of its status: {"digest", "count", "time"} */
    uint64_t sweep_ms;
};

/* Identifies the change from kube_model_observed to a patch. 0 if the object has no status. */
json_int_t rivals_digest(json_t *observed, const json_t *patch);
void rivals_note_write(struct rivals *rivals, const char *id, json_int_t digest, uint64_t now);
bool rivals_must_yield(struct rivals *rivals, const char *id, json_int_t digest, uint64_t now);
/* Adds the objects that are due for another attempt to the queue of struct reports. */
void rivals_sweep(struct rivals *rivals, json_t *queue, uint64_t now);

/* ---- reports.c ---- */

/* Writes status and Events to Kubernetes, a few requests at a time. */

enum { REPORT_SLOTS = 8 };

struct reports {
    const struct remote *api;
    const struct sources *sources;
    struct kube *model;
    json_t *queue;    /* object id to the survey that must end first, oldest first */
    json_t *retries;  /* the same, after a failure */
    json_t *events;   /* by name */
    json_t *resolved; /* Event name to the round in which its problem ended, oldest first */
    json_int_t round; /* counts translations; a problem that returns within one never ended */
    struct report_slot {
        struct transfer transfer;
        char *id;
        json_int_t digest; /* of its change */
    } slots[REPORT_SLOTS];
    struct rivals rivals;
    const char *event_namespace; /* for cluster-wide objects, if "default" is not writable */
    struct transfer event_transfer;
    json_t *event; /* in flight */
    uint64_t awaited_survey;
    uint64_t retry_ms, paused_until_ms, logged_ms;
    uint64_t status_writes, event_writes, errors;
};

void reports_init(struct reports *reports, const struct remote *api, const struct sources *sources,
                  struct kube *model);
void reports_deinit(struct reports *reports);

void reports_add_status(struct reports *reports, const char *id, uint64_t survey);
void reports_add_event(struct reports *reports, json_t *involved, const char *reason,
                       const char *message, bool leads, uint64_t now);
/* Records that a problem has ended, so that its return gets a new Event. */
void reports_resolve(struct reports *reports, const json_t *involved, const char *reason,
                     const char *message);

/* For the leader, when the model is up to date and Skein has its results. */
void reports_step(struct reports *reports, uint64_t surveys_done, uint64_t now);

/* For a standby, when the model is up to date: drops what the leader has dealt with. */
void reports_prune(struct reports *reports, uint64_t now);
size_t reports_pending(const struct reports *reports);

/* ---- controller.c ---- */

/* The loop of skein-kube. */

/* Runs until SIGTERM or SIGINT. nodes has one element for each of options->servers. */
void controller_run(const struct options *options, const struct remote *api,
                    const struct remote *nodes, struct probes *probes);

#endif
