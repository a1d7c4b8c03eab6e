/*
 * What people see of virtual addresses: status and metrics.
 */
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/failover/rule_support.h"
#include "node/control/failover/siblings.h"
#include "node/control/failover/vips_int.h"
#include "node/control/module/findings.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* What is wrong in the eyes of the claims; NULL: nothing that people must do something about. */
static const char *claim_problem_text(enum claim_problem problem)
{
    switch (problem) {
    case CLAIM_FINE:
    case CLAIM_PROBLEM_COUNT:
        break;
    case CLAIM_IN_USE:
        return "another host on the link answers for this address; find it by its ARP entry and "
               "take the address away from it, or choose another one; it may be the machine of a "
               "killed node";
    case CLAIM_STILL_SERVES:
        return "the holder sends no heartbeats but the address responds: traffic between nodes is "
               "interrupted, so the address is not moved";
    case CLAIM_FILTERED:
        return "the holder responds to ARP but not to IP traffic from the other nodes, so the "
               "address is not moved; check the firewall between them";
    case CLAIM_NO_MAJORITY:
        return "no majority of the members is reachable, so the address is not claimed; restore "
               "members, open the gossip and heartbeat ports, forget members that are gone, or "
               "set spec.quorum: None";
    case CLAIM_CUT_OFF:
        return "this node is isolated: it reaches neither a member nor its gateway";
    case CLAIM_DAMPED:
        return "it moved too often recently; it stays until its holder fails";
    case CLAIM_NOT_ADDED:
        return "the address could not be put on the interface";
    case CLAIM_TAKEN_AWAY:
        return "another program removed the address from the interface";
    case CLAIM_NO_CANDIDATE:
        return "it should move to another node, but no other node can hold it; it stays here";
    case CLAIM_OTHER_FAMILY:
        return "cluster.advertise uses the other IP address family";
    case CLAIM_NO_RULE:
        return "the kernel rejected an nf_tables rule; Linux 5.12 with the socket, tproxy and dup "
               "expressions is required";
    }
    return NULL;
}

const char *vips_problem_text(const struct vips *vips, const struct vip_entry *entry,
                              char out[VIPS_PROBLEM_MAX])
{
    const char *text = claim_problem_text(entry->view.problem);
    const char *more = entry->view.problem == CLAIM_NOT_ADDED && vips->report != NULL
                           ? vips->report->problem.text
                           : "";
    struct vips_command_state command;
    vips_command_state(vips, entry, &command);
    out[0] = '\0';
    if (entry->problem[0] != '\0') {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%s", entry->problem);
    } else if (command.is_failing) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "command of %.63s: %.160s",
                       vips->control->settings->node_name, command.text);
    } else if (entry->state.anycast_problem[0] != '\0') {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%s", entry->state.anycast_problem);
    } else if (vips_is_last_holder(vips, entry)) {
        (void)snprintf(out, VIPS_PROBLEM_MAX,
                       "%s is not ready, but keeps the address because no ready node holds it",
                       vips->control->settings->node_name);
    } else if (entry->state.gateway != GATEWAY_FINE && entry->view.problem != CLAIM_CUT_OFF) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "the gateway of %.63s on %s %s",
                       vips->control->settings->node_name, entry->link,
                       entry->state.gateway == GATEWAY_SILENT
                           ? "does not respond"
                           : "has stopped responding to pings, or the default route is gone");
    } else if (entry->view.problem == CLAIM_NO_MAJORITY && entry->state.holders != 0) {
        (void)snprintf(out, VIPS_PROBLEM_MAX,
                       "%.40s gets no heartbeats from the holder, and no majority of the members "
                       "replies to it; check its firewall for cluster.beatBind (UDP)",
                       vips->control->settings->node_name);
    } else if (entry->view.problem == CLAIM_IN_USE && entry->view.holds && entry->view.other != 0) {
        char name[VIPS_NAME_MAX];
        (void)snprintf(out, VIPS_PROBLEM_MAX,
                       "%.40s is down, but its machine still answers for this address; start that "
                       "node, or run `ip address del` there; if the node runs, check the firewall",
                       vips_member_name(vips, entry->view.other, name));
    } else if (text != NULL) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "%s%s%s", text, more[0] != '\0' ? ": " : "", more);
    } else if (!rule_support_problem(vips, entry, out) && !siblings_problem(vips, entry, out)) {
        vips_share_problem(vips, entry, out);
    }
    return out;
}

/* ---- status ---- */

