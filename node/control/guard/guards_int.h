/*
 * The state that the files of guards share. A guard is these rows:
 *
 *   ID         its summary as JSON, which is what the API shows and a few private members
 *   ID/N       the parts of its encrypted GuardUndo, while it runs
 *   ID/before  the baseline of all nodes, as guard_counts_encode makes it, while it runs
 */
#ifndef SKEIN_NODE_CONTROL_GUARD_GUARDS_INT_H
#define SKEIN_NODE_CONTROL_GUARD_GUARDS_INT_H

#include "admin/server/change.h"
#include "gossip/core/gossip.h"
#include "node/base/defs.h"
#include "node/base/hashtable.h"
#include "node/control/guard/guards.h"
#include "node/control/module/module.h"
#include "node/control/traffic/meter.h"
#include "proto/rows.pb-c.h"

#include <jansson.h>

/*
 * What a guard has counted for each target of its routes, on one node or summed over all. Pure.
 */

enum { GUARD_CAUSE_MAX = 160, GUARD_STEADY_S = 3 };
#define GUARD_RECENT_DECAY 0.9

/* Nodes exchange both enums by position, so new values go at the end. */
enum guard_window {
    GUARD_BEFORE,      /* up to a minute before the change */
    GUARD_AFTER,       /* since the change */
    GUARD_RECENT,      /* the same, but each second counts a tenth less than the next */
    GUARD_LAST_SECOND, /* the last complete one */
    GUARD_WINDOWS,
};

enum guard_signal {
    GUARD_ERRORS,   /* FLOW_ERRORS and FLOW_GRPC_FAILED */
    GUARD_REJECTED, /* 4xx responses that are not denials, and requests that clients abandoned */
    GUARD_DENIED,   /* by access rules, limits and spec.respond; these count only if nearly nothing
                       succeeds */
    GUARD_SIGNALS,
};

struct guard_sample {
    double requests;
    double bad[GUARD_SIGNALS];
};

/* A UDP flow can outlast a guard, and a connection that gets no response need not fail. So a guard
 * also counts the seconds in which anything moved. Nodes exchange these by position. */
enum guard_activity {
    GUARD_SENT_BEFORE,     /* clients sent, in the last seconds before the change */
    GUARD_RECEIVED_BEFORE, /* clients received */
    GUARD_SENT,            /* the same two, from a few seconds after the change */
    GUARD_RECEIVED,
    GUARD_WATCHED, /* all seconds since then */
    GUARD_ACTIVITIES,
};

/* The key is "ROUTE\tKIND\tBACKEND". The key "" counts the requests that reached no route. */
struct guard_counts {
    struct guard_sample windows[GUARD_WINDOWS];
    double expected;               /* requests since the change, had the earlier rate continued */
    double waiting;                /* requests in flight at Backends that have stopped responding */
    double steady[GUARD_STEADY_S]; /* requests in each second before the change; not exchanged */
    double expected_good;          /* as `expected`, of the requests without any signal */
    double steady_good[GUARD_STEADY_S];
    double active[GUARD_ACTIVITIES]; /* a sum of rows has the maximum */
    uint64_t first_tick;             /* that counts, after a restart; not exchanged */
    char *cause;                     /* of the latest error, or NULL */
    char *key;
    UT_hash_handle hh;
};

/* Finds or adds a row. An empty table is NULL. */
struct guard_counts *guard_counts_get(struct guard_counts **table, const char *key, size_t len);
void guard_counts_free(struct guard_counts **table);

/* The requests without any signal. */
double guard_sample_good(const struct guard_sample *sample);
void guard_sample_add(struct guard_sample *sum, const struct guard_sample *part);
/* Adds everything but the key. `sum` borrows the cause if it has none. */
void guard_counts_add(struct guard_counts *sum, const struct guard_counts *part);

/* Returns a new object with as many rows as fit into `bytes`, those with the most errors first. */
json_t *guard_counts_encode(struct guard_counts **table, size_t bytes);

/* Adds the windows from `first` to `last` of encoded rows. Malformed parts count as zero. */
void guard_counts_merge(struct guard_counts **table, json_t *rows, enum guard_window first,
                        enum guard_window last);

