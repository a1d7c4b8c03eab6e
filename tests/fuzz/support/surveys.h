/*
 * Passes a peer's response to the handler of a survey that is in progress. A live node surveys only
 * after seconds of failures, so these functions set up that state themselves.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_SURVEYS_H
#define SKEIN_TESTS_FUZZ_SUPPORT_SURVEYS_H

#include "gossip/net/rpc.h"

void survey_addresses(const struct rpc_result *result);
void survey_names(const struct rpc_result *result);

#endif
