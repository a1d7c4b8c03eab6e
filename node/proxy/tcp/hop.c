/*
 * Connections between nodes; see tcp_int.h.
 */
#include "node/proxy/tcp/tcp_int.h"

#include "node/base/log.h"
#include "node/proxy/client/client.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/worker/proxy_int.h"

#include <unistd.h>

void hop_refuse(struct worker *worker, int fd, int rc)
{
    enum stat_id stat = rc == RC_AUTH      ? STAT_HOP_PROOF
                        : rc == RC_PEER    ? STAT_HOP_HANDSHAKE
                        : rc == RC_TIMEOUT ? STAT_HOP_TIME
                                           : STAT_HOP_HEADER;
    stat_add(&worker->stats, stat, rc != RC_NOT_FOUND); /* other nodes probe with no bytes */
    (void)close(fd);                                    /* nobody is there to be told */
}

/* Nodes apply a change of Settings at different times, so plaintext is reported but accepted. */
static void count_encryption(struct worker *worker, const struct addr *peer, bool encrypted)
{
    static _Thread_local struct log_limit limit;
    char text[ADDR_TEXT_MAX];
    uint32_t suppressed = 0;
    stat_add(&worker->stats, encrypted ? STAT_HOP_ENCRYPTED : STAT_HOP_PLAINTEXT, 1);
    if (!encrypted && worker_defaults(worker)->encrypt_forwarding &&
        log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("a node that has not applied Settings.encryptForwarding forwarded plaintext",
                 "from=%s more=%u", addr_format(peer, text), suppressed);
    }
}

void hop_arrived(struct worker *worker, struct acceptor *acceptor, int fd, const struct addr *peer,
                 const struct hop_header *header, struct tls_engine *tls)
{
    struct acceptor *port = NULL;
    struct tcp_rule *rule = NULL;
    if (header->kind != HOP_HTTP) {
        sock_forget_after_close(fd); /* lets the other node distinguish a close from a half-close */
    }
    if (header->kind != HOP_TLS) {
        count_encryption(worker, peer, tls != NULL);
    }
    switch (header->kind) {
    case HOP_HTTP:
        client_accept_noted(worker, acceptor, fd, peer, tls);
        return;
    case HOP_TLS:
        port = header->table != PROXY_TABLE_DEFAULT ? listener_hop_acceptor(worker, header->table)
                                                    : acceptor;
        if (port == NULL) {
            break;
        }
        hello_accept(worker, port, fd, &header->source, &header->destination);
        return;
    case HOP_TCP:
        worker_online(worker);
        rule = tcp_port_find(worker, header->table, addr_port(&header->destination), &port);
        if (rule != NULL) {
            const struct tcp_origin origin = {.acceptor = port,
                                              .fd = fd,
                                              .peer = &header->source,
                                              .local = &header->destination,
                                              .hop_tls = tls,
                                              .here = true};
            tcp_accept_from(worker, &origin, rule, NULL, 0);
            return;
        }
        break; /* this node does not know the route, or cannot open its port */
    case HOP_NONE:
    case HOP_UDP:
        break;
    }
    tls_engine_free(tls);
    stat_add(&worker->stats, STAT_HOP_PORT, 1);
    (void)close(fd); /* nobody is there to be told */
}
