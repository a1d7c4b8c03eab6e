/*
 * Merges, encodes and shows an incident.
 */
#include "node/control/incidents/incident.h"

#include "node/base/ascii.h"
#include "node/base/check.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "proto/rows.pb-c.h"

#include <stdio.h>
#include <string.h>

static const uint64_t time_max_ms = UINT64_C(253402300799000); /* the end of the year 9999 */

size_t incident_namespace_len(const struct incident *incident)
{
    const char *slash = strchr(incident->subject, '/');
    return slash != NULL ? (size_t)(slash - incident->subject) : 0;
}

bool incident_is_in(const struct incident *incident, const char *namespace_)
{
    size_t len = incident_namespace_len(incident);
    return len == strlen(namespace_) && strncmp(incident->subject, namespace_, len) == 0;
}

/* ---- merging ---- */

const struct incident_delivery *incident_delivery_to(const struct incident *incident,
                                                     uint32_t webhook)
{
    for (size_t i = 0; i < incident->delivery_count; i++) {
        if (incident->deliveries[i].webhook == webhook) {
            return &incident->deliveries[i];
        }
    }
    return NULL;
}

static uint64_t delivery_order(struct incident_delivery delivery)
{
    return (uint64_t)delivery.stage << 33 | (uint64_t)!delivery.is_dropped << 32 | delivery.time_s;
}

bool incident_record(struct incident *incident, struct incident_delivery delivery)
{
    struct incident_delivery *list = incident->deliveries;
    size_t at = 0;
    while (at < incident->delivery_count && list[at].webhook < delivery.webhook) {
        at++;
    }
    if (at == INCIDENT_DELIVERIES_MAX) {
        return false;
    }
    if (at == incident->delivery_count || list[at].webhook != delivery.webhook) {
        incident->delivery_count += incident->delivery_count < INCIDENT_DELIVERIES_MAX ? 1 : 0;
        memmove(&list[at + 1], &list[at], (incident->delivery_count - at - 1) * sizeof(*list));
    } else if (delivery_order(delivery) <= delivery_order(list[at])) {
        return false;
    }
    list[at] = delivery;
    return true;
}

/* The text of the highest severity wins. */
static int compare_texts(const struct incident *a, const struct incident *b)
{
    if (a->severity != b->severity) {
        return a->severity > b->severity ? 1 : -1;
    }
    int order = strcmp(a->message, b->message);
    return order != 0 ? order : strcmp(a->nodes, b->nodes);
}

bool incident_merge(struct incident *into, const struct incident *from)
{
    bool has_changed =
        from->until_ms > into->until_ms || (from->is_duplicate && !into->is_duplicate);
    into->until_ms = MAX(into->until_ms, from->until_ms);
    into->is_duplicate |= from->is_duplicate;
    if (compare_texts(from, into) > 0) {
        into->severity = from->severity;
        memcpy(into->message, from->message, sizeof(into->message));
        memcpy(into->nodes, from->nodes, sizeof(into->nodes));
        has_changed = true;
    }
    for (size_t i = 0; i < from->delivery_count; i++) {
        has_changed |= incident_record(into, from->deliveries[i]);
    }
    return has_changed;
}

/* ---- encoding ---- */

size_t incident_pack(const struct incident *incident, enum incident_part parts,
                     uint8_t out[INCIDENT_PACKED_MAX])
{
    Skein__Rows__Incident row = SKEIN__ROWS__INCIDENT__INIT;
    Skein__Rows__IncidentDelivery deliveries[INCIDENT_DELIVERIES_MAX];
    Skein__Rows__IncidentDelivery *pointers[INCIDENT_DELIVERIES_MAX];
    if (parts != INCIDENT_STATE) {
        row.message = unconst(incident->message);
        row.nodes = unconst(incident->nodes);
    }
    if (parts != INCIDENT_TEXT) {
        row.has_id = row.has_problem = row.has_opener = row.has_severity = row.has_since_ms = true;
        row.id = incident->id;
        row.problem = incident->problem;
        row.opener = incident->opener;
        row.severity = incident->severity;
        row.since_ms = incident->since_ms;
        row.has_until_ms = incident->until_ms != 0;
        row.until_ms = incident->until_ms;
        row.has_duplicate = row.duplicate = incident->is_duplicate;
        row.code = unconst(incident->code);
        row.kind = unconst(incident->kind);
        row.subject = unconst(incident->subject);
        row.backend = unconst(incident->backend);
        row.deliveries = pointers;
        row.n_deliveries = incident->delivery_count;
    }
    for (size_t i = 0; i < row.n_deliveries; i++) {
        Skein__Rows__IncidentDelivery *to = pointers[i] = &deliveries[i];
        skein__rows__incident_delivery__init(to);
        to->has_webhook = to->has_stage = to->has_time_s = true;
        to->webhook = incident->deliveries[i].webhook;
        to->stage = incident->deliveries[i].stage;
        to->time_s = incident->deliveries[i].time_s;
        to->has_dropped = to->dropped = incident->deliveries[i].is_dropped;
    }
    ASSERT(skein__rows__incident__get_packed_size(&row) <= INCIDENT_PACKED_MAX);
    return skein__rows__incident__pack(&row, out);
}

