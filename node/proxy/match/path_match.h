/*
 * Matches a request's path in a route's `pathForm`, through the steps of `match.paths`, and gives
 * the result to rewrites and redirects. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_MATCH_PATH_MATCH_H
#define SKEIN_NODE_PROXY_MATCH_PATH_MATCH_H

#include "node/http/uri.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/route/matchers.h"

/* One path in its forms. The caller sets the first two members and zeroes the rest. */
struct path_forms {
    struct uri_path normalized;
    struct uri_path raw;
    struct uri_path decoded; /* computed on first use */
    bool is_undecodable;     /* set with MATCH_UNDECIDED */
};

/* The forms of the request's own path, given the normalized one. */
struct path_forms path_forms_of(const struct exchange_request *request,
                                const struct uri_path *normalized);

/* Compares `path` and `match.paths`. After MATCH_YES, *ret_subject is the text that was compared
 * last, and worker->regex holds its groups. Both last until the next match. */
enum match_result path_match(struct exchange *exchange, const struct matcher *matcher,
                             struct path_forms *forms, struct uri_path *ret_subject);

/* Tells explain which text the chosen rule has compared, unless that is the normalized path. */
void path_explain_form(struct exchange *exchange, const struct rule *rule,
                       struct path_forms *forms);

/* ---- for filters, once the route is chosen ---- */

/* Yields the subject and the groups of the route, as path_match does. */
enum reason path_subject(const struct filter *filter, struct uri_path *ret_subject);

/* After path_subject: appends the replacement, with $1 to $9 and $$ expanded. The replacement is in
 * the route's form, and the result is escaped as a path. */
void path_expand(const struct filter *filter, const struct uri_path *subject,
                 const char *replacement, struct buf *out);

/* Replaces the contents of `out` with the request's Decoded path, escaped again. It keeps the
 * subject and the groups. Returns false if there is no such path or it does not fit. */
bool path_put_decoded(const struct exchange *exchange, const struct exchange_request *request,
                      struct buf *out);

#endif
