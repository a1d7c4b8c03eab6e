/*
 * Limits the rate of purge requests and gathers them into batches. A scope has at most one batch on
 * its way to the disk, and the requests that arrive meanwhile form the next one.
 */
#include "node/control/purge/purge_ops.h"

#include "admin/server/handlers/purge_request.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"
#include "node/control/module/module.h"
#include "node/control/purge/purge_int.h"
#include "node/control/routing/routing.h"
#include "node/control/routing/routing_int.h"
#include "node/control/writes/writes.h"
#include "node/proxy/cache/proxy_cache.h"
#include "proto/validate/listener.h"
#include "store/writer.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

/*
 * Finds the purges that can match no route with a cache. Thread: the control thread.
 * Compares the hosts of a purge with the routes. Paths are not compared, and a search that would
 * take long ends without a warning.
 */

enum { ROUTES_READ_MAX = 1000, WARNINGS_MAX = 20 };

struct cache_search {
    char prefix[PURGE_NAMESPACE_MAX + 1]; /* of the routes' ids */
    size_t budget;
    bool may_match;
};

static bool is_in_scope(const struct cache_search *search, const char *id)
{
    return strncmp(id, search->prefix, strlen(search->prefix)) == 0;
}

static bool visit_route(void *arg, const struct object *route)
{
    struct cache_search *search = arg;
    if (!is_in_scope(search, route->id)) {
        return false;
    }
    search->budget -= search->budget != 0 ? 1U : 0U;
    search->may_match =
        search->budget == 0 || (route_spec(route) != NULL && route_spec(route)->cache != NULL);
    return !search->may_match;
}

static void search_table(const struct routing *routing, const struct route_table *table,
                         const char *name, struct cache_search *search)
{
    for (unsigned protocol = BUILTIN_HTTP; protocol <= BUILTIN_HTTPS; protocol++) {
        const struct host *host = routing_find_host(routing, table, protocol, name);
        for (const struct route *route = host != NULL ? host->routes : NULL;
             route != NULL && !search->may_match; route = route->next) {
            if (route->admitted && is_in_scope(search, route->id)) {
                (void)visit_route(search, route_object(route));
            }
        }
    }
}

static bool may_match(const struct routing *routing, const char *host, struct cache_search *search)
{
    search->may_match = search->budget == 0;
    if (host == NULL) {
        objects_scan(routing->objects, routing->route_kind, search->prefix, visit_route, search);
        return search->may_match;
    }
    search_table(routing, NULL, host, search);
    for (const struct route_table *table = routing->tables.by_name;
         table != NULL && !search->may_match; table = table->hh.next) {
        search_table(routing, table, host, search);
    }
    return search->may_match;
}

/* Appends warnings, which never depend on the routes of a namespace outside the request's. Flush
 * the routing first. */
static void purge_check_routes(const struct routing *routing, const struct purge_request *request,
                               json_t *warnings)
{
    struct cache_search search = {.budget = ROUTES_READ_MAX};
    const char *where = request->namespace_[0] != '\0' ? " in namespace " : "";
    if (request->namespace_[0] != '\0') {
        (void)snprintf(search.prefix, sizeof(search.prefix), "%s/", request->namespace_);
    }
    json_t *checked = json_object();
    for (size_t i = 0; i < request->count && json_array_size(warnings) < WARNINGS_MAX; i++) {
        const char *host = request->purges[i]->host;
        if (json_object_get(checked, host != NULL ? host : "") != NULL) {
            continue;
        }
        (void)json_object_set_new(checked, host != NULL ? host : "", json_true());
        if (!may_match(routing, host, &search)) {
            (void)json_array_append_new(warnings, json_sprintf("no route%s%s has a cache%s%s",
                                                               where, request->namespace_,
                                                               host != NULL ? " for the host " : "",
                                                               host != NULL ? host : ""));
        }
    }
    json_decref(checked);
}

/*
 * Submits the PURGE requests of the data plane like those of the API. Thread: the control thread.
 * A request is confirmed once this node has stored and applied it. Plugins send many in a row with
 * short timeouts, so waiting for a slow member would lose the later ones.
 */

enum { PURGES_PER_TURN = 1024 };

_Static_assert((int)PROXY_PURGE_TAGS_MAX <= PURGE_REQUEST_ITEMS_MAX, "a request must fit a batch");

