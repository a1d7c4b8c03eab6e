/*
 * The faults of this node, and what /readyz, /healthz and the watchdog report.
 */
#include "node/app/node.h"

#include "gossip/core/clock.h"
#include "node/base/atomic_file.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/failover/duties.h"
#include "node/control/failover/hangs.h"
#include "node/control/failover/name_survey.h"
#include "node/control/failover/reachability.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { FAULTY_VERDICT_MS = 100, VERDICT_MS = 900 };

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

/* ---- faults ---- */

struct found_faults {
    uint32_t set;
    const char *worst; /* its description */
};

/* A NULL text means that the node does not have the fault. */
static void add_fault(struct found_faults *found, uint32_t fault, const char *text)
{
    if (text != NULL) {
        found->worst = fault > found->set ? text : found->worst;
        found->set |= fault;
    }
}

static const char *find_config_problem(const struct node *node)
{
    if (node->cloned.problem != NULL) {
        return node->cloned.problem;
    }
    if (are_certificates_unreadable(node)) {
        return "wrong cluster key: it decrypts none of the stored certificates; restore "
               "cluster.keyFile and send SIGHUP, or apply the certificates again";
    }
    return readiness_missing_config(node);
}

static struct found_faults find_own_faults(const struct node *node)
{
    const struct gossip *core = node->control.core;
    struct found_faults found = {0};
    uint32_t hangs = hangs_faults(core);
    add_fault(&found, FITNESS_CONFIGURATION, node->readiness.config_problem);
    add_fault(&found, hangs & ~(uint32_t)FITNESS_CONTROL, "a worker thread is not responding");
    add_fault(&found, hangs & FITNESS_CONTROL,
              "the control thread was not responding, and is catching up");
    if (gossip_catchup_state(gossip_member_at(core, 0)) == CATCHUP_BEHIND) {
        add_fault(&found, FITNESS_BEHIND,
                  "behind: this node cannot obtain writes that at least half of the nodes have");
    }
    if (node->readiness.has_wrong_clock) {
        add_fault(&found, FITNESS_CLOCK,
                  "wrong clock: this node's clock is more than 10 s from that of most nodes; "
                  "synchronize it, for example with NTP");
    }
    return found;
}

void readiness_update(struct node *node)
{
    node->readiness.config_problem = find_config_problem(node);
    node->readiness.has_wrong_clock = gossip_clock_is_unfit(node->control.core);
    node->readiness.problem = find_own_faults(node).worst;
}

/* ---- the verdict ---- */

static void time_faults(struct readiness *readiness, struct fitness_input *input, uint64_t now_ms)
{
    /* Peers have confirmed the first two, and a starting node has no traffic to lose. */
    uint32_t confirmed = readiness->due_ms != 0 ? FITNESS_ENDPOINTS | FITNESS_CONTROL : UINT32_MAX;
    for (unsigned bit = 0; bit < ARRAY_LEN(readiness->began_ms); bit++) {
        uint32_t fault = input->faults & UINT32_C(1) << bit;
        if ((fault & ~readiness->reported.faults) != 0) {
            readiness->began_ms[bit] = (fault & confirmed) != 0 ? 0 : now_ms;
        }
        uint64_t age_ms = now_ms - readiness->began_ms[bit];
        input->unconfirmed |= age_ms < FITNESS_CONFIRM_MS ? fault : 0;
        input->worker_hung_ms = fault == FITNESS_WORKER ? age_ms : input->worker_hung_ms;
    }
}

/* Tells the peers the faults, and why this node is not ready. */
static void publish(struct node *node)
{
    struct store_health disk;
    struct condition_fitness fitness = node->readiness.reported;
    if (node->control.phase != NODE_SERVING) {
        fitness.is_reserve = false;
        (void)node_is_ready(node, fitness.reason, sizeof(fitness.reason));
    }
    /* The reserve lets small writes succeed on a disk that has no room for those of the peers. */
    if (control_disk_is_writable(&node->control, &disk) && disk.lacks_rows) {
        disk = (struct store_health){.rc = RC_NO_SPACE,
                                     .since_ms = time_mono_ms(),
                                     .text = "the disk has no room for the writes of its peers"};
    }
    condition_say(node->control.core, &disk, &fitness, gossip_net_now());
}

static void describe(struct node *node, const struct fitness_input *input, const char *fault,
                     const char *kept_for)
{
    char *out = node->readiness.reported.reason;
    size_t size = sizeof(node->readiness.reported.reason);
    if (fault == NULL) {
        out[0] = '\0';
    } else if (node->drain.drained) {
        (void)snprintf(out, size, "%s%s", fault != node->readiness.problem ? "drained: " : "",
                       fault);
    } else if (input->unconfirmed != 0) {
        (void)snprintf(out, size, "%s", fault);
    } else {
        (void)snprintf(out, size, "%s; it stays in traffic because %s%s has no better node", fault,
                       kept_for != NULL ? "Shard " : "the cluster",
                       kept_for != NULL ? kept_for : "");
    }
}

