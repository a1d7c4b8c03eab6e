/*
 * The admin API: its listener, its requests, and the table of operations that the node gives it.
 *
 * Requests are parsed, validated and planned here; what exists and what becomes durable is behind
 * struct admin_ops, so that this unit knows neither store, gossip nor data plane.
 * Thread: the control thread's loop. Nothing blocks.
 */
#ifndef SKEIN_ADMIN_SERVER_ADMIN_H
#define SKEIN_ADMIN_SERVER_ADMIN_H

#include "admin/server/access.h"
#include "admin/server/change.h"
#include "admin/server/member.h"
#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/errors.h"
#include "proto/object.h"

#include <jansson.h>
#include <uv.h>

struct admin;
struct ban_request;
struct cidr;
struct jwt_keys;
struct policy_set;
struct purge_request;
struct Skein__Deploy__ProbeRequest;

enum { ADMIN_PROBE_ADDRESSES_MAX = 256 };

/* A key of session tickets, without what is secret. Times are wall clock. */
struct admin_ticket_key {
    char name[2 * 16 + 1]; /* the first hex digits of its name */
    char creator[64];
    const char *state; /* "Pending", "Active", "Retiring" */
    uint64_t epoch;
    uint64_t created_ms;
    uint64_t not_before_ms;
    uint64_t expires_ms; /* 0: not before another key is active */
};

/* A copy of the database as a file's bytes; whoever is given it releases it. */
struct admin_copy {
    const uint8_t *bytes;
    size_t len;
    void (*evict)(void *owner);   /* the bytes read so far need not stay resident */
    void (*release)(void *owner); /* any thread */
    void *owner;
};
/* copy is valid for the call, what is in it until released; only with RC_OK. Else text says why. */
typedef void (*admin_copied)(void *arg, int rc, const struct admin_copy *copy, const char *text);

/* Requests that every node responds to, or those that the parameter "nodes" names. */
enum admin_tier_query {
    ADMIN_TIER_TRAFFIC,
    ADMIN_TIER_HISTORY,
    ADMIN_TIER_TAIL,
    ADMIN_TIER_AUDIT,
    ADMIN_TIER_CACHE,
    ADMIN_TIER_TOP,
};

/* The pointers are valid until control returns to the loop. */
struct admin_issuer_keys {
    const struct jwt_keys *keys; /* NULL: the node has none that it may use */
    const char *error;           /* of the latest fetch, or NULL */
    bool is_fetching;
};

/* Takes the reference to `json`. */
typedef void (*admin_json_done)(void *arg, json_t *json);

struct admin_ops {
    /* NULL when there is none. Valid until control returns to the loop. status is up to date. */
    const struct object *(*find)(void *ctx, const struct kind *kind, const char *id);

    /* The same without a Route's status.effective, which can be large. May be NULL. */
    const struct object *(*find_brief)(void *ctx, const struct kind *kind, const char *id);

    /* By id, from the first that is not below `from`, until visit returns false. Only an Endpoint,
     * without its status, outlives visit. */
    void (*each_from)(void *ctx, const struct kind *kind, const char *from,
                      bool (*visit)(void *arg, const struct object *object), void *arg);

    /*
     * Write all or nothing; done is called later, exactly once, never from within.
     * RC_BUSY: a key has a write in progress; plan again when settled calls back.
     * RC_CLOCK, RC_TOO_BIG, RC_INVALID, RC_EXISTS (what is deleted is needed): err says why; done
     * is not called.
     */
    int (*commit)(void *ctx, const struct admin_change *changes, size_t count,
                  struct admin_wait wait, admin_done done, void *arg, struct err_info *err);

    /* Waits until another node has stored this node's writes so far, while one can, and for at most
     * two seconds. done is called later, with the number of nodes that have them. Its warning is
     * NULL unless the cluster has other members and none of them has. May be NULL. */
    void (*await_second_disk)(void *ctx, void (*done)(void *arg, size_t nodes, const char *warning),
                              void *arg);

    /* Asks the members what they have. done is called later, within about a second. May be NULL. */
    void (*compare)(void *ctx, enum admin_ack ack, admin_compared done, void *arg);

