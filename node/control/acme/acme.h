/*
 * Obtains and renews certificates for routes with tls.acme (docs/guides/acme.md).
 *
 * All state is replicated (records.h). One node, the leader, runs the orders. Every node serves
 * the challenges and reports status from the records. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_ACME_H
#define SKEIN_NODE_CONTROL_ACME_ACME_H

#include "admin/server/admin.h"
#include "gossip/core/gossip.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"
#include "node/control/module/row_kinds.h"
#include "node/control/routing/routing.h"

struct acme;

#endif
