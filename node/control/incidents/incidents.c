/*
 * The module: it times the problems, opens and closes their incidents, and lists those.
 */
#include "node/control/incidents/incidents.h"

#include "node/base/ascii.h"
#include "node/base/log.h"
#include "node/base/metrics_text.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/incidents/alert_post.h"
#include "node/control/incidents/incidents_int.h"
#include "node/control/module/module.h"
#include "node/control/problems/problems.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    STEP_MAX_MS = 2000, /* a node that was suspended has seen nothing in that time */
    LINGER_FACTOR = 5,
};

/* It is appended, because the longer of two such messages wins when versions merge. */
#define GONE_TEXT "; closed because the node is out of service"

/* A problem that exists, has existed a moment ago, or has an open incident. */
struct problem_watch {
    UT_hash_handle hh;
    uint64_t problem;
    struct problem_timer timer;
    uint64_t since_wall_ms; /* 0: this process has not seen the problem */
    uint64_t seen_ms;
    uint64_t opener_away_ms;
    /* These are valid during one tick. */
    const struct problem_record *record;
    bool lingers; /* it is a notice, perhaps only for lack of requests */
    struct incident_entry *open;
};

static struct problem_watch *use_watch(struct incidents *incidents, uint64_t problem)
{
    struct problem_watch *watch = NULL;
    HASH_FIND(hh, incidents->watches, &problem, sizeof(problem), watch);
    if (watch == NULL) {
        watch = mem_new(sizeof(*watch));
        watch->problem = problem;
        watch->seen_ms = time_mono_ms();
        HASH_ADD(hh, incidents->watches, problem, sizeof(problem), watch);
    }
    return watch;
}

static void watch_record(void *incidents, const struct problem_record *record)
{
    if (record->severity >= SEVERITY_WARNING) {
        use_watch(incidents, strtoull(record->id, NULL, 16))->record = record;
    } else if ((problem_definition(record->code)->traits & PROBLEM_NEEDS_TRAFFIC) != 0) {
        use_watch(incidents, strtoull(record->id, NULL, 16))->lingers = true;
    }
}

/* ---- opening and closing ---- */

static void log_incident(const char *event, const struct incident *incident)
{
    char id[MEMBER_ID_TEXT_MAX];
    log_write(LOG_LEVEL_INFO, event, "incident=%s code=%s severity=%s kind=%s id=%s",
              status_member_id(incident->id, id), incident->code,
              problem_severity_name(incident->severity), incident->kind, incident->subject);
}

static void describe_problem(const struct incidents *incidents, const struct problem_record *record,
                             struct incident *incident)
{
    incident->severity = MIN(record->severity, SEVERITY_CRITICAL);
    (void)snprintf(incident->message, sizeof(incident->message) - strlen(GONE_TEXT), "%s",
                   record->message);
    json_t *nodes = problems_nodes(incidents->control->problems, record);
    size_t len = 0;
    incident->nodes[0] = '\0';
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const char *name = json_string_value(json_array_get(nodes, i));
        if (len + 1 + strlen(name) < sizeof(incident->nodes)) {
            len += (size_t)snprintf(incident->nodes + len, sizeof(incident->nodes) - len, "%s%s",
                                    len != 0 ? " " : "", name);
        }
    }
    ascii_make_printable(incident->nodes);
    json_decref(nodes);
}

static void open_incident(struct incidents *incidents, struct problem_watch *watch)
{
    const struct problem_record *record = watch->record;
    struct incident incident = {
        .id = rng_secret_u64() | 1,
        .problem = watch->problem,
        .opener = gossip_origin(incidents->control->core).node,
        .since_ms = MIN(watch->since_wall_ms, incidents_wall_ms(incidents)),
    };
    (void)snprintf(incident.subject, sizeof(incident.subject), "%s", record->subject);
    if (!incident_table_has_room(&incidents->table, &incident)) {
        watch->timer.warning_credit_ms = 0; /* it tries again later */
        return;
    }
    (void)snprintf(incident.code, sizeof(incident.code), "%s", record->code_name);
    (void)snprintf(incident.kind, sizeof(incident.kind), "%s", record->kind);
    (void)snprintf(incident.backend, sizeof(incident.backend), "%s", record->backend);
    describe_problem(incidents, record, &incident);
    /* A certificate may have been expired since before its previous incident. */
    for (const struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        if (at->incident.problem == incident.problem && at->incident.until_ms != 0) {
            incident.since_ms = MAX(incident.since_ms, at->incident.until_ms + 1);
        }
    }
    watch->open = incident_table_merge(&incidents->table, &incident, time_mono_ms());
    incident_entry_changed(watch->open);
    log_incident("incident opened", &incident);
}

