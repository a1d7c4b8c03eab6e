/*
 * What /readyz reports, and why.
 */
#include "node/app/node.h"

#include "gossip/core/clock.h"
#include "node/base/atomic_file.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/failover/hangs.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Only a start removes the marker, because only then is the data known to be on the disk. */
void readiness_load(struct node *node)
{
    char *marker = mem_printf("%s/database-lost", node->control.settings->data_dir);
    if (gossip_revision(node->control.core) > 0) {
        (void)unlink(marker); /* usually absent */
    } else if (node->has_forgotten) {
        struct err_info err = {0};
        if (atomic_file_write(marker, "", 0, 0600, ATOMIC_FILE_REPLACE, &err) != RC_OK) {
            log_warn("cannot record the loss of the database", "file=%s reason=\"%s\"", marker,
                     err.text);
        }
    } else {
        node->has_forgotten = access(marker, F_OK) == 0;
    }
    mem_free(marker);
}

static size_t count_of(const struct node *node, const char *kind)
{
    return objects_count(node->control.objects, kind_by_name(kind));
}

static bool is_key_rejected(const struct node *node)
{
    return gossip_net_key_rejected(node->control.net) && !gossip_in_step(node->control.core);
}

const char *readiness_missing_config(const struct node *node)
{
    /* A rejection is not authenticated, so it never stops a node that has routes. */
    if (is_key_rejected(node) &&
        count_of(node, "Route") + count_of(node, "TcpRoute") + count_of(node, "UdpRoute") == 0) {
        return "wrong cluster key: a peer rejects this node's key, and this node has no routes; "
               "copy cluster.keyFile from a member and send SIGHUP";
    }
    if (node->has_forgotten && gossip_revision(node->control.core) == 0) {
        return "the database was lost or damaged, and no peer has supplied the configuration; "
               "start a peer, restore a backup, or apply the configuration again";
    }
    return NULL;
}

static bool find_certificate(void *arg, const struct row *row)
{
    bool *found = arg;
    *found = (row->flags & ROW_SECRET) != 0 && row_is_live(row) &&
             row->kind == kind_by_name("Certificate")->number;
    return !*found;
}

/* A node that is in sync with a peer has the right key, whatever old rows it cannot read. */
static bool are_certificates_unreadable(const struct node *node)
{
    const struct gossip *core = node->control.core;
    bool found = false;
    if (objects_damaged(node->control.objects) > 0 &&
        node->control.settings->listen_https.count > 0 && !gossip_in_step(core) &&
        count_of(node, "Certificate") == 0) {
        gossip_each_resident_row(core, find_certificate, &found);
    }
    return found;
}

static const char behind_problem[] =
    "behind: this node cannot obtain writes that at least half of the nodes have";

static bool is_behind(const struct node *node)
{
    return gossip_catchup_state(gossip_member_at(node->control.core, 0)) == CATCHUP_BEHIND;
}

static const char *find_problem(const struct node *node)
{
    if (node->cloned.problem != NULL) {
        return node->cloned.problem;
    }
    if (hangs_faults(node->control.core) != 0) {
        return "a worker thread is not responding";
    }
    if (are_certificates_unreadable(node)) {
        return "wrong cluster key: it decrypts none of the stored certificates; restore "
               "cluster.keyFile and send SIGHUP, or apply the certificates again";
    }
    if (gossip_clock_is_unfit(node->control.core)) {
        return "wrong clock: this node's clock is more than 10 s from that of most nodes; "
               "synchronize it, for example with NTP";
    }
    return is_behind(node) ? behind_problem : readiness_missing_config(node);
}

void readiness_update(struct node *node)
{
    const char *problem = find_problem(node);
    if (problem != NULL && problem != node->readiness.problem) {
        log_error("not ready", "reason=\"%s\"", problem);
    }
    node->readiness.problem = problem;
}

void readiness_turn(struct node *node)
{
    if (is_behind(node) != node->readiness.was_behind) {
        node->readiness.was_behind = is_behind(node);
        readiness_update(node);
    }
}

void readiness_tick(struct node *node)
{
    if (node->control.phase != NODE_JOINING) {
        proxy_ping(node->control.proxy);
    }
    if (hangs_faults(node->control.core) == 0) {
        notify_is_well(&node->notify, time_mono_ms());
    }
    readiness_update(node);
}

static const struct gossip_member *namesake(const struct node *node)
{
    const struct gossip *core = node->control.core;
    return status_namesake(core, gossip_member_at(core, 0));
}

/* Appends the most serious warning about the cluster, if there is one. */
static void append_warning(const struct node *node, char *reason, size_t size)
{
    json_t *warnings = cluster_warnings(node);
    size_t len = strlen(reason);
    if (json_array_size(warnings) > 0) {
        (void)snprintf(reason + len, size - len, "%s%s", len > 0 ? "; " : "",
                       json_string_value(json_array_get(warnings, 0)));
    }
    json_decref(warnings);
}

bool node_is_ready(const struct node *node, char *reason, size_t size)
{
    struct store_health disk;
    struct err_info err;
    const char *problem =
        node->control.phase == NODE_JOINING ? node->cloned.problem : node->readiness.problem;
    if (problem != NULL) {
        (void)snprintf(reason, size, "%s", problem);
        if (problem == behind_problem) {
            append_warning(node, reason, size);
        }
        return false;
    }
    switch (node->control.phase) {
    case NODE_SERVING:
        if (node->drain.drained) {
            (void)snprintf(reason, size, "drained: %s", node->drain.reason);
            return false;
        }
        /* Traffic does not need the disk, and one that all nodes share must not end it. */
        reason[0] = '\0';
        if (!control_disk_is_writable(&node->control, &disk)) {
            (void)snprintf(reason, size, "its disk is not writable: %s", disk.text);
        } else if (gossip_check_writes(node->control.core, &err) != RC_OK) {
            (void)snprintf(reason, size, "it is read-only: %s", err.text);
        } else if (is_key_rejected(node)) {
            (void)snprintf(reason, size,
                           "a peer rejects its cluster key: it serves its stored configuration");
        } else if (namesake(node) != NULL) {
            char at[ADDR_TEXT_MAX];
            (void)snprintf(reason, size, "the node at %s is named %s, too: rename one of them",
                           addr_format(&namesake(node)->addr, at),
                           node->control.settings->node_name);
        }
        append_warning(node, reason, size);
        return true;
    case NODE_JOINING:
        (void)snprintf(reason, size, "%s",
                       node->startup.reason[0] != '\0' ? node->startup.reason
                                                       : "joining: not yet in sync with a peer");
        return false;
    case NODE_DRAINING:
        (void)snprintf(reason, size, "draining: this node is stopping");
        return false;
    case NODE_STOPPING:
        break;
    }
    (void)snprintf(reason, size, "stopping");
    return false;
}
