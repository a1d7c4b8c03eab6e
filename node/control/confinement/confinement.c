/*
 * Publishes what limits this node's process, reads that of other members, and reports the gaps.
 */
#include "node/control/confinement/confinement.h"

#include "admin/server/member.h"
#include "gossip/net/gossip_net.h"
#include "node/base/kernel_file.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/path_refusal.h"
#include "node/base/timesrc.h"
#include "node/confine/confine.h"
#include "node/control/cluster/facts.h"
#include "node/control/config/settings.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "node/keeper/link/keeper_link.h"
#include "proto/facts.pb-c.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REFUSAL_MS = 10 * 60000, REPLACEMENT_MS = 60 * 60000 };

#define COPY_TEXT(field, text) copy_text(field, sizeof(field), text)

struct confinement {
    const struct control *control;
    struct confine_status status; /* it cannot change after the start */
    bool has_old_sandbox;
};

static void copy_text(char *out, size_t size, const char *text)
{
    (void)snprintf(out, size, "%s", text != NULL ? text : "");
}

static void publish(const struct confinement *confinement, enum confinement_keeper keeper)
{
    const struct confine_status *status = &confinement->status;
    struct gossip *core = confinement->control->core;
    struct admin_confinement texts; /* its sizes keep the fact below FACT_VALUE_MAX */
    const struct path_refusal refusal = path_refusal_latest();
    COPY_TEXT(texts.capabilities_reason, status->surplus_reason);
    COPY_TEXT(texts.filter_reason, status->filter.reason);
    COPY_TEXT(texts.landlock_reason, status->landlock.reason);
    COPY_TEXT(texts.refused_path, refusal.path);
    Skein__Facts__ConfinementFact fact = SKEIN__FACTS__CONFINEMENT_FACT__INIT;
    fact.has_capabilities = fact.has_filter = fact.has_landlock = fact.has_keeper = true;
    fact.capabilities = status->capabilities;
    fact.has_root = fact.root = status->is_root;
    fact.has_no_new_privileges = fact.no_new_privileges = status->no_new_privileges;
    fact.filter = status->filter.state;
    fact.landlock = status->landlock.state;
    fact.keeper = keeper;
    fact.capabilities_reason = texts.capabilities_reason;
    fact.filter_reason = texts.filter_reason;
    fact.landlock_reason = texts.landlock_reason;
    fact.refused_path = texts.refused_path;
    uint8_t value[FACT_VALUE_MAX];
    _Static_assert(sizeof(texts) + 16 <= sizeof(value), "the fact has room for the texts");
    size_t len = skein__facts__confinement_fact__pack(&fact, value);
    const void *old;
    size_t old_len;
    if (!gossip_fact_find(core, gossip_member_at(core, 0)->id, FACT_CONFINEMENT, "", 0, &old,
                          &old_len) ||
        old_len != len || memcmp(old, value, len) != 0) {
        int rc UNUSED = /* the next tick tries again */
            gossip_fact_set(core, FACT_CONFINEMENT, "", 0, value, len, gossip_net_now());
    }
}

static void confinement_tick(void *self, struct control *control UNUSED)
{
    static const enum confinement_keeper states[] = {[KEEPER_LOST] = CONFINEMENT_KEEPER_LOST,
                                                     [KEEPER_RUNNING] = CONFINEMENT_KEEPER_RUNNING,
                                                     [KEEPER_SILENT] =
                                                         CONFINEMENT_KEEPER_NOT_RESPONDING};
    publish(self, states[keeper_status().state]);
}

static const char *state_name(uint32_t state)
{
    static const char *const names[] = {
        [CONFINE_OFF] = "off", [CONFINE_ON] = "on", [CONFINE_UNAVAILABLE] = "unavailable"};
    return state < ARRAY_LEN(names) ? names[state] : "unknown";
}

