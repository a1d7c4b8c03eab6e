/*
 * Refuses the fields that a kind shares with another kind but does not use.
 */
#include "proto/compat/offered.h"

#include "proto/codec/json.h"
#include "proto/fault.h"
#include "proto/route_policy.h"

#include <string.h>

static const struct unused_field {
    const char *kind;
    const char *parent; /* the JSON name of a field of spec; NULL: spec itself */
    const char *name;
} unused_fields[] = {
    {"Route", "timeouts", "clientHeader"}, /* these three end before the route is known */
    {"Route", "timeouts", "keepAlive"},    {"Route", "timeouts", "tlsInspect"},
    {"TcpRoute", "rateLimit", "header"},   {"TcpRoute", "retries", "statuses"},
    {"TcpRoute", "retries", "perTry"},     {"Token", NULL, "hash"}, /* set by the server */
};

/* Returns the field's values, or NULL if it is not set. */
static const void *find_values(const ProtobufCMessage *message, const char *name)
{
    const ProtobufCFieldDescriptor *field =
        json_find_field(message->descriptor, name, strlen(name));
    size_t count = 0;
    const void *values = message_field_values(message, field, &count);
    return count != 0 ? values : NULL;
}

void object_check_offered(const struct kind *kind, const ProtobufCMessage *message,
                          struct faults *faults)
{
    const ProtobufCMessage *spec = ((const struct object_message *)message)->spec;
    const char *kind_name = kind->name;
    if (kind->descriptor == &skein__policy__descriptor) {
        spec = (const void *)route_fields_of(message);
        kind_name = "Route";
    }
    for (size_t i = 0; spec != NULL && i < ARRAY_LEN(unused_fields); i++) {
        const struct unused_field *unused = &unused_fields[i];
        if (strcmp(unused->kind, kind_name) != 0) {
            continue;
        }
        const ProtobufCMessage *const *parent =
            unused->parent != NULL ? find_values(spec, unused->parent) : &spec;
        if (parent != NULL && find_values(*parent, unused->name) != NULL) {
            size_t mark = faults_enter(faults, route_fields_path(message));
            if (unused->parent != NULL) {
                (void)faults_enter(faults, unused->parent);
            }
            fault_field(faults, unused->name, "is not available in this version; leave it out");
            faults_leave(faults, mark);
        }
    }
}
