/*
 * The Skein objects that a controller wants and sees, and the writes that must wait.
 */
#ifndef SKEIN_ADMIN_RECONCILE_LEDGER_H
#define SKEIN_ADMIN_RECONCILE_LEDGER_H

#include "admin/import/route_order.h"
#include "admin/reconcile/http.h"
#include "node/base/hashtable.h"
#include "proto/managed.h"
#include "proto/object.h"

/* ---- footprint.c ---- */

/*
 * What one version of a Skein object means for other objects: which requests it takes, and which
 * objects it refers to.
 */

struct entry;
struct ledger;

enum footprint_side { WANTED, STORED, SIDE_COUNT };

/* All zero for an absent object. */
struct footprint {
    struct entry **uses; /* ends with NULL; may be NULL */
    uint64_t requests;   /* digest of a Route's host, path, conditions and priority */
    uint32_t source;     /* digest of the id of its source */
    uint16_t port;       /* of a Backend's endpoints, when it last had some */
    bool is_open;        /* a Route without access rules */
};

/* object is in the form that a node shows, or NULL. */
void footprint_set(struct ledger *ledger, struct entry *entry, enum footprint_side side,
                   const json_t *object);

/* After a write: what was wanted is now stored. */
void footprint_store(struct ledger *ledger, struct entry *entry);

void footprint_see_endpoint(struct footprint *footprint, const char *address);
bool footprint_uses(const struct footprint *footprint, const struct entry *entry);

/* ---- holds.c ---- */

/*
 * Decides which writes must wait because Skein has refused another, so that a refusal neither opens
 * nor breaks traffic. A refusal delays only the routes of its own namespace.
 *
 * A route is in place if its stored version takes the same requests as the wanted one. Such a route
 * delays no other route.
 */

struct entry;
struct ledger;

struct holds {
    json_t *misplaced; /* ids of unwritten routes that were not in place, by namespace and host */
    json_t *leaving;   /* sources and hosts of the routes that the plan deletes */
    json_t *retained;  /* what the model was last told */
    bool changed;      /* the retained Backends have to be worked out again */
};

void holds_init(struct holds *holds);
void holds_deinit(struct holds *holds);

void holds_begin_plan(struct ledger *ledger, struct entry **plan, size_t count);

/* Sets is_waiting on the entries of a batch. The earlier batches of the plan must have ended. */
void holds_check_batch(struct ledger *ledger, struct entry **batch, size_t count);

/* ---- ledger.c ---- */

/*
 * What each Skein object should be, what it is, and who owns it. It does no I/O.
 *
 * Content is compared by digest, where 0 means that the object is absent.
 */

struct entry {
    UT_hash_handle hh;
    const struct kind *kind;
    struct group *group; /* NULL unless the object is desired */
    struct entry *next;  /* in the group */
    struct entry *next_active;
    char *document;           /* NULL unless the object is desired */
    struct route_order order; /* of the last document, or else of the observed object */
    uint64_t desired;
    uint64_t observed;                 /* by list and watch, without the endpoints */
    uint64_t assumed;                  /* runs ahead of the watch after a write */
    struct endpoint_digest *endpoints; /* observed */
    size_t endpoint_count;
    uint64_t settle_ms;     /* when the observation replaces the assumption; 0: it has */
    uint64_t survey;        /* the last one that found it not admitted */
    char *refusal;          /* why the node refused the document, or why it waits */
    char *reason, *message; /* why the node does not admit it */
    uint32_t inputs;        /* the kinds that its writer could read */
    uint32_t source_kind;   /* the bit of its source's kind, if it has a host */
    char *host;             /* that an observed, managed Route claims on http and https */
    struct footprint footprints[SIDE_COUNT];
    uint32_t users[SIDE_COUNT]; /* references to it from managed objects */
    char *options;   /* of a Service's Backend: the observed spec without endpoints, unless empty */
    bool is_service; /* it is observed as the managed Backend of a Service */
    bool is_active;  /* it is in the ledger's active list */
    bool is_waiting; /* for another object; see holds.c */
    uint8_t tenure;  /* the enum kube_tenure that the document gives its namespace */
    bool is_foreign; /* it exists without our label */
    bool was_desired, is_blocked;
    char id[]; /* "Kind/namespace/name" */
};

/* "namespace/name" */
static inline const char *entry_path(const struct entry *entry)
{
    return strchr(entry->id, '/') + 1;
}

static inline int entry_namespace_length(const struct entry *entry)
{
    return (int)strcspn(entry_path(entry), "/");
}

/* What the controller can read of its source: sets of kinds, one bit each. */
struct inputs {
    uint32_t listed;
    uint32_t unreadable;          /* may have objects that this process has never seen */
    uint32_t unreadable_policies; /* those among them that change the meaning of routes */
    /* Borrowed. A guest is true if it has objects that were never seen, else it lacks Policies. */
    const json_t *held_namespaces;
    uint64_t gathers_until_ms; /* until then, further changes may belong to the last one */
    bool lacks_policies;       /* Policies may exist that cannot be listed now */
    bool complete;             /* every kind is listed, absent, or optional and unreadable */
};

/* Returns the bit in struct inputs for the kind that begins the id of a source, or 0. */
typedef uint32_t ledger_kind_bit(const char *id);

