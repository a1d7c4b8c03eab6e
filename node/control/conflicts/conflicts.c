/*
 * Conflicts between gossip core, rows and administrators; see the header.
 */
#include "node/control/conflicts/conflicts.h"

#include "gossip/core/clock.h"
#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/clock_jump.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/conflicts/conflicts_core.h"
#include "node/control/history/snapshot.h"
#include "node/control/keys/default_cert.h"
#include "node/control/module/module.h"
#include "node/control/status/status.h"
#include "proto/compat/policy_mark.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    TURN_MS = 500,
    SWEEP_MS = 60000,
    LOST_LIST = 1 << 16, /* flag of a waiting Backend row whose value is that of a list row */
};

struct conflicts {
    const struct control *control;
    struct conflicts_core *core;
    struct endpoint_lists *lists;
    uint64_t turned_ms;
    uint64_t swept_ms;
    struct clock_jump clock;
    uint64_t not_kept; /* there was no room */
    uint64_t damaged;  /* rows that cannot be read */
};

static const struct row *find_row(void *gossip, uint16_t kind, const char *id)
{
    return gossip_find(gossip, kind, id, strlen(id));
}

/* A former writer leaves the frontier once every member has its writes. */
static bool has_write(void *gossip, const struct dot *dot)
{
    uint64_t frontier = gossip_frontier_of(gossip, dot->origin);
    if (frontier != 0) {
        return frontier >= dot->seq;
    }
    const struct gossip_member *member = member_with_id(gossip, dot->origin.node);
    return member == NULL || member->generation != dot->origin.generation;
}

static int conflicts_new(struct control *control, struct err_info *err UNUSED)
{
    struct conflicts *conflicts = mem_new(sizeof(*conflicts));
    conflicts->lists = endpoint_lists_new(
        &(struct list_source){control->objects, find_row, has_write, control->core});
    conflicts->control = control;
    conflicts->swept_ms = time_mono_ms() + CLOCK_JUMP_TRUST_MS; /* a clock may start wrong */
    conflicts->core = conflicts_core_new(gossip_origin(control->core).node);
    control->conflicts = conflicts;
    return RC_OK;
}

static void conflicts_free(void *self)
{
    struct conflicts *conflicts = self;
    conflicts_core_free(conflicts->core);
    endpoint_lists_free(conflicts->lists);
    mem_free(conflicts);
}

struct endpoint_lists *conflicts_lists(const struct conflicts *conflicts)
{
    return conflicts->lists;
}

/* ---- values ---- */

/* Bytes out of their seal, if they were in one. NULL: there are none, or no key opens them. */
static struct opened_value open_value(const struct conflicts *conflicts, const struct row *row)
{
    if ((row->flags & ROW_SECRET) == 0) {
        uint8_t *copy = row->value_len > 0 ? mem_dup(row->value, row->value_len) : NULL;
        return (struct opened_value){RC_OK, copy, row->value_len};
    }
    const struct seal_row whose = {.kind = row->kind, .id = row->id, .id_len = row->id_len};
    const struct sealed_parts parts = row_seal_split(row->value, row->value_len);
    return row_seal_read(conflicts->control->seal, &whose, parts.sealed, parts.sealed_len, NULL);
}

static bool is_same(const struct conflicts *conflicts, const struct row *a, const struct row *b)
{
    if (row_is_live(a) != row_is_live(b) || a->value_len != b->value_len) {
        return false;
    }
    struct opened_value left = open_value(conflicts, a);
    struct opened_value right = open_value(conflicts, b);
    bool same = left.len == right.len && (left.bytes == NULL) == (right.bytes == NULL) &&
                (left.bytes == NULL || memcmp(left.bytes, right.bytes, left.len) == 0);
    secret_free(left.bytes, left.len);
    secret_free(right.bytes, right.len);
    return same;
}

/* Nodes that start together all generate the default certificate, and no edit is lost by that. */
static bool is_generated_default(const struct conflicts *conflicts, const struct row *row)
{
    if (!default_cert_is(row)) {
        return false;
    }
    struct opened_value plain = open_value(conflicts, row);
    bool is_generated = plain.bytes == NULL || default_cert_is_generated(plain.bytes, plain.len);
    secret_free(plain.bytes, plain.len);
    return is_generated;
}

/* A row that only marks a namespace for older nodes is not an edit. */
static bool is_carrier(const struct row *row)
{
    const struct kind *kind = kind_by_name("Namespace");
    struct object_message *message = NULL;
    if (row->kind != kind->number || !row_is_live(row) ||
        object_unpack(kind, row->value, row->value_len, &message, NULL) != RC_OK) {
        return false;
    }
    bool carries = policy_mark_is_carrier(message);
    message_free(&message->base);
    return carries;
}