struct seen {
    uint64_t owner;
    uint64_t term;
    uint64_t since_wall_ms;
    uint64_t standbys[2];
    bool is_told; /* the owner itself says so */
    struct claim_deaf deaf;
};

/* The winning claim among what members that are up tell, and what this node knows. */
static void see(const struct vips *vips, const struct vip_entry *entry, struct seen *seen)
{
    const struct gossip *core = vips->control->core;
    *seen = (struct seen){.owner = entry->view.owner, .term = entry->view.term};
    if (entry->view.holds) {
        seen->since_wall_ms = entry->since_wall_ms;
        memcpy(seen->standbys, entry->view.standbys, sizeof(seen->standbys));
        seen->is_told = true;
        seen->deaf = entry->view.deaf;
        return;
    }
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct vips_told told;
        if (member->state > MEMBER_SUSPECT || member->is_self ||
            !vips_told_read(vips, entry->key, member->id, &told) || !told.holds ||
            told.term < seen->term) {
            continue;
        }
        *seen = (struct seen){
            member->id, told.term, told.since_wall_ms, {told.standbys[0], told.standbys[1]},
            true,       told.deaf};
    }
}

/* How much a node's row says about why no node holds the address. */
enum row_relevance { ROW_UNSELECTED, ROW_DOWN, ROW_UNABLE, ROW_ABLE, ROW_OBSTRUCTED };

struct relevant_row {
    const Skein__VirtualAddressNode *row; /* NULL: there are no rows */
    enum row_relevance relevance;
};

static enum row_relevance relevance_of(const struct gossip_member *member,
                                       const struct vips_told *told, bool stands)
{
    if (told->is_unselected) {
        return ROW_UNSELECTED;
    }
    if (member->state > MEMBER_SUSPECT) {
        return ROW_DOWN;
    }
    if (!told->holds && !stands && !told->able) {
        return ROW_UNABLE;
    }
    return told->problem[0] == '\0' ? ROW_ABLE : ROW_OBSTRUCTED;
}

/* A member that lacks CPU time may be unable to publish its own symptom. */
static bool find_untold_symptom(const struct vips *vips, const struct vip_entry *entry,
                                const struct gossip_member *member, struct vips_told *told)
{
    return member != NULL && !member->is_self && member->ready && told->problem[0] == '\0' &&
           vips_diagnosis_problem(vips, entry, member->id, told->problem);
}

static Skein__VirtualAddressNode *node_row(const struct vips *vips, const struct vip_entry *entry,
                                           const struct gossip_member *member,
                                           const struct seen *seen, struct relevant_row *best)
{
    struct vips_told told = {0};
    char problem[VIPS_PROBLEM_MAX];
    if (member->is_self) {
        struct vips_command_state command;
        vips_command_state(vips, entry, &command);
        memcpy(told.command, command.text, sizeof(told.command));
        told.able = entry->able;
        told.is_announced = entry->state.is_announced;
        told.is_unselected = entry->is_unselected;
        told.holds = entry->view.holds;
        (void)snprintf(told.link, sizeof(told.link), "%s", entry->link);
        (void)snprintf(told.problem, sizeof(told.problem), "%s",
                       vips_problem_text(vips, entry, problem));
    } else if (!vips_told_read(vips, entry->key, member->id, &told)) {
        return NULL;
    }
    (void)find_untold_symptom(vips, entry, member, &told);
    Skein__VirtualAddressNode *row = mem_new(sizeof(*row));
    skein__virtual_address_node__init(row);
    bool stands = seen->standbys[0] == member->id || seen->standbys[1] == member->id;
    row->node = mem_strdup(member->name);
    row->state = mem_strdup(member->state > MEMBER_SUSPECT ? "Down"
                            : told.holds                   ? (entry->anycast ? "Holder" : "Owner")
                            : stands                       ? "Standby"
                            : told.able                    ? "Able"
                                                           : "Unable");
    row->interface = told.link[0] != '\0' ? mem_strdup(told.link) : NULL;
    row->problem = told.problem[0] != '\0' ? mem_strdup(told.problem) : NULL;
    row->command = told.command[0] != '\0' ? mem_strdup(told.command) : NULL;
    if (entry->is_shared) {
        row->has_share = true;
        row->has_announced = entry->is_multipath;
        row->announced = told.is_announced && member->state <= MEMBER_SUSPECT;
        row->share = (int)(1000 * vips_share_of(vips, entry, member->id) + 0.5) / 10.0;
    }
    enum row_relevance relevance = relevance_of(member, &told, stands);
    if (best->row == NULL || relevance > best->relevance) {
        *best = (struct relevant_row){row, relevance};
    }
    return row;
}

