/*
 * A name survey in which this node resolves the first of two names; see surveys.h.
 */
#include "tests/fuzz/support/surveys.h"

#include "node/control/failover/name_survey.c" /* NOLINT(bugprone-suspicious-include) */

void survey_names(const struct rpc_result *result)
{
    struct name_survey self = {
        .sample = {.names = {{.space = 1}, {.space = 2}}, .count = 2, .namespaces = 2},
        .working = 1,
        .lacking = 2,
        .is_resolver_down = true,
        .is_calling = true};
    on_responses(&self, result, 1);
    ASSERT(!self.is_calling && (self.witness == 0) == (self.reason[0] == '\0'));
}