void confinement_of(const struct gossip *core, uint64_t member,
                    struct admin_confinement *ret_confinement)
{
    static const char *const keepers[] = {[CONFINEMENT_KEEPER_RUNNING] = "running",
                                          [CONFINEMENT_KEEPER_NOT_RESPONDING] = "not responding",
                                          [CONFINEMENT_KEEPER_LOST] = "lost"};
    Skein__Facts__ConfinementFact *fact = fact_unpack(core, member, FACT_CONFINEMENT, "", 0,
                                                      &skein__facts__confinement_fact__descriptor);
    *ret_confinement = (struct admin_confinement){.is_known = fact != NULL};
    if (fact == NULL) {
        return;
    }
    ret_confinement->is_root = fact->root;
    ret_confinement->no_new_privileges = fact->no_new_privileges;
    ret_confinement->capabilities = fact->capabilities;
    ret_confinement->filter = state_name(fact->filter);
    ret_confinement->landlock = state_name(fact->landlock);
    ret_confinement->keeper = fact->keeper < ARRAY_LEN(keepers) ? keepers[fact->keeper] : NULL;
    COPY_TEXT(ret_confinement->capabilities_reason, fact->capabilities_reason);
    COPY_TEXT(ret_confinement->filter_reason, fact->filter_reason);
    COPY_TEXT(ret_confinement->landlock_reason, fact->landlock_reason);
    COPY_TEXT(ret_confinement->refused_path, fact->refused_path);
    skein__facts__confinement_fact__free_unpacked(fact, NULL);
}

static void find_keeper(const char *node, struct findings *findings)
{
    const struct keeper_status keeper = keeper_status();
    struct problem_finding finding = {
        .code = PROBLEM_KeeperFailed, .kind = "Node", .subject = node};
    if (keeper.state != KEEPER_RUNNING) {
        findings_add(findings, &finding, "its keeper %s; %s",
                     keeper.state == KEEPER_LOST ? "has ended" : "does not respond",
                     keeper.has_spawner ? "the node is replacing it" : "restart the node");
        return;
    }
    finding.severity = SEVERITY_NOTICE;
    if (!keeper.has_spawner) {
        findings_add(findings, &finding,
                     "skein-spawner has ended, so its keeper cannot be replaced; upgrade the node "
                     "in place");
    } else if (keeper.replacements > 0 && time_mono_ms() < keeper.replaced_ms + REPLACEMENT_MS) {
        findings_add(findings, &finding, "it has replaced its keeper, which had ended or hung");
    }
}

static void confinement_metrics(const void *self UNUSED, struct buf *out)
{
    const struct keeper_status keeper = keeper_status();
    text_gauge(out, "skein_keeper_up", "1 while this node's keeper runs and responds.",
               keeper.state == KEEPER_RUNNING);
    text_counter(out, "skein_keeper_replacements_total",
                 "Times that this node replaced a keeper that had ended or hung.",
                 keeper.replacements);
}

static void confinement_problems(void *self, struct findings *findings)
{
    const struct confinement *confinement = self;
    const struct confine_status *status = &confinement->status;
    struct problem_finding finding = {.code = PROBLEM_ConfinementIncomplete,
                                      .kind = "Node",
                                      .subject = confinement->control->settings->node_name};
    if (confinement->has_old_sandbox) {
        findings_add(findings, &finding,
                     "it was upgraded in place, and keeps the sandbox of its old systemd unit; run "
                     "`systemctl restart skeind` there when convenient");
    } else if (status->has_surplus) {
        findings_add(findings, &finding, "it keeps surplus capabilities: %s",
                     status->surplus_reason);
    } else if (status->filter.state == CONFINE_UNAVAILABLE) {
        findings_add(findings, &finding, "it has no system call filter (%s)",
                     status->filter.reason);
    } else if (status->landlock.state == CONFINE_UNAVAILABLE) {
        findings_add(findings, &finding, "Landlock is not in force (%s)", status->landlock.reason);
    }
    find_keeper(finding.subject, findings);
    const struct path_refusal refusal = path_refusal_latest();
    if (refusal.path[0] != '\0' && time_mono_ms() < refusal.at_ms + REFUSAL_MS) {
        finding.code = PROBLEM_PathRefused;
        findings_add(findings, &finding, "Landlock refused %s; add its folder to %s", refusal.path,
                     refusal.setting);
    }
}

static int confinement_start(struct control *control, struct err_info *err UNUSED)
{
    control->confinement = mem_new(sizeof(struct confinement));
    control->confinement->control = control;
    confine_status(&control->confinement->status);
    /* The unit of 0.5 hides /proc/sys, and the current one does not. */
    control->confinement->has_old_sandbox = control->is_successor &&
                                            getenv("NOTIFY_SOCKET") != NULL &&
                                            kernel_file_is_hidden(KERNEL_FILE_PORT_RANGE);
    return RC_OK;
}

MODULE(confinement) = {
    .start = confinement_start,
    .attach = confinement_tick, /* before the node is ready */
    .tick = confinement_tick,
    .problems = confinement_problems,
    .metrics = confinement_metrics,
    .free = mem_free,
};
