/*
 * Keeps the rows of sign-outs, whose ids are NAMESPACE/NODE/GENERATION/BUCKET. A node enforces its
 * own rows before they are durable, and repeats a write that has failed.
 */
#include "node/control/oidc/sign_out_rows.h"

#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/oidc/admin_keys.h"
#include "node/control/oidc/oidc.h"
#include "node/control/writes/writes.h"
#include "node/proxy/api/proxy_bans.h"
#include "proto/rows.pb-c.h"
#include "proto/validate/route_oidc.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

/* An edit can raise sessionLifetime to its maximum, and the last token outlives the session. */
static constexpr uint64_t KEEP_MS = ((uint64_t)OIDC_LIFETIME_MAX_S + 86400) * 1000;

enum {
    GAP_PER_ENTRY_MS = 20, /* between two writes of a row, so a flood replicates few bytes */
    RETRY_MS = 500,
    WAIT_MS = 4000,
    SWEEP_GAP_MS = 60000,
    BATCH_ROWS_MAX = 64,
    LOG_BURST = 5,
};

struct sign_out_row {
    char *id;
    unsigned bucket;
    struct sign_out_list list;
    bool is_unsaved; /* the list has entries that no write has taken */
    bool is_writing;
    uint64_t next_write_ms;
    struct sign_out_row *prev, *next;                 /* of the bucket */
    struct sign_out_row *prev_pending, *next_pending; /* while it is unsaved or being written */
    UT_hash_handle hh;
};

struct sign_out_waiter {
    struct oidc_call *call;
    const struct sign_out_row *row; /* a pending row is never freed */
    bool is_writing;
    uint64_t deadline_ms;
    struct sign_out_waiter *prev, *next;
};

struct sign_out_rows {
    struct control *control;
    struct proxy_oidc *port;
    struct sign_out_row *by_id;
    struct sign_out_row *buckets[SIGN_OUT_BUCKETS];
    bool is_changed[SIGN_OUT_BUCKETS];
    bool must_publish;
    bool must_enforce; /* requests in progress have not been checked against the last change */
    bool is_writing;
    struct sign_out_row *pending;
    struct sign_out_waiter *waiters; /* oldest first */
    uint64_t sweep_ms;
    uint64_t changes;
};

/* ---- values ---- */

struct sign_out_list sign_out_row_decode(const uint8_t *value, size_t len, uint64_t tenant)
{
    Skein__Rows__SignOuts *row = len != 0 ? skein__rows__sign_outs__unpack(NULL, len, value) : NULL;
    if (row == NULL) {
        return (struct sign_out_list){0};
    }
    struct sign_out_list list = {row->n_items, mem_array(row->n_items + 1, sizeof(*list.items))};
    for (size_t i = 0; i < list.count; i++) {
        const Skein__Rows__SignOut *item = row->items[i];
        list.items[i] = (struct sign_out){.tenant = tenant,
                                          .client = item->client,
                                          .user = item->user,
                                          .start_ms = item->start_ms,
                                          .token = item->token,
                                          .token_expires_ms = item->token_expires_ms,
                                          .is_floor = item->floor != 0};
    }
    message_free(&row->base);
    return list;
}

static void add_to_batch(struct row_batch *batch, const struct sign_out_row *row)
{
    Skein__Rows__SignOut items[SIGN_OUTS_PER_LIST];
    Skein__Rows__SignOut *pointers[SIGN_OUTS_PER_LIST];
    Skein__Rows__SignOuts message = SKEIN__ROWS__SIGN_OUTS__INIT;
    ASSERT(row->list.count <= SIGN_OUTS_PER_LIST);
    for (size_t i = 0; i < row->list.count; i++) {
        const struct sign_out *entry = &row->list.items[i];
        Skein__Rows__SignOut *item = pointers[i] = &items[i];
        skein__rows__sign_out__init(item);
        item->has_client = item->has_user = item->has_start_ms = true;
        item->client = entry->client;
        item->user = entry->user;
        item->start_ms = entry->start_ms;
        item->has_token = entry->token != 0;
        item->token = entry->token;
        item->has_token_expires_ms = entry->token_expires_ms != 0;
        item->token_expires_ms = entry->token_expires_ms;
        item->has_floor = item->floor = entry->is_floor;
    }
    message.items = pointers;
    message.n_items = row->list.count;
    uint8_t *value = mem_new(skein__rows__sign_outs__get_packed_size(&message));
    const struct gossip_change change = {.kind = SIGN_OUT_ROW_KIND,
                                         .id = row->id,
                                         .value = value,
                                         .value_len =
                                             skein__rows__sign_outs__pack(&message, value)};
    row_batch_add(batch, &change);
    mem_free(value);
}

