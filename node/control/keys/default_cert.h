/*
 * The certificate for clients without a server name and for hosts without a Certificate, when
 * Settings name none: made once by a node of the cluster, replicated like any other.
 *
 * A node that serves TLS and has caught up generates Certificate default/skein-default if there is
 * none. The write is backdated, so an uploaded certificate wins whenever the two meet. An operator
 * replaces it by writing that object, or names another in Settings. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_KEYS_DEFAULT_CERT_H
#define SKEIN_NODE_CONTROL_KEYS_DEFAULT_CERT_H

#include "admin/server/admin.h"

struct objects;
struct row;

struct default_cert;

bool default_cert_is(const struct row *row);

/* Whether the packed, unsealed Certificate is one that a node of any version has generated. */
bool default_cert_is_generated(const uint8_t *packed, size_t len);

/* A row came or went: also one that this node cannot read is not written over. */
void default_cert_applied(struct default_cert *cert, const struct row *row);

/* There is none, and Settings name none. */
bool default_cert_is_wanted(const struct default_cert *cert, struct objects *objects);

#endif
