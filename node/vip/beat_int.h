/*
 * What the beat thread's files share. Private to node/vip.
 *
 * beat_thread.c is what other threads call; beat_loop.c is the thread; beat_links.c carries out
 * what the claims ask for on links, and hears what links say.
 */
#ifndef SKEIN_NODE_VIP_BEAT_INT_H
#define SKEIN_NODE_VIP_BEAT_INT_H

#include "node/vip/beat_mail.h"
#include "node/vip/service.h"
#include "node/vip/steering/steer.h"

#include <pthread.h>

enum {
    BEAT_REACHES_MAX = 256,
    BEAT_TYPE_SHARE = 64, /* of datagrams for share.h, beside those of enum claim_type */
};

/* How to reach a member; ascending ids. */
struct beat_route {
    uint64_t id;
    uint64_t start;
    struct addr addr;
    uint16_t port;
    bool is_up;
    bool has_reports;
    bool is_remembered; /* its fact is gone, but it may still have connections of an address */
    struct beat_window window;
    bool echoed; /* since our last datagram to it */
    bool has_mac;
    uint8_t mac[VIP_MAC_LEN]; /* of its machine; see beat_rival.c */
};

/* Where an address is; ascending keys. */
struct beat_place {
    uint64_t key;
    struct beat_address at;
    struct share_offer offer;
    uint64_t rival; /* see beat_rival_member */
};

/* The probes with which a node tests itself, and the holder. */
struct beat_checkup {
    uint64_t due_ms;
    uint32_t serial;
    uint64_t partner;      /* of the last echoes; 0: none were sent */
    bool has_same_partner; /* the newest results are about it */
    struct symptom_history small, large, gateway, pauses;
    uint64_t holder;     /* that the node has probed without interruption */
    uint64_t ports;      /* the digest of those that it has probed there */
    uint64_t holder_ms;  /* since then */
    uint64_t stale_ms;   /* since when it has probed all nodes, because its table is stale; or 0 */
    uint32_t lost_nodes; /* of its plan, which do not answer those probes */
};

/* An address that has a bucket table, or that this node keeps on `lo`. */
struct beat_forwarding {
    uint64_t key;
    struct addr addr;
    struct sharing *share; /* may be NULL */
    struct share_version reported;
    uint64_t quiet_until_ms;
    uint64_t due_ms;
    uint64_t retry_ms;     /* of rules that the kernel has rejected; 0: it has not */
    uint64_t add_retry_ms; /* the same for adding the address to `lo` */
    uint64_t probe_ms;
    size_t probe_round;
    struct beat_checkup checkup;
};

struct beat_answer {
    uint64_t check;
    enum claim_reach reach;
};

/* A probe that an answer came for, until service is known too. */
struct beat_thread {
    struct beat_config config;
    pthread_t thread;
    void *stack;
    atomic_bool has_ended;

    /* The thread's own from here on. */
    struct beat_mail mail;      /* the latest; a turn clears what it has applied */
    struct beat_world *next;    /* that came with it */
    struct beat_legacy *legacy; /* of the previous process, until the first world */
    bool is_woken;              /* mail is waiting */
    bool is_abandoned;
    uint64_t polled_ms;
    uint64_t heard_ms;
    uint64_t told_heard_ms;
    struct beat_keys *keys;
    struct claim_core *core;
    struct vip_net *net; /* NULL: we cannot act */
    struct service service;
    struct beat_route *routes;
    size_t route_count;
    uint64_t neighbors_ms; /* the neighbor table is not read before then */
    struct beat_place *places;
    size_t place_count;
    struct beat_place *old_places; /* while a new world is being taken */
    size_t old_place_count;
    uint64_t counter;
    uint64_t now_ms; /* of this turn */
    uint64_t reported_ms;
    bool dirty;
    bool urgent; /* a claim changed: it is told at once */
    bool wills_due;
    unsigned wills_used;
    bool realtime;
    bool locked;
    struct err_info problem;
    struct beat_event events[BEAT_EVENTS_MAX];
    size_t event_count;
    uint64_t events_left_out;
    struct beat_answer answers[BEAT_REACHES_MAX]; /* known at once, told after the op */
    size_t answer_count;
    bool is_draining;
    struct beat_forwarding forwardings[CLAIM_VIPS_MAX];
    size_t forwarding_count;
    size_t next_forwarding;
    size_t share_count;
    uint64_t forward_due_ms;
    size_t next_witness; /* index into routes */
    struct steers steers;
    struct gateway_watches gateways;
    enum stall_order order;          /* the one that was followed last */
    struct anycast_request *anycast; /* of the latest world */
    size_t anycast_count;
    uint64_t refused;
    uint64_t send_errors;
};

