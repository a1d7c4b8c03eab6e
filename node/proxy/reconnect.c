/*
 * Asks HTTP clients to reconnect, because their connection has reached its maximum age, another
 * node now serves its host, or its host needs another handshake.
 */
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/proxy/api/proxy_host_traffic.h"
#include "node/proxy/client/client.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/exchange/tls_changes.h"
#include "node/proxy/quic/quic.h"
#include "node/proxy/route/local_copy.h"
#include "node/proxy/thread.h"
#include "node/proxy/worker/proxy_int.h"

#include <stdlib.h>
#include <string.h>

static uint32_t age_of(struct worker *worker, const struct client_conn *conn)
{
    return (uint32_t)worker_now(worker) - conn->opened_ms;
}

/* Pooled connections of other nodes stay, and so do those that carry an NTLM or Negotiate login. */
static void ask_to_reconnect(struct client_conn *conn)
{
    struct client *client = client_of_conn(conn);
    if (conn->bindings.head != NULL) {
        return;
    }
    if (client != NULL && client->state == CLIENT_H2) {
        client_drain_relayed(client, false);
    } else if (client != NULL) {
        client->should_reconnect = !client->noted;
    } else if (quic_has_had_request(conn)) {
        conn->ops->drain(conn, false);
    }
}

void reconnect_old_clients(struct worker *worker)
{
    uint32_t limit_ms = worker_defaults(worker)->connection_age_ms;
    uint32_t jitter_ms = limit_ms / 5;
    if (limit_ms == 0) {
        return;
    }
    /* The list begins with the oldest connection. */
    for (struct client_conn *conn = worker->clients, *next = NULL;
         conn != NULL && age_of(worker, conn) >= limit_ms - jitter_ms; conn = next) {
        next = conn->next;
        uint64_t early_ms = hash_mix64((uintptr_t)conn ^ conn->opened_ms) % (jitter_ms + 1);
        if (age_of(worker, conn) >= limit_ms - early_ms) {
            ask_to_reconnect(conn);
        }
    }
}

struct moves_mail {
    size_t count;
    struct client_move moves[]; /* sorted */
};

static int compare_moves(const void *left, const void *right)
{
    const struct client_move *a = left;
    const struct client_move *b = right;
    return (a->clients > b->clients) - (a->clients < b->clients);
}

static bool must_move(struct worker *worker, const struct client_conn *conn,
                      const struct moves_mail *mail)
{
    uint64_t table = conn->acceptor->table;
    const struct host *host =
        hosts_find_tls(&worker->catalog->hosts, table, conn->tls->server_name);
    if (host == NULL || (conn->tls->relay == 0 && !host_is_forwarded(host))) {
        return false; /* a direct client of an owner has no better place */
    }
    char name[PROXY_HOST_MAX + 1];
    const struct host_clients clients = {table, host_format(host, name), conn->tls->relay};
    const struct client_move key = {.clients = host_clients_hash(&clients)};
    const struct client_move *move =
        bsearch(&key, mail->moves, mail->count, sizeof(key), compare_moves);
    return move != NULL && age_of(worker, conn) >= move->age_ms;
}

static void moves_on_mail(struct worker *worker, const void *mail)
{
    worker_online(worker);
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        next = conn->next;
        if (conn->tls != NULL && must_move(worker, conn, mail)) {
            ask_to_reconnect(conn);
        }
    }
}

void proxy_move_clients(struct proxy *proxy, const struct client_move *moves, size_t count)
{
    if (count == 0) {
        return;
    }
    size_t size = sizeof(struct moves_mail) + count * sizeof(*moves);
    struct moves_mail *mail = mem_new(size);
    mail->count = count;
    memcpy(mail->moves, moves, count * sizeof(*moves));
    qsort(mail->moves, count, sizeof(*moves), compare_moves);
    workers_call_mt(proxy, moves_on_mail, mail, size);
    mem_free(mail);
}

static bool needs_handshake(struct worker *worker, struct client_conn *conn)
{
    struct client *client = client_of_conn(conn);
    struct addr local = {0};
    if (conn->tls == NULL || conn->tls->counted) {
        return false;
    }
    if (conn->tls->server_name[0] == '\0') {
        if (client == NULL) {
            return false; /* HTTP/3 clients repeat the request that is then refused */
        }
        client_local(client, &local);
    }
    return tls_changes_need_handshake(worker, conn->acceptor->table, conn->tls, &local);
}

/* The next request would be refused. A pool that sees the end before that loses no request. */
static void tls_change_on_mail(struct worker *worker, UNUSED const void *arg)
{
    worker_online(worker);
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        struct client *client = client_of_conn(conn);
        next = conn->next;
        if (!needs_handshake(worker, conn)) {
            continue;
        }
        if (client != NULL && client->state == CLIENT_H2) {
            h2_mux_ops.shut_down(&client->h2->mux, true);
        } else {
            conn->ops->drain(conn, true);
        }
    }
}

void reconnect_after_tls_change(struct proxy *proxy)
{
    if (proxy->has_new_tls_demand && !proxy->catalog.in_transaction) {
        proxy->has_new_tls_demand = false;
        workers_call_mt(proxy, tls_change_on_mail, NULL, 0);
    }
}
