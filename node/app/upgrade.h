/*
 * In-place upgrade: upgrade.c is the old process, takeover.c the new one.
 *
 *   new process reports   old process responds
 *   STARTED               confirms that the data folder, name and keys fit (upgrade.c)
 *   CHECKED               pauses the admin listeners and its store; sends the data folder's lock
 *   LOADED                pauses gossip; sends its sockets and its role in the cluster
 *   SYNCED                sends the endpoints that are down, and the shared rate limits
 *   SERVING               commits: closes its store, sends virtual addresses, stops accepting
 *
 * The old process serves traffic throughout. Neither process writes rows between CHECKED and the
 * commit, and the database keeps its format until then, so the old one recovers from any failure by
 * resuming what it paused. To the gossip core an upgrade is a disk stall followed by a restart.
 *
 * The old process has its keeper start the new one after SIGUSR2, or accepts an external one on
 * node.upgradeSocket. It cannot kill an external process, so that one exits unless its commit is
 * confirmed. A container runtime would restart the old process, which would then take the node
 * back, so it stays until it is told to stop or no node is left.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_UPGRADE_H
#define SKEIN_NODE_APP_UPGRADE_H

#include "node/base/addr.h"
#include "node/control/routing/routing.h"
#include "node/net/handoff.h"

#include <uv.h>

struct control;
struct node;

enum upgrade_stage {
    UPGRADE_NONE = 0,
    UPGRADE_REQUESTED,
    UPGRADE_STARTING,
    UPGRADE_PAUSING,
    UPGRADE_LOADING,
    UPGRADE_JOINING,
    UPGRADE_RESUMING, /* after a failure, until the gossip port is free again */
    UPGRADE_RETIRED,  /* only finishes its connections */
};

struct blocked_handoff {
    int fd;               /* -1: this node has not been upgraded */
    uint64_t version;     /* of the networks that the current process wrote last */
    uint64_t digest;      /* of the snapshot that an old process read last */
    uint64_t withdrawals; /* as the current process reported them last */
    off_t position;       /* of the file when this process retired */
    uint64_t outdated_ms; /* when an old process found its routes outdated; 0: they are not */
    uint64_t report_due_ms;
    struct lock_offsets *locks; /* those of old_load_report; NULL before its first call */
};

struct upgrade {
    enum upgrade_stage stage;
    struct handoff channel;
    int launcher_fd;     /* for the keeper's response on the process that it starts; -1: none */
    int launcher_status; /* from waitpid */
    pid_t successor;     /* the new process while it runs, else 0 */
    uint64_t paused_ms;  /* when the admin listeners paused; 0: they accept */
    uint64_t stage_ms;
    uint64_t deadline_ms;
    uint64_t failures;
    uint64_t failed_ms; /* these two describe the last failure */
    struct err_info failure;
    bool passes_anycast;    /* the new process can adopt anycast addresses; 0.2 cannot */
    bool passes_forwarding; /* and bucket tables; 0.4 cannot */
    bool passes_udp_flows;  /* the new process adopts them */
    int socket_fd;          /* the listener of node.upgradeSocket; -1: none */
    uv_timer_t tick;        /* the node initialises and closes it */
    struct blocked_handoff blocked;
};

struct takeover {
    struct handoff channel; /* closed after an ordinary start and after the commit */
    int lock_fd;            /* until the store takes it */
    uint16_t hop_port;      /* of the old process; 0: none */
    uint32_t join_wait_ms;
    uint64_t migrate_ms; /* see takeover_tick; 0: no migration is pending */
};

/* ---- old process ---- */

/* Handles SIGUSR2. */
void upgrade_begin(struct node *node);

/* Opens node.upgradeSocket, if it is set. Call when this process has become the node. */
MUST_CHECK int upgrade_listen(struct node *node, struct err_info *err);

/* Begins an upgrade if a process waits on that socket. Call regularly while accepting clients. */
void upgrade_accept(struct node *node);

