/*
 * The index between AddressLists and the objects that name them; see the header.
 */
#include "node/control/routing/routing_int.h"

#include "node/base/mem.h"
#include "proto/address_list.h"
#include "proto/compat/unknown.h"

#include <stdio.h>
#include <string.h>

/* Exists while the list has an object or a user. */
struct indexed_list {
    UT_hash_handle hh;
    const struct object *object;
    struct list_use *uses;
    size_t use_count;
    char id[];
};

/* One user of one list. */
struct list_use {
    struct list_use *prev, *next; /* of the list */
    struct list_use *sibling;     /* of the user */
    struct indexed_list *list;
    struct list_user *user;
    unsigned roles;
};

struct list_user {
    UT_hash_handle hh;
    struct list_user *prev, *next; /* in lists.outdated, with changed_roles */
    const struct kind *kind;
    const struct object *object; /* NULL for a Route, which does not stay decoded */
    struct list_use *uses;
    unsigned changed_roles;
    char key[]; /* the kind's number as one byte, then the id */
};

enum { KEY_SIZE = OBJECT_ID_MAX + 2 };

static struct indexed_list *list_find(const struct routing *routing, const char *id)
{
    struct indexed_list *list = NULL;
    HASH_FIND_STR(routing->lists.by_id, id, list);
    return list;
}

static struct indexed_list *list_use(struct routing *routing, const char *id)
{
    struct indexed_list *list = list_find(routing, id);
    if (list == NULL) {
        size_t len = strlen(id);
        list = mem_new(sizeof(*list) + len + 1);
        memcpy(list->id, id, len + 1);
        HASH_ADD_KEYPTR(hh, routing->lists.by_id, list->id, (unsigned)len, list);
    }
    return list;
}

static void list_release(struct routing *routing, struct indexed_list *list)
{
    if (list->object == NULL && list->uses == NULL) {
        ASSERT(routing->lists.by_id != NULL);
        HASH_DEL(routing->lists.by_id, list);
        mem_free(list);
    }
}

/* ---- users ---- */

static const char *user_key(const struct object *object, char out[KEY_SIZE])
{
    (void)snprintf(out, KEY_SIZE, "%c%s", object->kind->number, object->id);
    return out;
}

struct user_scan {
    struct routing *routing;
    const struct object *object;
    struct list_user *user;
};

static void add_use(void *arg, const struct list_reference *reference)
{
    struct user_scan *scan = arg;
    if (scan->user == NULL) {
        char key[KEY_SIZE];
        size_t len = strlen(user_key(scan->object, key));
        struct list_user *user = scan->user = mem_new(sizeof(*user) + len + 1);
        memcpy(user->key, key, len + 1);
        user->kind = scan->object->kind;
        user->object = user->kind->descriptor != &skein__route__descriptor ? scan->object : NULL;
        HASH_ADD_KEYPTR(hh, scan->routing->lists.users, user->key, (unsigned)len, user);
    }
    struct indexed_list *list = list_use(scan->routing, reference->id);
    struct list_use *use = list->uses != NULL ? list->uses->prev : NULL;
    ASSERT((use == NULL) == (list->uses == NULL)); /* the first use points to the last */
    if (use == NULL || use->user != scan->user) {
        use = mem_new(sizeof(*use));
        *use = (struct list_use){.sibling = scan->user->uses, .list = list, .user = scan->user};
        scan->user->uses = use;
        DL_APPEND(list->uses, use);
        list->use_count++;
    }
    use->roles |= reference->roles;
}

void lists_add_user(struct routing *routing, const struct object *object)
{
    if (routing->live == NULL) {
        list_references_each(object->message->spec, object->id, add_use,
                             &(struct user_scan){.routing = routing, .object = object});
    }
}

static void user_free(struct routing *routing, struct list_user *user)
{
    while (user->uses != NULL) {
        struct list_use *use = user->uses;
        user->uses = use->sibling;
        DL_DELETE(use->list->uses, use);
        use->list->use_count--;
        list_release(routing, use->list);
        mem_free(use);
    }
    if (user->changed_roles != 0) {
        DL_DELETE(routing->lists.outdated, user);
    }
    HASH_DEL(routing->lists.users, user);
    mem_free(user);
}

unsigned lists_remove_user(struct routing *routing, const struct object *object)
{
    struct list_user *user = NULL;
    if (routing->lists.users != NULL) {
        char key[KEY_SIZE];
        (void)user_key(object, key);
        HASH_FIND_STR(routing->lists.users, key, user);
    }
    unsigned roles = user != NULL ? user->changed_roles : 0;
    if (user != NULL) {
        user_free(routing, user);
    }
    return roles;
}