/* ---- beat_loop.c ---- */

void *beat_loop_run(void *arg);
void beat_send_bytes(struct beat_thread *thread, uint64_t to, uint8_t type, const uint8_t *body,
                     size_t len);
void beat_send_to(void *ctx, uint64_t to, const struct claim_msg *msg);
const struct beat_place *beat_place_find(const struct beat_thread *thread, uint64_t key);
const struct beat_route *beat_route_find(const struct beat_thread *thread, uint64_t id);

/* ---- beat_forward.c ---- */

/* Ops of the claims. `from` may be 0. */
enum claim_cost beat_forward_cost(void *ctx, uint64_t key, uint64_t to);
bool beat_forward_begin(void *ctx, uint64_t key, uint64_t from);

/* Keeps a held address on `lo` for its connections. Returns false if that is not possible. */
bool beat_forward_keep(struct beat_thread *thread, const struct beat_place *place);
/* Forgets that this node keeps the address, without removing it. A shared one returns to `lo`. */
void beat_forward_forget(struct beat_thread *thread, uint64_t key);
/* Sends the table ahead of a handover. */
void beat_forward_offer(struct beat_thread *thread, uint64_t key, uint64_t to);
/* False unless the address is shared. Gives the holder's own address, which is unset if unknown. */
bool beat_forward_holder(const struct beat_thread *thread, const struct beat_place *place,
                         struct addr *ret_addr);
void beat_forward_heard(struct beat_thread *thread, uint64_t from, const uint8_t *bytes,
                        size_t len);
void beat_forward_world(struct beat_thread *thread);
void beat_forward_turn(struct beat_thread *thread);
void beat_forward_report(const struct beat_thread *thread, struct beat_report *report);
/* `legacy` is NULL unless another process follows. */
void beat_forward_stop(struct beat_thread *thread, struct beat_legacy *legacy);
void beat_forward_resume(struct beat_thread *thread, const struct beat_legacy *legacy);

/* ---- beat_rules.c ---- */

struct beat_layout {
    struct steer_plan plan;
    uint64_t ids[STEER_NODES_MAX];
};

void beat_rules_lay_out(struct beat_thread *thread, const struct beat_place *place,
                        const struct beat_forwarding *item, struct beat_layout *layout);
/* Returns false if packets cannot be passed to the row's node. */
bool beat_rules_reach(struct beat_thread *thread, const struct beat_place *place,
                      const struct share_row *row, struct steer_node *ret_node);
/* Installs the item's table, and sets local.has_rules. */
void beat_rules_apply(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item);
void beat_rules_probe(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item);

/* ---- beat_checkup.c ---- */

/* Sends the probes that are due, and updates local.health. */
void beat_checkup_run(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item);

/* Takes the result of a probe of the link. Returns false if the id is not one of its own. */
bool beat_checkup_probed(struct beat_thread *thread, uint64_t id, bool has_responded);

static inline uint64_t beat_checkup_due(const struct beat_forwarding *item)
{
    return item->checkup.due_ms != 0 ? item->checkup.due_ms : UINT64_MAX;
}

/* ---- beat_rival.c ---- */

/* Another host has answered for a held address. */
void beat_rival_heard(struct beat_thread *thread, uint64_t key, const uint8_t mac[VIP_MAC_LEN]);
/* The member that was down and had the MAC address of the last such host, or 0. */
uint64_t beat_rival_member(const struct beat_thread *thread, uint64_t key);

/* ---- beat_links.c ---- */

/* Links and guard, if we may; why not is in thread->problem. */
void beat_links_open(struct beat_thread *thread);
void beat_links_close(struct beat_thread *thread);

/* For the control thread, which logs it. An op of the claims, too. */
void beat_event(void *ctx, enum claim_event event, uint64_t key, uint64_t other,
                enum claim_problem problem);

/* The ops of the claims that concern links. */
int beat_links_hold(void *ctx, uint64_t key, uint64_t from);
void beat_links_drop(void *ctx, uint64_t key, bool quiet);
void beat_links_announce(void *ctx, uint64_t key);
void beat_links_probe(void *ctx, uint64_t key, uint64_t check);
void beat_links_reach(void *ctx, uint64_t key, uint64_t check);

/* Applies changed detection times of held addresses to the guard. */
void beat_links_update_fences(struct beat_thread *thread);
/* Delivers the answers that were known at once, and asks peers about failing gateways. */
void beat_links_turn(struct beat_thread *thread);
void beat_links_gateway_message(struct beat_thread *thread, uint64_t from,
                                const struct claim_msg *msg);
/* Tell the guard what to send when we are gone. */
void beat_links_wills(struct beat_thread *thread);
uint64_t beat_links_due(const struct beat_thread *thread);

#endif
