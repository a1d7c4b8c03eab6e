/*
 * Refuses a tenant's write that adds a host or an address which needs a grant.
 * Thread: the control thread, after routing_flush.
 */
#ifndef SKEIN_NODE_CONTROL_WRITES_WRITE_TENANTS_H
#define SKEIN_NODE_CONTROL_WRITES_WRITE_TENANTS_H

#include "admin/server/change.h"
#include "node/control/module/control.h"

/* RC_AUTH with a text that names the grant. */
MUST_CHECK int write_tenants_check(const struct control *control, const struct admin_change *change,
                                   struct err_info *err);

#endif
