/*
 * Collects the findings of the node's parts that are not modules.
 */
#include "node/app/node.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/shards.h"
#include "node/control/module/findings.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/problems/problems.h"
#include "node/control/routing/routing_unapplied.h"
#include "node/proxy/api/proxy_faults.h"

#include <stdio.h>
#include <string.h>

enum {
    UPGRADE_FAILURE_MS = 3600000,
    UNDERSTAFFED_MS = 10 * 60000, /* allows for a reboot */
    FAULT_HOLD_MS = 3000,
};

static struct problem_finding about_self(const struct node *node, enum problem_code code)
{
    return (struct problem_finding){
        .code = code, .kind = "Node", .subject = node->control.settings->node_name};
}

static void find_own(const struct node *node, struct findings *findings)
{
    char reason[FINDING_MESSAGE_MAX];
    struct problem_finding finding =
        about_self(node, readiness_limitation(node, reason, sizeof(reason)));
    if (finding.code != PROBLEM_NONE) {
        findings_add(findings, &finding, "%s", reason);
    }
    /* DiskFull names a lack of space, and it ends without another record. */
    if (node->control.admin != NULL && admin_audit_result(node->control.admin) == RC_IO) {
        struct store_health disk;
        finding = about_self(node, PROBLEM_AuditLogLost);
        finding.is_covered = !control_disk_is_writable(&node->control, &disk);
        findings_add(findings, &finding, "it could not write the latest record of its audit log");
    }
    if (node->upgrade.failures > 0 &&
        time_mono_ms() < node->upgrade.failed_ms + UPGRADE_FAILURE_MS) {
        finding = about_self(node, PROBLEM_UpgradeFailed);
        findings_add(findings, &finding, "its upgrade failed: %s", node->upgrade.failure.text);
    }
}

static void find_deletions(const struct gossip *core, struct findings *findings)
{
    const struct problem_finding finding = {
        .code = PROBLEM_DeletionsWaiting, .kind = "Cluster", .subject = "deletions"};
    if (gossip_guarded(core) > 0) {
        findings_add(findings, &finding, "deletions that await confirmation: %zu",
                     gossip_guarded(core));
    } else if (gossip_quarantined(core) > 0) {
        findings_add(findings, &finding, "objects in quarantine, which may have been deleted: %zu",
                     gossip_quarantined(core));
    } else if (gossip_is_incomplete(core)) {
        findings_add(findings, &finding, "a database has lost rows, and no peer has supplied them");
    }
}

static bool has_lasted(const struct control *control, const struct problem_finding *finding,
                       uint64_t duration_ms)
{
    char id[PROBLEM_ID_LEN + 1];
    const struct problem_record *record = problems_find(
        control->problems, problem_id(finding->code, finding->kind, finding->subject, id));
    return record != NULL && time_wall_ms() >= record->since_wall_ms + duration_ms;
}

static bool has_drained_member(const struct node *node, const struct shard *shard)
{
    const struct gossip *core = node->control.core;
    const struct owner_view *view = ownership_view(node->control.ownership);
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct owner_member *owner = owner_view_find(view, gossip_member_at(core, i)->id);
        if (owner != NULL && shard_selects_member(shard, owner) &&
            drain_is_wanted(&node->drain, gossip_member_at(core, i))) {
            return true;
        }
    }
    return false;
}

static void find_shards(const struct node *node, struct findings *findings)
{
    const struct shards *shards = routing_shards(node->control.routing);
    for (size_t i = 0; i < shards->count; i++) {
        const struct shard *shard = shards->list[i];
        char *text = shard->object != NULL && shard->route_count > 0
                         ? shard_owner_problem(shard, ownership_view(node->control.ownership))
                         : NULL;
        if (text == NULL) {
            continue;
        }
        struct problem_finding finding = {
            .code = PROBLEM_ShardUnderstaffed, .kind = "Shard", .subject = shard->id};
        const Skein__ShardSpec *spec = (const void *)shard->object->message->spec;
        if (shard->node_count == 0 && spec->mode == SKEIN__SHARD_SPEC__MODE__Refuse) {
            finding.severity = SEVERITY_CRITICAL;
        } else if (!has_lasted(&node->control, &finding, UNDERSTAFFED_MS) ||
                   has_drained_member(node, shard)) {
            finding.severity = SEVERITY_NOTICE;
        }
        findings_add(findings, &finding, "%s", text);
        mem_free(text);
    }
}

struct fault_search {
    const struct node *node;
    struct findings *findings;
};

static void add_proxy_fault(void *arg, const struct proxy_fault *fault, const char *text)
{
    const struct fault_search *search = arg;
    char subject[OBJECT_ID_MAX + 1];
    struct problem_finding finding = about_self(search->node, fault->code);
    finding.severity = fault->is_notice ? SEVERITY_NOTICE : SEVERITY_NONE;
    finding.hold_ms = FAULT_HOLD_MS;
    if (fault->kind != NULL) {
        (void)snprintf(subject, sizeof(subject), "%.*s", (int)strcspn(fault->key, " "), fault->key);
        finding.kind = fault->kind;
        finding.subject = subject;
    }
    findings_add(search->findings, &finding, "%s", text);
}

void node_find_problems(struct control *control, struct findings *findings)
{
    struct node *node = CONTAINER_OF(control, struct node, control);
    if (control->phase == NODE_JOINING) {
        member_problems_of_joining(node, findings);
        return;
    }
    member_problems(node, findings);
    cluster_warnings_problems(node, findings);
    find_own(node, findings);
    kills_problems(node, findings);
    find_deletions(control->core, findings);
    find_shards(node, findings);
    routing_unapplied_problems(control->routing, findings);
    proxy_each_fault(control->proxy, add_proxy_fault, &(struct fault_search){node, findings});
}
