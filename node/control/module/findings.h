/*
 * What this node finds wrong. Once a second, the `problems` hook of each module adds everything
 * that is wrong at that moment, and a finding that is not added again ends. The hook must take time
 * in proportion to the faults, not to the objects. node/control/problems merges the findings of all
 * nodes. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_MODULE_FINDINGS_H
#define SKEIN_NODE_CONTROL_MODULE_FINDINGS_H

#include "node/base/client_sample.h"
#include "proto/problem_code.h"

enum {
    FINDINGS_MAX = 512,
    NAMESPACE_FINDINGS_MAX = 128,
    FINDING_MESSAGE_MAX = 320,
};

/* The texts are copied. */
struct problem_finding {
    enum problem_code code;
    enum problem_severity severity; /* SEVERITY_NONE: the usual one of the code */
    const char *kind;               /* of the subject, such as "Route" or "Node" */
    const char *subject;    /* "name", or "namespace/name", which that namespace's tokens may see */
    const char *backend;    /* for the kind "Endpoint": the name of one Backend that has it */
    uint64_t since_wall_ms; /* 0: since it was first added */
    /* Set it if a client could cause the finding. The problem is then a notice until the samples of
     * all nodes together have CLIENTS_NEEDED clients. */
    const struct client_sample *clients;
    uint32_t hold_ms; /* it lasts this long without being added again */
    /* Other clients do not meet it here, so it is a notice whatever samples the nodes have. */
    bool is_refuted;
    /* Another problem names the cause. This one is not listed, but its incident stays open. */
    bool is_covered;
};

struct findings;

/*
 * The message is a clause that names neither the subject nor the node that finds it. It should have
 * no figure that keeps changing. Of two findings with the same subject and group, the more severe
 * one stays.
 */
void findings_add(struct findings *findings, const struct problem_finding *finding,
                  const char *format, ...) PRINTF_LIKE(3, 4);

/* Whether this node has a warning or worse with this code in the namespace of an id. */
bool findings_has(const struct findings *findings, enum problem_code code, const char *id);

/* ---- for node/control/problems ---- */

struct findings *findings_new(void);
void findings_free(struct findings *findings);

struct findings_listener {
    /* A finding is new or has changed. With `finding` NULL, it has ended. */
    void (*changed)(void *arg, const char *id, const struct problem_finding *finding,
                    const char *message);
    void *arg;
};

/* Ends a round of findings_add. `node` names this node in the finding about omitted ones. */
void findings_commit(struct findings *findings, const char *node, uint64_t now_ms,
                     const struct findings_listener *listener);

#endif
