/*
 * Which namespace may have a wildcard certificate. Such a certificate is valid for every exact host
 * that the wildcard matches, on every port, so no other namespace may own one of them.
 * Call routing_flush first. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_WILDCARD_H
#define SKEIN_NODE_CONTROL_ACME_WILDCARD_H

#include "node/control/acme/records.h"

/* The exact hosts below wildcard hosts. It is built on demand, in two passes over all hosts. */
struct wildcard_index;

struct wildcard_index *wildcard_index_new(const struct acme_records *records);
void wildcard_index_free(struct wildcard_index *index);

/* Takes every change of an object. */
void wildcard_index_change(struct wildcard_index *index, const struct objects_change *change);
/* Call after routing_flush, in every loop iteration. */
void wildcard_index_turn(struct wildcard_index *index);

/* Returns why the namespace may not have the certificate (static), or NULL. */
const char *wildcard_denial(struct wildcard_index *index, const Skein__Acme *config,
                            const char *namespace_, const char *wildcard);

/* Whether the namespace owns an exact host that the wildcard covers. */
bool wildcard_is_used(struct wildcard_index *index, const char *namespace_, const char *wildcard);

#endif