/*
 * For controllers that share objects with each other. Endpoints are then objects of their own, a
 * Backend is compared without them, and those of other agents are foreign. Objects get no hash of
 * their secrets, so the controller must change an annotation whenever it changes a secret.
 */
struct ledger_sharing {
    const char *agent; /* NULL: the controller is alone */
    /* Returns true if an object that differs must be neither written nor deleted now. */
    bool (*is_left_alone)(void *arg, const struct entry *entry);
    void *arg;
};

struct ledger {
    const char *owner; /* the value of OWNER_LABEL */
    ledger_kind_bit *kind_bit;
    struct ledger_sharing sharing; /* may be set after ledger_init */
    uint64_t hash_key[2];          /* see ledger_set_hash_key */
    struct inputs inputs;
    struct entry *entries;
    struct entry *active; /* those that ledger_maintain has to look at */
    struct group *groups;
    struct holds holds;
    char *oldest_version;  /* of the live nodes; NULL before the first survey */
    json_t *initial_hosts; /* "NAMESPACE GROUP" -> tenure, by stored Routes; NULL once translated */
    json_t *displaced; /* group -> the namespace that owned its host before a change of Shards */
    uint64_t displaced_until_ms;
    bool shards_changed; /* since the last translation */
    bool keeps_shards;   /* the deletion of one must wait, because another may replace it */
    json_t *dirty;       /* ids that may need a write */
    json_t *unreported;  /* ids whose problem the model has to hear of */
    json_t *unadmitted;  /* ids that have a reason */
    uint64_t retry_ms;   /* when refused documents are sent again */
    uint64_t desired_count;
    uint64_t problem_count, held_count; /* as of ledger_maintain */
    uint32_t seen_inputs; /* the kinds that the writer of any stored object could read */
    uint32_t held_kinds;  /* inputs.unreadable as of ledger_publish_held_hosts */
    bool held_hosts_changed;
    bool needs_maintenance; /* writes that wait for a changed object belong in the next plan */
};

void ledger_init(struct ledger *ledger, const char *owner, ledger_kind_bit *kind_bit);
void ledger_deinit(struct ledger *ledger);

/* An object with secrets has their hash in an annotation, which viewers can read. A key from this
 * credential keeps them from testing guesses. Call it before the first ledger_desire. */
void ledger_set_hash_key(struct ledger *ledger, const char *credential);

bool ledger_manages(const struct ledger *ledger, const struct kind *kind);
bool entry_is_route(const struct entry *entry);
/* Returns the normalized form that a node shows, such as "1m" for "60s", as a new value. */
json_t *ledger_as_shown(const struct kind *kind, json_t *document);
uint64_t ledger_digest(json_t *value);
/* skipped has names of members, each after a dot, with spaces between them. */
uint64_t ledger_digest_without(json_t *value, const char *skipped);

struct entry *ledger_find(const struct ledger *ledger, const char *id);
/* Finds or adds an entry. As the name of a Backend, BACKEND/ADDRESS stands for BACKEND. */
struct entry *ledger_entry(struct ledger *ledger, const struct kind *kind, const char *namespace_,
                           const char *name);
/* Makes the next plan check the entry. */
void ledger_review(struct ledger *ledger, struct entry *entry);

/* Whether the namespace has a Route in the group "host TABLE/NAME", or had one at startup. */
enum kube_tenure ledger_had_host(const struct ledger *ledger, const char *key,
                                 const char *namespace_);

/* Ends what ledger_had_host knew only for this translation, or for a limited time. */
void ledger_end_translation(struct ledger *ledger, uint64_t now);

/* Replaces the desired content of one of the model's groups. */
void ledger_desire(struct ledger *ledger, const char *key, const json_t *documents);

/* Records an object from a node's list or watch. */
void ledger_observe(struct ledger *ledger, json_t *object, bool exists, uint64_t now);
void ledger_forget_observations(struct ledger *ledger);

/* Detects drift, schedules retries and frees unused entries. It invalidates a plan.
 * With `all`, it drops every assumption and checks every object. */
void ledger_maintain(struct ledger *ledger, bool all, uint64_t now);

/* The pending writes in a safe order (mem_free). An entry without a document is a deletion. */
struct entry **ledger_plan(struct ledger *ledger, size_t *ret_count);

/* Records the result of a write. refusal is NULL on success. */
void ledger_written(struct ledger *ledger, struct entry *entry, const char *refusal, uint64_t now);

/* Records that the write of a route waits for another object, or with NULL that it does not. */
void ledger_wait(struct ledger *ledger, struct entry *route, const struct entry *cause);

/* Takes the members of GET /v1/cluster. A change of the oldest version retries refused objects. */
void ledger_see_members(struct ledger *ledger, const json_t *members);

/* A survey passes every troubled object to ledger_survey. At its end, all others are admitted. */
void ledger_survey(struct ledger *ledger, const json_t *object, uint64_t survey);
void ledger_survey_end(struct ledger *ledger, uint64_t survey);

/* reason is in CamelCase. It is NULL when the problem of that document has ended. */
typedef void ledger_reporter(void *arg, const char *group, const json_t *document,
                             const char *reason, const char *message);

/* Passes new and withdrawn problems to the reporter. */
void ledger_report(struct ledger *ledger, ledger_reporter *report, void *arg);

#endif