static bool counts_as_dead(const struct gossip *core, const struct gossip_member *member)
{
    return member->state == MEMBER_DEAD && status_find_member(core, member->name) == member;
}

static bool is_minority(const struct gossip *core)
{
    size_t running = 0, dead = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        running += status_is_running(gossip_member_at(core, i)) ? 1 : 0;
        dead += counts_as_dead(core, gossip_member_at(core, i)) ? 1 : 0;
    }
    return running < dead;
}

static bool has_reached_a_webhook(const struct incident_entry *entry, const Skein__Alerts *spec)
{
    for (size_t i = 0; entry != NULL && i < spec->n_webhooks; i++) {
        const struct incident_delivery *last =
            incident_delivery_to(&entry->incident, webhook_key(spec->webhooks[i]));
        if (last != NULL && last->stage != STAGE_NONE) {
            return true;
        }
    }
    return false;
}

/* To nodes that have lost their network, everything else seems to be down. They differ from the
 * survivors of a failure in that no webhook hears from them. */
static bool may_be_cut_off(const struct incidents *incidents, const Skein__Alerts *spec)
{
    bool has_webhook = false;
    for (size_t i = 0; i < spec->n_webhooks; i++) {
        has_webhook |= spec->webhooks[i]->n_namespaces == 0;
    }
    const struct gossip *core = incidents->control->core;
    bool is_outnumbered = is_minority(core);
    for (const struct problem_watch *at = incidents->watches; has_webhook && at != NULL;
         at = at->hh.next) {
        const struct problem_record *record = at->record;
        if (record == NULL || record->is_covered || record->severity < SEVERITY_CRITICAL) {
            continue;
        }
        bool is_loss = record->code == PROBLEM_NodeIsolated
                           ? strcmp(record->subject, gossip_member_at(core, 0)->name) == 0
                           : record->code == PROBLEM_NodeDown && is_outnumbered;
        if (is_loss && !has_reached_a_webhook(at->open, spec)) {
            return true;
        }
    }
    return false;
}

/* A minority cannot tell whether a problem has ended, or only the nodes that find it are gone. */
static bool is_out_of_sight(const struct gossip *core, const struct incident *incident)
{
    bool lacks_finder = false;
    char nodes[sizeof(incident->nodes) + 2], name[GOSSIP_NAME_MAX + 2];
    (void)snprintf(nodes, sizeof(nodes), " %s ", incident->nodes);
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (counts_as_dead(core, member)) {
            (void)snprintf(name, sizeof(name), " %s ", member->name);
            lacks_finder |= member->id == incident->opener || strstr(nodes, name) != NULL;
        }
    }
    return lacks_finder && is_minority(core);
}

/* What can be known about an incident whose problem is not listed, from the least to the most. */
enum witness { WITNESS_GONE, WITNESS_AWAITED, WITNESS_RUNNING };

/* A node is awaited while its absence is a problem, and so not if it is drained, scaled away or
 * forgotten. */
static enum witness witness_named(const struct control *control, const char *name)
{
    const struct gossip_member *member = status_find_member(control->core, name);
    if (member != NULL && status_is_running(member)) {
        return WITNESS_RUNNING;
    }
    char id[PROBLEM_ID_LEN + 1];
    const struct problem_record *absence =
        problems_find(control->problems, problem_id(PROBLEM_NodeDown, "Node", name, id));
    bool is_awaited = absence != NULL && (absence->code == PROBLEM_NodeStopped ||
                                          absence->severity >= SEVERITY_WARNING);
    return is_awaited ? WITNESS_AWAITED : WITNESS_GONE;
}

/* To see that a problem has ended, it takes the node that had it, and one of those that found it.
 */
static enum witness witness_of(const struct control *control, const struct incident *incident)
{
    enum witness finders = incident->nodes[0] != '\0' ? WITNESS_GONE : WITNESS_RUNNING;
    char nodes[sizeof(incident->nodes)], *rest = NULL;
    memcpy(nodes, incident->nodes, sizeof(nodes));
    for (const char *name = strtok_r(nodes, " ", &rest); name != NULL && finders != WITNESS_RUNNING;
         name = strtok_r(NULL, " ", &rest)) {
        enum witness finder = witness_named(control, name);
        finders = MAX(finders, finder);
    }
    enum witness subject = WITNESS_RUNNING;
    if (strcmp(incident->kind, "Node") == 0) {
        subject = witness_named(control, incident->subject);
    }
    return subject != WITNESS_RUNNING ? subject : finders;
}

