/*
 * Attributes lost links between running members to one node each. A node that has lost a link to
 * most members names itself, and otherwise the member, so one firewall makes one problem.
 */
#include "node/app/node.h"

#include "gossip/core/transport.h"
#include "node/control/cluster/membership.h"
#include "node/control/module/findings.h"
#include "node/control/ownership/blocked_ports.h"

#include <string.h>

enum link_kind { LINK_TCP, LINK_UDP, LINK_FORWARDING, LINK_RELAY, LINK_SYNC, LINK_KINDS };

static const struct {
    enum problem_code code;
    const char *of_member;
    const char *of_self; /* the names of the members follow */
} links[LINK_KINDS] = {
    [LINK_TCP] = {PROBLEM_NodeUnreachable, "its gossip port cannot be reached over TCP",
                  "its gossip over TCP does not reach"},
    [LINK_UDP] = {PROBLEM_NodeUnreachable, "its gossip port cannot be reached over UDP",
                  "its gossip over UDP does not reach"},
    [LINK_FORWARDING] = {PROBLEM_ForwardingBlocked,
                         "its TCP port for forwarded traffic (listen.cluster) cannot be reached",
                         "it cannot reach the TCP port for forwarded traffic (listen.cluster) of"},
    [LINK_RELAY] = {PROBLEM_ForwardingBlocked,
                    "its UDP port for relayed traffic (listen.clusterUdpPort) cannot be reached",
                    "it cannot reach the UDP port for relayed traffic (listen.clusterUdpPort) of"},
    [LINK_SYNC] = {PROBLEM_SyncFailing, "its writes cannot be obtained",
                   "it cannot obtain the writes of"},
};

/* With is_inbound, the result is what the member reports of its link to this node. */
static bool is_lost(const struct gossip *core, enum link_kind link,
                    const struct gossip_member *member, bool is_inbound)
{
    if (link == LINK_SYNC) {
        return !is_inbound && gossip_lacks_writes_of(member);
    }
    if (link == LINK_TCP || link == LINK_UDP) {
        struct transport_loss loss = gossip_transport_loss(core, member);
        unsigned lost = is_inbound ? loss.inbound : loss.outbound;
        return (lost & (link == LINK_TCP ? TRANSPORT_TCP : TRANSPORT_UDP)) != 0;
    }
    const struct gossip_member *self = gossip_member_at(core, 0);
    const struct gossip_member *from = is_inbound ? member : self;
    const struct gossip_member *to = is_inbound ? self : member;
    enum forwarding_port port = link == LINK_RELAY ? FORWARDING_UDP : FORWARDING_TCP;
    return member->state == MEMBER_ALIVE && to->ready &&
           blocked_ports_has(core, port, from->id, to->id);
}

static void find_lost(const struct node *node, enum link_kind link, struct findings *findings)
{
    const struct gossip *core = node->control.core;
    struct node_names lost = {0};
    size_t working = 0;
    bool is_first = false;    /* of two nodes that have lost each other, the one to name */
    bool is_reported = false; /* by a member that publishes no findings */
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (is_lost(core, link, member, false)) {
            node_names_add(&lost, member->name);
            is_first = is_lost(core, link, member, true) &&
                       strcmp(gossip_member_at(core, 0)->name, member->name) < 0;
        } else if (status_is_running(member)) {
            working++;
            is_reported = is_reported || (is_lost(core, link, member, true) &&
                                          version_lacks(member->version, CAPABILITY_INCIDENTS));
        }
    }
    struct problem_finding finding = {
        .code = links[link].code, .kind = "Node", .subject = gossip_member_at(core, 0)->name};
    if (is_reported) {
        findings_add(findings, &finding, "%s", links[link].of_member);
    }
    if (lost.count == 0) {
        return;
    }
    struct store_health disk;
    finding.is_covered =
        link == LINK_SYNC && (!control_disk_is_writable(&node->control, &disk) || disk.lacks_rows);
    if (lost.count > working && (lost.count > 1 || is_first || link == LINK_SYNC)) {
        findings_add(findings, &finding, "%s %s", links[link].of_self, lost.text);
        return;
    }
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        finding.subject = gossip_member_at(core, i)->name;
        if (is_lost(core, link, gossip_member_at(core, i), false)) {
            findings_add(findings, &finding, "%s", links[link].of_member);
        }
    }
}

void link_problems(const struct node *node, struct findings *findings)
{
    for (enum link_kind link = 0; link < LINK_KINDS; link++) {
        find_lost(node, link, findings);
    }
}
