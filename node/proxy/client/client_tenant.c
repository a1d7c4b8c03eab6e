/*
 * Finds the tenant of a new plaintext connection before its request is routed. A busy worker can
 * then queue even the first request, which may be costly, in that tenant's share of the time.
 */
#include "node/proxy/client/client_int.h"
#include "node/proxy/worker/proxy_int.h"

/* Leaves the input in the socket. Returns 0 if it is not yet a whole head for a known host. */
static uint64_t peek_tenant(const struct client *client)
{
    struct worker *worker = client->sock.worker;
    const struct proxy_defaults *defaults = worker_defaults(worker);
    const struct h1_limits limits = {
        .head_bytes = defaults->header_bytes_max,
        .field_count = defaults->header_count_max,
        .target_bytes = defaults->uri_bytes_max,
    };
    struct h1_scan scan = {0};
    struct h1_head *head = &worker->request;
    char *bytes = worker->io.scratch;
    size_t len = sock_peek(&client->sock, bytes, IO_SCRATCH_BYTES);
    if (len == 0 || h1_parse_request(&scan, bytes, len, &limits, head) != RC_OK ||
        head->host.len == 0) {
        return 0;
    }
    const struct host *host = hosts_find_in(&worker->catalog->hosts, client->conn.acceptor->table,
                                            false, head->host_name, head->host_name_len);
    return host != NULL && host->rules.count != 0 ? host->rules.rules[0].route->tenant : 0;
}

bool client_joins_tenant(struct client *client)
{
    uint64_t tenant = client->noted || client->sock.tls != NULL ? 0 : peek_tenant(client);
    if (tenant == 0) {
        return false;
    }
    sock_start(&client->sock); /* the poller reports the input that has arrived */
    if (client->sock.watched) {
        time_shares_assign(&client->sock.worker->io.poller.shares, &client->sock.item, tenant);
    }
    return true;
}
