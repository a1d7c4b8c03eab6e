/*
 * Which namespaces have tenants, and what an admin has granted them. routing_domains.h decides with
 * this about names, and routing_egress.h about addresses. Each `id` starts with a namespace, which
 * ends at a slash or with the text. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_TENANTS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_TENANTS_H

#include "node/base/addr.h"
#include "proto/object.h"

struct routing;

/* All zero is a cluster without tenants. */
struct routing_tenants {
    struct json_t *counts; /* by namespace: the objects that give it tenants */
    struct json_t
        *changed; /* the namespaces whose tenancy or grants the next flush has to follow */
    struct namespace_grants *grants;
    bool keeps_old_trust; /* see writes/inherited_trust.h */
    struct json_t
        *needed; /* while that is recorded: by namespace, the set of grants that it lacks */
};

/* Takes every change, as routing_change does. */
void tenants_change(struct routing *routing, const struct object *now, const struct object *before);
void tenants_deinit(struct routing *routing);

bool tenants_exist(const struct routing *routing);
bool tenants_have(const struct routing *routing, const char *id);

/* `host` is canonical, and may be a wildcard. A granted wildcard includes the hosts below it. */
bool tenants_may_use_host(const struct routing *routing, const char *id, const char *host);
/* Whether a granted network has the address. */
bool tenants_may_use_machine(const struct routing *routing, const char *id, const struct addr *to);
/* Whether exactly this address and port are granted. */
bool tenants_may_use_endpoint(const struct routing *routing, const char *id, const struct addr *to);

/* Returns whether the lack of this grant denies an address. It does not while the cluster keeps the
 * trust of 0.6, and the grant is then noted in `needed`. */
bool tenants_enforce(const struct routing *routing, const char *id, const char *grant);
void tenants_keep_old_trust(struct routing *routing, bool keeps);

#endif
