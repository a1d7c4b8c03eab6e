/*
 * Derives the problems with PROBLEM_ON_REQUEST from the statuses of all objects, in slices. An
 * object gets no notice if another problem names the cause. Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_HANDLERS_NOTICES_H
#define SKEIN_ADMIN_SERVER_HANDLERS_NOTICES_H

#include "admin/server/list/summary_cache.h"

struct notices;

struct problem_filter {
    const char *namespace_;  /* "": all */
    const struct kind *kind; /* of the subject; NULL: all */
    enum problem_code code;  /* PROBLEM_NONE: all */
    uint64_t latest_ms;      /* problems that began after this wall time are ignored */
};

/* The filter is borrowed. `listed` is the result of admin_ops.problems for its namespace. */
struct notices *notices_new(const struct view *view, struct summary_cache *cache,
                            const struct problem_filter *filter, const json_t *listed);
void notices_free(struct notices *notices); /* NULL is accepted */

/* Works until about the monotonic time end_ns. Returns true after the last slice. */
bool notices_scan(struct notices *notices, uint64_t end_ns);

/* Appends the notices as the API shows them, and returns how many were found, which may be more. */
size_t notices_put(const struct notices *notices, json_t *items);

#endif
