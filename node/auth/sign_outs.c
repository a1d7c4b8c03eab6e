/*
 * Keeps a list of sign-outs within its size by folding old entries into floors, and searches the
 * sorted entries of a bucket.
 */
#include "node/auth/sign_outs.h"

#include "node/base/hash.h"
#include "node/base/mem.h"

#include <stdlib.h>
#include <string.h>

/* What the entries of a group have in common, from the narrowest group to the widest. */
enum group { SAME_USER, SAME_CLIENT, SAME_TENANT };

static uint64_t hash_bytes(const char *bytes, size_t len)
{
    return hash_sip64(0, 0, bytes, len) | 1;
}

uint64_t sign_out_hash(const char *text)
{
    return hash_bytes(text, strlen(text));
}

uint64_t sign_out_token(const char *token)
{
    const char *signature = strrchr(token, '.');
    return signature != NULL ? hash_bytes(token, (size_t)(signature - token)) : 0;
}

static bool covers(const struct sign_out *entry, const struct sign_out *other)
{
    if (!entry->is_floor) {
        return !other->is_floor && entry->client == other->client && entry->user == other->user &&
               entry->start_ms == other->start_ms;
    }
    return (entry->client == 0 || entry->client == other->client) &&
           (entry->user == 0 || entry->user == other->user) && other->start_ms <= entry->start_ms;
}

/* ---- lists ---- */

static bool are_grouped(const struct sign_out *a, const struct sign_out *b, enum group group)
{
    return group == SAME_TENANT ||
           (a->client == b->client && (group == SAME_CLIENT || a->user == b->user));
}

/* Returns the size of the largest group, and sets one of its members. */
static size_t find_largest(const struct sign_out_list *list, enum group group,
                           struct sign_out *ret_member)
{
    size_t most = 0;
    for (size_t i = 0; i < list->count; i++) {
        size_t size = 0;
        for (size_t j = i; j < list->count; j++) {
            size += are_grouped(&list->items[i], &list->items[j], group);
        }
        if (size > most) {
            most = size;
            *ret_member = list->items[i];
        }
    }
    return most;
}

/* Replaces the two oldest entries of the member's group, which has at least two, by a floor. */
static void fold(struct sign_out_list *list, const struct sign_out *member, enum group group)
{
    struct sign_out floor = {.tenant = member->tenant,
                             .client = group != SAME_TENANT ? member->client : 0,
                             .user = group == SAME_USER ? member->user : 0,
                             .start_ms = UINT64_MAX,
                             .is_floor = true};
    uint64_t oldest_ms = UINT64_MAX;
    for (size_t i = 0; i < list->count; i++) {
        if (are_grouped(&list->items[i], member, group)) {
            floor.start_ms = MIN(floor.start_ms, MAX(oldest_ms, list->items[i].start_ms));
            oldest_ms = MIN(oldest_ms, list->items[i].start_ms);
        }
    }
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++) {
        if (covers(&floor, &list->items[i])) {
            floor.token_expires_ms = MAX(floor.token_expires_ms, list->items[i].token_expires_ms);
        } else {
            list->items[kept++] = list->items[i];
        }
    }
    list->items[kept] = floor;
    list->count = kept + 1;
}

/* Takes the room from the user or client that has the most. Returns false if the list fits. */
static bool shrink(struct sign_out_list *list)
{
    bool is_full = list->count > SIGN_OUTS_PER_LIST;
    struct sign_out member = {0};
    if (find_largest(list, SAME_USER, &member) > (is_full ? 2 : SIGN_OUTS_PER_USER)) {
        fold(list, &member, SAME_USER);
        return true;
    }
    if (is_full) {
        enum group group = find_largest(list, SAME_CLIENT, &member) > 1 ? SAME_CLIENT : SAME_TENANT;
        fold(list, &member, group);
    }
    return is_full;
}

void sign_out_list_add(struct sign_out_list *list, const struct sign_out *session,
                       uint64_t oldest_ms)
{
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++) {
        const struct sign_out *entry = &list->items[i];
        bool is_repeated = covers(session, entry) && entry->token == session->token;
        if (entry->start_ms >= oldest_ms && !is_repeated) {
            list->items[kept++] = *entry;
        }
    }
    list->items = mem_grow(list->items, kept + 1, sizeof(*session));
    list->items[kept] = *session;
    list->count = kept + 1;
    while (shrink(list)) {
    }
}

/* ---- searches ---- */

static int compare(const void *left, const void *right)
{
    const struct sign_out *a = left;
    const struct sign_out *b = right;
    if (a->tenant != b->tenant) {
        return a->tenant < b->tenant ? -1 : 1;
    }
    if (a->client != b->client) {
        return a->client < b->client ? -1 : 1;
    }
    return (a->user > b->user) - (a->user < b->user);
}

void sign_outs_sort(struct sign_out *items, size_t count)
{
    qsort(items, count, sizeof(*items), compare);
}

/* Returns the position of the first entry that is not below the key. */
static size_t seek(const struct sign_out *items, size_t count, const struct sign_out *key)
{
    size_t low = 0;
    while (low < count) {
        size_t middle = low + ((count - low) / 2);
        if (compare(&items[middle], key) < 0) {
            low = middle + 1;
        } else {
            count = middle;
        }
    }
    return low;
}

bool sign_outs_cover_session(const struct sign_out *items, size_t count,
                             const struct sign_out *session)
{
    const struct sign_out keys[] = {*session,
                                    {.tenant = session->tenant, .client = session->client},
                                    {.tenant = session->tenant}};
    for (const struct sign_out *key = keys; key < keys + ARRAY_LEN(keys); key++) {
        for (size_t i = seek(items, count, key); i < count && compare(&items[i], key) == 0; i++) {
            if (covers(&items[i], session)) {
                return true;
            }
        }
    }
    return false;
}

bool sign_outs_cover_token(const struct sign_out *items, size_t count,
                           const struct sign_out *session)
{
    const struct sign_out first = {.tenant = session->tenant};
    for (size_t i = seek(items, count, &first); i < count && items[i].tenant == first.tenant; i++) {
        const struct sign_out *entry = &items[i];
        bool is_folded = entry->is_floor && (entry->user == 0 || entry->user == session->user) &&
                         session->token_expires_ms <= entry->token_expires_ms;
        if (is_folded || (entry->token != 0 && entry->token == session->token)) {
            return true;
        }
    }
    return false;
}
