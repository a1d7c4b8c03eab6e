/*
 * The one verdict on an endpoint: every reason for which it may get no requests or fewer, and the
 * share of its weight. A caller names the reasons that it accepts.
 *
 * Thread: a worker, online, or the control thread.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_VERDICT_H
#define SKEIN_NODE_PROXY_ROUTE_VERDICT_H

#include "node/proxy/api/proxy_verdicts.h"
#include "node/proxy/route/backend.h"

#define VERDICT_BIT(name) (UINT32_C(1) << VERDICT_##name)

/* The reasons of an endpoint that can serve, although perhaps not at this moment. */
#define VERDICTS_HEALTHY (VERDICT_BIT(RAMPING) | VERDICT_BIT(FULL) | VERDICT_BIT(AVOIDED))
/* The same, and those that panic mode overlooks. */
#define VERDICTS_AVAILABLE (VERDICTS_HEALTHY | VERDICT_BIT(PANIC))
/* The reasons that end within moments, unless the endpoint fails again. */
#define VERDICTS_BRIEF (VERDICT_BIT(CONNECT_FAILED) | VERDICT_BIT(PROBATION))
#define VERDICTS_OUT   (VERDICT_BIT(EJECTED) | VERDICT_BIT(DOWN))

struct verdict {
    uint32_t reasons; /* bits; 0: it serves */
    uint32_t share;   /* of its weight if it is used, out of ENDPOINT_SHARE_FULL */
};

struct verdict verdict_evaluate(const struct endpoint_set *set, struct endpoint *endpoint,
                                uint64_t now_ms);

/* Also ends a skip, an ejection or a slow start whose time is over. VERDICT_AVOIDED here means that
 * the endpoint's debt fills its limit; the default policy avoids other endpoints by their load. */
static inline struct verdict verdict_of(const struct endpoint_set *set, struct endpoint *endpoint,
                                        uint64_t now_ms)
{
    if (LIKELY((endpoint_flags(endpoint) | set->policy.connections_per_endpoint_max) == 0)) {
        return (struct verdict){.share = ENDPOINT_SHARE_FULL};
    }
    return verdict_evaluate(set, endpoint, now_ms);
}

static inline bool verdict_has(struct verdict verdict, uint32_t reasons)
{
    return (verdict.reasons & reasons) != 0;
}

/* Whether all reasons are among `accepted`. Accepting panic mode accepts what it overlooks. */
static inline bool verdict_allows(struct verdict verdict, uint32_t accepted)
{
    if (verdict_has(verdict, accepted & VERDICT_BIT(PANIC))) {
        accepted |= VERDICTS_OUT;
    }
    return !verdict_has(verdict, ~accepted);
}

/* The default policy has come to the endpoint's turn. */
void verdict_note_turn(struct endpoint *endpoint, uint64_t now_ms);
/* A rival has taken a request that was meant for `loser`. */
void verdict_note_taken(struct endpoint *loser, struct endpoint *rival, uint64_t now_ms);

/* The turns that it has lately lost, less those that it has taken. */
int32_t verdict_turns_lost(const struct endpoint *endpoint, uint64_t now_ms);

/* The verdict for people, which also covers the last few seconds. */
struct proxy_verdict verdict_report(const struct endpoint_set *set, const struct set_entry *entry,
                                    uint64_t now_ms);

#endif
