/*
 * The new process of an in-place upgrade; see upgrade.h.
 */
#include "node/app/node.h"
#include "node/app/upgrade.h"
#include "node/base/log.h"
#include "node/base/log_output.h"
#include "node/base/timesrc.h"
#include "node/control/failover/endpoint_sample.h"
#include "node/control/failover/vips.h"
#include "node/control/limits/lease_sync.h"
#include "node/net/handoff_socket.h"
#include "node/proxy/udp/proxy_udp.h"

#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

/* Shorter than node.joinWait, because the database is as current as the process that it replaces.
 */
enum { JOIN_WAIT_MS = 2000 };

/* After node.joinWait, for the remaining steps of a start. */
enum { MIGRATION_GRACE_MS = 5000 };

bool takeover_is_active(const struct node *node)
{
    return node->takeover.channel.fd >= 0;
}

static void exit_on_signal(int number UNUSED)
{
    _exit(NODE_EXIT_OK);
}

int takeover_connect(const char *path, struct err_info *err)
{
    struct handoff channel = handoff_from_parent();
    if (*path == '\0' || channel.fd >= 0) {
        return RC_OK;
    }
    (void)signal(SIGTERM, exit_on_signal); /* PID 1 has no default action */
    int rc = handoff_socket_connect(path, &channel, err);
    (void)signal(SIGTERM, SIG_DFL);
    handoff_set_parent(channel);
    return rc;
}

void takeover_exit_if_external(const struct node *node, int exit_code)
{
    if (takeover_is_active(node) && node->takeover.channel.is_external) {
        log_output_flush();
        _exit(exit_code);
    }
}

bool takeover_defers_writes(struct node *node)
{
    if (takeover_is_active(node) || !store_is_migration_pending(node->store)) {
        return takeover_is_active(node);
    }
    log_info("the database has an older format and is migrated when this node starts to serve",
             "folder=%s", node->control.settings->data_dir);
    node->takeover.migrate_ms =
        time_mono_ms() + node->control.settings->join_wait_ms + MIGRATION_GRACE_MS;
    return true;
}

void takeover_tick(struct node *node)
{
    if (node->control.phase == NODE_JOINING && node->takeover.migrate_ms != 0 &&
        time_mono_ms() >= node->takeover.migrate_ms) {
        (void)store_writer_pause(node->control.writer, false);
    }
}

static void take_role(struct node *node, const struct handoff_message *message)
{
    struct addr hop = {0};
    bool has_hop = addr_parse(message->address, &hop, NULL) == RC_OK;
    node->takeover.hop_port = addr_port(&hop);
    gossip_set_ready(node->control.core, message->values[0] != 0, gossip_net_now());
    if (has_hop && message->values[1] != 0) {
        ownership_resume(node->control.ownership, &hop);
    }
    node->takeover.join_wait_ms = message->values[2] != 0 ? JOIN_WAIT_MS : 0;
}

static int apply(struct node *node, struct handoff_message *message, struct err_info *err)
{
    if (message->type == HANDOFF_LOCK) {
        node->takeover.lock_fd = handoff_take_fd(message);
    } else if (message->type == HANDOFF_LISTENER) {
        inherited_add(node->inherited, handoff_take_fd(message), "");
    } else if (message->type == HANDOFF_SOCKET) {
        node->upgrade.socket_fd = handoff_take_fd(message);
    } else if (message->type == HANDOFF_FAILED) {
        return err_set(err, RC_BUSY, "the running node refused the upgrade: %.400s", message->text);
    } else if (message->type == HANDOFF_MEMBER) {
        take_role(node, message);
    } else if (message->type == HANDOFF_UNHEALTHY) {
        health_handoff_receive(node->control.routing, message);
    } else if (message->type == HANDOFF_RATES) {
        rate_sync_take_over(node->control.rate_sync, message);
    } else if (message->type == HANDOFF_LEASES) {
        lease_sync_take_over(node->control.lease_sync, message);
    } else if (message->type == HANDOFF_BLOCKED) {
        blocked_handoff_receive(&node->upgrade.blocked, message);
    } else if (message->type == HANDOFF_UDP_FLOWS_FOLLOW ||
               message->type == HANDOFF_UDP_FLOWS_END) {
        proxy_pause_datagrams(node->control.proxy, message->type == HANDOFF_UDP_FLOWS_FOLLOW);
    } else if (message->type == HANDOFF_UDP_FLOW) {
        flow_handoff_receive(node->control.proxy, message);
    } else if (node->control.vips != NULL) {
        return vips_receive(node->control.vips, message, err);
    }
    return RC_OK;
}