/* Handles SIGTERM and SIGINT: cancels an upgrade by SIGUSR2, or makes a retired process exit soon.
 */
void upgrade_on_stop(struct node *node);

/* Cancels any upgrade that has not committed. */
void upgrade_cancel(struct node *node);

/* True while another process may use the data folder. */
bool upgrade_shares_folder(const struct node *node);

/* True if this process is the first of a container, which ends with it. */
bool upgrade_would_end_container(void);

/* True if a listener of this process keeps a new process from using the address. */
bool upgrade_overlaps(const struct node *node, const struct addr *wanted);

/* ---- new process ---- */

/* Before node_run: connects to the node on node.upgradeSocket, if one is running. May block. */
MUST_CHECK int takeover_connect(const char *path, struct err_info *err);

/* Ends an external process that has not committed, without touching what it shares. */
void takeover_exit_if_external(const struct node *node, int exit_code);

/* The first step: announces the data folder, name and keys. Does nothing unless active. */
MUST_CHECK int takeover_begin(struct node *node, struct err_info *err);

/* Announces a readiness problem, if there is one. Does nothing unless active. */
void takeover_report_readiness(struct node *node);
/* Lets the old process refuse the upgrade if it has addresses that DNS does not supply now. */
void takeover_report_names(struct node *node);

/* Stops this process instead of waiting while the old one is paused. Does nothing unless active. */
void takeover_abort(struct node *node, const char *reason);

bool takeover_is_active(const struct node *node);

/*
 * Whether the store thread must start paused, until takeover_commit. It must in an upgrade, and
 * after a restart on a database in an older format, which the first write migrates.
 */
bool takeover_defers_writes(struct node *node);

/* Call every second. A restarted node that keeps waiting for peers needs its disk after all. */
void takeover_tick(struct node *node);

/* Reports a stage, blocks for the response and applies it. Does nothing unless active. */
MUST_CHECK int takeover_step(struct node *node, enum handoff_type stage, struct err_info *err);

/* The last step. Afterwards this process is the node. */
void takeover_commit(struct node *node);

void takeover_report_failure(struct node *node, const char *reason);
/* The same before node_run. */
void takeover_report_exit(const char *reason);

/*
 * Keeps unhealthy endpoints out of traffic across an in-place upgrade. Without it, the new process
 * would use every endpoint until its first probe ends.
 */

/* Gives the endpoint that state until its first verdict. After routing_attach. */
void health_handoff_receive(struct routing *routing, const struct handoff_message *message);

struct proxy;

/* Sends the flows of UdpRoutes, after proxy_hand_over. */
void flow_handoff_send(struct proxy *proxy, struct handoff *channel);
void flow_handoff_receive(struct proxy *proxy, struct handoff_message *message);

/* Bans and Settings.denyFrom also end the connections of old processes. */
void blocked_handoff_send(struct blocked_handoff *blocked, struct handoff *channel);
void blocked_handoff_receive(struct blocked_handoff *blocked, struct handoff_message *message);
/* The current process calls this regularly, and blocked_handoff_retire at its commit. */
void blocked_handoff_write(struct blocked_handoff *blocked, const struct proxy *proxy);
void blocked_handoff_retire(struct blocked_handoff *blocked);
/* Counts the changes after which an old process would admit what the current one refuses. */
uint64_t blocked_handoff_withdrawals(const struct control *control);
/* Tells the old processes if that count has changed since the last call. */
void blocked_handoff_outdate(struct blocked_handoff *blocked, uint64_t withdrawals);
bool blocked_handoff_is_outdated(const struct blocked_handoff *blocked);
/* An old process calls this regularly. */
void blocked_handoff_read(struct blocked_handoff *blocked, struct proxy *proxy);

/* An old process calls this regularly, and first after blocked_handoff_retire. */
void old_load_report(struct blocked_handoff *blocked, const struct proxy *proxy);
/* This is control.read_old_load. */
struct control;
struct json_t *old_load_read(struct control *control, const char *backend);

#endif
