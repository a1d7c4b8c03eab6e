/*
 * The cluster's list of problems: the findings (module/findings.h) of all running nodes, merged by
 * subject. The API, statuses, explain, the gauge and incidents read this list. It steers no
 * traffic. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PROBLEMS_PROBLEMS_H
#define SKEIN_NODE_CONTROL_PROBLEMS_PROBLEMS_H

#include "proto/problem_code.h"

#include <jansson.h>

struct kind;
struct problems;

/* A record is valid until the control loop turns. Its texts are printable ASCII. */
struct problem_record {
    char id[PROBLEM_ID_LEN + 1];
    enum problem_code code; /* PROBLEM_NONE: only a newer version knows it */
    const char *code_name;
    enum problem_severity severity;
    const char *kind;
    const char *subject; /* "name" or "namespace/name" */
    const char *backend; /* or "" */
    const char *message;
    uint64_t since_wall_ms; /* by this node's clock */
    bool is_covered;        /* see struct problem_finding */
};

/* Includes covered problems. Returns NULL if the problem does not exist now. */
const struct problem_record *problems_find(const struct problems *problems, const char *id);

/* The subject's most severe problem, which may be covered, or NULL. */
const struct problem_record *problems_worst_of(const struct problems *problems, const char *kind,
                                               const char *subject);

/* Visits all problems, covered ones too, in no order. */
void problems_each(const struct problems *problems,
                   void (*visit)(void *arg, const struct problem_record *record), void *arg);

/* The sorted names of the nodes that find the problem, as a new array. It is empty for a problem
 * that is evident to all. */
json_t *problems_nodes(const struct problems *problems, const struct problem_record *record);

/* One item of GET /v1/problems, as a new object. */
json_t *problems_show(const struct problems *problems, const struct problem_record *record);

/* ---- operations of struct admin_ops; ctx is the struct control ---- */

json_t *problems_list(void *ctx, const char *namespace_);
bool problems_explain_object(void *ctx, const struct kind *kind, const char *id);

#endif
