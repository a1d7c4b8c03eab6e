/*
 * Listens for the workers of other processes, and connects to them on demand.
 */
#include "node/proxy/quic/quic_steer.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/base/uninitialized.h"
#include "node/proxy/io/abstract_socket.h"
#include "node/proxy/udp/datagram_hub.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum {
    OUTGOING_MAX = PROXY_WORKERS_MAX,
    INCOMING_MAX = 2 * PROXY_WORKERS_MAX,
    UNAUTHENTICATED_MAX = 8, /* incoming links that have not sent a valid envelope yet */
    MESSAGE_MAX = 9000 + ENVELOPE_OVERHEAD, /* holds a datagram of a jumbo frame */
    CALLS_PER_EVENT = 64,
    RECONNECT_MS = 1000,
};

struct quic_link {
    struct poller_item item;
    struct quic_links *links;
    int fd; /* -1: closed */
    bool is_authenticated;
    bool was_refused;
    struct quic_issuer to; /* of an outgoing link */
    uint64_t since_ms;     /* when it was connected, refused or accepted */
};

struct quic_links {
    struct worker *worker;
    void (*on_envelope)(struct worker *worker, const struct envelope *envelope);
    struct quic_link listener;
    struct quic_link outgoing[OUTGOING_MAX];
    struct quic_link incoming[INCOMING_MAX];
};

static void link_close(struct quic_link *link)
{
    if (link->fd >= 0) {
        poller_remove(&link->links->worker->io.poller, link->fd, &link->item);
        (void)close(link->fd); /* the other side still gets what is queued */
    }
    link->fd = -1;
    link->is_authenticated = link->was_refused = false;
}

static const char *link_name(const struct quic_issuer *issuer, char name[ABSTRACT_NAME_MAX])
{
    (void)snprintf(name, ABSTRACT_NAME_MAX, "skein-quic-%08x-%06x-%u", issuer->tag,
                   issuer->generation, issuer->worker);
    return name;
}

/* ---- receiving ---- */

/* Handles one message. Returns false if there was none, or if the link is closed now. */
static bool read_message(struct quic_link *link)
{
    struct worker *worker = link->links->worker;
    uint8_t sealed[MESSAGE_MAX] UNINITIALIZED;
    uint8_t opened[MESSAGE_MAX] UNINITIALIZED;
    ssize_t len = abstract_socket_receive(link->fd, sealed, sizeof(sealed));
    if (len <= 0) {
        if (len == 0 || (errno != EAGAIN && errno != EINTR)) {
            link_close(link);
        }
        return false;
    }
    const struct envelope_context context = {datagram_hub_keys(worker), NULL, time_wall_ms()};
    struct envelope envelope;
    int rc = envelope_open(&context, sealed, (size_t)len, opened, &envelope);
    if (rc != RC_OK || envelope.kind != ENVELOPE_QUIC) {
        hub_count_refusal(worker, rc);
        link_close(link);
        return false;
    }
    link->is_authenticated = true;
    link->links->on_envelope(worker, &envelope);
    worker_settle(worker);
    return true;
}

static void on_incoming(struct poller_item *item, UNUSED uint32_t events)
{
    struct quic_link *link = CONTAINER_OF(item, struct quic_link, item);
    for (size_t i = 0; i < CALLS_PER_EVENT && read_message(link); i++) {
    }
}

/* Silent connections of other users replace each other, and so hold few descriptors. */
static struct quic_link *incoming_slot(struct quic_links *links)
{
    struct quic_link *unused = NULL;
    struct quic_link *oldest = NULL;
    size_t unauthenticated = 0;
    for (size_t i = 0; i < INCOMING_MAX; i++) {
        struct quic_link *link = &links->incoming[i];
        if (link->fd < 0) {
            unused = link;
        } else if (!link->is_authenticated) {
            unauthenticated++;
            oldest = oldest == NULL || link->since_ms < oldest->since_ms ? link : oldest;
        }
    }
    if (oldest != NULL && (unused == NULL || unauthenticated >= UNAUTHENTICATED_MAX)) {
        link_close(oldest);
        return oldest;
    }
    return unused;
}

/* The listener is edge-triggered, so that a lack of descriptors does not keep the worker busy. */
static void on_connect(struct poller_item *item, UNUSED uint32_t events)
{
    struct quic_links *links = CONTAINER_OF(item, struct quic_links, listener.item);
    struct poller *poller = &links->worker->io.poller;
    for (size_t i = 0; i < CALLS_PER_EVENT; i++) {
        int fd = abstract_socket_accept(links->listener.fd);
        if (fd < 0) {
            return;
        }
        struct quic_link *link = incoming_slot(links);
        if (link == NULL || !poller_listen(poller, fd, &link->item)) {
            (void)close(fd); /* the sender connects again */
            continue;
        }
        link->fd = fd;
        link->since_ms = worker_now(links->worker);
        (void)read_message(link); /* a worker sends immediately after it connects */
    }
    poller_change(poller, links->listener.fd, item, false);
}