/* Returns the most relevant row. */
static struct relevant_row add_nodes(const struct vips *vips, const struct vip_entry *entry,
                                     const struct seen *seen, Skein__VirtualAddressStatus *status)
{
    const struct gossip *core = vips->control->core;
    size_t count = gossip_member_count(core);
    struct relevant_row best = {0};
    status->nodes = mem_array(count + 1, sizeof(Skein__VirtualAddressNode *));
    for (size_t i = 0; i < count; i++) {
        Skein__VirtualAddressNode *row =
            node_row(vips, entry, gossip_member_at(core, i), seen, &best);
        if (row != NULL) {
            status->nodes[status->n_nodes++] = row;
        }
    }
    return best;
}

static int compare_names(const void *left, const void *right)
{
    return strcmp(*(char *const *)left, *(char *const *)right);
}

static void add_holders(Skein__VirtualAddressStatus *status)
{
    status->holders = mem_array(status->n_nodes + 1, sizeof(char *));
    for (size_t i = 0; i < status->n_nodes; i++) {
        if (strcmp(status->nodes[i]->state, "Holder") == 0) {
            status->holders[status->n_holders++] = mem_strdup(status->nodes[i]->node);
        }
    }
    qsort(status->holders, status->n_holders, sizeof(char *), compare_names);
}

static char *vacancy_problem(struct relevant_row relevant, bool anycast)
{
    const Skein__VirtualAddressNode *best = relevant.row;
    if (best == NULL) {
        return mem_strdup("no node holds it yet");
    }
    if (relevant.relevance == ROW_UNSELECTED && best->problem != NULL) {
        return mem_printf("no node can hold it: %.400s or any other", best->problem);
    }
    if (relevant.relevance == ROW_DOWN) {
        return mem_printf("no node can hold it: %s is down", best->node);
    }
    if (relevant.relevance == ROW_UNABLE) {
        return mem_printf("no node can hold it: %.400s",
                          best->problem != NULL ? best->problem : "no reason is known");
    }
    if (best->problem == NULL && anycast) {
        return mem_printf("no ready node holds it: %s is drained or not ready", best->node);
    }
    return mem_strdup(best->problem != NULL ? best->problem : "no node holds it yet");
}

/* The owner's problem, else that of another node that could hold it. */
static char *problem_of(const Skein__VirtualAddressStatus *status, struct relevant_row best,
                        bool anycast)
{
    const char *problem = NULL;
    if (status->owner == NULL && status->n_holders == 0) {
        return vacancy_problem(best, anycast);
    }
    for (size_t i = 0; i < status->n_nodes; i++) {
        const Skein__VirtualAddressNode *row = status->nodes[i];
        if (row->problem != NULL && strcmp(row->state, "Unable") != 0 &&
            strcmp(row->state, "Down") != 0 &&
            (problem == NULL || strcmp(row->state, "Owner") == 0)) {
            problem = row->problem;
        }
    }
    return problem != NULL ? mem_strdup(problem) : NULL;
}

/* Why the address would not survive the loss of its holder, or NULL. Use mem_free. */
static char *failover_obstacle(const struct vips *vips, const struct vip_entry *entry,
                               const struct seen *seen)
{
    struct vips_census census = vips_census(vips);
    if (vips_is_at_risk(entry, census)) {
        return vips_risk_text(vips, census);
    }
    if (!seen->is_told || gossip_member_count(vips->control->core) == 1) {
        return NULL;
    }
    census.up -= MIN((size_t)seen->deaf.count, census.up - 1);
    bool has_standby = seen->standbys[0] != 0;
    if (has_standby && !vips_is_at_risk(entry, census)) {
        return NULL;
    }
    if (seen->deaf.count == 0) {
        return mem_strdup("no other node is ready and able to hold the address; see status.nodes");
    }
    char name[VIPS_NAME_MAX];
    return mem_printf(
        "%s, because heartbeats or votes are not acknowledged by %s%s; check "
        "cluster.advertise, and the firewall for cluster.beatBind (UDP) and cluster.bind (TCP)",
        has_standby ? "a standby would lack a majority" : "there is no standby",
        vips_member_name(vips, seen->deaf.member, name), seen->deaf.count > 1 ? " and others" : "");
}

