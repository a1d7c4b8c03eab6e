/*
 * One node: everything that the control thread owns, and how it is wired.
 *
 *   store thread --mail--> control loop: gossip core <-> objects -> routing -> proxy (workers)
 *                                           ^               |
 *                                        admin API <--------+
 *
 * Phases: JOINING -> SERVING -> DRAINING -> STOPPING. The data plane opens when SERVING begins, so
 * a node that lags behind its cluster refuses connections instead of answering from an old
 * configuration. Thread: the control thread, but for node_on_persisted (store thread).
 */
#ifndef SKEIN_NODE_APP_NODE_H
#define SKEIN_NODE_APP_NODE_H

#include "admin/server/admin.h"
#include "gossip/net/gossip_net.h"
#include "node/app/admin_tls.h"
#include "node/app/cloned.h"
#include "node/app/join_list.h"
#include "node/app/readiness.h"
#include "node/app/sockets.h"
#include "node/app/startup.h"
#include "node/app/upgrade.h"
#include "node/control/cluster/condition.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/config/settings.h"
#include "node/control/conflicts/conflicts.h"
#include "node/control/crash/crash_guard.h"
#include "node/control/failover/drain.h"
#include "node/control/failover/notify.h"
#include "node/control/failover/vips.h"
#include "node/control/history/history.h"
#include "node/control/keys/default_cert.h"
#include "node/control/keys/keyring.h"
#include "node/control/keys/tickets.h"
#include "node/control/limits/rate_sync.h"
#include "node/control/module/module.h"
#include "node/control/ownership/ownership.h"
#include "node/control/routing/routing.h"
#include "node/control/status/census.h"
#include "node/control/traffic/tier.h"
#include "node/control/writes/writes.h"
#include "node/net/inherited.h"
#include "node/net/mailbox.h"
#include "node/net/turns.h"
#include "node/proxy/api/proxy.h"
#include "store/store.h"
#include "store/writer.h"

#include <uv.h>

/* Exit codes of skeind, as sysexits.h has them. */
enum node_exit {
    NODE_EXIT_OK = 0,
    NODE_EXIT_USAGE = 64,      /* a setting is wrong */
    NODE_EXIT_SOFTWARE = 70,   /* anything unexpected */
    NODE_EXIT_BUSY = 69,       /* a port, socket or data folder is in use */
    NODE_EXIT_DISK = 74,       /* the data folder cannot be used */
    NODE_EXIT_NAME_TAKEN = 75, /* another node has this name */
    NODE_EXIT_KEY = 78,        /* the key file or the settings file cannot be used */
};

struct node {
    struct control control; /* first, so that a pointer to it is also the context of callbacks */
    int exit_code;

    struct store *store;
    struct mailbox persisted; /* struct persisted_mail from the store thread */
    bool mailbox_open;
    admin_copied copied; /* of the backup that is being made; NULL: none */
    void *copied_arg;
    bool store_restarting; /* its database was damaged: an empty one is on its way */
    bool has_forgotten;    /* it ran before, and its database is gone with all whom it knew */

    bool net_started;
    struct census *census;
    struct shared_pool *shared_pools; /* status_inputs.h */
    struct peers *peers;              /* names in cluster.join; NULL: none */
    struct key_ring hop_keys;         /* for connections between nodes */
    struct member_seen *members_seen; /* members.c */
    size_t members_seen_count;
    uint64_t heap_trim_due_ms;
    bool key_purge_due;               /* a row holds an unsealed private key */
    bool members_touched;             /* one of them may have changed */
    struct admin_tls_watch admin_tls; /* with resolved->admin_tls */
    struct notify notify;             /* the service manager */
    struct inherited *inherited;      /* listening sockets that wait to be used */
    struct open_sockets sockets;
    struct upgrade upgrade;
    struct takeover takeover;
    const char *serve_reason; /* set once only health verdicts delay serving */
    struct drain drain;
    struct readiness readiness;
    struct cloned cloned;
    struct startup startup;
    struct join_list join_list;
    json_t *warnings; /* cluster_warnings.c */

    struct turns turns;       /* how long each held the loop */
    uv_prepare_t before_poll; /* flushes routing and answers finished writes once per loop turn */
    uv_timer_t second;        /* reclaims, watches the join deadline */
    uv_timer_t drain_tick;    /* steps of a stop */
    uv_signal_t signals[4];
    unsigned handles_open;
    uint64_t log_drops_reported;
    uint64_t drain_started_ms;
    uint64_t drain_close_ms; /* when the listeners close; 0 before sockets_refuse_new */
    bool drain_refusing;     /* proxy_drain was called */
};

/* ---- node.c: life ---- */

/* Run a node until it is told to stop. Returns its exit code. */
int node_run(const struct settings *settings, const struct settings_resolved *resolved);

/* Begin a stop with this exit code; the first call wins. */
void node_stop(struct node *node, int exit_code);

/* ---- wiring.c ---- */

/* Loads keys and database and connects the parts of the control plane. May set exit_code. */
MUST_CHECK int wiring_start(struct node *node, struct err_info *err);

/* ---- replica.c: between gossip core, store and the table of objects ---- */

extern const struct gossip_ops node_gossip_ops; /* the application's half */

/* Open the store and load the core from it. The text names what is wrong. */
MUST_CHECK int replica_open(struct node *node, struct gossip_self *ret_self, struct err_info *err);
/* Move aside a database whose entries do not load, and go on empty under the identity given. */
MUST_CHECK int replica_reopen_empty(struct node *node, const char *reason,
                                    struct gossip_self *ret_self, struct err_info *err);
MUST_CHECK int replica_load(struct node *node, struct err_info *err);
/* Read secret rows that are in no table: what opens them has come. Not from within the core. */
void replica_reread(void *ctx);
void replica_start(struct node *node);
/* For admin_ops.backup; and no answer to who asked for one, but that there will be none. */
int replica_copy(struct node *node, admin_copied done, void *arg);
void replica_copy_abort(struct node *node);
void replica_stop(struct node *node); /* joins the store thread and closes the store */
/* The quarantine, settle and let_go operations of struct admin_ops; ctx is the node. */
json_t *replica_quarantine_list(void *ctx);
MUST_CHECK int replica_quarantine_settle(void *ctx, bool accept, const json_t *names,
                                         admin_done done, void *arg, struct err_info *err);
MUST_CHECK int replica_quarantine_let_go(void *ctx, struct err_info *err);

/* ---- admin_ops.c ---- */

extern const struct admin_ops node_admin_ops;

/* ---- readiness.c ---- */

/* reason says why not; when it is, what is wrong all the same, or "". */
bool node_is_ready(const struct node *node, char *reason, size_t size);

/* ---- metrics.c ---- */

void node_metrics(struct node *node, struct buf *out);

#endif