    /* What is wrong with a complete message that texts do not tell: certificates, keys, words of
     * TLS. Adds to faults. False: that takes long and is under way; plan again when settled calls
     * back. NULL: nothing is looked at. */
    bool (*check)(void *ctx, const struct kind *kind, const ProtobufCMessage *message,
                  struct faults *faults);

    /* Adds a fault for a Route without a host if no stored Shard has a domain. May be NULL. */
    void (*check_host)(void *ctx, const struct kind *kind, const ProtobufCMessage *message,
                       struct faults *faults);

    /* As each_from, without the cost of statuses. No object outlives its visit. */
    void (*each_stored)(void *ctx, const struct kind *kind, const char *from,
                        bool (*visit)(void *arg, const struct object *object), void *arg);

    /* The number of objects in a namespace ("": in all), and the namespaces that have any. */
    size_t (*count)(void *ctx, const struct kind *kind, const char *namespace_);
    void (*namespaces)(void *ctx, bool (*visit)(void *arg, const char *name), void *arg);
    /* The usage and quota of any namespace, as in its status. A new reference. Optional. */
    json_t *(*quota)(void *ctx, const char *namespace_);

    /* Optional: a new, sorted array of ids that includes all unadmitted objects, or NULL. */
    json_t *(*unadmitted)(void *ctx, const struct kind *kind);

    /* The Policies of a namespace or of an id's namespace, as valid as `find`'s result. Optional.
     */
    const struct policy_set *(*policies)(void *ctx, const char *id);
    /* For list/summary_cache.h, and optional. A time precedes all later changes. */
    uint64_t (*status_time)(void *ctx, bool begins_scan);
    void (*status_inputs)(void *ctx, const struct object *object, struct admin_status_inputs *ret);
    bool (*status_changed)(const uint16_t *slots, size_t count, uint64_t since);

    /* A new array of warnings about lost traffic, or NULL if more slices remain. Optional. */
    json_t *(*predict)(void *ctx, const struct admin_prediction *request);

    /*
     * A new array of recorded changes, newest first. With query->id, each has "before" and "after"
     * where the object existed: an array of its document, INCLUDING SECRETS, and those of a
     * Backend's Endpoints. That array is empty if the content is not available.
     */
    json_t *(*history)(void *ctx, const struct admin_history_query *query);

    /* Deletes the history of an object. RC_NOT_FOUND; otherwise as commit. */
    int (*clear_history)(void *ctx, const struct kind *kind, const char *id, admin_done done,
                         void *arg, struct err_info *err);

    /* As commit, and starts a guard. With done NULL it only checks, as check_changes does. */
    int (*commit_guarded)(void *ctx, const struct admin_change *changes, size_t count,
                          struct admin_guard *guard, struct admin_wait wait, admin_done done,
                          void *arg, struct err_info *err);

    /* A new array of guards as the API shows them, newest first. A NULL filter matches all. */
    json_t *(*guards)(void *ctx, const char *namespace_, const char *id);

    /* Ends a guard and keeps its change. RC_EXISTS: it has ended; otherwise as commit. */
    int (*cancel_guard)(void *ctx, const char *id, const char *user, admin_done done, void *arg,
                        struct err_info *err);

    /*
     * Lets a write keep its paused work until a later turn; call it before each pause. False: other
     * writes come first; call it again in a later turn. Until unreserve, other writes wait unless
     * they only change endpoints, and the node resets `paused` before anything outdates it.
     * These three may be NULL together.
     */
    bool (*reserve)(void *ctx, struct admin_reservation *reservation);
    void (*unreserve)(void *ctx, struct admin_reservation *reservation);
    /* Does a slice of the work of commit or check_changes in advance. Returns true after the last.
     * These two use the result if it is reserved, and report its errors. */
    bool (*stage)(void *ctx, const struct admin_staging *request);

    /* For dry runs: the error that commit would return for these changes. May be NULL. */
    int (*check_changes)(void *ctx, const struct admin_change *changes, size_t count,
                         struct err_info *err);

    /* Call back once after the next write ended (at once through the loop when none is pending),
     * and the checks that are under way. */
    void (*settled)(void *ctx, void (*callback)(void *arg), void *arg);

    /* Whether a committed write waits for the disk, so that no read shows it yet. May be NULL. */
    bool (*is_writing)(void *ctx);

