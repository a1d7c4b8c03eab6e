/*
 * TLS of clients, as far as their connections know of it: the handshake, what it came to, and a
 * session ticket for who waits long. Bytes are the socket's business (sock_tls.h).
 */
#include "node/base/mem.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/client/h2.h"
#include "node/proxy/io/sock_tls.h"
#include "node/proxy/worker/proxy_int.h"

static void end_handshake(struct client *client, enum stat_id stat)
{
    struct worker *worker = client->sock.worker;
    client->tls->counted = false;
    atomic_fetch_sub_explicit(&worker->proxy->handshakes, 1, memory_order_relaxed);
    stat_add(&worker->stats, stat, 1);
}

void client_tls_opened(struct client *client)
{
    struct client_tls *tls = client->tls;
    struct tls_facts facts;
    tls_engine_facts(tls->engine, &facts);
    tls->took_ns = uv_hrtime() - tls->start_ns;
    end_handshake(client, facts.resumed ? STAT_TLS_RESUMED : STAT_TLS_FULL);
    shake_done(client->acceptor, facts.version, facts.resumed, tls->took_ns);
    if (facts.h2) {
        h2_begin(client);
    }
}

void client_tls_closed(struct client *client)
{
    const struct client_tls *tls = client->tls;
    if (!tls->counted) {
        return;
    }
    struct shake_end end = {
        .acceptor = client->acceptor,
        .client = &client->addr,
        .began = true,
        .server_name = tls->server_name,
        .failure = tls->failure != SHAKE_NONE ? tls->failure : SHAKE_CLOSED,
        .start_ns = tls->start_ns,
    };
    if (client->sock.tls->job == NULL) {
        const struct tls_engine *eng = tls->engine;
        const char *verify = tls_engine_verify_text(eng);
        end.why = verify[0] != '\0' ? verify : tls_engine_error(eng);
        if (tls->failure == SHAKE_NONE) {
            end.failure = shake_of(tls_engine_failure(eng), tls_engine_peer_alert(eng));
        }
    }
    end_handshake(client, STAT_TLS_FAILED);
    shake_failed(client->sock.worker, &end);
}

void client_give_up(struct client *client, enum shake_failure failure)
{
    if (UNLIKELY(client->tls != NULL)) {
        client->tls->failure = failure;
    }
}

/* Who waits long for a first response has its ticket before (client_timeout): should it give up and
 * come again, as many do when endpoints are slow, that costs no full handshake. */
void client_tls_first_request(struct client *client)
{
    client->tls->fresh = false;
    worker_deadline(client->sock.worker, &client->timer,
                    MIN(client->client_ms, (uint32_t)CLIENT_TICKET_MS));
}

bool client_any_established(struct worker *worker)
{
    enum { ESTABLISHED_NS = 1000 * 1000 * 1000 };
    const struct client *oldest = worker->clients;
    return oldest != NULL &&
           (oldest->tls == NULL || worker_turn_ns(worker) - oldest->tls->start_ns > ESTABLISHED_NS);
}

static struct client_tls *make(struct worker *worker, const struct client_secure *secure)
{
    size_t name_size = strlen(secure->server_name) + 1;
    struct client_tls *tls = mem_new(sizeof(*tls) + name_size);
    tls->engine = secure->engine;
    memcpy(tls->policy, tls_policy_digest(secure->policy), TLS_DIGEST_BYTES);
    memcpy(tls->server_name, secure->server_name, name_size);
    tls->start_ns = worker_turn_ns(worker);
    tls->counted = tls->fresh = true;
    return tls;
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
    client->tls = make(worker, secure);
    shake_begin(origin->acceptor);
    atomic_fetch_add_explicit(&worker->proxy->handshakes, 1, memory_order_relaxed);
    sock_start_tls(&client->sock, secure->engine, TLS_SERVER);
    client->sock.tls->forwarded = origin->acceptor->hop;
    sock_tls_input(&client->sock, bytes, len);
    sock_start(&client->sock);
}
