/*
 * The node's end of the heartbeat thread, which runs in the keeper.
 *
 * The link has a thread of its own, which responds to the keeper however busy the control thread
 * is. The control thread posts the newest world and commands, and takes reports.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_KEEPER_LINK_BEAT_LINK_H
#define SKEIN_NODE_KEEPER_LINK_BEAT_LINK_H

#include "node/vip/beat_thread.h"

struct beat_link;

struct beat_link_config {
    struct beat_identity is;
    int fd;                       /* of beat_socket_open; the keeper gets a copy */
    struct beat_legacy *legacy;   /* its descriptors are taken over; NULL: none */
    const struct beat_keys *keys; /* copied */
    void (*wake_mt)(void *ctx);   /* there is a report to take, or the link is lost */
    void *ctx;
};

/* A bound socket for heartbeats; ret_addr has the port. RC_BUSY, RC_IO with a text. */
MUST_CHECK int beat_socket_open(const struct addr *bind, int *ret_fd, struct addr *ret_addr,
                                struct err_info *err);

/* The legacy must outlive the link. RC_IO with a text. */
MUST_CHECK int beat_link_start(const struct beat_link_config *config, struct beat_link **ret_link,
                               struct err_info *err);

/*
 * Makes the thread release its addresses and notify the peers, and frees the link. It blocks for
 * moments, or for seconds if the keeper is frozen. NULL is accepted.
 */
void beat_link_stop(struct beat_link *link);

/*
 * The same, but the addresses that the next process can adopt stay, and the peers are not notified.
 * Returns NULL if the keeper did not respond. Release the result with beat_legacy_free.
 */
struct beat_legacy *beat_link_detach(struct beat_link *link, bool with_anycast,
                                     bool with_forwarding);

/* The newest world counts. */
void beat_link_world(struct beat_link *link, const struct beat_world *world);
void beat_link_keys(struct beat_link *link, const struct beat_keys *keys);
void beat_link_drain(struct beat_link *link, bool draining);
void beat_link_move(struct beat_link *link, uint64_t key, uint64_t to);

/* The newest report with all events since the last call, or NULL if there is no new one. */
struct beat_report *beat_link_take(struct beat_link *link);

/* When the last authentic datagram of a member arrived; 0: never. */
uint64_t beat_link_heard_ms(const struct beat_link *link);

/* When the thread last showed that it runs. */
uint64_t beat_link_active_ms(const struct beat_link *link);

/* Whether the thread has ended without being told to. The guard has then removed its addresses. */
bool beat_link_is_lost(const struct beat_link *link);

#endif
