/*
 * Claims sorted by path, then by age: the first of each group has it.
 */
#include "node/control/compile/admission.h"

#include "node/control/compile/compile_match.h"
#include "proto/validate/listener.h"

#include <stdlib.h>
#include <string.h>

static int compare_places(const struct claim *a, const struct claim *b)
{
    int order = strcmp(a->path, b->path);
    if (order != 0) {
        return order;
    }
    if (a->path_type != b->path_type) {
        return a->path_type < b->path_type ? -1 : 1;
    }
    if (a->clients != b->clients) {
        return a->clients < b->clients ? -1 : 1;
    }
    return route_compare_conditions(a->matcher, b->matcher);
}

static int compare_claims(const void *left, const void *right)
{
    const struct claim *a = left;
    const struct claim *b = right;
    int order = compare_places(a, b);
    if (order != 0) {
        return order;
    }
    if (a->path_hlc != b->path_hlc) {
        return a->path_hlc < b->path_hlc ? -1 : 1;
    }
    if (a->created_hlc != b->created_hlc) {
        return a->created_hlc < b->created_hlc ? -1 : 1;
    }
    return strcmp(a->id, b->id);
}

bool admission_same_namespace(const char *left, const char *right)
{
    size_t len = strcspn(left, "/");
    return strncmp(left, right, len) == 0 && strcspn(right, "/") == len;
}

/* But for one; NULL: there is no other. */
static struct claim *oldest(struct claim *claims, size_t count, const struct claim *but)
{
    struct claim *found = NULL;
    for (size_t i = 0; i < count; i++) {
        struct claim *claim = &claims[i];
        if (claim != but &&
            (found == NULL || claim->created_hlc < found->created_hlc ||
             (claim->created_hlc == found->created_hlc && strcmp(claim->id, found->id) < 0))) {
            found = claim;
        }
    }
    return found;
}

static bool same_owner(const struct claim *a, const struct claim *b)
{
    return (a->shares_host && b->shares_host) || admission_same_namespace(a->id, b->id);
}

/* Gives the claim its place on each protocol where no older one holds it. */
static void take_place(struct claim *claim, const struct claim *holders[2])
{
    static const unsigned protocols[] = {BUILTIN_HTTP, BUILTIN_HTTPS};
    const struct claim *winner = NULL;
    for (size_t i = 0; i < ARRAY_LEN(protocols); i++) {
        if ((claim->excluded & protocols[i]) != 0) {
            continue;
        }
        if (holders[i] != NULL && compare_places(holders[i], claim) == 0) {
            winner = holders[i];
            claim->lost |= protocols[i];
        } else {
            holders[i] = claim;
        }
    }
    claim->loses_to = (claim->excluded | claim->lost) == BUILTIN_BOTH ? winner : NULL;
}

void admission_decide(struct claim *claims, size_t count, bool shared)
{
    if (count == 0) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        claims[i].clients = route_clients_digest(claims[i].matcher);
    }
    qsort(claims, count, sizeof(*claims), compare_claims);
    struct claim *first = oldest(claims, count, NULL);
    const struct claim *second = oldest(claims, count, first);
    const struct claim *holders[2] = {NULL, NULL};
    for (size_t i = 0; i < count; i++) {
        claims[i].heir = NULL;
        claims[i].lost = 0;
        claims[i].is_foreign =
            (!shared || claims[i].matcher != NULL) && !same_owner(first, &claims[i]);
        if (claims[i].is_foreign) {
            claims[i].loses_to = first;
        } else if (claims[i].is_placeless) {
            claims[i].loses_to = NULL;
        } else {
            take_place(&claims[i], holders);
        }
    }
    if (!shared && second != NULL && !same_owner(first, second)) {
        first->heir = second;
    }
}
