/*
 * Finds the problems that the member table and the members' condition facts show. Every node finds
 * the same ones, so a member that is dead, joining or of an older version need not report them.
 */
#include "node/app/node.h"

#include "gossip/core/clock.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/module/findings.h"
#include "proto/validate/validate.h"

#include <stdlib.h>
#include <string.h>

enum {
    RELAPSE_MS = 60000,      /* a member that dies again so soon probably has a one-way link */
    RELAPSE_HOLD_MS = 30000, /* so it must stay alive for this long */
    STOPPED_MS = 10 * 60000, /* allows for a reboot */
    JOINING_MS = 45000,
    SILENCE_MS = 8000, /* several probe intervals of every profile */
};

static struct problem_finding about(const struct gossip_member *member, enum problem_code code)
{
    return (struct problem_finding){.code = code, .kind = "Node", .subject = member->name};
}

/* ---- members that do not run ---- */

/* A node that returns without its disk has its former name and a new identity. */
static bool is_replaced(const struct gossip *core, const struct gossip_member *member)
{
    return status_is_running(status_find_member(core, member->name));
}

/* Under Kubernetes or an autoscaler, a node that stops is not expected to return. */
static bool is_autoscaled(const struct node *node)
{
    const Skein__SettingsSpec *spec = objects_settings(node->control.objects);
    return (spec != NULL && duration_ms(spec->forget_dead_members_after, 0) != 0) ||
           getenv("KUBERNETES_SERVICE_HOST") != NULL;
}

/* A node that is cut off doubts itself, so it may take a minute to declare all members dead. */
static bool find_isolation(const struct node *node, struct findings *findings)
{
    const struct gossip *core = node->control.core;
    const struct gossip_member *self = gossip_member_at(core, 0);
    struct node_names lost = {0};
    bool has_failure = false;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        uint64_t heard_ms = MAX(member->heard_ms, self->state_since_ms);
        if (status_is_running(member) && time_mono_ms() < heard_ms + SILENCE_MS) {
            return false;
        }
        if (status_is_running(member) ||
            (member->state == MEMBER_DEAD && !is_replaced(core, member))) {
            node_names_add(&lost, member->name);
            has_failure = has_failure || member->state != MEMBER_ALIVE;
        }
    }
    if (lost.count < 2 || !has_failure) {
        return false;
    }
    char reason[FINDING_MESSAGE_MAX];
    struct problem_finding finding = about(self, PROBLEM_NodeIsolated);
    finding.is_covered =
        readiness_limitation(node, reason, sizeof(reason)) == PROBLEM_ClusterKeyRejected;
    findings_add(findings, &finding, "it hears no other member: %s are down or cut off", lost.text);
    return true;
}

/* The cause of a failed upgrade, such as a wrong setting, usually prevents a start too. */
static bool had_failed_upgrade(const struct gossip *core, const struct gossip_member *member)
{
    char id[PROBLEM_ID_LEN + 1];
    const void *value;
    size_t len;
    return gossip_fact_find(core, member->id, FACT_PROBLEMS,
                            problem_id(PROBLEM_UpgradeFailed, "Node", member->name, id),
                            PROBLEM_ID_LEN, &value, &len);
}

/* This one is published, because a node that was away does not know when the member left. */
static void find_stop(const struct gossip *core, const struct gossip_member *member,
                      const struct member_history *history, struct findings *findings)
{
    struct problem_finding finding = about(member, PROBLEM_NodeStopped);
    finding.since_wall_ms = history->left_wall_ms;
    if (had_failed_upgrade(core, member)) {
        findings_add(findings, &finding,
                     "it was stopped after a failed upgrade, and has not returned");
        return;
    }
    if (history->left_wall_ms == 0 || time_wall_ms() < history->left_wall_ms + STOPPED_MS) {
        finding.severity = SEVERITY_NOTICE;
    }
    findings_add(findings, &finding, "it was stopped, and has not returned");
}

static void find_absence(const struct node *node, const struct gossip_member *member,
                         struct member_history *history, bool is_isolated,
                         struct findings *findings)
{
    bool is_drained = drain_is_wanted(&node->drain, member);
    history->is_relapse = member->state == MEMBER_DEAD && !is_drained && !is_isolated &&
                          history->revived_ms != 0 &&
                          member->state_since_ms < history->revived_ms + RELAPSE_MS;
    if (member->state == MEMBER_DEAD) {
        char addr[ADDR_TEXT_MAX];
        struct problem_finding finding = about(member, PROBLEM_NodeDown);
        finding.severity = is_drained ? SEVERITY_NOTICE : SEVERITY_CRITICAL;
        finding.is_covered = is_isolated;
        findings_add(findings, &finding, "it %sdoes not respond at %s",
                     is_drained ? "is drained, and " : "", addr_format(&member->addr, addr));
    } else if (!is_drained && !is_autoscaled(node)) {
        find_stop(node->control.core, member, history, findings);
    }
}

/* ---- members that run ---- */

