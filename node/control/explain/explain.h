/*
 * What happens to a request, and why: which route takes it, which nodes own that, which endpoints
 * there are and how they fare, and what the client would get. By the same index that the data plane
 * was told from, so that what counts here counts there. Thread: the control thread; routing_flush
 * first.
 */
#ifndef SKEIN_NODE_CONTROL_EXPLAIN_EXPLAIN_H
#define SKEIN_NODE_CONTROL_EXPLAIN_EXPLAIN_H

#include "node/control/routing/routing.h"

#include <jansson.h>

/*
 * question: as ExplainQuestion of api.proto has it; asked: the member that its node means, or this
 * node. Unless scope is "", a host counts as absent if that namespace has no route on it, so that a
 * tenant cannot run other tenants' patterns and filters. RC_INVALID: the question; RC_NOT_FOUND:
 * the member is not placed yet.
 */
MUST_CHECK int explain(const struct routing *routing, uint64_t asked, const json_t *question,
                       const char *scope, json_t **ret_json, struct err_info *err);

#endif
