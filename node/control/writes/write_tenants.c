/*
 * Finds what is new in a tenant's Route or Endpoint, and has the routing index decide about it.
 */
#include "node/control/writes/write_tenants.h"

#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/routing/routing_domains.h"
#include "node/control/routing/routing_egress.h"
#include "proto/validate/validate.h"

#include <stdlib.h>
#include <string.h>

static int refuse(const struct admin_change *change, const char *cause, const char *grant,
                  struct err_info *err)
{
    int len = (int)strcspn(change->id, "/");
    return err_set(err, RC_AUTH, "%s %s: %s; an admin can allow it with: skeinctl grant %.*s %s",
                   change->kind->name, change->id, cause, len, change->id, grant);
}

static int check_route(const struct routing *routing, const struct admin_change *change,
                       struct err_info *err)
{
    const struct object next = {
        .kind = change->kind, .id = change->id, .message = unconst(change->message)};
    char name[NAME_LONG_MAX_BYTES + 1];
    char *cause = domains_needed_grant(routing, &next, name);
    if (cause == nullptr) {
        return RC_OK;
    }
    char *grant = mem_printf("'%s'", name);
    int rc = refuse(change, cause, grant, err);
    mem_free(grant);
    mem_free(cause);
    return rc;
}

/* Other names are checked when they resolve. */
static bool parse_address(const char *text, struct addr *ret_addr)
{
    static const char local[] = "localhost:";
    const char *at = strstr(text, local);
    if (at == nullptr || (at != text && at[-1] != '.')) {
        return endpoint_address_is_ip(text) && addr_parse(text, ret_addr, nullptr) == RC_OK;
    }
    *ret_addr = (struct addr){.in4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}}};
    addr_set_port(ret_addr, (uint16_t)strtoul(at + strlen(local), nullptr, 10));
    return true;
}

static int check_endpoint(const struct control *control, const struct admin_change *change,
                          struct err_info *err)
{
    const struct object *stored = objects_find(control->objects, change->kind, change->id);
    if (stored != nullptr && stored->message->metadata->written_by >= change->writer) {
        return RC_OK;
    }
    struct addr addr;
    char backend[OBJECT_ID_MAX + 1];
    char grant[GRANT_HINT_MAX];
    const char *address = ((const Skein__Endpoint *)change->message)->spec->address;
    const char *cause = nullptr;
    if (address != nullptr && parse_address(address, &addr)) {
        cause = egress_needed_grant(control->routing, endpoint_backend_id(change->id, backend),
                                    &addr, !endpoint_address_is_ip(address), grant);
    }
    return cause != nullptr ? refuse(change, cause, grant, err) : RC_OK;
}

int write_tenants_check(const struct control *control, const struct admin_change *change,
                        struct err_info *err)
{
    const struct object_message *message = (const void *)change->message;
    if (change->writer != SKEIN__METADATA__WRITTEN_BY__Tenant || message == nullptr ||
        message->spec == nullptr) {
        return RC_OK;
    }
    if (change->kind->descriptor == &skein__route__descriptor) {
        return check_route(control->routing, change, err);
    }
    if (change->kind->descriptor == &skein__endpoint__descriptor) {
        return check_endpoint(control, change, err);
    }
    return RC_OK;
}
