/*
 * Paths and addresses that stand for those that came: rewriting of what goes upstream, and the
 * Location of a redirect. Pure; results are appended.
 *
 * A prefix is replaced by whole segments: the segments of the rule's path go, the replacement
 * comes, what is behind them stays as it came, and where the two meet there is exactly one slash:
 *
 *   rule    replacement   path      result
 *   /foo    /bar          /foo/x    /bar/x
 *   /foo    /bar          /foo      /bar
 *   /foo    /bar/         /foo/x    /bar/x
 *   /foo    /             /foo      /
 *   /foo    /             /foo/x    /x
 *   /       /bar          /x        /bar/x
 */
#ifndef SKEIN_NODE_PROXY_FILTER_REWRITE_H
#define SKEIN_NODE_PROXY_FILTER_REWRITE_H

#include "node/base/buf.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/route/policy.h"

/* ---- The `query` edits of a rewrite or a redirect. A compiled list is immutable. ---- */

struct rewrite_query;

/* Leaves *ret_query unset for an empty list. The caller frees the result, also after an error. */
MUST_CHECK int rewrite_query_new(Skein__QueryAction *const *actions, size_t count,
                                 struct rewrite_query **ret_query, struct err_info *err);
void rewrite_query_free(struct rewrite_query *query); /* accepts NULL */

/* Appends "?" and the request's query, if there is one after the edits. `query` may be NULL. */
enum reason rewrite_query_put(const struct rewrite_query *query, const struct filter *filter,
                              struct buf *out);

/* ---- paths and addresses ---- */

struct policy_redirect {
    const Skein__Redirect *spec;
    char *host;                  /* canonical; NULL: the request's */
    struct rewrite_query *query; /* NULL: no edits */
    struct template *url;        /* NULL: the other fields make the Location */
};

/* Returns an allocated canonical form of "host" or "host:port", or NULL for NULL. */
char *rewrite_host_new(const char *host);

/* Segments of a rule's path: 0 of "/" and "", 1 of "/a" and "/a/". */
size_t rewrite_segments(const char *rule_path);

/* path has at least that many segments, and may be spelt otherwise than the rule's: escapes of
 * unreserved characters never hide a slash. */
void rewrite_prefix(const char *replacement, size_t segments, const char *path, size_t len,
                    struct buf *out);

/* Whether this replacePrefix or replacePath depends on the rule's prefix, groups or form. */
bool rewrite_uses_pattern(const struct rule *rule, const char *prefix, const char *path);
/* For that case: replaces the contents of out with the new path. */
enum reason rewrite_pattern(const struct filter *filter, const char *prefix, const char *path,
                            struct buf *out);

/* For the filters after FILTER_FORWARD: the value of a rewrite.host with variables, or NULL. It is
 * known only with rewrite.responses. */
const char *rewrite_sent_host(const struct filter *filter);

/* The request that is redirected. */
struct redirect_ask {
    const char *scheme;    /* as the client sees it */
    const char *host;      /* canonical name; never empty */
    int32_t port;          /* of the Host field; -1: none stood there */
    const char *rule_path; /* what replace_prefix stands for */
    const char *path;
    size_t path_len;
    bool path_is_ready; /* scratch already holds the new path */
    const char *query;  /* NULL: none */
    size_t query_len;
};

/* An absolute URI of ASCII without blanks or control bytes; what no URI may hold is escaped.
 * scratch is for the path. out->full: it did not fit one of them. */
void redirect_location(const struct policy_redirect *redirect, const struct redirect_ask *ask,
                       struct buf *scratch, struct buf *out);

#endif
