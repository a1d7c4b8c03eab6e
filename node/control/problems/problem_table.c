/*
 * Encodes findings as facts, and merges the reports of the running members.
 */
#include "node/control/problems/problem_table.h"

#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "proto/facts.pb-c.h"

#include <stdio.h>
#include <string.h>

enum { CLOCK_TOLERANCE_MS = 1000 };

size_t problem_fact_pack(const struct problem_finding *finding, const char *message,
                         uint8_t out[FACT_VALUE_MAX])
{
    char subject[FACT_VALUE_MAX * 3 / 4], text[FINDING_MESSAGE_MAX];
    struct client_sample clients = {0};
    (void)snprintf(subject, sizeof(subject), "%s", finding->subject);
    (void)snprintf(text, sizeof(text), "%s", message);
    Skein__Facts__ProblemFact fact = SKEIN__FACTS__PROBLEM_FACT__INIT;
    fact.code = unconst(problem_definition(finding->code)->name);
    fact.kind = unconst(finding->kind);
    fact.subject = subject;
    fact.message = text;
    fact.has_severity = fact.has_since_wall_ms = true;
    fact.severity = finding->severity;
    fact.since_wall_ms = finding->since_wall_ms;
    fact.has_covered = fact.covered = finding->is_covered;
    if (finding->clients != NULL) {
        clients = *finding->clients;
        fact.has_needs_clients = fact.needs_clients = true;
        fact.has_refuted = fact.refuted = finding->is_refuted;
        fact.clients = clients.hashes;
        fact.n_clients = clients.count;
    }
    fact.backend = unconst(finding->backend);
    if (skein__facts__problem_fact__get_packed_size(&fact) > FACT_VALUE_MAX) {
        fact.backend = NULL;
    }
    size_t size = skein__facts__problem_fact__get_packed_size(&fact);
    if (size > FACT_VALUE_MAX) {
        text[strlen(text) - MIN(strlen(text), size - FACT_VALUE_MAX)] = '\0';
    }
    return skein__facts__problem_fact__get_packed_size(&fact) <= FACT_VALUE_MAX
               ? skein__facts__problem_fact__pack(&fact, out)
               : 0;
}

/* Messages quote what endpoints and outside services have sent. */
static const char *copy_printable(char **at, const char *text)
{
    const char *copy = *at;
    for (; text != NULL && *text != '\0'; text++) {
        *(*at)++ = (char)(*text >= ' ' && *text <= '~' ? *text : '?');
    }
    *(*at)++ = '\0';
    return copy;
}

static struct member_report *report_new(const Skein__Facts__ProblemFact *fact, size_t len)
{
    enum { TEXTS = 5 };
    struct member_report *report = mem_new(sizeof(*report) + len + TEXTS);
    struct problem_record *record = &report->record;
    char *at = report->texts;
    record->code = problem_code_named(fact->code);
    record->code_name = copy_printable(&at, fact->code);
    record->kind = copy_printable(&at, fact->kind);
    record->subject = copy_printable(&at, fact->subject);
    record->backend = copy_printable(&at, fact->backend);
    record->message = copy_printable(&at, fact->message);
    record->severity = (enum problem_severity)MIN(fact->severity, (uint32_t)SEVERITY_CRITICAL);
    record->since_wall_ms = fact->since_wall_ms;
    record->is_covered = fact->covered;
    report->needs_clients = fact->needs_clients;
    report->is_refuted = fact->refuted;
    for (size_t i = 0; i < fact->n_clients; i++) {
        client_sample_add(&report->clients, fact->clients[i]);
    }
    return report;
}

static struct member_report *report_unpack(const void *value, size_t len)
{
    Skein__Facts__ProblemFact *fact = skein__facts__problem_fact__unpack(NULL, len, value);
    if (fact == NULL) {
        return NULL;
    }
    bool is_valid = fact->code != NULL && fact->kind != NULL && fact->subject != NULL &&
                    fact->severity != SEVERITY_NONE;
    struct member_report *report = is_valid ? report_new(fact, len) : NULL;
    skein__facts__problem_fact__free_unpacked(fact, NULL);
    return report;
}

/* The order does not depend on the node that merges, so all nodes show the same record. */
static bool precedes(const struct problem_record *record, const struct problem_record *other)
{
    if (record->is_covered != other->is_covered) {
        return other->is_covered;
    }
    if (record->severity != other->severity) {
        return record->severity > other->severity;
    }
    return record->code != other->code ? record->code < other->code
                                       : strcmp(record->message, other->message) < 0;
}

