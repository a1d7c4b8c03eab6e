/*
 * Sets metadata.writtenBy.
 */
#include "admin/server/plan.h"

#include "proto/route_policy.h"
#include "proto/validate/port_route.h"
#include "proto/validate/route_oidc.h"

Skein__Metadata__WrittenBy provenance_of(const struct who *who)
{
    if (who->namespace_[0] != '\0') {
        return SKEIN__METADATA__WRITTEN_BY__Tenant;
    }
    return who->role == ACCESS_ADMIN ? SKEIN__METADATA__WRITTEN_BY__Admin
                                     : SKEIN__METADATA__WRITTEN_BY__Editor;
}

static bool chooses_addresses(const struct object_message *message)
{
    if (route_fields_of(message) != NULL) {
        return route_oidc(route_fields_of(message)) != NULL;
    }
    return message_is_port_route(message) && message->spec != NULL &&
           PORT_SPEC(message->spec)->n_addresses != 0;
}

static bool applies(Skein__Metadata__WrittenBy writer, const struct object_message *message)
{
    return writer != SKEIN__METADATA__WRITTEN_BY__Admin && message != NULL &&
           message->metadata != NULL &&
           (message->base.descriptor == &skein__backend__descriptor ||
            message->base.descriptor == &skein__endpoint__descriptor || chooses_addresses(message));
}

void provenance_keep(Skein__Metadata__WrittenBy writer, const struct object_message *message,
                     const struct object_message *stored)
{
    if (applies(writer, message) && applies(writer, stored)) {
        message->metadata->has_written_by = stored->metadata->has_written_by;
        message->metadata->written_by = stored->metadata->written_by;
    }
}

void provenance_mark(Skein__Metadata__WrittenBy writer, const struct object_message *message)
{
    if (applies(writer, message)) {
        message->metadata->has_written_by = true;
        message->metadata->written_by = MAX(message->metadata->written_by, writer);
    }
}
