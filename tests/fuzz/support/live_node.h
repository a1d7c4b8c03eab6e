/*
 * A complete node that runs on threads of the fuzz target's process, and a client for its admin
 * API. The node stops when the process exits, so its own checks for leaked resources run too.
 *
 * With SKEIN_FUZZ_TRACE in the environment, everything that the node sends is printed.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_LIVE_NODE_H
#define SKEIN_TESTS_FUZZ_SUPPORT_LIVE_NODE_H

#include "node/base/buf.h"

#include <jansson.h>

/* All ports are on 127.0.0.1, in the sandbox. */
enum live_port {
    PORT_ADMIN_SOCKET = 0, /* the unix socket of the admin API */
    PORT_GOSSIP = 7946,
    PORT_FORWARDED = 7947,
    PORT_ADMIN = 7980,
    PORT_DNS = 8053, /* while a DnsZone exists */
    PORT_HTTP = 8080,
    PORT_LISTENER = 8081, /* for a Listener object */
    PORT_HTTPS = 8443,
    PORT_ENDPOINT = 9001,
    PORT_TCP_ROUTE = 9100,
    PORT_TLS_TCP_ROUTE = 9101,
};

/* Enters the sandbox, starts the node and applies the manifest. `flag` is for skeind, or NULL. */
void live_node_start(const char *flag, const char *manifest);

/* Deletes or restores every object that has changed since live_node_start. */
void live_node_reset(void);

struct node;

/* Runs the function on the node's control thread, and waits until that thread has called
 * live_node_return, from the function or from a later callback. */
void live_node_call(void (*function)(struct node *node));
void live_node_return(void);

/* Returns a blocking socket, or -1 if nothing listens. */
int live_connect(enum live_port port);

/* Prints bytes from the node if tracing is on. */
void live_trace(const char *receiver, const void *bytes, size_t len);

/* Sends bytes to the admin API and reads until it closes. Returns the first status, or 0. */
int live_admin_raw(enum live_port port, const struct buf *request, bool half_close);

/* Sends a request as an administrator. `line` is "METHOD TARGET". Returns the status. */
int live_admin(const char *line, const void *body, size_t len);

/* The same with a JSON body, whose reference it takes. */
int live_admin_json(const char *line, json_t *body);

/* The body of the last response as a new reference, or NULL if it is not JSON. */
json_t *live_admin_response(void);

#endif