char *vips_heartbeat_warning(const struct vips *vips)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        struct seen seen = {0};
        if (!entry->anycast) {
            see(vips, entry, &seen);
        }
        char *obstacle = seen.deaf.count > 0 ? failover_obstacle(vips, entry, &seen) : NULL;
        if (obstacle != NULL) {
            char *text = mem_printf("virtual address %s: no failover: %s", entry->id, obstacle);
            mem_free(obstacle);
            return text;
        }
    }
    return NULL;
}

static void fill_status(const struct vips *vips, const struct vip_entry *entry,
                        Skein__VirtualAddressStatus *status)
{
    struct seen seen = {0};
    char name[VIPS_NAME_MAX];
    if (!entry->anycast) {
        see(vips, entry, &seen);
    }
    if (seen.owner != 0 && seen.is_told) {
        status->owner = mem_strdup(vips_member_name(vips, seen.owner, name));
        status->standbys = mem_array(3, sizeof(char *));
        for (size_t i = 0; i < 2; i++) {
            if (seen.standbys[i] != 0) {
                status->standbys[status->n_standbys++] =
                    mem_strdup(vips_member_name(vips, seen.standbys[i], name));
            }
        }
        if (seen.since_wall_ms != 0) {
            status->since = status_time_new(seen.since_wall_ms);
        }
    }
    status->has_term = seen.term != 0;
    status->term = seen.term;
    struct relevant_row best = add_nodes(vips, entry, &seen, status);
    add_holders(status);
    const struct gossip_member *owner = member_with_id(vips->control->core, seen.owner);
    bool is_unreachable = owner != NULL && owner->state == MEMBER_DEAD && entry->able &&
                          entry->view.problem == CLAIM_FINE;
    status->problem = is_unreachable ? mem_printf("its last holder %s is unreachable and may still "
                                                  "serve it; check the firewall between the nodes",
                                                  vips_member_name(vips, seen.owner, name))
                                     : problem_of(status, best, entry->anycast);
    char *obstacle = failover_obstacle(vips, entry, &seen);
    if (obstacle != NULL) {
        status_append(&status->warnings, &status->n_warnings,
                      mem_printf("no failover: %s", obstacle));
        mem_free(obstacle);
    }
    if (entry->is_shared) {
        vips_share_warnings(vips, entry, seen.deaf, status);
    }
}

void vips_status(struct vips *vips, const struct object *object)
{
    const struct vip_entry *entry = vips_set_named(&vips->set, object->id);
    Skein__VirtualAddressStatus *status = mem_new(sizeof(*status));
    skein__virtual_address_status__init(status);
    message_free(object->message->status);
    object->message->status = &status->base;
    if (entry == NULL) {
        status->problem =
            mem_strdup(vips->set.left_out > 0 ? "the limit on virtual addresses is exceeded"
                                              : "it has not been evaluated yet, or spec.address is "
                                                "not valid on this node's version");
        return;
    }
    fill_status(vips, entry, status);
}

/* ---- problems ---- */

/* The message of an address without a holder is that of its status. */
static void find_vacancy(const struct vips *vips, const struct vip_entry *entry,
                         struct problem_finding finding, struct findings *findings)
{
    Skein__VirtualAddressStatus *status = mem_new(sizeof(*status));
    skein__virtual_address_status__init(status);
    fill_status(vips, entry, status);
    finding.code = PROBLEM_VirtualAddressUnheld;
    if (entry->is_duplicate || vips->control->settings->isolated) {
        finding.severity = SEVERITY_NOTICE;
    }
    if (status->owner == NULL && status->n_holders == 0) {
        findings_add(findings, &finding, "%s", status->problem);
    }
    message_free(&status->base);
}

/* A drain, a restart or a selector for one node is a reason to have no standby. */
static bool expects_standby(const struct vips *vips, const struct vip_entry *entry)
{
    for (size_t i = 1; i < gossip_member_count(vips->control->core); i++) {
        const struct gossip_member *member = gossip_member_at(vips->control->core, i);
        struct vips_told told;
        if (member->state == MEMBER_ALIVE && member->ready &&
            vips_told_read(vips, entry->key, member->id, &told) && !told.is_unselected) {
            return true;
        }
    }
    return false;
}

