/*
 * The beat thread: the claims' machine with its socket, links, guard and clock, apart from
 * everything that may take its time.
 *
 * One thread of the keeper, with raised priority and locked memory where the system allows it. The
 * node posts the newest world and commands, and takes reports, through beat_link.h. The thread
 * writes no log and never waits for the node's control thread.
 */
#ifndef SKEIN_NODE_VIP_BEAT_THREAD_H
#define SKEIN_NODE_VIP_BEAT_THREAD_H

#include "node/vip/address_policy.h"
#include "node/vip/beat_seal.h"
#include "node/vip/claims/claim.h"
#include "node/vip/links/anycast.h"
#include "node/vip/links/gateway_watch.h"
#include "node/vip/links/leftover.h"
#include "node/vip/links/vip_net.h"
#include "node/vip/steering/share.h"

enum {
    BEAT_EVENTS_MAX = 1024, /* that wait to be taken; what is more is counted */
    BEAT_QUIET_MS = 120000, /* a former holder keeps the address for at least this long */
    BEAT_SHARED_MAX = 32,
};

struct beat_thread;

/* ---- in ---- */

struct beat_member {
    struct addr addr; /* its beat socket; unset: none */
    uint16_t port;    /* where its data plane can be asked for service; 0: as ours */
    bool has_reports; /* CAPABILITY_VIP_REPORTS */
};

enum address_use { ADDRESS_USE_UNKNOWN = 0, ADDRESS_IDLE, ADDRESS_CONNECTED };

struct beat_address {
    struct addr addr; /* the virtual address, port 0 */
    int ifindex;      /* 0: none of our links has it */
    enum address_use use;
    struct share_scan scan;
};

/* claim.members and members, claim.vips and addresses go in parallel. All on the heap. */
struct beat_world {
    struct claim_world claim;
    struct beat_member *members;
    struct beat_address *addresses;
    struct share_offer *offers; /* one for each address, or NULL */
    struct anycast_request *anycast;
    size_t anycast_count;
    void *storage[4]; /* further blocks that claim points into */
};

void beat_world_free(struct beat_world *world); /* with all its arrays; NULL is accepted */

/* An address whose packets the previous process passed on or received. */
struct beat_inherited {
    uint64_t key;
    struct addr addr;
    struct vip_quiet_link link;
    size_t table_len;
    uint8_t table[SHARE_TABLE_BYTES_MAX];
};

/* What the thread of a new process needs to continue without its peers noticing. */
struct beat_legacy {
    uint64_t counter; /* of the last datagram sent */
    size_t count;
    struct beat_claim {
        uint64_t key;
        uint64_t term;
        struct beat_address at;
        bool is_pinned;
    } claims[CLAIM_VIPS_MAX];
    bool has_forwarding; /* the new process understands the next three members */
    struct beat_inherited *inherited;
    size_t inherited_count;
    struct steers steers;
    struct anycast_legacy anycast;
};

struct beat_inherited *beat_legacy_add(struct beat_legacy *legacy); /* returns a zeroed item */
void beat_legacy_free(struct beat_legacy *legacy);                  /* NULL is accepted */

/* What the node chooses for its thread. */
struct beat_identity {
    uint64_t self;
    uint64_t start; /* drawn at this start; told in our facts */
    uint64_t seed;
    uint16_t port;      /* of our own data plane, see beat_member; 0: none */
    uint8_t has_legacy; /* the stream begins with one */
    pid_t link_thread;  /* gets the thread's priority; 0: none */
};

enum beat_fd {
    BEAT_FD_WAKE,   /* a message on it announces mail */
    BEAT_FD_STREAM, /* see beat_mail.h */
    BEAT_FD_UDP,    /* bound */
    BEAT_FDS,
};

struct beat_config {
    struct beat_identity is;
    int fds[BEAT_FDS]; /* taken over after a successful start */
    pid_t node;
    bool act; /* open links and guard: else we are a witness alone */
    struct address_policy policy;
    /* Runs on the thread if the node is gone or its mail is invalid, after the guard has been told
     * to act. If it returns or is NULL, the thread ends as after BEAT_STOP. */
    void (*abandoned)(void);
};

/* RC_IO: no thread can be made. */
MUST_CHECK int beat_thread_start(const struct beat_config *config, struct beat_thread **ret_thread,
                                 struct err_info *err);

/* Whether beat_thread_join would return within moments. NULL is accepted by both. */
bool beat_thread_has_ended(const struct beat_thread *thread);
/* Waits until the node has ended or left the thread, and frees it. */
void beat_thread_join(struct beat_thread *thread);

/* ---- out ---- */

struct beat_event {
    enum claim_event event;
    enum claim_problem problem;
    uint64_t key;
    uint64_t other;
};

/* An address whose ports are spread, or of which this node keeps connections. */
struct beat_share_view {
    uint64_t key;
    struct share_table table;
    struct bucket_set used;
    bool cannot_add; /* the address to `lo` */
    bool is_stale;   /* see share_is_stale */
    struct share_health health;
};

struct beat_report {
    struct beat_share_view *shares; /* owned */
    size_t share_count;
    struct claim_view *views; /* ascending keys; owned */
    size_t view_count;
    struct anycast_view *anycast; /* owned */
    size_t anycast_count;
    struct beat_event *events; /* since the last report; owned */
    size_t event_count;
    uint64_t events_left_out;
    size_t held;
    bool has_quiet_address;
    bool stuck;              /* draining, and what is held has no taker */
    bool can_act;            /* links and guard are open */
    bool realtime;           /* the thread has a priority above others */
    bool locked;             /* its memory stays in memory */
    struct err_info problem; /* why it cannot act, or what the kernel said last; "" when unset */
    struct claim_counters counters;
    struct vip_net_stats net;
    struct footprint footprint;
    struct gateway_watches gateways;
    uint64_t datagrams_refused; /* not authentic, repeated, or of unknown starts */
    uint64_t send_errors;
};

void beat_report_free(struct beat_report *report); /* NULL is accepted */

#endif
