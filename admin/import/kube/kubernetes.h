/*
 * Translates Kubernetes and OpenShift objects. Objects refer to each other across files, so all
 * files are read before any is translated. Pure. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBERNETES_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBERNETES_H

#include "admin/import/import.h"
#include "admin/import/kube/kube_model.h"

struct kube *kube_new(struct import *import);

/* Reads YAML or JSON. After false, do not translate: the unread part may hold an access rule. */
MUST_CHECK bool kube_read(struct kube *kube, const char *file, const char *text, size_t len);

/* Adds the translation of everything that was read to the import. Call it once. */
void kube_translate(struct kube *kube);

#endif
