/*
 * Serves and repairs contested endpoint lists. The header has the numbered rules.
 */
#include "node/control/conflicts/endpoint_lists.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/socket_path.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REPAIR_ROWS = 2000, REPAIR_BYTES = 1 << 20 }; /* a batch takes no further list after these */

/* The Backend, or an Endpoint, of a contested list. */
struct list_member {
    UT_hash_handle hh;
    uint16_t kind;
    ProtobufCBinaryData listed; /* borrowed from the content; empty if the list lacks it */
    bool is_replaced;           /* the table of objects has `listed`, and the row differs */
    char id[];
};

struct list_contest {
    UT_hash_handle hh;
    Skein__Rows__Snapshot *content; /* NULL for a tombstone or a quarantined row */
    struct list_member *members;
    struct dot *seen; /* as in the list's header, since a rumor has only the end of the vector */
    size_t seen_count;
    bool is_early;     /* only rule 3 applies */
    uint64_t since_ms; /* 0 until the next search for repairs */
    char backend[];
};

struct endpoint_lists {
    struct list_source source;
    const struct kind *backend;
    const struct kind *endpoint;
    struct list_contest *contests;
    row_server serve; /* of the last endpoint_lists_apply */
    void *serve_ctx;
    bool is_polled;
};

void row_batch_add(struct row_batch *batch, const struct gossip_change *change)
{
    if ((batch->count & (batch->count - 1)) == 0) {
        batch->rows = mem_grow(batch->rows, batch->count * 2 + 1, sizeof(*batch->rows));
    }
    struct gossip_change *row = &batch->rows[batch->count++];
    *row = *change;
    row->id_len = strlen(change->id);
    row->id = mem_strdup(change->id);
    row->value = change->value != NULL ? mem_dup(change->value, change->value_len) : NULL;
    row->flags |= change->value != NULL ? 0 : ROW_TOMBSTONE;
    batch->bytes += change->value_len;
}

void row_batch_deinit(struct row_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        mem_free(unconst(batch->rows[i].id));
        mem_free(unconst(batch->rows[i].value));
    }
    mem_free(batch->rows);
    *batch = (struct row_batch){0};
}

struct endpoint_lists *endpoint_lists_new(const struct list_source *source)
{
    struct endpoint_lists *lists = mem_new(sizeof(*lists));
    lists->source = *source;
    lists->backend = kind_by_name("Backend");
    lists->endpoint = kind_by_name("Endpoint");
    return lists;
}

static void contest_free(struct list_contest *contest)
{
    HASH_FREE_ALL(contest->members, mem_free);
    message_free((ProtobufCMessage *)contest->content);
    mem_free(contest->seen);
    mem_free(contest);
}

void endpoint_lists_free(struct endpoint_lists *lists)
{
    while (lists != NULL && lists->contests != NULL) {
        struct list_contest *contest = lists->contests;
        HASH_DEL(lists->contests, contest);
        contest_free(contest);
    }
    mem_free(lists);
}

/* ---- lookups ---- */

static const struct row *find_row(const struct endpoint_lists *lists, uint16_t kind, const char *id)
{
    return lists->source.find(lists->source.ctx, kind, id);
}

static struct list_contest *find_contest(const struct endpoint_lists *lists, const char *backend)
{
    struct list_contest *contest = NULL;
    HASH_FIND_STR(lists->contests, backend, contest);
    return contest;
}

static struct list_member *find_member(const struct list_contest *contest, const char *id)
{
    struct list_member *member = NULL;
    if (contest != NULL) {
        HASH_FIND_STR(contest->members, id, member);
    }
    return member;
}

static struct list_member *get_member(struct list_contest *contest, uint16_t kind, const char *id)
{
    struct list_member *member = find_member(contest, id);
    if (member == NULL) {
        size_t len = strlen(id);
        member = mem_new(sizeof(*member) + len + 1);
        member->kind = kind;
        memcpy(member->id, id, len + 1);
        HASH_ADD_KEYPTR(hh, contest->members, member->id, len, member);
    }
    return member;
}

/* The id of the list that a row belongs to. Returns false for rows of other kinds. */
static bool list_id_of(const struct endpoint_lists *lists, uint16_t kind, const char *id,
                       size_t len, char out[ROW_ID_MAX + 1])
{
    if (kind != lists->backend->number && kind != lists->endpoint->number) {
        return false;
    }
    (void)snprintf(out, ROW_ID_MAX + 1, "%.*s", (int)len, id);
    const char *slash = kind == lists->endpoint->number ? endpoint_address_slash(out) : NULL;
    if (slash != NULL) {
        out[slash - out] = '\0';
    }
    return true;
}

