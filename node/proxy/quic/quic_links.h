/*
 * Passes QUIC datagrams between the processes of a node during and after an upgrade.
 *
 * A worker that has issued connection IDs listens on an abstract Unix socket that is named after
 * its struct quic_issuer. Any process can therefore reach it without a handoff, and a refused
 * connect proves that it has exited. Any local user can connect too, so datagrams are sealed.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_LINKS_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_LINKS_H

#include "node/proxy/quic/quic_cid.h"
#include "node/proxy/udp/envelope.h"

struct quic_links;

/* Envelopes from other processes go to `on_envelope`. */
struct quic_links *quic_links_new(struct worker *worker,
                                  void (*on_envelope)(struct worker *worker,
                                                      const struct envelope *envelope));
/* Closes all sockets. Call it while the worker's poller exists. Accepts NULL. */
void quic_links_free(struct quic_links *links);

/* Starts to listen under this name, unless it does already. Returns false and logs on failure. */
bool quic_links_listen(struct quic_links *links, const struct quic_issuer *self);

/*
 * `key` is the one that issued the connection ID: the other process may know no newer one.
 * Returns RC_NOT_FOUND if that worker no longer exists, RC_TOO_BIG, or RC_FULL if it cannot take
 * the datagram now.
 */
MUST_CHECK int quic_links_send(struct quic_links *links, const struct quic_issuer *to,
                               struct datagram_key *key, const struct envelope *envelope);

#endif
