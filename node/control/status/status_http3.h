/*
 * The warnings about HTTP/3 on this node, for Settings and Listeners. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_STATUS_HTTP3_H
#define SKEIN_NODE_CONTROL_STATUS_STATUS_HTTP3_H

#include "node/control/routing/routing.h"

struct route_table;

void status_http3_settings(const struct routing *routing, const struct object *settings);
void status_http3_listener(const struct routing *routing, const struct route_table *table,
                           const struct object *listener);

#endif