bool quic_links_listen(struct quic_links *links, const struct quic_issuer *self)
{
    static _Thread_local struct log_limit limit;
    struct quic_link *listener = &links->listener;
    if (LIKELY(listener->fd >= 0)) {
        return true;
    }
    char name[ABSTRACT_NAME_MAX];
    listener->fd = abstract_socket_listen(link_name(self, name));
    if (listener->fd >= 0 &&
        poller_add(&links->worker->io.poller, listener->fd, &listener->item, false)) {
        return true;
    }
    int error = errno;
    uint32_t suppressed = 0;
    if (log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("cannot open a Unix socket, so HTTP/3 connections would not survive an upgrade",
                 "name=@%s reason=\"%s\"", name, strerror(error));
    }
    link_close(listener);
    return false;
}

/* ---- sending ---- */

/* The other side sends nothing, so any event means that it has closed the link. */
static void on_outgoing(struct poller_item *item, UNUSED uint32_t events)
{
    link_close(CONTAINER_OF(item, struct quic_link, item));
}

/* Returns the link to that worker, or else a closed one. */
static struct quic_link *outgoing_slot(struct quic_links *links, const struct quic_issuer *to)
{
    struct quic_link *spare = &links->outgoing[0];
    for (size_t i = 0; i < OUTGOING_MAX; i++) {
        struct quic_link *link = &links->outgoing[i];
        if (link->to.generation == to->generation && link->to.worker == to->worker) {
            return link;
        }
        bool is_equally_idle = (link->fd < 0) == (spare->fd < 0);
        if (is_equally_idle ? link->since_ms < spare->since_ms : link->fd < 0) {
            spare = link;
        }
    }
    link_close(spare);
    return spare;
}

static void link_connect(struct quic_link *link, const struct quic_issuer *to)
{
    struct worker *worker = link->links->worker;
    char name[ABSTRACT_NAME_MAX];
    link->to = *to;
    link->since_ms = worker_now(worker);
    link->fd = abstract_socket_connect(link_name(to, name));
    link->was_refused = link->fd < 0 && errno == ECONNREFUSED;
    if (link->fd >= 0 && !poller_listen(&worker->io.poller, link->fd, &link->item)) {
        link_close(link);
    }
}

int quic_links_send(struct quic_links *links, const struct quic_issuer *to,
                    struct datagram_key *key, const struct envelope *envelope)
{
    size_t len = envelope->datagram.len + ENVELOPE_OVERHEAD;
    if (len > MESSAGE_MAX) {
        return RC_TOO_BIG;
    }
    struct worker *worker = links->worker;
    struct quic_link *link = outgoing_slot(links, to);
    bool is_recent = worker_now(worker) < link->since_ms + RECONNECT_MS;
    if (link->fd < 0 && !(link->was_refused && is_recent)) {
        link_connect(link, to);
        is_recent = true;
    }
    if (link->fd < 0) {
        return link->was_refused ? RC_NOT_FOUND : RC_FULL;
    }
    uint8_t sealed[MESSAGE_MAX] UNINITIALIZED;
    const struct envelope_context context = {worker->datagram_hop->keys, NULL, time_wall_ms()};
    envelope_seal(&context, key, envelope, sealed);
    if (abstract_socket_send(link->fd, sealed, len) >= 0) {
        return RC_OK;
    }
    /* A link may be full because it was never accepted. A new one wakes the listener. */
    if (errno != EAGAIN || !is_recent) {
        link_close(link);
    }
    return RC_FULL;
}

/* ---- life cycle ---- */

struct quic_links *quic_links_new(struct worker *worker,
                                  void (*on_envelope)(struct worker *worker,
                                                      const struct envelope *envelope))
{
    struct quic_links *links = mem_new(sizeof(*links));
    links->worker = worker;
    links->on_envelope = on_envelope;
    links->listener = (struct quic_link){.item = {on_connect}, .links = links, .fd = -1};
    for (size_t i = 0; i < OUTGOING_MAX; i++) {
        links->outgoing[i] = (struct quic_link){.item = {on_outgoing}, .links = links, .fd = -1};
    }
    for (size_t i = 0; i < INCOMING_MAX; i++) {
        links->incoming[i] = (struct quic_link){.item = {on_incoming}, .links = links, .fd = -1};
    }
    return links;
}

void quic_links_free(struct quic_links *links)
{
    if (links == NULL) {
        return;
    }
    link_close(&links->listener);
    for (size_t i = 0; i < OUTGOING_MAX; i++) {
        link_close(&links->outgoing[i]);
    }
    for (size_t i = 0; i < INCOMING_MAX; i++) {
        link_close(&links->incoming[i]);
    }
    mem_free(links);
}
