/*
 * Finds running processes that share one identity, as the clones of a machine image do, and decides
 * which one keeps it. docs/design/clones.md describes the protocol.
 *
 * This file has no sockets or timers: time and messages are passed in. Thread: the loop's.
 */
#ifndef SKEIN_GOSSIP_NET_CLONES_H
#define SKEIN_GOSSIP_NET_CLONES_H

#include "gossip/core/gossip.h"

enum { CLONE_MOVES_MAX = 64, CLONE_MESSAGE_BYTES = 35 + GOSSIP_NAME_MAX + 2 * ADDR_TEXT_MAX };

/* The process that has kept the identity. */
struct clone_original {
    struct addr addr;
    char name[GOSSIP_NAME_MAX];
};

/* A live member that has spoken with another address than the known one. */
struct clone_move {
    uint64_t id;
    struct addr known;
    struct addr claimed;
    uint64_t since_ms;
};

/* The owner sets the first five members and zeroes the others. */
struct clones {
    struct gossip *core;
    void (*send)(void *ctx, const struct addr *to, uint64_t to_id, const uint8_t *body, size_t len);
    void *ctx;
    uint64_t instance; /* random for each process */
    uint64_t started_ms;

    uint64_t nonces[2]; /* of the current period and the one before; 0: none */
    uint64_t nonce_period;
    unsigned sent; /* in that period, without a proof that the recipient exists */
    uint64_t contested_until_ms;
    bool has_yielded;
    struct clone_original original; /* with has_yielded */
    struct clone_move moves[CLONE_MOVES_MAX];
};

/* Asks whether another process with this node's identity runs at the address. */
void clones_check(struct clones *clones, const struct addr *addr, struct gossip_now now);

/* Handles an authenticated message. One under this node's own identity may be a replay. */
void clones_receive(struct clones *clones, const struct addr *from, uint64_t from_id,
                    const uint8_t *body, size_t len, struct gossip_now now);

/* Whether the core may have this gossip message. `from` is NULL for a stream. */
bool clones_admit(struct clones *clones, const struct addr *from, const struct gossip_msg *msg,
                  struct gossip_now now);

/* Whether a node may be running that the member table does not show. */
bool clones_are_suspected(const struct clones *clones, uint64_t now_ms);

#endif
