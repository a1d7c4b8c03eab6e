/*
 * Keeps the endpoints of a Backend up to date after the translation has stopped asking for it. The
 * controller needs this while Skein serves the previous version of a route that it has refused.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_RETAINED_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_RETAINED_H

#include "admin/import/kube/kube_model.h"

/* The reason for a refusal that an upgrade of the nodes will end. It changes no status. */
#define KUBE_UPGRADE_PENDING "UpgradePending"

enum { KUBE_NAME_HASH_LENGTH = 17 }; /* what kube_stable_name appends to the name of a Service */

/*
 * path is "namespace/name". The record is borrowed; NULL ends the retention. Its members:
 *   options     the spec without endpoints and allowNamespaces
 *   port        that of the pods, or 0
 *   successor   optional: the path of a Backend that has the same endpoints
 *   guests      optional: an object whose keys are the other namespaces that may use the Backend
 */
void kube_model_retain_backend(struct kube *kube, const char *path, const json_t *record);

void kube_retained_task(struct kube *kube, const char *key);

#endif