static bool has_prefix(const char *id, const char *prefix)
{
    return strncmp(id, prefix, strlen(prefix)) == 0;
}

/* The Endpoints of a Backend in the table of objects, in ascending order. */
struct served_ids {
    char prefix[ROW_ID_MAX + 2];
    const char **ids;
    size_t count;
};

static bool add_served_id(void *arg, const struct object *object)
{
    struct served_ids *served = arg;
    if (!has_prefix(object->id, served->prefix)) {
        return false;
    }
    if ((served->count & (served->count - 1)) == 0) {
        served->ids = mem_grow(served->ids, served->count * 2 + 1, sizeof(*served->ids));
    }
    served->ids[served->count++] = object->id;
    return true;
}

static void find_served_ids(const struct endpoint_lists *lists, const char *backend,
                            struct served_ids *served)
{
    *served = (struct served_ids){0};
    (void)snprintf(served->prefix, sizeof(served->prefix), "%s/", backend);
    objects_each(lists->source.objects, lists->endpoint, served->prefix, add_served_id, served);
}

struct gossip_change endpoint_lists_served(const struct endpoint_lists *lists, uint16_t kind,
                                           const char *id)
{
    struct gossip_change change = {.kind = kind, .id = id};
    char backend[ROW_ID_MAX + 1];
    const struct list_member *member =
        lists->contests != NULL && list_id_of(lists, kind, id, strlen(id), backend)
            ? find_member(find_contest(lists, backend), id)
            : NULL;
    const struct row *row = find_row(lists, kind, id);
    if (member != NULL && member->is_replaced) {
        change.value = member->listed.data;
        change.value_len = member->listed.len;
    } else if (row != NULL && row_is_live(row)) {
        change.flags = row->flags & ROW_SECRET;
        change.value = row->value;
        change.value_len = row->value_len;
    }
    return change;
}

static bool list_covers(const struct row *list, const struct dot *dot)
{
    return list != NULL && (list->flags & (ROW_QUARANTINED | ROW_GONE)) == 0 &&
           dots_cover(list->vector, list->vector_len, dot);
}

bool endpoint_lists_cover(const struct endpoint_lists *lists, const struct row *row,
                          const struct dot *dot)
{
    char backend[ROW_ID_MAX + 1];
    return list_id_of(lists, row->kind, row->id, row->id_len, backend) &&
           list_covers(find_row(lists, LIST_ROW_KIND, backend), dot);
}

/* ---- serving ---- */

/* Rule 1. A quarantined list replaces nothing, but its repair takes it out of the quarantine. */
static bool is_contested(const struct row *list)
{
    if ((list->flags & (ROW_GONE | ROW_QUARANTINED)) != 0 || list->vector_len == 1) {
        return (list->flags & (ROW_GONE | ROW_QUARANTINED)) == ROW_QUARANTINED;
    }
    struct list_header header = list_row_header(list);
    for (uint32_t i = 0; i < list->vector_len; i++) {
        if (origin_compare(list->vector[i].origin, list->dot.origin) != 0 &&
            !dots_cover(header.seen, header.seen_count, &list->vector[i])) {
            return true;
        }
    }
    return false;
}

static bool has_all(const struct endpoint_lists *lists, const struct dot *dots, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!lists->source.has(lists->source.ctx, &dots[i])) {
            return false;
        }
    }
    return true;
}

/* Rule 3. */
static bool is_early(const struct endpoint_lists *lists, const struct row *list)
{
    if (!lists->is_polled || !row_is_live(list) || list->vector_len == 1) {
        return false;
    }
    struct list_header header = list_row_header(list);
    return !has_all(lists, header.seen, header.seen_count);
}

/* Rule 2: whether the list replaces this row, which may be NULL, by something different. */
static bool replaces(const struct list_contest *contest, const struct row *list,
                     const struct list_member *member, const struct row *row)
{
    bool is_absent = row == NULL || (row->flags & ROW_GONE) != 0;
    if (!is_absent && ((row->flags & ROW_QUARANTINED) != 0 ||
                       !(list_covers(list, &row->dot) ||
                         dots_cover(contest->seen, contest->seen_count, &row->dot)))) {
        return false;
    }
    size_t len = !is_absent && row_is_live(row) ? row->value_len : 0;
    return len != member->listed.len ||
           (len > 0 && memcmp(row->value, member->listed.data, len) != 0);
}

