/*
 * Predicts what a write would do to traffic and protection. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_IMPACT_H
#define SKEIN_NODE_CONTROL_IMPACT_IMPACT_H

#include "admin/server/admin.h"
#include "node/base/defs.h"
#include "node/base/errors.h"

struct gossip;
struct objects;
struct ownership;
struct routing;

struct impact_parts {
    const struct routing *routing; /* flushed */
    struct objects *objects;
    const struct ownership *ownership;
    const struct gossip *core;
    const struct policy_census *census;
};

/* See admin_ops.predict. */
json_t *impact_predict(const struct impact_parts *parts, const struct admin_prediction *request);

/* Whether a Backend has a usable endpoint that is not in the set `changed`, and that no change of
 * other endpoints or of Routes can make unusable. Defined in suspects.c. */
bool impact_backend_stays_usable(const struct routing *live, const char *backend,
                                 const json_t *changed);

/* ---- routing_limits.c ---- */

/*
 * Limits on sets of objects, which the validation of a single object cannot check.
 *
 * The limits apply to writes only. Concurrent writes or an older version can exceed them; a node
 * then still serves every route and endpoint. Thread: the control thread, after routing_flush.
 */

struct admin_change;
struct limited_set;
struct member_version;
struct objects;
struct routing;

enum { HOST_ROUTES_MAX = 32768 };

/* Counts one change in *sets, which starts as NULL. RC_INVALID: it breaks Settings.requiredHsts. */
MUST_CHECK int routing_limits_add(struct limited_set **sets, const struct routing *routing,
                                  const struct objects *objects, const struct admin_change *change,
                                  struct err_info *err);

/* RC_INVALID: the changes would grow a set past its limit, or that of `oldest` (may be NULL). */
MUST_CHECK int routing_limits_check(const struct limited_set *sets,
                                    const struct member_version *oldest, struct err_info *err);
void routing_limits_free(struct limited_set *sets);

#endif
