/*
 * Collects the terms of a start for the gossip core, and explains its verdict.
 *
 * A node that has never caught up may already have stored members and some rows. The file
 * `catching-up` in the data folder preserves that state across restarts. It names the node's
 * identity and generation, so a restored backup, which changes one of them, invalidates it.
 */
#include "node/app/node.h"

#include "node/base/atomic_file.h"
#include "node/base/file_read.h"
#include "node/base/hash.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/status/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    NAMES_WAIT_MS = 2000,
    RESTART_WAIT_MS = 500, /* for peers, after a crash; clients wait in the listening sockets */
    FIRST_WAIT_MS = 2000,  /* for this node's disk */
    FIRST_JOINED_MS = 500, /* for a peer that is creating the keys */
    MARKER_BYTES_MAX = 40,
    PROBLEMS_NAMED_MAX = 3,
};

static const char api_only_reason[] =
    ADMIN_API_ONLY " this node serves no traffic until it starts without node.apiOnly";

/* ---- the marker ---- */

static char *marker_path(const struct node *node)
{
    return mem_printf("%s/catching-up", node->control.settings->data_dir);
}

static void marker_text(const struct node *node, char out[MARKER_BYTES_MAX])
{
    struct origin own = gossip_origin(node->control.core);
    (void)snprintf(out, MARKER_BYTES_MAX, "%016" PRIx64 " %" PRIu32 "\n", own.node, own.generation);
}

static bool read_marker(struct node *node)
{
    char expected[MARKER_BYTES_MAX];
    char found[MARKER_BYTES_MAX] = "";
    char *path = marker_path(node);
    if (file_read_start(path, 0, found, sizeof(found) - 1) != FILE_OPEN_FAILED) {
        node->startup.has_marker = true;
    }
    mem_free(path);
    marker_text(node, expected);
    return strncmp(found, expected, strlen(expected)) == 0;
}

static void write_marker(struct node *node)
{
    uint32_t generation = gossip_origin(node->control.core).generation;
    if (!node->startup.is_new || node->startup.marked == generation) {
        return;
    }
    char text[MARKER_BYTES_MAX];
    char *path = marker_path(node);
    struct err_info err = {0};
    marker_text(node, text);
    if (atomic_file_write(path, text, strlen(text), 0600, ATOMIC_FILE_REPLACE, &err) != RC_OK) {
        log_warn("cannot record that this node has not caught up", "reason=\"%s\"", err.text);
    }
    mem_free(path);
    node->startup.has_marker = true;
    node->startup.marked = generation;
}

void startup_turn(struct node *node)
{
    if (node->startup.has_marker && gossip_catchup_is_durable(node->control.core)) {
        char *path = marker_path(node);
        (void)unlink(path); /* if it stays, the next start waits for a peer */
        mem_free(path);
        node->startup.has_marker = false;
    }
}

/* ---- life ---- */

static uint32_t join_wait_ms(const struct node *node)
{
    if (takeover_is_active(node)) {
        return node->takeover.join_wait_ms;
    }
    return crash_guard_is_restart(node->control.crash_guard)
               ? MIN(node->control.settings->join_wait_ms, (uint32_t)RESTART_WAIT_MS)
               : node->control.settings->join_wait_ms;
}

static bool is_forced(const struct node *node)
{
    return strcmp(node->control.settings->cluster_force_bootstrap, "true") == 0;
}

void startup_load(struct node *node)
{
    struct gossip *core = node->control.core;
    bool is_marked = read_marker(node);
    if (takeover_is_active(node)) { /* the process that it replaces is serving */
        gossip_catchup_begin(core, CATCHUP_CURRENT);
        return;
    }
    node->startup.is_new = is_marked || gossip_revision(core) == 0 || gossip_is_incomplete(core);
    node->has_forgotten = node->has_forgotten && !is_forced(node);
    gossip_catchup_begin(core, node->startup.is_new ? CATCHUP_NEW : CATCHUP_STORED);
}

uint32_t startup_begin(struct node *node)
{
    join_list_start(node, node->startup.is_new);
    node->startup.deadline_ms = time_mono_ms() + join_wait_ms(node);
    if (is_forced(node)) {
        log_warn("cluster.forceBootstrap is set", "effect=\"%s\"",
                 "with an empty data folder, this node serves no routes if its peers are down");
    }
    if (settings_api_only(node->control.settings)) {
        log_warn("only the API runs", "reason=\"%s\"", api_only_reason);
        notify_say(&node->notify,
                   "READY=1\nSTATUS=only the API runs"); /* ends systemd's start timeout */
    }
    return join_wait_ms(node);
}

/* ---- short waits of a node that has caught up ---- */

static bool has_peers(const struct node *node)
{
    return node->control.settings->cluster_join.count > 0 ||
           gossip_member_count(node->control.core) > 1;
}

/* Endpoints that are names get a moment to find their addresses, so that the first requests do. */
static bool waits_for_names(struct node *node)
{
    routing_flush_early(node->control.routing); /* begins the look-ups */
    if (!routing_is_resolving(node->control.routing)) {
        return false;
    }
    if (node->startup.names_ms == 0) {
        node->startup.names_ms = time_mono_ms() + NAMES_WAIT_MS;
    }
    return time_mono_ms() < node->startup.names_ms;
}

