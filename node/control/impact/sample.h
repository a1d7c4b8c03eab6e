/*
 * Sample requests, which are built from the paths and conditions of routes and stand for all the
 * requests that those routes match. Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_SAMPLE_H
#define SKEIN_NODE_CONTROL_IMPACT_SAMPLE_H

#include "node/proxy/route/matchers.h"

enum { SAMPLE_PATH_MAX = 2048, SAMPLE_VARIANTS = 8 };

struct sample {
    const char *path;
    const char *method; /* NULL: one that no route lists */
    struct addr client;
    /* The request has the headers, parameters and cookies that these ask for, and no others. */
    const struct matcher *sources[2];
    bool violates; /* it also has those that the second source excludes */
    /* A route for whose expressions no path was found. Its path counts as matching. */
    const struct matcher *assumed;
};

/* Bounds the CPU time of many evaluations. It starts zeroed and needs sample_budget_deinit. */
struct sample_budget {
    struct regex_scratch *scratch;
    uint64_t work;
    int64_t deadline_ms;
    bool is_spent;
};

void sample_budget_deinit(struct sample_budget *budget);

/* Counts one cheap step. Returns false once the budget is spent. */
bool sample_budget_step(struct sample_budget *budget);

bool sample_path_matches(const struct matcher *matcher, const char *path,
                         struct sample_budget *budget);

/* The route that takes the request, or NULL. */
const struct matcher *sample_route(const struct matchers *matchers, const struct sample *sample,
                                   struct sample_budget *budget);

/*
 * Appends a path that a regular expression probably matches; the caller has to check that. Each
 * variant below SAMPLE_VARIANTS takes other alternatives.
 */
void sample_from_regex(const char *pattern, unsigned variant, struct buf *out);

#endif