/* ---- what the core tells ---- */

static void note_loser(struct conflicts *conflicts, const struct row *lost, const struct row *won)
{
    static struct log_limit limit;
    uint32_t suppressed = 0;
    const struct kind *kind = kind_by_number(lost->kind);
    bool kept = conflicts_core_lost(conflicts->core, lost, won, time_mono_ms());
    conflicts->not_kept += kept ? 0 : 1;
    if (log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("concurrent edit",
                 "kind=%s id=%.*s lost_by=%016" PRIx64 " won_by=%016" PRIx64 " kept=%s left_out=%u",
                 kind->name, (int)lost->id_len, lost->id, lost->dot.origin.node,
                 won->dot.origin.node, kept ? "yes" : "no", suppressed);
    }
}

/* A list row as a version of its Backend. A repair counts as the write that it repeats. */
static struct row as_backend(const struct row *list, const struct list_header *header)
{
    struct row row = *list;
    row.kind = kind_by_name("Backend")->number;
    row.flags |= LOST_LIST;
    row.dot = header->source.dot;
    row.hlc = header->source.hlc;
    return row;
}

static void note_lost_list(struct conflicts *conflicts, const struct row *lost,
                           const struct row *won)
{
    const struct list_header loser = list_row_header(lost);
    const struct list_header winner = list_row_header(won);
    if (!loser.is_merged && (dots_cover(winner.seen, winner.seen_count, &loser.source.dot) ||
                             dots_cover(&winner.source.dot, 1, &loser.source.dot))) {
        return; /* it is the repair of a list that the winner replaces or repeats */
    }
    Skein__Rows__Snapshot *left = list_row_content(lost->value, lost->value_len);
    Skein__Rows__Snapshot *right = list_row_content(won->value, won->value_len);
    if (!list_content_equal(left, right)) {
        const struct row lost_backend = as_backend(lost, &loser);
        const struct row won_backend = as_backend(won, &winner);
        note_loser(conflicts, &lost_backend, &won_backend);
    }
    message_free((ProtobufCMessage *)left);
    message_free((ProtobufCMessage *)right);
}

/* If two lists wrote both versions, the conflict of the lists stands for that of the row. */
static bool is_between_lists(const struct conflicts *conflicts, const struct row *lost,
                             const struct dot *won)
{
    return (lost->flags & LOST_LIST) == 0 &&
           endpoint_lists_cover(conflicts->lists, lost, &lost->dot) &&
           endpoint_lists_cover(conflicts->lists, lost, won);
}

/* A list row arrives after the rows that it covers. */
static bool is_needless(void *conflicts, const struct conflict_waiting *waiting)
{
    return is_between_lists(conflicts, waiting->lost, &waiting->won.dot);
}

static void conflicts_heard(void *self, const struct row *lost, const struct row *won)
{
    struct conflicts *conflicts = self;
    if (lost->kind == LIST_ROW_KIND) {
        note_lost_list(conflicts, lost, won);
        return;
    }
    if (kind_by_number(lost->kind) != NULL && !is_generated_default(conflicts, lost) &&
        !is_carrier(lost) && !is_same(conflicts, lost, won) &&
        !is_between_lists(conflicts, lost, &won->dot)) {
        note_loser(conflicts, lost, won);
    }
}

/* A row's value as a conflict. */
static int decode_row(const struct conflicts *conflicts, const struct row *row,
                      struct conflict *ret_conflict, uint8_t **ret_packed, size_t *ret_len,
                      struct err_info *err)
{
    struct opened_value plain = open_value(conflicts, row);
    int rc = plain.bytes != NULL ? conflict_row_decode(plain.bytes, plain.len, ret_conflict,
                                                       ret_packed, ret_len, err)
                                 : err_set(err, RC_AUTH, "no key in cluster.keyFile decrypts it");
    secret_free(plain.bytes, plain.len);
    return rc;
}

/* At a limit, a new conflict takes over the row of the oldest one. */
static void count_eviction(struct conflicts *conflicts, const char *id, const struct dot *lost)
{
    static struct log_limit limit;
    uint32_t suppressed = 0;
    const struct conflict_entry *entry = conflicts_core_find(conflicts->core, id);
    if (entry == NULL || (entry->conflict.lost.dot.seq == lost->seq &&
                          origin_compare(entry->conflict.lost.dot.origin, lost->origin) == 0)) {
        return;
    }
    conflicts->not_kept++;
    if (log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("oldest conflict discarded",
                 "kind=%s id=%s limit_per_object=%d limit=%d left_out=%u",
                 entry->conflict.kind->name, entry->conflict.object, CONFLICTS_PER_OBJECT_MAX,
                 CONFLICTS_MAX, suppressed);
    }
}