/*
 * The first node of a cluster creates the ticket key and the default certificate before its first
 * TLS listener opens. A joining node receives them from a peer, which may still be creating them.
 * A slow disk does not keep a node from serving.
 */
static bool waits_for_keys(struct node *node)
{
    bool lacks_admin_cert = node->control.resolved->admin_tls_shared && !takeover_is_active(node) &&
                            node->control.admin_cert->generation == 0;
    bool lacks_tls_keys =
        node->control.settings->listen_https.count > 0 &&
        (!tickets_can_seal(node->control.tickets) ||
         default_cert_is_wanted(node->control.default_cert, node->control.objects));
    if (!lacks_admin_cert && !lacks_tls_keys) {
        return false;
    }
    if (node->startup.keys_ms == 0) {
        node->startup.keys_ms =
            time_mono_ms() + (has_peers(node) ? FIRST_JOINED_MS : FIRST_WAIT_MS);
    }
    node->startup.may_write = !has_peers(node);
    return time_mono_ms() < node->startup.keys_ms;
}

/* The request that crashed this node may be waiting again, and peers may have blocked its route. */
static bool waits_for_crash_history(const struct node *node)
{
    return has_peers(node) && crash_guard_is_restart(node->control.crash_guard) &&
           time_mono_ms() < node->startup.deadline_ms && !gossip_has_peer_facts(node->control.core);
}

/* ---- the wait for the cluster ---- */

static bool may_bootstrap(const struct node *node)
{
    const char *name = node->control.settings->cluster_bootstrap_node;
    return *name == '\0' || strcmp(name, node->control.settings->node_name) == 0;
}

/*
 * Whether an empty node gives an unknown cluster node.joinWait to show itself. A name may lack the
 * addresses of the old members. cluster.bootstrapNode keeps added nodes from starting a cluster, so
 * with it only a lone bootstrap node has that doubt.
 */
static bool must_listen(const struct node *node)
{
    const struct gossip *core = node->control.core;
    bool has_bootstrap_node = *node->control.settings->cluster_bootstrap_node != '\0';
    return gossip_catchup_state(gossip_member_at(core, 0)) < CATCHUP_STORED &&
           (node->join_list.must_listen ||
            (node->join_list.has_names &&
             (!has_bootstrap_node || (may_bootstrap(node) && gossip_member_count(core) == 1))));
}

/* A node can get all writes by UDP and still wait for its first sync. */
static void explain_first_sync(const struct gossip *core, struct buf *out)
{
    char addr[ADDR_TEXT_MAX];
    for (size_t i = 1; i < gossip_member_count(core) && !gossip_in_step(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state == MEMBER_ALIVE) {
            (void)buf_printf(out, "; it has not completed a sync with %s (%s), which needs TCP",
                             member->name, addr_format(&member->addr, addr));
            return;
        }
    }
}

static void explain_wait(const struct node *node, const struct catchup_result *result,
                         const json_t *problems, struct buf *out)
{
    char addr[ADDR_TEXT_MAX];
    const struct gossip_member *member = result->member;
    const struct gossip_member *self = gossip_member_at(node->control.core, 0);
    const char *missing = readiness_missing_config(node);
    if (gossip_is_incomplete(node->control.core)) {
        missing = "the database has missing or outdated rows, and no running peer can repair it; "
                  "start all peers or restore a backup, or see skeinctl quarantine";
    }
    bool is_empty = gossip_catchup_state(self) < CATCHUP_STORED;
    size_t count = json_array_size(problems);
    (void)buf_puts(out, missing != NULL ? missing : "joining: not yet in sync with a peer");
    if (result->verdict == CATCHUP_WAIT_SYNC) {
        (void)buf_printf(out, "; it needs the writes of %s (%s), which come over TCP", member->name,
                         addr_format(&member->addr, addr));
        return;
    }
    for (size_t i = 0; i < MIN(count, (size_t)PROBLEMS_NAMED_MAX); i++) {
        (void)buf_printf(out, "; %s", json_string_value(json_array_get(problems, i)));
    }
    if (count == 0 && result->verdict == CATCHUP_WAIT_MEMBER) {
        (void)buf_printf(out, "; the member %s (%s) does not answer", member->name,
                         addr_format(&member->addr, addr));
    } else if (count == 0) {
        explain_first_sync(node->control.core, out);
    }
    if (missing != NULL || !is_empty) {
        return;
    }
    bool is_overdue = time_mono_ms() >= node->startup.deadline_ms;
    if (!may_bootstrap(node)) {
        (void)buf_printf(out, "; only %s may start a new cluster",
                         node->control.settings->cluster_bootstrap_node);
    } else if (is_overdue && count == 0 && result->verdict == CATCHUP_WAIT_PEER) {
        (void)buf_puts(out, "; all peers respond, but one of them is still waiting; see its log");
    } else if (is_overdue) {
        (void)buf_puts(out,
                       "; start a node that has the configuration, or restore a backup; only for a "
                       "new cluster without routes, set cluster.forceBootstrap on one node");
    } else if (must_listen(node)) {
        (void)buf_puts(out, "; it waits node.joinWait for members of an existing cluster");
    }
}

