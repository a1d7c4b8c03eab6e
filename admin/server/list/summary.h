/*
 * What a sorted list needs to know about one object, in one small allocation.
 * Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_LIST_SUMMARY_H
#define SKEIN_ADMIN_SERVER_LIST_SUMMARY_H

#include "admin/server/sift.h"
#include "admin/server/trouble.h"

enum summary_text {
    SUMMARY_ID = 0,
    SUMMARY_HOST,     /* the sort key "host" */
    SUMMARY_TARGET,   /* the sort key "backend" */
    SUMMARY_SEARCH,   /* lowercase lines that a search finds besides the id */
    SUMMARY_BACKENDS, /* one line for each Backend that the object refers to */
    SUMMARY_MISSING,  /* one line for each name of trouble_each_missing */
    SUMMARY_TEXTS
};

enum { SUMMARY_KEY_MAX = 512 }; /* bytes of a sort key, NUL included */

struct summary {
    uint64_t time; /* of the status, as admin_ops.status_time gave it; 0: only the id is valid */
    uint64_t modified_hlc;
    uint64_t expires_ms;
    uint32_t ready;
    uint32_t routes;
    uint32_t offsets[SUMMARY_TEXTS]; /* from the start of the struct */
    uint16_t port;
    uint16_t input_count;
    uint8_t code; /* from trouble_code */
    bool has_listed_problem;
    bool is_unadmitted;
    bool is_volatile;
    uint16_t inputs[]; /* the texts follow */
};

/* The object's status is up to date. Free the result with mem_free. */
struct summary *summary_new(const struct view *view, const struct object *object,
                            const uint16_t *inputs, size_t count);
struct summary *summary_placeholder(const char *id);

static inline const char *summary_text(const struct summary *summary, enum summary_text text)
{
    return (const char *)summary + summary->offsets[text];
}

static inline bool summary_is_troubled(const struct summary *summary)
{
    return summary->code != PROBLEM_NONE || summary->has_listed_problem;
}

/* As sift_matches, but ignores the selector. */
bool summary_matches(const struct summary *summary, const struct sift *sift);

#endif
