/*
 * The module: it collects and publishes this node's findings, and lists, counts and logs problems.
 */
#include "node/control/problems/problems_int.h"

#include "admin/server/admin.h"
#include "admin/server/problem.h"
#include "gossip/net/gossip_net.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/module/module.h"

#include <stdlib.h>
#include <string.h>

enum { LOG_AFTER_MS = 5000, LOG_BURST = 20 };

static const struct gossip_member *self_of(const struct problems *problems)
{
    return gossip_member_at(problems->control->core, 0);
}

/* ---- reading ---- */

const struct problem_record *problems_find(const struct problems *problems, const char *id)
{
    const struct problem_entry *entry = NULL;
    HASH_FIND(hh, problems->table.entries, id, (unsigned)strlen(id), entry);
    return entry != NULL && entry->is_present ? &entry->record : NULL;
}

void problems_each(const struct problems *problems,
                   void (*visit)(void *arg, const struct problem_record *record), void *arg)
{
    for (const struct problem_entry *at = problems->table.entries; at != NULL; at = at->hh.next) {
        if (at->is_present) {
            visit(arg, &at->record);
        }
    }
}

static int compare_names(const void *left, const void *right)
{
    return strverscmp(*(const char *const *)left, *(const char *const *)right);
}

json_t *problems_nodes(const struct problems *problems, const struct problem_record *record)
{
    const struct gossip *core = problems->control->core;
    const struct problem_entry *entry = CONTAINER_OF(unconst(record), struct problem_entry, record);
    json_t *nodes = json_array();
    if ((problem_definition(record->code)->traits & PROBLEM_IS_EVIDENT) != 0) {
        return nodes;
    }
    const char **names = mem_array(gossip_member_count(core), sizeof(*names));
    size_t count = 0;
    for (const struct member_report *at = entry->reports; at != NULL; at = at->next) {
        const struct gossip_member *member = member_with_id(core, at->member);
        if (at->counts && member != NULL) {
            names[count++] = member->name;
        }
    }
    qsort((void *)names, count, sizeof(*names), compare_names);
    for (size_t i = 0; i < count; i++) {
        (void)json_array_append_new(nodes, problem_string(names[i]));
    }
    mem_free((void *)names);
    return nodes;
}

json_t *problems_show(const struct problems *problems, const struct problem_record *record)
{
    const char *slash = strchr(record->subject, '/');
    json_t *subject = json_pack("{s:s}", "kind", record->kind);
    if (slash != NULL) {
        (void)json_object_set_new(subject, "namespace",
                                  json_stringn(record->subject, (size_t)(slash - record->subject)));
    }
    (void)json_object_set_new(subject, "name",
                              json_string(slash != NULL ? slash + 1 : record->subject));
    if (record->backend[0] != '\0') {
        (void)json_object_set_new(subject, "backend", json_string(record->backend));
    }
    char since[TIME_TEXT_MAX], remedy[PROBLEM_REMEDY_MAX];
    (void)problem_remedy(record->code, record->kind, record->subject, record->backend, remedy);
    return json_pack("{s:s,s:s,s:s,s:o,s:o,s:s,s:s,s:s}", "id", record->id, "code",
                     record->code_name, "severity", problem_severity_name(record->severity),
                     "subject", subject, "nodes", problems_nodes(problems, record), "since",
                     time_format_wall(record->since_wall_ms, since), "message", record->message,
                     "remedy", remedy);
}

static int compare_records(const void *left, const void *right)
{
    const struct problem_record *a = *(const struct problem_record *const *)left;
    const struct problem_record *b = *(const struct problem_record *const *)right;
    if (a->severity != b->severity) {
        return a->severity > b->severity ? -1 : 1;
    }
    if (a->since_wall_ms != b->since_wall_ms) {
        return a->since_wall_ms < b->since_wall_ms ? -1 : 1;
    }
    return strcmp(a->id, b->id);
}

static bool is_listed(const struct problem_entry *entry)
{
    return entry->is_present && !entry->record.is_covered;
}

json_t *problems_list(void *ctx, const char *namespace_)
{
    const struct problems *problems = ((const struct control *)ctx)->problems;
    const struct problem_record **records =
        mem_array(HASH_COUNT(problems->table.entries) + 1, sizeof(void *));
    size_t count = 0, len = strlen(namespace_);
    for (const struct problem_entry *at = problems->table.entries; at != NULL; at = at->hh.next) {
        if (is_listed(at) && (len == 0 || (strncmp(at->record.subject, namespace_, len) == 0 &&
                                           at->record.subject[len] == '/'))) {
            records[count++] = &at->record;
        }
    }
    qsort((void *)records, count, sizeof(void *), compare_records);
    json_t *items = json_array();
    for (size_t i = 0; i < count; i++) {
        (void)json_array_append_new(items, problems_show(problems, records[i]));
    }
    mem_free((void *)records);
    return items;
}

static void problems_metrics(const void *self, struct buf *out)
{
    const struct problems *problems = self;
    size_t counts[PROBLEM_CODES][SEVERITY_CRITICAL + 1] = {0};
    for (const struct problem_entry *at = problems->table.entries; at != NULL; at = at->hh.next) {
        if (is_listed(at)) {
            counts[at->record.code][at->record.severity]++;
        }
    }
    text_family(out, "skein_problems", "gauge",
                "The cluster's problems, as skeinctl problems lists them, without those that are "
                "found on request. Every node has the same values.");
    for (enum problem_code code = PROBLEM_NONE; code < PROBLEM_CODES; code++) {
        const struct problem_definition *definition = problem_definition(code);
        bool is_watched = code != PROBLEM_NONE && (definition->traits & PROBLEM_ON_REQUEST) == 0;
        for (enum problem_severity severity = SEVERITY_NOTICE; severity <= SEVERITY_CRITICAL;
             severity++) {
            if (counts[code][severity] != 0 || (is_watched && severity == definition->severity)) {
                text_sample(out, "skein_problems",
                            TEXT_LABELS("code", code != PROBLEM_NONE ? definition->name : "(other)",
                                        "severity", problem_severity_name(severity)),
                            counts[code][severity]);
            }
        }
    }
}

