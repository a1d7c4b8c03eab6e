/*
 * Refreshes each session once, however many nodes and workers get its requests. A provider that
 * rotates refresh tokens takes a second use for theft and ends the session.
 *
 * A rendezvous hash of the token ranks the members. The first one refreshes and remembers the
 * result for requests that still have the old cookie. If it is down or cannot reach the provider,
 * the next one takes its place. That one therefore gets a copy of each result, and a node that has
 * just started asks it before refreshing.
 */
#include "node/base/byte_order.h"
#include "node/base/capability.h"
#include "node/base/hash.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/control/oidc/oidc.h"

#include <string.h>
#include <utlist.h>

enum {
    REMEMBER_MS = 120000,
    REMEMBER_BYTES = 16 << 20, /* for each namespace */
    MEMBERS_TRIED = 3,
    RPC_TIMEOUT_MS = PROVIDER_JOB_MS + 3000,
    RPCS_MAX = 160,    /* the node has 256 for all purposes */
    RPCS_SHARED = 128, /* the rest is for namespaces that have none */
    BRIEF_TIMEOUT_MS = 2000,
};

static const char method[] = "oidc.refresh";
static const char copy_method[] = "oidc.copy";     /* length (4) | request | result */
static const char recall_method[] = "oidc.recall"; /* the key */
static const char forget_method[] = "oidc.forget"; /* the request of a logout */

/* The share of a namespace. */
struct refresh_share {
    uint64_t tenant;
    struct refresh *remembered; /* oldest first */
    size_t bytes;
    size_t rpcs;
    UT_hash_handle hh;
};

/* A call of this node's workers. */
struct refresh_call {
    struct oidc_refreshes *owner;
    struct oidc_call *call; /* NULL after oidc_refreshes_stop */
    struct refresh_share *share;
    uint64_t hash;
    uint64_t rank_below; /* of the member that was tried last */
    unsigned tries;
    bool tried_here;
    bool is_queued; /* for want of a free RPC */
    uint64_t deadline_ms;
    struct refresh_call *prev, *next;
};

struct refresh_waiter {
    struct refresh_call *local; /* NULL: another node waits for `reply` */
    struct rpc_reply reply;
    struct refresh_waiter *next;
};

/* A refresh that this node runs or remembers. */
struct refresh {
    struct oidc_refreshes *owner;
    uint8_t key[SHA256_BYTES];
    struct refresh_share *share;
    struct refresh_waiter *waiters;
    struct oidc_record *request;
    struct oidc_record *result; /* NULL while it runs */
    uint64_t expires_ms;
    struct refresh *prev, *next;
    UT_hash_handle hh;
};

struct oidc_refreshes {
    struct oidc *oidc;
    struct refresh *table;
    struct refresh_call *calls;
    size_t rpcs;
    uint64_t started_ms;
    struct refresh_share *shares;
};

/* The Route is left out, because several may share the session. */
static void key_of(const struct oidc_record *request, uint8_t ret_key[SHA256_BYTES])
{
    struct oidc_record *part = oidc_record_new(&(struct oidc_record){
        .numbers = {request->numbers[OIDC_REQUEST_GENERATION]},
        .texts = {request->texts[OIDC_REQUEST_CLIENT], request->texts[OIDC_REQUEST_GRANT]}});
    crypto_sha256(part->bytes, part->len, ret_key);
    oidc_record_free(part);
}

static struct refresh_share *share_of(struct oidc_refreshes *refreshes,
                                      const struct oidc_record *request)
{
    uint64_t tenant = tenant_of(request->texts[OIDC_REQUEST_ROUTE]);
    struct refresh_share *share = NULL;
    HASH_FIND(hh, refreshes->shares, &tenant, sizeof(tenant), share);
    if (share == NULL) {
        share = mem_new(sizeof(*share));
        share->tenant = tenant;
        HASH_ADD(hh, refreshes->shares, tenant, sizeof(tenant), share);
    }
    return share;
}

/* ---- on the node that refreshes ---- */

static void take_result(struct refresh_call *call, struct oidc_record *result);

