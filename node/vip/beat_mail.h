/*
 * The stream between the heartbeat thread in the keeper and its link in the node.
 *
 * The thread sends frames. The node responds to BEAT_FRAME_POLL with its mail, and the thread waits
 * for that. A frozen node therefore stops its heartbeats, and the guard removes its addresses.
 *
 * Both ends are one program, so structures travel as they lie in memory. The keeper does not trust
 * the node: the readers of mail and legacies check every count, flag, enumeration and family.
 * All calls block, and return false if the other end is gone or its data is invalid. Thread: any.
 */
#ifndef SKEIN_NODE_VIP_BEAT_MAIL_H
#define SKEIN_NODE_VIP_BEAT_MAIL_H

#include "node/base/buf.h"
#include "node/base/stall.h"
#include "node/vip/beat_thread.h"

enum {
    BEAT_MOVES_MAX = 64, /* commands that wait; further ones are dropped */
    BEAT_MESSAGE_BYTES_MAX = 64 << 20,
};

enum beat_frame_type {
    BEAT_FRAME_POLL = 1,
    BEAT_FRAME_HEARD,  /* only updates heard_ms */
    BEAT_FRAME_REPORT, /* a report follows */
    BEAT_FRAME_END,    /* after BEAT_DETACH, a legacy follows */
};

struct beat_frame {
    uint64_t type;
    uint64_t heard_ms; /* when the last authentic datagram of a member arrived */
};

enum beat_ending {
    BEAT_CONTINUE = 0,
    BEAT_STOP,   /* release all addresses, and notify the peers */
    BEAT_DETACH, /* leave them to the next process */
};

struct beat_move {
    uint64_t key;
    uint64_t to;
};

struct beat_mail {
    enum stall_order order;
    enum beat_ending ending;
    bool with_anycast; /* what the next process can adopt after BEAT_DETACH */
    bool with_forwarding;
    bool drain;
    bool drain_changed;
    size_t move_count;
    struct beat_move moves[BEAT_MOVES_MAX];
    struct beat_keys keys; /* a count of 0 keeps the previous ones */
    size_t world_len;      /* of the encoded world that follows; 0: none does */
};

/* The keeper's other requests need these two checks as well. */
bool beat_spread_is_valid(const struct steer_spread *spread);
bool beat_arps_are_valid(const struct guard_arp *arps, size_t count);

bool beat_bytes_write(int fd, const void *bytes, size_t len);
bool beat_bytes_read(int fd, void *bytes, size_t len);

/* Replaces the content of `out`, which needs room for BEAT_MESSAGE_BYTES_MAX. */
void beat_world_encode(const struct beat_world *world, struct buf *out);
/* Returns NULL if the bytes are invalid. */
struct beat_world *beat_world_decode(const void *bytes, size_t len);

/* The caller owns *ret_world, which is NULL if the mail has none. */
bool beat_mail_read(int fd, struct beat_mail *ret_mail, struct beat_world **ret_world);

bool beat_report_write(int fd, const struct beat_report *report);
struct beat_report *beat_report_read(int fd); /* NULL after a failure */

/* A legacy travels in both directions, with copies of its descriptors. */
bool beat_legacy_write(int fd, const struct beat_legacy *legacy);
struct beat_legacy *beat_legacy_read(int fd); /* NULL after a failure */

#endif