/*
 * The routes that a guard watches, as a JSON object that is stored with the guard:
 *
 *   routes      "ID\tKIND" -> true if the route is watched only because the write changed it
 *   targets     "ID\tKIND\tBACKEND" -> enum guard_target, for routes with several targets
 *   namespaces  NAME -> true, for namespaces whose routes are all watched
 *   all         true if every route is watched
 *   moved       "ID\tKIND", or "" for all routes -> the bits of enum guard_move
 *   releases    the Backends whose endpoints the write brings into use; see guard_release.c
 *   mode        enum guard_mode
 *   refusals    true if nodes that do not know `mode` must not count Skein's refusals
 */

struct objects;
struct routing;

/* The values are stored. */
enum guard_target {
    GUARD_TARGET_NONE = 0,
    GUARD_TARGET_UNTOUCHED = 1,
    GUARD_TARGET_CHANGED = 2, /* its Backend, endpoints, headers or rewrite */
    GUARD_TARGET_GROWN = 3,   /* it gets a larger share of the requests */
};

/* Which address of a route the write replaces. The values are stored. */
enum guard_move {
    GUARD_MOVE_PORT = 1,  /* the port or IP address that clients connect to */
    GUARD_MOVE_MATCH = 2, /* the host, path or conditions */
    GUARD_MOVE_ENDPOINT = 4,
};

/* The values are stored. */
enum guard_mode {
    GUARD_MODE_DEFAULT = 0,
    GUARD_MODE_ALLOW_REFUSALS = 1,
    GUARD_MODE_UNDO_PROTECTION = 2,
};

void guard_scope_set_mode(json_t *scope, enum guard_mode mode);
enum guard_mode guard_scope_mode(const json_t *scope);

/* The scope of changes that are about to be written. Routes outside `namespace_` are left out,
 * unless that is "". Scans all routes. Thread: the control thread, after routing_flush. */
json_t *guard_scope_make(const struct routing *routing, const struct objects *objects,
                         const struct admin_change *changes, size_t count, const char *namespace_);

/* These take the key of a flow, or of guard counts. */
bool guard_scope_covers(const json_t *scope, const char *key);
enum guard_target guard_scope_target(const json_t *scope, const char *key);
bool guard_scope_moves(const json_t *scope, const char *key, enum guard_move move);

/* Stops watching a route that was edited again, unless the write affects it in another way. */
void guard_scope_forget(json_t *scope, const struct kind *kind, const char *id);

/* Writes "Route shop/web" for such a key. */
void guard_route_name(const char *key, char *out, size_t size);

/*
 * Counts this node's traffic for one guard. The second in which the change took effect here counts
 * neither as before nor as after it. Thread: the control thread.
 */

/* Requests that reached no route, for each of the meter's last ticks. Starts as zero. */
struct guard_unrouted {
    uint64_t total;
    double seconds[METER_SECONDS];
};

/* Call after each meter_tick, with the count since the node started. */
void guard_unrouted_tick(struct guard_unrouted *unrouted, const struct meter *meter,
                         uint64_t total);

struct guard_meter {
    uint64_t change_tick; /* set by the caller */
    uint64_t next_tick;   /* the first one that is not counted; 0: the baseline is missing too */
    struct guard_counts *table; /* release with guard_counts_free */
};

/* Call after each meter_tick. */
void guard_meter_tick(struct guard_meter *counts, const struct meter *meter,
                      const struct guard_unrouted *unrouted, const json_t *scope);

/* Forgets what was counted for the routes of a scope since the change, and keeps their baseline. */
void guard_meter_restart(struct guard_meter *counts, const struct meter *meter,
                         const json_t *scope);

/* Updates `waiting`, and counts open TCP connections as GUARD_SENT. */
void guard_meter_find_waiting(struct guard_meter *counts, const struct meter *meter,
                              const struct routing *routing);

/*
 * Decides from the counts of all nodes whether a change has made traffic clearly worse.
 * docs/reference/changes.md states the rules. Pure.
 */