/* ---- the table ---- */

static bool is_pending(const struct sign_out_row *row)
{
    return row->is_unsaved || row->is_writing;
}

/* Takes the id, and marks the row's bucket as changed. */
static struct sign_out_row *open_row(struct sign_out_rows *rows, char *id)
{
    struct sign_out_row *row = NULL;
    HASH_FIND_STR(rows->by_id, id, row);
    if (row != NULL) {
        mem_free(id);
    } else {
        const char *bucket = strrchr(id, '/');
        row = mem_new(sizeof(*row));
        row->id = id;
        if (bucket != NULL) {
            row->bucket = (unsigned)(strtoul(bucket + 1, NULL, 16) % SIGN_OUT_BUCKETS);
        }
        HASH_ADD_KEYPTR(hh, rows->by_id, id, (unsigned)strlen(id), row);
        DL_APPEND(rows->buckets[row->bucket], row);
    }
    rows->is_changed[row->bucket] = rows->must_publish = true;
    rows->changes++;
    return row;
}

static void free_row(struct sign_out_rows *rows, struct sign_out_row *row)
{
    HASH_DEL(rows->by_id, row);
    DL_DELETE(rows->buckets[row->bucket], row);
    mem_free(row->list.items);
    mem_free(row->id);
    mem_free(row);
}

void sign_out_rows_changed(struct sign_out_rows *rows, const struct row *row)
{
    struct sign_out_row *own = open_row(rows, mem_strndup(row->id, row->id_len));
    if (is_pending(own)) {
        return; /* the list has all that the stored version has */
    }
    if (!row_is_live(row)) {
        free_row(rows, own);
        return;
    }
    mem_free(own->list.items);
    own->list = sign_out_row_decode(row->value, row->value_len, tenant_of(own->id));
}

static void publish_bucket(struct sign_out_rows *rows, unsigned bucket)
{
    struct sign_out_list all = {0};
    for (const struct sign_out_row *row = rows->buckets[bucket]; row != NULL; row = row->next) {
        if (row->list.count != 0) {
            all.items = mem_grow(all.items, all.count + row->list.count, sizeof(*all.items));
            memcpy(all.items + all.count, row->list.items, row->list.count * sizeof(*all.items));
            all.count += row->list.count;
        }
    }
    if (all.count != 0) {
        sign_outs_sort(all.items, all.count);
    }
    proxy_oidc_set_sign_outs(rows->port, rows->control->proxy, bucket, all);
}

static void publish(struct sign_out_rows *rows)
{
    for (unsigned i = 0; rows->must_publish && i < SIGN_OUT_BUCKETS; i++) {
        if (rows->is_changed[i]) {
            rows->is_changed[i] = false;
            rows->must_enforce = true;
            publish_bucket(rows, i);
        }
    }
    rows->must_publish = false;
}

uint64_t sign_out_rows_changes(const struct control *control)
{
    return control->oidc != NULL ? control->oidc->sign_outs->changes : 0;
}

bool sign_out_rows_have_token(void *ctx, const char *issuer, const char *subject, const char *token)
{
    const struct control *control = ctx;
    const Skein__AdminAuth *auth = admin_keys_settings(ctx);
    if (auth == NULL || control->oidc == NULL) {
        return false;
    }
    struct sign_out key = {.user = sign_out_hash(subject),
                           .token = sign_out_token(token),
                           .token_expires_ms = oidc_token_expiry(token)};
    struct sign_out_list ended = proxy_oidc_sign_outs(&control->oidc->port, key.user);
    for (size_t i = 0; i < auth->n_routes; i++) {
        const struct object *route =
            objects_find(control->objects, kind_by_name("Route"), auth->routes[i]);
        const Skein__OidcAuth *spec =
            route != NULL ? route_oidc((const void *)route->message->spec) : NULL;
        /* A floor of the route must not refuse the tokens of CI jobs. */
        bool is_other = spec != NULL && spec->issuer != NULL && strcmp(spec->issuer, issuer) != 0;
        key.tenant = tenant_of(auth->routes[i]);
        if (!is_other && sign_outs_cover_token(ended.items, ended.count, &key)) {
            return true;
        }
    }
    return false;
}

