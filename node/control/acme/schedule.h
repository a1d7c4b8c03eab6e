/*
 * Finds the hosts that need work without scanning them.
 *
 * A host is examined when one of its routes, records or Certificates changes, and when its timer
 * ends. The examination puts it into the queues of the work that it needs. A queue is only a hint:
 * the host is examined again before the work starts. Every node keeps the queues, so a new leader
 * continues at once. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_SCHEDULE_H
#define SKEIN_NODE_CONTROL_ACME_SCHEDULE_H

#include "node/control/acme/acme.h"

/* A request, or a name that has a route with an automatic certificate, an approval or a record. */
struct acme_host {
    UT_hash_handle hh;
    struct agenda_entry timer;         /* in acme->timers */
    struct agenda_entry cleanup;       /* in acme->cleanups */
    struct agenda_entry renewal_check; /* in renewal_checks of `checker` */
    struct agenda_entry work;          /* in `lane` */
    struct acme_issuer *checker;
    struct acme_lane *lane;
    struct acme_job *job;
    char **namespaces; /* of those routes and records; nearly always one */
    size_t namespace_count;
    char *txt_name;     /* not NULL while the host is in acme->dns_writers */
    char *demand_route; /* the id of the route that has approved the name, or NULL */
    uint64_t check_ms;  /* when acme.checkHosts tries again */
    uint32_t number;    /* keeps the order of arrival */
    bool passed_check;
    bool has_changed; /* since the last examination */
    bool is_due;
    bool wants_account;
    char name[];
};

/* What a host needs next. */
struct acme_plan {
    enum acme_work work; /* ACME_WORK_NONE: nothing now */
    uint64_t rank;       /* the lowest goes first within a namespace */
    struct acme_target target;
};

/* ---- hosts.c ---- */

/* Schedules an examination. `namespace_` has a record for the host, or is NULL. */
void acme_host_touch(struct acme *acme, const char *name, const char *namespace_);
/* The hook routing->on_host_marked. */
void acme_host_marked(void *acme, const char *name);
void acme_hosts_touch(struct acme *acme, bool only_due);
/* `spec` is NULL for a deleted route. */
void acme_route_changed(struct acme *acme, const char *id, const Skein__RouteSpec *spec);
/* Adds or removes the entry of a request in acme->routes. */
void acme_request_track(struct acme *acme, const char *id, bool exists);

/* Returns whether the namespace wants, and may have, a certificate for the host. */
bool acme_host_target(const struct acme *acme, const char *name, const char *namespace_,
                      struct acme_target *ret_target);
/* Updates the host's timer and queues. Frees a host that nothing refers to. */
void acme_host_examine(struct acme *acme, struct acme_host *host, struct acme_plan *ret_plan);
/* Examines hosts and routes for a few milliseconds. Returns false if some are left. */
bool acme_hosts_turn(struct acme *acme);
void acme_hosts_free(struct acme *acme);

/* ---- demand.c ---- */

void acme_demand_attach(struct control *control, bool attaches);
/* Returns false unless a route has approved the name. The target borrows the name. */
bool acme_demand_target(const struct acme *acme, const char *name, struct acme_target *ret_target);
/* Updates demand_route and acme->demand_errors. `target` is NULL if the name has no approval. */
void acme_demand_note(struct acme *acme, struct acme_host *host, const struct acme_target *target);

/* ---- queues.c ---- */

/* Fills in the work and rank of a plan whose target is due. Returns when that may change. */
uint64_t acme_plan_work(const struct acme *acme, const struct acme_host *host,
                        struct acme_plan *plan);
/* Moves the host into the queue of the plan, or out of all. */
void acme_queue_set(struct acme *acme, struct acme_host *host, const struct acme_plan *plan);
/* Ends the waits for quotas, after Settings have changed. */
void acme_queues_wake(struct acme *acme);
/* Starts the jobs for which there is room. */
void acme_queues_start(struct acme *acme);

#endif
