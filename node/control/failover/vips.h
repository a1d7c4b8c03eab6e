/*
 * Virtual addresses of the cluster on this node: objects, facts and commands to the beat thread,
 * and what it decides back to facts, status, log and metrics.
 *
 * Nothing runs (no thread, no socket, no guard) before the first VirtualAddress object is there. A
 * node that lacks CAP_NET_ADMIN or CAP_NET_RAW holds no address, says so in log and status, serves
 * on, and still answers as a witness. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_VIPS_H
#define SKEIN_NODE_CONTROL_FAILOVER_VIPS_H

#include "admin/server/admin.h"
#include "node/base/buf.h"
#include "node/control/config/settings.h"
#include "node/control/module/control.h"
#include "node/health/fitness.h"
#include "node/net/handoff.h"
#include "node/tls/key_file.h"
#include "proto/object.h"

struct gossip_member;
struct open_sockets;
struct vips;

/* The data plane serves HTTP on this port (0: on none). No address is held before this call. */
void vips_attach(struct vips *vips, uint16_t port, const struct open_sockets *sockets);

/* Each turn of the loop, not from within the core's ops. Cheap when nothing changed. */
void vips_turn(struct vips *vips, bool serving);

/*
 * Hand every address to another node and take none any more, before listeners close. Poll
 * vips_are_released: true when none is left here, or what is left has no taker (it stays and
 * serves until vips_stop). vips_undrain ends it. NULL is accepted.
 */
void vips_drain(struct vips *vips);
void vips_undrain(struct vips *vips);
bool vips_are_released(const struct vips *vips);
/* Whether this machine has an address on `lo` that another node holds. */
bool vips_has_quiet_address(const struct vips *vips);

/*
 * Removes the anycast addresses at at_ms, and adds none until vips_undrain. With keep_last, one
 * stays while no other ready member holds it. A repeated call changes only keep_last.
 */
void vips_withdraw(struct vips *vips, uint64_t at_ms, bool keep_last);

/* True while routers may still send clients to a withdrawn anycast address. */
bool vips_awaits_routers(const struct vips *vips);

/* True while a loss command of this node, or the gain command of its successor, is pending. */
bool vips_awaits_commands(const struct vips *vips);

/* RC_INVALID if a write asks for an address that a member or this node's network needs. */
MUST_CHECK int vips_check_changes(const struct vips *vips, const struct admin_change *changes,
                                  size_t count, struct err_info *err);

/* The name of an anycast address that this member holds and no member that `stays`; NULL: none. */
const char *vips_held_only_by(const struct vips *vips, uint64_t member,
                              bool (*stays)(const void *arg, const struct gossip_member *other),
                              const void *arg);

/* Whether the member holds the VirtualAddress with this name. NULL is accepted. */
bool vips_is_held_by(const struct vips *vips, const char *name, const struct gossip_member *member);

/* Whether the keeper's heartbeat thread has run within the last seconds. NULL is accepted. */
bool vips_has_heartbeats(const struct vips *vips);

/* Failover addresses that this node holds. */
size_t vips_held(const struct vips *vips);

/*
 * Hand an address to that node (name or id), wherever it is. done is called when it has it
 * (RC_OK), or when it has not after some seconds (RC_TIMEOUT, with a text).
 * RC_NOT_FOUND: no such address or node; RC_CONFLICT: that node cannot hold it; err says why.
 */
MUST_CHECK int vips_move(struct vips *vips, const char *name, const char *to, admin_done done,
                         void *arg, struct err_info *err);

/* Says which addresses one more failure would leave without a majority. NULL: none. Use mem_free.
 */
char *vips_majority_warning(const struct vips *vips);
/* The same for the first address that would not fail over because heartbeats do not arrive. */
char *vips_heartbeat_warning(const struct vips *vips);

/* Replaces the status of a VirtualAddress object. */
void vips_status(struct vips *vips, const struct object *object);

/*
 * Passes virtual addresses to the next process of the same node. The addresses never leave their
 * links, and peers see the same heartbeat socket, start value and terms.
 */

/* Old process: shares the heartbeat socket and keeps sending heartbeats. */
void vips_send_socket(const struct vips *vips, struct handoff *channel);
/* Old process: ends the heartbeat thread and the commands, and sends its claims. Without
 * with_anycast, it removes its anycast addresses, and without with_forwarding its quiet ones.
 * vips_turn must not follow. */
void vips_send_claims(struct vips *vips, struct handoff *channel, bool with_anycast,
                      bool with_forwarding);

/* New process, before vips_attach. Ignores other types of message. RC_INVALID: the heartbeat
 * address has changed, or this process cannot hold the addresses. */
MUST_CHECK int vips_receive(struct vips *vips, struct handoff_message *message,
                            struct err_info *err);

/* ---- fitness ---- */

/* Returns the interface of an address whose gateway is silent, or NULL. */
const char *vips_silent_link(const struct vips *vips);
/* True unless there is evidence that the member's gateway works while that one is silent. */
bool vips_may_share_silent_link(const struct vips *vips, const struct gossip_member *member);

/* Appends a duty for each address that this node is able to hold. Peers are member indexes. */
void vips_add_duties(const struct vips *vips, struct fitness_duty **duties, size_t *count);

/* Leaves each address to a fitter node if one can hold it. */
void vips_follow_fitness(struct vips *vips, const struct fitness_input *input, bool is_reserve);

#endif
