/*
 * Reports each alias as status.c reports the Route's own host. Problems also become warnings of
 * the Route, which apply prints and which mark the Route as troubled.
 */
#include "node/control/status/status_aliases.h"

#include "gossip/core/gossip.h"
#include "node/base/mem.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/control/status/status_listener.h"
#include "node/control/status/status_place.h"
#include "proto/compat/features.h"
#include "proto/validate/validate.h"

#include <string.h>

enum { ALIAS_WARNINGS_MAX = 5 };

void alias_warnings_add(struct alias_warnings *warnings, const char *alias, const char *text)
{
    const Skein__RouteStatus *status = (const void *)warnings->route->message->status;
    for (size_t i = 0; text != NULL && i < status->n_warnings; i++) {
        text = strcmp(status->warnings[i], text) != 0 ? text : NULL;
    }
    if (text != NULL && warnings->count++ < ALIAS_WARNINGS_MAX) {
        status_warn(warnings->route, mem_printf("alias %s: %s", alias, text));
    }
}

void alias_warnings_finish(const struct alias_warnings *warnings)
{
    if (warnings->count > ALIAS_WARNINGS_MAX) {
        status_warn(warnings->route, mem_printf("further warnings about aliases: %zu; see "
                                                "status.aliases",
                                                warnings->count - ALIAS_WARNINGS_MAX));
    }
}

/* Returns the status that the Route would have with this alias as its only host. */
static Skein__RouteStatus *evaluate(const struct routing *routing, const struct object *object,
                                    size_t number)
{
    Skein__RouteStatus *status = mem_new(sizeof(*status));
    skein__route_status__init(status);
    char name[NAME_LONG_MAX_BYTES + 1];
    const struct route *route = routing_host_of(routing, object, number, name)
                                    ? route_entry(routing, object->id, name)
                                    : NULL;
    if (route == NULL) {
        status->reason = SKEIN__ROUTE_STATUS__REASON__Invalid;
        status->message = mem_strdup("the alias is not valid on this node's version");
        return status;
    }
    status_route_admission(routing, route, status);
    status_route_place(routing, route, status);
    status_route_listeners(route, status);
    return status;
}

static Skein__RouteAliasStatus *alias_status(const char *host, Skein__RouteStatus *from)
{
    Skein__RouteAliasStatus *alias = mem_new(sizeof(*alias));
    skein__route_alias_status__init(alias);
    alias->host = mem_strdup(host);
    alias->has_admitted = alias->has_reason = true;
    alias->admitted = from->admitted;
    alias->reason = from->reason;
    const char *warning = from->n_warnings > 0 ? from->warnings[0] : NULL;
    const char *message = from->message != NULL ? from->message : warning;
    alias->message = message != NULL ? mem_strdup(message) : NULL;
    alias->claimed_by = from->claimed_by;
    alias->nodes = from->nodes;
    alias->n_nodes = from->n_nodes;
    from->claimed_by = NULL;
    from->nodes = NULL;
    from->n_nodes = 0;
    return alias;
}

/* Whether the Route's own status already tells why none of its hosts is served. */
static bool shares_cause(const Skein__RouteStatus *route, const Skein__RouteStatus *alias)
{
    return alias->reason == route->reason &&
           (alias->reason == SKEIN__ROUTE_STATUS__REASON__NoShard ||
            alias->reason == SKEIN__ROUTE_STATUS__REASON__NoListener ||
            alias->reason == SKEIN__ROUTE_STATUS__REASON__Invalid);
}

/* The stored form can close only spec.host on such a node; see proto/COMPAT.md. */
static void warn_of_older_member(const struct gossip *core, const struct object *object)
{
    for (size_t i = 0; core != NULL && i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state != MEMBER_LEFT && member->version[0] != '\0' &&
            version_is_older(member->version, "0.3.0")) {
            status_warn(object, mem_printf("member %s runs %s, which ignores aliases: on that "
                                           "node, other routes can get their requests; upgrade it",
                                           member->name, member->version));
            return;
        }
    }
}

void status_aliases(const struct routing *routing, const struct gossip *core,
                    const struct object *object)
{
    const Skein__RouteSpec *spec = route_spec(object);
    Skein__RouteStatus *status = (Skein__RouteStatus *)object->message->status;
    if (spec->n_aliases == 0) {
        return;
    }
    struct alias_warnings warnings = {.route = object};
    status->aliases = mem_array(spec->n_aliases, sizeof(Skein__RouteAliasStatus *));
    for (size_t i = 0; i < spec->n_aliases; i++) {
        Skein__RouteStatus *own = evaluate(routing, object, i + 1);
        status->aliases[status->n_aliases++] = alias_status(spec->aliases[i], own);
        if (own->message != NULL && !shares_cause(status, own)) {
            char *text = mem_printf("not served: %s", own->message);
            alias_warnings_add(&warnings, spec->aliases[i], text);
            mem_free(text);
        }
        for (size_t j = 0; j < own->n_warnings; j++) {
            alias_warnings_add(&warnings, spec->aliases[i], own->warnings[j]);
        }
        if (status->heir == NULL) {
            status->heir = own->heir;
            own->heir = NULL;
        }
        message_free(&own->base);
    }
    alias_warnings_finish(&warnings);
    warn_of_older_member(core, object);
}
