/*
 * Many servers read //admin, /admin%2Fx or /admin;x as a path below /admin. Such a spelling must
 * not reach them through a route that is more open than that of /admin. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_MATCH_PATH_GUARD_H
#define SKEIN_NODE_PROXY_MATCH_PATH_GUARD_H

#include "node/proxy/exchange/exchange.h"

/* Returns whether another reading of the path belongs to a route that restricts this client. */
bool path_evades_guard(struct exchange *exchange, const struct exchange_request *request,
                       const struct uri_path *path);

#endif
