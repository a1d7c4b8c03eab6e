/*
 * The decisions about incidents and their messages, as functions of the time.
 */
#include "node/control/incidents/incident_rules.h"

#include "node/base/hash.h"
#include "proto/validate/validate.h"

#include <stdlib.h>
#include <string.h>

enum {
    OPEN_AFTER_MS = 30000,
    CLOSE_AFTER_MS = 60000,
    CREDIT_FALL_DIVISOR = 4, /* a problem must be present for more than a fifth of the time */
    GIVE_UP_MS = 24 * 3600 * 1000,
    BACKOFF_MIN_MS = 1000,
    BACKOFF_MAX_MS = 30000,
    RETRY_AFTER_MAX_MS = 3600 * 1000,
    MESSAGE_BURST = 6,
    MESSAGE_COST_MS = 15000,
};

struct alert_terms alert_terms_of(const Skein__SettingsSpec *settings)
{
    static const Skein__Alerts unset = SKEIN__ALERTS__INIT;
    const Skein__Alerts *spec = &unset;
    if (settings != NULL && settings->alerts != NULL) {
        spec = settings->alerts;
    }
    return (struct alert_terms){
        .spec = spec,
        .cluster = spec->cluster_name != NULL ? spec->cluster_name : "skein",
        .open_after_ms = duration_ms(spec->open_after, OPEN_AFTER_MS),
        .close_after_ms = duration_ms(spec->close_after, CLOSE_AFTER_MS),
    };
}

/* ---- problems ---- */

static void advance_credit(uint64_t *credit_ms, bool grows, uint64_t elapsed_ms, uint64_t max_ms)
{
    if (grows) {
        *credit_ms = MIN(*credit_ms + elapsed_ms, max_ms);
    } else {
        *credit_ms -= MIN(*credit_ms, elapsed_ms / CREDIT_FALL_DIVISOR);
    }
}

void problem_timer_advance(struct problem_timer *timer, enum problem_severity severity,
                           bool is_covered, uint64_t elapsed_ms, const struct alert_terms *terms)
{
    timer->absent_ms = severity >= SEVERITY_WARNING ? 0 : timer->absent_ms + elapsed_ms;
    advance_credit(&timer->warning_credit_ms, !is_covered && severity >= SEVERITY_WARNING,
                   elapsed_ms, terms->open_after_ms);
    advance_credit(&timer->critical_credit_ms, !is_covered && severity >= SEVERITY_CRITICAL,
                   elapsed_ms, terms->open_after_ms);
}

/* ---- deliveries ---- */

uint32_t webhook_key(const Skein__AlertWebhook *webhook)
{
    return (uint32_t)hash_sip64(0, 0, webhook->name, strlen(webhook->name));
}

bool webhook_selects(const Skein__AlertWebhook *webhook, const struct incident *incident)
{
    bool is_own_failure =
        strcmp(incident->kind, "Webhook") == 0 && strcmp(incident->subject, webhook->name) == 0;
    bool is_too_mild = webhook->severity == SKEIN__ALERT_WEBHOOK__SEVERITY__Critical &&
                       incident->severity < SEVERITY_CRITICAL;
    if (is_own_failure || is_too_mild) {
        return false;
    }
    for (size_t i = 0; i < webhook->n_namespaces; i++) {
        if (incident_is_in(incident, webhook->namespaces[i])) {
            return true;
        }
    }
    return webhook->n_namespaces == 0;
}

static enum incident_stage current_stage(const struct incident *incident)
{
    return incident->until_ms != 0 ? STAGE_CLOSED : (enum incident_stage)incident->severity;
}

enum delivery_state delivery_state_of(const Skein__AlertWebhook *webhook,
                                      const struct incident *incident, uint64_t wall_ms)
{
    const struct incident_delivery *last = incident_delivery_to(incident, webhook_key(webhook));
    if (last == NULL || !webhook_selects(webhook, incident)) {
        return DELIVERY_NONE;
    }
    /* The alert of a duplicate may have labels of its own, so Alertmanager must hear of its end. */
    if (incident->is_duplicate && (webhook->format != SKEIN__ALERT_WEBHOOK__FORMAT__Alertmanager ||
                                   last->stage < (enum incident_stage)incident->severity)) {
        return DELIVERY_NONE;
    }
    if (last->stage >= current_stage(incident)) {
        return last->is_dropped ? DELIVERY_DROPPED : DELIVERY_SENT;
    }
    bool is_stale = incident->until_ms != 0 && wall_ms > incident->until_ms + GIVE_UP_MS;
    return is_stale ? DELIVERY_DROPPED : DELIVERY_PENDING;
}

enum incident_stage delivery_due(const Skein__AlertWebhook *webhook,
                                 const struct incident *incident, uint64_t wall_ms,
                                 const struct alert_terms *terms)
{
    if (delivery_state_of(webhook, incident, wall_ms) != DELIVERY_PENDING) {
        return STAGE_NONE;
    }
    if (webhook->format != SKEIN__ALERT_WEBHOOK__FORMAT__Alertmanager || incident->until_ms == 0) {
        return current_stage(incident);
    }
    /* Alertmanager notifies nobody of an alert that ends before its group's wait is over. */
    const struct incident_delivery *last = incident_delivery_to(incident, webhook_key(webhook));
    if (last->stage < (enum incident_stage)incident->severity) {
        return (enum incident_stage)incident->severity;
    }
    uint64_t firing_ms = (uint64_t)llabs((int64_t)wall_ms - ((int64_t)last->time_s * 1000));
    return firing_ms >= terms->close_after_ms ? STAGE_CLOSED : STAGE_NONE;
}

/* ---- receivers ---- */

struct receiver_state receiver_state_after(struct receiver_state state, uint64_t self,
                                           struct post_result result)
{
    if (result.outcome == POST_ACCEPTED) {
        bool is_new = state.failures != 0 || state.sender != self;
        return (struct receiver_state){.version = state.version + (is_new ? 1 : 0), .sender = self};
    }
    uint64_t backoff_ms =
        MIN((uint64_t)BACKOFF_MIN_MS << MIN(state.failures, 16U), (uint64_t)BACKOFF_MAX_MS);
    return (struct receiver_state){
        .version = state.version + 1,
        .sender = result.outcome == POST_BODY_REFUSED ? self : self + 1,
        .failures = state.failures + 1,
        .wait_ms =
            (uint32_t)MAX(backoff_ms, MIN(result.retry_after_ms, (uint64_t)RETRY_AFTER_MAX_MS)),
        .outcome = result.outcome,
        .status = result.status,
    };
}

bool message_budget_take(uint64_t *full_at_ms, uint64_t now_ms)
{
    uint64_t next_ms = MAX(*full_at_ms, now_ms) + MESSAGE_COST_MS;
    if (next_ms > now_ms + ((uint64_t)MESSAGE_BURST * MESSAGE_COST_MS)) {
        return false;
    }
    *full_at_ms = next_ms;
    return true;
}