static void conflicts_apply(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct conflicts *conflicts = self;
    if (!row_is_live(row)) {
        conflicts_core_remove(conflicts->core, row->id, row->id_len);
        return;
    }
    struct conflict conflict;
    struct err_info err = {0};
    int rc = row->id_len == CONFLICT_ID_LEN
                 ? decode_row(conflicts, row, &conflict, NULL, NULL, &err)
                 : err_set(&err, RC_CORRUPT, "its id is not a conflict id");
    if (rc == RC_OK) {
        char id[CONFLICT_ID_LEN + 1];
        (void)snprintf(id, sizeof(id), "%.*s", (int)row->id_len, row->id);
        count_eviction(conflicts, id, &conflict.lost.dot);
        conflicts_core_put(conflicts->core, id, &conflict, row->hlc, time_mono_ms());
        change_mark(conflict.object);
    } else if (rc != RC_UNSUPPORTED) {
        conflicts->damaged++;
        log_error("a recorded conflict cannot be read and is ignored",
                  "id=%.*s written_by=%016" PRIx64 " reason=\"%s\"", (int)MIN(row->id_len, 40),
                  row->id, row->dot.origin.node, err.text);
    }
}

/* ---- recording ---- */

/* The row for a loser. A value that would be too large, or cannot be opened here, is left out: that
 * there was a conflict is worth knowing all the same. */
static uint8_t *make_value(const struct conflicts *conflicts,
                           const struct conflict_waiting *waiting, struct gossip_change *change)
{
    const struct row *lost = waiting->lost;
    struct conflict conflict = {
        .kind = kind_by_number(lost->kind),
        .object = mem_strndup(lost->id, lost->id_len),
        .lost = conflict_version_of(lost),
        .won = waiting->won,
    };
    char *summary = NULL;
    if ((lost->flags & LOST_LIST) != 0) {
        Skein__Rows__Snapshot *content = list_row_content(lost->value, lost->value_len);
        conflict.endpoints = summary = list_content_summary(content);
        message_free((ProtobufCMessage *)content);
    }
    struct opened_value plain = open_value(conflicts, lost);
    size_t len;
    uint8_t *bytes = conflict_row_encode(&conflict, plain.bytes, plain.len, &len);
    if (len + SEAL_OVERHEAD > ROW_VALUE_MAX) {
        secret_free(bytes, len);
        bytes = conflict_row_encode(&conflict, NULL, 0, &len);
    }
    secret_free(plain.bytes, plain.len);
    mem_free(summary);
    mem_free(conflict.object);
    if ((lost->flags & ROW_SECRET) != 0) {
        const struct seal_row whose = {CONFLICTS_ROW_KIND, waiting->id, CONFLICT_ID_LEN};
        bytes = row_seal_take(conflicts->control->seal, &whose, bytes, &len);
        change->flags = ROW_SECRET;
    }
    change->value = bytes;
    change->value_len = len;
    return bytes;
}

static int write_batch(const struct conflicts *conflicts, const struct gossip_change *changes,
                       size_t count)
{
    static struct log_limit limit;
    struct err_info err = {0};
    uint64_t write;
    uint32_t suppressed = 0;
    int rc = gossip_write(conflicts->control->core, changes, count, gossip_net_now(), &write, &err);
    if (rc != RC_OK && rc != RC_BUSY && log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("conflicts cannot be recorded", "reason=\"%s\" left_out=%u",
                 err.text[0] != '\0' ? err.text : rc_text(rc), suppressed);
    }
    return rc;
}

static void record(struct conflicts *conflicts, size_t rank)
{
    struct conflict_waiting *due[CONFLICTS_BATCH];
    struct gossip_change changes[CONFLICTS_BATCH];
    uint8_t *values[CONFLICTS_BATCH];
    uint64_t now_ms = time_mono_ms();
    conflicts_core_discard(conflicts->core, is_needless, conflicts);
    size_t count = conflicts_core_due(conflicts->core, now_ms, rank, due);
    for (size_t i = 0; i < count; i++) {
        changes[i] = (struct gossip_change){
            .kind = CONFLICTS_ROW_KIND, .id = due[i]->id, .id_len = CONFLICT_ID_LEN};
        values[i] = make_value(conflicts, due[i], &changes[i]);
    }
    bool written = count > 0 && write_batch(conflicts, changes, count) == RC_OK;
    for (size_t i = 0; i < count; i++) {
        due[i]->tried_ms = written ? now_ms : 0; /* it goes when its row comes */
        mem_free(values[i]);
    }
}

