/*
 * A reachability survey in which this node reaches no address; see surveys.h.
 */
#include "tests/fuzz/support/surveys.h"

#include "node/control/failover/reachability.c" /* NOLINT(bugprone-suspicious-include) */

void survey_addresses(const struct rpc_result *result)
{
    const struct reach_sample sample = {.count = 2, .shards = {1, 1}, .own_shards = 1};
    struct reachability *self = mem_new(sizeof(*self));
    self->refs = 2;
    reach_begin(&self->reach, &sample, time_mono_ms());
    reach_set_members(&self->reach, &(struct reach_member){result->member, 1}, 1);
    const struct peer_request request = {self, self->reach.round};
    on_response(mem_dup(&request, sizeof(request)), result, 1);
    reach_step(&self->reach, 0, 3, time_mono_ms());
    ASSERT(self->reach.state != REACH_DRAINED); /* one response is never enough */
    unref(self);
}