    /* Whether the node needs further turns to compile its changes. Reading an object would do all
     * of that work immediately, so calls wait. May be NULL. */
    bool (*is_compiling)(void *ctx);

    /* Self first. Fills at most cap, returns how many there are. */
    size_t (*members)(void *ctx, struct admin_member *ret_members, size_t cap);

    /*
     * Remove a member that is dead or left from the memory of all nodes. member is its name, or its
     * id when the name fits several. RC_NOT_FOUND; RC_BUSY: it is alive or suspect; RC_INVALID: the
     * name fits several. err says which.
     */
    int (*forget)(void *ctx, const char *member, struct err_info *err);

    /* Newest first. Fills at most cap, returns how many there are. */
    size_t (*ticket_keys)(void *ctx, struct admin_ticket_key *ret_keys, size_t cap);

    /*
     * A new key of session tickets, to be used as soon as every live node has it; revoke: at once,
     * and all others are deleted. done as for commit. RC_CONFLICT: off, or too many keys; RC_BUSY,
     * RC_AGAIN, RC_CLOCK as commit.
     */
    int (*rotate_tickets)(void *ctx, bool revoke, struct admin_wait wait, admin_done done,
                          void *arg, struct err_info *err);

    /* Newest first; stop when visit returns false. */
    void (*conflicts)(void *ctx, bool (*visit)(void *arg, const struct admin_conflict *conflict),
                      void *arg);

    /* What lost in this conflict. RC_NOT_FOUND; other errors: it cannot be read here. */
    int (*conflict_lost)(void *ctx, const char *id, struct admin_lost *lost, struct err_info *err);

    /* Keys of the cluster as the API shows them; nothing secret. A new reference. */
    json_t *(*keys)(void *ctx);

    /*
     * A new key for the cluster; the old one is accepted for keep_ms. done as for commit with
     * wait_all. RC_CONFLICT: it is being changed already, or a node cannot take part; RC_BUSY,
     * RC_AGAIN, RC_CLOCK as commit.
     */
    int (*rotate_key)(void *ctx, uint64_t keep_ms, admin_done done, void *arg,
                      struct err_info *err);

    /* What came back too late, and how many deletions wait, as the API gives it: a new reference.
     */
    json_t *(*quarantine)(void *ctx);
    /* Whether the Token may have been revoked elsewhere. RC_AUTH: a peer lacks it. RC_AGAIN: the
     * node cannot tell yet. May be NULL. */
    int (*check_token)(void *ctx, const char *name, struct err_info *err);
    /* Settings.adminAuth, or NULL; as valid as `find`'s result. It may be NULL with the next. */
    const Skein__AdminAuth *(*admin_auth)(void *ctx);
    /* The keys of one of its issuers. Starts a fetch if the latest one began before since_ms. */
    struct admin_issuer_keys (*issuer_keys)(void *ctx, const Skein__AdminIssuer *issuer,
                                            uint64_t since_ms);
    /* Whether a verified JWT is the ID token of a session that has signed out. May be NULL. */
    bool (*is_signed_out)(void *ctx, const char *issuer, const char *subject, const char *token);
    /*
     * Bring such objects into force, or delete them, on every node. names: "Kind/name"; NULL: as
     * many as one write takes. done as for commit. RC_NOT_FOUND: not in quarantine; others as
     * commit.
     */
    int (*settle)(void *ctx, bool accept, const json_t *names, admin_done done, void *arg,
                  struct err_info *err);
    /* The deletions that wait take place on this node within seconds. RC_NOT_FOUND: none wait. */
    int (*let_go)(void *ctx, struct err_info *err);

    /*
     * May this member (its name or id) be drained, or undrained, and which Node object is to say
     * it? RC_NOT_FOUND; RC_EXISTS: several that run have this name; RC_CONFLICT, with ret_object:
     * something would be left without a node. err says what.
     */
    int (*drain_check)(void *ctx, const char *member, bool drain, char ret_object[ADMIN_NAME_MAX],
                       struct err_info *err);

    /*
     * Hand a virtual address to a node (its name or id). done as for commit: RC_OK when that node
     * has it, RC_TIMEOUT when it has not in time. RC_NOT_FOUND: no such address or node;
     * RC_CONFLICT: that node cannot hold it; err says why.
     */
    int (*move_vip)(void *ctx, const char *name, const char *to, admin_done done, void *arg,
                    struct err_info *err);

