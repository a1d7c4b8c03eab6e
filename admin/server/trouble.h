/*
 * Decides what is wrong with an object. `?troubled` and GET /v1/problems both ask here, so they
 * agree. Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_TROUBLE_H
#define SKEIN_ADMIN_SERVER_TROUBLE_H

#include "admin/server/show.h"
#include "proto/problem_code.h"

/* The gravest problem in the object's status, or PROBLEM_NONE. It has PROBLEM_ON_REQUEST. */
enum problem_code trouble_code(const struct object *object);

/* Describes that problem in a new JSON string. Returns NULL if the status has no text for it. */
json_t *trouble_message(const struct object *object);

/* Whether the cluster's list has a problem of the object, or of something that it uses. */
bool trouble_is_listed(const struct view *view, const struct kind *kind, const char *id);

/* Visits the missing Backends of an object, as NAME or, in another namespace, NAMESPACE/NAME. */
void trouble_each_missing(const struct object *object, void (*visit)(void *arg, const char *name),
                          void *arg);

#endif