static void on_done(void *arg, int rc, uint64_t revision UNUSED, const char *text UNUSED)
{
    proxy_cache_end_purge(arg, rc);
}

static void submit(struct control *control, struct proxy_purge_request *from)
{
    struct purge_request request = {.purges = mem_array(from->count, sizeof(Skein__Rows__Purge *)),
                                    .count = from->count};
    (void)snprintf(request.namespace_, sizeof(request.namespace_), "%s", from->purges->namespace_);
    for (size_t i = 0; i < from->count; i++) {
        Skein__Rows__Purge *purge = request.purges[i] = mem_new(sizeof(*purge));
        skein__rows__purge__init(purge);
        purge->has_kind = true;
        purge->kind = from->purges[i].kind;
        purge->host = mem_strdup(from->purges[i].host);
        purge->value = mem_strdup(from->purges[i].value);
        request.bytes += strlen(purge->host) + strlen(purge->value);
    }
    struct err_info err = {0};
    int rc = request.bytes <= PURGE_REQUEST_BYTES_MAX
                 ? purges_submit(control, &request,
                                 (struct admin_wait){ADMIN_ACK_1, ADMIN_ACK_DEFAULT_MS}, NULL,
                                 on_done, from, &err)
                 : RC_FULL;
    purge_request_deinit(&request);
    if (rc != RC_OK) {
        proxy_cache_end_purge(from, rc);
    }
}

static void wake_mt(void *handle)
{
    (void)uv_async_send(handle); /* cannot fail while the handle is open */
}

static void on_wake(uv_async_t *handle)
{
    struct control *control = handle->data;
    for (size_t count = 0; count < PURGES_PER_TURN;) {
        struct proxy_purge_request *request = proxy_cache_take_purge(control->proxy);
        if (request == NULL) {
            return;
        }
        count += request->count;
        submit(control, request);
    }
    wake_mt(handle);
}

/* ---- batches ---- */

enum {
    TICK_MS = 5,
    QUEUE_WAIT_MS = 10000,
    /* The rate limit of a scope. A purge costs one unit, or more if it is long. */
    UNITS_PER_MS = 2,
    BURST_UNITS = 10000,
    UNIT_BYTES = 256,
    WAITING_MAX = 1024,  /* requests of one scope, whose clients may have gone */
    ENCODING_BYTES = 16, /* at most, around the strings of a purge */
};

_Static_assert((int)PURGE_URL == PROXY_PURGE_URL && (int)PURGE_PREFIX == PROXY_PURGE_PREFIX &&
                   (int)PURGE_TAG == PROXY_PURGE_TAG && (int)PURGE_TAG_MAX == PROXY_CACHE_TAG_MAX &&
                   (int)PURGE_TARGET_MAX == PROXY_CACHE_TARGET_MAX,
               "the API and the cache must agree");
_Static_assert(PURGE_REQUEST_BYTES_MAX + PURGE_REQUEST_ITEMS_MAX * ENCODING_BYTES <=
                   PURGE_BATCH_BYTES_MAX,
               "every request must fit a batch");

struct purge_sender {
    UT_hash_handle hh;
    struct purges *purges;
    char scope[PURGE_SCOPE_MAX];
    struct purge_waiter *waiting;
    size_t waiting_count;
    struct purge_waiter *writing;
    unsigned slot;        /* of `writing` */
    uint64_t refilled_at; /* when the whole burst is available again, in units */
};

struct purges {
    struct control *control;
    struct purge_queue queue;
    struct purge_ring ring;
    struct purge_acks acks;
    uv_async_t wake;     /* workers signal their PURGE requests */
    bool accepts_method; /* `wake` is open; otherwise PURGE requests fail */
    struct purge_sender *senders;
    uint64_t rows;
    uint64_t row_bytes;
    uint64_t accepted;
    uint64_t limited;
};

static int purges_start(struct control *control, struct err_info *err UNUSED)
{
    struct purges *purges = mem_new(sizeof(*purges));
    purges->control = control;
    purges->acks = (struct purge_acks){.control = control, .queue = &purges->queue};
    purge_acks_serve(&purges->acks);
    control->purges = purges;
    return RC_OK;
}

static void purges_free(void *self)
{
    struct purges *purges = self;
    HASH_FREE_ALL(purges->senders, mem_free);
    purge_queue_clear(&purges->queue);
    mem_free(purges);
}