enum { GUARD_EVIDENCE_MAX = 1200 };

struct guard_verdict {
    bool is_worse;
    bool is_ongoing; /* the last second was worse too */
    /* The last second of what the evidence is about, and what was usual. Empty if traffic stopped.
     */
    enum guard_signal signal;
    struct guard_sample latest;
    double usual;
    bool is_silence;
    bool is_unreachable; /* a route lost its traffic together with its port or IP address */
    const char *route;   /* the key of a row of the table, or "" for all routes together */
    char evidence[GUARD_EVIDENCE_MAX]; /* if is_worse */
    struct guard_sample before;        /* of all routes */
    struct guard_sample total;         /* of all routes since the change */
};

/* `scope` is described above, and `seconds` the time since the change. Sorts the table. */
void guard_evaluate(struct guard_counts **table, const json_t *scope, uint64_t seconds,
                    struct guard_verdict *ret_verdict);

/* What has been seen since the verdicts turned bad. Starts as zero. */
struct guard_suspicion {
    unsigned verdicts;
    double requests;
    double bad;
    double usual_bad;
};

/* Returns true if the change is to be rolled back. One burst of errors spoils the sums for a long
 * time, so the requests that follow a bad verdict have to confirm it on their own. */
bool guard_confirm(const struct guard_verdict *verdict, struct guard_suspicion *suspicion);

/* Whether the share of bad requests in `sample` is both much and significantly higher. */
bool guard_is_clearly_above(const struct guard_sample *sample, const struct guard_sample *reference,
                            enum guard_signal signal);

/*
 * What a guard needs to undo a write: the earlier version of each changed object. It does not rely
 * on the history, which leaves records out and evicts them. Thread: the control thread.
 */

/* Records the stored versions before `changes` are written. Tokens are left out, because a
 * revocation is final. The result holds secrets; release it with guard_undo_free, also on failure.
 */
MUST_CHECK int guard_undo_make(struct objects *objects, const struct admin_change *changes,
                               size_t count, Skein__Rows__GuardUndo **ret_undo,
                               struct err_info *err);
void guard_undo_free(Skein__Rows__GuardUndo *undo); /* accepts NULL */

struct guard_undo_source {
    const struct gossip *core;
    struct objects *objects;
    const struct routing *routing; /* flushed */
    const Skein__Rows__GuardUndo *undo;
    const struct row *guard; /* the guard's row, which is the last one of its write */
    json_t *groups;          /* a cache that starts as an empty object */
};

/* Whether the two writes have an object in common. */
bool guard_undo_overlaps(const Skein__Rows__GuardUndo *a, const Skein__Rows__GuardUndo *b);

/* Whether the object differs from what the guarded write stored. */
bool guard_undo_is_edited(const struct guard_undo_source *source,
                          const Skein__Rows__GuardObject *object);

struct guard_rollback {
    struct admin_change *changes; /* ids are borrowed from the undo record */
    size_t count;
    json_t *kept; /* "Route shop/web" for each object that stays because of a later edit */
};

/* Plans the rollback. Release it with guard_rollback_deinit, also on failure. */
MUST_CHECK int guard_rollback_plan(const struct guard_undo_source *source, const char *user,
                                   struct guard_rollback *ret_rollback, struct err_info *err);
void guard_rollback_deinit(struct guard_rollback *rollback);

/* ---- shared state ---- */

enum {
    GUARD_ID_LEN = 12,
    GUARD_PART_BYTES = 240 * 1024,
    GUARD_PARTS_MAX = 17,
    GUARD_GRACE_MS = 30000, /* after its end, in which a guard may still be decided */
};

#define GUARD_OVERDUE_MESSAGE "Too few nodes were reachable to finish the guard. The change stays."

/* The row has the name of the state. */
enum guard_state {
    GUARD_STATE_UNKNOWN, /* the row is missing or unreadable, or has a state of a newer version */
    GUARD_STATE_WATCHING,
    GUARD_STATE_PASSED,
    GUARD_STATE_ROLLED_BACK,
    GUARD_STATE_CANCELLED,
    GUARD_STATE_SUPERSEDED,
    GUARD_STATE_FAILED,
};

