/*
 * Builds and searches sets of guarded header names.
 */
#include "node/proxy/route/guarded_headers.h"

#include "node/base/mem.h"
#include "node/http/h1_head.h"
#include "proto/header_names.h"

#include <ctype.h>
#include <string.h>

enum { CREDENTIAL_SLOTS = 4093 };

/* The credential names of all sets, counted by their hashes. The log uses them for a request that
 * has no route. Slot 0 is for "", which stands for every name. */
static _Atomic uint32_t credential_counts[ROUTE_IDENTITY_HEADER][CREDENTIAL_SLOTS + 1];
_Atomic uint32_t credential_name_totals[ROUTE_IDENTITY_HEADER];

static int fold(char byte)
{
    return isalnum((unsigned char)byte) ? tolower((unsigned char)byte) : '_';
}

static _Atomic uint32_t *credential_count(enum route_name_kind kind, const char *name, size_t len)
{
    uint32_t hash = 0;
    for (size_t i = 0; i < len; i++) {
        hash = ((hash * 131) + (uint32_t)fold(name[i])) % CREDENTIAL_SLOTS;
    }
    return &credential_counts[kind][len != 0 ? hash + 1 : 0];
}

static void count_credential(const struct guarded_header *item, int step)
{
    if (item->kind != ROUTE_IDENTITY_HEADER) {
        atomic_fetch_add(credential_count(item->kind, item->name, item->len), (uint32_t)step);
        atomic_fetch_add(&credential_name_totals[item->kind], (uint32_t)step);
    }
}

void guarded_headers_add(struct guarded_headers *set, const char *name, enum header_guard guard)
{
    set->items = mem_grow(set->items, set->count + 1, sizeof(*set->items));
    bool is_pattern = guard == GUARD_IDENTITY && strchr(name, '*') != NULL;
    set->items[set->count++] = (struct guarded_header){mem_strdup(name), strlen(name), guard,
                                                       ROUTE_IDENTITY_HEADER, is_pattern};
    set->has_identity = set->has_identity || guard == GUARD_IDENTITY;
}

void guarded_headers_add_edits(struct guarded_headers *set, const Skein__HeaderActions *edits)
{
    for (size_t i = 0; edits != NULL && i < edits->n_request; i++) {
        const Skein__HeaderAction *edit = edits->request[i];
        bool from_certificate = header_edit_passes_certificate(edit);
        if (edit->action != SKEIN__HEADER_ACTION__ACTION__Add) {
            guarded_headers_add(set, header_edit_name(edit),
                                from_certificate ? GUARD_IDENTITY : GUARD_TRAILERS);
            set->items[set->count - 1].is_pattern = edit->name_pattern != NULL;
        }
    }
}

void guarded_headers_add_name(void *set, struct route_name name)
{
    static const enum header_guard guards[] = {[ROUTE_CREDENTIAL_HEADER] = GUARD_TRAILERS,
                                               [ROUTE_CREDENTIAL_PARAMETER] = GUARD_NONE,
                                               [ROUTE_IDENTITY_HEADER] = GUARD_IDENTITY};
    struct guarded_headers *headers = set;
    guarded_headers_add(headers, name.name, guards[name.kind]);
    headers->items[headers->count - 1].kind = name.kind;
    count_credential(&headers->items[headers->count - 1], 1);
}

void guarded_headers_add_identities(struct guarded_headers *set, const struct guarded_headers *from)
{
    enum { SEARCHED_MAX = 256 }; /* a larger set takes duplicates, so the time stays linear */
    for (size_t i = 0; i < from->count; i++) {
        const struct guarded_header *item = &from->items[i];
        if (item->guard == GUARD_IDENTITY && !header_is_verified_by_endpoint(item->name) &&
            (set->count > SEARCHED_MAX ||
             guarded_headers_find(set, item->name, item->len) != GUARD_IDENTITY)) {
            guarded_headers_add(set, item->name, GUARD_IDENTITY);
        }
    }
}

void guarded_headers_deinit(struct guarded_headers *set)
{
    if (set->owns_inherited) {
        for (size_t i = 0; i < set->inherited->count; i++) {
            mem_free(set->inherited->items[i].name);
        }
        mem_free(set->inherited->items);
        mem_free(set->inherited);
    }
    for (size_t i = 0; i < set->count; i++) {
        count_credential(&set->items[i], -1);
        mem_free(set->items[i].name);
    }
    mem_free(set->items);
}

bool guarded_name_matches(const char *received, const char *name, size_t len)
{
    size_t same = 0;
    while (same < len && fold(received[same]) == fold(name[same])) {
        same++;
    }
    return same == len;
}

bool guarded_list_has(const char *list, const char *name, size_t len)
{
    if (list[0] == '*') {
        return len != 0 && h1_name_id(name, len) == H1_OTHER;
    }
    for (const char *end; (end = strchr(list, '\n')) != NULL; list = end + 1) {
        bool is_prefix = end[-1] == '*';
        size_t size = (size_t)(end - list) - is_prefix;
        if ((is_prefix ? len >= size : len == size) && guarded_name_matches(name, list, size)) {
            return true;
        }
    }
    return false;
}

static bool item_matches(const struct guarded_header *item, const char *name, size_t len)
{
    if (UNLIKELY(item->is_pattern)) {
        return header_pattern_matches(item->name, name, len);
    }
    return item->len == 0 || (item->len == len && guarded_name_matches(name, item->name, len));
}

enum header_guard guarded_headers_find(const struct guarded_headers *set, const char *name,
                                       size_t len)
{
    for (size_t i = 0; set->inherited != NULL && i < set->inherited->count; i++) {
        if (item_matches(&set->inherited->items[i], name, len)) {
            return GUARD_IDENTITY;
        }
    }
    enum header_guard guard = GUARD_NONE;
    for (size_t i = 0; i < set->count; i++) {
        const struct guarded_header *item = &set->items[i];
        if (item_matches(item, name, len)) {
            guard = MAX(guard, item->guard);
        }
    }
    return guard;
}

bool guarded_has_credential(const struct guarded_headers *set, enum route_name_kind kind,
                            const char *name, size_t len)
{
    bool found = false;
    for (size_t i = 0; i < set->count && !found; i++) {
        found = set->items[i].kind == kind && item_matches(&set->items[i], name, len);
    }
    return found;
}

bool credential_name_may_be_used(enum route_name_kind kind, const char *name, size_t len)
{
    return atomic_load(credential_count(kind, name, len)) != 0 ||
           atomic_load(credential_count(kind, "", 0)) != 0;
}
