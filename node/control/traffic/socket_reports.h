/*
 * Shows operators why a Unix socket cannot be used, and on which nodes.
 *
 * Each node reports its allowed folders, and the errors of the sockets that it serves. The reports
 * only go into statuses and explanations; no node routes by them. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_SOCKET_REPORTS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_SOCKET_REPORTS_H

#include <jansson.h>

struct control;
struct object;
struct reports;
struct socket_reports;

struct socket_reports *socket_reports_new(struct control *control, struct reports *reports);
void socket_reports_free(struct socket_reports *sockets);

/* Call it once a second, while routing is not being compiled. */
void socket_reports_tick(struct socket_reports *sockets);

/* Adds warnings to the status of an Endpoint, a Backend, a Namespace or Settings. */
void socket_reports_status(const struct socket_reports *sockets, const struct object *object);
void socket_reports_explain(const struct socket_reports *sockets, json_t *explanation);

#endif