static void copy_text(char *out, size_t size, const char *text)
{
    (void)snprintf(out, size, "%s", text != NULL ? text : "");
    ascii_make_printable(out);
}

bool incident_unpack(const uint8_t *value, size_t len, struct incident *ret_incident)
{
    Skein__Rows__Incident *row = len != 0 ? skein__rows__incident__unpack(NULL, len, value) : NULL;
    if (row == NULL) {
        return false;
    }
    struct incident *to = ret_incident;
    *to = (struct incident){
        .id = row->id,
        .problem = row->problem,
        .opener = row->opener,
        .severity = row->severity > SEVERITY_WARNING ? SEVERITY_CRITICAL : SEVERITY_WARNING,
        .since_ms = MIN(row->since_ms, time_max_ms),
        .until_ms = MIN(row->until_ms, time_max_ms),
        .is_duplicate = row->duplicate != 0,
    };
    copy_text(to->code, sizeof(to->code), row->code);
    copy_text(to->kind, sizeof(to->kind), row->kind);
    copy_text(to->subject, sizeof(to->subject), row->subject);
    copy_text(to->backend, sizeof(to->backend), row->backend);
    copy_text(to->message, sizeof(to->message), row->message);
    copy_text(to->nodes, sizeof(to->nodes), row->nodes);
    for (size_t i = 0; i < row->n_deliveries; i++) {
        const Skein__Rows__IncidentDelivery *from = row->deliveries[i];
        enum incident_stage stage = (enum incident_stage)MIN(from->stage, (uint32_t)STAGE_CLOSED);
        (void)incident_record(
            to, (struct incident_delivery){from->webhook, stage, from->time_s, from->dropped != 0});
    }
    message_free(&row->base);
    return to->id != 0 && to->code[0] != '\0' && to->subject[0] != '\0';
}

/* ---- showing ---- */

const char *incident_remedy(const struct incident *incident, char out[PROBLEM_REMEDY_MAX])
{
    return problem_remedy(problem_code_named(incident->code), incident->kind, incident->subject,
                          incident->backend, out);
}

json_t *incident_show(const struct incident *incident)
{
    size_t len = incident_namespace_len(incident);
    json_t *subject = json_pack("{s:s}", "kind", incident->kind);
    if (len != 0) {
        (void)json_object_set_new(subject, "namespace", json_stringn(incident->subject, len++));
    }
    (void)json_object_set_new(subject, "name", json_string(incident->subject + len));
    if (incident->backend[0] != '\0') {
        (void)json_object_set_new(subject, "backend", json_string(incident->backend));
    }
    json_t *nodes = json_array();
    for (const char *at = incident->nodes; *at != '\0'; at += len + (at[len] == ' ')) {
        len = strcspn(at, " ");
        (void)json_array_append_new(nodes, json_stringn(at, len));
    }
    char id[MEMBER_ID_TEXT_MAX], problem[MEMBER_ID_TEXT_MAX];
    char since[TIME_TEXT_MAX], until[TIME_TEXT_MAX], remedy[PROBLEM_REMEDY_MAX];
    bool is_open = incident->until_ms == 0;
    return json_pack("{s:s,s:s,s:s,s:s,s:s,s:o,s:o,s:s,s:s*,s:s,s:s}", "id",
                     status_member_id(incident->id, id), "problem",
                     status_member_id(incident->problem, problem), "state",
                     is_open ? "Open" : "Closed", "code", incident->code, "severity",
                     problem_severity_name(incident->severity), "subject", subject, "nodes", nodes,
                     "since", time_format_wall(incident->since_ms, since), "until",
                     is_open ? NULL : time_format_wall(incident->until_ms, until), "message",
                     incident->message, "remedy", incident_remedy(incident, remedy));
}
