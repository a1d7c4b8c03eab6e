/*
 * What is remembered of each sender of datagrams. For gossip/net only.
 *
 * An entry exists only for senders whose seal was good at least once. Its key is cached for the
 * (key, generation) last used; its window belongs to the (generation, salt) that was proven.
 */
#ifndef SKEIN_GOSSIP_NET_SEAL_SENDER_H
#define SKEIN_GOSSIP_NET_SEAL_SENDER_H

#include "gossip/net/cluster_key.h"
#include "node/base/hashtable.h"
#include "node/base/replay.h"

struct sender {
    uint64_t id; /* key of the table */
    UT_hash_handle hh;
    uint64_t heard_ms;

    /* Cached key. */
    struct aead *aead;
    uint32_t aead_key; /* its id */
    uint32_t aead_generation;

    /* The start that is believed. */
    bool proven;
    uint32_t generation;
    uint32_t salt;
    struct replay replay;
    uint32_t used_key; /* id of the cluster key of its last datagram that counted; 0: none did */

    /* What a new start must answer; 0: nothing was asked. */
    uint64_t challenge;
    uint64_t challenged_ms;

    uint64_t reported_ms; /* when it was last sent its highest counter */
};

struct sender_table {
    struct sender *head; /* uthash */
    size_t count_max;
};

struct sender *sender_find(const struct sender_table *table, uint64_t id);

/* Make an entry; the one not heard for longest goes when the table is full. */
struct sender *sender_add(struct sender_table *table, uint64_t id, uint64_t now_ms);

/* Whether this start of the sender is the one believed. */
bool sender_is_current(const struct sender *sender, uint32_t generation, uint32_t salt);

void sender_table_deinit(struct sender_table *table);

#endif
