/*
 * The API has few connections, so each decision counts what the namespaces hold at that moment.
 */
#include "admin/server/shares.h"

#include "admin/server/server.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"

#include <utlist.h>

enum {
    OPERATIONS_MAX = 8,
    LARGE_BODY_BYTES = 64 * 1024,
    LARGE_BODIES_MAX = 3, /* together well below the size of the store's write queue */
    CONNECTIONS_KEPT = 8,
    LONG_WAITS_MAX = 16,
    CLUSTER_LONG_WAITS_MAX = 256,
};

struct share {
    uint64_t tenant;
    size_t refs;
    size_t large_bodies;
    size_t long_waits;
    size_t count; /* the result of the last count_conns or count_operations */
    uint64_t used_ns;
    struct share *next;
};

void shares_join(struct call *call)
{
    struct shares *shares = &call->admin->shares;
    const struct route *route = call->match.route;
    if (call->who.namespace_[0] != '\0' ||
        (call->who.role == ACCESS_VIEWER && route != NULL && route->handler == handle_diff)) {
        uint64_t tenant = tenant_of(call->who.namespace_);
        LL_SEARCH_SCALAR(shares->list, call->share, tenant, tenant);
        if (call->share == NULL) {
            call->share = mem_new(sizeof(*call->share));
            call->share->tenant = tenant;
            LL_PREPEND(shares->list, call->share);
        }
        call->share->refs += 2;
    }
    shares_leave_conn(call->conn);
    call->conn->share = call->share;
}

static void share_unref(struct shares *shares, struct share *share)
{
    if (share != NULL && --share->refs == 0) {
        LL_DELETE(shares->list, share);
        mem_free(share);
    }
}

static size_t *long_waits_of(const struct call *call)
{
    return call->share != NULL ? &call->share->long_waits : &call->admin->shares.long_waits;
}

bool shares_admit_long_wait(struct call *call)
{
    size_t limit = call->share != NULL ? LONG_WAITS_MAX : CLUSTER_LONG_WAITS_MAX;
    if (!call->has_long_wait && *long_waits_of(call) < limit) {
        call->has_long_wait = true;
        ++*long_waits_of(call);
    }
    return call->has_long_wait;
}

void shares_leave_call(struct call *call)
{
    *long_waits_of(call) -= call->has_long_wait;
    if (call->share != NULL) {
        call->share->large_bodies -= call->has_large_body;
        share_unref(&call->admin->shares, call->share);
        admin_kick(call->admin);
    }
}

void shares_leave_conn(struct conn *conn)
{
    share_unref(&conn->admin->shares, conn->share);
    conn->share = NULL;
    conn->ticket = 0;
}

/* Returns the share with the highest count, or NULL. */
static struct share *count_conns(struct admin *admin, bool (*counts)(const struct conn *conn))
{
    struct share *most = NULL;
    for (struct share *share = admin->shares.list; share != NULL; share = share->next) {
        share->count = 0;
    }
    for (const struct conn *conn = admin->conns; conn != NULL; conn = conn->next) {
        if (conn->share != NULL && counts(conn)) {
            conn->share->count++;
            most = most == NULL || conn->share->count > most->count ? conn->share : most;
        }
    }
    return most;
}

/* ---- waiting ---- */

static bool is_listing(const struct conn *conn)
{
    return conn->state == CONN_STREAM && !conn->call->is_watch &&
           !stream_is_congested(conn->stream);
}

static void count_operations(struct admin *admin)
{
    (void)count_conns(admin, is_listing);
    const struct job *queues[] = {admin->jobs.waiting, admin->jobs.turned};
    for (size_t i = 0; i < ARRAY_LEN(queues); i++) {
        for (const struct job *job = queues[i]; job != NULL; job = job->next) {
            if (job->share != NULL) {
                job->share->count++;
            }
        }
    }
}

static bool body_becomes_large(const struct conn *conn)
{
    return conn->state == CONN_BODY && conn->call->share != NULL && conn->call->body_unread &&
           !conn->call->has_large_body && conn->call->body.len + conn->in.len > LARGE_BODY_BYTES;
}