/* Serves the list's version of a member, or the absence of a member that has no row. */
static void serve_listed(const struct row *list, const struct list_member *member,
                         ProtobufCBinaryData value, row_server serve, void *ctx)
{
    struct row row = *list;
    row.kind = member->kind;
    row.id = member->id;
    row.id_len = (uint16_t)strlen(member->id);
    row.value = value.data;
    row.value_len = (uint32_t)value.len;
    row.flags = value.len > 0 ? 0 : ROW_TOMBSTONE;
    serve(ctx, &row);
}

static void add_listed(const struct endpoint_lists *lists, struct list_contest *contest)
{
    char prefix[ROW_ID_MAX + 2];
    (void)snprintf(prefix, sizeof(prefix), "%s/", contest->backend);
    for (size_t i = 0; contest->content != NULL && i < contest->content->n_objects; i++) {
        const struct kind *kind = i == 0 ? lists->backend : lists->endpoint;
        ProtobufCBinaryData packed = contest->content->objects[i];
        struct object_message *message = NULL;
        char id[OBJECT_ID_MAX + 1];
        if (packed.len == 0 ||
            object_unpack(kind, packed.data, packed.len, &message, NULL) != RC_OK) {
            continue;
        }
        (void)object_id(kind, message->metadata, id);
        message_free(&message->base);
        if (i == 0 ? strcmp(id, contest->backend) == 0 : has_prefix(id, prefix)) {
            get_member(contest, kind->number, id)->listed = packed;
        }
    }
}

/* Returns NULL if the list is damaged. */
static struct list_contest *begin_contest(struct endpoint_lists *lists, const struct row *list,
                                          const char *backend)
{
    Skein__Rows__Snapshot *content =
        row_is_live(list) ? list_row_content(list->value, list->value_len) : NULL;
    if (row_is_live(list) && content == NULL) {
        return NULL;
    }
    size_t len = strlen(backend);
    struct list_contest *contest = mem_new(sizeof(*contest) + len + 1);
    memcpy(contest->backend, backend, len + 1);
    contest->content = content;
    if (content != NULL) {
        struct list_header header = list_row_header(list);
        contest->seen = mem_dup(header.seen, header.seen_count * sizeof(*header.seen));
        contest->seen_count = header.seen_count;
    }
    HASH_ADD_KEYPTR(hh, lists->contests, contest->backend, len, contest);
    (void)get_member(contest, lists->backend->number, backend);
    add_listed(lists, contest);
    return contest;
}

/* Adds the Endpoints that the table of objects has, or had before the previous contest. */
static void add_unlisted(const struct endpoint_lists *lists, struct list_contest *contest,
                         const struct list_contest *previous)
{
    struct served_ids served;
    find_served_ids(lists, contest->backend, &served);
    for (size_t i = 0; i < served.count; i++) {
        (void)get_member(contest, lists->endpoint->number, served.ids[i]);
    }
    mem_free(served.ids);
    for (const struct list_member *member = previous != NULL ? previous->members : NULL;
         member != NULL; member = member->hh.next) {
        (void)get_member(contest, member->kind, member->id);
    }
}

static void apply_list(struct endpoint_lists *lists, const struct row *list, row_server serve,
                       void *ctx)
{
    char backend[ROW_ID_MAX + 1];
    (void)snprintf(backend, sizeof(backend), "%.*s", (int)list->id_len, list->id);
    struct list_contest *previous = find_contest(lists, backend);
    if (previous != NULL) {
        HASH_DEL(lists->contests, previous);
    }
    bool contested = is_contested(list);
    struct list_contest *contest =
        contested || is_early(lists, list) ? begin_contest(lists, list, backend) : NULL;
    if (contest != NULL) {
        contest->is_early = !contested;
        add_unlisted(lists, contest, previous);
    }
    for (struct list_member *member = contest != NULL ? contest->members : NULL; member != NULL;
         member = member->hh.next) {
        member->is_replaced =
            replaces(contest, list, member, find_row(lists, member->kind, member->id));
        if (member->is_replaced) {
            serve_listed(list, member, member->listed, serve, ctx);
        }
    }
    if (previous == NULL) {
        return;
    }
    for (const struct list_member *was = previous->members; was != NULL; was = was->hh.next) {
        const struct list_member *member = find_member(contest, was->id);
        if (!was->is_replaced || (member != NULL && member->is_replaced)) {
            continue;
        }
        const struct row *row = find_row(lists, was->kind, was->id);
        if (row != NULL) {
            serve(ctx, row);
        } else {
            serve_listed(list, was, (ProtobufCBinaryData){0}, serve, ctx);
        }
    }
    contest_free(previous);
}