void lists_each_user(const struct routing *routing, const char *id, list_user_visit visit,
                     void *arg)
{
    const struct indexed_list *list = list_find(routing, id);
    const struct list_use *use = list != NULL ? list->uses : NULL;
    while (use != NULL && visit(arg, use->user->kind, use->user->key + 1, use->roles)) {
        use = use->next;
    }
}

size_t lists_count_users(const struct routing *routing, const char *id)
{
    const struct indexed_list *list = list_find(routing, id);
    return list != NULL ? list->use_count : 0;
}

/* ---- changes of lists ---- */

static const Skein__AddressListSpec *usable_spec(const struct object *list)
{
    return list != NULL && !object_is_unsupported(&list->message->base)
               ? address_list_spec(list->message)
               : NULL;
}

static bool affects_users(const Skein__AddressListSpec *now, const Skein__AddressListSpec *before)
{
    if (now == NULL || before == NULL) {
        return true;
    }
    Skein__AddressListSpec specs[] = {*now, *before};
    specs[0].description = specs[1].description = NULL;
    return messages_differ(&specs[0], &specs[1]);
}

void lists_change(struct routing *routing, const struct object *now, const struct object *before)
{
    if (routing->live != NULL) {
        return;
    }
    struct indexed_list *list = list_use(routing, now != NULL ? now->id : before->id);
    const Skein__AddressListSpec *spec = usable_spec(now);
    list->object = now;
    if (affects_users(spec, usable_spec(before))) {
        cidr_list_publish(list->id, spec != NULL ? address_list_compile(spec) : NULL);
        for (const struct list_use *use = list->uses; use != NULL; use = use->next) {
            if (use->user->changed_roles == 0) {
                DL_APPEND(routing->lists.outdated, use->user);
            }
            use->user->changed_roles |= use->roles;
        }
    }
    list_release(routing, list);
}

void lists_update_next(struct routing *routing)
{
    struct list_user *user = routing->lists.outdated;
    struct routing_mark mark = routing_mark(routing);
    const struct route *route = NULL;
    if (user->object == NULL) {
        HASH_FIND_STR(routing->routes, user->key + 1, route);
    }
    const struct object *object = route != NULL ? route_object(route) : user->object;
    if (object != NULL && user->kind->descriptor != &skein__policy__descriptor) {
        routing_change(routing, object, object); /* replaces the user */
    } else { /* a Route without a host, or a Policy, whose Routes are users themselves */
        DL_DELETE(routing->lists.outdated, user);
        user->changed_roles = 0;
    }
    routing_release(routing, mark);
}

/* ---- objects that lack a list ---- */

struct refusal_search {
    const struct routing *routing;
    const char *user;
    char *text;
    unsigned roles; /* of all unusable references */
};

static void check_reference(void *arg, const struct list_reference *reference)
{
    struct refusal_search *search = arg;
    const struct indexed_list *list = list_find(search->routing, reference->id);
    const char *cause = NULL;
    if (list == NULL || list->object == NULL ||
        !address_list_allows(list->id, address_list_spec(list->object->message), search->user)) {
        cause = "does not exist or does not allow this namespace";
    } else if (cidr_list_find(list->id) == NULL) {
        cause = "cannot be used on this node; see its status";
    }
    search->roles |= cause != NULL ? reference->roles : 0;
    if (cause != NULL && search->text == NULL) {
        search->text = mem_printf("%s: AddressList %s %s", reference->path, reference->id, cause);
    }
}

char *lists_refusal(const struct routing *routing, const struct object *object,
                    enum match_extent *extent)
{
    struct refusal_search search = {.routing = routing, .user = object->id};
    if (routing->live == NULL && routing->lists.users != NULL) {
        list_references_each(object->message->spec, object->id, check_reference, &search);
    }
    if (extent != NULL && (search.roles & LIST_SELECTS) != 0) {
        *extent = MAX(*extent, EXTENT_PATH);
    }
    return search.text;
}

void lists_clear(struct routing *routing)
{
    while (routing->lists.users != NULL) {
        user_free(routing, routing->lists.users);
    }
    for (const struct indexed_list *at = routing->lists.by_id; at != NULL; at = at->hh.next) {
        cidr_list_publish(at->id, NULL);
    }
    HASH_FREE_ALL(routing->lists.by_id, mem_free);
}
