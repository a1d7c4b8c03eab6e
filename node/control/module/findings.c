/*
 * Keeps a bounded table of findings, and compares each round with the one before.
 */
#include "node/control/module/findings.h"

#include "node/base/hashtable.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    REWORD_MS = 10000, /* a finding whose message alone changes is published this often */
    /* These parts of the limits are kept for more severe findings. */
    NOTICE_EIGHTHS = 2,
    WARNING_EIGHTHS = 6,
};

struct finding_entry {
    UT_hash_handle hh;
    char id[PROBLEM_ID_LEN + 1];
    struct problem_finding finding; /* it points into the rest of the entry */
    struct client_sample clients;
    char *texts;
    char message[FINDING_MESSAGE_MAX];
    uint64_t round; /* in which it was last added */
    uint64_t ends_ms;
    uint64_t told_ms;
    uint64_t told_facts; /* hashes of what the listener has */
    uint64_t told_words;
};

struct findings {
    struct finding_entry *entries;
    struct tenant_tally *counts;
    size_t namespaced_count;
    size_t cluster_count;
    uint64_t round;
    enum problem_severity omitted; /* the worst that had no room in this round */
};

struct findings *findings_new(void)
{
    struct findings *findings = mem_new(sizeof(*findings));
    findings->round = 1;
    return findings;
}

static void entry_free(struct finding_entry *entry)
{
    mem_free(entry->texts);
    mem_free(entry);
}

void findings_free(struct findings *findings)
{
    HASH_FREE_ALL(findings->entries, entry_free);
    tenant_tally_clear(&findings->counts);
    mem_free(findings);
}

/* The severity that this node alone can give a finding. */
static enum problem_severity proven_severity(const struct problem_finding *finding)
{
    bool is_proven = finding->clients == NULL ||
                     (finding->clients->count >= CLIENTS_NEEDED && !finding->is_refuted);
    return is_proven ? finding->severity : SEVERITY_NOTICE;
}

static bool outranks(const struct problem_finding *finding, const struct problem_finding *other)
{
    if (finding->is_covered != other->is_covered) {
        return other->is_covered;
    }
    if (proven_severity(finding) != proven_severity(other)) {
        return proven_severity(finding) > proven_severity(other);
    }
    return finding->code < other->code;
}

/* Namespaces cannot take the room of the cluster's findings, nor notices that of severe ones. */
static bool take_room(struct findings *findings, const struct problem_finding *finding)
{
    enum problem_severity severity =
        finding->is_covered ? SEVERITY_NOTICE : proven_severity(finding);
    size_t eighths = 8;
    if (severity < SEVERITY_CRITICAL) {
        eighths = severity == SEVERITY_NOTICE ? NOTICE_EIGHTHS : WARNING_EIGHTHS;
    }
    bool is_namespaced = strchr(finding->subject, '/') != NULL;
    uint64_t tenant = tenant_of(finding->subject);
    size_t *count = is_namespaced ? &findings->namespaced_count : &findings->cluster_count;
    size_t held = is_namespaced ? tenant_tally_count(findings->counts, tenant) : 0;
    if (finding->code != PROBLEM_ProblemsOmitted &&
        (*count * 8 >= FINDINGS_MAX * eighths || held * 8 >= NAMESPACE_FINDINGS_MAX * eighths)) {
        if (!finding->is_covered) {
            findings->omitted = MAX(findings->omitted, severity);
        }
        return false;
    }
    (*count)++;
    if (is_namespaced) {
        tenant_tally_add(&findings->counts, tenant);
    }
    return true;
}

static void return_room(struct findings *findings, const char *subject)
{
    if (strchr(subject, '/') != NULL) {
        findings->namespaced_count--;
        tenant_tally_remove(&findings->counts, tenant_of(subject));
    } else {
        findings->cluster_count--;
    }
}

static void store(struct finding_entry *entry, const struct problem_finding *finding)
{
    uint64_t since_wall_ms = entry->texts != NULL ? entry->finding.since_wall_ms : time_wall_ms();
    const char *backend = finding->backend != NULL ? finding->backend : "";
    size_t sizes[] = {strlen(finding->kind) + 1, strlen(finding->subject) + 1, strlen(backend) + 1};
    mem_free(entry->texts);
    entry->texts = mem_new(sizes[0] + sizes[1] + sizes[2]);
    entry->finding = *finding;
    entry->finding.kind = memcpy(entry->texts, finding->kind, sizes[0]);
    entry->finding.subject = memcpy(entry->texts + sizes[0], finding->subject, sizes[1]);
    entry->finding.backend = memcpy(entry->texts + sizes[0] + sizes[1], backend, sizes[2]);
    if (finding->since_wall_ms == 0 || finding->since_wall_ms > since_wall_ms) {
        entry->finding.since_wall_ms = since_wall_ms;
    }
    entry->clients = (struct client_sample){0};
    if (finding->clients != NULL) {
        entry->clients = *finding->clients;
        entry->finding.clients = &entry->clients;
    }
}

