/*
 * Sends the first datagrams of a QUIC connection to an owner of its host.
 *
 * Once the client has heard from the owner it uses the owner's connection IDs, which need no state
 * here (quic_steer.h). Until then this worker remembers the client's own ID. A client that repeats
 * its first flight has heard nothing, so the next owner gets it, and in the end this node serves
 * it.
 *
 * Each node may send an address that is not validated three times what it has received (RFC 9000
 * 8.1). So the first flight goes to another node only after the client has sent as many bytes
 * again, which no node gets.
 */
#include "node/base/hashtable.h"
#include "node/proxy/quic/conn.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/tcp/tcp_rule.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/worker/host_tally.h"
#include "node/proxy/worker/proxy_int.h"

#include <utlist.h>

enum {
    HELD_BYTES_MAX = 24576, /* the largest ClientHello in full datagrams */
    HELD_OVERHEAD = 256,    /* so that the number of small datagrams is bounded too */
    RELAYS_MAX = 4096,      /* of a worker; the oldest makes room */
    RELAY_MS = 8000,
    SILENCE_MS = 250,     /* a client's first retransmission comes later than this */
    LAST_OWNER_MS = 2500, /* covers a lost first flight, for which the owner is not to blame */
    OWNERS_MAX = 2,
    CANDIDATES_MAX = 16,
};

struct quic_relay {
    ngtcp2_cid cid;
    struct quic_held *held;
    struct datagram_path path;
    uint64_t table;
    uint64_t began_ms;
    uint64_t sent_ms;  /* to the present owner */
    size_t owed_bytes; /* by the client, before another node gets the first flight */
    struct addr owners[OWNERS_MAX];
    size_t owner_count;
    UT_hash_handle hh;
    char server_name[];
};

bool quic_hold(struct quic_held **list, const struct datagram *datagram)
{
    size_t total = datagram->len;
    for (; *list != NULL; list = &(*list)->next) {
        total += (*list)->len + HELD_OVERHEAD;
    }
    if (total > HELD_BYTES_MAX) {
        return false;
    }
    *list = mem_new(sizeof(**list) + datagram->len);
    (*list)->len = datagram->len;
    memcpy((*list)->bytes, datagram->bytes, datagram->len);
    return true;
}

void quic_held_free(struct quic_held *list)
{
    for (struct quic_held *next = NULL; list != NULL; list = next) {
        next = list->next;
        mem_free(list);
    }
}

static void forget(struct quic_worker *quic, struct quic_relay *relay)
{
    HASH_DEL(quic->relays, relay);
    quic_held_free(relay->held);
    mem_free(relay);
}

void quic_relays_stop(struct quic_worker *quic)
{
    struct quic_relay *relay, *next;
    HASH_ITER (hh, quic->relays, relay, next) {
        forget(quic, relay);
    }
    wheel_clear(&quic->worker->io.wheel, &quic->relay_timer.entry);
}

static void on_timeout(struct wheel_timer *timer)
{
    struct quic_worker *quic = CONTAINER_OF(timer, struct quic_worker, relay_timer);
    struct quic_relay *relay, *next;
    HASH_ITER (hh, quic->relays, relay, next) {
        if (relay->began_ms + RELAY_MS > worker_now(quic->worker)) {
            worker_deadline(quic->worker, &timer->entry, RELAY_MS / 4);
            return;
        }
        forget(quic, relay);
    }
}

static struct quic_datagram replay(const struct quic_relay *relay, const struct quic_held *held)
{
    return (struct quic_datagram){.datagram = {relay->path, held->bytes, held->len},
                                  .table = relay->table};
}

static const struct endpoint *pick_owner(struct worker *worker, const struct quic_relay *relay,
                                         struct backend *owners)
{
    const struct endpoint_set *set = backend_endpoints(owners);
    struct endpoint *tried[CANDIDATES_MAX];
    uint64_t turn = rng_next(&worker->io.rng) % UINT32_MAX;
    struct balance_ask ask = {.rng = &worker->io.rng,
                              .turn = &turn,
                              .now_ms = worker_now(worker),
                              .hash = rng_next(&worker->io.rng),
                              .tried = tried};
    for (size_t i = 0; i < relay->owner_count; i++) {
        const struct set_entry *entry = set_find_addr(set, ENDPOINT_IP(relay->owners[i]));
        if (entry != NULL) {
            tried[ask.tried_count++] = entry->endpoint;
        }
    }
    while (relay->owner_count < OWNERS_MAX && ask.tried_count < CANDIDATES_MAX) {
        bool is_full = false;
        struct endpoint *owner = balance_pick(set, &ask, &is_full);
        if (owner == NULL || datagram_hop_reach(worker, &owner->addr) != REACH_NONE) {
            return owner;
        }
        tried[ask.tried_count++] = owner;
    }
    return NULL;
}

static bool still_owes(struct quic_relay *relay, size_t paid)
{
    relay->owed_bytes -= MIN(relay->owed_bytes, paid);
    return relay->owed_bytes != 0;
}