int takeover_step(struct node *node, enum handoff_type stage, struct err_info *err)
{
    if (!takeover_is_active(node)) {
        return RC_OK;
    }
    struct handoff_message message;
    handoff_send_value(&node->takeover.channel, stage, 0, -1);
    while (handoff_receive(&node->takeover.channel, true, &message) == RC_OK) {
        int rc = apply(node, &message, err);
        if (message.fd >= 0) {
            (void)close(message.fd);
        }
        if (rc != RC_OK || message.type == HANDOFF_END) {
            return rc;
        }
    }
    return err_set(err, RC_CLOSED, "the old process exited, or too many files are open");
}

void takeover_commit(struct node *node)
{
    struct err_info err = {0};
    if (!takeover_is_active(node)) {
        (void)store_writer_pause(node->control.writer, false);
        return;
    }
    node->upgrade.blocked.withdrawals = blocked_handoff_withdrawals(&node->control);
    /* A parent that gives up kills this process first, so an error means that it has died. */
    if (takeover_step(node, HANDOFF_SERVING, &err) != RC_OK) {
        if (node->takeover.channel.is_external) {
            log_error("cannot serve", "reason=\"%s\"", err.text);
            takeover_exit_if_external(node, NODE_EXIT_BUSY);
        }
        log_warn("taking over without confirmation", "reason=\"%s\"", err.text);
        proxy_pause_datagrams(node->control.proxy, false);
    }
    handoff_close(&node->takeover.channel);
    handoff_set_parent(node->takeover.channel); /* for NODE_RUN_AGAIN */
    (void)store_writer_pause(node->control.writer, false);
    store_record_pid(node->store);
    kills_begin_run(node);
    notify_open(&node->notify);
    if (upgrade_listen(node, &err) != RC_OK) {
        log_error("no other container can take over", "reason=\"%s\"", err.text);
    }
}

static void send_text(struct node *node, enum handoff_type type, const char *text)
{
    if (takeover_is_active(node) && text != NULL) {
        struct handoff_message message = {.type = type};
        (void)snprintf(message.text, sizeof(message.text), "%s", text);
        handoff_send(&node->takeover.channel, &message, -1);
    }
}

int takeover_begin(struct node *node, struct err_info *err)
{
    if (!takeover_is_active(node)) {
        return RC_OK;
    }
    const struct settings *settings = node->control.settings;
    struct stat info = {0};
    (void)stat(settings->data_dir, &info); /* a missing folder matches no other */
    struct handoff_message folder = {.type = HANDOFF_FOLDER, .values = {info.st_dev, info.st_ino}};
    (void)snprintf(folder.text, sizeof(folder.text), "%s", settings->data_dir);
    handoff_send(&node->takeover.channel, &folder, -1);
    send_text(node, HANDOFF_NAME, settings->node_name);
    handoff_send_value(&node->takeover.channel, HANDOFF_ADOPTS_ANYCAST, 0, -1);
    handoff_send_value(&node->takeover.channel, HANDOFF_ADOPTS_FORWARDING, 0, -1);
    handoff_send_value(&node->takeover.channel, HANDOFF_ADOPTS_UDP_FLOWS, 0, -1);

    const struct keyring_home home = {settings->cluster_key_file, settings->data_dir};
    struct keyring *keyring = NULL;
    struct key_ring ring;
    if (keyring_new(&home, &keyring, &ring, err) == RC_OK) { /* preflight explains a failure */
        char ids[KEYRING_IDS_TEXT_MAX];
        keyring_format_ids(keyring, ids);
        send_text(node, HANDOFF_KEYS, ids);
        key_ring_wipe(&ring);
        keyring_free(keyring);
    }
    return takeover_step(node, HANDOFF_STARTED, err);
}

static void send_unresolved(void *node, const char *endpoint)
{
    send_text(node, HANDOFF_UNRESOLVED, endpoint);
}

void takeover_report_names(struct node *node)
{
    if (takeover_is_active(node)) {
        names_each_unresolved(node->control.routing, send_unresolved, node);
    }
}

void takeover_report_readiness(struct node *node)
{
    if (takeover_is_active(node)) {
        readiness_update(node);
        send_text(node, HANDOFF_NOT_READY, node->readiness.problem);
    }
}

void takeover_report_failure(struct node *node, const char *reason)
{
    send_text(node, HANDOFF_FAILED, reason);
}

void takeover_report_exit(const char *reason)
{
    struct handoff channel = handoff_from_parent();
    if (channel.fd >= 0) {
        struct handoff_message message = {.type = HANDOFF_FAILED};
        (void)snprintf(message.text, sizeof(message.text), "the new process exited: %.400s",
                       reason);
        handoff_send(&channel, &message, -1);
    }
}

void takeover_abort(struct node *node, const char *reason)
{
    if (takeover_is_active(node)) {
        takeover_report_failure(node, reason);
        node_stop(node, NODE_EXIT_SOFTWARE);
    }
}
