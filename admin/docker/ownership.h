/*
 * Decides which of the shared objects this agent writes or deletes. All agents apply the same rules
 * to what is stored, so they agree without talking to each other. Pure.
 */
#ifndef SKEIN_ADMIN_DOCKER_OWNERSHIP_H
#define SKEIN_ADMIN_DOCKER_OWNERSHIP_H

#include "admin/docker/translation.h"

/* The results and timers, by the id of a definition. */
struct shared_claims {
    json_t *written; /* the index of the definition whose objects the agent writes */
    json_t *deleted; /* the set of those that it deletes */
    json_t *vacant;  /* since when the container of the stored objects has been gone */
    json_t *unused;  /* since when no container has defined it */
    uint64_t due_ms; /* when a timer can change the results, or UINT64_MAX */
};

/* `claims` is all zero at first. It may add problems to the containers, and definitions that close
 * the requests of a router whose name another application has. */
void claims_decide(struct shared_claims *claims, struct translation *translation, uint64_t now);
void claims_deinit(struct shared_claims *claims);

/* The value of an annotation, or "". */
const char *docker_annotation(const json_t *object, const char *key);

#endif
