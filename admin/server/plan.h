/*
 * From what a request asks for to what has to be written: documents to requests, requests and the
 * present state to a change-set with one result per request.
 *
 * Rules that are made here:
 *   - status and server-set metadata of a document are ignored, so that what was shown can be sent;
 *   - an object that would not change is not written, unless plan.repeats is set;
 *   - one document asks for one object; the same object twice is a fault;
 *   - a Backend with spec.endpoints (even empty) gets exactly those Endpoint objects, plus what the
 *     same request names as Endpoint objects; without the key its endpoints stay. An Endpoint that
 *     exists keeps its labels and annotations when its Backend's list names it, and one with
 *     spec.agent stays when the list does not;
 *   - an exported Certificate whose private key is not stored is skipped;
 *   - deleting a Backend deletes its Endpoint objects, and deleting an Endpoint its EndpointDrain;
 *   - of many objects to delete, those that are not there are as they should be.
 *
 * Reading (plan_read.c) is pure. Planning is so against struct admin_ops, and repeatable: after
 * RC_BUSY the same requests are planned again.
 * Thread: any for reading, the control thread for planning.
 */
#ifndef SKEIN_ADMIN_SERVER_PLAN_H
#define SKEIN_ADMIN_SERVER_PLAN_H

#include "admin/server/access.h"
#include "admin/server/problem.h"
#include "admin/server/show.h"
#include "node/base/hashtable.h"
#include "proto/fault.h"
#include "proto/object.h"

/* The Certificate that a cluster generates for itself. */
#define PLAN_GENERATED_CERTIFICATE "default/skein-default"

enum plan_action {
    PLAN_UNCHANGED = 0,
    PLAN_CREATED,
    PLAN_CONFIGURED,
    PLAN_DELETED,
    PLAN_SKIPPED,
    PLAN_ACTION_COUNT
};

struct plan_endpoint {
    Skein__Endpoint *message; /* owned */
    char *id;                 /* owned */
};

struct plan_request {
    const struct kind *kind;
    const char *id;                 /* in key */
    struct object_message *message; /* owned, as it is to be stored; NULL deletes */
    char *label;                    /* "[2] Route shop/checkout", for faults; owned; may be NULL */
    size_t idx;                     /* as plan_place has them */
    size_t line;
    char *version;   /* the document's metadata.resourceVersion; owned; may be NULL */
    json_t *unknown; /* the document's unknownFields, which are to be kept; owned; may be NULL */
    json_t *placeholders; /* see plan_find_placeholders; owned; may be NULL */
    json_t *empty_fields; /* see plan_note_empty_fields; owned; may be NULL */
    bool inherits;        /* a Route or Policy that is valid only with the fields of some Policy */
    uint64_t crash_subject; /* of the document; 0: the request has none */

    /* A Backend whose document has spec.endpoints: these, in ascending order of id. */
    bool sets_endpoints;
    struct plan_endpoint *endpoints;
    size_t endpoint_count;

    /* private */
    char *key; /* "1:shop/checkout": number of the kind and id; owned */
    UT_hash_handle hh;
};

/* Zeroed is empty. */
struct plan_requests {
    struct plan_request *items;
    size_t count;
    size_t pruned;               /* the last so many are deletions that prune added */
    struct plan_request *by_key; /* from plan_check_duplicates on */
    uint64_t tenant;             /* crash_tenant of the namespace that the writer is limited to */
    bool deletes;                /* what plan_read_name gave: absence is no fault */
    bool makes_tokens;           /* Token objects are accepted: with a hash that the server sets */
    bool is_export;              /* the manifest has the header of an export */
    bool has_shard_domain;       /* one of them is a Shard that gives hosts to routes */
    bool restores;               /* an earlier revision, whose secrets are not new */
    bool limits_patterns;        /* the user has a namespace token, or is a viewer */
    uint64_t pattern_cost;       /* with limits_patterns: of all documents so far */
    /* The Endpoints that later writes were allowed to change first, each with its modified_hlc
     * before that, or 0. A Backend's list leaves those that have changed alone. May be NULL. */
    const json_t *later_endpoints;
};

struct plan_result {
    enum plan_action action;
    const struct kind *kind;
    const char *id;   /* borrowed from the request */
    json_t *diff;     /* as object_diff gives it, of the shown forms; NULL unless asked for */
    json_t *warnings; /* predicted for a dry run; owned; may be NULL */
    json_t *notes;    /* warnings about the document itself; owned; may be NULL */
    unsigned endpoints[PLAN_ACTION_COUNT]; /* Endpoint objects of a Backend, by what they get */
    bool lacks_key; /* with ignores_secrets: a Certificate that is shown, but is not in `changes` */

