/*
 * Probes addresses once from the nodes that use a Backend. Nothing is written. A node remembers for
 * a short time what has passed and keeps the names resolved, so that an address which then becomes
 * an endpoint serves immediately. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DEPLOY_PROBES_H
#define SKEIN_NODE_CONTROL_DEPLOY_PROBES_H

#include "admin/server/admin.h"
#include "gossip/net/rpc.h"
#include "node/control/module/control.h"
#include "proto/deploy.pb-c.h"

#define PROBES_METHOD "endpoints.probe"

/* Asks every member. As rpc_call. */
MUST_CHECK int probes_call(const struct control *control,
                           const Skein__Deploy__ProbeRequest *request, rpc_done done, void *arg,
                           struct err_info *err);

/* Returns NULL unless the member has responded, with `count` results or none. Free the response
 * with skein__deploy__probe_response__free_unpacked. */
Skein__Deploy__ProbeResponse *probes_read(const struct rpc_result *result, size_t count);

/* admin_ops.probe; ctx is the struct control. */
MUST_CHECK int probes_survey(void *ctx, const Skein__Deploy__ProbeRequest *request,
                             admin_json_done done, void *arg, struct err_info *err);

enum own_probe_result { OWN_PROBE_UNKNOWN, OWN_PROBE_PASSED, OWN_PROBE_FAILED };

/*
 * Sends a GET for the Route's host and path from this node to a few of the Backend's endpoints,
 * among them the one at `address`. It has failed if it fails at all of them. Deployments neither
 * use the result nor count the probe. If it returns true, `done` runs later.
 */
bool probes_run_own(struct probes *probes, const char *route, const char *backend,
                    const char *address, void (*done)(void *arg, enum own_probe_result result),
                    void *arg);

/* The calls of probes_survey that have not ended. */
struct probe_survey **probes_surveys(struct probes *probes);

#endif