/* Moves on to another owner if there is one. `repeated` is the client's retransmission, or NULL at
 * first. Returns false if this node must serve the flight: no owner is left, or the host is no
 * longer another node's. */
static bool try_next_owner(struct worker *worker, struct quic_relay *relay,
                           const struct quic_datagram *repeated)
{
    worker_online(worker);
    const struct host *host =
        hosts_find_tls(&worker->catalog->hosts, relay->table, relay->server_name);
    const struct rule *rule = host != NULL && host->tls != NULL && host->tls->passthrough != NULL
                                  ? tcp_rule_of(host->tls->passthrough)
                                  : NULL;
    size_t paid = repeated != NULL ? repeated->datagram.len : 0;
    if (rule == NULL || rule->forward == NULL) {
        return still_owes(relay, paid);
    }
    if (relay->owner_count == 0) {
        forwarding_count(rule->forward, worker->io.idx, FORWARD_SENT, HOP_TLS);
        host_tally_add(worker, relay->table, host, 0);
    }
    const struct endpoint *owner = pick_owner(worker, relay, rule->targets[0].backend);
    if (owner == NULL && relay->owner_count != 0 &&
        worker_now(worker) - relay->sent_ms < LAST_OWNER_MS &&
        datagram_hop_reach(worker, &relay->owners[relay->owner_count - 1]) != REACH_NONE) {
        quic_relay(worker, &relay->owners[relay->owner_count - 1], repeated);
        return true;
    }
    if (still_owes(relay, paid)) {
        return true;
    }
    if (owner == NULL) {
        forwarding_count(rule->forward, worker->io.idx, FORWARD_FAILED, HOP_TLS);
        return false;
    }
    forwarding_count_zone(rule->forward, worker->io.idx, owner, HOP_TLS);
    relay->owners[relay->owner_count++] = owner->addr;
    relay->sent_ms = worker_now(worker);
    for (const struct quic_held *held = relay->held; held != NULL; held = held->next) {
        const struct quic_datagram in = replay(relay, held);
        quic_relay(worker, &owner->addr, &in);
        relay->owed_bytes += held->len;
    }
    return true;
}

bool quic_relay_begin(struct quic_conn *conn, const char *server_name)
{
    struct worker *worker = conn->mux.worker;
    struct quic_worker *quic = worker->quic;
    size_t name_size = strlen(server_name) + 1;
    struct quic_relay *relay = mem_new(sizeof(*relay) + name_size);
    memcpy(relay->server_name, server_name, name_size);
    relay->cid = conn->opening->first_cid;
    relay->held = conn->opening->held;
    relay->path = conn->path;
    relay->table = conn->client.acceptor->table;
    relay->began_ms = worker_now(worker);
    if (!try_next_owner(worker, relay, NULL)) {
        mem_free(relay);
        return false;
    }
    conn->opening->held = NULL;
    if (quic->relays == NULL) {
        quic->relay_timer.entry.kind = WHEEL_CALLBACK;
        quic->relay_timer.on_timeout = on_timeout;
        worker_deadline(worker, &quic->relay_timer.entry, RELAY_MS);
    }
    unsigned hash = (unsigned)quic_hash(quic, relay->cid.data, relay->cid.datalen);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, quic->relays, relay->cid.data, relay->cid.datalen, hash, relay);
    if (HASH_COUNT(quic->relays) > RELAYS_MAX) {
        forget(quic, quic->relays);
    }
    return true;
}

static void serve_here(struct worker *worker, const struct quic_relay *relay,
                       struct acceptor *acceptor)
{
    struct quic_datagram in = replay(relay, relay->held);
    in.acceptor = acceptor;
    struct quic_conn *conn = quic_accept(worker, &in, false);
    for (const struct quic_held *held = relay->held->next;
         held != NULL && conn != NULL && conn->state != QUIC_CLOSED; held = held->next) {
        in = replay(relay, held);
        quic_conn_receive(conn, &in.datagram);
    }
}

bool quic_relay_continue(struct worker *worker, const struct quic_datagram *in, const uint8_t *cid,
                         size_t cid_len)
{
    struct quic_worker *quic = worker->quic;
    struct quic_relay *relay = NULL;
    unsigned hash = (unsigned)quic_hash(quic, cid, cid_len);
    HASH_FIND_BYHASHVALUE(hh, quic->relays, cid, cid_len, hash, relay);
    if (relay == NULL) {
        return false;
    }
    if (in->acceptor->hop || in->table != relay->table ||
        addr_compare(&in->datagram.path.peer, &relay->path.peer) != 0) {
        return true; /* it is dropped */
    }
    bool is_repeated = in->datagram.len >= NGTCP2_MAX_UDP_PAYLOAD_SIZE &&
                       worker_now(worker) - relay->sent_ms >= SILENCE_MS;
    if (!is_repeated) {
        quic_relay(worker, &relay->owners[relay->owner_count - 1], in);
    } else if (!try_next_owner(worker, relay, in)) {
        serve_here(worker, relay, in->acceptor);
        forget(quic, relay);
    }
    return true;
}