static uint64_t local_start(const struct member_report *report, const struct gossip_member *member)
{
    int64_t offset_ms = member->clock_offset_ms;
    if (offset_ms > -CLOCK_TOLERANCE_MS && offset_ms < CLOCK_TOLERANCE_MS) {
        offset_ms = 0;
    }
    return report->record.since_wall_ms - (uint64_t)offset_ms;
}

/* Returns false if no running member reports the problem. */
static bool merge_reports(struct problem_entry *entry, const struct gossip *core,
                          struct problem_record *ret_record)
{
    struct client_sample clients = {0};
    bool is_refuted = false;
    uint64_t since_wall_ms = entry->is_present ? entry->record.since_wall_ms : time_wall_ms();
    for (struct member_report *report = entry->reports; report != NULL; report = report->next) {
        const struct gossip_member *member = member_with_id(core, report->member);
        report->counts = member != NULL && (member->is_self || status_is_running(member));
        if (!report->counts) {
            continue;
        }
        since_wall_ms = MIN(since_wall_ms, local_start(report, member));
        is_refuted |= report->is_refuted;
        for (size_t i = 0; i < report->clients.count; i++) {
            client_sample_add(&clients, report->clients.hashes[i]);
        }
    }
    bool is_present = false;
    for (const struct member_report *at = entry->reports; at != NULL; at = at->next) {
        struct problem_record record = at->record;
        if (at->needs_clients && (clients.count < CLIENTS_NEEDED || is_refuted)) {
            record.severity = SEVERITY_NOTICE;
        }
        if (at->counts && (!is_present || precedes(&record, ret_record))) {
            *ret_record = record;
            is_present = true;
        }
    }
    memcpy(ret_record->id, entry->record.id, sizeof(ret_record->id));
    ret_record->since_wall_ms = since_wall_ms;
    return is_present;
}

static void merge_entry(struct problem_table *table, struct problem_entry *entry,
                        const struct gossip *core)
{
    struct problem_record record = {0};
    if (!merge_reports(entry, core, &record)) {
        if (entry->is_present) {
            table->on_change(table->arg, entry, true);
        }
        entry->is_present = false;
        return;
    }
    bool has_changed = !entry->is_present || precedes(&record, &entry->record) ||
                       precedes(&entry->record, &record);
    entry->record = record;
    entry->is_present = true;
    if (has_changed) {
        table->on_change(table->arg, entry, false);
    }
}

static void entry_free(struct problem_entry *entry)
{
    while (entry->reports != NULL) {
        struct member_report *next = entry->reports->next;
        mem_free(entry->reports);
        entry->reports = next;
    }
    mem_free(entry);
}

void problem_table_clear(struct problem_table *table)
{
    HASH_FREE_ALL(table->entries, entry_free);
}

static struct member_report *unlink_report(struct problem_entry *entry, uint64_t member)
{
    for (struct member_report **at = &entry->reports; *at != NULL; at = &(*at)->next) {
        struct member_report *report = *at;
        if (report->member == member) {
            *at = report->next;
            return report;
        }
    }
    return NULL;
}

void problem_table_set(struct problem_table *table, const struct gossip *core, uint64_t member,
                       const char id[PROBLEM_ID_LEN], const void *value, size_t len)
{
    struct member_report *report = len != 0 ? report_unpack(value, len) : NULL;
    struct problem_entry *entry = NULL;
    HASH_FIND(hh, table->entries, id, PROBLEM_ID_LEN, entry);
    if (entry == NULL) {
        if (report == NULL) {
            return;
        }
        entry = mem_new(sizeof(*entry));
        memcpy(entry->record.id, id, PROBLEM_ID_LEN);
        HASH_ADD(hh, table->entries, record.id, PROBLEM_ID_LEN, entry);
    }
    struct member_report *old = unlink_report(entry, member);
    if (report != NULL) {
        report->member = member;
        report->next = entry->reports;
        entry->reports = report;
    }
    merge_entry(table, entry, core); /* the previous record may point into `old` */
    mem_free(old);
    if (entry->reports == NULL) {
        HASH_DEL(table->entries, entry);
        entry_free(entry);
    }
}

void problem_table_merge(struct problem_table *table, const struct gossip *core)
{
    for (struct problem_entry *entry = table->entries; entry != NULL; entry = entry->hh.next) {
        merge_entry(table, entry, core);
    }
}