static enum catchup_verdict ask_core(struct node *node)
{
    struct gossip *core = node->control.core;
    json_t *problems = json_array();
    join_list_problems(node, true, problems);
    struct catchup_terms terms = {
        .may_bootstrap = may_bootstrap(node),
        .force = is_forced(node),
        .is_supplied = node->has_forgotten && gossip_frontier_of(core, gossip_origin(core)) > 0,
        .timed_out = time_mono_ms() >= node->startup.deadline_ms,
    };
    terms.join_answered = json_array_size(problems) == 0 &&
                          (!node->has_forgotten || terms.is_supplied) &&
                          (terms.timed_out || !must_listen(node));
    struct catchup_result result = {CATCHUP_WAIT_PEER, NULL};
    if (readiness_missing_config(node) == NULL) {
        result = gossip_catchup_decide(core, &terms, gossip_net_now());
    }
    if (result.verdict < CATCHUP_DONE_SYNCED) {
        struct buf reason;
        buf_init(&reason, 4 * (size_t)STARTUP_REASON_MAX);
        explain_wait(node, &result, problems, &reason);
        (void)snprintf(node->startup.reason, sizeof(node->startup.reason), "%s", reason.data);
        buf_deinit(&reason);
        write_marker(node);
    } else {
        node->startup.reason[0] = '\0';
    }
    json_decref(problems);
    return result.verdict;
}

/* Facts arrive apart from rows. Without a member's facts, this process would not know that the
 * member owns routes, and would serve them itself instead of forwarding. */
static bool lacks_member_facts(const struct node *node)
{
    for (size_t i = 1; i < gossip_member_count(node->control.core); i++) {
        const struct gossip_member *member = gossip_member_at(node->control.core, i);
        if (member->state == MEMBER_ALIVE && facts_node(node->control.facts, member->id) == NULL) {
            return true;
        }
    }
    return false;
}

static enum catchup_verdict ask_in_takeover(struct node *node)
{
    if (settings_api_only(node->control.settings)) {
        takeover_abort(node, "node.apiOnly: it needs a restart, not an upgrade in place");
        return CATCHUP_WAIT_PEER;
    }
    if (readiness_missing_config(node) != NULL) {
        takeover_abort(node, readiness_missing_config(node));
        return CATCHUP_WAIT_PEER;
    }
    if (!has_peers(node)) {
        return CATCHUP_DONE_BOOTSTRAPPED;
    }
    if (gossip_awaits_comparison(node->control.core)) {
        gossip_poll_members(node->control.core, gossip_net_now());
    } else if (gossip_in_step(node->control.core) && !lacks_member_facts(node)) {
        return CATCHUP_DONE_SYNCED;
    }
    return time_mono_ms() >= node->startup.deadline_ms ? CATCHUP_DONE_TIMED_OUT : CATCHUP_WAIT_PEER;
}

const char *startup_decide(struct node *node)
{
    const struct gossip *core = node->control.core;
    enum catchup_verdict verdict =
        takeover_is_active(node) ? ask_in_takeover(node) : ask_core(node);
    if (status_namesake(core, gossip_member_at(core, 0)) != NULL) {
        takeover_abort(node, "node.name: another member has this name; choose another name");
        return NULL; /* the name is free or taken once the member is declared dead or answers */
    }
    keyring_refresh(
        node->control.keyring); /* earlier keys open what was sealed before a rotation */
    if (settings_api_only(node->control.settings)) {
        (void)snprintf(node->startup.reason, sizeof(node->startup.reason), "%s", api_only_reason);
        return NULL;
    }
    if (verdict < CATCHUP_DONE_SYNCED || waits_for_crash_history(node) || waits_for_keys(node) ||
        waits_for_names(node)) {
        return NULL;
    }
    node->startup.may_write = false;
    if (verdict == CATCHUP_DONE_TIMED_OUT && gossip_in_step(core)) {
        return "in sync with the members that answered in time";
    }
    if (verdict == CATCHUP_DONE_TIMED_OUT) {
        log_warn("no peer answered", "waited_ms=%u", join_wait_ms(node));
        return "no peer answered in time; serving what is on disk";
    }
    if (verdict == CATCHUP_DONE_SYNCED && has_peers(node)) {
        return "in sync with the cluster";
    }
    return gossip_member_count(core) > 1 ? "all nodes of the new cluster are empty"
                                         : "first node of its cluster";
}

void startup_tick(struct node *node)
{
    struct startup *startup = &node->startup;
    uint64_t hash = hash_sip64(0, 0, startup->reason, strlen(startup->reason));
    if (node->control.phase == NODE_JOINING && startup->reason[0] != '\0' &&
        !settings_api_only(node->control.settings) && hash != startup->logged_hash) {
        startup->logged_hash = hash;
        log_warn("waiting for the cluster", "reason=\"%s\"", startup->reason);
    }
}