    /* private: what was known of one that is deleted */
    uint32_t routes;  /* targets that led to a Backend */
    const char *heir; /* as RouteStatus has it; NULL: none */
};

/* Borrows from the requests: free it first. Zeroed is empty. */
struct plan {
    bool with_diff;  /* fill results[].diff */
    uint64_t end_ns; /* of time_mono_ns: when plan_make lets others have the loop; 0: never */
    Skein__Metadata__WrittenBy writer;
    bool allows_absent;   /* a deletion of what is not there is unchanged, and no error */
    bool ignores_secrets; /* for POST /v1/diff; see plan_ignore_secrets */
    bool lists_all;       /* `ineffective` has no limit */
    bool keeps_scopes;    /* a controller writes, whose rate limits get no default scope */
    bool repeats;         /* unchanged objects get an ADMIN_REPEAT */

    struct admin_change *changes;
    size_t change_count;         /* with ADMIN_WRITE */
    size_t commit_count;         /* including those with other roles, which follow in `changes` */
    size_t unchanged_count;      /* objects, and endpoints of lists */
    struct plan_result *results; /* one per request, in their order */
    size_t result_count;
    json_t *ineffective;  /* new rules that protect nothing, as in impact_warnings.h; may be NULL */
    size_t managed_count; /* changes that the Kubernetes controller will undo */
    char *managed_warning; /* about the first of them; may be NULL */

    /* private */
    struct admin_change *extra; /* other roles, until the plan is complete */
    size_t extra_count;
    struct planned_policies *policies;
    bool waits;          /* for checks that take long */
    json_t *node_groups; /* by namespace, the groups of stored limits that count on each node */
    json_t *gone;        /* id of a Backend: how many targets that led to it are deleted */
    /* What was made here and the changes point to; one of the two is set. */
    struct plan_owned {
        char *text;
        ProtobufCMessage *message;
    } * owned;
    size_t owned_count;
};

const char *plan_action_name(enum plan_action action); /* "created" */

struct plan_place {
    size_t idx;  /* of the document among all, from 0 */
    size_t line; /* where it starts; 0: not known */
};

/*
 * Read one document into a request and append it. expected and id NULL: any kind, any id; else the
 * document's kind, namespace and name must be these or absent, and are filled in.
 * False: it has faults, which are added to `problem`: with a place under "[idx] Kind id: path" and
 * with members "index" and "line", with place NULL under their plain path.
 */
bool plan_read(const json_t *document, const struct kind *expected, const char *id,
               const struct plan_place *place, struct plan_requests *requests,
               struct problem *problem);

/* Read what a document names, whatever else it says, as a deletion. False as plan_read. */
bool plan_read_name(const json_t *document, const struct plan_place *place,
                    struct plan_requests *requests, struct problem *problem);

/* Members for a fault of the request as a whole; NULL when it has no place. A new reference. */
json_t *plan_request_members(const struct plan_request *request);
void plan_report_faults(const struct plan_request *request, const struct faults *faults,
                        struct problem *problem);

/* Append a message as it is to be stored, which is taken (NULL: a deletion). */
void plan_put_request(const struct kind *kind, const char *id, struct object_message *message,
                      struct plan_requests *requests);

/* Add a fault for every object that is named twice. False: there was one. Comes behind the last
 * request: none is appended after it. */
bool plan_check_duplicates(struct plan_requests *requests, struct problem *problem);

/* The request for an object, after plan_check_duplicates; NULL: there is none. */
const struct plan_request *plan_requests_find(const struct plan_requests *requests,
                                              const struct kind *kind, const char *id);

/* Drops the pruned requests, and allows appending until the next plan_check_duplicates. */
void plan_requests_reopen(struct plan_requests *requests);

void plan_requests_deinit(struct plan_requests *requests);

/*
 * What to write: into a plan that is zeroed but for what it asks for.
 * RC_AGAIN: its time is up; call again with what it is by then, and another end.
 * RC_INVALID: faults were added to problem (an Endpoint and its Backend's list disagree).
 * RC_NOT_FOUND: a deletion of what is not there; err names it.
 * RC_BUSY: something is checked that takes long; plan anew when settled calls back.
 * Free with plan_deinit in every case.
 */
MUST_CHECK int plan_make(const struct view *view, const struct plan_requests *requests,
                         struct plan *plan, struct problem *problem, struct err_info *err);
void plan_deinit(struct plan *plan);

/* For the files of the planner: adds a change, and something that the plan is to free. */
void plan_append(struct plan *plan, const struct kind *kind, const char *id, const void *message);
void plan_own(struct plan *plan, char *text, ProtobufCMessage *message);

/*
 * plan_drain.c: deletes the EndpointDrain of each Endpoint that the plan deletes. It also keeps the
 * mark for older nodes (proto/compat/lockout.h) up to date: it flags the writes of drained
 * Endpoints, and writes an Endpoint again when its drain starts or ends.
 */