static void deliver(const struct refresh_waiter *waiter, const struct oidc_record *result)
{
    if (waiter->local != NULL) {
        take_result(waiter->local, oidc_record_new(result));
    } else {
        rpc_respond(waiter->reply, result->bytes, result->len);
    }
}

static size_t size_of(const struct refresh *refresh)
{
    return sizeof(*refresh) + refresh->request->len + refresh->result->len;
}

/* Returns the refresh with the request's key, which is new if it has no request yet. */
static struct refresh *find_or_add(struct oidc_refreshes *refreshes,
                                   const struct oidc_record *request)
{
    uint8_t key[SHA256_BYTES];
    struct refresh *refresh = NULL;
    key_of(request, key);
    HASH_FIND(hh, refreshes->table, key, sizeof(key), refresh);
    if (refresh == NULL) {
        refresh = mem_new(sizeof(*refresh));
        refresh->owner = refreshes;
        refresh->share = share_of(refreshes, request);
        memcpy(refresh->key, key, sizeof(key));
        HASH_ADD(hh, refreshes->table, key, sizeof(key), refresh);
    }
    return refresh;
}

static void forget(struct oidc_refreshes *refreshes, struct refresh *refresh)
{
    ASSERT(refresh != NULL && refreshes->table != NULL);
    if (refresh->result != NULL) {
        refresh->share->bytes -= size_of(refresh);
        DL_DELETE(refresh->share->remembered, refresh);
    }
    HASH_DEL(refreshes->table, refresh);
    oidc_record_free(refresh->request);
    oidc_record_free(refresh->result);
    mem_free(refresh);
}

static void remember(struct refresh *refresh, const struct oidc_record *result)
{
    struct refresh_share *share = refresh->share;
    while (share->bytes > REMEMBER_BYTES) {
        forget(refresh->owner, share->remembered);
    }
    refresh->result = oidc_record_new(result);
    refresh->expires_ms = time_mono_ms() + REMEMBER_MS;
    share->bytes += size_of(refresh);
    DL_APPEND(share->remembered, refresh);
}

static uint64_t rank_of(uint64_t hash, const struct gossip_member *member)
{
    return hash_mix64(hash ^ hash_mix64(member->id));
}

/* The running member with the highest rank below `below`, or NULL. */
static const struct gossip_member *best_member(const struct oidc_refreshes *refreshes,
                                               uint64_t hash, uint64_t below, bool may_be_self)
{
    const struct gossip *core = refreshes->oidc->control->core;
    const struct gossip_member *best = NULL;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        bool is_capable =
            member->is_self ? may_be_self : version_supports(member->version, CAPABILITY_OIDC);
        if (is_capable && member->state <= MEMBER_SUSPECT && rank_of(hash, member) < below &&
            (best == NULL || rank_of(hash, member) > rank_of(hash, best))) {
            best = member;
        }
    }
    return best;
}

static void ignore_results(void *arg, const struct rpc_result *results, size_t count)
{
    (void)arg;
    (void)results;
    (void)count;
}

/* Calls the member that would take this node's place. Returns false if `done` does not follow. */
static bool call_standby(struct refresh *refresh, struct rpc_request rpc, rpc_done done)
{
    const struct oidc *oidc = refresh->owner->oidc;
    const struct gossip_member *standby =
        oidc->is_serving ? best_member(refresh->owner, get_be64(refresh->key), UINT64_MAX, false)
                         : NULL;
    rpc.member = standby != NULL ? standby->id : 0;
    rpc.timeout_ms = BRIEF_TIMEOUT_MS;
    return standby != NULL && rpc_call(oidc->control->net, &rpc, done, refresh, NULL) == RC_OK;
}

static void send_copy(struct refresh *refresh)
{
    const struct oidc_record *request = refresh->request;
    size_t len = 4 + request->len + refresh->result->len;
    uint8_t *body = mem_new(len);
    put_be32(body, (uint32_t)request->len);
    memcpy(body + 4, request->bytes, request->len);
    memcpy(body + 4 + request->len, refresh->result->bytes, refresh->result->len);
    (void)call_standby(
        refresh,
        (struct rpc_request){.method = copy_method, .body = body, .len = len, .perishable = true},
        ignore_results);
    mem_wipe(body, len);
    mem_free(body);
}