/* A holder that most members do not hear is itself the cause. */
static void find_deafness(const struct vips *vips, struct claim_deaf deaf, size_t up,
                          struct findings *findings)
{
    bool is_own = deaf.count > 1 && 2 * (size_t)deaf.count > up - 1;
    const struct gossip_member *member =
        member_with_id(vips->control->core, is_own ? vips->self : deaf.member);
    if (member != NULL && member->ready && member->state == MEMBER_ALIVE) {
        const struct problem_finding finding = {
            .code = PROBLEM_HeartbeatsLost, .kind = "Node", .subject = member->name};
        findings_add(findings, &finding, "%s",
                     is_own ? "most members do not acknowledge its heartbeats"
                            : "it does not acknowledge heartbeats or votes");
    }
}

static void find_as_holder(const struct vips *vips, const struct vip_entry *entry,
                           struct vips_census census, struct problem_finding finding,
                           struct findings *findings)
{
    struct seen seen;
    see(vips, entry, &seen);
    const struct beat_share_view *view =
        entry->is_shared ? vips_share_view(vips, entry->key) : NULL;
    for (size_t i = 0; view != NULL && i < view->table.port_count; i++) {
        const struct share_port *port = &view->table.ports[i];
        char name[VIPS_NAME_MAX];
        if (port->state > SHARE_PROBING && port->state <= SHARE_NO_REPLY) {
            findings_add(findings, &finding,
                         "the holder serves port %u alone, because it is blocked on %s",
                         port->port.number, vips_member_name(vips, port->node, name));
        }
    }
    for (size_t i = 0; view != NULL && i < view->table.count; i++) {
        const struct share_row *row = &view->table.rows[i];
        struct vips_told told;
        if (row->diagnosis.symptom != SYMPTOM_NONE &&
            vips_told_read(vips, entry->key, row->id, &told) &&
            find_untold_symptom(vips, entry, member_with_id(vips->control->core, row->id), &told)) {
            findings_add(findings, &finding, "%s", told.problem);
        }
    }
    if (vips_is_at_risk(entry, census)) { /* this explains the warning in its status */
        struct problem_finding covered = finding;
        covered.code = PROBLEM_FailoverAtRisk;
        covered.severity = SEVERITY_NOTICE;
        covered.is_covered = true;
        findings_add(findings, &covered, "a standby would lack a majority");
    }
    if (seen.deaf.count > 0) {
        find_deafness(vips, seen.deaf, census.up, findings);
        return;
    }
    char *obstacle = vips_is_at_risk(entry, census) ? NULL : failover_obstacle(vips, entry, &seen);
    if (obstacle != NULL) {
        finding.code = PROBLEM_FailoverAtRisk;
        finding.severity = expects_standby(vips, entry) ? SEVERITY_WARNING : SEVERITY_NOTICE;
        findings_add(findings, &finding, "%s", obstacle);
        mem_free(obstacle);
    }
}

void vips_problems(void *self, struct findings *findings)
{
    const struct vips *vips = self;
    struct vips_census census = vips_census(vips);
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        struct problem_finding finding = {
            .code = PROBLEM_VirtualAddressFault, .kind = "VirtualAddress", .subject = entry->id};
        if (entry->state.holders == 0) {
            find_vacancy(vips, entry, finding, findings);
        } else if (entry->view.holds && !entry->anycast) {
            find_as_holder(vips, entry, census, finding, findings);
        }
        char text[VIPS_PROBLEM_MAX];
        if (entry->problem[0] == '\0' && vips_problem_text(vips, entry, text)[0] != '\0') {
            /* The first two follow from a drain, and NodeCutOff names a silent gateway. */
            if (entry->view.problem == CLAIM_NO_CANDIDATE || vips_is_last_holder(vips, entry) ||
                entry->state.gateway == GATEWAY_SILENT) {
                finding.severity = SEVERITY_NOTICE;
            }
            findings_add(findings, &finding, "%s", text);
        }
    }
    char *risk = vips_majority_warning(vips);
    if (risk != NULL) {
        const struct problem_finding finding = {
            .code = PROBLEM_FailoverAtRisk,
            .kind = "Cluster",
            .subject = "majority",
            .severity = census.up < census.members ? SEVERITY_WARNING : SEVERITY_NOTICE};
        findings_add(findings, &finding, "%s", risk);
        mem_free(risk);
    }
}

/* ---- metrics ---- */

