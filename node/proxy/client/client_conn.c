/*
 * The list of a worker's HTTP client connections.
 */
#include "node/proxy/client/client_conn.h"

#include "node/proxy/limits/limiter.h"

#include <utlist.h>

void client_conn_open(struct worker *worker, struct client_conn *conn)
{
    counter_add(&conn->acceptor->open, 1);
    conn->opened_ms = (uint32_t)worker_now(worker);
    DL_APPEND(worker->clients, conn);
    worker_client_opened(worker);
}

void client_conn_close(struct worker *worker, struct client_conn *conn)
{
    limiter_leave(conn->place);
    conn->place = NULL;
    DL_DELETE(worker->clients, conn);
    worker_client_closed(worker);
    counter_add(&conn->acceptor->open, UINT64_MAX); /* one less */
    binding_list_close(&conn->bindings);
}

void client_conns_drain(struct worker *worker)
{
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        next = conn->next;
        conn->ops->drain(conn, false);
    }
}

void client_conns_abort(struct worker *worker)
{
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        next = conn->next;
        conn->ops->abort(conn);
    }
}

void client_conns_list_holders(struct worker *worker, enum overload_resource resource,
                               struct holder_list *list)
{
    for (struct client_conn *conn = worker->clients; conn != NULL; conn = conn->next) {
        conn->ops->list_holders(conn, resource, list);
    }
}