void findings_add(struct findings *findings, const struct problem_finding *finding,
                  const char *format, ...)
{
    struct problem_finding full = *finding;
    if (full.severity == SEVERITY_NONE) {
        full.severity = problem_definition(full.code)->severity;
    }
    char id[PROBLEM_ID_LEN + 1];
    struct finding_entry *entry = NULL;
    (void)problem_id(full.code, full.kind, full.subject, id);
    HASH_FIND(hh, findings->entries, id, PROBLEM_ID_LEN, entry);
    if (entry == NULL) {
        if (!take_room(findings, &full)) {
            return;
        }
        entry = mem_new(sizeof(*entry));
        memcpy(entry->id, id, sizeof(id));
        HASH_ADD(hh, findings->entries, id, PROBLEM_ID_LEN, entry);
    } else if (entry->round == findings->round && !outranks(&full, &entry->finding)) {
        return;
    }
    store(entry, &full);
    entry->round = findings->round;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(entry->message, sizeof(entry->message), format, arguments);
    va_end(arguments);
}

bool findings_has(const struct findings *findings, enum problem_code code, const char *id)
{
    for (const struct finding_entry *at = findings->entries; at != NULL; at = at->hh.next) {
        if (at->finding.code == code && at->finding.severity >= SEVERITY_WARNING &&
            strncmp(at->finding.subject, id, strcspn(id, "/") + 1) == 0) {
            return true;
        }
    }
    return false;
}

static void tell_if_changed(struct finding_entry *entry, uint64_t now_ms,
                            const struct findings_listener *listener)
{
    const struct problem_finding *finding = &entry->finding;
    uint64_t traits = (uint64_t)finding->severity << 3 | (uint64_t)finding->is_refuted << 2 |
                      (uint64_t)finding->is_covered << 1 | (uint64_t)(finding->clients != NULL);
    /* It does not matter which clients a full sample has. */
    size_t sampled = entry->clients.count % CLIENTS_NEEDED * sizeof(entry->clients.hashes[0]);
    uint64_t facts = hash_sip64(traits, (uint64_t)finding->code << 8 | entry->clients.count,
                                entry->clients.hashes, sampled);
    uint64_t words = hash_sip64(0, 0, entry->message, strlen(entry->message));
    if (facts != entry->told_facts ||
        (words != entry->told_words && now_ms >= entry->told_ms + REWORD_MS)) {
        entry->told_facts = facts;
        entry->told_words = words;
        entry->told_ms = now_ms;
        listener->changed(listener->arg, entry->id, finding, entry->message);
    }
}

void findings_commit(struct findings *findings, const char *node, uint64_t now_ms,
                     const struct findings_listener *listener)
{
    if (findings->omitted != SEVERITY_NONE) {
        const struct problem_finding omitted = {.code = PROBLEM_ProblemsOmitted,
                                                .kind = "Node",
                                                .subject = node,
                                                .severity = findings->omitted,
                                                .hold_ms = REWORD_MS};
        findings_add(findings, &omitted, "it lists at most %d problems, and %d of one namespace",
                     FINDINGS_MAX, NAMESPACE_FINDINGS_MAX);
        findings->omitted = SEVERITY_NONE;
    }
    struct finding_entry *entry = findings->entries;
    HASH_CLEAR(hh, findings->entries);
    while (entry != NULL) {
        struct finding_entry *next = entry->hh.next;
        if (entry->round == findings->round) {
            entry->ends_ms = now_ms + entry->finding.hold_ms;
        }
        if (entry->round == findings->round || now_ms < entry->ends_ms) {
            tell_if_changed(entry, now_ms, listener);
            HASH_ADD(hh, findings->entries, id, PROBLEM_ID_LEN, entry);
        } else {
            listener->changed(listener->arg, entry->id, NULL, NULL);
            return_room(findings, entry->finding.subject);
            entry_free(entry);
        }
        entry = next;
    }
    findings->round++;
}
