/*
 * Serves the calls of the auth.oidc filter: talks to providers, lets one node refresh each session,
 * and reports problems. See docs/design/oidc.md. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OIDC_OIDC_H
#define SKEIN_NODE_CONTROL_OIDC_OIDC_H

#include "node/base/buf.h"
#include "node/control/cluster/objects.h"

#include <uv.h>

struct oidc;
struct proxy;

/* All are borrowed. */
struct oidc_parts {
    uv_loop_t *loop;
    struct gossip_net *net;
    struct objects *objects;
    struct routing *routing;
    struct keyring *keyring;
    struct reports *reports;
};

/* Call it before gossip starts. */
struct oidc *oidc_new(const struct oidc_parts *parts);
/* Starts serving. The endpoint address policy must know the node's listeners by now. */
void oidc_attach(struct oidc *oidc, struct proxy *proxy);
/* After oidc_attach: the first once a second, the other when the cluster keys change. */
void oidc_tick(struct oidc *oidc);
void oidc_update_keys(struct oidc *oidc);

/* The remaining functions accept NULL. */

void oidc_object_changed(struct oidc *oidc, const struct objects_change *change);
/* Adds what the nodes report about a Route's provider to status.problems. */
void oidc_status(const struct oidc *oidc, const struct object *object);
void oidc_metrics(const struct oidc *oidc, struct buf *out);

/* Completes all calls. Call it before the routing index and the data plane are freed. */
void oidc_stop(struct oidc *oidc);
void oidc_free(struct oidc *oidc); /* after the loop has ended */

#endif
