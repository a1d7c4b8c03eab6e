/*
 * Issues connection IDs, passes datagrams to the worker that their ID names, and sends stateless
 * resets.
 *
 * No datagram can loop. Only one that came directly from a client goes to another node, and one
 * that was steered to a worker goes nowhere else.
 */
#include "node/proxy/quic/quic_steer.h"

#include "node/base/mem.h"
#include "node/proxy/quic/quic_ingress.h"
#include "node/proxy/quic/quic_ports.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/datagram_hub.h"
#include "node/proxy/worker/datagram_group.h"

enum {
    RESET_MIN = 5 + QUIC_RESET_TOKEN_BYTES, /* RFC 9000, section 10.3 */
    RESET_MAX = 64,
    RESET_PERIOD_MS = 100,
    RESETS_PER_PERIOD = 1000, /* of one worker */
};

_Static_assert(QUIC_RELAYED_DATAGRAM_MAX + ENVELOPE_OVERHEAD == QUIC_DATAGRAM_MAX, "one packet");

/* A datagram whose connection ID was issued in this cluster. */
struct steered {
    struct envelope envelope;
    const uint8_t *cid;
    struct quic_issuer issuer;
    struct datagram_key *key;
};

struct quic_steering *quic_steering_of(struct worker *worker)
{
    if (UNLIKELY(worker->steering == NULL)) {
        worker->steering = mem_new(sizeof(*worker->steering));
        worker->steering->next_serial = rng_secret_u64();
    }
    return worker->steering;
}

void quic_steering_stop(struct worker *worker)
{
    if (worker->steering != NULL) {
        quic_links_free(worker->steering->links);
        MEM_FREE(worker->steering);
    }
}

static void receive_steered(struct worker *worker, const struct envelope *envelope)
{
    const struct quic_datagram in = {
        .datagram = envelope->datagram, .table = envelope->key, .was_steered = true};
    quic_receive(worker, &in);
}

static struct quic_links *links_of(struct worker *worker)
{
    struct quic_steering *steering = quic_steering_of(worker);
    if (UNLIKELY(steering->links == NULL)) {
        steering->links = quic_links_new(worker, receive_steered);
    }
    return steering->links;
}

bool quic_cid_issue(struct worker *worker, uint8_t ret_cid[QUIC_CID_BYTES],
                    uint8_t ret_token[QUIC_RESET_TOKEN_BYTES])
{
    if (worker->stopping) {
        return false;
    }
    const struct quic_issuer self = {worker->proxy->hub->tag, worker->datagram_hop->generation,
                                     (uint8_t)worker->io.idx};
    (void)quic_links_listen(links_of(worker), &self); /* only an upgrade needs it */
    const struct datagram_key *key = &datagram_hub_keys(worker)->items[0];
    quic_cid_encode(key, &self, worker->steering->next_serial++, ret_cid);
    quic_cid_reset_token(key, ret_cid, ret_token);
    return true;
}

/* ---- sending ---- */

void quic_send(struct worker *worker, const struct datagram_path *path, const uint8_t *bytes,
               size_t len, size_t segment)
{
    if (path->via.sa.sa_family == AF_UNSPEC) {
        if (!datagram_send(worker, path, bytes, len, segment)) {
            hub_count(worker, HUB_NO_PORT);
        }
        return;
    }
    struct envelope response = {.kind = ENVELOPE_QUIC_RESPONSE, .datagram.path = *path};
    for (size_t at = 0; at < len; at += response.datagram.len) {
        response.datagram.bytes = bytes + at;
        response.datagram.len = segment != 0 ? MIN(segment, len - at) : len;
        datagram_hop_send(worker, &path->via, &response);
    }
}

void quic_relay(struct worker *worker, const struct addr *owner, const struct quic_datagram *in)
{
    const struct envelope envelope = {
        .kind = ENVELOPE_QUIC_OPEN, .key = in->table, .datagram = in->datagram};
    if (datagram_hop_relay(worker, owner, &envelope)) {
        hub_count(worker, HUB_TO_OWNER);
    }
}

/* ---- stateless resets ---- */

static bool may_send_reset(struct worker *worker)
{
    struct quic_steering *steering = quic_steering_of(worker);
    uint64_t period = worker_now(worker) / RESET_PERIOD_MS;
    if (steering->reset_period != period) {
        steering->reset_period = period;
        steering->resets_sent = 0;
    }
    if (steering->resets_sent == RESETS_PER_PERIOD) {
        hub_count(worker, HUB_RESET_LIMIT);
        return false;
    }
    steering->resets_sent++;
    return true;
}

/*
 * Call this only if the connection certainly does not exist, because anyone who sees the token can
 * end it (RFC 9000, section 21.11). A reset is smaller than its trigger, so two servers cannot
 * exchange them forever. Returns false for a long header, which may open a connection instead.
 */