/* ---- the log ---- */

static bool is_found_here(const struct problems *problems, const struct problem_entry *entry)
{
    const struct member_report *report = entry->reports;
    while (report != NULL && report->member != self_of(problems)->id) {
        report = report->next;
    }
    return report != NULL;
}

static void log_lasting(struct problems *problems, uint64_t now_ms)
{
    for (struct problem_entry *at = problems->table.entries; at != NULL; at = at->hh.next) {
        const struct problem_record *record = &at->record;
        uint32_t left_out = 0;
        if (is_listed(at) && record->severity > at->logged &&
            now_ms >= at->began_ms + LOG_AFTER_MS && is_found_here(problems, at) &&
            log_limit_pass(&problems->log_limit, LOG_BURST, &left_out)) {
            at->logged = record->severity;
            log_write(record->severity > SEVERITY_NOTICE ? LOG_LEVEL_WARN : LOG_LEVEL_INFO,
                      "problem found", "code=%s severity=%s kind=%s id=%s%s%s reason=\"%s\"",
                      record->code_name, problem_severity_name(record->severity), record->kind,
                      record->subject, record->backend[0] != '\0' ? " backend=" : "",
                      record->backend, record->message);
        }
    }
}

static void on_problem_changed(void *arg, struct problem_entry *entry, bool ends)
{
    struct problems *problems = arg;
    const struct problem_record *record = &entry->record;
    change_mark(record->subject);
    change_mark(CHANGE_PROBLEMS);
    problem_indexes_clear(problems->indexes);
    if (!ends) {
        entry->began_ms = entry->began_ms != 0 ? entry->began_ms : time_mono_ms();
        return;
    }
    if (entry->logged != SEVERITY_NONE) {
        log_info("problem ended", "code=%s kind=%s id=%s", record->code_name, record->kind,
                 record->subject);
    }
    entry->logged = SEVERITY_NONE;
    entry->began_ms = 0;
}

/* ---- collecting ---- */

static void on_finding_changed(void *arg, const char *id, const struct problem_finding *finding,
                               const char *message)
{
    struct problems *problems = arg;
    struct gossip *core = problems->control->core;
    uint8_t value[FACT_VALUE_MAX];
    size_t len = finding != NULL ? problem_fact_pack(finding, message, value) : 0;
    problem_table_set(&problems->table, core, self_of(problems)->id, id, value, len);
    if (finding != NULL && (problem_definition(finding->code)->traits & PROBLEM_IS_EVIDENT) != 0) {
        len = 0;
    }
    int rc = gossip_fact_set(core, FACT_PROBLEMS, id, PROBLEM_ID_LEN, value, len, gossip_net_now());
    uint32_t left_out = 0;
    if (rc != RC_OK && log_limit_pass(&problems->log_limit, 1, &left_out)) {
        log_warn("this node has too many facts to publish a problem", "id=%s more=%u",
                 finding != NULL ? finding->subject : id, left_out);
    }
}

static void problems_on_fact(void *self, uint64_t member, uint16_t topic UNUSED, const void *key,
                             size_t key_len, const void *value, size_t value_len)
{
    struct problems *problems = self;
    if (key_len == PROBLEM_ID_LEN && member != self_of(problems)->id) {
        problem_table_set(&problems->table, problems->control->core, member, key, value, value_len);
    }
}

static void follow_members(struct problems *problems)
{
    const struct gossip *core = problems->control->core;
    uint64_t running = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        running += status_is_running(member) ? hash_mix64(member->id) : 0;
    }
    if (running != problems->running_hash) {
        problems->running_hash = running;
        problem_table_merge(&problems->table, core);
    }
}

static void problems_tick(void *state, struct control *control)
{
    struct problems *problems = state;
    uint64_t now_ms = time_mono_ms();
    follow_members(problems);
    problem_indexes_clear(problems->indexes);
    if (control->phase != NODE_JOINING) {
        if (control->phase != NODE_SERVING || control->ops->is_compiling(control)) {
            return;
        }
        MODULES_CALL(control, problems, self, problems->findings);
    }
    if (control->find_problems != NULL) {
        control->find_problems(control, problems->findings);
    }
    findings_commit(problems->findings, self_of(problems)->name, now_ms,
                    &(struct findings_listener){on_finding_changed, problems});
    log_lasting(problems, now_ms);
}

/* ---- life cycle ---- */

static int problems_start(struct control *control, struct err_info *err UNUSED)
{
    struct problems *problems = mem_new(sizeof(*problems));
    problems->control = control;
    problems->findings = findings_new();
    problems->indexes = mem_new(sizeof(*problems->indexes));
    problems->table = (struct problem_table){.on_change = on_problem_changed, .arg = problems};
    control->problems = problems;
    return RC_OK;
}

static void problems_free(void *self)
{
    struct problems *problems = self;
    findings_free(problems->findings);
    problem_table_clear(&problems->table);
    problem_indexes_clear(problems->indexes);
    mem_free(problems->indexes);
    mem_free(problems);
}

MODULE(problems) = {
    .start = problems_start,
    .fact_changed = problems_on_fact,
    .fact_topic = FACT_PROBLEMS,
    .tick = problems_tick,
    .status = problems_status,
    .explain = problems_explain,
    .metrics = problems_metrics,
    .free = problems_free,
};