    /* Copy the whole database while it is in use; done is called later. RC_BUSY: one is being made,
     * and done is not called. */
    int (*backup)(void *ctx, admin_copied done, void *arg);

    /* Takes over the request and empties it. Appends to `warnings` until done is called, as for
     * commit. RC_FULL: the rate limit is exceeded. */
    int (*purge)(void *ctx, struct purge_request *request, struct admin_wait wait, json_t *warnings,
                 admin_done done, void *arg, struct err_info *err);

    /* Bans or unbans, and fills `response`. done as for commit. RC_FULL: there are too many bans;
     * RC_NOT_FOUND: an unban has nothing to write. */
    int (*ban)(void *ctx, const struct ban_request *request, struct admin_wait wait,
               json_t *response, admin_done done, void *arg, struct err_info *err);
    /* One page of the bans that follow `after`, cover `client` and have `source`. Each may be NULL.
     */
    json_t *(*bans)(void *ctx, const struct cidr *after, const struct cidr *client,
                    const char *source, size_t limit);

    /* Probes addresses from the nodes that use a Backend. Unless it fails, done is called later. */
    int (*probe)(void *ctx, const struct Skein__Deploy__ProbeRequest *request, admin_json_done done,
                 void *arg, struct err_info *err);
    /* Notes a renewal of the agent "namespace/name". RC_BUSY: too many agents renew here. */
    int (*renew_agent)(void *ctx, const char *id, json_t **ret_json, struct err_info *err);

    /* Visits the stored objects that name an AddressList, until visit returns false. Optional. */
    void (*each_list_user)(void *ctx, const char *id,
                           bool (*visit)(void *arg, const struct object *object), void *arg);

    /* ---- placement; answers are new references, as the API gives them ---- */

    /* Hosts of a Shard with their owners, or of a node. RC_NOT_FOUND; RC_AGAIN: slices remain. */
    int (*shard_hosts)(void *ctx, const char *shard, const struct admin_host_page *page,
                       json_t **ret_json, struct err_info *err);
    int (*node_hosts)(void *ctx, const char *node, const struct admin_host_page *page,
                      json_t **ret_json, struct err_info *err);
    /* What changes of Shards would move. RC_AGAIN; RC_EXISTS: routes need a deleted Shard. */
    int (*preview)(void *ctx, const struct admin_prediction *request, json_t **ret_json,
                   struct err_info *err);
    /* What happens to a request, and why. scope: the user's namespace, or "".
     * RC_INVALID, RC_NOT_FOUND. */
    int (*explain)(void *ctx, const json_t *question, const char *scope, json_t **ret_json,
                   struct err_info *err);

    /* A new array of the problems of a namespace ("": all) as the API shows them, the most severe
     * and then the oldest first. It lacks the codes with PROBLEM_ON_REQUEST. May be NULL. */
    json_t *(*problems)(void *ctx, const char *namespace_);
    /* Whether one of those is about the object, or about an endpoint or Backend that it uses. It
     * computes no status. */
    bool (*has_problem)(void *ctx, const struct kind *kind, const char *id);

    /* A new array of incidents as the API shows them, the latest first. May be NULL. */
    json_t *(*incidents)(void *ctx, const char *namespace_, size_t limit);
    /* Sends a test message to the named webhook (NULL: to all, and a heartbeat). Unless it fails,
     * done is called later. RC_NOT_FOUND: Settings have no such receiver. */
    int (*test_alerts)(void *ctx, const char *webhook, admin_json_done done, void *arg,
                       struct err_info *err);

    /* Asks all nodes and merges their responses. Unless it fails, done is called later. */
    int (*tier)(void *ctx, enum admin_tier_query query, json_t *params, admin_json_done done,
                void *arg, struct err_info *err);

    /* The shared admin certificate (admin_cert.h). NULL: this node does not use it. */
    json_t *(*certificate)(void *ctx);
    int (*rotate_certificate)(void *ctx, admin_done done, void *arg, struct err_info *err);