/* ---- writing ---- */

static void complete(struct sign_out_rows *rows, struct sign_out_waiter *waiter, bool is_saved)
{
    static struct log_limit limit;
    uint32_t suppressed = 0;
    struct oidc_call *call = waiter->call;
    if (!is_saved && log_limit_pass(&limit, LOG_BURST, &suppressed)) {
        log_warn("a sign-out is not stored yet, so other nodes still accept its session",
                 "route=%s more=%u", call->request->texts[OIDC_REQUEST_ROUTE], suppressed);
    }
    DL_DELETE(rows->waiters, waiter);
    mem_free(waiter);
    call->result = provider_failure(is_saved ? OIDC_OK : OIDC_BUSY, "");
    call->done(call);
}

void sign_out_rows_add(struct sign_out_rows *rows, struct oidc_call *call)
{
    const struct oidc_record *request = call->request;
    const char *route = request->texts[OIDC_REQUEST_ROUTE];
    uint64_t expires_ms = oidc_token_expiry(request->texts[OIDC_REQUEST_GRANT]);
    const struct sign_out session = {
        .tenant = tenant_of(route),
        .client = sign_out_hash(request->texts[OIDC_REQUEST_CLIENT]),
        .user = request->numbers[OIDC_END_USER],
        .start_ms = request->numbers[OIDC_END_START_MS],
        .token = sign_out_token(request->texts[OIDC_REQUEST_GRANT]),
        .token_expires_ms = expires_ms != UINT64_MAX ? expires_ms : 0,
    };
    struct origin self = gossip_origin(rows->control->core);
    struct sign_out_row *row = open_row(
        rows, mem_printf("%.*s/%016" PRIx64 "/%08" PRIx32 "/%x", (int)strcspn(route, "/"), route,
                         self.node, self.generation, sign_out_bucket(session.user)));
    uint64_t wall_ms = time_wall_ms();
    sign_out_list_add(&row->list, &session, wall_ms - MIN(wall_ms, KEEP_MS));
    if (!is_pending(row)) {
        DL_APPEND2(rows->pending, row, prev_pending, next_pending);
    }
    row->is_unsaved = true;
    struct sign_out_waiter *waiter = mem_new(sizeof(*waiter));
    *waiter =
        (struct sign_out_waiter){.call = call, .row = row, .deadline_ms = time_mono_ms() + WAIT_MS};
    DL_APPEND(rows->waiters, waiter);
    control_wake(rows->control, 0);
}

static void on_written(void *arg, int rc, uint64_t revision UNUSED, const char *text UNUSED)
{
    struct sign_out_rows *rows = arg;
    rows->is_writing = false;
    for (struct sign_out_waiter *at = rows->waiters, *next = NULL; at != NULL; at = next) {
        next = at->next;
        if (at->is_writing && rc == RC_OK) {
            complete(rows, at, true);
        } else {
            at->is_writing = false;
        }
    }
    struct sign_out_row *waiting = NULL;
    struct sign_out_row *again = NULL;
    for (struct sign_out_row *row = rows->pending, *next = NULL; row != NULL; row = next) {
        next = row->next_pending;
        if (!row->is_writing) {
            DL_APPEND2(waiting, row, prev_pending, next_pending);
            continue;
        }
        row->is_writing = false;
        row->is_unsaved |= rc != RC_OK;
        row->next_write_ms =
            time_mono_ms() + (rc == RC_OK ? row->list.count * GAP_PER_ENTRY_MS : RETRY_MS);
        if (row->is_unsaved) {
            DL_APPEND2(again, row, prev_pending, next_pending);
        }
    }
    DL_CONCAT2(waiting, again, prev_pending, next_pending);
    rows->pending = waiting;
    if (rc != RC_CLOSED && rows->pending != NULL) {
        control_wake(rows->control, 0);
    }
}