static void repair_lists(struct conflicts *conflicts, size_t rank)
{
    struct row_batch batch = {0};
    endpoint_lists_repair(conflicts->lists, gossip_origin(conflicts->control->core).node,
                          time_mono_ms(), CONFLICTS_OTHERS_MS + rank * CONFLICTS_RANK_MS, &batch);
    if (batch.count > 0) {
        (void)write_batch(conflicts, batch.rows, batch.count); /* otherwise in the next turn */
    }
    row_batch_deinit(&batch);
}

static void sweep(struct conflicts *conflicts, uint64_t wall_ms)
{
    const struct conflict_entry *old[CONFLICTS_BATCH];
    struct gossip_change changes[CONFLICTS_BATCH];
    size_t count = conflicts_core_old(conflicts->core, wall_ms, old);
    for (size_t i = 0; i < count; i++) {
        changes[i] = (struct gossip_change){.kind = CONFLICTS_ROW_KIND,
                                            .flags = ROW_TOMBSTONE,
                                            .id = old[i]->id,
                                            .id_len = CONFLICT_ID_LEN};
    }
    if (count > 0) {
        (void)write_batch(conflicts, changes, count); /* else by the next sweep */
    }
}

static void conflicts_turn(void *self, struct control *control)
{
    struct conflicts *conflicts = self;
    if (control->phase != NODE_SERVING) {
        return;
    }
    uint64_t now_ms = time_mono_ms();
    const struct gossip *core = control->core;
    endpoint_lists_poll(conflicts->lists);
    if (now_ms < conflicts->turned_ms + TURN_MS || !gossip_writable(core)) {
        return;
    }
    conflicts->turned_ms = now_ms;
    size_t rank = member_rank_of_self(core);
    repair_lists(conflicts, rank);
    record(conflicts, rank);
    uint64_t wall_ms = time_wall_ms();
    wall_ms -= clock_jump_ms(&conflicts->clock, wall_ms, now_ms);
    if (rank == 0 && now_ms >= conflicts->swept_ms + SWEEP_MS &&
        !gossip_clock_is_disputed(control->core)) {
        conflicts->swept_ms = now_ms;
        sweep(conflicts, wall_ms);
    }
}

/* ---- people ---- */

static void tell_version(const struct gossip *core, const struct conflict_version *version,
                         struct admin_version *ret_version)
{
    status_node_name(core, version->dot.origin.node, ret_version->node, sizeof(ret_version->node));
    ret_version->wall_ms = hlc_wall_ms(version->hlc);
    ret_version->deleted = version->deleted;
}

/* The user's write that a Backend's list comes from. Its time is 0 if there is none. */
static struct conflict_version list_version(const struct conflicts *conflicts, const char *backend)
{
    const struct row *list = find_row(conflicts->control->core, LIST_ROW_KIND, backend);
    return list != NULL ? list_row_header(list).source : (struct conflict_version){0};
}

static bool still_stands(const struct conflicts *conflicts, const struct conflict *conflict)
{
    const struct row *now =
        find_row(conflicts->control->core, conflict->kind->number, conflict->object);
    if (conflict->endpoints == NULL) {
        return now != NULL && now->hlc == conflict->won.hlc;
    }
    return conflict->won.deleted
               ? now == NULL || !row_is_live(now)
               : list_version(conflicts, conflict->object).hlc == conflict->won.hlc;
}

void conflicts_each(void *ctx, bool (*visit)(void *arg, const struct admin_conflict *conflict),
                    void *arg)
{
    const struct conflicts *conflicts = ((struct control *)ctx)->conflicts;
    const struct gossip *core = conflicts->control->core;
    size_t count;
    const struct conflict_entry **list = conflicts_core_list(conflicts->core, &count);
    bool more = true;
    for (size_t i = 0; i < count && more; i++) {
        const struct conflict *conflict = &list[i]->conflict;
        struct admin_conflict shown = {
            .id = list[i]->id,
            .kind = conflict->kind,
            .object = conflict->object,
            .endpoints = conflict->lost.deleted ? NULL : conflict->endpoints,
            .stands = still_stands(conflicts, conflict),
        };
        tell_version(core, &conflict->lost, &shown.lost);
        tell_version(core, &conflict->won, &shown.won);
        more = visit(arg, &shown);
    }
    mem_free(list);
}