static void decide(struct node *node, struct found_faults found, uint64_t now_ms)
{
    struct readiness *readiness = &node->readiness;
    const struct condition_fitness before = readiness->reported;
    struct fitness_input input = {.faults = found.set, .is_drained = readiness->is_drained};
    const char *shards[SHARDS_MAX];
    input.is_stranded = reachability_is_stranded(node->control.reachability);
    time_faults(readiness, &input, now_ms);
    duties_collect(&node->control, &input, shards);
    struct fitness_verdict verdict = fitness_decide(&input);
    char *kept_for = verdict.kept_for != SIZE_MAX ? mem_strdup(shards[verdict.kept_for]) : NULL;
    const char *cause = input.is_drained && readiness->problem == NULL
                            ? "spec.drain of its Node object"
                            : found.worst;
    hangs_prepare(&input, node->control.core);
    drain_follow(&node->drain, &input, &verdict, cause);
    describe(node, &input, cause, kept_for);
    mem_free(kept_for);
    duties_release(&input);

    readiness->needs_restart = !verdict.is_live;
    readiness->reported.faults = found.set;
    readiness->reported.is_reserve = verdict.is_reserve;
    readiness->due_ms = now_ms + (cause != NULL ? FAULTY_VERDICT_MS : VERDICT_MS);
    publish(node);
    if (strcmp(before.reason, readiness->reported.reason) == 0 &&
        before.is_reserve == verdict.is_reserve) {
        return;
    }
    if (!verdict.is_ready && readiness->problem != NULL) {
        log_error("not ready", "reason=\"%s\"", readiness->problem);
    } else if (verdict.is_ready && found.set != 0) {
        log_warn("this node has a fault", "reason=\"%s\"", readiness->reported.reason);
    }
}

void readiness_turn(struct node *node)
{
    struct control *control = &node->control;
    struct readiness *readiness = &node->readiness;
    struct found_faults found = find_own_faults(node);
    readiness->problem = found.worst;
    add_fault(&found, FITNESS_ENDPOINTS, reachability_turn(control->reachability, control->proxy));
    add_fault(&found, FITNESS_NAMES, name_survey_turn(control->name_survey));
    const char *link = vips_silent_link(control->vips);
    char link_text[64];
    if (link != NULL) {
        (void)snprintf(link_text, sizeof(link_text), "the gateway on %s does not respond", link);
        add_fault(&found, FITNESS_LINK, link_text);
    }
    bool is_drained = drain_is_wanted(&node->drain, gossip_member_at(control->core, 0));
    uint64_t now_ms = time_mono_ms();
    if (found.set != readiness->reported.faults || is_drained != readiness->is_drained ||
        now_ms >= readiness->due_ms || (found.set != 0 && node->members_touched)) {
        readiness->is_drained = is_drained;
        decide(node, found, now_ms);
    }
}

void readiness_tick(struct node *node)
{
    if (node->control.phase != NODE_JOINING) {
        proxy_ping(node->control.proxy);
    }
    if (!node->readiness.needs_restart) {
        notify_is_well(&node->notify, time_mono_ms());
    }
    const char *before = node->readiness.problem;
    readiness_update(node);
    if (node->control.phase == NODE_JOINING && node->readiness.problem != NULL &&
        node->readiness.problem != before) {
        log_error("not ready", "reason=\"%s\"", node->readiness.problem);
    }
    publish(node);
}

/* ---- reports ---- */

const char *node_restart_reason(void *ctx)
{
    const struct node *node = ctx;
    return node->readiness.needs_restart ? "a worker thread is not responding" : NULL;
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

enum problem_code readiness_limitation(const struct node *node, char *reason, size_t size)
{
    struct store_health disk;
    struct err_info err;
    reason[0] = '\0';
    if (!control_disk_is_writable(&node->control, &disk)) {
        (void)snprintf(reason, size, "its disk is not writable: %s", disk.text);
        return PROBLEM_NONE;
    }
    int rc = gossip_check_writes(node->control.core, &err);
    if (rc != RC_OK) {
        (void)snprintf(reason, size, "it is read-only: %s", err.text);
        return rc != RC_CLOCK ? PROBLEM_NodeReadOnly : PROBLEM_NONE;
    }
    if (is_key_rejected(node)) {
        (void)snprintf(reason, size,
                       "a peer rejects its cluster key: it serves its stored configuration");
        return PROBLEM_ClusterKeyRejected;
    }
    if (namesake(node) != NULL) {
        char at[ADDR_TEXT_MAX];
        (void)snprintf(reason, size, "the node at %s is named %s, too: rename one of them",
                       addr_format(&namesake(node)->addr, at), node->control.settings->node_name);
        return PROBLEM_NodeNameTaken;
    }
    return PROBLEM_NONE;
}

bool node_is_ready(const struct node *node, char *reason, size_t size)
{
    const struct condition_fitness *fitness = &node->readiness.reported;
    if (node->cloned.problem != NULL) {
        (void)snprintf(reason, size, "%s", node->cloned.problem);
        return false;
    }
    switch (node->control.phase) {
    case NODE_SERVING:
        if (node->drain.drained || fitness->faults != 0) {
            (void)snprintf(reason, size, "%s", fitness->reason);
            if ((fitness->faults & FITNESS_BEHIND) != 0) {
                append_warning(node, reason, size);
            }
            return !node->drain.drained;
        }
        /* Traffic does not need the disk, and one that all nodes share must not end it. */
        (void)readiness_limitation(node, reason, size);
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
