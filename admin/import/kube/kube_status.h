/*
 * What the files that compute the status of source objects share.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_STATUS_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_STATUS_H

#include "admin/import/kube/gateway/gateway.h"

struct report {
    struct source source;
    json_t *facts;
    const json_t *old; /* the status that the object has */
    const char *now;
};

/* ---- kube_status.c ---- */

/* As kube_fault, unless fault is NULL. A NULL reason stands for that of the fault. */
void kube_copy_fault(json_t *fact, const char *type, const char *reason, const json_t *fault);
const json_t *kube_find_entry(const json_t *list, const char *field, const char *value);
/* Sets the conditions of the given types. Conditions of other types stay in their places. */
void kube_set_conditions(const struct report *report, json_t *entry, const json_t *old,
                         const json_t *fact, const char *types);

/* ---- gateway_status.c ---- */

void gateway_class_status(const struct report *report, json_t *status);
void gateway_status(const struct report *report, json_t *status);
void gateway_set_status(const struct report *report, json_t *status);
/* Skein reports an unusable TCP or UDP port on the route, and the Gateway API on the listener. */
bool gateway_concerns_port(const json_t *refusal);

#endif