static int read_lost_list(const struct conflicts *conflicts, const uint8_t *value, size_t len,
                          struct admin_lost *lost, struct err_info *err)
{
    Skein__Rows__Snapshot *content = list_row_content(value, len);
    int rc = RC_OK;
    if (content == NULL || content->n_objects == 0 || content->objects[0].len > 0) {
        lost->version = snapshot_documents(content, conflicts->control->seal, lost->kind, lost->id);
        if (json_array_size(lost->version) == 0) {
            json_decref(lost->version);
            rc = err_set(err, RC_EXISTS, "the list that lost is damaged, or needs a newer node");
        }
    }
    message_free((ProtobufCMessage *)content);
    return rc;
}

int conflicts_lost(void *ctx, const char *id, struct admin_lost *ret_lost, struct err_info *err)
{
    const struct conflicts *conflicts = ((struct control *)ctx)->conflicts;
    const struct gossip *core = conflicts->control->core;
    const struct row *row = conflicts_core_find(conflicts->core, id) != NULL
                                ? gossip_find(core, CONFLICTS_ROW_KIND, id, strlen(id))
                                : NULL;
    if (row == NULL || !row_is_live(row)) {
        return err_set(err, RC_NOT_FOUND, "there is no conflict \"%.40s\"", id);
    }
    struct conflict conflict;
    uint8_t *packed;
    size_t len;
    int rc = decode_row(conflicts, row, &conflict, &packed, &len, err);
    if (rc != RC_OK) {
        return rc;
    }
    *ret_lost = (struct admin_lost){.kind = conflict.kind};
    (void)snprintf(ret_lost->id, sizeof(ret_lost->id), "%s", conflict.object);
    if (packed != NULL) {
        rc = conflict.endpoints != NULL
                 ? read_lost_list(conflicts, packed, len, ret_lost, err)
                 : object_unpack(conflict.kind, packed, len, &ret_lost->message, err);
        secret_free(packed, len);
    } else if (!conflict.lost.deleted) {
        rc = err_set(err, RC_NOT_FOUND, "the version that lost was too large to be kept");
    }
    mem_free(conflict.object);
    return rc;
}

static void conflicts_status(const void *self, const struct object *object)
{
    const struct conflicts *conflicts = self;
    const struct conflict_entry *entry = conflicts_core_won_by(
        conflicts->core, object->kind, object->id, object->modified_hlc, time_wall_ms());
    if (entry == NULL && object->kind->descriptor == &skein__backend__descriptor &&
        conflicts_core_has(conflicts->core, object->kind, object->id)) {
        entry = conflicts_core_won_by(conflicts->core, object->kind, object->id,
                                      list_version(conflicts, object->id).hlc, time_wall_ms());
    }
    if (entry != NULL) {
        const struct conflict_version *lost = &entry->conflict.lost;
        char name[GOSSIP_NAME_MAX];
        status_node_name(conflicts->control->core, lost->dot.origin.node, name, sizeof(name));
        status_warn(object, mem_printf("ConcurrentEdit: %s on %s was concurrent with this version "
                                       "and was overridden; see skeinctl conflicts diff %s",
                                       lost->deleted ? "a deletion" : "an edit", name, entry->id));
    }
}

static void conflicts_metrics(const void *self, struct buf *out)
{
    const struct conflicts *conflicts = self;
    size_t counts[UINT8_MAX + 1] = {0};
    size_t count;
    const struct conflict_entry **list = conflicts_core_list(conflicts->core, &count);
    for (size_t i = 0; i < count; i++) {
        counts[list[i]->conflict.kind->number & UINT8_MAX]++;
    }
    mem_free(list);
    text_family(out, "skein_conflicts", "gauge",
                "Stored object versions that lost to a concurrent write.");
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        text_sample(out, "skein_conflicts", TEXT_LABELS("kind", kind->name),
                    counts[kind->number & UINT8_MAX]);
    }
    text_gauge(out, "skein_conflicts_waiting", "Conflicts that are not recorded yet.",
               conflicts_core_waiting(conflicts->core));
    text_counter(out, "skein_conflicts_not_kept_total", "Conflicts discarded at the storage limit.",
                 conflicts->not_kept);
    text_counter(out, "skein_conflicts_damaged_total", "Recorded conflicts that could not be read.",
                 conflicts->damaged);
}

MODULE(conflicts) = {
    .start = conflicts_new,
    .stage = MODULE_BEFORE_LOAD,
    .row_changed = conflicts_apply,
    .row_lost = conflicts_heard,
    .turn = conflicts_turn,
    .status = conflicts_status,
    .metrics = conflicts_metrics,
    .free = conflicts_free,
};
