/*
 * Finds the cases in which a Policy does not have the effect that it seems to have. Statuses and
 * dry runs use the same functions. Every `settings` may be NULL. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_POLICY_FINDINGS_H
#define SKEIN_NODE_CONTROL_IMPACT_POLICY_FINDINGS_H

#include "proto/field_path.h"
#include "proto/route_policy.h"

struct routing;

#define POLICY_PRIORITY_HINT "give the Policy that should win a higher spec.priority"

/* ---- policy_findings.c: one Route ---- */

/* Returns the names of the fields, such as "spec.allowFrom, spec.auth", in which the Route gives
 * less protection than the Policy (mem_free), or NULL. */
char *policy_weakened_fields(const struct effective_route *route, const struct route_policy *policy,
                             const Skein__SettingsSpec *settings, bool counts_skipped);

/* A Policy that is not narrower than another weakens one of its access rules, and no priority
 * says so. */
struct policy_tie {
    const struct route_policy *winner;
    bool is_broader; /* and it wins by its name alone */
    char path[FIELD_PATH_MAX];
};

/* Finds a tie that `loser` loses, except those that the Route's `earlier` form (or NULL) has. */
bool policy_find_tie(const struct effective_route *route, const struct route_policy *loser,
                     const Skein__SettingsSpec *settings, const struct effective_route *earlier,
                     struct policy_tie *ret_tie);

/* Returns a text that continues "the route" (mem_free). */
char *policy_tie_text(const struct policy_tie *tie, const struct route_policy *loser);

/* Adds warnings to the status of a Route. `effective` is NULL if the Route has no Policy. */
void policy_warn_route(const struct object *route, const struct effective_route *effective,
                       const Skein__SettingsSpec *settings);

/* ---- policy_census.c: the Routes of each Policy ---- */

/* Starts zeroed. */
struct policy_census {
    struct policy_tally *tallies;
    bool is_fixed; /* it ignores the Policies that policy_census_copy has not added */
};

/* `route` is NULL if the Route has no Policy. */
void policy_census_add(struct policy_census *census, const char *id,
                       const struct effective_route *route, const struct routing *routing,
                       const Skein__SettingsSpec *settings);
void policy_census_remove(struct policy_census *census, const char *id,
                          const struct effective_route *route);
void policy_census_copy(struct policy_census *to, const struct policy_census *from,
                        const char *policy_id);
void policy_census_deinit(struct policy_census *census);

/* Returns why a Route is closed or has less protection than the Policy gives, or NULL. */
const char *policy_census_problem(const struct policy_census *census, const char *policy_id,
                                  const char *route_id);

/* Adds warnings to the status of the Policy's object. */
void policy_census_warn(const struct policy_census *census, const struct route_policy *policy,
                        size_t route_count, const struct object *object);

enum { POLICY_ROUTES_EXAMINED = 16 };

/* The first ids of the Policy's Routes, borrowed. Returns their number. */
size_t policy_census_first_routes(const struct policy_census *census, const char *policy_id,
                                  const char *ret_ids[POLICY_ROUTES_EXAMINED]);

/* ---- policy_route_warnings.c ---- */

/* Adds the warnings of those Routes to the status of a Policy, and ignores other kinds. `find` may
 * return NULL. `fill` gives a Route without a status its warnings; the status is then dropped. */
void policy_show_route_warnings(const struct policy_census *census, const struct object *policy,
                                const struct object *(*find)(void *arg, const char *id),
                                void (*fill)(void *arg, const struct object *route), void *arg);

#endif