    /* False: reason (one line) says what is missing. True: what is wrong all the same, or "". */
    bool (*ready)(void *ctx, char *reason, size_t size);
    /* Whether the node has not caught up with its cluster yet. May be NULL. */
    bool (*is_joining)(void *ctx);
    /* Why the process should be restarted, or NULL. Optional. */
    const char *(*restart_reason)(void *ctx);
    /* A new array of sentences. refresh also asks the members for their state. May be NULL. */
    json_t *(*cluster_warnings)(void *ctx, bool refresh);

    /*
     * What admin_notify was last called with, or what precedes its first call: a count of this node
     * alone, never falling, also over restarts. It resumes a watch. (The revision of a write and of
     * a member counts the writes of the whole cluster.)
     */
    uint64_t (*revision)(void *ctx);
    const char *(*node_name)(void *ctx);
    /* Appends Prometheus text: all of GET /metrics, admin_metrics included. */
    void (*metrics)(void *ctx, struct buf *out);
};

/* TLS on the TCP listener: what it shows, what it accepts. Referenced by who is given it. */
struct tls_cert;
struct tls_policy;
struct admin_tls {
    struct tls_cert *cert;
    struct tls_policy *policy;
    enum access client_role; /* of who shows a certificate that the policy's authorities signed */
};

struct admin_config {
    struct inherited *inherited;   /* sockets to use instead of binding; may be NULL */
    const char *unix_path;         /* NULL or "": none */
    const struct addr *listen;     /* NULL: none; without tls a loopback address */
    const struct addr *monitoring; /* NULL: none; see monitoring.c */
    const struct admin_tls *tls;   /* NULL: plain TCP, where whoever reaches it is an admin */
    const char *audit_path;        /* of the audit trail; NULL or "": none is kept */
    size_t body_bytes_max;         /* 0: 8 MiB; above it 413 */
    bool reads_proxy_protocol;     /* the node has listen.proxyProtocol.trusted */
};

/* RC_BUSY: socket or port in use (text names it; a stale unix socket is replaced). ops is borrowed.
 */
MUST_CHECK int admin_start(uv_loop_t *loop, const struct admin_config *config,
                           const struct admin_ops *ops, void *ctx, struct admin **ret_admin,
                           struct err_info *err);

/* Another certificate or policy (it had one before), for connections from now on. RC_UNSUPPORTED.
 */
MUST_CHECK int admin_set_tls(struct admin *admin, const struct admin_tls *tls,
                             struct err_info *err);

/* The TCP address in use (for port 0); unset when there is none. */
void admin_listen_addr(const struct admin *admin, struct addr *ret_addr);
bool admin_has_tls(const struct admin *admin);
void admin_monitoring_addr(const struct admin *admin, struct addr *ret_addr);

/* An object changed or went (deleted: object is its last form): feeds /v1/watch. */
void admin_notify(struct admin *admin, const struct object *object, bool deleted,
                  uint64_t revision);

/* What is shown of a member changed, or it was forgotten: the same. id and name as in admin_member.
 */
void admin_notify_member(struct admin *admin, const char *id, const char *name, bool forgotten,
                         uint64_t revision);

/* The owner or the holders of the VirtualAddress with this name changed. */
void admin_notify_move(struct admin *admin, const char *name, uint64_t revision);

/* Close listeners and connections; closed is called when nothing is left on the loop. Of the ops
 * only those are called from now on that what they promised to call back needs for its answer. */
void admin_stop(struct admin *admin, void (*closed)(void *arg), void *arg);

/* Prometheus text of the API's own counters, appended: for ops->metrics. */
void admin_metrics(const struct admin *admin, struct buf *out);

/* Whether the latest record of the audit trail was written: RC_OK, RC_IO or RC_NO_SPACE. */
int admin_audit_result(const struct admin *admin);

/* Reads this node's audit trail for ADMIN_TIER_AUDIT; done gets an array. False: there is none. */
bool admin_read_audit(struct admin *admin, json_t *params, admin_json_done done, void *arg);

/* ---- in-place upgrades ---- */

/* Stops accepting and moves the listening sockets into the set, where new clients wait. */
void admin_pause(struct admin *admin, struct inherited *set);
/* Accepts again. Does nothing unless paused. */
MUST_CHECK int admin_resume(struct admin *admin, struct inherited *set, const char *unix_path,
                            struct err_info *err);
/* No request but a streamed response is in progress. */
bool admin_is_idle(const struct admin *admin);

#endif
