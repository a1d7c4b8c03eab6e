/*
 * Obtains and renews certificates for routes with tls.acme (docs/guides/acme.md).
 *
 * All state is replicated (records.h). One node, the leader, runs the orders. Every node serves
 * the challenges and reports status from the records. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_ACME_H
#define SKEIN_NODE_CONTROL_ACME_ACME_H

#include "admin/server/admin.h"
#include "gossip/core/gossip.h"
#include "node/control/cluster/objects.h"
#include "node/control/routing/routing.h"

enum { ACME_ROW_KIND = 40 /* proto/kinds.c */ };

struct acme;

/* Everything is borrowed until acme_stop. */
struct acme_parts {
    uv_loop_t *loop;
    struct gossip *core;
    struct row_seal *seal;
    struct objects *objects;
    struct routing *routing;
    const struct admin_ops *ops; /* commits Certificates */
    /* Calls `done` when every running node has a write of the gossip core, or after a timeout. */
    void (*track_write)(void *ctx, uint64_t token, admin_done done, void *arg);
    bool (*can_write)(void *ctx);
    void *ctx;
};

struct acme *acme_new(const struct acme_parts *parts);

/* Cancels the jobs and frees everything on the loop. No write may be pending. Accepts NULL. */
void acme_stop(struct acme *acme);

/* Both may be called from within the gossip core, and accept NULL for `acme`. */
void acme_row_changed(struct acme *acme, const struct row *row);
void acme_object_changed(struct acme *acme, const struct objects_change *change);

/* Call in every loop iteration, after routing_flush. `proxy` is NULL until the node serves. */
void acme_turn(struct acme *acme, struct proxy *proxy);

/* Adds to the status of a Route or of Settings, after status_fill. */
void acme_status(const struct acme *acme, const struct object *object);
/* Adds a step about the certificate to the result of `explain`. */
void acme_explain(const struct acme *acme, json_t *explanation);
void acme_metrics(const struct acme *acme, struct buf *out);

#endif