void plan_drains(const struct view *view, struct plan *plan);

/* plan_limits.c: the default scope of rate limits. `message` is a copy, and `present` may be NULL.
 */
bool plan_limits_lack_scope(const struct object_message *message);
void plan_limits_set_scope(const struct view *view, struct plan *plan, const char *id,
                           struct object_message *message, const struct object *present);

/*
 * plan_checks.c: refuses a request after which a separate Endpoint would override a health check
 * that its Backend does not have. Validation does the same for spec.endpoints, so an export of such
 * a Backend could not be applied.
 */
void plan_check_overrides(const struct view *view, const struct plan_requests *requests,
                          const struct plan_request *request, struct problem *problem);

/*
 * plan_lists.c: refuses a request after which an object would name an AddressList that does not
 * exist or does not allow its namespace.
 */
void plan_check_lists(const struct view *view, const struct plan_requests *requests,
                      const struct plan_request *request, struct problem *problem);

/* ---- plan_inherited.c ---- */

/* Records the fields that a document sets to null, [] or {}. */
void plan_note_empty_fields(struct plan_request *request, const json_t *document);
/* The same for a merge patch, in which null is the way to remove a rule. */
void plan_note_patch(struct plan_request *request, const json_t *patch);

/* Validates a Route that `inherits` together with its Policies. Empty fields that look like
 * rules are ineffective. Returns warnings about those that a Policy fills, or NULL. */
json_t *plan_check_inherited(const struct view *view, const struct plan_requests *requests,
                             const struct plan_request *request, struct plan *plan,
                             struct problem *problem);
void plan_free_policies(struct plan *plan);

/* ---- plan_ineffective.c ---- */

enum { PLAN_INEFFECTIVE_MAX = 20 };

/* Adds to plan->ineffective. Takes the text. */
void plan_add_ineffective(struct plan *plan, const struct plan_request *request, char *text);

/* Adds the ineffective rules of a request that the stored object, which may be NULL, lacks. */
void plan_find_ineffective(struct plan *plan, const struct plan_request *request,
                           const struct object *present);

/* ---- plan_secrets.c ---- */

enum { PLAN_PLACEHOLDERS_MAX = 4096 }; /* of one object; further ones count as new */

/* Lists the placeholders among the secrets of a document, before its API keys are hashed. Returns
 * NULL if there are none. */
json_t *plan_find_placeholders(const struct kind *kind, const struct object_message *message);

/* Refuses those that the stored object, which may be NULL, does not have already. */
void plan_check_placeholders(const struct plan_request *request, const struct object *present,
                             struct problem *problem);

/* Replaces each secret in a copy of the request's message by the stored one, or by a random one if
 * none would be kept. No later step can then depend on whether the request has guessed a secret. */
void plan_ignore_secrets(const struct plan_request *request, ProtobufCMessage *copy,
                         const ProtobufCMessage *stored);

/* What a deletion leaves behind, a line for each: a new list, or NULL. */
json_t *plan_left(const struct plan *plan, const struct plan_requests *requests,
                  const struct plan_result *result);

/*
 * Replaces the API keys of a Route by their hashes as soon as a document is read, so that no plan,
 * diff, log or row ever holds a key. Thread: any; pure.
 */

/* Accepts a valid object of any kind. Refuses a key that occurs twice. */
void api_keys_hash(struct object_message *object, struct faults *faults);

/*
 * metadata.writtenBy of Backends and Endpoints, which decides whether they may point at the
 * cluster's own listeners. An admin's document is stored as it is, so the mark survives export and
 * apply. Other users can only raise it. Pure.
 */

Skein__Metadata__WrittenBy provenance_of(const struct who *who);

/* Before the comparison with the stored message, so that an unchanged document stays unchanged. */
void provenance_keep(Skein__Metadata__WrittenBy writer, const struct object_message *message,
                     const struct object_message *stored);

/* Marks a message that is about to be written. NULL is accepted. */
void provenance_mark(Skein__Metadata__WrittenBy writer, const struct object_message *message);

/* The crash subjects of one document, whatever its name, and of all documents together. A write
 * that only deletes has none. */
uint64_t plan_document_subject(const struct plan_requests *requests, const json_t *document,
                               const struct kind *expected);
uint64_t plan_write_subject(const struct plan_requests *requests);

/* Returns why content with this subject must not be processed, or NULL. */
const char *plan_crash_refusal(uint64_t subject);

/* ---- plan_tenants.c ---- */

/* Adds a warning to plan->ineffective if the changes give tenants a secret header of Settings. */
void plan_check_shared_secrets(const struct view *view, struct plan *plan);

#endif
