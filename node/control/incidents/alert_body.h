/*
 * The bodies that webhooks get. Every result is released with mem_free. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_ALERT_BODY_H
#define SKEIN_NODE_CONTROL_INCIDENTS_ALERT_BODY_H

#include "node/control/incidents/incident.h"

enum { ALERT_TEXT_MAX = 2000 }; /* the limit of Discord */

struct alert_item {
    const struct incident *incident;
    enum incident_stage stage;
    enum incident_stage told; /* what the webhook was told before */
    const char *remaining; /* with STAGE_CLOSED: the code of a problem that the subject has now */
};

/* Without items, it is a test message. */
struct alert_message {
    const char *cluster;
    const struct alert_item *items;
    size_t count;
    uint64_t wall_ms;
    int64_t clock_lead_ms; /* of the receiver */
};

char *alert_body_text(const struct alert_message *message);
/* With is_bare, the object has only `text`. */
char *alert_body_json(const struct alert_message *message, bool is_bare);
char *alert_body_alertmanager(const struct alert_message *message);

/* Adds the path of Alertmanager's API to a base URL. */
char *alertmanager_url(const char *url);

#endif