/* ---- the data plane ---- */

static bool set_quota(void *proxy, const struct object *namespace_)
{
    const Skein__NamespaceSpec *spec = (const Skein__NamespaceSpec *)namespace_->message->spec;
    bool is_set = spec != NULL && spec->has_cache_bytes;
    proxy_cache_set_quota(proxy, namespace_->id,
                          is_set ? spec->cache_bytes : PROXY_CACHE_DEFAULT_QUOTA);
    return true;
}

static void purges_attach(void *self, struct control *control)
{
    struct purges *purges = self;
    purges->queue.proxy = control->proxy;
    int rc = uv_async_init(&control->loop, &purges->wake, on_wake);
    ASSERT(rc == 0); /* the loop already has the descriptor for this */
    purges->wake.data = control;
    purges->accepts_method = true;
    proxy_cache_accept_purges(control->proxy, wake_mt, &purges->wake);
    objects_each(control->objects, kind_by_name("Namespace"), NULL, set_quota, control->proxy);
}

static void purges_object_changed(void *self, const struct objects_change *change)
{
    struct purges *purges = self;
    struct proxy *proxy = purges->queue.proxy;
    const struct object *object = change->now != NULL ? change->now : change->before;
    if (proxy == NULL || object->kind->descriptor != &skein__namespace__descriptor) {
        return;
    }
    if (change->now != NULL) {
        (void)set_quota(proxy, object);
    } else {
        proxy_cache_set_quota(proxy, object->id, PROXY_CACHE_DEFAULT_QUOTA);
    }
}

/* Fails the PURGE requests that have not been submitted. */
static void stop_method(struct purges *purges)
{
    if (!purges->accepts_method) {
        return;
    }
    purges->accepts_method = false;
    struct proxy *proxy = purges->control->proxy;
    proxy_cache_accept_purges(proxy, NULL, NULL);
    for (struct proxy_purge_request *request; (request = proxy_cache_take_purge(proxy)) != NULL;) {
        proxy_cache_end_purge(request, RC_CLOSED);
    }
    uv_close((uv_handle_t *)&purges->wake, NULL);
}

void purges_retire(struct purges *purges)
{
    struct purge_queue *queue = &purges->queue;
    if (queue->proxy == NULL) {
        return;
    }
    stop_method(purges);
    proxy_cache_disable(queue->proxy);
    purge_queue_clear(queue);
    queue->proxy = NULL;
}

/* ---- rows ---- */

static void purges_row_applied(void *self, const struct row *row, const struct row *old)
{
    struct purges *purges = self;
    if (old != NULL && row_is_live(old)) {
        purges->rows--;
        purges->row_bytes -= old->value_len;
    }
    if (row_is_live(row)) {
        purges->rows++;
        purges->row_bytes += row->value_len;
    }
    purge_queue_add(&purges->queue, row, old);
}

static struct purge_sender *sender_use(struct purges *purges, const char *scope)
{
    struct purge_sender *sender = NULL;
    HASH_FIND_STR(purges->senders, scope, sender);
    if (sender == NULL) {
        sender = mem_new(sizeof(*sender));
        sender->purges = purges;
        (void)snprintf(sender->scope, sizeof(sender->scope), "%s", scope);
        HASH_ADD_STR(purges->senders, scope, sender);
    }
    return sender;
}

static void enqueue(struct purge_sender *sender, struct purge_request *request,
                    struct purge_waiter fields)
{
    struct purge_waiter *waiter = mem_dup(&fields, sizeof(fields));
    waiter->request = *request;
    *request = (struct purge_request){0};
    DL_APPEND(sender->waiting, waiter);
    sender->waiting_count++;
}

static void on_repaired(void *arg UNUSED, int rc UNUSED, uint64_t revision UNUSED,
                        const char *text UNUSED)
{
}

/* A row has one writer, so it can only lose to its deletion, by a node that had forgotten the
 * writer. Other nodes may never see the lost purges, so this node purges everything for them. */
