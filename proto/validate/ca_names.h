/*
 * The lists of domains and CIDRs that a CA may sign, and of the namespaces that may use it.
 * Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_CA_NAMES_H
#define SKEIN_PROTO_VALIDATE_CA_NAMES_H

#include "proto/object.h"

/* Returns 0 if no name covers the canonical host. A narrower name gives a higher number. */
size_t ca_names_rank(char *const *names, size_t count, const char *host);

/* An empty list admits every namespace. */
bool ca_namespaces_admit(char *const *namespaces, size_t count, const char *namespace_);

void ca_names_normalise(char *const *names, size_t count);

/* Both expect `faults` to stand at the message with the field `names` or `namespaces`. */
void ca_names_check(struct faults *faults, char *const *names, size_t count);
void ca_namespaces_check(struct faults *faults, char *const *namespaces, size_t count);

#endif