static bool has_room(const struct conn *conn)
{
    if (conn->state != CONN_BODY || conn->call->share == NULL || conn->admin->stopping) {
        return true;
    }
    /* The pool waits until no sliced job is left, so overlapping ones would starve it. */
    const struct jobs *jobs = &conn->admin->jobs;
    size_t operations_max = jobs->waiting != NULL && jobs->running == NULL ? 1 : OPERATIONS_MAX;
    return conn->share->count < operations_max &&
           (!body_becomes_large(conn) || conn->share->large_bodies < LARGE_BODIES_MAX);
}

bool shares_defer(struct conn *conn)
{
    struct admin *admin = conn->admin;
    bool has_input = conn->state == CONN_BODY || (conn->state == CONN_HEAD && conn->in.len > 0);
    if (conn->share == NULL || conn->ticket != 0 || !has_input) {
        return conn->ticket != 0;
    }
    count_operations(admin);
    if (admin->shares.spent_ns >= ADMIN_TURN_NS || !has_room(conn)) {
        conn->ticket = ++admin->shares.tickets;
        stream_pause(conn->stream);
        admin_kick(admin);
        return true;
    }
    if (body_becomes_large(conn)) {
        conn->call->has_large_body = true;
        conn->share->large_bodies++;
    }
    return false;
}

void shares_charge(const struct conn *conn, uint64_t used_ns)
{
    struct shares *shares = &conn->admin->shares;
    if (conn->share != NULL) {
        conn->share->used_ns = MAX(conn->share->used_ns, shares->clock_ns) + used_ns;
        shares->spent_ns += used_ns;
    }
}

static struct conn *next_waiting(struct admin *admin)
{
    struct conn *first = NULL;
    count_operations(admin);
    for (struct conn *conn = admin->conns; conn != NULL; conn = conn->next) {
        if (conn->ticket != 0 && has_room(conn) &&
            (first == NULL || conn->share->used_ns < first->share->used_ns ||
             (conn->share == first->share && conn->ticket < first->ticket))) {
            first = conn;
        }
    }
    return first;
}

void shares_turn(struct admin *admin)
{
    struct shares *shares = &admin->shares;
    shares->spent_ns = 0;
    for (struct conn *conn = next_waiting(admin); conn != NULL; conn = next_waiting(admin)) {
        if (shares->spent_ns >= ADMIN_TURN_NS) {
            admin_kick(admin);
            return;
        }
        shares->clock_ns = MAX(shares->clock_ns, conn->share->used_ns);
        conn->ticket = 0;
        if (conn->call != NULL && !guard_still_good(conn->call)) {
            stream_close(conn->stream, STREAM_LOCAL, "its token was revoked or has expired");
        } else {
            conn_resume(conn);
        }
    }
}

/* ---- displacing ---- */

/* Whether a client loses less with connection `a` than with `b`. */
static bool is_cheaper(const struct conn *a, const struct conn *b)
{
    static const int loss[] = {
        [CONN_HEAD] = 0, [CONN_CLOSING] = 1, [CONN_BODY] = 2, [CONN_STREAM] = 3, [CONN_ANSWER] = 4};
    return a->state != b->state ? loss[a->state] < loss[b->state] : a->since_ms < b->since_ms;
}

static bool displace(struct admin *admin, bool (*counts)(const struct conn *conn),
                     const struct share *newcomer, size_t lead)
{
    const struct share *most = count_conns(admin, counts);
    if (most == NULL || most->count <= lead + (newcomer != NULL ? newcomer->count : 0)) {
        return false;
    }
    struct conn *loser = NULL;
    for (struct conn *conn = admin->conns; conn != NULL; conn = conn->next) {
        if (conn->share == most && counts(conn) && (loser == NULL || is_cheaper(conn, loser))) {
            loser = conn;
        }
    }
    ASSERT(loser != NULL);
    admin->count.displaced++;
    stream_close(loser->stream, STREAM_LOCAL, "made room for another user");
    shares_leave_conn(loser);
    return true;
}

static bool is_any(const struct conn *conn UNUSED)
{
    return true;
}

static bool is_watching(const struct conn *conn)
{
    return conn->state == CONN_STREAM && conn->call->is_watch;
}

void shares_displace_conn(struct admin *admin)
{
    (void)displace(admin, is_any, NULL, CONNECTIONS_KEPT);
}

bool shares_displace_watch(const struct call *newcomer)
{
    return displace(newcomer->admin, is_watching, newcomer->share, 1);
}
