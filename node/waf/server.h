/*
 * The HTTP/1.1 server for `POST /v1/check` and `GET /healthz`. Thread: the loop's.
 */
#ifndef SKEIN_NODE_WAF_SERVER_H
#define SKEIN_NODE_WAF_SERVER_H

#include "node/base/log.h"
#include "node/waf/pool.h"

struct waf_connection;

struct waf_server {
    struct waf_pool *pool;
    void (*on_stopped)(struct waf_server *server);

    struct listener *listener; /* NULL: not started, or stopping */
    struct waf_connection *connections;
    size_t charged; /* bytes of the memory budget in use */
    struct log_limit failures;
};

/* The first two members must be set. */
MUST_CHECK int waf_server_start(struct waf_server *server, struct err_info *err);

/* Stops listening, and calls on_stopped when the checks that have arrived are answered. */
void waf_server_stop(struct waf_server *server);

#endif