/* The row "ID". Its JSON is kept for output, so that the members of newer versions survive. */
struct guard_summary {
    json_t *json; /* NULL: the row is deleted, quarantined or unreadable */
    enum guard_state state;
    const char *namespace_; /* of all objects and watched routes, or NULL; borrowed from `json` */
    uint64_t started_ms;    /* these two are wall times */
    uint64_t until_ms;
    size_t members; /* that were alive at the start */
    size_t bytes;   /* of the undo record */
    bool is_tenant; /* a namespace token made the write */
};

struct guard {
    char id[GUARD_ID_LEN + 1];
    struct guard_summary summary;
    uint64_t seen_ms; /* monotonic: when this node first saw one of its rows */

    /* While it runs: */
    bool is_running;
    Skein__Rows__GuardUndo *undo; /* NULL: not readable yet */
    json_t *scope;                /* set together with undo */
    json_t *impact;               /* of a rollback, from when a user first asked; may be NULL */
    struct guard_meter counts;
    uint64_t polled_ms; /* monotonic: when a node with a lower id last asked for the counts */
    struct guard_suspicion suspicion;
    unsigned replaced_polls; /* since every object was edited again */
    UT_hash_handle hh;
};

struct guards {
    struct control *control;
    struct guard *table;
    struct guard_unrouted unrouted;
    struct guard_unrouted undenied; /* the same without the refusals of access rules */
    unsigned polls;                 /* that have not ended */
    bool may_decide;                /* at the last tick */
    uint64_t sweep_ms;              /* monotonic: when ended guards are next examined */
};

/* ---- guards.c ---- */

/* A new array with the impact that a rollback would have now, as impact_warnings.h describes it.
 * The guard is loaded. */
json_t *guard_predict(const struct guards *guards, const struct guard *guard);

/* ---- guard_release.c ---- */

/* Notes in a scope that a Backend takes requests that `replaced` had, which may be itself or NULL.
 */
void guard_release_add(json_t *scope, const char *backend, bool is_whole, const char *replaced);

/* Completes those notes, before the write. */
void guard_release_take_baseline(const struct guards *guards, json_t *scope);

/* Makes the verdict worse if more endpoints are broken than before, and one is the write's. */
void guard_release_evaluate(const struct guards *guards, const struct guard *guard,
                            struct guard_verdict *verdict);

/* ---- guard_rows.c ---- */

const char *guard_state_name(enum guard_state state);

/* The result borrows `json`, which may be NULL. Missing members count as zero. */
struct guard_summary guard_summary_read(json_t *json);

/* The guard's namespace, or "" if it has none. */
const char *guard_namespace(const struct guard *guard);

struct guard *guard_find(const struct guards *guards, const char *id);

/* The live row "ID" plus `suffix`, or NULL. */
const struct row *guard_row(const struct guards *guards, const struct guard *guard,
                            const char *suffix);

/* Reads undo and scope, unless that is done. False: the rows cannot be read now. */
bool guard_load(const struct guards *guards, struct guard *guard);

/* Whether a running guard is past its grace period. */
bool guard_is_overdue(const struct guard_summary *summary);

/* A new object for the API. */
json_t *guard_show(const struct guard_summary *summary);

void guard_add_json(const char *name, const json_t *value, uint32_t flags, struct row_batch *rows);

/* Adds the rows that end a guard. `evidence` may be NULL. */
void guard_add_end(const struct guards *guards, const struct guard *guard, enum guard_state state,
                   const char *message, const char *evidence, struct row_batch *rows);

/* Forgets deleted guards. With `deletes`, it deletes those beyond the retention, and the further
 * rows of guards that do not run. */
void guards_sweep(struct guards *guards, bool deletes);

/* Writes and releases the rows. ret_token may be NULL. */
int guards_write(const struct guards *guards, struct row_batch *rows, uint64_t *ret_token,
                 struct err_info *err);

/* Hooks of the module. */
void guards_apply(void *self, const struct row *row, const struct row *old);
void guards_free(void *self);

#endif