/* Nodes can disagree about a problem for long, so only the opener closes while it runs. */
static void close_if_due(struct incidents *incidents, struct problem_watch *watch, bool is_first,
                         const struct alert_terms *terms)
{
    const struct gossip *core = incidents->control->core;
    struct incident *incident = &watch->open->incident;
    bool decides = incident->opener == gossip_origin(core).node ||
                   (is_first && watch->opener_away_ms >= terms->close_after_ms);
    if (watch->timer.absent_ms == 0) {
        return;
    }
    enum witness witness = witness_of(incidents->control, incident);
    if (witness == WITNESS_AWAITED) {
        watch->timer.absent_ms = 0;
        watch->seen_ms = time_mono_ms();
    }
    if (watch->timer.absent_ms < terms->close_after_ms || !decides) {
        return;
    }
    if (is_out_of_sight(core, incident)) {
        watch->timer.absent_ms = 0;
        return;
    }
    if (witness == WITNESS_GONE) {
        size_t len = strlen(incident->message);
        (void)snprintf(incident->message + len, sizeof(incident->message) - len, GONE_TEXT);
    }
    uint64_t seen_wall_ms = incidents_wall_ms(incidents) - (time_mono_ms() - watch->seen_ms);
    incident->until_ms = MAX(seen_wall_ms, incident->since_ms + 1);
    incident_entry_changed(watch->open);
    log_incident("incident closed", incident);
}

static void update_incident(struct incidents *incidents, const struct problem_watch *watch,
                            const struct alert_terms *terms)
{
    struct incident *incident = &watch->open->incident;
    if (incident->severity < SEVERITY_CRITICAL && watch->record != NULL &&
        watch->record->severity >= SEVERITY_CRITICAL &&
        watch->timer.critical_credit_ms >= terms->open_after_ms) {
        describe_problem(incidents, watch->record, incident);
        incident_entry_changed(watch->open);
        log_incident("incident became critical", incident);
    }
    for (size_t i = 0; i < terms->spec->n_webhooks; i++) {
        const Skein__AlertWebhook *webhook = terms->spec->webhooks[i];
        if (webhook_selects(webhook, incident) &&
            incident_record(incident,
                            (struct incident_delivery){.webhook = webhook_key(webhook)})) {
            incident_entry_changed(watch->open);
        }
    }
}

static void advance_watch(struct incidents *incidents, struct problem_watch *watch,
                          uint64_t elapsed_ms, bool is_cut_off, const struct alert_terms *terms)
{
    const struct problem_record *record = watch->record;
    if (record == NULL) {
        uint64_t factor = watch->lingers && watch->open != NULL ? LINGER_FACTOR : 1;
        problem_timer_advance(&watch->timer, SEVERITY_NONE, false, elapsed_ms / factor, terms);
    } else if (watch->since_wall_ms == 0) {
        watch->since_wall_ms = record->since_wall_ms + incidents_clock_correction(incidents);
        watch->timer.absent_ms = 0;
    } else {
        bool is_covered = record->is_covered || (is_cut_off && strcmp(record->kind, "Node") != 0);
        problem_timer_advance(&watch->timer, record->severity, is_covered, elapsed_ms, terms);
    }
    if (record != NULL) {
        watch->seen_ms = time_mono_ms();
    }
    watch->opener_away_ms += elapsed_ms;
    if (watch->open == NULL || incidents_member_has_role(incidents, watch->open->incident.opener)) {
        watch->opener_away_ms = 0;
    }
}

static void follow_problems(struct incidents *incidents)
{
    const struct alert_terms terms = incidents_terms(incidents);
    uint64_t now_ms = time_mono_ms();
    uint64_t elapsed_ms = MIN(now_ms - incidents->watched_ms, (uint64_t)STEP_MAX_MS);
    incidents->watched_ms = now_ms;
    bool is_first = incidents_is_first_from(incidents, 0);
    if (is_first) {
        incident_table_join_duplicates(&incidents->table);
    }
    problems_each(incidents->control->problems, watch_record, incidents);
    for (struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        if (incident_is_open(&at->incident)) {
            use_watch(incidents, at->incident.problem)->open = at;
        }
    }
    bool is_cut_off = may_be_cut_off(incidents, terms.spec);
    struct problem_watch *watch = NULL, *next = NULL;
    HASH_ITER (hh, incidents->watches, watch, next) {
        advance_watch(incidents, watch, elapsed_ms, is_cut_off, &terms);
        if (is_first && watch->open == NULL && watch->record != NULL &&
            watch->timer.warning_credit_ms >= terms.open_after_ms) {
            open_incident(incidents, watch);
        }
        if (is_first && watch->open != NULL) {
            update_incident(incidents, watch, &terms);
        }
        if (watch->open != NULL) {
            close_if_due(incidents, watch, is_first, &terms);
        }
        bool is_open = watch->open != NULL && incident_is_open(&watch->open->incident);
        watch->record = NULL;
        watch->lingers = false;
        watch->open = NULL;
        if (!is_open && watch->timer.absent_ms >= terms.close_after_ms) {
            HASH_DEL(incidents->watches, watch);
            mem_free(watch);
        }
    }
}