void endpoint_lists_apply(struct endpoint_lists *lists, const struct row *row, row_server serve,
                          void *ctx)
{
    char backend[ROW_ID_MAX + 1];
    lists->serve = serve;
    lists->serve_ctx = ctx;
    if (row->kind == LIST_ROW_KIND) {
        apply_list(lists, row, serve, ctx);
        return;
    }
    const struct row *list = list_id_of(lists, row->kind, row->id, row->id_len, backend)
                                 ? find_row(lists, LIST_ROW_KIND, backend)
                                 : NULL;
    struct list_contest *contest = list != NULL ? find_contest(lists, backend) : NULL;
    if (contest == NULL && list != NULL && !row_is_live(list) && row_is_live(row) &&
        list_covers(list, &row->dot) && is_contested(list)) {
        contest = begin_contest(lists, list, backend);
    }
    if (contest != NULL) {
        char id[ROW_ID_MAX + 1];
        (void)snprintf(id, sizeof(id), "%.*s", (int)row->id_len, row->id);
        struct list_member *member = get_member(contest, row->kind, id);
        bool was_replaced = member->is_replaced;
        member->is_replaced = replaces(contest, list, member, row);
        if (member->is_replaced && !was_replaced) {
            serve_listed(list, member, member->listed, serve, ctx);
        }
        if (member->is_replaced) {
            return;
        }
    }
    serve(ctx, row);
}

void endpoint_lists_poll(struct endpoint_lists *lists)
{
    struct list_contest *contest = NULL;
    struct list_contest *next = NULL;
    lists->is_polled = true;
    HASH_ITER (hh, lists->contests, contest, next) {
        const struct row *list =
            contest->is_early && has_all(lists, contest->seen, contest->seen_count)
                ? find_row(lists, LIST_ROW_KIND, contest->backend)
                : NULL;
        if (list != NULL) {
            apply_list(lists, list, lists->serve, lists->serve_ctx);
        }
    }
}

/* ---- writing ---- */

static int compare_changes(const void *a, const void *b)
{
    return strcmp(((const struct gossip_change *)a)->id, ((const struct gossip_change *)b)->id);
}

