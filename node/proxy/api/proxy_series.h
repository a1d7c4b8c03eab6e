/*
 * Lists the routes and backends that have metrics of their own.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_SERIES_H
#define SKEIN_NODE_PROXY_API_PROXY_SERIES_H

struct proxy;

/* `name` is the value of the label `route` or `backend`. */
typedef void series_visit(void *arg, const char *name);

/* Both follow the decisions of the latest proxy_metrics. */
void proxy_each_route_series(struct proxy *proxy, series_visit *visit, void *arg);
void proxy_each_backend_series(const struct proxy *proxy, series_visit *visit, void *arg);

#endif
