/*
 * When a problem opens and closes an incident, what a webhook is owed, and when a receiver gets its
 * next request. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_INCIDENT_RULES_H
#define SKEIN_NODE_CONTROL_INCIDENTS_INCIDENT_RULES_H

#include "node/control/incidents/incident.h"

/* Settings.alerts with its defaults. */
struct alert_terms {
    const Skein__Alerts *spec; /* never NULL */
    const char *cluster;
    uint64_t open_after_ms;
    uint64_t close_after_ms;
};

/* `settings` may be NULL. */
struct alert_terms alert_terms_of(const Skein__SettingsSpec *settings);

/* ---- problems ---- */

/* It starts zeroed. A credit grows while the problem is present, and otherwise falls slowly. */
struct problem_timer {
    uint64_t warning_credit_ms;
    uint64_t critical_credit_ms;
    uint64_t absent_ms;
};

/* `severity` is what the problem has been for the last `elapsed_ms`. */
void problem_timer_advance(struct problem_timer *timer, enum problem_severity severity,
                           bool is_covered, uint64_t elapsed_ms, const struct alert_terms *terms);

/* ---- deliveries ---- */

uint32_t webhook_key(const Skein__AlertWebhook *webhook);
bool webhook_selects(const Skein__AlertWebhook *webhook, const struct incident *incident);

enum delivery_state { DELIVERY_NONE, DELIVERY_PENDING, DELIVERY_SENT, DELIVERY_DROPPED };

enum delivery_state delivery_state_of(const Skein__AlertWebhook *webhook,
                                      const struct incident *incident, uint64_t wall_ms);

/* What the webhook is to be told now, or STAGE_NONE. */
enum incident_stage delivery_due(const Skein__AlertWebhook *webhook,
                                 const struct incident *incident, uint64_t wall_ms,
                                 const struct alert_terms *terms);

/* ---- receivers ---- */

/* The numbers are sent. */
enum post_outcome {
    POST_ACCEPTED = 0,
    POST_BODY_REFUSED, /* repeating the same body is of no use */
    POST_BAD_STATUS,
    POST_UNREACHABLE,
    POST_TIMED_OUT,
    POST_UNTRUSTED,
    POST_BROKEN,
    POST_NO_URL,
    POST_IMPOSSIBLE, /* this node lacks libcurl, or cannot start a thread */
};

/* All nodes adopt the highest version. It starts zeroed. */
struct receiver_state {
    uint64_t version;
    uint64_t sender;
    uint32_t failures; /* in a row, on any nodes */
    uint32_t wait_ms;
    enum post_outcome outcome;
    uint32_t status;
};

struct post_result {
    enum post_outcome outcome;
    uint32_t status;
    uint64_t retry_after_ms;
};

/* The state after a request of the member `self`. The version stays if nothing else changes. */
struct receiver_state receiver_state_after(struct receiver_state state, uint64_t self,
                                           struct post_result result);

/* Takes one message from a budget that starts at 0. Returns false if it has none now. */
bool message_budget_take(uint64_t *full_at_ms, uint64_t now_ms);

#endif