static size_t first_change_from(const struct list_changes *changes, const char *id)
{
    size_t low = 0;
    size_t high = changes->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (strcmp(changes->rows[middle].id, id) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static const struct gossip_change *find_change(const struct list_changes *changes, const char *id)
{
    size_t at = first_change_from(changes, id);
    return at < changes->count && strcmp(changes->rows[at].id, id) == 0 ? &changes->rows[at] : NULL;
}

static void add_object(Skein__Rows__Snapshot *content, struct gossip_change change)
{
    if (change.value == NULL && content->n_objects > 0) {
        return;
    }
    if ((content->n_objects & (content->n_objects - 1)) == 0) {
        content->objects =
            mem_grow(content->objects, content->n_objects * 2 + 1, sizeof(*content->objects));
    }
    content->objects[content->n_objects++] =
        (ProtobufCBinaryData){.len = change.value_len,
                              .data = change.value != NULL ? unconst(change.value) : unconst("")};
}

/* The Backend and its Endpoints after the changes. Only the array of the result is owned. */
static Skein__Rows__Snapshot merge_content(const struct endpoint_lists *lists, const char *backend,
                                           const struct list_changes *changes)
{
    Skein__Rows__Snapshot content = SKEIN__ROWS__SNAPSHOT__INIT;
    const struct gossip_change *own = find_change(changes, backend);
    add_object(&content,
               own != NULL ? *own : endpoint_lists_served(lists, lists->backend->number, backend));
    struct served_ids served;
    find_served_ids(lists, backend, &served);
    size_t next = first_change_from(changes, served.prefix);
    for (size_t i = 0;;) {
        bool has_change =
            next < changes->count && has_prefix(changes->rows[next].id, served.prefix);
        if (!has_change && i == served.count) {
            break;
        }
        int order = !has_change         ? -1
                    : i == served.count ? 1
                                        : strcmp(served.ids[i], changes->rows[next].id);
        add_object(&content,
                   order < 0 ? endpoint_lists_served(lists, lists->endpoint->number, served.ids[i])
                             : changes->rows[next++]);
        i += order <= 0 ? 1 : 0;
    }
    mem_free(served.ids);
    return content;
}

/* A write whose rows have not arrived does not count as seen, so it contests the new list. */
static void fill_seen(const struct endpoint_lists *lists, const struct row *list,
                      struct list_header *header)
{
    header->seen_count = 0;
    for (uint32_t i = 0; list != NULL && i < list->vector_len; i++) {
        if (has_all(lists, &list->vector[i], 1)) {
            header->seen[header->seen_count++] = list->vector[i];
        }
    }
}

/* Appends the rows that a contest replaces, and then the list row. False: they do not fit. */
static bool add_list(const struct endpoint_lists *lists, const char *backend,
                     const struct list_changes *changes, uint32_t flags, struct row_batch *batch)
{
    const struct row *held = find_row(lists, LIST_ROW_KIND, backend);
    const struct list_contest *contest = find_contest(lists, backend);
    Skein__Rows__Snapshot content = merge_content(lists, backend, changes);
    struct list_header header = {0};
    if ((flags & ROW_BACKDATED) != 0) {
        header = list_row_header(held);
        header.is_merged |= !list_content_equal(&content, contest->content);
    }
    fill_seen(lists, held, &header);
    struct gossip_change list = {.kind = LIST_ROW_KIND, .flags = flags, .id = backend};
    bool is_deleted = content.n_objects == 1 && content.objects[0].len == 0;
    uint8_t *value = is_deleted ? NULL : list_row_encode(&header, &content, &list.value_len);
    mem_free(content.objects);
    for (const struct list_member *member = contest != NULL ? contest->members : NULL;
         member != NULL; member = member->hh.next) {
        if (member->is_replaced && find_change(changes, member->id) == NULL) {
            struct gossip_change row = endpoint_lists_served(lists, member->kind, member->id);
            row.flags = flags;
            row_batch_add(batch, &row);
        }
    }
    bool fits = (is_deleted || value != NULL) && batch->count < CHANGE_SET_ROWS_MAX &&
                batch->bytes + list.value_len <= CHANGE_SET_BYTES_MAX;
    if (fits) {
        list.value = value;
        row_batch_add(batch, &list);
    }
    mem_free(value);
    return fits;
}

struct list_changes endpoint_lists_changes(const struct endpoint_lists *lists,
                                           const struct row_batch *batch)
{
    struct list_changes changes = {mem_array(batch->count + 1, sizeof(*changes.rows)), 0};
    for (size_t i = 0; i < batch->count; i++) {
        uint16_t kind = batch->rows[i].kind;
        if (kind == lists->backend->number || kind == lists->endpoint->number) {
            changes.rows[changes.count++] = batch->rows[i];
        }
    }
    qsort(changes.rows, changes.count, sizeof(*changes.rows), compare_changes);
    return changes;
}

bool endpoint_lists_write(const struct endpoint_lists *lists, const char *backend,
                          const struct list_changes *changes, struct row_batch *batch)
{
    return add_list(lists, backend, changes, 0, batch);
}

/* ---- repairing ---- */

static bool replaces_any(const struct list_contest *contest)
{
    const struct list_member *member = contest->members;
    while (member != NULL && !member->is_replaced) {
        member = member->hh.next;
    }
    return member != NULL;
}

void endpoint_lists_repair(struct endpoint_lists *lists, uint64_t self, uint64_t now_ms,
                           uint64_t wait_ms, struct row_batch *batch)
{
    static const struct list_changes none;
    struct list_contest *contest = NULL;
    struct list_contest *next = NULL;
    HASH_ITER (hh, lists->contests, contest, next) {
        const struct row *list = find_row(lists, LIST_ROW_KIND, contest->backend);
        bool is_quarantined = list != NULL && (list->flags & ROW_QUARANTINED) != 0;
        if (list == NULL || (!row_is_live(list) && !is_quarantined && !replaces_any(contest))) {
            ASSERT(lists->contests != NULL);
            HASH_DEL(lists->contests, contest);
            contest_free(contest);
            continue;
        }
        contest->since_ms = contest->since_ms != 0 ? contest->since_ms : now_ms;
        if ((list->dot.origin.node != self && now_ms < contest->since_ms + wait_ms) ||
            batch->count >= REPAIR_ROWS || batch->bytes >= REPAIR_BYTES) {
            continue;
        }
        if (!contest->is_early && has_all(lists, list->vector, list->vector_len)) {
            (void)add_list(lists, contest->backend, &none, is_quarantined ? 0 : ROW_BACKDATED,
                           batch);
        }
    }
}