static void on_refreshed(void *arg, struct oidc_record *result)
{
    struct refresh *refresh = arg;
    struct refresh_waiter *waiters = refresh->waiters;
    uint64_t outcome = result->numbers[OIDC_RESULT_OUTCOME];
    /* After any other failure the token may still be valid, so the next request tries again. */
    if (outcome == OIDC_OK || outcome == OIDC_REJECTED ||
        result->texts[OIDC_RESULT_REFRESH_TOKEN][0] != '\0') {
        remember(refresh, result);
        send_copy(refresh);
    } else {
        forget(refresh->owner, refresh);
    }
    for (struct refresh_waiter *next = NULL; waiters != NULL; waiters = next) {
        next = waiters->next;
        deliver(waiters, result);
        mem_free(waiters);
    }
    oidc_record_free(result);
}

static struct oidc_record *response_of(const struct rpc_result *results, size_t count)
{
    return count == 1 && results[0].rc == RC_OK ? oidc_record_parse(results[0].body, results[0].len)
                                                : NULL;
}

static void on_recalled(void *arg, const struct rpc_result *results, size_t count)
{
    struct refresh *refresh = arg;
    struct oidc_record *result = response_of(results, count);
    if (result != NULL) {
        on_refreshed(refresh, result);
    } else {
        oidc_run(refresh->owner->oidc, refresh->request, on_refreshed, refresh);
    }
}

static void refresh_here(struct oidc_refreshes *refreshes, const struct oidc_record *request,
                         struct refresh_waiter waiter)
{
    struct refresh *refresh = find_or_add(refreshes, request);
    if (refresh->result != NULL) {
        deliver(&waiter, refresh->result);
        return;
    }
    waiter.next = refresh->waiters;
    refresh->waiters = mem_dup(&waiter, sizeof(waiter));
    if (refresh->request != NULL) {
        return;
    }
    refresh->request = oidc_record_new(request);
    const struct rpc_request recall = {.method = recall_method,
                                       .body = refresh->key,
                                       .len = sizeof(refresh->key),
                                       .perishable = true};
    if (time_mono_ms() > refreshes->started_ms + (2 * (uint64_t)REMEMBER_MS) ||
        !call_standby(refresh, recall, on_recalled)) {
        oidc_run(refreshes->oidc, refresh->request, on_refreshed, refresh);
    }
}

static void serve_copy(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const uint8_t *bytes = body;
    bool is_whole = len >= 4 && get_be32(bytes) <= len - 4;
    size_t split = is_whole ? get_be32(bytes) : 0;
    struct oidc_record *request = is_whole ? oidc_record_parse(bytes + 4, split) : NULL;
    struct oidc_record *result =
        is_whole ? oidc_record_parse(bytes + 4 + split, len - 4 - split) : NULL;
    struct refresh *refresh = request != NULL && result != NULL ? find_or_add(ctx, request) : NULL;
    if (refresh != NULL && refresh->request == NULL) {
        refresh->request = oidc_record_new(request);
        remember(refresh, result);
    }
    oidc_record_free(request);
    oidc_record_free(result);
    rpc_respond(reply, "", 0);
}

static void serve_recall(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct oidc_refreshes *refreshes = ctx;
    const struct refresh *refresh = NULL;
    if (len == SHA256_BYTES) {
        HASH_FIND(hh, refreshes->table, body, SHA256_BYTES, refresh);
    }
    const struct oidc_record *result = refresh != NULL ? refresh->result : NULL;
    rpc_respond(reply, result != NULL ? result->bytes : "", result != NULL ? result->len : 0);
}