/* The reason that a member publishes describes its worst fault, which has the highest bit. */
static enum problem_code code_of_faults(uint32_t faults)
{
    static const struct {
        uint32_t fault;
        enum problem_code code;
    } rows[] = {
        {FITNESS_CONFIGURATION, PROBLEM_NodeUnconfigured},
        {FITNESS_ALL_WORKERS, PROBLEM_NodeHung},
        {FITNESS_LINK, PROBLEM_NodeCutOff}, /* also FITNESS_NAMES and FITNESS_ENDPOINTS */
        {FITNESS_CONTROL, PROBLEM_NodeHung},
        {FITNESS_BEHIND, PROBLEM_NodeBehind},
        {FITNESS_WORKER, PROBLEM_NodeHung},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if (faults >= rows[i].fault) {
            return rows[i].code;
        }
    }
    return PROBLEM_ClockWrong;
}

static void find_condition(const struct gossip_member *member, const struct condition *condition,
                           const struct member_history *history, struct findings *findings)
{
    if (condition->disk_rc != RC_OK) {
        struct problem_finding finding = about(
            member, condition->disk_rc == RC_NO_SPACE ? PROBLEM_DiskFull : PROBLEM_DiskFailing);
        findings_add(findings, &finding, "its disk is not writable: %s", condition->reason);
    }
    uint32_t faults = condition->fitness.faults;
    if (faults != 0) {
        struct problem_finding finding = about(member, code_of_faults(faults));
        finding.severity = faults >= FITNESS_ALL_WORKERS ? SEVERITY_CRITICAL : SEVERITY_WARNING;
        finding.is_covered = finding.code == PROBLEM_NodeBehind && condition->disk_rc != RC_OK;
        findings_add(findings, &finding, "%s", condition->fitness.reason);
    } else if (history->joining_ms != 0 && time_mono_ms() >= history->joining_ms + JOINING_MS) {
        struct problem_finding finding = about(member, PROBLEM_NodeNotReady);
        findings_add(findings, &finding, "%s",
                     condition->fitness.reason[0] != '\0' ? condition->fitness.reason : "joining");
    }
}

/* It is added once, so that any other finding of its group replaces it. */
static void find_return(const struct gossip_member *member, struct member_history *history,
                        struct findings *findings)
{
    if (history->is_relapse && status_is_running(member)) {
        struct problem_finding finding = about(member, PROBLEM_NodeDown);
        finding.severity = SEVERITY_WARNING;
        finding.hold_ms = RELAPSE_HOLD_MS;
        findings_add(findings, &finding,
                     "it responds again, but has failed repeatedly; this ends after %d s without "
                     "a failure",
                     RELAPSE_HOLD_MS / 1000);
        history->is_relapse = false;
    }
}

static void update_history(const struct gossip_member *member, struct member_history *history,
                           bool is_isolated)
{
    if (history->is_dead && member->state != MEMBER_DEAD && !history->was_unheard) {
        history->revived_ms = time_mono_ms();
    }
    history->is_dead = member->state == MEMBER_DEAD;
    history->was_unheard = history->is_dead && (history->was_unheard || is_isolated);
    enum catchup_state state = gossip_catchup_state(member);
    if (!status_is_running(member) || member->ready || state == CATCHUP_CURRENT ||
        state == CATCHUP_BEHIND || state == CATCHUP_UNKNOWN) {
        history->joining_ms = 0;
    } else if (history->joining_ms == 0) {
        history->joining_ms = time_mono_ms();
    }
}

void member_problems_of_joining(const struct node *node, struct findings *findings)
{
    const struct gossip_member *self = gossip_member_at(node->control.core, 0);
    if (node->readiness.config_problem != NULL) {
        struct problem_finding finding = about(self, PROBLEM_NodeUnconfigured);
        findings_add(findings, &finding, "%s", node->readiness.config_problem);
    } else if (time_mono_ms() >= self->state_since_ms + JOINING_MS) {
        struct problem_finding finding = about(self, PROBLEM_NodeNotReady);
        findings_add(findings, &finding, "%s", node->startup.reason);
    }
}

void member_problems(struct node *node, struct findings *findings)
{
    const struct gossip *core = node->control.core;
    bool is_isolated = find_isolation(node, findings);
    bool clocks_differ = false, is_clock_named = false;
    departures_update(node);
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct member_history fresh = {0};
        struct member_history *history = members_history(node, i);
        history = history != NULL ? history : &fresh;
        update_history(member, history, is_isolated);
        find_return(member, history, findings);
        struct condition condition;
        if (!status_is_running(member)) {
            if (!is_replaced(core, member)) {
                find_absence(node, member, history, is_isolated, findings);
            }
        } else if (condition_of(core, member->id, &condition)) {
            find_condition(member, &condition, history, findings);
            is_clock_named = is_clock_named || (condition.fitness.faults & FITNESS_CLOCK) != 0;
        }
        clocks_differ = clocks_differ || gossip_clock_differs(core, member);
    }
    if (!is_isolated) {
        link_problems(node, findings);
    }
    if (clocks_differ && !is_clock_named) {
        const struct problem_finding finding = {
            .code = PROBLEM_ClockWrong, .kind = "Cluster", .subject = "clocks"};
        findings_add(findings, &finding,
                     "they differ by more than 10 s, and no majority shows which one is wrong; "
                     "`skeinctl cluster` has the offsets");
    }
}