static void purges_row_lost(void *self, const struct row *lost, const struct row *won UNUSED)
{
    struct purges *purges = self;
    if (lost->kind != PURGE_ROW_KIND) {
        return;
    }
    struct purge_sender *sender = sender_use(purges, "");
    if ((lost->flags & ROW_TOMBSTONE) != 0 ||
        (sender->waiting != NULL && sender->waiting->prev->done == on_repaired)) {
        return;
    }
    json_t *body = json_pack("{s:b}", "all", true);
    struct purge_request request;
    int rc = purge_request_read(body, &request, NULL);
    ASSERT(rc == RC_OK);
    enqueue(sender, &request,
            (struct purge_waiter){.wait = {ADMIN_ACK_1, ADMIN_ACK_DEFAULT_MS},
                                  .deadline_ms = UINT64_MAX,
                                  .done = on_repaired});
    json_decref(body);
}

/* ---- requests ---- */

static uint64_t now_units(void)
{
    return time_mono_ms() * UNITS_PER_MS;
}

int purges_submit(void *ctx, struct purge_request *request, struct admin_wait wait,
                  json_t *warnings, admin_done done, void *arg, struct err_info *err)
{
    struct control *control = ctx;
    int rc = gossip_check_writes(control->core, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct purge_sender *sender = sender_use(control->purges, request->namespace_);
    uint64_t refilled_at =
        MAX(sender->refilled_at, now_units()) + MAX(request->count, request->bytes / UNIT_BYTES);
    if (refilled_at > now_units() + BURST_UNITS || sender->waiting_count >= WAITING_MAX) {
        control->purges->limited++;
        return err_set(err, RC_FULL,
                       "too many purges; a node accepts %d a second for each namespace, in bursts "
                       "of %d; try again, or purge by tag or prefix",
                       UNITS_PER_MS * 1000, BURST_UNITS);
    }
    sender->refilled_at = refilled_at;
    control->purges->accepted += request->count;
    if (warnings != NULL) {
        routing_flush(control->routing);
        purge_check_routes(control->routing, request, warnings);
    }
    enqueue(sender, request,
            (struct purge_waiter){.wait = wait,
                                  .deadline_ms = time_mono_ms() + QUEUE_WAIT_MS,
                                  .warnings = warnings,
                                  .done = done,
                                  .arg = arg});
    return RC_OK;
}

static void on_written(void *arg, int rc, uint64_t revision UNUSED, const char *text)
{
    struct purge_sender *sender = arg;
    struct purges *purges = sender->purges;
    struct dot write = purge_ring_written(&purges->ring, purges->control->core, sender->slot);
    if (rc == RC_OK) {
        purge_acks_add(&purges->acks, sender->scope, write, sender->writing);
        sender->writing = NULL;
    }
    while (sender->writing != NULL) {
        purge_waiter_end(purges->control, &sender->writing, sender->writing, rc, text);
    }
}

/* Fills the batch from the first requests, and returns their number. */
static size_t gather(const struct purge_sender *sender, Skein__Rows__PurgeBatch *batch)
{
    size_t requests = 0;
    size_t bytes = 0;
    for (const struct purge_waiter *at = sender->waiting; at != NULL; at = at->next) {
        const struct purge_request *request = &at->request;
        bytes += request->bytes + request->count * ENCODING_BYTES;
        if (bytes > PURGE_BATCH_BYTES_MAX) {
            break;
        }
        batch->purges =
            mem_grow(batch->purges, batch->n_purges + request->count, sizeof(Skein__Rows__Purge *));
        memcpy(batch->purges + batch->n_purges, request->purges,
               request->count * sizeof(Skein__Rows__Purge *));
        batch->n_purges += request->count;
        requests++;
    }
    return requests;
}

static int write_batch(struct purge_sender *sender, struct err_info *err)
{
    struct control *control = sender->purges->control;
    struct store_health disk;
    if (!control_disk_is_writable(control, &disk) && disk.rc == RC_TIMEOUT) {
        return err_set(err, RC_IO, "nothing was purged: %s", disk.text);
    }
    Skein__Rows__PurgeBatch batch = SKEIN__ROWS__PURGE_BATCH__INIT;
    batch.namespace_ = sender->scope[0] != '\0' ? sender->scope : NULL;
    size_t requests = gather(sender, &batch);
    uint64_t token = 0;
    int rc =
        purge_ring_write(&sender->purges->ring, control->core, &batch, &token, &sender->slot, err);
    mem_free(batch.purges);
    if (rc != RC_OK) {
        return rc;
    }
    write_track(control, token, ADMIN_ACK_1, on_written, sender);
    for (; requests > 0; requests--) {
        struct purge_waiter *waiter = sender->waiting;
        DL_DELETE(sender->waiting, waiter);
        DL_APPEND(sender->writing, waiter);
        sender->waiting_count--;
        purge_request_deinit(&waiter->request);
    }
    return RC_OK;
}

/* Fails the waiting requests whose deadline is not after until_ms. */
static void fail_waiting(struct purge_sender *sender, uint64_t until_ms, int rc, const char *text)
{
    struct purge_waiter *waiter, *next;
    DL_FOREACH_SAFE (sender->waiting, waiter, next) {
        if (waiter->deadline_ms <= until_ms) {
            sender->waiting_count--;
            purge_waiter_end(sender->purges->control, &sender->waiting, waiter, rc, text);
        }
    }
}

static void send_batch(struct purge_sender *sender)
{
    struct purges *purges = sender->purges;
    if (sender->writing != NULL || sender->waiting == NULL ||
        purge_ring_is_pacing(&purges->ring, purges->control->core, sender->scope)) {
        return;
    }
    struct err_info err = {0};
    int rc = write_batch(sender, &err);
    if (rc != RC_OK) {
        fail_waiting(sender, time_mono_ms() + (rc == RC_BUSY ? 0 : QUEUE_WAIT_MS), rc, err.text);
    } else {
        HASH_DEL(purges->senders, sender); /* the others get the next free slots first */
        HASH_ADD_STR(purges->senders, scope, sender);
    }
}

static void purges_turn(void *self, struct control *control)
{
    struct purges *purges = self;
    bool has_work = purge_queue_work(&purges->queue, control->core);
    bool is_waiting = purge_acks_turn(&purges->acks, false);
    struct purge_sender *sender, *next;
    HASH_ITER (hh, purges->senders, sender, next) {
        send_batch(sender);
        is_waiting = is_waiting || sender->waiting != NULL;
        if (sender->waiting == NULL && sender->writing == NULL &&
            sender->refilled_at <= now_units()) {
            ASSERT(purges->senders != NULL);
            HASH_DEL(purges->senders, sender);
            mem_free(sender);
        }
    }
    if (has_work || is_waiting) {
        control_wake(control, has_work ? 0 : TICK_MS);
    }
}

void purges_abort(struct purges *purges)
{
    if (purges == NULL) {
        return;
    }
    stop_method(purges);
    for (struct purge_sender *at = purges->senders; at != NULL; at = at->hh.next) {
        fail_waiting(at, UINT64_MAX, RC_CLOSED, "the node is stopping; nothing was purged");
    }
    (void)purge_acks_turn(&purges->acks, true);
    purge_queue_clear(&purges->queue);
    purges->queue.proxy = NULL;
}

static void purges_metrics(const void *self, struct buf *out)
{
    const struct purges *purges = self;
    static const char fallbacks[] = "skein_purge_fallbacks_total";
    const struct purge_queue *queue = &purges->queue;
    text_counter(out, "skein_purges_accepted_total",
                 "URLs, prefixes and tags that this node accepted for purging.", purges->accepted);
    text_counter(out, "skein_purge_requests_limited_total",
                 "Purge requests that this node refused with 429.", purges->limited);
    text_counter(out, "skein_purges_applied_total",
                 "Purges from any node that this node applied to its cache.", queue->applied);
    text_gauge(out, "skein_purges_pending", "Purges that this node has received but not applied.",
               queue->pending);
    text_family(out, fallbacks, "counter",
                "Times that this node emptied a namespace or its cache in place of missed purges.");
    text_sample(out, fallbacks, TEXT_LABELS("scope", "namespace"), queue->namespace_fallbacks);
    text_sample(out, fallbacks, TEXT_LABELS("scope", "node"), queue->node_fallbacks);
    text_gauge(out, "skein_purge_rows", "Replicated rows that hold recent purges.", purges->rows);
    text_gauge(out, "skein_purge_row_bytes", "Size of the rows that hold recent purges.",
               purges->row_bytes);
}

static void purges_on_stop(void *self)
{
    purges_abort(self);
}

MODULE(purges) = {
    .start = purges_start,
    .stage = MODULE_BEFORE_LOAD,
    .attach = purges_attach,
    .object_changed = purges_object_changed,
    .row_changed = purges_row_applied,
    .row_lost = purges_row_lost,
    .turn = purges_turn,
    .metrics = purges_metrics,
    .stop = purges_on_stop,
    .free = purges_free,
};