static void serve_forget(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct oidc_record *logout = oidc_record_parse(body, len);
    struct refresh *refresh = logout != NULL ? share_of(ctx, logout)->remembered : NULL;
    for (struct refresh *next = NULL; refresh != NULL; refresh = next) {
        const char *const *asked = refresh->request->texts;
        const char *token = logout->texts[OIDC_REQUEST_GRANT];
        next = refresh->next;
        if (strcmp(asked[OIDC_REQUEST_CLIENT], logout->texts[OIDC_REQUEST_CLIENT]) == 0 &&
            (strcmp(asked[OIDC_REQUEST_GRANT], token) == 0 ||
             strcmp(refresh->result->texts[OIDC_RESULT_REFRESH_TOKEN], token) == 0)) {
            forget(ctx, refresh);
        }
    }
    oidc_record_free(logout);
    rpc_respond(reply, "", 0);
}

void oidc_refreshes_forget(struct oidc_refreshes *refreshes, const struct oidc_record *logout)
{
    const struct rpc_request rpc = {.member = RPC_ALL_MEMBERS,
                                    .method = forget_method,
                                    .body = logout->bytes,
                                    .len = logout->len,
                                    .timeout_ms = BRIEF_TIMEOUT_MS,
                                    .perishable = true};
    if (logout->texts[OIDC_REQUEST_GRANT][0] != '\0') {
        int rc = rpc_call(refreshes->oidc->control->net, &rpc, ignore_results, NULL, NULL);
        (void)rc; /* the results expire in any case */
    }
}

static void serve(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct oidc_record *request = oidc_record_parse(body, len);
    if (request != NULL && request->numbers[OIDC_REQUEST_OPERATION] == OIDC_REFRESH) {
        refresh_here(ctx, request, (struct refresh_waiter){.reply = reply});
    } else {
        rpc_fail(reply, "the request is malformed");
    }
    oidc_record_free(request);
}

/* ---- on the node that has the request ---- */

static void complete(struct refresh_call *call, struct oidc_record *result)
{
    if (call->call != NULL) {
        call->call->result = result;
        call->call->done(call->call);
    } else {
        oidc_record_free(result);
    }
    DL_DELETE(call->owner->calls, call);
    mem_free(call);
}

/* Returns NULL when it is this node's turn. It is the last resort. */
static const struct gossip_member *next_member(struct refresh_call *call)
{
    const struct gossip_member *best =
        call->tries < MEMBERS_TRIED ? best_member(call->owner, call->hash, call->rank_below, true)
                                    : NULL;
    call->rank_below = best != NULL ? rank_of(call->hash, best) : 0;
    call->tries = best != NULL ? call->tries + 1 : MEMBERS_TRIED;
    return best != NULL && !best->is_self ? best : NULL;
}

/* A namespace may hold a third of what is still free, which is 32 if it is alone. */
static bool has_room(const struct refresh_call *call)
{
    size_t held = call->share->rpcs;
    return call->owner->rpcs + (3 * held) < (held == 0 ? RPCS_MAX : RPCS_SHARED);
}

static void dispatch_queued(struct oidc_refreshes *refreshes);

static void on_response(void *arg, const struct rpc_result *results, size_t count)
{
    struct refresh_call *call = arg;
    struct oidc_refreshes *refreshes = call->owner;
    struct oidc_record *result = response_of(results, count);
    refreshes->rpcs--;
    call->share->rpcs--;
    take_result(call, result != NULL
                          ? result
                          : provider_failure(OIDC_BUSY, "no node has refreshed the session"));
    dispatch_queued(refreshes);
}

static void dispatch(struct refresh_call *call)
{
    struct oidc_refreshes *refreshes = call->owner;
    const struct oidc_record *request = call->call->request;
    const struct refresh_call before = *call;
    const struct gossip_member *member = next_member(call);
    call->is_queued = false;
    if (member == NULL && call->tried_here) {
        complete(call, provider_failure(OIDC_FAILED, "no node can reach the provider"));
    } else if (member == NULL) {
        call->tried_here = true;
        refresh_here(refreshes, request, (struct refresh_waiter){.local = call});
    } else {
        const struct rpc_request rpc = {.member = member->id,
                                        .method = method,
                                        .body = request->bytes,
                                        .len = request->len,
                                        .timeout_ms = RPC_TIMEOUT_MS};
        int rc = has_room(call)
                     ? rpc_call(refreshes->oidc->control->net, &rpc, on_response, call, NULL)
                     : RC_BUSY;
        if (rc == RC_OK) {
            refreshes->rpcs++;
            call->share->rpcs++;
        } else if (rc != RC_BUSY) { /* after an upgrade, the old process has no peers */
            take_result(call, provider_failure(OIDC_BUSY, "no node has refreshed the session"));
        } else {
            *call = before;
            call->is_queued = true;
        }
    }
}

