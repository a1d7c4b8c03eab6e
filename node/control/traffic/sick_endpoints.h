/*
 * Turns health checks, DNS errors and lasting verdicts into the problems of endpoints. It examines
 * only the Backends that have reported a failure, until they are well again.
 *
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_SICK_ENDPOINTS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_SICK_ENDPOINTS_H

#include "node/control/module/findings.h"

struct control;
struct sick_endpoints;
struct verdicts;

struct sick_endpoints *sick_endpoints_new(struct control *control, struct verdicts *verdicts);
/* The loop must still run. */
void sick_endpoints_free(struct sick_endpoints *sick);

void sick_endpoints_find(struct sick_endpoints *sick, struct findings *findings);

/* Call it while all requests fail at the Backend. No endpoint is then worse than its peers, so this
 * continues their recent problems as covered ones, whose incidents stay open. `clients` is as in
 * struct problem_finding. */
void sick_endpoints_keep(const struct sick_endpoints *sick, const char *backend,
                         const struct client_sample *clients, struct findings *findings);

/* Whether the last call of sick_endpoints_find found a sick endpoint in this Backend. */
bool sick_endpoints_in(const struct sick_endpoints *sick, const char *backend);
/* The same for one IP address and port of the Backend. */
bool sick_endpoint_at(const struct sick_endpoints *sick, const char *backend, const char *address);

#endif
