/*
 * A worker's thread: start and stop, and the dispatch of connections, timeouts and mail to the
 * protocols. Thread: the control thread, unless a section names another.
 */
#ifndef SKEIN_NODE_PROXY_THREAD_H
#define SKEIN_NODE_PROXY_THREAD_H

#include "node/base/errors.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/worker/worker.h"

struct worker;

/* Creates the loop and takes over the listening descriptors. */
void thread_init(struct worker *worker);
/* Returns RC_IO if the system refuses another thread. */
MUST_CHECK int thread_start(struct worker *worker);
/* Waits for the thread to end after WORKER_MAIL_STOP. */
void thread_join(struct worker *worker);
/* Follows thread_join, or thread_init if the thread never started. */
void thread_deinit(struct worker *worker);

/*
 * Connects the UDP port between nodes with QUIC and UdpRoutes. api/proxy_datagrams.h has the calls
 * of the control plane.
 */

struct proxy;

/* Call this when the workers exist. */
void datagrams_init(struct proxy *proxy);

/* Call this after the workers' loops have ended, and before the workers are freed. It does nothing
 * unless datagrams_init has run. */
void datagrams_deinit(struct proxy *proxy);

/*
 * Aborts the connections to an endpoint that its health check has marked down
 * (healthCheck.closeOnDown). Thread: the worker.
 */

void endpoint_down_abort(struct worker *worker, struct endpoint *endpoint);

/* ---- A worker's side of opening and closing the port of a Listener. Thread: the worker's. ---- */

void listener_slot_open(struct worker *worker, struct listener_slot *slot);
void listener_slot_close(struct worker *worker, struct listener_slot *slot);

/* Releases the closed ports that no connection refers to any more. Call it periodically. */
void listener_slots_release(struct worker *worker);

/* ---- Finds the long-lived traffic that delays a graceful stop. Thread: the worker. ---- */

/* Updates what proxy_has_stream_since reads. Visits every connection, but only during a drain. */
void streams_survey(struct worker *worker);

/* Applies Settings.timeouts.connectionAge. Call it once a second. */
void reconnect_old_clients(struct worker *worker);

/* ---- Ends the HTTPS connections that a change has made useless. Thread: the control thread. ----
 */

/* Call it after a commit. It does nothing unless proxy.has_new_tls_demand is set. */
void reconnect_after_tls_change(struct proxy *proxy);

#endif
