/*
 * What this node owns: from members and their facts to the view that placement goes by.
 *
 * Says of this node that it is ready, settled (counts as an owner) or draining, watches what others
 * say, makes a new view when that changes who counts, and gives it to routing, which places hosts
 * and lets them move at their rate. Tells peers from which view it places, and notices when they
 * place differently. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OWNERSHIP_OWNERSHIP_H
#define SKEIN_NODE_CONTROL_OWNERSHIP_OWNERSHIP_H

#include "node/control/cluster/facts.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/owner_view.h"
#include "node/control/routing/forward.h"
#include "node/control/routing/routing.h"

#include <uv.h>

struct ownership;

/* All borrowed until ownership_free. */
struct ownership_parts {
    uv_loop_t *loop;
    struct gossip *core;
    struct facts *facts;
    struct objects *objects;
    struct routing *routing;
};

struct ownership_config {
    const char *name;
    const char *labels; /* "zone=a,rack=7" */
    uint32_t capacity;
    uint16_t udp_port; /* for datagrams from other nodes; 0: the number of the data port */
    uint32_t join_ms;  /* ready for so long before it counts */
    uint32_t loss_ms;  /* dead for so long before it does not */
};

/* RC_INVALID: labels. */
MUST_CHECK int ownership_new(const struct ownership_parts *parts,
                             const struct ownership_config *config,
                             struct ownership **ret_ownership, struct err_info *err);
/* Close its handles; the loop runs on until they are. Before routing_free. NULL is accepted. */
void ownership_stop(struct ownership *ownership);
/* The rest: after routing_free, before proxy_free. NULL is accepted. */
void ownership_stop_forward(struct ownership *ownership);
void ownership_free(struct ownership *ownership);

/* The data plane is there, and serves as soon as it is filled: data_addr is where it takes what
 * peers forward (unset: nowhere). Before routing_attach. */
void ownership_attach(struct ownership *ownership, struct proxy *proxy,
                      const struct addr *data_addr);

/* It drains from now on. */
void ownership_drain(struct ownership *ownership);
/* Back from draining: as a joiner. */
void ownership_undrain(struct ownership *ownership);

/* Something about a member has changed: look at the next turn. */
void ownership_touch(struct ownership *ownership);

/* Each turn of the loop, before and after routing_flush. Cheap when nothing changed. */
void ownership_turn(struct ownership *ownership);
void ownership_turned(struct ownership *ownership);
/* About once a second. */
void ownership_tick(struct ownership *ownership);

/* What hands on the traffic of others; its own. */
struct forward *ownership_forward(struct ownership *ownership);

/* Never NULL; valid until the next turn or tick. */
const struct owner_view *ownership_view(const struct ownership *ownership);

/* The view with the labels of the Node objects that `find` returns. Use owner_view_free. */
struct owner_view *ownership_preview(const struct ownership *ownership,
                                     const struct object *(*find)(void *arg, const char *name),
                                     void *arg);

/* How long a live peer has placed from another view than this node, in ms; 0: all agree. */
uint64_t ownership_disagreement_ms(const struct ownership *ownership);

/* Prometheus text, appended. */
void ownership_metrics(const struct ownership *ownership, struct buf *out);

/* The previous process of this node counted as an owner and still serves at data_addr. Call this
 * before gossip starts, so that no host moves. */
void ownership_resume(struct ownership *ownership, const struct addr *data_addr);

#endif
