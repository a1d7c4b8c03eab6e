/*
 * Sets metadata.writtenBy.
 */
#include "admin/server/plan.h"

#include "proto/managed.h"
#include "proto/route_policy.h"
#include "proto/selector.h"
#include "proto/validate/port_route.h"
#include "proto/validate/route_address.h"
#include "proto/validate/route_oidc.h"

Skein__Metadata__WrittenBy provenance_of(const struct who *who)
{
    if (who->namespace_[0] != '\0') {
        return SKEIN__METADATA__WRITTEN_BY__Tenant;
    }
    return who->role == ACCESS_ADMIN ? SKEIN__METADATA__WRITTEN_BY__Admin
                                     : SKEIN__METADATA__WRITTEN_BY__Editor;
}

static bool fetches_crls(const Skein__RouteTls *tls)
{
    return tls != NULL && tls->client_auth != NULL && tls->client_auth->n_crl_urls != 0;
}

static bool chooses_addresses(const struct object_message *message)
{
    const Skein__RouteSpec *route = route_fields_of(message);
    if (route != NULL) {
        return route_oidc(route) != NULL || fetches_crls(route->tls);
    }
    return message_is_port_route(message) && message->spec != NULL &&
           (PORT_SPEC(message->spec)->n_addresses != 0 ||
            fetches_crls(PORT_SPEC(message->spec)->tls));
}

/* A Route for an IP address is marked for admins too, because only a mark tells it from one that a
 * tenant stored with version 0.4. The Kubernetes controller writes for tenants, and grants nothing.
 */
static bool claims_address(Skein__Metadata__WrittenBy writer, const struct object_message *message)
{
    const Skein__Metadata *metadata = message->metadata;
    return message->base.descriptor == &skein__route__descriptor && message->spec != NULL &&
           route_has_address_host(route_fields_of(message)) &&
           (writer == SKEIN__METADATA__WRITTEN_BY__Tenant ||
            labels_find(metadata->labels, metadata->n_labels, OWNER_LABEL) == NULL);
}

static bool applies(Skein__Metadata__WrittenBy writer, const struct object_message *message)
{
    if (message == NULL || message->metadata == NULL) {
        return false;
    }
    if (claims_address(writer, message)) {
        return true;
    }
    return writer != SKEIN__METADATA__WRITTEN_BY__Admin &&
           (message->base.descriptor == &skein__backend__descriptor ||
            message->base.descriptor == &skein__endpoint__descriptor || chooses_addresses(message));
}

void provenance_keep(Skein__Metadata__WrittenBy writer, const struct object_message *message,
                     const struct object_message *stored)
{
    if (!applies(writer, message) || !applies(writer, stored)) {
        return;
    }
    if (writer != SKEIN__METADATA__WRITTEN_BY__Admin ||
        (!message->metadata->has_written_by && stored->metadata->written_by == writer)) {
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
