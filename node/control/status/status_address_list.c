/*
 * The status of an AddressList, and the warnings of objects that lack one.
 */
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/control/status/status_int.h"
#include "proto/address_list.h"
#include "proto/compat/unknown.h"

enum { USERS_NAMED_MAX = 10, USERS_READ_MAX = 100 };

struct user_names {
    const char *list;
    Skein__AddressListStatus *status;
    size_t read;
};

/* A namespace token can read the status, so it names no object of another namespace. */
static bool name_user(void *arg, const struct kind *kind, const char *id, unsigned roles UNUSED)
{
    struct user_names *names = arg;
    Skein__AddressListStatus *status = names->status;
    if (kind->descriptor == &skein__settings__descriptor ||
        (kind->namespaced && admission_same_namespace(id, names->list))) {
        status_append(&status->used_by, &status->n_used_by, mem_printf("%s %s", kind->name, id));
    }
    return status->n_used_by < USERS_NAMED_MAX && ++names->read < USERS_READ_MAX;
}

static void fill_list(const struct routing *routing, const struct object *object)
{
    Skein__AddressListStatus *status = mem_new(sizeof(*status));
    skein__address_list_status__init(status);
    object->message->status = &status->base;
    status->has_networks = true;
    status->networks = (uint32_t)address_list_count(address_list_spec(object->message));
    lists_each_user(routing, object->id, name_user,
                    &(struct user_names){.list = object->id, .status = status});
    size_t others = lists_count_users(routing, object->id) - status->n_used_by;
    if (others != 0) {
        status_append(&status->used_by, &status->n_used_by,
                      mem_printf("%zu other object%s", others, others == 1 ? "" : "s"));
    }
    if (routing->live == NULL && cidr_list_find(object->id) == NULL &&
        !object_is_unsupported(&object->message->base)) {
        status_warn(object, mem_strdup("this node lacks the networks, so the objects that name the "
                                       "list are closed; write the list again"));
    }
}

static const char *effect_on(const struct kind *kind)
{
    if (kind->descriptor == &skein__settings__descriptor) {
        return "all clients are refused";
    }
    if (kind->descriptor == &skein__listener__descriptor) {
        return "all peers are refused";
    }
    return kind->descriptor == &skein__namespace__descriptor ? "all its endpoints are denied"
                                                             : NULL;
}

/* The status of a route has its refusal. */
void status_address_lists(const struct routing *routing, const struct object *object)
{
    if (address_list_spec(object->message) != NULL) {
        fill_list(routing, object);
    }
    const char *effect = effect_on(object->kind);
    char *cause = effect != NULL ? lists_refusal(routing, object, NULL) : NULL;
    if (cause != NULL) {
        status_warn(object, mem_printf("%s, so %s", cause, effect));
        mem_free(cause);
    }
}