static bool send_reset(struct worker *worker, const struct steered *steered, enum hub_stat reason)
{
    const struct datagram *trigger = &steered->envelope.datagram;
    if (!quic_has_short_header(trigger)) {
        return false;
    }
    if (trigger->len > RESET_MIN && may_send_reset(worker)) {
        uint8_t packet[RESET_MAX];
        size_t len = MIN(trigger->len - 1, sizeof(packet));
        rng_secret(packet, len - QUIC_RESET_TOKEN_BYTES);
        packet[0] = (uint8_t)(0x40 | (packet[0] & 0x3f));
        quic_cid_reset_token(steered->key, steered->cid, packet + len - QUIC_RESET_TOKEN_BYTES);
        quic_send(worker, &trigger->path, packet, len, len);
        hub_count(worker, reason);
    }
    return true;
}

/* ---- steering; each function returns what quic_steer returns ---- */

/* A node keeps no state for the connections that it relays. Only silence tells a drain that their
 * transfers are over. */
static void note_relaying(struct worker *worker)
{
    enum { SILENCE_MS = 3000 };
    atomic_store_explicit(&worker->quic_relaying_until_ms, worker_now(worker) + SILENCE_MS,
                          memory_order_relaxed);
}

static bool steer_to_node(struct worker *worker, const struct steered *steered)
{
    const struct datagram *datagram = &steered->envelope.datagram;
    struct addr to;
    if (datagram->path.via.sa.sa_family != AF_UNSPEC) {
        hub_count(worker, HUB_MISDIRECTED);
        return quic_has_short_header(datagram);
    }
    switch (datagram_hop_locate(worker, steered->issuer.tag, &to)) {
    case DATAGRAM_NODE_REACHABLE:
        datagram_hop_send(worker, &to, &steered->envelope);
        quic_port_note_use(worker, &datagram->path.local);
        note_relaying(worker);
        hub_count(worker, HUB_TO_NODE);
        return true;
    case DATAGRAM_NODE_GONE:
        return send_reset(worker, steered, HUB_RESET_NODE);
    case DATAGRAM_NODE_UNREACHABLE: /* a reset would reveal the token of a live connection */
        break;
    }
    hub_count(worker, HUB_UNREACHABLE);
    return quic_has_short_header(datagram); /* a client's random ID can decode by chance */
}

static bool steer_to_process(struct worker *worker, const struct steered *steered)
{
    int rc = quic_links_send(links_of(worker), &steered->issuer, steered->key, &steered->envelope);
    if (rc == RC_NOT_FOUND) {
        return send_reset(worker, steered, HUB_RESET_PROCESS);
    }
    if (rc == RC_OK) {
        quic_port_note_use(worker, &steered->envelope.datagram.path.local);
        hub_count(worker, HUB_TO_PROCESS);
    } else {
        hub_count(worker, rc == RC_TOO_BIG ? HUB_TOO_BIG : HUB_QUEUE_FULL);
    }
    return true;
}

static bool is_in_this_process(const struct proxy *proxy, const struct quic_issuer *issuer)
{
    return issuer->tag == proxy->hub->tag && issuer->worker < proxy->worker_count &&
           issuer->generation == proxy->workers[issuer->worker]->datagram_hop->generation;
}

static bool is_this_worker(const struct worker *worker, const struct quic_issuer *issuer)
{
    return issuer->worker == worker->io.idx && is_in_this_process(worker->proxy, issuer);
}

static bool steer_elsewhere(struct worker *worker, const struct steered *steered)
{
    if (steered->issuer.tag != worker->proxy->hub->tag) {
        return steer_to_node(worker, steered);
    }
    if (!is_in_this_process(worker->proxy, &steered->issuer)) {
        return steer_to_process(worker, steered);
    }
    if (envelope_mail_send(worker, steered->issuer.worker, &steered->envelope)) {
        hub_count(worker, HUB_TO_WORKER);
    }
    return true;
}

bool quic_steer(struct worker *worker, const struct quic_datagram *in, const uint8_t *cid,
                size_t cid_len)
{
    struct steered steered = {
        .envelope = {.kind = ENVELOPE_QUIC, .key = in->table, .datagram = in->datagram},
        .cid = cid};
    steered.key = quic_cid_decode(datagram_hub_keys(worker), cid, cid_len, &steered.issuer);
    if (steered.key == NULL) {
        return false;
    }
    if (is_this_worker(worker, &steered.issuer)) {
        return send_reset(worker, &steered, HUB_RESET_CONNECTION);
    }
    if (in->was_steered) {
        hub_count(worker, HUB_MISDIRECTED);
        return true;
    }
    return steer_elsewhere(worker, &steered);
}

void quic_steer_envelope(struct worker *worker, const struct envelope *envelope)
{
    struct steered steered = {.envelope = *envelope, .cid = quic_cid_find(&envelope->datagram)};
    if (steered.cid != NULL) {
        steered.key = quic_cid_decode(datagram_hub_keys(worker), steered.cid, QUIC_CID_BYTES,
                                      &steered.issuer);
    }
    if (steered.key == NULL || steered.issuer.tag != worker->proxy->hub->tag) {
        hub_count(worker, HUB_MISDIRECTED);
    } else if (is_this_worker(worker, &steered.issuer)) {
        receive_steered(worker, envelope);
    } else {
        (void)steer_elsewhere(worker, &steered); /* a steered datagram opens no connection */
    }
}
