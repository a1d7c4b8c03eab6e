/*
 * Decides which namespaces may use a host, for every kind of object. Only the controller does this.
 *
 * A Route, an Ingress, a Gateway API route and a listener with a hostname each make a claim. A
 * claim is admitted if all claims of other namespaces that precede it agree. Those are the admitted
 * claims on the same host or, if there are none, on the nearest wildcard that covers it.
 * docs/guides/tenants.md has the rule in full.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_OWNERSHIP_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_OWNERSHIP_H

#include "admin/import/kube/kube_internal.h"

/* Lets wildcards and the hosts that they cover find a source that joins the host with this key. */
void kube_announce_claim(const struct source *source, const char *key);

/* Makes the claim of a listener that has a table. owner is its Gateway or ListenerSet. */
void kube_claim_for_listener(const struct source *owner, const json_t *listener);

/*
 * Removes the sources that may not use the host from kube->sources, and reports them. Sets these
 * members of the host's record:
 *
 *   namespace  that of the first admitted source
 *   first      the first admitted claim, with the "id" of its object
 *   owners     for a wildcard, the admitted claims
 *   refused    the ids of the objects whose listeners must not serve the host
 */
void kube_admit_sources(struct kube *kube, json_t *host);

/* Tells the hosts below a wildcard who has it. The owners of a closed one only deny requests. */
void kube_publish_owners(struct kube *kube, const char *key, json_t *owners, bool is_closed);

/* Whether the namespace was served on the host before the running update. */
bool kube_is_incumbent(struct kube *kube, const char *key, const char *namespace_);

/*
 * Whether a newer wildcard that the host's first claim does not admit would get its requests, if
 * the host had no Route on the table.
 */
bool kube_would_fall_to_stranger(struct kube *kube, const char *key, const json_t *first,
                                 const char *table);

#endif