/* The modes have separate metrics, because an alert expects exactly one owner. */
static void holder_gauge(const struct vips *vips, const char *name, const char *help, bool anycast,
                         struct buf *out)
{
    char ip[ADDR_TEXT_MAX];
    text_family(out, name, "gauge", help);
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        bool is_multipath = anycast && entry->is_multipath;
        if (entry->anycast == anycast || is_multipath) {
            text_sample(out, name,
                        TEXT_LABELS("name", entry->id, "address", addr_format_ip(&entry->addr, ip)),
                        is_multipath ? entry->state.is_announced : entry->view.holds);
        }
    }
}

static void gauges(const struct vips *vips, struct buf *out)
{
    char problem[VIPS_PROBLEM_MAX];
    holder_gauge(vips, "skein_vip_owner", "1 when this node holds the virtual address.", false,
                 out);
    holder_gauge(vips, "skein_vip_anycast_held",
                 "1 when this node has the anycast or multipath address on lo.", true, out);
    text_family(out, "skein_vip_term", "gauge",
                "Highest known term of the virtual address; it grows with each new holder.");
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        text_sample(out, "skein_vip_term", TEXT_LABELS("name", entry->id), entry->view.term);
    }
    text_family(out, "skein_vip_standbys", "gauge",
                "Standbys that acknowledge this node's heartbeats; 0 unless it holds the address.");
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        text_sample(out, "skein_vip_standbys", TEXT_LABELS("name", entry->id),
                    (entry->view.standbys[0] != 0) + (entry->view.standbys[1] != 0));
    }
    text_family(out, "skein_vip_problem", "gauge",
                "1 when something is wrong with the virtual address on this node.");
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        text_sample(out, "skein_vip_problem", TEXT_LABELS("name", entry->id),
                    vips_problem_text(vips, entry, problem)[0] != '\0');
    }
    text_family(
        out, "skein_vip_majority_at_risk", "gauge",
        "1 when one more node failure would leave no majority to claim the virtual address.");
    struct vips_census census = vips_census(vips);
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        text_sample(out, "skein_vip_majority_at_risk", TEXT_LABELS("name", entry->id),
                    vips_is_at_risk(entry, census));
    }
}

void vips_metrics(const void *self, struct buf *out)
{
    const struct vips *vips = self;
    if (vips->thread == NULL || vips->report == NULL) {
        return; /* no virtual addresses, nothing to say */
    }
    const struct beat_report *report = vips->report;
    const struct claim_counters *claims = &report->counters;
    gauges(vips, out);
    vips_share_metrics(vips, out);
    vips_commands_metrics(vips, out);
    const struct {
        const char *name;
        const char *help;
        uint64_t value;
    } rows[] = {
        {"skein_vip_taken_total", "Virtual addresses that this node took.", claims->taken},
        {"skein_vip_released_total", "Virtual addresses that this node released or lost.",
         claims->released},
        {"skein_vip_handed_total", "Virtual addresses that this node handed over.", claims->handed},
        {"skein_vip_moves_total", "Virtual addresses that came to this node or left it.",
         claims->taken + claims->released + claims->handed},
        {"skein_vip_beats_sent_total", "Heartbeats sent.", claims->beats_sent},
        {"skein_vip_beats_received_total", "Heartbeats received.", claims->beats_received},
        {"skein_vip_beats_missed_total", "Times that a holder's heartbeats stopped.",
         claims->beats_missed},
        {"skein_vip_checks_total", "Checks made before claiming a virtual address.",
         claims->checks},
        {"skein_vip_refused_total", "Checks that prevented a claim.", claims->refused},
        {"skein_vip_rivals_total",
         "Unsuccessful claims by other nodes on addresses that this node holds.", claims->rivals},
        {"skein_vip_stalls_total",
         "Times that this node stalled for over 0.3 s while it held addresses.", claims->stalls},
        {"skein_vip_doubts_total",
         "Times that this node stalled as a standby and restarted its heartbeat timeout.",
         claims->doubts},
        {"skein_vip_announced_frames_total", "ARP frames and neighbour advertisements sent.",
         report->net.announced_frames},
        {"skein_vip_foreign_frames_total",
         "Frames in which another host claimed an address that this node holds.",
         report->net.foreign_frames},
        {"skein_vip_datagrams_refused_total",
         "Heartbeat datagrams rejected as unauthenticated or replayed.", report->datagrams_refused},
        {"skein_vip_send_errors_total", "Heartbeat datagrams that could not be sent.",
         report->send_errors},
        {"skein_vip_events_left_out_total", "Virtual address events omitted from the log.",
         vips->events_left_out},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        text_counter(out, rows[i].name, rows[i].help, rows[i].value);
    }
}