static void write_due_rows(struct sign_out_rows *rows)
{
    struct row_batch batch = {0};
    uint64_t now_ms = time_mono_ms();
    for (struct sign_out_row *row = rows->pending; row != NULL && batch.count < BATCH_ROWS_MAX;
         row = row->next_pending) {
        if (row->next_write_ms > now_ms) {
            control_wake(rows->control, row->next_write_ms - now_ms);
            continue;
        }
        row->is_unsaved = false;
        row->is_writing = true;
        add_to_batch(&batch, row);
    }
    if (batch.count == 0) {
        return;
    }
    for (struct sign_out_waiter *at = rows->waiters; at != NULL; at = at->next) {
        at->is_writing = at->row->is_writing;
    }
    uint64_t token = 0;
    struct err_info err = {0};
    int rc =
        gossip_write(rows->control->core, batch.rows, batch.count, gossip_net_now(), &token, &err);
    row_batch_deinit(&batch);
    rows->is_writing = true;
    if (rc == RC_OK) {
        write_track(rows->control, token, ADMIN_ACK_1, on_written, rows);
    } else {
        on_written(rows, rc, 0, err.text);
    }
}

void sign_out_rows_turn(struct sign_out_rows *rows)
{
    publish(rows);
    if (rows->pending != NULL && !rows->is_writing && rows->control->phase != NODE_STOPPING) {
        write_due_rows(rows);
    }
}

/* ---- expiry ---- */

static bool has_expired(const struct sign_out_row *row, uint64_t oldest_ms)
{
    bool expired = !is_pending(row);
    for (size_t i = 0; expired && i < row->list.count; i++) {
        expired = row->list.items[i].start_ms < oldest_ms;
    }
    return expired;
}

/* The writer may be gone, so any node deletes a row. The tombstone loses to a later sign-out. */
static void delete_expired(struct sign_out_rows *rows)
{
    struct gossip *core = rows->control->core;
    uint64_t wall_ms = time_wall_ms();
    uint64_t keep_ms = KEEP_MS + (member_rank_of_self(core) * 2 * (uint64_t)SWEEP_GAP_MS);
    struct gossip_change deletions[BATCH_ROWS_MAX];
    size_t count = 0;
    for (const struct sign_out_row *row = rows->by_id; row != NULL && count < BATCH_ROWS_MAX;
         row = row->hh.next) {
        if (has_expired(row, wall_ms - MIN(wall_ms, keep_ms))) {
            deletions[count++] = (struct gossip_change){.kind = SIGN_OUT_ROW_KIND,
                                                        .flags = ROW_TOMBSTONE | ROW_BACKDATED,
                                                        .id = row->id,
                                                        .id_len = strlen(row->id)};
        }
    }
    uint64_t token = 0;
    struct err_info err = {0};
    if (count != 0 &&
        gossip_write(core, deletions, count, gossip_net_now(), &token, &err) == RC_OK) {
        rows->is_writing = true;
        write_track(rows->control, token, ADMIN_ACK_1, on_written, rows);
    }
}

/* Checking the requests in progress reads all connections, so it happens only here. */
void sign_out_rows_tick(struct sign_out_rows *rows)
{
    uint64_t now_ms = time_mono_ms();
    publish(rows);
    if (rows->must_enforce) {
        rows->must_enforce = false;
        proxy_end_blocked_clients(rows->control->proxy);
    }
    while (rows->waiters != NULL && rows->waiters->deadline_ms <= now_ms) {
        complete(rows, rows->waiters, false);
    }
    if (rows->control->phase == NODE_SERVING && !rows->is_writing && now_ms >= rows->sweep_ms) {
        rows->sweep_ms = now_ms + SWEEP_GAP_MS;
        delete_expired(rows);
    }
}

/* ---- life cycle ---- */

void sign_out_rows_metrics(const struct sign_out_rows *rows, struct buf *out)
{
    size_t count = 0;
    for (const struct sign_out_row *row = rows->by_id; row != NULL; row = row->hh.next) {
        count += row->list.count;
    }
    text_gauge(out, "skein_auth_oidc_sign_outs", "Entries in the record of ended sessions.", count);
}

struct sign_out_rows *sign_out_rows_new(struct control *control, struct proxy_oidc *port)
{
    return mem_dup(&(struct sign_out_rows){.control = control, .port = port},
                   sizeof(struct sign_out_rows));
}

void sign_out_rows_stop(struct sign_out_rows *rows)
{
    while (rows->waiters != NULL) {
        complete(rows, rows->waiters, false);
    }
}

void sign_out_rows_free(struct sign_out_rows *rows)
{
    while (rows->by_id != NULL) {
        free_row(rows, rows->by_id);
    }
    for (unsigned i = 0; i < SIGN_OUT_BUCKETS; i++) {
        proxy_oidc_set_sign_outs(rows->port, NULL, i, (struct sign_out_list){0});
    }
    mem_free(rows);
}