static void take_result(struct refresh_call *call, struct oidc_record *result)
{
    uint64_t outcome = result->numbers[OIDC_RESULT_OUTCOME];
    bool is_final = outcome == OIDC_OK || outcome == OIDC_REJECTED ||
                    result->numbers[OIDC_RESULT_WAS_SENT] != 0;
    size_t members = gossip_member_count(call->owner->oidc->control->core);
    if (is_final || !call->owner->oidc->is_serving || time_mono_ms() >= call->deadline_ms ||
        (call->tried_here && call->tries >= MIN(members, (size_t)MEMBERS_TRIED))) {
        complete(call, result);
    } else {
        oidc_record_free(result);
        dispatch(call);
    }
}

static void dispatch_queued(struct oidc_refreshes *refreshes)
{
    uint64_t now_ms = time_mono_ms();
    for (struct refresh_call *call = refreshes->calls, *next = NULL; call != NULL; call = next) {
        next = call->next;
        if (call->is_queued && now_ms >= call->deadline_ms) {
            complete(call, provider_failure(OIDC_BUSY, "too many refreshes wait for other nodes"));
        } else if (call->is_queued && has_room(call)) {
            dispatch(call);
        }
    }
}

void oidc_refreshes_submit(struct oidc_refreshes *refreshes, struct oidc_call *from)
{
    uint8_t key[SHA256_BYTES];
    key_of(from->request, key);
    struct refresh_call *call = mem_new(sizeof(*call));
    *call = (struct refresh_call){.owner = refreshes,
                                  .call = from,
                                  .share = share_of(refreshes, from->request),
                                  .hash = get_be64(key),
                                  .rank_below = UINT64_MAX,
                                  .deadline_ms =
                                      time_mono_ms() + OIDC_CALL_TIMEOUT_MS - PROVIDER_JOB_MS};
    DL_APPEND(refreshes->calls, call);
    dispatch(call);
}

/* ---- life cycle ---- */

struct oidc_refreshes *oidc_refreshes_new(struct oidc *oidc)
{
    struct oidc_refreshes *refreshes = mem_new(sizeof(*refreshes));
    refreshes->oidc = oidc;
    refreshes->started_ms = time_mono_ms();
    rpc_register(oidc->control->net, method, serve, refreshes);
    rpc_register(oidc->control->net, copy_method, serve_copy, refreshes);
    rpc_register(oidc->control->net, recall_method, serve_recall, refreshes);
    rpc_register(oidc->control->net, forget_method, serve_forget, refreshes);
    return refreshes;
}

static void forget_before(struct oidc_refreshes *refreshes, uint64_t time_ms)
{
    for (struct refresh_share *share = refreshes->shares; share != NULL; share = share->hh.next) {
        while (share->remembered != NULL && share->remembered->expires_ms <= time_ms) {
            forget(refreshes, share->remembered);
        }
    }
}

void oidc_refreshes_tick(struct oidc_refreshes *refreshes)
{
    forget_before(refreshes, time_mono_ms());
    dispatch_queued(refreshes);
}

void oidc_refreshes_stop(struct oidc_refreshes *refreshes)
{
    for (struct refresh_call *call = refreshes->calls; call != NULL; call = call->next) {
        call->call->result = provider_failure(OIDC_BUSY, "the node is stopping");
        call->call->done(call->call);
        call->call = NULL;
        call->is_queued = false;
    }
}

void oidc_refreshes_free(struct oidc_refreshes *refreshes)
{
    while (refreshes->calls != NULL) {
        complete(refreshes->calls, NULL);
    }
    forget_before(refreshes, UINT64_MAX);
    HASH_FREE_ALL(refreshes->shares, mem_free);
    mem_free(refreshes);
}
