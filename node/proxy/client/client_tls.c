/*
 * TLS of clients, as far as their connections know of it: the handshake, what it came to, and a
 * session ticket for who waits long. Bytes are the socket's business (sock_tls.h).
 */
#include "node/proxy/client/client_int.h"
#include "node/proxy/client/h2.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/io/sock_tls.h"
#include "node/proxy/worker/proxy_int.h"

void client_tls_opened(struct client *client)
{
    if (tls_client_opened(client->sock.worker, client->conn.acceptor, client->conn.tls)) {
        h2_begin(client);
    }
}

void client_tls_closed(struct client *client)
{
    if (client->conn.tls->counted) {
        tls_client_failed(client->sock.worker, client->conn.acceptor, &client->conn.addr,
                          client->conn.tls, client->sock.tls->job == NULL);
    }
}

void client_give_up(struct client *client, enum shake_failure failure)
{
    if (UNLIKELY(client->conn.tls != NULL)) {
        client->conn.tls->failure = failure;
    }
}

/* Who waits long for a first response has its ticket before (client_timeout): should it give up and
 * come again, as many do when endpoints are slow, that costs no full handshake. */
void client_tls_first_request(struct client *client)
{
    client->conn.tls->fresh = false;
    worker_deadline(client->sock.worker, &client->timer,
                    MIN(client->client_ms, (uint32_t)CLIENT_TICKET_MS));
}

bool client_any_established(struct worker *worker)
{
    enum { ESTABLISHED_NS = 1000 * 1000 * 1000 };
    const struct client_conn *oldest = worker->clients;
    return oldest != NULL &&
           (oldest->tls == NULL || worker_turn_ns(worker) - oldest->tls->start_ns > ESTABLISHED_NS);
}

void client_accept_tls(struct worker *worker, const struct client_origin *origin,
                       const struct client_secure *secure, const char *bytes, size_t len)
{
    struct client *client = client_begin(worker, origin, true);
    if (client == NULL) {
        tls_engine_free(secure->engine);
        shake_failed(worker, &(const struct shake_end){
                                 .acceptor = origin->acceptor,
                                 .client = origin->peer,
                                 .server_name = secure->server_name,
                                 .failure = SHAKE_LIMIT,
                             });
        return;
    }
    client->conn.tls = tls_client_new(worker, origin->acceptor, secure->engine, secure->policy,
                                      secure->server_name);
    sock_start_tls(&client->sock, secure->engine, TLS_SERVER);
    client->sock.tls->forwarded = origin->acceptor->hop;
    sock_tls_input(&client->sock, bytes, len);
    sock_start(&client->sock);
}