/* ---- the list ---- */

static int latest_first(const void *left, const void *right)
{
    const struct incident *a = *(const struct incident *const *)left;
    const struct incident *b = *(const struct incident *const *)right;
    if (a->since_ms != b->since_ms) {
        return a->since_ms > b->since_ms ? -1 : 1;
    }
    return (a->id > b->id) - (a->id < b->id);
}

static json_t *show_deliveries(const struct incident *incident, const Skein__Alerts *spec,
                               uint64_t wall_ms)
{
    static const char *const names[] = {
        [DELIVERY_PENDING] = "Pending", [DELIVERY_SENT] = "Sent", [DELIVERY_DROPPED] = "Dropped"};
    json_t *items = json_array();
    for (size_t i = 0; i < spec->n_webhooks; i++) {
        enum delivery_state state = delivery_state_of(spec->webhooks[i], incident, wall_ms);
        if (state != DELIVERY_NONE) {
            (void)json_array_append_new(
                items,
                json_pack("{s:s,s:s}", "webhook", spec->webhooks[i]->name, "state", names[state]));
        }
    }
    return items;
}

json_t *incidents_list(void *ctx, const char *namespace_, size_t limit)
{
    const struct incidents *incidents = ((const struct control *)ctx)->incidents;
    const struct incident **list =
        mem_array(HASH_COUNT(incidents->table.entries) + 1, sizeof(void *));
    size_t count = 0;
    for (const struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        if (!at->incident.is_duplicate &&
            (namespace_[0] == '\0' || incident_is_in(&at->incident, namespace_))) {
            list[count++] = &at->incident;
        }
    }
    qsort((void *)list, count, sizeof(void *), latest_first);
    const Skein__Alerts *spec = incidents_terms(incidents).spec;
    uint64_t wall_ms = incidents_wall_ms(incidents);
    json_t *items = json_array();
    for (size_t i = 0; i < MIN(count, limit); i++) {
        json_t *item = incident_show(list[i]);
        if (namespace_[0] == '\0') {
            (void)json_object_set_new(item, "deliveries", show_deliveries(list[i], spec, wall_ms));
        }
        (void)json_array_append_new(items, item);
    }
    mem_free((void *)list);
    return items;
}

static void incidents_metrics(const void *self, struct buf *out)
{
    const struct incidents *incidents = self;
    size_t unsaved = 0;
    for (const struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        unsaved += at->is_saved ? 0 : 1;
    }
    text_gauge(out, "skein_incidents_unsaved",
               "Incidents whose latest state waits for a write to the cluster.", unsaved);
}

/* ---- life cycle ---- */

/* Peers hear of a delivery at once, so that the next sender rarely repeats it. */
static void incidents_turn(void *self, struct control *control)
{
    struct incidents *incidents = self;
    if (incidents->must_share && control->phase != NODE_STOPPING) {
        incidents->must_share = false;
        incidents_publish(incidents);
        receivers_publish(incidents);
    }
}

static void incidents_tick(void *self, struct control *control)
{
    struct incidents *incidents = self;
    incidents_publish_role(incidents);
    if (incidents->serving_since_ms != 0) {
        follow_problems(incidents);
    }
    incident_table_trim(&incidents->table);
    incidents_save(incidents);
    receivers_tick(incidents);
    incidents->must_share = true;
    incidents_turn(incidents, control);
}

static int incidents_start(struct control *control, struct err_info *err UNUSED)
{
    struct incidents *incidents = mem_new(sizeof(*incidents));
    incidents->control = control;
    incidents->table.on_evict = incidents_withdraw;
    incidents->table.arg = incidents;
    control->incidents = incidents;
    return RC_OK;
}

static void incidents_stop(void *self)
{
    struct incidents *incidents = self;
    if (incidents->poster != NULL) {
        alert_poster_stop(incidents->poster);
        incidents->poster = NULL;
    }
}

static void incidents_free(void *self)
{
    struct incidents *incidents = self;
    receivers_free(incidents);
    incident_table_clear(&incidents->table);
    HASH_FREE_ALL(incidents->watches, mem_free);
    mem_free(incidents);
}

MODULE(incidents) = {
    .start = incidents_start,
    .row_changed = incidents_row_changed,
    .fact_changed = incidents_fact_changed,
    .fact_topic = FACT_INCIDENTS,
    .turn = incidents_turn,
    .tick = incidents_tick,
    .problems = receivers_problems,
    .metrics = incidents_metrics,
    .stop = incidents_stop,
    .free = incidents_free,
};
